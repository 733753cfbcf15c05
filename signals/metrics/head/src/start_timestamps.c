#include "start_timestamps_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <string.h>

const struct tide__starts *tide__starts_next(const struct tide__starts_table *table, uint32_t *ref)
{
    const struct tide__starts *starts;

    while ((starts = tide_sparse_next(&table->entries, ref, sizeof(*starts))) != NULL &&
           starts->count == 0)
        ++*ref;
    return starts;
}

/* Returns the entry of a series that has start timestamps. */
static struct tide__starts *entry_of(struct tide__starts_table *table, uint32_t ref)
{
    struct tide__starts *starts = tide_sparse_find(&table->entries, ref, sizeof(*starts));

    TIDE_ASSERT(starts != NULL);
    TIDE_ASSERT(starts->count > 0);
    return starts;
}

/* Gets the entry of a series, with room for two more changes. */
static enum tide_err get(struct tide__starts_table *table, uint32_t ref, struct tide__starts **out)
{
    struct tide__starts *starts;
    struct tide__start *changes;
    size_t capacity;
    void *item;
    const enum tide_err err = tide_sparse_add(&table->entries, ref, sizeof(*starts), &item);

    if (err != TIDE_OK)
        return err;
    *out = starts = item;
    if (starts->count + 2 <= starts->capacity)
        return TIDE_OK;
    /* Most series never have more than two. */
    capacity = starts->capacity == 0 ? 2 : starts->capacity * 2;
    changes = tide_mem_realloc(starts->changes, capacity * sizeof(*changes));
    if (changes == NULL)
        return TIDE_ERR_NO_MEMORY;
    table->bytes += (capacity - starts->capacity) * sizeof(*changes);
    starts->changes = changes;
    starts->capacity = capacity;
    return TIDE_OK;
}

/* Sets the number of changes, and updates the counts of the table. */
static void set_count(struct tide__starts_table *table, uint32_t ref, struct tide__starts *starts,
                      size_t count)
{
    if (starts->count == 0 && count > 0)
        table->series++;
    table->changes += count - starts->count;
    if (count > 0) {
        starts->count = count;
        return;
    }
    if (starts->count > 0)
        table->series--;
    table->bytes -= starts->capacity * sizeof(*starts->changes);
    tide_mem_free(starts->changes);
    tide_sparse_remove(&table->entries, ref, sizeof(*starts));
}

/* Returns the index of the first change after ts_ms. */
static size_t after(const struct tide__starts *starts, int64_t ts_ms)
{
    size_t low = 0, high = starts->count;

    TIDE_SEARCH(low, high, mid, starts->changes[mid].from_ms <= ts_ms);
    return low;
}

/* Inserts a change at index `at`. There must be room. */
static void insert(struct tide__starts *starts, size_t at, size_t *count, struct tide__start change)
{
    memmove(&starts->changes[at + 1], &starts->changes[at],
            (*count - at) * sizeof(*starts->changes));
    starts->changes[at] = change;
    ++*count;
}

/* Removes the change at index `at` if it has the same value as the one before it. */
static void merge(struct tide__starts *starts, size_t at, size_t *count)
{
    int64_t before = at == 0 ? 0 : starts->changes[at - 1].start_ms;

    if (at >= *count || starts->changes[at].start_ms != before)
        return;
    --*count;
    memmove(&starts->changes[at], &starts->changes[at + 1],
            (*count - at) * sizeof(*starts->changes));
}

enum tide_err tide__starts_set(struct tide__starts_table *table, uint32_t ref, int64_t ts_ms,
                               int64_t start_ms, bool newest, bool *any)
{
    const struct tide__starts *found = tide__starts_find(table, ref);
    size_t at = found == NULL ? 0 : after(found, ts_ms), count;
    int64_t before = at == 0 ? 0 : found->changes[at - 1].start_ms;
    struct tide__starts *starts;
    enum tide_err err;

    *any = found != NULL;
    if (before == start_ms)
        return TIDE_OK;
    err = get(table, ref, &starts);
    if (err != TIDE_OK)
        return err;
    count = starts->count;
    /* Samples after an out-of-order one keep their start timestamp. */
    if (!newest && !(at < count && starts->changes[at].from_ms == ts_ms + 1))
        insert(starts, at, &count, (struct tide__start){ts_ms + 1, before});
    if (at > 0 && starts->changes[at - 1].from_ms == ts_ms)
        starts->changes[--at].start_ms = start_ms;
    else
        insert(starts, at, &count, (struct tide__start){ts_ms, start_ms});
    merge(starts, at + 1, &count);
    merge(starts, at, &count);
    *any = count > 0;
    set_count(table, ref, starts, count);
    return TIDE_OK;
}

enum tide_err tide__starts_add(struct tide__starts_table *table, uint32_t ref,
                               struct tide__start change)
{
    struct tide__starts *starts;
    enum tide_err err = get(table, ref, &starts);
    const struct tide__start *last;

    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(starts->changes != NULL);
    last = starts->count == 0 ? NULL : &starts->changes[starts->count - 1];
    if (last == NULL ? change.start_ms == 0
                     : change.from_ms <= last->from_ms || change.start_ms == last->start_ms)
        return TIDE_ERR_CORRUPT;
    starts->changes[starts->count] = change;
    set_count(table, ref, starts, starts->count + 1);
    return TIDE_OK;
}

void tide__starts_remove(struct tide__starts_table *table, uint32_t ref)
{
    set_count(table, ref, entry_of(table, ref), 0);
}

bool tide__starts_cut(struct tide__starts_table *table, uint32_t ref, int64_t cut_ms)
{
    struct tide__starts *starts = entry_of(table, ref);
    size_t gone, count;

    gone = after(starts, cut_ms);
    if (gone > 0 && starts->changes[gone - 1].start_ms != 0)
        gone--; /* This change still applies at the cut. */
    count = starts->count - gone;
    if (gone > 0 && count > 0)
        memmove(starts->changes, &starts->changes[gone], count * sizeof(*starts->changes));
    set_count(table, ref, starts, count);
    return count > 0;
}

bool tide__starts_fill(const struct tide__starts *starts, const int64_t *times_ms, size_t count,
                       int64_t *out)
{
    size_t at = count == 0 ? 0 : after(starts, times_ms[0]);
    bool any = false;

    for (size_t i = 0; i < count; at++) {
        int64_t start_ms = at == 0 ? 0 : starts->changes[at - 1].start_ms;
        size_t first = i;

        for (; i < count && (at == starts->count || times_ms[i] < starts->changes[at].from_ms); i++)
            out[i] = start_ms;
        any = any || (start_ms != 0 && i > first);
    }
    return any;
}

void tide__starts_deinit(struct tide__starts_table *table)
{
    const struct tide__starts *starts;

    /* After a failure, an entry without changes may have memory for them. */
    for (uint32_t ref = 0;
         (starts = tide_sparse_next(&table->entries, &ref, sizeof(*starts))) != NULL; ref++)
        tide_mem_free(starts->changes);
    tide_sparse_deinit(&table->entries);
    *table = (struct tide__starts_table){0};
}
