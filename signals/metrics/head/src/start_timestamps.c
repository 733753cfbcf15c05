#include "start_timestamps_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <string.h>

/* ---- Finding ---- */

static size_t leaf_count(const struct tide__starts *starts)
{
    return starts->later == NULL ? 1 : 1 + starts->later->count;
}

static const struct tide__starts_leaf *leaf_at(const struct tide__starts *starts, size_t number)
{
    return number == 0 ? &starts->first : &starts->later->items[number - 1];
}

static struct tide__starts_leaf *mutable_leaf_at(struct tide__starts *starts, size_t number)
{
    return number == 0 ? &starts->first : &starts->later->items[number - 1];
}

/* The place of a change: its leaf, and its index there. */
struct place {
    size_t leaf;
    size_t index;
};

/* Returns the place after the last change up to ts_ms, in the leaf of that change. So its index is
 * 0 only if there is no such change. */
static struct place after(const struct tide__starts *starts, int64_t ts_ms)
{
    size_t later = 1, end = leaf_count(starts), low = 0, high;
    const struct tide__starts_leaf *leaf;

    TIDE_SEARCH(later, end, mid, leaf_at(starts, mid)->changes[0].from_ms <= ts_ms);
    leaf = leaf_at(starts, later - 1);
    high = leaf->count;
    TIDE_SEARCH(low, high, mid, leaf->changes[mid].from_ms <= ts_ms);
    return (struct place){later - 1, low};
}

/* Returns the change before a place that after() has returned, or NULL. */
static const struct tide__start *change_before(const struct tide__starts *starts,
                                               struct place place)
{
    return place.index == 0 ? NULL : &leaf_at(starts, place.leaf)->changes[place.index - 1];
}

/* Returns the change at a place, or NULL at the end. From the end of a leaf, the place moves on to
 * the next one. */
static const struct tide__start *change_at(const struct tide__starts *starts, struct place *place)
{
    if (place->index == leaf_at(starts, place->leaf)->count) {
        if (place->leaf + 1 == leaf_count(starts))
            return NULL;
        *place = (struct place){place->leaf + 1, 0};
    }
    return &leaf_at(starts, place->leaf)->changes[place->index];
}

int64_t tide__starts_at(const struct tide__starts *starts, int64_t ts_ms)
{
    const struct tide__start *change = change_before(starts, after(starts, ts_ms));

    return change == NULL ? 0 : change->start_ms;
}

int64_t tide__starts_next_change_ms(const struct tide__starts *starts, int64_t ts_ms)
{
    struct place place = after(starts, ts_ms);
    const struct tide__start *change = change_at(starts, &place);

    return change == NULL ? INT64_MAX : change->from_ms;
}

bool tide__starts_fill(const struct tide__starts *starts, const int64_t *times_ms, size_t count,
                       int64_t *out)
{
    struct place place = after(starts, count == 0 ? 0 : times_ms[0]);
    const struct tide__start *change = change_before(starts, place);
    bool any = false;

    for (size_t i = 0; i < count; place.index++) {
        const int64_t start_ms = change == NULL ? 0 : change->start_ms;
        const size_t first = i;

        change = change_at(starts, &place);
        for (; i < count && (change == NULL || times_ms[i] < change->from_ms); i++)
            out[i] = start_ms;
        any = any || (start_ms != 0 && i > first);
    }
    return any;
}

size_t tide__starts_copy(const struct tide__starts *starts, struct tide__start *out)
{
    size_t count = 0;

    for (size_t i = 0; i < leaf_count(starts); i++) {
        const struct tide__starts_leaf *leaf = leaf_at(starts, i);

        memcpy(out + count, leaf->changes, leaf->count * sizeof(*out));
        count += leaf->count;
    }
    return count;
}

const struct tide__starts *tide__starts_next(const struct tide__starts_table *table, uint32_t *ref)
{
    const struct tide__starts *starts;

    while ((starts = tide_sparse_next(&table->entries, ref, sizeof(*starts))) != NULL &&
           starts->first.count == 0)
        ++*ref;
    return starts;
}

/* Returns the entry of a series that has start timestamps. */
static struct tide__starts *entry_of(struct tide__starts_table *table, uint32_t ref)
{
    struct tide__starts *starts = tide_sparse_find(&table->entries, ref, sizeof(*starts));

    TIDE_ASSERT(starts != NULL);
    TIDE_ASSERT(starts->first.count > 0);
    return starts;
}

/* ---- Inserting ---- */

static enum tide_err grow(struct tide__starts_table *table, struct tide__starts_leaf *leaf,
                          uint32_t capacity)
{
    struct tide__start *changes = tide_mem_realloc(leaf->changes, capacity * sizeof(*changes));

    if (changes == NULL)
        return TIDE_ERR_NO_MEMORY;
    table->bytes += (capacity - leaf->capacity) * sizeof(*changes);
    leaf->changes = changes;
    leaf->capacity = capacity;
    return TIDE_OK;
}

/* Moves the changes of a full leaf, from index `kept` on, into a new leaf after it. */
static enum tide_err split(struct tide__starts_table *table, struct tide__starts *starts,
                           size_t number, uint32_t kept)
{
    const size_t count = leaf_count(starts);
    struct tide__starts_leaf added = {.count = leaf_at(starts, number)->count - kept}, *full;
    struct tide__starts_leaves *later =
        tide_mem_realloc(starts->later, sizeof(*later) + count * sizeof(added));

    if (later == NULL)
        return TIDE_ERR_NO_MEMORY;
    later->count = count - 1;
    starts->later = later;
    full = mutable_leaf_at(starts, number);
    TIDE_ASSERT(full->changes != NULL);
    if (grow(table, &added, full->capacity) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    memcpy(added.changes, full->changes + kept, added.count * sizeof(*added.changes));
    full->count = kept;
    memmove(&later->items[number + 1], &later->items[number],
            (later->count - number) * sizeof(added));
    later->items[number] = added;
    later->count++;
    return TIDE_OK;
}

static enum tide_err insert(struct tide__starts_table *table, struct tide__starts *starts,
                            struct place place, struct tide__start change)
{
    struct tide__starts_leaf *leaf = mutable_leaf_at(starts, place.leaf);
    enum tide_err err = TIDE_OK;

    if (leaf->count == leaf->capacity && leaf->count >= tide_knobs.head_starts_leaf_changes) {
        /* Changes that arrive in order leave full leaves behind. */
        const bool appends = place.leaf + 1 == leaf_count(starts) && place.index == leaf->count;
        const uint32_t kept = appends ? leaf->count : leaf->count / 2;

        err = split(table, starts, place.leaf, kept);
        if (place.index >= kept)
            place = (struct place){place.leaf + 1, place.index - kept};
    } else if (leaf->count == leaf->capacity) {
        /* Most series never have more than two. */
        err = grow(table, leaf, leaf->capacity == 0 ? 2 : 2 * leaf->capacity);
    }
    if (err != TIDE_OK)
        return err;
    table->series += starts->first.count == 0;
    table->changes++;
    leaf = mutable_leaf_at(starts, place.leaf);
    TIDE_ASSERT(leaf->changes != NULL);
    TIDE_ASSERT(place.index <= leaf->count);
    TIDE_ASSERT(leaf->count < leaf->capacity);
    memmove(&leaf->changes[place.index + 1], &leaf->changes[place.index],
            (leaf->count - place.index) * sizeof(change));
    leaf->changes[place.index] = change;
    leaf->count++;
    return TIDE_OK;
}

/* ---- Removing ---- */

/* Frees `count` leaves, from the one with this number on. Without any, the entry is zeroed. */
static void remove_leaves(struct tide__starts_table *table, struct tide__starts *starts,
                          size_t number, size_t count)
{
    const size_t left = leaf_count(starts) - count;

    TIDE_ASSERT(number + count <= leaf_count(starts));
    if (count == 0)
        return;
    for (size_t i = number; i < number + count; i++) {
        const struct tide__starts_leaf *leaf = leaf_at(starts, i);

        table->changes -= leaf->count;
        table->bytes -= leaf->capacity * sizeof(*leaf->changes);
        tide_mem_free(leaf->changes);
    }
    for (size_t i = number; i < left; i++)
        *mutable_leaf_at(starts, i) = *leaf_at(starts, i + count);
    if (left > 1) {
        starts->later->count = left - 1;
        return;
    }
    tide_mem_free(starts->later);
    *starts =
        (struct tide__starts){.first = left == 1 ? starts->first : (struct tide__starts_leaf){0}};
    table->series -= left == 0;
}

/* Removes `count` changes of one leaf, from a place on. */
static void remove_changes(struct tide__starts_table *table, struct tide__starts *starts,
                           struct place place, size_t count)
{
    struct tide__starts_leaf *leaf = mutable_leaf_at(starts, place.leaf);

    TIDE_ASSERT(place.index + count <= leaf->count);
    if (count == leaf->count) {
        remove_leaves(table, starts, place.leaf, 1);
        return;
    }
    leaf->count -= (uint32_t)count;
    table->changes -= count;
    memmove(&leaf->changes[place.index], &leaf->changes[place.index + count],
            (leaf->count - place.index) * sizeof(*leaf->changes));
}

/* Returns whether an entry has changes, and removes it otherwise. */
static bool keep_unless_empty(struct tide__starts_table *table, uint32_t ref,
                              const struct tide__starts *starts)
{
    if (starts->first.count > 0)
        return true;
    tide_sparse_remove(&table->entries, ref, sizeof(*starts));
    return false;
}

void tide__starts_remove(struct tide__starts_table *table, uint32_t ref)
{
    struct tide__starts *starts = entry_of(table, ref);

    remove_leaves(table, starts, 0, leaf_count(starts));
    tide_sparse_remove(&table->entries, ref, sizeof(*starts));
}

bool tide__starts_cut(struct tide__starts_table *table, uint32_t ref, int64_t cut_ms)
{
    struct tide__starts *starts = entry_of(table, ref);
    struct place kept = after(starts, cut_ms);
    const struct tide__start *change = change_before(starts, kept);

    if (change != NULL && change->start_ms != 0)
        kept.index--; /* This change still applies at the cut. */
    remove_leaves(table, starts, 0, kept.leaf);
    if (kept.index > 0)
        remove_changes(table, starts, (struct place){0, 0}, kept.index);
    return keep_unless_empty(table, ref, starts);
}

void tide__starts_deinit(struct tide__starts_table *table)
{
    struct tide__starts *starts;

    for (uint32_t ref = 0;
         (starts = tide_sparse_next(&table->entries, &ref, sizeof(*starts))) != NULL; ref++)
        remove_leaves(table, starts, 0, leaf_count(starts));
    tide_sparse_deinit(&table->entries);
    *table = (struct tide__starts_table){0};
}

/* ---- Changing ---- */

/* Lets a start timestamp apply from its time on. That takes no change if it is before_ms, the one
 * that applies just before. */
static enum tide_err assign(struct tide__starts_table *table, struct tide__starts *starts,
                            struct tide__start change, int64_t before_ms)
{
    struct place place = after(starts, change.from_ms);
    const struct tide__start *found = change_before(starts, place);

    if (found == NULL || found->from_ms != change.from_ms)
        return change.start_ms == before_ms ? TIDE_OK : insert(table, starts, place, change);
    place.index--;
    if (change.start_ms == before_ms)
        remove_changes(table, starts, place, 1);
    else
        mutable_leaf_at(starts, place.leaf)->changes[place.index] = change;
    return TIDE_OK;
}

enum tide_err tide__starts_set(struct tide__starts_table *table, uint32_t ref, int64_t ts_ms,
                               int64_t start_ms, bool newest, bool *any)
{
    const struct tide__starts *found = tide__starts_find(table, ref);
    struct tide__starts *starts;
    enum tide_err err;

    *any = found != NULL;
    if (start_ms == (found == NULL ? 0 : tide__starts_at(found, ts_ms)))
        return TIDE_OK;
    err = tide_sparse_add(&table->entries, ref, sizeof(*starts), (void **)&starts);
    /* Samples after an out-of-order one keep their start timestamp. */
    if (err == TIDE_OK && (!newest || tide__starts_next_change_ms(starts, ts_ms) != INT64_MAX))
        err = assign(table, starts,
                     (struct tide__start){ts_ms + 1, tide__starts_at(starts, ts_ms + 1)}, start_ms);
    if (err == TIDE_OK)
        err = assign(table, starts, (struct tide__start){ts_ms, start_ms},
                     tide__starts_at(starts, ts_ms - 1));
    if (err == TIDE_OK)
        *any = keep_unless_empty(table, ref, starts);
    return err;
}

enum tide_err tide__starts_add(struct tide__starts_table *table, uint32_t ref,
                               struct tide__start change)
{
    struct tide__starts *starts;
    const enum tide_err err =
        tide_sparse_add(&table->entries, ref, sizeof(*starts), (void **)&starts);
    const struct tide__start *last;
    struct place end;

    if (err != TIDE_OK)
        return err;
    end = after(starts, INT64_MAX);
    last = change_before(starts, end);
    if (last == NULL ? change.start_ms == 0
                     : change.from_ms <= last->from_ms || change.start_ms == last->start_ms)
        return TIDE_ERR_CORRUPT;
    return insert(table, starts, end, change);
}
