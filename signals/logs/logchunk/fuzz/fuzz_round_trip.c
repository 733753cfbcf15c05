/* Property: any lines come back from a dense chunk byte for byte, also if a part of one of them is
 * given as a hint. The first two bytes choose that part, and tabs separate the lines. */
#include "tide/logchunk/chunk.h"

#include "tide/base/assert.h"

/* Enough for templates. Lines that the input lacks are empty. */
#define LINES 8u
#define START_NS INT64_C(1700000000123456789) /* 22:13:20 */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_reader input = tide_reader((struct tide_slice){data, size < 65536 ? size : 65536});
    const size_t start = tide_get_byte(&input), len = 1u + tide_get_byte(&input);
    struct tide_logs_builder *builder = tide_logs_builder_new();
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_logs_hints hints = TIDE_LOGS_HINTS_NONE;
    struct tide_slice lines[LINES], part;
    const struct tide_predicate contains = {TIDE_PREDICATE_CONTAINS, TIDE_LOGS_FIELD_LINE,
                                            .texts = &part, .text_count = 1};
    struct tide_logs_batch batch;
    struct tide_buf chunk = {0};

    for (size_t i = 0; i < LINES; i++) {
        const size_t tab = tide_slice_find(input.rest, TIDE_SLICE("\t"));
        const struct tide_logs_entry entry = {
            .time_ns = START_NS + (int64_t)i * 100000000,
            .line = tide_get_slice(&input, tab == SIZE_MAX ? input.rest.len : tab)};

        (void)tide_get_byte(&input);
        lines[i] = entry.line;
        TIDE_ASSERT(tide_logs_builder_add(builder, 0, &entry) == TIDE_OK);
    }
    if (start + len <= lines[0].len) {
        part = (struct tide_slice){lines[0].ptr + start, len};
        hints.predicate = &contains;
    }
    TIDE_ASSERT(tide_logs_builder_encode(builder, TIDE_FRAME_DENSE, &chunk) == TIDE_OK);
    TIDE_ASSERT(tide_logs_decoder_open(decoder, tide_buf_view(&chunk), &hints, NULL) == TIDE_OK);
    TIDE_ASSERT(tide_logs_decoder_batch(decoder, 0, (struct tide_labels){NULL, 0}, 0, INT64_MAX,
                                        &batch, NULL) == TIDE_OK);
    TIDE_ASSERT(batch.count == LINES);
    for (size_t i = 0; i < LINES; i++)
        TIDE_ASSERT(tide_slice_eq(tide_logs_batch_entry(&batch, i).line, lines[i]));
    tide_buf_deinit(&chunk);
    tide_logs_decoder_free(decoder);
    tide_logs_builder_free(builder);
    return 0;
}
