/* One thread moves datagrams from the sockets to a queue, so that their small buffers do not
 * overflow. Another one writes many of them as one request, and repeats it while it gets 503. */
#include "tide/distributor/traces.h"

#include "trace_request_private.h"

#include "tide/base/listen.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"

#include <asm/socket.h>
#include <poll.h>
#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

#define DATAGRAM_BYTES_MAX 65536u
/* The queue holds about 50,000 spans. As much again may be on its way to the shards. */
#define QUEUE_BYTES_MAX ((size_t)16 << 20)
/* A request ends at this size, far below what a batch may hold. */
#define REQUEST_BYTES ((size_t)256 << 10)
/* The kernel lowers this to net.core.rmem_max. */
#define SOCKET_BUFFER_BYTES (4 << 20)
/* Some clients send each span alone, and a request for each would be expensive. */
#define GATHER_MS 100
#define RETRY_MS 1000

#define DROPPED(name, reason)                                                                      \
    TIDE_COUNTER(name, "tide_distributor_jaeger_dropped_datagrams_total", "reason=\"" reason "\"", \
                 "Datagrams for Jaeger's agent that were dropped, by reason.")
TIDE_COUNTER(received, "tide_distributor_jaeger_datagrams_total", "",
             "Datagrams that Jaeger's agent has read from its sockets.");
DROPPED(dropped_socket, "socket_full");
DROPPED(dropped_queue, "queue_full");
DROPPED(dropped_refused, "refused");

struct tide_jaeger_agent {
    struct tide_jaeger_agent_options options;
    struct tide_worker *receiver, *writer;
    int stop_fd; /* Closing it ends the receiver. */

    /* The receiver polls the sockets, and the other end of stop_fd. -1: not open. */
    struct pollfd polled[TIDE_JAEGER_AGENT_PORTS + 1];
    uint32_t kernel_drops[TIDE_JAEGER_AGENT_PORTS];
    uint8_t datagram[DATAGRAM_BYTES_MAX];

    pthread_mutex_t lock;  /* A leaf. Guards the queue. */
    struct tide_buf queue; /* Datagrams, each written by tide_buf_bytes(). */
};

/* ---- Receiving ---- */

static void enqueue(struct tide_jaeger_agent *agent, struct tide_slice datagram)
{
    bool was_empty, fits;

    pthread_mutex_lock(&agent->lock);
    was_empty = agent->queue.len == 0;
    fits = agent->queue.len + DATAGRAM_BYTES_MAX < QUEUE_BYTES_MAX &&
           tide_buf_reserve(&agent->queue, TIDE_WIRE_VARINT_BYTES_MAX + datagram.len) != NULL;
    if (fits)
        tide_buf_bytes(&agent->queue, datagram);
    agent->queue.failed = false;
    pthread_mutex_unlock(&agent->lock);
    if (!fits)
        tide_metric_add(&dropped_queue, 1);
    else if (was_empty)
        tide_worker_wake(agent->writer);
}

/* Moves one datagram to the queue, if the socket has one. */
static void receive(struct tide_jaeger_agent *agent, size_t port)
{
    _Alignas(struct cmsghdr) uint8_t control[CMSG_SPACE(sizeof(uint32_t))];
    struct iovec room = {agent->datagram, sizeof(agent->datagram)};
    struct msghdr message = {.msg_iov = &room,
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof(control)};
    const ssize_t len = recvmsg(agent->polled[port].fd, &message, 0);
    struct cmsghdr *header = len < 0 ? NULL : CMSG_FIRSTHDR(&message);

    if (len < 0)
        return;
    if (header != NULL && header->cmsg_type == SO_RXQ_OVFL) {
        uint32_t drops; /* Since the socket was opened. */

        memcpy(&drops, CMSG_DATA(header), sizeof(drops));
        tide_metric_add(&dropped_socket, (uint32_t)(drops - agent->kernel_drops[port]));
        agent->kernel_drops[port] = drops;
    }
    enqueue(agent, (struct tide_slice){agent->datagram, (size_t)len});
    tide_metric_add(&received, 1);
}

static int64_t receive_turn(void *context)
{
    struct tide_jaeger_agent *agent = context;

    if (poll(agent->polled, TIDE_JAEGER_AGENT_PORTS + 1, -1) < 0)
        return 1;
    if (agent->polled[TIDE_JAEGER_AGENT_PORTS].revents != 0)
        return TIDE_WORKER_IDLE;
    for (size_t port = 0; port < TIDE_JAEGER_AGENT_PORTS; port++)
        if (agent->polled[port].revents != 0)
            receive(agent, port);
    return 0;
}

/* ---- Writing ---- */

/* Writes the next datagrams as one request. Once *gives_up is set, they are only counted. */
static void write_request(struct tide_jaeger_agent *agent, struct tide_reader *datagrams,
                          bool *gives_up)
{
    struct tide_slice body = datagrams->rest;
    int64_t count = 0;
    int status = 503;

    for (; datagrams->rest.len > 0 && body.len - datagrams->rest.len < REQUEST_BYTES; count++)
        (void)tide_get_bytes(datagrams);
    body.len -= datagrams->rest.len;
    while (status >= 500 && !*gives_up) {
        status = tide__traces_write_and_wait(agent->options.distributor, "jaeger-agent",
                                             tide_slice_str(agent->options.tenant),
                                             tide__traces_decode_jaeger, body);
        if (status >= 500) {
            *gives_up = tide_worker_stopping(agent->writer);
            tide_worker_sleep(agent->writer, RETRY_MS);
        }
    }
    if (status != 200)
        tide_metric_add(&dropped_refused, count);
}

static int64_t write_turn(void *context)
{
    struct tide_jaeger_agent *agent = context;
    struct tide_reader datagrams;
    struct tide_buf taken;
    bool gives_up = false;

    tide_worker_sleep(agent->writer, GATHER_MS);
    pthread_mutex_lock(&agent->lock);
    taken = agent->queue;
    agent->queue = (struct tide_buf){0};
    pthread_mutex_unlock(&agent->lock);
    for (datagrams = tide_reader(tide_buf_view(&taken)); datagrams.rest.len > 0;)
        write_request(agent, &datagrams, &gives_up);
    tide_buf_deinit(&taken);
    return TIDE_WORKER_IDLE;
}

/* ---- Lifecycle ---- */

static enum tide_err open_socket(const char *address, int *out, struct tide_diag *diag)
{
    const int on = 1, bytes = SOCKET_BUFFER_BYTES;
    const enum tide_err err = tide_listen_udp(address, out, diag);

    if (err != TIDE_OK)
        return err;
    (void)setsockopt(*out, SOL_SOCKET, SO_RCVBUF, &bytes, sizeof(bytes));
    (void)setsockopt(*out, SOL_SOCKET, SO_RXQ_OVFL, &on, sizeof(on));
    return TIDE_OK;
}

enum tide_err tide_jaeger_agent_new(const struct tide_jaeger_agent_options *options,
                                    struct tide_jaeger_agent **out, struct tide_diag *diag)
{
    struct tide_jaeger_agent *agent = tide_mem_new(sizeof(*agent));
    int stop[2] = {-1, -1};
    enum tide_err err;

    if (agent == NULL)
        return TIDE_ERR_NO_MEMORY;
    agent->options = *options;
    pthread_mutex_init(&agent->lock, NULL);
    err = pipe(stop) == 0 ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_IO, "cannot create a pipe");
    agent->stop_fd = stop[1];
    agent->polled[TIDE_JAEGER_AGENT_PORTS] = (struct pollfd){.fd = stop[0], .events = POLLIN};
    for (size_t port = 0; port < TIDE_JAEGER_AGENT_PORTS; port++) {
        agent->polled[port] = (struct pollfd){.fd = -1, .events = POLLIN};
        if (err == TIDE_OK && options->listen[port] != NULL)
            err = open_socket(options->listen[port], &agent->polled[port].fd, diag);
    }
    if (err == TIDE_OK)
        err = tide_worker_new(write_turn, agent, 1, &agent->writer);
    if (err == TIDE_OK)
        err = tide_worker_new(receive_turn, agent, 1, &agent->receiver);
    if (err != TIDE_OK) {
        tide_jaeger_agent_free(agent);
        return err;
    }
    *out = agent;
    return TIDE_OK;
}

void tide_jaeger_agent_free(struct tide_jaeger_agent *agent)
{
    if (agent == NULL)
        return;
    if (agent->stop_fd >= 0)
        close(agent->stop_fd);
    tide_worker_free(agent->receiver);
    tide_worker_free(agent->writer);
    for (size_t i = 0; i <= TIDE_JAEGER_AGENT_PORTS; i++)
        if (agent->polled[i].fd >= 0)
            close(agent->polled[i].fd);
    tide_buf_deinit(&agent->queue);
    pthread_mutex_destroy(&agent->lock);
    tide_mem_free(agent);
}
