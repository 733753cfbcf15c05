/* The querier's side of a query. */
#ifndef TIDE_LOGENGINE_ENGINE_PRIVATE_H
#define TIDE_LOGENGINE_ENGINE_PRIVATE_H

#include "hits_private.h"

#include "tide/logql/parse.h"
#include "tide/promql/logs.h"

struct tide_logs_engine {
    struct tide_logs_engine_options options;
};

struct tide__query {
    const struct tide_logs_engine *engine;
    struct tide_slice tenant; /* One or several. */
    unsigned threads_max;
    struct tide_query_limits *limits;
    struct tide_diag *diag;
    bool misses_late_entries; /* Some job has reported that. */
    struct tide_logs_stats stats;
    /* The earliest wall clock of the processes that have run a request, when they began; 0: there
     * was none. */
    int64_t clock_ms;
};

struct tide__result {
    struct tide_logs_result base;
    struct tide__query query; /* Not valid after tide__result_end(). */
    int64_t begun_ns;
    struct tide_query_memory memory; /* Holds what `base` points to, except for the next two. */
    struct tide_engine_result *metric;
    struct tide_logs_hit *hits;
    size_t hit_capacity;
};

/* ---- engine.c ---- */

/* Checks the times of a query, and creates its result. Errors: TIDE_ERR_INVALID, with diag;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__result_begin(const struct tide_logs_engine *engine,
                                                   const struct tide_logs_params *params,
                                                   struct tide_query_limits *limits,
                                                   struct tide__result **out,
                                                   struct tide_diag *diag);
/* Sets *out, or frees the result if err is an error. Returns err. */
enum tide_err tide__result_end(struct tide__result *result, enum tide_err err,
                               struct tide_logs_result **out);
/* Appends a hit. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__result_add(struct tide__result *result,
                                                 const struct tide__hit *hit);
/* Checks the limit of a log query. Errors: TIDE_ERR_INVALID, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__limit_check(uint32_t limit, struct tide_diag *diag);

/* ---- fetch.c ---- */

/* Runs a request for each tenant of the query, in this process or on the ingesters. It sets the
 * tenant and the threads of the request, and takes the statistics itself. Errors: those of
 * tide__log_job_run() and tide_scatter_run(). */
TIDE_CHECK_RESULT enum tide_err tide__fetch_records(struct tide__query *query,
                                                    const struct tide__request *request,
                                                    struct tide_record_sink sink);
/* Fetches the hits of a request, sorted. Call tide__hits_deinit() also after a failure. */
TIDE_CHECK_RESULT enum tide_err tide__fetch_hits(struct tide__query *query,
                                                 const struct tide__request *request,
                                                 struct tide__hits *out);

/* ---- volumes.c. Both allocate in the memory of the result. ---- */

TIDE_CHECK_RESULT enum tide_err tide__fetch_volumes(struct tide__result *result,
                                                    const struct tide__request *request);
TIDE_CHECK_RESULT enum tide_err tide__fetch_labels(struct tide__result *result,
                                                   const struct tide__request *request);

/* ---- pattern_clusters.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__fetch_patterns(struct tide__result *result,
                                                     const struct tide__request *request);

/* ---- metric_query.c ---- */

/* Evaluates a metric query. */
TIDE_CHECK_RESULT enum tide_err tide__metric_query(struct tide__query *query,
                                                   const struct tide_logql_expr *expr,
                                                   const struct tide_logs_params *params,
                                                   struct tide_engine_result **out);
/* Gets the steps of a metric query. Errors: TIDE_ERR_INVALID, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__metric_steps(const struct tide_logs_params *params,
                                                   int64_t *step_ns, uint64_t *count,
                                                   struct tide_diag *diag);
/* Implements tide_logql_evaluator.evaluate for PromQL queries; the context is the engine. */
enum tide_err tide__evaluate_for_promql(void *context, const struct tide_logql_call *call,
                                        struct tide_diag *diag);

/* ---- translate.c ---- */

/* Receives the leaves of a query (range/leaf_private.h), in the order of its text. */
struct tide__leaf_sink {
    enum tide_err (*take)(void *context, const struct tide_logql_expr *leaf,
                          struct tide_slice text);
    void *context;
};

/* Appends a metric query as PromQL, in which each leaf is a call of logql(). sink may be NULL.
 * Errors: TIDE_ERR_INVALID, with diag, for approx_topk unless `instant` is set; those of the sink;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__translate(const struct tide_logql_expr *expr, bool instant,
                                                const struct tide__leaf_sink *sink,
                                                struct tide_buf *out, struct tide_diag *diag);

#endif
