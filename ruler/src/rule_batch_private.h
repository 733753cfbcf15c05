/* Rules whose requests travel to the ingesters together: docs/design/reads.md. */
#ifndef TIDE_RULER_RULE_BATCH_PRIVATE_H
#define TIDE_RULER_RULE_BATCH_PRIVATE_H

#include "group_private.h"

/* The current batch of an evaluation. Set the members up to the blank line, and zero the rest. */
struct tide__rule_batch {
    const struct tide__eval_context *env;
    struct tide__group_state *state;
    int64_t data_ms;

    struct tide_pushdown_batch *requests; /* NULL: there are no responses. */
    struct tide_query_limits limits;
    size_t end;        /* The first rule after the batch. */
    uint64_t share_ns; /* The time that it has taken for each of its rules. */
};

/* Begins the next batch with rule `first`, unless the current one has that rule. unstored: the
 * metrics of results that are not stored yet. read_begun_ns: see
 * tide_query_limits.received_mono_ns. After a failure, the rules just send their own requests, and
 * get their own errors. */
void tide__rule_batch_advance(struct tide__rule_batch *batch, size_t first,
                              const uint64_t *unstored, size_t unstored_count,
                              int64_t read_begun_ns);
/* Returns the source for the first query of each rule of the current batch, or NULL if there are no
 * responses. */
const struct tide_source *tide__rule_batch_source(const struct tide__rule_batch *batch);
void tide__rule_batch_end(struct tide__rule_batch *batch);

#endif
