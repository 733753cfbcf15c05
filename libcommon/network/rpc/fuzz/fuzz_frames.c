/* Property: a TCP stream delivers exactly the messages before the first frame that ends it,
 * however the bytes are divided among reads, and is closed once. Its memory follows the bytes that
 * have arrived, not the lengths that they announce. The stack and the time are small. The first
 * byte of the input chooses the side, and the length of a read. */
#include "fuzz_limits.h"
#include "tcp/tcp_private.h"

#include "tide/base/log.h"

#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#define MESSAGE_BYTES_MAX (16 << 20)
/* The buffer has room for one more read, and grows by doubling. */
#define SPARE_BYTES ((size_t)256 << 10)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tide_rpc_env *env;
static struct tide_rpc_channel *channel; /* Never connects. */

struct seen {
    struct tide_buf messages; /* Each with its length. */
    int closed;
};

static void on_message(void *context, struct tide_rpc_stream *stream, struct tide_buf *message)
{
    struct seen *seen = context;

    (void)stream;
    TIDE_ASSERT(seen->closed == 0);
    tide_buf_bytes(&seen->messages, tide_buf_view(message));
}

static void on_closed(void *context, enum tide_err err, const char *detail)
{
    struct seen *seen = context;

    (void)err;
    TIDE_ASSERT(strlen(detail) <= TIDE__RPC_DETAIL_BYTES_MAX);
    seen->closed++;
}

/* Reads the frames as docs/format/tcp-transport.md describes them. */
static void model(struct tide_slice bytes, struct tide_buf *messages)
{
    struct tide_reader r = tide_reader(bytes);

    for (;;) {
        const uint32_t len = tide_get_u32(&r);
        const uint8_t kind = tide_get_byte(&r);
        const struct tide_slice payload = tide_get_slice(&r, len);

        if (r.failed || (kind != TIDE__FRAME_MESSAGE && kind != TIDE__FRAME_PING))
            return;
        if (kind == TIDE__FRAME_MESSAGE)
            tide_buf_bytes(messages, payload);
    }
}

static void check(struct tide_slice input)
{
    static const struct tide_rpc_stream_handler handler = {.message = on_message,
                                                           .closed = on_closed};
    const struct tide_slice bytes = {input.ptr + 1, input.len - 1};
    const size_t step = (input.ptr[0] >> 1) + 1u + bytes.len / 4096;
    /* A loop without a thread: this one does its work. */
    struct tide__tcp_loop loop = {.epoll = -1, .event = -1, .lock = PTHREAD_MUTEX_INITIALIZER};
    struct tide__tcp_stream *stream = tide__tcp_new(env);
    struct tide__tcp_streams owner = {.first = stream};
    struct tide_buf expected = {0};
    struct seen seen = {.closed = 0};
    int fds[2];

    TIDE_ASSERT(stream != NULL && socketpair(AF_UNIX, SOCK_STREAM, 0, fds) == 0);
    tide__tcp_streams_init(&owner);
    stream->owner = &owner;
    stream->loop = &loop;
    stream->route = (input.ptr[0] & 1) != 0 ? tide__tcp_route(channel) : NULL;
    stream->handler = &handler;
    stream->context = &seen;
    stream->socket.fd = fds[0];
    tide__tcp_opened_locked(stream);
    for (size_t at = 0; at < bytes.len && seen.closed == 0; at += step) {
        const size_t len = bytes.len - at < step ? bytes.len - at : step;

        TIDE_ASSERT(write(fds[1], bytes.ptr + at, len) == (ssize_t)len);
        stream->socket.ready(&stream->socket, EPOLLIN);
        TIDE_ASSERT(stream->in.capacity <= 2 * (at + len) + SPARE_BYTES);
    }
    shutdown(fds[1], SHUT_WR);
    if (seen.closed == 0)
        stream->socket.ready(&stream->socket, EPOLLIN);
    TIDE_ASSERT(loop.kicked == stream);
    stream->is_kicked = false;
    tide__tcp_work(stream, 0); /* Frees it. */
    TIDE_ASSERT(seen.closed == 1 && owner.first == NULL);
    model(bytes, &expected);
    TIDE_ASSERT(tide_slice_eq(tide_buf_view(&seen.messages), tide_buf_view(&expected)));

    close(fds[1]);
    tide__tcp_streams_deinit(&owner);
    tide_buf_deinit(&seen.messages);
    tide_buf_deinit(&expected);
}

static void stop(void)
{
    tide_rpc_channel_free(channel);
    tide_rpc_env_free(env);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_rpc_options options = {.message_bytes_max = MESSAGE_BYTES_MAX};

    if (env == NULL) {
        tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
        TIDE_ASSERT(tide_rpc_env_new(&options, &env, NULL) == TIDE_OK);
        TIDE_ASSERT(tide_rpc_channel_new(env, "127.0.0.1:1", &channel) == TIDE_OK);
        TIDE_ASSERT(atexit(stop) == 0);
    }
    if (size > 0)
        fuzz_with_limits(check, (struct tide_slice){data, size}, 128);
    return 0;
}
