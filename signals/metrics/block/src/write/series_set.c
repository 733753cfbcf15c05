/* Adds a set of series to a block, in the order of tide_series_cmp(). It sorts them by the ranks of
 * their metrics and targets, and compares labels only among series that share both. */
#include "builder_private.h"

#include "tide/base/arena.h"
#include "tide/base/heap.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/sort.h"
#include "tide/block/exemplars.h"
#include "tide/blockfile/dictionary.h"

#include <stdlib.h>

/* Series are read together if there are at least so many in a row. */
#define TOGETHER_SERIES_MIN 4u
/* A read decodes whole chunks, and for HA replicas also a margin around its range. Short parts
 * repeat that work, so they are halved only if they are very large, and never below a second. */
#define SHORT_PART_MS 60000
#define SHORT_PART_BYTES ((uint64_t)32 << 20)
#define PART_MS_MIN 1000

struct series {
    size_t number; /* Index in the set. */
    struct tide_labels labels;
};

struct adding {
    struct tide_block_builder *builder;
    struct tide_series_set *set;
    const struct tide_block_set_options *options;
    uint64_t *order;          /* The rank of the metric << 32 | the index in the set. */
    uint32_t *targets;        /* The rank of the target of each series. */
    struct tide_arena *arena; /* Holds the series of one metric and target, with their labels. */
    struct tide_batch batch;
};

/* ---- Sorting ---- */

/* Gets for each series the id of its values of two labels. The second name may be empty. */
static enum tide_err ids_find(struct tide_series_set *set, const struct tide_slice names[2],
                              struct tide_dictionary *dictionary, uint32_t *ids)
{
    struct tide_slice values[2][TIDE_KNOB_MAX(block_lookup_series)] = {{{NULL, 0}}};
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, count; err == TIDE_OK && first < set->count; first += count) {
        count = set->count - first < tide_knobs.block_lookup_series
                    ? set->count - first
                    : tide_knobs.block_lookup_series;
        for (size_t k = 0; err == TIDE_OK && k < 2 && names[k].len > 0; k++)
            err = tide_series_label_values(set, first, count, names[k], values[k]);
        for (size_t i = first; err == TIDE_OK && i < first + count; i++) {
            const struct tide_label pair = {values[0][i - first], values[1][i - first]};

            if (i > 0 && tide_label_pair_eq(&pair, &dictionary->entries[ids[i - 1]].pair))
                ids[i] = ids[i - 1];
            else
                err = tide_dictionary_add(dictionary, &pair, &ids[i]);
        }
    }
    return err;
}

/* Does the same, but gets the ranks of the values. scratch has room for an item for each series. */
static enum tide_err ranks_find(const struct adding *a, const struct tide_slice names[2],
                                uint64_t *scratch, uint32_t *ranks)
{
    struct tide_dictionary dictionary = {.seed = a->options->identity_seed};
    uint32_t *sorted = NULL;
    enum tide_err err = ids_find(a->set, names, &dictionary, ranks);

    if (err == TIDE_OK)
        err = tide_dictionary_sort(&dictionary, &sorted);
    for (size_t rank = 0; err == TIDE_OK && rank < dictionary.count; rank++)
        scratch[sorted[rank]] = rank;
    for (size_t i = 0; err == TIDE_OK && i < a->set->count; i++)
        ranks[i] = (uint32_t)scratch[ranks[i]];
    tide_mem_free(sorted);
    tide_dictionary_deinit(&dictionary);
    return err;
}

/* Fills a->order and a->targets. */
static enum tide_err series_sort(struct adding *a)
{
    const struct tide_slice target[2] = {TIDE_SLICE("job"), TIDE_SLICE("instance")};
    const struct tide_slice metric[2] = {TIDE_SLICE(TIDE_LABEL_METRIC), {NULL, 0}};
    const size_t count = a->set->count;
    uint64_t *spare = tide_mem_array(count, sizeof(*spare));
    uint32_t *metrics = tide_mem_array(count, sizeof(*metrics));
    enum tide_err err = spare == NULL || metrics == NULL ? TIDE_ERR_NO_MEMORY
                                                         : ranks_find(a, target, spare, a->targets);

    if (err == TIDE_OK)
        err = ranks_find(a, metric, spare, metrics);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < count; i++)
            a->order[i] = (uint64_t)a->targets[i] << 32 | i;
        tide_sort_by_key(a->order, spare, count);
        for (size_t i = 0; i < count; i++)
            a->order[i] = (uint64_t)metrics[(uint32_t)a->order[i]] << 32 | (uint32_t)a->order[i];
        tide_sort_by_key(a->order, spare, count);
    }
    tide_mem_free(spare);
    tide_mem_free(metrics);
    return err;
}

static int compare_series(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct series *)a)->labels, ((const struct series *)b)->labels);
}

/* ---- Adding ---- */

/* Returns whether the series of a group should be read at once. For short series, cache misses take
 * longer than decoding, and they overlap if the series are read together. */
static bool reads_together(const struct adding *a, const uint64_t *group, size_t count)
{
    struct tide_read_size size = {0};

    return a->options->in_memory && count >= TOGETHER_SERIES_MIN &&
           group[count - 1] - group[0] == count - 1 && a->set->ops->count != NULL &&
           a->set->ops->count(a->set, (uint32_t)group[0], count, a->options->min_ms,
                              a->options->max_ms, &size, NULL) == TIDE_OK &&
           size.bytes <= tide_knobs.block_read_together_bytes;
}

static enum tide_err read_series(struct adding *a, size_t first, size_t count, int64_t min_ms,
                                 int64_t max_ms)
{
    const struct tide_block_set_options *options = a->options;

    if (options->stop != NULL && atomic_load_explicit(options->stop, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    return a->set->ops->read(a->set, first, count, min_ms, max_ms, &a->batch);
}

/* Adds the samples of a series in a time range. Halves the range while they are too large, which is
 * at most 64 times. */
static enum tide_err add_samples(struct adding *a, size_t number, int64_t min_ms, int64_t max_ms,
                                 struct tide_diag *diag)
{
    const int64_t part_ms = a->options->part_ms;
    const int64_t first = part_ms > 0 ? tide_floor_div(min_ms, part_ms) : 0;
    const int64_t last = part_ms > 0 ? tide_floor_div(max_ms, part_ms) : 0;
    uint64_t bytes_max = tide_knobs.block_series_part_bytes;
    struct tide_read_size size = {0};
    enum tide_err err = TIDE_OK;

    if (part_ms > 0 && first == last && max_ms - min_ms < SHORT_PART_MS)
        bytes_max = SHORT_PART_BYTES;
    if (first < last || (part_ms > 0 && max_ms - min_ms >= PART_MS_MIN))
        err = a->set->ops->count(a->set, number, 1, min_ms, max_ms, &size, diag);
    if (err == TIDE_OK && size.bytes > bytes_max) {
        const int64_t half_ms =
            first < last ? (last - (int64_t)(((uint64_t)last - (uint64_t)first) / 2)) * part_ms
                         : max_ms - (max_ms - min_ms) / 2;

        err = add_samples(a, number, min_ms, half_ms - 1, diag);
        return err == TIDE_OK ? add_samples(a, number, half_ms, max_ms, diag) : err;
    }
    if (err == TIDE_OK)
        err = read_series(a, number, 1, min_ms, max_ms);
    return err == TIDE_OK ? tide_block_builder_add(a->builder, &a->batch.series[0], diag) : err;
}

static enum tide_err add_exemplars(const struct adding *a, struct tide_labels series,
                                   struct tide_diag *diag)
{
    const struct tide_exemplar *list = NULL;
    const size_t count = a->options->exemplars(a->options->context, series, &list);

    return tide_block_builder_add_exemplars(a->builder, list, count, diag);
}

/* Adds a series. samples is NULL if they have not been read yet. */
static enum tide_err add_series(struct adding *a, const struct series *series,
                                const struct tide_series_samples *samples, struct tide_diag *diag)
{
    const struct tide_block_set_options *options = a->options;
    enum tide_err err;

    tide__builder_series_borrowed(
        a->builder, tide_labels_identity(options->tenant, series->labels, options->identity_seed),
        series->labels);
    err = samples != NULL ? tide_block_builder_add(a->builder, samples, diag)
                          : add_samples(a, series->number, options->min_ms, options->max_ms, diag);
    return err == TIDE_OK && options->exemplars != NULL ? add_exemplars(a, series->labels, diag)
                                                        : err;
}

/* Gets the series of some items of a->order, sorted by labels. They are valid until the next call.
 */
static enum tide_err labels_sort(struct adding *a, const uint64_t *items, size_t count,
                                 struct series **out)
{
    struct series *series;
    enum tide_err err = TIDE_OK;

    tide_arena_reset(a->arena);
    *out = series = tide_arena_new_array(a->arena, count, sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t n = 0; err == TIDE_OK && n < count; n++) {
        series[n].number = (uint32_t)items[n];
        err = a->set->ops->labels(a->set, series[n].number, a->arena, &series[n].labels);
    }
    if (err == TIDE_OK && count > 1)
        qsort(series, count, sizeof(*series), compare_series);
    return err;
}

/* Adds the series of one metric and target, which are items of a->order, sorted by labels. */
static enum tide_err add_group(struct adding *a, const uint64_t *group, size_t count,
                               struct tide_diag *diag)
{
    const bool together = reads_together(a, group, count);
    const size_t first = (uint32_t)group[0];
    struct series *series;
    enum tide_err err = labels_sort(a, group, count, &series);

    if (err == TIDE_OK && together)
        err = read_series(a, first, count, a->options->min_ms, a->options->max_ms);
    for (size_t n = 0; err == TIDE_OK && n < count; n++)
        err = add_series(a, &series[n],
                         together ? &a->batch.series[series[n].number - first] : NULL, diag);
    return err;
}

/* ---- Large groups: a merge of sorted runs ---- */

struct run {
    struct series first;        /* The smallest series that has not been added yet. */
    const uint64_t *next, *end; /* The items after it. */
    struct tide_arena *arena;   /* Holds the labels of `first`. */
};

static bool run_is_before(const void *context, const void *a, const void *b)
{
    (void)context;
    return compare_series(&(*(struct run *const *)a)->first, &(*(struct run *const *)b)->first) < 0;
}

static enum tide_err run_advance(const struct adding *a, struct run *run)
{
    tide_arena_reset(run->arena);
    run->first.number = (uint32_t)*run->next++;
    return a->set->ops->labels(a->set, run->first.number, run->arena, &run->first.labels);
}

/* Sorts some items in place, and begins a run of them. The caller frees its arena in any case. */
static enum tide_err run_init(struct adding *a, uint64_t *items, size_t count, struct run *run)
{
    struct series *series;
    const enum tide_err err = labels_sort(a, items, count, &series);

    *run = (struct run){.next = items, .end = items + count, .arena = tide_arena_new_small()};
    if (err != TIDE_OK || run->arena == NULL)
        return err != TIDE_OK ? err : TIDE_ERR_NO_MEMORY;
    for (size_t n = 0; n < count; n++)
        items[n] = series[n].number;
    return run_advance(a, run);
}

static enum tide_err runs_merge(struct adding *a, struct run **heap, size_t count,
                                struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && count > 0) {
        struct run *run = heap[0];

        err = add_series(a, &run->first, NULL, diag);
        if (run->next == run->end)
            run = heap[--count];
        else if (err == TIDE_OK)
            err = run_advance(a, run);
        if (err == TIDE_OK)
            tide_heap_replace(heap, count, 0, &run, sizeof(struct run *), run_is_before, NULL);
    }
    return err;
}

/* Works like add_group(), but has the labels of only one run in memory. It overwrites the items. */
static enum tide_err add_large_group(struct adding *a, uint64_t *group, size_t count,
                                     struct tide_diag *diag)
{
    const size_t run_count =
        /* NOLINTNEXTLINE(clang-analyzer-core.DivideZero): the knob is positive. */
        (count + tide_knobs.block_sort_run_series - 1) / tide_knobs.block_sort_run_series;
    struct run *runs = tide_mem_array(run_count, sizeof(*runs));
    struct run **heap = tide_mem_array(run_count, sizeof(struct run *));
    enum tide_err err = runs == NULL || heap == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < run_count; i++) {
        const size_t first = i * tide_knobs.block_sort_run_series, left = count - first;
        struct run *run = &runs[i];

        err = run_init(
            a, group + first,
            left < tide_knobs.block_sort_run_series ? left : tide_knobs.block_sort_run_series, run);
        if (err == TIDE_OK)
            tide_heap_push(heap, i, &run, sizeof(struct run *), run_is_before, NULL);
    }
    if (err == TIDE_OK)
        err = runs_merge(a, heap, run_count, diag);
    for (size_t i = 0; runs != NULL && i < run_count; i++)
        tide_arena_free(runs[i].arena);
    tide_mem_free(heap);
    tide_mem_free(runs);
    return err;
}

/* ---- The set ---- */

static bool same_group(const struct adding *a, uint64_t x, uint64_t y)
{
    return x >> 32 == y >> 32 && a->targets[(uint32_t)x] == a->targets[(uint32_t)y];
}

enum tide_err tide_block_builder_add_set(struct tide_block_builder *builder,
                                         struct tide_series_set *set,
                                         const struct tide_block_set_options *options,
                                         struct tide_diag *diag)
{
    struct adding a = {.builder = builder,
                       .set = set,
                       .options = options,
                       .order = tide_mem_array(set->count, sizeof(*a.order)),
                       .targets = tide_mem_array(set->count, sizeof(*a.targets)),
                       .arena = tide_arena_new(0),
                       .batch = {.arena = tide_arena_new(0), .keeps = true, .diag = diag}};
    enum tide_err err =
        a.order == NULL || a.targets == NULL || a.arena == NULL || a.batch.arena == NULL
            ? TIDE_ERR_NO_MEMORY
            : series_sort(&a);

    tide__builder_seed(builder, options->identity_seed);
    for (size_t first = 0, end; err == TIDE_OK && first < set->count; first = end) {
        for (end = first + 1; end < set->count && same_group(&a, a.order[first], a.order[end]);)
            end++;
        err = end - first > tide_knobs.block_sort_run_series
                  ? add_large_group(&a, a.order + first, end - first, diag)
                  : add_group(&a, a.order + first, end - first, diag);
    }
    tide_batch_end(&a.batch);
    tide_mem_free(a.order);
    tide_mem_free(a.targets);
    tide_arena_free(a.arena);
    tide_arena_free(a.batch.arena);
    return err;
}
