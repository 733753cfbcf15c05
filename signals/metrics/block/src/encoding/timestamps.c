/* Encodes and decodes the timestamps in blocks. */
#include "tide/block/times.h"

#include "integers_private.h"

#define FLAGS_KNOWN (TIDE__DELTA | TIDE__MULTIPLIER)

void tide_times_encode(const int64_t *times_ms, size_t count, struct tide_buf *out)
{
    struct tide__integers x;

    if (count == 1) {
        tide_buf_byte(out, 0);
        tide_buf_varint(out, times_ms[0]);
        return;
    }
    tide__integers_plan(times_ms, count, false, &x);
    tide_buf_byte(out, (uint8_t)tide__integers_flags(&x));
    tide__integers_write(&x, count, out);
}

enum tide_err tide_times_decode(struct tide_slice in, size_t count, int64_t *times_ms, size_t *used)
{
    struct tide_reader r = tide_reader(in);
    uint64_t x[TIDE__VALUES_ROOM];
    uint8_t flags;
    enum tide_err err;

    if (count < 1 || count > TIDE_VALUES_MAX)
        return TIDE_ERR_CORRUPT;
    flags = tide_get_byte(&r);
    if ((flags & ~FLAGS_KNOWN) != 0)
        return TIDE_ERR_CORRUPT;
    err = tide__integers_decode(tide__kernels(), &r, flags, count, x);
    if (err != TIDE_OK)
        return err;
    memcpy(times_ms, x, count * sizeof(*times_ms));
    for (size_t i = 1; i < count; i++)
        if (times_ms[i] <= times_ms[i - 1])
            return TIDE_ERR_CORRUPT;
    *used = in.len - r.rest.len;
    return TIDE_OK;
}
