/* Plans the parts of a scan by a sweep over time. Blocks, their chunks and pushes wait in a heap,
 * and each is opened or loaded when the sweep reaches it. Positions are timestamps, negated in a
 * backward scan, so that they always rise. */
#include "scan_private.h"

#include "tide/base/assert.h"
#include "tide/base/heap.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <stdlib.h>

/* Each part is twice as large as the one before. In a remote store they grow to this size, which is
 * worth a round of requests. */
#define REMOTE_PART_BYTES_MAX ((size_t)32 << 20)
/* Opening a chunk takes about as long as decoding this much. */
#define CHUNK_COST_BYTES 512u

/* A block if it has no index, else one of its selected chunks; or a push; or a loaded chunk. */
struct item {
    int64_t position;
    uint64_t order; /* Among those with the same position. */
    struct tide__read_block *block;
    union {
        size_t index;
        struct tide__chunk *chunk;
    } is;
};
/* A part that is wanted small is still so large a fraction of what the last one was compared with.
 * Otherwise the time would be quadratic in the number of pushes that overlap. */
#define COMPARED_FRACTION 8u
#define NO_INDEX SIZE_MAX

struct heap {
    struct item *items;
    size_t count, capacity;
};

struct tide__scan {
    struct tide__read read;
    bool by_arrival;
    struct heap pending; /* The chunks of a block hold references to it. */
    struct heap ready;   /* Loaded chunks that are in no part yet. */
    /* Holds the references to those chunks, and to earlier ones that the sweep has not left. */
    struct tide__chunk **loaded;
    size_t loaded_count, loaded_capacity;
    size_t part_bytes;
    size_t compared_bytes; /* The chunks of other parts that overlap the last one have this size. */
    struct tide_query_memory memory;
};

/* ---- The heaps ---- */

static bool is_before(const void *context, const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    (void)context;
    return x->position != y->position ? x->position < y->position : x->order < y->order;
}

static enum tide_err heap_push(struct heap *heap, struct item item)
{
    size_t at = heap->count;

    if (at == heap->capacity &&
        tide_mem_grow((void **)&heap->items, &heap->capacity, at + 1, sizeof(item)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    tide_heap_push(heap->items, heap->count++, &item, sizeof(item), is_before, NULL);
    return TIDE_OK;
}

static struct item heap_pop(struct heap *heap)
{
    const struct item top = heap->items[0], last = heap->items[--heap->count];

    tide_heap_replace(heap->items, heap->count, 0, &last, sizeof(last), is_before, NULL);
    return top;
}

/* ---- The sweep ---- */

/* Return where the sweep enters a time range, and where it leaves it. */
static int64_t start_of(const struct tide__scan *scan, struct tide__time_span span)
{
    return scan->by_arrival ? 0 : scan->read.view->select.backward ? -span.max_ns : span.min_ns;
}

static int64_t end_of(const struct tide__scan *scan, struct tide__time_span span)
{
    return scan->by_arrival ? 0 : scan->read.view->select.backward ? -span.min_ns : span.max_ns;
}

static enum tide_err scan_charge(struct tide__scan *scan)
{
    return tide_query_memory_hold(&scan->memory, (scan->pending.capacity + scan->ready.capacity) *
                                                         sizeof(struct item) +
                                                     scan->loaded_capacity * sizeof(void *));
}

static enum tide_err block_expand(struct tide__scan *scan, struct tide__read_block *block,
                                  struct tide_diag *diag)
{
    enum tide_err err = tide__read_open(&scan->read, (size_t)(block - scan->read.blocks), diag);

    for (size_t i = 0; err == TIDE_OK && i < block->selection.chunk_count; i++) {
        const struct tide_logs_chunk_info *chunk = &block->selection.chunks[i];
        const struct tide__time_span span = tide__span_intersect(
            (struct tide__time_span){chunk->min_ns, chunk->max_ns}, block->span);

        atomic_fetch_add_explicit(&block->refs, 1, memory_order_relaxed);
        err = heap_push(&scan->pending, (struct item){start_of(scan, span), 0, block, {i}});
    }
    return err;
}

/* Takes over a chunk, also on failure. */
static enum tide_err chunk_add(struct tide__scan *scan, struct tide__chunk *chunk)
{
    TIDE_ASSERT(chunk->run_count > 0); /* A chunk without selected runs is not loaded. */
    if (tide_mem_grow((void **)&scan->loaded, &scan->loaded_capacity, scan->loaded_count + 1,
                      sizeof(void *)) != TIDE_OK) {
        tide__chunk_unref(chunk);
        return TIDE_ERR_NO_MEMORY;
    }
    scan->loaded[scan->loaded_count++] = chunk;
    return heap_push(&scan->ready, (struct item){.position = start_of(scan, chunk->span),
                                                 .order = chunk->runs[0].sequence,
                                                 .is.chunk = chunk});
}

/* Opens or loads the first pending item. */
static enum tide_err step(struct tide__scan *scan, struct tide_diag *diag)
{
    const struct item item = heap_pop(&scan->pending);
    struct tide__chunk *chunk = NULL;
    enum tide_err err = tide__view_check(scan->read.view);

    if (err != TIDE_OK)
        return err;
    if (item.block == NULL)
        err = tide__chunk_of_push(&scan->read, item.is.index, &chunk, diag);
    else if (item.is.index == NO_INDEX)
        err = block_expand(scan, item.block, diag);
    else
        err = tide__chunk_of_block(&scan->read, item.block, item.is.index, &chunk, diag);
    if (item.block != NULL)
        tide__read_block_unref(item.block);
    if (chunk != NULL)
        err = chunk_add(scan, chunk);
    return err == TIDE_OK ? scan_charge(scan) : err;
}

/* Makes the first ready chunk the first of all that are left. Returns TIDE_END if there is none. */
static enum tide_err ready_fill(struct tide__scan *scan, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && scan->pending.count > 0 &&
           (scan->ready.count == 0 ||
            scan->pending.items[0].position <= scan->ready.items[0].position))
        err = step(scan, diag);
    return err == TIDE_OK && scan->ready.count == 0 ? TIDE_END : err;
}

/* Drops the chunks that end before a position. */
static void loaded_trim(struct tide__scan *scan, int64_t position)
{
    size_t kept = 0;

    for (size_t i = 0; i < scan->loaded_count; i++) {
        if (end_of(scan, scan->loaded[i]->span) >= position)
            scan->loaded[kept++] = scan->loaded[i];
        else
            tide__chunk_unref(scan->loaded[i]);
    }
    scan->loaded_count = kept;
}

/* ---- Parts ---- */

void tide__part_free(struct tide__part *part)
{
    for (size_t i = 0; i < part->chunk_count; i++)
        tide__chunk_unref(part->chunks[i]);
    for (size_t i = 0; i < part->overlap_count; i++)
        tide__chunk_unref(part->overlaps[i].chunk);
    tide_query_memory_deinit(&part->memory);
    tide_mem_free(part->chunks);
    tide_mem_free(part->overlaps);
    tide_mem_free(part);
}

static int by_chunk(const void *a, const void *b)
{
    return tide__chunks_cmp(*(struct tide__chunk *const *)a, *(struct tide__chunk *const *)b);
}

/* Adds an estimate of what a run has in the time range of the read. */
static void part_count(struct tide__part *part, const struct tide__run *run)
{
    const double share = ((double)(run->span.max_ns - run->span.min_ns) + 1) /
                         ((double)(run->whole.max_ns - run->whole.min_ns) + 1);

    part->entries += 1 + (uint64_t)(share * (run->count - 1));
    part->bytes += (uint64_t)(share * (double)run->bytes);
}

/* Moves the next chunks into a part, and gets the position at which they end. */
static enum tide_err part_fill(struct tide__scan *scan, struct tide__part *part, int64_t *end,
                               struct tide_diag *diag)
{
    const uint64_t wanted_bytes = scan->read.view->select.part_bytes;
    size_t bytes = 0, entries = 0;
    size_t bytes_max = scan->compared_bytes > tide_knobs.log_scan_part_bytes_max
                           ? scan->compared_bytes
                           : tide_knobs.log_scan_part_bytes_max;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK) {
        struct tide__chunk *chunk;

        /* ready_fill() has put the first of all remaining chunks on top. */
        TIDE_ASSERT(scan->ready.count > 0);
        TIDE_ASSERT(scan->pending.count == 0 ||
                    scan->ready.items[0].position < scan->pending.items[0].position);
        err = tide_mem_grow((void **)&part->chunks, &part->chunk_capacity, part->chunk_count + 1,
                            sizeof(void *));
        if (err != TIDE_OK)
            break;
        chunk = part->chunks[part->chunk_count++] =
            tide__chunk_ref(heap_pop(&scan->ready).is.chunk);
        *end = end_of(scan, chunk->span) > *end ? end_of(scan, chunk->span) : *end;
        for (size_t i = 0; i < chunk->run_count; i++) {
            part_count(part, &chunk->runs[i]);
            entries += chunk->runs[i].count;
        }
        if (chunk->block != NULL && chunk->block->file->blob.remote &&
            bytes_max < REMOTE_PART_BYTES_MAX)
            bytes_max = REMOTE_PART_BYTES_MAX;
        bytes += chunk->bytes + CHUNK_COST_BYTES;
        err = bytes >= scan->part_bytes || bytes >= bytes_max ||
                      entries >= tide_knobs.log_scan_part_entries_max ||
                      (wanted_bytes > 0 && part->bytes >= wanted_bytes &&
                       bytes >= scan->compared_bytes / COMPARED_FRACTION)
                  ? TIDE_END
                  : ready_fill(scan, diag);
    }
    scan->part_bytes = 2 * (bytes < bytes_max ? bytes : bytes_max);
    return err == TIDE_END ? TIDE_OK : err;
}

static size_t compared_bytes(const struct tide__part *part)
{
    size_t bytes = 0;

    for (size_t i = 0; i < part->overlap_count; i++)
        if (!part->overlaps[i].is_own &&
            (i == 0 || part->overlaps[i].chunk != part->overlaps[i - 1].chunk))
            bytes += part->overlaps[i].chunk->bytes + CHUNK_COST_BYTES;
    return bytes;
}

enum tide_err tide__scan_next(struct tide__scan *scan, struct tide__part **out,
                              struct tide_diag *diag)
{
    struct tide__part *part;
    int64_t start, end;
    enum tide_err err = ready_fill(scan, diag);

    if (err == TIDE_OK) /* The caller may skip many parts whose chunks are already loaded. */
        err = tide__view_check(scan->read.view);
    if (err != TIDE_OK)
        return err;
    part = tide_mem_new(sizeof(*part));
    if (part == NULL)
        return TIDE_ERR_NO_MEMORY;
    start = end = scan->ready.items[0].position;
    part->bound_ns = start < 0 ? -start : start;
    part->memory.limits = scan->memory.limits;
    loaded_trim(scan, start);
    err = part_fill(scan, part, &end, diag);
    part->last_ns = end < 0 ? -end : end;
    while (err == TIDE_OK && scan->pending.count > 0 && scan->pending.items[0].position <= end)
        err = step(scan, diag);
    if (err == TIDE_OK) {
        qsort(part->chunks, part->chunk_count, sizeof(void *), by_chunk);
        err = tide__overlaps_find(part, scan->loaded, scan->loaded_count);
        scan->compared_bytes = compared_bytes(part);
    }
    if (err == TIDE_OK)
        err = tide_query_memory_hold(&part->memory,
                                     part->chunk_capacity * sizeof(void *) +
                                         part->overlap_capacity * sizeof(*part->overlaps));
    if (err == TIDE_OK)
        *out = part;
    else
        tide__part_free(part);
    return err;
}

/* ---- Creating and freeing ---- */

enum tide_err tide__scan_new(struct tide_logs_view *view, struct tide__time_span span,
                             bool by_arrival, struct tide__scan **out)
{
    struct tide__scan *scan = tide_mem_new(sizeof(*scan));
    enum tide_err err;

    if (scan == NULL)
        return TIDE_ERR_NO_MEMORY;
    scan->by_arrival = by_arrival;
    scan->memory.limits = view->select.limits;
    scan->part_bytes = tide_knobs.log_scan_first_part_bytes;
    err = tide__read_init(&scan->read, view, span);
    for (size_t i = 0; err == TIDE_OK && i < scan->read.block_count; i++) {
        struct tide__read_block *block = &scan->read.blocks[i];

        err = heap_push(&scan->pending,
                        (struct item){start_of(scan, block->span), i, block, {NO_INDEX}});
    }
    for (size_t i = 0; err == TIDE_OK && i < view->push_count; i++) {
        const struct tide__time_span read = tide__span_intersect(
            (struct tide__time_span){view->pushes[i].min_ns, view->pushes[i].max_ns}, span);

        if (read.min_ns <= read.max_ns)
            err = heap_push(&scan->pending, (struct item){start_of(scan, read), 0, NULL, {i}});
    }
    if (err == TIDE_OK)
        err = scan_charge(scan);
    if (err == TIDE_OK)
        *out = scan;
    else
        tide__scan_free(scan);
    return err;
}

void tide__scan_free(struct tide__scan *scan)
{
    if (scan == NULL)
        return;
    for (size_t i = 0; i < scan->loaded_count; i++)
        tide__chunk_unref(scan->loaded[i]);
    tide_query_memory_deinit(&scan->memory);
    tide__read_deinit(&scan->read);
    tide_mem_free(scan->loaded);
    tide_mem_free(scan->pending.items);
    tide_mem_free(scan->ready.items);
    tide_mem_free(scan);
}

const struct tide__read *tide__scan_read(const struct tide__scan *scan)
{
    return &scan->read;
}

/* ---- The scan of a query ---- */

struct query_sink {
    tide_logs_batch_sink sink;
    void *context;
    const struct tide_logs_hints *hints;
};

static enum tide_err batch_pass(void *context, uint32_t key, const struct tide_logs_batch *batch)
{
    const struct query_sink *to = context;

    (void)key;
    return to->sink(to->context, batch);
}

/* Passes the count of a run without opening its chunk, if the query only counts, the run lies in
 * one step, and its stream has each label that is needed. */
static enum tide_err count_pass(void *context, const struct tide__chunk *,
                                const struct tide__run *run, struct tide_labels stream)
{
    static const int64_t no_time = 0;
    static const uint32_t empty_line[] = {0, 1};
    static const struct tide_logs_batch any_entry = {
        .sequence = UINT64_MAX, .count = 1, .times_ns = &no_time, .line_offsets = empty_line};
    static const uint16_t group = 0;
    const struct query_sink *to = context;
    const struct tide_logs_hints *hints = to->hints;

    if (run->span.min_ns != run->whole.min_ns || run->span.max_ns != run->whole.max_ns ||
        run->span.max_ns >= hints->step_end_ns(hints->steps, run->span.min_ns) ||
        tide_logs_hints_need_metadata(hints, stream))
        return TIDE_END;
    return to->sink(to->context, &(struct tide_logs_batch){.stream = stream,
                                                           .sequence = run->sequence,
                                                           .key = run->key,
                                                           .count = 1,
                                                           .times_ns = &run->span.min_ns,
                                                           .groups = &group,
                                                           .representatives = &any_entry,
                                                           .counts = &run->count});
}

static enum tide_err query_next(void *state, struct tide_logs_part *out, struct tide_diag *diag)
{
    struct tide__scan *scan = state;
    const struct tide_waiter before =
        tide_waiter_set(tide_query_waiter(scan->read.view->select.limits));
    struct tide__part *part = NULL;
    const enum tide_err err = tide__scan_next(scan, &part, diag);

    tide_waiter_set(before);
    if (err == TIDE_OK)
        *out = (struct tide_logs_part){part->bound_ns, part->last_ns, part->entries, part->bytes,
                                       part};
    return err;
}

static enum tide_err query_read(void *state, struct tide_logs_part *part, void **scratch,
                                tide_logs_batch_sink sink, void *context, struct tide_diag *diag)
{
    const struct tide__read *read = tide__scan_read(state);
    const struct tide_waiter before = tide_waiter_set(tide_query_waiter(read->view->select.limits));
    const struct tide__part *planned = part->state;
    const struct tide_logs_hints *hints = &read->view->select.hints;
    const bool only_counts =
        hints->step_end_ns != NULL && hints->allows_groups && hints->parsers == 0;
    struct query_sink to = {sink, context, hints};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(part->state != NULL); /* A part is read or skipped once. */
    if (sink != NULL &&
        tide__pushes_index_text(read->view, planned->chunks, planned->chunk_count)) {
        struct tide__part_reader *reader = *scratch;

        err = tide__part_read(read, part->state, hints, &reader,
                              &(struct tide__part_sink){.context = &to,
                                                        .batch = batch_pass,
                                                        .run = only_counts ? count_pass : NULL},
                              diag);
        *scratch = reader;
    }
    tide_waiter_set(before);
    tide__part_free(part->state);
    part->state = NULL;
    return err;
}

static void query_scratch_free(void *scratch)
{
    tide__part_reader_free(scratch);
}

static void query_close(void *state)
{
    struct tide_logs_view *view = tide__scan_read(state)->view;

    tide__scan_free(state);
    tide_logs_view_free(view);
}

enum tide_err tide_logs_view_scan(struct tide_logs_view *view, struct tide_logs_scan *out,
                                  struct tide_diag *diag)
{
    struct tide__scan *scan = NULL;
    enum tide_err err;

    (void)diag;
    tide__pushes_prune_by_streams(view, false);
    tide__pushes_prune_by_text(view);
    err = tide__scan_new(view, tide__view_span(view), false, &scan);
    if (err == TIDE_OK)
        *out =
            (struct tide_logs_scan){scan, query_next, query_read, query_scratch_free, query_close};
    else
        tide_logs_view_free(view);
    return err;
}
