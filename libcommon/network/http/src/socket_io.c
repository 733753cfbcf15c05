/* The only code that reads and writes client sockets, with tls.c if a connection uses TLS. */
#include "event_loop_private.h"

#include <errno.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

static bool is_blocked(int error)
{
    return error == EAGAIN || error == EWOULDBLOCK || error == EINTR;
}

ssize_t tide__http_io_read(struct tide__http_conn *conn, void *to, size_t bytes_max)
{
    ssize_t got;

    if (conn->tls != NULL)
        return tide__http_tls_read(conn, to, bytes_max);
    got = recv(conn->fd, to, bytes_max, 0);
    if (got >= 0)
        return got;
    return is_blocked(errno) ? -1 : 0;
}

ssize_t tide__http_io_write(struct tide__http_conn *conn, struct tide_slice a, struct tide_slice b)
{
    struct iovec parts[2] = {{(void *)(uintptr_t)a.ptr, a.len}, {(void *)(uintptr_t)b.ptr, b.len}};
    const size_t first = a.len == 0;
    const struct msghdr message = {.msg_iov = &parts[first],
                                   .msg_iovlen = (size_t)1 + (b.len > 0) - first};
    ssize_t put;

    if (conn->tls != NULL)
        return tide__http_tls_write(conn, a, b);
    put = sendmsg(conn->fd, &message, MSG_NOSIGNAL);
    if (put >= 0)
        return put;
    return is_blocked(errno) ? 0 : -1;
}

void tide__http_io_end(struct tide__http_conn *conn)
{
    if (conn->tls != NULL)
        tide__http_tls_end(conn);
    shutdown(conn->fd, SHUT_WR);
}

void tide__http_io_set_abortive_close(struct tide__http_conn *conn, bool is_abortive)
{
    const struct linger linger = {.l_onoff = is_abortive, .l_linger = 0};

    /* It fails only for a socket that is of no use any more. */
    (void)setsockopt(conn->fd, SOL_SOCKET, SO_LINGER, &linger, sizeof(linger));
}

void tide__http_io_close(struct tide__http_conn *conn)
{
    tide__http_forget_open(conn);
    if (conn->tls != NULL)
        tide__http_tls_free(conn);
    close(conn->fd);
}
