/* The querier's side of pushdown. Sends all pushed-down subexpressions ("targets") to the ingesters
 * in one request, before the rest of the tree is evaluated with their values. If the steps are
 * split, each interval has its own request. So have targets that need the value of
 * another side of a join, for a dynamic filter or a broadcast. */
#include "broadcast_private.h"
#include "optimizer/lineage_private.h"
#include "partial_private.h"
#include "planner_private.h"
#include "split_by_interval_private.h"
#include "stats/node_stats_private.h"
#include "stats/sample_stats_private.h"
#include "wire_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* Assumed scrape interval. */
#define SCRAPE_MS 15000
/* A subexpression that returns rows is pushed down if it has at most this many steps for each
 * sample that it replaces. Its response takes one round trip, and a selection takes two. */
#define STEPS_PER_SAMPLE 2
/* Ingesters cannot cache the result of a broadcast join. With more samples for each step, reading
 * them at each refresh of a graph would cost more than sending cached rows. */
#define BROADCAST_SAMPLES_PER_STEP 8

TIDE_COUNTER(pushdowns_total, "tide_promql_pushdowns_total", "",
             "Subexpressions pushed down to the ingesters.");
TIDE_COUNTER(bytes_total, "tide_promql_pushdown_received_bytes_total", "",
             "Bytes of partial results received for pushed-down subexpressions.");

struct wanted {
    const struct tide_expr *expr;
    const struct tide__grid *grid;
    struct tide__partial *partial;
    struct tide__matrix *value;
    struct tide_pushdown_stats stats;
};

struct exchange {
    struct tide__eval *eval;
    struct tide__plan_node *plan;
    struct wanted *wanted;
    struct tide__pushdown_target *targets; /* One for each of `wanted`. */
    size_t count;
    size_t wanted_capacity;
    size_t place_capacity;
    unsigned depth;      /* The subqueries around the node that is being visited. */
    bool has_subqueries; /* A target is in a subquery. */
    enum tide_err err;   /* The first failure to read a response. */
};

/* ---- Which nodes ---- */

/* Estimates how many samples of each series an expression reads for span_ms. */
static uint64_t count_samples(const struct tide__eval *eval, const struct tide_expr *expr,
                              uint64_t span_ms)
{
    const struct tide_expr *child;
    uint64_t samples = 0;

    if (expr->kind == TIDE_EXPR_SELECTOR)
        return (span_ms + (uint64_t)eval->lookback_ms) / SCRAPE_MS + 1;
    if (expr->kind == TIDE_EXPR_MATRIX)
        return (span_ms + (uint64_t)expr->u.matrix.range_ms) / SCRAPE_MS + 1;
    if (expr->kind == TIDE_EXPR_SUBQUERY)
        span_ms += (uint64_t)expr->u.subquery.range_ms;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        samples += count_samples(eval, child, span_ms);
    return samples;
}

/* Returns whether the partial result of a node is smaller than the samples that it replaces. */
static bool is_worth_it(const struct exchange *a, const struct tide_expr *expr)
{
    const struct tide__grid *grid = a->eval->grid;
    const uint64_t span_ms = (uint64_t)(grid->step_count - 1) * (uint64_t)grid->step_ms;

    return a->plan[expr->id].reach == TIDE__REACH_STATES ||
           grid->step_count <= STEPS_PER_SAMPLE * count_samples(a->eval, expr, span_ms);
}

/* Returns whether a node is pushed down with a broadcast at the current steps. */
static bool broadcasts(const struct tide__eval *eval, const struct tide_expr *expr)
{
    const struct tide__grid *grid = eval->grid;

    return tide__plan_broadcasts(&eval->plan[expr->id]) &&
           (eval->no_cache || grid->step_count == 1 ||
            grid->step_ms / SCRAPE_MS <= BROADCAST_SAMPLES_PER_STEP);
}

/* Adds a target at the current steps. Equal nodes share it. */
static enum tide_err add_target(struct exchange *a, const struct tide_expr *expr,
                                struct tide_slice broadcast)
{
    const struct tide_expr *selector = tide__lineage_selector(expr);
    const struct tide__grid *grid = a->eval->grid;
    const struct tide__pushdown_target target = {
        .node = a->eval->hashes[expr->id],
        .start_ms = grid->start_ms,
        .step_ms = grid->step_ms,
        .step_count = grid->step_count,
        .filters = selector == NULL ? NULL : tide__optimized_of(a->eval, selector)->filters,
        .broadcast = broadcast,
    };
    struct tide__partial *partial;
    enum tide_err err;

    if (tide__eval_kept(a->eval, expr) != NULL)
        return TIDE_OK;
    if (a->count == TIDE__PUSHDOWN_MAX || !is_worth_it(a, expr)) {
        a->plan[expr->id].is_pushed_down = false;
        a->plan[expr->id].reason = a->count == TIDE__PUSHDOWN_MAX
                                       ? "the query has too many subexpressions to push down"
                                       : "its result would be larger than its samples";
        return TIDE_OK;
    }
    for (size_t i = 0; i < a->count; i++) {
        const struct tide__pushdown_target *other = &a->targets[i];

        if (tide_hash128_eq(other->node, target.node) && other->start_ms == target.start_ms &&
            other->step_ms == target.step_ms && other->step_count == target.step_count) {
            a->eval->is_shared[expr->id] = true;
            return TIDE_OK;
        }
    }
    err = tide_mem_grow((void **)&a->wanted, &a->wanted_capacity, a->count + 1, sizeof(*a->wanted));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&a->targets, &a->place_capacity, a->count + 1,
                            sizeof(*a->targets));
    if (err == TIDE_OK)
        err = tide__partial_new(a->eval, expr, &partial);
    if (err != TIDE_OK)
        return err;
    a->has_subqueries = a->has_subqueries || (a->depth > 0 && grid->step_count > 1);
    a->targets[a->count] = target;
    a->wanted[a->count++] = (struct wanted){.expr = expr, .grid = grid, .partial = partial};
    return TIDE_OK;
}

static enum tide_err find_targets(struct exchange *a, const struct tide_expr *expr);

/* Finds the targets in those operands of a node that need no value of another operand. */
static enum tide_err find_targets_below(struct exchange *a, const struct tide_expr *expr)
{
    const struct tide_expr *build = tide__optimized_of(a->eval, expr)->build, *child;
    enum tide_err err = TIDE_OK;

    if (broadcasts(a->eval, expr)) {
        for (; err == TIDE_OK && expr != NULL; expr = tide__input_of(expr))
            if (tide__is_join(expr))
                err = find_targets(a, tide__lookup_of(expr));
        return err;
    }
    if (build != NULL && !a->eval->explains)
        return find_targets(a, build);
    for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
        err = find_targets(a, child);
    return err;
}

/* Finds the targets in an expression that is evaluated on the current grid, and the steps at which
 * each is needed, as the evaluator will need them. */
static enum tide_err find_targets(struct exchange *a, const struct tide_expr *expr)
{
    struct tide__eval *eval = a->eval;
    const struct tide__grid *outer = eval->grid;
    const struct tide__grid *inner = outer;
    const bool is_subquery = expr->kind == TIDE_EXPR_SUBQUERY;
    enum tide_err err = TIDE_OK;

    if (is_subquery && eval->pushdown_state.defers_subqueries)
        return TIDE_OK;
    if (is_subquery)
        err = tide__subquery_grid(eval, expr, &inner);
    else if (expr->type == TIDE_PROMQL_VECTOR && eval->is_fixed[expr->id] && outer->step_count > 1)
        err = tide__grid_new(eval, outer->start_ms, outer->step_ms, 1, &inner);
    if (err != TIDE_OK || inner == NULL)
        return err;
    if (is_subquery && inner->step_count > TIDE__INTERVAL_STEPS_MAX && !eval->explains) {
        eval->pushdown_state.must_defer_subqueries = true;
        return TIDE_OK;
    }
    eval->grid = inner;
    a->depth += is_subquery;
    if (a->plan[expr->id].is_pushed_down)
        err = add_target(a, expr, (struct tide_slice){0});
    else
        err = find_targets_below(a, expr);
    a->depth -= is_subquery;
    eval->grid = outer;
    return err;
}

/* ---- Responses ---- */

/* Returns whether fewer steps will be tried if the targets need too much memory. */
static bool may_split(const struct exchange *a)
{
    return a->eval->interval != NULL && (a->eval->interval->may_retry || a->has_subqueries);
}

static enum tide_err take_piece(struct exchange *a, struct tide_reader *r)
{
    const uint64_t target = tide_get_uvarint(r);
    struct tide_node_stats *before;
    enum tide_err err;

    if (r->failed || target >= a->count)
        return TIDE_ERR_CORRUPT;
    a->wanted[target].stats.bytes += r->rest.len;
    before = tide__node_enter(a->eval, a->wanted[target].expr);
    err = tide__partial_add(a->wanted[target].partial, 0, r->rest);
    tide__node_leave(a->eval, before);
    return err;
}

static enum tide_err take_cost(struct exchange *a, struct tide_reader *r)
{
    const uint64_t target = tide_get_uvarint(r);
    const uint64_t samples = tide_get_uvarint_max(r, (uint64_t)1 << 48);
    const int64_t eval_ns = (int64_t)tide_get_uvarint_max(r, INT64_MAX);
    struct tide_pushdown_stats *stats;

    if (r->failed || target >= a->count)
        return TIDE_ERR_CORRUPT;
    stats = &a->wanted[target].stats;
    stats->samples += samples;
    if (eval_ns > stats->eval_ns)
        stats->eval_ns = eval_ns;
    return tide_get_end(r);
}

static enum tide_err take_too_long(struct exchange *a, struct tide_reader *r)
{
    const uint32_t load = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);

    if (tide_get_end(r) != TIDE_OK || !may_split(a))
        return TIDE_ERR_CORRUPT;
    return tide__interval_too_long(a->eval, load);
}

static bool take_response(void *context, const union tide_source_response *response)
{
    struct exchange *a = context;
    struct tide_reader r = tide_reader(response->text);
    const uint8_t kind = tide_get_kind(&r, TIDE__PUSHDOWN_RESPONSES - 1);

    if (a->err != TIDE_OK)
        return false;
    tide_metric_add(&bytes_total, (int64_t)response->text.len);
    if (r.failed)
        a->err = TIDE_ERR_CORRUPT;
    else if (kind == TIDE__PUSHDOWN_SUMMARY)
        a->err = tide__pushdown_summary_take(a->eval, &r);
    else if (kind == TIDE__PUSHDOWN_USAGE)
        a->err = tide__sample_stats_take(a->eval, &r);
    else if (kind == TIDE__PUSHDOWN_COST)
        a->err = take_cost(a, &r);
    else if (kind == TIDE__PUSHDOWN_NODES)
        a->err = tide__node_stats_take(a->eval, &r);
    else if (kind == TIDE__PUSHDOWN_TOO_LONG)
        a->err = take_too_long(a, &r);
    else
        a->err = take_piece(a, &r);
    return a->err == TIDE_OK;
}

/* Returns a number that is the same for each refresh of a panel, on all queriers. So the replicas
 * that have its results in their caches evaluate it again, and other panels go to other replicas.
 */
static uint64_t affinity_of(const struct tide__eval *eval)
{
    return tide_hash64(eval->query.text, tide_hash64(eval->tenant, 0));
}

static enum tide_err send_request(struct exchange *a)
{
    struct tide__eval *eval = a->eval;
    const struct tide__pushdown_request request = {
        .params = {.expr = eval->query.text,
                   .tenant = eval->tenant,
                   .instant = eval->instant,
                   .start_ms = eval->times.start_ms,
                   .end_ms = eval->times.end_ms,
                   .step_ms = eval->times.step_ms,
                   .lookback_ms = eval->lookback_ms,
                   .resolution_max_ms = eval->resolution_max_ms,
                   .no_cache = eval->no_cache || eval->split_depth > 0,
                   .wants_sample_stats = eval->wants_sample_stats,
                   .wants_node_stats = eval->nodes != NULL || eval->explains,
                   .explains = eval->explains},
        .subquery_step_ms = eval->subquery_step_ms,
        .use_start_timestamps = eval->use_start_timestamps,
        .is_optimized = eval->optimized != NULL,
        .matrix_bytes_max = may_split(a) ? eval->matrix_bytes_max : 0,
        .targets = a->targets,
        .count = eval->explains ? 0 : a->count, /* The whole query is explained. */
    };
    /* The intervals of a split query stay with its replicas, too. Otherwise a query that is too
     * large would fill the memory of one replica after the other. */
    const uint64_t affinity = eval->no_cache && eval->split_depth == 0 ? 0 : affinity_of(eval);
    struct tide_node_stats *before = tide__node_enter(eval, NULL); /* This process only waits. */
    struct tide_buf text = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    eval->pushdown_state.requests++;
    tide__pushdown_request_write(&request, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = eval->source->request(
            eval->source->context,
            &(struct tide_source_request){.kind = TIDE_REQUEST_PUSHDOWN,
                                          .select = {.tenant = eval->tenant},
                                          .pushdown.encoded = tide_buf_view(&text),
                                          .affinity = affinity},
            eval->limits, (struct tide_response_sink){a, take_response}, &diag);
    tide_buf_deinit(&text);
    tide__node_leave(eval, before);
    if (a->err == TIDE_ERR_CORRUPT)
        return tide__eval_fail(eval, a->err, "an ingester sent a malformed partial result");
    if (a->err != TIDE_OK)
        return a->err;
    if (err == TIDE_OK || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE)
        return err;
    return tide__eval_fail(eval, err, "%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* Computes the values of all targets. */
static enum tide_err finish_values(struct exchange *a)
{
    const struct tide__grid *outer = a->eval->grid;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < a->count; i++) {
        struct wanted *wanted = &a->wanted[i];
        struct tide_node_stats *before = tide__node_enter(a->eval, wanted->expr);
        struct tide__matrix *m;

        a->eval->grid = wanted->grid;
        err = tide__partial_finish(wanted->partial, &m);
        tide__node_leave(a->eval, before);
        if (err != TIDE_OK)
            continue;
        tide__node_series(a->eval, wanted->expr, m);
        wanted->value = m;
    }
    a->eval->grid = outer;
    return err;
}

/* Keeps the value of a target for the evaluation of the tree. */
static enum tide_err keep_value(struct tide__eval *eval, struct wanted *wanted)
{
    const struct tide__grid *outer = eval->grid;
    struct tide__matrix *m = wanted->value;
    enum tide_err err;

    eval->grid = wanted->grid;
    err = tide__sample_stats_of_partial(eval, wanted->expr, m);
    if (err == TIDE_OK) {
        wanted->value = NULL;
        err = tide__eval_keep(eval, wanted->expr, m);
    }
    eval->grid = outer;
    return err;
}

/* Adds a target to the statistics of the query. */
static enum tide_err stats_new(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_buf text = {0};
    uint8_t *copy = NULL;

    tide_promql_print(expr, &text);
    if (tide_buf_ok(&text) == TIDE_OK)
        copy = tide__eval_alloc_lasting(eval, text.len);
    if (copy != NULL) {
        memcpy(copy, text.ptr, text.len);
        eval->pushdowns[eval->pushdown_count++] =
            (struct tide_pushdown_stats){.expr = {copy, text.len}};
        eval->pushdown_numbers[expr->id] = (uint32_t)eval->pushdown_count;
    }
    tide_buf_deinit(&text);
    return copy == NULL ? tide__eval_no_memory(eval) : TIDE_OK;
}

/* Adds the cost of each target to the statistics of the query. */
static enum tide_err keep_stats(const struct exchange *a)
{
    struct tide__eval *eval = a->eval;

    for (size_t i = 0; i < a->count; i++) {
        const struct wanted *wanted = &a->wanted[i];
        const enum tide_err err =
            eval->pushdown_numbers[wanted->expr->id] == 0 ? stats_new(eval, wanted->expr) : TIDE_OK;
        struct tide_pushdown_stats *stats;

        if (err != TIDE_OK)
            return err;
        stats = &eval->pushdowns[eval->pushdown_numbers[wanted->expr->id] - 1];
        stats->samples += wanted->stats.samples;
        stats->bytes += wanted->stats.bytes;
        /* Unsigned, because another process may send anything. */
        stats->eval_ns = (int64_t)((uint64_t)stats->eval_ns + (uint64_t)wanted->stats.eval_ns);
    }
    return TIDE_OK;
}

enum tide_err tide__pushdown_plan(struct tide__eval *eval)
{
    const size_t count = eval->query.node_count;

    eval->plan = tide__eval_alloc(eval, count * sizeof(*eval->plan));
    if (eval->plan == NULL)
        return tide__eval_no_memory(eval);
    tide__plan_query(eval, eval->plan);
    if (!eval->wants_sample_stats)
        return TIDE_OK;
    eval->pushdowns = tide__eval_alloc(eval, count * sizeof(*eval->pushdowns));
    eval->pushdown_numbers = tide__eval_alloc(eval, count * sizeof(*eval->pushdown_numbers));
    if (eval->pushdowns == NULL || eval->pushdown_numbers == NULL)
        return tide__eval_no_memory(eval);
    memset(eval->pushdown_numbers, 0, count * sizeof(*eval->pushdown_numbers));
    return TIDE_OK;
}

/* Chooses another way to evaluate the targets after a failure, if there is one. */
static void change_state(const struct exchange *a, enum tide_err err)
{
    struct tide__eval *eval = a->eval;
    struct tide__pushdown_state *use = &eval->pushdown_state;

    if (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE) {
        eval->plan = NULL; /* This process reads the series itself. */
        use->is_unsupported = err == TIDE_ERR_UNSUPPORTED;
        use->has_changed = true;
    } else if (a->has_subqueries && tide__is_memory_limit(eval, err)) {
        use->defers_subqueries = use->must_defer_subqueries = use->has_changed = true;
    }
}

/* Evaluates the targets in an expression. With a broadcast, the expression is the only target. */
static enum tide_err push_down(struct tide__eval *eval, const struct tide_expr *expr,
                               struct tide_slice broadcast)
{
    struct exchange a = {.eval = eval, .plan = eval->plan};
    enum tide_err err = tide__interval_check_steps(eval);

    if (err == TIDE_OK)
        err = broadcast.len > 0 ? add_target(&a, expr, broadcast) : find_targets(&a, expr);
    if (err == TIDE_OK && (a.count > 0 || eval->explains))
        err = send_request(&a);
    if (err == TIDE_OK && !eval->explains)
        err = finish_values(&a);
    for (size_t i = 0; err == TIDE_OK && !eval->explains && i < a.count; i++)
        err = keep_value(eval, &a.wanted[i]);
    if (err == TIDE_OK && eval->wants_sample_stats && a.count > 0)
        err = keep_stats(&a);
    if (err == TIDE_OK && !eval->explains)
        tide_metric_add(&pushdowns_total, (int64_t)a.count);
    for (size_t i = 0; i < a.count; i++) {
        tide__partial_free(a.wanted[i].partial);
        tide__matrix_free(a.wanted[i].value);
    }
    tide_mem_free(a.wanted);
    tide_mem_free(a.targets);
    if (err != TIDE_OK && !eval->explains)
        change_state(&a, err);
    return err;
}

enum tide_err tide__pushdown_eval(struct tide__eval *eval, const struct tide_expr *expr)
{
    return push_down(eval, expr, (struct tide_slice){0});
}

enum tide_err tide__pushdown_broadcast(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_buf values = {0};
    enum tide_err err;

    if (eval->plan == NULL || !broadcasts(eval, expr) || tide__eval_kept(eval, expr) != NULL)
        return TIDE_OK;
    err = tide__broadcast_write(eval, expr, &values);
    if (err == TIDE_OK && eval->plan != NULL) /* A subquery may have given up pushdown. */
        err = push_down(eval, values.len > 0 ? expr : expr->u.aggregation.expr,
                        tide_buf_view(&values));
    tide_buf_deinit(&values);
    return err;
}
