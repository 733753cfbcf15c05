#include "support_rpc.h"

#include "support_port.h"
#include "tcp/tcp_private.h"

#include "tide/base/assert.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <time.h>

#define CHUNK_BYTES ((size_t)64 << 10)

void rig_sleep_ms(int ms)
{
    struct timespec t = {.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};

    nanosleep(&t, NULL);
}

void rig_gate_init(struct rig_gate *gate)
{
    pthread_mutex_init(&gate->lock, NULL);
    tide_cond_init(&gate->cond);
}

void rig_gate_wait(struct rig_gate *gate)
{
    TIDE_ASSERT(tide_cond_wait_ms(&gate->cond, &gate->lock, 60000));
}

void rig_gate_deinit(struct rig_gate *gate)
{
    pthread_cond_destroy(&gate->cond);
    pthread_mutex_destroy(&gate->lock);
}

/* ---- Methods ---- */

static void echo(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    (void)context;
    tide_rpc_reply(call, TIDE_OK, NULL, request);
}

static void fail(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    enum tide_err err = TIDE_ERR_INTERNAL;
    char detail[1000];

    (void)context;
#define NAME(name_, status_, text_)                                                                \
    if (tide_slice_eq(tide_buf_view(request), TIDE_SLICE(#name_)))                                 \
        err = TIDE_ERR_##name_;
    TIDE_ERR_MAP(NAME)
#undef NAME
    snprintf(detail, sizeof(detail), "detail of %.*s: 100 %%, \xc3\xa4\n",
             TIDE_SLICE_ARGS(tide_buf_view(request)));
    tide_rpc_reply(call, err, detail, NULL);
}

static void hold(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct rig *rig = context;

    (void)request;
    pthread_mutex_lock(&rig->gate.lock);
    TIDE_ASSERT(rig->held_count < 64);
    if (rig->stopping)
        tide_rpc_reply(call, TIDE_OK, NULL, NULL);
    else
        rig->held[rig->held_count++] = call;
    pthread_cond_broadcast(&rig->gate.cond);
    pthread_mutex_unlock(&rig->gate.lock);
}

static void left(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_buf response = {0};

    (void)context;
    (void)request;
    tide_buf_u64(&response, (uint64_t)tide_rpc_call_left_ms(call));
    tide_rpc_reply(call, TIDE_OK, NULL, &response);
}

static void echoes_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    (void)context;
    if (tide_slice_eq(tide_buf_view(message), TIDE_SLICE("stop"))) {
        tide_rpc_stream_finish(stream, TIDE_ERR_NOT_LEADER, "told to stop");
        return;
    }
    TIDE_ASSERT(tide_rpc_stream_send(stream, message, SIZE_MAX) != TIDE_ERR_LIMIT);
}

static void finish_ok(void *context, struct tide_rpc_stream *stream)
{
    (void)context;
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void count_closed(void *context, enum tide_err err, const char *detail)
{
    struct rig *rig = context;

    (void)detail;
    pthread_mutex_lock(&rig->gate.lock);
    rig->streams_closed++;
    rig->sink_err = err;
    pthread_cond_broadcast(&rig->gate.cond);
    pthread_mutex_unlock(&rig->gate.lock);
}

static void count_opened(struct rig *rig)
{
    pthread_mutex_lock(&rig->gate.lock);
    rig->streams_opened++;
    pthread_mutex_unlock(&rig->gate.lock);
}

static void *open_echoes(void *context, struct tide_rpc_stream *stream,
                         const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler echoes = {
        .message = echoes_message, .end = finish_ok, .closed = count_closed};

    (void)stream;
    count_opened(context);
    *handler = &echoes;
    return context;
}

struct counting {
    struct rig *rig;
    uint64_t left;
    uint64_t next;
};

static void count_on(void *context, struct tide_rpc_stream *stream)
{
    struct counting *counting = context;

    while (counting->left > 0) {
        struct tide_buf message = {0};

        memset(tide_buf_reserve(&message, CHUNK_BYTES), 0, CHUNK_BYTES);
        message.len = CHUNK_BYTES;
        for (int i = 0; i < 8; i++)
            message.ptr[i] = (uint8_t)(counting->next >> (8 * i));
        if (tide_rpc_stream_send(stream, &message, 4 * CHUNK_BYTES) != TIDE_OK) {
            tide_buf_deinit(&message);
            return;
        }
        counting->left--;
        counting->next++;
    }
    tide_rpc_stream_finish(stream, TIDE_OK, NULL);
}

static void count_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct counting *counting = context;
    struct tide_reader reader = tide_reader(tide_buf_view(message));

    counting->left = tide_get_u64(&reader);
    TIDE_ASSERT(!reader.failed);
    count_on(context, stream);
}

static void count_over(void *context, enum tide_err err, const char *detail)
{
    struct counting *counting = context;

    count_closed(counting->rig, err, detail);
    tide_mem_free(counting);
}

static void *open_count(void *context, struct tide_rpc_stream *stream,
                        const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler count = {
        .message = count_message, .end = finish_ok, .drained = count_on, .closed = count_over};
    struct counting *counting = tide_mem_new(sizeof(*counting));

    (void)stream;
    counting->rig = context;
    count_opened(context);
    *handler = &count;
    return counting;
}

static void sink_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct rig *rig = context;

    (void)stream;
    pthread_mutex_lock(&rig->gate.lock);
    rig->sink_bytes += message->len;
    rig->sink_messages++;
    pthread_cond_broadcast(&rig->gate.cond);
    pthread_mutex_unlock(&rig->gate.lock);
}

static void sink_closed(void *context, enum tide_err err, const char *detail)
{
    struct rig *rig = context;

    pthread_mutex_lock(&rig->gate.lock);
    rig->sink = NULL;
    rig->sink_open--;
    pthread_mutex_unlock(&rig->gate.lock);
    count_closed(context, err, detail);
}

static void *open_sink(void *context, struct tide_rpc_stream *stream,
                       const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler sink = {
        .message = sink_message, .end = finish_ok, .closed = sink_closed};
    struct rig *rig = context;

    pthread_mutex_lock(&rig->gate.lock);
    rig->sink = stream;
    rig->sink_open++;
    rig->streams_opened++;
    if (rig->sink_starts_paused)
        tide_rpc_stream_pause(stream);
    pthread_cond_broadcast(&rig->gate.cond);
    pthread_mutex_unlock(&rig->gate.lock);
    *handler = &sink;
    return context;
}

static void *open_nothing(void *context, struct tide_rpc_stream *stream,
                          const struct tide_rpc_stream_handler **handler)
{
    (void)context;
    (void)stream;
    (void)handler;
    return NULL;
}

/* ---- Rig ---- */

void rig_listen(struct rig *rig, uint16_t port)
{
    const struct tide_rpc_unary unary[] = {
        {.method = "/test.Rig/Echo", .handle = echo, .context = rig},
        {.method = "/test.Rig/Fail", .handle = fail, .context = rig},
        {.method = "/test.Rig/Hold", .handle = hold, .context = rig, .in_flight_max = 4},
        {.method = "/test.Rig/Left", .handle = left, .context = rig},
    };
    const struct tide_rpc_streaming streaming[] = {
        {.method = "/test.Rig/Echoes",
         .open = open_echoes,
         .context = rig,
         .tcp = true,
         .multiplexed = true},
        {.method = "/test.Rig/Count",
         .open = open_count,
         .context = rig,
         .tcp = true,
         .multiplexed = true},
        {.method = "/test.Rig/Sink",
         .open = open_sink,
         .context = rig,
         .open_max = 2,
         .tcp = true,
         .multiplexed = true},
        {.method = "/test.Rig/OnlyCalls", .open = open_echoes, .context = rig},
        {.method = "/test.Rig/Refuse",
         .open = open_nothing,
         .context = rig,
         .tcp = true,
         .multiplexed = true},
    };
    char address[64];
    struct tide_diag diag = {0};

    TIDE_ASSERT(tide_rpc_server_new(rig->env, &rig->server) == TIDE_OK);
    for (size_t i = 0; i < sizeof(unary) / sizeof(unary[0]); i++)
        TIDE_ASSERT(tide_rpc_server_unary(rig->server, &unary[i]) == TIDE_OK);
    for (size_t i = 0; i < sizeof(streaming) / sizeof(streaming[0]); i++)
        TIDE_ASSERT(tide_rpc_server_streaming(rig->server, &streaming[i]) == TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)port);
    TIDE_ASSERT(tide_rpc_server_start(rig->server, address, &diag) == TIDE_OK);
    rig->port = tide_rpc_server_port(rig->server);
}

void rig_start(struct rig *rig, const struct tide_rpc_options *options)
{
    char address[64];

    *rig = (struct rig){0};
    rig_gate_init(&rig->gate);
    TIDE_ASSERT(tide_rpc_env_new(options, &rig->env, NULL) == TIDE_OK);
    rig_listen(rig, test_port_reserve());
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)rig->port);
    TIDE_ASSERT(tide_rpc_channel_new(rig->env, address, &rig->channel) == TIDE_OK);
}

void rig_stop(struct rig *rig)
{
    pthread_mutex_lock(&rig->gate.lock);
    rig->stopping = true;
    pthread_mutex_unlock(&rig->gate.lock);
    rig_release(rig);
    tide_rpc_channel_free(rig->channel);
    tide_rpc_server_stop(rig->server, 0);
    tide_rpc_env_free(rig->env);
    rig_gate_deinit(&rig->gate);
}

void rig_release(struct rig *rig)
{
    pthread_mutex_lock(&rig->gate.lock);
    while (rig->held_count > 0) {
        struct tide_rpc_call *call = rig->held[--rig->held_count];

        tide_rpc_reply(call, TIDE_OK, NULL, NULL);
    }
    pthread_mutex_unlock(&rig->gate.lock);
}

void rig_wait_held(struct rig *rig, int count)
{
    pthread_mutex_lock(&rig->gate.lock);
    while (rig->held_count < count)
        rig_gate_wait(&rig->gate);
    pthread_mutex_unlock(&rig->gate.lock);
}

enum tide_err rig_call(struct rig *rig, const char *method, struct tide_slice request,
                       int64_t timeout_ms, struct tide_buf *response, struct tide_diag *diag)
{
    struct tide_buf message = {0};

    tide_buf_slice(&message, request);
    return tide_rpc_call_wait(rig->channel, method, &message, timeout_ms, response, diag);
}

uint16_t rig_request_ticket(struct rig *rig, const char *method, uint8_t *greeting)
{
    struct tide_buf answer = {0};
    struct tide_reader r;
    uint16_t port;

    TIDE_ASSERT(rig_call(rig, "/tide.Direct/Ask", tide_slice_str(method), 10000, &answer, NULL) ==
                TIDE_OK);
    r = tide_reader(tide_buf_view(&answer));
    memcpy(greeting, "TDS\1", 4);
    tide_get_copy(&r, greeting + 4, TIDE__TICKET_BYTES);
    port = (uint16_t)tide_get_u32(&r);
    TIDE_ASSERT(tide_get_end(&r) == TIDE_OK);
    tide_buf_deinit(&answer);
    return port;
}

int rig_connect(uint16_t port)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);

    TIDE_ASSERT(connect(fd, (const struct sockaddr *)&address, sizeof(address)) == 0);
    return fd;
}

/* ---- Client streams ---- */

static void client_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct rig_client *client = context;

    (void)stream;
    pthread_mutex_lock(&client->gate.lock);
    if (!client->forgets)
        tide_buf_slice(&client->all, tide_buf_view(message));
    client->messages++;
    pthread_cond_broadcast(&client->gate.cond);
    pthread_mutex_unlock(&client->gate.lock);
}

static void client_drained(void *context, struct tide_rpc_stream *stream)
{
    struct rig_client *client = context;

    (void)stream;
    pthread_mutex_lock(&client->gate.lock);
    client->drained++;
    pthread_cond_broadcast(&client->gate.cond);
    pthread_mutex_unlock(&client->gate.lock);
}

static void client_closed(void *context, enum tide_err err, const char *detail)
{
    struct rig_client *client = context;

    pthread_mutex_lock(&client->gate.lock);
    TIDE_ASSERT(!client->closed);
    client->closed = true;
    client->stream = NULL;
    client->err = err;
    snprintf(client->detail, sizeof(client->detail), "%s", detail);
    pthread_cond_broadcast(&client->gate.cond);
    pthread_mutex_unlock(&client->gate.lock);
}

void rig_client_open(struct rig_client *client, struct rig *rig, const char *method,
                     int64_t timeout_ms)
{
    static const struct tide_rpc_stream_handler handler = {
        .message = client_message, .drained = client_drained, .closed = client_closed};

    *client = (struct rig_client){0};
    rig_gate_init(&client->gate);
    pthread_mutex_lock(&client->gate.lock);
    if (rig->tcp)
        TIDE_ASSERT(tide__tcp_open(rig->channel, method, &handler, client, NULL, &client->stream) ==
                    TIDE_OK);
    else if (rig->multiplexed)
        TIDE_ASSERT(tide_rpc_stream_open_multiplexed(rig->channel, method, timeout_ms, &handler,
                                                     client, NULL, false,
                                                     &client->stream) == TIDE_OK);
    else
        TIDE_ASSERT(tide_rpc_stream_open(rig->channel, method, timeout_ms, &handler, client, NULL,
                                         false, &client->stream) == TIDE_OK);
    pthread_mutex_unlock(&client->gate.lock);
}

enum tide_err rig_client_send(struct rig_client *client, struct tide_slice message,
                              size_t queue_bytes_max)
{
    struct tide_buf buf = {0};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;

    tide_buf_slice(&buf, message);
    pthread_mutex_lock(&client->gate.lock);
    if (client->stream != NULL)
        err = tide_rpc_stream_send(client->stream, &buf, queue_bytes_max);
    pthread_mutex_unlock(&client->gate.lock);
    tide_buf_deinit(&buf);
    return err;
}

void rig_client_wait_messages(struct rig_client *client, uint64_t count)
{
    pthread_mutex_lock(&client->gate.lock);
    while (client->messages < count)
        rig_gate_wait(&client->gate);
    pthread_mutex_unlock(&client->gate.lock);
}

void rig_client_wait_closed(struct rig_client *client)
{
    pthread_mutex_lock(&client->gate.lock);
    while (!client->closed)
        rig_gate_wait(&client->gate);
    pthread_mutex_unlock(&client->gate.lock);
}

void rig_client_deinit(struct rig_client *client)
{
    tide_buf_deinit(&client->all);
    rig_gate_deinit(&client->gate);
}

void rig_wait_all_closed(struct rig *rig)
{
    pthread_mutex_lock(&rig->gate.lock);
    while (rig->streams_closed < rig->streams_opened)
        rig_gate_wait(&rig->gate);
    pthread_mutex_unlock(&rig->gate.lock);
}

/* Opens a stream and ends it. Returns its kind, or NULL if it has failed. */
static const struct tide__rpc_stream_kind *try_stream(struct rig *rig, const char *method)
{
    const struct tide__rpc_stream_kind *kind = NULL;
    struct rig_client client;

    rig_client_open(&client, rig, method, 0);
    pthread_mutex_lock(&client.gate.lock);
    if (client.stream != NULL) {
        kind = client.stream->kind;
        tide_rpc_stream_finish(client.stream, TIDE_OK, NULL);
    }
    pthread_mutex_unlock(&client.gate.lock);
    rig_client_wait_closed(&client);
    rig_client_deinit(&client);
    return client.err == TIDE_OK ? kind : NULL;
}

void rig_await_carrier(struct rig *rig, const char *method)
{
    const struct tide__rpc_stream_kind *of_grpc = NULL;

    for (int tries = 0;; tries++) {
        const struct tide__rpc_stream_kind *kind;

        TIDE_ASSERT(tries < 6000);
        rig->multiplexed = of_grpc != NULL;
        kind = try_stream(rig, method);
        if (of_grpc == NULL)
            of_grpc = kind;
        if (kind != NULL && kind != of_grpc)
            break;
        rig_sleep_ms(10);
    }
    rig_wait_all_closed(rig);
    /* The server counts a stream against its bound until closed() has returned. */
    tide__tcp_loop_wait(rig->env->carriers);
}

void rig_pause_sinks(struct rig *rig, bool paused)
{
    pthread_mutex_lock(&rig->gate.lock);
    rig->sink_starts_paused = paused;
    pthread_mutex_unlock(&rig->gate.lock);
}
