/* Has the parts of a query evaluated where the samples are, all of them with one question, before
 * the rest of the tree is evaluated with their values. If the steps are split, there is a question
 * for each interval. */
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
/* Rows are asked for if they have at most this many steps for each sample that they replace. Their
 * answer comes after one message, that of a selection after two. */
#define STEPS_PER_SAMPLE 2

TIDE_COUNTER(parts_total, "tide_promql_pushdowns_total", "",
             "Parts of queries that were evaluated where the samples are.");
TIDE_COUNTER(bytes_total, "tide_promql_pushdown_received_bytes_total", "",
             "Bytes of the states of these parts, as they came.");

struct wanted {
    const struct tide_expr *expr;
    const struct tide__grid *grid;
    struct tide__part *part;
    struct tide__matrix *value;
    struct tide_pushdown_stats stats;
};

struct asking {
    struct tide__eval *eval;
    struct tide__plan_node *plan;
    struct wanted *wanted;
    struct tide__part_place *places; /* One for each of `wanted`. */
    size_t count;
    size_t wanted_capacity;
    size_t place_capacity;
    bool has_quantiles;
    unsigned depth;      /* The subqueries around the node that is being visited. */
    bool has_subqueries; /* A place is in a subquery. */
    enum tide_err err;   /* The first failure to read an answer. */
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

/* Returns whether a part sends less than the samples that it replaces. */
static bool is_worth_it(const struct asking *a, const struct tide_expr *expr)
{
    const struct tide__grid *grid = a->eval->grid;
    const uint64_t span_ms = (uint64_t)(grid->step_count - 1) * (uint64_t)grid->step_ms;

    return a->plan[expr->id].reach == TIDE__REACH_STATES ||
           grid->step_count <= STEPS_PER_SAMPLE * count_samples(a->eval, expr, span_ms);
}

/* Adds a part at the current steps. Equal nodes share it. */
static enum tide_err add_place(struct asking *a, const struct tide_expr *expr)
{
    const struct tide__grid *grid = a->eval->grid;
    const struct tide__part_place place = {
        .node = a->eval->hashes[expr->id],
        .start_ms = grid->start_ms,
        .step_ms = grid->step_ms,
        .step_count = grid->step_count,
    };
    struct tide__part *part;
    enum tide_err err;

    if (tide__eval_kept(a->eval, expr) != NULL)
        return TIDE_OK;
    if (a->count == TIDE__PARTS_MAX || !is_worth_it(a, expr)) {
        a->plan[expr->id].is_part = false;
        a->plan[expr->id].reason = a->count == TIDE__PARTS_MAX
                                       ? "the query has too many parts"
                                       : "its values at all steps are more than its samples";
        return TIDE_OK;
    }
    for (size_t i = 0; i < a->count; i++) {
        const struct tide__part_place *other = &a->places[i];

        if (tide_hash128_eq(other->node, place.node) && other->start_ms == place.start_ms &&
            other->step_ms == place.step_ms && other->step_count == place.step_count) {
            a->eval->is_shared[expr->id] = true;
            return TIDE_OK;
        }
    }
    err = tide_mem_grow((void **)&a->wanted, &a->wanted_capacity, a->count + 1, sizeof(*a->wanted));
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&a->places, &a->place_capacity, a->count + 1,
                            sizeof(*a->places));
    if (err == TIDE_OK)
        err = tide__part_new(a->eval, expr, &part);
    if (err != TIDE_OK)
        return err;
    a->has_quantiles = a->has_quantiles || (expr->kind == TIDE_EXPR_AGGREGATE &&
                                            expr->u.aggregation.op == TIDE_AGG_QUANTILE);
    a->has_subqueries = a->has_subqueries || (a->depth > 0 && grid->step_count > 1);
    a->places[a->count] = place;
    a->wanted[a->count++] = (struct wanted){.expr = expr, .grid = grid, .part = part};
    return TIDE_OK;
}

/* Finds the parts in an expression that is evaluated on the current grid, and the steps at which
 * each is needed, as the evaluator will need them. */
static enum tide_err find_places(struct asking *a, const struct tide_expr *expr)
{
    struct tide__eval *eval = a->eval;
    const struct tide__grid *outer = eval->grid;
    const struct tide__grid *inner = outer;
    const bool is_subquery = expr->kind == TIDE_EXPR_SUBQUERY;
    const struct tide_expr *child;
    enum tide_err err = TIDE_OK;

    if (is_subquery && eval->parts_use.defers_subqueries)
        return TIDE_OK;
    if (is_subquery)
        err = tide__subquery_grid(eval, expr, &inner);
    else if (expr->type == TIDE_PROMQL_VECTOR && eval->is_fixed[expr->id] && outer->step_count > 1)
        err = tide__grid_new(eval, outer->start_ms, outer->step_ms, 1, &inner);
    if (err != TIDE_OK || inner == NULL)
        return err;
    if (is_subquery && inner->step_count > TIDE__INTERVAL_STEPS_MAX && !eval->explains) {
        eval->parts_use.lacks_subqueries = true;
        return TIDE_OK;
    }
    eval->grid = inner;
    a->depth += is_subquery;
    if (a->plan[expr->id].is_part)
        err = add_place(a, expr);
    else
        for (size_t i = 0; err == TIDE_OK && (child = tide_expr_child(expr, i)) != NULL; i++)
            err = find_places(a, child);
    a->depth -= is_subquery;
    eval->grid = outer;
    return err;
}

/* ---- Answers ---- */

/* Returns whether fewer steps will be tried if the parts need too much memory. */
static bool may_split(const struct asking *a)
{
    return a->eval->interval != NULL && (a->eval->interval->may_retry || a->has_subqueries);
}

static enum tide_err take_piece(struct asking *a, struct tide_reader *r)
{
    const uint64_t place = tide_get_uvarint(r);
    struct tide_node_stats *before;
    enum tide_err err;

    if (r->failed || place >= a->count)
        return TIDE_ERR_CORRUPT;
    a->wanted[place].stats.bytes += r->rest.len;
    before = tide__node_enter(a->eval, a->wanted[place].expr);
    err = tide__part_add(a->wanted[place].part, 0, r->rest);
    tide__node_leave(a->eval, before);
    return err;
}

static enum tide_err take_cost(struct asking *a, struct tide_reader *r)
{
    const uint64_t place = tide_get_uvarint(r);
    const uint64_t samples = tide_get_uvarint_max(r, (uint64_t)1 << 48);
    const int64_t eval_ns = (int64_t)tide_get_uvarint_max(r, INT64_MAX);
    struct tide_pushdown_stats *stats;

    if (r->failed || place >= a->count)
        return TIDE_ERR_CORRUPT;
    stats = &a->wanted[place].stats;
    stats->samples += samples;
    if (eval_ns > stats->eval_ns)
        stats->eval_ns = eval_ns;
    return tide_get_end(r);
}

static enum tide_err take_too_long(struct asking *a, struct tide_reader *r)
{
    const uint32_t load = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);

    if (tide_get_end(r) != TIDE_OK || !may_split(a))
        return TIDE_ERR_CORRUPT;
    return tide__interval_too_long(a->eval, load);
}

static bool take_answer(void *context, const union tide_source_response *answer)
{
    struct asking *a = context;
    struct tide_reader r = tide_reader(answer->text);
    const uint8_t kind = tide_get_kind(&r, TIDE__PARTS_ANSWERS - 1);

    if (a->err != TIDE_OK)
        return false;
    tide_metric_add(&bytes_total, (int64_t)answer->text.len);
    if (r.failed)
        a->err = TIDE_ERR_CORRUPT;
    else if (kind == TIDE__PARTS_SUMMARY)
        a->err = tide__parts_summary_take(a->eval, &r);
    else if (kind == TIDE__PARTS_USAGE)
        a->err = tide__usage_take(a->eval, &r);
    else if (kind == TIDE__PARTS_COST)
        a->err = take_cost(a, &r);
    else if (kind == TIDE__PARTS_NODES)
        a->err = tide__node_stats_take(a->eval, &r);
    else if (kind == TIDE__PARTS_TOO_LONG)
        a->err = take_too_long(a, &r);
    else
        a->err = take_piece(a, &r);
    return a->err == TIDE_OK;
}

static enum tide_err ask(struct asking *a)
{
    struct tide__eval *eval = a->eval;
    const struct tide__parts_question question = {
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
        .matrix_bytes_max = may_split(a) ? eval->matrix_bytes_max : 0,
        .places = a->places,
        .count = eval->explains ? 0 : a->count, /* The whole query is explained. */
        .has_quantiles = a->has_quantiles && !eval->explains,
    };
    struct tide_node_stats *before = tide__node_enter(eval, NULL); /* This process only waits. */
    struct tide_buf text = {0};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    eval->parts_use.requests++;
    tide__parts_question_write(&question, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK)
        err =
            eval->source->request(eval->source->context,
                                  &(struct tide_source_request){.kind = TIDE_REQUEST_PUSHDOWN,
                                                                .select = {.tenant = eval->tenant},
                                                                .name = tide_buf_view(&text),
                                                                .columns = true},
                                  eval->limits, (struct tide_response_sink){a, take_answer}, &diag);
    tide_buf_deinit(&text);
    tide__node_leave(eval, before);
    if (a->err == TIDE_ERR_CORRUPT)
        return tide__eval_fail(eval, a->err, "an ingester sent an unreadable part of the result");
    if (a->err != TIDE_OK)
        return a->err;
    if (err == TIDE_OK || err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE)
        return err;
    return tide__eval_fail(eval, err, "%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* Computes the values of all parts. */
static enum tide_err finish_values(struct asking *a)
{
    const struct tide__grid *outer = a->eval->grid;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < a->count; i++) {
        struct wanted *wanted = &a->wanted[i];
        struct tide_node_stats *before = tide__node_enter(a->eval, wanted->expr);
        struct tide__matrix *m;

        a->eval->grid = wanted->grid;
        err = tide__part_finish(wanted->part, &m);
        tide__node_leave(a->eval, before);
        if (err != TIDE_OK)
            continue;
        tide__node_series(a->eval, wanted->expr, m);
        wanted->value = m;
    }
    a->eval->grid = outer;
    return err;
}

/* Keeps the value of a part for the evaluation of the tree. */
static enum tide_err keep_value(struct tide__eval *eval, struct wanted *wanted)
{
    const struct tide__grid *outer = eval->grid;
    struct tide__matrix *m = wanted->value;
    enum tide_err err;

    eval->grid = wanted->grid;
    err = tide__usage_of_part(eval, wanted->expr, m);
    if (err == TIDE_OK) {
        wanted->value = NULL;
        err = tide__eval_keep(eval, wanted->expr, m);
    }
    eval->grid = outer;
    return err;
}

/* Adds a part to the statistics of the query. */
static enum tide_err stats_new(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct tide_buf text = {0};
    uint8_t *copy = NULL;

    tide_promql_print(expr, &text);
    if (tide_buf_ok(&text) == TIDE_OK)
        copy = tide__eval_alloc_lasting(eval, text.len);
    if (copy != NULL) {
        memcpy(copy, text.ptr, text.len);
        eval->parts[eval->part_count++] = (struct tide_pushdown_stats){.expr = {copy, text.len}};
        eval->part_numbers[expr->id] = (uint32_t)eval->part_count;
    }
    tide_buf_deinit(&text);
    return copy == NULL ? tide__eval_no_memory(eval) : TIDE_OK;
}

/* Adds what each part took to the statistics of the query. */
static enum tide_err keep_stats(const struct asking *a)
{
    struct tide__eval *eval = a->eval;

    for (size_t i = 0; i < a->count; i++) {
        const struct wanted *wanted = &a->wanted[i];
        const enum tide_err err =
            eval->part_numbers[wanted->expr->id] == 0 ? stats_new(eval, wanted->expr) : TIDE_OK;
        struct tide_pushdown_stats *stats;

        if (err != TIDE_OK)
            return err;
        stats = &eval->parts[eval->part_numbers[wanted->expr->id] - 1];
        stats->samples += wanted->stats.samples;
        stats->bytes += wanted->stats.bytes;
        /* Unsigned, because another process may send anything. */
        stats->eval_ns = (int64_t)((uint64_t)stats->eval_ns + (uint64_t)wanted->stats.eval_ns);
    }
    return TIDE_OK;
}

enum tide_err tide__parts_plan(struct tide__eval *eval)
{
    const size_t count = eval->query.node_count;

    eval->plan = tide__eval_alloc(eval, count * sizeof(*eval->plan));
    if (eval->plan == NULL)
        return tide__eval_no_memory(eval);
    tide__plan_query(&eval->query, eval->plan);
    if (!eval->wants_sample_stats)
        return TIDE_OK;
    eval->parts = tide__eval_alloc(eval, count * sizeof(*eval->parts));
    eval->part_numbers = tide__eval_alloc(eval, count * sizeof(*eval->part_numbers));
    if (eval->parts == NULL || eval->part_numbers == NULL)
        return tide__eval_no_memory(eval);
    memset(eval->part_numbers, 0, count * sizeof(*eval->part_numbers));
    return TIDE_OK;
}

/* Finds another way to get the parts after a failure, if there is one. */
static void change_use(const struct asking *a, enum tide_err err)
{
    struct tide__eval *eval = a->eval;
    struct tide__parts_use *use = &eval->parts_use;

    if (err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_TOO_LARGE) {
        eval->plan = NULL; /* This process reads the series itself. */
        use->is_unsupported = err == TIDE_ERR_UNSUPPORTED;
        use->has_changed = true;
    } else if (a->has_subqueries && tide__lacks_memory(eval, err)) {
        use->defers_subqueries = use->lacks_subqueries = use->has_changed = true;
    }
}

enum tide_err tide__parts_ask(struct tide__eval *eval, const struct tide_expr *expr)
{
    struct asking a = {.eval = eval, .plan = eval->plan};
    enum tide_err err = tide__interval_check_steps(eval);

    if (err == TIDE_OK)
        err = find_places(&a, expr);
    if (err == TIDE_OK && (a.count > 0 || eval->explains))
        err = ask(&a);
    if (err == TIDE_OK && !eval->explains)
        err = finish_values(&a);
    for (size_t i = 0; err == TIDE_OK && !eval->explains && i < a.count; i++)
        err = keep_value(eval, &a.wanted[i]);
    if (err == TIDE_OK && eval->wants_sample_stats && a.count > 0)
        err = keep_stats(&a);
    if (err == TIDE_OK && !eval->explains)
        tide_metric_add(&parts_total, (int64_t)a.count);
    for (size_t i = 0; i < a.count; i++) {
        tide__part_free(a.wanted[i].part);
        tide__matrix_free(a.wanted[i].value);
    }
    tide_mem_free(a.wanted);
    tide_mem_free(a.places);
    if (err != TIDE_OK && !eval->explains)
        change_use(&a, err);
    return err;
}
