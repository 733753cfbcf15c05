/* Finds the samples in each step's window, once for each array of timestamps. */
#ifndef TIDE_PROMQL_STREAM_RANGE_WINDOWS_PRIVATE_H
#define TIDE_PROMQL_STREAM_RANGE_WINDOWS_PRIVATE_H

#include "stream_private.h"

/* Computes the windows over the timestamps of `samples`, for the steps of the stream at which they
 * may have any: maybe none. Calls the function's `prepare`. The result is allocated in `arena`.
 * Returns NULL if there is no memory. */
struct tide__windows *tide__windows_make(const struct tide__stream *stream,
                                         const struct tide_series_samples *samples,
                                         struct tide_arena *arena);
/* Finds out which samples of its series the stream needs. Its windows must be set. */
void tide__edges_set(struct tide__stream *stream);

/* ---- Instant selectors. They compute `out` and `present` of one series. ---- */

void tide__pick_last(const struct tide__windows *w, const double *values, double *out,
                     uint64_t *present);
void tide__pick_time(const struct tide__windows *w, const double *values, double *out,
                     uint64_t *present);
/* Gets start timestamps in seconds, 0 where there is none. starts_ms may be NULL. Only steps in
 * `present` are set. */
void tide__pick_start(const struct tide__windows *w, const int64_t *starts_ms, double *out,
                      const uint64_t *present);
/* Interpolates between the samples around each step. The values must not contain staleness
 * markers. */
void tide__pick_smoothed(const struct tide__windows *w, const double *values, double *out,
                         uint64_t *present);

/* Gets the last sample for series with histograms. A histogram is stored in `picked`, which is NULL
 * for a float. */
void tide__pick_last_mixed(const struct tide__windows *w, const struct tide_series_samples *samples,
                           double *out, uint64_t *present, const struct tide_histogram **picked);

/* Returns true if a value is a staleness marker. */
bool tide__have_stale(const double *values, size_t count);

#endif
