/* Parses and plans a query, and frees it. */
#include "query_private.h"

#include "passes/passes_private.h"
#include "split/split_private.h"

#include "tide/base/mem.h"

/* A range and a subquery have no code, because the node above them reads their windows. */
const struct tide__operator_code tide__operators[TIDE__PLAN_OPERATORS] = {
    [TIDE__PLAN_LITERAL] = {"literal", tide__scalar_evaluate, NULL},
    [TIDE__PLAN_SCALAR] = {"scalar", tide__scalar_evaluate, NULL},
    [TIDE__PLAN_SCAN] = {"scan", NULL, tide__series_scan_open},
    [TIDE__PLAN_RANGE] = {"range", NULL, NULL},
    [TIDE__PLAN_SUBQUERY] = {"subquery", NULL, NULL},
    [TIDE__PLAN_SAMPLE_TIME] = {"sample_time", NULL, tide__sample_time_open},
    [TIDE__PLAN_WINDOW] = {"window", NULL, tide__window_open},
    [TIDE__PLAN_MAP] = {"map", NULL, tide__map_open},
    [TIDE__PLAN_FUNCTION] = {"function", tide__function_evaluate, NULL},
    [TIDE__PLAN_ABSENT] = {"absent", tide__absent_evaluate, NULL},
    [TIDE__PLAN_INFO] = {"info", tide__info_evaluate, NULL},
    [TIDE__PLAN_LOGS] = {"logs", tide__logs_evaluate, NULL},
    [TIDE__PLAN_AGGREGATE] = {"aggregate", tide__aggregate_evaluate, NULL},
    [TIDE__PLAN_JOIN] = {"join", tide__join_evaluate, NULL},
    [TIDE__PLAN_REMOTE] = {"remote", tide__remote_evaluate, tide__remote_open},
    [TIDE__PLAN_EXCHANGE] = {"exchange", tide__exchange_evaluate, NULL},
    [TIDE__PLAN_BROADCAST] = {"broadcast", tide__broadcast_evaluate, NULL},
    [TIDE__PLAN_STEP_INVARIANT] = {"step_invariant", tide__step_invariant_evaluate, NULL},
    [TIDE__PLAN_CACHE] = {"cache", tide__cache_evaluate, NULL},
    [TIDE__PLAN_MATERIALIZE] = {"materialize", tide__materialize_evaluate, NULL},
    [TIDE__PLAN_SPLIT] = {"split", tide__split_evaluate, NULL},
};

/* Checks the parameters of a range query, and counts its steps. */
static enum tide_err count_steps(struct tide__query *query, const struct tide_engine_params *params,
                                 size_t *out)
{
    const enum tide_promql_type type = query->syntax.root->type;

    if (params->step_ms <= 0 || params->end_ms < params->start_ms)
        return tide__eval_fail(
            &query->eval, TIDE_ERR_INVALID,
            "a range query requires a positive step and an end that is not before its start");
    if (type != TIDE_PROMQL_VECTOR && type != TIDE_PROMQL_SCALAR)
        return tide__eval_fail(
            &query->eval, TIDE_ERR_INVALID,
            "invalid expression type \"%s\" for range query, must be Scalar or instant Vector",
            tide_promql_type_text(type));
    *out = (size_t)(((uint64_t)params->end_ms - (uint64_t)params->start_ms) /
                        (uint64_t)params->step_ms +
                    1);
    return TIDE_OK;
}

enum tide_err tide__query_parse(struct tide__query *query, const struct tide_engine_params *params)
{
    struct tide__eval *eval = &query->eval;
    size_t steps = 1;
    enum tide_err err = tide_promql_parse_within(params->expr, eval->limits, eval->memory.arena,
                                                 &query->syntax, &eval->diag);

    if (err == TIDE_OK && !params->instant)
        err = count_steps(query, params, &steps);
    if (err == TIDE_OK)
        err = tide_promql_resolve(&query->syntax, &eval->settings.times, &eval->diag);
    if (err != TIDE_OK)
        return err;
    eval->settings.text = query->syntax.text;
    return tide__grid_new(eval, params->start_ms, params->instant ? 1 : params->step_ms, steps,
                          &eval->grid);
}

enum tide_err tide__query_plan(struct tide__query *query, const struct tide__plan_options *options,
                               bool wants_node_stats)
{
    struct tide__eval *eval = &query->eval;
    struct tide__plan_options own = *options;
    enum tide_err err;

    /* Statistics count the samples of each window, so all must be read. */
    if (eval->settings.wants_sample_stats)
        own.disabled_passes |= TIDE_PASS_BIT(TIDE_PASS_SUMMARIES);
    if (query->cache.results == NULL || query->storage.source->changes == NULL)
        own.disabled_passes |= TIDE_PASS_BIT(TIDE_PASS_RESULTS_CACHE);
    err = tide__plan_build(eval, &query->syntax, &own, &query->plan);
    if (err == TIDE_OK)
        err = tide__passes_run(eval, &query->plan);
    if (err != TIDE_OK)
        return err;
    if (tide__is_enabled(&query->plan, TIDE_PASS_RESULTS_CACHE) && !eval->settings.explains) {
        query->cache.epoch = tide_epoch_end();
        query->cache.disabled_passes = options->disabled_passes;
    } else {
        query->cache.results = NULL;
    }
    query->pushdown.plan = &query->plan;
    query->pushdown.disabled_passes = options->disabled_passes;
    query->stats.node_count = query->plan.node_count;
    return wants_node_stats ? tide__node_stats_begin(eval, &query->plan) : TIDE_OK;
}

void tide_engine_result_free(struct tide_engine_result *result)
{
    struct tide__query *query = (struct tide__query *)(void *)result;

    if (query == NULL)
        return;
    tide__matrix_free(query->value);
    tide__kept_drop(&query->execution, NULL);
    tide__storage_drop(&query->storage, NULL);
    tide_promql_release(&query->syntax);
    tide_query_memory_deinit(&query->raw);
    tide__eval_deinit(&query->eval);
    tide_mem_free(query);
}

void tide__query_end(struct tide__query *query, enum tide_err err, struct tide_diag *diag)
{
    struct tide_diag *own = &query->eval.diag;

    if (tide__is_memory_limit(&query->eval, err)) /* An earlier message stays. */
        tide_diag_set(own, "query exceeded the memory limit");
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s", own->text[0] != '\0' ? own->text : tide_err_text(err));
    tide_engine_result_free(&query->result);
}
