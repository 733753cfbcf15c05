/* The series of a backup are sorted by identities that depend on its store, and so does the shard
 * of each. So blocks are written anew for the store that gets them: those of the same fortnight are
 * read as one set of series, which is divided among the new shards. Several threads do this, each
 * for another fortnight or tenant. */
#include "restore.h"

#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/maintenance/backup.h"
#include "tide/tier/merge.h"
#include "tide/tier/rows.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define FORTNIGHT_MS (INT64_C(14) * 86400000)
#define CACHE_BYTES ((uint64_t)256 << 20)
/* About how large the new blocks are. The store merges them. */
#define PART_BYTES ((uint64_t)12 << 20)
/* Each has the series of a fortnight in memory. */
#define SENDERS_MAX 4

/* A thread that sends groups of blocks. */
struct sender {
    struct restore *restore;
    struct tide_block_cache *cache; /* Shared by all. */
    struct http_client *client;
    char path[4300]; /* The file of the block that it writes. */
    uint64_t samples;
    pthread_t thread;
};

/* Blocks that are read together: of one tenant and the same fortnights, all with samples or all
 * with rows of one length. */
struct group {
    const struct tide_block_entry *blocks;
    size_t count;
    int64_t row_ms;   /* 0: samples. */
    int64_t slice_ms; /* Slice length of the largest block. */
    uint64_t bytes;
    int64_t min_ms, max_ms;
    struct tide_slice tenant; /* The tenant that gets the series. */
    struct tide_tombstone *tombstones;
    size_t tombstone_count, tombstone_capacity;
    struct tide_series_set *set;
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
        order = compare(tide_level_row_ms(x->level), tide_level_row_ms(y->level));
    if (order == 0)
        order = compare(fortnight_of(x->min_ms), fortnight_of(y->min_ms));
    return order != 0 ? order : compare(fortnight_of(x->max_ms), fortnight_of(y->max_ms));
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
                            group->tombstone_count + TIDE_LANES, sizeof(struct tide_tombstone));
        if (err == TIDE_OK && group->row_ms == 0)
            group->tombstones[group->tombstone_count++] = *t;
        else if (err == TIDE_OK)
            group->tombstone_count +=
                tide_rows_tombstones(block, t, &group->tombstones[group->tombstone_count]);
    }
    return err;
}

static enum tide_err select_block(const struct restore *restore, struct tide_block_cache *cache,
                                  const struct tide_block_entry *entry, int64_t *slice_ms,
                                  struct tide_merge_part *out, struct tide_diag *diag)
{
    const struct tide_select all = {
        .tenant = entry->tenant, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    struct tide_block *block = NULL;
    struct tide_blob blob;
    enum tide_err err;

    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(entry->name));
    *out = (struct tide_merge_part){.index = entry->index, .shard = entry->shard};
    if (tide_level_row_ms(entry->level) == 0) { /* The lanes of rows have other timestamps. */
        out->min_ms = entry->min_ms;
        out->max_ms = entry->max_ms;
    }
    err = tide_objects_get(restore->place.objects, name, &blob, diag);
    if (err == TIDE_OK)
        err = tide_block_open(&blob, cache, &block, diag);
    if (err == TIDE_OK) {
        *slice_ms = tide_block_info(block)->slice_ms;
        err = tide_block_select(block, &all, NULL, &out->set);
    }
    tide_block_unref(block); /* The set has a reference. */
    return err;
}

/* Opens all blocks of a group as one set of series. */
static enum tide_err group_open(const struct restore *restore, struct tide_block_cache *cache,
                                struct group *group, struct tide_diag *diag)
{
    struct tide_merge_part *parts = tide_mem_array(group->count, sizeof(*parts));
    struct tide_merge_options options = {.tenant = group->blocks[0].tenant,
                                         .identity_seed = restore->backup->identity_seed};
    uint64_t largest = 0;
    size_t count = 0;
    enum tide_err err = parts == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    group->min_ms = INT64_MAX;
    group->max_ms = INT64_MIN;
    for (; err == TIDE_OK && count < group->count; count++) {
        const struct tide_block_entry *block = &group->blocks[count];
        int64_t slice_ms;

        err = add_tombstones(restore, group, block);
        if (err == TIDE_OK)
            err = select_block(restore, cache, block, &slice_ms, &parts[count], diag);
        if (err != TIDE_OK)
            break;
        if (block->bytes > largest) {
            largest = block->bytes;
            group->slice_ms = slice_ms;
        }
        group->bytes += block->bytes;
        group->min_ms = block->min_ms < group->min_ms ? block->min_ms : group->min_ms;
        group->max_ms = block->max_ms > group->max_ms ? block->max_ms : group->max_ms;
    }
    options.tombstones = group->tombstones;
    options.tombstone_count = group->tombstone_count;
    if (err == TIDE_OK)
        err = tide_merge_sets(&options, parts, count, &group->set);
    else
        for (size_t i = 0; i < count; i++)
            parts[i].set->ops->free(parts[i].set);
    tide_mem_free(parts);
    return err;
}

/* ---- A part of a set ---- */

/* Some series of another set, for a block builder, which reads them one at a time. */
struct part {
    struct tide_series_set set;
    struct tide_series_set *of;
    const size_t *numbers;
};

static enum tide_err part_labels(struct tide_series_set *set, size_t i, struct tide_arena *arena,
                                 struct tide_labels *out)
{
    const struct part *part = (const struct part *)set;

    return part->of->ops->labels(part->of, part->numbers[i], arena, out);
}

static enum tide_err part_label_values(struct tide_series_set *set, size_t first, size_t count,
                                       struct tide_slice name, struct tide_slice *out)
{
    const struct part *part = (const struct part *)set;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = tide_series_label_values(part->of, part->numbers[first + i], 1, name, &out[i]);
    return err;
}

static enum tide_err part_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    const struct part *part = (const struct part *)set;

    return count != 1
               ? TIDE_ERR_UNSUPPORTED
               : part->of->ops->read(part->of, part->numbers[first], 1, mint_ms, maxt_ms, batch);
}

static const struct tide_series_set_ops part_ops = {
    .labels = part_labels, .label_values = part_label_values, .read = part_read};

/* ---- Sending ---- */

static enum tide_err write_block(const struct sender *sender, const struct group *group,
                                 struct part *part, uint32_t shard,
                                 struct tide_block_set_options *options,
                                 struct tide_block_info *info, struct tide_diag *diag)
{
    const struct tide_block_builder_options made = {
        .tenant = group->tenant,
        .shard = shard,
        .level = group->row_ms > 0 ? tide_row_level(group->row_ms) : 0,
        .slice_ms = group->slice_ms};
    struct tide_block_builder *builder;
    enum tide_err err = tide_block_builder_new(&made, sender->path, &builder, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_block_builder_add_set(builder, &part->set, options, diag);
    if (err == TIDE_OK)
        return tide_block_builder_finish(builder, info, diag);
    tide_block_builder_abort(builder);
    return err;
}

static enum tide_err send_file(struct sender *sender, const struct group *group,
                               struct tide_diag *diag)
{
    struct http_answer answer;
    struct tide_file_map file;
    char path[160];
    enum tide_err err = tide_file_map(sender->path, &file, diag);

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

/* Sends some series of a group, which belong to one shard. If the block gets too large, sends half
 * of the series, or of the time, after the other. */
static enum tide_err send_part(struct sender *sender, const struct group *group,
                               const size_t *numbers, size_t count, uint32_t shard, int64_t min_ms,
                               int64_t max_ms, struct tide_diag *diag)
{
    struct tide_block_set_options options = {.tenant = group->tenant,
                                             .identity_seed = sender->restore->identity_seed,
                                             .min_ms = min_ms,
                                             .max_ms = max_ms};
    struct part part = {.set = {&part_ops, count}, .of = group->set, .numbers = numbers};
    const int64_t middle_ms = min_ms / 2 + max_ms / 2;
    struct tide_block_info info;
    enum tide_err err = write_block(sender, group, &part, shard, &options, &info, diag);

    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    if (info.bytes <= TIDE_BACKUP_ADDED_BYTES_MAX) {
        err = send_file(sender, group, diag);
        sender->samples += err == TIDE_OK ? info.samples : 0;
        return err;
    }
    if (count > 1) {
        err = send_part(sender, group, numbers, count / 2, shard, min_ms, max_ms, diag);
        return err != TIDE_OK ? err
                              : send_part(sender, group, numbers + count / 2, count - count / 2,
                                          shard, min_ms, max_ms, diag);
    }
    if (min_ms == max_ms)
        return TIDE_ERR_TOO_LARGE;
    err = send_part(sender, group, numbers, 1, shard, min_ms, middle_ms, diag);
    return err != TIDE_OK
               ? err
               : send_part(sender, group, numbers, 1, shard, middle_ms + 1, max_ms, diag);
}

/* A series and the shard that gets it. */
struct placed {
    uint32_t shard;
    size_t number; /* In the set. */
};

static int by_shard(const void *a, const void *b)
{
    const struct placed *x = a, *y = b;

    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    return (x->number > y->number) - (x->number < y->number);
}

static enum tide_err place_series(const struct restore *restore, const struct group *group,
                                  struct placed *placed)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < group->set->count; i++) {
        struct tide_labels labels;

        tide_arena_reset(arena);
        err = group->set->ops->labels(group->set, i, arena, &labels);
        if (err == TIDE_OK)
            placed[i] = (struct placed){
                tide_shard_of(tide_labels_identity(group->tenant, labels, restore->identity_seed),
                              restore->shard_count),
                i};
    }
    tide_arena_free(arena);
    return err;
}

static enum tide_err send_group(struct sender *sender, const struct group *group,
                                struct tide_diag *diag)
{
    const size_t count = group->set->count;
    const size_t most = (size_t)(PART_BYTES * count / (group->bytes + 1)) + 1;
    /* Rows have their lanes at other times. */
    const int64_t min_ms = group->row_ms > 0 ? INT64_MIN : group->min_ms,
                  max_ms = group->row_ms > 0 ? INT64_MAX : group->max_ms;
    struct placed *placed = tide_mem_array(count, sizeof(*placed));
    size_t *numbers = tide_mem_array(count, sizeof(*numbers));
    enum tide_err err = placed == NULL || numbers == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : place_series(sender->restore, group, placed);

    if (err == TIDE_OK && count > 0)
        qsort(placed, count, sizeof(*placed), by_shard);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        numbers[i] = placed[i].number;
    for (size_t first = 0, end; err == TIDE_OK && first < count; first = end) {
        end = first + 1;
        while (end < count && end - first < most && placed[end].shard == placed[first].shard)
            end++;
        err = send_part(sender, group, numbers + first, end - first, placed[first].shard, min_ms,
                        max_ms, diag);
    }
    tide_mem_free(placed);
    tide_mem_free(numbers);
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
           by_group(first, first + group->count) == 0) {
        group->count++;
        restore->blocks_taken++;
    }
    restore_tell(restore, "restored", restore->blocks_taken - group->count);
    pthread_mutex_unlock(&restore->lock);
    if (group->count == 0)
        return false;
    group->row_ms = tide_level_row_ms(first->level);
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

        if (err == TIDE_OK)
            err = send_group(sender, &group, &diag);
        if (err != TIDE_OK)
            fail(sender->restore, err, &diag);
        if (group.set != NULL)
            group.set->ops->free(group.set);
        tide_mem_free(group.tombstones);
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
        qsort(restore->blocks, restore->block_count, sizeof(*restore->blocks), by_group);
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
        (void)unlink(senders[i].path);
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
