/* Selects the blocks to downsample. */
#include "downsample_private.h"

#include "tide/base/integer.h"

/* A block range is downsampled when a quarter of its length has passed since its end. Merges use
 * the same rule. */
#define DOWNSAMPLE_DELAY_MS (TIDE_BLOCK_RANGE_MS / 4)

/* Returns true if a larger block has samples of the same days. Only one of the blocks of a day can
 * be downsampled, because intervals end with the day. */
static bool is_beside_larger(const struct tide__plan_block *blocks, size_t count, size_t at)
{
    const struct tide__plan_block *b = &blocks[at];
    const int64_t first = tide_floor_div(b->min_ms, TIDE__DAY_MS),
                  last = tide_floor_div(b->max_ms, TIDE__DAY_MS);

    for (size_t i = 0; i < count; i++)
        if (i != at && tide_floor_div(blocks[i].min_ms, TIDE__DAY_MS) <= last &&
            tide_floor_div(blocks[i].max_ms, TIDE__DAY_MS) >= first &&
            (blocks[i].bytes > b->bytes || (blocks[i].bytes == b->bytes && blocks[i].id > b->id)))
            return true;
    return false;
}

bool tide__downsample_is_due(const struct tide__plan_block *blocks, size_t count, size_t at,
                             const struct tide__plan_options *options)
{
    const struct tide__plan_block *b = &blocks[at];
    const int64_t range = tide_floor_div(b->min_ms, TIDE_BLOCK_RANGE_MS);
    const int64_t until_ms = options->now_ms - (options->all ? 0 : DOWNSAMPLE_DELAY_MS);

    return b->merge == 0 && range == tide_floor_div(b->max_ms, TIDE_BLOCK_RANGE_MS) &&
           range < tide_floor_div(until_ms, TIDE_BLOCK_RANGE_MS) &&

           !is_beside_larger(blocks, count, at);
}
