/* Flushes pushes and merges blocks: both scan a view, and write what they get. */
#include "rewrite_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/blockfile/days.h"

#include <stdio.h>

#define FLUSH_MEMORY_BYTES ((size_t)32 << 20)
/* A merge copies chunks of this size. Joining them would save little, and compression is what a
 * merge costs. */
#define DENSE_CHUNK_BYTES (tide_knobs.log_chunk_bytes / 4)
/* The least share of the memory for one of several blocks. */
#define SHARE_MIN (1.0 / 64)

enum tide_err tide__view_each(struct tide_logs_view *view, struct tide__time_span span,
                              const struct tide_logs_hints *hints,
                              const struct tide__part_sink *sink, struct tide_diag *diag)
{
    const struct tide_waiter before = view->select.limits == NULL
                                          ? tide_waiter_get()
                                          : tide_waiter_set(tide_query_waiter(view->select.limits));
    struct tide__part_reader *reader = NULL;
    struct tide__scan *scan = NULL;
    struct tide__part *part;
    enum tide_err err = tide__scan_new(view, span, view->push_count > 0, &scan);

    while (err == TIDE_OK && (err = tide__scan_next(scan, &part, diag)) == TIDE_OK) {
        err = tide__part_read(tide__scan_read(scan), part, hints, &reader, sink, diag);
        tide__part_free(part);
    }
    tide__part_reader_free(reader);
    tide__scan_free(scan);
    tide_waiter_set(before);
    return err == TIDE_END ? TIDE_OK : err;
}

/* Returns a time range that has all entries of a view. */
static struct tide__time_span content_span(const struct tide_logs_view *view)
{
    struct tide__time_span span = TIDE__SPAN_EMPTY;

    for (size_t i = 0; i < view->push_count; i++)
        span = tide__span_join(
            span, (struct tide__time_span){view->pushes[i].min_ns, view->pushes[i].max_ns});
    for (size_t i = 0; i < view->block_count; i++)
        span =
            tide__span_join(span, tide__span_of_ms(view->blocks[i].min_ms, view->blocks[i].max_ms));
    return tide__span_intersect(span, tide__view_span(view));
}

/* ---- Counting ---- */

/* The size of each day. It needs timestamps only of chunks that span days or lose entries. */
struct histogram {
    struct tide_days days;
    uint64_t entries;
};

static void histogram_add(struct histogram *h, int64_t time_ns, uint64_t bytes, uint64_t entries)
{
    tide_days_add(&h->days, time_ns, bytes);
    h->entries += entries;
}

static enum tide_err batch_count(void *context, uint32_t key, const struct tide_logs_batch *batch)
{
    (void)key;
    for (size_t i = 0; i < batch->count; i++)
        histogram_add(context, batch->times_ns[i],
                      tide_logs_line_bytes(batch, i) + TIDE_LOGS_ENTRY_OVERHEAD_BYTES, 1);
    return TIDE_OK;
}

static bool crosses_days(void *context, const struct tide__chunk *chunk)
{
    (void)context;
    return tide_day_of(chunk->span.min_ns) != tide_day_of(chunk->span.max_ns);
}

static enum tide_err chunk_count(void *context, const struct tide__chunk *chunk,
                                 struct tide_diag *why)
{
    uint64_t entries = 0;

    (void)why;
    if (crosses_days(context, chunk))
        return TIDE_END;
    for (size_t i = 0; i < chunk->run_count; i++)
        entries += chunk->runs[i].count;
    histogram_add(context, chunk->span.min_ns, chunk->bytes, entries);
    return TIDE_OK;
}

/* The span is not empty. Deinit out->days, also on failure. */
static enum tide_err histogram_compute(struct tide_logs_view *view, struct tide__time_span span,
                                       struct histogram *out, struct tide_diag *diag)
{
    const struct tide_logs_hints lengths_only = {.needs_lines = false};
    const struct tide__part_sink sink = {out, batch_count, chunk_count, NULL, crosses_days};
    const enum tide_err err = tide_days_init(&out->days, span.min_ns, span.max_ns);

    out->entries = 0;
    return err == TIDE_OK ? tide__view_each(view, span, &lengths_only, &sink, diag) : err;
}

/* ---- Writing ---- */

/* A block that is being written. It gets the entries after those of the one before. */
struct output {
    int64_t max_ns;
    struct tide_logs_writer *writer;
};

/* All blocks are written side by side, so that the input is read once however its days are mixed.
 */
struct rewrite {
    struct tide_logs_view *view;
    struct tide_logs_writer_options options;
    /* One of the two receives the blocks. */
    const struct tide_flush *flush;
    const struct tide_block_output *output;
    struct output *outputs;
    size_t output_count, output_capacity;
    struct tide_diag *diag;
};

static void path_of(const struct rewrite *r, size_t output, char path[TIDE__PATH_BYTES])
{
    snprintf(path, TIDE__PATH_BYTES, "%s-%zu",
             r->flush != NULL ? r->flush->path : r->output->temp_prefix, output);
}

/* Begins the next block, with a share of the memory from 0 to 1. */
static enum tide_err output_add(struct rewrite *r, int64_t max_ns, double share)
{
    struct tide_logs_writer_options options = r->options;
    char path[TIDE__PATH_BYTES];
    enum tide_err err = tide_mem_grow((void **)&r->outputs, &r->output_capacity,
                                      r->output_count + 1, sizeof(*r->outputs));

    if (err != TIDE_OK)
        return err;
    options.memory_bytes_max =
        (size_t)((double)options.memory_bytes_max * (share > SHARE_MIN ? share : SHARE_MIN));
    path_of(r, r->output_count, path);
    r->outputs[r->output_count].max_ns = max_ns;
    err = tide_logs_writer_new(&options, path, &r->outputs[r->output_count].writer, r->diag);
    r->output_count += err == TIDE_OK;
    return err;
}

/* Begins a block for each day, or for as many sparse days as make up a dense one. */
static enum tide_err outputs_add_days(struct rewrite *r, struct tide__time_span span)
{
    struct histogram h;
    struct tide_day_group group;
    enum tide_err err = histogram_compute(r->view, span, &h, r->diag);

    while (err == TIDE_OK && tide_days_next(&h.days, &group))
        if (group.bytes > 0)
            err = output_add(r, group.max_ns, (double)group.bytes / (double)h.days.bytes);
    tide_days_deinit(&h.days);
    return err;
}

static const struct output *output_of(const struct rewrite *r, int64_t time_ns)
{
    size_t at = 0, high = r->output_count - 1;

    TIDE_SEARCH(at, high, mid, r->outputs[mid].max_ns < time_ns);
    return &r->outputs[at];
}

static enum tide_err batch_write(void *context, uint32_t key, const struct tide_logs_batch *batch)
{
    const struct rewrite *r = context;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, end; err == TIDE_OK && first < batch->count; first = end) {
        const struct output *output = output_of(r, batch->times_ns[first]);
        struct tide_logs_batch part = *batch;
        size_t high = batch->count;

        end = first + 1;
        TIDE_SEARCH(end, high, mid, batch->times_ns[mid] <= output->max_ns);
        part.count = end - first;
        part.times_ns += first;
        part.line_offsets += first;
        if (part.metadata_offsets != NULL)
            part.metadata_offsets += first;
        err = tide_logs_writer_add(output->writer, key, &part, r->diag);
    }
    return err;
}

static enum tide_err chunk_copy(void *context, const struct tide__chunk *chunk,
                                struct tide_diag *why)
{
    const struct output *output = output_of(context, chunk->span.min_ns);

    if (chunk->block == NULL || chunk->bytes < DENSE_CHUNK_BYTES ||
        chunk->span.max_ns > output->max_ns)
        return TIDE_END;
    return tide_logs_writer_copy(
        output->writer,
        &(struct tide_block_index_reader){chunk->block->file, chunk->memory.limits, why},
        chunk->info);
}

/* Completes a block, and passes it on unless it is empty. Frees its writer. */
static enum tide_err output_finish(const struct rewrite *r, size_t output)
{
    char path[TIDE__PATH_BYTES];
    struct tide_block_entry entry;
    enum tide_err err = tide_logs_writer_finish(r->outputs[output].writer, &entry, r->diag);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    path_of(r, output, path);
    if (r->flush == NULL)
        return r->output->add(r->output->context, &entry, path, r->diag);
    err = tide_file_rename(path, r->flush->path, r->diag);
    return err == TIDE_OK ? r->flush->upload(r->flush, &entry, r->diag) : err;
}

/* Writes the entries of a time range into one block, or with `cuts` into blocks of days. */
static enum tide_err blocks_write(struct rewrite *r, struct tide__time_span span, bool cuts)
{
    const struct tide__part_sink sink = {r, batch_write, chunk_copy, NULL, NULL};
    enum tide_err err = cuts && tide_day_of(span.min_ns) != tide_day_of(span.max_ns)
                            ? outputs_add_days(r, span)
                            : output_add(r, span.max_ns, 1);

    if (err == TIDE_OK && r->output_count > 0)
        err = tide__view_each(r->view, span, &TIDE_LOGS_HINTS_NONE, &sink, r->diag);
    for (size_t i = 0; i < r->output_count; i++) {
        if (err == TIDE_OK && (err = tide__view_check(r->view)) == TIDE_OK)
            err = output_finish(r, i);
        else
            tide_logs_writer_abort(r->outputs[i].writer);
    }
    tide_mem_free(r->outputs);
    return err;
}

enum tide_err tide_logs_view_flush(struct tide_logs_view *view, const struct tide_flush *flush,
                                   struct tide_diag *diag)
{
    const struct tide__time_span span = content_span(view);
    struct rewrite r = {.view = view,
                        .options = {.tenant = view->select.tenant,
                                    .shard = flush->shard,
                                    .joins_batches = true,
                                    .memory_bytes_max = FLUSH_MEMORY_BYTES},
                        .flush = flush,
                        .diag = diag};
    enum tide_err err = view->err;

    TIDE_ASSERT(view->block_count == 0);
    view->stop = flush->stop;
    if (err == TIDE_OK && span.min_ns <= span.max_ns)
        err = blocks_write(&r, span, true);
    tide_logs_view_free(view);
    return err;
}

/* ---- Compaction ---- */

/* Returns TIDE_END if the only block of a view has no deleted entries. */
static enum tide_err deletions_find(struct tide_logs_view *view, struct tide__time_span span,
                                    struct tide_diag *diag)
{
    struct histogram h;
    const enum tide_err err = histogram_compute(view, span, &h, diag);

    tide_days_deinit(&h.days);
    return err == TIDE_OK && h.entries == view->blocks[0].samples ? TIDE_END : err;
}

enum tide_err tide__logs_compact(const struct tide_compaction *compaction,
                                 const struct tide_block_entry **bad, struct tide_diag *diag)
{
    const struct tide_block_input *input = &compaction->input;
    struct rewrite r = {.options = {.tenant = input->entries[0].tenant,
                                    .shard = input->entries[0].shard,
                                    .memory_bytes_max = (size_t)(compaction->memory_bytes / 2)},
                        .output = &compaction->output,
                        .diag = diag};
    struct tide__time_span span;
    bool cuts;
    enum tide_err err;

    TIDE_ASSERT(compaction->kind != TIDE_COMPACTION_DOWNSAMPLE);
    r.options.level = tide_days_merge_level(input, &cuts);
    err = tide__view_of_input(input, compaction->memory_bytes / 4, compaction->limits, &r.view);
    if (err != TIDE_OK)
        return err;
    span = content_span(r.view);
    if (span.min_ns > span.max_ns)
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the blocks have an invalid time range");
    if (err == TIDE_OK && compaction->kind == TIDE_COMPACTION_ERASE)
        err = deletions_find(r.view, span, diag);
    if (err == TIDE_OK)
        err = blocks_write(&r, span, cuts);
    if (r.view->bad != NULL)
        *bad = r.view->bad;
    tide_logs_view_free(r.view);
    return err;
}
