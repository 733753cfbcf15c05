/* A column is decoded for the whole chunk when the first batch needs it. A batch points into the
 * decoded columns. */
#include "tide/logchunk/chunk.h"

#include "counts_private.h"
#include "fields_private.h"
#include "metadata_private.h"
#include "select_private.h"
#include "times_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

struct tide_logs_decoder {
    struct tide__logs_input input;
    struct tide_logs_hints hints;
    uint32_t *run_rows; /* The first entry of each run. */
    struct tide__logs_decoded lines;
    struct tide__logs_decoded *metadata; /* Like the directory's. */
    struct tide__logs_selector selector;
    bool has_packed;
    struct tide__logs_packed packed;
    struct tide__logs_groups groups;
    /* This is what the last batch with groups has left undecided. */
    struct tide_logs_batch undecided;
    struct tide__logs_levels levels;
    struct tide__logs_counter counter;
    uint64_t opened; /* The number of chunks so far, for the sequences of representatives. */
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
                      input->chunk.len + input->pager.bytes, part);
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
    decoder->selector = (struct tide__logs_selector){
        .input = &decoder->input, .lines = &decoder->lines, .metadata = decoder->metadata};
    return true;
}

enum tide_err tide_logs_decoder_open(struct tide_logs_decoder *decoder, struct tide_slice chunk,
                                     const struct tide_logs_hints *hints, struct tide_diag *diag)
{
    return tide_logs_decoder_open_paged(decoder, chunk, (struct tide_pager){.bytes = 0}, hints,
                                        diag);
}

enum tide_err tide_logs_decoder_open_paged(struct tide_logs_decoder *decoder,
                                           struct tide_slice first_page, struct tide_pager pager,
                                           const struct tide_logs_hints *hints,
                                           struct tide_diag *diag)
{
    const struct tide_frame_reader reader = {.arena = decoder->input.reader.arena,
                                             .zstd = decoder->input.reader.zstd};

    tide_arena_reset(reader.arena);
    *decoder = (struct tide_logs_decoder){
        .input = {.reader = reader, .chunk = first_page, .pager = pager, .diag = diag},
        .opened = decoder->opened + 1,
        .hints = hints == NULL ? TIDE_LOGS_HINTS_NONE : *hints};
    if (!read_directory(decoder))
        decoder->input.directory.run_count = 0;
    return result(decoder, "directory");
}

void tide_logs_decoder_set_filter(struct tide_logs_decoder *decoder,
                                  struct tide_logs_text_filter filter)
{
    decoder->selector.filter = filter;
}

const struct tide_logs_run *tide_logs_decoder_runs(const struct tide_logs_decoder *decoder,
                                                   size_t *count)
{
    *count = decoder->input.directory.run_count;
    return decoder->input.directory.runs;
}

void tide_logs_decoder_pages(const struct tide_logs_decoder *decoder, size_t ends[TIDE_LOGS_PAGES])
{
    const struct tide__logs_input *input = &decoder->input;
    const struct tide__logs_section *lines = input->directory.lines.sections;
    const struct tide__logs_section *syntaxes = &input->directory.syntaxes;
    const size_t start = input->sections_offset, end = input->chunk.len + input->pager.bytes;

    ends[TIDE_LOGS_PAGE_DIRECTORY] = start;
    ends[TIDE_LOGS_PAGE_TIMES] = start + lines[TIDE__LOGS_IDS].offset;
    ends[TIDE_LOGS_PAGE_IDS] = start + lines[TIDE__LOGS_TEXT].offset;
    ends[TIDE_LOGS_PAGE_TEXT] =
        start + lines[TIDE__LOGS_VARIABLES].offset + lines[TIDE__LOGS_VARIABLES].len;
    ends[TIDE_LOGS_PAGE_METADATA] = syntaxes->len > 0 ? start + syntaxes->offset : end;
    ends[TIDE_LOGS_PAGE_FIELDS] = end;
}

/* ---- Entries with their lines ---- */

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

/* Points a batch at the entries from `first` to before `end`, whose timestamps have been read. */
static enum tide_err entries_get(struct tide_logs_decoder *decoder, size_t first, size_t end,
                                 struct tide_logs_batch *out)
{
    struct tide__logs_input *input = &decoder->input;
    const struct tide__logs_packed *packed = &decoder->packed;

    if (decoder->hints.needs_lines ? !tide__logs_column_read(input, &decoder->lines)
                                   : !tide__logs_column_read_lengths(input, &decoder->lines))
        return result(decoder, "lines");
    if (tide_logs_hints_need_metadata(&decoder->hints, out->stream) && !read_metadata(decoder))
        return result(decoder, "metadata");
    out->count = end - first;
    out->times_ns = input->times_ns + first;
    out->line_offsets = decoder->lines.offsets + first;
    out->lines = decoder->lines.text;
    if (packed->bytes != NULL && packed->offsets[end] > packed->offsets[first]) {
        out->metadata = packed->bytes;
        out->metadata_offsets = packed->offsets + first;
    }
    return TIDE_OK;
}

/* Narrows a range of entries to the first and the last one that may satisfy the predicate. Returns
 * false if there is none, or if the reader has failed. */
static bool narrow_by_predicate(struct tide_logs_decoder *decoder, struct tide_labels stream,
                                size_t *first, size_t *end)
{
    const bool *candidates = tide__logs_select_all(&decoder->selector, *first, *end);

    if (candidates == NULL ||
        !tide__logs_select(&decoder->selector, decoder->hints.predicate, stream, *first, *end))
        return false;
    while (!candidates[*first])
        ++*first;
    while (!candidates[*end - 1])
        --*end;
    return true;
}

/* ---- Groups and counts ---- */

/* Returns whether the chunk has groups; false, too, if the reader has failed. */
static bool read_groups(struct tide_logs_decoder *decoder)
{
    const struct tide_logs_hints *hints = &decoder->hints;
    struct tide__logs_groups *groups = &decoder->groups;
    const bool is_grouped =
        hints->allows_groups &&
        tide__logs_groups_read(&decoder->input, hints, decoder->metadata, groups);

    groups->representatives.sequence = 2 * decoder->opened;
    return is_grouped;
}

/* Completes a batch with groups by those entries of its range that need their lines. */
static enum tide_err add_undecided(struct tide_logs_decoder *decoder, size_t first, size_t end,
                                   struct tide_logs_batch *out)
{
    struct tide__logs_groups *groups = &decoder->groups;
    bool *candidates;

    if (decoder->input.reader.err != TIDE_OK ||
        tide__logs_groups_decide(groups, &decoder->hints, out->stream))
        return result(decoder, "columns or counts");
    candidates = tide__logs_select_all(&decoder->selector, first, end);
    for (size_t i = first; candidates != NULL && i < end; i++)
        candidates[i] = !groups->decided[groups->numbers[i]];
    if (candidates == NULL ||
        !tide__logs_select(&decoder->selector, decoder->hints.predicate, out->stream, first, end))
        return result(decoder, "columns");
    if (!tide__logs_times_read(&decoder->input))
        return result(decoder, "timestamps");
    decoder->undecided =
        (struct tide_logs_batch){.stream = out->stream, .selected = candidates + first};
    out->undecided = &decoder->undecided;
    return entries_get(decoder, first, end, &decoder->undecided);
}

static bool count_groups(struct tide_logs_decoder *decoder, int64_t time_ns, size_t first,
                         size_t end)
{
    return tide__logs_counter_add_groups(&decoder->input, &decoder->counter, time_ns,
                                         decoder->groups.numbers + first, end - first,
                                         decoder->groups.representatives.count);
}

/* Counts a range of entries by step and group. */
static void count_steps(struct tide_logs_decoder *decoder, size_t first, size_t end)
{
    const int64_t *times_ns = decoder->input.times_ns;

    for (bool ok = tide__logs_counter_begin(&decoder->input, &decoder->counter);
         ok && first < end;) {
        const int64_t end_ns = decoder->hints.step_end_ns(decoder->hints.steps, times_ns[first]);
        size_t next = first + 1, high = end;

        TIDE_SEARCH(next, high, mid, times_ns[mid] < end_ns);
        ok = count_groups(decoder, times_ns[first], first, next);
        first = next;
    }
}

static void counted_batch(const struct tide_logs_decoder *decoder, struct tide_labels stream,
                          const struct tide_logs_batch *representatives,
                          struct tide_logs_batch *out)
{
    const struct tide__logs_counter *rows = &decoder->counter;

    *out = (struct tide_logs_batch){.stream = stream,
                                    .count = rows->count,
                                    .times_ns = rows->times_ns,
                                    .groups = rows->groups,
                                    .representatives = representatives,
                                    .counts = rows->counts};
}

/* Points a batch at the groups of a range of entries, whose timestamps have been read. */
static enum tide_err groups_get(struct tide_logs_decoder *decoder, size_t first, size_t end,
                                struct tide_logs_batch *out)
{
    const struct tide__logs_groups *groups = &decoder->groups;

    if (decoder->hints.step_end_ns != NULL) {
        count_steps(decoder, first, end);
        counted_batch(decoder, out->stream, &groups->representatives, out);
        return add_undecided(decoder, first, end, out);
    }
    if (!tide__logs_column_read_lengths(&decoder->input, &decoder->lines))
        return result(decoder, "lines");
    out->count = end - first;
    out->times_ns = decoder->input.times_ns + first;
    out->line_offsets = decoder->lines.offsets + first;
    out->groups = groups->numbers + first;
    out->representatives = &groups->representatives;
    /* A label of the stream takes the place of the field. */
    if (groups->values != NULL &&
        tide_labels_get(out->stream, decoder->hints.metadata_names[groups->value_name]).len == 0)
        out->values = groups->values + first;
    return add_undecided(decoder, first, end, out);
}

enum tide_err tide_logs_decoder_whole_run(struct tide_logs_decoder *decoder, size_t run_index,
                                          struct tide_labels stream, int64_t min_ns, int64_t max_ns,
                                          struct tide_logs_batch *out, struct tide_diag *diag)
{
    struct tide__logs_input *input = &decoder->input;
    const struct tide_logs_hints *hints = &decoder->hints;
    size_t first, end;

    TIDE_ASSERT(run_index < input->directory.run_count);
    input->diag = diag;
    first = decoder->run_rows[run_index];
    end = first + input->directory.runs[run_index].count;
    if (hints->step_end_ns != NULL && max_ns < hints->step_end_ns(hints->steps, min_ns) &&
        tide__logs_counter_begin(input, &decoder->counter)) {
        if (tide__logs_levels_read(input, hints, &decoder->levels)) {
            decoder->levels.representatives.sequence = 2 * decoder->opened + 1;
            tide__logs_counter_add_levels(&decoder->counter, min_ns, &decoder->levels, run_index);
            counted_batch(decoder, stream, &decoder->levels.representatives, out);
            return result(decoder, "counts");
        }
        if (read_groups(decoder) && count_groups(decoder, min_ns, first, end)) {
            counted_batch(decoder, stream, &decoder->groups.representatives, out);
            return add_undecided(decoder, first, end, out);
        }
    }
    return input->reader.err != TIDE_OK
               ? result(decoder, "columns or counts")
               : tide_logs_decoder_batch(decoder, run_index, stream, min_ns, max_ns, out, diag);
}

/* ---- Batches ---- */

enum tide_err tide_logs_decoder_batch(struct tide_logs_decoder *decoder, size_t run_index,
                                      struct tide_labels stream, int64_t min_ns, int64_t max_ns,
                                      struct tide_logs_batch *out, struct tide_diag *diag)
{
    static const int64_t no_time = 0;
    static const uint32_t no_offset = 0;
    struct tide__logs_input *input = &decoder->input;
    size_t first, end, low, high;
    bool is_grouped, is_narrowed;

    TIDE_ASSERT(run_index < input->directory.run_count);
    TIDE_ASSERT(input->reader.err == TIDE_OK);
    input->diag = diag;
    *out = (struct tide_logs_batch){
        .stream = stream, .times_ns = &no_time, .line_offsets = &no_offset};
    first = decoder->run_rows[run_index];
    end = first + input->directory.runs[run_index].count;

    /* The query tests its filters once for each group, which is as fast as the predicate. */
    is_grouped = read_groups(decoder);
    is_narrowed = !is_grouped && decoder->hints.predicate != NULL;
    if (input->reader.err != TIDE_OK ||
        (is_narrowed && !narrow_by_predicate(decoder, stream, &first, &end)))
        return result(decoder, "columns");
    if (!tide__logs_times_read(input))
        return result(decoder, "timestamps");
    high = end;
    TIDE_SEARCH(first, high, mid, input->times_ns[mid] < min_ns);
    low = first;
    TIDE_SEARCH(low, end, mid, input->times_ns[mid] <= max_ns);
    if (first == end)
        return TIDE_OK;
    if (decoder->hints.needs_only_times) {
        *out = (struct tide_logs_batch){
            .stream = stream, .count = end - first, .times_ns = input->times_ns + first};
        return TIDE_OK;
    }
    if (is_narrowed && memchr(decoder->selector.candidates + first, false, end - first) != NULL)
        out->selected = decoder->selector.candidates + first;
    return is_grouped ? groups_get(decoder, first, end, out)
                      : entries_get(decoder, first, end, out);
}
