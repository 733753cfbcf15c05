#include "support_shortcuts.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/text.h"
#include "tide/logblock/writer.h"
#include "tide/logql/parse.h"
#include "tide/logql/pipeline.h"

#include <stdio.h>
#include <unistd.h>

#define LINES_MAX 8u
/* Enough for an index and for columns. */
#define CHUNK_BYTES ((size_t)48 << 10)
#define ENTRIES_MIN 128

struct stored {
    struct tide_buf file;
    struct tide_block_index_reader reader;
    struct tide_logs_chunk_info chunk;
    struct tide_logs_chunk_pages pages;
    struct tide_logs_decoder *plain, *hinted;
    struct tide_logs_batch entries; /* Each line once. */
};

static const struct tide_label app = {{(const uint8_t *)"app", 3}, {(const uint8_t *)"shop", 4}};

static void must(enum tide_err err)
{
    TIDE_ASSERT(err == TIDE_OK);
}

static enum tide_err file_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                               struct tide_diag *diag)
{
    (void)diag;
    tide_buf_add(out, ((const struct tide_buf *)context)->ptr + offset, len);
    return TIDE_OK;
}

static void file_write(const struct tide_slice *lines, size_t count, struct tide_buf *out)
{
    static const char *const metadata[LINES_MAX] = {
        "", "\1m\3bar", "\016detected_level\4warn", "\1m\0031.5", "\1m\0051.234", "", "", ""};
    const struct tide_logs_writer_options options = {
        .tenant = TIDE_SLICE("t"), .joins_batches = true, .memory_bytes_max = 32u << 20};
    struct tide_logs_writer *writer = NULL;
    struct tide_block_entry entry;
    char path[64];
    size_t bytes = 0;

    snprintf(path, sizeof(path), "/tmp/tide-shortcuts-%d", (int)getpid());
    must(tide_logs_writer_new(&options, path, &writer, NULL));
    for (int64_t time_ns = 0; time_ns < ENTRIES_MIN || bytes < CHUNK_BYTES; time_ns++) {
        const size_t i = (size_t)time_ns % count;
        const uint32_t line_offsets[] = {0, (uint32_t)lines[i].len + 1};
        const uint32_t metadata_offsets[] = {0, (uint32_t)strlen(metadata[i])};
        const struct tide_logs_batch batch = {.stream = {&app, 1},
                                              .count = 1,
                                              .times_ns = &time_ns,
                                              .lines = lines[i].ptr,
                                              .line_offsets = line_offsets,
                                              .metadata = (const uint8_t *)metadata[i],
                                              .metadata_offsets = metadata_offsets};

        must(tide_logs_writer_add(writer, 0, &batch, NULL));
        bytes += lines[i].len + TIDE_LOGS_ENTRY_OVERHEAD_BYTES;
    }
    must(tide_logs_writer_finish(writer, &entry, NULL));
    must(tide_file_read(path, SIZE_MAX / 2, out, NULL));
    unlink(path);
}

/* Returns whether the hints select the chunk. */
static bool is_selected(struct stored *s, const struct tide_logs_hints *hints)
{
    const struct tide_logs_block_query query = {.max_ns = INT64_MAX,
                                                .pairs = hints->pairs,
                                                .pair_count = hints->pair_count,
                                                .conditions = hints->conditions,
                                                .condition_count = hints->condition_count};
    struct tide_logs_selection selection;
    bool found;

    must(tide_logs_select_streams(&s->reader, &query, &selection));
    must(tide_logs_select_chunks(&s->reader, &query, &selection));
    found = selection.chunk_count > 0;
    if (found)
        s->chunk = selection.chunks[0];
    tide_logs_selection_deinit(&selection);
    return found;
}

/* Appends what an aggregation uses of each entry that passes. Returns false if it hits a limit. */
static bool describe(struct tide_logql_runner *runner, const struct tide_logs_batch *batch,
                     struct tide_buf *out)
{
    struct tide_logs_batch from = batch->groups == NULL ? *batch : *batch->representatives;

    from.stream = batch->stream;
    for (size_t i = 0; i < batch->count; i++) {
        const size_t at = batch->groups == NULL ? i : batch->groups[i];
        struct tide_logql_labels labels;
        struct tide_logql_row row;
        enum tide_err err = tide_logql_runner_begin(runner, &from, at, at + 1, false);

        if (err == TIDE_OK)
            err = tide_logql_runner_next(runner, &row);
        if (err == TIDE_END)
            continue;
        if (err != TIDE_OK)
            return false;
        labels = tide_logql_runner_labels(runner);
        tide_buf_printf(out, "\n%d %a ", (int)batch->times_ns[i], row.value);
        tide_buf_slice(out, row.error);
        if (row.error.len == 0)
            tide_labels_pack((struct tide_labels){labels.pairs, labels.count}, out);
    }
    return true;
}

static int64_t step_end_ns(const void *step_ns, int64_t time_ns)
{
    return (time_ns / *(const int64_t *)step_ns + 1) * *(const int64_t *)step_ns;
}

/* Returns a hash of the result of an entry. */
static uint64_t result_hash(struct tide_logql_runner *runner, struct tide_logs_batch batch,
                            size_t i)
{
    struct tide_buf text = {0};
    uint64_t hash;

    batch.stream = (struct tide_labels){&app, 1};
    batch.count = 1;
    batch.line_offsets += i;
    if (batch.metadata_offsets != NULL)
        batch.metadata_offsets += i;
    (void)describe(runner, &batch, &text);
    hash = text.len == 0 ? 0 : tide_hash64(tide_buf_view(&text), 0);
    tide_buf_deinit(&text);
    return hash;
}

/* Returns whether the counts of the whole chunk have each result in each step as often as its
 * entries, with one step and with two. */
static bool counts_agree(struct stored *s, struct tide_logql_runner *runner,
                         struct tide_logs_hints hints, struct shortcut_counts *counts)
{
    const int64_t end_ns = s->chunk.max_ns + 1;
    uint64_t hashes[LINES_MAX] = {0}, difference = 0;

    for (size_t i = 0; i < s->entries.count; i++)
        hashes[i] = result_hash(runner, s->entries, i);
    for (int64_t step_ns = end_ns; difference == 0 && step_ns >= end_ns - 1 && step_ns > 0;
         step_ns--) {
        struct tide_logs_batch batch;

        hints.step_end_ns = step_end_ns;
        hints.steps = &step_ns;
        must(tide_logs_chunk_open(&s->pages, s->hinted, &hints));
        must(tide_logs_decoder_whole_run(s->hinted, 0, s->entries.stream, 0, end_ns - 1, &batch,
                                         NULL));
        if (batch.counts == NULL)
            break;
        counts->counted++;
        for (size_t i = 0, line = 0; i < (size_t)end_ns;
             i++, line = line + 1 < s->entries.count ? line + 1 : 0)
            difference += hashes[line] << (i >= (size_t)step_ns);
        for (size_t i = 0; i < batch.count; i++)
            difference -=
                batch.counts[i] * result_hash(runner, *batch.representatives, batch.groups[i])
                << (batch.times_ns[i] >= step_ns);
    }
    return difference == 0;
}

static bool results_agree(struct stored *s, const struct tide_logql_pipeline *pipeline,
                          struct shortcut_counts *counts)
{
    struct tide_logs_hints hints = tide_logql_pipeline_hints(pipeline);
    struct tide_logs_batch batch = {.count = 0};
    struct tide_buf expected = {0}, got = {0};
    struct tide_logql_runner *runner = NULL;
    bool is_complete, agree;

    tide_logql_pipeline_allow_groups(pipeline, &hints);
    if (is_selected(s, &hints)) {
        must(tide_logs_chunk_open(&s->pages, s->hinted, &hints));
        must(tide_logs_decoder_batch(s->hinted, 0, s->entries.stream, 0,
                                     (int64_t)s->entries.count - 1, &batch, NULL));
    } else {
        counts->skipped++;
    }
    must(tide_logql_runner_new(pipeline, NULL, &runner));
    is_complete = describe(runner, &s->entries, &expected) && describe(runner, &batch, &got);
    agree = !is_complete || (tide_slice_eq(tide_buf_view(&expected), tide_buf_view(&got)) &&
                             (batch.groups == NULL || counts_agree(s, runner, hints, counts)));
    counts->found += hints.condition_count > 0 && expected.len > 0;
    counts->grouped += hints.parsers != 0 && batch.groups != NULL;
    tide_logql_runner_free(runner);
    tide_buf_deinit(&expected);
    tide_buf_deinit(&got);
    return agree;
}

static bool query_agrees(struct stored *s, struct tide_slice stages, struct shortcut_counts *counts)
{
    struct tide_slice by[] = {TIDE_SLICE("a"), TIDE_SLICE("a_b"), TIDE_SLICE("m")};
    const struct tide_logql_output output = {
        .grouping = {.written = stages.len % 5 > 0,
                     .labels = by,
                     .label_count = stages.len % 5 > 0 ? stages.len % 5 - 1 : 0}};
    const struct tide_logql_pipeline *pipeline = NULL;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_logql query = {0};
    struct tide_buf text = {0};
    bool agrees = true;

    tide_buf_str(&text, "rate({a=`b`}");
    tide_buf_slice(&text, stages);
    tide_buf_str(&text, "[1m])");
    /* Templates may take long, or read the clock. */
    if (tide_slice_find(stages, TIDE_SLICE("{{")) == SIZE_MAX &&
        tide_logql_parse(tide_buf_view(&text), NULL, arena, &query, NULL) == TIDE_OK &&
        query.root->kind == TIDE_LOGQL_RANGE) {
        must(tide_logql_pipeline_new(&query.root->u.range.log, &output, arena, &pipeline));
        agrees = results_agree(s, pipeline, counts);
    }
    tide_logql_release(&query);
    tide_arena_free(arena);
    tide_buf_deinit(&text);
    return agrees;
}

void shortcuts_check(struct tide_slice input, struct shortcut_counts *counts)
{
    struct tide_slice queries = tide_slice_split(&input, 0), lines[LINES_MAX];
    struct stored s = {.pages = {.reader = &s.reader, .chunk = &s.chunk}};
    struct tide_blob blob = {.context = &s.file, .read = file_read};
    size_t count = 0;

    while (input.len > 0 && count < LINES_MAX)
        lines[count++] = tide_slice_split(&input, 0);
    if (count == 0)
        return;
    file_write(lines, count, &s.file);
    blob.size = s.file.len;
    must(tide_blockfile_open(&tide_logs_block_format, &blob, NULL, NULL, &s.reader.block, NULL));
    (void)is_selected(&s, &TIDE_LOGS_HINTS_NONE);
    s.plain = tide_logs_decoder_new();
    s.hinted = tide_logs_decoder_new();
    must(tide_logs_chunk_open(&s.pages, s.plain, NULL));
    must(tide_logs_decoder_batch(s.plain, 0, (struct tide_labels){&app, 1}, 0, (int64_t)count - 1,
                                 &s.entries, NULL));
    while (queries.len > 0) {
        const struct tide_slice stages = tide_slice_split(&queries, '\n');
        const bool agrees = query_agrees(&s, stages, counts);

        for (size_t i = 0; !agrees && i < count; i++)
            fprintf(stderr, "%.*s differs on: %.*s\n", TIDE_SLICE_ARGS(stages),
                    TIDE_SLICE_ARGS(lines[i]));
        TIDE_ASSERT(agrees);
    }
    tide_logs_decoder_free(s.plain);
    tide_logs_decoder_free(s.hinted);
    tide_logs_chunk_close(&s.pages);
    tide_blockfile_unref(s.reader.block);
    tide_buf_deinit(&s.file);
}
