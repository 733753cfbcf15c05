/* The engine, and the attempts in which it evaluates a query. */
#include "query_private.h"

#include "cache/results_cache_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* See tide_engine_options.matrix_bytes_max. An operator holds three matrices at a time. */
#define MATRIX_BYTES_MAX (UINT64_C(256) << 20)
#define MATRIX_MEMORY_PART 4

#define LOOKBACK_MS_DEFAULT INT64_C(300000)
#define SUBQUERY_STEP_MS_DEFAULT INT64_C(60000)

/* A guard that has failed is left out of its query for up to this long, so that a rule or a panel
 * is not evaluated twice each time. The engine remembers about this many guards. */
#define REFUTED_MS 600000
#define REFUTED_SLOTS 1024

TIDE_COUNTER(fallbacks_total, "tide_promql_optimizer_fallbacks_total", "",
             "Optimized queries that were evaluated again with fewer rewrites.");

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
    _Atomic uint64_t refuted[REFUTED_SLOTS]; /* See refuted_key(). Relaxed: they are hints. */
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

/* ---- Queries ---- */

static uint64_t matrix_bytes_of(const struct tide_engine *engine,
                                const struct tide_query_limits *limits)
{
    const uint64_t part = limits->memory_bytes_max / MATRIX_MEMORY_PART;

    if (engine->matrix_bytes_max != 0)
        return engine->matrix_bytes_max;
    return part > 0 && part < MATRIX_BYTES_MAX ? part : MATRIX_BYTES_MAX;
}

enum tide_err tide__query_new(struct tide_engine *engine, const struct tide_engine_params *params,
                              const struct tide_source *source, struct tide_query_limits *limits,
                              struct tide__query **out)
{
    const unsigned threads = tide_thread_pool_threads(engine->pool);
    struct tide__query *query = tide_mem_new(sizeof(*query));
    struct tide__eval *eval;

    if (query == NULL)
        return TIDE_ERR_NO_MEMORY;
    eval = &query->eval;
    eval->settings = (struct tide__settings){
        .tenant = params->tenant,
        .times = {params->start_ms, params->instant ? params->start_ms : params->end_ms,
                  params->instant ? 0 : params->step_ms},
        .lookback_ms = params->lookback_ms > 0 ? params->lookback_ms : engine->lookback_ms,
        .subquery_step_ms = engine->subquery_step_ms,
        .resolution_max_ms = params->resolution_max_ms,
        .instant = params->instant,
        .no_cache = params->no_cache || params->wants_sample_stats ||
                    (params->disabled_passes & TIDE_PASS_BIT(TIDE_PASS_RESULTS_CACHE)) != 0,
        .use_start_timestamps = engine->use_start_timestamps,
        .wants_sample_stats = params->wants_sample_stats,
        .explains = params->explains,
    };
    eval->pool = engine->pool;
    eval->slot_count =
        params->threads_max > 0 && params->threads_max < threads ? params->threads_max : threads;
    eval->stats = &query->stats;
    query->raw.limits = limits != NULL ? limits : &query->own_limits;
    query->storage.eval = eval;
    query->storage.source = source;
    query->cache.results = eval->settings.no_cache ? NULL : engine->results;
    query->execution = (struct tide__execution){.eval = eval,
                                                .operators = tide__operators,
                                                .storage = &query->storage,
                                                .logql = engine->logql,
                                                .cache = &query->cache,
                                                .pushdown = &query->pushdown};
    if (tide__eval_init(eval, query->raw.limits) != TIDE_OK) {
        tide_engine_result_free(&query->result);
        return TIDE_ERR_NO_MEMORY;
    }
    eval->splitting.matrix_bytes_max = matrix_bytes_of(engine, eval->limits);
    *out = query;
    return TIDE_OK;
}

bool tide__engine_pushes_down(const struct tide_engine *engine)
{
    return engine->uses_pushdown && tide_clock_mono_ms() >= engine->pushdown_from_ms;
}

/* ---- Which metrics are in use ---- */

static bool note_response(void *found, const union tide_source_response *response)
{
    (void)response;
    *(bool *)found = true;
    return true;
}

/* Returns whether a query has read series, or might have without the optimizer. A metric is in use
 * even while the other side of its join is empty. */
static bool has_met_series(const struct tide__query *query)
{
    const struct tide_source *source = query->storage.source;
    /* Only shards that have the tenant respond to this, and they need not list its blocks. */
    const struct tide_source_request request = {.kind = TIDE_REQUEST_DELAYS,
                                                .select = {.tenant = query->eval.settings.tenant}};
    struct tide_diag diag = {""};
    bool found = atomic_load(&query->eval.limits->series) > 0;

    if (!found && query->plan.is_optimized && source->request != NULL)
        (void)source->request(source->context, &request, query->eval.limits,
                              (struct tide_response_sink){&found, note_response}, &diag);
    return found;
}

static void report_selectors(const struct tide_engine *engine, const struct tide__query *query)
{
    for (size_t i = 0; i < query->syntax.selector_count; i++)
        engine->selects(engine->selects_context, query->eval.settings.tenant,
                        &query->syntax.selectors[i]->u.selector);
}

/* ---- The options of the planner ---- */

/* The guards that were refuted for a query are in consecutive slots from its key on. Each slot has
 * the upper half of the key and the guard. The key changes with the time, so they expire. */
static uint64_t refuted_key(const struct tide_engine_params *params, int64_t now_ms)
{
    return tide_hash64(params->expr, tide_hash64(params->tenant, (uint64_t)now_ms / REFUTED_MS));
}

static void recall_refuted(const struct tide_engine *engine, uint64_t key,
                           struct tide__plan_options *options)
{
    while (options->refuted_count < TIDE__REFUTED_MAX) {
        const uint64_t slot = atomic_load_explicit(
            &engine->refuted[(key + options->refuted_count) % REFUTED_SLOTS], memory_order_relaxed);

        if (slot == 0 || slot >> 32 != key >> 32)
            return;
        options->refuted[options->refuted_count++] = (uint32_t)slot;
    }
}

static void add_refuted(struct tide_engine *engine, uint64_t key, uint32_t guard,
                        struct tide__plan_options *options)
{
    atomic_store_explicit(&engine->refuted[(key + options->refuted_count) % REFUTED_SLOTS],
                          (key >> 32 << 32) | guard, memory_order_relaxed);
    options->refuted[options->refuted_count++] = guard;
}

static struct tide__plan_options first_options(const struct tide_engine *engine,
                                               const struct tide_engine_params *params,
                                               int64_t now_ms)
{
    const bool is_wanted = (params->disabled_passes & TIDE_PASS_BIT(TIDE_PASS_PUSHDOWN)) == 0;
    /* Only the ingesters can count what a query would read. */
    const bool asks_ingesters =
        engine->uses_pushdown &&
        (params->explains || (is_wanted && now_ms >= engine->pushdown_from_ms));
    struct tide__plan_options options = {.disabled_passes = params->disabled_passes};

    recall_refuted(engine, refuted_key(params, now_ms), &options);
    if (!engine->uses_optimizer)
        options.disabled_passes |= TIDE_PASSES_OPTIMIZER;
    if (!asks_ingesters || !is_wanted)
        options.disabled_passes |= TIDE_PASS_BIT(TIDE_PASS_PUSHDOWN) | TIDE_PASSES_WIDER_PUSHDOWN;
    return options;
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

/* Returns whether an optimized evaluation might have ended differently as written. */
static bool may_end_differently(const struct tide__query *query, enum tide_err err)
{
    /* Equal selectors count their series once, but not if they have other filters or guards. */
    if (err == TIDE_ERR_LIMIT)
        return atomic_load(&query->eval.limits->refused_bytes) == 0 &&
               repeats_metric(&query->syntax);
    /* Either a guard did not hold, or the query has errors, and the first one in the order of its
     * text must be reported. */
    return err == TIDE_ERR_EXECUTION;
}

/* Changes the options after a failed evaluation if another plan may end differently. Each change
 * can happen only a few times. */
static bool revise_options(struct tide_engine *engine, const struct tide_engine_params *params,
                           const struct tide__query *query, enum tide_err err,
                           struct tide__plan_options *options)
{
    const uint32_t guard = query->storage.refuted_guard;
    const bool refutes =
        err == TIDE_ERR_EXECUTION && guard != 0 && options->refuted_count < TIDE__REFUTED_MAX;

    if (!query->plan.is_optimized || !may_end_differently(query, err))
        return false;
    tide_metric_add(&fallbacks_total, 1);
    if (refutes)
        add_refuted(engine, refuted_key(params, tide_clock_mono_ms()), guard, options);
    else
        options->disabled_passes |= TIDE_PASSES_OPTIMIZER;
    return true;
}

/* Plans and executes a new query. */
static enum tide_err evaluate(struct tide_engine *engine, const struct tide_engine_params *params,
                              const struct tide__plan_options *options, struct tide__query *query)
{
    const int64_t start_ns = tide_clock_mono_ns();
    int64_t prepared_ns;
    enum tide_err err = tide__query_parse(query, params);

    if (query->eval.limits->missing != NULL) /* A result that lacks shards is not one for others. */
        query->cache.results = NULL;
    if (err == TIDE_OK)
        err = tide__query_plan(query, options, params->wants_node_stats);
    if (err != TIDE_OK)
        return err;
    prepared_ns = tide_clock_mono_ns();
    err = params->explains ? tide__query_explain(query, engine->uses_pushdown)
                           : tide__query_run(query);
    if (query->pushdown.is_unsupported)
        atomic_store(&engine->pushdown_from_ms, tide_clock_mono_ms() + PUSHDOWN_PAUSE_MS);
    if (err == TIDE_OK && engine->selects != NULL && !params->explains && !params->is_exploratory &&
        has_met_series(query))
        report_selectors(engine, query);
    query->result.stats.prepare_ns = prepared_ns - start_ns;
    query->result.stats.eval_ns = tide_clock_mono_ns() - prepared_ns;
    return err;
}

enum tide_err tide_engine_query(struct tide_engine *engine, const struct tide_engine_params *params,
                                const struct tide_source *source, struct tide_query_limits *limits,
                                struct tide_engine_result **out, struct tide_diag *diag)
{
    const uint64_t series = limits == NULL ? 0 : atomic_load(&limits->series);
    const uint64_t samples = limits == NULL ? 0 : atomic_load(&limits->samples);
    struct tide__plan_options options = first_options(engine, params, tide_clock_mono_ms());

    for (;;) {
        struct tide__query *query = NULL;
        enum tide_err err = tide__query_new(engine, params, source, limits, &query);

        if (err != TIDE_OK)
            return err;
        err = evaluate(engine, params, &options, query);
        if (err == TIDE_OK) {
            *out = &query->result;
            return TIDE_OK;
        }
        if (!revise_options(engine, params, query, err, &options)) {
            tide__query_end(query, err, diag);
            return err;
        }
        atomic_store(&query->eval.limits->series, series);
        atomic_store(&query->eval.limits->samples, samples);
        tide__query_end(query, err, NULL);
    }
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
    const struct tide__plan_options options = {.disabled_passes =
                                                   params->disabled_passes | TIDE_PASSES_OPTIMIZER |
                                                   TIDE_PASS_BIT(TIDE_PASS_PUSHDOWN)};
    struct tide__query *query = NULL;
    enum tide_err err = tide__query_new(engine, params, &no_source, limits, &query);

    if (err != TIDE_OK)
        return err;
    query->execution.logql = evaluator;
    err = tide__query_parse(query, params);
    if (err == TIDE_OK) {
        TIDE_ASSERT(query->syntax.selector_count == 0);
        use_logql_division(query->syntax.root);
        err = tide__query_plan(query, &options, params->wants_node_stats);
    }
    if (err == TIDE_OK)
        err = tide__query_run(query);
    if (err == TIDE_OK)
        *out = &query->result;
    else
        tide__query_end(query, err, diag);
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
