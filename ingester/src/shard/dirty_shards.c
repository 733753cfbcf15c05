/* Tracks which shards are dirty. Workers scan all shards once a second or more often, but on a node
 * with many shards most are quiescent. So every change gives a shard a new sequence number, and a
 * worker skips the shards whose number it has seen. */
#include "shard_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"

/* Some work is due at a certain time, and not because of a change. So workers look at all shards at
 * least this often. */
#define ALL_MS 10000

static uint32_t next_number(struct changes *changes)
{
    const uint32_t number = atomic_fetch_add_explicit(&changes->last, 1, memory_order_relaxed) + 1;

    return number != 0 ? number : next_number(changes);
}

void tide__shard_quiescent(void *context, bool rests)
{
    struct tide_shard *shard = context;
    struct changes *changes = &shard->ingester->changes;

    /* Release: a worker that sees the number also sees everything that was applied before. */
    atomic_store_explicit(&changes->numbers[shard->id], rests ? next_number(changes) : 0,
                          memory_order_release);
}

void tide__shard_changed(struct tide_shard *shard)
{
    struct changes *changes = &shard->ingester->changes;
    uint32_t before = atomic_load_explicit(&changes->numbers[shard->id], memory_order_relaxed);

    /* Release like above. A group that is not quiescent keeps its 0. */
    while (before != 0 && !atomic_compare_exchange_weak_explicit(
                              &changes->numbers[shard->id], &before, next_number(changes),
                              memory_order_release, memory_order_relaxed))
        ;
}

void tide__dirty_begin(struct dirty_tracker *dirty)
{
    const int64_t now_ms = tide_clock_mono_ms();

    dirty->all = now_ms >= dirty->all_ms || tide_idle_check() != 0;
    if (dirty->all)
        dirty->all_ms = now_ms + ALL_MS;
}

bool tide__shard_has_changed(void *context, uint32_t id, uint32_t *seen)
{
    struct tide_ingester *ingester = context;
    const uint32_t number =
        atomic_load_explicit(&ingester->changes.numbers[id], memory_order_acquire);
    const bool changed = number == 0 || number != *seen;

    *seen = number;
    return changed;
}

bool tide__dirty_check(struct dirty_tracker *dirty, struct tide_ingester *ingester, uint32_t id)
{
    return tide__shard_has_changed(ingester, id, &dirty->seen[id]) || dirty->all;
}

struct tide_shard *tide__dirty_use(struct dirty_tracker *dirty, struct tide_ingester *ingester,
                                   uint32_t id)
{
    return tide__dirty_check(dirty, ingester, id) ? tide__shard_use(ingester, id) : NULL;
}
