/* Divides a source into tasks, so that each sample belongs to exactly one task. Threads read the
 * tasks independently, and the journal records their progress.
 *
 * A server is simply divided at the multiples of the step.
 *
 * Blocks are harder, because several may have samples of the same series and time: the copies from
 * Mimir's ingesters, or the replicas of an HA pair. Only a thread that reads them together can
 * choose among these samples. So the plan has three steps:
 *
 * 1. Blocks with the same tenant and external labels, apart from replica labels, form a group.
 * 2. For each resolution, the time of a group is cut into ranges, from the earliest time on. A
 *    range ends with the longest block at its start, so blocks are mostly read in one piece.
 * 3. Each range becomes a task with all blocks of the resolution that overlap it. A range with a
 *    single large block becomes several tasks, the parts, each of which takes some of its series.
 *
 * Queries prefer raw samples to the downsampled data of their series, so that is imported only
 * where there are none. A downsampled copy of a raw block is skipped. Other raw blocks join the
 * tasks of the downsampled ones that they overlap, to say which series to leave out.
 *
 *     raw                |---A---|
 *     raw                    |---B---|           |---D---|
 *     downsampled        |-------------C-------------|
 *     raw tasks          |  AB   | B |           |   D   |
 *     downsampled task   |      C without ABD        |
 *
 * The id of a task is a hash of its tenant, range, part and blocks. If the source has changed since
 * an earlier run, the tasks that differ get new ids, and the journal does not apply to them. */
#include "import_private.h"

#include "tide/base/compare.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/object/object.h"
#include "tide/tenant/tenant.h"

#include <inttypes.h>
#include <math.h>
#include <unistd.h>

/* Each part of a block reads the symbol table again, which takes longer from a bucket. */
#define PART_SAMPLES 1e6
#define BUCKET_PART_SAMPLES 1e8
#define PARTS_MAX 16
/* Ten years in steps of five minutes. */
#define TASKS_MAX 1100000u

struct import_location {
    struct tide_objects *bucket;
    struct tide_tsdb_folders folders;
};

static enum tide_err add_task(struct import_plan *plan, struct import_task task,
                              struct tide_diag *diag)
{
    const int64_t numbers[] = {task.range.start_ms, task.range.end_ms, task.part, task.part_count};

    TIDE_ASSERT(task.range.start_ms < task.range.end_ms);
    TIDE_ASSERT(task.share > 0);
    /* The parts of different blocks would not have the same series. */
    TIDE_ASSERT(task.part_count <= 1 || task.block_count == 1);
    if (plan->task_count == TASKS_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "too many time ranges: use a later --from or a longer --step");
    if (tide_mem_grow((void **)&plan->tasks, &plan->task_capacity, plan->task_count + 1,
                      sizeof(task)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    task.id = tide_hash64(TIDE_MAP_KEY(numbers), tide_hash64(tide_slice_str(task.tenant), 0));
    task.id += (uint64_t)task.resolution_ms;
    for (size_t i = 0; i < task.block_count; i++) {
        const struct tide_tsdb_folder *folder = task.blocks[i]->folder;

        task.id += tide_labels_fingerprint(folder->labels, 0);
        task.id = tide_hash64(tide_slice_str(folder->meta.ulid), task.id);
    }
    plan->tasks[plan->task_count++] = task;
    return TIDE_OK;
}

static const char *default_tenant(const struct tide_import_options *options)
{
    return options->target.tenant != NULL ? options->target.tenant : "";
}

static enum tide_err plan_remote(const struct tide_import_options *options,
                                 struct import_plan *plan, struct tide_diag *diag)
{
    struct import_task task = {.tenant = default_tenant(options),
                               .range.end_ms = options->range.start_ms};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(options->step_ms > 0);
    while (err == TIDE_OK && task.range.end_ms < options->range.end_ms) {
        const int64_t start_ms = task.range.end_ms;
        const int64_t next_ms = (tide_floor_div(start_ms, options->step_ms) + 1) * options->step_ms;

        task.range =
            (struct tide_import_range){start_ms, tide_min_i64(next_ms, options->range.end_ms)};
        task.share = (double)(task.range.end_ms - start_ms);
        err = add_task(plan, task, diag);
    }
    return err;
}

/* ---- Finding blocks ---- */

/* Returns the fraction of a block's time that is in the range. */
static double overlap(const struct tide_tsdb_meta *meta, struct tide_import_range range)
{
    const int64_t start_ms = tide_max_i64(meta->start_ms, range.start_ms);
    const int64_t end_ms = tide_min_i64(meta->end_ms, range.end_ms);

    return start_ms >= end_ms ? 0
                              : (double)(end_ms - start_ms) /
                                    (double)((uint64_t)meta->end_ms - (uint64_t)meta->start_ms);
}

static bool is_replica_label(const struct tide_import_options *options, struct tide_slice name)
{
    for (size_t i = 0; i < options->replica_labels.count; i++)
        if (tide_slice_eq(name, tide_slice_str(options->replica_labels.items[i])))
            return true;
    return false;
}

/* Sorts the external labels of a block into tenant, replica and the rest. */
static enum tide_err classify_labels(const struct tide_import_options *options,
                                     struct tide_arena *arena, struct import_block *block)
{
    const struct tide_labels all = block->folder->labels;
    struct tide_label *pairs = tide_arena_new_array(arena, all.count + 1, sizeof(*pairs));

    block->labels.pairs = pairs;
    block->tenant = block->folder->tenant != NULL ? block->folder->tenant : default_tenant(options);
    for (size_t i = 0; pairs != NULL && i < all.count; i++) {
        const struct tide_label label = all.pairs[i];
        const struct tide_slice given = tide_labels_get(options->labels, label.name);

        if (options->tenant_label != NULL &&
            tide_slice_eq(label.name, tide_slice_str(options->tenant_label)))
            block->tenant = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(label.value));
        else if (is_replica_label(options, label.name))
            block->replica += tide_label_fingerprint(label.name, label.value, 0);
        else
            pairs[block->labels.count++] =
                (struct tide_label){label.name, given.len > 0 ? given : label.value};
    }
    return pairs == NULL || block->tenant == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err add_block(const struct tide_import_options *options, struct import_plan *plan,
                               struct import_block block)
{
    const struct tide_tsdb_folder *folder = block.folder;
    struct tide_diag why = folder->damage;

    if (folder->is_deleted) {
        printf("%s: skipped: it is marked for deletion\n", folder->path);
        return TIDE_OK;
    }
    if (classify_labels(options, plan->arena, &block) != TIDE_OK ||
        tide_mem_grow((void **)&plan->blocks, &plan->block_capacity, plan->block_count + 1,
                      sizeof(block)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    if (folder->meta.start_ms >= folder->meta.end_ms)
        tide_diag_set(&why, "%s/meta.json: maxTime is not after minTime", folder->path);
    if (folder->resolution_ms != 0 && folder->resolution_ms != tide_resolutions_ms[0] &&
        folder->resolution_ms != tide_resolutions_ms[1])
        tide_diag_set(&why, "%s/meta.json: the resolution is neither 5 minutes nor 1 hour",
                      folder->path);
    if (why.text[0] != '\0' ||
        (block.tenant[0] != '\0' &&
         tide_tenant_check(folder->path, tide_slice_str(block.tenant), &why) != TIDE_OK)) {
        plan->unreadable_blocks++;
        fprintf(stderr, "tidemark import: %s; continuing with the next block\n", why.text);
    } else if (overlap(&folder->meta, options->range) > 0) {
        plan->blocks[plan->block_count++] = block;
    }
    return TIDE_OK;
}

static enum tide_err add_location(const struct tide_import_options *options,
                                  struct import_plan *plan, const char *path,
                                  struct tide_diag *diag)
{
    const struct tide_objects_options store = {.url = path, .path_style = options->path_style};
    const char *wal = tide_arena_printf(plan->arena, "%s/wal", path);
    struct import_location *at = &plan->locations[plan->location_count++];
    enum tide_err err =
        strstr(path, "://") != NULL ? tide_objects_open(&store, &at->bucket, diag) : TIDE_OK;
    const struct tide_tsdb_location location = {at->bucket, at->bucket != NULL ? "" : path,
                                                options->all_tenants};

    if (err == TIDE_OK && wal == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide_tsdb_find_at(&location, &at->folders, diag);
    if (err == TIDE_OK && at->folders.count == 0)
        err =
            tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "%s: no Prometheus block found%s", path,
                          options->all_tenants ? " in the folder of a tenant"
                                               : "; a folder for each tenant needs --all-tenants");
    for (size_t i = 0; err == TIDE_OK && i < at->folders.count; i++)
        err =
            add_block(options, plan,
                      (struct import_block){.folder = &at->folders.items[i], .bucket = at->bucket});
    if (wal != NULL && access(wal, F_OK) == 0)
        fprintf(stderr,
                "tidemark import: %s: the WAL is not imported: it has up to three hours of the "
                "newest samples. A snapshot includes them: POST /api/v1/admin/tsdb/snapshot\n",
                wal);
    return err;
}

/* ---- Tasks of blocks ---- */

struct group {
    struct import_block *blocks; /* Sorted by start. */
    size_t count;
    int64_t resolution_ms; /* The one that is being planned. */
};

/* Returns whether the group has a block with the same samples at another resolution. A block that
 * only overlaps it, such as a backfill of some rules, may have quite different series. */
static bool has_copy(struct group group, const struct import_block *block, int64_t resolution_ms)
{
    const struct tide_tsdb_meta *own = &block->folder->meta;

    for (size_t i = 0; i < group.count && group.blocks[i].folder->meta.start_ms <= own->start_ms;
         i++) {
        const struct tide_tsdb_folder *f = group.blocks[i].folder;

        if (f->resolution_ms == resolution_ms && group.blocks[i].replica == block->replica &&
            f->meta.start_ms == own->start_ms && f->meta.end_ms == own->end_ms &&
            f->meta.series >= own->series)
            return true;
    }
    return false;
}

/* Marks the blocks of a group that are imported, and says so of downsampled ones. */
static void choose_blocks(const struct tide_import_options *options, struct group group)
{
    const int64_t hour_ms = tide_resolutions_ms[TIDE_RESOLUTIONS - 1];

    for (struct import_block *block = group.blocks; block < group.blocks + group.count; block++) {
        const struct tide_tsdb_folder *f = block->folder;

        if (f->resolution_ms > 0 && has_copy(group, block, 0))
            printf("%s: skipped: it is downsampled, and a raw block has its samples\n", f->path);
        else if (f->resolution_ms == tide_resolutions_ms[0] && options->hourly_only &&
                 has_copy(group, block, hour_ms))
            printf("%s: skipped: an hourly block has its data\n", f->path);
        else
            block->is_used = true;
        if (block->is_used && f->resolution_ms > 0)
            printf("%s: downsampled to %" PRId64 " s; used where no raw block has the series\n",
                   f->path, f->resolution_ms / 1000);
    }
}

static bool is_planned(struct group group, const struct import_block *block)
{
    return block->is_used && block->folder->resolution_ms == group.resolution_ms;
}

/* Ends a range where the blocks at its start end. The blocks are sorted by start, so these come
 * first. If there is none, the range is a gap that ends with the next block. */
static void cut_range(struct group group, struct tide_import_range *range)
{
    int64_t end_ms = range->start_ms;

    for (const struct import_block *block = group.blocks; block < group.blocks + group.count;
         block++) {
        const struct tide_tsdb_meta *meta = &block->folder->meta;

        if (!is_planned(group, block))
            continue;
        if (meta->start_ms > range->start_ms) {
            end_ms = end_ms > range->start_ms ? end_ms : meta->start_ms;
            break;
        }
        end_ms = tide_max_i64(end_ms, meta->end_ms);
    }
    if (end_ms > range->start_ms)
        range->end_ms = tide_min_i64(range->end_ms, end_ms);
    TIDE_ASSERT(range->start_ms < range->end_ms); /* Otherwise planning would never end. */
}

static enum tide_err plan_range(struct import_plan *plan, struct group group,
                                struct tide_import_range range, struct tide_diag *diag)
{
    struct import_task task = {.tenant = group.blocks[0].tenant,
                               .range = range,
                               .resolution_ms = group.resolution_ms,
                               .part_count = 1};
    size_t begun = 0;
    enum tide_err err = TIDE_OK;

    while (begun < group.count && group.blocks[begun].folder->meta.start_ms < range.end_ms)
        begun++;
    task.blocks = tide_arena_new_array(plan->arena, begun + 1, sizeof(struct import_block *));
    if (task.blocks == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (struct import_block *block = group.blocks; block < group.blocks + begun; block++) {
        const double fraction = overlap(&block->folder->meta, range);

        if (fraction == 0 || (!is_planned(group, block) && block->folder->resolution_ms > 0))
            continue;
        /* The whole task gets the tenant and the labels of its first block. */
        TIDE_ASSERT(strcmp(block->tenant, task.tenant) == 0);
        TIDE_ASSERT(tide_labels_eq(block->labels, group.blocks[0].labels));
        task.blocks[task.block_count++] = block;
        if (is_planned(group, block))
            task.share += 1 + fraction * (double)block->folder->meta.samples;
    }
    if (task.share == 0)
        return TIDE_OK;
    /* A share is about a number of samples until the plan is complete. Each part of a downsampled
     * block leaves blocks that are never merged, so it has few parts, too. */
    if (task.block_count == 1) {
        const bool is_cheap = task.blocks[0]->bucket == NULL && task.resolution_ms == 0;

        task.part_count = (uint32_t)fmin(
            PARTS_MAX, 1 + task.share / (is_cheap ? PART_SAMPLES : BUCKET_PART_SAMPLES));
    }
    task.share /= task.part_count;
    for (; err == TIDE_OK && task.part < task.part_count; task.part++)
        err = add_task(plan, task, diag);
    return err;
}

static enum tide_err plan_group(struct import_plan *plan, struct group group,
                                struct tide_import_range rest, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && group.count > 0 && rest.start_ms < rest.end_ms) {
        struct tide_import_range range = rest;

        cut_range(group, &range);
        err = plan_range(plan, group, range, diag);
        rest.start_ms = range.end_ms;
        while (group.count > 0 && group.blocks[0].folder->meta.end_ms <= rest.start_ms)
            group = (struct group){group.blocks + 1, group.count - 1, group.resolution_ms};
    }
    return err;
}

static int compare_groups(const struct import_block *a, const struct import_block *b)
{
    const int order = strcmp(a->tenant, b->tenant);

    return order != 0 ? order : tide_labels_cmp(a->labels, b->labels);
}

static int compare_blocks(const void *a, const void *b)
{
    const struct tide_tsdb_folder *x = ((const struct import_block *)a)->folder;
    const struct tide_tsdb_folder *y = ((const struct import_block *)b)->folder;
    int order = compare_groups(a, b);

    if (order == 0)
        order = tide_compare_i64(&x->meta.start_ms, &y->meta.start_ms);
    return order != 0 ? order : strcmp(x->path, y->path);
}

static enum tide_err plan_blocks(const struct tide_import_options *options,
                                 struct import_plan *plan, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    plan->arena = tide_arena_new(0);
    plan->locations = tide_mem_array((size_t)options->path_count, sizeof(*plan->locations));
    if (plan->arena == NULL || plan->locations == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (int i = 0; err == TIDE_OK && i < options->path_count; i++)
        err = add_location(options, plan, options->paths[i], diag);
    tide_sort(plan->blocks, plan->block_count, sizeof(*plan->blocks), compare_blocks);
    for (size_t first = 0, end = 0; err == TIDE_OK && first < plan->block_count; first = end) {
        struct group group = {.blocks = plan->blocks + first};

        while (end < plan->block_count && compare_groups(group.blocks, &plan->blocks[end]) == 0)
            end++;
        group.count = end - first;
        choose_blocks(options, group);
        err = plan_group(plan, group, options->range, diag);
        for (size_t i = 0; err == TIDE_OK && i < TIDE_RESOLUTIONS; i++) {
            group.resolution_ms = tide_resolutions_ms[i];
            err = plan_group(plan, group, options->range, diag);
        }
    }
    return err;
}

static int compare_tasks(const void *a, const void *b)
{
    const struct import_task *x = a, *y = b;
    int order = strcmp(x->tenant, y->tenant);

    if (order == 0) /* Downsampled data comes first, so that a missing right shows at once. */
        order = tide_compare_i64(&y->resolution_ms, &x->resolution_ms);
    if (order == 0)
        order = tide_compare_i64(&x->range.start_ms, &y->range.start_ms);
    return order != 0 ? order : tide_compare_u32(&x->part, &y->part);
}

static bool has_downsampled_task(const struct import_plan *plan)
{
    for (size_t i = 0; i < plan->task_count; i++)
        if (plan->tasks[i].resolution_ms > 0)
            return true;
    return false;
}

/* A block without its meta.json may be another replica, or have the raw samples of a downsampled
 * block. What is imported in its place would double or hide its samples after a repair. */
static enum tide_err check_unknown_blocks(const struct tide_import_options *options,
                                          const struct import_plan *plan, struct tide_diag *diag)
{
    if (options->dry_run || options->verify ||
        (options->replica_labels.count == 0 && !has_downsampled_task(plan)))
        return TIDE_OK;
    for (size_t i = 0; i < plan->location_count; i++) {
        const struct tide_tsdb_folders *folders = &plan->locations[i].folders;

        for (const struct tide_tsdb_folder *f = folders->items; f < folders->items + folders->count;
             f++)
            if (!f->is_deleted && f->damage.text[0] != '\0')
                return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                     "%s: with replicas or downsampled data, all blocks must be "
                                     "known; repair this one, or move it away",
                                     f->path);
    }
    return TIDE_OK;
}

enum tide_err tide__import_plan_make(const struct tide_import_options *options,
                                     struct import_plan *plan, struct tide_diag *diag)
{
    enum tide_err err = options->path_count > 0 ? plan_blocks(options, plan, diag)
                                                : plan_remote(options, plan, diag);
    double all = 0;

    if (err == TIDE_OK)
        err = check_unknown_blocks(options, plan, diag);
    tide_sort(plan->tasks, plan->task_count, sizeof(*plan->tasks), compare_tasks);
    for (size_t i = 0; i < plan->task_count; i++)
        all += plan->tasks[i].share;
    for (size_t i = 0; i < plan->task_count; i++)
        plan->tasks[i].share /= all;
    if (err == TIDE_OK && !options->verify && has_downsampled_task(plan))
        fputs(
            "tidemark import: downsampled blocks lack the first and last sample of each window, so "
            "the rate of native histograms is too high after a reset; import raw blocks where they "
            "exist\n",
            stderr);
    return err;
}

void tide__import_plan_deinit(struct import_plan *plan)
{
    for (size_t i = 0; i < plan->location_count; i++) {
        tide_tsdb_folders_deinit(&plan->locations[i].folders);
        tide_objects_close(plan->locations[i].bucket);
    }
    tide_mem_free(plan->locations);
    tide_mem_free(plan->blocks);
    tide_mem_free(plan->tasks);
    tide_arena_free(plan->arena);
}
