/* One evaluation of a query, from its text to its result. */
#ifndef TIDE_PROMQL_ENGINE_QUERY_PRIVATE_H
#define TIDE_PROMQL_ENGINE_QUERY_PRIVATE_H

#include "cache/incremental_eval_private.h"
#include "pushdown/client_private.h"
#include "stats/stats_private.h"

/* The caller of tide_engine_query() gets a pointer to the first member. The other members own the
 * memory that it points to. */
struct tide__query {
    struct tide_engine_result result;
    struct tide_promql syntax;
    struct tide__plan plan;
    struct tide__execution execution; /* It points to the next five members. */
    struct tide__eval eval;
    struct tide__storage storage;
    struct tide__stats stats;
    struct tide__cache_use cache;
    struct tide__pushdown_use pushdown;
    struct tide__matrix *value;
    struct tide_query_memory raw; /* Samples, if the query is a range selector. */
    struct tide_query_limits own_limits;
};

/* The code of each operator, by enum tide__operator (query.c). */
extern const struct tide__operator_code tide__operators[TIDE__PLAN_OPERATORS];

/* ---- engine.c ---- */

/* Creates a query with the settings of an engine. They may be changed until it is prepared. End it
 * with tide__query_end(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__query_new(struct tide_engine *engine,
                                                const struct tide_engine_params *params,
                                                const struct tide_source *source,
                                                struct tide_query_limits *limits,
                                                struct tide__query **out);
/* Returns whether the engine pushes queries down now. */
bool tide__engine_pushes_down(const struct tide_engine *engine);

/* ---- query.c ---- */

/* Parses and checks a query, and sets the grid to its steps. Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__query_parse(struct tide__query *query,
                                                  const struct tide_engine_params *params);
/* Then makes its plan, and lets it use the results cache if that has a place in the plan. Errors:
 * as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__query_plan(struct tide__query *query,
                                                 const struct tide__plan_options *options,
                                                 bool wants_node_stats);
/* Frees the query. After an error, gives its message to diag first, which may be NULL. */
void tide__query_end(struct tide__query *query, enum tide_err err, struct tide_diag *diag);

/* ---- result.c ---- */

/* Executes the plan, and fills query->result. Errors: as tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__query_run(struct tide__query *query);

/* ---- explain.c ---- */

/* Sets query->result.plan. With is_remote, other processes have the series. Errors: as
 * tide_engine_query(). */
TIDE_CHECK_RESULT enum tide_err tide__query_explain(struct tide__query *query, bool is_remote);

#endif
