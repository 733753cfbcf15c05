/* All steps are first tried together, which is fastest and suffices for most queries. A value that
 * grows too large ends the attempt early, and shows how much shorter the intervals must be. From
 * then on, the size of each interval's largest value decides the length of the next one. */
#include "split_by_interval_private.h"

#include "cache/incremental_eval_private.h"
#include "functions/histogram_private.h"
#include "matrix_sparse_private.h"
#include "stats/node_stats_private.h"
#include "stats/sample_stats_private.h"

#include "tide/base/arena.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <math.h>

TIDE_COUNTER(intervals_total, "tide_promql_split_intervals_total", "",
             "Time intervals into which large queries and subqueries were split.");

/* A value is sparse if it has points at fewer than its steps divided by this. Splitting it costs
 * little, because most of its series are in one interval only. So it may have only a fraction of
 * the memory of a dense value, whose series are selected and matched again for each interval. */
#define SPARSE_POINTS_PART 4
#define SPARSE_BYTES_PART 8
/* Memory of a row that does not depend on its steps: mostly its labels. */
#define ROW_BYTES 256
/* Whether downsampled data is used depends on the distance of the steps, so an interval needs two.
 */
#define STEPS_MIN ((size_t)2)
/* A long interval has at least this many times the steps of the windows before it, whose samples
 * are read twice. */
#define WINDOWS_MIN 8
/* The points of a subquery may have the memory of this many sparse values, if its outer steps can
 * be split. */
#define SUBQUERY_SMALL_VALUES 2
/* The load that the next interval should have, and the most that it grows at a time. */
#define LOAD_WANTED 800.0
#define GROWTH_MAX 4.0
/* If memory runs out, the interval is cut to a quarter: at most this often in a query, and not if
 * there would be more than about this many intervals. Such a query could not finish anyway. */
#define MEMORY_RETRIES_MAX 16
#define MEMORY_INTERVALS_MAX 1024

/* ---- Values that are too large ---- */

uint64_t tide__interval_small_bytes(const struct tide__eval *eval)
{
    return eval->matrix_bytes_max / SPARSE_BYTES_PART + 1;
}

static void raise_load(struct tide__interval *interval, double load)
{
    const uint32_t value = load < UINT32_MAX ? (uint32_t)load : UINT32_MAX;
    uint32_t seen = atomic_load_explicit(&interval->load, memory_order_relaxed);

    while (seen < value &&
           !atomic_compare_exchange_weak_explicit(&interval->load, &seen, value,
                                                  memory_order_relaxed, memory_order_relaxed)) {
    }
}

static enum tide_err fail_too_long(struct tide__interval *interval, double load)
{
    raise_load(interval, load);
    atomic_store_explicit(&interval->is_too_long, true, memory_order_relaxed);
    return TIDE_ERR_LIMIT;
}

enum tide_err tide__interval_too_long(struct tide__eval *eval, uint32_t load)
{
    return load == 0 ? TIDE_ERR_LIMIT : fail_too_long(eval->interval, load);
}

/* Returns the load of a value that has `scale` times this size. */
static double load_of(const struct tide__eval *eval, const struct tide__size *size, double scale)
{
    const double small = (double)tide__interval_small_bytes(eval);
    const double rows = scale * (double)size->rows * ROW_BYTES / small;
    const double steps = scale * (double)size->step_bytes / small;

    if (size->points * SPARSE_POINTS_PART >= size->rows * size->step_count)
        return 1000 * steps / SPARSE_BYTES_PART;
    /* An interval that is f times shorter has fewer rows, too: rows / f + steps / f^2 = 1. */
    return 1000 * (rows + sqrt(rows * rows + 4 * steps)) / 2;
}

enum tide_err tide__interval_check(struct tide__eval *eval, const struct tide__size *size)
{
    double load;

    if (eval->interval == NULL || size->step_count < STEPS_MIN)
        return TIDE_OK;
    load = load_of(eval, size, 1);
    if (load > 1000 && size->step_count >= 2 * STEPS_MIN)
        return fail_too_long(eval->interval, load_of(eval, size, 1 / size->done));
    raise_load(eval->interval, load);
    return TIDE_OK;
}

enum tide_err tide__interval_check_steps(struct tide__eval *eval)
{
    const size_t steps = eval->grid->step_count;

    if (eval->interval == NULL || steps / 2 <= eval->interval->steps_max)
        return TIDE_OK;
    return fail_too_long(eval->interval,
                         LOAD_WANTED * (double)steps / (double)eval->interval->steps_max);
}

static bool exceeds(const _Atomic uint64_t *count, uint64_t max)
{
    return max != 0 && atomic_load(count) > max;
}

bool tide__is_memory_limit(const struct tide__eval *eval, enum tide_err err)
{
    const struct tide_query_limits *limits = eval->limits;

    if (err == TIDE_ERR_NO_MEMORY)
        return atomic_load(&limits->refused_bytes) > 0;
    return err == TIDE_ERR_LIMIT && !exceeds(&limits->series, limits->series_max) &&
           !exceeds(&limits->samples, limits->samples_max);
}

/* ---- What an attempt allocates and counts ---- */

/* The state of the query before an attempt. */
struct savepoint {
    const void *arena;
    const void *slot_arenas[TIDE__SLOTS_MAX];
    const struct tide__set_entry *sets;
    const struct tide__shared *shared;
    const struct tide__sample_stats *sample_stats;
    struct tide_node_stats *nodes; /* NULL: nodes are not counted. */
    uint64_t samples;
};

static void savepoint_take(struct savepoint *p, const struct tide__eval *eval)
{
    p->arena = tide_arena_mark(eval->memory.arena);
    for (unsigned slot = 0; slot < eval->slot_count; slot++)
        p->slot_arenas[slot] = eval->slot_memory[slot].arena == NULL
                                   ? NULL
                                   : tide_arena_mark(eval->slot_memory[slot].arena);
    p->sets = eval->sets;
    p->shared = eval->shared;
    p->sample_stats = eval->sample_stats;
    if (p->nodes != NULL)
        memcpy(p->nodes, eval->nodes, eval->query.node_count * sizeof(*p->nodes));
    p->samples = atomic_load(&eval->limits->samples);
}

static void rewind_arena(struct tide_query_memory *memory, const void *mark)
{
    tide_arena_rewind(memory->arena, mark);
    tide_query_memory_release(memory, 0);
}

/* Frees all that would otherwise live as long as the query. */
static void savepoint_free_since(const struct savepoint *p, struct tide__eval *eval)
{
    tide__eval_drop(eval, p->shared, p->sets);
    rewind_arena(&eval->memory, p->arena);
    for (unsigned slot = 0; slot < eval->slot_count; slot++)
        if (eval->slot_memory[slot].arena != NULL)
            rewind_arena(&eval->slot_memory[slot], p->slot_arenas[slot]);
}

/* Undoes an attempt that has failed, except for its time. Its annotations stay: they are true. */
static void savepoint_roll_back(const struct savepoint *p, struct tide__eval *eval)
{
    savepoint_free_since(p, eval);
    tide__sample_stats_forget(eval, p->sample_stats);
    for (uint32_t id = 0; p->nodes != NULL && id < eval->query.node_count; id++) {
        const int64_t own_ns = eval->nodes[id].own_ns;

        eval->nodes[id] = p->nodes[id];
        eval->nodes[id].own_ns = own_ns;
    }
    atomic_store(&eval->limits->samples, p->samples);
    atomic_store(&eval->limits->refused_bytes, 0);
    eval->diag.text[0] = '\0';
}

/* ---- Attempts ---- */

struct split {
    struct tide__eval *eval;
    const struct tide_expr *expr;
    const struct tide__grid *all;
    struct tide__grid grid; /* The steps of the current interval. */
    struct tide__interval interval;
    /* The interval around a subquery, if a shorter one would make the subquery much shorter. */
    struct tide__interval *outer;
    struct savepoint savepoint;
    bool pushes_down;     /* They have not been evaluated with those of an outer expression. */
    size_t length;        /* Steps of the next interval. */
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

    if (grid->step_count <= steps || !tide_promql_sample_range(expr, eval->lookback_ms, &needs))
        return steps;
    while (steps < grid->step_count &&
           steps / WINDOWS_MIN <
               (uint64_t)(needs.before_ms + needs.after_ms) / (uint64_t)grid->step_ms)
        steps *= 2;
    return steps;
}

static enum tide_err value_of(struct tide__eval *eval, const struct tide_expr *expr,
                              struct tide__matrix **out)
{
    return expr->type == TIDE_PROMQL_SCALAR ? tide__eval_scalar_row(eval, expr, out)
                                            : tide__incremental_vector(eval, expr, out);
}

static enum tide_err evaluate(const struct split *s, struct tide__matrix **out)
{
    enum tide_err err = TIDE_OK;

    if (s->pushes_down && s->eval->plan != NULL)
        err = tide__pushdown_eval(s->eval, s->expr);
    return err == TIDE_OK ? value_of(s->eval, s->expr, out) : err;
}

/* Evaluates the steps of eval->grid. */
static enum tide_err attempt(struct split *s, struct tide__matrix **out)
{
    struct tide__eval *eval = s->eval;
    const size_t steps = eval->grid->step_count;

    for (;;) {
        enum tide_err err;

        savepoint_take(&s->savepoint, eval);
        if (eval->grid != s->all)
            tide__node_series_clear(eval);
        atomic_store(&eval->limits->series, s->series_before);
        s->interval.load = 0;
        s->interval.is_too_long = false;
        s->interval.may_retry = steps >= 2 * STEPS_MIN &&
                                steps > 4 * s->all->step_count / MEMORY_INTERVALS_MAX &&
                                eval->memory_retries < MEMORY_RETRIES_MAX;
        err = evaluate(s, out);
        if (err == TIDE_OK || !eval->pushdown_state.has_changed)
            return err;
        /* Pushdown must be repeated in another way, or not at all. */
        eval->pushdown_state.has_changed = false;
        savepoint_roll_back(&s->savepoint, eval);
    }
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
    if (s->length < STEPS_MIN)
        s->length = STEPS_MIN;
}

static double wanted_factor(const struct split *s)
{
    return LOAD_WANTED / (1.0 + atomic_load(&s->interval.load));
}

/* Decides after a failed attempt of this many steps whether fewer may succeed, and prepares
 * that. */
static bool shorten(struct split *s, size_t steps, enum tide_err err)
{
    struct tide__eval *eval = s->eval;

    if (!tide__is_memory_limit(eval, err) || steps < 2 * STEPS_MIN)
        return false;
    s->length_failed = steps;
    if (atomic_load(&s->interval.is_too_long)) {
        set_length(s, steps, wanted_factor(s) < 0.5 ? wanted_factor(s) : 0.5);
    } else if (s->interval.may_retry && eval->memory_retries < MEMORY_RETRIES_MAX) {
        eval->memory_retries++;
        set_length(s, steps, 0.25);
        s->interval.steps_max = s->length;
    } else {
        return false;
    }
    count_series(s);
    savepoint_roll_back(&s->savepoint, eval);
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
        return fail_too_long(s->outer, load * (double)s->all->step_count / (double)at);
    raise_load(s->outer, load);
    return TIDE_OK;
}

/* Evaluates the next interval, which begins at step *at, and appends its points. */
static enum tide_err add_interval(struct split *s, struct tide__sparse *sparse, size_t *at)
{
    struct tide__eval *eval = s->eval;
    const size_t left = s->all->step_count - *at;
    const size_t steps = left < s->length + STEPS_MIN ? left : s->length;
    const bool had_plan = eval->plan != NULL;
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
    tide__node_series_raise(eval, s->savepoint.nodes);
    err = tide__sample_stats_join(eval, s->expr, s->all);
    if (err == TIDE_OK)
        err = tide__sparse_append(sparse, m, *at);
    tide__matrix_free(m);
    savepoint_free_since(&s->savepoint, eval);
    *at += steps;
    if (had_plan && eval->plan == NULL) { /* The limits of other processes no longer apply. */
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
    struct tide__results_cache *results = eval->results;
    struct tide__sparse sparse;
    enum tide_err err = tide__sparse_begin(&sparse, eval);

    s->pushes_down = true;
    eval->results = NULL; /* Intervals would replace each other in the cache. */
    eval->split_depth++;
    for (size_t at = 0; err == TIDE_OK && at < s->all->step_count;)
        err = add_interval(s, &sparse, &at);
    if (--eval->split_depth == 0 && err == TIDE_OK)
        tide__forced_infos_report(eval);
    eval->results = results;
    eval->grid = s->all;
    if (err == TIDE_OK)
        atomic_store(&eval->limits->series, s->series_most);
    return tide__sparse_end(&sparse, err, out);
}

/* Returns the key of a node's sparse value. Operators must not find it by the key of the node. */
static struct tide_hash128 sparse_key(const struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_hash128 key = tide__node_key(eval, expr, eval->grid);

    key.hi = ~key.hi;
    return key;
}

static enum tide_err split_if_needed(struct split *s, struct tide__matrix **out)
{
    struct tide__eval *eval = s->eval;
    enum tide_err err = attempt(s, out);

    if (err == TIDE_OK || !shorten(s, s->all->step_count, err))
        return err;
    err = tide__incremental_keep(eval, s->expr, add_intervals, s, out);
    if (err != TIDE_OK)
        return err;
    if (s->expr->type == TIDE_PROMQL_VECTOR)
        tide__node_series(eval, s->expr, *out);
    /* The values of the nodes above borrow its labels. */
    return tide__shared_add(eval, sparse_key(eval, s->expr), *out);
}

/* Evaluates an expression at the steps of eval->grid. `shrinks` means that a shorter outer interval
 * would reduce them. */
static enum tide_err eval_steps(struct tide__eval *eval, const struct tide_expr *expr, bool shrinks,
                                struct tide__matrix **out)
{
    struct tide__interval *outer = eval->interval;
    struct split *s;
    enum tide_err err;

    expr = tide_expr_unparen(expr);
    if (eval->explains)
        return value_of(eval, expr, out);
    *out = eval->is_shared[expr->id] ? tide__shared_find(eval, sparse_key(eval, expr)) : NULL;
    if (*out != NULL)
        return TIDE_OK;
    s = tide_mem_new(sizeof(*s) +
                     (eval->nodes == NULL ? 0 : eval->query.node_count * sizeof(*eval->nodes)));
    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->eval = eval;
    s->expr = expr;
    s->all = eval->grid;
    s->outer = shrinks ? outer : NULL;
    s->interval.steps_max = steps_max_of(eval, expr);
    s->savepoint.nodes = eval->nodes == NULL ? NULL : (struct tide_node_stats *)(void *)(s + 1);
    s->pushes_down = outer == NULL || eval->pushdown_state.must_defer_subqueries;
    s->series_before = s->series_most = atomic_load(&eval->limits->series);
    eval->interval = &s->interval;
    err = split_if_needed(s, out);
    eval->interval = outer;
    tide_mem_free(s);
    return err;
}

enum tide_err tide__eval_intervals(struct tide__eval *eval, const struct tide_expr *expr,
                                   struct tide__matrix **out)
{
    return eval_steps(eval, expr, false, out);
}

enum tide_err tide__subquery_intervals(struct tide__eval *eval, const struct tide_expr *expr,
                                       const struct tide__grid *grid, struct tide__matrix **out)
{
    const struct tide__grid *outer = eval->grid;
    const int64_t span_ms = grid->times_ms[grid->step_count - 1] - grid->start_ms;
    enum tide_err err;

    eval->grid = grid;
    err = eval_steps(eval, expr->u.subquery.expr,
                     outer->step_count >= 2 * STEPS_MIN &&
                         span_ms / WINDOWS_MIN >= expr->u.subquery.range_ms,
                     out);
    eval->grid = outer;
    return err;
}
