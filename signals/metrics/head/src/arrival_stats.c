/* Tracks ingestion delays, and late samples: those that arrive after rules have been evaluated for
 * their time. The ruler uses both. They are not part of the replicated state, so they are neither
 * in checkpoints nor the same on all replicas. */
#include "head_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

/* Entries that are more than this many cursors old are dropped when there is no room. */
#define PLACES_MAX 64u
/* How often delays are summed up. */
#define DELAYS_MS 20000
/* About this many samples of each push are looked at. */
#define DELAY_SAMPLES 16
/* The times of two requests differ by less, if their clocks are right. */
#define WATCHED_MS 120000
/* On its first request, a ruler also gets entries that were reported to others within this time.
 * Older ones would make it evaluate rules again only because it was restarted. */
#define REPORTED_MS 60000

void tide__arrivals_deinit(struct tide__arrivals *arrivals)
{
    tide_mem_free(arrivals->late_arrivals);
}

/* ---- Late samples ---- */

/* Drops old entries. If that makes no room, all entries are merged into one for any metric. */
static void make_room(struct tide__late_arrivals *late_arrivals)
{
    struct tide__late_arrival all = late_arrivals->list[0];
    size_t kept = 0;

    for (size_t i = 0; i < late_arrivals->count; i++) {
        const struct tide__late_arrival entry = late_arrivals->list[i];

        if (entry.samples.min_ms < all.samples.min_ms)
            all.samples.min_ms = entry.samples.min_ms;
        if (entry.samples.max_ms > all.samples.max_ms)
            all.samples.max_ms = entry.samples.max_ms;
        if (entry.place + PLACES_MAX > late_arrivals->place)
            late_arrivals->list[kept++] = entry;
    }
    late_arrivals->count = kept;
    if (kept > TIDE__LATE_ARRIVALS_MAX / 2) {
        all.samples.metric = 0;
        all.samples.from_clients = false;
        all.place = late_arrivals->place;
        late_arrivals->list[0] = all;
        late_arrivals->count = 1;
    }
    memset(late_arrivals->slots, 0, sizeof(late_arrivals->slots));
}

/* Adds an entry for the next response, and returns its index. */
static size_t add_entry(struct tide__late_arrivals *late_arrivals, struct tide_late_samples samples)
{
    if (late_arrivals->count == TIDE__LATE_ARRIVALS_MAX)
        make_room(late_arrivals);
    late_arrivals->list[late_arrivals->count] =
        (struct tide__late_arrival){.samples = samples, .place = late_arrivals->place};
    return late_arrivals->count++;
}

void tide__late_arrival(struct tide_head *head, uint32_t ref, int64_t ts_ms)
{
    struct tide__late_arrivals *late_arrivals = head->arrivals.late_arrivals;
    const uint64_t metric = tide_late_metric(
        tide_index_label(tide__head_index(head), ref, TIDE_SLICE(TIDE_LABEL_METRIC)));
    uint16_t *slot = &late_arrivals->slots[metric / 2 % TIDE__LATE_ARRIVALS_MAX];
    struct tide__late_arrival *entry = *slot == 0 ? NULL : &late_arrivals->list[*slot - 1];

    if (entry == NULL || entry->samples.metric != metric || entry->place != late_arrivals->place) {
        const size_t at =
            add_entry(late_arrivals, (struct tide_late_samples){metric, ts_ms, ts_ms, false});

        *slot = (uint16_t)(at + 1);
        entry = &late_arrivals->list[at];
    }
    if (head->arrivals.origin == TIDE_HEAD_CLIENTS)
        entry->samples.from_clients = true;
    if (ts_ms < entry->samples.min_ms)
        entry->samples.min_ms = ts_ms;
    if (ts_ms > entry->samples.max_ms)
        entry->samples.max_ms = ts_ms;
}

void tide_head_observe_received(struct tide_head *head, const int64_t *times_ms, size_t count)
{
    int64_t oldest_ms = INT64_MAX;

    for (size_t i = 0; i < count; i++)
        oldest_ms = times_ms[i] < oldest_ms ? times_ms[i] : oldest_ms;
    /* A request between the load and the store loses nothing: it comes before the samples are
     * appended, so they get entries of their own. */
    if (oldest_ms < atomic_load(&head->arrivals.oldest_ms))
        atomic_store(&head->arrivals.oldest_ms, oldest_ms);
}

/* ---- Delays ---- */

/* Returns by how much to_ms is later than from_ms, if it is. Any times may come from outside. */
static uint64_t distance(int64_t from_ms, int64_t to_ms)
{
    return (uint64_t)to_ms - (uint64_t)from_ms;
}

void tide_head_observe_delays(struct tide_head *head, int64_t now_ms, const int64_t *times_ms,
                              size_t count)
{
    struct tide__arrivals *a = &head->arrivals;
    uint64_t delays = 0;

    if (now_ms < a->delays_since_ms || distance(a->delays_since_ms, now_ms) > DELAYS_MS) {
        for (size_t i = 2; i > 0; i--)
            atomic_store_explicit(&a->delays[i],
                                  atomic_load_explicit(&a->delays[i - 1], memory_order_relaxed),
                                  memory_order_relaxed);
        atomic_store_explicit(&a->delays[0], 0, memory_order_relaxed);
        a->delays_since_ms = now_ms;
    }
    for (size_t i = 0; i < count; i += 1 + count / DELAY_SAMPLES) {
        const uint64_t units = distance(times_ms[i], now_ms) / TIDE_DELAY_MS;

        if (now_ms > times_ms[i])
            delays |= (uint64_t)1 << (units < 63 ? units : 63);
    }
    atomic_fetch_or_explicit(&a->delays[0], delays, memory_order_relaxed);
}

/* Returns the delays that are usual. Those of a client that was disconnected for a while are
 * not. */
static uint64_t usual_delays(const struct tide__arrivals *a)
{
    uint64_t delays[3];

    for (size_t i = 0; i < 3; i++)
        delays[i] = atomic_load_explicit(&a->delays[i], memory_order_relaxed);
    return delays[1] & (delays[0] | delays[2]);
}

/* ---- Reporting ---- */

void tide_head_origin(struct tide_head *head, enum tide_head_origin origin)
{
    head->arrivals.origin = origin; /* No lock: only the writer reads it. */
}

/* Returns the cursor of an earlier response, or 0 if none of the listed ones came from this
 * head. */
static uint64_t cursor_of(uint64_t memory, struct tide_slice places)
{
    struct tide_arrivals_cursor place;

    for (size_t i = 0; i + sizeof(place) <= places.len; i += sizeof(place)) {
        memcpy(&place, places.ptr + i, sizeof(place));
        if (place.memory == memory)
            return place.place;
    }
    return 0;
}

/* Starts tracking late samples. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_IO. */
static enum tide_err begin_tracking(struct tide__late_arrivals **out)
{
    struct tide__late_arrivals *late_arrivals = tide_mem_new(sizeof(*late_arrivals));
    enum tide_err err =
        late_arrivals == NULL
            ? TIDE_ERR_NO_MEMORY
            : tide_random_bytes(&late_arrivals->memory, sizeof(late_arrivals->memory), NULL);

    if (err != TIDE_OK) {
        tide_mem_free(late_arrivals);
        return err;
    }
    late_arrivals->place = 1;
    *out = late_arrivals;
    return TIDE_OK;
}

/* Lists the entries after the request's cursor, and advances the cursor. */
static enum tide_err list_late(struct tide__arrivals *a, int64_t until_ms, struct tide_slice places,
                               struct tide_arena *arena, struct tide_arrivals *out)
{
    struct tide__late_arrivals *late_arrivals = a->late_arrivals;
    const uint64_t since = cursor_of(late_arrivals->memory, places);
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_late_samples *late =
        tide_arena_new_array(arena, late_arrivals->count + 1, sizeof(*late));
    int64_t oldest_ms;

    if (late == NULL)
        return TIDE_ERR_NO_MEMORY;
    oldest_ms = atomic_exchange(&a->oldest_ms, INT64_MAX);
    /* Samples up to evaluated_ms are already tracked. */
    if (since == 0 && oldest_ms <= until_ms && a->evaluated_ms < until_ms)
        (void)add_entry(late_arrivals,
                        (struct tide_late_samples){
                            .min_ms = oldest_ms > a->evaluated_ms ? oldest_ms : a->evaluated_ms + 1,
                            .max_ms = until_ms});
    *out = (struct tide_arrivals){
        .memory = late_arrivals->memory, .place = late_arrivals->place, .late = late};
    for (size_t i = 0; i < late_arrivals->count; i++) {
        struct tide__late_arrival *entry = &late_arrivals->list[i];

        if (entry->place == late_arrivals->place)
            entry->reported_ms = now_ms;
        if (since != 0 ? entry->place > since : now_ms - entry->reported_ms < REPORTED_MS)
            late[out->late_count++] = entry->samples;
    }
    late_arrivals->place++;
    return TIDE_OK;
}

enum tide_err tide_head_arrivals(struct tide_head *head, int64_t until_ms, struct tide_slice places,
                                 struct tide_arena *arena, struct tide_arrivals *out)
{
    struct tide__arrivals *a = &head->arrivals;
    enum tide_err err = TIDE_OK;

    tide__head_lock_write(head);
    if (a->late_arrivals == NULL)
        err = begin_tracking(&a->late_arrivals);
    if (err == TIDE_OK)
        err = list_late(a, until_ms, places, arena, out);
    /* If a clock was ahead, new samples do not stay late for ever. */
    if (err == TIDE_OK &&
        (until_ms > a->evaluated_ms || distance(until_ms, a->evaluated_ms) > WATCHED_MS))
        a->evaluated_ms = until_ms;
    tide__head_unlock(head);
    if (err == TIDE_OK)
        out->delays = usual_delays(a);
    return err;
}
