#include "values_private.h"

#include "tide/base/mem.h"
#include "tide/base/sort.h"
#include "tide/model/sample.h"

#include <math.h>
#include <stdlib.h>

enum tide_err tide__values_init(struct tide__values *values, struct tide__range_table *table,
                                const struct tide_logql_range *range,
                                const struct tide__windows *windows)
{
    struct tide_query_memory *memory = &table->memory;
    /* A counter needs an exact sum of its resets. */
    const enum tide__state scratch =
        tide__state_is_list(table->state) ? TIDE__STATE_SUM : table->state;
    enum tide_err err = TIDE_OK;

    *values = (struct tide__values){.table = table, .range = range, .windows = windows};
    values->panes = tide_query_memory_array(memory, windows->count, sizeof(*values->panes), &err);
    values->values = tide_query_memory_array(memory, windows->count, sizeof(double), &err);
    values->present =
        tide_query_memory_array(memory, windows->count / 64 + 1, sizeof(uint64_t), &err);
    for (uint32_t i = 0; err == TIDE_OK && i < windows->count; i++) {
        const int64_t start_ns = windows->start_ns + i * windows->step_ns;

        values->panes[i].first = tide__pane_at(windows, start_ns + 1).number;
        values->panes[i].last = tide__pane_at(windows, start_ns + windows->range_ns).number;
    }
    if (err == TIDE_OK)
        err = tide__cell_init(&values->back, scratch, memory);
    return err == TIDE_OK ? tide__cell_init(&values->whole, scratch, memory) : err;
}

/* A window that slides over the cells of a series. Zeroed at first. */
struct cursor {
    uint32_t step, next_step;
    size_t first, end;             /* Its cells. */
    uint64_t first_item, end_item; /* Its entries, counted through all cells. Only for lists. */
};

/* Moves to the next window that has cells, and marks it as present. Returns false at the end. */
static bool advance(struct tide__values *values, const struct tide__series *series,
                    struct cursor *at)
{
    while (at->next_step < values->windows->count && at->first < series->count) {
        const struct tide__window_panes *panes = &values->panes[at->next_step];

        at->step = at->next_step++;
        while (at->end < series->count && series->cells[at->end].pane <= panes->last)
            at->end_item += series->cells[at->end++].count;
        while (at->first < at->end && series->cells[at->first].pane < panes->first)
            at->first_item += series->cells[at->first++].count;
        if (at->first < at->end) {
            values->present[at->step / 64] |= UINT64_C(1) << (at->step % 64);
            return true;
        }
    }
    return false;
}

static double range_seconds(const struct tide__values *values)
{
    return (double)values->range->range_ns / 1e9;
}

/* ---- States that merge ---- */

static double value_of(const struct tide__values *values, const struct tide__cell *cell)
{
    const double count = (double)cell->count;

    switch (values->range->op) {
    case TIDE_LOGQL_BYTES_OVER_TIME:
        return (double)cell->u.bytes;
    case TIDE_LOGQL_BYTES_RATE:
        return (double)cell->u.bytes / range_seconds(values);
    case TIDE_LOGQL_RATE:
        return (values->range->has_unwrap ? tide_exact_mean(cell->u.sums, 0, 1) : count) /
               range_seconds(values);
    case TIDE_LOGQL_SUM_OVER_TIME:
        return tide_exact_mean(cell->u.sums, 0, 1);
    case TIDE_LOGQL_AVG_OVER_TIME:
        return tide_exact_mean(cell->u.sums, 0, count);
    case TIDE_LOGQL_STDVAR_OVER_TIME:
        return tide_exact_variance(&cell->u.sums[0], &cell->u.sums[1], 0, count);
    case TIDE_LOGQL_STDDEV_OVER_TIME:
        return sqrt(tide_exact_variance(&cell->u.sums[0], &cell->u.sums[1], 0, count));
    case TIDE_LOGQL_MIN_OVER_TIME:
    case TIDE_LOGQL_MAX_OVER_TIME:
        return cell->u.extreme;
    case TIDE_LOGQL_FIRST_OVER_TIME:
    case TIDE_LOGQL_LAST_OVER_TIME:
        return cell->u.edge->value;
    default:
        return count;
    }
}

/* Each cell before `middle` holds the merge of itself and the later ones up to there, and `back`
 * holds that of the others. So a cell is merged twice, and so is a window. Source: Tangwongsan,
 * Hirzel, Schneider, "Low-latency sliding-window aggregation in worst-case constant time", DEBS
 * 2017, the algorithm Two-Stacks. */
static enum tide_err merge_windows(struct tide__values *values, struct tide__series *series)
{
    const enum tide__state state = values->table->state;
    struct tide__cell *cells = series->cells;
    struct cursor at = {0};
    size_t middle = 0, back_end = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && advance(values, series, &at)) {
        if (at.first >= middle) {
            for (size_t i = at.end - 1; err == TIDE_OK && i > at.first; i--)
                err = tide__cell_merge(&cells[i - 1], state, &cells[i]);
            middle = back_end = at.end;
            tide__cell_clear(&values->back, state);
        }
        while (err == TIDE_OK && back_end < at.end)
            err = tide__cell_merge(&values->back, state, &cells[back_end++]);
        tide__cell_clear(&values->whole, state);
        if (err == TIDE_OK)
            err = tide__cell_merge(&values->whole, state, &cells[at.first]);
        if (err == TIDE_OK)
            err = tide__cell_merge(&values->whole, state, &values->back);
        if (err == TIDE_OK)
            values->values[at.step] = value_of(values, &values->whole);
    }
    return err;
}

/* ---- Quantiles ---- */

/* The values of a series, and a Fenwick tree that counts the ranks of those in the window. */
struct ranks {
    const double *values;
    size_t count;
    const uint64_t *sorted; /* The lower half of each is the index of a value. */
    uint32_t *of_value;     /* The rank of each value, from 0. */
    uint32_t *tree;         /* Node n, from 1, is at n - 1. */
};

/* Returns a number that has the order of the doubles, with NaN first as in Loki. */
static uint64_t sort_key(double value)
{
    const uint64_t bits = tide_value_bits(value);

    return isnan(value) ? 0 : bits >> 63 != 0 ? ~bits : bits | UINT64_C(1) << 63;
}

/* `room` has two words for each value. */
static struct ranks ranks_of(const double *values, size_t count, uint64_t *room)
{
    uint64_t *spare = room + count;
    struct ranks ranks = {values, count, room, (uint32_t *)(void *)spare,
                          (uint32_t *)(void *)spare + count};

    for (size_t i = 0; i < count; i++)
        room[i] = sort_key(values[i]) << 32 | i;
    tide_sort_by_key(room, spare, count);
    for (size_t i = 0; i < count; i++)
        room[i] = sort_key(values[(uint32_t)room[i]]) >> 32 << 32 | (uint32_t)room[i];
    tide_sort_by_key(room, spare, count);
    memset(spare, 0, count * sizeof(*spare));
    for (size_t i = 0; i < count; i++)
        ranks.of_value[(uint32_t)room[i]] = (uint32_t)i;
    return ranks;
}

static void ranks_update(struct ranks *ranks, size_t value, uint32_t delta)
{
    for (size_t n = (size_t)ranks->of_value[value] + 1; n <= ranks->count; n += n & (0 - n))
        ranks->tree[n - 1] += delta;
}

/* Returns the value of the window that has `before` values before it. */
static double ranks_select(const struct ranks *ranks, uint64_t before)
{
    size_t rank = 0;

    for (size_t bit = (size_t)1 << (63 - __builtin_clzll(ranks->count)); bit > 0; bit /= 2) {
        if (rank + bit > ranks->count || ranks->tree[rank + bit - 1] > before)
            continue;
        rank += bit;
        before -= ranks->tree[rank - 1];
    }
    return ranks->values[(uint32_t)ranks->sorted[rank]];
}

static double quantile_of(const struct ranks *ranks, double quantile, uint64_t count)
{
    const double rank = quantile * (double)(count - 1), weight = rank - floor(rank);
    uint64_t lower;

    if (!(quantile >= 0 && quantile <= 1))
        return quantile * INFINITY;
    lower = (uint64_t)rank;
    return ranks_select(ranks, lower) * (1 - weight) +
           ranks_select(ranks, lower + 1 < count ? lower + 1 : lower) * weight;
}

static void quantile_windows(struct tide__values *values, const struct tide__series *series,
                             struct ranks *ranks)
{
    struct cursor at = {0};
    size_t added = 0, removed = 0;

    while (advance(values, series, &at)) {
        for (; added < at.end_item; added++)
            ranks_update(ranks, added, 1);
        for (; removed < at.first_item; removed++)
            ranks_update(ranks, removed, UINT32_MAX);
        values->values[at.step] = quantile_of(ranks, values->range->quantile, added - removed);
    }
}

/* ---- Counters ---- */

/* Extrapolates the increase from the first sample to the last one towards the edges of the window,
 * by the rules of PromQL's rate(). */
static double counter_rate(const struct tide__values *values, uint32_t step,
                           const struct tide__sample *first, const struct tide__sample *last,
                           double resets)
{
    const struct tide__windows *windows = values->windows;
    const int64_t start_ns = windows->start_ns + step * windows->step_ns;
    const double increase = last->value - first->value + resets;
    const double sampled = (double)(last->time_ns - first->time_ns) / 1e9;
    double average, before, after;

    if (sampled <= 0)
        return 0;
    average = sampled / (double)(last - first);
    /* Unsigned, because the time of a sample comes from another process. */
    before = (double)((uint64_t)first->time_ns - (uint64_t)start_ns) / 1e9;
    after = (double)((uint64_t)(start_ns + windows->range_ns) - (uint64_t)last->time_ns) / 1e9;
    if (before >= average * 1.1)
        before = average / 2;
    if (after >= average * 1.1)
        after = average / 2;
    if (increase > 0 && first->value >= 0 && sampled * (first->value / increase) < before)
        before = sampled * (first->value / increase);
    return increase * ((sampled + before + after) / sampled) / range_seconds(values);
}

/* The values that a counter had before its resets in a window. Infinite ones are only counted, so
 * that they can be subtracted again. */
struct resets {
    struct tide_exact *sum;
    int64_t infinite;
};

/* Adds or subtracts the reset after a sample, if there is one. */
static bool resets_update(struct resets *resets, const struct tide__sample *sample, int sign)
{
    if (!(sample[1].value < sample->value))
        return true;
    if (!isinf(sample->value))
        return tide_exact_add(resets->sum, 0, sign * sample->value);
    resets->infinite += sign;
    return true;
}

static enum tide_err counter_windows(struct tide__values *values, const struct tide__series *series,
                                     struct tide__sample *samples, size_t count)
{
    struct resets resets = {values->whole.u.sums, 0};
    struct cursor at = {0};
    size_t added = 0, removed = 0;
    bool ok = true;

    qsort(samples, count, sizeof(*samples), tide__samples_compare);
    tide_exact_clear(resets.sum, 0);
    while (ok && advance(values, series, &at)) {
        for (; ok && added + 1 < at.end_item; added++)
            ok = resets_update(&resets, &samples[added], 1);
        for (; ok && removed < at.first_item; removed++)
            ok = resets_update(&resets, &samples[removed], -1);
        values->values[at.step] =
            counter_rate(values, at.step, &samples[at.first_item], &samples[at.end_item - 1],
                         resets.infinite > 0 ? INFINITY : tide_exact_mean(resets.sum, 0, 1));
    }
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- Both ---- */

/* Joins the lists of all cells, and evaluates the windows over the result. */
static enum tide_err list_windows(struct tide__values *values, const struct tide__series *series)
{
    struct tide_query_memory *memory = &values->table->memory;
    const bool is_counter = values->table->state == TIDE__STATE_SAMPLES;
    const size_t item_bytes = is_counter ? sizeof(struct tide__sample) : sizeof(double);
    size_t count = 0, bytes;
    uint8_t *items;
    enum tide_err err;

    for (size_t i = 0; i < series->count; i++)
        count += series->cells[i].count;
    bytes = count * (item_bytes + (is_counter ? 0 : 2 * sizeof(uint64_t)));
    err = count > UINT32_MAX ? TIDE_ERR_LIMIT : tide_query_memory_charge(memory, bytes);
    if (err != TIDE_OK || count == 0)
        return err;
    items = tide_mem_alloc(bytes);
    if (items == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0, at = 0; i < series->count; at += series->cells[i++].count)
        memcpy(items + at * item_bytes, series->cells[i].u.list,
               series->cells[i].count * item_bytes);
    if (is_counter) {
        err = counter_windows(values, series, (struct tide__sample *)(void *)items, count);
    } else {
        struct ranks ranks =
            ranks_of((const double *)(void *)items, count, (uint64_t *)(void *)items + count);

        quantile_windows(values, series, &ranks);
    }
    tide_mem_free(items);
    tide_query_memory_release(memory, bytes);
    return err;
}

enum tide_err tide__values_compute(struct tide__values *values, struct tide__series *series)
{
    memset(values->present, 0, (values->windows->count / 64 + 1) * sizeof(uint64_t));
    return tide__state_is_list(values->table->state) ? list_windows(values, series)
                                                     : merge_windows(values, series);
}
