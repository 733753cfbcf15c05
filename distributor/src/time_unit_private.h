/* Recognizes timestamps in the wrong unit, such as seconds where a protocol has nanoseconds. Stored
 * as they are, they would lie in January 1970, where nobody looks. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_TIME_UNIT_PRIVATE_H
#define TIDE_DISTRIBUTOR_TIME_UNIT_PRIVATE_H

#include "tide/base/slice.h"

/* From 1973 to 5138. No time of this century is in this range if its unit is wrong. */
static inline bool tide__time_is_ordinary(int64_t time_ms)
{
    return time_ms >= INT64_C(100000000000) && time_ms < INT64_C(100000000000000);
}

/* Returns whether a timestamp is a time of the last `years` in another unit, and says so in `why`.
 *
 * time_s   What it means in the protocol's unit, in seconds since 1970.
 * unit_ns  The length of that unit. */
bool tide__time_has_wrong_unit(double time_s, int64_t unit_ns, int64_t now_ms, int years,
                               struct tide_diag *why);
/* Does the same for a sample, by the wall clock. */
bool tide__sample_has_wrong_unit(int64_t ts_ms, int64_t unit_ns, struct tide_diag *why);

#endif
