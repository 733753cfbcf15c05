/* A column is decoded for the whole chunk when the first batch needs it. A batch points into the
 * decoded columns. */
#include "tide/logchunk/chunk.h"

#include "fields_private.h"
#include "metadata_private.h"
#include "prefilter_private.h"
#include "times_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

/* Further hints are ignored, so that they cannot multiply the work and memory for a chunk. */
#define PAIRS_MAX 4u
#define SUBSTRINGS_MAX 4u

struct tide_logs_decoder {
    struct tide__logs_input input;
    struct tide_logs_hints hints;
    uint32_t *run_rows; /* The first entry of each run. */
    struct tide__logs_decoded lines;
    struct tide__logs_decoded *metadata;          /* Like the directory's. */
    struct tide__logs_matches matches[PAIRS_MAX]; /* By pair of the hints. */
    enum { SUBSTRINGS_UNTESTED, SUBSTRINGS_POSSIBLE, SUBSTRINGS_ABSENT } substrings;
    bool has_packed;
    struct tide__logs_packed packed;
    struct tide__logs_groups groups;
};

struct tide_logs_decoder *tide_logs_decoder_new(void)
{
    struct tide_logs_decoder *decoder = tide_mem_new(sizeof(*decoder));

    if (decoder == NULL)
        return NULL;
    decoder->input.reader.arena = tide_arena_new(0);
    if (decoder->input.reader.arena == NULL) {
        tide_mem_free(decoder);
        return NULL;
    }
    return decoder;
}

void tide_logs_decoder_free(struct tide_logs_decoder *decoder)
{
    if (decoder == NULL)
        return;
    tide_frame_reader_deinit(&decoder->input.reader);
    tide_mem_free(decoder);
}

size_t tide_logs_decoder_bytes(const struct tide_logs_decoder *decoder)
{
    return sizeof(*decoder) + tide_arena_bytes(decoder->input.reader.arena);
}

/* Returns the reader's error. `part` is what was being read. */
static enum tide_err result(const struct tide_logs_decoder *decoder, const char *part)
{
    const struct tide__logs_input *input = &decoder->input;

    if (input->reader.err == TIDE_ERR_CORRUPT)
        tide_diag_set(input->diag, "a log chunk of %zu bytes is damaged in its %s",
                      input->chunk.len, part);
    return input->reader.err;
}

/* ---- Opening ---- */

static bool read_directory(struct tide_logs_decoder *decoder)
{
    struct tide_frame_reader *reader = &decoder->input.reader;
    const struct tide__logs_directory *directory = &decoder->input.directory;
    uint32_t row = 0;

    if (!tide__logs_directory_read(&decoder->input))
        return false;
    decoder->run_rows = tide_frame_reader_array(reader, directory->run_count, sizeof(uint32_t));
    decoder->metadata =
        tide_frame_reader_array(reader, directory->metadata_count, sizeof(*decoder->metadata));
    if (decoder->run_rows == NULL || decoder->metadata == NULL)
        return false;
    for (size_t i = 0; i < directory->run_count; row += directory->runs[i++].count)
        decoder->run_rows[i] = row;
    decoder->lines.column = &directory->lines;
    for (size_t i = 0; i < directory->metadata_count; i++)
        decoder->metadata[i] = (struct tide__logs_decoded){.column = &directory->metadata[i]};
    return true;
}

enum tide_err tide_logs_decoder_open(struct tide_logs_decoder *decoder, struct tide_slice chunk,
                                     const struct tide_logs_hints *hints, struct tide_diag *diag)
{
    const struct tide_frame_reader reader = {.arena = decoder->input.reader.arena,
                                             .zstd = decoder->input.reader.zstd};

    tide_arena_reset(reader.arena);
    *decoder = (struct tide_logs_decoder){.input = {.reader = reader, .chunk = chunk, .diag = diag},
                                          .hints = hints == NULL ? TIDE_LOGS_HINTS_NONE : *hints};
    if (decoder->hints.pair_count > PAIRS_MAX)
        decoder->hints.pair_count = PAIRS_MAX;
    if (decoder->hints.substring_count > SUBSTRINGS_MAX)
        decoder->hints.substring_count = SUBSTRINGS_MAX;
    if (!read_directory(decoder))
        decoder->input.directory.run_count = 0;
    return result(decoder, "directory");
}

const struct tide_logs_run *tide_logs_decoder_runs(const struct tide_logs_decoder *decoder,
                                                   size_t *count)
{
    *count = decoder->input.directory.run_count;
    return decoder->input.directory.runs;
}

/* ---- Batches ---- */

/* Narrows a range of entries to the first and last one with the hints' pairs. */
static void narrow_by_pairs(struct tide_logs_decoder *decoder, struct tide_labels stream,
                            size_t *first, size_t *end)
{
    for (size_t i = 0; i < decoder->hints.pair_count && *first < *end; i++) {
        const struct tide_label pair = decoder->hints.pairs[i];
        struct tide__logs_matches *matches = &decoder->matches[i];
        size_t low = 0, high, from;

        if (tide_slice_eq(tide_labels_get(stream, pair.name), pair.value))
            continue;
        if (!matches->is_known)
            *matches = tide__logs_find_pair(&decoder->input, decoder->metadata, pair);
        high = matches->count;
        TIDE_SEARCH(low, high, mid, matches->rows[mid] < *first);
        from = low;
        high = matches->count;
        TIDE_SEARCH(low, high, mid, matches->rows[mid] < *end);
        *first = from < low ? matches->rows[from] : *end;
        *end = from < low ? matches->rows[low - 1] + 1 : *end;
    }
}

/* Returns false if no line of the chunk has all substrings, or if the reader has failed. */
static bool may_have_substrings(struct tide_logs_decoder *decoder)
{
    const struct tide_logs_hints *hints = &decoder->hints;

    if (decoder->substrings != SUBSTRINGS_UNTESTED)
        return decoder->substrings == SUBSTRINGS_POSSIBLE;
    decoder->substrings = SUBSTRINGS_ABSENT;
    for (size_t i = 0; i < hints->substring_count; i++)
        if (!tide__logs_ids_may_contain(&decoder->input, &decoder->lines, hints->substrings[i]))
            return false;
    for (size_t i = 0; i < hints->substring_count; i++)
        if (!tide__logs_templates_may_contain(&decoder->input, &decoder->lines,
                                              hints->substrings[i]))
            return false;
    decoder->substrings = SUBSTRINGS_POSSIBLE;
    return true;
}

static bool read_metadata(struct tide_logs_decoder *decoder)
{
    struct tide__logs_input *input = &decoder->input;
    const struct tide_logs_hints *hints = &decoder->hints;
    bool is_needed[TIDE__LOGS_COLUMNS_MAX] = {false};
    struct tide__logs_decoded *columns[TIDE__LOGS_COLUMNS_MAX];
    size_t count = 0;

    if (decoder->has_packed)
        return true;
    decoder->has_packed = true;
    for (size_t i = 0; i < hints->metadata_name_count; i++) {
        const size_t index = tide__logs_metadata_find(&input->directory, hints->metadata_names[i]);

        if (index != SIZE_MAX)
            is_needed[index] = true;
    }
    for (size_t i = 0; i < input->directory.metadata_count; i++)
        if (hints->needs_all_metadata || is_needed[i])
            columns[count++] = &decoder->metadata[i];
    if (count == 0)
        return true;
    for (size_t i = 0; i < count; i++)
        if (!tide__logs_column_read(input, columns[i]))
            return false;
    return tide__logs_metadata_pack(input, columns, count, &decoder->packed);
}

enum tide_err tide_logs_decoder_batch(struct tide_logs_decoder *decoder, size_t run_index,
                                      struct tide_labels stream, int64_t min_ns, int64_t max_ns,
                                      struct tide_logs_batch *out, struct tide_diag *diag)
{
    static const int64_t no_time = 0;
    static const uint32_t no_offset = 0;
    struct tide__logs_input *input = &decoder->input;
    const struct tide__logs_packed *packed = &decoder->packed;
    size_t first, end, low, high;
    bool is_grouped;

    TIDE_ASSERT(run_index < input->directory.run_count);
    TIDE_ASSERT(input->reader.err == TIDE_OK);
    input->diag = diag;
    *out = (struct tide_logs_batch){
        .stream = stream, .times_ns = &no_time, .line_offsets = &no_offset};
    first = decoder->run_rows[run_index];
    end = first + input->directory.runs[run_index].count;

    narrow_by_pairs(decoder, stream, &first, &end);
    if (first == end)
        return result(decoder, "metadata");
    if (!may_have_substrings(decoder))
        return result(decoder, "lines");
    if (!tide__logs_times_read(input))
        return result(decoder, "timestamps");
    high = end;
    TIDE_SEARCH(first, high, mid, input->times_ns[mid] < min_ns);
    low = first;
    TIDE_SEARCH(low, end, mid, input->times_ns[mid] <= max_ns);
    if (first == end)
        return TIDE_OK;

    is_grouped = decoder->hints.allows_groups &&
                 tide__logs_groups_read(input, &decoder->hints, decoder->metadata, first, end,
                                        &decoder->groups);
    if (input->reader.err != TIDE_OK)
        return result(decoder, "fields or metadata");
    if (decoder->hints.needs_lines && !is_grouped
            ? !tide__logs_column_read(input, &decoder->lines)
            : !tide__logs_column_read_lengths(input, &decoder->lines))
        return result(decoder, "lines");
    if (!is_grouped && !read_metadata(decoder))
        return result(decoder, "metadata");
    out->count = end - first;
    out->times_ns = input->times_ns + first;
    out->line_offsets = decoder->lines.offsets + first;
    if (is_grouped) {
        out->groups = decoder->groups.numbers + first;
        out->representatives = &decoder->groups.representatives;
        return TIDE_OK;
    }
    out->lines = decoder->lines.text;
    if (packed->bytes != NULL && packed->offsets[end] > packed->offsets[first]) {
        out->metadata = packed->bytes;
        out->metadata_offsets = packed->offsets + first;
    }
    return TIDE_OK;
}
