/* Property: no body makes more than the bound, whatever it claims; errors are INVALID or TOO_LARGE.
 * A Snappy body becomes what libsnappy makes of it, unless it is in the framing format, which that
 * library does not read. The first byte chooses the encoding. */
#include "tide/codec/compression.h"

#include "tide/base/assert.h"

#include <snappy-c.h>
#include <string.h>

#define BYTES_MAX ((size_t)256 << 10)
#define ENCODINGS (TIDE_ENCODING_LZ4 + 1)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns whether a body may have a literal of 2^32 bytes. That length overflows in libsnappy,
 * which takes the literal for an empty one. */
static bool may_overflow_libsnappy(struct tide_slice body)
{
    return tide_slice_find(body, TIDE_SLICE("\xfc\xff\xff\xff\xff")) < body.len;
}

static void check_snappy(struct tide_slice body, enum tide_err err, const struct tide_buf *out)
{
    static char expected[BYTES_MAX];
    size_t len = sizeof(expected);
    const bool valid =
        snappy_uncompress((const char *)body.ptr, body.len, expected, &len) == SNAPPY_OK;

    if (err == TIDE_ERR_INVALID && may_overflow_libsnappy(body))
        return;
    if (tide_slice_starts(body, TIDE_SLICE("\xff\x06\0\0sNaPpY")))
        TIDE_ASSERT(!valid); /* Or the two formats would be ambiguous. */
    else
        TIDE_ASSERT(valid == (err == TIDE_OK));
    TIDE_ASSERT(!valid || (len == out->len && (len == 0 || memcmp(expected, out->ptr, len) == 0)));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_slice body;
    struct tide_buf out = {0};
    enum tide_err err;

    if (size == 0)
        return 0;
    body = (struct tide_slice){data + 1, size - 1};
    err = tide_write_decompress((enum tide_write_encoding)(data[0] % ENCODINGS), body, BYTES_MAX,
                                &out, NULL);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_INVALID || err == TIDE_ERR_TOO_LARGE);
    TIDE_ASSERT(err != TIDE_OK || out.len <= BYTES_MAX);
    TIDE_ASSERT(out.capacity <= 2 * BYTES_MAX);
    if (data[0] % ENCODINGS == TIDE_ENCODING_SNAPPY)
        check_snappy(body, err, &out);
    tide_buf_deinit(&out);
    return 0;
}
