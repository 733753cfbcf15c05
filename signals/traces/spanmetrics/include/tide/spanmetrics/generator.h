/* The generator does the leader's work for span metrics in the shards of a node: it sends their
 * counts to the aggregating shards, and writes the totals of those as samples.
 *
 * It keeps only caches, and all its pushes may be repeated, delayed or lost. So it needs no lease:
 * two nodes that both believe they lead a shard do no harm. Threads: one at a time. */
#ifndef TIDE_SPANMETRICS_GENERATOR_H
#define TIDE_SPANMETRICS_GENERATOR_H

#include "tide/spanmetrics/state.h"

/* How often tide_span_generator_step() should be called. */
#define TIDE_SPAN_GENERATOR_STEP_MS 1000

struct tide_source;

/* Receives a state, which is borrowed during the call. */
typedef void (*tide_span_metrics_visit)(void *context, uint32_t shard,
                                        struct tide_span_metrics *state);

/* Everything is borrowed until the generator is freed. */
struct tide_span_generator_options {
    const struct tide_push_sink *sink; /* Reaches all shards, with pushes of metrics and traces. */
    /* Reads all shards, to find the span metrics of Collectors. NULL: there are none. */
    const struct tide_source *source;
    uint64_t identity_seed;
    void *context;
    /* Visits the states of all tenants in the shards that this node leads. */
    void (*each_state)(void *context, tide_span_metrics_visit visit, void *visit_context);
};

struct tide_span_generator;

/* Returns NULL if there is no memory. */
struct tide_span_generator *
tide_span_generator_new(const struct tide_span_generator_options *options);
void tide_span_generator_free(struct tide_span_generator *generator); /* NULL is allowed. */
/* Does what is due at this time of the wall clock, and waits for its pushes. Errors: those of
 * pushes; TIDE_ERR_NO_MEMORY. Later steps repeat what has failed. */
TIDE_CHECK_RESULT enum tide_err tide_span_generator_step(struct tide_span_generator *generator,
                                                         int64_t now_ms);

#endif
