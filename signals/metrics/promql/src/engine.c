#include "cache/results_cache_private.h"
#include "optimizer/optimizer_private.h"
#include "result_private.h"
#include "split_by_interval_private.h"
#include "stats/explain_private.h"
#include "stats/node_stats_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

#include <stdarg.h>
#include <stdio.h>

/* See tide_engine_options.matrix_bytes_max. An operator holds three matrices at a time. */
#define MATRIX_BYTES_MAX (UINT64_C(256) << 20)
#define MATRIX_MEMORY_PART 4

#define LOOKBACK_MS_DEFAULT INT64_C(300000)
#define SUBQUERY_STEP_MS_DEFAULT INT64_C(60000)

/* If an optimized query has failed, it is evaluated as written for up to this long, so that a rule
 * or a panel is not evaluated twice each time. The engine remembers about this many queries. */
#define FALLBACK_MS 600000
#define FALLBACK_SLOTS 1024

TIDE_COUNTER(fallbacks_total, "tide_promql_optimizer_fallbacks_total", "",
             "Optimized queries that were evaluated again as written.");

struct tide_engine {
    struct tide_thread_pool *pool;
    _Atomic int64_t lookback_ms;
    _Atomic int64_t subquery_step_ms;
    uint64_t matrix_bytes_max;
    bool uses_pushdown;
    bool uses_optimizer;
    bool use_start_timestamps;
    _Atomic int64_t pushdown_from_ms;    /* Nothing is pushed down before this time. */
    struct tide__results_cache *results; /* NULL: there is none. */
    void (*selects)(void *context, struct tide_slice tenant, const struct tide_selector *selector);
    void *selects_context;
    struct tide_logql_evaluator logql;
    _Atomic uint64_t fallbacks[FALLBACK_SLOTS]; /* Of fallback_key(). Relaxed: they are hints. */
};

/* After an ingester has reported that it does not support pushdown, the querier does not try it for
 * this long. */
#define PUSHDOWN_PAUSE_MS 60000

enum tide_err tide_engine_new(const struct tide_engine_options *options, struct tide_engine **out)
{
    struct tide_engine *engine = tide_mem_new(sizeof(*engine));
    unsigned threads = options->threads == 0 ? 1 : options->threads;
    enum tide_err err;

    if (engine == NULL)
        return TIDE_ERR_NO_MEMORY;
    engine->lookback_ms = options->lookback_ms > 0 ? options->lookback_ms : LOOKBACK_MS_DEFAULT;
    engine->subquery_step_ms =
        options->subquery_step_ms > 0 ? options->subquery_step_ms : SUBQUERY_STEP_MS_DEFAULT;
    engine->matrix_bytes_max = options->matrix_bytes_max;
    engine->uses_pushdown = options->uses_pushdown;
    engine->uses_optimizer = options->uses_optimizer;
    engine->use_start_timestamps = options->use_start_timestamps;
    engine->selects = options->selects;
    engine->selects_context = options->selects_context;
    tide_metrics_register("tide_promql_split_");
    tide_metrics_register("tide_promql_optimizer_");
    if (engine->uses_pushdown)
        tide_metrics_register("tide_promql_pushdown");
    err =
        tide_thread_pool_new(threads > TIDE__SLOTS_MAX ? TIDE__SLOTS_MAX : threads, &engine->pool);
    if (options->cache_bytes_max > 0)
        tide_metrics_register("tide_promql_cache_");
    if (err == TIDE_OK && options->cache_bytes_max > 0)
        err = tide__results_cache_new(options->cache_bytes_max, &engine->results);
    if (err != TIDE_OK) {
        tide_engine_free(engine);
        return err;
    }
    *out = engine;
    return TIDE_OK;
}

void tide_engine_free(struct tide_engine *engine)
{
    if (engine == NULL)
        return;
    tide_thread_pool_free(engine->pool);
    tide__results_cache_free(engine->results);
    tide_mem_free(engine);
}

void tide_engine_cache_clear(struct tide_engine *engine)
{
    if (engine->results != NULL)
        tide__results_cache_clear(engine->results);
}

/* ---- Services for the evaluator ---- */

enum tide_err tide__eval_fail(struct tide__eval *eval, enum tide_err err, const char *format, ...)
{
    char text[sizeof(eval->diag.text)];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    (void)pthread_mutex_lock(&eval->fail_lock);
    tide_diag_set(&eval->diag, "%s", text);
    (void)pthread_mutex_unlock(&eval->fail_lock);
    return err;
}

enum tide_err tide__eval_check(struct tide__eval *eval)
{
    enum tide_err err = tide_query_check(eval->limits);

    if (err == TIDE_ERR_TIMEOUT)
        return tide__eval_fail(eval, err, "query timed out in expression evaluation");
    if (err == TIDE_ERR_CANCELED)
        return tide__eval_fail(eval, err, "query was canceled in expression evaluation");
    return err;
}

/* ---- Setting up and tearing down ---- */

void tide__eval_drop(struct tide__eval *eval, const struct tide__shared *shared,
                     const struct tide__set_entry *sets)
{
    for (; eval->shared != shared; eval->shared = eval->shared->next) {
        eval->shared->matrix->cached = false;
        tide__matrix_free(eval->shared->matrix);
    }
    for (; eval->sets != sets; eval->sets = eval->sets->next)
        eval->sets->set->ops->free(eval->sets->set);
}

void tide_engine_result_free(struct tide_engine_result *base)
{
    struct tide__result *result = (struct tide__result *)(void *)base;
    struct tide__eval *eval;

    if (result == NULL)
        return;
    eval = &result->eval;
    tide__matrix_free(result->matrix);
    tide__eval_drop(eval, NULL, NULL);
    tide_promql_release(&eval->query);
    tide__annotations_deinit(&eval->annotations);
    for (size_t slot = 0; slot < eval->slot_count; slot++)
        tide_query_memory_deinit(&eval->slot_memory[slot]);
    tide_query_memory_deinit(&result->raw);
    tide_query_memory_deinit(&eval->lasting);
    tide_query_memory_deinit(&eval->memory);
    (void)pthread_mutex_destroy(&eval->fail_lock);
    tide_mem_free(result);
}

void tide_engine_set_lookback(struct tide_engine *engine, int64_t lookback_ms)
{
    TIDE_ASSERT(lookback_ms > 0);
    engine->lookback_ms = lookback_ms;
}

void tide_engine_set_subquery_step(struct tide_engine *engine, int64_t step_ms)
{
    TIDE_ASSERT(step_ms > 0);
    engine->subquery_step_ms = step_ms;
}

int64_t tide_engine_lookback_ms(const struct tide_engine *engine)
{
    return engine->lookback_ms;
}

struct tide_thread_pool *tide_engine_pool(const struct tide_engine *engine)
{
    return engine->pool;
}

void tide__engine_use_cache(const struct tide_engine *engine, struct tide__eval *eval)
{
    if (eval->no_cache || engine->results == NULL)
        return;
    eval->results = engine->results;
    eval->epoch = tide_epoch_end();
}

static uint64_t matrix_bytes_of(const struct tide_engine *engine,
                                const struct tide_query_limits *limits)
{
    const uint64_t part = limits->memory_bytes_max / MATRIX_MEMORY_PART;

    if (engine->matrix_bytes_max != 0)
        return engine->matrix_bytes_max;
    return part > 0 && part < MATRIX_BYTES_MAX ? part : MATRIX_BYTES_MAX;
}

static enum tide_err result_new(struct tide_engine *engine, const struct tide_engine_params *params,
                                const struct tide_source *source, struct tide_query_limits *limits,
                                struct tide__result **out)
{
    const unsigned threads = tide_thread_pool_threads(engine->pool);
    struct tide__result *result = tide_mem_new(sizeof(*result));
    struct tide__eval *eval;

    if (result == NULL)
        return TIDE_ERR_NO_MEMORY;
    eval = &result->eval;
    *eval = (struct tide__eval){
        .pool = engine->pool,
        .slot_count = params->threads_max > 0 && params->threads_max < threads ? params->threads_max
                                                                               : threads,
        .source = source,
        .logql = engine->logql,
        .tenant = params->tenant,
        .instant = params->instant,
        .lookback_ms = params->lookback_ms > 0 ? params->lookback_ms : engine->lookback_ms,
        .subquery_step_ms = engine->subquery_step_ms,
        .resolution_max_ms = params->resolution_max_ms,
        .no_cache = params->no_cache || params->wants_sample_stats || params->explains,
        .use_start_timestamps = engine->use_start_timestamps,
        .wants_sample_stats = params->wants_sample_stats,
        .explains = params->explains,
        .times = {params->start_ms, params->instant ? params->start_ms : params->end_ms,
                  params->instant ? 0 : params->step_ms},
    };
    eval->limits = limits != NULL ? limits : &eval->own_limits;
    eval->memory.limits = eval->lasting.limits = result->raw.limits = eval->limits;
    eval->matrix_bytes_max = matrix_bytes_of(engine, eval->limits);
    /* A result that lacks shards is not one for others. */
    if (eval->limits->missing == NULL)
        tide__engine_use_cache(engine, eval);
    (void)pthread_mutex_init(&eval->fail_lock, NULL);
    tide__annotations_init(&eval->annotations);
    eval->memory.arena = tide_arena_new(0);
    if (eval->memory.arena == NULL) {
        tide_engine_result_free(&result->base);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = result;
    return TIDE_OK;
}

static enum tide_err prepare(struct tide__eval *eval, const struct tide_engine_params *params)
{
    size_t steps = 1;
    enum tide_err err = tide_promql_parse_within(params->expr, eval->limits, eval->memory.arena,
                                                 &eval->query, &eval->diag);

    if (err != TIDE_OK)
        return err;
    if (!params->instant) {
        if (params->step_ms <= 0 || params->end_ms < params->start_ms)
            return tide__eval_fail(
                eval, TIDE_ERR_INVALID,
                "a range query requires a positive step and an end that is not before its start");
        steps = (size_t)(((uint64_t)params->end_ms - (uint64_t)params->start_ms) /
                             (uint64_t)params->step_ms +
                         1);
        if (eval->query.root->type != TIDE_PROMQL_VECTOR &&
            eval->query.root->type != TIDE_PROMQL_SCALAR)
            return tide__eval_fail(
                eval, TIDE_ERR_INVALID,
                "invalid expression type \"%s\" for range query, must be Scalar or instant Vector",
                tide_promql_type_text(eval->query.root->type));
    }
    err = tide_promql_resolve(&eval->query, &eval->times, &eval->diag);
    if (err == TIDE_OK)
        err = tide__expr_info(eval);
    if (err == TIDE_OK)
        err = tide__grid_new(eval, params->start_ms, params->instant ? 1 : params->step_ms, steps,
                             &eval->grid);
    if (err == TIDE_OK && params->wants_node_stats)
        err = tide__node_stats_begin(eval);
    return err;
}

/* ---- Queries ---- */

void tide__engine_end(struct tide__eval *eval, enum tide_err err, struct tide_diag *diag)
{
    if (tide__is_memory_limit(eval, err)) /* An earlier message stays. */
        tide_diag_set(&eval->diag, "query exceeded the memory limit");
    if (err != TIDE_OK)
        tide_diag_set(diag, "%s",
                      eval->diag.text[0] != '\0' ? eval->diag.text : tide_err_text(err));
    tide_engine_result_free(&tide__result_of(eval)->base);
}

enum tide_err tide__engine_begin(struct tide_engine *engine,
                                 const struct tide_engine_params *params,
                                 const struct tide_source *source, struct tide_query_limits *limits,
                                 struct tide__eval **out, struct tide_diag *diag)
{
    struct tide__result *result;
    enum tide_err err = result_new(engine, params, source, limits, &result);

    if (err != TIDE_OK)
        return err;
    err = prepare(&result->eval, params);
    if (err == TIDE_OK)
        *out = &result->eval;
    else
        tide__engine_end(&result->eval, err, diag);
    return err;
}

bool tide__engine_pushes_down(const struct tide_engine *engine)
{
    return engine->uses_pushdown && tide_clock_mono_ms() >= engine->pushdown_from_ms;
}

/* Evaluates a query with pushdown. If an ingester does not support it, such as during an upgrade,
 * pushdown is paused. */
static enum tide_err run_with_pushdown(struct tide_engine *engine, struct tide__eval *eval)
{
    enum tide_err err = TIDE_OK;

    if (tide__engine_pushes_down(engine))
        err = tide__pushdown_plan(eval);
    if (err == TIDE_OK)
        err = tide__engine_run(eval);
    if (eval->pushdown_state.is_unsupported)
        atomic_store(&engine->pushdown_from_ms, tide_clock_mono_ms() + PUSHDOWN_PAUSE_MS);
    return err;
}

static bool note_response(void *found, const union tide_source_response *response)
{
    (void)response;
    *(bool *)found = true;
    return true;
}

/* Returns whether a query has read series, or might have without the optimizer. A metric is in use
 * even while the other side of its join is empty. */
static bool has_met_series(const struct tide__eval *eval)
{
    /* Only shards that have the tenant respond to this, and they need not list its blocks. */
    const struct tide_source_request request = {.kind = TIDE_REQUEST_DELAYS,
                                                .select = {.tenant = eval->tenant}};
    struct tide_diag diag = {""};
    bool found = atomic_load(&eval->limits->series) > 0;

    if (!found && eval->optimized != NULL && eval->source->request != NULL)
        (void)eval->source->request(eval->source->context, &request, eval->limits,
                                    (struct tide_response_sink){&found, note_response}, &diag);
    return found;
}

static void report_selectors(const struct tide_engine *engine, const struct tide__eval *eval,
                             const struct tide_expr *expr)
{
    const struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_SELECTOR)
        engine->selects(engine->selects_context, eval->tenant, &expr->u.selector);
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        report_selectors(engine, eval, child);
}

static uint64_t fallback_key(const struct tide_engine_params *params)
{
    const uint64_t period = (uint64_t)tide_clock_mono_ms() / FALLBACK_MS;

    return tide_hash64(params->expr, tide_hash64(params->tenant, period));
}

static bool may_optimize(const struct tide_engine *engine, const struct tide_engine_params *params)
{
    const uint64_t key = fallback_key(params);

    return engine->uses_optimizer && !params->no_optimizer &&
           atomic_load_explicit(&engine->fallbacks[key % FALLBACK_SLOTS], memory_order_relaxed) !=
               key;
}

static bool repeats_metric(const struct tide_promql *query)
{
    for (size_t i = 0; i < query->selector_count; i++)
        for (size_t k = 0; k < i; k++)
            if (tide_slice_eq(query->selectors[i]->u.selector.name,
                              query->selectors[k]->u.selector.name))
                return true;
    return false;
}

/* Returns whether an evaluation might have ended differently without the optimizer. */
static bool needs_fallback(const struct tide__eval *eval, enum tide_err err)
{
    if (eval->optimized == NULL)
        return false;
    /* Equal selectors count their series once, but not if they have other filters or guards. */
    if (err == TIDE_ERR_LIMIT)
        return atomic_load(&eval->limits->refused_bytes) == 0 && repeats_metric(&eval->query);
    /* Either a guard did not hold, or the query has errors, and the first one in the order of its
     * text must be reported. */
    return err == TIDE_ERR_EXECUTION;
}

/* Replaces an optimized evaluation that has failed. */
static enum tide_err fall_back(struct tide_engine *engine, enum tide_err why,
                               struct tide_engine_params params, const struct tide_source *source,
                               struct tide_query_limits *limits, struct tide_engine_result **out,
                               struct tide_diag *diag)
{
    const uint64_t key = fallback_key(&params);

    tide_metric_add(&fallbacks_total, 1);
    if (why != TIDE_ERR_LIMIT) /* A shorter range may be within the limits only if optimized. */
        atomic_store_explicit(&engine->fallbacks[key % FALLBACK_SLOTS], key, memory_order_relaxed);
    params.no_optimizer = true;
    return tide_engine_query(engine, &params, source, limits, out, diag);
}

enum tide_err tide_engine_query(struct tide_engine *engine, const struct tide_engine_params *params,
                                const struct tide_source *source, struct tide_query_limits *limits,
                                struct tide_engine_result **out, struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    struct tide__eval *eval;
    enum tide_err err = tide__engine_begin(engine, params, source, limits, &eval, diag);
    int64_t prepared_ns;
    uint64_t series, samples;

    if (err != TIDE_OK)
        return err;
    series = atomic_load(&eval->limits->series);
    samples = atomic_load(&eval->limits->samples);
    if (may_optimize(engine, params))
        err = tide__optimize(eval, engine->uses_pushdown);
    prepared_ns = tide_clock_mono_ns();
    if (err == TIDE_OK && eval->explains) {
        err = tide__explain(eval, engine->uses_pushdown, &tide__result_of(eval)->base.plan);
    } else if (err == TIDE_OK) {
        err = run_with_pushdown(engine, eval);
        if (err == TIDE_OK && engine->selects != NULL && !params->is_exploratory &&
            has_met_series(eval))
            report_selectors(engine, eval, eval->query.root);
    }
    if (needs_fallback(eval, err)) {
        atomic_store(&eval->limits->series, series);
        atomic_store(&eval->limits->samples, samples);
        tide__engine_end(eval, err, NULL);
        return fall_back(engine, err, *params, source, limits, out, diag);
    }
    if (err == TIDE_OK) {
        *out = &tide__result_of(eval)->base;
        (*out)->stats.prepare_ns = prepared_ns - start_ns;
        (*out)->stats.eval_ns = tide_clock_mono_ns() - prepared_ns;
    } else
        tide__engine_end(eval, err, diag);
    return err;
}

/* ---- Logs ---- */

void tide_engine_set_logql(struct tide_engine *engine, struct tide_logql_evaluator evaluator)
{
    engine->logql = evaluator;
}

static void use_logql_division(struct tide_expr *expr)
{
    struct tide_expr *child;

    if (expr->kind == TIDE_EXPR_BINARY && expr->u.binary.op == TIDE_OP_DIV)
        expr->u.binary.op = TIDE_OP_DIV_OR_NAN;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        use_logql_division(child);
}

enum tide_err tide_engine_query_logs(struct tide_engine *engine,
                                     const struct tide_engine_params *params,
                                     struct tide_logql_evaluator evaluator,
                                     struct tide_query_limits *limits,
                                     struct tide_engine_result **out, struct tide_diag *diag)
{
    static const struct tide_source no_source;
    struct tide__eval *eval;
    enum tide_err err = tide__engine_begin(engine, params, &no_source, limits, &eval, diag);

    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(eval->query.selector_count == 0);
    eval->logql = evaluator;
    use_logql_division(eval->query.root);
    err = tide__engine_run(eval);
    if (err == TIDE_OK)
        *out = &tide__result_of(eval)->base;
    else
        tide__engine_end(eval, err, diag);
    return err;
}

uint64_t tide_engine_cache_item_bytes_max(const struct tide_engine *engine)
{
    return engine->results == NULL ? 0 : tide__results_cache_item_bytes_max(engine->results);
}

bool tide_engine_cache_get(struct tide_engine *engine, struct tide_hash128 key,
                           struct tide_buf *out, uint64_t *epoch)
{
    struct tide__cached_result *cached = tide__results_cache_get(engine->results, key);

    if (cached == NULL)
        return false;
    tide_buf_slice(out, tide_buf_view(&cached->pieces));
    *epoch = cached->epoch;
    tide__cached_result_unref(cached);
    return true;
}

void tide_engine_cache_put(struct tide_engine *engine, struct tide_hash128 key,
                           struct tide_slice tenant, uint64_t epoch, struct tide_buf *result)
{
    struct tide__cached_result *cached = tide__cached_result_new();

    if (cached == NULL)
        return;
    cached->key = key;
    cached->tenant = tide_hash64(tenant, 0);
    cached->epoch = epoch;
    cached->pieces = *result;
    *result = (struct tide_buf){0};
    tide__results_cache_put(engine->results, cached);
}
