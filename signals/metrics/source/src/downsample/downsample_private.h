#ifndef TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H
#define TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H

#include "tide/source/downsampled.h"

/* Downsamples one series into arena. aggregates: any of TIDE_DOWNSAMPLE_BIT(). Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__downsample(const struct tide_series_samples *samples,
                                                 int64_t resolution_ms, unsigned aggregates,
                                                 struct tide_arena *arena,
                                                 struct tide_series_samples *out);

#endif
