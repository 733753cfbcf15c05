/* Any body is read to its end, and all texts lie within it. Labels are read or rejected with a
 * reason. */
#include "tide/formats/influx.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_inside(struct tide_slice text, const uint8_t *data, size_t size)
{
    if (text.ptr < data || text.ptr + text.len > data + size)
        abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_influx in = {.rest = {data, size}, .unit_ns = size % 2 == 0 ? 1 : 1000000000};
    struct tide_arena *arena = tide_arena_new(0);
    const char *why = NULL;
    enum tide_err err;

    while (arena != NULL && (err = tide_influx_next(&in, &why)) != TIDE_END) {
        if (err != TIDE_OK && why == NULL)
            abort();
        for (size_t i = 0; err == TIDE_OK && i < in.field_count; i++) {
            struct tide_label pairs[16];
            size_t count;

            check_inside(in.series, data, size);
            check_inside(in.fields[i].name, data, size);
            why = NULL;
            if (tide_influx_labels(in.series, in.fields[i].name, arena, pairs, 16, &count, &why) !=
                    TIDE_OK &&
                why == NULL)
                abort();
        }
        tide_arena_reset(arena);
        why = NULL;
    }
    tide_influx_deinit(&in);
    tide_arena_free(arena);
    return 0;
}
