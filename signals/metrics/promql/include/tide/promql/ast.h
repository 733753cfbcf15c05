/* The syntax tree of a PromQL query. The nodes, slices and arrays live in the arena that was given
 * to the parser. Matchers hold compiled regular expressions, which tide_promql_release() frees. */
#ifndef TIDE_PROMQL_AST_H
#define TIDE_PROMQL_AST_H

#include "tide/labels/matcher.h"
#include "tide/promql/functions.h"

/* The bytes [start, end) of the query text. */
struct tide_promql_range {
    uint32_t start;
    uint32_t end;
};

enum tide_expr_kind {
    /* An instant vector selector. */
    /* `selector[range]`. */
    TIDE_EXPR_NUMBER,
    TIDE_EXPR_STRING,
    TIDE_EXPR_SELECTOR,
    TIDE_EXPR_MATRIX,
    TIDE_EXPR_SUBQUERY, /* `expr[range:step]`. */
    TIDE_EXPR_CALL,
    TIDE_EXPR_AGGREGATE,
    TIDE_EXPR_BINARY,
    TIDE_EXPR_UNARY,
    TIDE_EXPR_PAREN
};

enum tide_aggregate {
    TIDE_AGG_SUM,
    TIDE_AGG_AVG,
    TIDE_AGG_COUNT,
    TIDE_AGG_MIN,
    TIDE_AGG_MAX,
    TIDE_AGG_GROUP,
    TIDE_AGG_STDDEV,
    TIDE_AGG_STDVAR,
    TIDE_AGG_TOPK, /* TOPK to LIMIT_RATIO take a scalar parameter. */
    TIDE_AGG_BOTTOMK,
    TIDE_AGG_QUANTILE,
    TIDE_AGG_LIMITK,
    TIDE_AGG_LIMIT_RATIO,
    TIDE_AGG_COUNT_VALUES, /* Takes a string parameter. */
    TIDE_AGG_OPERATORS     /* The number of operators. */
};

/* The numbers are part of the hashes by which two versions agree on a plan, so new ones come last.
 */
enum tide_binary_op {
    TIDE_OP_ADD,
    TIDE_OP_SUB,
    TIDE_OP_MUL,
    TIDE_OP_DIV,
    TIDE_OP_MOD,
    TIDE_OP_POW,
    TIDE_OP_ATAN2,
    TIDE_OP_EQ, /* EQ to LE are comparisons. */
    TIDE_OP_NE,
    TIDE_OP_GT,
    TIDE_OP_LT,
    TIDE_OP_GE,
    TIDE_OP_LE,
    TIDE_OP_TRIM_UPPER, /* `</` and `>/` remove buckets of a native histogram. */
    TIDE_OP_TRIM_LOWER,
    TIDE_OP_AND, /* AND, OR and UNLESS are set operators. They always match many to many. */
    TIDE_OP_OR,
    TIDE_OP_UNLESS,
    TIDE_OP_BITAND, /* BITAND to BITXOR give NaN unless both sides are integers in [0, 2^53). */
    TIDE_OP_BITOR,
    TIDE_OP_BITXOR,
    TIDE_OP_COUNT,     /* The number of operators that the parser knows. */
    TIDE_OP_DIV_OR_NAN /* The division of LogQL, which gives NaN if the divisor is 0. */
};
/* Returns the operator as queries write it, for example "+" or "unless". The text is static. */
const char *tide_binary_op_text(enum tide_binary_op op);
/* Returns the operator's name, for example "sum". The text is static. */
const char *tide_aggregate_text(enum tide_aggregate op);
static inline bool tide_binary_op_is_bitwise(enum tide_binary_op op)
{
    return op >= TIDE_OP_BITAND && op <= TIDE_OP_BITXOR;
}
/* Returns whether an operator computes a new value, which then has no metric name. */
static inline bool tide_binary_op_is_arithmetic(enum tide_binary_op op)
{
    return op <= TIDE_OP_ATAN2 || tide_binary_op_is_bitwise(op);
}
static inline bool tide_binary_op_is_comparison(enum tide_binary_op op)
{
    return op >= TIDE_OP_EQ && op <= TIDE_OP_LE;
}
static inline bool tide_binary_op_is_set(enum tide_binary_op op)
{
    return op >= TIDE_OP_AND && op <= TIDE_OP_UNLESS;
}

/* ---- Times ---- */

enum tide_duration_op {
    TIDE_DURATION_NUMBER, /* A literal such as `5m` or `300`. */
    TIDE_DURATION_STEP,   /* `step()`. */
    TIDE_DURATION_RANGE,  /* `range()`: the query's end minus its start. */
    TIDE_DURATION_NEGATE, /* `-lhs`. */
    TIDE_DURATION_PLUS,   /* `+(lhs)`. The parser keeps a plus sign only before parentheses. */
    TIDE_DURATION_PAREN,  /* `(lhs)`. */
    TIDE_DURATION_ADD,
    TIDE_DURATION_SUB,
    TIDE_DURATION_MUL,
    TIDE_DURATION_DIV,
    TIDE_DURATION_MOD,
    TIDE_DURATION_POW,
    TIDE_DURATION_MIN, /* `min_of(lhs, rhs)`, also written `min(lhs, rhs)`. */
    TIDE_DURATION_MAX
};

/* A duration as the query writes it. Its value may depend on the query's step and range. */
struct tide_duration {
    enum tide_duration_op op;
    struct tide_promql_range pos;
    uint32_t depth;   /* Height of this subtree, this node included. */
    double seconds;   /* The value of a NUMBER, with its sign. */
    bool is_duration; /* True for a NUMBER that was written with units. */
    struct tide_duration *lhs;
    struct tide_duration *rhs;
};

enum tide_at { TIDE_AT_NONE, TIDE_AT_TIME, TIDE_AT_START, TIDE_AT_END };

/* The modifiers `@` and `offset` of a selector or subquery. After tide_promql_resolve(), offset_ms
 * is valid, and so is at_ms unless `at` is TIDE_AT_NONE. Before it, they are valid only if they do
 * not depend on the query's times. */
struct tide_shift {
    enum tide_at at;
    int64_t at_ms;                /* Unix time in milliseconds. */
    int64_t offset_ms;            /* Positive values reach into the past. */
    struct tide_duration *offset; /* NULL if the query has no `offset`. */
};

/* ---- Nodes ---- */

struct tide_expr;

struct tide_selector {
    /* The metric name before the braces. Empty if there is none, as in `{"up"}`. The name is also
     * the last of the matchers, as an EQ matcher on __name__. */
    struct tide_slice name;
    struct tide_matcher *matchers; /* In the order of the query text. */
    size_t matcher_count;
    struct tide_shift shift;
    bool anchored;
    bool smoothed;
};

struct tide_matrix {
    /* A TIDE_EXPR_SELECTOR node. Its shift applies to the whole range selector. */
    struct tide_expr *selector;
    struct tide_duration *range;
    int64_t range_ms; /* Above 0 after tide_promql_resolve(). */
};

struct tide_subquery {
    struct tide_expr *expr;
    struct tide_duration *range;
    int64_t range_ms;
    /* NULL for `[1h:]`, which uses the server's default resolution; step_ms is then 0. */
    struct tide_duration *step;
    int64_t step_ms;
    struct tide_shift shift;
};

struct tide_call {
    enum tide_fn fn;
    struct tide_expr **args;
    size_t arg_count;
};

struct tide_aggregation {
    enum tide_aggregate op;
    bool without;
    struct tide_slice *labels; /* In the order of the query text. May contain duplicates. */
    size_t label_count;
    struct tide_expr *expr;
    struct tide_expr *param; /* NULL if the operator takes no parameter. */
};

enum tide_card {
    TIDE_CARD_ONE_TO_ONE,
    TIDE_CARD_MANY_TO_ONE,
    TIDE_CARD_ONE_TO_MANY,
    TIDE_CARD_MANY_TO_MANY
};

/* How the series of two vectors are matched. Set only if tide_binary.has_matching is true. */
struct tide_matching {
    enum tide_card card; /* MANY_TO_ONE is group_left, ONE_TO_MANY is group_right. */
    bool on; /* True for on(labels), false for ignoring(labels) and for no clause at all. */
    struct tide_slice *labels;
    size_t label_count;
    struct tide_slice *include; /* The labels in group_left(…) or group_right(…). */
    size_t include_count;
    bool has_fill_left; /* Set by fill_left(value) and fill(value). */
    bool has_fill_right;
    double fill_left;
    double fill_right;
};

struct tide_binary {
    enum tide_binary_op op;
    bool return_bool;
    bool has_matching; /* True if both sides are instant vectors. */
    struct tide_matching matching;
    struct tide_expr *lhs;
    struct tide_expr *rhs;
};

struct tide_unary {
    bool negate; /* False for a plus sign. */
    struct tide_expr *expr;
};

struct tide_expr {
    enum tide_expr_kind kind;
    enum tide_promql_type type; /* The type of the node's value. Never TIDE_PROMQL_NONE. */
    struct tide_promql_range pos;
    uint32_t id; /* From 0 to node_count - 1, unique within the query. Use it as an index into side
                    tables. */
    uint32_t depth; /* Height of this subtree, this node included. At most TIDE_PROMQL_DEPTH_MAX. */
    bool number_is_duration; /* True for a NUMBER that was written with units, such as `5m`. */
    union {
        double number;
        struct tide_slice string; /* Without quotes and escapes. */
        struct tide_selector selector;
        struct tide_matrix matrix;
        struct tide_subquery subquery;
        struct tide_call call;
        struct tide_aggregation aggregation;
        struct tide_binary binary;
        struct tide_unary unary;
        struct tide_expr *paren;
    } u;
};

/* Returns child i of a node in the order of the query text, or NULL past the last child. The
 * parameter of an aggregation, if any, comes before its expression. */
struct tide_expr *tide_expr_child(const struct tide_expr *expr, size_t i);
/* Returns the expression without the parentheses around it. */
const struct tide_expr *tide_expr_unparen(const struct tide_expr *expr);

/* Returns the properties of the function that an expression calls. It must be a call. */
static inline const struct tide_fn_properties *tide_call_properties(const struct tide_expr *call)
{
    return tide_fn_properties(call->u.call.fn);
}

#endif
