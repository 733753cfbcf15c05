/* Finds out who has sent a request. Checking a password takes long on purpose, so threads of their
 * own do that. They serve the addresses of clients round robin at low priority: a flood
 * of wrong passwords delays no user who is logged in already. */
#include "event_loop_private.h"

#include "tide/base/memory_limit.h"
#include "tide/base/text.h"
#include "tide/base/thread.h"
#include "tide/base/worker.h"

#define QUEUE_MAX 1024u

/* ---- Credentials ---- */

static void refuse(struct tide_http_exchange *x, enum tide_err err, const struct tide_diag *diag)
{
    if (err == TIDE_ERR_DENIED)
        tide_http_add_header(x, "WWW-Authenticate", tide_auth_challenge(x->server->options.auth));
    tide__http_refuse(x, tide_err_http_status(err), "%s",
                      diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

static struct tide_slice address_of(const struct tide_http_exchange *x)
{
    return (struct tide_slice){(const uint8_t *)&x->conn->address, sizeof(x->conn->address)};
}

/* Appends the decoded value of a parameter in the query string, which has not been parsed yet.
 * name ends with "=". Returns false if there is none. */
static bool add_parameter(struct tide_slice query, struct tide_slice name, struct tide_buf *out)
{
    while (query.len > 0) {
        const struct tide_slice pair = tide_slice_split(&query, '&');

        if (tide_slice_starts(pair, name))
            return tide_http_decode(tide_slice_from(pair, name.len), true, out);
    }
    return false;
}

/* Returns the header Authorization. Clients of InfluxDB may send the parameters u and p instead,
 * which become such a header in `room`. They do not count for calls that read or change data,
 * whose addresses end up in browsers and in the audit log. */
static struct tide_slice authorization_of(const struct tide_http_exchange *x, struct tide_buf *room)
{
    const struct tide_slice header = tide_http_header(x, "Authorization");
    const enum tide_http_permission needs = x->route->route.needs;

    if (header.len > 0 || (needs != TIDE_HTTP_WRITE && needs != TIDE_HTTP_AUTHENTICATED))
        return header;
    tide_buf_str(room, "Token ");
    if (!add_parameter(x->query, TIDE_SLICE("u="), room))
        return header;
    tide_buf_byte(room, ':');
    return add_parameter(x->query, TIDE_SLICE("p="), room) && !room->failed ? tide_buf_view(room)
                                                                            : header;
}

/* The result may borrow from room. */
static struct tide_credentials credentials_of(const struct tide_http_exchange *x,
                                              struct tide_buf *room)
{
    return (struct tide_credentials){.authorization = authorization_of(x, room),
                                     .certificate = tide_buf_view(&x->conn->client.names),
                                     .address = tide_http_peer(x)};
}

static bool identify(struct tide_http_exchange *x)
{
    struct tide_buf room = {0};
    const struct tide_credentials credentials = credentials_of(x, &room);
    struct tide_diag diag = {""};
    const enum tide_err err =
        tide_auth_identify(x->server->options.auth, &credentials, &x->identity, &diag);

    tide_buf_deinit(&room);
    if (err == TIDE_END)
        return false;
    if (err != TIDE_OK)
        refuse(x, err, &diag);
    return true;
}

static bool needs_identity(const struct tide_http_exchange *x)
{
    return x->server->options.auth != NULL && x->refused == 0 &&
           x->route->route.needs != TIDE_HTTP_PUBLIC;
}

bool tide__http_identify(struct tide_http_exchange *x)
{
    if (!needs_identity(x))
        return true;
    if (tide_auth_rate_limit_allows(x->server->options.auth))
        return identify(x);
    tide__http_refuse(x, 429, "too many requests (rate_limit)");
    return true;
}

bool tide__http_identify_again(struct tide_http_exchange *x)
{
    if (!needs_identity(x))
        return true;
    x->tenant = TIDE_SLICE(""); /* It may borrow from the identity. */
    tide_identity_unref(x->identity);
    x->identity = NULL;
    return identify(x);
}

/* ---- Threads ---- */

bool tide__http_log_in(struct tide_http_exchange *x)
{
    struct tide__http_logins *logins = &x->server->logins;
    bool fits;

    x->state = TIDE__HTTP_LOGGING_IN; /* No other thread has the exchange yet. */
    pthread_mutex_lock(&logins->lock);
    fits = tide__http_queue_push(&logins->queue, address_of(x), TIDE_FAIR_NO_OWNER, x);
    pthread_mutex_unlock(&logins->lock);
    if (fits)
        tide_worker_wake(logins->worker);
    else
        x->state = TIDE__HTTP_READING;
    return fits;
}

static void log_in(struct tide_http_exchange *x)
{
    struct tide_buf room = {0};
    const struct tide_credentials credentials = credentials_of(x, &room);
    struct tide_diag diag = {""};
    enum tide_err err = TIDE_ERR_CANCELED;

    if (!tide_http_disconnected(x))
        err = tide_auth_login(x->server->options.auth, &credentials, &x->identity, &diag);
    tide_buf_deinit(&room);
    if (err != TIDE_OK)
        refuse(x, err, &diag);
    pthread_mutex_lock(&x->lock);
    x->state = TIDE__HTTP_LOGGED_IN;
    tide__http_loop_wake_unlock(x); /* From here on x may have been freed. */
}

static int64_t check_next(void *context)
{
    static thread_local bool low_priority;
    struct tide__http_logins *logins = context;
    struct tide_http_exchange *x;

    if (!low_priority)
        tide_thread_lower_priority();
    low_priority = true;
    pthread_mutex_lock(&logins->lock);
    x = tide__http_exchange_of(tide_fair_queue_pop(&logins->queue.items, NULL, NULL));
    pthread_mutex_unlock(&logins->lock);
    if (x == NULL)
        return TIDE_WORKER_IDLE;
    log_in(x);
    return 0;
}

enum tide_err tide__http_logins_start(struct tide_http_server *server)
{
    const uint32_t cores = tide_cpu_count();

    if (server->options.auth == NULL)
        return TIDE_OK;
    pthread_mutex_init(&server->logins.lock, NULL);
    server->logins.queue.max = QUEUE_MAX;
    return tide_worker_new(check_next, &server->logins, cores < 8 ? 1 : cores / 4,
                           &server->logins.worker);
}

void tide__http_logins_stop(struct tide_http_server *server)
{
    if (server->logins.queue.max == 0) /* It was never started. */
        return;
    tide_worker_free(server->logins.worker);
    pthread_mutex_destroy(&server->logins.lock);
}
