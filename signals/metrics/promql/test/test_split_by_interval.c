/* Queries whose steps are split into intervals, over series that come and go. */
#include "support_generate.h"
#include "support_histogram.h"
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
#include <string.h>

#define SCRAPE_MS INT64_C(15000)

static const char *const metrics[] = {"a_total", "b", "h_bucket", "native"};
static const char *const labels[] = {"job", "le", "pod"};
static const char *const values[] = {"0", "1", "+Inf", "2"};

static struct tide_engine *engine_new(struct tide_engine_options options)
{
    struct tide_engine *engine;

    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    return engine;
}

/* Returns series that live for a part of half an hour. Some end with a staleness marker. */
static struct support_source *short_lives(struct generator *g)
{
    struct support_source *src = support_source_new();
    const struct tide_histogram *h[] = {
        tide_histogram_parse(TIDE_SLICE("{{schema:0 sum:5 count:4 buckets:[1 2 1]}}"), src->arena),
        tide_histogram_parse(TIDE_SLICE("{{schema:1 sum:9 count:7 buckets:[3 4]}}"), src->arena)};

    for (unsigned pod = 0; pod < 6; pod++) {
        const int64_t first = generator_below(g, 100), end = first + 1 + generator_below(g, 60);

        for (unsigned i = 0; i < 8; i++) {
            char text[128];
            struct support_series *s;
            double v = 0;

            (void)snprintf(text, sizeof(text), "%s{job=\"%u\", pod=\"%u\", le=\"%s\"}",
                           metrics[i / 2], pod % 2, pod, values[1 + i % 2]);
            s = support_source_series(src, text);
            for (int64_t t = first; t < end; t++) {
                v = generator_below(g, 30) == 0 ? 0 : v + (double)generator_below(g, 100) / 7;
                if (i / 2 == 3 && generator_below(g, 20) > 0)
                    support_series_append_histogram(src, s, t * SCRAPE_MS, h[t / 7 % 2]);
                else
                    support_series_append(s, t * SCRAPE_MS, v);
            }
            if (pod % 3 > 0)
                support_series_append(s, end * SCRAPE_MS, tide_value(TIDE_STALE_BITS));
        }
    }
    return src;
}

/* Returns pods with two counters each, of which `alive` exist at a time, each for `life` scrapes.
 */
static struct support_source *churn(unsigned alive, unsigned life, unsigned scrapes)
{
    struct support_source *src = support_source_new();

    for (unsigned i = 0; i < 2 * alive * (scrapes / life); i++) {
        const unsigned pod = i / 2, first = pod / alive * life;
        struct tide_label *pairs = tide_arena_new_array(src->arena, 3, sizeof(*pairs));
        struct support_series *s;

        assert_non_null(pairs);
        pairs[0] = (struct tide_label){TIDE_SLICE("__name__"),
                                       tide_slice_str(i % 2 == 0 ? "a_total" : "b_total")};
        pairs[1] = (struct tide_label){TIDE_SLICE("job"), tide_slice_str(values[pod % 2])};
        pairs[2] = (struct tide_label){TIDE_SLICE("pod"),
                                       tide_slice_str(tide_arena_printf(src->arena, "%u", pod))};
        s = support_source_add(src, (struct tide_labels){pairs, 3});
        for (unsigned t = 0; t < life; t++)
            support_series_append(s, (first + t) * SCRAPE_MS, (double)t * (1 + i % 7));
        support_series_append(s, (first + life) * SCRAPE_MS, tide_value(TIDE_STALE_BITS));
    }
    return src;
}

static bool is_split(const struct support_result *answer)
{
    return answer->err == TIDE_OK && answer->result->series_count > 0 &&
           answer->result->series[0].present == NULL;
}

static void expect_same(struct tide_slice expr, const struct support_result *a,
                        const struct support_result *b)
{
    struct tide_buf difference = {0};

    /* If there are several errors, a split query reports one of its first interval that has any. */
    if (a->err == TIDE_ERR_EXECUTION && b->err == TIDE_ERR_EXECUTION)
        return;
    support_results_compare(a, b, &difference);
    if (difference.len == 0 && a->err == TIDE_OK && a->result->stats.loaded_steps != NULL &&
        memcmp(a->result->stats.loaded_steps, b->result->stats.loaded_steps,
               a->result->stats.steps * sizeof(uint64_t)) != 0)
        tide_buf_str(&difference, "other statistics");
    if (difference.len > 0)
        fail_msg("%.*s: %.*s", TIDE_SLICE_ARGS(expr), TIDE_SLICE_ARGS(tide_buf_view(&difference)));
    tide_buf_deinit(&difference);
}

static bool any_function(enum tide_fn fn)
{
    (void)fn;
    return true;
}

/* The same series, with engines that do not split, that split, and that use pushdown. */
struct world {
    struct support_source *src;
    struct support_sharded sharded;
    struct tide_engine *whole, *split, *cluster;
    size_t split_count, cluster_count;
};

static void world_init(struct world *w, struct support_source *src, uint64_t matrix_bytes_max)
{
    *w = (struct world){
        .src = src,
        .whole = engine_new((struct tide_engine_options){.threads = 1}),
        .split = engine_new(
            (struct tide_engine_options){.threads = 2, .matrix_bytes_max = matrix_bytes_max}),
        .cluster = engine_new((struct tide_engine_options){
            .threads = 1, .uses_pushdown = true, .matrix_bytes_max = matrix_bytes_max}),
    };
    support_sharded_init(&w->sharded, src, 2, w->whole);
}

static void world_deinit(struct world *w)
{
    support_sharded_deinit(&w->sharded);
    support_source_free(w->src);
    tide_engine_free(w->whole);
    tide_engine_free(w->split);
    tide_engine_free(w->cluster);
}

static void compare(struct world *w, const struct tide_engine_params *params)
{
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct support_result whole = support_ask(w->whole, params, &w->src->source, NULL);
    struct support_result split = support_ask(w->split, params, &w->src->source, &limits);
    struct support_result cluster = support_ask(w->cluster, params, &w->sharded.source, &limits);

    whole.ignores_reset_hints = true;
    expect_same(params->expr, &whole, &split);
    expect_same(params->expr, &whole, &cluster);
    w->split_count += is_split(&split);
    w->cluster_count += is_split(&cluster);
    support_result_free(&whole);
    support_result_free(&split);
    support_result_free(&cluster);
    assert_int_equal(limits.memory_bytes, 0);
}

static struct tide_engine_params range_of(const char *expr, int64_t end_ms, int64_t step_ms)
{
    return (struct tide_engine_params){
        .expr = tide_slice_str(expr), .end_ms = end_ms, .step_ms = step_ms, .lookback_ms = 60000};
}

static void test_split__changes_no_bit_annotation_or_count(void **state)
{
    struct generator g = {.state = 1,
                          .metrics = metrics,
                          .metric_count = 4,
                          .labels = labels,
                          .label_count = 3,
                          .values = values,
                          .value_count = 4,
                          .fn_allowed = any_function};

    (void)state;
    for (uint64_t bytes = 200; bytes < 50000; bytes *= 6) {
        struct world w;

        world_init(&w, short_lives(&g), bytes);
        for (int i = 0; i < TEST_INPUT_ROUNDS(150); i++) {
            struct tide_engine_params params = range_of("", 1700000, 41000);
            struct tide_buf expr = {0};

            generator_query(&g, i % 16 == 0 ? TIDE_PROMQL_SCALAR : TIDE_PROMQL_VECTOR, 1 + i % 4,
                            &expr);
            params.expr = tide_buf_view(&expr);
            params.start_ms = i % 5 == 0 ? 900000 : 100000;
            params.instant = i % 5 == 0; /* Only subqueries are split. */
            params.wants_sample_stats = params.wants_node_stats = i % 3 == 0;
            params.disabled_passes = support_pass_in_turn((uint64_t)i);
            compare(&w, &params);
            tide_buf_deinit(&expr);
        }
        assert_true(w.split_count > 0 && w.cluster_count > 0);
        world_deinit(&w);
    }
}

/* Random queries hardly ever have these. */
static void test_split__joins_what_depends_on_several_intervals(void **state)
{
    static const char *const queries[] = {
        "histogram_quantile(0.5, h_bucket)", /* Its info counts steps. */
        "histogram_quantiles(h_bucket, \"q\", 0.5, 0.9)",
        "b + on () group_left max(histogram_quantile(0.5, h_bucket @ 900))",
        "max_over_time(histogram_quantile(0.5, h_bucket)[5m:20s])",
        "b - on () group_left sum(last_over_time(b[1h] @ end())) + range() - start()",
        "rate({__name__=~\"a_total|b\"}[1m])", /* Fails after the names are removed. */
        "-(a_total unless on () vector(time() % 300) > 99 or on () b)",
        "sum_over_time(b[10m:15s]) / count_over_time(b[10m:15s])",
        "max_over_time(sum by (pod) (rate(b[1m]))[10m:15s] @ 1000) + time()",
        "topk(2, b)",
        "count_values(\"v\", round(b, 100))",
        "quantile by (job) (0.3, b)",
        "sum by (pod) (rate(native[1m]))",
    };
    struct generator g = {.state = 2};
    struct world w;

    (void)state;
    world_init(&w, short_lives(&g), 1000);
    for (size_t i = 0; i < 2 * sizeof(queries) / sizeof(*queries); i++) {
        struct tide_engine_params params = range_of(queries[i / 2], 2400000, 20000);

        params.wants_sample_stats = i % 2 == 1;
        compare(&w, &params);
    }
    assert_int_equal(w.split_count, 2 * (sizeof(queries) / sizeof(*queries) - 1));
    assert_int_equal(w.cluster_count, w.split_count);
    assert_int_equal(w.sharded.selections, 0); /* All subexpressions were pushed down. */
    world_deinit(&w);
}

/* `or` gives a series twice, with and without a name to remove. It is one again when both lose it.
 */
static void test_split__has_one_series_after_its_name_is_removed(void **state)
{
    static const char *const queries[] = {
        "(rate(a_total[1m]) > 0.4 or a_total) * 2",
        "timestamp(rate(a_total[1m]) > 0.4 or a_total)",
        "max_over_time((rate(a_total[1m]) > 0.4 or a_total)[10m:15s])",
        "max_over_time((-(rate(a_total[1m]) > 0.4 or a_total))[10m:15s])",
        /* The second use of the subquery still has both. */
        ("max_over_time((rate(a_total[1m]) > 0.4 or a_total)[10m:15s]) * scalar("
         "count(last_over_time((rate(a_total[1m]) > 0.4 or a_total)[10m:15s])))"),
    };
    struct generator g = {.state = 2};
    struct world w;

    (void)state;
    world_init(&w, short_lives(&g), 1000);
    for (size_t i = 0; i < sizeof(queries) / sizeof(*queries); i++) {
        const struct tide_engine_params params = range_of(queries[i], 2400000, 20000);
        struct support_result answer = support_ask(w.whole, &params, &w.src->source, NULL);

        assert_int_equal(answer.err, TIDE_OK);
        assert_int_equal(answer.result->series_count, 12);
        support_result_free(&answer);
        compare(&w, &params);
    }
    assert_true(w.split_count > 0);
    world_deinit(&w);
}

static uint64_t peak_of(struct tide_engine *engine, const struct tide_source *source,
                        const struct tide_engine_params *params)
{
    struct tide_query_limits limits = {.memory_bytes_max = 8 << 20};
    struct support_result answer = support_ask(engine, params, source, &limits);

    if (answer.err != TIDE_OK)
        fail_msg("%.*s: %s", TIDE_SLICE_ARGS(params->expr), answer.diag.text);
    assert_true(answer.result->series_count > 0);
    support_result_free(&answer);
    return limits.memory_peak_bytes;
}

static void test_memory__stays_flat_if_the_range_grows_tenfold(void **state)
{
    static const char *const queries[] = {
        "sum by (job) (rate(a_total[1m]))",
        "sum by (job) (rate(a_total[1m]) / rate(b_total[1m]))",
        "sum(a_total * on (pod) group_left b_total)",
        "count(count by (pod) (a_total))",
        "max(topk(3, a_total))",
        "quantile(0.9, a_total)",
        "count_values(\"v\", a_total)",
        "scalar(count(a_total unless b_total > 9))",
        "absent(a_total > 1000)",
        "max_over_time(sum(a_total + b_total)[2m:1m])",
        "sum(max_over_time(a_total[2m:1m]))",
    };
    const unsigned scrapes = 4000;
    struct world w;

    (void)state;
    world_init(&w, churn(12, 8, scrapes), 0);
    for (size_t i = 0; i < 2 * sizeof(queries) / sizeof(*queries); i++) {
        const struct tide_engine_params all = range_of(queries[i / 2], scrapes * SCRAPE_MS, 60000);
        const struct tide_engine_params tenth = range_of(queries[i / 2], all.end_ms / 10, 60000);
        struct tide_engine *engine = i % 2 == 0 ? w.whole : w.cluster;
        const struct tide_source *source = i % 2 == 0 ? &w.src->source : &w.sharded.source;
        const uint64_t few = peak_of(engine, source, &tenth), many = peak_of(engine, source, &all);

        /* A matrix of all series and steps has 48 MB, and their labels have 3 MB. */
        if (many > few + (1 << 20))
            fail_msg("%s: %llu and %llu bytes", queries[i / 2], (unsigned long long)few,
                     (unsigned long long)many);
    }
    assert_int_equal(w.sharded.selections, 0);
    /* A result has memory for its points. */
    for (int i = 0; i < 2; i++) {
        struct tide_engine_params params =
            range_of(i == 0 ? "rate(a_total[1m])" : "sum(max_over_time(a_total[17h:1m]))",
                     scrapes * SCRAPE_MS, 60000);

        params.instant = i == 1;
        params.start_ms = params.instant ? params.end_ms : 0;
        assert_true(peak_of(w.whole, &w.src->source, &params) < 6 << 20);
        assert_true(peak_of(w.cluster, &w.sharded.source, &params) < 6 << 20);
    }
    world_deinit(&w);
}

static void test_limits__shorten_intervals_or_end_the_query(void **state)
{
    /* Only the limit on memory splits. */
    struct tide_engine *engine =
        engine_new((struct tide_engine_options){.matrix_bytes_max = UINT64_MAX});
    struct support_source *src = churn(200, 1000, 1000);
    struct tide_engine_params params =
        range_of("sum(a_total / b_total)", 999 * SCRAPE_MS, SCRAPE_MS);
    struct tide_query_limits limits = {.memory_bytes_max = 1 << 20, .series_max = 400};
    struct support_result whole = support_ask(engine, &params, &src->source, NULL);
    struct support_result answer = support_ask(engine, &params, &src->source, &limits);

    (void)state;
    assert_true(is_split(&answer) && !is_split(&whole));
    expect_same(params.expr, &whole, &answer);
    assert_int_equal(answer.result->stats.series, 400);
    support_result_free(&whole);
    support_result_free(&answer);

    limits = (struct tide_query_limits){.memory_bytes_max = 1 << 20, .samples_max = 300000};
    answer = support_ask(engine, &params, &src->source, &limits);
    assert_string_equal(answer.diag.text, "query exceeded the limit on samples");

    params.expr = TIDE_SLICE("a_total"); /* The result is too large. */
    limits = (struct tide_query_limits){.memory_bytes_max = 1 << 20};
    answer = support_ask(engine, &params, &src->source, &limits);
    assert_string_equal(answer.diag.text, "query exceeded the memory limit");
    assert_int_equal(limits.memory_bytes, 0);

    src->fail_read = TIDE_ERR_LIMIT; /* The source has got no memory for its samples. */
    limits = (struct tide_query_limits){.samples_max = 300000};
    answer = support_ask(engine, &params, &src->source, &limits);
    assert_string_equal(answer.diag.text, "query exceeded the memory limit");
    support_source_free(src);
    tide_engine_free(engine);
}

static void test_cache__keeps_the_result_of_a_split_query(void **state)
{
    struct tide_engine *engine = engine_new(
        (struct tide_engine_options){.matrix_bytes_max = 1 << 20, .cache_bytes_max = 64 << 20});
    struct support_source *src = churn(12, 8, 1000);
    const struct tide_engine_params params =
        range_of("sum(a_total / b_total)", 1000 * SCRAPE_MS, 60000);
    struct tide_changes changes;
    struct support_result first, second;

    (void)state;
    tide_changes_init(&changes);
    src->changes = &changes;
    first = support_ask(engine, &params, &src->source, NULL);
    second = support_ask(engine, &params, &src->source, NULL);
    assert_true(is_split(&first));
    expect_same(params.expr, &first, &second);
    assert_int_equal(second.result->stats.samples, 0);
    support_result_free(&first);
    support_result_free(&second);
    tide_changes_deinit(&changes);
    support_source_free(src);
    tide_engine_free(engine);
}

static void test_split__survives_the_failure_of_each_allocation(void **state)
{
    struct generator g = {.state = 3};
    struct support_source *src = short_lives(&g);
    struct tide_engine *engine = engine_new((struct tide_engine_options){.matrix_bytes_max = 200});
    struct tide_engine_params params = range_of(
        "max_over_time(histogram_quantile(0.5, h_bucket{job=\"0\"})[4m:1m]) or native{pod=\"1\"}",
        1800000, 200000);
    const long live = tide_test_mem_live();
    bool has_failed = true;

    (void)state;
    params.wants_sample_stats = true;
    for (int nth = 1; has_failed; nth++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct support_result answer;

        tide_test_mem_fail_nth(nth);
        answer = support_ask(engine, &params, &src->source, &limits);
        has_failed = tide_test_mem_fired();
        tide_test_mem_fail_nth(0);
        assert_true(has_failed ? answer.err == TIDE_OK || answer.err == TIDE_ERR_NO_MEMORY
                               : is_split(&answer));
        support_result_free(&answer);
        assert_int_equal(limits.memory_bytes, 0);
        assert_int_equal(tide_test_mem_live(), live);
    }
    support_source_free(src);
    tide_engine_free(engine);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_split__changes_no_bit_annotation_or_count),
        cmocka_unit_test(test_split__joins_what_depends_on_several_intervals),
        cmocka_unit_test(test_split__has_one_series_after_its_name_is_removed),
        cmocka_unit_test(test_memory__stays_flat_if_the_range_grows_tenfold),
        cmocka_unit_test(test_limits__shorten_intervals_or_end_the_query),
        cmocka_unit_test(test_cache__keeps_the_result_of_a_split_query),
        cmocka_unit_test(test_split__survives_the_failure_of_each_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
