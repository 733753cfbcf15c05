/* Divides a view into parts, the newest first: runs of pushes, and chunks of blocks. A block is
 * opened when no known part is newer than it. */
#include "reader_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/worker.h"

/* For the same searches, the first table of ids serves this share of the parts that later ones do.
 */
#define FIRST_TABLE_DIVISOR 16u
/* The tables of ids take about this part of the query's memory at most. */
#define TABLES_MEMORY_DIVISOR 4u

/* By rising bound, once they are sorted. */
struct parts {
    struct part *list;
    size_t count, capacity;
};

/* The blocks of a shard that are probed. */
struct probed {
    uint64_t fragments;
    struct id_table *all_ids; /* Once it is needed, if they fit into one table. */
    bool has_blocks, has_begun;
};

struct scan {
    struct view view;
    struct parts ready;
    struct parts blocks;   /* Not opened yet. */
    struct probed *probed; /* For each shard of the view. */

    bool has_remote_block;
    size_t prefetch_count;  /* How many parts were prefetched last, */
    size_t prefetched_left; /* and how many of them have not been taken. */
    /* They take turns, because threads may still be reading the parts before. */
    struct tide_prefetch_buffer buffers[2];
    size_t buffer_number;
};

/* Returns whether the fragments of traces have to be found and joined. */
static bool joins_traces(const struct tide_traces_select *select)
{
    return select->hints.attribute_sink == NULL;
}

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

static enum tide_err add_head(struct scan *scan, struct shard_view *shard)
{
    struct part part = {.bound_ns = INT64_MIN, .shard = shard};
    uint64_t spans = 0, spans_max = tide_knobs.trace_scan_first_part_spans;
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
        } else if (record->kind == TIDE_RECORD_PUSH) {
            shard->skips_unindexed = true;
        }
        if (spans < spans_max && (i > 0 || spans == 0))
            continue;
        part.fragments = spans;
        err = parts_add(&scan->ready, part);
        part.bound_ns = INT64_MIN;
        spans = 0;
        spans_max = spans_max < tide_knobs.trace_scan_part_spans_max ? 2 * spans_max : spans_max;
        end = i;
    }
    return err;
}

static enum tide_err add_block(struct scan *scan, struct shard_view *shard, uint32_t position)
{
    const struct tide_block_entry *entry = &shard->catalog.blocks[position].entry;
    const struct place place = {position, 0};
    const int64_t min_ns = tide_ms_first_ns(entry->min_ms), max_ns = tide_ms_last_ns(entry->max_ms);

    if (joins_traces(&scan->view.select) && tide__view_probes_block(shard, position)) {
        scan->probed[shard->pin].has_blocks = true;
        scan->probed[shard->pin].fragments += entry->series;
        shard->skips_unindexed |=
            min_ns < scan->view.select.start_ns || max_ns >= scan->view.select.end_ns;
    }
    if (!tide__view_scans_block(shard, position))
        return TIDE_OK;
    return parts_add(&scan->blocks, (struct part){bound_of(shard, place, min_ns, max_ns, max_ns),
                                                  shard, place, 1, entry->series, NULL});
}

static enum tide_err add_shard(struct scan *scan, struct shard_view *shard)
{
    const struct tide_traces_index_view *catalog = &shard->catalog;
    enum tide_err err = add_head(scan, shard);

    for (uint32_t i = 0; err == TIDE_OK && i < catalog->block_count; i++)
        err = add_block(scan, shard, i);
    if (shard->head_index != NULL && catalog->indexed_count > 0) {
        uint64_t digest = 0;

        for (size_t i = 0; i < catalog->indexed_count; i++)
            digest += tide_hash_keyed(catalog->blocks[i].entry.name);
        shard->blocks_tag = tide__head_index_tag(shard->head_index, digest);
    }
    if (scan->probed[shard->pin].has_blocks)
        tide_worker_wake(scan->view.traces->indexer);
    return err;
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
    part.fragments = chunk->fragment_count;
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
    scan->has_remote_block |= err == TIDE_OK && reader.block->blob.remote;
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

/* Opens further blocks, and fetches the next parts, if those of the last time have been taken. */
static enum tide_err prefetch(struct scan *scan, struct tide_diag *diag)
{
    struct parts *ready = &scan->ready, *blocks = &scan->blocks;
    struct tide_prefetch_buffer *buffer;
    size_t count;
    enum tide_err err = TIDE_OK;

    if (!scan->has_remote_block || scan->prefetched_left > 0)
        return TIDE_OK;
    scan->prefetch_count = tide_min_u64(2 * scan->prefetch_count + 1, PREFETCH_PARTS_MAX);
    if (ready->count < scan->prefetch_count && blocks->count > 0) {
        count = tide_min_u64(scan->prefetch_count - ready->count, blocks->count);
        /* A block that cannot be read must fail only a scan that gets as far as that. */
        count = tide__blocks_prefetch(blocks->list + blocks->count - count, count);
        while (err == TIDE_OK && count-- > 0)
            err = open_block(scan, &blocks->list[--blocks->count], diag);
        parts_sort(ready);
    }
    count = tide_min_u64(scan->prefetch_count, ready->count);
    if (err != TIDE_OK || count == 0)
        return err;
    buffer = &scan->buffers[scan->buffer_number++ % 2];
    tide_prefetch_buffer_deinit(buffer);
    tide_prefetch_buffer_init(buffer, scan->view.select.limits);
    tide__chunks_prefetch(ready->list + ready->count - count, count, buffer);
    scan->prefetched_left = count;
    return TIDE_OK;
}

/* ---- Tables of ids ---- */

/* Returns how many ids the table of one shard should have at most. That is at least 1. */
static uint64_t table_ids_max(const struct view *view)
{
    const uint64_t bytes = view->select.limits == NULL ? 0 : view->select.limits->memory_bytes_max;
    const uint64_t fitting = bytes / TABLES_MEMORY_DIVISOR / ID_TABLE_FRAGMENT_BYTES,
                   most = view->traces->scan_ids_max;

    return 1 + (bytes > 0 && fitting < most ? fitting : most) / view->pinned.count;
}

/* Opens the next blocks of a shard, until they have so many fragments. */
static enum tide_err open_ahead(struct scan *scan, const struct shard_view *shard,
                                uint64_t fragments_max, struct tide_diag *diag)
{
    struct parts *blocks = &scan->blocks;
    uint64_t fragments = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = blocks->count; err == TIDE_OK && fragments < fragments_max && i-- > 0;) {
        if (blocks->list[i].shard != shard)
            continue;
        fragments += blocks->list[i].fragments;
        err = open_block(scan, &blocks->list[i], diag);
        blocks->list[i] = blocks->list[--blocks->count];
    }
    parts_sort(blocks);
    parts_sort(&scan->ready);
    return err;
}

/* Builds a table for a part, and for the next ones of its shard that have none. */
static enum tide_err share_table(struct scan *scan, struct part *part, uint64_t fragments_max,
                                 struct tide_diag *diag)
{
    struct parts *ready = &scan->ready, batch = {.list = NULL};
    uint64_t fragments = part->fragments;
    enum tide_err err = open_ahead(scan, part->shard, fragments_max, diag);
    size_t at = ready->count;

    if (err == TIDE_OK)
        err = parts_add(&batch, *part);
    while (err == TIDE_OK && fragments < fragments_max && at > 0) {
        const struct part *other = &ready->list[--at];

        if (other->shard == part->shard && other->ids == NULL) {
            fragments += other->fragments;
            err = parts_add(&batch, *other);
        }
    }
    if (err == TIDE_OK)
        err = tide__id_table_new(part->shard, batch.list, batch.count, &part->ids, diag);
    for (; err == TIDE_OK && at < ready->count; at++)
        if (ready->list[at].shard == part->shard && ready->list[at].ids == NULL)
            ready->list[at].ids = tide__id_table_ref(part->ids);
    tide_mem_free(batch.list);
    return err;
}

/* Sets part->ids, if its shard has probed blocks. */
static enum tide_err attach_table(struct scan *scan, struct part *part, struct tide_diag *diag)
{
    struct probed *probed = &scan->probed[part->shard->pin];
    const uint64_t ids_max = table_ids_max(&scan->view);
    const bool is_first = !probed->has_begun;
    enum tide_err err = TIDE_OK;

    if (!probed->has_blocks || part->ids != NULL)
        return TIDE_OK;
    probed->has_begun = true;
    if (probed->fragments > ids_max)
        return share_table(scan, part, is_first ? ids_max / FIRST_TABLE_DIVISOR : ids_max, diag);
    if (probed->all_ids == NULL)
        err = tide__id_table_new(part->shard, NULL, 0, &probed->all_ids, diag);
    if (err == TIDE_OK)
        part->ids = tide__id_table_ref(probed->all_ids);
    return err;
}

/* ---- The interface ---- */

static enum tide_err take_part(struct scan *scan, struct tide_traces_part *out,
                               struct tide_diag *diag)
{
    enum tide_err err = open_newest(scan, diag);
    struct part *part;

    if (err == TIDE_OK)
        err = prefetch(scan, diag);
    if (err != TIDE_OK || scan->ready.count == 0)
        return err != TIDE_OK ? err : TIDE_END;
    scan->prefetched_left -= scan->prefetched_left > 0;
    part = tide_mem_alloc(sizeof(*part));
    if (part == NULL)
        return TIDE_ERR_NO_MEMORY;
    *part = scan->ready.list[--scan->ready.count];
    /* A search stops at this bound, so nothing that is left may have a later one. */
    TIDE_ASSERT(scan->ready.count == 0 ||
                scan->ready.list[scan->ready.count - 1].bound_ns <= part->bound_ns);
    TIDE_ASSERT(scan->blocks.count == 0 ||
                scan->blocks.list[scan->blocks.count - 1].bound_ns <= part->bound_ns);
    err = attach_table(scan, part, diag);
    if (err == TIDE_OK)
        *out = (struct tide_traces_part){part->bound_ns, part};
    else
        tide_mem_free(part);
    return err;
}

static enum tide_err next(void *state, struct tide_traces_part *out, struct tide_diag *diag)
{
    struct scan *scan = state;
    const struct tide_waiter outer = tide_waiter_set(tide_query_waiter(scan->view.select.limits));
    const enum tide_err err = take_part(scan, out, diag);

    (void)tide_waiter_set(outer);
    return err;
}

static enum tide_err plan(struct reader *reader, const struct part *part)
{
    const bool joins = joins_traces(reader->select);
    enum tide_err err = TIDE_OK;

    reader->ids = part->ids;
    if (part->place.block != IN_HEAD)
        return joins ? tide__plan_chunk(reader, part->place)
                     : tide__reader_list(reader, part->place);
    /* The snapshot is the one that was divided into parts. */
    TIDE_ASSERT(part->place.number + part->count <= part->shard->head.count);
    for (uint32_t i = 0; err == TIDE_OK && i < part->count; i++) {
        const struct place push = {IN_HEAD, part->place.number + i};

        if (tide__view_scans_record(part->shard, push.number))
            err = joins ? tide__plan_push(reader, push.number) : tide__reader_list(reader, push);
    }
    return err;
}

static enum tide_err read_part(void *state, struct tide_traces_part *given, void **scratch,
                               tide_trace_sink sink, void *context, struct tide_diag *diag)
{
    const struct part part = *(const struct part *)given->state;
    enum tide_err err = TIDE_OK;

    (void)state;
    tide_mem_free(given->state);
    given->state = NULL;
    if (sink != NULL &&
        (err = tide__reader_begin(scratch, part.shard, sink, context, diag)) == TIDE_OK)
        err = tide__reader_finish(*scratch, plan(*scratch, &part));
    tide__id_table_unref(part.ids);
    return err;
}

static void scan_close(void *state)
{
    struct scan *scan = state;

    for (size_t i = 0; i < scan->ready.count; i++)
        tide__id_table_unref(scan->ready.list[i].ids);
    for (size_t i = 0; scan->probed != NULL && i < scan->view.pinned.count; i++)
        tide__id_table_unref(scan->probed[i].all_ids);
    for (size_t i = 0; i < 2; i++)
        tide_prefetch_buffer_deinit(&scan->buffers[i]);
    tide__view_close(&scan->view);
    tide_mem_free(scan->probed);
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
    for (size_t i = 0; i < 2; i++)
        tide_prefetch_buffer_init(&scan->buffers[i], select->limits);
    err = tide__view_open(ingester, select, joins_traces(select), &scan->view, diag);
    if (err == TIDE_OK &&
        (scan->probed = tide_mem_array(scan->view.pinned.count, sizeof(*scan->probed))) == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < scan->view.pinned.count; i++)
        err = add_shard(scan, &scan->view.shards[i]);
    if (err != TIDE_OK) {
        scan_close(scan);
        return err;
    }
    parts_sort(&scan->ready);
    parts_sort(&scan->blocks);
    *out = (struct tide_traces_scan){scan, next, read_part, tide__reader_free, scan_close};
    return TIDE_OK;
}
