/* Finds the metric and the label by which an owner grows fastest.
 *
 * References rise, so the highest ones of an owner are its newest series. The metric that most of
 * them have is the one that grows now, and its label with the most distinct values is the cause.
 * Series are spread over the shards by a hash, so those of one shard are a fair sample. */
#include "ingest_private.h"

#include "tide/base/compare.h"

/* The newest series of an owner are searched among so many references. That takes some tens of
 * microseconds, and is done for each push that a limit rejects. */
#define SEARCHED_REFS_MAX 16384u

struct sample {
    struct tide_labels series[2 * TIDE__GROWTH_SERIES_MAX];
    size_t count;
};

static struct tide_slice metric_of(struct tide_labels series)
{
    return tide_labels_get(series, TIDE_SLICE(TIDE_LABEL_METRIC));
}

static enum tide_err add_newest(const struct tenant *tenant, const struct tide_owner *owner,
                                struct tide_arena *arena, struct sample *sample)
{
    const size_t full = sample->count + TIDE__GROWTH_SERIES_MAX;

    for (uint32_t back = 0;
         back < SEARCHED_REFS_MAX && back <= owner->newest_ref && sample->count < full; back++) {
        const uint32_t ref = owner->newest_ref - back;
        enum tide_err err;

        if (tide__series_owner(tenant, ref) != owner)
            continue;
        err = tide_head_labels(tenant->head, ref, arena, &sample->series[sample->count++]);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

static int by_metric(const void *a, const void *b)
{
    return tide_slice_cmp(metric_of(*(const struct tide_labels *)a),
                          metric_of(*(const struct tide_labels *)b));
}

/* Keeps only the series of the most frequent metric. */
static void keep_top_metric(struct sample *sample)
{
    size_t best_first = 0, best_count = 0, first = 0;

    tide_sort(sample->series, sample->count, sizeof(sample->series[0]), by_metric);
    for (size_t end = 1; end <= sample->count; end++) {
        if (end < sample->count && by_metric(&sample->series[first], &sample->series[end]) == 0)
            continue;
        if (end - first > best_count) {
            best_first = first;
            best_count = end - first;
        }
        first = end;
    }
    memmove(sample->series, sample->series + best_first, best_count * sizeof(sample->series[0]));
    sample->count = best_count;
}

static size_t count_values(const struct sample *sample, struct tide_slice name)
{
    struct tide_slice values[2 * TIDE__GROWTH_SERIES_MAX];
    size_t distinct = 1;

    for (size_t i = 0; i < sample->count; i++)
        values[i] = tide_labels_get(sample->series[i], name);
    tide_sort(values, sample->count, sizeof(values[0]), tide_compare_slices);
    for (size_t i = 1; i < sample->count; i++)
        distinct += !tide_slice_eq(values[i - 1], values[i]);
    return distinct;
}

/* Returns the label with the most values, or an empty slice if the series differ in none. The
 * labels of one series stand for all, since the series of a metric usually have the same names. */
static struct tide_slice top_label(const struct sample *sample)
{
    const struct tide_labels candidates = sample->series[sample->count / 2];
    struct tide_slice best = {NULL, 0};
    size_t best_values = 1;

    for (size_t i = 0; i < candidates.count; i++) {
        const struct tide_slice name = candidates.pairs[i].name;
        size_t values;

        /* A histogram or a summary has many of these, but no more over time. */
        if (tide_slice_eq(name, TIDE_SLICE("le")) || tide_slice_eq(name, TIDE_SLICE("quantile")))
            continue;
        values = count_values(sample, name);
        if (values > best_values) {
            best = name;
            best_values = values;
        }
    }
    return best;
}

enum tide_err tide__growth_with_refused(const struct tenant *tenant, const struct tide_owner *owner,
                                        const struct tide_labels *refused, size_t refused_count,
                                        struct tide_arena *arena, struct tide_owner_growth *out)
{
    struct sample sample = {.count = 0};
    enum tide_err err;

    for (size_t i = 0; i < refused_count && i < TIDE__GROWTH_SERIES_MAX; i++)
        sample.series[sample.count++] = refused[i];
    err = add_newest(tenant, owner, arena, &sample);
    *out = (struct tide_owner_growth){.series = 0};
    if (err != TIDE_OK || sample.count == 0)
        return err;
    keep_top_metric(&sample);
    *out = (struct tide_owner_growth){.metric = metric_of(sample.series[0]),
                                      .label = top_label(&sample),
                                      .series = (uint32_t)sample.count};
    return TIDE_OK;
}

enum tide_err tide__owner_growth(void *head, const struct tide_owner *owner,
                                 struct tide_arena *arena, struct tide_owner_growth *out)
{
    return tide__growth_with_refused(head, owner, NULL, 0, arena, out);
}
