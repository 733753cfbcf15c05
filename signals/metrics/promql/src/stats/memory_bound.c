/* Computes how much memory a query may need at most, from the series that it would read. The bound
 * is a sum over all nodes, as if their values were held until the end. */
#include "aggregate/aggregate_private.h"
#include "explain_private.h"
#include "pushdown/planner_private.h"
#include "sample_stats_private.h"
#include "split_by_interval_private.h"

/* Memory of an arena that is hardly used. */
#define ARENA 32768.0
/* Arenas of a thread that computes rows, beside those for samples and windows. */
#define THREAD_ARENAS 2
/* A row without its steps, with its places in tables. */
#define ROW 256.0
/* A step of a row: its value and its bits. */
#define STEP 9.0
/* Memory of a thread for one step: the window, and the values that functions such as rate()
 * prepare. */
#define WINDOW_STEP 9.0
#define PREPARED_STEP 48.0
/* Maximum memory of these windows (batches.c). */
#define WINDOWS_MAX (48.0 * 1024 * 1024)
/* The counts of a node, if there are statistics, and its counts of each step. */
#define COUNTS 192.0
#define COUNT_STEP 24.0
/* A step of an exact sum, and its rest, which only sums of many values have (exact_sum_private.h).
 */
#define SUM_STEP (8.0 * TIDE_EXACT_LEVELS + 1)
#define REST_STEP (8.0 + sizeof(struct tide__wide))

/* Sizes are doubles, because products of rows and steps may exceed 64 bits. */
struct need {
    struct tide__eval *eval;
    double held;       /* Values of nodes. */
    double kept;       /* Small pieces that live as long as the query, such as labels. */
    double working;    /* Threads that compute rows, for the node that needs the most. */
    double labels;     /* The longest label set. */
    bool is_remote;    /* Other processes evaluate these nodes. */
    bool is_unlimited; /* The memory of a node cannot be bounded in advance. */
};

/* Value of `above` for a node whose rows are all needed at once. */
#define ALL_ROWS TIDE__STREAM_OPS_MAX

static double rows_of(struct need *need, const struct tide_expr *expr, size_t above);

static double larger(double a, double b)
{
    return a > b ? a : b;
}

static double smaller(double a, double b)
{
    return a < b ? a : b;
}

static double steps_of(const struct need *need)
{
    return (double)need->eval->grid->step_count;
}

/* Adds rows that are held, and returns their number. */
static double hold(struct need *need, double rows, double step_bytes)
{
    need->held += rows * (ROW + step_bytes * steps_of(need));
    need->kept += rows * 2 * need->labels;
    return rows;
}

/* Returns the memory of an arena with this many bytes. Its chunks double in size. */
static double arena(double bytes)
{
    return bytes < ARENA / 2 ? ARENA : ARENA + 2 * bytes;
}

/* ---- Nodes whose rows are computed one by one ---- */

/* Adds the threads that compute the rows of a node.
 * read  What the node reads; NULL if it uses the value of a subquery. */
static void compute(struct need *need, const struct tide_expr *expr, double rows,
                    const struct tide__sample_stats *read)
{
    const struct tide__function *function =
        expr->kind == TIDE_EXPR_CALL ? tide__function(expr->u.call.fn) : NULL;
    const double step =
        WINDOW_STEP + (function != NULL && function->prepare != NULL ? PREPARED_STEP : 0);
    const double windows = smaller(rows * (256 + step * steps_of(need)), WINDOWS_MAX);
    const double threads =
        read != NULL ? read->threads : smaller(1 + rows / 32, need->eval->slot_count);
    double bytes = THREAD_ARENAS * ARENA + arena(windows) +
                   (TIDE__STREAM_OPS_MAX + 1) * (COUNTS + COUNT_STEP * steps_of(need));

    if (rows == 0)
        return;
    if (read != NULL)
        /* Inputs of a merged source have arenas of their own. */
        bytes += (double)(read->readers - 1) * 4 * ARENA + arena((double)read->batch_bytes) +
                 2 * (double)read->batch_bytes;
    need->working = larger(need->working, threads * bytes);
}

/* Adds a node that reads samples, and returns the number of its rows. */
static double read_rows(struct need *need, const struct tide_expr *expr, size_t above)
{
    const struct tide__sample_stats *read =
        tide__sample_stats_find_key(need->eval, need->eval->hashes[expr->id]);
    double rows;

    if (read == NULL) /* The node is evaluated at no step. */
        return 0;
    rows = (double)read->points[0];
    if (need->eval->plan != NULL && !need->is_remote)
        need->is_unlimited = true; /* The samples of other processes wait in buffers. */
    need->labels = larger(need->labels, (double)read->window);
    /* The size of results with native histograms depends on their buckets. */
    need->is_unlimited = need->is_unlimited || read->sizes[0] > 16 * read->loaded[0];
    compute(need, expr, rows, read);
    return above == ALL_ROWS ? hold(need, rows, STEP) : rows;
}

/* Adds the value of a subquery and, if a function uses it, the threads for that. */
static double subquery_rows(struct need *need, const struct tide_expr *expr,
                            const struct tide_expr *call)
{
    const struct tide__grid *outer = need->eval->grid, *inner = NULL;
    double rows;

    if (tide__subquery_grid(need->eval, expr, &inner) != TIDE_OK)
        need->is_unlimited = true;
    if (inner == NULL)
        return 0;
    need->eval->grid = inner;
    rows = rows_of(need, expr->u.subquery.expr, ALL_ROWS);
    need->eval->grid = outer;
    if (call != NULL)
        compute(need, call, rows, NULL);
    return rows;
}

/* Adds a range selector that is the whole query, whose samples are the result. */
static double samples_rows(struct need *need, const struct tide_expr *expr)
{
    const struct tide__sample_stats *read =
        tide__sample_stats_find_key(need->eval, need->eval->hashes[expr->id]);

    if (read == NULL)
        return 0;
    need->is_unlimited = need->eval->plan != NULL;
    need->labels = (double)read->window;
    need->held += arena((double)read->batch_bytes) + 3 * (double)read->batch_bytes +
                  (double)read->readers * 4 * ARENA;
    return hold(need, (double)read->points[0], 0);
}

/* ---- Other nodes ---- */

/* Adds groups of this many series, and returns their number. */
static double hold_groups(struct need *need, enum tide_aggregate op, double groups, double series)
{
    const double sums = !tide__accumulator_has_sum(op)      ? 0
                        : tide__accumulator_has_squares(op) ? 2
                                                            : 1;

    need->held += groups > 0 ? ARENA : 0;
    /* With pushdown, explaining the query evaluates nothing here. So the peak that is added in the
     * end lacks these arenas. */
    need->held += need->eval->plan != NULL && !need->is_remote ? 2 * ARENA : 0;
    /* Each thread has groups of its own, too. */
    need->held +=
        2 * sums * smaller(groups, series / TIDE_EXACT_LEVELS) * REST_STEP * steps_of(need);
    return hold(need, groups, STEP + 2 * (16 + sums * SUM_STEP));
}

static double aggregation_rows(struct need *need, const struct tide_expr *expr)
{
    const struct tide_aggregation *agg = &expr->u.aggregation;
    const struct tide__sample_stats *groups =
        tide__sample_stats_find_key(need->eval, need->eval->hashes[expr->id]);
    const bool by_row = agg->op < TIDE_AGG_TOPK;
    const double series = rows_of(need, agg->expr, by_row ? 0 : ALL_ROWS);
    double rows = groups != NULL ? (double)groups->points[0] : series;

    if (agg->param != NULL && agg->param->type == TIDE_PROMQL_SCALAR)
        (void)rows_of(need, agg->param, ALL_ROWS);
    if (!agg->without && agg->label_count == 0)
        rows = smaller(rows, 1);
    if (agg->op == TIDE_AGG_COUNT_VALUES)
        return hold(need, series * steps_of(need), 2 * STEP);
    if (!by_row)
        return hold(need, series, STEP);
    return hold_groups(need, agg->op, rows, series);
}

static double binary_rows(struct need *need, const struct tide_expr *expr, size_t above)
{
    const struct tide_binary *binary = &expr->u.binary;
    const struct tide_matching *matching = &binary->matching;
    const bool by_row =
        binary->lhs->type == TIDE_PROMQL_SCALAR || binary->rhs->type == TIDE_PROMQL_SCALAR;
    const size_t below = by_row && above < ALL_ROWS ? above + 1 : by_row ? 0 : ALL_ROWS;
    const double lhs = rows_of(need, binary->lhs, below), rhs = rows_of(need, binary->rhs, below);

    if (by_row)
        return above == ALL_ROWS ? hold(need, larger(lhs, rhs), STEP) : larger(lhs, rhs);
    return hold(need, matching->include_count > 0 ? lhs * rhs + lhs + rhs : lhs + rhs, STEP);
}

static double call_rows(struct need *need, const struct tide_expr *expr, size_t above)
{
    const struct tide_call *call = &expr->u.call;
    const struct tide__function *function = tide__function(call->fn);
    const bool by_row = function != NULL && function->matrix == NULL;
    const size_t below = !by_row ? ALL_ROWS : above < ALL_ROWS ? above + 1 : 0;
    double rows = 0;

    for (size_t i = 0; i < call->arg_count; i++) {
        const struct tide_expr *arg = tide_expr_unparen(call->args[i]);

        if (arg->kind == TIDE_EXPR_MATRIX)
            return read_rows(need, expr, above);
        if (arg->kind == TIDE_EXPR_SUBQUERY)
            rows = larger(rows, subquery_rows(need, arg, expr));
        else if (arg->type != TIDE_PROMQL_STRING)
            rows = larger(rows, rows_of(need, arg, below));
    }
    switch (call->fn) {
    case TIDE_FN_LABEL_REPLACE:
    case TIDE_FN_LABEL_JOIN:
    case TIDE_FN_INFO:
    case TIDE_FN_LOGQL:
        need->is_unlimited = true; /* These functions make labels of any length. */
        break;
    case TIDE_FN_HISTOGRAM_QUANTILES:
        rows *= (double)call->arg_count;
        break;
    default:
        break;
    }
    return by_row && above < ALL_ROWS ? rows : hold(need, larger(rows, 1), 2 * STEP);
}

static double node_rows(struct need *need, const struct tide_expr *expr, size_t above);

/* Adds a node that other processes evaluate: its states, as they arrive and as they are kept. */
static double pushdown_rows(struct need *need, const struct tide_expr *expr)
{
    struct need theirs = {.eval = need->eval, .is_remote = true};
    const double rows = node_rows(&theirs, expr, 0);

    need->is_unlimited = need->is_unlimited || theirs.is_unlimited;
    need->labels = larger(need->labels, theirs.labels);
    need->held += larger(1.5 * ARENA, 2 * theirs.held - ARENA);
    return hold(need, rows, 3 * STEP);
}

static double node_rows(struct need *need, const struct tide_expr *expr, size_t above)
{
    const struct tide__plan_node *plan = need->eval->plan;

    if (plan != NULL && plan[expr->id].is_pushed_down && !need->is_remote)
        return pushdown_rows(need, expr);
    switch (expr->kind) {
    case TIDE_EXPR_SELECTOR:
        return read_rows(need, expr, above);
    case TIDE_EXPR_MATRIX:
        return samples_rows(need, expr);
    case TIDE_EXPR_SUBQUERY:
        return subquery_rows(need, expr, NULL);
    case TIDE_EXPR_CALL:
        return call_rows(need, expr, above);
    case TIDE_EXPR_AGGREGATE:
        return aggregation_rows(need, expr);
    case TIDE_EXPR_BINARY:
        return binary_rows(need, expr, above);
    case TIDE_EXPR_UNARY:
        return rows_of(need, expr->u.unary.expr, above);
    default:
        return 1; /* A scalar. */
    }
}

/* Adds a node, and returns the number of its rows. Nodes with one value for all steps are evaluated
 * at one step. `above` is the number of operations that use its rows one by one, or ALL_ROWS. */
static double rows_of(struct need *need, const struct tide_expr *expr, size_t above)
{
    struct tide__eval *eval = need->eval;
    const struct tide__grid *grid = eval->grid;
    struct tide__grid first = *grid;
    double rows;

    expr = tide_expr_unparen(expr);
    /* The node has counts, and so has a thread. */
    need->held += 2 * (COUNTS + COUNT_STEP * steps_of(need));
    if (eval->is_shared[expr->id])
        above = ALL_ROWS;
    if (eval->is_fixed[expr->id] && grid->step_count > 1) {
        first.step_count = first.word_count = 1;
        eval->grid = &first;
        rows = hold(need, node_rows(need, expr, ALL_ROWS), 0);
        eval->grid = grid;
        return hold(need, rows, STEP);
    }
    rows = node_rows(need, expr, above);
    /* Operations that change the value get a copy. */
    return eval->is_shared[expr->id] ? hold(need, rows, STEP) : rows;
}

uint64_t tide__memory_bound(struct tide__eval *eval)
{
    const uint64_t limit = eval->limits->memory_bytes_max;
    struct need need = {.eval = eval};
    double bytes;

    (void)rows_of(&need, eval->query.root, ALL_ROWS);
    bytes = (double)atomic_load(&eval->limits->memory_peak_bytes) + need.working + need.held +
            (need.kept < ARENA / 8 ? 0 : arena(need.kept));
    if (eval->lasting == NULL) /* Statistics would need this arena. */
        bytes += ARENA;
    /* If steps are split, the points of the result are copied, with their times and labels. */
    if (need.held > (double)tide__interval_small_bytes(eval))
        bytes += 2 * need.held + arena(need.kept);
    if (limit != 0 && (need.is_unlimited || bytes > (double)limit))
        return limit;
    return need.is_unlimited || bytes > 0x1p63 ? UINT64_MAX : (uint64_t)bytes;
}
