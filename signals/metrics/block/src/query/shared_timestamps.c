/* Timestamps of series. Those that were scraped together share one array, so that it is built once,
 * and so that callers do their work on timestamps once. */
#include "read_private.h"

#include "tide/base/mem.h"

/* Number of arrays that are remembered: it grows from MIN to MAX. */
#define SLOTS_MIN 32u
#define SLOTS_MAX 4096u
#define PROBES 8u
/* Number of arrays after which it is decided whether series share them. */
#define LONE_MIN 32u

static struct tide__shared_times *slot_at(struct tide__shared_times *slots, size_t slot_count,
                                          uint64_t hash, size_t i)
{
    return &slots[(hash + i) & (slot_count - 1)];
}

static enum tide_err slots_grow(struct tide__times_memo *memo)
{
    const size_t count = memo->slot_count == 0 ? SLOTS_MIN : memo->slot_count * 4;
    struct tide__shared_times *slots;

    if (memo->used < memo->slot_count / 2 || count > SLOTS_MAX)
        return TIDE_OK;
    slots = tide_mem_array(count, sizeof(*slots));
    if (slots == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < memo->slot_count; i++) {
        const struct tide__shared_times *slot = &memo->slots[i];
        size_t k = 0;

        if (slot->range_count == 0)
            continue;
        while (k < PROBES - 1 && slot_at(slots, count, slot->hash, k)->range_count > 0)
            k++;
        *slot_at(slots, count, slot->hash, k) = *slot;
    }
    tide_mem_free(memo->slots);
    memo->slots = slots;
    memo->slot_count = count;
    return TIDE_OK;
}

void tide__times_forget(struct tide__times_memo *memo)
{
    if (memo->used > 0)
        memset(memo->slots, 0, memo->slot_count * sizeof(*memo->slots));
    memo->used = 0;
    memset(memo->shorts, 0, sizeof(memo->shorts));
}

const int64_t *tide__short_times(struct tide__times_memo *memo, const struct tide__column *column)
{
    const uint64_t hash = (uint64_t)column->min_ms * UINT64_C(0x9e3779b97f4a7c15);
    struct tide__short_times *slot = &memo->shorts[hash / (UINT64_MAX / TIDE__SHORT_SLOTS + 1)];
    int64_t *times_ms;

    if (slot->min_ms == column->min_ms && slot->step_ms == column->step_ms &&
        slot->count == column->count)
        return slot->times_ms;
    times_ms = tide_arena_alloc(memo->arena, column->count * sizeof(*times_ms));
    if (times_ms == NULL)
        return NULL;
    tide__column_decode(column, times_ms);
    *slot = (struct tide__short_times){column->min_ms, column->step_ms, column->count, times_ms};
    return times_ms;
}

bool tide__times_are_unshared(const struct tide__times_memo *memo)
{
    return memo->made >= LONE_MIN && memo->found < memo->made / 16;
}

enum tide_err tide__times_find(struct tide__times_memo *memo,
                               const struct tide__chunk_ranges *ranges, bool all,
                               struct tide__shared_times **out)
{
    uint64_t hash = all ? ranges->count : ~ranges->count;
    struct tide__shared_times *slot = NULL;
    enum tide_err err = slots_grow(memo);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < ranges->count; i++) {
        const struct tide__chunk_range *s = &ranges->of[i];

        hash = (hash ^ (uint64_t)s->min_ms ^ (s->step_ms + s->ref) << 24 ^ (uint64_t)s->low << 44 ^
                (uint64_t)s->high << 54) *
               UINT64_C(0x9e3779b97f4a7c15);
        hash ^= hash >> 32;
    }
    for (size_t i = 0; i < PROBES; i++) {
        slot = slot_at(memo->slots, memo->slot_count, hash, i);
        if (slot->range_count == 0)
            break;
        if (slot->hash == hash && slot->range_count == ranges->count &&
            (slot->places == NULL) == all &&
            memcmp(slot->ranges, ranges->of, ranges->count * sizeof(*ranges->of)) == 0) {
            *out = slot;
            memo->found++;
            return TIDE_OK;
        }
    }
    memo->made++;
    for (size_t i = 0; i < ranges->count; i++)
        memo->column_bytes += ranges->taken[i].column->len;
    memo->used -= slot->range_count > 0; /* The last one that was tried is replaced. */
    *slot = (struct tide__shared_times){.hash = hash};
    *out = slot;
    return TIDE_OK;
}

enum tide_err tide__times_keep(struct tide__times_memo *memo,
                               const struct tide__chunk_ranges *ranges,
                               struct tide__shared_times *entry)
{
    const size_t bytes = ranges->count * sizeof(*ranges->of);
    struct tide__chunk_range *copy = tide_arena_alloc(memo->arena, bytes);

    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(copy, ranges->of, bytes);
    entry->ranges = copy;
    entry->range_count = ranges->count;
    memo->used++;
    return TIDE_OK;
}

void tide__chunk_range_times(const struct tide__chunk_ranges *ranges, size_t i, int64_t *out)
{
    const struct tide__column *column = ranges->taken[i].column;
    const struct tide__chunk_range *range = &ranges->of[i];
    int64_t times_ms[TIDE_VALUES_MAX];

    if (range->low == 0 && range->high == column->count) {
        tide__column_decode(column, out);
        return;
    }
    tide__column_decode(column, times_ms);
    memcpy(out, times_ms + range->low, tide__chunk_range_samples(range) * sizeof(*out));
}
