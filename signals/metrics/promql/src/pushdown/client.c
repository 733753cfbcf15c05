/* The querier's side of pushdown. An exchange sends all remote nodes below it ("targets") to the
 * ingesters in one request, and keeps their values for them. If the steps are split, each interval
 * has its own request. So have targets that need the value of another side of a join, for a dynamic
 * filter or a broadcast. */
#include "client_private.h"

#include "broadcast_private.h"
#include "context/interval_private.h"
#include "operators/savepoint_private.h"
#include "stats/stats_private.h"
#include "wire_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/promql/sample_range.h"

/* Assumed scrape interval. */
#define SCRAPE_MS 15000
/* A subexpression that returns rows is pushed down if it has at most this many steps for each
 * sample that it replaces. Its response takes one round trip, and a selection takes two. */
#define STEPS_PER_SAMPLE 2
/* Ingesters cannot cache the result of a broadcast join. With more samples for each step, reading
 * them at each refresh of a graph would cost more than sending cached rows. */
#define BROADCAST_SAMPLES_PER_STEP 8
/* Besides the optimizer, these passes matter to an ingester, and a request has no flag for them. */
#define PASSES_OF_INGESTERS                                                                        \
    (TIDE_PASS_BIT(TIDE_PASS_COMMON_SUBEXPRESSION) | TIDE_PASS_BIT(TIDE_PASS_SUMMARIES) |          \
     TIDE_PASS_BIT(TIDE_PASS_DOWNSAMPLING) | TIDE_PASS_BIT(TIDE_PASS_SPLIT_BY_INTERVAL))

TIDE_COUNTER(pushdowns_total, "tide_promql_pushdowns_total", "",
             "Subexpressions pushed down to the ingesters.");
TIDE_COUNTER(bytes_total, "tide_promql_pushdown_received_bytes_total", "",
             "Bytes of partial results received for pushed-down subexpressions.");

struct wanted {
    struct tide__node *node;
    const struct tide__grid *grid;
    struct tide__partial *partial;
    struct tide__matrix *value;
    struct tide_pushdown_stats stats;
};

struct exchange {
    struct tide__execution *x;
    struct tide__eval *eval;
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
        return (span_ms + (uint64_t)eval->settings.lookback_ms) / SCRAPE_MS + 1;
    if (expr->kind == TIDE_EXPR_MATRIX)
        return (span_ms + (uint64_t)expr->u.matrix.range_ms) / SCRAPE_MS + 1;
    if (expr->kind == TIDE_EXPR_SUBQUERY)
        span_ms += (uint64_t)expr->u.subquery.range_ms;
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        samples += count_samples(eval, child, span_ms);
    return samples;
}

/* Returns whether the partial result of a node is smaller than the samples that it replaces. */
static bool is_worth_it(const struct tide__eval *eval, const struct tide__node *node)
{
    const struct tide__grid *grid = eval->grid;
    const uint64_t span_ms = (uint64_t)(grid->step_count - 1) * (uint64_t)grid->step_ms;

    return node->combines_series ||
           grid->step_count <= STEPS_PER_SAMPLE * count_samples(eval, node->expr, span_ms);
}

/* Returns whether a broadcast is worth it at the current steps. */
static bool broadcasts(const struct tide__eval *eval)
{
    const struct tide__grid *grid = eval->grid;

    return eval->settings.no_cache || grid->step_count == 1 ||
           grid->step_ms / SCRAPE_MS <= BROADCAST_SAMPLES_PER_STEP;
}

/* Adds a remote node or a broadcast as a target at the current steps. Equal nodes share it. */
static enum tide_err add_target(struct exchange *a, struct tide__node *node,
                                struct tide_slice broadcast)
{
    const struct tide__grid *grid = a->eval->grid;
    const struct tide__pushdown_target target = {
        .node = node->hash,
        .start_ms = grid->start_ms,
        .step_ms = grid->step_ms,
        .step_count = grid->step_count,
        .filters = tide__lineage_filters(node),
        .broadcast = broadcast,
    };
    struct tide__partial *partial;
    enum tide_err err;

    if (node->is_declined || tide__kept_matrix(a->x, node) != NULL)
        return TIDE_OK;
    if (a->count == TIDE__PUSHDOWN_MAX || !is_worth_it(a->eval, node)) {
        node->is_declined = true;
        tide__unwrap(node)->reason = a->count == TIDE__PUSHDOWN_MAX
                                         ? "the query has too many subexpressions to push down"
                                         : "its result would be larger than its samples";
        return TIDE_OK;
    }
    for (size_t i = 0; i < a->count; i++) {
        const struct tide__pushdown_target *other = &a->targets[i];

        if (tide_hash128_eq(other->node, target.node) && other->start_ms == target.start_ms &&
            other->step_ms == target.step_ms && other->step_count == target.step_count)
            return TIDE_OK;
    }
    err = tide_mem_grow((void **)&a->wanted, &a->wanted_capacity, a->count + 1, sizeof(*a->wanted));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&a->targets, &a->place_capacity, a->count + 1,
                            sizeof(*a->targets));
    if (err == TIDE_OK)
        err = tide__partial_new(a->eval, tide__aggregation_of(node), &partial);
    if (err != TIDE_OK)
        return err;
    a->has_subqueries = a->has_subqueries || (a->depth > 0 && grid->step_count > 1);
    a->targets[a->count] = target;
    a->wanted[a->count++] = (struct wanted){.node = node, .grid = grid, .partial = partial};
    return TIDE_OK;
}

static enum tide_err find_targets(struct exchange *a, struct tide__node *node);

/* Finds the targets in those inputs of a node that need no value of another input. */
static enum tide_err find_targets_below(struct exchange *a, struct tide__node *node)
{
    enum tide_err err = TIDE_OK;

    /* To explain a query, all remote nodes must be visited. */
    for (uint32_t i = 0; err == TIDE_OK && i < node->input_count; i++)
        if (i != node->probe || a->eval->settings.explains)
            err = find_targets(a, node->inputs[i]);
    return err;
}

static enum tide_err find_targets_of_broadcast(struct exchange *a, struct tide__node *node)
{
    enum tide_err err = TIDE_OK;

    node->is_declined = !broadcasts(a->eval);
    if (node->is_declined)
        return find_targets_below(a, node);
    for (node = tide__unwrap(node); err == TIDE_OK && node != NULL; node = tide__input_of(node))
        if (node->op == TIDE__PLAN_JOIN)
            err = find_targets(a, *tide__lookup_of(node));
    return err;
}

/* Finds the targets below a node that evaluates its input at other steps. */
static enum tide_err find_targets_at(struct exchange *a, struct tide__node *node,
                                     const struct tide__grid *inner)
{
    const struct tide__grid *outer = a->eval->grid;
    enum tide_err err;

    a->eval->grid = inner;
    err = find_targets_below(a, node);
    a->eval->grid = outer;
    return err;
}

static enum tide_err find_targets_of_subquery(struct exchange *a, struct tide__node *node)
{
    const struct tide__grid *inner = NULL;
    enum tide_err err;

    if (a->x->pushdown->defers_subqueries)
        return TIDE_OK;
    err = tide__subquery_grid(a->eval, &node->expr->u.subquery, &inner);
    if (err != TIDE_OK || inner == NULL)
        return err;
    if (inner->step_count > TIDE__INTERVAL_STEPS_MAX && !a->eval->settings.explains) {
        a->x->pushdown->must_defer_subqueries = true;
        return TIDE_OK;
    }
    a->depth++;
    err = find_targets_at(a, node, inner);
    a->depth--;
    return err;
}

/* Finds the targets in a node that is evaluated on the current grid, and the steps at which the
 * operators in between will need each. */
static enum tide_err find_targets(struct exchange *a, struct tide__node *node)
{
    const struct tide__grid *grid = a->eval->grid, *first = NULL;
    enum tide_err err;

    switch (node->op) {
    case TIDE__PLAN_REMOTE:
        return add_target(a, node, (struct tide_slice){0});
    case TIDE__PLAN_BROADCAST:
        return find_targets_of_broadcast(a, node);
    case TIDE__PLAN_SUBQUERY:
        return find_targets_of_subquery(a, node);
    case TIDE__PLAN_STEP_INVARIANT:
        err = tide__grid_new(a->eval, grid->start_ms, grid->step_ms, 1, &first);
        return err == TIDE_OK ? find_targets_at(a, node, first) : err;
    default:
        return find_targets_below(a, node);
    }
}

/* ---- Responses ---- */

/* Returns whether fewer steps will be tried if the targets need too much memory. */
static bool may_split(const struct exchange *a)
{
    return a->eval->splitting.interval != NULL &&
           (a->eval->splitting.interval->may_retry || a->has_subqueries);
}

static enum tide_err take_piece(struct exchange *a, struct tide_reader *r)
{
    const uint64_t target = tide_get_uvarint(r);
    struct tide_node_stats *before;
    enum tide_err err;

    if (r->failed || target >= a->count)
        return TIDE_ERR_CORRUPT;
    a->wanted[target].stats.bytes += r->rest.len;
    before = tide__node_enter(a->eval, a->wanted[target].node->expr);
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
    if (load == 0) /* The ingester has run out of memory. */
        return TIDE_ERR_LIMIT;
    return tide__interval_too_long(a->eval->splitting.interval, load);
}

static enum tide_err take_refuted(struct exchange *a, struct tide_reader *r)
{
    const uint32_t guard = tide_get_u32(r);

    if (tide_get_end(r) != TIDE_OK || guard == 0 || !a->x->pushdown->plan->is_optimized)
        return TIDE_ERR_CORRUPT;
    a->x->storage->refuted_guard = guard;
    return tide__eval_fail(a->eval, TIDE_ERR_EXECUTION, "a guard of the optimizer has failed");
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
        a->err = tide__node_stats_take(a->eval, a->x->pushdown->plan, &r);
    else if (kind == TIDE__PUSHDOWN_TOO_LONG)
        a->err = take_too_long(a, &r);
    else if (kind == TIDE__PUSHDOWN_REFUTED)
        a->err = take_refuted(a, &r);
    else
        a->err = take_piece(a, &r);
    return a->err == TIDE_OK;
}

/* Returns a number that is the same for each refresh of a panel, on all queriers. So the replicas
 * that have its results in their caches evaluate it again, and other panels go to other replicas.
 */
static uint64_t affinity_of(const struct tide__eval *eval)
{
    return tide_hash64(eval->settings.text, tide_hash64(eval->settings.tenant, 0));
}

/* Returns how long ago the earliest time is that a query reads, or INT64_MAX if that is not known.
 */
static int64_t age_of(const struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_promql_sample_range needs;

    if (!tide_promql_sample_range(expr, eval->settings.lookback_ms, &needs))
        return INT64_MAX;
    return tide_saturating_add(tide_saturating_add(tide_clock_wall_ms(), needs.before_ms),
                               -eval->settings.times.start_ms);
}

/* Returns the oldest version of a request with which an ingester makes the same plan. */
static enum tide__pushdown_version version_of(const struct tide__pushdown_use *use)
{
    if (use->plan->is_optimized || (use->disabled_passes & PASSES_OF_INGESTERS) != 0)
        return TIDE__PUSHDOWN_OPTIONS;
    return TIDE__PUSHDOWN_AS_WRITTEN;
}

static enum tide_err send_request(struct exchange *a)
{
    struct tide__eval *eval = a->eval;
    struct tide__pushdown_use *use = a->x->pushdown;
    const struct tide_source *source = a->x->storage->source;
    const bool no_cache = eval->settings.no_cache || eval->settings.explains;
    struct tide__pushdown_request request = {
        .version = version_of(use),
        .options = use->plan->options,
        .params = {.expr = eval->settings.text,
                   .tenant = eval->settings.tenant,
                   .instant = eval->settings.instant,
                   .start_ms = eval->settings.times.start_ms,
                   .end_ms = eval->settings.times.end_ms,
                   .step_ms = eval->settings.times.step_ms,
                   .lookback_ms = eval->settings.lookback_ms,
                   .resolution_max_ms = eval->settings.resolution_max_ms,
                   .no_cache = no_cache || eval->splitting.depth > 0,
                   .wants_sample_stats = eval->settings.wants_sample_stats,
                   .wants_node_stats = eval->stats->nodes != NULL || eval->settings.explains,
                   .explains = eval->settings.explains},
        .subquery_step_ms = eval->settings.subquery_step_ms,
        .use_start_timestamps = eval->settings.use_start_timestamps,
        .matrix_bytes_max = may_split(a) ? eval->splitting.matrix_bytes_max : 0,
        .targets = a->targets,
        .count = eval->settings.explains ? 0 : a->count, /* The whole query is explained. */
    };
    /* The intervals of a split query stay with its replicas, too. Otherwise a query that is too
     * large would fill the memory of one replica after the other. */
    const uint64_t affinity = no_cache && eval->splitting.depth == 0 ? 0 : affinity_of(eval);
    struct tide_node_stats *before = tide__node_enter(eval, NULL); /* This process only waits. */
    struct tide_buf text = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    request.options.disabled_passes = use->disabled_passes;
    eval->stats->request++;
    tide__pushdown_request_write(&request, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err = source->request(
            source->context,
            &(struct tide_source_request){.kind = TIDE_REQUEST_PUSHDOWN,
                                          .select = {.tenant = eval->settings.tenant},
                                          .pushdown.encoded = tide_buf_view(&text),
                                          .affinity = affinity,
                                          .age_ms = age_of(eval, use->plan->root->expr)},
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
        struct tide_node_stats *before = tide__node_enter(a->eval, wanted->node->expr);
        struct tide__matrix *m;

        a->eval->grid = wanted->grid;
        err = tide__finish_partial(a->x, wanted->node, wanted->partial, &m);
        tide__node_leave(a->eval, before);
        if (err != TIDE_OK)
            continue;
        tide__node_series(a->eval, wanted->node->expr, m);
        wanted->value = m;
    }
    a->eval->grid = outer;
    return err;
}

/* Keeps the value of a target for its node. */
static enum tide_err keep_value(struct tide__execution *x, struct wanted *wanted)
{
    struct tide__matrix *m = wanted->value;

    wanted->value = NULL;
    return tide__kept_add(x, tide__node_key(wanted->node, wanted->grid), m);
}

/* ---- Statistics ---- */

static enum tide_err stats_begin(struct tide__eval *eval, struct tide__pushdown_use *use)
{
    const size_t count = use->plan->node_count;

    use->stats_numbers = tide__eval_alloc_lasting(eval, count * sizeof(*use->stats_numbers));
    if (use->stats_numbers == NULL)
        return tide__eval_no_memory(eval);
    memset(use->stats_numbers, 0, count * sizeof(*use->stats_numbers));
    use->stats = tide__eval_alloc_lasting(eval, count * sizeof(*use->stats));
    return use->stats == NULL ? tide__eval_no_memory(eval) : TIDE_OK;
}

/* Adds a target to the statistics of the query. */
static enum tide_err stats_add(struct tide__eval *eval, struct tide__pushdown_use *use,
                               const struct tide_expr *expr)
{
    struct tide_buf text = {0};
    uint8_t *copy = NULL;

    tide_promql_print(expr, &text);
    if (tide_buf_ok(&text) == TIDE_OK)
        copy = tide__eval_alloc_lasting(eval, text.len);
    if (copy != NULL) {
        memcpy(copy, text.ptr, text.len);
        use->stats[use->stats_count++] = (struct tide_pushdown_stats){.expr = {copy, text.len}};
        use->stats_numbers[expr->id] = (uint32_t)use->stats_count;
    }
    tide_buf_deinit(&text);
    return copy == NULL ? tide__eval_no_memory(eval) : TIDE_OK;
}

/* Adds the cost of each target to the statistics of the query. */
static enum tide_err keep_stats(const struct exchange *a)
{
    struct tide__pushdown_use *use = a->x->pushdown;
    enum tide_err err = use->stats == NULL ? stats_begin(a->eval, use) : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < a->count; i++) {
        const struct wanted *wanted = &a->wanted[i];
        const struct tide_expr *expr = wanted->node->expr;
        struct tide_pushdown_stats *stats;

        if (use->stats_numbers[expr->id] == 0)
            err = stats_add(a->eval, use, expr);
        if (err != TIDE_OK)
            return err;
        stats = &use->stats[use->stats_numbers[expr->id] - 1];
        stats->samples += wanted->stats.samples;
        stats->bytes += wanted->stats.bytes;
        /* Unsigned, because another process may send anything. */
        stats->eval_ns = (int64_t)((uint64_t)stats->eval_ns + (uint64_t)wanted->stats.eval_ns);
    }
    return err;
}

/* ---- Exchanges ---- */

static void exchange_deinit(struct exchange *a)
{
    for (size_t i = 0; i < a->count; i++) {
        tide__partial_free(a->wanted[i].partial);
        tide__matrix_free(a->wanted[i].value);
    }
    tide_mem_free(a->wanted);
    tide_mem_free(a->targets);
}

/* Requests the targets in a node, and keeps their values. With a broadcast, the node is the only
 * target. */
static enum tide_err exchange_run(struct exchange *a, struct tide__node *node,
                                  struct tide_slice broadcast)
{
    enum tide_err err = tide__interval_check_steps(a->eval);

    if (err == TIDE_OK)
        err = broadcast.len > 0 ? add_target(a, node, broadcast) : find_targets(a, node);
    if (err != TIDE_OK || a->count == 0)
        return err;
    err = send_request(a);
    if (err == TIDE_OK)
        err = finish_values(a);
    for (size_t i = 0; err == TIDE_OK && i < a->count; i++)
        err = keep_value(a->x, &a->wanted[i]);
    if (err == TIDE_OK && a->eval->settings.wants_sample_stats)
        err = keep_stats(a);
    if (err == TIDE_OK)
        tide_metric_add(&pushdowns_total, (int64_t)a->count);
    return err;
}

/* Chooses another way to get the values after a failure. Returns false if there is none. Each way
 * is chosen at most once in a query. */
static bool choose_other_way(const struct exchange *a, enum tide_err err)
{
    struct tide__pushdown_use *use = a->x->pushdown;

    if (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE) {
        use->is_given_up = true;
        use->is_unsupported = err == TIDE_ERR_UNSUPPORTED;
        return true;
    }
    if (!a->has_subqueries || !tide__is_memory_limit(a->eval, err))
        return false;
    use->defers_subqueries = use->must_defer_subqueries = true;
    return true;
}

/* Does the same as exchange_run(), until it succeeds or pushdown is given up. */
static enum tide_err push_down(struct tide__execution *x, struct tide__node *node,
                               struct tide_slice broadcast)
{
    struct tide__interval *interval = x->eval->splitting.interval;
    const uint32_t load = interval == NULL ? 0 : atomic_load(&interval->load);
    struct tide__savepoint *savepoint = tide__savepoint_new(x);
    enum tide_err err = savepoint == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    while (err == TIDE_OK && !x->pushdown->is_given_up) {
        struct exchange a = {.x = x, .eval = x->eval};

        tide__savepoint_take(savepoint, x);
        err = exchange_run(&a, node, broadcast);
        exchange_deinit(&a);
        if (err == TIDE_OK || !choose_other_way(&a, err))
            break;
        tide__savepoint_roll_back(savepoint, x);
        if (interval != NULL) { /* Its length was not the problem. */
            atomic_store(&interval->load, load);
            atomic_store(&interval->is_too_long, false);
        }
        err = TIDE_OK;
    }
    tide_mem_free(savepoint);
    return err;
}

enum tide_err tide__pushdown_explain(struct tide__execution *x, struct tide__node *root)
{
    struct exchange a = {.x = x, .eval = x->eval};
    enum tide_err err = find_targets(&a, root);

    if (err == TIDE_OK)
        err = send_request(&a);
    exchange_deinit(&a);
    return err;
}

/* ---- The operators ---- */

enum tide_err tide__exchange_evaluate(struct tide__execution *x, struct tide__node *node,
                                      struct tide__matrix **out)
{
    enum tide_err err = TIDE_OK;

    if (!node->is_nested || x->pushdown->must_defer_subqueries || x->eval->splitting.depth > 0)
        err = push_down(x, node->inputs[0], (struct tide_slice){0});
    return err == TIDE_OK ? tide__evaluate(x, node->inputs[0], out) : err;
}

enum tide_err tide__remote_evaluate(struct tide__execution *x, struct tide__node *node,
                                    struct tide__matrix **out)
{
    *out = tide__kept_matrix(x, node);
    return *out != NULL ? TIDE_OK : tide__evaluate(x, node->inputs[0], out);
}

enum tide_err tide__remote_open(struct tide__execution *x, struct tide__node *node,
                                struct tide__stream **out)
{
    *out = NULL;
    return tide__kept_matrix(x, node) != NULL ? TIDE_OK : tide__open(x, node->inputs[0], out);
}

/* Requests the aggregation with the values of its lookup sides. If these are too large, it requests
 * the remote nodes below instead. */
static enum tide_err broadcast(struct tide__execution *x, struct tide__node *node)
{
    struct tide_buf values = {0};
    enum tide_err err = tide__broadcast_write(x, node, &values);

    if (err == TIDE_OK)
        err = push_down(x, values.len > 0 ? node : node->inputs[0], tide_buf_view(&values));
    tide_buf_deinit(&values);
    return err;
}

enum tide_err tide__broadcast_evaluate(struct tide__execution *x, struct tide__node *node,
                                       struct tide__matrix **out)
{
    enum tide_err err = TIDE_OK;

    node->is_declined = !broadcasts(x->eval);
    if (!node->is_declined && !x->pushdown->is_given_up && tide__kept_matrix(x, node) == NULL)
        err = broadcast(x, node);
    return err == TIDE_OK ? tide__remote_evaluate(x, node, out) : err;
}
