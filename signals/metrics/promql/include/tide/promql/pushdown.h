/* A source that evaluates parts of queries where the samples are, so that an ingester answers with
 * groups and rows instead of series (TIDE_REQUEST_PUSHDOWN). Queriers use it if the option
 * `uses_pushdown` of their engine is set. */
#ifndef TIDE_PROMQL_PUSHDOWN_H
#define TIDE_PROMQL_PUSHDOWN_H

#include "tide/promql/engine.h"

struct tide_pushdown_options {
    struct tide_engine *engine;        /* Evaluates the parts. Borrowed, like the sources. */
    const struct tide_source *samples; /* Heads and blocks. The parts read from it. */
    const struct tide_source *others;  /* Answers everything else. */
};

struct tide_pushdown;
TIDE_CHECK_RESULT enum tide_err tide_pushdown_new(const struct tide_pushdown_options *options,
                                                  struct tide_pushdown **out);
void tide_pushdown_free(struct tide_pushdown *parts); /* NULL is allowed. */

/* Returns the source, which lives as long as `parts`. A question for parts must have limits and
 * name its shards. Its answers contain only shards that could be read in all selections of a query.
 * The others are reported with limits->missing; if that is not set, the question fails. */
const struct tide_source *tide_pushdown_source(const struct tide_pushdown *parts);

#endif
