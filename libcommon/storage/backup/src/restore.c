/* Verifies and restores the blocks of a backup. The shard of an item depends on the store, so the
 * signal rewrites the blocks for the store that gets them. It reads a group of blocks at a time:
 * those of one tenant, signal, resolution and block range. Several threads take groups, the
 * newest first, because dashboards and alerts need those most. A group is verified just before it
 * is rewritten, so that the first data arrives at once, and a bad block costs only its own. */
#include "selection_private.h"
#include "verify_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/thread.h"
#include "tide/signal/block_name.h"

#include "backup.pb-c.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define THREADS 4u

struct restore {
    const struct tide_backup_options *options;
    struct tide_sharding sharding;
    uint64_t old_identity_seed; /* The store that was backed up had this seed. */
    struct tide_slice as;
    struct tide_arena *arena;
    struct tide_block_entry *blocks;
    size_t block_count;
    struct tide_tombstone *tombstones;
    size_t tombstone_count;
    struct complement complement;

    pthread_mutex_t lock; /* Guards the rest. Only the callbacks are called under it. */
    size_t taken;         /* Blocks that threads have taken, from the end of the list. */
    uint64_t items[TIDE_SIGNALS];
    enum tide_err err; /* The first error, which stops all threads. */
    struct tide_diag diag;
};

/* ---- The manifest ---- */

/* Decodes the blocks and tombstones to restore. Call restore_deinit() also after an error. */
static enum tide_err restore_init(struct restore *restore, const Backup__Backup *manifest,
                                  struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    pthread_mutex_init(&restore->lock, NULL);
    restore->arena = tide_arena_new(0);
    restore->blocks = tide_mem_array(manifest->n_blocks, sizeof(*restore->blocks));
    restore->tombstones = tide_mem_array(manifest->n_tombstones, sizeof(*restore->tombstones));
    if (restore->arena == NULL || restore->blocks == NULL || restore->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < manifest->n_blocks; i++) {
        struct tide_block_entry *block = &restore->blocks[restore->block_count];

        err = tide_block_entry_from_message(manifest->blocks[i], block);
        if (err == TIDE_OK && tide_backup_selects(restore->options, manifest->blocks[i]))
            restore->block_count++;
    }
    for (size_t i = 0; err == TIDE_OK && i < manifest->n_tombstones; i++) {
        err = tide_tombstone_from_message(manifest->tombstones[i], restore->arena,
                                          &restore->tombstones[restore->tombstone_count]);
        restore->tombstone_count += err == TIDE_OK;
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "failed to decode the manifest of the backup");
    return tide__backup_complement_init(restore->options->selection, restore->arena,
                                        &restore->complement, diag);
}

static void restore_deinit(struct restore *restore)
{
    tide__backup_complement_deinit(&restore->complement);
    for (size_t i = 0; i < restore->tombstone_count; i++)
        tide_tombstone_release(&restore->tombstones[i]);
    tide_mem_free(restore->tombstones);
    tide_mem_free(restore->blocks);
    tide_arena_free(restore->arena);
    pthread_mutex_destroy(&restore->lock);
}

static enum tide_err block_open(void *context, const struct tide_block_entry *entry,
                                struct tide_blob *out, struct tide_diag *diag)
{
    const struct restore *restore = context;
    struct tide_block_name name;

    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(entry->name));
    return tide_objects_get(restore->options->repository->objects, name.text, out, diag);
}

static void report_progress(const struct restore *restore, size_t done)
{
    if (restore->options->progress != NULL)
        restore->options->progress(restore->options->context, done, restore->block_count);
}

/* Verifies a block, and reports it if it is missing or corrupt, which is no error. */
static enum tide_err block_verify(struct restore *restore, const struct tide_block_entry *block,
                                  bool *is_intact, struct tide_diag *diag)
{
    const struct tide_backup_options *options = restore->options;
    struct tide_diag cause = {""};
    struct tide_mover mover = tide__backup_mover(options); /* Each thread needs its own. */
    struct tide_block_name name;
    enum tide_err err;

    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->name));
    err = tide_mover_verify(&mover, options->repository->objects, name.text, block, &cause);
    *is_intact = err == TIDE_OK;
    if (*is_intact)
        return TIDE_OK;
    if (!tide__backup_is_damage(err))
        return tide_diag_err(diag, err, "%s", cause.text);
    pthread_mutex_lock(&restore->lock);
    if (options->bad_block != NULL)
        options->bad_block(options->context, block->name, cause.text);
    pthread_mutex_unlock(&restore->lock);
    return TIDE_OK;
}

enum tide_err tide_backup_verify(const struct tide_backup_options *options,
                                 const Backup__Backup *manifest, size_t *count, size_t *bad,
                                 struct tide_diag *diag)
{
    struct restore restore = {.options = options};
    enum tide_err err = restore_init(&restore, manifest, diag);

    *count = restore.block_count;
    *bad = 0;
    for (size_t i = 0; err == TIDE_OK && i < restore.block_count; i++) {
        bool is_intact;

        report_progress(&restore, i);
        err = block_verify(&restore, &restore.blocks[i], &is_intact, diag);
        *bad += err == TIDE_OK && !is_intact;
    }
    restore_deinit(&restore);
    return err;
}

/* ---- Groups ---- */

static int64_t range_of(int64_t ms)
{
    return ms / TIDE_BLOCK_RANGE_MS - (ms % TIDE_BLOCK_RANGE_MS < 0);
}

static int compare(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

/* Orders groups by their end. Returns 0 for blocks of the same group. */
static int by_group(const struct tide_block_entry *x, const struct tide_block_entry *y)
{
    int order = compare(range_of(x->max_ms), range_of(y->max_ms));

    if (order == 0)
        order = tide_slice_cmp(x->tenant, y->tenant);
    if (order == 0)
        order = compare(x->signal, y->signal);
    if (order == 0)
        order = compare(tide_level_resolution_ms(x->level), tide_level_resolution_ms(y->level));
    return order != 0 ? order : compare(range_of(x->min_ms), range_of(y->min_ms));
}

static int by_group_and_time(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;
    const int order = by_group(x, y);

    return order != 0 ? order : compare(x->min_ms, y->min_ms);
}

/* Blocks that one thread owns, sorted by min_ms. */
struct group {
    struct tide_block_entry *blocks;
    size_t count;
};

/* Takes the newest group that is left. Returns false if there is none, or a thread has failed. */
static bool group_take(struct restore *restore, struct group *out)
{
    size_t first, end;

    pthread_mutex_lock(&restore->lock);
    report_progress(restore, restore->taken);
    first = end = restore->block_count - restore->taken;
    while (restore->err == TIDE_OK && first > 0 &&
           end - first < tide_knobs.restore_group_blocks_max &&
           by_group(&restore->blocks[first - 1], &restore->blocks[end - 1]) == 0)
        first--;
    *out = (struct group){&restore->blocks[first], end - first};
    restore->taken += out->count;
    pthread_mutex_unlock(&restore->lock);
    return out->count > 0;
}

/* Removes the blocks from a group that are missing or corrupt. */
static enum tide_err group_keep_intact(struct restore *restore, struct group *group,
                                       struct tide_diag *diag)
{
    size_t kept = 0;

    for (size_t i = 0; i < group->count; i++) {
        bool is_intact;
        const enum tide_err err = block_verify(restore, &group->blocks[i], &is_intact, diag);

        if (err != TIDE_OK)
            return err;
        if (is_intact)
            group->blocks[kept++] = group->blocks[i];
    }
    group->count = kept;
    return TIDE_OK;
}

static bool is_first_of_its_shard(const struct group *group, size_t index)
{
    for (size_t i = 0; i < index; i++)
        if (group->blocks[i].shard == group->blocks[index].shard)
            return false;
    return true;
}

/* Returns the tombstones of a group, or NULL if there is no memory. They are the deletions in the
 * backup, and for each shard the complement of the selection. The caller frees the list. */
static struct tide_tombstone *group_tombstones(const struct restore *restore,
                                               const struct group *group, size_t *count)
{
    const struct tide_block_entry *first = &group->blocks[0];
    const struct complement *complement = &restore->complement;
    struct tide_tombstone *list =
        tide_mem_array(restore->tombstone_count + group->count * complement->count, sizeof(*list));

    *count = 0;
    if (list == NULL)
        return NULL;
    for (size_t i = 0; i < restore->tombstone_count; i++)
        if (restore->tombstones[i].signal == first->signal &&
            tide_slice_eq(restore->tombstones[i].tenant, first->tenant))
            list[(*count)++] = restore->tombstones[i];
    for (size_t i = 0; i < group->count; i++) {
        if (!is_first_of_its_shard(group, i))
            continue;
        for (size_t k = 0; k < complement->count; k++) {
            struct tide_tombstone *tombstone = &list[(*count)++];

            *tombstone = complement->tombstones[k];
            tombstone->tenant = first->tenant;
            tombstone->signal = first->signal;
            tombstone->shard = group->blocks[i].shard;
        }
    }
    return list;
}

/* ---- Uploading ---- */

static enum tide_err upload(void *context, const struct tide_block_entry *entry, const char *path,
                            struct tide_diag *diag)
{
    struct restore *restore = context;
    const struct tide_backup_store *store = restore->options->store;
    const struct tide_backup_upload upload = {entry->signal, entry->min_ms, entry->max_ms};
    struct tide_file_map file;
    enum tide_err err = tide_file_map(path, &file, diag);

    TIDE_ASSERT(entry->shard < restore->sharding.routing.shard_count);
    (void)unlink(path);
    if (err != TIDE_OK)
        return err;
    err = store->add(store->context, &upload, file.bytes, diag);
    tide_file_unmap(&file);
    pthread_mutex_lock(&restore->lock);
    restore->items[entry->signal] += err == TIDE_OK ? entry->samples : 0;
    pthread_mutex_unlock(&restore->lock);
    return err;
}

static enum tide_err restore_group(struct restore *restore, const struct group *group,
                                   const char *temp_prefix, struct tide_diag *diag)
{
    const struct tide_block_entry *first = &group->blocks[0];
    struct tide_reshard reshard = {.input = {.entries = group->blocks,
                                             .count = group->count,
                                             .context = restore,
                                             .open = block_open,
                                             .identity_seed = restore->old_identity_seed},
                                   .output = {temp_prefix, restore, upload},
                                   .tenant = restore->as.len == 0 ? first->tenant : restore->as,
                                   .sharding = restore->sharding};
    struct tide_tombstone *tombstones;
    const struct tide_block_ops *ops;
    enum tide_err err =
        tide__backup_block_ops(&restore->options->signals, first->signal, &ops, diag);

    if (err != TIDE_OK)
        return err;
    tombstones = group_tombstones(restore, group, &reshard.input.tombstone_count);
    if (tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    reshard.input.tombstones = tombstones;
    err = ops->reshard(&reshard, diag);
    tide_mem_free(tombstones);
    return err;
}

static bool restore_groups(void *context, size_t thread)
{
    struct restore *restore = context;
    char prefix[TIDE_BLOCK_TEMP_PREFIX_BYTES_MAX];
    struct group group;

    snprintf(prefix, sizeof(prefix), "%s-%zu", restore->options->repository->temp_path, thread);
    while (group_take(restore, &group)) {
        struct tide_diag diag = {""};
        enum tide_err err = group_keep_intact(restore, &group, &diag);

        if (err == TIDE_OK && group.count > 0)
            err = restore_group(restore, &group, prefix, &diag);
        pthread_mutex_lock(&restore->lock);
        if (restore->err == TIDE_OK) {
            restore->err = err;
            restore->diag = diag;
        }
        pthread_mutex_unlock(&restore->lock);
    }
    return false; /* No group is left, or one has failed. */
}

enum tide_err tide_backup_restore(const struct tide_backup_options *options,
                                  const Backup__Backup *manifest,
                                  const struct tide_sharding *sharding, struct tide_slice as,
                                  uint64_t items[TIDE_SIGNALS], struct tide_diag *diag)
{
    struct restore restore = {.options = options,
                              .sharding = *sharding,
                              .old_identity_seed = manifest->identity_seed,
                              .as = as};
    enum tide_err err = restore_init(&restore, manifest, diag);

    TIDE_ASSERT(sharding->routing.shard_count > 0);
    if (err == TIDE_OK && restore.block_count > 0) {
        qsort(restore.blocks, restore.block_count, sizeof(*restore.blocks), by_group_and_time);
        tide_thread_parallel_for(&tide_thread_pool_default, THREADS, restore_groups, &restore);
        TIDE_ASSERT(restore.err != TIDE_OK || restore.taken == restore.block_count);
        if (restore.err != TIDE_OK)
            err = tide_diag_err(diag, restore.err, "%s", restore.diag.text);
    }
    memcpy(items, restore.items, sizeof(restore.items));
    restore_deinit(&restore);
    return err;
}
