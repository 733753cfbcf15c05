#include "tide/blockfile/range_set.h"

#include "tide/base/compare.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/sort.h"

#include <stdlib.h>

#define CAPACITY_MIN 4u

void tide_ranges_deinit(struct tide_ranges *ranges)
{
    if (ranges->capacity > CAPACITY_MIN)
        tide_query_memory_deinit(&ranges->memory);
    tide_mem_free(ranges->items);
    *ranges = (struct tide_ranges){.memory.limits = ranges->memory.limits};
}

void tide_ranges_move(struct tide_ranges *to, struct tide_ranges *from)
{
    tide_ranges_deinit(to);
    *to = *from;
    *from = (struct tide_ranges){.memory.limits = from->memory.limits};
}

static enum tide_err reserve(struct tide_ranges *ranges, size_t count)
{
    void **items = (void **)&ranges->items;

    /* The smallest array is not charged, because that would take longer than using it. */
    if (count <= CAPACITY_MIN)
        return tide_mem_grow(items, &ranges->capacity, count, sizeof(uint64_t));
    return tide_query_memory_grow(&ranges->memory, items, &ranges->capacity, count,
                                  sizeof(uint64_t));
}

enum tide_err tide_ranges_add(struct tide_ranges *ranges, uint32_t first, uint32_t end)
{
    if (first >= end)
        return TIDE_OK;
    if (ranges->count > 0 && (uint32_t)ranges->items[ranges->count - 1] == first) {
        ranges->items[ranges->count - 1] += end - first;
    } else {
        if (ranges->count == ranges->capacity) {
            const enum tide_err err =
                reserve(ranges, ranges->count == 0 ? CAPACITY_MIN : 2 * ranges->count);

            if (err != TIDE_OK)
                return err;
        }
        ranges->items[ranges->count++] = (uint64_t)first << 32 | end;
    }
    ranges->numbers += end - first;
    return TIDE_OK;
}

static void insertion_sort(uint64_t *items, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const uint64_t item = items[i];
        size_t at = i;

        for (; at > 0 && items[at - 1] > item; at--)
            items[at] = items[at - 1];
        items[at] = item;
    }
}

void tide_ranges_sort_items(uint64_t *items, uint64_t *spare, size_t count)
{
    if (count <= tide_knobs.range_insertion_sort_max)
        insertion_sort(items, count);
    else if (count < tide_knobs.range_radix_sort_min)
        qsort(items, count, sizeof(*items), tide_compare_u64);
    else
        tide_sort_by_key(items, spare, count);
}

enum tide_err tide_ranges_sort(struct tide_ranges *ranges)
{
    const size_t count = ranges->count;
    size_t sorted = 1;

    while (sorted < count && ranges->items[sorted - 1] <= ranges->items[sorted])
        sorted++;
    if (sorted < count) {
        const enum tide_err err = reserve(ranges, 2 * count);

        if (err != TIDE_OK)
            return err;
        tide_ranges_sort_items(ranges->items, ranges->items + count, count);
    }
    tide_ranges_clear(ranges);
    for (size_t i = 0; i < count;) {
        struct tide_range range = tide_ranges_at(ranges, i);

        for (i++; i < count && tide_ranges_at(ranges, i).first <= range.end; i++)
            if (tide_ranges_at(ranges, i).end > range.end)
                range.end = tide_ranges_at(ranges, i).end;
        ranges->items[ranges->count++] = (uint64_t)range.first << 32 | range.end;
        ranges->numbers += range.end - range.first;
    }
    return TIDE_OK;
}

size_t tide_ranges_find(const struct tide_ranges *ranges, size_t from, uint64_t number)
{
    size_t high = from;

    /* Galloping search, because the result is usually near. */
    for (size_t step = 1; high < ranges->count && (uint32_t)ranges->items[high] <= number;
         step *= 2) {
        from = high + 1;
        high = ranges->count - high > step ? high + step : ranges->count;
    }
    TIDE_SEARCH(from, high, mid, (uint32_t)ranges->items[mid] <= number);
    return from;
}

bool tide_ranges_contain(const struct tide_ranges *ranges, uint32_t number)
{
    const size_t i = tide_ranges_find(ranges, 0, number);

    return i < ranges->count && tide_ranges_at(ranges, i).first <= number;
}

enum tide_err tide_ranges_subtract(struct tide_ranges *ranges, const struct tide_ranges *other)
{
    struct tide_ranges rest = {.memory.limits = ranges->memory.limits};
    size_t k = 0;
    enum tide_err err = TIDE_OK;

    if (other->count == 0)
        return TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < ranges->count; i++) {
        struct tide_range range = tide_ranges_at(ranges, i);

        while (err == TIDE_OK && range.first < range.end) {
            struct tide_range hole = {range.end, range.end};

            k = tide_ranges_find(other, k, range.first);
            if (k < other->count && tide_ranges_at(other, k).first < range.end)
                hole = tide_ranges_at(other, k);
            err = tide_ranges_add(&rest, range.first, hole.first);
            range.first = hole.end;
        }
    }
    if (err == TIDE_OK)
        tide_ranges_move(ranges, &rest);
    tide_ranges_deinit(&rest);
    return err;
}
