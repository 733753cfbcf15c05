/* Arithmetic on native histograms for code outside the query engine, such as downsampling. */
#ifndef TIDE_PROMQL_HISTOGRAMS_H
#define TIDE_PROMQL_HISTOGRAMS_H

#include "tide/model/histogram.h"

/* Adds histograms up as sum_over_time() does.
 * list     In time order, at least one. None may be a staleness marker.
 * scratch  Memory for intermediate results.
 * out      Allocated in `arena`. NULL if the histograms cannot be added because some have
 *          exponential and some have custom buckets.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_histograms_sum(const struct tide_histogram *const *list,
                                                    size_t count, struct tide_arena *scratch,
                                                    struct tide_arena *arena,
                                                    const struct tide_histogram **out);
/* Interpolates linearly. part is 0 at `before` and 1 at `after`. out and the errors are those of
 * tide_histograms_sum(). */
TIDE_CHECK_RESULT enum tide_err tide_histograms_interpolate(const struct tide_histogram *before,
                                                            const struct tide_histogram *after,
                                                            double part, struct tide_arena *arena,
                                                            const struct tide_histogram **out);
/* Divides a histogram by a positive number, into `arena`. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_histograms_divide(const struct tide_histogram *h,
                                                       double divisor, struct tide_arena *arena,
                                                       const struct tide_histogram **out);
/* Returns whether the counts of two histograms show a counter reset between them, whatever their
 * reset hints say. A gauge has none. Without memory in scratch, a changed layout counts as one. */
bool tide_histograms_is_reset(const struct tide_histogram *before,
                              const struct tide_histogram *after, struct tide_arena *scratch);

#endif
