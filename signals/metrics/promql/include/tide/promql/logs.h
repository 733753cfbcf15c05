/* What the PromQL engine shares with the engine for logs: the function logql() and its results
 * cache. */
#ifndef TIDE_PROMQL_LOGS_H
#define TIDE_PROMQL_LOGS_H

#include "tide/promql/engine.h"

/* A call of logql(expr), for all steps at once. Everything is borrowed. */
struct tide_logql_call {
    struct tide_slice expr;
    struct tide_slice tenant;
    int64_t start_ms;
    int64_t step_ms;   /* Above 0. */
    size_t step_count; /* Above 0. */
    unsigned threads_max;
    bool no_cache;
    struct tide_query_limits *limits;
    /* Receives one of `count` series, which is borrowed during the call. Its points are floats at
     * the times of steps. No two series have the same labels. An error ends the evaluation. */
    enum tide_err (*take)(void *context, const struct tide_result_series *series, size_t count);
    void *context;
};

struct tide_logql_evaluator {
    /* Passes the series of a call to its `take`. Errors, with diag: as tide_engine_query(). */
    enum tide_err (*evaluate)(void *context, const struct tide_logql_call *call,
                              struct tide_diag *diag);
    void *context;
};

/* Sets the evaluator of logql(). With a zeroed one, which is the default, queries that call the
 * function fail with TIDE_ERR_UNSUPPORTED. No query may be running. */
void tide_engine_set_logql(struct tide_engine *engine, struct tide_logql_evaluator evaluator);

/* Does the same as tide_engine_query() for a query that has no selectors, with another evaluator of
 * logql(). As in LogQL, a division by 0 gives NaN. */
TIDE_CHECK_RESULT enum tide_err
tide_engine_query_logs(struct tide_engine *engine, const struct tide_engine_params *params,
                       struct tide_logql_evaluator evaluator, struct tide_query_limits *limits,
                       struct tide_engine_result **out, struct tide_diag *diag);

/* ---- The results cache. Only the first function may be called without one. Threads: any. ---- */

/* Returns the size of the largest result that is cached; 0 if the engine has no cache. */
uint64_t tide_engine_cache_item_bytes_max(const struct tide_engine *engine);
/* Appends the result with this key to `out`, and returns its epoch in *epoch. Returns false if
 * there is none. */
bool tide_engine_cache_get(struct tide_engine *engine, struct tide_hash128 key,
                           struct tide_buf *out, uint64_t *epoch);
/* Replaces the result with this key, and takes over its bytes. It has all changes up to the epoch
 * (tide/signal/changes.h). Does nothing if there is no memory. */
void tide_engine_cache_put(struct tide_engine *engine, struct tide_hash128 key,
                           struct tide_slice tenant, uint64_t epoch, struct tide_buf *result);

#endif
