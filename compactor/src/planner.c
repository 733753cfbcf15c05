#include "downsample_private.h"
#include "job_private.h"

#include "tide/base/backoff.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* After a failed merge, its blocks are skipped for a minute. The delay doubles with each further
 * failure, up to a day. */
#define RETRY_MS INT64_C(60000)
#define RETRY_MS_MAX (1024 * RETRY_MS)
/* A tenant that reaches its size limit has at least this many blocks in a shard. */
#define TENANT_BLOCKS_MIN 8u

/* ---- State that is kept between surveys ---- */

static uint64_t key_of_block(struct tide_slice name)
{
    return tide_hash64(name, 1);
}

static uint64_t key_of_tombstone(const struct tide_tombstone *t)
{
    return tide_hash64((struct tide_slice){(const uint8_t *)&t->index, sizeof(t->index)}, 2);
}

static int by_key(const void *a, const void *b)
{
    const struct tide__block_history *x = a, *y = b;

    return x->key < y->key ? -1 : x->key > y->key;
}

/* Gets all kept entries, sorted by key. */
static enum tide_err history_all(const struct tide__planner *planner,
                                 struct tide__block_history **out, size_t *count)
{
    const size_t all = planner->block_count + planner->tombstone_count + planner->output_count;
    struct tide__block_history *history = tide_mem_array(all, sizeof(*history));

    if (history == NULL)
        return TIDE_ERR_NO_MEMORY;
    *count = 0;
    for (size_t i = 0; i < planner->block_count; i++)
        history[(*count)++] = planner->blocks[i].history;
    for (size_t i = 0; i < planner->tombstone_count; i++)
        history[(*count)++] = planner->tombstones[i].history;
    for (size_t i = 0; i < planner->output_count; i++)
        history[(*count)++] = planner->outputs[i];
    if (*count > 0)
        qsort(history, *count, sizeof(*history), by_key);
    *out = history;
    return TIDE_OK;
}

/* ---- Reading the catalog ---- */

struct listing {
    struct tide__planner *planner; /* The new survey. */
    struct tide__block_history *history;
    size_t history_count;
    int64_t mono_ms;
    enum tide_err err;
};

static struct tide__block_history history_find(const struct listing *listing, uint64_t key)
{
    const struct tide__block_history wanted = {.key = key, .seen_ms = listing->mono_ms};
    const struct tide__block_history *found =
        bsearch(&wanted, listing->history, listing->history_count, sizeof(wanted), by_key);

    return found != NULL ? *found : wanted;
}

static bool copied(struct tide_arena *arena, struct tide_slice *slice)
{
    const struct tide_slice copy = tide_arena_copy(arena, *slice);
    const bool ok = copy.ptr != NULL || slice->len == 0;

    *slice = copy;
    return ok;
}

static void listed_block(void *context, const struct tide_block_entry *entry)
{
    struct listing *listing = context;
    struct tide__planner *s = listing->planner;
    struct tide__planner_block block = {
        .entry = *entry, .history = history_find(listing, key_of_block(entry->name))};

    if (block.history.index == 0)
        block.history.index = entry->index;
    if (listing->err == TIDE_OK)
        listing->err = tide_mem_grow((void **)&s->blocks, &s->block_capacity, s->block_count + 1,
                                     sizeof(*s->blocks));
    if (listing->err != TIDE_OK)
        return;
    s->bytes += entry->bytes;
    if (!copied(s->arena, &block.entry.tenant) || !copied(s->arena, &block.entry.name))
        listing->err = TIDE_ERR_NO_MEMORY;
    else
        s->blocks[s->block_count++] = block;
}

static void listed_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct listing *listing = context;
    struct tide__planner *s = listing->planner;
    struct tide__planner_tombstone *to;

    if (listing->err == TIDE_OK)
        listing->err = tide_mem_grow((void **)&s->tombstones, &s->tombstone_capacity,
                                     s->tombstone_count + 1, sizeof(*s->tombstones));
    if (listing->err != TIDE_OK)
        return;
    to = &s->tombstones[s->tombstone_count];
    to->history = history_find(listing, key_of_tombstone(tombstone));
    listing->err = tide_tombstone_copy(s->arena, tombstone, &to->tombstone);
    s->tombstone_count += listing->err == TIDE_OK;
}

void tide__planner_deinit(struct tide__planner *planner)
{
    for (size_t i = 0; i < planner->tombstone_count; i++)
        tide_tombstone_release(&planner->tombstones[i].tombstone);
    tide_mem_free(planner->tombstones);
    tide_mem_free(planner->blocks);
    tide_mem_free(planner->outputs);
    tide_arena_free(planner->arena);
    *planner = (struct tide__planner){.arena = NULL};
}

static int by_tenant(const void *a, const void *b)
{
    const struct tide__planner_block *x = a, *y = b;
    const int order = tide_slice_cmp(x->entry.tenant, y->entry.tenant);

    return order != 0 ? order : tide_slice_cmp(x->entry.name, y->entry.name);
}

static int tombstones_by_tenant(const void *a, const void *b)
{
    const struct tide_tombstone *x = &((const struct tide__planner_tombstone *)a)->tombstone,
                                *y = &((const struct tide__planner_tombstone *)b)->tombstone;
    const int order = tide_slice_cmp(x->tenant, y->tenant);

    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

enum tide_err tide__planner_refresh(struct tide__planner *planner,
                                    const struct tide_catalog *catalog, uint32_t shard,
                                    int64_t mono_ms, bool all, struct tide_diag *diag)
{
    struct tide__planner next = {.arena = tide_arena_new(0), .all = all};
    struct listing listing = {.planner = &next, .mono_ms = mono_ms};
    const struct tide_catalog_sink sink = {&listing, listed_block, listed_tombstone};
    enum tide_err err = next.arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : history_all(planner, &listing.history, &listing.history_count);

    if (err == TIDE_OK)
        err = catalog->list(catalog->context, shard, &sink, &next.index, diag);
    if (err == TIDE_OK)
        err = listing.err;
    tide_mem_free(listing.history);
    if (err != TIDE_OK) {
        tide__planner_deinit(&next);
        return err;
    }
    if (next.block_count > 0)
        qsort(next.blocks, next.block_count, sizeof(*next.blocks), by_tenant);
    if (next.tombstone_count > 0)
        qsort(next.tombstones, next.tombstone_count, sizeof(*next.tombstones),
              tombstones_by_tenant);
    tide__planner_deinit(planner);
    *planner = next;
    return TIDE_OK;
}

/* ---- Planning ---- */

/* The blocks of one tenant. */
struct tenant_plan {
    size_t first, end;               /* Its blocks in the survey. */
    struct tide__job job;            /* The best so far. Its count is 0 if there is none. */
    struct tide__plan_block *blocks; /* Blocks with samples. */
    struct tide__plan_block *rows;   /* Blocks with rows. */
    struct tide__plan_tombstone *tombstones;
    size_t block_count, row_count, tombstone_count;
};

/* Moves on to the tenant whose blocks begin at tenant->end. */
static void tenant_next(const struct tide__planner *planner, struct tide__work *work,
                        struct tenant_plan *tenant)
{
    const struct tide_slice name = planner->blocks[tenant->end].entry.tenant;
    size_t low = 0, high = planner->tombstone_count;

    tenant->first = tenant->end;
    while (tenant->end < planner->block_count &&
           tide_slice_eq(planner->blocks[tenant->end].entry.tenant, name))
        tenant->end++;
    tenant->job = (struct tide__job){.blocks = &work->blocks[tenant->first], .tenant = name};
    TIDE_SEARCH(low, high, mid,
                tide_slice_cmp(planner->tombstones[mid].tombstone.tenant, name) < 0);
    for (high = low; high < planner->tombstone_count &&
                     tide_slice_eq(planner->tombstones[high].tombstone.tenant, name);)
        high++;
    tenant->job.tombstones = high > low ? &planner->tombstones[low] : NULL;
    tenant->job.tombstone_count = high - low;
}

static void tenant_fill(const struct tide__planner *planner,
                        const struct tide__plan_options *options, uint64_t until,
                        struct tenant_plan *tenant, struct tide__work *work)
{
    tenant->block_count = tenant->row_count = tenant->tombstone_count = 0;
    for (size_t i = tenant->first; i < tenant->end; i++) {
        const struct tide__planner_block *b = &planner->blocks[i];
        const bool rows = tide_level_resolution_ms(b->entry.level) > 0;

        if (b->entry.level == 0 && b->history.index > until)
            continue;
        /* A request to merge everything reports failed blocks instead of waiting for them. */
        if (b->history.retry_ms > options->mono_ms || (options->all && b->history.retry_ms != 0)) {
            work->failed++;
            continue;
        }
        *(rows ? &tenant->rows[tenant->row_count++] : &tenant->blocks[tenant->block_count++]) =
            (struct tide__plan_block){.id = i,
                                      .min_ms = b->entry.min_ms,
                                      .max_ms = b->entry.max_ms,
                                      .bytes = b->entry.bytes,
                                      .index = b->entry.index,
                                      .seen_ms = b->history.seen_ms,
                                      .merged = b->entry.level > 0};
    }
    for (size_t i = 0; i < tenant->job.tombstone_count; i++) {
        const struct tide__planner_tombstone *t = &tenant->job.tombstones[i];

        if (t->tombstone.index <= until && !tide_tombstone_is_retention(&t->tombstone))
            tenant->tombstones[tenant->tombstone_count++] = (struct tide__plan_tombstone){
                t->tombstone.min_ms, t->tombstone.max_ms, t->tombstone.index, t->history.seen_ms};
    }
}

/* Plans the merges of a tenant, and makes the first one its job. */
static void merges_plan(struct tenant_plan *tenant, const struct tide__plan_options *options,
                        struct tide__work *work)
{
    struct tide__job *job = &tenant->job;
    struct tide__plan plan;

    tide__plan(tenant->blocks, tenant->block_count, tenant->tombstones, tenant->tombstone_count,
               options, &plan);
    work->merges += plan.merges;
    work->bytes += plan.bytes;
    for (size_t i = 0; plan.next != 0 && i < tenant->block_count; i++) {
        if (tenant->blocks[i].merge == plan.next)
            job->blocks[job->count++] = tenant->blocks[i].id;
    }
    job->bytes = plan.next_bytes;
    job->erases = plan.next_erases;
}

/* Counts a job with a single block, and selects it if it comes before the current one. */
static void single_add(struct tide__work *work, struct tide__job *job,
                       const struct tide__plan_block *block, bool rows)
{
    work->merges++;
    work->bytes += block->bytes;
    if (job->count > 0 && (rows > job->rows || (rows == job->rows && !rows && !job->erases) ||
                           (rows == job->rows && block->bytes >= job->bytes)))
        return;
    job->blocks[0] = block->id;
    job->count = 1;
    job->bytes = block->bytes;
    job->rows = rows;
    job->erases = !rows;
}

/* Returns true if the samples that rows were made from still exist. Deleted samples are then erased
 * there, and the rows are made again. */
static bool has_samples(const struct tide__planner *planner, size_t first, size_t end,
                        uint64_t index)
{
    for (size_t i = first; i < end; i++)
        if (planner->blocks[i].entry.index == index &&
            tide_level_resolution_ms(planner->blocks[i].entry.level) == 0)
            return true;
    return false;
}

/* Returns true if any day of the block already has rows, even if their samples are gone. Two rows
 * for the same time would have the same timestamp, and only one would count. */
static bool has_downsampled(const struct tide__planner *planner, size_t first, size_t end,
                            const struct tide_block_entry *entry)
{
    for (size_t i = first; i < end; i++) {
        const struct tide_block_entry *rows = &planner->blocks[i].entry;

        if (tide_level_resolution_ms(rows->level) > 0 &&
            tide__range_of(rows->min_ms, TIDE__DAY_MS) <=
                tide__range_of(entry->max_ms, TIDE__DAY_MS) &&
            tide__range_of(rows->max_ms, TIDE__DAY_MS) >=
                tide__range_of(entry->min_ms, TIDE__DAY_MS))
            return true;
    }
    return false;
}

/* Returns true if the block has deleted samples that are not erased yet. Adding rows gives the
 * block a newer index, and the deletion would no longer apply to it. A standing tombstone still
 * would. */
static bool is_deleted_in(const struct tide__job *job, const struct tide_block_entry *entry)
{
    for (size_t i = 0; i < job->tombstone_count; i++) {
        const struct tide_tombstone *t = &job->tombstones[i].tombstone;

        if (t->index > entry->index && !tide_tombstone_is_retention(t) &&
            t->min_ms <= entry->max_ms && t->max_ms >= entry->min_ms)
            return true;
    }
    return false;
}

/* Plans which rows of one tenant to create and to erase. */
static void downsampling_plan(const struct tide__planner *planner, struct tenant_plan *tenant,
                              bool downsamples, const struct tide__plan_options *options,
                              struct tide__work *work)
{
    for (size_t i = 0; i < tenant->row_count; i++) {
        const struct tide__plan_block *rows = &tenant->rows[i];

        if (tide__plan_deleted(rows, tenant->tombstones, tenant->tombstone_count, options) &&
            !has_samples(planner, tenant->first, tenant->end, rows->index))
            single_add(work, &tenant->job, rows, false);
    }
    for (size_t i = 0; downsamples && i < tenant->block_count; i++) {
        const struct tide__plan_block *b = &tenant->blocks[i];

        if (tide__downsample_is_due(tenant->blocks, tenant->block_count, i, options) &&
            !has_downsampled(planner, tenant->first, tenant->end, &planner->blocks[b->id].entry) &&
            !is_deleted_in(&tenant->job, &planner->blocks[b->id].entry))
            single_add(work, &tenant->job, b, true);
    }
}

/* ---- Retention by selector ---- */

/* Returns a hash of the standing tombstones for which the block is to be rewritten, or 0. It waits
 * until all its samples are past the retention: otherwise it would be rewritten again and again. A
 * request to merge everything erases what is past it now. */
static uint64_t retention_hash(const struct tide__planner *planner, const struct tide__job *job,
                               const struct tide_block_entry *entry)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < job->tombstone_count; i++) {
        const struct tide_tombstone *t = &job->tombstones[i].tombstone;
        const uint64_t until[2] = {t->index, t->max_ms < entry->max_ms ? (uint64_t)t->max_ms : 0};

        if (!tide_tombstone_is_retention(t) ||
            t->max_ms < (planner->all ? entry->min_ms : entry->max_ms))
            continue;
        hash = tide_hash64((struct tide_slice){(const uint8_t *)until, sizeof(until)}, hash) | 1;
    }
    return hash;
}

/* Plans to rewrite a block that belongs to no merge, if it may have samples past the retention of
 * their selector. */
static void retention_plan(const struct tide__planner *planner, struct tide__job *job,
                           const struct tide__plan_block *block, struct tide__work *work)
{
    const struct tide__planner_block *b = &planner->blocks[block->id];
    const uint64_t retention = block->merge == 0 ? retention_hash(planner, job, &b->entry) : 0;

    if (retention != 0 && retention != b->history.searched)
        single_add(work, job, block, false);
}

/* Returns the options for one tenant. If its total size is limited, its blocks must be small,
 * because only whole blocks are dropped. */
static struct tide__plan_options options_of(const struct tide_compactor_options *compactor,
                                            const struct tide__plan_options *options,
                                            struct tide_slice tenant)
{
    const uint64_t bytes_max = compactor->tenant_bytes_max == NULL
                                   ? 0
                                   : compactor->tenant_bytes_max(compactor->context, tenant);
    struct tide__plan_options own = *options;

    if (bytes_max > 0 && bytes_max / TENANT_BLOCKS_MIN < own.bytes_max)
        own.bytes_max = bytes_max / TENANT_BLOCKS_MIN;
    return own;
}

void tide__work_deinit(struct tide__work *work)
{
    tide_mem_free(work->jobs);
    tide_mem_free(work->blocks);
    *work = (struct tide__work){.jobs = NULL};
}

static enum tide_err job_add(struct tide__work *work, const struct tide__job *job)
{
    const enum tide_err err = tide_mem_grow((void **)&work->jobs, &work->job_capacity,
                                            work->job_count + 1, sizeof(*work->jobs));

    if (err == TIDE_OK)
        work->jobs[work->job_count++] = *job;
    return err;
}

enum tide_err tide__planner_plan(const struct tide__planner *planner,
                                 const struct tide_compactor_options *compactor,
                                 const struct tide__plan_options *options, uint64_t until,
                                 struct tide__work *work)
{
    const bool downsamples =
        compactor->downsamples != NULL && compactor->downsamples(compactor->context);
    struct tenant_plan tenant = {
        .blocks = tide_mem_array(planner->block_count, sizeof(*tenant.blocks)),
        .rows = tide_mem_array(planner->block_count, sizeof(*tenant.rows)),
        .tombstones = tide_mem_array(planner->tombstone_count, sizeof(*tenant.tombstones))};
    enum tide_err err = TIDE_OK;

    tide__work_deinit(work);
    work->blocks = tide_mem_array(planner->block_count, sizeof(*work->blocks));
    if (tenant.blocks == NULL || tenant.rows == NULL || tenant.tombstones == NULL ||
        work->blocks == NULL)
        err = TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && tenant.end < planner->block_count) {
        const struct tide__plan_options own =
            options_of(compactor, options, planner->blocks[tenant.end].entry.tenant);

        tenant_next(planner, work, &tenant);
        tenant_fill(planner, options, until, &tenant, work);
        merges_plan(&tenant, &own, work);
        downsampling_plan(planner, &tenant, downsamples, options, work);
        for (size_t i = 0; i < tenant.block_count; i++)
            retention_plan(planner, &tenant.job, &tenant.blocks[i], work);
        for (size_t i = 0; i < tenant.row_count; i++)
            if (!has_samples(planner, tenant.first, tenant.end, tenant.rows[i].index))
                retention_plan(planner, &tenant.job, &tenant.rows[i], work);
        if (tenant.job.count > 0)
            err = job_add(work, &tenant.job);
    }
    tide_mem_free(tenant.blocks);
    tide_mem_free(tenant.rows);
    tide_mem_free(tenant.tombstones);
    return err;
}

/* ---- Results of merges ---- */

void tide__planner_merged(struct tide__planner *planner, const struct tide__job *job,
                          const struct tide__new_block *made, size_t count)
{
    int64_t seen_ms = INT64_MAX;

    for (size_t i = 0; i < job->count; i++) {
        const int64_t block_ms = planner->blocks[job->blocks[i]].history.seen_ms;

        seen_ms = block_ms < seen_ms ? block_ms : seen_ms;
    }
    if (tide_mem_grow((void **)&planner->outputs, &planner->output_capacity,
                      planner->output_count + count, sizeof(*planner->outputs)) != TIDE_OK)
        return; /* The new blocks start to wait from now on. */
    for (size_t i = 0; i < count; i++)
        planner->outputs[planner->output_count++] = (struct tide__block_history){
            .key = key_of_block(tide_slice_str(made[i].name.text)), .seen_ms = seen_ms};
}

void tide__planner_searched(struct tide__planner *planner, const struct tide__job *job)
{
    struct tide__planner_block *block = &planner->blocks[job->blocks[0]];

    block->history.searched = retention_hash(planner, job, &block->entry);
}

void tide__planner_failed(struct tide__planner *planner, const struct tide__job *job,
                          const struct tide_block_entry *bad, int64_t mono_ms)
{
    for (size_t i = 0; i < job->count; i++) {
        struct tide__planner_block *block = &planner->blocks[job->blocks[i]];
        struct tide__block_history *history = &block->history;

        if (bad != NULL && bad != &block->entry)
            continue;
        history->retry_ms = mono_ms + tide_backoff_ms(history->failures++, RETRY_MS, RETRY_MS_MAX);
    }
}

void tide__planner_clear_backoff(struct tide__planner *planner)
{
    for (size_t i = 0; i < planner->block_count; i++)
        planner->blocks[i].history.retry_ms = 0;
}
