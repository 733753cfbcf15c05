/* Recomputes results of recording rules, after samples came late. A range query gives the
 * results of many evaluation times at once. They are compared with those that are stored, and only
 * the differences are written. Only results that the same expression has written are replaced, and
 * none is removed: a result that is missing now may only lack its deleted input. */
#include "recompute_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* Evaluation times that are computed at once, unless they have more values than this together. */
#define STEPS_MAX 128u
#define VALUES_MAX 1000000u
/* Series that are read at once. */
#define BATCH 256u

TIDE_COUNTER(recomputed_evaluations, "tide_ruler_rule_backfills_total", "",
             "Past evaluations of recording rules, for late samples or a requested backfill.");

/* Returns the evaluation time that has data of this time, or SIZE_MAX. */
static size_t step_at(const struct tide__recompute *r, int64_t time_ms)
{
    const int64_t after_ms = time_ms - r->first_ms;
    const int64_t interval_ms = r->group->interval_ms;

    return after_ms >= 0 && after_ms % interval_ms == 0 &&
                   after_ms / interval_ms < (int64_t)r->steps
               ? (size_t)(after_ms / interval_ms)
               : SIZE_MAX;
}

/* ---- Columns ---- */

/* Makes room for `count` columns. */
static enum tide_err make_columns(struct tide__recompute *r, size_t count)
{
    r->columns = tide_arena_new_array(r->arena, count + 1, sizeof(*r->columns));
    return r->columns == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Returns the column of a series, which is added if it is new; NULL if there is no memory. */
static struct tide__column *find_column(struct tide__recompute *r, struct tide_labels labels)
{
    const struct tide_hash128 identity =
        tide_labels_identity(r->group->tenant, labels, r->env->store.identity_seed);
    struct tide__column *column = tide_map_get(&r->by_identity, TIDE_MAP_KEY(identity));

    if (column != NULL)
        return column;
    column = &r->columns[r->column_count];
    column->identity = identity;
    column->flags = tide_arena_new_array(r->arena, r->steps, 1);
    column->bits = tide_arena_new_array(r->arena, r->steps, sizeof(*column->bits));
    column->histograms =
        tide_arena_new_array(r->arena, r->steps, sizeof(const struct tide_histogram *));
    if (column->flags == NULL || column->bits == NULL || column->histograms == NULL ||
        tide_labels_copy(r->arena, labels, &column->labels) != TIDE_OK ||
        tide_map_insert(&r->by_identity, &column->node, TIDE_MAP_KEY(column->identity)) != TIDE_OK)
        return NULL;
    r->column_count++;
    return column;
}

/* ---- New results ---- */

static enum tide_err add_result(struct tide__recompute *r, struct tide_labels from,
                                const struct tide_result_series *series)
{
    const uint32_t limit = r->group->limit;
    struct tide_labels labels;
    struct tide__column *column = NULL;
    bool is_possible;

    if (tide__rule_labels(&r->group->rules[r->rule], from, r->arena, &labels))
        column = find_column(r, labels);
    if (column == NULL)
        return TIDE_ERR_NO_MEMORY;
    is_possible = tide_push_labels_are_valid(labels);
    for (size_t i = 0; i < series->count; i++) {
        const size_t m = step_at(r, series->times_ms[i]);

        if (m == SIZE_MAX || !tide_result_has(series, i))
            continue;
        /* The rule fails with two equal series, with labels that no shard accepts, and above its
         * limit, as it would at a single evaluation time. */
        if ((column->flags[m] & TIDE__HAS_RESULT) != 0 || !is_possible ||
            (limit > 0 && ++r->result_counts[m] > limit))
            r->failed[m] = true;
        column->flags[m] |= TIDE__HAS_RESULT;
        column->bits[m] = tide_value_bits(series->values[i]);
        column->histograms[m] = series->histograms == NULL ? NULL : series->histograms[i];
    }
    return TIDE_OK;
}

static enum tide_err add_results(struct tide__recompute *r, const struct tide_engine_result *result)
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

/* Compares a stored sample with the result of its evaluation time. */
static enum tide_err see_sample(const struct tide__recompute *r, struct tide__column *column,
                                const struct tide_series_samples *s, size_t i)
{
    const struct tide_histogram *h = s->histograms == NULL ? NULL : s->histograms[i];
    const size_t m = step_at(r, s->times_ms[i]);
    const bool is_marker = tide__sample_is_marker(s, i);
    struct tide_histogram *copy;

    /* A rule of another group may have the same name. Its results have other times, and continue.
     */
    if (s->times_ms[i] < r->first_ms)
        column->had_value = !is_marker && s->times_ms[i] == r->first_ms - r->group->interval_ms;
    if (m == SIZE_MAX)
        return TIDE_OK;
    column->flags[m] |= is_marker ? TIDE__IS_STORED | TIDE__IS_MARKER : TIDE__IS_STORED;
    if ((column->flags[m] & TIDE__HAS_RESULT) != 0 && !r->failed[m]) {
        if ((h == NULL) == (column->histograms[m] == NULL) &&
            (h == NULL ? tide_value_bits(s->values[i]) == column->bits[m]
                       : tide_histogram_eq(h, column->histograms[m])))
            column->flags[m] |= TIDE__IS_SAME;
        else if (tide_sample_wins(tide_value(column->bits[m]), column->histograms[m], s->values[i],
                                  h))
            column->flags[m] |= TIDE__IS_LOWER;
        return TIDE_OK;
    }
    /* The sample stays. It has to be written again if a tombstone hides its block
     * (overwrite_results.c). */
    column->bits[m] = tide_value_bits(s->values[i]);
    column->histograms[m] = NULL;
    if (h == NULL)
        return TIDE_OK;
    column->histograms[m] = copy = tide_arena_new_array(r->arena, 1, sizeof(*copy));
    return copy == NULL ? TIDE_ERR_NO_MEMORY : tide_histogram_copy(r->arena, h, copy);
}

/* Returns whether the step from sample i to the next one is about as long as one beside it. Then it
 * is the interval of the series' writer, and not a gap. */
static bool is_regular_step(const struct tide_series_samples *s, size_t i)
{
    const int64_t step_ms = s->times_ms[i + 1] - s->times_ms[i];
    const int64_t beside_ms[] = {i > 0 ? s->times_ms[i] - s->times_ms[i - 1] : 0,
                                 i + 2 < s->count ? s->times_ms[i + 2] - s->times_ms[i + 1] : 0};

    for (size_t k = 0; k < 2; k++)
        if (2 * step_ms < 3 * beside_ms[k] && 2 * beside_ms[k] < 3 * step_ms)
            return true;
    return false;
}

/* Marks the evaluation times for which a stored series has results, also if these have other
 * milliseconds or a longer interval. More results there would change sums over time. */
static void see_cover(const struct tide__recompute *r, struct tide__column *column,
                      const struct tide_series_samples *s)
{
    const int64_t interval_ms = r->group->interval_ms;
    size_t m = 0;

    for (size_t i = 0; i < s->count; i++) {
        int64_t end_ms = s->times_ms[i] + interval_ms;

        if (tide__sample_is_marker(s, i))
            continue;
        if (i + 1 < s->count && s->times_ms[i + 1] > end_ms && is_regular_step(s, i))
            end_ms = s->times_ms[i + 1];
        for (; m < r->steps && tide__recompute_time(r, m) < end_ms; m++)
            if (tide__recompute_time(r, m) > s->times_ms[i] - interval_ms) {
                column->flags[m] |= TIDE__IS_COVERED;
                *r->has_others = true;
            }
    }
}

static enum tide_err see_series(struct tide__recompute *r, struct tide_labels labels,
                                const struct tide_series_samples *s)
{
    struct tide__column *column = find_column(r, labels);
    enum tide_err err = column == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; i < s->count && err == TIDE_OK; i++)
        err = see_sample(r, column, s, i);
    if (err == TIDE_OK && r->is_foreign)
        see_cover(r, column, s);
    return err;
}

/* Returns the times of the stored samples that matter for the evaluation times. */
static struct tide__time_range stored_times(const struct tide__recompute *r)
{
    const int64_t around_ms =
        r->group->interval_ms + (r->is_foreign ? tide_engine_lookback_ms(r->env->engine) : 0);

    return (struct tide__time_range){r->first_ms - around_ms,
                                     tide__recompute_time(r, r->steps - 1) + around_ms};
}

/* Returns whether others have written a stored series. */
static bool is_foreign(struct tide__recompute *r, struct tide_labels labels)
{
    const struct tide_label *label = tide__names_find_unknown(&r->state->outputs.names, labels);

    if (label != NULL)
        tide__names_add(&r->foreign_names, (struct tide_labels){label, 1});
    return label != NULL;
}

static enum tide_err see_stored(struct tide__recompute *r, struct tide_series_set *set)
{
    const struct tide__time_range times = stored_times(r);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < r->column_count; i++)
        tide__names_add(&r->state->outputs.names, r->columns[i].labels);
    for (size_t first = 0; first < set->count && err == TIDE_OK; first += BATCH) {
        const size_t count = set->count - first < BATCH ? set->count - first : BATCH;
        struct tide_batch batch = {.arena = tide_arena_new(0)};

        err = batch.arena == NULL
                  ? TIDE_ERR_NO_MEMORY
                  : set->ops->read(set, first, count, times.from_ms, times.to_ms - 1, &batch);
        for (size_t i = 0; i < count && err == TIDE_OK; i++) {
            struct tide_labels labels;

            if (batch.series[i].count == 0)
                continue;
            err = set->ops->labels(set, first + i, r->arena, &labels);
            if (err == TIDE_OK && !is_foreign(r, labels))
                err = see_series(r, labels, &batch.series[i]);
        }
        tide_batch_end(&batch);
        tide_arena_free(batch.arena);
    }
    return err;
}

/* The next evaluation has to know which series the last evaluation time has now. */
static enum tide_err remember_last(const struct tide__recompute *r)
{
    const size_t last = step_at(r, (r->state->stored_ns - r->group->offset_ms * 1000000) / 1000000);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; last != SIZE_MAX && i < r->column_count && err == TIDE_OK; i++)
        if ((r->columns[i].flags[last] & TIDE__HAS_RESULT) != 0 && !r->failed[last])
            err = tide__outputs_remember(&r->state->outputs, &r->env->store, r->group->tenant,
                                         r->columns[i].labels);
    return err;
}

/* ---- Rules ---- */

static enum tide_err compare_and_write(struct tide__recompute *r,
                                       const struct tide_engine_result *result)
{
    const struct tide__rule *rule = &r->group->rules[r->rule];
    const struct tide__time_range times = stored_times(r);
    struct tide__written written;
    enum tide_err err = tide__written_open(&written, r->group, rule, r->env, times.from_ms,
                                           times.to_ms - 1, r->diag);

    /* The rule may have had more results then than it has now. */
    if (err == TIDE_OK && r->steps > 1 && written.set->count > VALUES_MAX / r->steps * 4)
        err = TIDE_ERR_TOO_LARGE;
    r->result_counts = tide_arena_new_array(r->arena, r->steps, sizeof(*r->result_counts));
    if (err == TIDE_OK && r->result_counts == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = make_columns(r, written.set->count + result->series_count + 1);
    if (err == TIDE_OK)
        err = add_results(r, result);
    if (err == TIDE_OK)
        err = see_stored(r, written.set);
    if (err == TIDE_OK)
        err = tide__recompute_write(r);
    if (err == TIDE_OK && tide__rule_is_sole_writer(r->group, r->rule))
        err = remember_last(r);
    tide_map_clear(&r->by_identity, NULL);
    tide_buf_deinit(&r->foreign_names);
    tide__written_close(&written);
    return err;
}

static enum tide_err recompute_steps(const struct tide__recompute *of, int64_t first_ms,
                                     size_t steps);

/* Evaluates each half of the evaluation times by itself. */
static enum tide_err recompute_halves(const struct tide__recompute *of, int64_t first_ms,
                                      size_t steps)
{
    const size_t half = steps / 2;
    enum tide_err err = recompute_steps(of, first_ms, half);

    return err == TIDE_OK ? recompute_steps(of, first_ms + (int64_t)half * of->group->interval_ms,
                                            steps - half)
                          : err;
}

/* Returns how long a query may take. Those of a single evaluation time may take as long as any
 * evaluation, since they cannot be made smaller. */
static int64_t timeout_of(const struct tide__recompute *r, size_t steps)
{
    const int64_t left_ms = r->until_ms - tide_clock_mono_ms();

    return steps == 1 || left_ms > r->env->timeout_ms ? r->env->timeout_ms : left_ms;
}

/* Leaves the results of an evaluation time as they are, because the rule fails there. */
static enum tide_err skip_step(const struct tide__recompute *r)
{
    r->counts->failed++;
    *r->has_others = true;
    return TIDE_OK;
}

static enum tide_err recompute_steps(const struct tide__recompute *of, int64_t first_ms,
                                     size_t steps)
{
    const struct tide__rule *rule = &of->group->rules[of->rule];
    struct tide__eval_context env = *of->env;
    struct tide__recompute r = *of;
    struct tide__masked_source masked;
    struct tide_query_limits limits = {0};
    struct tide_engine_result *result = NULL;
    struct tide_engine_params params = {.expr = rule->query,
                                        .tenant = of->group->tenant,
                                        .instant = steps == 1,
                                        .start_ms = first_ms,
                                        .step_ms = of->group->interval_ms,
                                        .no_cache = true};
    enum tide_err err;

    env.timeout_ms = timeout_of(of, steps);
    env.waits_for_memory =
        env.waits_for_memory && steps == 1; /* Fewer evaluation times need less. */
    if (steps > 1 && env.timeout_ms <= 0)
        return TIDE_ERR_TIMEOUT;
    r.first_ms = first_ms;
    r.steps = steps;
    params.end_ms = tide__recompute_time(&r, steps - 1);
    tide__masked_source_init(&masked, r.env->source, r.group, r.rule, first_ms);
    err = tide__rule_query(&env, &params, steps == 1 ? &masked.source : r.env->source, &limits,
                           &result, r.diag);
    if (tide__rule_error_is_transient(err) || err == TIDE_ERR_IO ||
        (err == TIDE_ERR_TIMEOUT && steps > 1))
        return err;
    /* A rule may fail at some of the evaluation times only. */
    if (err != TIDE_OK && steps > 1)
        return recompute_halves(of, first_ms, steps);
    if (err == TIDE_OK && steps == 1 && result->kind != TIDE_RESULT_VECTOR &&
        result->kind != TIDE_RESULT_SCALAR) {
        tide__rule_query_end(&limits, result);
        err = tide_diag_err(r.diag, TIDE_ERR_EXECUTION, "rule result is not a vector or scalar");
    }
    if (err != TIDE_OK)
        return skip_step(&r);
    r.arena = tide_arena_new(0);
    r.failed = r.arena == NULL ? NULL : tide_arena_new_array(r.arena, steps, sizeof(*r.failed));
    err = r.failed == NULL ? TIDE_ERR_NO_MEMORY : compare_and_write(&r, result);
    for (size_t m = 0; m < steps && err == TIDE_OK; m++)
        r.counts->failed += r.failed[m];
    tide_arena_free(r.arena);
    tide__rule_query_end(&limits, result);
    if (err == TIDE_ERR_TOO_LARGE)
        return steps > 1 ? recompute_halves(of, first_ms, steps) : skip_step(&r);
    tide_metric_add(&recomputed_evaluations, (int64_t)steps);
    return err;
}

/* ---- Groups ---- */

static int64_t data_ms(const struct tide__group *group, int64_t eval_time_ns)
{
    return (eval_time_ns - group->offset_ms * 1000000) / 1000000;
}

/* Returns the first evaluation time whose data is not before a time. */
static int64_t eval_time_from(const struct tide__group *group, int64_t time_ms)
{
    return tide__rule_group_eval_time(group, (time_ms + group->offset_ms) * 1000000 - 1) +
           group->interval_ms * 1000000;
}

/* Records what late samples mean for the results of recording rule i. */
static void note_late(struct tide__group_state *state, size_t i, int64_t backfill_window_ms,
                      const struct tide_late_samples *late)
{
    const struct tide__group *group = state->group;
    const struct tide__rule_deps *reads = &state->reads->rules[i];
    struct tide__rule_state *rule = &state->rules[i];
    const int64_t last_ms = data_ms(group, state->eval_time_ns);
    const int64_t oldest_ms = last_ms - backfill_window_ms > rule->since_ms
                                  ? last_ms - backfill_window_ms
                                  : rule->since_ms;
    int64_t from_ms = late->min_ms, to_ms = late->max_ms;

    /* Somebody has imported results, for example. */
    if (late->from_clients && late->metric == tide__rule_metric(&group->rules[i]) &&
        to_ms < INT64_MAX)
        tide__time_ranges_add(&rule->foreign, from_ms > oldest_ms ? from_ms : oldest_ms, to_ms + 1);
    if (from_ms > last_ms + reads->needs.after_ms || to_ms < from_ms ||
        !tide__rule_reads(&group->rules[i], late->metric))
        return;
    if (from_ms < oldest_ms - reads->needs.before_ms)
        from_ms = oldest_ms - reads->needs.before_ms;
    /* The evaluation time after them may need a staleness marker. */
    to_ms = !reads->is_steady || to_ms > last_ms
                ? last_ms
                : to_ms + reads->needs.before_ms + group->interval_ms;
    from_ms -= reads->needs.after_ms;
    tide__time_ranges_add(&rule->outdated, from_ms > oldest_ms ? from_ms : oldest_ms,
                          (to_ms < last_ms ? to_ms : last_ms) + 1);
}

enum tide_err tide__rule_group_late(struct tide__group_state *state,
                                    const struct tide__eval_context *env,
                                    const struct tide_late_samples *late, size_t count)
{
    const struct tide__group *group = state->group;
    const int64_t last_ms = data_ms(group, state->eval_time_ns);
    const enum tide_err err = count == 0 ? TIDE_OK : tide__rule_group_find_deps(state, env);

    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++)
        for (size_t k = 0; k < count; k++) {
            if (!group->rules[i].alerts && env->backfill_window_ms > 0)
                note_late(state, i, env->backfill_window_ms, &late[k]);
            else if (group->rules[i].alerts &&
                     tide__rule_depends_on_late(&group->rules[i], &state->reads->rules[i], &late[k],
                                                last_ms))
                state->rules[i].late_ns = state->eval_time_ns;
        }
    return err;
}

/* Returns the newest times for which any rule has to be evaluated again. */
static struct tide__time_range newest_outdated(const struct tide__group_state *state)
{
    struct tide__time_ranges all = {.count = 0};

    for (size_t i = 0; i < state->group->rule_count; i++)
        for (size_t k = 0; k < state->rules[i].outdated.count; k++)
            tide__time_ranges_add(&all, state->rules[i].outdated.list[k].from_ms,
                                  state->rules[i].outdated.list[k].to_ms);
    return all.count == 0 ? (struct tide__time_range){0, 0} : all.list[all.count - 1];
}

bool tide__rule_group_is_outdated(const struct tide__group_state *state)
{
    for (size_t i = 0; i < state->group->rule_count; i++)
        if (state->rules[i].outdated.count > 0)
            return true;
    return false;
}

static bool has_time(const struct tide__time_ranges *spans, int64_t time_ms)
{
    return tide__time_ranges_overlap(spans, time_ms, time_ms + 1);
}

/* Returns how many evaluation times from the first one on are wrong, and as foreign as the first
 * one. */
static size_t steps_alike(const struct tide__recompute *r, size_t steps)
{
    size_t count = 1;

    while (count < steps && has_time(&r->state->outdated, tide__recompute_time(r, count)) &&
           has_time(&r->state->foreign, tide__recompute_time(r, count)) == r->is_foreign)
        count++;
    return count;
}

/* Evaluates those rules again whose results may be wrong at these evaluation times, in their order.
 * Returns TIDE_END if the time is over before all is done. */
static enum tide_err recompute_rules(struct tide__group_state *state,
                                     const struct tide__eval_context *env, int64_t first_ms,
                                     size_t steps, int64_t until_ms, struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    const int64_t interval_ms = group->interval_ms;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++) {
        bool has_others;
        struct tide__recompute r = {.env = env,
                                    .group = group,
                                    .rule = i,
                                    .state = &state->rules[i],
                                    .has_others = &has_others,
                                    .counts = &state->recomputed,
                                    .until_ms = until_ms,
                                    .diag = diag};
        size_t step = 1;

        for (size_t m = 0; m < steps && err == TIDE_OK; m += step) {
            int64_t to_ms;

            r.first_ms = first_ms + (int64_t)m * interval_ms;
            step = 1;
            if (!has_time(&r.state->outdated, r.first_ms))
                continue;
            r.is_foreign = has_time(&r.state->foreign, r.first_ms);
            step = state->reads->rules[i].is_steady ? steps_alike(&r, steps - m) : 1;
            to_ms = tide__recompute_time(&r, step - 1) + 1;
            has_others = false;
            err = recompute_steps(&r, r.first_ms, step);
            if (err != TIDE_OK)
                break;
            /* Finished recomputations are kept if the rest has to wait. */
            tide__time_ranges_remove(&r.state->outdated, r.first_ms - interval_ms + 1, to_ms);
            if (r.is_foreign &&
                !has_others) /* From now on, all results there are those of the rule. */
                tide__time_ranges_remove(&r.state->foreign, r.first_ms - interval_ms + 1, to_ms);
            if (tide_clock_mono_ms() >= until_ms)
                err = TIDE_END;
        }
    }
    return err;
}

/* Returns how many evaluation times to compute at once: fewer if the rules have many results, or
 * are slow.
 */
static size_t steps_per_batch(const struct tide__group_state *state)
{
    const size_t steps_max = STEPS_MAX >> state->recompute_halvings;
    size_t most = 1;

    for (size_t i = 0; i < state->group->rule_count; i++)
        if (state->rules[i].outputs.series.count > most)
            most = state->rules[i].outputs.series.count;
    return VALUES_MAX / most >= steps_max ? steps_max : VALUES_MAX / most + 1;
}

enum tide_err tide__rule_group_recompute(struct tide__group_state *state,
                                         const struct tide__eval_context *env, int64_t until_ms,
                                         struct tide_diag *diag)
{
    const struct tide__group *group = state->group;
    const int64_t interval_ms = group->interval_ms;
    const struct tide__time_range outdated = newest_outdated(state);
    const int64_t first_ms = data_ms(group, eval_time_from(group, outdated.from_ms));
    const int64_t end_ms = outdated.to_ms < data_ms(group, state->eval_time_ns) + 1
                               ? outdated.to_ms
                               : data_ms(group, state->eval_time_ns) + 1;
    size_t steps = first_ms < end_ms ? (size_t)((end_ms - 1 - first_ms) / interval_ms) + 1 : 0;
    int64_t done_ms = outdated.to_ms;
    enum tide_err err = tide__rule_group_find_deps(state, env);

    if (steps > steps_per_batch(state)) {
        steps = steps_per_batch(state);
        done_ms = first_ms + (int64_t)steps * interval_ms;
    }
    if (err == TIDE_OK && steps > 0) {
        /* Rules that read later results need all results of one evaluation time before the next. */
        const size_t step = state->reads->reads_back ? 1 : steps;

        for (size_t m = 0; m < steps && err == TIDE_OK; m += step)
            err = recompute_rules(state, env, first_ms + (int64_t)m * interval_ms, step, until_ms,
                                  diag);
    }
    if (err == TIDE_END)
        return TIDE_OK;
    if (err == TIDE_ERR_TIMEOUT && STEPS_MAX >> state->recompute_halvings > 1) {
        state->recompute_halvings++;
        return TIDE_OK;
    }
    if (err == TIDE_OK && state->recompute_halvings > 0)
        state->recompute_halvings--;
    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++)
        tide__time_ranges_remove(&state->rules[i].outdated, outdated.from_ms, done_ms);
    return err;
}
