/* Compression of request bodies: Snappy in its block or framing format, zstd, gzip, deflate and
 * LZ4. Threads: any. */
#ifndef TIDE_CODEC_COMPRESSION_H
#define TIDE_CODEC_COMPRESSION_H

#include "tide/base/mem.h"
#include "tide/base/slice.h"

enum tide_write_encoding {
    TIDE_ENCODING_SNAPPY,
    TIDE_ENCODING_ZSTD,
    TIDE_ENCODING_GZIP,
    TIDE_ENCODING_IDENTITY,
    TIDE_ENCODING_DEFLATE, /* With zlib's header, as HTTP defines it, or without, as Loki expects.
                            */
    TIDE_ENCODING_LZ4      /* The frame format. */
};

/* Decompresses a body and appends the result to out. Never takes more memory than bytes_max: a size
 * in the body's header is checked first (Snappy, zstd), and the output is checked while it grows
 * (all but Snappy). Errors: TIDE_ERR_INVALID, with the reason in diag; TIDE_ERR_TOO_LARGE;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_write_decompress(enum tide_write_encoding encoding,
                                                      struct tide_slice body, size_t bytes_max,
                                                      struct tide_buf *out, struct tide_diag *diag);

/* Checks the size that a zstd body claims, and the first decompressed byte of a gzip or zstd body,
 * so that many MiB of garbage in a few KiB are rejected without unpacking them. Errors:
 * TIDE_ERR_TOO_LARGE; TIDE_ERR_INVALID, no protobuf message begins like this. */
TIDE_CHECK_RESULT enum tide_err tide_write_check_start(enum tide_write_encoding encoding,
                                                       struct tide_slice body, size_t bytes_max,
                                                       struct tide_diag *diag);

/* Appends body, compressed in Snappy's block format. */
TIDE_CHECK_RESULT enum tide_err tide_write_compress(struct tide_slice body, struct tide_buf *out);

#endif
