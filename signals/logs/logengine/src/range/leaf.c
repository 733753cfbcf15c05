#include "leaf_private.h"

#include "request_private.h"

#include "tide/base/assert.h"

#include <stdckdint.h>

/* Returns the vector aggregation whose value over several series is that of the range aggregation
 * over all their entries, or TIDE_LOGQL_VECTOR_OPS. */
static enum tide_logql_vector_op merging_op(const struct tide_logql_range *range)
{
    switch (range->op) {
    case TIDE_LOGQL_COUNT_OVER_TIME:
    case TIDE_LOGQL_BYTES_OVER_TIME:
    case TIDE_LOGQL_BYTES_RATE:
    case TIDE_LOGQL_RATE:
    case TIDE_LOGQL_SUM_OVER_TIME:
        return TIDE_LOGQL_SUM;
    case TIDE_LOGQL_MIN_OVER_TIME:
        return TIDE_LOGQL_MIN;
    case TIDE_LOGQL_MAX_OVER_TIME:
        return TIDE_LOGQL_MAX;
    default:
        return TIDE_LOGQL_VECTOR_OPS;
    }
}

bool tide__leaf_of(const struct tide_logql_expr *expr, struct tide__leaf *out)
{
    const struct tide_logql_aggregation *outer = &expr->u.aggregation;

    if (expr->kind == TIDE_LOGQL_RANGE) {
        *out = (struct tide__leaf){&expr->u.range, expr->u.range.grouping};
        if (expr->u.range.op == TIDE_LOGQL_ABSENT_OVER_TIME)
            out->grouping.written = true;
        return true;
    }
    if (expr->kind != TIDE_LOGQL_AGGREGATION || outer->expr->kind != TIDE_LOGQL_RANGE ||
        outer->expr->u.range.grouping.written || merging_op(&outer->expr->u.range) != outer->op)
        return false;
    *out = (struct tide__leaf){&outer->expr->u.range, outer->grouping};
    out->grouping.written = true;
    return true;
}

enum tide_err tide__windows_init(struct tide__windows *windows,
                                 const struct tide_logql_range *range, int64_t first_step_ns,
                                 int64_t step_ns, uint64_t count, struct tide_diag *diag)
{
    int64_t first_end_ns, start_ns, span_ns, end_ns;

    if (count == 0 || count > TIDE__STEPS_MAX || step_ns <= 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "a range aggregation needs a positive step, and at most %u steps",
                             TIDE__STEPS_MAX);
    if (ckd_sub(&first_end_ns, first_step_ns, range->offset_ns) ||
        ckd_sub(&start_ns, first_end_ns, range->range_ns) ||
        ckd_mul(&span_ns, step_ns, (int64_t)count - 1) ||
        ckd_add(&span_ns, span_ns, range->range_ns) || ckd_add(&span_ns, span_ns, 1) ||
        ckd_add(&end_ns, start_ns, span_ns))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the times of %s are out of range: check its range and offset",
                             tide_logql_range_op_text(range->op));
    *windows = (struct tide__windows){start_ns, range->range_ns, step_ns, (uint32_t)count, end_ns};
    return TIDE_OK;
}

struct tide__pane tide__pane_at(const struct tide__windows *windows, int64_t time_ns)
{
    const int64_t base_ns = windows->start_ns + 1, step = windows->step_ns;
    const int64_t range = windows->range_ns;
    int64_t at, first, last, from, to;

    TIDE_ASSERT(time_ns >= base_ns);
    TIDE_ASSERT(time_ns < windows->end_ns);
    at = time_ns - base_ns;
    /* The first window that has not ended, and the last one that has begun. */
    first = at < range ? 0 : (at - range) / step + 1;
    last = at / step < windows->count ? at / step : windows->count - 1;
    from = last * step;
    to = first * step + range;
    if (first > 0 && to - step > from)
        from = to - step;
    if (last + 1 < windows->count && (last + 1) * step < to)
        to = (last + 1) * step;
    return (struct tide__pane){(uint32_t)(first + last), first <= last, base_ns + from,
                               base_ns + to};
}
