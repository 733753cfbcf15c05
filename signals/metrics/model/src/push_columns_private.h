/* Encoding of a push's columns: references, timestamps and values, each in the smallest of several
 * forms. Layout: docs/format/push.md. */
#ifndef TIDE_MODEL_PUSH_COLUMNS_PRIVATE_H
#define TIDE_MODEL_PUSH_COLUMNS_PRIVATE_H

#include "tide/base/slice.h"

/* Append a form byte and a column of count items, at least one. The buffers hold the items in host
 * byte order. */
void tide__push_times_encode(const struct tide_buf *times, uint32_t count, struct tide_buf *out);
void tide__push_refs_encode(const struct tide_buf *refs, uint32_t count, struct tide_buf *out);
void tide__push_values_encode(const struct tide_buf *values, uint32_t count, struct tide_buf *out);

/* Decode a column of count items. Errors: TIDE_ERR_CORRUPT, and the content of out is undefined. */
TIDE_CHECK_RESULT enum tide_err tide__push_times_decode(struct tide_reader *r, int64_t *out,
                                                        size_t count);
TIDE_CHECK_RESULT enum tide_err tide__push_refs_decode(struct tide_reader *r, uint32_t *out,
                                                       size_t count);
TIDE_CHECK_RESULT enum tide_err tide__push_values_decode(struct tide_reader *r, uint64_t *out,
                                                         size_t count);
/* An uncompressed column: count items of item_bytes each. */
TIDE_CHECK_RESULT enum tide_err tide__push_raw_decode(struct tide_reader *r, void *out,
                                                      size_t count, size_t item_bytes);

/* Skips a column of references or times, whose items have this size. Returns the least of the
 * times. The reader fails if the column is corrupt. */
int64_t tide__push_column_least(struct tide_reader *r, size_t count, size_t item_bytes);

#endif
