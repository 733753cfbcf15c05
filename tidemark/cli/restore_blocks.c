/* The shard of a series depends on the store. So blocks are written anew for the store that gets
 * them: those of the same fortnight are merged, and their series are divided among the new shards.
 * Several threads do this, each for another fortnight or tenant. */
#include "restore.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/maintenance/backup.h"
#include "tide/source/block_merge.h"
#include "tide/source/downsampled.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define FORTNIGHT_MS (INT64_C(14) * 86400000)
#define CACHE_BYTES ((uint64_t)64 << 20)
#define SENDERS_MAX 4
/* Most blocks that a thread reads at once. */
#define GROUP_BLOCKS_MAX 64u
/* Most blocks that a thread writes at once, and the memory for the index of each. With more shards
 * it reads a group several times. */
#define PARTS_MAX 16u
#define PART_MEMORY_BYTES ((uint64_t)2 << 20)
/* A new block ends when it may have this size. The store merges them. */
#define PART_BYTES ((uint64_t)12 << 20)
/* Most memory of the samples that are added to a block at once. They are smaller in the file. */
#define READ_BYTES_MAX ((uint64_t)8 << 20)
_Static_assert(PART_BYTES + 2 * READ_BYTES_MAX <= TIDE_BACKUP_ADDED_BYTES_MAX,
               "a block may be too large to be sent");
/* The index of a block takes at most this much for a label, besides its text. */
#define LABEL_BYTES_MAX 16u

/* A block that is being written. */
struct part {
    struct tide_block_builder *builder; /* NULL until it has a series. */
    uint64_t index_bytes_max;
};

/* A thread that sends groups of blocks. */
struct sender {
    struct restore *restore;
    struct tide_block_cache *cache; /* Shared by all. */
    struct http_client *client;
    char path[4300];              /* Prefix of the files that it writes. */
    struct part parts[PARTS_MAX]; /* That of shard n is at n % PARTS_MAX. */
    uint64_t samples;
    pthread_t thread;
};

/* Blocks that are read together: of one tenant and the same fortnights, all with samples or all
 * with rows of one length. */
struct group {
    const struct tide_block_entry *blocks;
    size_t count;
    int64_t resolution_ms; /* 0: samples. */
    int64_t slice_ms;      /* Slice length of the largest block. */
    int64_t min_ms, max_ms;
    struct tide_slice tenant; /* The tenant that gets the series. */
    struct tide_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
    struct tide_block_merge_source sources[GROUP_BLOCKS_MAX];
};

/* ---- Groups ---- */

static int64_t fortnight_of(int64_t ms)
{
    return ms / FORTNIGHT_MS - (ms % FORTNIGHT_MS < 0);
}

static int compare(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

/* Returns 0 for blocks of the same group. */
static int by_group(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;
    int order = tide_slice_cmp(x->tenant, y->tenant);

    if (order == 0)
        order = compare(tide_level_resolution_ms(x->level), tide_level_resolution_ms(y->level));
    if (order == 0)
        order = compare(fortnight_of(x->min_ms), fortnight_of(y->min_ms));
    return order != 0 ? order : compare(fortnight_of(x->max_ms), fortnight_of(y->max_ms));
}

static int by_group_and_time(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;
    const int order = by_group(a, b);

    return order != 0 ? order : compare(x->min_ms, y->min_ms);
}

/* Copies the tombstones that hide samples of a block. In a block of rows they hide whole rows. */
static enum tide_err add_tombstones(const struct restore *restore, struct group *group,
                                    const struct tide_block_entry *block)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restore->tombstone_count; i++) {
        const struct tide_tombstone *t = &restore->tombstones[i];

        if (t->shard != block->shard || t->index <= block->index ||
            !tide_slice_eq(t->tenant, block->tenant))
            continue;
        err = tide_mem_grow((void **)&group->tombstones, &group->tombstone_capacity,
                            group->tombstone_count + TIDE_DOWNSAMPLE_AGGREGATES,
                            sizeof(struct tide_tombstone));
        if (err == TIDE_OK && group->resolution_ms == 0)
            group->tombstones[group->tombstone_count++] = *t;
        else if (err == TIDE_OK)
            group->tombstone_count +=
                tide_downsampled_tombstones(block, t, &group->tombstones[group->tombstone_count]);
    }
    return err;
}

static enum tide_err group_open(const struct restore *restore, struct tide_block_cache *cache,
                                struct group *group, struct tide_diag *diag)
{
    uint64_t largest = 0;

    group->min_ms = INT64_MAX;
    group->max_ms = INT64_MIN;
    for (size_t i = 0; i < group->count; i++) {
        const struct tide_block_entry *entry = &group->blocks[i];
        struct tide_block_merge_source *source = &group->sources[i];
        char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
        struct tide_blob blob;
        enum tide_err err = add_tombstones(restore, group, entry);

        snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(entry->name));
        *source = (struct tide_block_merge_source){.shard = entry->shard, .index = entry->index};
        if (err == TIDE_OK)
            err = tide_objects_get(restore->place.objects, name, &blob, diag);
        if (err == TIDE_OK)
            err = tide_block_open(&blob, cache, &source->block, diag);
        if (err != TIDE_OK)
            return err;
        if (entry->bytes > largest) {
            largest = entry->bytes;
            group->slice_ms = tide_block_info(source->block)->slice_ms;
        }
        group->min_ms = entry->min_ms < group->min_ms ? entry->min_ms : group->min_ms;
        group->max_ms = entry->max_ms > group->max_ms ? entry->max_ms : group->max_ms;
    }
    return TIDE_OK;
}

static void group_close(struct group *group)
{
    for (size_t i = 0; i < group->count; i++)
        tide_block_unref(group->sources[i].block);
    tide_mem_free(group->tombstones);
}

/* ---- Sending ---- */

#define PATH_BYTES (sizeof(((struct sender *)NULL)->path) + 16)

static void part_path(const struct sender *sender, const struct part *part, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s-%u", sender->path, (unsigned)(part - sender->parts));
}

static enum tide_err part_begin(struct sender *sender, const struct group *group, uint32_t shard,
                                struct tide_diag *diag)
{
    const struct tide_block_builder_options options = {
        .tenant = group->tenant,
        .shard = shard,
        .level = group->resolution_ms > 0 ? tide_resolution_level(group->resolution_ms) : 0,
        .slice_ms = group->slice_ms,
        .identity_seed = sender->restore->identity_seed,
        .memory_bytes_max = PART_MEMORY_BYTES};
    struct part *part = &sender->parts[shard % PARTS_MAX];
    char path[PATH_BYTES];

    part_path(sender, part, path);
    part->index_bytes_max = 0;
    return tide_block_builder_new(&options, path, &part->builder, diag);
}

static enum tide_err send_file(struct sender *sender, const struct group *group,
                               const char *file_path, struct tide_diag *diag)
{
    struct http_answer answer;
    struct tide_file_map file;
    char path[160];
    enum tide_err err = tide_file_map(file_path, &file, diag);

    if (err != TIDE_OK)
        return err;
    snprintf(path, sizeof(path), "/api/v1/admin/restore/block?min_ms=%" PRId64 "&max_ms=%" PRId64,
             group->min_ms, group->max_ms);
    err = http_client_post(sender->client, path, file.bytes, NULL, &answer, diag);
    tide_file_unmap(&file);
    if (err == TIDE_OK && answer.status > 299)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the server answers with status %ld: %s",
                            answer.status, answer.text);
    return err;
}

/* Finishes a block and sends it. */
static enum tide_err part_send(struct sender *sender, const struct group *group, struct part *part,
                               struct tide_diag *diag)
{
    struct tide_block_info info;
    char path[PATH_BYTES];
    enum tide_err err = tide_block_builder_finish(part->builder, &info, diag);

    part->builder = NULL;
    part_path(sender, part, path);
    if (err == TIDE_OK)
        err = send_file(sender, group, path, diag);
    sender->samples += err == TIDE_OK ? info.samples : 0;
    (void)unlink(path);
    return err;
}

/* Adds the current series to the block of its shard. A long one may go on in the next block. */
static enum tide_err send_series(struct sender *sender, const struct group *group,
                                 struct tide_block_merge *merge, struct tide_labels labels,
                                 struct tide_hash128 identity, struct tide_diag *diag)
{
    const uint32_t shard = tide_shard_of(identity, sender->restore->shard_count);
    struct part *part = &sender->parts[shard % PARTS_MAX];
    struct tide_series_samples samples;
    enum tide_err err;

    for (bool begun = false; (err = tide_block_merge_read(merge, &samples, diag)) == TIDE_OK;
         begun = part->builder != NULL) {
        if (part->builder == NULL)
            err = part_begin(sender, group, shard, diag);
        if (err == TIDE_OK && !begun)
            err = tide_block_builder_series(part->builder, identity, labels, diag);
        for (size_t i = 0; !begun && i < labels.count; i++)
            part->index_bytes_max +=
                labels.pairs[i].name.len + labels.pairs[i].value.len + LABEL_BYTES_MAX;
        if (err == TIDE_OK)
            err = tide_block_merge_add(merge, &samples, part->builder, diag);
        if (err == TIDE_OK &&
            tide_block_builder_sample_bytes(part->builder) + part->index_bytes_max >= PART_BYTES)
            err = part_send(sender, group, part, diag);
        if (err != TIDE_OK)
            return err;
    }
    return err == TIDE_END ? TIDE_OK : err;
}

/* Sends the series of a group that belong to PARTS_MAX shards, from `first` on. */
static enum tide_err send_shards(struct sender *sender, const struct group *group, uint32_t first,
                                 struct tide_diag *diag)
{
    const struct restore *restore = sender->restore;
    const struct tide_block_merge_options options = {
        .sources = group->sources,
        .source_count = group->count,
        .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
        .tombstones = group->tombstones,
        .tombstone_count = group->tombstone_count,
        .read_bytes_max = READ_BYTES_MAX,
        .slice_ms = group->slice_ms};
    struct tide_block_merge *merge = NULL;
    struct tide_labels labels;
    uint32_t key;
    enum tide_err err = tide_block_merge_new(&options, &merge, diag);

    while (err == TIDE_OK && (err = tide_block_merge_next(merge, &labels, &key, diag)) == TIDE_OK) {
        const struct tide_hash128 identity =
            tide_labels_identity(group->tenant, labels, restore->identity_seed);

        if (tide_shard_of(identity, restore->shard_count) - first < PARTS_MAX)
            err = send_series(sender, group, merge, labels, identity, diag);
    }
    tide_block_merge_free(merge);
    if (err == TIDE_END)
        err = TIDE_OK;
    for (struct part *part = sender->parts; part < sender->parts + PARTS_MAX; part++) {
        if (err == TIDE_OK && part->builder != NULL)
            err = part_send(sender, group, part, diag);
        tide_block_builder_abort(part->builder);
        part->builder = NULL;
    }
    return err;
}

/* Takes the next group. Returns false if there is none, or if a thread has failed. */
static bool group_take(struct restore *restore, struct group *group)
{
    const struct tide_block_entry *first;

    pthread_mutex_lock(&restore->lock);
    first = &restore->blocks[restore->blocks_taken];
    *group = (struct group){.blocks = first};
    while (restore->err == TIDE_OK && restore->blocks_taken < restore->block_count &&
           group->count < GROUP_BLOCKS_MAX && by_group(first, first + group->count) == 0) {
        group->count++;
        restore->blocks_taken++;
    }
    restore_tell(restore, "restored", restore->blocks_taken - group->count);
    pthread_mutex_unlock(&restore->lock);
    if (group->count == 0)
        return false;
    group->resolution_ms = tide_level_resolution_ms(first->level);
    group->tenant = restore->as == NULL ? first->tenant : tide_slice_str(restore->as);
    return true;
}

/* Remembers the first failure, which ends all threads. */
static void fail(struct restore *restore, enum tide_err err, const struct tide_diag *diag)
{
    pthread_mutex_lock(&restore->lock);
    if (restore->err == TIDE_OK) {
        restore->err = err;
        restore->diag = *diag;
    }
    pthread_mutex_unlock(&restore->lock);
}

static void *send_groups(void *context)
{
    struct sender *sender = context;
    struct group group;

    while (group_take(sender->restore, &group)) {
        struct tide_diag diag = {""};
        enum tide_err err = group_open(sender->restore, sender->cache, &group, &diag);

        for (uint32_t i = 0; err == TIDE_OK && i < sender->restore->shard_count; i += PARTS_MAX)
            err = send_shards(sender, &group, i, &diag);
        if (err != TIDE_OK)
            fail(sender->restore, err, &diag);
        group_close(&group);
    }
    return NULL;
}

enum tide_err restore_blocks(struct restore *restore, const struct http_client_options *client,
                             struct tide_diag *diag)
{
    struct sender senders[SENDERS_MAX] = {{.restore = NULL}};
    struct tide_block_cache *cache = NULL;
    struct tide_diag cause = {""};
    unsigned started = 0;
    enum tide_err err = tide_block_cache_new(CACHE_BYTES, &cache);

    if (restore->block_count > 0)
        qsort(restore->blocks, restore->block_count, sizeof(*restore->blocks), by_group_and_time);
    pthread_mutex_init(&restore->lock, NULL);
    for (unsigned i = 0; err == TIDE_OK && i < SENDERS_MAX; i++) {
        senders[i] = (struct sender){.restore = restore, .cache = cache};
        snprintf(senders[i].path, sizeof(senders[i].path), "%s-%u", restore->place.temp_path, i);
        err = http_client_new(client, &senders[i].client, &cause);
    }
    for (; err == TIDE_OK && started < SENDERS_MAX; started += err == TIDE_OK)
        if (pthread_create(&senders[started].thread, NULL, send_groups, &senders[started]) != 0)
            err = TIDE_ERR_NO_MEMORY;
    if (err != TIDE_OK)
        fail(restore, err, &cause);
    for (unsigned i = 0; i < started; i++) {
        pthread_join(senders[i].thread, NULL);
        restore->samples += senders[i].samples;
    }
    for (unsigned i = 0; i < SENDERS_MAX; i++)
        http_client_free(senders[i].client);
    pthread_mutex_destroy(&restore->lock);
    tide_block_cache_free(cache);
    if (restore->err != TIDE_OK)
        tide_diag_set(diag, "%s", restore->diag.text);
    return restore->err;
}
