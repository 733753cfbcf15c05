/* Finds the targets whose scraper is cut off. A scraper ends the series of a target that is gone
 * with stale markers, so `up` only falls silent if its samples are waiting somewhere, or lost. */
#ifndef TIDE_RULER_OUTAGE_SILENT_TARGETS_PRIVATE_H
#define TIDE_RULER_OUTAGE_SILENT_TARGETS_PRIVATE_H

#include "ruler_private.h"

/* How much later than its interval a sample may be, on a busy machine. */
#define TIDE__JITTER_MS 2000

/* Returns the interval at the end of the first `count` samples, which are at least two. */
int64_t tide__interval_of(const struct tide_series_samples *s, size_t count);
/* Returns whether a series lacks a sample at a time, although it has not ended. */
bool tide__is_silent(const struct tide_series_samples *s, int64_t time_ms);

/* Adds the targets that have fallen silent within some times to a map, whose entries the caller
 * frees with tide_mem_free(). Errors: those of a read. */
TIDE_CHECK_RESULT enum tide_err tide__silent_targets_find(const struct tide__eval_context *env,
                                                          struct tide_slice tenant,
                                                          struct tide__time_range times,
                                                          struct tide_map *out);
/* Returns whether a series is from one of those targets. */
bool tide__silent_targets_have(const struct tide_map *targets, struct tide_labels labels);

#endif
