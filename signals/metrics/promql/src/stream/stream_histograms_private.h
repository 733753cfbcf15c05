/* Streams over series that have native histograms among their samples. */
#ifndef TIDE_PROMQL_STREAM_STREAM_HISTOGRAMS_PRIVATE_H
#define TIDE_PROMQL_STREAM_STREAM_HISTOGRAMS_PRIVATE_H

#include "histogram/hist_private.h"
#include "stream_private.h"

/* How tide__mixed_samples() prepares samples. */
struct tide__mixed_options {
    bool drop_stale;
    bool finds_resets; /* See struct tide__scan. */
};

/* Prepares the samples of a series. *dropped is set if staleness markers were removed. The reset
 * hint that a counter came with is not trusted: it describes the sample before it at its origin,
 * and rules, subqueries, HA failovers, deletions and late samples give it another predecessor. So
 * its counts are compared with those of the sample before. The hint is set if there was no reset.
 * If there was one, the hint is set only with finds_resets; otherwise it is unknown, as in
 * Prometheus. Returns false if there is no memory. */
bool tide__mixed_samples(struct tide_series_samples *samples,
                         const struct tide__mixed_options *options, struct tide_arena *arena,
                         bool *dropped);
/* Computes a `smoothed` instant selector. Interpolates between two samples, from 0 if a counter was
 * reset between them. Without a next sample, takes the last one. If both floats and histograms are
 * near a step, it has no result, and a warning is added. Returns false if there is no memory. */
bool tide__pick_smoothed_mixed(struct tide__eval *eval, struct tide_promql_range pos,
                               const struct tide__range_args *args);
/* Applies an operation to each element of a row with histograms. Returns false if there is no
 * memory. */
bool tide__row_op_mixed(struct tide__eval *eval, const struct tide__row_op *op,
                        struct tide_arena *arena, size_t step_count, double *values,
                        uint64_t *present, const struct tide_histogram *const **histograms);
/* Removes all floats, which cannot be trimmed, and adds an info. */
void tide__trim_floats(struct tide__eval *eval, const struct tide__row_op *op, size_t word_count,
                       uint64_t *present);

#endif
