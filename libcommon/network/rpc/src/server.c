/* The RPC server: registers methods, accepts calls and streams, and dispatches them. */
#include "method_private.h"
#include "tcp/multiplexer_private.h"

#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

#include <grpc/support/time.h>
#include <stdio.h>

#define IN_FLIGHT_DEFAULT 256
#define OPEN_DEFAULT 1024
/* How many calls are ready for clients, for each method and queue. If more come at once, they wait
 * in gRPC. */
#define ARMED_UNARY 16
#define ARMED_STREAMING 2
#define ARMED_UNKNOWN 1
/* Shortest time between two pings of a client. Our clients ping once a second; gRPC's default of
 * five minutes would respond to that with GOAWAY. */
#define PING_INTERVAL_MIN_MS (TIDE__RPC_KEEPALIVE_MS / 4)
/* Streams and calls of one connection at a time; more wait at the client. */
#define STREAMS_PER_CONNECTION_MAX 8192
#define HANDSHAKE_TIMEOUT_MS 5000
/* With such an address gRPC opens no port. It stores its acceptor in the argument of this name. */
#define EXTERNAL_ADDRESS "external:listener"
#define PLAINTEXT_ADDRESS "external:plaintext"

static void arrived(void *owner, bool ok);

/* ---- Arming ---- */

static void arm(struct tide_rpc_call *call)
{
    const struct tide__rpc_method *method = call->method;
    grpc_server *server = method->server->server;
    grpc_completion_queue *queue = call->poller->queue;
    grpc_call_error error;

    call->tag.fn = arrived;
    call->tag.owner = call;
    call->arm_again = false;
    call->counted = false;
    call->call = NULL;
    call->request = NULL;
    call->response = NULL;
    grpc_metadata_array_init(&call->metadata);
    grpc_call_details_init(&call->details);
    tide__rpc_tag_release(&call->tag); /* The call may arrive, and be freed, from here on. */
    if (method->handle == NULL)
        error = grpc_server_request_call(server, &call->call, &call->details, &call->metadata,
                                         queue, queue, &call->tag);
    else
        error = grpc_server_request_registered_call(server, method->handle, &call->call,
                                                    &call->deadline, &call->metadata, NULL, queue,
                                                    queue, &call->tag);
    TIDE_ASSERT(error == GRPC_CALL_OK);
}

static bool arm_new(struct tide__rpc_method *method, struct tide__rpc_poller *poller)
{
    struct tide_rpc_call *call = tide_mem_new(sizeof(*call));

    if (call == NULL)
        return false;
    call->method = method;
    call->poller = poller;
    tide__rpc_live_begin(method->server);
    arm(call);
    return true;
}

static void forget_request(struct tide_rpc_call *call)
{
    grpc_metadata_array_destroy(&call->metadata);
    grpc_call_details_destroy(&call->details);
}

static void call_free(struct tide_rpc_call *call)
{
    struct tide_rpc_server *server = call->method->server;

    tide_mem_free(call);
    tide__rpc_live_end(server);
}

static void replied(void *owner, bool ok)
{
    struct tide_rpc_call *call = owner;

    (void)ok; /* If this fails, the client has gone and needs no response. */
    if (call->response != NULL)
        grpc_byte_buffer_destroy(call->response);
    grpc_metadata_array_destroy(&call->metadata);
    grpc_call_unref(call->call);
    if (call->counted)
        tide__rpc_count_out(call->method);
    if (call->arm_again)
        arm(call);
    else
        call_free(call);
}

void tide_rpc_reply(struct tide_rpc_call *call, enum tide_err err, const char *detail,
                    struct tide_buf *response)
{
    struct tide_buf nothing = {0};
    struct tide__rpc_status status;
    grpc_op ops[4];
    size_t count = 0;

    if (response == NULL)
        response = &nothing;
    if (err == TIDE_OK)
        err = tide_buf_ok(response);
    tide__rpc_status_init(&status, err, detail);
    ops[count++] = (grpc_op){.op = GRPC_OP_SEND_INITIAL_METADATA};
    if (err == TIDE_OK) {
        call->response = tide__rpc_wrap(response);
        ops[count++] =
            (grpc_op){.op = GRPC_OP_SEND_MESSAGE, .data.send_message.send_message = call->response};
    }
    ops[count++] = status.op;
    ops[count++] = (grpc_op){.op = GRPC_OP_RECV_CLOSE_ON_SERVER,
                             .data.recv_close_on_server.cancelled = &call->canceled};
    tide_buf_deinit(response);
    tide__rpc_count_call(TIDE__RPC_SERVER, err);
    call->tag.fn = replied;
    tide__rpc_start(call->call, ops, count, &call->tag);
    tide__rpc_status_deinit(&status);
}

/* ---- Arrivals ---- */

/* Counts a call of its method. Refuses it and returns false if there are too many. */
static bool enter(struct tide_rpc_call *call)
{
    char text[TIDE__RPC_DETAIL_BYTES_MAX];

    call->counted = true;
    if (tide__rpc_count_in(call->method))
        return true;
    tide__rpc_count_refused();
    snprintf(text, sizeof(text), "more than %u concurrent calls of %s", (unsigned)call->method->max,
             call->method->name);
    tide_rpc_reply(call, tide__rpc_full_err(call->method), text, NULL);
    return false;
}

static void handle_unary(void *owner, bool ok)
{
    struct tide_rpc_call *call = owner;
    struct tide__rpc_method *method = call->method;
    struct tide_buf request = {0};
    enum tide_err err;

    (void)ok; /* After a failure there is no message. */
    if (call->request == NULL) {
        tide_rpc_reply(call, TIDE_ERR_INVALID, "the request has no message", NULL);
        return;
    }
    err = tide__rpc_unwrap(call->request, &request);
    call->request = NULL;
    if (err != TIDE_OK)
        tide_rpc_reply(call, err, "the request cannot be read", NULL);
    else if (enter(call))
        method->unary.handle(method->unary.context, call, &request);
    tide_buf_deinit(&request);
}

/* Receives the message of a unary call. This comes after its admission, so that a stranger's
 * message is never kept. The call is counted only afterwards, so that unfinished ones block no
 * others. */
static void receive_request(struct tide_rpc_call *call)
{
    const grpc_op op = {.op = GRPC_OP_RECV_MESSAGE,
                        .data.recv_message.recv_message = &call->request};

    call->tag.fn = handle_unary;
    tide__rpc_start(call->call, &op, 1, &call->tag);
}

static void stream_over(void *context)
{
    tide__rpc_method_end(context);
}

static void handle_stream(struct tide_rpc_call *call)
{
    struct tide__rpc_method *method = call->method;
    struct tide__rpc_proxy_request request = {call, method->resolve, method->streaming.context};
    const struct tide_rpc_streaming proxying = {.open = tide__rpc_proxy_open, .context = &request};
    const struct tide__rpc_accepted accepted = {
        .call = call->call,
        .deadline = call->deadline,
        .streaming = method->resolve != NULL ? &proxying : &method->streaming,
        .over = stream_over,
        .over_context = method,
    };

    if (call->arm_again) { /* There is no memory for both this stream and the next call. */
        tide_rpc_reply(call, TIDE_ERR_NO_MEMORY, NULL, NULL);
        return;
    }
    tide__rpc_live_begin(method->server);
    if (tide__rpc_stream_accept(&accepted) != TIDE_OK) {
        tide__rpc_live_end(method->server);
        tide_rpc_reply(call, TIDE_ERR_NO_MEMORY, NULL, NULL);
        return;
    }
    grpc_metadata_array_destroy(&call->metadata);
    call_free(call);
}

void tide_rpc_server_set_node(struct tide_rpc_server *server, uint32_t node)
{
    atomic_store_explicit(&server->node, node, memory_order_relaxed);
}

static bool is_for_another_node(const struct tide_rpc_call *call)
{
    const unsigned node = atomic_load_explicit(&call->method->server->node, memory_order_relaxed);
    char text[TIDE__RPC_NODE_BYTES];

    for (size_t i = 0; node != 0 && i < call->metadata.count; i++) {
        if (grpc_slice_str_cmp(call->metadata.metadata[i].key, TIDE__RPC_NODE_KEY) != 0)
            continue;
        snprintf(text, sizeof(text), "%u", node);
        return grpc_slice_str_cmp(call->metadata.metadata[i].value, text) != 0;
    }
    return false;
}

static void arrived(void *owner, bool ok)
{
    struct tide_rpc_call *call = owner;
    struct tide__rpc_method *method = call->method;
    char text[TIDE__RPC_DETAIL_BYTES_MAX];

    if (!ok) { /* The server stops. */
        forget_request(call);
        call_free(call);
        return;
    }
    call->arm_again = !arm_new(method, call->poller);
    if (method->handle == NULL) {
        snprintf(text, sizeof(text), "no method %.*s",
                 TIDE_SLICE_ARGS(((struct tide_slice){GRPC_SLICE_START_PTR(call->details.method),
                                                      GRPC_SLICE_LENGTH(call->details.method)})));
        grpc_call_details_destroy(&call->details);
        tide_rpc_reply(call, TIDE_ERR_UNSUPPORTED, text, NULL);
        return;
    }
    grpc_call_details_destroy(&call->details); /* Empty: gRPC fills it for unknown methods only. */
    if (!tide__rpc_admits(call, method->name)) {
        tide_rpc_reply(call, TIDE_ERR_DENIED, "the join token or the certificate is not accepted",
                       NULL);
        return;
    }
    tide__rpc_listener_trust(method->server->listener, call->call);
    if (is_for_another_node(call))
        tide_rpc_reply(call, TIDE_ERR_UNAVAILABLE, TIDE_RPC_WRONG_NODE, NULL);
    else if (!method->is_stream)
        receive_request(call);
    else if (enter(call))
        handle_stream(call);
}

/* ---- Setting up ---- */

enum tide_err tide_rpc_server_new(struct tide_rpc_env *env, struct tide_rpc_server **out)
{
    struct tide_rpc_server *server = tide_mem_new(sizeof(*server));

    if (server == NULL)
        return TIDE_ERR_NO_MEMORY;
    server->env = env;
    server->unknown.server = server;
    pthread_mutex_init(&server->lock, NULL);
    tide_cond_init(&server->changed);
    atomic_fetch_add_explicit(&env->in_use, 1, memory_order_relaxed);
    *out = server;
    return TIDE_OK;
}

static struct tide__rpc_method *method_new(struct tide_rpc_server *server, const char *name)
{
    struct tide__rpc_method *method = tide_mem_new(sizeof(*method));

    TIDE_ASSERT(server->server == NULL);
    TIDE_ASSERT(name[0] == '/');
    if (method == NULL)
        return NULL;
    method->name = tide_strdup(name);
    if (method->name == NULL) {
        tide_mem_free(method);
        return NULL;
    }
    method->server = server;
    method->next = server->methods;
    server->methods = method;
    return method;
}

enum tide_err tide_rpc_server_unary(struct tide_rpc_server *server,
                                    const struct tide_rpc_unary *unary)
{
    struct tide__rpc_method *method = method_new(server, unary->method);

    if (method == NULL)
        return TIDE_ERR_NO_MEMORY;
    method->unary = *unary;
    method->max = unary->in_flight_max == 0 ? IN_FLIGHT_DEFAULT : unary->in_flight_max;
    return TIDE_OK;
}

/* Adds the method for the carriers of a method's streams. */
static enum tide_err add_carriers(struct tide__rpc_method *method)
{
    char name[TIDE__MUX_METHOD_BYTES];
    const int len = snprintf(name, sizeof(name), "%s" TIDE__MUX_SUFFIX, method->name);

    TIDE_ASSERT(len < TIDE__MUX_METHOD_BYTES);
    return tide_rpc_server_streaming(
        method->server,
        &(struct tide_rpc_streaming){
            .method = name, .open = tide__mux_accept, .context = method, .tcp = true});
}

enum tide_err tide_rpc_server_streaming(struct tide_rpc_server *server,
                                        const struct tide_rpc_streaming *streaming)
{
    struct tide__rpc_method *method = method_new(server, streaming->method);

    if (method == NULL)
        return TIDE_ERR_NO_MEMORY;
    method->is_stream = true;
    method->streaming = *streaming;
    method->streaming.method = method->name;
    method->max = streaming->open_max == 0 ? OPEN_DEFAULT : streaming->open_max;
    return streaming->multiplexed ? add_carriers(method) : TIDE_OK;
}

enum tide_err tide_rpc_server_proxy(struct tide_rpc_server *server, tide_rpc_resolver resolve,
                                    void *context)
{
    const enum tide_err err = tide_rpc_server_streaming(
        server, &(struct tide_rpc_streaming){.method = TIDE__RPC_PROXY_METHOD, .context = context});

    if (err == TIDE_OK)
        server->methods->resolve = resolve;
    tide_metrics_register("tide_rpc_proxied_");
    return err;
}

static grpc_ssl_certificate_config_reload_status
fetch_certificates(void *context, grpc_ssl_server_certificate_config **config)
{
    struct tide_rpc_server *server = context;

    *config = tide__rpc_tls_server(server->env->tls, &server->tls_generation);
    return *config == NULL ? GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_UNCHANGED
                           : GRPC_SSL_CERTIFICATE_CONFIG_RELOAD_NEW;
}

static grpc_server_credentials *credentials_new(struct tide_rpc_server *server)
{
    if (server->env->tls == NULL)
        return grpc_insecure_server_credentials_create();
    server->tls_generation = 0;
    return grpc_ssl_server_credentials_create_with_options(
        grpc_ssl_server_credentials_create_options_using_config_fetcher(
            GRPC_SSL_REQUEST_AND_REQUIRE_CLIENT_CERTIFICATE_AND_VERIFY, fetch_certificates,
            server));
}

static void *pointer_copy(void *pointer)
{
    return pointer;
}

static void pointer_destroy(void *pointer)
{
    (void)pointer;
}

static int pointer_compare(void *a, void *b)
{
    return ((uintptr_t)a > (uintptr_t)b) - ((uintptr_t)a < (uintptr_t)b);
}

static void create(struct tide_rpc_server *server)
{
    static const grpc_arg_pointer_vtable borrowed = {pointer_copy, pointer_destroy,
                                                     pointer_compare};
    grpc_arg room[TIDE__RPC_ARGS_MAX];
    grpc_channel_args args = {.args = room};

    tide__rpc_args_common(server->env, true, &args);
    tide__rpc_arg(&args, GRPC_ARG_HTTP2_MIN_RECV_PING_INTERVAL_WITHOUT_DATA_MS,
                  PING_INTERVAL_MIN_MS);
    tide__rpc_arg(&args, GRPC_ARG_HTTP2_MAX_PING_STRIKES, 0); /* No bound. */
    tide__rpc_arg(&args, GRPC_ARG_MAX_CONCURRENT_STREAMS, STREAMS_PER_CONNECTION_MAX);
    tide__rpc_arg(&args, GRPC_ARG_SERVER_HANDSHAKE_TIMEOUT_MS, HANDSHAKE_TIMEOUT_MS);
    room[args.num_args++] = (grpc_arg){.type = GRPC_ARG_POINTER,
                                       .key = (char *)(uintptr_t)EXTERNAL_ADDRESS,
                                       .value.pointer = {&server->acceptor, &borrowed}};
    room[args.num_args++] = (grpc_arg){.type = GRPC_ARG_POINTER,
                                       .key = (char *)(uintptr_t)PLAINTEXT_ADDRESS,
                                       .value.pointer = {&server->plaintext_acceptor, &borrowed}};
    server->server = grpc_server_create(&args, NULL);
    for (uint32_t i = 0; i < server->env->poller_count; i++)
        grpc_server_register_completion_queue(server->server, server->env->pollers[i].queue, NULL);
    for (struct tide__rpc_method *m = server->methods; m != NULL; m = m->next) {
        m->handle =
            grpc_server_register_method(server->server, m->name, NULL, GRPC_SRM_PAYLOAD_NONE, 0);
        TIDE_ASSERT(m->handle != NULL); /* NULL: the same name twice. */
    }
}

static enum tide_err arm_all(struct tide_rpc_server *server, struct tide__rpc_method *method,
                             int count)
{
    for (uint32_t i = 0; i < server->env->poller_count; i++) {
        for (int n = 0; n < count; n++) {
            if (!arm_new(method, &server->env->pollers[i]))
                return TIDE_ERR_NO_MEMORY;
        }
    }
    return TIDE_OK;
}

static void handle_ticket_request(void *context, struct tide_rpc_call *call,
                                  struct tide_buf *request)
{
    struct tide_rpc_server *server = context;
    struct tide__rpc_method *method = tide__rpc_method_find(server, tide_buf_view(request));
    struct tide_buf answer = {0};
    enum tide_err err;

    if (method == NULL)
        err = TIDE_ERR_UNSUPPORTED;
    else if (!tide__rpc_admits(call, method->name))
        err = TIDE_ERR_DENIED;
    else
        err = tide__tcp_ticket_issue(server->tcp_listener, method, &answer);
    tide_rpc_reply(call, err,
                   method == NULL ? "the method does not support the TCP transport" : NULL,
                   &answer);
}

/* Lets clients open TCP streams. It adds a method, so it is called before gRPC starts. */
static enum tide_err listen_on_tcp(struct tide_rpc_server *server, const char *address,
                                   struct tide_diag *diag)
{
    const struct tide_rpc_unary unary = {
        .method = TIDE__TICKET_METHOD, .handle = handle_ticket_request, .context = server};
    enum tide_err err = tide__tcp_listener_new(server->env, address, &server->tcp_listener, diag);

    if (err == TIDE_OK)
        err = tide_rpc_server_unary(server, &unary);
    if (err != TIDE_OK) {
        tide__tcp_listener_free(server->tcp_listener);
        server->tcp_listener = NULL;
    }
    return err;
}

enum tide_err tide_rpc_server_start(struct tide_rpc_server *server, const char *address,
                                    struct tide_diag *diag)
{
    grpc_server_credentials *credentials;
    struct tide_diag cause = {0};
    enum tide_err err;

    TIDE_ASSERT(server->server == NULL);
    err = tide__rpc_listener_new(server->env, address, &server->port, &server->listener, diag);
    if (err != TIDE_OK)
        return err;
    if (listen_on_tcp(server, address, &cause) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "rpc",
                 "TCP transport is disabled; all streams use gRPC, which uses more CPU", "error=%s",
                 cause.text);
    create(server);
    credentials = credentials_new(server);
    (void)grpc_server_add_http2_port(server->server, EXTERNAL_ADDRESS, credentials);
    grpc_server_credentials_release(credentials);
    if (server->env->detects_tls) {
        credentials = grpc_insecure_server_credentials_create();
        (void)grpc_server_add_http2_port(server->server, PLAINTEXT_ADDRESS, credentials);
        grpc_server_credentials_release(credentials);
    }
    if (server->acceptor == NULL) {
        grpc_server_destroy(server->server);
        server->server = NULL;
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot start gRPC on %s", address);
    }
    grpc_server_start(server->server);
    err = arm_all(server, &server->unknown, ARMED_UNKNOWN);
    for (struct tide__rpc_method *m = server->methods; m != NULL && err == TIDE_OK; m = m->next)
        err = arm_all(server, m, m->is_stream ? ARMED_STREAMING : ARMED_UNARY);
    if (err == TIDE_OK)
        err = tide__rpc_listener_start(server->listener, server->acceptor,
                                       server->plaintext_acceptor);
    return err == TIDE_OK ? err : tide_diag_err(diag, err, "no memory to listen on %s", address);
}

uint16_t tide_rpc_server_port(const struct tide_rpc_server *server)
{
    return server->port;
}

/* ---- Stopping ---- */

static void stopped(void *owner, bool ok)
{
    struct tide_rpc_server *server = owner;

    (void)ok;
    pthread_mutex_lock(&server->lock);
    server->stopped = true;
    pthread_cond_signal(&server->changed);
    pthread_mutex_unlock(&server->lock);
}

static bool is_over_locked(const struct tide_rpc_server *server)
{
    return server->stopped && server->live == 0;
}

static void stop(struct tide_rpc_server *server, int64_t grace_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + grace_ms;
    bool in_time = true;

    atomic_store_explicit(&server->is_stopping, true, memory_order_relaxed);
    server->stopped_tag.fn = stopped;
    server->stopped_tag.owner = server;
    tide__rpc_tag_release(&server->stopped_tag);
    tide__rpc_listener_shut(server->listener);
    tide__tcp_listener_shut(server->tcp_listener);
    grpc_server_shutdown_and_notify(server->server, server->env->pollers[0].queue,
                                    &server->stopped_tag);
    pthread_mutex_lock(&server->lock);
    while (!is_over_locked(server) && in_time)
        in_time = tide_cond_wait_until(&server->changed, &server->lock, until_ms);
    if (!is_over_locked(server)) {
        pthread_mutex_unlock(&server->lock);
        grpc_server_cancel_all_calls(server->server);
        tide__tcp_listener_cancel(server->tcp_listener);
        pthread_mutex_lock(&server->lock);
        while (!is_over_locked(server))
            pthread_cond_wait(&server->changed, &server->lock);
    }
    pthread_mutex_unlock(&server->lock);
    grpc_server_destroy(server->server);
}

void tide_rpc_server_stop(struct tide_rpc_server *server, int64_t grace_ms)
{
    if (server == NULL)
        return;
    if (server->server != NULL)
        stop(server, grace_ms < 0 ? 0 : grace_ms);
    tide__rpc_listener_free(server->listener);
    tide__tcp_listener_free(server->tcp_listener);
    while (server->methods != NULL) {
        struct tide__rpc_method *method = server->methods;

        server->methods = method->next;
        tide_mem_free(method->name);
        tide_mem_free(method);
    }
    atomic_fetch_sub_explicit(&server->env->in_use, 1, memory_order_relaxed);
    pthread_cond_destroy(&server->changed);
    pthread_mutex_destroy(&server->lock);
    tide_mem_free(server);
}
