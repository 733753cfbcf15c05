/* Property: whatever a client sends on the port for gRPC after the preface, the server responds
 * with whole frames, closes the connection when the client has, and gives back all memory of the
 * connection and its calls. A handler only gets messages within the limit of its route. */
#include "event_loop_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"

#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define MESSAGE_BYTES_MAX 1000u
/* Only a server that hangs takes so long. */
#define PATIENCE_MS 60000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct tide_http_server *server;
static struct tide__http_loop loop;
static struct sockaddr_un address = {.sun_family = AF_UNIX};
static socklen_t address_len = sizeof(address);

static void echo(void *context, struct tide_http_exchange *x)
{
    struct tide_buf message = {0};

    (void)context;
    TIDE_ASSERT(tide_http_body(x).len <= MESSAGE_BYTES_MAX);
    tide_buf_slice(&message, tide_http_body(x));
    tide_http_respond(x, message.len % 2 == 0 ? 200 : 400, NULL, &message);
}

/* Starts a server with one more loop, for a local socket: TCP would use up the machine's ports. */
static void start(void)
{
    static const struct tide_http_route route = {
        TIDE_HTTP_GRPC, "/a/b", TIDE_HTTP_WRITE,  TIDE_HTTP_POOL_WRITE, MESSAGE_BYTES_MAX,
        echo,           NULL,   TIDE_HTTP_REFUSES};
    const struct tide_http_options options = {.pool_threads = {1, 1, 1, 1},
                                              .pool_queue_max = {4, 1, 1, 1},
                                              .connections_max = 8,
                                              .idle_timeout_s = 600,
                                              .request_timeout_s = 600,
                                              .bodies_bytes_max = 1 << 20,
                                              .routes = &route,
                                              .route_count = 1};
    const int listener = socket(AF_UNIX, SOCK_STREAM, 0);

    /* With this length, the system chooses a name. */
    TIDE_ASSERT(bind(listener, (struct sockaddr *)&address, sizeof(address.sun_family)) == 0);
    TIDE_ASSERT(getsockname(listener, (struct sockaddr *)&address, &address_len) == 0);
    TIDE_ASSERT(listen(listener, 8) == 0 && fcntl(listener, F_SETFL, O_NONBLOCK) == 0);
    TIDE_ASSERT(tide_http_server_start(&options, &server, NULL) == TIDE_OK);
    server->listeners[TIDE__HTTP_LISTENER_GRPC] = listener;
    TIDE_ASSERT(tide__http_loop_start(&loop, server) == TIDE_OK);
}

/* Sends the bytes, and receives until the server closes the connection. */
static void converse(int fd, struct tide_slice bytes, struct tide_buf *answer)
{
    bool sends = true;
    ssize_t got = -1;

    while (got != 0) {
        struct pollfd ready = {.fd = fd, .events = sends ? POLLIN | POLLOUT : POLLIN};

        TIDE_ASSERT(poll(&ready, 1, PATIENCE_MS) != 0);
        if ((ready.revents & POLLOUT) != 0) {
            const ssize_t put = send(fd, bytes.ptr, bytes.len, MSG_NOSIGNAL | MSG_DONTWAIT);

            if (put > 0)
                bytes = (struct tide_slice){bytes.ptr + put, bytes.len - (size_t)put};
            sends = put > 0 && bytes.len > 0;
            if (!sends)
                shutdown(fd, SHUT_WR);
        }
        got = recv(fd, tide_buf_reserve(answer, 4096), 4096, MSG_DONTWAIT);
        answer->len += got > 0 ? (size_t)got : 0;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    const int fd = socket(AF_UNIX, SOCK_STREAM, 0);
    struct tide_buf sent = {0}, answer = {0};
    int64_t until_ms;
    size_t at = 0;
    long live;

    if (server == NULL)
        start();
    live = tide_test_mem_live();
    tide_buf_add(&sent, preface, sizeof(preface) - 1);
    tide_buf_add(&sent, data, size);
    TIDE_ASSERT(connect(fd, (struct sockaddr *)&address, address_len) == 0);
    converse(fd, tide_buf_view(&sent), &answer);
    close(fd);
    while (at + 9 <= answer.len)
        at += 9 +
              ((size_t)answer.ptr[at] << 16 | (size_t)answer.ptr[at + 1] << 8 | answer.ptr[at + 2]);
    /* A long response may have been cut, because the socket was full when the client closed its
     * side. */
    TIDE_ASSERT(answer.len > 0 && (at == answer.len || answer.len > 4096));
    tide_buf_deinit(&sent);
    tide_buf_deinit(&answer);

    until_ms = tide_clock_mono_ms() + PATIENCE_MS;
    while (tide_test_mem_live() != live) {
        TIDE_ASSERT(tide_clock_mono_ms() < until_ms);
        sched_yield();
    }
    for (int i = 0; i < TIDE__HTTP_QUOTAS; i++)
        TIDE_ASSERT(atomic_load(&server->quotas[i].bytes) == 0);
    return 0;
}
