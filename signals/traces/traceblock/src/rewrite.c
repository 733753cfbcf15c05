/* A rewrite first plans with the tables of the sources alone: it sorts the fragments by trace id to
 * learn when each trace begins, and then by that time. It then takes them from the plan in windows
 * of some MiB, and reads each source chunk once for a window. Sources are roughly in order of time,
 * so few are read twice. */
#include "rewrite_private.h"

#include "writer_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/blockfile/days.h"
#include "tide/blockfile/external_sort.h"
#include "tide/tracechunk/builder.h"

#include <stdio.h>
#include <stdlib.h>

/* Parts of the memory. The builder takes up to three times the size of a window. */
#define WINDOW_PART 8u
#define SORT_PART 16u
/* The most bytes of resources and scopes in a window, whose size the plan does not know. */
#define SHARED_BYTES_MAX ((size_t)4 << 20)
/* Ordinary resources and scopes are far smaller than this. */
#define LARGE_SHARED_BYTES ((size_t)16 << 10)
/* A resharded block ends at this size. The store's compactor merges them later. */
#define RESHARD_BLOCK_BYTES ((uint64_t)4 << 20)

/* A fragment in the plan. */
struct item {
    struct tide_trace_id id;
    /* The fragment starts then. After the first sort, this is the start of its trace. */
    int64_t start_ns;
    uint32_t shard;
    uint32_t source, index; /* Its chunk, and its place there. */
    uint32_t bytes;
};

struct run {
    struct tide__rewrite *job;
    struct tide__sources *sources;
    struct tide__time_range range;
    char path[TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX + 32];
    bool is_changed; /* Some span may be deleted, or a trace is sampled out. */

    /* The window. Its last trace begins at the item trace_first. */
    struct item *items;
    size_t count, capacity, trace_first;
    size_t bytes, trace_bytes;
    bool is_piece; /* Its only trace began in an earlier window. */

    struct tide_traces_builder *builder;
    bool has_large_shared;              /* A span in the builder has a large resource or scope. */
    struct tide__traces_writer *writer; /* NULL until there is a span to write. */
};

/* ---- Planning ---- */

#define COMPARE(a, b) (((a) > (b)) - ((a) < (b)))

static int by_id(const void *a, const void *b)
{
    const struct item *x = a, *y = b;
    const int order = tide_trace_id_compare(x->id, y->id);

    return order != 0 ? order : COMPARE(x->start_ns, y->start_ns);
}

static int by_source(const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    return x->source != y->source ? COMPARE(x->source, y->source) : COMPARE(x->index, y->index);
}

static int by_start(const void *a, const void *b)
{
    const struct item *x = a, *y = b;

    if (x->shard != y->shard)
        return COMPARE(x->shard, y->shard);
    if (x->start_ns != y->start_ns)
        return COMPARE(x->start_ns, y->start_ns);
    return tide_trace_id_eq(x->id, y->id) ? by_source(a, b) : tide_trace_id_compare(x->id, y->id);
}

static enum tide_err sorter_new(const struct run *r, int (*compare)(const void *, const void *),
                                struct tide_sorter **out)
{
    return tide_sorter_new(&(struct tide_sorter_options){r->path, sizeof(struct item), compare,
                                                         r->job->memory_bytes / SORT_PART},
                           out);
}

static uint32_t shard_of(const struct tide__rewrite *job, struct tide_trace_id id)
{
    const struct tide_sharding *sharding = job->sharding;

    return sharding == NULL
               ? job->entry.shard
               : tide_routing_shard(&sharding->routing, tide_tenant_hash(job->entry.tenant),
                                    tide_trace_id_key(id, sharding->identity_seed));
}

static enum tide_err source_list(struct run *r, uint32_t source, struct tide_sorter *fragments)
{
    struct tide_trace_fragment f;
    struct tide_traces_table table;
    uint32_t bytes;
    const struct tide__time_range times = tide__source_times(r->sources, source, &bytes);
    enum tide_err err;

    if (!tide__range_overlaps(r->range, times.min_ns, times.max_ns))
        return TIDE_OK;
    err = tide__source_load(r->sources, source, false, &table);
    for (uint32_t index = 0; err == TIDE_OK && tide_traces_table_next(&table, &f); index++) {
        const struct item item = {.id = f.id,
                                  .start_ns = f.min_ns,
                                  .shard = shard_of(r->job, f.id),
                                  .source = source,
                                  .index = index,
                                  .bytes = f.bytes};

        if (!tide__source_owns(r->sources, f.id))
            continue;
        r->is_changed |= tide__source_may_delete(r->sources, f.id, f.min_ns, f.max_ns);
        if (tide__range_overlaps(r->range, f.min_ns, f.max_ns))
            err = tide_sorter_add(fragments, &item, r->sources->diag);
    }
    return err;
}

static enum tide_err plan_make(struct run *r, struct tide_sorter *plan)
{
    struct tide_diag *diag = r->sources->diag;
    struct tide_sorter *fragments = NULL;
    struct item item, first = {.id = {0, 0}}; /* No trace has this id. */
    bool is_dropped = false;
    enum tide_err err = sorter_new(r, by_id, &fragments);

    for (uint32_t source = 0; err == TIDE_OK && source < r->sources->count; source++)
        err = source_list(r, source, fragments);
    while (err == TIDE_OK && (err = tide_sorter_next(fragments, &item, diag)) == TIDE_OK) {
        if (!tide_trace_id_eq(item.id, first.id)) {
            first = item;
            if (r->job->sampler != NULL)
                err = tide__sampler_drops(r->job->sampler, item.id, &is_dropped);
            r->is_changed |= is_dropped;
        }
        item.start_ns = first.start_ns;
        if (err == TIDE_OK && !is_dropped)
            err = tide_sorter_add(plan, &item, diag);
    }
    tide_sorter_free(fragments);
    return err == TIDE_END ? TIDE_OK : err;
}

/* ---- Blocks ---- */

static void path_set(struct run *r)
{
    if (r->job->flush != NULL)
        snprintf(r->path, sizeof(r->path), "%s", r->job->flush->path);
    else
        snprintf(r->path, sizeof(r->path), "%s-%zu", r->job->output->temp_prefix,
                 r->job->block_count);
}

static enum tide_err block_finish(struct run *r)
{
    struct tide__rewrite *job = r->job;
    struct tide_diag *diag = r->sources->diag;
    struct tide_block_entry entry;
    enum tide_err err;

    if (r->writer == NULL)
        return TIDE_OK;
    err = tide__traces_writer_finish(r->writer, &entry, diag);
    tide__traces_writer_free(r->writer);
    r->writer = NULL;
    if (err == TIDE_OK)
        err = job->flush != NULL ? job->flush->upload(job->flush, &entry, diag)
                                 : job->output->add(job->output->context, &entry, r->path, diag);
    job->block_count++;
    path_set(r);
    return err;
}

static enum tide_err traces_write(struct run *r, struct tide__trace_queue queue, uint32_t shard)
{
    struct tide_block_entry entry = r->job->entry;
    enum tide_err err = TIDE_OK;

    entry.shard = shard;
    while (err == TIDE_OK && queue.count > 0) {
        if (r->writer == NULL)
            err = tide__traces_writer_new(&entry, r->path, &r->writer, r->sources->diag);
        if (err == TIDE_OK)
            err = tide__traces_writer_add(r->writer, &queue, r->sources->diag);
        if (err == TIDE_OK && r->job->sharding != NULL &&
            tide__traces_writer_bytes(r->writer) >= RESHARD_BLOCK_BYTES)
            err = block_finish(r);
    }
    return err;
}

/* ---- Windows ---- */

/* Adds the wanted spans of a fragment of the open chunk to the builder, and counts them. */
static enum tide_err fragment_copy(struct run *r, uint32_t index, uint64_t *span_count)
{
    struct tide_trace trace;
    enum tide_err err = tide__source_trace(r->sources, index, TIDE_SPAN_COLUMNS_ALL, &trace);

    for (size_t i = 0; err == TIDE_OK && i < trace.span_count; i++) {
        const int64_t start_ns = trace.spans[i].start_ns;

        if (!tide__range_overlaps(r->range, start_ns, start_ns) ||
            (r->is_changed && tide__source_deletes(r->sources, trace.id, &trace.spans[i])))
            continue;
        err = tide_traces_builder_add(r->builder, trace.id, &trace.spans[i]);
        ++*span_count;
        r->has_large_shared |= tide_span_resource_bytes(trace.spans[i].resource) +
                                   tide_span_scope_bytes(trace.spans[i].scope) >
                               LARGE_SHARED_BYTES;
    }
    return err;
}

/* Reads items into the builder in the order of their sources, into which it sorts them. It stops
 * before a source if the resources and scopes so far are too large, and sets *read to the number of
 * items before that. Those of one source always fit, because they were one chunk. */
static enum tide_err items_read(struct run *r, struct item *items, size_t count, size_t *read,
                                uint64_t *span_count)
{
    struct tide_traces_table table;
    size_t bytes_max = SHARED_BYTES_MAX, source_first = 0;
    enum tide_err err = TIDE_OK;

    qsort(items, count, sizeof(*items), by_source);
    tide_traces_builder_reset(r->builder);
    r->has_large_shared = false;
    *read = count;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (i == 0 || items[i].source != items[i - 1].source) {
            source_first = i;
            tide_traces_builder_begin_source(r->builder);
            err = tide__source_load(r->sources, items[i].source, true, &table);
        }
        if (err == TIDE_OK)
            err = fragment_copy(r, items[i].index, span_count);
        bytes_max += items[i].bytes;
        if (source_first > 0 && tide_traces_builder_bytes(r->builder) > bytes_max) {
            *read = source_first;
            break;
        }
    }
    return err;
}

/* Returns whether items that do not fit together are divided by their sources. Dividing them by
 * time keeps traces whole, but each part may need all resources again. */
static bool divides_by_source(const struct run *r, const struct item *items, size_t count)
{
    size_t bytes = 0;

    for (size_t i = 0; i < count; i++)
        bytes += items[i].bytes;
    return r->has_large_shared || bytes * TIDE__SHARED_FACTOR < 2 * SHARED_BYTES_MAX;
}

/* Returns the start or the end of the trace in the middle; `count` if there is only one trace. */
static size_t middle_find(const struct item *items, size_t count)
{
    const struct tide_trace_id id = items[count / 2].id;
    size_t at = 0;

    while (!tide_trace_id_eq(items[at].id, id))
        at++;
    if (at > 0)
        return at;
    while (at < count && tide_trace_id_eq(items[at].id, id))
        at++;
    return at;
}

/* Writes the builder, to which span_count spans were added. */
static enum tide_err builder_write(struct run *r, uint32_t shard, uint64_t span_count,
                                   bool is_piece)
{
    const size_t bytes = tide_traces_builder_bytes(r->builder);
    struct tide__trace_queue queue = {.is_piece = is_piece};
    const enum tide_err err = tide_traces_builder_finish(r->builder, &queue.traces, &queue.count);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < queue.count; i++)
        span_count -= queue.traces[i].span_count;
    r->job->duplicates += span_count;
    queue.is_one_chunk = tide__traces_prefer_one_chunk(queue, bytes);
    return traces_write(r, queue, shard);
}

/* Writes items, and reorders them. If they do not fit, it divides them. Each second level of the
 * recursion halves their number, or leaves a single trace. */
static enum tide_err items_write(struct run *r, struct item *items, size_t count, bool is_piece)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && count > 0) {
        uint64_t span_count = 0;
        size_t part;

        err = items_read(r, items, count, &part, &span_count);
        if (err != TIDE_OK)
            return err;
        if (part == count)
            return builder_write(r, items[0].shard, span_count, is_piece);
        if (!divides_by_source(r, items, count)) {
            qsort(items, count, sizeof(*items), by_start);
            part = middle_find(items, count);
            is_piece = part == count;
            part = is_piece ? count / 2 : part;
        }
        err = items_write(r, items, part, is_piece);
        items += part;
        count -= part;
    }
    return err;
}

/* Writes the window, and begins the next. continues: its last trace has more fragments. */
static enum tide_err window_write(struct run *r, bool continues)
{
    const size_t whole = continues || r->is_piece ? r->trace_first : r->count;
    enum tide_err err = whole > 0 ? items_write(r, r->items, whole, false) : TIDE_OK;

    if (err == TIDE_OK && whole < r->count)
        err = items_write(r, r->items + whole, r->count - whole, true);
    r->count = r->trace_first = r->bytes = r->trace_bytes = 0;
    r->is_piece = continues;
    return err;
}

/* Writes the window unless the next item belongs into it. */
static enum tide_err window_prepare(struct run *r, const struct item *next)
{
    const struct item last = r->items[r->count - 1];
    enum tide_err err = TIDE_OK;

    if (tide_trace_id_eq(next->id, last.id))
        return r->trace_bytes > TIDE__TRACE_BYTES_MAX ? window_write(r, true) : TIDE_OK;
    if (r->is_piece || next->shard != last.shard || r->bytes >= r->job->memory_bytes / WINDOW_PART)
        err = window_write(r, false);
    r->trace_first = r->count;
    r->trace_bytes = 0;
    return err == TIDE_OK && next->shard != last.shard ? block_finish(r) : err;
}

static enum tide_err window_add(struct run *r, const struct item *item)
{
    enum tide_err err = r->count > 0 ? window_prepare(r, item) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&r->items, &r->capacity, r->count + 1, sizeof(*item));
    if (err != TIDE_OK)
        return err;
    r->items[r->count++] = *item;
    r->bytes += item->bytes;
    r->trace_bytes += item->bytes;
    return TIDE_OK;
}

static enum tide_err plan_write(struct run *r, struct tide_sorter *plan)
{
    struct item item;
    enum tide_err err;

    r->builder = tide_traces_builder_new();
    if (r->builder == NULL)
        return TIDE_ERR_NO_MEMORY;
    while ((err = tide_sorter_next(plan, &item, r->sources->diag)) == TIDE_OK)
        if ((err = window_add(r, &item)) != TIDE_OK)
            return err;
    if (err == TIDE_END)
        err = window_write(r, false);
    return err == TIDE_OK ? block_finish(r) : err;
}

/* ---- The whole ---- */

enum tide_err tide__rewrite_range(struct tide__rewrite *job, struct tide__time_range range)
{
    struct run r = {.job = job, .sources = job->sources, .range = range};
    struct tide_sorter *plan = NULL;
    enum tide_err err;

    path_set(&r);
    err = sorter_new(&r, by_start, &plan);
    if (err == TIDE_OK)
        err = plan_make(&r, plan);
    if (err == TIDE_OK)
        err = job->only_if_changed && !r.is_changed ? TIDE_END : plan_write(&r, plan);
    tide_sorter_free(plan);
    tide__traces_writer_free(r.writer);
    tide_traces_builder_free(r.builder);
    tide_mem_free(r.items);
    return err;
}

/* Counts a fragment for the day of its first span. The groups of days cover the others, too. */
static enum tide_err source_count(struct tide__sources *sources, size_t number,
                                  struct tide_days *days)
{
    struct tide_trace_fragment fragment;
    struct tide_traces_table table;
    uint32_t bytes;
    const struct tide__time_range times = tide__source_times(sources, number, &bytes);
    enum tide_err err;

    if (tide_day_of(times.min_ns) == tide_day_of(times.max_ns)) {
        tide_days_add(days, times.min_ns, bytes);
        return TIDE_OK;
    }
    err = tide__source_load(sources, number, false, &table);
    while (err == TIDE_OK && tide_traces_table_next(&table, &fragment))
        tide_days_add(days, fragment.min_ns, fragment.bytes);
    return err;
}

enum tide_err tide__rewrite_days(struct tide__rewrite *job)
{
    struct tide__time_range all = {INT64_MAX, 0}, ranges[TIDE__RANGES_MAX];
    size_t count = 0;
    struct tide_day_group group;
    struct tide_days days;
    enum tide_err err;

    if (job->sources->count == 0)
        return TIDE_OK;
    for (size_t i = 0; i < job->sources->count; i++) {
        uint32_t bytes;
        const struct tide__time_range times = tide__source_times(job->sources, i, &bytes);

        all.min_ns = times.min_ns < all.min_ns ? times.min_ns : all.min_ns;
        all.max_ns = times.max_ns > all.max_ns ? times.max_ns : all.max_ns;
    }
    err = tide_days_init(&days, all.min_ns, all.max_ns);
    for (size_t i = 0; err == TIDE_OK && i < job->sources->count; i++)
        err = source_count(job->sources, i, &days);
    while (err == TIDE_OK && tide_days_next(&days, &group)) {
        TIDE_ASSERT(count < TIDE__RANGES_MAX);
        ranges[count++] = (struct tide__time_range){group.min_ns, group.max_ns};
    }
    tide_days_deinit(&days);
    if (err == TIDE_OK && job->sources->input == NULL)
        err = tide__sources_partition(job->sources, ranges, count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = tide__rewrite_range(job, ranges[i]);
    return err;
}
