/* Property: any bytes are frames, the beginning of one, or are rejected with a reason. Sums are put
 * right first, which chance would never do. */
#include "tide/formats/remote_read.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A frame of these bytes. */
static void put_frame(struct tide_buf *out, struct tide_slice message)
{
    const uint32_t crc = tide_crc32c(0, message);

    tide_buf_uvarint(out, message.len);
    for (int shift = 24; shift >= 0; shift -= 8)
        tide_buf_byte(out, (uint8_t)(crc >> shift));
    tide_buf_slice(out, message);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct tide_slice input = {data, size};
    struct tide_arena *arena = tide_arena_new(16u << 20);
    struct tide_buf frame = {0};
    struct tide_read_frame_content part;
    struct tide_diag diag = {""};
    size_t taken = 0;
    enum tide_err err;

    put_frame(&frame, input);
    if (arena == NULL || tide_buf_ok(&frame) != TIDE_OK)
        goto done;
    err = tide_read_frame_parse(tide_buf_view(&frame), arena, &part, &taken, &diag);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_NO_MEMORY || diag.text[0] != '\0');
    TIDE_ASSERT(err != TIDE_OK || taken == frame.len);
    for (size_t i = 0; err == TIDE_OK && i < part.series_count; i++)
        for (size_t k = 0; k < part.series[i].labels.count; k++)
            TIDE_ASSERT(part.series[i].labels.pairs[k].value.len > 0);
    err = tide_read_frame_parse(input, arena, &part, &taken, &diag); /* Unchanged. */
    TIDE_ASSERT(err != TIDE_OK || taken <= size);

done:
    tide_buf_deinit(&frame);
    tide_arena_free(arena);
    return 0;
}
