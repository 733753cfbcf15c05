/* The ingester's side of query pushdown (TIDE_REQUEST_PUSHDOWN): a source that evaluates
 * subexpressions over local data, and returns partial results instead of series. Queriers use it if
 * their engine has the option `uses_pushdown`. */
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

#endif
