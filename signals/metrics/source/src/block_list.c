/* Copies the blocks and tombstones of a selection from a catalog. */
#include "storage_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"

void tide__block_list_deinit(struct tide__block_list *list)
{
    for (size_t i = 0; i < list->tombstone_count; i++)
        tide_tombstone_release(&list->tombstones[i]);
    tide_map_clear(&list->stand_ins, tide_mem_free);
    tide_mem_free(list->blocks);
    tide_mem_free(list->tombstones);
    tide_arena_free(list->arena);
}

static bool is_wanted(const struct tide__block_list *list, struct tide_slice tenant, int64_t min_ms,
                      int64_t max_ms)
{
    return list->err == TIDE_OK && min_ms <= list->maxt_ms && max_ms >= list->mint_ms &&
           tide_slice_eq(tenant, list->tenant);
}

/* Returns the last time at which a reader may find something of a block. Minima, maxima and sums
 * are at the end of their interval. Raw blocks follow the same rule, so that a downsampled block is
 * never listed without its raw block. */
static int64_t end_for(const struct tide__block_list *list, const struct tide_block_entry *block)
{
    const unsigned at_ends = TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MIN) |
                             TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MAX) |
                             TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM);

    if ((list->downsample.aggregates & at_ends) == 0 || block->max_ms > TIDE_DOWNSAMPLE_SHIFT_MS ||
        block->max_ms < -TIDE_DOWNSAMPLE_SHIFT_MS)
        return block->max_ms;
    return tide_downsample_interval_end(block->max_ms, TIDE_MERGE_RESOLUTION_MS_MAX);
}

static void take_block(void *context, const struct tide_block_entry *block)
{
    struct tide__block_list *list = context;
    struct tide_block_entry *copy;
    char *name;

    if (!is_wanted(list, block->tenant, block->min_ms, end_for(list, block)))
        return;
    if (list->downsample.is_exact &&
        tide_level_resolution_ms(block->level) != list->downsample.resolution_max_ms)
        return;
    list->err = tide_mem_grow((void **)&list->blocks, &list->block_capacity, list->block_count + 1,
                              sizeof(*list->blocks));
    if (list->err != TIDE_OK)
        return;
    name = tide_arena_alloc(list->arena, block->name.len + 1);
    if (name == NULL) {
        list->err = TIDE_ERR_NO_MEMORY;
        return;
    }
    memcpy(name, block->name.ptr, block->name.len);
    name[block->name.len] = '\0';
    copy = &list->blocks[list->block_count++];
    *copy = *block;
    copy->tenant = list->tenant;
    copy->name = (struct tide_slice){(const uint8_t *)name, block->name.len};
}

/* Returns whether no selected series can satisfy the matchers of a tombstone. Each rule whose
 * results are corrected has tombstones, which must not slow down the queries of all other series.
 */
static bool is_for_others(const struct tide__block_list *list,
                          const struct tide_tombstone *tombstone)
{
    for (size_t i = 0; i < tombstone->matcher_count; i++) {
        const struct tide_matcher *t = &tombstone->matchers[i];

        for (size_t k = 0; k < list->matcher_count && t->op == TIDE_MATCH_EQ; k++)
            if (tide_slice_eq(list->matchers[k].name, t->name) &&
                !tide_matcher_match(&list->matchers[k], t->value))
                return true;
    }
    return false;
}

static void take_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    struct tide__block_list *list = context;
    /* A deletion hides whole intervals of downsampled data, which may reach into the range. */
    const int64_t margin_ms = tombstone->step_ms == 0 ? TIDE_MERGE_RESOLUTION_MS_MAX : 0;

    if (!is_wanted(list, tombstone->tenant, tide_saturating_add(tombstone->min_ms, -margin_ms),
                   tide_saturating_add(tombstone->max_ms, margin_ms)) ||
        is_for_others(list, tombstone))
        return;
    list->err = tide_mem_grow((void **)&list->tombstones, &list->tombstone_capacity,
                              list->tombstone_count + 1, sizeof(*list->tombstones));
    if (list->err == TIDE_OK)
        list->err =
            tide_tombstone_copy(list->arena, tombstone, &list->tombstones[list->tombstone_count]);
    if (list->err == TIDE_OK)
        list->tombstone_count++;
}

enum tide_err tide__block_list_init(struct tide__block_list *list, const struct tide_select *select)
{
    *list = (struct tide__block_list){.sink = {list, take_block, take_tombstone},
                                      .tenant = select->tenant,
                                      .matchers = select->matchers,
                                      .matcher_count = select->matcher_count,
                                      .mint_ms = select->mint_ms,
                                      .maxt_ms = select->maxt_ms,
                                      .downsample = select->downsample,
                                      .arena = tide_arena_new(0)};
    return list->arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}
