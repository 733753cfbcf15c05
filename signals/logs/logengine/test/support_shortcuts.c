#include "support_shortcuts.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/text.h"
#include "tide/logblock/writer.h"
#include "tide/logql/parse.h"
#include "tide/logql/pipeline.h"

#include <math.h>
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
    struct tide_buf push;           /* A chunk of them, as a head has it. */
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
        "",    "\1m\3bar", "\016detected_level\4warn", "\1m\0031.5", "\1m\0051.234", "\1b\00212",
        "\1a", ""};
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
        /* The pair of the seventh line has an empty value. */
        const uint32_t metadata_offsets[] = {0, (uint32_t)strlen(metadata[i]) + (i == 6)};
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
    const struct tide_logs_block_query query = {.max_ns = INT64_MAX, .predicate = hints->predicate};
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

/* Returns a hash of what an aggregation uses of a row. It is not 0. */
static uint64_t row_hash(struct tide_logql_runner *runner, const struct tide_logql_row *row)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(runner);
    struct tide_buf text = {0};
    uint64_t hash;

    tide_buf_printf(&text, "%a ", row->value);
    tide_buf_slice(&text, row->error);
    if (row->error.len == 0)
        tide_labels_pack((struct tide_labels){labels.pairs, labels.count}, &text);
    hash = tide_hash64(tide_buf_view(&text), 0) | 1;
    tide_buf_deinit(&text);
    return hash;
}

/* The sums of the hashes of the rows that pass, by their timestamps. */
struct results {
    struct tide_logql_runner *runner;
    /* If this is not 0, there are two sums: for the times before it, and for the others. */
    int64_t step_ns;
    uint64_t sums[LINES_MAX];
    bool has_hit_limit;
};

static void result_add(struct results *r, int64_t time_ns, uint64_t hash)
{
    const int64_t index = r->step_ns == 0 ? time_ns : time_ns >= r->step_ns;

    TIDE_ASSERT(index < LINES_MAX);
    r->sums[index] += hash;
}

/* Gets the next row. Returns false at the end, or if the runner has hit a limit. */
static bool row_next(struct results *r, struct tide_logql_row *row)
{
    const enum tide_err err = tide_logql_runner_next(r->runner, row);

    r->has_hit_limit |= err != TIDE_OK && err != TIDE_END;
    return err == TIDE_OK;
}

static void rows_begin(struct results *r, struct tide_logs_batch batch, size_t from, size_t to)
{
    batch.stream = (struct tide_labels){&app, 1};
    r->has_hit_limit |= tide_logql_runner_begin(r->runner, &batch, from, to, false) != TIDE_OK;
}

/* Adds a range of rows. The runner tests no predicate if it has only one. */
static void rows_add(struct results *r, const struct tide_logs_batch *batch, size_t from, size_t to)
{
    struct tide_logql_row row;

    rows_begin(r, *batch, from, to);
    while (row_next(r, &row))
        result_add(r, batch->times_ns[row.index], row_hash(r->runner, &row));
}

/* Adds a batch of any kind, as an aggregation does. */
static void batch_add(struct results *r, const struct tide_logs_batch *batch)
{
    if (batch->groups == NULL)
        rows_add(r, batch, 0, batch->count);
    for (size_t i = 0; batch->groups != NULL && i < batch->count; i++) {
        struct tide_logql_row row;

        rows_begin(r, *batch->representatives, batch->groups[i], batch->groups[i] + 1u);
        if (!row_next(r, &row))
            continue;
        if (batch->values != NULL && !isnan(batch->values[i]))
            row.value = batch->values[i];
        result_add(r, batch->times_ns[i],
                   row_hash(r->runner, &row) * (batch->counts == NULL ? 1 : batch->counts[i]));
    }
    if (batch->undecided != NULL)
        batch_add(r, batch->undecided);
}

static bool are_equal(const struct results *a, const struct results *b)
{
    return a->has_hit_limit || b->has_hit_limit || memcmp(a->sums, b->sums, sizeof(a->sums)) == 0;
}

static int64_t step_end_ns(const void *step_ns, int64_t time_ns)
{
    return (time_ns / *(const int64_t *)step_ns + 1) * *(const int64_t *)step_ns;
}

/* Returns whether the counts of the whole chunk have each result in each step as often as its
 * entries, with one step and with two. */
static bool counts_agree(struct stored *s, const struct results *of_lines,
                         struct tide_logs_hints hints, struct shortcut_counts *counts)
{
    const int64_t end_ns = s->chunk.max_ns + 1;
    bool agree = true;

    for (int64_t step_ns = end_ns; agree && step_ns >= end_ns - 1 && step_ns > 0; step_ns--) {
        struct results got = {.runner = of_lines->runner, .step_ns = step_ns}, expected = got;
        struct tide_logs_batch batch;

        hints.step_end_ns = step_end_ns;
        hints.steps = &step_ns;
        must(tide_logs_chunk_open(&s->pages, s->hinted, &hints));
        must(tide_logs_decoder_whole_run(s->hinted, 0, s->entries.stream, 0, end_ns - 1, &batch,
                                         NULL));
        counts->counted += batch.counts != NULL;
        for (int64_t time_ns = 0; time_ns < end_ns; time_ns++)
            result_add(&expected, time_ns, of_lines->sums[(size_t)time_ns % s->entries.count]);
        batch_add(&got, &batch);
        agree = are_equal(&expected, &got);
    }
    return agree;
}

/* Gets the first entries of the chunk that s->hinted has open. */
static struct tide_logs_batch first_entries(struct stored *s)
{
    struct tide_logs_batch batch;

    must(tide_logs_decoder_batch(s->hinted, 0, s->entries.stream, 0, (int64_t)s->entries.count - 1,
                                 &batch, NULL));
    return batch;
}

/* Compares the results of a push and of a block with those of each entry by itself. */
static bool results_agree(struct stored *s, const struct tide_logql_pipeline *pipeline,
                          bool allows_groups, struct shortcut_counts *counts)
{
    static const uint64_t no_sums[LINES_MAX];
    struct tide_logs_hints hints = tide_logql_pipeline_hints(pipeline);
    struct results expected = {.runner = NULL}, of_push, of_block;
    struct tide_logs_batch batch;
    bool agree;

    if (allows_groups)
        tide_logql_pipeline_allow_groups(pipeline, false, &hints);
    if (allows_groups != hints.allows_groups)
        return true;
    must(tide_logql_runner_new(pipeline, NULL, &expected.runner));
    of_push = of_block = expected;
    for (size_t i = 0; i < s->entries.count; i++)
        rows_add(&expected, &s->entries, i, i + 1);
    must(tide_logs_decoder_open(s->hinted, tide_buf_view(&s->push), &hints, NULL));
    batch = first_entries(s);
    batch_add(&of_push, &batch);
    batch = (struct tide_logs_batch){.count = 0};
    if (is_selected(s, &hints)) {
        must(tide_logs_chunk_open(&s->pages, s->hinted, &hints));
        batch = first_entries(s);
        batch_add(&of_block, &batch);
        counts->narrowed += batch.count < s->entries.count || batch.selected != NULL;
    } else {
        counts->skipped++;
    }
    counts->found +=
        hints.predicate != NULL && memcmp(expected.sums, no_sums, sizeof(no_sums)) != 0;
    counts->grouped += hints.parsers != 0 && batch.groups != NULL;
    counts->undecided += batch.undecided != NULL;
    counts->unwrapped += batch.values != NULL;
    agree = are_equal(&expected, &of_push) && are_equal(&expected, &of_block);
    /* A query that only counts has no use for values. */
    if (agree && !expected.has_hit_limit && batch.groups != NULL && batch.values == NULL)
        agree = counts_agree(s, &expected, hints, counts);
    tide_logql_runner_free(expected.runner);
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
    /* Templates with loops or calls may take long. */
    if (tide_slice_find(stages, TIDE_SLICE("range")) == SIZE_MAX &&
        tide_slice_find(stages, TIDE_SLICE("template")) == SIZE_MAX &&
        tide_logql_parse(tide_buf_view(&text), NULL, arena, &query, NULL) == TIDE_OK &&
        query.root->kind == TIDE_LOGQL_RANGE) {
        must(tide_logql_pipeline_new(&query.root->u.range.log, &output, arena, &pipeline));
        agrees =
            tide_logql_pipeline_reads_clock(pipeline) ||
            (results_agree(s, pipeline, false, counts) && results_agree(s, pipeline, true, counts));
    }
    tide_logql_release(&query);
    tide_arena_free(arena);
    tide_buf_deinit(&text);
    return agrees;
}

static void push_encode(struct stored *s)
{
    struct tide_logs_builder *builder = tide_logs_builder_new();

    for (size_t i = 0; i < s->entries.count; i++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(&s->entries, i);

        must(tide_logs_builder_add(builder, 0, &entry));
    }
    must(tide_logs_builder_encode(builder, TIDE_FRAME_FAST, &s->push));
    tide_logs_builder_free(builder);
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
    push_encode(&s);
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
    tide_buf_deinit(&s.push);
}
