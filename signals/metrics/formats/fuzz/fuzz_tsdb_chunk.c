/* Property: any bytes are a chunk or are rejected with a reason; what was decoded is the same after
 * it was encoded and decoded again. The first byte is the encoding. */
#include "tide/formats/tsdb_chunk.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A zero threshold of -0 is the same bound as one of 0, and is written as that. */
static bool has_negative_zero_threshold(const struct tide_series_samples *samples)
{
    for (size_t i = 0; samples->histograms != NULL && i < samples->count; i++)
        if (tide_value_bits(samples->histograms[i]->zero_threshold) == tide_value_bits(-0.0))
            return true;
    return false;
}

static void check(const struct tide_series_samples *samples, struct tide_arena *arena)
{
    struct tide_buf chunk = {0};

    for (size_t at = 0; at < samples->count;) {
        const struct tide_histogram *before =
            at == 0 || samples->histograms == NULL ? NULL : samples->histograms[at - 1];
        struct tide_series_samples again;
        enum tide_tsdb_encoding encoding;
        enum tide_err err;
        size_t count;

        chunk.len = 0;
        count = tide_tsdb_chunk_encode(samples, at, &encoding, &chunk);
        err = tide_buf_ok(&chunk);
        if (err == TIDE_OK)
            err = tide_tsdb_chunk_decode(encoding, tide_buf_view(&chunk), before, arena, &again,
                                         NULL);
        TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_NO_MEMORY);
        if (err != TIDE_OK)
            break;
        TIDE_ASSERT(again.count == count);
        for (size_t i = 0; i < count; i++, at++) {
            TIDE_ASSERT(again.times_ms[i] == samples->times_ms[at]);
            if (samples->histograms == NULL)
                TIDE_ASSERT(tide_value_bits(again.values[i]) ==
                            tide_value_bits(samples->values[at]));
            else
                TIDE_ASSERT(tide_histogram_eq(again.histograms[i], samples->histograms[at]));
        }
    }
    tide_buf_deinit(&chunk);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new((size_t)64 << 20);
    struct tide_series_samples samples;
    struct tide_diag diag = {""};
    enum tide_err err;

    if (arena == NULL || size == 0)
        goto done;
    err = tide_tsdb_chunk_decode(data[0], (struct tide_slice){data + 1, size - 1}, NULL, arena,
                                 &samples, &diag);
    TIDE_ASSERT(err == TIDE_OK || err == TIDE_ERR_NO_MEMORY || diag.text[0] != '\0');
    if (err == TIDE_OK && !has_negative_zero_threshold(&samples))
        check(&samples, arena);

done:
    tide_arena_free(arena);
    return 0;
}
