/* The ingester's side of query pushdown (TIDE_REQUEST_PUSHDOWN): a source that evaluates
 * subexpressions over local data, and returns partial results instead of series. Queriers use it if
 * their engine has the option `uses_pushdown`, and may send the requests of several queries in a
 * batch. */
#ifndef TIDE_PROMQL_PUSHDOWN_H
#define TIDE_PROMQL_PUSHDOWN_H

#include "tide/promql/engine.h"

struct tide_pushdown_options {
    /* Evaluates the subexpressions. Borrowed, like the sources. */
    struct tide_engine *engine;
    const struct tide_source *samples; /* Heads and blocks. The subexpressions read from it. */
    const struct tide_source *others;  /* Serves all other requests. */
};

struct tide_pushdown;
TIDE_CHECK_RESULT enum tide_err tide_pushdown_new(const struct tide_pushdown_options *options,
                                                  struct tide_pushdown **out);
void tide_pushdown_free(struct tide_pushdown *pushdown); /* NULL is allowed. */

/* Returns the source, which lives as long as `pushdown`. A pushdown request must have limits and
 * name its shards. Its responses contain only shards that could be read in all selections of a
 * query. The others are reported with limits->missing; if that is not set, the request fails. */
const struct tide_source *tide_pushdown_source(const struct tide_pushdown *pushdown);

/* ---- Batches ---- */

/* Sends the first pushdown requests of several queries of a tenant in one message to each ingester.
 * Add the queries, send the batch, and then evaluate them with its source. They see the data as it
 * was when the batch was sent. Threads: one at a time. */
struct tide_pushdown_batch;

#define TIDE_PUSHDOWN_BATCH_MAX 64u

/* Returns NULL if the engine does not use pushdown, or there is no memory. All arguments are
 * borrowed until the batch is freed. `limits` hold for all its queries together, and are charged
 * with the responses. Their memory_bytes_max must be that of each query, and `missing` NULL. */
struct tide_pushdown_batch *tide_pushdown_batch_new(struct tide_engine *engine,
                                                    const struct tide_source *source,
                                                    struct tide_slice tenant,
                                                    struct tide_query_limits *limits);
void tide_pushdown_batch_free(struct tide_pushdown_batch *batch); /* NULL is allowed. */
/* Adds the request of a query, if it begins with one and there is room for it. */
void tide_pushdown_batch_add(struct tide_pushdown_batch *batch, struct tide_engine_params params);
size_t tide_pushdown_batch_count(const struct tide_pushdown_batch *batch);
/* Sends the requests, once. It fails as a whole if one of them does. Errors: those of the source.
 */
TIDE_CHECK_RESULT enum tide_err tide_pushdown_batch_send(struct tide_pushdown_batch *batch);
/* Returns a source that has the responses to these requests, if sending has succeeded. It passes
 * all other calls on. It lives as long as the batch. */
const struct tide_source *tide_pushdown_batch_source(const struct tide_pushdown_batch *batch);

#endif
