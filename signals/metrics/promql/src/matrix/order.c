/* Which expressions have a value whose order of rows must be kept. */
#include "matrix_private.h"

/* Returns the operand whose rows a binary operator goes through, or NULL if there is none. */
static const struct tide_expr *leading_operand(const struct tide_binary *binary)
{
    if (binary->lhs->type == TIDE_PROMQL_SCALAR)
        return binary->rhs;
    if (binary->rhs->type == TIDE_PROMQL_SCALAR || tide_binary_op_is_set(binary->op))
        return binary->lhs;
    if (binary->matching.has_fill_left) /* Adds rows of the other side. */
        return NULL;
    return binary->matching.card == TIDE_CARD_ONE_TO_MANY ? binary->rhs : binary->lhs;
}

bool tide__is_ordered(const struct tide_expr *expr)
{
    const struct tide_expr *operand = NULL;

    expr = tide_expr_unparen(expr);
    switch (expr->kind) {
    case TIDE_EXPR_AGGREGATE:
        return expr->u.aggregation.op == TIDE_AGG_TOPK ||
               expr->u.aggregation.op == TIDE_AGG_BOTTOMK;
    case TIDE_EXPR_CALL:
        if (tide_call_properties(expr)->series == TIDE_SERIES_SORTED)
            return true;
        for (size_t i = 0; i < expr->u.call.arg_count && operand == NULL; i++)
            if (expr->u.call.args[i]->type == TIDE_PROMQL_VECTOR)
                operand = expr->u.call.args[i];
        break;
    case TIDE_EXPR_UNARY:
        operand = expr->u.unary.expr;
        break;
    case TIDE_EXPR_BINARY:
        operand = leading_operand(&expr->u.binary);
        break;
    default:
        break;
    }
    return operand != NULL && tide__is_ordered(operand);
}
