/* Divides a view into parts, the newest first: runs of pushes, and chunks of blocks. A block is
 * opened when no known part is newer than it. */
#include "reader_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

/* The newest part of a head is small, for searches that end early. Later ones grow, because a push
 * is decoded for each part that owns one of its traces. */
#define FIRST_PART_SPANS 2048u
#define PART_SPANS_MAX 32768u

struct part {
    int64_t bound_ns;
    const struct shard_view *shard;
    struct place place; /* The first. */
    uint32_t count;     /* Of records in the head; else 1. */
};

/* By rising bound, once they are sorted. */
struct parts {
    struct part *list;
    size_t count, capacity;
};

struct scan {
    struct view view;
    struct parts ready;
    struct parts blocks; /* Not opened yet. */
};

static enum tide_err parts_add(struct parts *parts, struct part part)
{
    const enum tide_err err =
        tide_mem_grow((void **)&parts->list, &parts->capacity, parts->count + 1, sizeof(part));

    if (err == TIDE_OK)
        parts->list[parts->count++] = part;
    return err;
}

static int by_bound(const void *a, const void *b)
{
    const int64_t x = ((const struct part *)a)->bound_ns, y = ((const struct part *)b)->bound_ns;

    return (x > y) - (x < y);
}

static void parts_sort(struct parts *parts)
{
    tide_sort(parts->list, parts->count, sizeof(*parts->list), by_bound);
}

/* A trace begins no later than its fragment in the part that owns it, unless spans are hidden. */
static int64_t bound_of(const struct shard_view *shard, struct place place, int64_t min_ns,
                        int64_t max_ns, int64_t last_first_ns)
{
    return tide__view_hides(shard, place, min_ns, max_ns) == HIDDEN_NONE ? last_first_ns
                                                                         : INT64_MAX;
}

/* ---- Finding parts ---- */

static enum tide_err add_head(struct scan *scan, const struct shard_view *shard)
{
    struct part part = {.bound_ns = INT64_MIN, .shard = shard};
    uint64_t spans = 0, spans_max = FIRST_PART_SPANS;
    uint32_t end = (uint32_t)shard->head.count;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = end; err == TIDE_OK && i-- > 0;) {
        const struct tide_push_record *record = shard->head.records[i];

        part.place = (struct place){IN_HEAD, i};
        part.count = end - i;
        if (tide__view_scans_record(shard, i)) {
            const int64_t bound_ns =
                bound_of(shard, part.place, record->min_ns, record->max_ns, record->max_ns);

            part.bound_ns = bound_ns > part.bound_ns ? bound_ns : part.bound_ns;
            spans += record->items;
        }
        if (spans < spans_max && (i > 0 || spans == 0))
            continue;
        err = parts_add(&scan->ready, part);
        part.bound_ns = INT64_MIN;
        spans = 0;
        spans_max = spans_max < PART_SPANS_MAX ? 2 * spans_max : spans_max;
        end = i;
    }
    return err;
}

static enum tide_err add_block(struct scan *scan, const struct shard_view *shard, uint32_t position,
                               struct tide_diag *diag)
{
    const struct tide_indexed_block *block = &shard->catalog.blocks[position];
    const struct place place = {position, 0};
    const int64_t min_ns = tide_ms_first_ns(block->entry.min_ms),
                  max_ns = tide_ms_last_ns(block->entry.max_ms);

    if (block->number != 0)
        return !tide__view_scans_block(shard, position)
                   ? TIDE_OK
                   : parts_add(&scan->blocks,
                               (struct part){bound_of(shard, place, min_ns, max_ns, max_ns), shard,
                                             place, 1});
    if (tide__view_hides(shard, place, min_ns, max_ns) == HIDDEN_ALL ||
        !tide_traces_block_is_near(&block->entry, scan->view.select.start_ns,
                                   scan->view.select.end_ns))
        return TIDE_OK;
    return tide_block_failure(&block->entry, block->failure, "", scan->view.select.limits, diag);
}

struct opening {
    struct scan *scan;
    const struct part *block;
};

static enum tide_err add_chunk(void *context, const struct tide_traces_chunk_info *chunk)
{
    const struct opening *opening = context;
    struct part part = *opening->block;

    part.place.number = chunk->number;
    if (!tide__view_scans(part.shard, part.place, chunk->min_ns, chunk->max_ns))
        return TIDE_OK;
    part.bound_ns =
        bound_of(part.shard, part.place, chunk->min_ns, chunk->max_ns, chunk->last_first_ns);
    return parts_add(&opening->scan->ready, part);
}

static enum tide_err open_block(struct scan *scan, const struct part *block, struct tide_diag *diag)
{
    struct tide_block_index_reader reader;
    struct tide_diag cause = {{0}};
    enum tide_err err = tide__view_open_block(block->shard, block->place.block, &reader, &cause);

    if (err == TIDE_OK)
        err = tide_traces_block_chunks(&reader, add_chunk, &(struct opening){scan, block});
    tide_blockfile_unref(reader.block);
    return tide__view_failure(block->shard, block->place.block, err, &cause, diag);
}

/* Opens the blocks that may have a newer part than all that are ready. */
static enum tide_err open_newest(struct scan *scan, struct tide_diag *diag)
{
    struct parts *ready = &scan->ready, *blocks = &scan->blocks;
    const size_t sorted = ready->count;
    int64_t newest_ns = sorted == 0 ? INT64_MIN : ready->list[sorted - 1].bound_ns;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && blocks->count > 0 &&
           blocks->list[blocks->count - 1].bound_ns > newest_ns) {
        size_t i = ready->count;

        err = open_block(scan, &blocks->list[--blocks->count], diag);
        for (; i < ready->count; i++)
            newest_ns = ready->list[i].bound_ns > newest_ns ? ready->list[i].bound_ns : newest_ns;
    }
    if (ready->count > sorted)
        parts_sort(ready);
    return err;
}

/* ---- The interface ---- */

static enum tide_err next(void *state, struct tide_traces_part *out, struct tide_diag *diag)
{
    struct scan *scan = state;
    const struct tide_waiter outer = tide_waiter_set(tide_query_waiter(scan->view.select.limits));
    const enum tide_err err = open_newest(scan, diag);
    struct part *part;

    (void)tide_waiter_set(outer);
    if (err != TIDE_OK || scan->ready.count == 0)
        return err != TIDE_OK ? err : TIDE_END;
    part = tide_mem_alloc(sizeof(*part));
    if (part == NULL)
        return TIDE_ERR_NO_MEMORY;
    *part = scan->ready.list[--scan->ready.count];
    /* A search stops at this bound, so nothing that is left may have a later one. */
    TIDE_ASSERT(scan->ready.count == 0 ||
                scan->ready.list[scan->ready.count - 1].bound_ns <= part->bound_ns);
    TIDE_ASSERT(scan->blocks.count == 0 ||
                scan->blocks.list[scan->blocks.count - 1].bound_ns <= part->bound_ns);
    *out = (struct tide_traces_part){part->bound_ns, part};
    return TIDE_OK;
}

static enum tide_err plan(struct reader *reader, const struct part *part)
{
    enum tide_err err = TIDE_OK;

    if (part->place.block != IN_HEAD)
        return tide__plan_chunk(reader, part->place);
    /* The snapshot is the one that was divided into parts. */
    TIDE_ASSERT(part->place.number + part->count <= part->shard->head.count);
    for (uint32_t i = 0; err == TIDE_OK && i < part->count; i++)
        if (tide__view_scans_record(part->shard, part->place.number + i))
            err = tide__plan_push(reader, part->place.number + i);
    return err;
}

static enum tide_err read_part(void *state, struct tide_traces_part *given, void **scratch,
                               tide_trace_sink sink, void *context, struct tide_diag *diag)
{
    const struct part part = *(const struct part *)given->state;
    enum tide_err err;

    (void)state;
    tide_mem_free(given->state);
    given->state = NULL;
    if (sink == NULL)
        return TIDE_OK;
    err = tide__reader_begin(scratch, part.shard, sink, context, diag);
    return err == TIDE_OK ? tide__reader_finish(*scratch, plan(*scratch, &part)) : err;
}

static void scan_close(void *state)
{
    struct scan *scan = state;

    tide__view_close(&scan->view);
    tide_mem_free(scan->ready.list);
    tide_mem_free(scan->blocks.list);
    tide_mem_free(scan);
}

enum tide_err tide__scan_open(struct tide_ingester *ingester,
                              const struct tide_traces_select *select, struct tide_traces_scan *out,
                              struct tide_diag *diag)
{
    struct scan *scan = tide_mem_new(sizeof(*scan));
    enum tide_err err;

    if (scan == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__view_open(ingester, select, TIDE_TRACES_INDEX_COMPLETE, &scan->view, diag);
    for (size_t i = 0; err == TIDE_OK && i < scan->view.pinned.count; i++) {
        const struct shard_view *shard = &scan->view.shards[i];

        err = add_head(scan, shard);
        for (uint32_t k = 0; err == TIDE_OK && k < shard->catalog.block_count; k++)
            err = add_block(scan, shard, k, diag);
    }
    if (err != TIDE_OK) {
        scan_close(scan);
        return err;
    }
    parts_sort(&scan->ready);
    parts_sort(&scan->blocks);
    *out = (struct tide_traces_scan){scan, next, read_part, tide__reader_free, scan_close};
    return TIDE_OK;
}
