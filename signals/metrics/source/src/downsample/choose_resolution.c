/* Chooses which blocks to read. A raw block and its downsampled blocks have the same series, so
 * only one of them is read. All other blocks are read side by side: the merge decides for each
 * series and interval which of them counts (tide_merge_input.precedence). */
#include "storage_private.h"

#include "tide/base/mem.h"

#include <stdlib.h>

/* Sorts blocks by shard, time and index. A downsampled block has those of its raw block, so it
 * follows that block; finer resolutions come first. */
static int by_origin(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;

    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    if (x->min_ms != y->min_ms)
        return x->min_ms < y->min_ms ? -1 : 1;
    if (x->max_ms != y->max_ms)
        return x->max_ms < y->max_ms ? -1 : 1;
    if (x->index != y->index)
        return x->index < y->index ? -1 : 1;
    return x->level < y->level ? -1 : x->level > y->level;
}

uint32_t tide__resolution_precedence(const struct tide_downsample_hints *use, int64_t resolution_ms)
{
    const uint32_t middle = UINT32_MAX / 2;
    const uint32_t distance = (uint32_t)(resolution_ms / 60000) * TIDE__PRECEDENCE_RANKS;

    return resolution_ms <= use->resolution_max_ms ? middle + distance : middle - distance;
}

static bool has_downsampled(const struct tide_block_entry *entry)
{
    return tide_level_resolution_ms(entry->level) > 0;
}

static bool overlap(int64_t min_ms, int64_t max_ms, const struct tide_block_entry *entry)
{
    return min_ms <= entry->max_ms && max_ms >= entry->min_ms;
}

/* Marks a block that is not read: it has no name. */
static void leave_out(struct tide_block_entry *entry)
{
    entry->name.len = 0;
}

/* Returns whether a downsampled block covers all samples that the shard has in its time range. It
 * lacks out-of-order samples and deletions until these are compacted into its raw block. A
 * retention tombstone is no obstacle: it never goes away, and delete_downsampled() deletes all
 * intervals up to its end, so that at most the last of them is missing. */
static bool is_complete(const struct tide__block_list *list, size_t first, size_t end,
                        size_t samples, const struct tide_block_entry *downsampled)
{
    const struct tide_block_entry *origin = &list->blocks[samples];
    const int64_t resolution_ms = tide_level_resolution_ms(downsampled->level);
    const int64_t min_ms = tide_downsample_interval_start(origin->min_ms, resolution_ms),
                  max_ms = tide_downsample_interval_end(origin->max_ms, resolution_ms);

    for (size_t i = first; i < end; i++)
        if (i != samples && !has_downsampled(&list->blocks[i]) &&
            overlap(min_ms, max_ms, &list->blocks[i]))
            return false;
    for (size_t i = 0; i < list->tombstone_count; i++) {
        const struct tide_tombstone *t = &list->tombstones[i];

        if (t->shard == origin->shard && t->index > origin->index &&
            !tide_tombstone_is_retention(t) && overlap(t->min_ms, t->max_ms, origin))
            return false;
    }
    return true;
}

/* Chooses one of blocks[from … to-1]: a raw block, if it still exists, and its downsampled blocks.
 * Marks the others as not read. */
static void choose_one(struct tide__block_list *list, size_t first, size_t end, size_t from,
                       size_t to)
{
    const struct tide_block_entry *blocks = list->blocks;
    size_t best = to - 1;

    for (size_t i = from; i < to; i++)
        if (has_downsampled(&blocks[i]) &&
            tide__resolution_precedence(&list->downsample,
                                        tide_level_resolution_ms(blocks[i].level)) >
                tide__resolution_precedence(&list->downsample,
                                            tide_level_resolution_ms(blocks[best].level)))
            best = i;
    if (!has_downsampled(&blocks[from]) &&
        (tide_level_resolution_ms(blocks[best].level) > list->downsample.resolution_max_ms ||
         !is_complete(list, first, end, from, &blocks[best])))
        best = from;
    if (!has_downsampled(&blocks[from]) && best != from &&
        tide_map_get(&list->stand_ins, blocks[best].name) == NULL &&
        tide_map_add(&list->stand_ins, blocks[best].name, sizeof(struct tide_map_node)) == NULL)
        list->err = TIDE_ERR_NO_MEMORY;
    for (size_t i = from; i < to; i++)
        if (i != best)
            leave_out(&list->blocks[i]);
}

static void choose_of_shard(struct tide__block_list *list, size_t first, size_t end)
{
    for (size_t from = first, to; from < end; from = to) {
        const struct tide_block_entry *entry = &list->blocks[from];

        for (to = from + 1; to < end && has_downsampled(&list->blocks[to]) &&
                            list->blocks[to].index == entry->index &&
                            list->blocks[to].min_ms == entry->min_ms &&
                            list->blocks[to].max_ms == entry->max_ms;)
            to++;
        if (to > from + 1)
            choose_one(list, first, end, from, to);
    }
}

/* ---- Tombstones of downsampled blocks ---- */

static enum tide_err tombstone_add(struct tide__block_list *list, const struct tide_tombstone *t)
{
    enum tide_err err = tide_mem_grow((void **)&list->tombstones, &list->tombstone_capacity,
                                      list->tombstone_count + 1, sizeof(*list->tombstones));

    if (err == TIDE_OK)
        err = tide_tombstone_copy(list->arena, t, &list->tombstones[list->tombstone_count]);
    list->tombstone_count += err == TIDE_OK;
    return err;
}

/* Widens deletions to whole intervals, since no sample can be taken out of a maximum. Tombstones of
 * replaced results (step_ms above 0) do not apply to downsampled data. */
static enum tide_err delete_downsampled(struct tide__block_list *list, size_t tombstone_count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < list->block_count; i++) {
        const struct tide_block_entry *downsampled = &list->blocks[i];

        for (size_t k = 0; err == TIDE_OK && has_downsampled(downsampled) && k < tombstone_count;
             k++) {
            struct tide_tombstone t = list->tombstones[k];

            if (t.shard != downsampled->shard || t.index <= downsampled->index || t.step_ms != 0 ||
                !overlap(t.min_ms, t.max_ms, downsampled))
                continue;
            tide_downsampled_widen_tombstone(downsampled, &t);
            t.shard = tide__input_shard(downsampled);
            err = tombstone_add(list, &t);
        }
    }
    return err;
}

/* ---- The choice ---- */

static int by_time(const void *a, const void *b)
{
    const struct tide_block_entry *x = a, *y = b;

    if (x->min_ms != y->min_ms)
        return x->min_ms < y->min_ms ? -1 : 1;
    return tide_slice_cmp(x->name, y->name);
}

static void choose(struct tide__block_list *list)
{
    size_t kept = 0;

    qsort(list->blocks, list->block_count, sizeof(*list->blocks), by_origin);
    for (size_t first = 0, end; first < list->block_count; first = end) {
        end = first + 1;
        while (end < list->block_count && list->blocks[end].shard == list->blocks[first].shard)
            end++;
        choose_of_shard(list, first, end);
    }
    for (size_t i = 0; i < list->block_count; i++)
        if (list->blocks[i].name.len > 0)
            list->blocks[kept++] = list->blocks[i];
    list->block_count = kept;
}

enum tide_err tide__block_list_finish(struct tide__block_list *list)
{
    const size_t tombstone_count = list->tombstone_count;
    bool downsampled = false;
    enum tide_err err = list->err;

    if (err != TIDE_OK || list->block_count == 0)
        return err;
    for (size_t i = 0; i < list->block_count && !downsampled; i++)
        downsampled = has_downsampled(&list->blocks[i]);
    if (downsampled)
        choose(list);
    if (list->err != TIDE_OK)
        return list->err;
    qsort(list->blocks, list->block_count, sizeof(*list->blocks), by_time);
    return downsampled ? delete_downsampled(list, tombstone_count) : TIDE_OK;
}
