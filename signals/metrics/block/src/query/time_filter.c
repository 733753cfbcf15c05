#include "time_filter_private.h"

int64_t tide__time_unshifted(int64_t ts_ms)
{
    const int64_t rest_ms = ts_ms % TIDE_DOWNSAMPLE_SHIFT_MS;

    if (rest_ms >= TIDE_DOWNSAMPLE_SHIFT_MS / 2)
        return rest_ms - TIDE_DOWNSAMPLE_SHIFT_MS;
    return rest_ms < -TIDE_DOWNSAMPLE_SHIFT_MS / 2 ? rest_ms + TIDE_DOWNSAMPLE_SHIFT_MS : rest_ms;
}

struct tide__time_filter tide__time_filter_of(const struct tide_block_info *info,
                                              const struct tide_select *select)
{
    const int64_t mint_ms = select->mint_ms, maxt_ms = select->maxt_ms;
    struct tide__time_filter filter = {
        .mint_ms = mint_ms,
        .maxt_ms = maxt_ms,
        .takes_none = mint_ms > maxt_ms || mint_ms > info->max_ms || maxt_ms < info->min_ms,
        .takes_all = mint_ms <= info->min_ms && maxt_ms >= info->max_ms,
        .present = select->present,
        .is_downsampled = tide_level_resolution_ms(info->level) > 0};

    if (!filter.is_downsampled)
        return filter;
    filter.mint_ms = tide__time_unshifted(mint_ms);
    filter.maxt_ms = tide__time_unshifted(maxt_ms);
    if ((uint64_t)mint_ms - (uint64_t)filter.mint_ms ==
        (uint64_t)maxt_ms - (uint64_t)filter.maxt_ms) {
        filter.in_first_aggregate = filter.mint_ms == mint_ms;
    } else { /* Several aggregates. */
        filter.mint_ms = INT64_MIN;
        filter.maxt_ms = INT64_MAX;
    }
    return filter;
}

enum tide__presence tide__time_filter_test(const struct tide__time_filter *filter,
                                           const struct tide_block_time_range *range)
{
    const bool has_first = range->min_ms >= filter->mint_ms,
               has_last = range->max_ms <= filter->maxt_ms;
    const uint64_t length_ms = (uint64_t)filter->maxt_ms - (uint64_t)filter->mint_ms;

    if (filter->takes_all)
        return TIDE__PRESENT;
    if (range->max_ms < filter->mint_ms || range->min_ms > filter->maxt_ms)
        return TIDE__ABSENT;
    if (!filter->present)
        return TIDE__PRESENT;
    if (filter->is_downsampled)
        return filter->in_first_aggregate && has_first && has_last ? TIDE__PRESENT
                                                                   : TIDE__UNCERTAIN;
    return has_first || has_last || (range->gap_bits < 64 && length_ms >> range->gap_bits != 0)
               ? TIDE__PRESENT
               : TIDE__UNCERTAIN;
}

enum tide__presence tide__series_test(const struct tide__time_filter *times,
                                      const struct tide_key_range *keys,
                                      const struct tide_btree_node *leaf, uint32_t row)
{
    struct tide_block_time_range range;

    if (keys != NULL &&
        !tide_keys_have(*keys, (uint32_t)tide_btree_get(leaf, TIDE_BLOCK_SERIES_HASH, row)))
        return TIDE__ABSENT;
    if (times->takes_all)
        return TIDE__PRESENT;
    range = tide_block_time_range_read(leaf, row);
    return tide__time_filter_test(times, &range);
}
