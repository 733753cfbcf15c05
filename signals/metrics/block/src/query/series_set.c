/* The set of the series that were selected in a block. */
#include "series_set_private.h"

#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* A smaller set is not charged, because that would take as long as selecting it. */
#define CHARGED_BYTES_MIN 256u

static struct tide__block_set *set_of(struct tide_series_set *set)
{
    return (struct tide__block_set *)set; /* base is its first member. */
}

void tide__set_numbers(const struct tide__block_set *set, size_t first, size_t count, uint32_t *out)
{
    size_t at = 0, high = set->series.count;

    if (set->sorted != NULL) {
        for (size_t i = 0; i < count; i++)
            out[i] = (uint32_t)set->sorted[first + i];
        return;
    }
    TIDE_SEARCH(at, high, mid, set->ends[mid] <= first);
    for (size_t i = first; i < first + count; at++) {
        const size_t end = set->ends[at] < first + count ? set->ends[at] : first + count;
        const uint32_t distance = tide_ranges_at(&set->series, at).end - set->ends[at];

        for (; i < end; i++)
            out[i - first] = (uint32_t)i + distance;
    }
}

/* ---- Samples ---- */

/* Returns whether an error is due to the block, not to the query. */
static bool is_of_block(enum tide_err err)
{
    return err != TIDE_OK && err != TIDE_ERR_NO_MEMORY && err != TIDE_ERR_LIMIT &&
           err != TIDE_ERR_TIMEOUT && err != TIDE_ERR_CANCELED && err != TIDE_ERR_TOO_LARGE;
}

/* Reports why the block cannot be read. Returns TIDE_OK if the query continues without it. */
static enum tide_err fail(struct tide__block_set *s, enum tide_err err, const char *why,
                          struct tide_diag *out)
{
    const struct tide_block_info *info = &s->block->info;
    const char *name = s->block->file.blob.name == NULL ? "?" : s->block->file.blob.name;
    const uint32_t shard = s->block->file.entry.shard;
    struct tide_diag diag = {""};

    if (why[0] == '\0')
        why = tide_err_text(err);
    tide_diag_set(&diag, "block %s of tenant %s, shard %u: %s", name, info->tenant, (unsigned)shard,
                  why);
    if (!atomic_exchange_explicit(&s->failed, true, memory_order_relaxed))
        tide_log(TIDE_LOG_ERROR, "block", "failed to read samples from a block",
                 "tenant=%s shard=%u name=%s error=%s", info->tenant, (unsigned)shard, name, why);
    if (s->limits == NULL || s->limits->missing == NULL) {
        tide_diag_set(out, "%s", diag.text);
        return err;
    }
    s->limits->missing(s->limits->missing_context, shard, err, diag.text);
    return TIDE_OK;
}

static enum tide_err set_read(struct tide_series_set *set, size_t first, size_t count,
                              int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide__block_set *s = set_of(set);
    struct tide_diag diag;
    enum tide_err err;

    tide_arena_reuse(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* Already reported as missing, so do not read from the object store again. */
    if (atomic_load_explicit(&s->failed, memory_order_relaxed) && s->limits != NULL &&
        s->limits->missing != NULL)
        return tide_query_check(s->limits);
    diag.text[0] = '\0';
    err = tide__block_read(s, first, count, mint_ms, maxt_ms, batch, &diag);
    /* The block was removed in the meantime, so the catalog has a replacement. */
    if (err == TIDE_ERR_NOT_FOUND)
        err = TIDE_ERR_UNAVAILABLE;
    if (!is_of_block(err))
        return err;
    memset(batch->series, 0, count * sizeof(*batch->series));
    return fail(s, err, diag.text, batch->diag);
}

static enum tide_err set_count(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_read_size *size,
                               struct tide_diag *diag)
{
    struct tide__block_set *s = set_of(set);
    struct tide_diag why = {""};
    enum tide_err err = tide__block_count(s, first, count, mint_ms, maxt_ms, size, &why);

    if (err == TIDE_ERR_NOT_FOUND) /* As in set_read(). */
        err = TIDE_ERR_UNAVAILABLE;
    return is_of_block(err) ? fail(s, err, why.text, diag) : err;
}

/* ---- The order by identity ---- */

struct tied {
    struct tide_labels labels;
    uint64_t item;
};

static int tied_compare(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct tied *)a)->labels, ((const struct tied *)b)->labels);
}

/* Sorts the items of series with the same key by their labels. */
static enum tide_err ties_sort(struct tide_series_set *set, uint64_t *items, size_t count)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tied *tied = arena == NULL ? NULL : tide_arena_new_array(arena, count, sizeof(*tied));
    enum tide_err err = tied == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        tied[i].item = items[i];
        err = tide__set_labels(set, (uint32_t)items[i], arena, &tied[i].labels);
    }
    if (err == TIDE_OK)
        qsort(tied, count, sizeof(*tied), tied_compare);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        items[i] = tied[i].item;
    tide_arena_free(arena);
    return err;
}

/* Fills items with key << 32 | series, sorted. spare has the same size. */
static enum tide_err items_sort(struct tide_series_set *set, uint64_t *items, void *spare)
{
    const size_t count = set->count;
    uint32_t *words = spare;
    enum tide_err err = tide__set_hashes(set, 0, count, 0, words, NULL);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < count; i++)
        items[i] = (uint64_t)words[i] << 32 | i;
    tide_ranges_sort_items(items, spare, count);
    for (size_t first = 0, end; err == TIDE_OK && first < count; first = end) {
        for (end = first + 1; end < count && items[end] >> 32 == items[first] >> 32;)
            end++;
        if (end - first > 1)
            err = ties_sort(set, items + first, end - first);
    }
    tide__set_numbers(set_of(set), 0, count, words);
    for (size_t i = 0; i < count; i++)
        items[i] = items[i] >> 32 << 32 | words[(uint32_t)items[i]];
    return err;
}

static const struct tide_series_set_ops sorted_ops;

static enum tide_err set_sort(struct tide_series_set *base)
{
    struct tide__block_set *set = set_of(base);
    struct tide_query_memory scratch = {.limits = set->limits};
    uint64_t *items;
    void *spare;
    enum tide_err err = TIDE_OK;

    if (base->ops == &sorted_ops || base->count == 0) {
        base->ops = &sorted_ops;
        return TIDE_OK;
    }
    spare = tide_query_memory_alloc(&scratch, base->count, sizeof(*items), &err);
    items = tide_query_memory_alloc(&set->memory, base->count, sizeof(*items), &err);
    if (err == TIDE_OK)
        err = items_sort(base, items, spare);
    tide_query_memory_deinit(&scratch);
    if (err != TIDE_OK)
        return err;
    set->sorted = items;
    base->ops = &sorted_ops;
    return TIDE_OK;
}

static uint32_t set_order_key(const struct tide_series_set *set, size_t i)
{
    return (uint32_t)(((const struct tide__block_set *)set)->sorted[i] >> 32);
}

/* ---- Creating and freeing ---- */

static void set_free(struct tide_series_set *base)
{
    struct tide__block_set *set = set_of(base);

    if (set == NULL)
        return;
    tide__set_labels_free(set);
    tide_ranges_deinit(&set->series);
    tide_query_memory_deinit(&set->memory);
    pthread_mutex_destroy(&set->lock);
    tide_block_unref(set->block);
    tide_mem_free(set);
}

#define COMMON_OPS                                                                                 \
    .labels = tide__set_labels, .label_values = tide__set_label_values, .read = set_read,          \
    .free = set_free, .sort = set_sort, .hashes = tide__set_hashes, .count = set_count,            \
    .prefetch = tide__block_prefetch
/* Order keys must be in memory, because getting one cannot fail. */
static const struct tide_series_set_ops unsorted_ops = {COMMON_OPS};
static const struct tide_series_set_ops sorted_ops = {COMMON_OPS, .order_key = set_order_key};

enum tide_err tide__set_new(struct tide_block *block, struct tide_ranges *series,
                            struct tide__block_set **out)
{
    const size_t bytes = sizeof(**out) + series->count * sizeof((*out)->ends[0]);
    struct tide__block_set *set = tide_mem_new(bytes);
    struct tide_query_memory memory = {.limits = series->memory.limits};
    enum tide_err err = set == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK && bytes >= CHARGED_BYTES_MIN)
        err = tide_query_memory_charge(&memory, bytes);
    if (err != TIDE_OK) {
        tide_ranges_deinit(series);
        tide_mem_free(set);
        return err;
    }
    tide__set_begin(set, block, memory.limits);
    pthread_mutex_init(&set->lock, NULL);
    set->base.ops = &unsorted_ops;
    set->memory = memory;
    tide_ranges_move(&set->series, series);
    for (size_t i = 0; i < set->series.count; i++) {
        const struct tide_range range = tide_ranges_at(&set->series, i);

        set->base.count += range.end - range.first;
        set->ends[i] = (uint32_t)set->base.count;
    }
    *out = set;
    return TIDE_OK;
}
