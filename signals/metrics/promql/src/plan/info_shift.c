/* Finds the time at which info() reads its info series. */
#include "plan_private.h"

#include "tide/base/integer.h"

/* The time shift that the selectors of an expression have in common. */
struct common_shift {
    struct tide_shift shift;
    bool found, differs;
};

/* Returns the shift of a selector or subquery within subqueries that add up to `outer`. */
static struct tide_shift shift_within(struct tide_shift own, const struct tide_shift *outer)
{
    if (own.at == TIDE_AT_NONE) {
        own.offset_ms = tide_saturating_add(own.offset_ms, outer->offset_ms);
        own.at = outer->at;
        own.at_ms = outer->at_ms;
    }
    return own;
}

static void common_shift_add(struct common_shift *common, const struct tide_expr *expr,
                             const struct tide_shift *outer)
{
    const bool is_info =
        expr->kind == TIDE_EXPR_CALL && tide_call_properties(expr)->series == TIDE_SERIES_JOINED;
    struct tide_shift shift = *outer;
    const struct tide_expr *child;
    bool has_vector = false;

    if (expr->kind == TIDE_EXPR_SELECTOR) {
        shift = shift_within(expr->u.selector.shift, outer);
        common->differs |=
            common->found && ((shift.at == TIDE_AT_NONE) != (common->shift.at == TIDE_AT_NONE) ||
                              tide__shifted(&shift, 0) != tide__shifted(&common->shift, 0));
        common->shift = shift;
        common->found = true;
        return;
    }
    if (expr->kind == TIDE_EXPR_SUBQUERY)
        shift = shift_within(expr->u.subquery.shift, outer);
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++) {
        /* The second argument of info() only looks like a selector. */
        if ((child->type != TIDE_PROMQL_VECTOR && child->type != TIDE_PROMQL_MATRIX) ||
            (is_info && i > 0))
            continue;
        has_vector = true;
        common_shift_add(common, child, &shift);
    }
    common->differs |= !has_vector;
}

bool tide__info_shift(const struct tide_expr *expr, struct tide_shift *out)
{
    struct common_shift common = {.found = false};

    common_shift_add(&common, expr, &(struct tide_shift){.at = TIDE_AT_NONE});
    if (!common.differs)
        *out = common.shift;
    return !common.differs;
}
