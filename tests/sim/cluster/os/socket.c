/* Pipes, and the sockets of the HTTP server. They never block, and are never full. */
#include "os_private.h"

#include "tide/base/listen.h"

#include <netinet/in.h>
#include <poll.h>
#include <unistd.h>

/* A connection has one for each direction. */
struct pipe {
    struct tide_buf bytes;
    size_t read_bytes;
    bool is_shut, has_one_end;
    struct tide_list *readers; /* Woken by each change. NULL: nobody reads any more. */
};

struct connection {
    struct tide_list_node node;
    struct descriptor server;
};

static struct pipe *pipe_new(struct tide_list *readers)
{
    struct pipe *pipe = os_new(sizeof(*pipe));

    pipe->readers = readers;
    return pipe;
}

static void pipe_shut(struct pipe *pipe)
{
    if (!pipe->is_shut)
        os_wake_all(pipe->readers);
    pipe->is_shut = true;
    pipe->readers = NULL;
}

void os_pipe_close(struct pipe *pipe)
{
    if (pipe == NULL)
        return;
    pipe_shut(pipe);
    if (!pipe->has_one_end) {
        pipe->has_one_end = true;
        return;
    }
    tide_buf_deinit(&pipe->bytes);
    free(pipe);
}

ssize_t os_pipe_read(struct pipe *pipe, void *to, size_t len)
{
    if (pipe->bytes.len == 0)
        return pipe->is_shut ? 0 : os_error(EAGAIN);
    if (len > pipe->bytes.len - pipe->read_bytes)
        len = pipe->bytes.len - pipe->read_bytes;
    memcpy(to, pipe->bytes.ptr + pipe->read_bytes, len);
    pipe->read_bytes += len;
    if (pipe->read_bytes == pipe->bytes.len)
        pipe->read_bytes = pipe->bytes.len = 0;
    return (ssize_t)len;
}

ssize_t os_pipe_write(struct pipe *pipe, const void *from, size_t len)
{
    if (pipe->is_shut)
        return os_error(EPIPE);
    os_trace(from, len);
    tide_buf_add(&pipe->bytes, from, len);
    os_wake_all(pipe->readers);
    return (ssize_t)len;
}

static int sim_pipe(int fds[2])
{
    struct pipe *pipe = pipe_new(&os_process->poll_waiters);

    fds[0] = os_descriptor_new((struct descriptor){.in = pipe});
    fds[1] = os_descriptor_new((struct descriptor){.out = pipe});
    return 0;
}
REPLACE(pipe);

static int sim_pipe2(int fds[2], int flags)
{
    (void)flags;
    return sim_pipe(fds);
}
REPLACE(pipe2);

static int sim_poll(struct pollfd *fds, nfds_t count, int timeout_ms)
{
    const int64_t deadline_us = timeout_ms < 0 ? SIM_NEVER : sim_now() + timeout_ms * SIM_MS;
    int ready = 0;

    os_preempt();
    do {
        for (nfds_t i = 0; i < count; i++) {
            const struct pipe *in = os_descriptor(fds[i].fd)->in;
            const bool is_readable =
                in == NULL ? os_process->backlog.first != NULL : in->bytes.len > 0 || in->is_shut;

            fds[i].revents = (short)(fds[i].events & (POLLOUT | (is_readable ? POLLIN : 0)));
            ready += fds[i].revents != 0;
        }
    } while (ready == 0 && os_wait(&os_process->poll_waiters, deadline_us));
    return ready;
}
REPLACE(poll);

/* ---- The server ---- */

static enum tide_err sim_tide_listen(const char *address, int *out, uint16_t *port,
                                     struct tide_diag *diag)
{
    if (os_process->is_listening)
        return tide_diag_err(diag, TIDE_ERR_BUSY, "cannot listen on a second port, %s", address);
    os_process->is_listening = true;
    *out = os_descriptor_new((struct descriptor){0});
    *port = 9009;
    return TIDE_OK;
}
REPLACE(tide_listen);
REPLACE_WITH_NOOP(setsockopt);

static int sim_accept(int fd, __SOCKADDR_ARG peer, socklen_t *peer_len)
{
    struct connection *connection = (void *)os_process->backlog.first;

    if (connection == NULL)
        return os_error(EAGAIN);
    *peer.__sockaddr_in__ =
        (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    *peer_len = sizeof(struct sockaddr_in);
    tide_list_remove(&os_process->backlog, &connection->node);
    fd = os_descriptor_new(connection->server);
    free(connection);
    return fd;
}
REPLACE(accept);

static ssize_t sim_recv(int fd, void *to, size_t len, int flags)
{
    TIDE_ASSERT(flags == 0);
    return os_pipe_read(os_descriptor(fd)->in, to, len);
}
REPLACE(recv);

static ssize_t sim_sendmsg(int fd, const struct msghdr *message, int flags)
{
    (void)flags;
    return sim_writev(fd, message->msg_iov, (int)message->msg_iovlen);
}
REPLACE(sendmsg);

void os_backlog_release(struct process *process)
{
    EACH (connection, connection, process->backlog) {
        os_pipe_close(connection->server.in);
        os_pipe_close(connection->server.out);
        free(connection);
    }
    process->backlog = (struct tide_list){0};
    process->is_listening = false;
}

static int sim_shutdown(int fd, int how)
{
    (void)how;
    if (os_descriptor(fd)->out == NULL)
        os_backlog_release(os_process);
    else
        pipe_shut(os_descriptor(fd)->out);
    return 0;
}
REPLACE(shutdown);

/* ---- The client ---- */

bool sim_exchange(struct sim_machine *machine, struct tide_slice request, int64_t timeout_us,
                  struct tide_buf *response)
{
    struct process *process = os_process_of(machine);
    const int64_t deadline_us = sim_now() + timeout_us;
    struct tide_list waiters = {0};
    struct connection *connection;
    struct pipe *in, *out;
    bool has_ended;

    if (!process->is_listening)
        return false;
    connection = os_new(sizeof(*connection));
    connection->server.in = out = pipe_new(&process->poll_waiters);
    connection->server.out = in = pipe_new(&waiters);
    tide_list_push_back(&process->backlog, &connection->node);
    os_pipe_write(out, request.ptr, request.len);
    while (!in->is_shut && os_wait(&waiters, deadline_us))
        continue;
    has_ended = in->is_shut;
    tide_buf_slice(response, tide_buf_view(&in->bytes));
    os_pipe_close(in);
    os_pipe_close(out);
    return has_ended;
}
