/* Tells a handler whether the connection of an earlier request is still open. A client that has
 * missed a response closes its connection before it tries again. */
#define _GNU_SOURCE /* For POLLRDHUP. */
#include "event_loop_private.h"

#include "tide/base/clock.h"

#include <poll.h>

static struct {
    pthread_mutex_t lock; /* No other lock is taken under it. */
    struct tide_map by_number;
    uint32_t last_number;
} connections = {.lock = PTHREAD_MUTEX_INITIALIZER};

uint32_t tide_http_connection(struct tide_http_exchange *x)
{
    struct tide__http_conn *conn = x->conn;
    uint32_t number;

    if (x->stream != NULL || x->closes)
        return 0;
    pthread_mutex_lock(&connections.lock);
    if (conn->number == 0 && !conn->is_closing) {
        conn->number = connections.last_number = connections.last_number % UINT32_MAX + 1;
        if (tide_map_get(&connections.by_number, TIDE_MAP_KEY(conn->number)) != NULL ||
            tide_map_insert(&connections.by_number, &conn->in_open, TIDE_MAP_KEY(conn->number)) !=
                TIDE_OK)
            conn->number = 0;
    }
    conn->active_ms = tide_clock_mono_ms();
    number = conn->number;
    pthread_mutex_unlock(&connections.lock);
    return number;
}

bool tide_http_is_active(uint32_t connection, int64_t within_ms)
{
    struct tide_map_node *node;
    bool is_active = false;

    pthread_mutex_lock(&connections.lock);
    node = tide_map_get(&connections.by_number, TIDE_MAP_KEY(connection));
    if (node != NULL) {
        const struct tide__http_conn *conn =
            TIDE_CONTAINER_OF(node, struct tide__http_conn, in_open);
        /* Its event loop may not have seen the end yet. */
        struct pollfd end = {.fd = conn->fd, .events = POLLRDHUP};

        is_active = tide_clock_mono_ms() - conn->active_ms <= within_ms && poll(&end, 1, 0) == 0;
    }
    pthread_mutex_unlock(&connections.lock);
    return is_active;
}

void tide__http_forget_open(struct tide__http_conn *conn)
{
    pthread_mutex_lock(&connections.lock);
    if (conn->number != 0)
        tide_map_remove(&connections.by_number, &conn->in_open);
    if (connections.by_number.count == 0)
        tide_map_clear(&connections.by_number, NULL);
    conn->number = 0;
    conn->is_closing = true;
    pthread_mutex_unlock(&connections.lock);
}
