/* Makes the query of an indicator count the value with which a counter first appears. Client
 * libraries create the series of an error when it first happens, and rate() sees only what follows.
 * The value counts only if the target was there before, or if a start timestamp says so. Otherwise
 * a whole lifetime would count as new. */
#include "slo_private.h"

#include "tide/base/text.h"
#include "tide/model/sample.h"
#include "tide/promql/parse.h"

struct rewrite {
    struct tide_slice text;
    size_t at; /* So much of the text has been copied. */
    struct tide_buf *out;
};

/* Returns the argument of a call of rate() or increase() on a plain range, or NULL. */
static const struct tide_matrix *counter_of(const struct tide_expr *expr)
{
    const struct tide_matrix *matrix;
    const struct tide_selector *selector;

    if (expr->kind != TIDE_EXPR_CALL || tide_call_properties(expr)->reads != TIDE_READS_COUNTER ||
        expr->u.call.args[0]->kind != TIDE_EXPR_MATRIX)
        return NULL;
    matrix = &expr->u.call.args[0]->u.matrix;
    selector = &matrix->selector->u.selector;
    return matrix->range->op == TIDE_DURATION_NUMBER && selector->shift.at == TIDE_AT_NONE &&
                   selector->shift.offset == NULL && !selector->smoothed
               ? matrix
               : NULL;
}

/* What shows that a series is a new counter. */
enum evidence { BY_TARGET, BY_START };

/* Appends the series that begin within the range, in the unit of the call: their first values if
 * their target shows it, and their last ones if their start does. One that was there within the
 * lookback before has been reset, which the call sees by itself. */
static void print_new_series(const struct tide_expr *call, const struct tide_matrix *matrix,
                             enum evidence evidence, struct tide_buf *out)
{
    const double seconds = matrix->range->seconds;
    struct tide_expr selector = *matrix->selector;

    selector.u.selector.anchored = false;
    tide_buf_str(out, evidence == BY_TARGET ? "(first_over_time(" : "(last_over_time(");
    tide_promql_print(&selector, out);
    tide_buf_printf(out, "[%.15g]) unless last_over_time(", seconds);
    tide_promql_print(&selector, out);
    tide_buf_printf(out, "[5m] offset %.15g) and ", seconds);
    if (evidence == BY_TARGET) {
        tide_buf_printf(out,
                        "on (job, instance) (up offset %.15g == 1 or target_info offset %.15g)",
                        seconds, seconds);
        /* The call has counted the first point of deltas, which have this label. */
        tide_buf_str(out, " and on (" TIDE_LABEL_TEMPORALITY ") vector(1)");
    } else {
        tide_buf_str(out, "start_timestamp(");
        tide_promql_print(&selector, out);
        tide_buf_printf(out, ") > 0 > time() - %.15g", seconds); /* 0: it has none. */
    }
    tide_buf_printf(out, ") / %.15g",
                    tide_call_properties(call)->events == TIDE_EVENTS_RATE ? seconds : 1);
}

static void rewrite(struct rewrite *r, const struct tide_expr *expr)
{
    const struct tide_matrix *matrix = counter_of(expr);
    const struct tide_slice call = {r->text.ptr + expr->pos.start, expr->pos.end - expr->pos.start};
    const struct tide_expr *child;

    for (size_t i = 0; matrix == NULL && (child = tide_expr_child(expr, i)) != NULL; i++)
        rewrite(r, child);
    if (matrix == NULL || expr->pos.start < r->at)
        return;
    tide_buf_add(r->out, r->text.ptr + r->at, expr->pos.start - r->at);
    r->at = expr->pos.end;
    /* With query.use_start_timestamps the call has counted from the start, so nothing is added to
     * it: the larger value counts. */
    tide_buf_printf(r->out, "(%.*s >= ", TIDE_SLICE_ARGS(call));
    print_new_series(expr, matrix, BY_START, r->out);
    tide_buf_str(r->out, " or ");
    print_new_series(expr, matrix, BY_START, r->out);
    /* No fill(0), which cannot be added to a histogram. */
    tide_buf_printf(r->out, " or %.*s + ", TIDE_SLICE_ARGS(call));
    print_new_series(expr, matrix, BY_TARGET, r->out);
    tide_buf_printf(r->out, " or %.*s or ", TIDE_SLICE_ARGS(call));
    print_new_series(expr, matrix, BY_TARGET, r->out);
    tide_buf_str(r->out, ")");
}

enum tide_err tide__sli_count_new_series(struct tide_slice text, struct tide_arena *arena,
                                         struct tide_buf *out)
{
    struct rewrite r = {.text = text, .out = out};
    struct tide_promql query;
    const enum tide_err err = tide_promql_parse(text, arena, &query, NULL);

    if (err != TIDE_OK)
        return err;
    rewrite(&r, query.root);
    tide_buf_slice(out, tide_slice_from(text, r.at));
    tide_promql_release(&query);
    return tide_buf_ok(out);
}
