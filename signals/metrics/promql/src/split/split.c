/* All steps are first tried together, which is fastest and suffices for most queries. A value that
 * grows too large ends the attempt early, and shows how much shorter the intervals must be. From
 * then on, the size of each interval's largest value decides the length of the next one. */
#include "split_private.h"

#include "cache/incremental_eval_private.h"
#include "context/interval_private.h"
#include "functions/histogram_private.h"
#include "matrix/matrix_sparse_private.h"
#include "operators/savepoint_private.h"
#include "pushdown/client_private.h"
#include "stats/stats_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/promql/sample_range.h"

TIDE_COUNTER(intervals_total, "tide_promql_split_intervals_total", "",
             "Time intervals into which large queries and subqueries were split.");

/* The points of a subquery may have the memory of this many sparse values, if its outer steps can
 * be split. */
#define SUBQUERY_SMALL_VALUES 2
/* The most that an interval grows at a time. */
#define GROWTH_MAX 4.0
/* If memory runs out, the interval is cut to a quarter: at most this often in a query, and not if
 * there would be more than about this many intervals. Such a query could not finish anyway. */
#define MEMORY_RETRIES_MAX 16
#define MEMORY_INTERVALS_MAX 1024

struct split {
    struct tide__execution *x;
    struct tide__eval *eval;
    struct tide__node *input;
    const struct tide__grid *all;
    struct tide__grid grid; /* The steps of the current interval. */
    struct tide__interval interval;
    /* The interval around a subquery, if a shorter one would make the subquery much shorter. */
    struct tide__interval *outer;
    struct tide__savepoint *savepoint; /* Before the current attempt. */
    size_t length;                     /* Steps of the next interval. */
    size_t length_failed; /* Intervals only slowly approach a length that has failed. */
    /* Intervals select many series again, so the limit on series applies to each of them. */
    uint64_t series_before, series_most;
};

/* Returns how many steps are evaluated together at most. They take some milliseconds for each
 * series. */
static size_t steps_max_of(const struct tide__eval *eval, const struct tide_expr *expr)
{
    const struct tide__grid *grid = eval->grid;
    struct tide_promql_sample_range needs;
    size_t steps = TIDE__INTERVAL_STEPS_MAX / 2;

    if (grid->step_count <= steps ||
        !tide_promql_sample_range(expr, eval->settings.lookback_ms, &needs))
        return steps;
    while (steps < grid->step_count &&
           steps / TIDE__INTERVAL_WINDOWS_MIN <
               (uint64_t)(needs.before_ms + needs.after_ms) / (uint64_t)grid->step_ms)
        steps *= 2;
    return steps;
}

/* Evaluates the steps of eval->grid. */
static enum tide_err attempt(struct split *s, struct tide__matrix **out)
{
    struct tide__eval *eval = s->eval;
    const size_t steps = eval->grid->step_count;

    atomic_store(&eval->limits->series, s->series_before);
    tide__savepoint_take(s->savepoint, s->x);
    if (eval->grid != s->all)
        tide__node_series_clear(eval);
    s->interval.load = 0;
    s->interval.is_too_long = false;
    s->interval.may_retry = steps >= 2 * TIDE__INTERVAL_STEPS_MIN &&
                            steps > 4 * s->all->step_count / MEMORY_INTERVALS_MAX &&
                            eval->splitting.memory_retries < MEMORY_RETRIES_MAX;
    return tide__evaluate(s->x, s->input, out);
}

static void count_series(struct split *s)
{
    const uint64_t series = atomic_load(&s->eval->limits->series);

    if (series > s->series_most)
        s->series_most = series;
}

/* Sets the length of the next interval to `factor` times that of the last one, within the bounds.
 */
static void set_length(struct split *s, size_t steps, double factor)
{
    const double length = (double)steps * (factor < GROWTH_MAX ? factor : GROWTH_MAX);

    s->length = length < (double)s->interval.steps_max ? (size_t)length : s->interval.steps_max;
    if (s->length > s->length_failed - s->length_failed / 4)
        s->length = s->length_failed - s->length_failed / 4;
    if (s->length < TIDE__INTERVAL_STEPS_MIN)
        s->length = TIDE__INTERVAL_STEPS_MIN;
}

static double wanted_factor(const struct split *s)
{
    return TIDE__INTERVAL_LOAD_WANTED / (1.0 + atomic_load(&s->interval.load));
}

/* Decides after a failed attempt of this many steps whether fewer may succeed, and prepares
 * that. */
static bool shorten(struct split *s, size_t steps, enum tide_err err)
{
    struct tide__eval *eval = s->eval;

    if (!tide__is_memory_limit(eval, err) || steps < 2 * TIDE__INTERVAL_STEPS_MIN)
        return false;
    s->length_failed = steps;
    if (atomic_load(&s->interval.is_too_long)) {
        set_length(s, steps, wanted_factor(s) < 0.5 ? wanted_factor(s) : 0.5);
    } else if (s->interval.may_retry && eval->splitting.memory_retries < MEMORY_RETRIES_MAX) {
        eval->splitting.memory_retries++;
        set_length(s, steps, 0.25);
        s->interval.steps_max = s->length;
    } else {
        return false;
    }
    count_series(s);
    tide__savepoint_roll_back(s->savepoint, s->x);
    return true;
}

/* Requests a shorter outer interval if the points of a subquery up to step `at` are too many. */
static enum tide_err check_outer(const struct split *s, const struct tide__sparse *sparse,
                                 size_t at)
{
    const double load = 1000.0 * (double)sparse->m->memory.charged /
                        (double)(SUBQUERY_SMALL_VALUES * tide__interval_small_bytes(s->eval));

    if (s->outer == NULL)
        return TIDE_OK;
    if (load > 1000)
        return tide__interval_too_long(s->outer, load * (double)s->all->step_count / (double)at);
    tide__interval_raise_load(s->outer, load);
    return TIDE_OK;
}

/* Evaluates the next interval, which begins at step *at, and appends its points. */
static enum tide_err add_interval(struct split *s, struct tide__sparse *sparse, size_t *at)
{
    struct tide__eval *eval = s->eval;
    const size_t left = s->all->step_count - *at;
    const size_t steps = left < s->length + TIDE__INTERVAL_STEPS_MIN ? left : s->length;
    const bool pushed_down = !s->x->pushdown->is_given_up;
    struct tide__matrix *m = NULL;
    enum tide_err err;

    s->grid = (struct tide__grid){.start_ms = s->all->times_ms[*at],
                                  .step_ms = s->all->step_ms,
                                  .step_count = steps,
                                  .word_count = tide__word_count(steps),
                                  .times_ms = s->all->times_ms + *at};
    eval->grid = &s->grid;
    err = attempt(s, &m);
    if (err != TIDE_OK)
        return shorten(s, steps, err) ? TIDE_OK : err;
    tide_metric_add(&intervals_total, 1);
    count_series(s);
    tide__node_series_raise(eval, s->savepoint->nodes);
    err = tide__sample_stats_join(eval, s->input, s->all);
    if (err == TIDE_OK)
        err = tide__sparse_append(sparse, m, *at);
    tide__matrix_free(m);
    tide__savepoint_free_since(s->savepoint, s->x);
    *at += steps;
    if (pushed_down && s->x->pushdown->is_given_up) {
        /* The limits of other processes no longer apply. */
        s->length_failed = s->all->step_count;
        s->interval.steps_max = TIDE__INTERVAL_STEPS_MAX / 2;
    }
    if (s->length_failed < s->all->step_count)
        s->length_failed += s->length_failed / 8;
    set_length(s, steps, wanted_factor(s));
    return err == TIDE_OK ? check_outer(s, sparse, *at) : err;
}

/* Evaluates all intervals; context is the split. */
static enum tide_err add_intervals(void *context, struct tide__matrix **out)
{
    struct split *s = context;
    struct tide__eval *eval = s->eval;
    struct tide__sparse sparse;
    enum tide_err err = tide__sparse_begin(&sparse, eval);

    eval->splitting.depth++;
    for (size_t at = 0; err == TIDE_OK && at < s->all->step_count;)
        err = add_interval(s, &sparse, &at);
    if (--eval->splitting.depth == 0 && err == TIDE_OK)
        tide__forced_infos_report(eval);
    eval->grid = s->all;
    if (err == TIDE_OK)
        atomic_store(&eval->limits->series, s->series_most);
    return tide__sparse_end(&sparse, err, out);
}

/* Returns the key of a node's sparse value. Operators must not find it by the key of the node. */
static struct tide_hash128 sparse_key(const struct tide__eval *eval, const struct tide__node *node)
{
    struct tide_hash128 key = tide__node_key(node, eval->grid);

    key.hi = ~key.hi;
    return key;
}

static enum tide_err split_if_needed(struct split *s, struct tide__matrix **out)
{
    struct tide__eval *eval = s->eval;
    enum tide_err err = attempt(s, out);

    if (err == TIDE_OK || !shorten(s, s->all->step_count, err))
        return err;
    err = tide__cache_keep(s->x, s->input, add_intervals, s, out);
    if (err != TIDE_OK)
        return err;
    if (s->input->expr->type == TIDE_PROMQL_VECTOR)
        tide__node_series(eval, s->input->expr, *out);
    /* The values of the nodes above borrow its labels. */
    return tide__kept_add(s->x, sparse_key(eval, s->input), *out);
}

enum tide_err tide__split_evaluate(struct tide__execution *x, struct tide__node *node,
                                   struct tide__matrix **out)
{
    struct tide__eval *eval = x->eval;
    struct tide__interval *outer = eval->splitting.interval;
    struct split s = {.x = x, .eval = eval, .input = node->inputs[0], .all = eval->grid};
    enum tide_err err;

    if (eval->settings.explains)
        return tide__evaluate(x, s.input, out);
    /* An equal subquery may have been split before. */
    *out = x->kept == NULL ? NULL : tide__kept_find(x, sparse_key(eval, s.input));
    if (*out != NULL)
        return TIDE_OK;
    s.savepoint = tide__savepoint_new(x);
    if (s.savepoint == NULL)
        return TIDE_ERR_NO_MEMORY;
    s.outer = eval->splitting.follows_outer ? outer : NULL;
    s.interval.steps_max = steps_max_of(eval, node->expr);
    s.series_before = s.series_most = atomic_load(&eval->limits->series);
    eval->splitting.interval = &s.interval;
    err = split_if_needed(&s, out);
    eval->splitting.interval = outer;
    tide_mem_free(s.savepoint);
    return err;
}
