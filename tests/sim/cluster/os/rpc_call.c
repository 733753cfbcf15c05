/* Servers, channels and unary calls. */
#include "../image/image.h"
#include "rpc_private.h"

#include "tide/rpc/authorize.h"

#define CLOSE_POLL_US (5 * SIM_MS)

/* ---- Servers ---- */

static enum tide_err sim_tide_rpc_server_new(struct tide_rpc_env *env, struct tide_rpc_server **out)
{
    (void)env;
    *out = sim_calloc(1, sizeof(**out));
    return TIDE_OK;
}
REPLACE(tide_rpc_server_new);

static enum tide_err sim_tide_rpc_server_streaming(struct tide_rpc_server *server,
                                                   const struct tide_rpc_streaming *streaming)
{
    struct method *method = &server->methods[server->method_count++];

    TIDE_ASSERT(server->method_count < METHODS_MAX);
    method->streaming = *streaming;
    if (streaming->open_max == 0)
        method->streaming.open_max = 1024;
    return TIDE_OK;
}
REPLACE(tide_rpc_server_streaming);

static enum tide_err sim_tide_rpc_server_start(struct tide_rpc_server *server, const char *address,
                                               struct tide_diag *diag)
{
    (void)address;
    (void)diag;
    rpc_env_of(os_process->machine)->server = server;
    return TIDE_OK;
}
REPLACE(tide_rpc_server_start);

static void sim_tide_rpc_server_set_node(struct tide_rpc_server *server, uint32_t node)
{
    server->node = node;
}
REPLACE(tide_rpc_server_set_node);

static void sim_tide_rpc_server_stop(struct tide_rpc_server *server, int64_t grace_ms)
{
    struct tide_rpc_env *env = rpc_env_of(os_process->machine);
    const int64_t deadline_us = sim_now() + grace_ms * SIM_MS;

    if (server == NULL)
        return;
    env->server = NULL;
    for (; server->users > 0; sim_sleep(CLOSE_POLL_US))
        EACH (tide_rpc_stream, stream, env->streams)
            if (!stream->is_client && sim_now() >= deadline_us)
                rpc_disconnect(stream);
    sim_free(server);
}
REPLACE(tide_rpc_server_stop);

void rpc_accept(struct tide_rpc_server *server, struct tide_rpc_stream *stream)
{
    struct method *method = server->methods;

    while (method->streaming.method != NULL &&
           strcmp(method->streaming.method, stream->method_name) != 0)
        method++;
    if (method->streaming.method == NULL) {
        sim_tide_rpc_stream_finish(stream, TIDE_ERR_UNSUPPORTED, "unknown method");
        return;
    }
    if (stream->node_wanted != 0 && server->node != 0 && stream->node_wanted != server->node) {
        sim_tide_rpc_stream_finish(stream, TIDE_ERR_UNAVAILABLE, TIDE_RPC_WRONG_NODE);
        return;
    }
    stream->server = server;
    stream->method = method;
    server->users++;
    if (method->open_count++ < method->streaming.open_max)
        stream->context =
            method->streaming.open(method->streaming.context, stream, &stream->handler);
    if (stream->context == NULL) {
        stream->handler = NULL;
        sim_tide_rpc_stream_finish(stream, TIDE_ERR_LIMIT, "refused");
    }
}

/* ---- Calls on the server ---- */

struct tide_rpc_call {
    struct tide_rpc_stream *stream; /* NULL: it has closed. */
    struct tide_rpc_server *server;
    struct method *method;
    int64_t deadline_us;
    bool awaits_reply;
};

static void on_request(void *context, struct tide_rpc_stream *stream, struct tide_buf *request)
{
    struct tide_rpc_call *call = context;

    call->awaits_reply = true;
    stream->method->unary.handle(stream->method->unary.context, call, request);
}

static void on_call_closed(void *context, enum tide_err err, const char *detail)
{
    struct tide_rpc_call *call = context;

    (void)err;
    (void)detail;
    if (!call->awaits_reply) {
        sim_free(call);
        return;
    }
    call->stream = NULL;
    call->server->users++;
    call->method->open_count++;
}

static void *on_call(void *method, struct tide_rpc_stream *stream,
                     const struct tide_rpc_stream_handler **out)
{
    static const struct tide_rpc_stream_handler handler = {.message = on_request,
                                                           .closed = on_call_closed};
    struct tide_rpc_call *call = sim_malloc(sizeof(*call));

    *call = (struct tide_rpc_call){stream, stream->server, method, stream->deadline_us, false};
    *out = &handler;
    return call;
}

static enum tide_err sim_tide_rpc_server_unary(struct tide_rpc_server *server,
                                               const struct tide_rpc_unary *unary)
{
    struct method *method = &server->methods[server->method_count];
    const struct tide_rpc_streaming streaming = {
        .method = unary->method,
        .open = on_call,
        .context = method,
        .open_max = unary->in_flight_max == 0 ? 256 : unary->in_flight_max};

    method->unary = *unary;
    return sim_tide_rpc_server_streaming(server, &streaming);
}
REPLACE(tide_rpc_server_unary);

static void sim_tide_rpc_reply(struct tide_rpc_call *call, enum tide_err err, const char *detail,
                               struct tide_buf *response)
{
    call->awaits_reply = false;
    if (call->stream == NULL) {
        call->server->users--;
        call->method->open_count--;
        sim_free(call);
    } else if (err == TIDE_OK && response != NULL) {
        (void)!sim_tide_rpc_stream_send_last(call->stream, response, 0);
    } else {
        sim_tide_rpc_stream_finish(call->stream, err, detail);
    }
    rpc_buf_free(response);
}
REPLACE(tide_rpc_reply);

static int64_t sim_tide_rpc_call_left_ms(const struct tide_rpc_call *call)
{
    if (call->deadline_us == SIM_NEVER)
        return INT64_MAX;
    return call->deadline_us > sim_now() ? (call->deadline_us - sim_now()) / SIM_MS : 0;
}
REPLACE(tide_rpc_call_left_ms);

static bool sim_tide_rpc_call_admits(const struct tide_rpc_call *call, const char *operation)
{
    (void)call;
    (void)operation;
    return true;
}
REPLACE(tide_rpc_call_admits);

static struct tide_rpc_caller sim_tide_rpc_call_caller(const struct tide_rpc_call *call)
{
    (void)call;
    return (struct tide_rpc_caller){.name = ""};
}
REPLACE(tide_rpc_call_caller);

/* ---- Channels ---- */

static enum tide_err sim_tide_rpc_channel_new(struct tide_rpc_env *env, const char *address,
                                              struct tide_rpc_channel **out)
{
    const struct tide_slice host = {(const uint8_t *)address, strcspn(address, ":")};

    (void)env;
    *out = sim_calloc(1, sizeof(**out));
    /* A name that only another network has is resolved, too, but its machine never responds. */
    for (size_t i = 0; i < SIM_MACHINES_MAX; i++)
        if (tide_slice_eq(host, tide_slice_str(sim_machines[i].name)) &&
            ((*out)->machine == NULL || sim_machines[i].network == os_process->machine->network))
            (*out)->machine = &sim_machines[i];
    if ((*out)->machine == NULL && host.len > 0) /* A channel through a proxy has no address. */
        sim_fail("no machine has the address \"%s\"", address);
    return TIDE_OK;
}
REPLACE(tide_rpc_channel_new);

static void sim_tide_rpc_channel_wake(struct tide_rpc_channel *channel)
{
    channel->retry_us = 0;
}
REPLACE(tide_rpc_channel_wake);

static void sim_tide_rpc_channel_reset(struct tide_rpc_channel *channel)
{
    channel->backoff_us = channel->retry_us = 0;
    EACH (tide_rpc_stream, stream, rpc_env_of(os_process->machine)->streams)
        if (stream->channel == channel)
            sim_tide_rpc_stream_cancel(stream);
}
REPLACE(tide_rpc_channel_reset);

static void sim_tide_rpc_channel_free(struct tide_rpc_channel *channel)
{
    if (channel == NULL)
        return;
    sim_tide_rpc_channel_reset(channel);
    while (channel->users > 0)
        sim_sleep(CLOSE_POLL_US);
    sim_free(channel);
}
REPLACE(tide_rpc_channel_free);
REPLACE_WITH_NOOP(tide_rpc_channel_close_idle);

/* The private functions that link.c needs. It never gets a TCP stream. */
void tide__rpc_channel_set_node(struct tide_rpc_channel *channel, uint32_t node);
static void sim_tide__rpc_channel_set_node(struct tide_rpc_channel *channel, uint32_t node)
{
    channel->node = node;
}
REPLACE(tide__rpc_channel_set_node);
REPLACE_WITH_NOOP(tide__rpc_channel_suspect);
REPLACE_WITH_NOOP(tide__tcp_should_try);
REPLACE_WITH_NOOP(tide__tcp_open);

/* ---- Proxies ---- */

static void *on_forward(void *context, struct tide_rpc_stream *stream,
                        const struct tide_rpc_stream_handler **out)
{
    const struct tide_rpc_call call = {.stream = stream, .deadline_us = stream->deadline_us};
    struct tide__rpc_proxy_request request = {&call, stream->server->resolve, context};

    return os_process->image->proxy_open(&request, stream, out);
}

static enum tide_err sim_tide_rpc_server_proxy(struct tide_rpc_server *server,
                                               tide_rpc_resolver resolve, void *context)
{
    const struct tide_rpc_streaming streaming = {
        .method = TIDE__RPC_PROXY_METHOD, .open = on_forward, .context = context};

    server->resolve = resolve;
    return sim_tide_rpc_server_streaming(server, &streaming);
}
REPLACE(tide_rpc_server_proxy);

static struct tide_slice sim_tide__rpc_header(const struct tide_rpc_call *call, const char *key)
{
    return tide_slice_str(strcmp(key, TIDE__RPC_TARGET_KEY) == 0 ? call->stream->target : "");
}
REPLACE(tide__rpc_header);
REPLACE_WITH_NOOP(tide__rpc_caller_names);

static enum tide_err sim_tide__rpc_stream_open_for(struct tide_slice caller,
                                                   struct tide_rpc_channel *channel,
                                                   const char *method, int64_t timeout_ms,
                                                   const struct tide_rpc_stream_handler *handler,
                                                   void *context, struct tide_buf *first, bool last,
                                                   struct tide_rpc_stream **out)
{
    (void)caller;
    return sim_tide_rpc_stream_open(channel, method, timeout_ms, handler, context, first, last,
                                    out);
}
REPLACE(tide__rpc_stream_open_for);

static void sim_tide__rpc_channel_set_proxy(struct tide_rpc_channel *channel,
                                            struct tide_rpc_channel *proxy, uint32_t node)
{
    channel->proxy = proxy;
    channel->node = node;
}
REPLACE(tide__rpc_channel_set_proxy);

static bool sim_tide__rpc_channel_is_proxied(const struct tide_rpc_channel *channel)
{
    return channel->proxy != NULL;
}
REPLACE(tide__rpc_channel_is_proxied);

/* ---- Calls on the client ---- */

struct outgoing {
    tide_rpc_done done;
    void *context;
    struct tide_buf response;
};

static void on_response(void *context, struct tide_rpc_stream *stream, struct tide_buf *response)
{
    (void)stream;
    ((struct outgoing *)context)->response = *response;
    *response = (struct tide_buf){0};
}

static void on_status(void *context, enum tide_err err, const char *detail)
{
    struct outgoing *call = context;

    call->done(call->context, err, detail, &call->response);
    rpc_buf_free(&call->response);
    sim_free(call);
}

static void sim_tide_rpc_call(struct tide_rpc_channel *channel, const char *method,
                              struct tide_buf *request, int64_t timeout_ms, tide_rpc_done done,
                              void *context)
{
    static const struct tide_rpc_stream_handler handler = {.message = on_response,
                                                           .closed = on_status};
    struct outgoing *call = sim_malloc(sizeof(*call));
    struct tide_rpc_stream *stream;

    *call = (struct outgoing){.done = done, .context = context};
    (void)!sim_tide_rpc_stream_open(channel, method, timeout_ms > 0 ? timeout_ms : -1, &handler,
                                    call, request, true, &stream);
}
REPLACE(tide_rpc_call);

struct result {
    struct tide_list waiters;
    bool is_done;
    enum tide_err err;
    struct tide_buf *response;
    struct tide_diag *diag;
};

static void on_result(void *context, enum tide_err err, const char *detail,
                      struct tide_buf *response)
{
    struct result *result = context;

    if (err == TIDE_OK) {
        *result->response = *response;
        *response = (struct tide_buf){0};
    } else {
        tide_diag_set(result->diag, "%s", detail[0] != '\0' ? detail : tide_err_text(err));
    }
    result->err = err;
    result->is_done = true;
    os_wake_all(&result->waiters);
}

static enum tide_err sim_tide_rpc_call_wait(struct tide_rpc_channel *channel, const char *method,
                                            struct tide_buf *request, int64_t timeout_ms,
                                            struct tide_buf *response, struct tide_diag *diag)
{
    struct result result = {.response = response, .diag = diag};

    sim_tide_rpc_call(channel, method, request, timeout_ms, on_result, &result);
    while (!result.is_done)
        os_wait(&result.waiters, SIM_NEVER);
    return result.err;
}
REPLACE(tide_rpc_call_wait);
