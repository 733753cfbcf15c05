/* Decompresses a body piece by piece, so that the result need not fit into memory. */
#ifndef TIDE_CODEC_DECOMPRESSOR_H
#define TIDE_CODEC_DECOMPRESSOR_H

#include "tide/codec/compression.h"

struct tide_decompressor; /* Threads: one at a time. */

/* encoding  TIDE_ENCODING_GZIP or TIDE_ENCODING_ZSTD. Several members or frames are joined.
 * body      Borrowed until free.
 * Errors:   TIDE_ERR_TOO_LARGE with diag, a gzip body has 4 GiB or more; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_decompressor_new(enum tide_write_encoding encoding,
                                                      struct tide_slice body,
                                                      struct tide_decompressor **out,
                                                      struct tide_diag *diag);
void tide_decompressor_free(struct tide_decompressor *d); /* NULL is allowed. */

/* Appends the next `bytes` bytes to out; `bytes` is at least 1. Returns TIDE_END if fewer were
 * left, after appending those. Errors: TIDE_ERR_INVALID with diag; TIDE_ERR_NO_MEMORY. After an
 * error, it can only be freed. */
TIDE_CHECK_RESULT enum tide_err tide_decompressor_read(struct tide_decompressor *d, size_t bytes,
                                                       struct tide_buf *out,
                                                       struct tide_diag *diag);

#endif
