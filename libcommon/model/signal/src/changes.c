#include "tide/signal/changes.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdatomic.h>
#include <string.h>

/* Writers read it under the lock of their data, and readers change it before they take that lock.
 * So the lock orders them, and the operations can be relaxed. */
static _Atomic uint64_t epoch = 1;

uint64_t tide_epoch_current(void)
{
    return atomic_load_explicit(&epoch, memory_order_relaxed);
}

uint64_t tide_epoch_end(void)
{
    return atomic_fetch_add_explicit(&epoch, 1, memory_order_relaxed);
}

void tide_changes_init(struct tide_changes *changes)
{
    *changes = (struct tide_changes){.first = tide_epoch_current()};
}

void tide_changes_deinit(struct tide_changes *changes)
{
    tide_mem_free(changes->list);
    *changes = (struct tide_changes){.first = 0};
}

/* Returns the index of the first item after the time. */
static size_t place_after(const struct tide_changes *changes, int64_t time_ms)
{
    size_t low = 0, high = changes->count;

    TIDE_SEARCH(low, high, mid, changes->list[mid].from_ms <= time_ms);
    return low;
}

static uint64_t epoch_before(const struct tide_changes *changes, size_t place)
{
    return place == 0 ? changes->first : changes->list[place - 1].epoch;
}

/* Joins pairs of neighbours, except in the newest quarter. Each pair gets its later epoch. */
static void join_old(struct tide_changes *changes)
{
    const size_t old = changes->count - changes->count / 4;
    size_t kept = 0;

    for (size_t i = 0; i < changes->count; i++) {
        if (i >= old || i % 2 == 0)
            changes->list[kept++] = changes->list[i];
        else if (changes->list[i].epoch > changes->list[kept - 1].epoch)
            changes->list[kept - 1].epoch = changes->list[i].epoch;
    }
    changes->count = kept;
}

/* Replaces the items from index `first` to end - 1 by `count` others, of which there are at most
 * two. */
static bool replace(struct tide_changes *changes, size_t first, size_t end,
                    const struct tide_change *items, size_t count)
{
    if (tide_mem_grow((void **)&changes->list, &changes->capacity, changes->count + count,
                      sizeof(*changes->list)) != TIDE_OK)
        return false;
    memmove(&changes->list[first + count], &changes->list[end],
            (changes->count - end) * sizeof(*changes->list));
    memcpy(&changes->list[first], items, count * sizeof(*items));
    changes->count = changes->count - (end - first) + count;
    return true;
}

void tide_changes_mark(struct tide_changes *changes, int64_t min_ms, int64_t max_ms)
{
    const int64_t from_ms = min_ms & -TIDE_CHANGES_BUCKET_MS;
    const int64_t last_ms = max_ms | (TIDE_CHANGES_BUCKET_MS - 1);
    const uint64_t now = tide_epoch_current();
    size_t first = place_after(changes, from_ms), end = place_after(changes, last_ms), count = 0;
    const uint64_t after = epoch_before(changes, end);
    struct tide_change items[2];

    if (first == end && after == now)
        return; /* The usual case: it is already marked. */
    if (first > 0 && changes->list[first - 1].from_ms == from_ms)
        first--;
    if (epoch_before(changes, first) != now)
        items[count++] = (struct tide_change){from_ms, now};
    if (end < changes->count && changes->list[end].from_ms - 1 == last_ms)
        end += changes->list[end].epoch == now;
    else if (after != now && last_ms != INT64_MAX)
        items[count++] = (struct tide_change){last_ms + 1, after};
    if (!replace(changes, first, end, items, count)) {
        changes->first = now;
        changes->count = 0;
    }
    if (changes->count > TIDE_CHANGES_MAX)
        join_old(changes);
}

void tide_changes_since(const struct tide_changes *changes, uint64_t since, int64_t min_ms,
                        int64_t max_ms, const struct tide_changes_sink *sink)
{
    for (size_t next = place_after(changes, min_ms); min_ms <= max_ms; next++) {
        const bool is_last = next == changes->count || changes->list[next].from_ms > max_ms;
        const int64_t last_ms = is_last ? max_ms : changes->list[next].from_ms - 1;

        if (epoch_before(changes, next) > since)
            sink->take(sink->context, min_ms, last_ms);
        if (is_last)
            return;
        min_ms = last_ms + 1;
    }
}
