/* Property: any bytes are records whose times never decrease, or are incomplete, or are rejected
 * with a reason. */
#include "tide/formats/victoria_native.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_arena *arena = tide_arena_new((size_t)16 << 20);
    struct tide_victoria_record record;
    struct tide_diag diag = {""};
    enum tide_err err;

    TIDE_ASSERT(arena != NULL);
    while ((err = tide_victoria_record_parse((struct tide_slice){data, size}, arena, &record,
                                             &diag)) == TIDE_OK) {
        TIDE_ASSERT(record.bytes > 0 && record.bytes <= size);
        for (size_t i = 1; i < record.samples.count; i++)
            TIDE_ASSERT(record.samples.times_ms[i - 1] <= record.samples.times_ms[i]);
        data += record.bytes;
        size -= record.bytes;
    }
    TIDE_ASSERT(err == TIDE_END || err == TIDE_ERR_NO_MEMORY || diag.text[0] != '\0');
    tide_arena_free(arena);
    return 0;
}
