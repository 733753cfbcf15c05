/* Queries that are pushed down to several shards. */
#include "pushdown/wire_private.h"
#include "support_generate.h"
#include "support_histogram.h"
#include "support_hostile.h"
#include "support_result.h"
#include "support_rounds.h"
#include "support_sharded.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>

#define START_MS 300000
#define END_MS 1700000
#define STEP_MS 21000

struct world {
    struct tide_engine *whole;     /* Reads series. */
    struct tide_engine *pushdowns; /* Uses pushdown. */
    struct support_source *samples;
    struct support_sharded sharded;
    size_t asked; /* Every second query counts what it loads. */
    /* Queries that were explained, and those that read at least half as much as was said. */
    size_t explained, close;
};

static struct tide_engine *engine_new(bool uses_pushdown)
{
    const struct tide_engine_options options = {
        .threads = 2, .uses_pushdown = uses_pushdown, .use_start_timestamps = true};
    struct tide_engine *engine;

    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    return engine;
}

static void world_init(struct world *w, struct support_source *samples, uint32_t shard_count)
{
    w->whole = engine_new(false);
    w->pushdowns = engine_new(true);
    w->asked = w->explained = w->close = 0;
    w->samples = samples;
    support_sharded_init(&w->sharded, samples, shard_count, w->whole);
}

static void world_deinit(struct world *w)
{
    support_sharded_deinit(&w->sharded);
    support_source_free(w->samples);
    tide_engine_free(w->whole);
    tide_engine_free(w->pushdowns);
}

static int by_labels(const void *a, const void *b)
{
    return tide_labels_cmp(((const struct support_series *)a)->labels,
                           ((const struct support_series *)b)->labels);
}

/* Adds three native histograms. */
static void add_histograms(struct support_source *src)
{
    const struct tide_histogram *h =
        tide_histogram_parse(TIDE_SLICE("{{schema:0 sum:5 count:4 buckets:[1 2 1]}}"), src->arena);

    assert_non_null(h);
    for (int i = 0; i < 3; i++) {
        char text[32];
        struct support_series *s;

        (void)snprintf(text, sizeof(text), "native{job=\"%d\"}", i);
        s = support_source_series(src, text);
        for (int64_t t = 0; t < 120; t++)
            support_series_append_histogram(src, s, t * 15000, h);
    }
}

/* Returns three metrics with 40 series each, and native histograms. */
static struct support_source *some_samples(void)
{
    static const char *const metrics[] = {"a_total", "b", "h_bucket"};
    static const char *const bounds[] = {"0.5", "1", "5", "+Inf"};
    struct support_source *src = support_source_new();
    struct generator g = {.state = 5};

    for (unsigned i = 0; i < 120; i++) {
        char text[128];
        struct support_series *s;
        double v = 0;

        (void)snprintf(text, sizeof(text), "%s{job=\"%u\", i=\"%u\", le=\"%s\"}", metrics[i % 3],
                       i % 4, i / 12, bounds[i / 3 % 4]);
        s = support_source_series(src, text);
        for (int64_t t = 0; t < 120; t++) {
            if (generator_below(&g, 30) == 0)
                continue;
            v = i % 3 == 1 ? (double)generator_below(&g, 100000) / 7 - 2000
                           : v + (double)generator_below(&g, 100) * (i % 3 == 0 ? 0.1 : 1);
            support_series_append(s, t * 15000 + (int64_t)(i % 2) * 700, v);
        }
    }
    add_histograms(src);
    qsort(src->series, src->count, sizeof(*src->series), by_labels);
    return src;
}

/* Compares the statistics, which must not depend on who evaluates what. */
static void expect_same_usage(const struct tide_engine_stats *a, const struct tide_engine_stats *b,
                              struct tide_slice expr)
{
    if (a->loaded != b->loaded || a->steps != b->steps ||
        memcmp(a->loaded_steps, b->loaded_steps, a->steps * sizeof(*a->loaded_steps)) != 0)
        fail_msg("%.*s: loaded %llu and %llu samples", TIDE_SLICE_ARGS(expr),
                 (unsigned long long)a->loaded, (unsigned long long)b->loaded);
}

/* Compares the series of each node that both have evaluated. Returns the samples that the nodes of
 * `a` have read. */
static uint64_t expect_same_nodes(const struct tide_engine_stats *a,
                                  const struct tide_engine_stats *b, const struct tide_expr *expr)
{
    const struct tide_node_stats *x = &a->nodes[expr->id], *y = &b->nodes[expr->id];
    const struct tide_expr *child;
    uint64_t samples = x->samples;

    if (x->counted && y->counted && x->series != y->series)
        fail_msg("node at %u: %llu and %llu series", expr->pos.start, (unsigned long long)x->series,
                 (unsigned long long)y->series);
    for (size_t i = 0; (child = tide_expr_child(expr, i)) != NULL; i++)
        samples += expect_same_nodes(a, b, child);
    return samples;
}

/* Explains a query. Its plan must have upper bounds for what the query has read. */
static void expect_plan(struct world *w, struct tide_engine *engine,
                        const struct tide_source *source, struct tide_engine_params params,
                        const struct tide_engine_stats *stats)
{
    const struct tide_engine_plan *plan;
    struct support_result answer;

    params.explains = true;
    params.wants_sample_stats = false;
    answer = support_ask(engine, &params, source, NULL);
    if (answer.err != TIDE_OK)
        fail_msg("%.*s: %s", TIDE_SLICE_ARGS(params.expr), answer.diag.text);
    plan = answer.result->plan;
    assert_int_equal(plan->steps, stats->steps);
    if (plan->series < stats->series || plan->samples < stats->samples)
        fail_msg("%.*s: at most %llu series and %llu samples, but it read %llu and %llu",
                 TIDE_SLICE_ARGS(params.expr), (unsigned long long)plan->series,
                 (unsigned long long)plan->samples, (unsigned long long)stats->series,
                 (unsigned long long)stats->samples);
    if (params.wants_node_stats)
        assert_true(plan->bytes >= stats->bytes);
    w->explained++;
    w->close += plan->series <= 2 * stats->series && plan->samples <= 2 * stats->samples;
    support_result_free(&answer);
}

/* Queries both engines and compares the results bit by bit, and what they read if either the
 * querier or the shards read everything. Returns whether there is a result. */
static bool expect_same(struct world *w, struct tide_engine_params *params)
{
    struct tide_buf difference = {0};
    struct tide_query_limits limits[2] = {{.memory_bytes_max = 0}};
    struct support_result a, b;
    bool answered;

    params->wants_sample_stats = params->wants_node_stats = w->asked++ % 2 == 1;
    a = support_ask(w->whole, params, &w->samples->source, &limits[0]);
    b = support_ask(w->pushdowns, params, &w->sharded.source, &limits[1]);
    answered = a.err == TIDE_OK && a.result->series_count > 0;

    support_results_compare(&a, &b, &difference);
    if (difference.len > 0)
        fail_msg("%.*s: %.*s", TIDE_SLICE_ARGS(params->expr),
                 TIDE_SLICE_ARGS(tide_buf_view(&difference)));
    tide_buf_deinit(&difference);
    if ((w->sharded.selections == 0 || w->sharded.last != TIDE_OK) && answered) {
        assert_int_equal(a.result->stats.series, b.result->stats.series);
        assert_int_equal(a.result->stats.samples, b.result->stats.samples);
    }
    if (a.err == TIDE_OK && params->wants_sample_stats)
        expect_same_usage(&a.result->stats, &b.result->stats, params->expr);
    if (a.err == TIDE_OK && params->wants_node_stats && w->sharded.last == TIDE_OK) {
        const struct tide_engine_stats *x = &a.result->stats, *y = &b.result->stats;

        assert_int_equal(expect_same_nodes(x, y, x->root), x->samples);
        assert_int_equal(expect_same_nodes(y, x, y->root), y->samples);
    }
    if (a.err == TIDE_OK && w->sharded.last == TIDE_OK && w->asked % 4 == 0) {
        const size_t selections = w->sharded.selections, answers = w->sharded.answered;

        expect_plan(w, w->whole, &w->samples->source, *params, &a.result->stats);
        expect_plan(w, w->pushdowns, &w->sharded.source, *params, &b.result->stats);
        w->sharded.selections = selections;
        w->sharded.answered = answers;
    }
    support_result_free(&a);
    support_result_free(&b);
    assert_int_equal(atomic_load(&limits[1].memory_bytes), 0);
    return answered;
}

static struct tide_engine_params range_query(struct tide_slice expr)
{
    return (struct tide_engine_params){
        .expr = expr, .start_ms = START_MS, .end_ms = END_MS, .step_ms = STEP_MS};
}

static void test_pushdown__reports_its_cost(void **state)
{
    struct tide_engine_params params = range_query(TIDE_SLICE("sum(a_total) / max( b )"));
    const struct tide_engine_stats *stats;
    struct support_result answer;
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    params.wants_sample_stats = true;
    answer = support_ask(w.pushdowns, &params, &w.sharded.source, NULL);
    assert_int_equal(answer.err, TIDE_OK);
    stats = &answer.result->stats;
    assert_int_equal(stats->pushdown_count, 2);
    assert_true(tide_slice_eq(stats->pushdowns[0].expr, TIDE_SLICE("sum(a_total)")));
    assert_true(tide_slice_eq(stats->pushdowns[1].expr, TIDE_SLICE("max(b)")));
    assert_int_equal(stats->pushdowns[0].samples + stats->pushdowns[1].samples, stats->samples);
    for (size_t i = 0; i < 2; i++) {
        assert_true(stats->pushdowns[i].samples > 0);
        assert_true(stats->pushdowns[i].bytes > 0);
        assert_true(stats->pushdowns[i].eval_ns > 0);
    }
    support_result_free(&answer);
    world_deinit(&w);
}

static void test_explain__reports_where_nodes_are_evaluated_and_why(void **state)
{
    struct tide_engine_params params =
        range_query(TIDE_SLICE("sum(rate(a_total[5m])) / absent(b)"));
    const struct tide_expr *root, *sum, *absent;
    const struct tide_engine_plan *plan;
    struct support_result answer;
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    params.explains = true;
    answer = support_ask(w.pushdowns, &params, &w.sharded.source, NULL);
    assert_int_equal(answer.err, TIDE_OK);
    plan = answer.result->plan;
    root = plan->root;
    sum = root->u.binary.lhs;
    absent = root->u.binary.rhs;
    assert_false(plan->nodes[root->id].is_pushed_down);
    assert_null(plan->nodes[root->id].reason);
    assert_true(plan->nodes[sum->id].is_pushed_down);
    assert_false(plan->nodes[sum->id].reads);
    assert_true(plan->nodes[sum->u.aggregation.expr->id].is_pushed_down);
    assert_int_equal(plan->nodes[sum->u.aggregation.expr->id].series, 40);
    assert_false(plan->nodes[absent->id].is_pushed_down);
    assert_string_equal(plan->nodes[absent->id].reason, "the function compares or joins series");
    assert_true(plan->nodes[absent->u.call.args[0]->id].is_pushed_down);
    assert_int_equal(plan->series, 80);
    assert_int_equal(w.sharded.selections, 0);
    support_result_free(&answer);
    world_deinit(&w);
}

/* The shards evaluate these queries completely, so the querier selects no series. */
static void test_pushdown__are_evaluated_by_the_shards(void **state)
{
    static const char *const queries[] = {
        "sum by (job) (rate(a_total[5m]))",
        "sum(a_total)",
        "count without (i) (b)",
        "avg by (job) (b * 2 + 1)",
        "min(b) / max(b)",
        "group by (job, le) (b > 100)",
        "stddev by (job) (b)",
        "stdvar(-b)",
        "count_values by (job) (\"v\", round(b / 1000))",
        "topk by (job) (2, b)",
        "bottomk(3, rate(a_total[2m]))",
        "limitk(5, b)",
        "limit_ratio(0.3, b)",
        "quantile by (job) (0.9, b)",
        "histogram_quantile(0.9, sum by (job, le) (rate(h_bucket[5m])))",
        "histogram_quantile(0.9, rate(h_bucket[5m]))",
        "sum by (job) (max_over_time(rate(a_total[1m])[5m:30s]))",
        "max_over_time(sum(rate(a_total[1m]))[5m:30s])",
        "sum(b) by (job) + on (job) group_right count by (job, le) (b)",
        "sum(rate(a_total[5m]) > 0 and rate(a_total[1m]) > 0)",
        "sum(b - b offset 5m)",
        "rate(a_total[5m]) / on (job, i) group_left sum by (job, i) (b)",
        "b > scalar(avg(b))",
        "sum(b @ 600)",
        "sum(native)",
        "avg(native + native)", /* Without a name. */
        "b @ 600 + 1",
        "label_replace(sum by (job) (b), \"x\", \"$1\", \"job\", \"(.*)\")",
        "sort_desc(b)",
        "absent(nosuch)",
        "absent(b)",
        "absent_over_time(sum(b)[5m:1m])",
        "sum(sum by (job) (b)) and on () sum(sum by (job) (b))",
        "sum by (job) ({__name__=~\"a_total|b\"})",
        "{__name__=~\"a_total|b\", job=\"1\"}",
        "rate(a_total[5m])",
    };
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        struct tide_engine_params params = range_query(tide_slice_str(queries[i]));

        w.sharded.selections = w.sharded.answered = 0;
        if (!expect_same(&w, &params) && strstr(queries[i], "absent") == NULL)
            fail_msg("%s has no result", queries[i]);
        if (w.sharded.selections != 0 || w.sharded.answered != 1)
            fail_msg("%s: %zu selections and %zu answers", queries[i], w.sharded.selections,
                     w.sharded.answered);
    }
    world_deinit(&w);
}

/* Returns 800 series, whose values are low in one of two shards and high in the other if they are
 * `apart`. */
static struct support_source *many_values(bool apart)
{
    struct support_source *src = support_source_new();

    for (unsigned i = 0; i < 800; i++) {
        char text[32];
        struct support_series *s;
        double more = 0;

        (void)snprintf(text, sizeof(text), "b{i=\"%u\"}", i);
        s = support_source_series(src, text);
        if (apart && tide_labels_fingerprint(s->labels, 1) % 2 == 0)
            more = 1e6;
        for (int64_t t = 0; t < 20; t++)
            support_series_append(s, START_MS + t * 15000, more + (double)(i * 7919 % 1009));
    }
    qsort(src->series, src->count, sizeof(*src->series), by_labels);
    return src;
}

/* Shards send only the values near a quantile. If these do not have it, the querier reads all. */
static void test_pushdown__of_quantiles_are_few_values(void **state)
{
    struct tide_engine_params params = range_query(TIDE_SLICE("quantile(0.5, b) > quantile(0, b)"));

    (void)state;
    for (int apart = 0; apart < 2; apart++) {
        struct world w;

        world_init(&w, many_values(apart == 1), 2);
        for (int i = 0; i < 2; i++) { /* With and without statistics. */
            w.sharded.selections = 0;
            assert_true(expect_same(&w, &params));
            assert_int_equal(w.sharded.selections > 0, apart);
        }
        world_deinit(&w);
    }
}

/* If the querier has to read the series itself after all, they count once. */
static void test_pushdown__that_come_to_nothing_do_not_count(void **state)
{
    static const enum tide_err errors[] = {TIDE_ERR_TOO_LARGE, TIDE_ERR_UNSUPPORTED};
    /* It has an annotation, since the name does not end in "_total". */
    struct tide_engine_params params = range_query(TIDE_SLICE("sum(rate(b[5m]))"));
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    for (size_t i = 0; i < 2; i++) {
        w.sharded.last = errors[i];
        w.sharded.selections = 0;
        assert_true(expect_same(&w, &params));
        assert_int_equal(w.sharded.selections, 1);
    }
    world_deinit(&w);
}

/* Whatever the query and however many the shards, the result has the same bits. */
static void test_pushdown__does_not_change_results(void **state)
{
    static const char *const metrics[] = {"a_total", "b", "h_bucket"};
    static const char *const labels[] = {"job", "le"};
    static const char *const values[] = {"0", "1", "+Inf", "0.5"};
    struct generator g = {.state = 11,
                          .metrics = metrics,
                          .metric_count = 3,
                          .labels = labels,
                          .label_count = 2,
                          .values = values,
                          .value_count = 4};

    (void)state;
    for (uint32_t shards = 1; shards <= 16; shards *= 4) {
        struct world w;
        size_t answered = 0;

        world_init(&w, some_samples(), shards);
        for (int i = 0; i < TEST_INPUT_ROUNDS(500); i++) {
            struct tide_buf expr = {0};
            struct tide_engine_params params;

            generator_query(&g, TIDE_PROMQL_VECTOR, 1 + i % 4, &expr);
            params = range_query(tide_buf_view(&expr));
            params.disabled_passes = support_pass_in_turn((uint64_t)i);
            answered += expect_same(&w, &params);
            tide_buf_deinit(&expr);
        }
        assert_true(answered > TEST_INPUT_ROUNDS(100));
        assert_true(w.sharded.answered > TEST_INPUT_ROUNDS(300));
        assert_true(w.close > w.explained / 2);
        world_deinit(&w);
    }
}

/* The same holds for native histograms, and for samples and queries at the edges of what is
 * possible.
 */
static void test_pushdown__does_not_change_results_for_hostile_samples(void **state)
{
    size_t answered = 0;

    (void)state;
    for (uint64_t seed = 0; seed < 8; seed++) {
        struct generator g = support_hostile_generator(NULL, 0);
        struct world w;

        g.state = seed;
        world_init(&w, support_hostile_source(seed, false), 3);
        for (int i = 0; i < TEST_INPUT_ROUNDS(60); i++) {
            struct tide_buf expr = {0};
            struct tide_engine_params params = support_hostile_query(&g, &expr);

            answered += expect_same(&w, &params);
            tide_buf_deinit(&expr);
        }
        world_deinit(&w);
    }
    assert_true(answered > TEST_INPUT_ROUNDS(50));
}

/* An ingester that loses a shard between two selections of a query. */
struct losing {
    struct support_source *samples;
    size_t selections;
    size_t shards_seen[8];  /* The number of shards in each selection, */
    uint32_t first_seen[8]; /* and the first of them. */
};

static enum tide_err select_losing(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    struct losing *l = context;
    const struct tide_source *samples = &l->samples->source;

    assert_true(l->selections < 8);
    l->first_seen[l->selections] = select->shards[0];
    l->shards_seen[l->selections++] = select->shard_count;
    if (l->selections == 2)
        limits->missing(limits->missing_context, 5, TIDE_ERR_NOT_LEADER, "moved away");
    return samples->select(samples->context, select, limits, out, diag);
}

struct told {
    size_t missing;
    size_t answers;
};

static void on_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    struct told *told = context;

    assert_int_equal(told->answers, 0); /* The querier is notified before any response. */
    assert_int_equal(shard, 5);
    assert_int_equal(why, TIDE_ERR_NOT_LEADER);
    assert_string_equal(detail, "moved away");
    told->missing++;
}

static bool count_answer(void *context, const union tide_source_response *answer)
{
    (void)answer;
    ((struct told *)context)->answers++;
    return true;
}

/* Keeps the request of the engine, and returns no response. */
static enum tide_err keep_request(void *context, const struct tide_source_request *request,
                                  struct tide_query_limits *limits, struct tide_response_sink sink,
                                  struct tide_diag *diag)
{
    (void)limits;
    (void)sink;
    (void)diag;
    tide_buf_slice(context, request->pushdown.encoded);
    return TIDE_OK;
}

/* Has an ingester with shards 5 and 7 evaluate a query on the given samples. */
static enum tide_err answer_from(const struct world *w, const struct tide_source *samples,
                                 struct tide_slice expr, struct tide_query_limits *limits,
                                 struct told *told)
{
    static const uint32_t shards[] = {5, 7};
    struct tide_buf request = {0};
    const struct tide_source asks = {.context = &request, .request = keep_request};
    const struct tide_engine_params params = range_query(expr);
    struct support_result answer = support_ask(w->pushdowns, &params, &asks, NULL);
    struct tide_pushdown *pushdowns;
    enum tide_err err;

    assert_int_equal(answer.err, TIDE_OK);
    support_result_free(&answer);
    assert_int_equal(
        tide_pushdown_new(&(struct tide_pushdown_options){.engine = w->whole, .samples = samples},
                          &pushdowns),
        TIDE_OK);
    limits->missing = on_missing;
    limits->missing_context = told;
    err = tide_pushdown_source(pushdowns)->request(
        tide_pushdown_source(pushdowns)->context,
        &(struct tide_source_request){.kind = TIDE_REQUEST_PUSHDOWN,
                                      .select = {.shards = shards, .shard_count = 2},
                                      .pushdown.encoded = tide_buf_view(&request)},
        limits, (struct tide_response_sink){told, count_answer}, NULL);
    tide_pushdown_free(pushdowns);
    tide_buf_deinit(&request);
    return err;
}

/* No part of a response has a shard that another part lacks. */
static void test_pushdown__leave_out_a_shard_that_is_lost_meanwhile(void **state)
{
    struct world w;
    struct told told = {0};
    struct losing losing = {0};
    const struct tide_source lost = {.context = &losing, .select = select_losing};
    struct tide_query_limits limits = {0};

    (void)state;
    world_init(&w, some_samples(), 1);
    losing.samples = w.samples;
    assert_int_equal(answer_from(&w, &lost, TIDE_SLICE("sum(a_total) / sum(b)"), &limits, &told),
                     TIDE_OK);
    assert_int_equal(told.missing, 1);
    assert_int_equal(told.answers, 3); /* Two sums and the summary. */
    assert_int_equal(losing.selections, 4);
    assert_int_equal(losing.shards_seen[1], 2);
    assert_int_equal(losing.shards_seen[2], 1);
    assert_int_equal(losing.first_seen[2], 7);
    assert_int_equal(atomic_load(&limits.series), 80); /* The first try does not count. */
    world_deinit(&w);
}

/* Returns a batch with the requests of some range queries. */
static struct tide_pushdown_batch *batch_of(const struct world *w, const struct tide_source *source,
                                            const char *const *queries, size_t count,
                                            struct tide_query_limits *limits)
{
    const struct tide_slice tenant = range_query(TIDE_SLICE("")).tenant;
    struct tide_pushdown_batch *batch =
        tide_pushdown_batch_new(w->pushdowns, source, tenant, limits);

    assert_non_null(batch);
    for (size_t i = 0; i < count; i++)
        tide_pushdown_batch_add(batch, range_query(tide_slice_str(queries[i])));
    return batch;
}

/* Checks that a query has the same result from a batch as from all series. */
static void expect_same_from_batch(const struct world *w, const struct tide_pushdown_batch *batch,
                                   const char *query)
{
    const struct tide_engine_params params = range_query(tide_slice_str(query));
    struct support_result whole = support_ask(w->whole, &params, &w->samples->source, NULL);
    struct support_result batched =
        support_ask(w->pushdowns, &params, tide_pushdown_batch_source(batch), NULL);
    struct tide_buf difference = {0};

    support_results_compare(&whole, &batched, &difference);
    if (difference.len > 0)
        fail_msg("%s: %.*s", query, TIDE_SLICE_ARGS(tide_buf_view(&difference)));
    support_result_free(&whole);
    support_result_free(&batched);
}

static void test_pushdown__of_a_batch_are_one_request(void **state)
{
    static const char *const queries[] = {"sum by (job) (rate(a_total[5m]))",
                                          "vector(1)",
                                          "min(b) / max(b)",
                                          "sum(native)",
                                          "sum(nosuch)",
                                          "min(b) / max(b)"};
    struct tide_query_limits limits = {0};
    struct tide_pushdown_batch *batch;
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    assert_null(tide_pushdown_batch_new(w.whole, &w.samples->source, TIDE_SLICE("t"), &limits));
    batch = batch_of(&w, &w.sharded.source, queries, 6, &limits);
    assert_int_equal(tide_pushdown_batch_count(batch), 5);
    assert_int_equal(tide_pushdown_batch_send(batch), TIDE_OK);
    for (size_t i = 0; i < 6; i++)
        expect_same_from_batch(&w, batch, queries[i]);
    assert_int_equal(w.sharded.requests, 1);
    expect_same_from_batch(&w, batch, "count(b)");
    assert_int_equal(w.sharded.requests, 2);
    assert_true(atomic_load(&limits.memory_bytes) > 0);
    tide_pushdown_batch_free(batch);
    assert_int_equal(atomic_load(&limits.memory_bytes), 0);
    world_deinit(&w);
}

static void test_pushdown__of_a_failed_batch_are_sent_again(void **state)
{
    static const char *const queries[] = {"sum(b)", "count(b)"};
    struct tide_query_limits limits = {0};
    struct tide_pushdown_batch *batch;
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 3);
    batch = batch_of(&w, &w.sharded.source, queries, 2, &limits);
    w.sharded.last = TIDE_ERR_UNAVAILABLE; /* After some responses. */
    assert_int_equal(tide_pushdown_batch_send(batch), TIDE_ERR_UNAVAILABLE);
    w.sharded.last = TIDE_OK;
    expect_same_from_batch(&w, batch, queries[1]);
    assert_int_equal(w.sharded.requests, 2);
    tide_pushdown_batch_free(batch);
    world_deinit(&w);
}

/* The querier asks another node for the shard, so no query of the batch may keep its data. */
static void test_pushdown__of_a_batch_all_leave_out_a_lost_shard(void **state)
{
    static const char *const queries[] = {"sum(a_total)", "sum(b)"};
    static const uint32_t shards[] = {5, 7};
    struct told told = {0};
    struct losing losing = {0};
    struct tide_buf bytes = {0};
    const struct tide_source lost = {.context = &losing, .select = select_losing};
    const struct tide_source keeps = {.context = &bytes, .request = keep_request};
    struct tide_source_request request = {.kind = TIDE_REQUEST_PUSHDOWN,
                                          .select = {.shards = shards, .shard_count = 2}};
    struct tide_query_limits own = {0}, limits = {.missing = on_missing, .missing_context = &told};
    struct tide_pushdown_batch *batch;
    struct tide_pushdown *server;
    const struct tide_source *source;
    struct tide_diag diag = {""};
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 1);
    losing.samples = w.samples;
    batch = batch_of(&w, &keeps, queries, 2, &own);
    assert_int_equal(tide_pushdown_batch_send(batch), TIDE_OK);
    assert_int_equal(
        tide_pushdown_new(&(struct tide_pushdown_options){.engine = w.whole, .samples = &lost},
                          &server),
        TIDE_OK);
    source = tide_pushdown_source(server);
    request.pushdown.encoded = tide_buf_view(&bytes);
    assert_int_equal(source->request(source->context, &request, &limits,
                                     (struct tide_response_sink){&told, count_answer}, &diag),
                     TIDE_OK);
    assert_int_equal(told.missing, 1);
    assert_int_equal(told.answers, 4); /* A sum and a summary for each. */
    assert_int_equal(losing.selections, 4);
    assert_int_equal(losing.shards_seen[2], 1);
    for (request.pushdown.encoded.len--; request.pushdown.encoded.len > 0;
         request.pushdown.encoded.len--)
        assert_int_not_equal(source->request(source->context, &request, &limits,
                                             (struct tide_response_sink){&told, count_answer},
                                             &diag),
                             TIDE_OK);
    tide_pushdown_free(server);
    tide_pushdown_batch_free(batch);
    tide_buf_deinit(&bytes);
    world_deinit(&w);
}

static const struct tide_series_set_ops *true_ops;
static struct tide_query_limits *reading;

/* A block turns out to be corrupt when its samples are read. */
static enum tide_err read_without_block(struct tide_series_set *set, size_t first, size_t count,
                                        int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    reading->missing(reading->missing_context, 5, TIDE_ERR_CORRUPT, "page 0 is corrupt");
    return true_ops->read(set, first, count, mint_ms, maxt_ms, batch);
}

static enum tide_err select_damaged(void *context, const struct tide_select *select,
                                    struct tide_query_limits *limits, struct tide_series_set **out,
                                    struct tide_diag *diag)
{
    static struct tide_series_set_ops ops;
    const struct support_source *samples = context;
    enum tide_err err = samples->source.select(samples->source.context, select, limits, out, diag);

    assert_int_equal(err, TIDE_OK);
    reading = limits;
    true_ops = (*out)->ops;
    ops = *true_ops;
    ops.read = read_without_block;
    (*out)->ops = &ops;
    return err;
}

/* The querier then reads the series itself, and knows what to do about the block. */
static void test_pushdown__are_declined_if_a_block_cannot_be_read(void **state)
{
    struct world w;
    struct told told = {0};
    struct tide_source damaged = {.select = select_damaged};
    struct tide_query_limits limits = {0};

    (void)state;
    world_init(&w, some_samples(), 1);
    damaged.context = w.samples;
    assert_int_equal(answer_from(&w, &damaged, TIDE_SLICE("sum(b)"), &limits, &told),
                     TIDE_ERR_TOO_LARGE);
    assert_int_equal(told.answers, 0);
    world_deinit(&w);
}

/* The old and the new series of each job match, and most pairs are in two shards. */
static void test_pushdown__joins_series_whose_type_or_unit_has_changed(void **state)
{
    static const char *const labels[] = {"__type__", "__unit__"};
    static const char *const queries[] = {"m - m offset 10m", "sum(m unless m offset 10m)",
                                          "sum(m) + sum(m - m offset 10m)",
                                          "rate(m[2m]) / rate(m[2m] offset 10m)"};

    (void)state;
    for (size_t l = 0; l < sizeof(labels) / sizeof(labels[0]); l++) {
        struct support_source *src = support_source_new();
        struct world w;

        for (int64_t i = 0; i < 16; i++) {
            char text[64];
            struct support_series *s;

            (void)snprintf(text, sizeof(text),
                           i % 2 ? "m{job=\"%d\", %s=\"new\"}" : "m{job=\"%d\"}", (int)i / 2,
                           labels[l]);
            s = support_source_series(src, text);
            for (int64_t t = i % 2 * 70; t < i % 2 * 70 + 50; t++)
                support_series_append(s, t * 15000, (double)(t * i));
        }
        qsort(src->series, src->count, sizeof(*src->series), by_labels);
        world_init(&w, src, 3);
        for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
            struct tide_engine_params params = range_query(tide_slice_str(queries[i]));

            assert_true(expect_same(&w, &params));
        }
        world_deinit(&w);
    }
}

/* Each allocation on either side fails once. */
static void test_pushdown__survive_each_failed_allocation(void **state)
{
    static const char *const queries[] = {"avg by (job) (b)", "topk(2, b) + 1",
                                          "count_values by (job) (\"v\", b > bool 0)",
                                          "quantile(0.5, b) or max(b offset 1m)"};
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 2);
    tide_test_mem_fail_in_arenas(true);
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        const struct tide_engine_params params = {.expr = tide_slice_str(queries[i]),
                                                  .instant = true,
                                                  .start_ms = START_MS,
                                                  .wants_sample_stats = i % 2 == 0};
        bool fired = true;

        for (int nth = 1; fired; nth++) {
            const long before = tide_test_mem_live();
            struct support_result answer;

            tide_test_mem_fail_nth(nth);
            answer = support_ask(w.pushdowns, &params, &w.sharded.source, NULL);
            fired = tide_test_mem_fired();
            assert_true(answer.err == TIDE_OK || answer.err == TIDE_ERR_NO_MEMORY);
            assert_true(fired || answer.err == TIDE_OK);
            support_result_free(&answer);
            assert_int_equal(tide_test_mem_live(), before);
        }
    }
    tide_test_mem_fail_in_arenas(false);
    world_deinit(&w);
}

static struct tide_slice cut(void *context, struct tide_slice answer)
{
    const size_t len = *(const size_t *)context;

    return (struct tide_slice){answer.ptr, len < answer.len ? len : answer.len};
}

/* A response that ends too early is an error, wherever it ends. */
static void test_pushdown__rejects_truncated_responses(void **state)
{
    static const char *const queries[] = {"stddev by (job) (b)", "b", "min(b)", "quantile(0.5, b)"};
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 1);
    w.sharded.spoil = cut;
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        for (size_t len = 0; len < 200; len++) {
            struct tide_engine_params params = range_query(tide_slice_str(queries[i]));
            struct support_result answer;

            params.wants_sample_stats = len % 2 == 0;
            w.sharded.spoil_context = &len;
            answer = support_ask(w.pushdowns, &params, &w.sharded.source, NULL);
            assert_int_equal(answer.err, TIDE_ERR_CORRUPT);
            assert_string_equal(answer.diag.text, "an ingester sent a malformed partial result");
        }
    }
    world_deinit(&w);
}

/* Leaves the counts of one step in the statistics of a node. */
static struct tide_slice shorten_usage(void *context, struct tide_slice answer)
{
    struct tide_buf *out = context;
    struct tide_reader r = tide_reader(answer);

    if (tide_get_byte(&r) != TIDE__PUSHDOWN_USAGE)
        return answer;
    out->len = 0;
    tide_buf_byte(out, TIDE__PUSHDOWN_USAGE);
    tide_buf_u64(out, tide_get_u64(&r));
    tide_buf_u64(out, tide_get_u64(&r));
    tide_buf_uvarint(out, tide_get_uvarint(&r));
    tide_buf_uvarint(out, 1);
    for (int i = 0; i < 3; i++)
        tide_buf_uvarint(out, 1);
    return tide_buf_view(out);
}

/* An ingester does not decide how many steps a query has. Its counts are rejected or omitted, and
 * nothing is read past their end. */
static void test_pushdown__use_no_statistics_of_other_steps(void **state)
{
    static const char *const queries[] = {"min(b)", "sum(rate(a_total[1m]))"};
    struct tide_buf text = {0};
    struct world w;

    (void)state;
    world_init(&w, some_samples(), 1);
    w.sharded.spoil = shorten_usage;
    w.sharded.spoil_context = &text;
    for (size_t i = 0; i < sizeof(queries) / sizeof(queries[0]); i++) {
        struct tide_engine_params params = range_query(tide_slice_str(queries[i]));
        struct support_result answer;

        params.wants_sample_stats = true;
        params.step_ms = 100; /* More steps than there are bytes behind the counts. */
        answer = support_ask(w.pushdowns, &params, &w.sharded.source, NULL);
        assert_true(answer.err == TIDE_ERR_CORRUPT || answer.err == TIDE_OK);
        support_result_free(&answer);
    }
    tide_buf_deinit(&text);
    world_deinit(&w);
}

/* Keeps the length of the longest response. */
static struct tide_slice measure(void *context, struct tide_slice answer)
{
    size_t *longest = context;

    *longest = answer.len > *longest ? answer.len : *longest;
    return answer;
}

/* Most shards have the same groups, and their labels take nearly all bytes. They are sent in pieces
 * of about 1 MiB, and the querier keeps each label once. */
static void test_pushdown__with_long_labels_take_little_memory(void **state)
{
    enum { GROUPS = 500, LABEL_BYTES = 4000, SHARDS = 4 };
    const struct tide_engine_params params = {.expr = TIDE_SLICE("sum by (g) (a)"),
                                              .start_ms = 15000,
                                              .end_ms = 15000,
                                              .step_ms = 1000,
                                              .lookback_ms = 300000};
    struct support_source *src = support_source_new();
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct support_result answer;
    size_t longest = 0;
    struct world w;

    (void)state;
    for (int i = 0; i < GROUPS * SHARDS; i++) {
        char text[LABEL_BYTES + 64];

        (void)snprintf(text, sizeof(text), "a{g=\"%-*d\", i=\"%d\"}", LABEL_BYTES, i % GROUPS,
                       i / GROUPS);
        support_series_append(support_source_series(src, text), 15000, 1);
    }
    world_init(&w, src, SHARDS);
    w.sharded.spoil = measure;
    w.sharded.spoil_context = &longest;
    answer = support_ask(w.pushdowns, &params, &w.sharded.source, &limits);
    assert_int_equal(answer.err, TIDE_OK);
    assert_int_equal(answer.result->series_count, GROUPS);
    assert_int_equal(w.sharded.selections, 0);
    assert_true(longest < (1 << 20) + 2 * LABEL_BYTES);
    assert_true(limits.memory_peak_bytes < GROUPS * LABEL_BYTES + (1 << 20));
    support_result_free(&answer);
    world_deinit(&w);
}

/* The counter grows by 1 each second, and its start timestamp changes once. */
static void test_pushdown__use_start_timestamps_as_the_querier_does(void **state)
{
    static const struct {
        const char *query;
        double without, with;
    } cases[] = {{"sum(increase(c_total[1m]))", 60, 1460},
                 {"sum(rate(c_total[1m]))", 1, 1460.0 / 60},
                 {"sum(irate(c_total[1m]))", 1, 71},
                 {"sum(resets(c_total[1m]))", 0, 1},
                 {"sum(start_timestamp(c_total))", 50, 50}};
    const struct tide_engine_options options = {.uses_pushdown = true};
    struct support_source *samples = support_source_new();
    struct support_series *series = support_source_series(samples, "c_total");
    struct tide_engine *plain;
    struct world w;

    (void)state;
    for (int64_t s = 15; s <= 60; s += 15) {
        support_series_append(series, s * 1000, (double)(1005 + s));
        support_series_start(series, s < 60 ? -1000 : 50000);
    }
    world_init(&w, samples, 2);
    assert_int_equal(tide_engine_new(&options, &plain), TIDE_OK);
    for (size_t i = 0; i < 2 * sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_engine_params params = {
            .expr = tide_slice_str(cases[i / 2].query), .instant = true, .start_ms = 60000};
        const double expected = i % 2 == 0 ? cases[i / 2].without : cases[i / 2].with;
        struct support_result answer =
            support_ask(i % 2 == 0 ? plain : w.pushdowns, &params, &w.sharded.source, NULL);

        assert_int_equal(answer.err, TIDE_OK);
        assert_int_equal(answer.result->series_count, 1);
        assert_float_equal(answer.result->series[0].values[0], expected, 1e-3);
        support_result_free(&answer);
    }
    assert_true(w.sharded.answered > 0);
    tide_engine_free(plain);
    world_deinit(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pushdown__reports_its_cost),
        cmocka_unit_test(test_explain__reports_where_nodes_are_evaluated_and_why),
        cmocka_unit_test(test_pushdown__are_evaluated_by_the_shards),
        cmocka_unit_test(test_pushdown__of_quantiles_are_few_values),
        cmocka_unit_test(test_pushdown__that_come_to_nothing_do_not_count),
        cmocka_unit_test(test_pushdown__does_not_change_results),
        cmocka_unit_test(test_pushdown__does_not_change_results_for_hostile_samples),
        cmocka_unit_test(test_pushdown__leave_out_a_shard_that_is_lost_meanwhile),
        cmocka_unit_test(test_pushdown__of_a_batch_are_one_request),
        cmocka_unit_test(test_pushdown__of_a_failed_batch_are_sent_again),
        cmocka_unit_test(test_pushdown__of_a_batch_all_leave_out_a_lost_shard),
        cmocka_unit_test(test_pushdown__are_declined_if_a_block_cannot_be_read),
        cmocka_unit_test(test_pushdown__joins_series_whose_type_or_unit_has_changed),
        cmocka_unit_test(test_pushdown__survive_each_failed_allocation),
        cmocka_unit_test(test_pushdown__rejects_truncated_responses),
        cmocka_unit_test(test_pushdown__use_start_timestamps_as_the_querier_does),
        cmocka_unit_test(test_pushdown__use_no_statistics_of_other_steps),
        cmocka_unit_test(test_pushdown__with_long_labels_take_little_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
