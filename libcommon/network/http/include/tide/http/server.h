/* A server for HTTP/1.1 and, on a second port, for unary gRPC calls over HTTP/2. Event loops read
 * whole requests; worker pools with bounded queues run the handlers; any thread may respond.
 * Libevent and nghttp2 are used only inside this library. */
#ifndef TIDE_HTTP_SERVER_H
#define TIDE_HTTP_SERVER_H

#include "tide/auth/auth.h"
#include "tide/base/slice.h"

struct tide_http_server;
struct tide_http_exchange; /* One request and its response. */
struct tide_json;

/* Worker pools. Each has its own threads and its own bounded queue, so that slow queries never
 * delay writes. */
enum tide_http_pool {
    /* For ingestion. Request bodies are never parsed as forms. */
    TIDE_HTTP_POOL_WRITE,
    TIDE_HTTP_POOL_QUERY,
    TIDE_HTTP_POOL_ADMIN,
    TIDE_HTTP_POOL_PROBE, /* For health checks, and for cancelling queries: never waits behind
                             slower work. */
    /* For the ingestion of logs and traces: like TIDE_HTTP_POOL_WRITE, but its threads have a low
     * priority, and its bodies have their own memory, a quarter of bodies_bytes_max in addition to
     * it. */
    TIDE_HTTP_POOL_LOGS,
    TIDE_HTTP_POOL_COUNT
};

/* Which clients are allowed to make admin calls. */
enum tide_http_admin {
    TIDE_HTTP_ADMIN_OFF,   /* No client. */
    TIDE_HTTP_ADMIN_LOCAL, /* Clients on this machine whose requests did not pass a proxy. */
    TIDE_HTTP_ADMIN_ON     /* Any client that can reach the port. */
};

/* The right that a client needs to make a call. Each route declares it; a server with a route
 * that does not is refused. */
enum tide_http_permission {
    TIDE_HTTP_UNDECLARED,
    TIDE_HTTP_PUBLIC,        /* Nothing: health checks. */
    TIDE_HTTP_AUTHENTICATED, /* Any right. The call concerns no tenant. */
    TIDE_HTTP_READ,          /* Reading the data of a tenant. */
    TIDE_HTTP_READ_ALL,      /* Reading what concerns all tenants. */
    TIDE_HTTP_WRITE,         /* Writing samples of a tenant. */
    TIDE_HTTP_CHANGE_RULES,  /* Changing the rules of a tenant. */
    TIDE_HTTP_DASHBOARDS,    /* Changing the dashboards of a tenant. */
    TIDE_HTTP_ADMIN,         /* Deleting data of a tenant. */
    TIDE_HTTP_ADMIN_ALL,     /* Admin calls that concern all tenants. */
    TIDE_HTTP_PERMISSION_COUNT
};

/* How a route treats a restricted user: one who may see only the series, streams and spans that
 * match some selectors (docs/design/label-access.md). */
enum tide_http_restricted {
    TIDE_HTTP_REFUSES, /* With 403. This is the default, and right for all that changes something.
                        */
    TIDE_HTTP_FILTERS, /* The response depends only on the data that the user may see. */
    TIDE_HTTP_SHARED   /* The response depends on no series, stream or span. */
};

/* The `methods` of a route that is a unary gRPC method, with a path such as
 * "/package.Service/Method". It is served only on the port for gRPC. The body of its request is the
 * message without its prefix. Its handler responds with tide_http_respond(): with 200 and a
 * message, or with another status and a text, which become grpc-status and grpc-message. Added
 * headers are not sent. */
#define TIDE_HTTP_GRPC "GRPC"

struct tide_http_route {
    const char *methods; /* Such as "GET,POST", or TIDE_HTTP_GRPC. */
    /* An exact path, or a pattern with one `*`, which stands for one segment:
     * "/api/v1/label/job/values" matches "/api/v1/label/" followed by `*` and "/values". At the end
     * of a pattern, `**` stands for one segment or more. The first route that matches is taken, but
     * one with `**` only if no other does.
     *
     * A route that destroys data declares its parameters after the path, as in
     * "/delete?id+&note=&end", where `+` allows several values, and `=` an empty one. The server
     * refuses requests with anything that the handler would ignore: other parameters, repeated or
     * empty ones, and a body that is no form. Without a declaration, TIDE_HTTP_ADMIN and a DELETE
     * that changes something take no parameters. */
    const char *path;
    enum tide_http_permission needs;
    enum tide_http_pool pool;
    size_t body_bytes_max; /* Larger bodies are refused with 413, before they are read if
                              Content-Length is known. */
    /* Called on a thread of the pool once the body is complete. Must respond exactly once,
     * immediately or later, from any thread. */
    void (*handler)(void *context, struct tide_http_exchange *x);
    void *context;
    enum tide_http_restricted restricted;
};

/* A request that the server rejects before it reaches a handler. */
struct tide_http_rejection {
    const struct tide_http_route *route; /* NULL: none matches. */
    int status;                          /* 400 or above. */
    const char *message;
    bool is_authorized; /* False: the tenant is only a claim of the client. */
};

struct tide_http_options {
    const char *listen;      /* "HOST:PORT", "[::1]:9009" or ":9009". Port 0 chooses a free one. */
    const char *grpc_listen; /* The same for gRPC; NULL for none. Both ports share all limits. */
    const char *prefix; /* Paths are also served below this prefix, such as "/prometheus". Copied;
                           NULL for none. */
    uint32_t loop_threads;
    /* Maximum number of threads that work for one tenant (X-Scope-OrgID) at a time. Each pool has a
     * quarter more threads, at least one, which only other tenants use, and additional ones for
     * tenants that have no request running. */
    uint32_t pool_threads[TIDE_HTTP_POOL_COUNT];
    /* Maximum number of waiting requests; more are refused with 503 and Retry-After: 1. Tenants are
     * served round robin, and each may fill three quarters of the queue. */
    uint32_t pool_queue_max[TIDE_HTTP_POOL_COUNT];
    uint32_t connections_max;   /* More connections are closed at once. One address may have three
                                   quarters of them. */
    uint32_t idle_timeout_s;    /* Connections without traffic for this long are closed. */
    uint32_t request_timeout_s; /* Requests that take longer to arrive are refused with 408. */
    /* Limit for the bodies and long heads of all current requests, which tenants share. Beyond it,
     * requests are refused with 503 and Retry-After: 1. */
    uint64_t bodies_bytes_max;
    /* Returns how long a request may wait for a thread of the query pool, in milliseconds. NULL
     * for no limit. Called under the same conditions as fn of tide_http_queue_find(). */
    int64_t (*queue_timeout_ms)(void *context, const struct tide_http_exchange *waiting);
    /* Responds to a request that has waited longer, on an event loop. Required with the above. */
    void (*queue_timed_out)(struct tide_http_exchange *x);
    void *queue_timeout_context;
    /* Returns how many threads of the query pool may work for this tenant at a time, if that is
     * fewer than for others; 0: it has no lower limit. NULL: all tenants have the same limit.
     * Called under a lock of the server, so it must be quick and must not call the server. */
    uint32_t (*concurrent_max)(void *context, struct tide_slice tenant);
    void *concurrent_context;
    const struct tide_http_route *routes; /* Copied. */
    size_t route_count;
    enum tide_http_admin
        admin; /* Others get 403. With users, their rights decide instead of LOCAL. */
    /* Certificates, users and their rights. Borrowed until the server has stopped; NULL: plain
     * connections and no users. */
    struct tide_auth *auth;
    bool tenant_required; /* Requests without a tenant are refused instead of being "anonymous". */
    /* Allowed origins for CORS: "https://a.example,
     * http://b:3000", or "*" for all. Copied; NULL for none. */
    const char *origins;
    /* Further names in the header Host, beside those of the loopback. Without users, others get 403
     * if there are any, or if `listen` is on the loopback. Borrowed until the server has stopped.
     */
    const char *const *hosts;
    size_t host_count;
    /* The message of the 404 for paths without a route. Copied; NULL: "not found". */
    const char *not_found;
    /* Returns a static text that is appended to that message for a path. May be NULL. */
    const char *(*not_found_hint)(struct tide_slice path);
    /* Creates the body of errors that the server itself returns (404, 405, 408, 413, 503). NULL for
     * plain text. */
    void (*error_body)(int status, const char *message, struct tide_buf *out,
                       const char **content_type);
    /* Errors for paths that begin with this are plain text all the same. Static; NULL for none. */
    const char *plain_errors_prefix;
    /* Called for each tide_http_rejection, often on an event loop, so it must be quick. It may read
     * the head of x and add headers. It may write the body of the response and return its content
     * type; NULL leaves that to the server. May be NULL. */
    const char *(*rejected)(void *context, struct tide_http_exchange *x,
                            const struct tide_http_rejection *rejection, struct tide_buf *body);
    void *rejected_context;
    /* The ports are bound, but clients wait in the kernel's backlog until tide_http_server_serve().
     */
    bool starts_paused;
};

/* Starts a server. Errors, with the reason in diag: TIDE_ERR_INVALID, the listen address is wrong;
 * TIDE_ERR_BUSY, the address is in use; TIDE_ERR_IO; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_http_server_start(const struct tide_http_options *options,
                                                       struct tide_http_server **out,
                                                       struct tide_diag *diag);
/* Begins to accept connections. Call it once, and only with starts_paused. Errors:
 * TIDE_ERR_NO_MEMORY; the server must be stopped all the same. */
TIDE_CHECK_RESULT enum tide_err tide_http_server_serve(struct tide_http_server *server,
                                                       struct tide_diag *diag);
uint16_t tide_http_server_port(const struct tide_http_server *server);
uint16_t tide_http_server_grpc_port(const struct tide_http_server *server); /* 0: none. */
/* Stops accepting connections and waits up to grace_ms for current requests. Then closes the
 * remaining connections, which their handlers see as a disconnect, and waits until each handler has
 * responded. Frees the server. */
void tide_http_server_stop(struct tide_http_server *server, int64_t grace_ms);

/* Returns whether a text is valid as options.origins. */
bool tide_http_origins_ok(const char *origins);

/* ---- The request; everything is borrowed until the response ---- */

struct tide_slice tide_http_method(const struct tide_http_exchange *x);
/* Returns the path without prefix and query string. */
struct tide_slice tide_http_path(const struct tide_http_exchange *x);
/* Returns the path as it was sent, in which repeated slashes are not merged. */
struct tide_slice tide_http_raw_path(const struct tide_http_exchange *x);
/* Appends text with %XX decoded, and with '+' as a blank if plus_is_blank is set. Returns false if
 * it is malformed. With it a handler can distinguish a slash in a name (%2F) from one between
 * names. */
bool tide_http_decode(struct tide_slice text, bool plus_is_blank, struct tide_buf *out);
struct tide_slice tide_http_query_string(const struct tide_http_exchange *x); /* Not decoded. */
/* Returns what `*` stands for, percent-decoded. */
struct tide_slice tide_http_path_arg(const struct tide_http_exchange *x);
/* Returns the value of a header, or an empty slice. */
struct tide_slice tide_http_header(const struct tide_http_exchange *x, const char *name);
struct tide_slice tide_http_body(const struct tide_http_exchange *x);
/* For handlers that would acknowledge an empty body. Errors with diag: TIDE_ERR_INVALID, the
 * request does not say how long its body is, so whatever the client has sent was not read as one.
 * Source: RFC 9112, 6.3; RFC 1945, 7.2.2. */
TIDE_CHECK_RESULT enum tide_err tide_http_require_length(const struct tide_http_exchange *x,
                                                         struct tide_diag *diag);
/* Returns how the message of a gRPC call is compressed, such as "gzip"; empty if it is not. */
struct tide_slice tide_http_grpc_encoding(const struct tide_http_exchange *x);
/* Returns the client's IP address as text: "192.0.2.7", "2001:db8::1". Behind a proxy, this is the
 * address of the proxy. Empty if unknown. */
struct tide_slice tide_http_peer(const struct tide_http_exchange *x);
/* Returns the tenant of the request: that of the header X-Scope-OrgID, or that of the
 * user, or "anonymous". The sender may use it, but its characters have not been checked. Several
 * tenants have `|` between them. */
struct tide_slice tide_http_tenant(const struct tide_http_exchange *x);
/* Returns the name of the user who has sent the request; empty if there are no users. */
struct tide_slice tide_http_user(const struct tide_http_exchange *x);
/* Returns whether the sender has a right for the tenant of the request. For routes whose need
 * depends on their parameters. */
bool tide_http_has_right(const struct tide_http_exchange *x, enum tide_right right);
/* Gets the first parameter with this name, percent-decoded. Parameters of a form body
 * (application/x-www-form-urlencoded) come before those of the query string. Returns false if there
 * is none. A value with a bad percent escape is read as "%", which is no number, time or selector,
 * and the server then replaces the handler's response by 400. */
bool tide_http_param(const struct tide_http_exchange *x, const char *name, struct tide_slice *out);
/* Does the same for a parameter that is only displayed: a bad escape in it is not an error. */
bool tide_http_param_peek(const struct tide_http_exchange *x, const char *name,
                          struct tide_slice *out);
/* Gets the next parameter with this name. Set *at to 0 for the first; the call advances it. */
bool tide_http_param_next(const struct tide_http_exchange *x, const char *name, size_t *at,
                          struct tide_slice *out);
/* Returns TIDE_ERR_INVALID with diag if a parameter that was read has a bad percent escape. Call it
 * before changing anything by a parameter that may be any text. */
TIDE_CHECK_RESULT enum tide_err tide_http_params_check(const struct tide_http_exchange *x,
                                                       struct tide_diag *diag);
/* Returns a number for the connection of a request, and notes that it is active. Returns 0 if it is
 * closed or ends with the response, and for gRPC, where a client can give up a call without
 * closing. */
uint32_t tide_http_connection(struct tide_http_exchange *x);
/* Returns whether the client still has that connection open, and it was active within so much time.
 * Threads: any. */
bool tide_http_is_active(uint32_t connection, int64_t within_ms);
/* Returns whether the client has disconnected, so that the response will be discarded. */
bool tide_http_disconnected(const struct tide_http_exchange *x);
/* Sets a function to call if the client disconnects before the response is complete, which is
 * noticed after about 200 ms. Use it to cancel queries. It is called at most once, from another
 * thread or before this returns, but not during or after the response. It runs under locks of the
 * server, so it must be quick and must not call the server. */
void tide_http_on_disconnect(struct tide_http_exchange *x, void (*fn)(void *context),
                             void *context);

/* Returns the server that has received the request. */
struct tide_http_server *tide_http_server_of(const struct tide_http_exchange *x);
/* Returns a number that is unique among the requests of this server. */
uint64_t tide_http_id(const struct tide_http_exchange *x);
/* Returns how long ago the request was passed to its pool. */
int64_t tide_http_waited_ms(const struct tide_http_exchange *x);
/* The concurrency slot of a running request in its pool. */
struct tide_http_slot;
/* Returns the slot of the calling handler. It is valid until the handler returns. */
struct tide_http_slot *tide_http_slot(void);
/* Lets another request run in place of this one, which will wait for long. It no longer counts
 * towards the threads of its pool and tenant. Returns false if too many requests wait like this.
 * May be repeated. Threads: any. */
TIDE_CHECK_RESULT bool tide_http_slot_release(struct tide_http_slot *slot);
/* Calls fn for each request that waits for a thread of this pool, until fn returns false. That
 * request is removed from the queue and returned, and the caller must respond to it. Returns NULL
 * if fn never returned false. fn runs under a lock of the server: it must be quick, and may only
 * call functions that read a request. Parameters of forms over 64 KiB are not available to it. */
struct tide_http_exchange *
tide_http_queue_find(struct tide_http_server *server, enum tide_http_pool pool,
                     bool (*fn)(void *context, const struct tide_http_exchange *waiting),
                     void *context);
/* Returns whether a thread of this pool has taken the request with this id (not 0) within the last
 * within_ms, and has not finished it. */
bool tide_http_is_running(struct tide_http_server *server, enum tide_http_pool pool, uint64_t id,
                          int64_t within_ms);

/* Writes an array with the methods, the path and the required permission of each route of the
 * server, and with how it treats restricted users. */
void tide_http_routes_write(const struct tide_http_exchange *x, struct tide_json *json);

/* ---- The response: either tide_http_respond(), or tide_http_begin() … tide_http_end() ---- */

/* Adds a header to the response. Call it before tide_http_respond() or tide_http_begin(). Copies
 * both texts. */
void tide_http_add_header(struct tide_http_exchange *x, const char *name, const char *value);
/* Sends a complete response. Takes over the content of body. The exchange must not be used
 * afterwards. */
void tide_http_respond(struct tide_http_exchange *x, int status, const char *content_type,
                       struct tide_buf *body);
/* Sends a response in pieces. Bytes that a slow client has not received wait in memory, up to 16
 * MiB, which count towards bodies_bytes_max; if there is no room, tide_http_write() blocks. It
 * returns TIDE_ERR_CANCELED if the client has disconnected, or has received nothing for the idle
 * timeout; tide_http_end() must still be called. For HEAD requests the response is sent at once,
 * and the handler then sees a disconnect. */
void tide_http_begin(struct tide_http_exchange *x, int status, const char *content_type);
TIDE_CHECK_RESULT enum tide_err tide_http_write(struct tide_http_exchange *x,
                                                struct tide_slice bytes);
/* Limits how long writes may block: until deadline_ms (monotonic clock), after which they return
 * TIDE_ERR_TIMEOUT, or until *canceled is set, after which they soon return TIDE_ERR_CANCELED.
 * canceled is borrowed until tide_http_end(). Call this before tide_http_begin(). */
void tide_http_set_write_deadline(struct tide_http_exchange *x, int64_t deadline_ms,
                                  const _Atomic bool *canceled);
/* Ends the response. If complete is false, the connection is cut, so that the client notices that
 * the response is incomplete. */
void tide_http_end(struct tide_http_exchange *x, bool complete);

#endif
