#include "tide/loadtest/query_probe.h"

#include "tide/promql/functions.h"
#include "tide/promql/parse.h"

#include <math.h>

/* A century. Nested windows and offsets could otherwise overflow their sum. */
#define LOOKBACK_MS_MAX 3.2e12

/* These walk the tree recursively. The parser limits its depth. */

static double lookback_ms(const struct tide_expr *expr)
{
    double deepest = 0;

    for (size_t i = 0; tide_expr_child(expr, i) != NULL; i++)
        deepest = fmax(deepest, lookback_ms(tide_expr_child(expr, i)));
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        return (double)expr->u.selector.shift.offset_ms;
    case TIDE_EXPR_MATRIX:
        return lookback_ms(expr->u.matrix.selector) + (double)expr->u.matrix.range_ms;
    case TIDE_EXPR_SUBQUERY:
        return deepest + (double)expr->u.subquery.range_ms +
               (double)expr->u.subquery.shift.offset_ms;
    default:
        return deepest;
    }
}

static void remove_conditions(struct tide_expr *expr, struct tide_loadtest_query_probe *probe)
{
    /* The right side of `unless` only takes series away. */
    while (expr->kind == TIDE_EXPR_BINARY && expr->u.binary.op == TIDE_OP_UNLESS)
        *expr = *expr->u.binary.lhs;
    if (expr->kind == TIDE_EXPR_BINARY && tide_binary_op_is_comparison(expr->u.binary.op))
        expr->u.binary.return_bool = true;
    if (expr->kind == TIDE_EXPR_CALL &&
        tide_fn_properties(expr->u.call.fn)->series == TIDE_SERIES_ABSENT)
        probe->tests_absence = true;
    for (size_t i = 0; tide_expr_child(expr, i) != NULL; i++)
        remove_conditions(tide_expr_child(expr, i), probe);
}

static void print_probe(const struct tide_expr *root, struct tide_buf *out)
{
    const bool is_matrix = root->type == TIDE_PROMQL_MATRIX;

    if (root->type != TIDE_PROMQL_VECTOR && !is_matrix) {
        tide_promql_print(root, out);
        return;
    }
    tide_buf_str(out, is_matrix ? "count(last_over_time(" : "count(");
    tide_promql_print(root, out);
    tide_buf_str(out, is_matrix ? "))" : ")");
}

enum tide_err tide_loadtest_query_probe(struct tide_slice query,
                                        struct tide_loadtest_query_probe *probe,
                                        struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_promql parsed;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_reset(&probe->text);
    probe->tests_absence = false;
    err = tide_promql_parse(query, arena, &parsed, diag);
    if (err == TIDE_OK) {
        /* A window that depends on the step may be invalid without one. It then counts as 0. */
        const enum tide_err ignored =
            tide_promql_resolve(&parsed, &(struct tide_promql_times){0}, NULL);

        (void)ignored;
        probe->lookback_ms = (int64_t)fmin(LOOKBACK_MS_MAX, fmax(0, lookback_ms(parsed.root)));
        remove_conditions(parsed.root, probe);
        print_probe(parsed.root, &probe->text);
        tide_buf_byte(&probe->text, '\0');
        err = tide_buf_ok(&probe->text);
        tide_promql_release(&parsed);
    }
    if (err == TIDE_OK)
        probe->text.len--;
    tide_arena_free(arena);
    return err;
}
