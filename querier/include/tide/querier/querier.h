/* The querier serves the reading part of the Prometheus HTTP API with a query engine and a series
 * source, that of Loki's API with an engine for logs, and those of Jaeger's and Tempo's APIs with
 * one for traces. Source: Prometheus documentation, "HTTP API"; the endpoints that Grafana uses are
 * in docs/reference/api.md, docs/reference/logs-api.md and docs/reference/traces-api.md. */
#ifndef TIDE_QUERIER_QUERIER_H
#define TIDE_QUERIER_QUERIER_H

#include "tide/http/api.h"
#include "tide/http/routes.h"
#include "tide/model/source.h"
#include "tide/promql/engine.h"
#include "tide/querier/metric_usage.h"
#include "tide/signal/consistency.h"
#include "tide/tenant/limits.h"
#include "tide/tenant/usage.h"
#include "tide/tracemodel/source.h"

struct tide_logs_engine;
struct tide_querier;
struct tide_traces_engine;

/* Calls for operators. All of them block. Deadlines are times of tide_clock_mono_ms(). */
struct tide_querier_admin {
    void *context;
    /* Flushes all heads to blocks, and compacts until nothing is left to compact.
     * If wait is false, only starts this. */
    enum tide_err (*compact)(void *context, bool wait, int64_t deadline_ms, struct tide_diag *diag);
    /* Deletes items. When it returns, no query sees them. tombstone->shard and index are ignored.
     */
    enum tide_err (*delete_series)(void *context, const struct tide_tombstone *tombstone,
                                   int64_t deadline_ms, struct tide_diag *diag);
    /* Waits until each shard has adopted the blocks of the object store that it lacks, as it does
     * after a restore of its volume or a recovery. Until then, queries do not find their items. */
    enum tide_err (*await_adoption)(void *context, int64_t deadline_ms, struct tide_diag *diag);
    /* Erases deleted samples from the blocks. */
    enum tide_err (*clean_tombstones)(void *context, int64_t deadline_ms, struct tide_diag *diag);
    /* Waits until the background work that is due has ended. With TIDE_ERR_TIMEOUT, diag says what
     * has not. Returns TIDE_ERR_CANCELED once *canceled is set. */
    enum tide_err (*await_idle)(void *context, const _Atomic bool *canceled, int64_t deadline_ms,
                                struct tide_diag *diag);
};

struct tide_json;

/* A request to one querier about the queries of a tenant. */
struct tide_querier_list_request {
    /* "active_queries": running and queued queries; "top_queries": those that took the most time;
     * "cancel": ends the query with the id `item`; "cancel_own": the same if `item` goes on with a
     * newline and the name of the query's user. */
    const char *about;
    struct tide_slice tenant; /* Empty: a list has the queries of all tenants. */
    struct tide_slice item;
    /* Canceling may wait for a query that is about to begin. False in threads that others need. */
    bool may_wait;
};

/* The other processes of a cluster. */
struct tide_querier_peers {
    void *context;
    uint64_t process;    /* A random number: ids of queries begin with it. */
    const char *address; /* The address of this process, for display. */
    /* Sends the request to all other queriers, and responds with tide_querier_lists_respond(), now
     * or later. The request is borrowed. own is the response of this process, and the function
     * takes ownership of it. */
    void (*response)(void *context, struct tide_http_exchange *x,
                     const struct tide_querier_list_request *list_request, struct tide_buf *own);
};

/* Limits of each call. They may change while the querier runs. */
struct tide_querier_limits {
    int64_t timeout_ms;        /* Longest a query may take; the timeout parameter shortens it. */
    int64_t lookback_ms;       /* Default of the parameter lookback_delta. 0: the engine's. */
    int64_t resolution_max_ms; /* Default of the parameter max_source_resolution. */
    uint64_t memory_bytes_max; /* Limit for each query. */
    uint64_t samples_max;      /* 0: none. */
    uint64_t series_max;       /* 0: none. */
    int64_t slow_ms;           /* Queries that take longer are logged. 0: none. */
    /* Only tenants have the following, by their own limits (tide/tenant/limits.h). 0: none. */
    int64_t range_max_ms;
    uint64_t threads_max;
    uint64_t entries_max; /* The highest limit of a log query. */
    uint64_t tails_max;   /* Live tails in this process. */
    uint64_t traces_max;  /* The highest limit of a search for traces. */
    struct tide_trace_limits per_trace;
};

struct tide_push_sink;

struct tide_querier_options {
    struct tide_engine *engine; /* Borrowed until free, like source. */
    const struct tide_source *source;
    struct tide_logs_engine *logs;     /* Borrowed until free. NULL: Loki's API is not served. */
    struct tide_traces_engine *traces; /* The same for Jaeger's and Tempo's APIs. */
    /* Returns the tenant of a request. Errors: TIDE_ERR_INVALID with diag. */
    enum tide_err (*tenant)(const struct tide_http_exchange *x, struct tide_slice *out,
                            struct tide_diag *diag);
    struct tide_token_cluster tokens; /* Queries with tokens of other clusters are rejected. */
    struct tide_querier_limits bounds;
    struct tide_limits *tenant_limits; /* Borrowed until free. NULL: tenants have none. */
    /* Counts the rejections by these limits. Borrowed. May be NULL. */
    struct tide_usage *tenant_usage;
    uint64_t total_memory_bytes_max; /* For all queries together; 0: no limit. */
    const char *version;             /* The program's, like the next two. Borrowed. */
    const char *revision;            /* The commit. */
    const char *build_date;
    const struct tide_querier_admin *admin; /* Borrowed until free. NULL: there are no blocks. */
    /* Tells span metrics of deletions. Borrowed until free. NULL: there are none. */
    const struct tide_push_sink *sink;
    uint64_t identity_seed;
    struct tide_metric_usage *usage;         /* Borrowed until free. */
    const struct tide_querier_peers *others; /* Borrowed until free. NULL: there are none. */
};

TIDE_CHECK_RESULT enum tide_err tide_querier_new(const struct tide_querier_options *options,
                                                 struct tide_querier **out);
void tide_querier_free(struct tide_querier *querier); /* The HTTP server must have stopped. */
/* Sets the limits of calls that begin from now on. Threads: any. */
void tide_querier_limits_set(struct tide_querier *querier,
                             const struct tide_querier_limits *bounds);

/* Adds the querier's routes. */
void tide_querier_routes(struct tide_querier *querier, struct tide_http_routes *routes);

/* Implements tide_http_options.queue_timeout_ms: returns the timeout of a call. context is the
 * querier.
 */
int64_t tide_querier_timeout_ms(void *context, const struct tide_http_exchange *x);
/* Implements tide_http_options.queue_timed_out with the timeout error of the request's API. */
void tide_querier_respond_timed_out(struct tide_http_exchange *x);

/* Implements tide_http_options.concurrent_max by the limits of tenants. context is the querier. */
uint32_t tide_querier_concurrent_max(void *context, struct tide_slice tenant);

/* Writes a JSON array of at most TIDE_QUERIER_LIST_BYTES_MAX: queries as docs/reference/api.md
 * describes them, or the id of the canceled query. server has the waiting requests. Fast, unless
 * may_wait is set in the request. Threads: any. */
void tide_querier_list(struct tide_querier *querier, struct tide_http_server *server,
                       const struct tide_querier_list_request *list_request, struct tide_buf *out);
#define TIDE_QUERIER_LIST_BYTES_MAX (1u << 20)

/* The responses of all processes to the same request. */
struct tide_querier_lists {
    const char *about;
    struct tide_slice item;
    const struct tide_slice *arrays; /* JSON; empty ones are skipped. */
    size_t array_count;
    const char *const *silent; /* Addresses of processes whose response is missing. */
    size_t silent_count;
    const char *failure; /* Why no other process could be contacted; NULL: the request was sent. */
};
/* Responds with the items of all arrays, and warns of what is missing. */
void tide_querier_lists_respond(struct tide_http_exchange *x,
                                const struct tide_querier_lists *lists);

#endif
