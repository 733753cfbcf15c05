/* The RPC environment: starts gRPC and runs the poller threads. */
#include "tcp/tcp_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"

#include <grpc/support/log.h>
#include <grpc/support/time.h>
#include <limits.h>
#include <openssl/crypto.h>
#include <signal.h>
#include <stdlib.h>

#define MESSAGE_BYTES_DEFAULT (80 << 20)
/* Size of an HTTP/2 frame. Larger frames need less CPU for large messages (a call with 128 KiB
 * takes 79 us instead of 111), but delay small messages of other streams on the same connection. */
#define FRAME_BYTES (1 << 20)
#define READ_CHUNK_BYTES (64 << 10)
/* How much a peer may send on a stream before it is read. By default gRPC measures what a
 * connection needs, with pings that were one in sixteen of the messages between busy nodes. */
#define WINDOW_BYTES (4 << 20)
/* Memory of a server for its calls and for messages that have not been read, finished or not.
 * Beyond it gRPC cancels calls. */
#define SERVER_BYTES_MAX ((size_t)512 << 20)
/* Longest headers of a call. gRPC checks that after it has received them: see grpc_listener.c. */
#define HEADERS_BYTES_MAX (8 << 10)
#define TLS_CHECK_MS 10000
/* gRPC logs each failed handshake, and anybody who reaches the port can cause one. */
#define LOG_LINES_PER_SECOND 5

/* Makes gRPC resolve names with getaddrinfo(). With c-ares, gRPC 1.51 shuts down the descriptor of
 * a failed lookup after it was closed, when it may be any other socket (grpc/grpc#33871). Only the
 * environment selects the resolver, and it must not change once there are threads. */
__attribute__((constructor)) static void use_system_resolver(void)
{
    (void)setenv("GRPC_DNS_RESOLVER", "native", 1); /* NOLINT(concurrency-mt-unsafe) */
}

/* Keeps OpenSSL from freeing its locks at exit(). grpc_shutdown() does not wait for a thread of
 * gRPC that is still setting up a connection, which would then crash. Only the first call of
 * OpenSSL in a process can ask for this. */
__attribute__((constructor)) static void skip_openssl_cleanup(void)
{
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_ATEXIT, NULL);
}

/* ---- Logs ---- */

static void log_grpc(gpr_log_func_args *args)
{
    static atomic_int_fast64_t second;
    static atomic_int_fast64_t lines;
    int64_t now = tide_clock_mono_ms() / 1000;

    if (atomic_exchange_explicit(&second, now, memory_order_relaxed) != now)
        atomic_store_explicit(&lines, 0, memory_order_relaxed);
    if (atomic_fetch_add_explicit(&lines, 1, memory_order_relaxed) < LOG_LINES_PER_SECOND)
        tide_log(TIDE_LOG_WARN, "rpc", "gRPC error", "error=%s", args->message);
}

/* ---- Pollers ---- */

static void *poll_queue(void *context)
{
    struct tide__rpc_poller *poller = context;
    struct tide__rpc_tls *tls = poller == &poller->env->pollers[0] ? poller->env->tls : NULL;
    int64_t check_ms = tide_clock_mono_ms() + TLS_CHECK_MS;

    for (;;) {
        gpr_timespec until = tls == NULL ? gpr_inf_future(GPR_CLOCK_MONOTONIC)
                                         : tide__rpc_deadline(check_ms - tide_clock_mono_ms());
        grpc_event event = grpc_completion_queue_next(poller->queue, until, NULL);

        if (event.type == GRPC_QUEUE_SHUTDOWN)
            return NULL;
        if (event.type == GRPC_OP_COMPLETE) {
            struct tide__rpc_tag *tag = event.tag;

            (void)atomic_load_explicit(&tag->turns, memory_order_acquire);
            tag->fn(tag->owner, event.success != 0);
        }
        if (tls != NULL && tide_clock_mono_ms() >= check_ms) {
            tide__rpc_tls_reload(tls);
            check_ms = tide_clock_mono_ms() + TLS_CHECK_MS;
        }
    }
}

static void stop_poller(struct tide__rpc_poller *poller)
{
    grpc_completion_queue_shutdown(poller->queue);
    pthread_join(poller->thread, NULL);
    grpc_completion_queue_destroy(poller->queue);
}

/* Blocks signals in gRPC's threads too: main() has a thread for them. */
static enum tide_err start_pollers(struct tide_rpc_env *env, uint32_t count)
{
    enum tide_err err = TIDE_OK;
    sigset_t all;
    sigset_t before;

    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    tide__rpc_locks_plain();
    grpc_init();
    while (env->poller_count < count && err == TIDE_OK) {
        struct tide__rpc_poller *poller = &env->pollers[env->poller_count];

        poller->env = env;
        poller->queue = grpc_completion_queue_create_for_next(NULL);
        if (pthread_create(&poller->thread, NULL, poll_queue, poller) == 0) {
            env->poller_count++;
            continue;
        }
        grpc_completion_queue_shutdown(poller->queue);
        grpc_completion_queue_destroy(poller->queue);
        err = TIDE_ERR_NO_MEMORY;
    }
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return err;
}

/* An empty path counts, too. It may come from a shell variable that was not set, and must cause an
 * error rather than connections without TLS. */
static bool is_named(const struct tide_secret *secret)
{
    return secret->text.ptr != NULL || secret->path.ptr != NULL;
}

enum tide_err tide_rpc_env_new(const struct tide_rpc_options *options, struct tide_rpc_env **out,
                               struct tide_diag *diag)
{
    uint32_t pollers = options->pollers == 0 ? 1 : options->pollers;
    struct tide_rpc_env *env;
    enum tide_err err = TIDE_OK;

    if (pollers > TIDE__RPC_POLLERS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "at most %d RPC pollers, not %u",
                             TIDE__RPC_POLLERS_MAX, (unsigned)pollers);
    if (options->message_bytes_max > INT_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "RPC messages must be smaller than 2 GiB");
    env = tide_mem_new(sizeof(*env));
    if (env == NULL)
        return tide_diag_err(diag, TIDE_ERR_NO_MEMORY, "no memory for RPC");
    env->message_bytes_max =
        options->message_bytes_max == 0 ? MESSAGE_BYTES_DEFAULT : (int)options->message_bytes_max;
    if (is_named(&options->tls.ca) || is_named(&options->tls.cert) || is_named(&options->tls.key))
        err = tide__rpc_tls_new(&options->tls, &env->tls, diag);
    if (err != TIDE_OK) {
        tide_mem_free(env);
        return err;
    }
    env->quota = grpc_resource_quota_create("server");
    grpc_resource_quota_resize(env->quota, SERVER_BYTES_MAX);
    env->connects_with_tls = env->tls != NULL && options->tls_mode != TIDE_RPC_TLS_ALLOW;
    env->detects_tls = env->tls != NULL && options->tls_mode != TIDE_RPC_TLS_REQUIRE;
    env->token_optional = options->token_optional;
    env->tcp_port = options->tcp_port;
    env->tcp_port_optional = options->tcp_port_optional;
    env->admits = options->admits;
    env->admits_context = options->admits_context;
    gpr_set_log_function(log_grpc);
    gpr_set_log_verbosity(GPR_LOG_SEVERITY_ERROR);
    tide__rpc_metrics_register();
    err = start_pollers(env, pollers);
    if (err == TIDE_OK)
        err = tide__tcp_loop_new(&env->tcp);
    if (err == TIDE_OK)
        err = tide__tcp_loop_new(&env->carriers);
    if (err != TIDE_OK) {
        tide_rpc_env_free(env);
        return tide_diag_err(diag, err, "failed to start the RPC threads");
    }
    if (options->tokens != NULL)
        tide__rpc_token_set(env, options->tokens);
    *out = env;
    return TIDE_OK;
}

void tide_rpc_env_free(struct tide_rpc_env *env)
{
    if (env == NULL)
        return;
    TIDE_ASSERT(atomic_load_explicit(&env->in_use, memory_order_relaxed) == 0);
    for (uint32_t i = 0; i < env->poller_count; i++)
        stop_poller(&env->pollers[i]);
    tide__tcp_loop_free(env->tcp);
    tide__tcp_loop_free(env->carriers);
    grpc_resource_quota_unref(env->quota);
    tide__rpc_token_deinit(env);
    grpc_shutdown();
    tide__rpc_tls_free(env->tls);
    tide_mem_free(env);
}

struct tide__rpc_poller *tide__rpc_poller(struct tide_rpc_env *env)
{
    return &env->pollers[atomic_fetch_add_explicit(&env->next, 1, memory_order_relaxed) %
                         env->poller_count];
}

/* ---- Arguments and deadlines ---- */

void tide__rpc_arg(grpc_channel_args *args, const char *key, int value)
{
    TIDE_ASSERT(args->num_args < TIDE__RPC_ARGS_MAX);
    /* gRPC copies the key, although its C interface does not declare it const. */
    args->args[args->num_args++] =
        (grpc_arg){.type = GRPC_ARG_INTEGER, .key = (char *)(uintptr_t)key, .value.integer = value};
}

void tide__rpc_args_common(const struct tide_rpc_env *env, bool is_server, grpc_channel_args *args)
{
    tide__rpc_arg(args, GRPC_ARG_MAX_RECEIVE_MESSAGE_LENGTH, env->message_bytes_max);
    tide__rpc_arg(args, GRPC_ARG_MAX_METADATA_SIZE, HEADERS_BYTES_MAX);
    if (is_server)
        args->args[args->num_args++] =
            (grpc_arg){.type = GRPC_ARG_POINTER,
                       .key = (char *)(uintptr_t)GRPC_ARG_RESOURCE_QUOTA,
                       .value.pointer = {env->quota, grpc_resource_quota_arg_vtable()}};
    tide__rpc_arg(args, GRPC_ARG_KEEPALIVE_TIME_MS,
                  is_server ? TIDE__RPC_KEEPALIVE_SERVER_MS : TIDE__RPC_KEEPALIVE_MS);
    tide__rpc_arg(args, GRPC_ARG_KEEPALIVE_TIMEOUT_MS, TIDE__RPC_KEEPALIVE_TIMEOUT_MS);
    /* A client without calls waits for nothing, so it need not ping. */
    tide__rpc_arg(args, GRPC_ARG_KEEPALIVE_PERMIT_WITHOUT_CALLS, is_server);
    tide__rpc_arg(args, GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0); /* No bound. */
    tide__rpc_arg(args, GRPC_ARG_HTTP2_MAX_FRAME_SIZE, FRAME_BYTES);
    tide__rpc_arg(args, GRPC_ARG_HTTP2_STREAM_LOOKAHEAD_BYTES, WINDOW_BYTES);
    tide__rpc_arg(args, GRPC_ARG_HTTP2_BDP_PROBE, 0);
    tide__rpc_arg(args, GRPC_ARG_TCP_READ_CHUNK_SIZE, READ_CHUNK_BYTES);
    /* Our messages are packed already. */
    tide__rpc_arg(args, GRPC_ARG_ENABLE_PER_MESSAGE_COMPRESSION, 0);
    tide__rpc_arg(args, GRPC_ARG_ENABLE_PER_MESSAGE_DECOMPRESSION, 0);
    tide__rpc_arg(args, GRPC_ARG_ENABLE_CHANNELZ, 0);
    tide__rpc_arg(args, GRPC_ARG_MAX_CHANNEL_TRACE_EVENT_MEMORY_PER_NODE, 0);
}

gpr_timespec tide__rpc_deadline(int64_t timeout_ms)
{
    if (timeout_ms == INT64_MAX)
        return gpr_inf_future(GPR_CLOCK_MONOTONIC);
    return gpr_time_add(gpr_now(GPR_CLOCK_MONOTONIC),
                        gpr_time_from_millis(timeout_ms < 0 ? 0 : timeout_ms, GPR_TIMESPAN));
}

int64_t tide__rpc_left_ms(gpr_timespec deadline)
{
    gpr_timespec left;

    if (gpr_time_cmp(deadline, gpr_inf_future(deadline.clock_type)) == 0)
        return INT64_MAX;
    left = gpr_time_sub(deadline, gpr_now(deadline.clock_type));
    if (left.tv_sec < 0)
        return 0;
    return left.tv_sec * 1000 + left.tv_nsec / 1000000;
}

void tide__rpc_start(grpc_call *call, const grpc_op *ops, size_t count, struct tide__rpc_tag *tag)
{
    grpc_call_error error;

    tide__rpc_tag_release(tag);
    error = grpc_call_start_batch(call, ops, count, tag, NULL);

    TIDE_ASSERT(error == GRPC_CALL_OK);
}
