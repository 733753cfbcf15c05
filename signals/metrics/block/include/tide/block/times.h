/* Encodes the timestamps of a chunk, or of several chunks that were scraped together. Layout:
 * docs/format/block-values.md. Threads: any. */
#ifndef TIDE_BLOCK_TIMES_H
#define TIDE_BLOCK_TIMES_H

#include "tide/block/values.h"

/* Appends timestamps, which must increase strictly and be within 2^62 of 1970. 1 <= count <=
 * TIDE_VALUES_MAX. */
void tide_times_encode(const int64_t *times_ms, size_t count, struct tide_buf *out);
/* Decodes like tide_values_decode(). The result increases strictly. */
TIDE_CHECK_RESULT enum tide_err tide_times_decode(struct tide_slice in, size_t count,
                                                  int64_t *times_ms, size_t *used);

#endif
