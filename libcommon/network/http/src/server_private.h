/* Data structures of the server.
 * An exchange has these states (enum tide__http_state):
 * READING --body complete--> RUNNING --respond--> RESPONDED --sent--> freed by its loop
 *   | ^                         '------begin----> STREAMING --end, sent--> freed by its event loop
 *   | '-- LOGGED_IN <-- LOGGING_IN, while a password is checked
 *   '--refused--> RESPONDED, without a handler
 * A subscription goes from RESPONDED to RUNNING again for each message, perhaps through a login.
 * Only the event loop uses the connection. While RUNNING, the exchange belongs to the handler;
 * while STREAMING, both use it, under its lock. It is always freed by the loop. If the client
 * disconnects, that happens after the handler has responded.
 * Order of locks: exchange->lock, then loop->lock. A pool's lock is never held together with
 * another. */
#ifndef TIDE_HTTP_SERVER_PRIVATE_H
#define TIDE_HTTP_SERVER_PRIVATE_H

#include "memory_quota_private.h"
#include "parse_private.h"
#include "tide/base/fair_queue.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/http/server.h"

#include <netinet/in.h>
#include <pthread.h>
#include <stdatomic.h>

/* Bytes of a response that may wait for a slow client: always MIN, and up to MAX if others leave
 * room. */
#define TIDE__HTTP_STREAM_BYTES_MIN ((size_t)256 << 10)
#define TIDE__HTTP_STREAM_BYTES_MAX ((size_t)16 << 20)
/* The event loop is woken when this many bytes wait, not for each small write. */
#define TIDE__HTTP_STREAM_BYTES_WAKE ((size_t)64 << 10)

/* Maximum number of parameters of a request. An empty one takes one byte of a body, and 32 bytes of
 * memory that is not counted. */
#define TIDE__HTTP_PARAMS_MAX 10000u

/* Parts of options.bodies_bytes_max. They are separate, so that writes cannot take the memory that
 * queries need. */
enum tide__http_quotas {
    TIDE__HTTP_QUOTA_WRITES,    /* Half: bodies of requests for the write pool. */
    TIDE__HTTP_QUOTA_OTHERS,    /* A quarter: other bodies, and long heads. */
    TIDE__HTTP_QUOTA_RESPONSES, /* A quarter: responses that slow clients have not received yet. */
    TIDE__HTTP_QUOTA_LOGS, /* An additional quarter: bodies of requests for the pool of logs. */
    TIDE__HTTP_QUOTAS
};

/* Returns the part that holds the body of a request. */
enum tide__http_quotas tide__http_body_quota(const struct tide_http_exchange *x);

enum { TIDE__HTTP_LISTENER_HTTP, TIDE__HTTP_LISTENER_GRPC, TIDE__HTTP_LISTENERS };

struct tide__http_conn;
struct tide__http_loop;
struct tide__http_stream;
struct tide__http_subscription;

enum tide__http_state {
    TIDE__HTTP_READING,
    TIDE__HTTP_LOGGING_IN,
    TIDE__HTTP_LOGGED_IN,
    TIDE__HTTP_RUNNING,
    TIDE__HTTP_RESPONDED,
    TIDE__HTTP_STREAMING
};

struct tide__http_param {
    struct tide_slice name;
    struct tide_slice value;
    bool is_malformed; /* The value has a bad percent escape, and was not decoded. */
    bool was_read;     /* Set only if it is malformed. */
};

struct tide__http_route {
    struct tide_http_route route; /* Its strings are in server->route_text. */
    /* The part of the pattern before `*`, or all of it if there is no `*`. */
    struct tide_slice before;
    struct tide_slice after;
    const char *params; /* The declaration after `?` in its path, or NULL. */
    bool has_star;
    bool is_grpc;
    bool is_deep; /* `**`: the argument may have slashes. */
};

struct tide_http_exchange {
    struct tide_http_server *server;
    /* Lives longer than the exchange. Only the event loop uses it, except for `peer`. */
    struct tide__http_conn *conn;
    struct tide__http_stream *stream; /* The gRPC call; NULL for HTTP/1.1. Constant. */
    struct tide__http_loop *loop;
    int64_t started_ms; /* Monotonic time. */
    int64_t queued_ns;
    uint64_t id;                  /* Assigned when the request is queued. */
    struct tide_fair_item queued; /* Guarded by the queue's lock while the request waits. */

    /* The request. Written by the event loop before RUNNING, then constant. */
    struct tide__http_head head; /* Its slices point into the text that follows this structure. */
    struct tide_slice path;
    struct tide_buf path_text; /* Memory of `path`, if it had to be normalised. */
    struct tide_slice query;
    struct tide_slice path_arg;
    struct tide_buf path_arg_text;
    const struct tide__http_route *route; /* NULL if no route matches. */
    struct tide_identity *identity; /* The user who sent the request. NULL if there are no users. */
    struct tide_slice tenant;       /* Borrowed from the head or the identity. */
    struct tide_buf
        restricted_tenants; /* The same with their label policies. Empty: there are none. */
    size_t head_bytes;
    struct tide_buf body;
    struct tide_slice message_encoding; /* Returned by tide_http_grpc_encoding(). */
    uint64_t body_left; /* Bytes that are still to come, if Content-Length is known. */
    struct tide__http_chunks chunks;
    struct tide__http_reservation reservation; /* Memory that the request holds. */
    size_t text_held;                          /* The part of it for a long head, or a gRPC call. */
    enum { TIDE__HTTP_TURN_NONE, TIDE__HTTP_TURN_AWAITED, TIDE__HTTP_TURN_TAKEN } turn;
    size_t discarded;
    int64_t rate_checked_ms; /* Time of the last check whether the body arrives fast enough, and its
                          length then. */
    size_t rate_checked_len;
    bool dispatched;     /* Passed to a handler, which may have finished. */
    bool is_authorized;  /* The sender may make this call for its tenant. */
    bool was_handled;    /* Its handler has been called. */
    bool closes;         /* The connection ends after the response. */
    int refused;         /* HTTP status for a response without a handler, or 0. */
    struct tide_buf why; /* Text of that response. */
    struct tide_buf allow;
    struct tide__http_param *params;
    size_t param_count;
    struct tide_buf param_text;
    bool parsed; /* The parameters have been parsed, with the result parse_err. Guarded by the
                    pool's lock while the request waits. */
    enum tide_err parse_err;

    /* Set by the handler before it first responds, then constant. NULL for other requests. */
    struct tide__http_subscription *subscription;

    /* Used by the handler's side only. */
    struct tide__http_encoder *encoder; /* Compresses a stream; NULL if it is not compressed. */
    struct tide_buf encoded;
    bool is_replaced; /* The handler's stream is discarded, because it has read a malformed
                         parameter. */

    atomic_bool disconnected; /* Relaxed: only makes the handler stop early. */

    pthread_mutex_t lock; /* Guards the following fields. */
    enum tide__http_state state;
    void (*disconnect_fn)(void *context);
    void *disconnect_context;
    int status;
    struct tide_buf headers;  /* Header lines of the response. */
    struct tide_buf response; /* RESPONDED: the body. */

    /* For STREAMING only: */
    pthread_cond_t drained;  /* Signalled when the client has received bytes or has disconnected. */
    struct tide_buf pending; /* The handler appends to this buffer. */
    size_t unsent;           /* Bytes in `pending` and those being sent. */
    struct tide__http_reservation unsent_reservation;
    int64_t deadline_ms;          /* Limit for blocked writes; 0 for none. */
    const _Atomic bool *canceled; /* Cancels blocked writes; may be NULL. */
    bool waiting;                 /* The event loop has nothing to send and wants to be woken. */
    bool ended;                   /* The handler has called tide_http_end(). */
    bool complete;                /* Parameter of tide_http_end(). */

    /* Used by the event loop only: what it is sending. */
    bool begun;           /* The head of the response has been created, */
    bool last;            /* and so has its end. */
    struct tide_buf text; /* The head, or the frame of a chunk. Sent from text_at on. */
    size_t text_at;
    struct tide_buf sending; /* Sent afterwards, from sending_at on. */
    size_t sending_at;

    /* Guarded by loop->lock: */
    struct tide_http_exchange *woken_next;
    bool woken; /* The exchange is on the list of its loop. */
};

/* Waiting exchanges, served round robin by key. */
struct tide__http_queue {
    struct tide_fair_queue items;
    uint32_t max; /* 0 until its owner is started. */
};

struct tide__http_thread {
    pthread_t id;
    struct tide__http_pool *pool;
    /* Guarded by the pool's lock: */
    uint64_t taken;   /* Id of the request that it works on, or 0. */
    int64_t taken_ns; /* tide_clock_mono_ns() when it took that request. */
};

struct tide__http_pool {
    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t arrived;
    struct tide__http_queue queue;
    uint16_t running[TIDE__HTTP_QUOTA_BUCKETS]; /* Number of threads that work for each tenant,
                                                  indexed by hash. */
    uint16_t owner_running[TIDE__HTTP_QUOTA_BUCKETS]; /* The same for each restricted user. */
    bool stopping;

    uint32_t working; /* Threads that are working. May exceed work_max after stalled ones have
                         continued. */
    uint32_t stalled; /* Threads that wait for slow clients; each has been replaced. */
    uint32_t thread_count;
    uint32_t thread_max; /* Room in `threads`. */
    struct tide__http_thread *threads;

    uint32_t tenant_threads;                 /* Limit for each item of `running`. */
    const struct tide_http_options *options; /* Its concurrent_max applies as well, unless this is
                                                NULL. */
    uint32_t work_max;
    void (*set_priority)(void); /* Each new thread calls it; may be NULL. */
};

/* Requests whose passwords are being checked (authenticate.c). */
struct tide__http_logins {
    struct tide_worker *worker;

    pthread_mutex_t lock; /* Guards the queue. */
    struct tide__http_queue queue;
};

struct tide_http_server {
    struct tide_http_options options; /* Its pointers are copies or NULL, except for `access`. */
    char *prefix;
    bool checks_host; /* See options.hosts. */
    char *origins;    /* Allowed origins for CORS; NULL if there are none. */
    char *not_found;  /* See options.not_found. */
    struct tide__http_route *routes;
    char *route_text;
    uint16_t ports[TIDE__HTTP_LISTENERS];
    int listeners[TIDE__HTTP_LISTENERS]; /* -1: not used. */
    struct tide__http_loop *loops;
    uint32_t loop_count;
    struct tide__http_pool pools[TIDE_HTTP_POOL_COUNT];
    struct tide__http_logins logins;
    struct tide__http_quota quotas[TIDE__HTTP_QUOTAS];
    /* The large writes of the tenants in each bucket. Relaxed: they order nothing. */
    struct tide__http_turns {
        atomic_uint_fast64_t bytes; /* Those that have their turn have announced so much. */
        atomic_uint waiting;
    } turns[TIDE__HTTP_QUOTA_BUCKETS];
    struct tide_memory_consumer writes; /* For the bodies of samples, lines and spans. */
    atomic_uint_fast64_t last_id;       /* Id of the last exchange. Relaxed. */
    atomic_uint connections;            /* Relaxed: used only for a limit. */
    /* Number of connections per address, indexed by hash. Relaxed as well. */
    atomic_uint *addresses;
    struct tide_log_limit refusals; /* For the lines about refused connections. */
    atomic_int_fast64_t audited_ms; /* When a refused change was last logged. */
    /* Set by tide_http_server_stop() in this order. Relaxed, because the loops are woken to check
     * them. */
    atomic_int_fast64_t draining_since_ms; /* 0 if the server is not stopping. */
    atomic_bool closing;
    atomic_bool ending;

    pthread_mutex_t lock;     /* For waiting until all exchanges have ended. */
    pthread_cond_t none_left; /* Signalled when an exchange ends while the server is stopping. */
    atomic_uint exchanges; /* Number of exchanges. Release and acquire, so that a thread that reads
                              0 sees all their effects. */
};

/* ---- client_address.c ---- */

/* Writes the IP address as text, without port. IPv4 addresses mapped to IPv6 are written as IPv4.
 * Empty for other kinds of addresses. */
void tide__http_address_text(const struct sockaddr *address, char out[INET6_ADDRSTRLEN]);

/* ---- router.c ---- */

/* Copies the routes of the options and parses their patterns. */
TIDE_CHECK_RESULT enum tide_err tide__http_routes_init(struct tide_http_server *server,
                                                       const struct tide_http_options *options,
                                                       struct tide_diag *diag);
void tide__http_routes_deinit(struct tide_http_server *server);
/* Sets path, query, path_arg and route of a request. If no route matches, refuses the request; for
 * status 405, `allow` has the permitted methods. */
void tide__http_route(struct tide_http_exchange *x);

/* ---- authorize.c ---- */

/* Authorizes the request, or refuses it, and resolves its tenant. */
void tide__http_authorize(struct tide_http_exchange *x);
/* Returns whether the request comes from a page of this server, or not from a page at all. All
 * names for this machine are equivalent. */
bool tide__http_is_own_page(const struct tide_http_exchange *x);
/* Refuses the request if a parameter asks for a restriction that would not be applied. */
void tide__http_authorize_params(struct tide_http_exchange *x);

/* ---- label_policy.c ---- */

/* Sets x->restricted_tenants for a request with a route and a tenant. Refuses it if it is
 * restricted and the route cannot enforce that, or if the header with its policies is wrong. */
void tide__http_authorize_labels(struct tide_http_exchange *x);
/* Refuses a request that has that header although its user is no trusted proxy. */
void tide__http_refuse_untrusted_policy(struct tide_http_exchange *x);

/* ---- authenticate.c ---- */

/* Starts the threads that check passwords, if there may be users. */
TIDE_CHECK_RESULT enum tide_err tide__http_logins_start(struct tide_http_server *server);
void tide__http_logins_stop(struct tide_http_server *server);
/* Authenticates the request, or refuses it. Returns false if a password must be checked
 * first: tide__http_log_in() does that. */
TIDE_CHECK_RESULT bool tide__http_identify(struct tide_http_exchange *x);
/* Does the same for a subscription that goes on. It does not count towards the rate limit. */
TIDE_CHECK_RESULT bool tide__http_identify_again(struct tide_http_exchange *x);
/* Passes the request to a thread that checks its credentials. Then the exchange is LOGGED_IN, and
 * the event loop is woken. Returns false if too many are waiting. */
TIDE_CHECK_RESULT bool tide__http_log_in(struct tide_http_exchange *x);

/* ---- audit_log.c ---- */

/* Logs a request that was to change something, also if its sender has not waited for the response.
 */
void tide__http_audit(const struct tide_http_exchange *x);

/* ---- cors.c ---- */

/* Returns whether the request comes from a page of one of options.origins. */
bool tide__http_cors_allows(const struct tide_http_exchange *x);
/* Adds headers that let a browser show the response to such a page. */
void tide__http_cors(struct tide_http_exchange *x);
/* Adds headers for the response to a preflight request (OPTIONS). x->allow has the methods. */
void tide__http_cors_preflight(struct tide_http_exchange *x);

/* ---- response_compression.c ---- */

/* Compresses the body of a response, if that is worth it and the client accepts it. */
void tide__http_compress_whole(struct tide_http_exchange *x, const char *content_type,
                               struct tide_buf *body);
/* Prepares the compression of a stream: sets x->encoder, or leaves it NULL. */
void tide__http_compress_stream(struct tide_http_exchange *x, const char *content_type);

/* ---- form_params.c ---- */

/* Returns the byte that the %XX at the beginning of text stands for, or -1 if it is malformed. */
int tide__http_percent(struct tide_slice text);
/* Parses the query string and the form body. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_MEDIA_TYPE for a multipart form, and TIDE_ERR_TOO_LARGE for more than
 * TIDE__HTTP_PARAMS_MAX parameters. */
TIDE_CHECK_RESULT enum tide_err tide__http_params_parse(struct tide_http_exchange *x);
/* Refuses a request that destroys data if its handler would ignore a part of it. */
void tide__http_params_restrict(struct tide_http_exchange *x);
/* Returns whether the route of a request declares a parameter. */
bool tide__http_param_is_declared(const struct tide_http_exchange *x, struct tide_slice name);
/* Returns whether a request changes rules or dashboards, or is an admin call that is no read. */
bool tide__http_changes_something(const struct tide_http_exchange *x);
/* Forgets which malformed parameters have been read. */
void tide__http_params_unread(struct tide_http_exchange *x);

/* ---- worker_pool.c ---- */

/* Adds an exchange. The key is borrowed while it waits. Returns false if the queue is full, or if
 * this key already has three quarters of it, or the owner its fair share of those. The empty key
 * has no limit of its own. */
bool tide__http_queue_push(struct tide__http_queue *queue, struct tide_slice key, uint64_t owner,
                           struct tide_http_exchange *x);
/* Returns the exchange of an item of a queue; NULL for NULL. */
static inline struct tide_http_exchange *tide__http_exchange_of(struct tide_fair_item *item)
{
    return TIDE_CONTAINER_OF(item, struct tide_http_exchange, queued);
}

/* Starts a pool. Each of its threads calls set_priority, unless that is NULL. */
TIDE_CHECK_RESULT enum tide_err tide__http_pool_start(struct tide__http_pool *pool,
                                                      uint32_t tenant_threads, uint32_t queue_max,
                                                      void (*set_priority)(void));
/* Queues an exchange. Returns false if the queue is full. */
bool tide__http_pool_push(struct tide__http_pool *pool, struct tide_http_exchange *x);
/* Marks the calling thread as waiting for a client, so that the pool replaces it. Returns false if
 * it is not replaced. The caller must not hold a lock. */
TIDE_CHECK_RESULT bool tide__http_pool_stall(void);
/* Call this after tide__http_pool_stall() has returned true, when the thread continues. */
void tide__http_pool_resume(void);
/* Rejects queries that have waited too long for a thread. Threads: any. */
void tide__http_pool_expire(struct tide_http_server *server);
/* Waits for the threads to end. The queue must be empty. */
void tide__http_pool_stop(struct tide__http_pool *pool);

/* ---- handler_api.c ---- */

/* Creates an exchange for a request with this head, which is copied. text is empty if the head is
 * unreadable. */
struct tide_http_exchange *tide__http_exchange_new(struct tide__http_conn *conn,
                                                   struct tide_slice text);
struct tide_slice tide__http_exchange_text(const struct tide_http_exchange *x);
void tide__http_exchange_free(struct tide_http_exchange *x);
/* Returns the tenant whose memory quota and threads the request counts against: the first of
 * several, so that other combinations of tenants gain nothing. */
struct tide_slice tide__http_billed_tenant(const struct tide_http_exchange *x);
/* Returns the owner that the request counts against within that tenant: a hash for each restricted
 * user, and TIDE_FAIR_NO_OWNER for all others. */
uint64_t tide__http_billed_owner(const struct tide_http_exchange *x);
/* Marks the client as disconnected, calls the function set by tide_http_on_disconnect(), and wakes
 * a blocked writer. Takes the lock. */
void tide__http_exchange_disconnected(struct tide_http_exchange *x);
/* Sets the status and the text of a refusal, and frees the body. Only the first refusal counts. */
void tide__http_refuse(struct tide_http_exchange *x, int status, const char *format, ...)
    TIDE_PRINTF(3, 4);
/* Creates the response of a refused request. Its state becomes RESPONDED. */
void tide__http_respond_refusal(struct tide_http_exchange *x);

/* ---- metrics.c ---- */

extern struct tide_metric tide__http_connections;
extern struct tide_metric tide__http_connections_refused;
extern struct tide_metric tide__http_timeouts;
extern struct tide_metric tide__http_handshakes_failed;
extern struct tide_metric tide__http_clients_disconnected;
extern struct tide_metric tide__http_queue_full[TIDE_HTTP_POOL_COUNT];
extern struct tide_metric tide__http_queue_seconds[TIDE_HTTP_POOL_COUNT];
void tide__http_metrics_register(void);
void tide__http_count_response(const struct tide_http_exchange *x, int status);

#endif
