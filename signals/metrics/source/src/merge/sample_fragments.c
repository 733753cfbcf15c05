#include "sample_fragments_private.h"

#include <stdlib.h>

/* ---- Cutting and sorting ---- */

/* Omits the samples from low to high - 1 that a tombstone deletes, and keeps the rest in
 * fragments. */
static enum tide_err fragment_cut(struct tide__fragments *fragments, size_t i, size_t low,
                                  size_t high, const struct tide_tombstone *tombstone)
{
    const struct tide_series_samples fragment = fragments->of[i];
    enum tide_err err = TIDE_OK;

    fragments->of[i].count = low;
    while (low < high && err == TIDE_OK) {
        size_t end;

        while (low < high && tide_tombstone_hits(tombstone, fragment.times_ms[low]))
            low++;
        for (end = low; end < high && !tide_tombstone_hits(tombstone, fragment.times_ms[end]);)
            end++;
        err = tide__fragments_add(fragments, &fragment, low, end);
        low = end;
    }
    return err == TIDE_OK ? tide__fragments_add(fragments, &fragment, high, fragment.count) : err;
}

void tide__fragments_drop_empty(struct tide__fragments *fragments, size_t first)
{
    for (size_t i = first; i < fragments->count;) {
        if (fragments->of[i].count == 0)
            fragments->of[i] = fragments->of[--fragments->count];
        else
            i++;
    }
}

enum tide_err tide__fragments_delete(struct tide__fragments *fragments, size_t first,
                                     const struct tide_tombstone *tombstone)
{
    const size_t end = fragments->count;
    enum tide_err err = TIDE_OK;

    for (size_t i = first; err == TIDE_OK && i < end; i++) {
        const struct tide_series_samples *fragment = &fragments->of[i];
        const size_t low = tide__time_find(fragment, tombstone->min_ms);
        const size_t high = tombstone->max_ms == INT64_MAX
                                ? fragment->count
                                : tide__time_find(fragment, tombstone->max_ms + 1);

        if (low < high)
            err = fragment_cut(fragments, i, low, high, tombstone);
    }
    tide__fragments_drop_empty(fragments, first);
    return err;
}

static struct tide__summary summary_of(const struct tide__fragments *fragments)
{
    struct tide__summary sum = {.no_nan = true};
    int64_t last_ms = 0;

    for (size_t i = 0; i < fragments->count; i++) {
        const struct tide_series_samples *fragment = &fragments->of[i];

        sum.values += fragment->count;
        sum.omitted += fragment->omitted;
        sum.overlap |= i > 0 && last_ms >= fragment->times_ms[0];
        sum.histograms |= fragment->histograms != NULL;
        sum.starts |= fragment->starts_ms != NULL;
        sum.weights |= fragment->weights != NULL;
        sum.no_nan &= fragment->no_nan;
        last_ms = fragment->times_ms[fragment->count - 1];
    }
    return sum;
}

static int compare_fragments(const void *a, const void *b)
{
    const int64_t x = ((const struct tide_series_samples *)a)->times_ms[0],
                  y = ((const struct tide_series_samples *)b)->times_ms[0];

    return (x > y) - (x < y);
}

struct tide__summary tide__fragments_sort(struct tide__fragments *fragments)
{
    const struct tide__summary sum = summary_of(fragments);

    if (!sum.overlap)
        return sum;
    qsort(fragments->of, fragments->count, sizeof(*fragments->of), compare_fragments);
    return summary_of(fragments); /* They may follow one another now. */
}

/* ---- Joining ---- */

/* The columns of one series that are being filled. */
struct columns {
    double *values;
    const struct tide_histogram **histograms; /* NULL: no fragment has any. */
    int64_t *starts_ms;                       /* NULL: no fragment has any. */
    uint32_t *weights;                        /* The same, or they come with the timestamps. */
};

static enum tide_err columns_make(double *values, struct tide_arena *arena,
                                  const struct tide__merge_times *times,
                                  const struct tide__summary *sum, struct columns *out)
{
    const size_t count = times->count;
    const bool histograms = sum->histograms, starts = sum->starts;
    const bool weights = sum->weights && times->weights == NULL;

    *out = (struct columns){
        .values = values != NULL ? values : tide_arena_alloc(arena, count * sizeof(double))};
    if (histograms)
        out->histograms = tide_arena_new_array(arena, count, sizeof(struct tide_histogram *));
    if (starts)
        out->starts_ms = tide_arena_new_array(arena, count, sizeof(int64_t));
    if (weights)
        out->weights = tide_arena_alloc(arena, count * sizeof(uint32_t));
    return out->values == NULL || (histograms && out->histograms == NULL) ||
                   (starts && out->starts_ms == NULL) || (weights && out->weights == NULL)
               ? TIDE_ERR_NO_MEMORY
               : TIDE_OK;
}

static inline void run_copy(const struct columns *out, const struct tide_series_samples *fragment,
                            size_t from, size_t to, size_t count)
{
    if (out->values + to != fragment->values + from)
        tide__words_copy(out->values + to, fragment->values + from, count);
    if (fragment->histograms != NULL) {
        TIDE_ASSERT(out->histograms != NULL); /* columns_make() has looked at all fragments. */
        memcpy(out->histograms + to, fragment->histograms + from,
               count * sizeof(struct tide_histogram *));
    }
    if (fragment->starts_ms != NULL) {
        TIDE_ASSERT(out->starts_ms != NULL);
        memcpy(out->starts_ms + to, fragment->starts_ms + from, count * sizeof(int64_t));
    }
    for (size_t i = 0; out->weights != NULL && i < count; i++)
        out->weights[to + i] = tide_samples_raw(fragment, from + i);
}

/* Adds samples at timestamps that already have one: the sample that wins stays. */
static void run_compare(const struct columns *out, const struct tide_series_samples *fragment,
                        size_t from, size_t to, size_t count)
{
    for (; count > 0; from++, to++, count--) {
        const struct tide_histogram *there = out->histograms == NULL ? NULL : out->histograms[to],
                                    *here = fragment->histograms == NULL
                                                ? NULL
                                                : fragment->histograms[from];
        const int64_t start_ms = fragment->starts_ms == NULL ? 0 : fragment->starts_ms[from];
        const uint32_t weight = tide_samples_raw(fragment, from);
        /* Equal samples keep the latest start timestamp, and equal sums the most samples. */
        const bool is_later = (out->starts_ms != NULL && start_ms > out->starts_ms[to]) ||
                              (out->weights != NULL && weight > out->weights[to]);
        const int64_t revision = tide_sample_revision(start_ms);
        const int64_t revision_there =
            out->starts_ms == NULL ? 0 : tide_sample_revision(out->starts_ms[to]);

        if (revision < revision_there)
            continue;
        if (revision > revision_there ||
            tide_sample_wins(fragment->values[from], here, out->values[to], there))
            run_copy(out, fragment, from, to, 1);
        else if (!is_later ||
                 tide_sample_wins(out->values[to], there, fragment->values[from], here))
            continue;
        if (out->weights != NULL)
            out->weights[to] = weight;
        if (out->starts_ms != NULL)
            out->starts_ms[to] = start_ms;
        if (out->histograms != NULL)
            out->histograms[to] = here;
    }
}

void tide__samples_trim(struct tide_series_samples *samples)
{
    bool histograms = false, starts = false;

    for (size_t i = 0; samples->histograms != NULL && i < samples->count && !histograms; i++)
        histograms = samples->histograms[i] != NULL;
    for (size_t i = 0; samples->starts_ms != NULL && i < samples->count && !starts; i++)
        starts = samples->starts_ms[i] != 0;
    if (!histograms)
        samples->histograms = NULL;
    if (!starts)
        samples->starts_ms = NULL;
}

enum tide_err tide__fragments_join(const struct tide__fragments *fragments,
                                   const struct tide__summary *sum,
                                   const struct tide__merge_times *times, double *values,
                                   struct tide_arena *arena, struct tide_series_samples *out)
{
    struct columns columns;
    size_t at = 0;
    enum tide_err err = columns_make(values, arena, times, sum, &columns);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; times->runs == NULL && i < fragments->count; i++) {
        run_copy(&columns, &fragments->of[i], 0, at, fragments->of[i].count);
        at += fragments->of[i].count;
    }
    for (size_t i = 0; times->runs != NULL && i < times->run_count; i++) {
        const struct tide__merge_run *run = &times->runs[i];

        (run->overlaps ? run_compare : run_copy)(&columns, &fragments->of[run->fragment], run->from,
                                                 run->to, run->count);
    }
    *out = (struct tide_series_samples){.times_ms = times->times_ms,
                                        .values = columns.values,
                                        .histograms = columns.histograms,
                                        .starts_ms = columns.starts_ms,
                                        .weights = columns.weights != NULL ? columns.weights
                                                                           : times->weights,
                                        .count = times->count,
                                        .omitted = (uint32_t)sum->omitted,
                                        .no_nan = sum->no_nan};
    return TIDE_OK;
}
