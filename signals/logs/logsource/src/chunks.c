/* Opens the blocks of a read, and loads the selected runs of their chunks and of pushes. */
#include "view_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"
#include "tide/logchunk/push.h"

#include <stdlib.h>

/* The most blocks of a remote store that are opened at once. A read begins with one, and doubles
 * the number, so that it opens at most twice as many as it needs. */
#define OPEN_AHEAD_MAX 32u
/* Lists of runs that are prefetched when a remote block is opened. */
#define PREFETCH_RUNS_MAX 512u

/* ---- The read ---- */

static int by_start(const void *a, const void *b)
{
    const struct tide__read_block *x = a, *y = b;

    return (x->span.min_ns > y->span.min_ns) - (x->span.min_ns < y->span.min_ns);
}

static int by_end_descending(const void *a, const void *b)
{
    const struct tide__read_block *x = a, *y = b;

    return (x->span.max_ns < y->span.max_ns) - (x->span.max_ns > y->span.max_ns);
}

enum tide_err tide__read_init(struct tide__read *read, struct tide_logs_view *view,
                              struct tide__time_span span)
{
    const struct tide__time_span of_blocks =
        tide__span_intersect(span, tide__span_of_ms(view->select.received_from_ms, INT64_MAX));
    enum tide_err err = view->err;

    *read = (struct tide__read){.view = view,
                                .span = span,
                                .memory.limits = view->select.limits,
                                .open_ahead = 1,
                                .arena = tide_arena_new(0)};
    read->blocks =
        tide_query_memory_calloc(&read->memory, view->block_count, sizeof(*read->blocks), &err);
    if (read->blocks == NULL)
        return err;
    if (read->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < view->block_count; i++) {
        const struct tide_block_entry *entry = &view->blocks[i];
        const struct tide__time_span all = tide__span_of_ms(entry->min_ms, entry->max_ms);

        if (tide__spans_overlap(all, of_blocks))
            read->blocks[read->block_count++] = (struct tide__read_block){
                .entry = entry, .span = tide__span_intersect(all, of_blocks), .refs = 1};
    }
    qsort(read->blocks, read->block_count, sizeof(*read->blocks),
          view->select.backward ? by_end_descending : by_start);
    return tide_query_memory_charge(&read->memory, view->block_count * sizeof(*view->blocks) +
                                                       view->push_capacity * sizeof(*view->pushes));
}

static void block_close(struct tide__read_block *block)
{
    tide_logs_selection_deinit(&block->selection);
    tide_blockfile_unref(block->file);
    block->file = NULL;
}

void tide__read_block_unref(struct tide__read_block *block)
{
    /* acq_rel: the thread that drops the last reference sees what all others wrote. */
    const uint_fast32_t before = atomic_fetch_sub_explicit(&block->refs, 1, memory_order_acq_rel);

    TIDE_ASSERT(before > 0); /* Else a reference was dropped twice. */
    if (before == 1)
        block_close(block);
}

void tide__read_deinit(struct tide__read *read)
{
    for (size_t i = 0; i < read->block_count; i++)
        block_close(&read->blocks[i]);
    tide_query_memory_deinit(&read->memory);
    tide_mem_free(read->runs);
    tide_arena_free(read->arena);
}

enum tide_err tide__read_failed(const struct tide__read *read, const struct tide__read_block *block,
                                enum tide_err err, const struct tide_diag *why,
                                struct tide_diag *diag)
{
    struct tide_logs_view *view = read->view;
    const char *text = why->text[0] != '\0' ? why->text : tide_err_text(err);

    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_LIMIT)
        return err;
    if (block == NULL)
        return tide_diag_err(diag, err, "a push of tenant %.*s: %s",
                             TIDE_SLICE_ARGS(view->select.tenant), text);
    if (view->input == NULL)
        return tide_block_failure(block->entry, err, text, view->select.limits, diag);
    if (err == TIDE_ERR_CORRUPT || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NEWER ||
        err == TIDE_ERR_NOT_FOUND)
        view->bad = &view->input->entries[block->entry - view->blocks];
    return tide_diag_err(diag, err, "%.*s: %s", TIDE_SLICE_ARGS(block->entry->name), text);
}

/* ---- Opening blocks ---- */

struct opening {
    const struct tide__read *read;
    struct tide__read_block *blocks;
    enum tide_err errs[OPEN_AHEAD_MAX];
    struct tide_diag whys[OPEN_AHEAD_MAX];
};

static enum tide_err file_open(const struct tide_logs_view *view, struct tide__read_block *block,
                               struct tide_diag *why)
{
    const struct tide_block_input *input = view->input;
    struct tide_blob blob;
    enum tide_err err;

    if (input == NULL)
        return tide_open_blocks_get(view->options.blocks, block->entry, &block->file, why);
    err = input->open(input->context, &input->entries[block->entry - view->blocks], &blob, why);
    return err == TIDE_OK ? tide_blockfile_open(&tide_logs_block_format, &blob, block->entry,
                                                view->cache, &block->file, why)
                          : err;
}

/* Prefetches the lists of runs that a read needs first. */
static enum tide_err runs_prefetch(const struct tide__read_block *block, bool backward,
                                   struct tide_diag *why)
{
    const struct tide_logs_selection *selection = &block->selection;
    const uint64_t bytes_max = tide_page_prefetch_bytes(block->file, 1);
    struct tide_extent pages[PREFETCH_RUNS_MAX];
    uint64_t bytes = 0;
    size_t n = 0;

    for (; n < selection->chunk_count && n < PREFETCH_RUNS_MAX && bytes < bytes_max; n++) {
        pages[n] = selection->chunks[backward ? selection->chunk_count - 1 - n : n].runs;
        bytes += pages[n].bytes;
    }
    return tide_page_prefetch(block->file, &tide_logs_runs_page_type, pages, n, why);
}

static enum tide_err block_open(const struct tide__read *read, struct tide__read_block *block,
                                struct tide_diag *why)
{
    const struct tide_logs_select *select = &read->view->select;
    const struct tide_logs_block_query query = {.matchers = select->matchers,
                                                .matcher_count = select->matcher_count,
                                                .min_ns = block->span.min_ns,
                                                .max_ns = block->span.max_ns,
                                                .predicate = select->hints.predicate,
                                                .keys = tide_block_select_keys(block->entry)};
    struct tide_block_index_reader reader = {.limits = select->limits, .diag = why};
    enum tide_err err = file_open(read->view, block, why);

    reader.block = block->file;
    if (err == TIDE_OK)
        err = tide_logs_select_streams(&reader, &query, &block->selection);
    if (err != TIDE_OK || (read->needs_chunks != NULL && !read->needs_chunks(read, block)))
        return err;
    err = tide_logs_select_chunks(&reader, &query, &block->selection);
    return err == TIDE_OK && block->file->blob.remote ? runs_prefetch(block, select->backward, why)
                                                      : err;
}

static bool opening_run(void *context, size_t i)
{
    struct opening *o = context;

    o->whys[i].text[0] = '\0';
    o->errs[i] = block_open(o->read, &o->blocks[i], &o->whys[i]);
    return true;
}

enum tide_err tide__read_open(struct tide__read *read, size_t i, struct tide_diag *diag)
{
    struct opening o;
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    o.read = read;
    o.blocks = &read->blocks[i];
    for (; count < read->open_ahead && i + count < read->block_count && !o.blocks[count].is_tried;
         count++)
        o.blocks[count].is_tried = true;
    if (count > 1)
        tide_thread_parallel_for(&tide_thread_pool_io, count, opening_run, &o);
    else if (count == 1)
        opening_run(&o, 0);
    if (count > 0 && o.blocks[0].file != NULL && o.blocks[0].file->blob.remote &&
        read->view->input == NULL && read->open_ahead < OPEN_AHEAD_MAX)
        read->open_ahead *= 2;
    for (size_t k = 0; err == TIDE_OK && k < count; k++) {
        if (o.errs[k] != TIDE_OK)
            block_close(&o.blocks[k]);
        err = tide__read_failed(read, &o.blocks[k], o.errs[k], &o.whys[k], diag);
    }
    return err;
}

/* ---- Labels ---- */

void tide__stream_reader_init(struct tide__stream_reader *reader, const struct tide__read *read,
                              const struct tide__read_block *block, struct tide_arena *arena,
                              struct tide_diag *why)
{
    reader->block = block;
    reader->arena = arena;
    reader->pairs = (struct tide_ranges){.memory.limits = NULL};
    if (block == NULL)
        return;
    tide_block_labels_init(&reader->labels, (struct tide_block_index_reader){
                                                block->file, read->view->select.limits, why});
    if (!block->file->blob.remote)
        return;
    /* A request takes longer than reading pages that are not needed. */
    reader->labels.series.wanted = &block->selection.streams;
    if (tide_ranges_add(&reader->pairs, 0, block->file->index.pair_count) == TIDE_OK)
        for (size_t i = 0; i < TIDE_BLOCK_LABEL_CURSORS; i++)
            reader->labels.pairs[i].wanted = &reader->pairs;
}

void tide__stream_reader_deinit(struct tide__stream_reader *reader)
{
    if (reader->block != NULL)
        tide_block_labels_deinit(&reader->labels);
    tide_ranges_deinit(&reader->pairs);
}

static enum tide_err labels_unpack(struct tide_slice packed, struct tide_arena *arena,
                                   struct tide_labels *out)
{
    struct tide_reader r = tide_reader(packed);

    tide_arena_reuse(arena);
    return tide_labels_unpack(&r, arena, out);
}

enum tide_err tide__stream_reader_get(struct tide__stream_reader *reader,
                                      const struct tide__run *run, struct tide_labels *out)
{
    return reader->block != NULL ? tide_logs_stream_read(&reader->labels, run->stream, out, NULL)
                                 : labels_unpack(run->labels, reader->arena, out);
}

/* ---- Chunks ---- */

void tide__chunk_unref(struct tide__chunk *chunk)
{
    uint_fast32_t before;

    if (chunk == NULL)
        return;
    before = atomic_fetch_sub_explicit(&chunk->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0); /* Else a reference was dropped twice. */
    if (before != 1)
        return;
    if (chunk->block != NULL)
        tide__read_block_unref(chunk->block);
    tide_query_memory_deinit(&chunk->memory);
}

static enum tide_err runs_reserve(struct tide__read *read, size_t count)
{
    return tide_query_memory_grow(&read->memory, (void **)&read->runs, &read->run_capacity, count,
                                  sizeof(*read->runs));
}

/* Creates a chunk with the first `count` of read->runs, out of `all`, and cuts them to a span. */
static enum tide_err chunk_new(const struct tide__read *read, size_t count, size_t all,
                               struct tide__time_span span, struct tide__chunk **out)
{
    struct tide_query_memory memory = {.limits = read->memory.limits};
    enum tide_err err = TIDE_OK;
    struct tide__chunk *chunk =
        tide_query_memory_alloc(&memory, 1, sizeof(*chunk) + count * sizeof(*chunk->runs), &err);

    if (chunk == NULL)
        return err;
    *chunk = (struct tide__chunk){
        .refs = 1, .span = TIDE__SPAN_EMPTY, .memory = memory, .run_count = count};
    for (size_t i = 0; i < count; i++) {
        chunk->runs[i] = read->runs[i];
        chunk->runs[i].whole = read->runs[i].span;
        chunk->runs[i].span = tide__span_intersect(read->runs[i].span, span);
        chunk->span = tide__span_join(chunk->span, read->runs[i].span);
    }
    chunk->is_whole =
        count == all && chunk->span.min_ns >= span.min_ns && chunk->span.max_ns <= span.max_ns;
    chunk->span = tide__span_intersect(chunk->span, span);
    *out = chunk;
    return TIDE_OK;
}

/* Removes the runs that are deleted entirely, so that no estimate counts them. Frees the chunk if
 * none is left, and on failure. */
static enum tide_err deleted_runs_drop(const struct tide_logs_view *view,
                                       struct tide__stream_reader *streams,
                                       struct tide__chunk **inout)
{
    struct tide__chunk *chunk = *inout;
    enum tide_err err = TIDE_OK;
    size_t kept = 0;

    if (!tide__tombstones_apply(view, chunk->block, chunk->push, chunk->span))
        return TIDE_OK;
    chunk->span = TIDE__SPAN_EMPTY;
    for (size_t i = 0; err == TIDE_OK && i < chunk->run_count; i++) {
        const struct tide__run run = chunk->runs[i];
        struct tide_labels labels;

        err = tide__stream_reader_get(streams, &run, &labels);
        if (err != TIDE_OK ||
            tide__run_deletion(view, chunk, &run, labels, NULL) == TIDE__DELETES_ALL)
            continue;
        chunk->runs[kept++] = run;
        chunk->span = tide__span_join(chunk->span, run.span);
    }
    chunk->is_whole = chunk->is_whole && kept == chunk->run_count;
    chunk->run_count = kept;
    if (err != TIDE_OK || kept == 0) {
        tide__chunk_unref(chunk);
        *inout = NULL;
    }
    return err;
}

/* Puts the selected runs of a list into read->runs. */
static enum tide_err block_runs_select(struct tide__read *read, struct tide__stream_reader *streams,
                                       const struct tide_logs_runs_page *page, size_t *count)
{
    const struct tide__read_block *block = streams->block;
    enum tide_err err = runs_reserve(read, page->count);

    for (size_t i = 0; err == TIDE_OK && i < page->count; i++) {
        const struct tide_logs_run_stats *stats = &page->runs[i].stats;
        struct tide__run run = {.span = {stats->min_ns, stats->max_ns},
                                .sequence = page->runs[i].sequence,
                                .index = (uint32_t)i,
                                .stream = stats->stream,
                                .count = stats->count,
                                .bytes = stats->bytes};

        if (!tide__spans_overlap(run.span, block->span) ||
            !tide_ranges_contain(&block->selection.streams, run.stream))
            continue;
        err = tide_logs_stream_read(&streams->labels, run.stream, NULL, &run.key);
        read->runs[(*count)++] = run;
    }
    return err;
}

enum tide_err tide__chunk_of_block(struct tide__read *read, struct tide__read_block *block,
                                   size_t i, struct tide__chunk **out, struct tide_diag *diag)
{
    const struct tide_logs_chunk_info *info = &block->selection.chunks[i];
    struct tide_logs_runs_page *page = NULL;
    struct tide__stream_reader streams;
    struct tide_diag why;
    size_t count = 0;
    enum tide_err err;

    TIDE_ASSERT(block->file != NULL); /* A pending chunk has a reference that keeps it open. */
    TIDE_ASSERT(i < block->selection.chunk_count);
    *out = NULL;
    why.text[0] = '\0';
    tide__stream_reader_init(&streams, read, block, NULL, &why);
    err = tide_logs_runs_load(&streams.labels.reader, info, &page);
    if (err == TIDE_OK)
        err = block_runs_select(read, &streams, page, &count);
    if (err == TIDE_OK && count > 0)
        err = chunk_new(read, count, page->count, block->span, out);
    tide_page_unref((struct tide_cached_page *)page);
    if (*out != NULL) {
        atomic_fetch_add_explicit(&block->refs, 1, memory_order_relaxed);
        (*out)->origin = (size_t)(block->entry - read->view->blocks);
        (*out)->shard = block->entry->shard;
        (*out)->block = block;
        (*out)->info = info;
        (*out)->bytes = info->bytes;
        err = deleted_runs_drop(read->view, &streams, out);
    }
    tide__stream_reader_deinit(&streams);
    return tide__read_failed(read, block, err, &why, diag);
}

/* Puts the selected runs of a push into read->runs. */
static enum tide_err push_runs_select(struct tide__read *read, const struct tide_logs_push *push,
                                      uint64_t sequence, size_t *count)
{
    const struct tide_logs_select *select = &read->view->select;
    struct tide_reader r = tide_reader(push->streams);
    struct tide_logs_push_stream stream;
    enum tide_err err = runs_reserve(read, push->stream_count);

    for (uint32_t i = 0;
         err == TIDE_OK && i < push->stream_count && tide_logs_push_next_stream(&r, &stream); i++) {
        const struct tide__time_span span = {stream.min_ns, stream.max_ns};
        struct tide_labels labels = {NULL, 0};

        if (!tide__spans_overlap(span, read->span))
            continue;
        if (select->matcher_count > 0)
            err = labels_unpack(stream.labels, read->arena, &labels);
        if (err == TIDE_OK && tide_matchers_match(select->matchers, select->matcher_count, labels))
            read->runs[(*count)++] = (struct tide__run){.span = span,
                                                        .sequence = sequence,
                                                        .index = i,
                                                        .key = stream.key,
                                                        .count = stream.count,
                                                        .bytes = stream.bytes,
                                                        .labels = stream.labels};
    }
    return err;
}

enum tide_err tide__chunk_of_push(struct tide__read *read, size_t i, struct tide__chunk **out,
                                  struct tide_diag *diag)
{
    const struct tide_logs_head_push *given = &read->view->pushes[i];
    struct tide__stream_reader streams;
    struct tide_logs_push push;
    struct tide_diag why;
    size_t count = 0;
    enum tide_err err;

    *out = NULL;
    why.text[0] = '\0';
    err = tide_logs_push_reread(given->bytes, &push, &why);
    if (err == TIDE_OK)
        err = push_runs_select(read, &push, given->sequence, &count);
    if (err == TIDE_OK && count > 0)
        err = chunk_new(read, count, push.stream_count, read->span, out);
    if (*out != NULL) {
        (*out)->origin = read->view->block_count + i;
        (*out)->shard = given->shard;
        (*out)->push = given;
        (*out)->encoded = push.chunk;
        (*out)->bytes = (size_t)(push.bytes + push.count * TIDE_LOGS_ENTRY_OVERHEAD_BYTES);
        tide__stream_reader_init(&streams, read, NULL, read->arena, &why);
        err = deleted_runs_drop(read->view, &streams, out);
        tide__stream_reader_deinit(&streams);
    }
    return tide__read_failed(read, NULL, err, &why, diag);
}
