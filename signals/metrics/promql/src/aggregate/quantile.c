/* The aggregation quantile. A single process has all values of a group. In a cluster, each process
 * sends only the values near the quantile (partial_quantile_private.h). */
#include "aggregate_private.h"
#include "functions/numeric_private.h"
#include "grouped_private.h"

#include "tide/base/number.h"

/* Number of steps that are computed together. The values of a row at these steps share a cache
 * line. */
#define QUANTILE_STEPS ((size_t)8)

static void quantile_warn(const struct tide__grouped *w, double q)
{
    char text[TIDE_NUMBER_TEXT_MAX];
    size_t len = tide_number_format_g(q, text);

    tide__annotate(w->eval, false, tide_expr_unparen(w->agg->param)->pos,
                   "quantile value should be between 0 and 1, got %.*s", (int)len, text);
}

/* Receives the values of a group at a step, at least one, and may change their order. Returns false
 * if there is no memory. */
struct value_sink {
    void *context;
    bool (*take)(void *context, size_t group, size_t step, double *values, size_t count);
};

/* Passes the values of a group at the steps from `first` to end - 1, at most QUANTILE_STEPS.
 * values  Scratch memory, for all rows at each of them. */
static bool group_values(const struct tide__grouped *w, size_t g, size_t first, size_t end,
                         double *values, struct value_sink sink)
{
    const size_t room = w->in->row_count;
    size_t counts[QUANTILE_STEPS] = {0};
    bool ok = true;

    for (size_t i = w->first[g]; i < w->first[g + 1]; i++) {
        const struct tide__row *row = &w->in->rows[w->members[i]];

        for (size_t s = first; s < end; s++)
            if (tide__bit(row->present, s))
                values[(s - first) * room + counts[s - first]++] = row->values[s];
    }
    for (size_t s = first; ok && s < end; s++)
        if (counts[s - first] > 0)
            ok = sink.take(sink.context, g, s, &values[(s - first) * room], counts[s - first]);
    return ok;
}

/* Passes the values of all groups, without histograms. */
static enum tide_err all_values(struct tide__grouped *w, struct value_sink sink)
{
    const size_t step_count = w->in->step_count;
    struct tide_query_memory memory = {.limits = w->eval->limits};
    enum tide_err err = TIDE_OK;
    double *values = tide_query_memory_alloc(&memory, w->in->row_count + 1,
                                             QUANTILE_STEPS * sizeof(double), &err);

    tide__grouped_ignore_histograms(w);
    for (size_t s = 0; err == TIDE_OK && s < step_count; s++)
        if (!tide__quantile_is_valid(w->param[s]))
            quantile_warn(w, w->param[s]);
    for (size_t s = 0, end; err == TIDE_OK && s < step_count; s = end) {
        end = step_count - s < QUANTILE_STEPS ? step_count : s + QUANTILE_STEPS;
        for (size_t g = 0; err == TIDE_OK && g < w->map.count; g++)
            if (!group_values(w, g, s, end, values, sink))
                err = TIDE_ERR_NO_MEMORY;
        if (err == TIDE_OK)
            err = tide__eval_check(w->eval);
    }
    tide_query_memory_deinit(&memory);
    return err;
}

/* Returns whether the metric name of a group's rows is to be removed. */
static bool drops_name(const struct tide__grouped *w, size_t g)
{
    bool drops = false;

    for (size_t i = w->first[g]; i < w->first[g + 1] && !drops; i++)
        drops = w->in->rows[w->members[i]].drop_name;
    return drops;
}

/* ---- One process ---- */

struct results {
    const struct tide__grouped *w;
    struct tide__matrix *m;
};

static bool take_result(void *context, size_t group, size_t step, double *values, size_t count)
{
    const struct results *r = context;
    struct tide__row *row = &r->m->rows[group];

    row->values[step] = tide__quantile(r->w->param[step], values, count);
    tide__bit_set(row->present, step);
    return true;
}

enum tide_err tide__grouped_quantile(struct tide__grouped *w, struct tide__matrix **out)
{
    struct results results = {.w = w};
    enum tide_err err = tide__matrix_new(w->eval, w->map.count, &results.m);

    if (err != TIDE_OK)
        return err;
    err = all_values(w, (struct value_sink){&results, take_result});
    if (err != TIDE_OK) {
        tide__matrix_free(results.m);
        return err;
    }
    for (size_t g = 0; g < w->map.count; g++) {
        results.m->rows[g].labels = w->map.labels[g];
        results.m->rows[g].drop_name = drops_name(w, g);
    }
    *out = results.m;
    return TIDE_OK;
}

/* ---- Several processes ---- */

struct states {
    const struct tide__grouped *w;
    struct tide_query_memory memory;
    struct tide__group *groups;
};

static bool take_state(void *context, size_t group, size_t step, double *values, size_t count)
{
    const struct states *states = context;
    struct tide__accumulator *accumulator = &states->groups[group].accumulator;

    accumulator->ranked[step] =
        tide__rank_set_new(states->w->param[step], values, count, accumulator->arena);
    tide__bit_set(accumulator->present, step);
    return accumulator->ranked[step] != NULL;
}

/* Makes the states of all groups and passes them to a sink. */
static enum tide_err take_groups(struct tide__grouped *w, struct states *states,
                                 struct tide__groups_sink sink)
{
    const size_t count = w->map.count;
    struct tide__group **groups =
        tide_arena_new_array(states->memory.arena, count, sizeof(struct tide__group *));
    enum tide_err err = TIDE_OK;

    states->groups = tide_arena_new_array(states->memory.arena, count, sizeof(*states->groups));
    if (groups == NULL || states->groups == NULL)
        return tide__arena_no_memory(w->eval, states->memory.arena);
    for (size_t g = 0; g < count; g++) {
        groups[g] = &states->groups[g];
        groups[g]->labels = w->map.labels[g];
        groups[g]->drop_name = drops_name(w, g);
        if (!tide__accumulator_new(TIDE_AGG_QUANTILE, w->in->step_count, states->memory.arena,
                                   &groups[g]->accumulator))
            return tide__arena_no_memory(w->eval, states->memory.arena);
    }
    err = all_values(w, (struct value_sink){states, take_state});
    if (err == TIDE_ERR_NO_MEMORY)
        err = tide__arena_no_memory(w->eval, states->memory.arena);
    if (err == TIDE_OK)
        err = tide_query_memory_charge(&states->memory, 0);
    return err == TIDE_OK ? sink.take(sink.context, groups, count) : err;
}

enum tide_err tide__quantile_groups(struct tide__eval *eval, const struct tide_expr *expr,
                                    const double *param, struct tide__matrix *m,
                                    struct tide__groups_sink sink)
{
    struct tide__grouped w;
    struct states states = {.w = &w};
    enum tide_err err = tide__grouped_open(eval, expr, param, m, &w);

    if (err == TIDE_OK) {
        states.memory = tide__memory_new(eval);
        err = states.memory.arena == NULL ? TIDE_ERR_NO_MEMORY : take_groups(&w, &states, sink);
    }
    tide_query_memory_deinit(&states.memory);
    tide__grouped_close(&w);
    return err;
}

enum tide_err tide__quantile_finish(struct tide__eval *eval, const double *param,
                                    struct tide__group *const *groups, struct tide__matrix *m)
{
    struct tide_query_memory memory = {.limits = eval->limits};
    size_t most = 0;
    double *room;
    bool ok = true;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < m->row_count; i++)
        for (size_t s = 0; s < m->step_count; s++) {
            const size_t count = tide__rank_set_count(groups[i]->accumulator.ranked[s]);

            most = count > most ? count : most;
        }
    room = tide_query_memory_alloc(&memory, most + 1, sizeof(*room), &err);
    for (size_t i = 0; room != NULL && ok && i < m->row_count; i++)
        for (size_t s = 0; ok && s < m->step_count; s++)
            if (tide__bit(m->rows[i].present, s))
                ok = tide__rank_set_quantile(param[s], groups[i]->accumulator.ranked[s], room,
                                             &m->rows[i].values[s]);
    tide_query_memory_deinit(&memory);
    return ok ? err : TIDE_ERR_TOO_LARGE;
}
