/* Rejects a query of PromQL or LogQL before it runs: for its time range, for the number of entries
 * that it asks for, or because the tenant's configuration blocks its text. */
#include "querier_private.h"

#include "tide/base/integer.h"
#include "tide/base/number.h"
#include "tide/logengine/engine.h"
#include "tide/logql/parse.h"

#include <stdckdint.h>

/* ---- All languages ---- */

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
    struct tide_slice tenants = call->tenant_names, tenant;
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
    struct tide_slice tenants = call->tenant_names, tenant;
    bool some = false;

    while (!some && tide_tenant_next(&tenants, &tenant))
        some = tide_limits_has_blocked_queries(call->querier->options.tenant_limits, tenant);
    return some;
}

/* ---- LogQL ---- */

/* Checks the time ranges that the leaves of an expression read. */
static enum tide_err check_ranges(struct call *call, const struct tide_logql_expr *expr)
{
    enum tide_err err;

    switch (expr->kind) {
    case TIDE_LOGQL_RANGE:
        return tide__range_check(call, tide_logs_ms(expr->u.range.range_ns));
    case TIDE_LOGQL_AGGREGATION:
        return check_ranges(call, expr->u.aggregation.expr);
    case TIDE_LOGQL_LABEL_REPLACE:
        return check_ranges(call, expr->u.label_replace.expr);
    case TIDE_LOGQL_BINARY:
        err = check_ranges(call, expr->u.binary.lhs);
        return err == TIDE_OK ? check_ranges(call, expr->u.binary.rhs) : err;
    default:
        return TIDE_OK;
    }
}

static enum tide_err check_limit(struct call *call, uint32_t limit)
{
    const uint64_t max = call->bounds.entries_max;

    if (max == 0 || limit <= max)
        return TIDE_OK;
    call->refused_by = "max_entries_limit_per_query";
    return tide_diag_err(
        &call->diag, TIDE_ERR_LIMIT,
        "max entries limit per query exceeded: the query asks for %u entries, and "
        "the limit is %llu (max_entries_limit_per_query in logs or limits.tenants)",
        limit, (unsigned long long)max);
}

static enum tide_err check_blocked(struct call *call, struct tide_slice text,
                                   const struct tide_logql_expr *root)
{
    struct tide_buf printed = {0};
    enum tide_err err;

    if (!tide__blocks_some(call))
        return TIDE_OK;
    tide_logql_print(root, &printed);
    err = tide_buf_ok(&printed);
    if (err == TIDE_OK)
        err = tide__blocked_check(call, tide_buf_view(&printed));
    tide_buf_deinit(&printed);
    return err == TIDE_OK ? tide__blocked_check(call, text) : err;
}

enum tide_err tide__logql_admit(struct call *call, const struct tide_logs_params *params,
                                bool needs_lines)
{
    struct tide_logql query;
    enum tide_err err =
        tide_logql_parse(params->expr, &call->limits, call->memory.arena, &query, &call->diag);

    if (err != TIDE_OK)
        return err;
    if (query.root->kind == TIDE_LOGQL_LOG)
        err = check_limit(call, params->limit);
    else if (needs_lines)
        err = tide_diag_err(&call->diag, TIDE_ERR_INVALID,
                            "this endpoint needs a log query, not a metric query");
    if (err == TIDE_OK)
        err = check_ranges(call, query.root);
    if (err == TIDE_OK)
        err = check_blocked(call, params->expr, query.root);
    tide_logql_release(&query);
    return err;
}

/* ---- PromQL ---- */

/* Returns the longest range of samples that one step of the query reads, without the lookback. */
static int64_t window_of(const struct tide_expr *expr)
{
    const struct tide_expr *child;
    int64_t window_ms = 0;

    if (expr->kind == TIDE_EXPR_MATRIX)
        return expr->u.matrix.range_ms;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        window_ms = tide_max_i64(window_ms, window_of(child));
    if (expr->kind == TIDE_EXPR_SUBQUERY &&
        ckd_add(&window_ms, window_ms, expr->u.subquery.range_ms))
        window_ms = INT64_MAX;
    return window_ms;
}

/* Checks the arguments of logql() as if they were queries of their own. */
static enum tide_err check_logql(struct call *call, const struct tide_expr *expr, bool is_argument)
{
    const struct tide_expr *child;
    enum tide_err err = TIDE_OK;

    if (is_argument && expr->kind == TIDE_EXPR_STRING)
        return tide__logql_admit(call, &(struct tide_logs_params){.expr = expr->u.string}, false);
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
            err = tide__range_check(call, tide_max_i64(span_ms, window_of(query.root)));
        /* If logs are turned off, no client may reach the parser of LogQL. */
        if (err == TIDE_OK && call->querier->options.logs != NULL)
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
