/* The exemplar store: a ring buffer of exemplars. */
#include "tide/head/exemplars.h"

#include "exemplar_series_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <pthread.h>
#include <stdlib.h>

#define RING_MIN 64u
#define NONE UINT32_MAX
/* An exemplar that arrives out of order costs a step for each newer one of its series. */
#define NEWER_MAX 4096u

struct entry {
    struct tide__exemplar_series *series;
    uint8_t *labels; /* Packed. */
    uint16_t labels_bytes;
    bool is_dropped; /* It waits for tide_exemplars_sweep(). */
    uint32_t older;  /* The position of the series' entry before it, if that has one. */
    int64_t ts_ms;
    uint64_t bits;
};

/* Packing adds at most the lengths, and a pair has at least two bytes. */
static_assert(4 * TIDE_EXEMPLAR_LABELS_BYTES_MAX <= UINT16_MAX, "labels_bytes is too narrow");

struct tide_exemplars {
    pthread_mutex_t lock; /* Level 6 in docs/design/locks.md. Guards all fields. */
    struct tide__exemplar_table table;
    struct entry *ring;
    uint32_t capacity;
    uint32_t count_max;
    uint32_t count;
    uint32_t next;          /* Position of the next entry. Equal to count until the ring is full. */
    uint64_t labels_bytes;  /* Memory of all entries' labels. */
    int64_t overwritten_ms; /* See tide_exemplars_overwritten_ms(). */
};

enum tide_err tide_exemplars_new(uint32_t count_max, struct tide_exemplars **out)
{
    struct tide_exemplars *store = tide_mem_new(sizeof(*store));

    if (store == NULL)
        return TIDE_ERR_NO_MEMORY;
    store->count_max = count_max > 0 ? count_max : 1;
    store->overwritten_ms = INT64_MIN;
    pthread_mutex_init(&store->lock, NULL);
    *out = store;
    return TIDE_OK;
}

void tide_exemplars_free(struct tide_exemplars *store)
{
    if (store == NULL)
        return;
    for (uint32_t i = 0; i < store->count; i++)
        tide_mem_free(store->ring[i].labels);
    tide__exemplar_table_deinit(&store->table);
    pthread_mutex_destroy(&store->lock);
    tide_mem_free(store->ring);
    tide_mem_free(store);
}

/* Returns the nth entry, counted from the oldest. */
static struct entry *nth(const struct tide_exemplars *store, uint32_t n)
{
    const uint32_t first = store->count < store->count_max ? 0 : store->next;
    const uint32_t at = n < store->count - first ? first + n : n - (store->count - first);

    return &store->ring[at];
}

/* ---- Adding ---- */

static enum tide_err grow(struct tide_exemplars *store)
{
    uint32_t capacity = store->capacity > 0 ? store->capacity * 2 : RING_MIN;
    struct entry *ring;

    if (capacity > store->count_max)
        capacity = store->count_max;
    ring = tide_mem_realloc(store->ring, capacity * sizeof(*ring));
    if (ring == NULL)
        return TIDE_ERR_NO_MEMORY;
    store->ring = ring;
    store->capacity = capacity;
    return TIDE_OK;
}

/* Frees the memory of an entry, and removes its series if that was its last one. */
static void release(struct tide_exemplars *store, const struct entry *entry)
{
    store->labels_bytes -= entry->labels_bytes;
    tide_mem_free(entry->labels);
    if (--entry->series->exemplar_count == 0)
        tide__exemplar_series_remove(&store->table, entry->series);
}

/* Adds an entry. If the ring is full, it replaces the oldest one. */
static void put(struct tide_exemplars *store, struct entry *entry)
{
    TIDE_ASSERT(store->ring != NULL);
    entry->older = entry->series->newest;
    entry->series->exemplar_count++;
    entry->series->newest = store->next;
    store->labels_bytes += entry->labels_bytes;
    if (store->count == store->capacity) {
        store->overwritten_ms = store->ring[store->next].ts_ms;
        release(store, &store->ring[store->next]);
    } else {
        store->count++;
    }
    store->ring[store->next] = *entry;
    store->next = store->next + 1 == store->count_max ? 0 : store->next + 1;
}

static enum tide_err insert(struct tide_exemplars *store, struct tide__exemplar_series *series,
                            struct tide_labels labels, int64_t ts_ms, uint64_t bits,
                            struct tide_slice packed)
{
    struct entry entry = {
        .series = series, .labels_bytes = (uint16_t)packed.len, .ts_ms = ts_ms, .bits = bits};
    enum tide_err err = TIDE_OK;

    if (packed.len > UINT16_MAX)
        return TIDE_ERR_TOO_LARGE;
    if (store->count == store->capacity && store->capacity < store->count_max)
        err = grow(store);
    if (err == TIDE_OK) {
        entry.labels = tide_mem_alloc(packed.len);
        err = entry.labels == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (err == TIDE_OK && series == NULL)
        err = tide__exemplar_series_add(&store->table, labels, &entry.series);
    if (err != TIDE_OK) {
        tide_mem_free(entry.labels);
        return err;
    }
    memcpy(entry.labels, packed.ptr, packed.len);
    put(store, &entry);
    return TIDE_OK;
}

/* Moves the last exemplar of a series before the newer ones, as insertion sort does. The series
 * keeps its positions in the ring, so these have its exemplars in ascending order again. */
static void sort_last(struct tide_exemplars *store, const struct tide__exemplar_series *series)
{
    struct entry *entry = &store->ring[series->newest];

    for (uint32_t left = series->exemplar_count - 1; left > 0; left--) {
        struct entry *before = &store->ring[entry->older];
        const struct entry moved = *entry, passed = *before;

        TIDE_ASSERT(before->series == series);
        if (passed.ts_ms <= moved.ts_ms)
            break;
        *entry = passed;
        entry->older = moved.older;
        *before = moved;
        before->older = passed.older;
        entry = before;
    }
}

static enum tide_err add_locked(struct tide_exemplars *store, struct tide_labels labels,
                                int64_t ts_ms, uint64_t bits, struct tide_slice packed,
                                enum tide_exemplar_order order)
{
    struct tide__exemplar_series *series = tide__exemplar_series_find(&store->table, labels);
    const struct entry *last = series == NULL ? NULL : &store->ring[series->newest];
    uint32_t newer = 0;
    enum tide_err err;

    while (last != NULL && ts_ms < last->ts_ms) {
        if (order != TIDE_EXEMPLARS_ANY_ORDER || newer == NEWER_MAX)
            return TIDE_ERR_TOO_OLD;
        last = ++newer == series->exemplar_count ? NULL : &store->ring[last->older];
    }
    if (last != NULL && ts_ms == last->ts_ms) {
        const struct tide_slice exists = {last->labels, last->labels_bytes};

        if (bits == last->bits && tide_slice_eq(exists, packed))
            return TIDE_OK;
        if (order == TIDE_EXEMPLARS_STRICTLY_ASCENDING ||
            !(bits == last->bits ? tide_slice_cmp(packed, exists) > 0
                                 : tide_value(bits) > tide_value(last->bits)))
            return TIDE_ERR_DUPLICATE_TIMESTAMP;
    }
    err = insert(store, series, labels, ts_ms, bits, packed);
    if (err == TIDE_OK && newer > 0)
        sort_last(store, series);
    return err;
}

enum tide_err tide_exemplars_add(struct tide_exemplars *store, struct tide_labels series,
                                 const struct tide_exemplar *exemplar,
                                 enum tide_exemplar_order order)
{
    struct tide_buf packed = {0};
    size_t bytes = 0;
    enum tide_err err;

    for (size_t i = 0; i < exemplar->labels.count; i++)
        bytes += exemplar->labels.pairs[i].name.len + exemplar->labels.pairs[i].value.len;
    if (bytes > TIDE_EXEMPLAR_LABELS_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    tide_labels_pack(exemplar->labels, &packed);
    err = tide_buf_ok(&packed);
    if (err == TIDE_OK) {
        pthread_mutex_lock(&store->lock);
        err = add_locked(store, series, exemplar->ts_ms, exemplar->bits, tide_buf_view(&packed),
                         order);
        pthread_mutex_unlock(&store->lock);
    }
    tide_buf_deinit(&packed);
    return err;
}

enum tide_err tide_exemplars_copy(const struct tide_exemplars *from,
                                  bool (*keeps)(void *context, struct tide_labels series),
                                  void *context, struct tide_exemplars *to)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < from->count; i++) {
        const struct entry *entry = nth(from, i);
        struct tide_labels series;

        tide_arena_reuse(arena);
        err = tide__exemplar_series_labels(entry->series, arena, &series);
        if (err == TIDE_OK && keeps(context, series))
            err = add_locked(to, series, entry->ts_ms, entry->bits,
                             (struct tide_slice){entry->labels, entry->labels_bytes},
                             TIDE_EXEMPLARS_ASCENDING);
    }
    tide_arena_free(arena);
    return err;
}

/* ---- Selecting ---- */

/* The series of the ring, each with a reference, so that matchers can be applied without the
 * lock. */
struct found {
    struct tide__exemplar_series **series;
    size_t count;
    size_t matching; /* The first `matching` series satisfy all matchers. */
};

static void found_release(struct tide_exemplars *store, struct found *found)
{
    pthread_mutex_lock(&store->lock);
    for (size_t i = 0; i < found->count; i++)
        tide__exemplar_series_unref(&store->table, found->series[i]);
    pthread_mutex_unlock(&store->lock);
    tide_mem_free(found->series);
}

static enum tide_err hold_all(struct tide_exemplars *store, struct found *found)
{
    const struct tide_map *all = &store->table.series;

    pthread_mutex_lock(&store->lock);
    found->series = tide_mem_array(all->count, sizeof(struct tide__exemplar_series *));
    if (found->series != NULL) {
        TIDE_MAP_EACH (struct tide__exemplar_series, series, all) {
            found->series[found->count++] = series;
            series->refs++;
        }
    }
    pthread_mutex_unlock(&store->lock);
    return found->series == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Takes a reference to all series, and moves those that satisfy all matchers to the front. */
static enum tide_err find_series(struct tide_exemplars *store, const struct tide_matcher *matchers,
                                 size_t matcher_count, const struct tide_query_limits *limits,
                                 struct found *found)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : hold_all(store, found);

    for (size_t i = 0; err == TIDE_OK && i < found->count; i++) {
        struct tide__exemplar_series *series = found->series[i];
        struct tide_labels labels;

        tide_arena_reset(arena);
        err = tide__exemplar_series_labels(series, arena, &labels);
        if (err == TIDE_OK && tide_matchers_match(matchers, matcher_count, labels)) {
            found->series[i] = found->series[found->matching];
            found->series[found->matching++] = series;
        }
        if (err == TIDE_OK)
            err = tide_query_check(limits);
    }
    tide_arena_free(arena);
    return err;
}

/* Numbers the matching series from 0, and sets the number of the others to NONE. */
static void number_series_locked(struct tide_exemplars *store, const struct found *found)
{
    for (uint32_t i = 0; i < store->count; i++)
        store->ring[i].series->number = NONE;
    for (size_t i = 0; i < found->matching; i++)
        found->series[i]->number = (uint32_t)i;
}

static bool is_selected(const struct entry *entry, int64_t mint_ms, int64_t maxt_ms)
{
    return entry->series->number != NONE && !entry->is_dropped && entry->ts_ms >= mint_ms &&
           entry->ts_ms <= maxt_ms;
}

/* Removes the entries that are dropped. Errors: TIDE_ERR_NO_MEMORY, and they stay hidden. */
static enum tide_err sweep_locked(struct tide_exemplars *store)
{
    struct entry *ring;
    uint32_t kept = 0;

    for (uint32_t i = 0; i < store->count; i++)
        kept += !store->ring[i].is_dropped;
    if (kept == store->count)
        return TIDE_OK;
    ring = tide_mem_array(store->capacity, sizeof(*ring));
    if (ring == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0, to = 0; i < store->count; i++) {
        const struct entry *entry = nth(store, i);

        if (entry->is_dropped) {
            release(store, entry);
            continue;
        }
        ring[to] = *entry;
        ring[to].older = entry->series->newest;
        entry->series->newest = to++;
    }
    tide_mem_free(store->ring);
    store->ring = ring;
    store->count = store->next = kept;
    return TIDE_OK;
}

enum tide_err tide_exemplars_delete(struct tide_exemplars *store,
                                    const struct tide_matcher *matchers, size_t matcher_count,
                                    int64_t mint_ms, int64_t maxt_ms)
{
    struct found found = {.count = 0};
    enum tide_err err;

    if (store == NULL)
        return TIDE_OK;
    err = find_series(store, matchers, matcher_count, NULL, &found);
    pthread_mutex_lock(&store->lock);
    number_series_locked(store, &found);
    for (uint32_t i = 0; err == TIDE_OK && i < store->count; i++)
        if (is_selected(&store->ring[i], mint_ms, maxt_ms))
            store->ring[i].is_dropped = true;
    if (err == TIDE_OK)
        err = sweep_locked(store);
    pthread_mutex_unlock(&store->lock);
    found_release(store, &found);
    return err;
}

void tide_exemplars_times(struct tide_exemplars *store, struct tide_labels labels,
                          struct tide_buf *times_ms)
{
    const struct tide__exemplar_series *series;

    pthread_mutex_lock(&store->lock);
    series = tide__exemplar_series_find(&store->table, labels);
    for (uint32_t i = 0, at = series == NULL ? 0 : series->newest;
         series != NULL && i < series->exemplar_count; i++, at = store->ring[at].older)
        tide_buf_add(times_ms, &store->ring[at].ts_ms, sizeof(int64_t));
    pthread_mutex_unlock(&store->lock);
}

void tide_exemplars_drop(struct tide_exemplars *store, struct tide_labels labels, const bool *keeps)
{
    const struct tide__exemplar_series *series;

    pthread_mutex_lock(&store->lock);
    series = tide__exemplar_series_find(&store->table, labels);
    TIDE_ASSERT(series != NULL);
    for (uint32_t i = 0, at = series->newest; i < series->exemplar_count;
         i++, at = store->ring[at].older) {
        TIDE_ASSERT(store->ring[at].series == series);
        store->ring[at].is_dropped |= !keeps[i];
    }
    pthread_mutex_unlock(&store->lock);
}

enum tide_err tide_exemplars_sweep(struct tide_exemplars *store)
{
    enum tide_err err;

    if (store == NULL)
        return TIDE_OK;
    pthread_mutex_lock(&store->lock);
    err = sweep_locked(store);
    pthread_mutex_unlock(&store->lock);
    return err;
}

/* Copies an entry, because it may be overwritten as soon as the lock is released. */
static enum tide_err copy_entry(const struct entry *entry, struct tide_arena *arena,
                                struct tide_exemplar *out)
{
    const struct tide_slice packed =
        tide_arena_copy(arena, (struct tide_slice){entry->labels, entry->labels_bytes});
    struct tide_reader r = tide_reader(packed);

    if (packed.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = (struct tide_exemplar){.ts_ms = entry->ts_ms, .bits = entry->bits};
    return tide_labels_unpack(&r, arena, &out->labels);
}

/* Fills in the exemplars of items, whose index is the number of the series. The labels are set
 * later. */
static enum tide_err collect_entries_locked(const struct tide_exemplars *store, int64_t mint_ms,
                                            int64_t maxt_ms, struct tide_arena *arena,
                                            struct tide_series_exemplars *items)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < store->count; i++) {
        const struct entry *entry = nth(store, i);
        struct tide_series_exemplars *item;

        if (!is_selected(entry, mint_ms, maxt_ms))
            continue;
        item = &items[entry->series->number];
        if (item->exemplars == NULL) {
            item->exemplars = tide_arena_new_array(arena, entry->series->exemplar_count,
                                                   sizeof(*item->exemplars));
            err = item->exemplars == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
        }
        if (err == TIDE_OK)
            err = copy_entry(entry, arena, &item->exemplars[item->count]);
        if (err == TIDE_OK)
            item->count++;
    }
    return err;
}

static int compare(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct tide_series_exemplars *)a)->series,
                           ((const struct tide_series_exemplars *)b)->series);
}

/* Copies the labels of all series that have exemplars, and drops the other items. */
static enum tide_err collect_series(const struct found *found, struct tide_arena *arena,
                                    struct tide_series_exemplars *items, size_t *count)
{
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < found->matching; i++) {
        struct tide_labels labels;

        if (items[i].count == 0)
            continue;
        err = tide__exemplar_series_labels(found->series[i], arena, &labels);
        if (err == TIDE_OK)
            err = tide_labels_copy(arena, labels, &items[i].series);
        items[kept++] = items[i];
    }
    *count = kept;
    return err;
}

enum tide_err tide_exemplars_collect(struct tide_exemplars *store,
                                     const struct tide_matcher *matchers, size_t matcher_count,
                                     int64_t mint_ms, int64_t maxt_ms,
                                     const struct tide_query_limits *limits,
                                     struct tide_arena *arena, struct tide_series_exemplars **out,
                                     size_t *count)
{
    struct tide_series_exemplars *items = NULL;
    struct found found = {.count = 0};
    size_t kept = 0;
    enum tide_err err;

    if (store == NULL) {
        *out = NULL;
        *count = 0;
        return TIDE_OK;
    }
    err = find_series(store, matchers, matcher_count, limits, &found);
    if (err == TIDE_OK && found.matching > 0) {
        items = tide_arena_new_array(arena, found.matching, sizeof(*items));
        err = items == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    if (items != NULL) {
        pthread_mutex_lock(&store->lock);
        number_series_locked(store, &found);
        err = collect_entries_locked(store, mint_ms, maxt_ms, arena, items);
        pthread_mutex_unlock(&store->lock);
    }
    if (err == TIDE_OK)
        err = collect_series(&found, arena, items, &kept);
    found_release(store, &found);
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? TIDE_ERR_LIMIT : err;
    if (items != NULL)
        qsort(items, kept, sizeof(*items), compare);
    *out = items;
    *count = kept;
    return TIDE_OK;
}

uint32_t tide_exemplars_count(struct tide_exemplars *store)
{
    uint32_t count;

    if (store == NULL)
        return 0;
    pthread_mutex_lock(&store->lock);
    count = store->count;
    pthread_mutex_unlock(&store->lock);
    return count;
}

int64_t tide_exemplars_overwritten_ms(struct tide_exemplars *store)
{
    int64_t overwritten_ms;

    if (store == NULL)
        return INT64_MIN;
    pthread_mutex_lock(&store->lock);
    overwritten_ms = store->overwritten_ms;
    pthread_mutex_unlock(&store->lock);
    return overwritten_ms;
}

uint64_t tide_exemplars_bytes(struct tide_exemplars *store)
{
    uint64_t bytes;

    if (store == NULL)
        return 0;
    pthread_mutex_lock(&store->lock);
    bytes = sizeof(*store) + store->capacity * sizeof(struct entry) + store->labels_bytes +
            store->table.bytes;
    pthread_mutex_unlock(&store->lock);
    return bytes;
}

/* ---- Checkpoints ---- */

/* Writes the labels of all series in the order of their oldest exemplar, and numbers them in that
 * order. */
static void write_series_locked(struct tide_exemplars *store, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    uint32_t number = 0;

    if (arena == NULL) {
        out->failed = true;
        return;
    }
    tide_buf_uvarint(out, store->table.series.count);
    for (uint32_t i = 0; i < store->count; i++)
        nth(store, i)->series->number = NONE;
    for (uint32_t i = 0; i < store->count; i++) {
        struct tide__exemplar_series *series = nth(store, i)->series;
        struct tide_labels labels;

        if (series->number != NONE)
            continue;
        series->number = number++;
        tide_arena_reset(arena);
        if (tide__exemplar_series_labels(series, arena, &labels) == TIDE_OK)
            tide_labels_pack(labels, out);
        else
            out->failed = true;
    }
    tide_arena_free(arena);
}

void tide_exemplars_write(struct tide_exemplars *store, struct tide_buf *out)
{
    if (store == NULL) {
        tide_buf_uvarint(out, 0); /* Series. */
        tide_buf_uvarint(out, 0); /* Exemplars. */
        return;
    }
    pthread_mutex_lock(&store->lock);
    write_series_locked(store, out);
    tide_buf_uvarint(out, store->count);
    /* Oldest first, so that adding them in this order restores the ring. */
    for (uint32_t i = 0; i < store->count; i++) {
        const struct entry *entry = nth(store, i);

        tide_buf_uvarint(out, entry->series->number);
        tide_buf_u64(out, (uint64_t)entry->ts_ms);
        tide_buf_u64(out, entry->bits);
        tide_buf_bytes(out, (struct tide_slice){entry->labels, entry->labels_bytes});
    }
    pthread_mutex_unlock(&store->lock);
}

static enum tide_err restore_one(struct tide_exemplars *store, struct tide_reader *r,
                                 const struct tide_labels *series, size_t series_count,
                                 struct tide_arena *arena)
{
    struct tide_labels labels;
    const uint64_t number = tide_get_uvarint(r), ts = tide_get_u64(r), bits = tide_get_u64(r);
    const struct tide_slice packed = tide_get_bytes(r);
    struct tide_reader pairs;
    enum tide_err err;

    if (r->failed || number >= series_count)
        return TIDE_ERR_CORRUPT;
    /* Checked now, because tide_exemplars_collect() relies on it. */
    pairs = tide_reader(packed);
    tide_arena_reset(arena);
    err = tide_labels_unpack(&pairs, arena, &labels);
    if (err == TIDE_OK && pairs.rest.len > 0)
        err = TIDE_ERR_CORRUPT;
    if (err == TIDE_OK)
        err =
            add_locked(store, series[number], (int64_t)ts, bits, packed, TIDE_EXEMPLARS_ASCENDING);
    return err == TIDE_OK || err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_CORRUPT;
}

/* Reads the labels of all series into an array in arena. */
static enum tide_err restore_series(struct tide_reader *r, struct tide_arena *arena,
                                    struct tide_labels **out, size_t *count)
{
    struct tide_labels *series;
    enum tide_err err;

    *count = tide_get_count(r, 1);
    err = tide_get_ok(r);
    series = tide_arena_new_array(arena, *count, sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < *count; i++)
        err = tide_labels_unpack(r, arena, &series[i]);
    *out = series;
    return err;
}

enum tide_err tide_exemplars_restore(struct tide_exemplars *store, struct tide_slice bytes)
{
    struct tide_arena *series_arena = tide_arena_new(0);
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_reader r = tide_reader(bytes);
    struct tide_labels *series = NULL;
    size_t series_count = 0, count = 0;
    enum tide_err err = arena == NULL || series_arena == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : restore_series(&r, series_arena, &series, &series_count);

    if (err == TIDE_OK) {
        count = tide_get_count(&r, 19);
        err = tide_get_ok(&r);
    }
    pthread_mutex_lock(&store->lock);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = restore_one(store, &r, series, series_count, arena);
    pthread_mutex_unlock(&store->lock);
    tide_arena_free(arena);
    tide_arena_free(series_arena);
    return err == TIDE_OK ? tide_get_end(&r) : err;
}
