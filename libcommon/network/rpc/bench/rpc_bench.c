/* What do a call and a message of a stream cost, in time and in CPU of both processes? A server in
 * a process of its own on loopback, 16 in flight, responses of 16 bytes; with --tls CA CERT KEY
 * over mutual TLS. Baseline: the C core alone, in README. Usage: rpc_bench [seconds] [--tls …] */
#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/rpc/rpc.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define IN_FLIGHT 16
#define ANSWER_BYTES 16

/* ---- Server ---- */

static void answer(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_buf response = {0};

    (void)context;
    (void)request;
    for (int i = 0; i < ANSWER_BYTES / 8; i++)
        tide_buf_u64(&response, 7);
    tide_rpc_reply(call, TIDE_OK, NULL, &response);
}

static void answer_stream(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct tide_buf response = {0};

    (void)context;
    (void)message;
    for (int i = 0; i < ANSWER_BYTES / 8; i++)
        tide_buf_u64(&response, 7);
    if (tide_rpc_stream_send(stream, &response, SIZE_MAX) != TIDE_OK)
        tide_buf_deinit(&response);
}

static void ignore_closed(void *context, enum tide_err err, const char *detail)
{
    (void)context;
    (void)err;
    (void)detail;
}

static void *open_stream(void *context, struct tide_rpc_stream *stream,
                         const struct tide_rpc_stream_handler **handler)
{
    static const struct tide_rpc_stream_handler answers = {.message = answer_stream,
                                                           .closed = ignore_closed};

    (void)stream;
    *handler = &answers;
    return context;
}

static double cpu_us(void)
{
    struct rusage u;

    getrusage(RUSAGE_SELF, &u);
    return (double)(u.ru_utime.tv_sec + u.ru_stime.tv_sec) * 1e6 +
           (double)(u.ru_utime.tv_usec + u.ru_stime.tv_usec);
}

/* Reports its port, then its CPU time on each request. */
static void serve(const struct tide_rpc_options *options, int in, int out)
{
    struct tide_rpc_env *env;
    struct tide_rpc_server *server;
    uint16_t port;
    char asked;

    TIDE_ASSERT(tide_rpc_env_new(options, &env, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_rpc_server_new(env, &server) == TIDE_OK);
    TIDE_ASSERT(tide_rpc_server_unary(
                    server, &(struct tide_rpc_unary){.method = "/bench/Call", .handle = answer}) ==
                TIDE_OK);
    TIDE_ASSERT(
        tide_rpc_server_streaming(server, &(struct tide_rpc_streaming){.method = "/bench/Stream",
                                                                       .open = open_stream,
                                                                       .context = env}) == TIDE_OK);
    TIDE_ASSERT(tide_rpc_server_start(server, "127.0.0.1:0", NULL) == TIDE_OK);
    port = tide_rpc_server_port(server);
    TIDE_ASSERT(write(out, &port, sizeof(port)) == sizeof(port));
    while (read(in, &asked, 1) == 1) {
        double us = cpu_us();

        TIDE_ASSERT(write(out, &us, sizeof(us)) == sizeof(us));
    }
    _exit(0);
}

/* ---- Client ---- */

struct bench {
    struct tide_rpc_channel *channel;
    struct tide_rpc_stream *stream; /* NULL: calls. */
    size_t bytes;
    int64_t until_ns;

    pthread_mutex_t lock; /* Guards what follows. */
    pthread_cond_t changed;
    int in_flight;
    uint64_t done;
    bool closed;
};

static void send_one(struct bench *b);

static void one_done(struct bench *b)
{
    const bool more = tide_clock_mono_ns() < b->until_ns;

    pthread_mutex_lock(&b->lock);
    b->done++;
    b->in_flight -= !more;
    pthread_cond_signal(&b->changed);
    pthread_mutex_unlock(&b->lock);
    if (more)
        send_one(b);
}

static void call_done(void *context, enum tide_err err, const char *detail,
                      struct tide_buf *response)
{
    (void)detail;
    (void)response;
    TIDE_ASSERT(err == TIDE_OK);
    one_done(context);
}

static void stream_answer(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    (void)stream;
    (void)message;
    one_done(context);
}

static void stream_closed(void *context, enum tide_err err, const char *detail)
{
    struct bench *b = context;

    (void)err;
    (void)detail;
    pthread_mutex_lock(&b->lock);
    b->closed = true;
    pthread_cond_signal(&b->changed);
    pthread_mutex_unlock(&b->lock);
}

static void send_one(struct bench *b)
{
    struct tide_buf message = {0};

    memset(tide_buf_reserve(&message, b->bytes), 'x', b->bytes);
    message.len = b->bytes;
    if (b->stream == NULL)
        tide_rpc_call(b->channel, "/bench/Call", &message, 10000, call_done, b);
    else
        TIDE_ASSERT(tide_rpc_stream_send(b->stream, &message, SIZE_MAX) == TIDE_OK);
}

static double server_cpu_us(int to, int from)
{
    double us;

    TIDE_ASSERT(write(to, "?", 1) == 1);
    TIDE_ASSERT(read(from, &us, sizeof(us)) == sizeof(us));
    return us;
}

static void run(struct tide_rpc_channel *channel, bool stream, size_t bytes, double seconds, int to,
                int from)
{
    static const struct tide_rpc_stream_handler handler = {.message = stream_answer,
                                                           .closed = stream_closed};
    struct bench b = {.channel = channel, .bytes = bytes, .in_flight = IN_FLIGHT};
    double server_us = server_cpu_us(to, from);
    double client_us = cpu_us();
    int64_t begun_ns = tide_clock_mono_ns();
    double took;

    pthread_mutex_init(&b.lock, NULL);
    pthread_cond_init(&b.changed, NULL);
    b.until_ns = begun_ns + (int64_t)(seconds * 1e9);
    if (stream)
        TIDE_ASSERT(tide_rpc_stream_open(channel, "/bench/Stream", 0, &handler, &b, NULL, false,
                                         &b.stream) == TIDE_OK);
    for (int i = 0; i < IN_FLIGHT; i++)
        send_one(&b);
    pthread_mutex_lock(&b.lock);
    while (b.in_flight > 0)
        pthread_cond_wait(&b.changed, &b.lock);
    took = (double)(tide_clock_mono_ns() - begun_ns) / 1e9;
    client_us = cpu_us() - client_us;
    server_us = server_cpu_us(to, from) - server_us;
    if (stream)
        tide_rpc_stream_cancel(b.stream);
    while (stream && !b.closed)
        pthread_cond_wait(&b.changed, &b.lock);
    pthread_mutex_unlock(&b.lock);
    printf("{\"bench\":\"rpc_%s_%zu\",\"unit\":\"CPU us/message\",\"client\":%.1f,\"server\":%.1f,"
           "\"messages_per_second\":%.0f,\"mb_per_second\":%.1f}\n",
           stream ? "stream" : "call", bytes, client_us / (double)b.done,
           server_us / (double)b.done, (double)b.done / took,
           (double)b.done * (double)bytes / took / 1e6);
    pthread_cond_destroy(&b.changed);
    pthread_mutex_destroy(&b.lock);
}

int main(int argc, char **argv)
{
    static const size_t sizes[] = {1 << 10, 16 << 10, 128 << 10, 1 << 20};
    struct tide_rpc_options options = {0};
    double seconds = argc > 1 && argv[1][0] != '-' ? strtod(argv[1], NULL) : 2;
    struct tide_rpc_env *env;
    struct tide_rpc_channel *channel;
    char address[64];
    uint16_t port;
    int down[2], up[2];
    pid_t pid;

    for (int i = 1; i + 3 < argc; i++) {
        if (strcmp(argv[i], "--tls") == 0)
            options.tls = (struct tide_tls_config){.ca.path = tide_slice_str(argv[i + 1]),
                                                   .cert.path = tide_slice_str(argv[i + 2]),
                                                   .key.path = tide_slice_str(argv[i + 3])};
    }
    TIDE_ASSERT(pipe(down) == 0);
    TIDE_ASSERT(pipe(up) == 0);
    pid = fork(); /* Before gRPC starts. */
    TIDE_ASSERT(pid >= 0);
    if (pid == 0) {
        close(down[1]);
        serve(&options, down[0], up[1]);
    }
    TIDE_ASSERT(read(up[0], &port, sizeof(port)) == sizeof(port));
    TIDE_ASSERT(tide_rpc_env_new(&options, &env, NULL) == TIDE_OK);
    snprintf(address, sizeof(address), "127.0.0.1:%u", (unsigned)port);
    TIDE_ASSERT(tide_rpc_channel_new(env, address, &channel) == TIDE_OK);
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        run(channel, false, sizes[i], seconds, down[1], up[0]);
        run(channel, true, sizes[i], seconds, down[1], up[0]);
    }
    tide_rpc_channel_free(channel);
    tide_rpc_env_free(env);
    kill(pid, SIGKILL);
    waitpid(pid, NULL, 0);
    return 0;
}
