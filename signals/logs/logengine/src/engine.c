#include "engine_private.h"

#include "range/leaf_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/labels/policy.h"

/* With an interval, most entries are skipped, so at least this many are fetched at a time. */
#define INTERVAL_PAGE_MIN 1000u

enum tide_err tide_logs_engine_new(const struct tide_logs_engine_options *options,
                                   struct tide_logs_engine **out)
{
    struct tide_logs_engine *engine = tide_mem_new(sizeof(*engine));

    if (engine == NULL)
        return TIDE_ERR_NO_MEMORY;
    engine->options = *options;
    if (options->local.source != NULL)
        tide_metrics_register("tide_logs_query_");
    tide_engine_set_logql(options->promql,
                          (struct tide_logql_evaluator){tide__evaluate_for_promql, engine});
    *out = engine;
    return TIDE_OK;
}

void tide_logs_engine_free(struct tide_logs_engine *engine)
{
    if (engine == NULL)
        return;
    tide_engine_set_logql(engine->options.promql, (struct tide_logql_evaluator){NULL, NULL});
    tide_mem_free(engine);
}

/* ---- Results ---- */

void tide_logs_result_free(struct tide_logs_result *base)
{
    struct tide__result *result = (struct tide__result *)(void *)base;

    if (result == NULL)
        return;
    tide_engine_result_free(result->metric);
    tide_mem_free(result->hits);
    tide_query_memory_deinit(&result->memory);
    tide_mem_free(result);
}

enum tide_err tide__result_begin(const struct tide_logs_engine *engine,
                                 const struct tide_logs_params *params,
                                 struct tide_query_limits *limits, struct tide__result **out,
                                 struct tide_diag *diag)
{
    struct tide__result *result;

    if (params->start_ns < 0 || (!params->instant && params->end_ns < params->start_ns)) {
        tide_diag_set(diag, "the start must not be before 1970, nor the end before the start");
        return TIDE_ERR_INVALID;
    }
    result = tide_mem_new(sizeof(*result));
    if (result == NULL || tide_query_memory_init(&result->memory, limits) != TIDE_OK) {
        tide_mem_free(result);
        return TIDE_ERR_NO_MEMORY;
    }
    result->query = (struct tide__query){.engine = engine,
                                         .tenant = params->tenant,
                                         .threads_max = params->threads_max,
                                         .limits = limits,
                                         .diag = diag};
    result->begun_ns = tide_clock_mono_ns();
    *out = result;
    return TIDE_OK;
}

enum tide_err tide__result_end(struct tide__result *result, enum tide_err err,
                               struct tide_logs_result **out)
{
    if (err == TIDE_ERR_NO_MEMORY && atomic_load(&result->query.limits->refused_bytes) > 0)
        err = TIDE_ERR_LIMIT; /* The query is too large; the machine has memory. */
    if (err != TIDE_OK) {
        tide_diag_set(result->query.diag, "%s",
                      err == TIDE_ERR_LIMIT ? "query exceeded the memory limit"
                                            : tide_err_text(err));
        tide_logs_result_free(&result->base);
        return err;
    }
    result->base.metric = result->metric;
    result->base.hits = result->hits;
    result->base.stats = result->query.stats;
    result->base.stats.eval_ns = tide_clock_mono_ns() - result->begun_ns;
    *out = &result->base;
    return TIDE_OK;
}

enum tide_err tide__result_add(struct tide__result *result, const struct tide__hit *hit)
{
    enum tide_err err =
        tide_query_memory_grow(&result->memory, (void **)&result->hits, &result->hit_capacity,
                               result->base.hit_count + 1, sizeof(*result->hits));

    if (err == TIDE_OK)
        err = tide__hit_decode(hit, result->memory.arena, &result->hits[result->base.hit_count]);
    if (err != TIDE_OK)
        return err;
    result->base.hit_count++;
    return tide_query_memory_charge(&result->memory, 0);
}

/* ---- Queries ---- */

enum tide_err tide__limit_check(uint32_t limit, struct tide_diag *diag)
{
    if (limit == 0 || limit > TIDE_LOGS_LIMIT_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "limit must be from 1 to %u",
                             TIDE_LOGS_LIMIT_MAX);
    return TIDE_OK;
}

/* Takes the hits of a page that are far enough from each other, and narrows the times of the
 * request to what is left. */
static enum tide_err take_page(struct tide__result *result, const struct tide_logs_params *params,
                               const struct tide__hits *page, struct tide__request *request)
{
    const int64_t interval_ns = params->interval_ns;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < page->count && result->base.hit_count < params->limit;
         i++) {
        const int64_t time_ns = page->items[i]->time_ns;

        if (time_ns < request->start_ns || time_ns >= request->end_ns)
            continue;
        err = tide__result_add(result, page->items[i]);
        if (interval_ns > 0 && params->forward)
            request->start_ns =
                interval_ns < request->end_ns - time_ns ? time_ns + interval_ns : request->end_ns;
        else if (interval_ns > 0)
            request->end_ns = time_ns - interval_ns + 1;
    }
    return err;
}

/* Which entries an interval skips depends on all shards, so the querier decides that. */
static enum tide_err log_query(struct tide__result *result, const struct tide_logs_params *params)
{
    struct tide__request request = {.kind = TIDE__HITS,
                                    .expr = params->expr,
                                    .start_ns = params->start_ns,
                                    .end_ns = params->end_ns,
                                    .limit = params->limit,
                                    .forward = params->forward};
    enum tide_err err = tide__limit_check(params->limit, result->query.diag);
    bool more = true;

    if (params->interval_ns > 0 && request.limit < INTERVAL_PAGE_MIN)
        request.limit = INTERVAL_PAGE_MIN;
    while (err == TIDE_OK && more && request.start_ns < request.end_ns) {
        const size_t before = result->base.hit_count;
        struct tide__hits page;

        err = tide__fetch_hits(&result->query, &request, &page);
        if (err == TIDE_OK)
            err = take_page(result, params, &page, &request);
        more = params->interval_ns > 0 && page.count == request.limit &&
               result->base.hit_count > before && result->base.hit_count < params->limit;
        tide__hits_deinit(&page);
    }
    return err;
}

/* Parses a query into the memory of the result. */
static enum tide_err parse(struct tide__result *result, const struct tide_logs_params *params,
                           struct tide_logql *out)
{
    const enum tide_err err = tide_logql_parse(params->expr, result->query.limits,
                                               result->memory.arena, out, result->query.diag);

    if (err == TIDE_OK && out->root->kind == TIDE_LOGQL_LOG && params->instant)
        return tide_diag_err(result->query.diag, TIDE_ERR_INVALID,
                             "log queries are not supported as instant queries: use query_range");
    return err;
}

enum tide_err tide_logs_query(struct tide_logs_engine *engine,
                              const struct tide_logs_params *params,
                              struct tide_query_limits *limits, struct tide_logs_result **out,
                              struct tide_diag *diag)
{
    struct tide__result *result;
    struct tide_logql parsed = {0};
    enum tide_err err = tide__result_begin(engine, params, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    err = parse(result, params, &parsed);
    if (err == TIDE_OK)
        err = parsed.root->kind == TIDE_LOGQL_LOG
                  ? log_query(result, params)
                  : tide__metric_query(&result->query, parsed.root, params, &result->metric);
    tide_logql_release(&parsed);
    return tide__result_end(result, err, out);
}

/* ---- Indexes ---- */

static struct tide__request index_request(enum tide__kind kind,
                                          const struct tide_logs_params *params)
{
    return (struct tide__request){.kind = kind,
                                  .expr = params->expr.len > 0 ? params->expr : TIDE_SLICE("{}"),
                                  .start_ns = params->start_ns,
                                  .end_ns = params->end_ns};
}

enum tide_err tide_logs_labels(struct tide_logs_engine *engine,
                               const struct tide_logs_params *params, struct tide_slice name,
                               struct tide_query_limits *limits, struct tide_logs_result **out,
                               struct tide_diag *diag)
{
    struct tide__request request = index_request(TIDE__LABELS, params);
    struct tide__result *result;
    const enum tide_err err = tide__result_begin(engine, params, limits, &result, diag);

    request.names = &name;
    request.name_count = 1;
    return err != TIDE_OK ? err
                          : tide__result_end(result, tide__fetch_labels(result, &request), out);
}

/* Divides the time range of a request into steps. */
static enum tide_err set_steps(struct tide__request *request, int64_t step_ns,
                               struct tide_diag *diag)
{
    const int64_t last_ns = request->end_ns - request->start_ns - 1;

    if (last_ns < 0)
        return TIDE_OK;
    if (step_ns <= 0 || last_ns / step_ns >= TIDE_LOGS_VOLUME_STEPS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the query needs a positive step, and at most %u steps",
                             TIDE_LOGS_VOLUME_STEPS_MAX);
    request->step_ns = step_ns;
    request->step_count = (uint32_t)(last_ns / step_ns) + 1;
    return TIDE_OK;
}

enum tide_err tide_logs_volumes(struct tide_logs_engine *engine,
                                const struct tide_logs_params *params,
                                const struct tide_logs_volume_params *volume,
                                struct tide_query_limits *limits, struct tide_logs_result **out,
                                struct tide_diag *diag)
{
    struct tide__request request = index_request(TIDE__VOLUMES, params);
    struct tide__result *result;
    enum tide_err err = tide__result_begin(engine, params, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    request.key = volume->key;
    request.lists_only = volume->lists_only;
    request.names = volume->names;
    request.name_count = volume->name_count;
    if (volume->has_steps)
        err = set_steps(&request, params->step_ns, diag);
    if (err == TIDE_OK)
        err = tide__fetch_volumes(result, &request);
    return tide__result_end(result, err, out);
}

/* ---- Patterns ---- */

enum tide_err tide_logs_patterns(struct tide_logs_engine *engine,
                                 const struct tide_logs_params *params,
                                 struct tide_query_limits *limits, struct tide_logs_result **out,
                                 struct tide_diag *diag)
{
    struct tide__request request = index_request(TIDE__PATTERNS, params);
    struct tide__result *result;
    enum tide_err err = tide__result_begin(engine, params, limits, &result, diag);

    if (err != TIDE_OK)
        return err;
    request.limit = params->limit;
    /* A sample consists of parts, whose bounds depend on the lines that a policy hides. */
    request.sample_bytes = tide_policy_restricts(params->tenant) ? 0 : params->sample_bytes;
    err = set_steps(&request, params->step_ns, diag);
    if (err == TIDE_OK && request.step_count > 0)
        err = tide__fetch_patterns(result, &request);
    return tide__result_end(result, err, out);
}

/* ---- Explain ---- */

struct plan {
    struct tide__result *result;
    const struct tide_logs_params *params;
    struct tide_buf texts, volumes; /* Arrays of slices and of volumes. */
};

/* Gets the times that a range aggregation reads. */
static enum tide_err leaf_times(const struct plan *plan, const struct tide_logql_range *range,
                                struct tide__request *request)
{
    struct tide_diag *diag = plan->result->query.diag;
    struct tide__windows windows;
    int64_t step_ns;
    uint64_t count = 0;
    enum tide_err err = tide__metric_steps(plan->params, &step_ns, &count, diag);

    if (err == TIDE_OK)
        err = tide__windows_init(&windows, range, plan->params->start_ns, step_ns, count, diag);
    if (err != TIDE_OK)
        return err;
    request->start_ns = windows.start_ns < 0 ? 0 : windows.start_ns + 1;
    request->end_ns = windows.end_ns < 0 ? 0 : windows.end_ns;
    return TIDE_OK;
}

/* Implements tide__leaf_sink.take, also for a log query. */
static enum tide_err plan_leaf(void *context, const struct tide_logql_expr *expr,
                               struct tide_slice text)
{
    struct plan *plan = context;
    struct tide__result *result = plan->result;
    struct tide__request request = index_request(TIDE__VOLUMES, plan->params);
    struct tide_logs_volume volume = {0};
    struct tide_buf selector = {0};
    struct tide__leaf leaf;
    const bool is_range = tide__leaf_of(expr, &leaf);
    struct tide_logql_log log = is_range ? leaf.range->log : expr->u.log;
    enum tide_err err = is_range ? leaf_times(plan, leaf.range, &request) : TIDE_OK;

    log.stage_count = 0;
    tide_logql_print_log(&log, &selector);
    request.expr = tide_buf_view(&selector);
    request.key = TIDE_LOGS_BY_VALUES;
    text = tide_arena_copy(result->memory.arena, text);
    if (err == TIDE_OK)
        err = text.ptr == NULL || selector.failed ? TIDE_ERR_NO_MEMORY
                                                  : tide__fetch_volumes(result, &request);
    if (err == TIDE_OK && result->base.volume_count > 0)
        volume = result->base.volumes[0];
    tide_buf_add(&plan->texts, &text, sizeof(text));
    tide_buf_add(&plan->volumes, &volume, sizeof(volume));
    tide_buf_deinit(&selector);
    return err;
}

/* Moves an array into the memory of the result. Returns NULL, and sets *err, on a failure. */
static const void *keep_array(struct tide__result *result, struct tide_buf *array,
                              enum tide_err *err)
{
    void *copy;

    if (*err == TIDE_OK)
        *err = tide_buf_ok(array);
    copy = tide_query_memory_array(&result->memory, array->len, 1, err);
    if (copy != NULL && array->len > 0)
        memcpy(copy, array->ptr, array->len);
    tide_buf_deinit(array);
    return copy;
}

enum tide_err tide_logs_explain(struct tide_logs_engine *engine,
                                const struct tide_logs_params *params,
                                struct tide_query_limits *limits, struct tide_logs_result **out,
                                struct tide_diag *diag)
{
    struct plan plan = {.params = params};
    const struct tide__leaf_sink sink = {plan_leaf, &plan};
    struct tide_logs_result *base;
    struct tide_logql parsed = {0};
    struct tide_buf promql = {0};
    enum tide_err err = tide__result_begin(engine, params, limits, &plan.result, diag);

    if (err != TIDE_OK)
        return err;
    err = parse(plan.result, params, &parsed);
    if (err == TIDE_OK)
        err = parsed.root->kind == TIDE_LOGQL_LOG
                  ? plan_leaf(&plan, parsed.root, params->expr)
                  : tide__translate(parsed.root, params->instant, &sink, &promql, diag);
    base = &plan.result->base;
    base->text_count = base->volume_count = plan.texts.len / sizeof(*base->texts);
    base->texts = keep_array(plan.result, &plan.texts, &err);
    base->volumes = keep_array(plan.result, &plan.volumes, &err);
    tide_buf_deinit(&promql);
    tide_logql_release(&parsed);
    return tide__result_end(plan.result, err, out);
}
