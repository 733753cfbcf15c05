/* Lists the blocks and tombstones of a shard, and plans the jobs for each of its tenants. */
#include "downsample_private.h"
#include "job_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* After a failed merge, its blocks are skipped for a minute. The delay doubles with each further
 * failure, up to a day. */
#define RETRY_MS INT64_C(60000)
#define RETRY_MS_MAX (1024 * RETRY_MS)
/* A tenant that reaches its size limit has at least this many blocks in a shard. */
#define TENANT_BLOCKS_MIN 8u

/* ---- State that is kept between listings ---- */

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
    tide_sort(history, *count, sizeof(*history), by_key);
    *out = history;
    return TIDE_OK;
}

/* ---- Reading the catalog ---- */

struct listing {
    struct tide__planner *planner; /* The new state. */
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
    if (block.history.share != entry->share) {
        block.history.share = entry->share;
        block.history.split_ms = listing->mono_ms;
    }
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

/* Blocks and tombstones are planned together if they have the same tenant and signal. */
static int group_compare(struct tide_slice tenant, enum tide_signal_id signal,
                         struct tide_slice other_tenant, enum tide_signal_id other_signal)
{
    const int order = tide_slice_cmp(tenant, other_tenant);

    return order != 0 ? order : (signal > other_signal) - (signal < other_signal);
}

static int by_tenant(const void *a, const void *b)
{
    const struct tide_block_entry *x = &((const struct tide__planner_block *)a)->entry,
                                  *y = &((const struct tide__planner_block *)b)->entry;
    const int order = group_compare(x->tenant, x->signal, y->tenant, y->signal);

    return order != 0 ? order : tide_slice_cmp(x->name, y->name);
}

static int tombstones_by_tenant(const void *a, const void *b)
{
    const struct tide_tombstone *x = &((const struct tide__planner_tombstone *)a)->tombstone,
                                *y = &((const struct tide__planner_tombstone *)b)->tombstone;
    const int order = group_compare(x->tenant, x->signal, y->tenant, y->signal);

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
    tide_sort(next.blocks, next.block_count, sizeof(*next.blocks), by_tenant);
    tide_sort(next.tombstones, next.tombstone_count, sizeof(*next.tombstones),
              tombstones_by_tenant);
    tide__planner_deinit(planner);
    *planner = next;
    return TIDE_OK;
}

/* ---- Planning ---- */

/* The blocks of one tenant and signal. */
struct tenant_plan {
    size_t first, end;                    /* Its blocks in the planner. */
    struct tide__job job;                 /* The best so far. Its count is 0 if there is none. */
    struct tide__plan_block *blocks;      /* Raw blocks. */
    struct tide__plan_block *downsampled; /* Downsampled blocks. */
    struct tide__plan_tombstone *tombstones;
    size_t block_count, downsampled_count, tombstone_count;
};

static int tombstone_compare(const struct tide__planner *planner, size_t i,
                             const struct tide__job *job)
{
    const struct tide_tombstone *t = &planner->tombstones[i].tombstone;

    return group_compare(t->tenant, t->signal, job->tenant, job->signal);
}

/* Returns where the blocks end that have the tenant and signal of the block at `first`. */
static size_t group_end(const struct tide__planner *planner, size_t first)
{
    const struct tide_block_entry *entry = &planner->blocks[first].entry;
    size_t end = first;

    while (end < planner->block_count && planner->blocks[end].entry.signal == entry->signal &&
           tide_slice_eq(planner->blocks[end].entry.tenant, entry->tenant))
        end++;
    return end;
}

/* Moves on to the tenant and signal whose blocks start at tenant->end. */
static void tenant_next(const struct tide__planner *planner, struct tide__work *work,
                        struct tenant_plan *tenant)
{
    const struct tide_block_entry *first = &planner->blocks[tenant->end].entry;
    struct tide__job *job = &tenant->job;
    size_t low = 0, high = planner->tombstone_count;

    tenant->first = tenant->end;
    tenant->end = group_end(planner, tenant->first);
    *job = (struct tide__job){
        .blocks = &work->blocks[tenant->first], .tenant = first->tenant, .signal = first->signal};
    TIDE_SEARCH(low, high, mid, tombstone_compare(planner, mid, job) < 0);
    for (high = low; high < planner->tombstone_count && tombstone_compare(planner, high, job) == 0;)
        high++;
    job->tombstones = high > low ? &planner->tombstones[low] : NULL;
    job->tombstone_count = high - low;
}

static bool has_many_ids(const struct tide__job *job)
{
    size_t bytes = 0;

    for (size_t i = 0; i < job->tombstone_count; i++)
        bytes += job->tombstones[i].tombstone.item_ids.len;
    return bytes >= tide_knobs.compaction_erase_now_bytes;
}

static void tenant_fill(const struct tide__planner *planner,
                        const struct tide__plan_options *options, uint64_t until,
                        struct tenant_plan *tenant, struct tide__work *work)
{
    const int64_t skipped_ms = has_many_ids(&tenant->job) ? tide_knobs.compaction_erase_wait_ms : 0;

    tenant->block_count = tenant->downsampled_count = tenant->tombstone_count = 0;
    for (size_t i = tenant->first; i < tenant->end; i++) {
        const struct tide__planner_block *b = &planner->blocks[i];
        const bool downsampled = tide_level_resolution_ms(b->entry.level) > 0;

        /* Only compactions give blocks an odd index. */
        if (b->entry.index % 2 == 1 && b->entry.index > tenant->job.compacted_index)
            tenant->job.compacted_index = b->entry.index;
        if (b->entry.level == 0 && b->history.index > until)
            continue;
        /* A request to merge everything reports failed blocks instead of waiting for them. */
        if (b->history.retry_ms > options->mono_ms || (options->all && b->history.retry_ms != 0)) {
            work->failed++;
            continue;
        }
        *(downsampled ? &tenant->downsampled[tenant->downsampled_count++]
                      : &tenant->blocks[tenant->block_count++]) =
            (struct tide__plan_block){.id = i,
                                      .min_ms = b->entry.min_ms,
                                      .max_ms = b->entry.max_ms,
                                      .bytes = tide_block_part(&b->entry, b->entry.bytes),
                                      .index = b->entry.index,
                                      .seen_ms = b->history.seen_ms,
                                      .merged = b->entry.level > 0};
    }
    for (size_t i = 0; i < tenant->job.tombstone_count; i++) {
        const struct tide__planner_tombstone *t = &tenant->job.tombstones[i];

        if (t->tombstone.index <= until && !tide_tombstone_is_retention(&t->tombstone))
            tenant->tombstones[tenant->tombstone_count++] =
                (struct tide__plan_tombstone){t->tombstone.min_ms, t->tombstone.max_ms,
                                              t->tombstone.index, t->history.seen_ms - skipped_ms};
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
    job->kind = plan.next_erases ? TIDE_COMPACTION_ERASE : TIDE_COMPACTION_MERGE;
    TIDE_ASSERT((job->count > 0) == (plan.next != 0) && job->count <= options->blocks_max);
}

/* Counts a job with a single block, and selects it if it precedes the current one: merges come
 * first, then erasing, then downsampling; of the same kind, the smallest block. */
static void single_add(struct tide__work *work, struct tide__job *job,
                       const struct tide__plan_block *block, enum tide_compaction_kind kind)
{
    TIDE_ASSERT(kind != TIDE_COMPACTION_MERGE && block->merge == 0);
    work->merges++;
    work->bytes += block->bytes;
    if (job->count > 0 && (kind > job->kind || (kind == job->kind && block->bytes >= job->bytes)))
        return;
    job->blocks[0] = block->id;
    job->count = 1;
    job->bytes = block->bytes;
    job->kind = kind;
}

/* Returns true if a block with this index has this resolution. A raw block, whose resolution is 0,
 * shares its index with its downsampled blocks. */
static bool has_resolution(const struct tide__planner *planner, size_t first, size_t end,
                           uint64_t index, int64_t resolution_ms)
{
    for (size_t i = first; i < end; i++)
        if (planner->blocks[i].entry.index == index &&
            tide_level_resolution_ms(planner->blocks[i].entry.level) == resolution_ms)
            return true;
    return false;
}

/* Returns true if the raw block of a downsampled block still exists. Deleted data is then erased
 * there, and it is downsampled again. */
static bool has_raw_block(const struct tide__planner *planner, size_t first, size_t end,
                          uint64_t index)
{
    return has_resolution(planner, first, end, index, 0);
}

/* Returns true if a raw block has its coarsest downsampled block. That one is made whenever any is.
 */
static bool has_coarsest(const struct tide__planner *planner, size_t first, size_t end,
                         uint64_t index)
{
    return has_resolution(planner, first, end, index, tide_resolutions_ms[TIDE_RESOLUTIONS - 1]);
}

/* Returns true if any day of the block is already downsampled, even if the raw block is gone. Two
 * aggregates of the same interval would have the same timestamp, and only one would count. Its own
 * downsampled blocks do not count if the coarsest one was lost, because all are replaced then. */
static bool has_downsampled(const struct tide__planner *planner, size_t first, size_t end,
                            const struct tide_block_entry *entry)
{
    if (has_coarsest(planner, first, end, entry->index))
        return true;
    for (size_t i = first; i < end; i++) {
        const struct tide_block_entry *downsampled = &planner->blocks[i].entry;

        if (tide_level_resolution_ms(downsampled->level) > 0 &&
            downsampled->index != entry->index &&
            tide_floor_div(downsampled->min_ms, TIDE__DAY_MS) <=
                tide_floor_div(entry->max_ms, TIDE__DAY_MS) &&
            tide_floor_div(downsampled->max_ms, TIDE__DAY_MS) >=
                tide_floor_div(entry->min_ms, TIDE__DAY_MS))
            return true;
    }
    return false;
}

/* Returns true if the block has deleted samples that are not erased yet. Downsampling gives the
 * block a newer index, and the deletion would no longer apply to it. A retention tombstone still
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

/* Returns true if a raw block is to get downsampled blocks when it has none. Unless downsampling
 * `is_enabled`, only those are made that a rewrite of their raw block has dropped. */
static bool wants_downsampling(const struct tide__planner_block *block, bool is_enabled)
{
    const uint32_t skipped = block->entry.skipped_resolutions;

    /* A shared block would lose its downsampled blocks when it is rewritten. */
    if (block->entry.share > 0 || skipped == TIDE_RESOLUTIONS)
        return false;
    /* A block that stays in place of 5-minute data can outlive its hourly data. That would expire
     * again as soon as it was made. */
    return skipped > 0 ? !block->history.was_downsampled : is_enabled;
}

/* Plans which downsampled blocks of one tenant to create and to erase. */
static void downsampling_plan(const struct tide__planner *planner, struct tenant_plan *tenant,
                              bool (*can_downsample)(int64_t min_ms, int64_t max_ms),
                              bool is_enabled, const struct tide__plan_options *options,
                              struct tide__work *work)
{
    for (size_t i = 0; i < tenant->downsampled_count; i++) {
        const struct tide__plan_block *downsampled = &tenant->downsampled[i];

        if (tide__plan_deleted(downsampled, tenant->tombstones, tenant->tombstone_count, options) &&
            !has_raw_block(planner, tenant->first, tenant->end, downsampled->index))
            single_add(work, &tenant->job, downsampled, TIDE_COMPACTION_ERASE);
    }
    for (size_t i = 0; can_downsample != NULL && i < tenant->block_count; i++) {
        const struct tide__plan_block *b = &tenant->blocks[i];

        if (wants_downsampling(&planner->blocks[b->id], is_enabled) &&
            can_downsample(b->min_ms, b->max_ms) &&
            tide__downsample_is_due(tenant->blocks, tenant->block_count, i, options) &&
            !has_downsampled(planner, tenant->first, tenant->end, &planner->blocks[b->id].entry) &&
            !is_deleted_in(&tenant->job, &planner->blocks[b->id].entry))
            single_add(work, &tenant->job, b, TIDE_COMPACTION_DOWNSAMPLE);
    }
}

/* Returns true if the job of a tenant replaces a raw block that has downsampled blocks. */
static bool drops_downsampled(const struct tide__planner *planner, const struct tenant_plan *tenant)
{
    for (size_t i = 0; i < tenant->job.count; i++) {
        const struct tide_block_entry *source = &planner->blocks[tenant->job.blocks[i]].entry;

        if (tide_level_resolution_ms(source->level) == 0 &&
            has_coarsest(planner, tenant->first, tenant->end, source->index))
            return true;
    }
    return false;
}

/* ---- Retention by selector ---- */

/* Returns a hash of the retention tombstones for which the block is to be rewritten, or 0. It waits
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
        single_add(work, job, block, TIDE_COMPACTION_ERASE);
}

/* ---- Shared blocks ---- */

/* Counts the job that rewrites a block if it is shared, and selects it if the tenant has no other.
 */
static void shared_add(const struct tide__planner *planner, struct tide__job *job,
                       const struct tide__plan_block *block,
                       const struct tide__plan_options *options, struct tide__work *work)
{
    const struct tide__planner_block *b = &planner->blocks[block->id];

    if (b->entry.share == 0 || block->merge != 0 ||
        (!options->all && !options->unshares &&
         options->mono_ms - b->history.split_ms < tide_knobs.compaction_shared_wait_ms))
        return;
    work->merges++;
    work->bytes += block->bytes;
    if (job->count > 0)
        return;
    job->blocks[0] = block->id;
    job->count = 1;
    job->bytes = block->bytes;
    job->kind = TIDE_COMPACTION_MERGE;
}

/* Plans to rewrite shared blocks without the data of other shards. Downsampled blocks go with
 * their raw block as long as that exists. */
static void shared_plan(const struct tide__planner *planner, struct tenant_plan *tenant,
                        const struct tide__plan_options *options, struct tide__work *work)
{
    for (size_t i = 0; i < tenant->block_count; i++)
        shared_add(planner, &tenant->job, &tenant->blocks[i], options, work);
    for (size_t i = 0; i < tenant->downsampled_count; i++)
        if (planner->blocks[tenant->downsampled[i].id].entry.share > 0 &&
            !has_raw_block(planner, tenant->first, tenant->end, tenant->downsampled[i].index))
            shared_add(planner, &tenant->job, &tenant->downsampled[i], options, work);
}

/* ---- All tenants ---- */

/* Returns the options for one tenant. If its total size is limited, its blocks must be small,
 * because only whole blocks are dropped. But the blocks of a day must become one to be downsampled.
 */
static struct tide__plan_options options_of(const struct tide_compactor_options *compactor,
                                            const struct tide__plan_options *options,
                                            const struct tide_block_entry *block, bool downsamples)
{
    const uint64_t bytes_max =
        compactor->tenant_bytes_max == NULL
            ? 0
            : compactor->tenant_bytes_max(compactor->context, block->tenant, block->signal);
    struct tide__plan_options own = *options;

    own.downsamples = downsamples;
    if (bytes_max > 0)
        own.bytes_max = tide_min_u64(own.bytes_max, bytes_max / TENANT_BLOCKS_MIN);
    if (bytes_max > 0 && !downsamples)
        own.day_bytes_max = tide_min_u64(own.day_bytes_max, bytes_max / TENANT_BLOCKS_MIN);
    return own;
}

void tide__work_deinit(struct tide__work *work)
{
    tide_mem_free(work->jobs);
    tide_mem_free(work->blocks);
    *work = (struct tide__work){.jobs = NULL};
}

/* A tenant has one job for each listing. Its signals take turns: the one that was compacted longest
 * ago comes first. */
static enum tide_err job_add(struct tide__work *work, const struct tide__job *job)
{
    struct tide__job *last = work->job_count == 0 ? NULL : &work->jobs[work->job_count - 1];
    enum tide_err err;

    if (last != NULL && tide_slice_eq(last->tenant, job->tenant)) {
        if (job->compacted_index < last->compacted_index)
            *last = *job;
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&work->jobs, &work->job_capacity, work->job_count + 1,
                        sizeof(*work->jobs));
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
        .downsampled = tide_mem_array(planner->block_count, sizeof(*tenant.downsampled)),
        .tombstones = tide_mem_array(planner->tombstone_count, sizeof(*tenant.tombstones))};
    enum tide_err err = TIDE_OK;

    tide__work_deinit(work);
    work->blocks = tide_mem_array(planner->block_count, sizeof(*work->blocks));
    if (tenant.blocks == NULL || tenant.downsampled == NULL || tenant.tombstones == NULL ||
        work->blocks == NULL)
        err = TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && tenant.end < planner->block_count) {
        const struct tide_block_entry *first = &planner->blocks[tenant.end].entry;
        const struct tide_block_ops *ops =
            tide_signals_block_ops(&compactor->signals, first->signal);
        struct tide__plan_options own = options_of(
            compactor, options, first, downsamples && ops != NULL && ops->can_downsample != NULL);

        tenant_next(planner, work, &tenant);
        if (ops == NULL)
            continue;
        own.size_tiered = ops->is_size_tiered;
        tenant_fill(planner, options, until, &tenant, work);
        merges_plan(&tenant, &own, work);
        downsampling_plan(planner, &tenant, ops->can_downsample, downsamples, options, work);
        for (size_t i = 0; i < tenant.block_count; i++)
            if (options->all || ops->neighbour_ms == 0 ||
                options->mono_ms - tenant.blocks[i].seen_ms >= ops->neighbour_ms)
                retention_plan(planner, &tenant.job, &tenant.blocks[i], work);
        for (size_t i = 0; i < tenant.downsampled_count; i++)
            if (!has_raw_block(planner, tenant.first, tenant.end, tenant.downsampled[i].index))
                retention_plan(planner, &tenant.job, &tenant.downsampled[i], work);
        shared_plan(planner, &tenant, options, work);
        tenant.job.stays_downsampled = !downsamples && drops_downsampled(planner, &tenant);
        if (tenant.job.count > 0)
            err = job_add(work, &tenant.job);
    }
    tide_mem_free(tenant.blocks);
    tide_mem_free(tenant.downsampled);
    tide_mem_free(tenant.tombstones);
    return err;
}

/* ---- Results of merges ---- */

void tide__planner_merged(struct tide__planner *planner, const struct tide__job *job,
                          const struct tide__new_block *made, size_t count)
{
    int64_t seen_ms = INT64_MAX;

    if (job->kind == TIDE_COMPACTION_DOWNSAMPLE)
        planner->blocks[job->blocks[0]].history.was_downsampled = true;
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

    TIDE_ASSERT(job->kind == TIDE_COMPACTION_ERASE && job->count == 1);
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
