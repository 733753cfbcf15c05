/* Gives each delta a millisecond of its own. A series has at most one sample in a millisecond, and
 * a repeated sample counts once. But two deltas of one millisecond must both count, also if their
 * values are equal. So the second one moves to the next millisecond that is free.
 *
 * Only the newest points are remembered, because those of one millisecond arrive together. A retry
 * gets the same time again. One that meets other points of its millisecond in another process may
 * not. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_SERIES_DELTA_TIMES_PRIVATE_H
#define TIDE_DISTRIBUTOR_SERIES_DELTA_TIMES_PRIVATE_H

#include "recent_slots_private.h"

#include "tide/base/err.h"

/* A delta moves by less than this. */
#define TIDE__DELTA_SHIFT_MS_MAX 10000u

/* Call this early, so that other work hides the wait for memory. */
void tide__delta_times_prefetch(const struct tide__recent_slots *times, uint64_t series,
                                int64_t ts_ms);
/* Raises *ts_ms if another point of the series has that time. `series` is a hash of the series, and
 * `id` one of the point. Errors: TIDE_ERR_LIMIT, it would move too far; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__delta_times_assign(struct tide__recent_slots *times,
                                                         uint64_t series, uint32_t id,
                                                         int64_t *ts_ms);

#endif
