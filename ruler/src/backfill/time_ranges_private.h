/* A small set of times, as spans. Pure. */
#ifndef TIDE_RULER_BACKFILL_TIME_RANGES_PRIVATE_H
#define TIDE_RULER_BACKFILL_TIME_RANGES_PRIVATE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TIDE__SPANS_MAX 4u

struct tide__span {
    int64_t from_ms, to_ms; /* The end is not part of it. */
};

struct tide__spans {
    struct tide__span list[TIDE__SPANS_MAX]; /* By rising time, with gaps between them. */
    size_t count;
};

/* Adds the times from from_ms until before to_ms. If there are too many spans, the set also gets
 * the times of the smallest gap. */
void tide__spans_add(struct tide__spans *spans, int64_t from_ms, int64_t to_ms);
/* Removes the times from from_ms until before to_ms, as far as there is room for the rest. */
void tide__spans_remove(struct tide__spans *spans, int64_t from_ms, int64_t to_ms);
/* Returns whether the set has any of the times from from_ms until before to_ms. */
bool tide__spans_overlap(const struct tide__spans *spans, int64_t from_ms, int64_t to_ms);

#endif
