#include "downsample_private.h"
#include "job_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* After a failed merge, its blocks are skipped for a minute. The delay doubles with each further
 * failure, up to a day. */
#define RETRY_MS INT64_C(60000)
#define RETRY_DOUBLINGS_MAX 10u
/* A tenant that reaches its size limit has at least this many blocks in a shard. */
#define TENANT_PARTS 8u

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
    const struct tide__known *x = a, *y = b;

    return x->key < y->key ? -1 : x->key > y->key;
}

/* Gets all kept entries, sorted by key. */
static enum tide_err known_all(const struct tide__survey *survey, struct tide__known **out,
                               size_t *count)
{
    const size_t all = survey->block_count + survey->tombstone_count + survey->heir_count;
    struct tide__known *known = tide_mem_array(all, sizeof(*known));

    if (known == NULL)
        return TIDE_ERR_NO_MEMORY;
    *count = 0;
    for (size_t i = 0; i < survey->block_count; i++)
        known[(*count)++] = survey->blocks[i].known;
    for (size_t i = 0; i < survey->tombstone_count; i++)
        known[(*count)++] = survey->tombstones[i].known;
    for (size_t i = 0; i < survey->heir_count; i++)
        known[(*count)++] = survey->heirs[i];
    if (*count > 0)
        qsort(known, *count, sizeof(*known), by_key);
    *out = known;
    return TIDE_OK;
}

/* ---- Reading the catalog ---- */

struct look {
    struct tide__survey *survey; /* The new survey. */
    struct tide__known *known;
    size_t known_count;
    int64_t mono_ms;
    enum tide_err err;
};

static struct tide__known known_find(const struct look *look, uint64_t key)
{
    const struct tide__known wanted = {.key = key, .seen_ms = look->mono_ms};
    const struct tide__known *found =
        bsearch(&wanted, look->known, look->known_count, sizeof(wanted), by_key);

    return found != NULL ? *found : wanted;
}

static bool copied(struct tide_arena *arena, struct tide_slice *slice)
{
    const struct tide_slice copy = tide_arena_copy(arena, *slice);
    const bool ok = copy.ptr != NULL || slice->len == 0;

    *slice = copy;
    return ok;
}

static void block_look(void *context, const struct tide_block_entry *entry)
{
    struct look *look = context;
    struct tide__survey *s = look->survey;
    struct tide__survey_block block = {.entry = *entry,
                                       .known = known_find(look, key_of_block(entry->name))};

    if (block.known.index == 0)
        block.known.index = entry->index;
    if (look->err == TIDE_OK)
        look->err = tide_mem_grow((void **)&s->blocks, &s->block_capacity, s->block_count + 1,
                                  sizeof(*s->blocks));
    if (look->err != TIDE_OK)
        return;
    s->bytes += entry->bytes;
    if (!copied(s->arena, &block.entry.tenant) || !copied(s->arena, &block.entry.name))
        look->err = TIDE_ERR_NO_MEMORY;
    else
        s->blocks[s->block_count++] = block;
}

static void tombstone_look(void *context, const struct tide_tombstone *tombstone)
{
    struct look *look = context;
    struct tide__survey *s = look->survey;
    struct tide__survey_tombstone *to;

    if (look->err == TIDE_OK)
        look->err = tide_mem_grow((void **)&s->tombstones, &s->tombstone_capacity,
                                  s->tombstone_count + 1, sizeof(*s->tombstones));
    if (look->err != TIDE_OK)
        return;
    to = &s->tombstones[s->tombstone_count];
    to->known = known_find(look, key_of_tombstone(tombstone));
    look->err = tide_tombstone_copy(s->arena, tombstone, &to->tombstone);
    s->tombstone_count += look->err == TIDE_OK;
}

void tide__survey_deinit(struct tide__survey *survey)
{
    for (size_t i = 0; i < survey->tombstone_count; i++)
        tide_tombstone_release(&survey->tombstones[i].tombstone);
    tide_mem_free(survey->tombstones);
    tide_mem_free(survey->blocks);
    tide_mem_free(survey->heirs);
    tide_arena_free(survey->arena);
    *survey = (struct tide__survey){.arena = NULL};
}

static int by_tenant(const void *a, const void *b)
{
    const struct tide__survey_block *x = a, *y = b;
    const int order = tide_slice_cmp(x->entry.tenant, y->entry.tenant);

    return order != 0 ? order : tide_slice_cmp(x->entry.name, y->entry.name);
}

static int tombstones_by_tenant(const void *a, const void *b)
{
    const struct tide_tombstone *x = &((const struct tide__survey_tombstone *)a)->tombstone,
                                *y = &((const struct tide__survey_tombstone *)b)->tombstone;
    const int order = tide_slice_cmp(x->tenant, y->tenant);

    return order != 0 ? order : (x->index > y->index) - (x->index < y->index);
}

enum tide_err tide__survey_take(struct tide__survey *survey, const struct tide_catalog *catalog,
                                uint32_t shard, int64_t mono_ms, bool all, struct tide_diag *diag)
{
    struct tide__survey next = {.arena = tide_arena_new(0), .all = all};
    struct look look = {.survey = &next, .mono_ms = mono_ms};
    const struct tide_catalog_sink sink = {&look, block_look, tombstone_look};
    enum tide_err err =
        next.arena == NULL ? TIDE_ERR_NO_MEMORY : known_all(survey, &look.known, &look.known_count);

    if (err == TIDE_OK)
        err = catalog->list(catalog->context, shard, &sink, &next.index, diag);
    if (err == TIDE_OK)
        err = look.err;
    tide_mem_free(look.known);
    if (err != TIDE_OK) {
        tide__survey_deinit(&next);
        return err;
    }
    if (next.block_count > 0)
        qsort(next.blocks, next.block_count, sizeof(*next.blocks), by_tenant);
    if (next.tombstone_count > 0)
        qsort(next.tombstones, next.tombstone_count, sizeof(*next.tombstones),
              tombstones_by_tenant);
    tide__survey_deinit(survey);
    *survey = next;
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
static void tenant_next(const struct tide__survey *survey, struct tide__work *work,
                        struct tenant_plan *tenant)
{
    const struct tide_slice name = survey->blocks[tenant->end].entry.tenant;
    size_t low = 0, high = survey->tombstone_count;

    tenant->first = tenant->end;
    while (tenant->end < survey->block_count &&
           tide_slice_eq(survey->blocks[tenant->end].entry.tenant, name))
        tenant->end++;
    tenant->job = (struct tide__job){.blocks = &work->blocks[tenant->first], .tenant = name};
    TIDE_SEARCH(low, high, mid, tide_slice_cmp(survey->tombstones[mid].tombstone.tenant, name) < 0);
    for (high = low; high < survey->tombstone_count &&
                     tide_slice_eq(survey->tombstones[high].tombstone.tenant, name);)
        high++;
    tenant->job.tombstones = high > low ? &survey->tombstones[low] : NULL;
    tenant->job.tombstone_count = high - low;
}

static void tenant_fill(const struct tide__survey *survey, const struct tide__plan_options *options,
                        uint64_t until, struct tenant_plan *tenant, struct tide__work *work)
{
    tenant->block_count = tenant->row_count = tenant->tombstone_count = 0;
    for (size_t i = tenant->first; i < tenant->end; i++) {
        const struct tide__survey_block *b = &survey->blocks[i];
        const bool rows = tide_level_row_ms(b->entry.level) > 0;

        if (b->entry.level == 0 && b->known.index > until)
            continue;
        /* A request to merge everything reports failed blocks instead of waiting for them. */
        if (b->known.retry_ms > options->mono_ms || (options->all && b->known.retry_ms != 0)) {
            work->failed++;
            continue;
        }
        *(rows ? &tenant->rows[tenant->row_count++] : &tenant->blocks[tenant->block_count++]) =
            (struct tide__plan_block){.id = i,
                                      .min_ms = b->entry.min_ms,
                                      .max_ms = b->entry.max_ms,
                                      .bytes = b->entry.bytes,
                                      .index = b->entry.index,
                                      .seen_ms = b->known.seen_ms,
                                      .merged = b->entry.level > 0};
    }
    for (size_t i = 0; i < tenant->job.tombstone_count; i++) {
        const struct tide__survey_tombstone *t = &tenant->job.tombstones[i];

        if (t->tombstone.index <= until && !tide_tombstone_stands(&t->tombstone))
            tenant->tombstones[tenant->tombstone_count++] = (struct tide__plan_tombstone){
                t->tombstone.min_ms, t->tombstone.max_ms, t->tombstone.index, t->known.seen_ms};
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
static bool has_samples(const struct tide__survey *survey, size_t first, size_t end, uint64_t index)
{
    for (size_t i = first; i < end; i++)
        if (survey->blocks[i].entry.index == index &&
            tide_level_row_ms(survey->blocks[i].entry.level) == 0)
            return true;
    return false;
}

/* Returns true if any day of the block already has rows, even if their samples are gone. Two rows
 * for the same time would have the same timestamp, and only one would count. */
static bool are_rows_there(const struct tide__survey *survey, size_t first, size_t end,
                           const struct tide_block_entry *entry)
{
    for (size_t i = first; i < end; i++) {
        const struct tide_block_entry *rows = &survey->blocks[i].entry;

        if (tide_level_row_ms(rows->level) > 0 &&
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

        if (t->index > entry->index && !tide_tombstone_stands(t) && t->min_ms <= entry->max_ms &&
            t->max_ms >= entry->min_ms)
            return true;
    }
    return false;
}

/* Plans which rows of one tenant to create and to erase. */
static void rows_plan(const struct tide__survey *survey, struct tenant_plan *tenant,
                      bool downsamples, const struct tide__plan_options *options,
                      struct tide__work *work)
{
    for (size_t i = 0; i < tenant->row_count; i++) {
        const struct tide__plan_block *rows = &tenant->rows[i];

        if (tide__plan_deleted(rows, tenant->tombstones, tenant->tombstone_count, options) &&
            !has_samples(survey, tenant->first, tenant->end, rows->index))
            single_add(work, &tenant->job, rows, false);
    }
    for (size_t i = 0; downsamples && i < tenant->block_count; i++) {
        const struct tide__plan_block *b = &tenant->blocks[i];

        if (tide__rows_wanted(tenant->blocks, tenant->block_count, i, options) &&
            !are_rows_there(survey, tenant->first, tenant->end, &survey->blocks[b->id].entry) &&
            !is_deleted_in(&tenant->job, &survey->blocks[b->id].entry))
            single_add(work, &tenant->job, b, true);
    }
}

/* ---- Retention by selector ---- */

/* Returns a hash of the standing tombstones for which the block is to be rewritten, or 0. It waits
 * until all its samples are past the retention: otherwise it would be rewritten again and again. A
 * request to merge everything erases what is past it now. */
static uint64_t standing_in(const struct tide__survey *survey, const struct tide__job *job,
                            const struct tide_block_entry *entry)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < job->tombstone_count; i++) {
        const struct tide_tombstone *t = &job->tombstones[i].tombstone;
        const uint64_t until[2] = {t->index, t->max_ms < entry->max_ms ? (uint64_t)t->max_ms : 0};

        if (!tide_tombstone_stands(t) || t->max_ms < (survey->all ? entry->min_ms : entry->max_ms))
            continue;
        hash = tide_hash64((struct tide_slice){(const uint8_t *)until, sizeof(until)}, hash) | 1;
    }
    return hash;
}

/* Plans to rewrite a block that belongs to no merge, if it may have samples past the retention of
 * their selector. */
static void standing_plan(const struct tide__survey *survey, struct tide__job *job,
                          const struct tide__plan_block *block, struct tide__work *work)
{
    const struct tide__survey_block *b = &survey->blocks[block->id];
    const uint64_t standing = block->merge == 0 ? standing_in(survey, job, &b->entry) : 0;

    if (standing != 0 && standing != b->known.searched)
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

    if (bytes_max > 0 && bytes_max / TENANT_PARTS < own.bytes_max)
        own.bytes_max = bytes_max / TENANT_PARTS;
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

enum tide_err tide__survey_plan(const struct tide__survey *survey,
                                const struct tide_compactor_options *compactor,
                                const struct tide__plan_options *options, uint64_t until,
                                struct tide__work *work)
{
    const bool downsamples =
        compactor->downsamples != NULL && compactor->downsamples(compactor->context);
    struct tenant_plan tenant = {
        .blocks = tide_mem_array(survey->block_count, sizeof(*tenant.blocks)),
        .rows = tide_mem_array(survey->block_count, sizeof(*tenant.rows)),
        .tombstones = tide_mem_array(survey->tombstone_count, sizeof(*tenant.tombstones))};
    enum tide_err err = TIDE_OK;

    tide__work_deinit(work);
    work->blocks = tide_mem_array(survey->block_count, sizeof(*work->blocks));
    if (tenant.blocks == NULL || tenant.rows == NULL || tenant.tombstones == NULL ||
        work->blocks == NULL)
        err = TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK && tenant.end < survey->block_count) {
        const struct tide__plan_options own =
            options_of(compactor, options, survey->blocks[tenant.end].entry.tenant);

        tenant_next(survey, work, &tenant);
        tenant_fill(survey, options, until, &tenant, work);
        merges_plan(&tenant, &own, work);
        rows_plan(survey, &tenant, downsamples, options, work);
        for (size_t i = 0; i < tenant.block_count; i++)
            standing_plan(survey, &tenant.job, &tenant.blocks[i], work);
        for (size_t i = 0; i < tenant.row_count; i++)
            if (!has_samples(survey, tenant.first, tenant.end, tenant.rows[i].index))
                standing_plan(survey, &tenant.job, &tenant.rows[i], work);
        if (tenant.job.count > 0)
            err = job_add(work, &tenant.job);
    }
    tide_mem_free(tenant.blocks);
    tide_mem_free(tenant.rows);
    tide_mem_free(tenant.tombstones);
    return err;
}

/* ---- Results of merges ---- */

void tide__survey_merged(struct tide__survey *survey, const struct tide__job *job,
                         const struct tide__made *made, size_t count)
{
    int64_t seen_ms = INT64_MAX;

    for (size_t i = 0; i < job->count; i++) {
        const int64_t block_ms = survey->blocks[job->blocks[i]].known.seen_ms;

        seen_ms = block_ms < seen_ms ? block_ms : seen_ms;
    }
    if (tide_mem_grow((void **)&survey->heirs, &survey->heir_capacity, survey->heir_count + count,
                      sizeof(*survey->heirs)) != TIDE_OK)
        return; /* The new blocks start to wait from now on. */
    for (size_t i = 0; i < count; i++)
        survey->heirs[survey->heir_count++] = (struct tide__known){
            .key = key_of_block(tide_slice_str(made[i].name.text)), .seen_ms = seen_ms};
}

void tide__survey_searched(struct tide__survey *survey, const struct tide__job *job)
{
    struct tide__survey_block *block = &survey->blocks[job->blocks[0]];

    block->known.searched = standing_in(survey, job, &block->entry);
}

void tide__survey_failed(struct tide__survey *survey, const struct tide__job *job,
                         const struct tide_block_entry *bad, int64_t mono_ms)
{
    for (size_t i = 0; i < job->count; i++) {
        struct tide__survey_block *block = &survey->blocks[job->blocks[i]];
        struct tide__known *known = &block->known;

        if (bad != NULL && bad != &block->entry)
            continue;
        known->retry_ms = mono_ms + (RETRY_MS << known->failures);
        if (known->failures < RETRY_DOUBLINGS_MAX)
            known->failures++;
    }
}

void tide__survey_forgive(struct tide__survey *survey)
{
    for (size_t i = 0; i < survey->block_count; i++)
        survey->blocks[i].known.retry_ms = 0;
}
