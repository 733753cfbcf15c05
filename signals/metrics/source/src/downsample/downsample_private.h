#ifndef TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H
#define TIDE_SOURCE_DOWNSAMPLE_DOWNSAMPLE_PRIVATE_H

#include "tide/source/downsampled.h"

/* Makes the rows of one series, in arena. lanes: any of TIDE_DOWNSAMPLE_BIT(). Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__rows_make(const struct tide_series_samples *samples,
                                                int64_t resolution_ms, unsigned lanes,
                                                struct tide_arena *arena,
                                                struct tide_series_samples *out);

#endif
