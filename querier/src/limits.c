/* The bounds of each call: those of the process, or of the tenant if it has its own, and queries of
 * the tenant that are rejected by their text. */
#include "loki/loki_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"

#include <inttypes.h>

/* ---- The bounds of a tenant ---- */

#define BOUND(own, bound)                                                                          \
    {                                                                                              \
        offsetof(struct tide_tenant_limits, own), sizeof((struct tide_tenant_limits){0}.own),      \
            offsetof(struct tide_querier_limits, bound)                                            \
    }

/* The limits of a tenant, which have 32 or 64 bits, and the bounds that they set, which have 64. */
static const struct bound {
    size_t own_offset, own_bytes, offset;
} BOUNDS[] = {
    BOUND(query_memory_bytes_max, memory_bytes_max),
    BOUND(query_samples_max, samples_max),
    BOUND(query_series_max, series_max),
    BOUND(query_range_max_ms, range_max_ms),
    BOUND(query_threads, threads_max),
    BOUND(logs_query_entries_max, entries_max),
    BOUND(logs_tails_max, tails_max),
    BOUND(traces_search_max, traces_max),
    BOUND(spans_per_trace_max, per_trace.spans_max),
    BOUND(bytes_per_trace_max, per_trace.bytes_max),
};

static uint64_t member_of(const void *limits, size_t offset, size_t bytes)
{
    const void *member = (const char *)limits + offset;

    return bytes == sizeof(uint32_t) ? *(const uint32_t *)member : *(const uint64_t *)member;
}

struct tide_querier_limits tide__tenant_query_limits(struct tide_querier *querier,
                                                     struct tide_slice tenants)
{
    const struct tide_querier_limits common = tide__process_limits(querier);
    struct tide_querier_limits bounds = common;
    struct tide_slice tenant;

    for (bool is_first = true; tide_tenant_next(&tenants, &tenant); is_first = false) {
        const struct tide_tenant_limits own =
            tide_limits_get(querier->options.tenant_limits, tenant);

        for (const struct bound *b = BOUNDS; b < BOUNDS + sizeof(BOUNDS) / sizeof(*b); b++) {
            uint64_t *lowest = (void *)((char *)&bounds + b->offset);
            uint64_t max = member_of(&own, b->own_offset, b->own_bytes);

            if (max == 0)
                max = member_of(&common, b->offset, sizeof(max));
            else if (max == UINT64_MAX)
                max = 0; /* The tenant has no limit. */
            if (is_first || *lowest == 0 || (max != 0 && max < *lowest))
                *lowest = max;
        }
    }
    return bounds;
}

uint32_t tide_querier_concurrent_max(void *context, struct tide_slice tenant)
{
    const struct tide_querier *querier = context;

    return tide_limits_get(querier->options.tenant_limits, tenant).query_concurrent_max;
}

/* ---- Errors ---- */

/* Returns the key that has set a bound, own_key if it is not that of the process. */
static const char *key_of(struct call *call, uint64_t bound, uint64_t common, const char *own_key,
                          const char *common_key)
{
    static const char prefix[] = "limits.tenants.";

    if (bound == common)
        return common_key;
    call->refused_by = own_key + sizeof(prefix) - 1;
    return own_key;
}

const char *tide__memory_limit_name(struct call *call)
{
    return key_of(call, call->bounds.memory_bytes_max,
                  tide__process_limits(call->querier).memory_bytes_max,
                  "limits.tenants.max_memory_per_query", "query.max_memory_per_query");
}

static void add_exceeded(struct call *call, const char *what, uint64_t max, const char *key)
{
    const struct tide_diag why = call->diag;

    call->diag.text[0] = '\0';
    tide_diag_set(&call->diag, "%s: the limit is %" PRIu64 " %s (%s)", why.text, max, what, key);
}

static bool exceeds(const _Atomic uint64_t *used, uint64_t max)
{
    return max > 0 && atomic_load_explicit(used, memory_order_relaxed) > max;
}

void tide__limits_explain(struct call *call)
{
    const struct tide_querier_limits common = tide__process_limits(call->querier);
    const struct tide_query_limits *limits = &call->limits;
    struct tide_slice tenants = call->tenant, payer;

    if (exceeds(&limits->samples, limits->samples_max))
        add_exceeded(call, "samples", limits->samples_max,
                     key_of(call, call->bounds.samples_max, common.samples_max,
                            "limits.tenants.max_samples_per_query", "query.max_samples"));
    if (exceeds(&limits->series, limits->series_max))
        add_exceeded(call, "series", limits->series_max,
                     key_of(call, call->bounds.series_max, common.series_max,
                            "limits.tenants.max_fetched_series_per_query",
                            "query.max_fetched_series_per_query"));
    if (call->refused_by != NULL && call->querier->options.tenant_usage != NULL &&
        tide_tenant_next(&tenants, &payer))
        tide_usage_reject(call->querier->options.tenant_usage, payer, call->refused_by, 1,
                          call->diag.text, tide_clock_mono_ms());
}

/* ---- Queries that are rejected ---- */

static int64_t longer(int64_t a_ms, int64_t b_ms)
{
    return a_ms > b_ms ? a_ms : b_ms;
}

/* Returns the longest range of samples that one step of the query reads, without the lookback. */
static int64_t window_of(const struct tide_expr *expr)
{
    const struct tide_expr *child;
    int64_t window_ms = 0;

    if (expr->kind == TIDE_EXPR_MATRIX)
        return expr->u.matrix.range_ms;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        window_ms = longer(window_ms, window_of(child));
    if (expr->kind == TIDE_EXPR_SUBQUERY &&
        __builtin_add_overflow(window_ms, expr->u.subquery.range_ms, &window_ms))
        window_ms = INT64_MAX;
    return window_ms;
}

enum tide_err tide__range_check(struct call *call, int64_t range_ms)
{
    char range[64], max[64];

    if (call->bounds.range_max_ms == 0 || range_ms <= call->bounds.range_max_ms)
        return TIDE_OK;
    call->refused_by = "max_total_query_length";
    range[tide_duration_format(range_ms, range)] = '\0';
    max[tide_duration_format(call->bounds.range_max_ms, max)] = '\0';
    return tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                         "the query reads samples of %s, and the limit is %s "
                         "(max_total_query_length in limits or limits.tenants)",
                         range, max);
}

enum tide_err tide__blocked_check(struct call *call, struct tide_slice text)
{
    struct tide_slice tenants = call->tenant, tenant;
    struct tide_diag pattern = {{0}};

    while (tide_tenant_next(&tenants, &tenant)) {
        if (!tide_limits_is_query_blocked(call->querier->options.tenant_limits, tenant, text,
                                          &pattern))
            continue;
        call->refused_by = "blocked_queries";
        return tide_diag_err(&call->diag, TIDE_ERR_LIMIT,
                             "queries like this are blocked for tenant %.*s: the pattern is %s "
                             "(blocked_queries in limits or limits.tenants)",
                             TIDE_SLICE_ARGS(tenant), pattern.text);
    }
    return TIDE_OK;
}

bool tide__blocks_some(const struct call *call)
{
    struct tide_slice tenants = call->tenant, tenant;
    bool some = false;

    while (!some && tide_tenant_next(&tenants, &tenant))
        some = tide_limits_has_blocked_queries(call->querier->options.tenant_limits, tenant);
    return some;
}

/* Checks the arguments of logql() as if they were queries of their own. */
static enum tide_err check_logql(struct call *call, const struct tide_expr *expr, bool is_argument)
{
    const struct tide_expr *child;
    enum tide_err err = TIDE_OK;

    if (is_argument && expr->kind == TIDE_EXPR_STRING)
        return tide__loki_admit(call, &(struct tide_logs_params){.expr = expr->u.string}, false);
    is_argument |= expr->kind == TIDE_EXPR_CALL && expr->u.call.fn == TIDE_FN_LOGQL;
    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
        err = check_logql(call, child, is_argument);
    return err;
}

enum tide_err tide__query_admit(struct call *call, const struct tide_engine_params *params)
{
    const struct tide_promql_times times = {params->start_ms,
                                            params->instant ? params->start_ms : params->end_ms,
                                            params->instant ? 0 : params->step_ms};
    const int64_t span_ms = times.end_ms - times.start_ms; /* Times have 62 bits. */
    const bool blocks = tide__blocks_some(call);
    struct tide_arena *arena;
    struct tide_buf text = {0};
    struct tide_promql query;
    enum tide_err err = TIDE_OK;

    if (!blocks && call->bounds.range_max_ms == 0)
        return TIDE_OK;
    arena = tide_arena_new(call->bounds.memory_bytes_max);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    /* The engine finds the same errors of the query, and explains them. */
    if (tide_promql_parse_within(params->expr, &call->limits, arena, &query, NULL) == TIDE_OK) {
        if (tide_promql_resolve(&query, &times, NULL) == TIDE_OK)
            err = tide__range_check(call, longer(span_ms, window_of(query.root)));
        if (err == TIDE_OK)
            err = check_logql(call, query.root, false);
        if (err == TIDE_OK && blocks) {
            /* So blanks and the order of clauses make no difference. */
            tide_promql_print(query.root, &text);
            err = tide_buf_ok(&text);
        }
        if (err == TIDE_OK && blocks)
            err = tide__blocked_check(call, tide_buf_view(&text));
        if (err == TIDE_OK && blocks)
            err = tide__blocked_check(call, params->expr);
        tide_promql_release(&query);
    }
    tide_buf_deinit(&text);
    tide_arena_free(arena);
    return err;
}
