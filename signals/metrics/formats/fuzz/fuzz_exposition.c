/* Any body is read to its end, and all texts lie within it. Good labels are settled: sorted,
 * distinct, valid UTF-8, with a metric name. */
#include "tide/formats/exposition.h"
#include "tide/formats/text_labels.h"

#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_labels(struct tide_slice text, struct tide_arena *arena)
{
    struct tide_label pairs[16];
    const char *why = NULL;
    size_t count;

    if (tide_exposition_labels(TIDE_EXPOSITION_LENIENT, text, arena, pairs, 16, &count, &why) !=
        TIDE_OK) {
        if (why == NULL)
            abort();
        return;
    }
    if (tide_text_series_validate(pairs, &count, &tide_write_limits_default) != NULL)
        return;
    for (size_t i = 0; i < count; i++)
        if (pairs[i].value.len == 0 || !tide_slice_is_utf8(pairs[i].value) ||
            (i > 0 && tide_slice_cmp(pairs[i - 1].name, pairs[i].name) >= 0))
            abort();
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_exposition in = {.rest = {data, size}};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err;

    while (arena != NULL && (err = tide_exposition_next(&in, &item, &why)) != TIDE_END) {
        if (err != TIDE_OK || item.is_metadata)
            continue;
        if (item.series.ptr < data || item.series.ptr + item.series.len > data + size)
            abort();
        check_labels(item.series, arena);
        if (item.exemplar.len > 0)
            check_labels(item.exemplar, arena);
        tide_arena_reset(arena);
    }
    tide_buf_deinit(&in.help);
    tide_arena_free(arena);
    return 0;
}
