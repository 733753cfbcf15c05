/* Adds a set of series to a block, sorted so that the file gets small: series of the same target
 * share timestamps, and those of the same metric have similar values. */
#include "build_private.h"

#include "tide/base/mem.h"

#include <stdlib.h>

/* Number of series whose targets are looked up in one call. */
#define LOOKUP_SERIES 256u
/* Series are read together if there are at least SERIES_MIN in a run, and their samples take at
 * most BYTES_MAX. */
#define TOGETHER_SERIES_MIN 4u
#define TOGETHER_BYTES_MAX (1u << 20)

/* Consecutive series of the set that have the same target. */
struct run {
    struct tide_slice job, instance;
    size_t first, count;
};

struct series {
    size_t number; /* Index in the set. */
    struct tide_labels labels;
};

struct adding {
    struct tide_block_builder *builder;
    struct tide_series_set *set;
    const struct tide_block_set_options *options;
    struct run *runs;
    size_t run_count, run_capacity;
    struct tide_arena *arena; /* Holds the series of one target, with their labels. */
    struct tide_batch batch;
};

static int compare_targets(const void *a, const void *b)
{
    const struct run *left = a, *right = b;
    const int order = tide_slice_cmp(left->job, right->job);

    return order != 0 ? order : tide_slice_cmp(left->instance, right->instance);
}

static int compare_series(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct series *)a)->labels, ((const struct series *)b)->labels);
}

static bool same_target(const struct run *a, const struct run *b)
{
    return tide_slice_eq(a->instance, b->instance) && tide_slice_eq(a->job, b->job);
}

/* Divides the set into runs, and sorts these by target. */
static enum tide_err find_runs(struct adding *a)
{
    struct tide_slice jobs[LOOKUP_SERIES], instances[LOOKUP_SERIES];

    for (size_t i = 0; i < a->set->count; i++) {
        const size_t at = i % LOOKUP_SERIES, left = a->set->count - i;
        struct run run;
        enum tide_err err;

        if (at == 0) {
            const size_t count = left < LOOKUP_SERIES ? left : LOOKUP_SERIES;

            err = tide_series_label_values(a->set, i, count, TIDE_SLICE("job"), jobs);
            if (err == TIDE_OK)
                err = tide_series_label_values(a->set, i, count, TIDE_SLICE("instance"), instances);
            if (err != TIDE_OK)
                return err;
        }
        run = (struct run){jobs[at], instances[at], .first = i, .count = 1};
        if (a->run_count > 0 && same_target(&a->runs[a->run_count - 1], &run)) {
            a->runs[a->run_count - 1].count++;
            continue;
        }
        err = tide_mem_grow((void **)&a->runs, &a->run_capacity, a->run_count + 1, sizeof(run));
        if (err != TIDE_OK)
            return err;
        a->runs[a->run_count++] = run;
    }
    if (a->run_count > 0)
        qsort(a->runs, a->run_count, sizeof(*a->runs), compare_targets);
    return TIDE_OK;
}

/* Returns whether all series of a run should be read at once. For short series, cache misses take
 * longer than decoding, and they overlap if the series are read together. */
static bool reads_together(const struct adding *a, const struct run *run)
{
    struct tide_read_size size = {0};

    return a->options->in_memory && run->count >= TOGETHER_SERIES_MIN &&
           a->set->ops->count != NULL &&
           a->set->ops->count(a->set, run->first, run->count, a->options->min_ms,
                              a->options->max_ms, &size, NULL) == TIDE_OK &&
           size.bytes <= TOGETHER_BYTES_MAX;
}

static enum tide_err read_series(struct adding *a, size_t first, size_t count)
{
    const struct tide_block_set_options *options = a->options;

    if (options->stop != NULL && atomic_load_explicit(options->stop, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    return a->set->ops->read(a->set, first, count, options->min_ms, options->max_ms, &a->batch);
}

/* Returns the identity of a series that is added next, and prefetches its place in the index. */
static struct tide_hash128 announce(const struct adding *a, const struct series *series)
{
    const struct tide_hash128 identity =
        tide_labels_identity(a->options->tenant, series->labels, a->options->identity_seed);

    tide__builder_prefetch(a->builder, identity);
    return identity;
}

/* Adds series in their order. together: if not NULL, they are this run, and are read at once. */
static enum tide_err add_series(struct adding *a, const struct series *series, size_t count,
                                const struct run *together, struct tide_diag *diag)
{
    struct tide_hash128 next = announce(a, &series[0]);
    enum tide_err err = together == NULL ? TIDE_OK : read_series(a, together->first, count);

    for (size_t n = 0; n < count && err == TIDE_OK; n++) {
        const size_t in_batch = together == NULL ? 0 : series[n].number - together->first;

        tide__builder_series_borrowed(a->builder, next, series[n].labels);
        if (n + 1 < count)
            next = announce(a, &series[n + 1]);
        if (together == NULL)
            err = read_series(a, series[n].number, 1);
        if (err == TIDE_OK)
            err = tide_block_builder_add(a->builder, &a->batch.series[in_batch], diag);
    }
    return err;
}

/* Adds the count series of one target, sorted by labels. They are in the runs from `run` on. The
 * labels of a target fit into the processor's cache, unlike those of the whole set. */
static enum tide_err add_target(struct adding *a, const struct run *run, size_t count,
                                struct tide_diag *diag)
{
    const struct run *together = run->count == count && reads_together(a, run) ? run : NULL;
    struct series *series;
    enum tide_err err = TIDE_OK;

    tide_arena_reset(a->arena);
    series = tide_arena_new_array(a->arena, count, sizeof(*series));
    if (series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t n = 0; n < count; run++) {
        for (size_t i = run->first; i < run->first + run->count; i++, n++) {
            series[n].number = i;
            err = a->set->ops->labels(a->set, i, a->arena, &series[n].labels);
            if (err != TIDE_OK)
                return err;
        }
    }
    qsort(series, count, sizeof(*series), compare_series);
    return add_series(a, series, count, together, diag);
}

enum tide_err tide_block_builder_add_set(struct tide_block_builder *builder,
                                         struct tide_series_set *set,
                                         const struct tide_block_set_options *options,
                                         struct tide_diag *diag)
{
    struct adding a = {.builder = builder,
                       .set = set,
                       .options = options,
                       .arena = tide_arena_new(0),
                       .batch = {.arena = tide_arena_new(0), .keeps = true}};
    enum tide_err err =
        a.arena == NULL || a.batch.arena == NULL ? TIDE_ERR_NO_MEMORY : find_runs(&a);

    for (size_t first = 0, end; err == TIDE_OK && first < a.run_count; first = end) {
        size_t count = 0;

        for (end = first; end < a.run_count && same_target(&a.runs[first], &a.runs[end]); end++)
            count += a.runs[end].count;
        err = add_target(&a, &a.runs[first], count, diag);
    }
    tide_batch_end(&a.batch);
    tide_mem_free(a.runs);
    tide_arena_free(a.arena);
    tide_arena_free(a.batch.arena);
    return err;
}
