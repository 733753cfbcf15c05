/* Executes the plan of a query, and makes the result that the caller gets. */
#include "query_private.h"

#include "functions/rate_private.h"
#include "histogram/hist_private.h"

#include "tide/base/assert.h"

#include <stdlib.h>

/* Most warnings, and most infos, in one result. Prometheus uses the same number. */
#define ANNOTATIONS_SHOWN_MAX 10

/* Removes the metric names that functions marked for removal. Fails if this makes two series equal.
 * Skips this check if all rows lose the same name and nothing else, because they then remain
 * distinct. */
static enum tide_err drop_names(struct tide__matrix *m)
{
    struct tide_slice first = {0};
    bool alike = true;
    size_t dropped = 0;

    for (size_t i = 0; i < m->row_count; i++) {
        struct tide__row *row = &m->rows[i];
        struct tide_slice name;
        struct tide_label *pairs;
        size_t kept;

        if (!row->drop_name)
            continue;
        pairs = tide__eval_alloc(m->eval, (row->labels.count + 1) * sizeof(*pairs));
        if (pairs == NULL)
            return tide__eval_no_memory(m->eval);
        name = tide_labels_get(row->labels, TIDE_SLICE(TIDE_LABEL_METRIC));
        kept = tide__labels_filter(row->labels, NULL, 0, false, TIDE__DROP_METADATA, pairs);
        if (dropped++ == 0)
            first = name;
        alike = alike && tide_slice_eq(name, first) && kept + (name.len > 0) == row->labels.count;
        row->labels.count = kept;
        row->labels.pairs = pairs;
        row->drop_name = false; /* Done. */
    }
    if (dropped == 0 || (dropped == m->row_count && alike))
        return TIDE_OK;
    return tide__matrix_merge_same(m, TIDE__SAME_LABELS);
}

static int series_order(const void *a, const void *b)
{
    const struct tide_result_series *x = a;
    const struct tide_result_series *y = b;

    return tide_labels_cmp(x->labels, y->labels);
}

static enum tide_err result_rows(struct tide__query *query, bool sorted)
{
    struct tide__eval *eval = &query->eval;
    struct tide__matrix *m = query->value;
    struct tide_result_series *series;
    enum tide_err err = drop_names(m);

    if (err != TIDE_OK)
        return err;
    tide__matrix_compact(m);
    if (sorted)
        tide__rows_sort(m->rows, m->row_count);
    series = tide__eval_alloc(eval, (m->row_count + 1) * sizeof(*series));
    if (series == NULL)
        return tide__eval_no_memory(eval);
    for (size_t i = 0; i < m->row_count; i++)
        series[i] = (struct tide_result_series){
            .labels = m->rows[i].labels,
            .times_ms = m->is_sparse ? m->rows[i].times_ms : eval->grid->times_ms,
            .values = m->rows[i].values,
            .histograms = m->rows[i].histograms,
            .present = m->is_sparse ? NULL : m->rows[i].present,
            .count = m->is_sparse ? m->rows[i].point_count : m->step_count,
        };
    query->result.series = series;
    query->result.series_count = m->row_count;
    return TIDE_OK;
}

static enum tide_err result_vector(struct tide__query *query)
{
    struct tide__eval *eval = &query->eval;
    struct tide__matrix *m;
    enum tide_err err = tide__evaluate(&query->execution, query->plan.root, &m);

    if (err == TIDE_OK)
        err = tide__matrix_own(m, &m);
    if (err != TIDE_OK)
        return err;
    query->value = m;
    query->result.kind = eval->settings.instant ? TIDE_RESULT_VECTOR : TIDE_RESULT_MATRIX;
    return result_rows(query, !eval->settings.instant || !tide__is_ordered(query->syntax.root));
}

static enum tide_err result_scalar(struct tide__query *query)
{
    struct tide__eval *eval = &query->eval;
    const enum tide_err err = tide__evaluate(&query->execution, query->plan.root, &query->value);

    if (err != TIDE_OK)
        return err;
    query->result.kind = eval->settings.instant ? TIDE_RESULT_SCALAR : TIDE_RESULT_MATRIX;
    if (!eval->settings.instant)
        return result_rows(query, false);
    query->result.scalar = query->value->rows[0].values[0];
    return TIDE_OK;
}

static bool is_stale_sample(const struct tide_series_samples *samples, size_t i)
{
    const struct tide_histogram *h = samples->histograms == NULL ? NULL : samples->histograms[i];

    return h == NULL ? tide_value_is_stale(samples->values[i]) : tide__hist_is_stale(h);
}

/* Gets the samples of one series without staleness markers. */
static enum tide_err plain_points(struct tide__eval *eval,
                                  const struct tide_series_samples *samples,
                                  struct tide_result_series *out)
{
    size_t words = tide__word_count(samples->count);
    uint64_t *present = tide__eval_alloc(eval, (words + 1) * sizeof(*present));

    if (present == NULL)
        return tide__eval_no_memory(eval);
    memset(present, 0, (words + 1) * sizeof(*present));
    for (size_t s = 0; s < samples->count; s++)
        if (!is_stale_sample(samples, s))
            tide__bit_set(present, s);
    *out = (struct tide_result_series){
        .times_ms = samples->times_ms,
        .values = samples->values,
        .histograms = samples->histograms,
        .present = present,
        .count = tide__any_present(present, words) ? samples->count : 0,
    };
    return TIDE_OK;
}

/* Gets the points of an `anchored` or `smoothed` selector, with the values at the borders of the
 * range that rate() uses. */
static enum tide_err extended_points(struct tide__eval *eval,
                                     const struct tide_series_samples *samples, int64_t start_ms,
                                     int64_t end_ms, bool smoothed, struct tide_result_series *out)
{
    int64_t *times = tide__eval_alloc(eval, (samples->count + 2) * sizeof(*times));
    double *values = tide__eval_alloc(eval, (samples->count + 2) * sizeof(*values));
    size_t count = 0;

    if (times == NULL || values == NULL)
        return tide__eval_no_memory(eval);
    for (size_t s = 0; s < samples->count; s++) {
        if (is_stale_sample(samples, s))
            continue;
        if (samples->histograms != NULL && samples->histograms[s] != NULL)
            return tide__eval_fail(eval, TIDE_ERR_EXECUTION,
                                   "anchored modifier is not supported with histograms");
        times[count] = samples->times_ms[s];
        values[count++] = samples->values[s];
    }
    *out = (struct tide_result_series){
        .times_ms = times,
        .values = values,
        .count = tide__extend(times, values, count, start_ms, end_ms, smoothed),
    };
    return TIDE_OK;
}

/* Returns the samples of a range selector such as `up[5m]` as the result. */
static enum tide_err result_samples(struct tide__query *query, const struct tide__node *range)
{
    struct tide__eval *eval = &query->eval;
    const struct tide_expr *selector = range->inputs[0]->expr;
    bool smoothed = selector->u.selector.smoothed;
    bool extended = selector->u.selector.anchored || smoothed;
    int64_t end = tide__shifted(&selector->u.selector.shift, eval->settings.times.start_ms);
    int64_t start = end - range->expr->u.matrix.range_ms;
    int64_t read_start = start + 1 - (extended ? eval->settings.lookback_ms : 0);
    int64_t read_end = end + (smoothed ? eval->settings.lookback_ms : 0);
    struct tide_series_set *set;
    struct tide_batch batch = {0};
    struct tide_result_series *series;
    size_t kept = 0;
    enum tide_err err;

    err = tide__select(&query->storage, range->inputs[0], read_start, read_end, NULL, &set);
    if (err != TIDE_OK)
        return err;
    if (eval->settings.explains)
        return tide__explain_reading(eval, range, set, read_start, read_end);
    query->raw.arena = tide_arena_new(0);
    series = tide__eval_alloc(eval, (set->count + 1) * sizeof(*series));
    if (query->raw.arena == NULL || series == NULL)
        return tide__eval_no_memory(eval);
    batch.arena = query->raw.arena;
    if (set->count > 0)
        err = tide__read(eval, set, 0, set->count, read_start, read_end, &batch);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&query->raw, 0);
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        err = extended
                  ? extended_points(eval, &batch.series[i], start, end, smoothed, &series[kept])
                  : plain_points(eval, &batch.series[i], &series[kept]);
        if (err == TIDE_OK && series[kept].count > 0)
            err = set->ops->labels(set, i, eval->memory.arena, &series[kept++].labels);
    }
    if (err == TIDE_OK)
        err = tide__sample_stats_of_samples(eval, range, series, kept);
    if (err != TIDE_OK)
        return err;
    tide__node_samples(eval, range->expr, kept, &batch);
    qsort(series, kept, sizeof(*series), series_order);
    query->result.series = series;
    query->result.series_count = kept;
    return TIDE_OK;
}

static enum tide_err result_range(struct tide__query *query)
{
    struct tide__eval *eval = &query->eval;
    struct tide__node *range = query->plan.root;
    const struct tide__grid *grid = NULL;
    enum tide_err err;

    query->result.kind = TIDE_RESULT_MATRIX;
    if (range->op == TIDE__PLAN_RANGE)
        return result_samples(query, range);
    TIDE_ASSERT(range->op == TIDE__PLAN_SUBQUERY);
    err = tide__evaluate_subquery(&query->execution, range, &grid, &query->value);
    if (err != TIDE_OK || grid == NULL)
        return err;
    eval->grid = grid;
    err = tide__matrix_own(query->value, &query->value);
    if (err != TIDE_OK)
        return err;
    return result_rows(query, true);
}

static enum tide_err result_annotations(struct tide__eval *eval, bool info,
                                        const struct tide_slice **out, size_t *out_count)
{
    struct tide__annotations *annotations = &eval->annotations;
    struct tide_slice *list = tide__eval_alloc(eval, (annotations->count + 1) * sizeof(*list));
    size_t count = 0;
    char *more;

    if (list == NULL)
        return tide__eval_no_memory(eval);
    for (size_t i = 0; i < annotations->count; i++)
        if (annotations->list[i]->info == info)
            list[count++] = tide__annotation_text(annotations->list[i]);
    if (count > ANNOTATIONS_SHOWN_MAX) {
        more = tide_arena_printf(eval->memory.arena, "%zu more %s annotations omitted",
                                 count - ANNOTATIONS_SHOWN_MAX, info ? "info" : "warning");
        if (more == NULL)
            return TIDE_ERR_NO_MEMORY;
        list[ANNOTATIONS_SHOWN_MAX] = tide_slice_str(more);
        count = ANNOTATIONS_SHOWN_MAX + 1;
    }
    *out = list;
    *out_count = count;
    return TIDE_OK;
}

enum tide_err tide__query_run(struct tide__query *query)
{
    struct tide__eval *eval = &query->eval;
    struct tide_engine_result *base = &query->result;
    const struct tide__grid *grid = eval->grid;
    enum tide_err err;

    base->time_ms = eval->settings.times.start_ms;
    switch (query->syntax.root->type) {
    case TIDE_PROMQL_STRING:
        base->kind = TIDE_RESULT_STRING;
        base->string = query->plan.root->expr->u.string;
        err = TIDE_OK;
        break;
    case TIDE_PROMQL_SCALAR:
        err = result_scalar(query);
        break;
    case TIDE_PROMQL_MATRIX:
        err = result_range(query);
        break;
    default:
        err = result_vector(query);
        break;
    }
    if (err == TIDE_OK)
        err = result_annotations(eval, false, &base->warnings, &base->warning_count);
    if (err == TIDE_OK)
        err = result_annotations(eval, true, &base->infos, &base->info_count);
    base->stats = (struct tide_engine_stats){
        .series = atomic_load(&eval->limits->series),
        .samples = atomic_load(&eval->limits->samples),
        .memory_peak_bytes = atomic_load(&eval->limits->memory_peak_bytes),
        .steps = grid->step_count,
        .pushdowns = query->pushdown.stats,
        .pushdown_count = query->pushdown.stats_count,
        .root = query->syntax.root,
        .nodes = query->stats.nodes,
        .bytes = tide__node_bytes(eval),
    };
    tide__node_leave(eval, NULL);
    eval->grid = grid;
    if (err == TIDE_OK && eval->settings.wants_sample_stats)
        err = tide__sample_stats_sum(eval, &query->plan, &base->stats);
    return err;
}
