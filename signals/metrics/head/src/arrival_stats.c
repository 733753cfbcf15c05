/* Notes how samples arrive: how long after their time, and which of them come after rules have read
 * this time. The notes help those who evaluate rules. They are no part of the head's state, so they
 * are neither in checkpoints nor the same on all replicas. */
#include "head_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

/* Notes of more places than these are dropped when there is no room. */
#define PLACES_MAX 64u
/* How often delays are summed up. */
#define DELAYS_MS 20000
/* About this many samples of each push are looked at. */
#define DELAY_SAMPLES 16
/* The times of two questions differ by less, if their clocks are right. */
#define WATCHED_MS 120000
/* A ruler that asks for the first time also gets notes that others got within this time. Older ones
 * would make it compute results again only because it was restarted. */
#define TOLD_MS 60000

void tide__arrivals_deinit(struct tide__arrivals *arrivals)
{
    tide_mem_free(arrivals->notes);
}

/* ---- Late samples ---- */

/* Drops old notes. If that makes no room, all notes become one for any metric. */
static void make_room(struct tide__late_notes *notes)
{
    struct tide__late_note all = notes->list[0];
    size_t kept = 0;

    for (size_t i = 0; i < notes->count; i++) {
        const struct tide__late_note note = notes->list[i];

        if (note.samples.min_ms < all.samples.min_ms)
            all.samples.min_ms = note.samples.min_ms;
        if (note.samples.max_ms > all.samples.max_ms)
            all.samples.max_ms = note.samples.max_ms;
        if (note.place + PLACES_MAX > notes->place)
            notes->list[kept++] = note;
    }
    notes->count = kept;
    if (kept > TIDE__LATE_NOTES_MAX / 2) {
        all.samples.metric = 0;
        all.samples.from_clients = false;
        all.place = notes->place;
        notes->list[0] = all;
        notes->count = 1;
    }
    memset(notes->slots, 0, sizeof(notes->slots));
}

/* Adds a note for the next answer, and returns its index. */
static size_t add_note(struct tide__late_notes *notes, struct tide_late_samples samples)
{
    if (notes->count == TIDE__LATE_NOTES_MAX)
        make_room(notes);
    notes->list[notes->count] = (struct tide__late_note){.samples = samples, .place = notes->place};
    return notes->count++;
}

void tide__late_note(struct tide_head *head, uint32_t ref, int64_t ts_ms)
{
    struct tide__late_notes *notes = head->arrivals.notes;
    const uint64_t metric = tide_late_metric(
        tide_index_label(tide__head_index(head), ref, TIDE_SLICE(TIDE_LABEL_METRIC)));
    uint16_t *slot = &notes->slots[metric / 2 % TIDE__LATE_NOTES_MAX];
    struct tide__late_note *note = *slot == 0 ? NULL : &notes->list[*slot - 1];

    if (note == NULL || note->samples.metric != metric || note->place != notes->place) {
        const size_t at = add_note(notes, (struct tide_late_samples){metric, ts_ms, ts_ms, false});

        *slot = (uint16_t)(at + 1);
        note = &notes->list[at];
    }
    if (head->arrivals.origin == TIDE_HEAD_CLIENTS)
        note->samples.from_clients = true;
    if (ts_ms < note->samples.min_ms)
        note->samples.min_ms = ts_ms;
    if (ts_ms > note->samples.max_ms)
        note->samples.max_ms = ts_ms;
}

void tide_head_observe_received(struct tide_head *head, const int64_t *times_ms, size_t count)
{
    int64_t oldest_ms = INT64_MAX;

    for (size_t i = 0; i < count; i++)
        oldest_ms = times_ms[i] < oldest_ms ? times_ms[i] : oldest_ms;
    /* A question between the load and the store loses nothing: it comes before the samples are
     * appended, so they get notes of their own. */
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

/* Returns the delays that are usual. Those of a sender that was cut off for a while are not. */
static uint64_t usual_delays(const struct tide__arrivals *a)
{
    uint64_t delays[3];

    for (size_t i = 0; i < 3; i++)
        delays[i] = atomic_load_explicit(&a->delays[i], memory_order_relaxed);
    return delays[1] & (delays[0] | delays[2]);
}

/* ---- Telling ---- */

void tide_head_origin(struct tide_head *head, enum tide_head_origin origin)
{
    head->arrivals.origin = origin; /* No lock: only the writer reads it. */
}

/* Returns the place of an earlier answer, or 0 if none of the listed ones came from here. */
static uint64_t place_of(uint64_t memory, struct tide_slice places)
{
    struct tide_arrivals_cursor place;

    for (size_t i = 0; i + sizeof(place) <= places.len; i += sizeof(place)) {
        memcpy(&place, places.ptr + i, sizeof(place));
        if (place.memory == memory)
            return place.place;
    }
    return 0;
}

/* Begins to take notes. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_IO. */
static enum tide_err begin_notes(struct tide__late_notes **out)
{
    struct tide__late_notes *notes = tide_mem_new(sizeof(*notes));
    enum tide_err err = notes == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_random_bytes(&notes->memory, sizeof(notes->memory), NULL);

    if (err != TIDE_OK) {
        tide_mem_free(notes);
        return err;
    }
    notes->place = 1;
    *out = notes;
    return TIDE_OK;
}

/* Answers with the notes after the place of the last answer, and begins the next place. */
static enum tide_err tell_notes(struct tide__arrivals *a, int64_t until_ms,
                                struct tide_slice places, struct tide_arena *arena,
                                struct tide_arrivals *out)
{
    struct tide__late_notes *notes = a->notes;
    const uint64_t since = place_of(notes->memory, places);
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_late_samples *late = tide_arena_new_array(arena, notes->count + 1, sizeof(*late));
    int64_t oldest_ms;

    if (late == NULL)
        return TIDE_ERR_NO_MEMORY;
    oldest_ms = atomic_exchange(&a->oldest_ms, INT64_MAX);
    /* Samples up to watched_ms have notes already. */
    if (since == 0 && oldest_ms <= until_ms && a->watched_ms < until_ms)
        (void)add_note(notes, (struct tide_late_samples){.min_ms = oldest_ms > a->watched_ms
                                                                       ? oldest_ms
                                                                       : a->watched_ms + 1,
                                                         .max_ms = until_ms});
    *out = (struct tide_arrivals){.memory = notes->memory, .place = notes->place, .late = late};
    for (size_t i = 0; i < notes->count; i++) {
        struct tide__late_note *note = &notes->list[i];

        if (note->place == notes->place)
            note->told_ms = now_ms;
        if (since != 0 ? note->place > since : now_ms - note->told_ms < TOLD_MS)
            late[out->late_count++] = note->samples;
    }
    notes->place++;
    return TIDE_OK;
}

enum tide_err tide_head_arrivals(struct tide_head *head, int64_t until_ms, struct tide_slice places,
                                 struct tide_arena *arena, struct tide_arrivals *out)
{
    struct tide__arrivals *a = &head->arrivals;
    enum tide_err err = TIDE_OK;

    tide__head_lock_write(head);
    if (a->notes == NULL)
        err = begin_notes(&a->notes);
    if (err == TIDE_OK)
        err = tell_notes(a, until_ms, places, arena, out);
    /* If a clock was ahead, new samples do not stay late for ever. */
    if (err == TIDE_OK &&
        (until_ms > a->watched_ms || distance(until_ms, a->watched_ms) > WATCHED_MS))
        a->watched_ms = until_ms;
    tide__head_unlock(head);
    if (err == TIDE_OK)
        out->delays = usual_delays(a);
    return err;
}
