#include "time_ranges_private.h"

#include "tide/base/assert.h"

#include <string.h>

/* Joins ranges i and i + 1. */
static void join(struct tide__time_range *list, size_t *count, size_t i)
{
    if (list[i + 1].to_ms > list[i].to_ms)
        list[i].to_ms = list[i + 1].to_ms;
    (*count)--;
    memmove(&list[i + 1], &list[i + 2], (*count - i - 1) * sizeof(*list));
}

void tide__time_ranges_add(struct tide__time_ranges *ranges, int64_t from_ms, int64_t to_ms)
{
    struct tide__time_range list[TIDE__TIME_RANGES_MAX + 1];
    size_t count = ranges->count, at = 0;

    if (from_ms >= to_ms)
        return;
    memcpy(list, ranges->list, sizeof(ranges->list));
    while (at < count && list[at].from_ms < from_ms)
        at++;
    memmove(&list[at + 1], &list[at], (count - at) * sizeof(*list));
    list[at] = (struct tide__time_range){from_ms, to_ms};
    count++;
    for (size_t i = 0; i + 1 < count;)
        if (list[i + 1].from_ms <= list[i].to_ms)
            join(list, &count, i);
        else
            i++;
    if (count > TIDE__TIME_RANGES_MAX) {
        size_t closest = 0;

        for (size_t i = 1; i + 1 < count; i++)
            if (list[i + 1].from_ms - list[i].to_ms <
                list[closest + 1].from_ms - list[closest].to_ms)
                closest = i;
        join(list, &count, closest);
    }
    TIDE_ASSERT(count <= TIDE__TIME_RANGES_MAX);
    memcpy(ranges->list, list, sizeof(ranges->list));
    ranges->count = count;
}

void tide__time_ranges_remove(struct tide__time_ranges *ranges, int64_t from_ms, int64_t to_ms)
{
    const struct tide__time_ranges old = *ranges;

    ranges->count = 0;
    for (size_t i = 0; i < old.count; i++) {
        const struct tide__time_range range = old.list[i];

        tide__time_ranges_add(ranges, range.from_ms, range.to_ms < from_ms ? range.to_ms : from_ms);
        tide__time_ranges_add(ranges, range.from_ms > to_ms ? range.from_ms : to_ms, range.to_ms);
    }
}

bool tide__time_ranges_overlap(const struct tide__time_ranges *ranges, int64_t from_ms,
                               int64_t to_ms)
{
    for (size_t i = 0; i < ranges->count; i++)
        if (ranges->list[i].from_ms < to_ms && ranges->list[i].to_ms > from_ms)
            return true;
    return false;
}
