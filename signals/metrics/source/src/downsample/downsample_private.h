#ifndef TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H
#define TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H

#include "tide/source/downsampled.h"

/* Downsamples one series into arena. aggregates: any of TIDE_DOWNSAMPLE_BIT(). Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__downsample(const struct tide_series_samples *samples,
                                                 int64_t resolution_ms, unsigned aggregates,
                                                 struct tide_arena *arena,
                                                 struct tide_series_samples *out);

struct tide__interpolation {
    const struct tide_window_edges *windows;
    int64_t resolution_ms;
    enum tide_downsample_need need;
    bool is_counter;
    /* MIN, MAX or SUM if the samples get their values from that aggregate. Otherwise LAST. */
    enum tide_downsample_aggregate values_from;
    uint64_t arena_bytes_max; /* 0: no limit. */
    int64_t mint_ms, maxt_ms; /* The range of the result, both inclusive. */
};

/* Computes the samples of one series that tide_downsample_hints.windows describes.
 * aggregates  LAST, FIRST, SUM, values_from and, for a counter, RESETS of the same whole intervals,
 *             with their real timestamps. The others are empty.
 * out         In arena. It borrows histograms from the aggregates.
 * Errors: TIDE_ERR_NO_MEMORY; TIDE_ERR_LIMIT if the arena would exceed arena_bytes_max. */
TIDE_CHECK_RESULT enum tide_err tide__downsample_interpolate(
    const struct tide_series_samples aggregates[TIDE_DOWNSAMPLE_AGGREGATES],
    const struct tide__interpolation *options, struct tide_arena *arena,
    struct tide_series_samples *out);

#endif
