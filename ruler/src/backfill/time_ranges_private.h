/* A small set of times, as ranges. Pure. */
#ifndef TIDE_RULER_BACKFILL_TIME_RANGES_PRIVATE_H
#define TIDE_RULER_BACKFILL_TIME_RANGES_PRIVATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TIDE__TIME_RANGES_MAX 4u

struct tide__time_range {
    int64_t from_ms, to_ms; /* The end is not part of it. */
};

struct tide__time_ranges {
    struct tide__time_range
        list[TIDE__TIME_RANGES_MAX]; /* Sorted by time, with gaps between them. */
    size_t count;
};

/* Adds the times from from_ms until before to_ms. If there are too many ranges, the set also gets
 * the times of the smallest gap. */
void tide__time_ranges_add(struct tide__time_ranges *ranges, int64_t from_ms, int64_t to_ms);
/* Removes the times from from_ms until before to_ms, as far as there is room for the rest. */
void tide__time_ranges_remove(struct tide__time_ranges *ranges, int64_t from_ms, int64_t to_ms);
/* Returns whether the set has any of the times from from_ms until before to_ms. */
bool tide__time_ranges_overlap(const struct tide__time_ranges *ranges, int64_t from_ms,
                               int64_t to_ms);

#endif
