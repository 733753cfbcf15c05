/* What the write requests of all signals have in common: their sender, their room among the
 * in-flight requests, their span, their token, and their place in the queue of the slow worker. */
#ifndef TIDE_DISTRIBUTOR_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_REQUEST_PRIVATE_H

#include "inflight_limits_private.h"
#include "owner_meter_private.h"
#include "sender_stats_private.h"
#include "tide/base/metrics.h"
#include "tide/distributor/distributor.h"
#include "tide/signal/consistency.h"
#include "tide/tracing/trace.h"

#include <pthread.h>

/* The sender of a request. Slices are borrowed until the response. */
struct tide__write_caller {
    void *context;
    /* Sends the response. Takes over the content of body. */
    void (*respond)(void *context, int status, const char *content_type, struct tide_buf *body);
    /* Takes the token of the write before a successful response (tide/signal/consistency.h). NULL:
     * the sender has no use for it. */
    void (*token)(void *context, const char *token);
    struct tide_slice address; /* For the log. */
    struct tide_slice agent;
    uint32_t
        connection; /* For logs and spans, this is tide_http_connection(). Otherwise it is 0. */
    struct tide_slice traceparent; /* The header; may be empty. */
    bool is_self; /* It is this process, which may write to TIDE_TENANT_INTERNAL, and is not traced.
                   */
};
/* The header of an HTTP response that has the token. */
#define TIDE__TOKEN_HEADER "X-Tidemark-Token"
/* Returns the sender of an HTTP request, which is the context of its functions. */
struct tide__write_caller tide__http_caller(struct tide_http_exchange *x);

/* A thread of this process that waits for its write. */
struct tide__write_waiter {
    pthread_mutex_t lock; /* A leaf. */
    pthread_cond_t responded;
    int status; /* 0: none yet. */
};
/* Returns its caller. sender is a static name. Each call needs one of tide__write_wait(), which
 * returns the HTTP status. */
struct tide__write_caller tide__waiting_caller(struct tide__write_waiter *waiter,
                                               const char *sender);
int tide__write_wait(struct tide__write_waiter *waiter);

struct tide__request;

/* What differs between the requests of signals. */
struct tide__request_kind {
    const char *items; /* "samples", "entries" or "spans". */
    struct tide_metric *in_flight_bytes, *throttled_share, *throttled_full;
    /* Continues a request on the slow worker. */
    void (*resume)(struct tide__request *request);
};

/* The first member of the request of a signal, which sets the fields up to the blank line. */
struct tide__request {
    const struct tide__request_kind *kind;
    struct tide_distributor *distributor;
    struct tide__inflight *inflight; /* That of the signal. */
    struct tide__write_caller caller;
    struct tide_slice tenant;

    int64_t started_ns;
    struct tide__owner_meter meter;
    bool has_failed;      /* See tide__sent. */
    bool is_rate_limited; /* Its tenant exceeds the rate of its signal. */
    struct tide_trace_span span;
    struct tide__inflight_tenant *share; /* NULL: the request has not been given room. */
    uint64_t inflight_bytes;             /* The room that it has been given. */
    uint64_t reserved_bytes;             /* From the memory budget. */
    struct tide__request *slow_next;
    int64_t due_ms; /* It is resumed at this time at the earliest (tide_clock_mono_ms()). */
};

/* Starts the clock and the span of a request, and prepares its meter for a rate. */
void tide__request_begin(struct tide__request *request, enum tide_rate rate);
/* Checks that the tenant may be written to and that writes are accepted, and takes room for a body
 * of `bytes`. Errors with diag: TIDE_ERR_UNAVAILABLE, those of tide_tenant_writable() and of
 * options.admit. */
TIDE_CHECK_RESULT enum tide_err tide__request_admit(struct tide__request *request, uint64_t bytes,
                                                    struct tide_diag *diag);
/* Takes more room, if the request now needs `bytes`. Errors, which replace diag:
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__request_grow(struct tide__request *request, uint64_t bytes,
                                                   struct tide_diag *diag);
/* Returns when to send again what shards could not take yet. The pause is as long as the request
 * has taken so far, divided by `divisor`, and within the bounds. 0: its sender is to try again. */
int64_t tide__request_retry_at(const struct tide__request *request, int64_t divisor,
                               int64_t pause_ms_min, int64_t pause_ms_max);
/* Returns the newest routing. */
struct tide_routing tide__request_routing(const struct tide__request *request);
/* Returns when to look for a newer routing after TIDE_ERR_STALE_ROUTING. 0: the sender is to try
 * again. */
int64_t tide__request_reroute_at(const struct tide__request *request);
/* Queues a request for kind->resume at due_ms. */
void tide__slow_add(struct tide__request *request);

/* The positions of a write in the Raft logs. */
struct tide__token {
    struct tide_log_position positions[TIDE_TOKEN_POSITIONS_MAX];
    size_t count;
};
/* Adds the position of a push, in ascending order of shards. Returns false if the write gets no
 * token: it has too many shards, or the index is 0. */
bool tide__token_add(struct tide__token *token, struct tide_log_position position);
/* Gives the caller the consistency token of its write. */
void tide__request_token(const struct tide__request *request, const struct tide__token *token);
/* Ends the span of a push to a shard. */
void tide__push_span_end(const struct tide_trace_span *span, uint32_t shard, enum tide_err err);
/* Counts a request for its tenant and its sender, and logs what was wrong with it. */
void tide__request_report(struct tide_distributor *distributor, const struct tide__sender *sender,
                          const struct tide__sent *sent);
/* Does the same for a request that was rejected without having begun. If it has no route, it counts
 * only if it looks like a write. */
void tide__rejection_report(struct tide_distributor *distributor,
                            const struct tide_http_exchange *x,
                            const struct tide_http_rejection *rejection);
/* Ends a request, before its response: reports it, ends the span and releases the room. */
void tide__request_end(struct tide__request *request, const struct tide__sent *sent);

/* A row in the table of the routes that receive one signal. */
struct write_route {
    const char *methods, *path;
    void (*handler)(void *distributor, struct tide_http_exchange *x);
};

/* Adds such a table. All its routes need the right to write. */
void tide__write_routes_add(struct tide_distributor *distributor, const struct write_route *table,
                            size_t count, enum tide_http_pool pool, size_t body_bytes_max,
                            struct tide_http_routes *routes);

#endif
