#include "tide/promql/sample_range.h"

#include "tide/base/integer.h"

/* Results with longer ranges and offsets (about 140 years) are not cached. */
#define NEEDS_MS_MAX ((int64_t)1 << 42)

/* Moves the window of a selector or a subquery, and makes it longer. Returns false if its time does
 * not depend on the step. */
static bool extend(const struct tide_shift *shift, int64_t range_ms,
                   struct tide_promql_sample_range *needs)
{
    if (shift->at != TIDE_AT_NONE || range_ms > NEEDS_MS_MAX || shift->offset_ms > NEEDS_MS_MAX ||
        shift->offset_ms < -NEEDS_MS_MAX)
        return false;
    needs->before_ms = tide_max_i64(needs->before_ms + range_ms + shift->offset_ms, 0);
    needs->after_ms = tide_max_i64(needs->after_ms - shift->offset_ms, 0);
    return needs->before_ms <= NEEDS_MS_MAX && needs->after_ms <= NEEDS_MS_MAX;
}

static bool needs_of_selector(const struct tide_selector *selector, int64_t lookback_ms,
                              int64_t range_ms, struct tide_promql_sample_range *needs)
{
    /* Range selectors look at a sample before their window in some cases. */
    needs->before_ms = lookback_ms;
    needs->after_ms = selector->smoothed ? lookback_ms : 0;
    return extend(&selector->shift, range_ms, needs);
}

bool tide_promql_sample_range(const struct tide_expr *expr, int64_t lookback_ms,
                              struct tide_promql_sample_range *out)
{
    const struct tide_expr *child;

    *out = (struct tide_promql_sample_range){0, 0};
    if (expr->kind == TIDE_EXPR_SELECTOR)
        return needs_of_selector(&expr->u.selector, lookback_ms, 0, out);
    if (expr->kind == TIDE_EXPR_MATRIX)
        return needs_of_selector(&expr->u.matrix.selector->u.selector, lookback_ms,
                                 expr->u.matrix.range_ms, out);
    if (expr->kind == TIDE_EXPR_CALL &&
        (tide_call_properties(expr)->depends == TIDE_DEPENDS_QUERY ||
         tide_call_properties(expr)->depends == TIDE_DEPENDS_LOGS))
        return false;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++) {
        struct tide_promql_sample_range needs;

        if (!tide_promql_sample_range(child, lookback_ms, &needs))
            return false;
        out->before_ms = tide_max_i64(out->before_ms, needs.before_ms);
        out->after_ms = tide_max_i64(out->after_ms, needs.after_ms);
    }
    if (expr->kind == TIDE_EXPR_SUBQUERY)
        return extend(&expr->u.subquery.shift, expr->u.subquery.range_ms, out);
    /* The info series are selected at the time of the first selector in the argument. */
    if (expr->kind == TIDE_EXPR_CALL && tide_call_properties(expr)->series == TIDE_SERIES_JOINED)
        out->before_ms += lookback_ms;
    return true;
}
