/* TLS below the reads and writes of socket_io.c. */
#include "event_loop_private.h"

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <sys/socket.h>

/* Memory that OpenSSL holds for a connection during its handshake. The client's address pays for
 * it. */
#define HANDSHAKE_BYTES ((size_t)64 << 10)
/* Maximum number of bytes in one record. */
#define RECORD_BYTES ((size_t)16 << 10)

bool tide__http_tls_wanted(const struct tide_http_server *server)
{
    return server->options.auth != NULL && tide_auth_has_tls(server->options.auth);
}

bool tide__http_tls_admits(struct tide__http_conn *conn)
{
    struct tide_auth *auth = conn->loop->server->options.auth;

    return auth == NULL || tide_auth_admits(auth, conn->tls, &conn->client);
}

/* ---- The handshake ---- */

/* Prepares a connection when its first bytes have arrived: one that sends nothing costs nothing. */
static bool prepare(struct tide__http_conn *conn)
{
    struct tide_http_server *server = conn->loop->server;

    conn->reservation.quota = &server->quotas[TIDE__HTTP_QUOTA_OTHERS];
    conn->reservation.bucket = conn->address;
    if (!tide__http_reservation_grow(&conn->reservation, HANDSHAKE_BYTES))
        return false;
    conn->tls = tide_auth_tls_new(server->options.auth, conn->is_grpc);
    if (conn->tls == NULL || SSL_set_fd(conn->tls, conn->fd) != 1)
        return false;
    SSL_set_accept_state(conn->tls);
    return true;
}

/* Explains the mistake to a client that does not use TLS. From now on the connection is plain. */
static void reject_plaintext_client(struct tide__http_conn *conn)
{
    static const char text[] = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n"
                               "Connection: close\r\n\r\nthis port expects HTTPS\n";

    tide__http_tls_free(conn);
    (void)!send(conn->fd, text, sizeof(text) - 1, MSG_NOSIGNAL);
}

enum tide__http_handshake tide__http_tls_handshake(struct tide__http_conn *conn)
{
    bool is_plain;
    int result;

    if (conn->tls == NULL && !prepare(conn))
        return TIDE__HTTP_HANDSHAKE_BROKEN;
    ERR_clear_error();
    result = SSL_accept(conn->tls);
    if (result == 1) {
        tide__http_reservation_release(&conn->reservation);
        return TIDE__HTTP_HANDSHAKE_DONE;
    }
    switch (SSL_get_error(conn->tls, result)) {
    case SSL_ERROR_WANT_READ:
        return TIDE__HTTP_HANDSHAKE_READS;
    case SSL_ERROR_WANT_WRITE:
        return TIDE__HTTP_HANDSHAKE_WRITES;
    default:
        is_plain = ERR_GET_REASON(ERR_peek_error()) == SSL_R_HTTP_REQUEST;
        if (is_plain)
            reject_plaintext_client(conn);
        ERR_clear_error();
        return is_plain ? TIDE__HTTP_HANDSHAKE_PLAIN : TIDE__HTTP_HANDSHAKE_BROKEN;
    }
}

/* ---- Bytes ---- */

ssize_t tide__http_tls_read(struct tide__http_conn *conn, void *to, size_t bytes_max)
{
    size_t sum = 0, got = 0;
    int error;

    ERR_clear_error();
    while (sum < bytes_max &&
           SSL_read_ex(conn->tls, (uint8_t *)to + sum, bytes_max - sum, &got) == 1)
        sum += got;
    if (sum > 0)
        return (ssize_t)sum;
    error = SSL_get_error(conn->tls, 0);
    ERR_clear_error();
    return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? -1 : 0;
}

ssize_t tide__http_tls_write(struct tide__http_conn *conn, struct tide_slice a, struct tide_slice b)
{
    uint8_t room[RECORD_BYTES];
    struct tide_slice bytes = a.len > 0 ? a : b;
    size_t put = 0;
    int error;

    if (a.len > 0 && a.len < sizeof(room) && b.len > 0) { /* The head and the body in one record. */
        const size_t of_b = b.len < sizeof(room) - a.len ? b.len : sizeof(room) - a.len;

        memcpy(room, a.ptr, a.len);
        memcpy(room + a.len, b.ptr, of_b);
        bytes = (struct tide_slice){room, a.len + of_b};
    }
    ERR_clear_error();
    if (SSL_write_ex(conn->tls, bytes.ptr, bytes.len, &put) == 1)
        return (ssize_t)put;
    error = SSL_get_error(conn->tls, 0);
    ERR_clear_error();
    return error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE ? 0 : -1;
}

bool tide__http_tls_has_more(const struct tide__http_conn *conn)
{
    return SSL_pending(conn->tls) > 0;
}

void tide__http_tls_end(struct tide__http_conn *conn)
{
    ERR_clear_error();
    if (SSL_is_init_finished(conn->tls))
        (void)SSL_shutdown(conn->tls); /* If this fails, the client notices that the socket ends. */
    ERR_clear_error();
}

void tide__http_tls_free(struct tide__http_conn *conn)
{
    SSL_free(conn->tls);
    conn->tls = NULL;
}
