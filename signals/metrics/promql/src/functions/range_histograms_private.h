/* Range functions for series that have native histograms among their samples. They replace the
 * float function for such a series. See `mixed` in struct tide__function. All return false if there
 * is no memory. */
#ifndef TIDE_PROMQL_FUNCTIONS_RANGE_HISTOGRAMS_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_RANGE_HISTOGRAMS_PRIVATE_H

#include "histogram/hist_private.h"
#include "numeric_private.h"

/* over_time_histograms.c */

/* For count, present, ts_of_first and ts_of_last, which do not depend on the kind of sample. */
bool tide__mixed_any(const struct tide__function *function, const struct tide__range_args *args);
/* For first_over_time and last_over_time. */
bool tide__mixed_first(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_last(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_sum(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_avg(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_resets(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_changes(const struct tide__function *function,
                         const struct tide__range_args *args);

/* The kinds of samples in a window. */
struct tide__kinds {
    bool floats;
    bool histograms;
};
/* Interpolates between histogram i and the next one. If is_counter is set and the counter was reset
 * between them, the interpolation starts from zero. *out is NULL if the two are incompatible.
 * *reconciled is set to whether their custom bounds differed. Returns false if there is no
 * memory. */
bool tide__mixed_between(const struct tide__range_args *args, uint32_t i, int64_t at_ms,
                         bool is_counter, bool *reconciled, const struct tide_histogram **out);
struct tide__kinds tide__window_kinds(const struct tide__range_args *args, size_t s);
void tide__warn_mixed(const struct tide__range_args *args);
void tide__warn_schemas(const struct tide__range_args *args);
/* Runs the float function on the windows without histograms. Adds no annotation about the other
 * windows. */
bool tide__pure_floats(const struct tide__function *function, const struct tide__range_args *args);

/* rate_histograms.c */

bool tide__mixed_rate(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_increase(const struct tide__function *function,
                          const struct tide__range_args *args);
bool tide__mixed_delta(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_irate(const struct tide__function *function, const struct tide__range_args *args);
bool tide__mixed_idelta(const struct tide__function *function, const struct tide__range_args *args);

/* Runs the range function on the float samples only. Adds an info if a window also has histograms.
 * Returns false if there is no memory. */
bool tide__range_floats(const struct tide__function *function, const struct tide__range_args *args);

#endif
