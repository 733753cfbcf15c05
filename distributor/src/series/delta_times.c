/* There is a slot for each millisecond that is taken. It has the id of the point there, and counts
 * the following milliseconds that are known to be taken. A point that has moved has a slot, too,
 * which counts how far. */
#include "delta_times_private.h"

#include "tide/base/hash.h"

static_assert(2 * TIDE__DELTA_SHIFT_MS_MAX <= TIDE__RECENT_SLOTS_MIN,
              "a request could forget its own points");

/* `point` is 0 for the key of a millisecond. */
static uint64_t key_of(uint64_t series, int64_t ts_ms, uint64_t point)
{
    const uint64_t fields[] = {(uint64_t)ts_ms, point};

    return tide_hash64((struct tide_slice){(const uint8_t *)fields, sizeof(fields)}, series);
}

/* Moves a point away from the millisecond `taken`, which another one has. */
static enum tide_err move(struct tide__recent_stripe *stripe, struct tide__recent_slot *taken,
                          uint64_t series, uint32_t id, int64_t *ts_ms)
{
    const uint64_t key = key_of(series, *ts_ms, (uint64_t)id + 1);
    const struct tide__recent_slot *moved = tide__recent_find(stripe, key);

    if (moved != NULL) {
        *ts_ms += moved->count;
        return TIDE_OK;
    }
    while (taken->count + 1 < TIDE__DELTA_SHIFT_MS_MAX) {
        const uint32_t shift_ms = ++taken->count;
        const uint64_t next = key_of(series, *ts_ms + shift_ms, 0);

        if (tide__recent_find(stripe, next) != NULL)
            continue;
        tide__recent_add(stripe, (struct tide__recent_slot){.key = next, .id = id});
        tide__recent_add(stripe,
                         (struct tide__recent_slot){.key = key, .id = id, .count = shift_ms});
        *ts_ms += shift_ms;
        return TIDE_OK;
    }
    return TIDE_ERR_LIMIT;
}

void tide__delta_times_prefetch(const struct tide__recent_slots *times, uint64_t series,
                                int64_t ts_ms)
{
    tide__recent_prefetch(times, series, key_of(series, ts_ms, 0));
}

enum tide_err tide__delta_times_assign(struct tide__recent_slots *times, uint64_t series,
                                       uint32_t id, int64_t *ts_ms)
{
    const uint64_t key = key_of(series, *ts_ms, 0);
    struct tide__recent_stripe *stripe = tide__recent_lock(times, series);
    struct tide__recent_slot *taken;
    enum tide_err err = TIDE_OK;

    if (stripe == NULL)
        return TIDE_ERR_NO_MEMORY;
    taken = tide__recent_find(stripe, key);
    if (taken == NULL)
        tide__recent_add(stripe, (struct tide__recent_slot){.key = key, .id = id});
    else if (taken->id != id)
        err = move(stripe, taken, series, id, ts_ms);
    tide__recent_unlock(stripe);
    return err;
}
