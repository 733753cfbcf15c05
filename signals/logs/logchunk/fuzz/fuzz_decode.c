/* Property: reading any bytes as a push or a chunk stays within them, and gives ordered timestamps,
 * terminated values and valid metadata, or an error. The checksums of a chunk are corrected first,
 * as a hostile peer would. */
#include "tide/logchunk/push.h"

#include "counts_private.h"
#include "fields_private.h"
#include "metadata_private.h"
#include "prefilter_private.h"
#include "select_private.h"
#include "times_private.h"

#include "tide/base/assert.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void correct_directory(uint8_t *chunk, size_t size)
{
    struct tide_reader reader = tide_reader((struct tide_slice){chunk, size});
    uint32_t crc;

    (void)tide_get_byte(&reader);
    (void)tide_get_bytes(&reader);
    if (reader.rest.len < sizeof(crc))
        return;
    crc = tide_crc32c(0, (struct tide_slice){chunk, size - reader.rest.len});
    memcpy(chunk + size - reader.rest.len, &crc, sizeof(crc));
}

static void correct_sections(const struct tide__logs_input *input,
                             struct tide__logs_section *sections, size_t count)
{
    for (size_t i = 0; i < count; i++)
        sections[i].crc = tide_crc32c(
            0, (struct tide_slice){input->chunk.ptr + input->sections_offset + sections[i].offset,
                                   sections[i].len});
}

static bool read_column(struct tide__logs_input *input, struct tide__logs_column *column,
                        struct tide__logs_decoded *out)
{
    *out = (struct tide__logs_decoded){.column = column};
    correct_sections(input, column->sections, TIDE__LOGS_PARTS);
    (void)tide__logs_ids_may_contain(input, out, TIDE_SLICE("0123456789abcdef"));
    if (input->reader.err == TIDE_OK)
        (void)tide__logs_templates_may_contain(input, out, TIDE_SLICE("1 b=2"));
    if (input->reader.err != TIDE_OK || !tide__logs_column_read(input, out))
        return false;
    for (size_t i = 0; i < column->count; i++) {
        TIDE_ASSERT(out->offsets[i] < out->offsets[i + 1]);
        TIDE_ASSERT(out->text[out->offsets[i + 1] - 1] == '\n');
        TIDE_ASSERT(tide__logs_row(out->rows, i) < input->directory.lines.count);
    }
    return true;
}

static bool read_groups(struct tide__logs_input *input, struct tide__logs_decoded *metadata)
{
    const struct tide_slice names[] = {TIDE_SLICE("a_b"), TIDE_SLICE("detected_level"),
                                       TIDE_SLICE("level")};
    const struct tide_logs_name_use uses[] = {{.threshold = 5}, {.threshold = 5}, {.threshold = 5}};
    const struct tide_logs_hints hints = {
        .metadata_names = names, .metadata_name_count = 3, .uses = uses, .parsers = TIDE_LOGS_JSON};
    struct tide__logs_directory *directory = &input->directory;
    struct tide__logs_groups groups = {.is_tried = false};

    correct_sections(input, &directory->syntaxes, 1);
    for (size_t i = 0; i < directory->field_count; i++)
        correct_sections(input, &directory->fields[i].section, 1);
    if (tide__logs_groups_read(input, &hints, metadata, &groups))
        for (size_t i = 0; i < directory->lines.count; i++) {
            TIDE_ASSERT(groups.numbers[i] < groups.representatives.count);
            TIDE_ASSERT(tide__logs_metadata_is_valid(
                tide_logs_batch_entry(&groups.representatives, groups.numbers[i]).metadata));
        }
    return input->reader.err == TIDE_OK;
}

/* Tests a leaf on each kind of field. The checksums have been corrected. */
static bool select_entries(struct tide__logs_input *input, struct tide__logs_decoded *metadata)
{
    static const unsigned sources[] = {TIDE_LOGS_JSON | TIDE_LOGS_LOGFMT,
                                       TIDE_LOGS_JSON | TIDE_LOGS_FIELD_BY_KEY,
                                       TIDE_LOGS_FIELD_PARSED, TIDE_LOGS_FIELD_METADATA};
    const struct tide_slice text = TIDE_SLICE("warn");
    const size_t count = input->directory.lines.count;

    for (size_t i = 0; i < sizeof(sources) / sizeof(*sources) && count > 0; i++) {
        const struct tide_predicate leaf = {TIDE_PREDICATE_IN, sources[i], TIDE_SLICE("level"),
                                            .texts = &text, .text_count = 1};
        struct tide__logs_decoded lines = {.column = &input->directory.lines};
        struct tide__logs_selector selector = {
            .input = input, .lines = &lines, .metadata = metadata};

        if (tide__logs_select_all(&selector, 0, count) != NULL)
            (void)tide__logs_select(&selector, &leaf, (struct tide_labels){NULL, 0}, 0, count);
    }
    return input->reader.err == TIDE_OK;
}

static bool read_counts(struct tide__logs_input *input)
{
    struct tide__logs_levels levels = {.counts = NULL};
    struct tide__logs_counter counter = {.count = 0};

    if (input->directory.run_count == 0)
        return true;
    if (tide__logs_levels_read(input, &(struct tide_logs_hints){.allows_groups = true}, &levels) &&
        tide__logs_counter_begin(input, &counter))
        tide__logs_counter_add_levels(&counter, 0, &levels, input->directory.run_count - 1);
    for (size_t i = 0; i < counter.count; i++)
        TIDE_ASSERT(tide__logs_metadata_is_valid(
            tide_logs_batch_entry(&levels.representatives, counter.groups[i]).metadata));
    return input->reader.err == TIDE_OK;
}

static void read_chunk(struct tide__logs_input *input)
{
    struct tide__logs_directory *directory = &input->directory;
    struct tide__logs_decoded lines, metadata[TIDE__LOGS_COLUMNS_MAX];
    struct tide__logs_decoded *columns[TIDE__LOGS_COLUMNS_MAX];
    struct tide__logs_packed packed;

    if (!tide__logs_directory_read(input))
        return;
    correct_sections(input, &directory->times, 1);
    if (!tide__logs_times_read(input) || !read_column(input, &directory->lines, &lines))
        return;
    for (size_t run = 0, row = 0; run < directory->run_count; run++)
        for (size_t i = 0; i < directory->runs[run].count; i++, row++)
            TIDE_ASSERT(input->times_ns[row] >= (i == 0 ? 0 : input->times_ns[row - 1]));
    for (size_t i = 0; i < directory->metadata_count; i++) {
        columns[i] = &metadata[i];
        if (!read_column(input, &directory->metadata[i], columns[i]))
            return;
    }
    if (!read_counts(input) || !read_groups(input, metadata) || !select_entries(input, metadata) ||
        directory->metadata_count == 0 ||
        !tide__logs_metadata_pack(input, columns, directory->metadata_count, &packed))
        return;
    for (size_t i = 0; i < directory->lines.count; i++)
        TIDE_ASSERT(tide__logs_metadata_is_valid((struct tide_slice){
            packed.bytes + packed.offsets[i], packed.offsets[i + 1] - packed.offsets[i]}));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide__logs_input input = {.reader = {.arena = tide_arena_new(0)}};
    struct tide_logs_push push = {.chunk = {data, size}};
    struct tide_push_summary summary;
    struct tide_buf copy = {0};

    if (tide_logs_push_check(NULL, push.chunk, &summary, NULL) == TIDE_OK)
        TIDE_ASSERT(summary.tenant.len > 0);
    if (tide_logs_push_read(push.chunk, &push, NULL) == TIDE_OK)
        TIDE_ASSERT(push.count >= push.stream_count);
    tide_buf_slice(&copy, push.chunk);
    correct_directory(copy.ptr, copy.len);
    input.chunk = tide_buf_view(&copy);
    read_chunk(&input);
    TIDE_ASSERT(input.reader.err != TIDE_ERR_NO_MEMORY);
    tide_frame_reader_deinit(&input.reader);
    tide_buf_deinit(&copy);
    return 0;
}
