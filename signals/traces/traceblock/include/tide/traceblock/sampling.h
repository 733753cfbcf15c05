/* Tiered retention: after some time, compaction keeps only the traces that have an error, are slow,
 * belong to a share of the rest, or that a stored exemplar points to.
 *
 * The policy is a retention selector of the ingesters (tide/ingester/ingester.h), and its matchers
 * carry the settings. So it follows the time of the Raft log, each change has a grace period, and
 * it reaches compactors as a retention tombstone. These matchers match no span, so queries hide
 * nothing. Threads: any. */
#ifndef TIDE_TRACEBLOCK_SAMPLING_H
#define TIDE_TRACEBLOCK_SAMPLING_H

#include "tide/labels/matcher.h"

/* The fragments of a trace are judged together if they are at most this far apart. */
#define TIDE_TRACES_SAMPLING_MARGIN_MS INT64_C(21600000)

struct tide_traces_sampling {
    int64_t slow_ms; /* A trace that takes this long is kept. 0: none counts as slow. */
    double ratio;    /* The share of all trace ids that is kept, from 0 to 1. */
};

/* Returns the only matcher of the selector, in `arena`; NULL if there is no memory. */
const struct tide_matcher *tide_traces_sampling_matcher(struct tide_traces_sampling sampling,
                                                        struct tide_arena *arena);

#endif
