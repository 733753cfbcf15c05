#include "support_shortcuts.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/format.h"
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
    struct tide_bytes_page *chunk;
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
        "", "\1m\3bar", "", "\1m\0031.5", "\1m\0051.234", "", "", ""};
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

/* Returns whether the hints select the chunk, and loads it the first time. */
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
    if (s->chunk == NULL)
        must(tide_logs_chunk_load(&s->reader, selection.chunks, &s->chunk));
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

static bool results_agree(struct stored *s, const struct tide_logql_pipeline *pipeline,
                          struct shortcut_counts *counts)
{
    struct tide_logs_hints hints = tide_logql_pipeline_hints(pipeline);
    struct tide_logs_batch batch = {.count = 0};
    struct tide_buf expected = {0}, got = {0};
    struct tide_logql_runner *runner = NULL;
    bool agree;

    tide_logql_pipeline_allow_groups(pipeline, &hints);
    if (is_selected(s, &hints)) {
        must(tide_logs_decoder_open(s->hinted, s->chunk->bytes, &hints, NULL));
        must(tide_logs_decoder_batch(s->hinted, 0, s->entries.stream, 0,
                                     (int64_t)s->entries.count - 1, &batch, NULL));
    } else {
        counts->skipped++;
    }
    must(tide_logql_runner_new(pipeline, NULL, &runner));
    agree = !describe(runner, &s->entries, &expected) || !describe(runner, &batch, &got) ||
            tide_slice_eq(tide_buf_view(&expected), tide_buf_view(&got));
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
    struct stored s = {.chunk = NULL};
    struct tide_blob blob = {.context = &s.file, .read = file_read};
    size_t count = 0;

    while (input.len > 0 && count < LINES_MAX)
        lines[count++] = tide_slice_split(&input, 0);
    if (count == 0)
        return;
    tide_format_set(TIDE_FORMAT_LAST);
    file_write(lines, count, &s.file);
    blob.size = s.file.len;
    must(tide_blockfile_open(&tide_logs_block_format, &blob, NULL, NULL, &s.reader.block, NULL));
    (void)is_selected(&s, &TIDE_LOGS_HINTS_NONE);
    s.plain = tide_logs_decoder_new();
    s.hinted = tide_logs_decoder_new();
    must(tide_logs_decoder_open(s.plain, s.chunk->bytes, NULL, NULL));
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
    tide_page_unref(&s.chunk->base);
    tide_blockfile_unref(s.reader.block);
    tide_buf_deinit(&s.file);
}
