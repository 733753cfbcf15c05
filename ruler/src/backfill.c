/* Fills gaps in the results of recording rules, or repeats their evaluations. A range query gives
 * the results of many evaluation times at once, and those are written that no stored result covers.
 */
#include "group_private.h"
#include "labels_private.h"

#include "tide/base/clock.h"
#include "tide/base/metrics.h"

/* Fewer evaluation times are computed at once if they have more values than this together. */
#define VALUES_MAX 1000000u
/* A batch should take less time, since evaluations may wait for its thread. */
#define BATCH_MS 1000
/* Results at the group's own evaluation times need so many equal steps in a row to count as those
 * of an earlier, longer interval. Fewer are evaluations that were missed. */
#define OWN_REGULAR_STEPS_MIN 10u

/* A series at an evaluation time. */
struct cell {
    uint64_t bits;
    const struct tide_histogram *histogram;
    bool has_result;
    bool is_stored;        /* The store has a sample or a staleness marker of this time. */
    bool has_stored_value; /* That is no marker. */
    /* It has a result near this time, or is_between. In a repeat it has this very result, or
     * another rule of the group has one. */
    bool is_covered;
    bool is_between; /* It has no such result, but some with a longer interval on both sides. */
};

struct column {
    struct tide_map_node node;
    struct tide_hash128 identity;
    struct tide_labels labels;
    struct cell *cells; /* One for each evaluation time. */
    bool had_value;     /* The series has a value at the evaluation time before them. */
};

/* The backfill of one rule at some evaluation times. All times are those of the data. */
struct fill {
    struct tide__backfill *backfill;
    const struct tide__eval_context *env;
    const struct tide__group *group;
    const struct tide__rule *rule;
    struct tide__outputs *outputs; /* Those of the rule. */
    int64_t last_ms;               /* The last evaluation of the group. */
    struct tide_diag *diag;
    int64_t first_ms;
    size_t steps;

    struct tide_arena *arena;
    struct tide_map columns; /* By identity. */
    uint32_t result_counts[TIDE__BACKFILL_STEPS_MAX];
    bool failed[TIDE__BACKFILL_STEPS_MAX]; /* The rule fails there: no results, no markers. */
    uint64_t written, refused, skipped;
    enum tide_err waits; /* Why the store takes some results only later. */
};

static int64_t time_at(const struct fill *r, size_t step)
{
    return r->first_ms + (int64_t)step * r->group->interval_ms;
}

/* Returns the evaluation time that has data of this time, or SIZE_MAX. */
static size_t step_at(const struct fill *r, int64_t time_ms)
{
    const int64_t after_ms = time_ms - r->first_ms;
    const int64_t interval_ms = r->group->interval_ms;

    return after_ms >= 0 && after_ms % interval_ms == 0 &&
                   after_ms / interval_ms < (int64_t)r->steps
               ? (size_t)(after_ms / interval_ms)
               : SIZE_MAX;
}

/* Returns the column of a series, which is added if it is new; NULL if there is no memory. */
static struct column *find_column(struct fill *r, struct tide_labels labels)
{
    const struct tide_hash128 identity =
        tide_labels_identity(r->group->tenant, labels, r->env->store.identity_seed);
    struct column *column = tide_map_get(&r->columns, TIDE_MAP_KEY(identity));

    if (column != NULL)
        return column;
    column = tide_arena_new_array(r->arena, 1, sizeof(*column));
    if (column == NULL)
        return NULL;
    column->identity = identity;
    column->cells = tide_arena_new_array(r->arena, r->steps, sizeof(*column->cells));
    if (column->cells == NULL || tide_labels_copy(r->arena, labels, &column->labels) != TIDE_OK ||
        tide_map_insert(&r->columns, &column->node, TIDE_MAP_KEY(column->identity)) != TIDE_OK)
        return NULL;
    return column;
}

/* ---- New results ---- */

static enum tide_err add_result(struct fill *r, struct tide_labels from,
                                const struct tide_result_series *series)
{
    const uint32_t limit = r->group->limit;
    struct tide_labels labels;
    struct column *column = NULL;
    bool is_possible;

    if (tide__rule_labels(r->rule, from, r->arena, &labels))
        column = find_column(r, labels);
    if (column == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__names_add(&r->outputs->names, labels);
    is_possible = tide_push_labels_are_valid(labels);
    for (size_t i = 0; i < series->count; i++) {
        const size_t m = step_at(r, series->times_ms[i]);
        const struct tide_histogram *histogram =
            series->histograms == NULL ? NULL : series->histograms[i];
        enum tide_err err;

        if (m == SIZE_MAX || !tide_result_has(series, i))
            continue;
        err = histogram == NULL ? TIDE_OK : tide_histogram_check_storable(histogram);
        if (err == TIDE_ERR_NO_MEMORY)
            return err;
        /* The rule fails with two equal series, with labels or a histogram that no shard accepts,
         * and above its limit, as it would at a single evaluation time. */
        if (column->cells[m].has_result || !is_possible || err != TIDE_OK ||
            (limit > 0 && ++r->result_counts[m] > limit))
            r->failed[m] = true;
        column->cells[m].has_result = true;
        column->cells[m].bits = tide_value_bits(series->values[i]);
        column->cells[m].histogram = histogram;
    }
    return TIDE_OK;
}

static enum tide_err add_results(struct fill *r, const struct tide_engine_result *result)
{
    enum tide_err err = TIDE_OK;

    if (result->kind == TIDE_RESULT_SCALAR) {
        const struct tide_result_series scalar = {
            .times_ms = &r->first_ms, .values = &result->scalar, .count = 1};

        return add_result(r, (struct tide_labels){0}, &scalar);
    }
    for (size_t i = 0; i < result->series_count && err == TIDE_OK; i++)
        err = add_result(r, result->series[i].labels, &result->series[i]);
    return err;
}

/* ---- Stored results ---- */

/* Returns the times of the stored results that are read. They show whether steps up to the lookback
 * are regular, however short the batch is. */
static struct tide__time_range stored_times(const struct fill *r)
{
    const int64_t around_ms =
        r->backfill->repeats ? r->group->interval_ms
                             : OWN_REGULAR_STEPS_MIN * (r->group->interval_ms +
                                                        tide_engine_lookback_ms(r->env->engine));

    return (struct tide__time_range){r->first_ms - around_ms, time_at(r, r->steps - 1) + around_ms};
}

static bool is_evaluation_time(const struct fill *r, int64_t time_ms)
{
    return (time_ms - r->first_ms) % r->group->interval_ms == 0;
}

/* Returns whether the step from sample i to the next one is about step_ms long. */
static bool has_step(const struct tide_series_samples *s, size_t i, int64_t step_ms)
{
    const int64_t own_ms = s->times_ms[i + 1] - s->times_ms[i];

    return 2 * step_ms < 3 * own_ms && 2 * own_ms < 3 * step_ms;
}

/* Returns whether the step from sample i to the next one is the interval of the series' writer, and
 * not a gap. That takes other steps of about the same length beside it. */
static bool is_regular_step(const struct fill *r, const struct tide_series_samples *s, size_t i)
{
    const struct tide__time_range read = stored_times(r);
    const int64_t step_ms = s->times_ms[i + 1] - s->times_ms[i];
    size_t first = i, last = i + 1; /* The samples at the ends of these steps. */

    while (first > 0 && i - first < OWN_REGULAR_STEPS_MIN && has_step(s, first - 1, step_ms))
        first--;
    while (last + 1 < s->count && last - i < OWN_REGULAR_STEPS_MIN && has_step(s, last, step_ms))
        last++;
    if (last - first == 1)
        return false;
    if (!is_evaluation_time(r, s->times_ms[i]) || !is_evaluation_time(r, s->times_ms[i + 1]))
        return true;
    /* The steps may go on beyond the samples that were read. */
    if (first == 0 && s->times_ms[first] - step_ms <= read.from_ms)
        return true;
    if (last + 1 == s->count && s->times_ms[last] + step_ms >= read.to_ms)
        return true;
    return last - first >= OWN_REGULAR_STEPS_MIN;
}

/* Marks the evaluation times for which a stored series has results, also if these have other
 * milliseconds or a longer interval. More results there would change sums over time. */
static void see_cover(const struct fill *r, struct column *column,
                      const struct tide_series_samples *s)
{
    const int64_t interval_ms = r->group->interval_ms;
    size_t m = 0;

    for (size_t i = 0; i < s->count; i++) {
        const int64_t near_end_ms = s->times_ms[i] + interval_ms;

        if (tide_samples_is_stale(s, i))
            continue;
        for (; m < r->steps && time_at(r, m) < near_end_ms; m++)
            if (time_at(r, m) > s->times_ms[i] - interval_ms)
                column->cells[m].is_covered = true;
        if (i + 1 == s->count || s->times_ms[i + 1] <= near_end_ms || !is_regular_step(r, s, i))
            continue;
        for (; m < r->steps && time_at(r, m) < s->times_ms[i + 1]; m++) {
            column->cells[m].is_covered = true;
            column->cells[m].is_between = time_at(r, m) <= s->times_ms[i + 1] - interval_ms;
        }
    }
}

/* Returns whether stored sample i is the result that a cell has. */
static bool is_same(const struct cell *cell, const struct tide_series_samples *s, size_t i)
{
    const struct tide_histogram *stored = s->histograms == NULL ? NULL : s->histograms[i];

    if (!cell->has_result || tide_samples_is_stale(s, i) ||
        (stored == NULL) != (cell->histogram == NULL))
        return false;
    return stored != NULL ? tide_histogram_eq(stored, cell->histogram)
                          : tide_value_bits(s->values[i]) == cell->bits;
}

static enum tide_err see_stored(void *context, struct tide_labels labels,
                                const struct tide_series_samples *s)
{
    struct fill *r = context;
    struct column *column;

    if (!tide__names_cover(&r->outputs->names, labels))
        return TIDE_OK; /* Others have written this series. */
    column = find_column(r, labels);
    if (column == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < s->count; i++) {
        const size_t m = step_at(r, s->times_ms[i]);

        /* A rule of another group may have the same name. Its results have other times, and
         * continue. */
        if (s->times_ms[i] < r->first_ms)
            column->had_value = !tide_samples_is_stale(s, i) &&
                                s->times_ms[i] == r->first_ms - r->group->interval_ms;
        if (m == SIZE_MAX)
            continue;
        column->cells[m].is_stored = true;
        column->cells[m].has_stored_value = !tide_samples_is_stale(s, i);
        column->cells[m].is_covered |= r->backfill->repeats && is_same(&column->cells[m], s, i);
    }
    if (!r->backfill->repeats)
        see_cover(r, column, s);
    return r->steps > 1 && r->columns.count > VALUES_MAX / r->steps ? TIDE_ERR_TOO_LARGE : TIDE_OK;
}

/* ---- Writing ---- */

/* Adds the missing results of a series to a push, and staleness markers where they end. */
static void add_column(struct fill *r, const struct column *column,
                       struct tide_push_builder *builder)
{
    const bool repeats = r->backfill->repeats;
    bool had_value = column->had_value;
    uint32_t ref = 0;

    builder->replaces = true; /* A gap begins with a staleness marker. */
    for (size_t m = 0; m < r->steps; m++) {
        const struct cell *cell = &column->cells[m];
        const bool vanishes = repeats && cell->has_stored_value && !r->backfill->shares_series;
        const bool ends = (had_value && !cell->is_stored) || vanishes;

        if (r->failed[m])
            continue;
        had_value = cell->has_result && (repeats || !cell->is_covered);
        r->skipped += cell->has_result && cell->is_between;
        if (cell->is_covered || !(cell->has_result || ends))
            continue;
        if (ref == 0)
            ref = tide_push_add_series(builder, column->identity, column->labels) | TIDE_PUSH_NEW;
        if (cell->histogram != NULL)
            tide_push_add_histogram(builder, ref, time_at(r, m), cell->histogram);
        else
            tide_push_add_sample(builder, ref, time_at(r, m),
                                 cell->has_result ? cell->bits : TIDE_STALE_BITS);
        r->written += cell->has_result;
    }
}

static void take_result(void *context, uint32_t shard, const struct tide_push_result *result)
{
    struct fill *r = context;

    (void)shard;
    for (size_t i = 0; i < result->reject_count; i++) {
        const enum tide_err why = result->rejects[i].why;

        if (tide__rule_error_is_transient(why))
            r->waits = why;
        else /* These two say that the store has a sample of the time. */
            r->refused += why != TIDE_ERR_EXISTS && why != TIDE_ERR_DUPLICATE_TIMESTAMP;
    }
}

static enum tide_err write_columns(struct fill *r)
{
    enum tide_err err;

    do {
        struct tide__pushes pushes;

        r->written = r->refused = r->skipped = 0;
        err = tide__pushes_init(&pushes, r->env->store.sink, r->group->tenant);
        if (err == TIDE_OK) {
            TIDE_MAP_EACH (const struct column, column, &r->columns)
                add_column(r, column,
                           &pushes.builders[tide__pushes_find(&pushes, column->identity)]);
            err = tide__pushes_send(&pushes, take_result, r);
        }
        tide__pushes_deinit(&pushes);
    } while (err == TIDE_ERR_STALE_ROUTING);
    return err == TIDE_OK ? r->waits : err;
}

/* ---- Rules ---- */

/* Runs the query of a rule for the evaluation times of r. On TIDE_OK the caller ends it. */
static enum tide_err query(const struct fill *r, const struct tide__rule *rule,
                           struct tide_query_limits *limits, struct tide_engine_result **out)
{
    const struct tide_engine_params params = {.expr = rule->query,
                                              .tenant = tide__read_tenants(r->group),
                                              .instant = r->steps == 1,
                                              .start_ms = r->first_ms,
                                              .end_ms = time_at(r, r->steps - 1),
                                              .step_ms = r->group->interval_ms,
                                              .no_cache = true};
    struct tide__eval_context env = *r->env;

    env.waits_for_memory = r->steps == 1; /* Fewer evaluation times need less. */
    return tide__rule_query(&env, &params, limits, out, r->diag);
}

/* Covers the results of another rule of the group, which would look as if they had vanished. */
static enum tide_err cover_results_of(struct fill *r, const struct tide__rule *other)
{
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result = NULL;
    struct fill theirs = {.backfill = r->backfill,
                          .env = r->env,
                          .group = r->group,
                          .rule = other,
                          .outputs = r->outputs,
                          .first_ms = r->first_ms,
                          .steps = r->steps,
                          .arena = r->arena};
    enum tide_err err = query(r, other, &limits, &result);

    if (err != TIDE_OK)
        return err;
    err = add_results(&theirs, result);
    TIDE_MAP_EACH (const struct column, column, &theirs.columns) {
        struct column *own = tide_map_get(&r->columns, TIDE_MAP_KEY(column->identity));

        for (size_t m = 0; own != NULL && m < r->steps; m++)
            own->cells[m].is_covered |= column->cells[m].has_result;
    }
    tide_map_clear(&theirs.columns, NULL);
    tide__rule_query_end(&limits, result);
    return err;
}

/* Lets the next evaluation end the series that only the repeat of the last one has. */
static enum tide_err remember_last(const struct fill *r)
{
    const size_t m = step_at(r, r->last_ms);
    enum tide_err err = TIDE_OK;

    TIDE_MAP_EACH (const struct column, column, &r->columns)
        if (err == TIDE_OK && m != SIZE_MAX && column->cells[m].has_result && !r->failed[m])
            err = tide__outputs_remember(r->outputs, &r->env->store, r->group->tenant,
                                         column->labels);
    return err;
}

/* Writes what the store lacks of a result. TIDE_ERR_TOO_LARGE asks for fewer evaluation times. */
static enum tide_err write_missing(struct fill r, const struct tide_engine_result *result)
{
    enum tide_err err;

    if (r.steps > 1 && result->series_count > VALUES_MAX / r.steps)
        return TIDE_ERR_TOO_LARGE;
    r.arena = tide_arena_new(0);
    err = r.arena == NULL ? TIDE_ERR_NO_MEMORY : add_results(&r, result);
    if (err == TIDE_OK)
        err = tide__results_read(r.group, r.rule, r.env, stored_times(&r), see_stored, &r, r.diag);
    for (size_t i = 0; i < r.group->rule_count && r.backfill->repeats && err == TIDE_OK; i++)
        if (&r.group->rules[i] != r.rule && tide__rules_may_share(&r.group->rules[i], r.rule))
            err = cover_results_of(&r, &r.group->rules[i]);
    if (err == TIDE_OK && r.backfill->repeats)
        err = remember_last(&r);
    if (err == TIDE_OK)
        err = write_columns(&r);
    if (err == TIDE_OK) {
        r.backfill->written += r.written;
        r.backfill->refused += r.refused;
        r.backfill->skipped += r.skipped;
        if (r.written > 0 && result->warning_count > 0)
            tide_diag_set(r.backfill->warning, "rule \"%.*s\": %.*s", TIDE_SLICE_ARGS(r.rule->name),
                          TIDE_SLICE_ARGS(result->warnings[0]));
        for (size_t m = 0; m < r.steps; m++)
            r.backfill->failed += r.failed[m];
    }
    tide_map_clear(&r.columns, NULL);
    tide_arena_free(r.arena);
    return err;
}

static enum tide_err fill_rule(struct fill *r, int64_t first_ms, size_t steps)
{
    const int64_t interval_ms = r->group->interval_ms;
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result = NULL;
    enum tide_err err;

    r->first_ms = first_ms;
    r->steps = steps;
    err = query(r, r->rule, &limits, &result);
    if (err == TIDE_OK &&
        (steps > 1 || result->kind == TIDE_RESULT_VECTOR || result->kind == TIDE_RESULT_SCALAR)) {
        err = write_missing(*r, result);
        tide__rule_query_end(&limits, result);
        if (err != TIDE_ERR_TOO_LARGE && err != TIDE_ERR_EXECUTION)
            return err;
    } else if (err == TIDE_OK) {
        tide__rule_query_end(&limits, result);
        tide_diag_set(r->diag, "rule result is not a vector or scalar");
    } else if (tide__rule_error_is_transient(err) || err == TIDE_ERR_IO ||
               (err == TIDE_ERR_TIMEOUT && steps > 1)) {
        return err;
    }
    if (steps == 1) {
        r->backfill->failed++;
        return TIDE_OK;
    }
    /* The rule may fail at some of the evaluation times only. */
    err = fill_rule(r, first_ms, steps / 2);
    return err == TIDE_OK
               ? fill_rule(r, first_ms + (int64_t)(steps / 2) * interval_ms, steps - steps / 2)
               : err;
}

/* ---- Groups ---- */

static bool is_selected(const struct tide__backfill *backfill, const struct tide__rule *rule)
{
    return !rule->alerts && (backfill->rule.len == 0 || tide_slice_eq(backfill->rule, rule->name));
}

bool tide__rule_reads_query_times(const struct tide__rule *rule)
{
    static const char *const calls[] = {"start()", "end()", "step()", "range()"};

    for (size_t k = 0; k < sizeof(calls) / sizeof(calls[0]); k++)
        if (tide_slice_find(rule->expr, tide_slice_str(calls[k])) != SIZE_MAX)
            return true;
    return false;
}

/* Returns whether a range query would not do for rule i: it depends on the times of its query, or
 * its results are read at the next evaluation time, by itself or by an earlier rule. */
static bool needs_single_steps(const struct tide__backfill *backfill,
                               const struct tide__group *group, size_t i)
{
    const uint64_t metric = tide__rule_metric(&group->rules[i]);

    if (tide__rule_reads_query_times(&group->rules[i]))
        return true;
    for (size_t k = 0; k <= i; k++)
        if (is_selected(backfill, &group->rules[k]) && tide__rule_reads(&group->rules[k], metric))
            return true;
    return false;
}

int64_t tide__first_data_ms(const struct tide__group *group, int64_t time_ms)
{
    const int64_t before_ns =
        tide__rule_group_eval_time(group, (time_ms + group->offset_ms) * 1000000 - 1);

    return tide__data_ms(group, before_ns + group->interval_ms * 1000000);
}

enum tide_err tide__backfill_batch(struct tide__backfill *backfill, struct tide__group_state *state,
                                   const struct tide__eval_context *env, struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    const int64_t start_ms = tide_clock_mono_ms();
    const uint64_t failed = backfill->failed;
    const int64_t first_ms = tide__first_data_ms(group, backfill->times.from_ms);
    struct fill r = {.backfill = backfill,
                     .env = env,
                     .group = group,
                     .last_ms = tide__data_ms(group, state->eval_time_ns),
                     .diag = diag};
    size_t steps = backfill->steps > 0 ? backfill->steps : 1;
    enum tide_err err = tide__sources_check(group, env, diag);

    for (size_t i = 0; i < group->rule_count && steps > 1; i++)
        if (is_selected(backfill, &group->rules[i]) && needs_single_steps(backfill, group, i))
            steps = 1;
    while (steps > 0 &&
           first_ms + (int64_t)(steps - 1) * group->interval_ms >= backfill->times.to_ms)
        steps--;
    for (size_t i = 0; i < group->rule_count && steps > 0 && err == TIDE_OK; i++) {
        r.rule = &group->rules[i];
        r.outputs = &state->rules[i].outputs;
        if (is_selected(backfill, r.rule))
            err = fill_rule(&r, first_ms, steps);
    }
    if (err == TIDE_OK)
        backfill->times.from_ms = first_ms + (int64_t)steps * group->interval_ms;
    else
        backfill->failed = failed; /* These evaluations are repeated. */
    if (err != TIDE_OK || tide_clock_mono_ms() - start_ms > BATCH_MS)
        backfill->steps = steps / 2;
    else if (2 * steps <= TIDE__BACKFILL_STEPS_MAX)
        backfill->steps = 2 * steps;
    return err == TIDE_ERR_TIMEOUT && steps > 1 ? TIDE_OK : err;
}
