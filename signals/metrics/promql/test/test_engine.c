/* The engine under limits, failures and hostile queries. */
#include "support_source.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/promql/engine.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

static struct tide_engine *engine;
static struct support_source *src;

/* Ten series of histograms with 300 buckets each. */
static void add_histograms(void)
{
    static double counts[300];
    static const struct tide_bucket_span span = {-100, 300};
    struct tide_histogram h = {.positive_spans = &span,
                               .positive_span_count = 1,
                               .positive = counts,
                               .positive_count = 300};

    h.schema = 3;
    for (unsigned i = 0; i < 10; i++) {
        char text[64];
        struct support_series *s;

        (void)snprintf(text, sizeof(text), "h{i=\"%u\"}", i);
        s = support_source_series(src, text);
        memset(counts, 0, sizeof(counts));
        for (int64_t t = 0; t < 30; t++) {
            for (size_t b = 0; b < 300; b++)
                counts[b] += (double)(b % 7 + i);
            h.count += 300;
            h.sum += 1;
            support_series_append_histogram(src, s, t * 15000, &h);
        }
    }
}

static int setup(void **state)
{
    (void)state;
    src = support_source_new();
    for (unsigned i = 0; i < 600; i++) {
        char text[64];
        struct support_series *s;

        (void)snprintf(text, sizeof(text), "m_total{job=\"%u\", i=\"%u\"}", i % 5, i);
        s = support_source_series(src, text);
        for (int64_t t = 0; t < 30; t++)
            support_series_append(s, t * 15000, (double)(t * i));
    }
    add_histograms();
    return tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine) != TIDE_OK;
}

static int teardown(void **state)
{
    (void)state;
    tide_engine_free(engine);
    support_source_free(src);
    return 0;
}

static enum tide_err ask(const char *expr, int64_t step, struct tide_query_limits *limits,
                         struct tide_diag *diag, struct tide_engine_result **out)
{
    struct tide_engine_params params = {.expr = tide_slice_str(expr),
                                        .instant = step == 0,
                                        .start_ms = 300000,
                                        .end_ms = 420000,
                                        .step_ms = step};

    return tide_engine_query(engine, &params, &src->source, limits, out, diag);
}

static void expect_error(const char *expr, int64_t step, struct tide_query_limits *limits,
                         enum tide_err expected, const char *text)
{
    struct tide_diag diag = {0};
    struct tide_engine_result *result = NULL;
    enum tide_err err = ask(expr, step, limits, &diag, &result);

    assert_int_equal(err, expected);
    assert_non_null(strstr(diag.text, text));
    assert_null(result);
    if (limits != NULL)
        assert_int_equal(limits->memory_bytes, 0);
}

static void test_query__stops_at_its_deadline(void **state)
{
    struct tide_query_limits limits = {.deadline_mono_ms = tide_clock_mono_ms() - 1};

    (void)state;
    expect_error("sum(m_total)", 0, &limits, TIDE_ERR_TIMEOUT, "timed out");
}

static void test_query__stops_when_canceled(void **state)
{
    struct tide_query_limits limits = {.canceled = true};

    (void)state;
    expect_error("m_total / m_total", 0, &limits, TIDE_ERR_CANCELED, "canceled");
}

/* A source whose query is canceled while the last samples are read. */
static struct tide_query_limits late_limits;
static const struct tide_series_set_ops *late_inner;

static enum tide_err late_read(struct tide_series_set *set, size_t first, size_t count,
                               int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    late_limits.canceled = true;
    return late_inner->read(set, first, count, mint_ms, maxt_ms, batch);
}

static enum tide_err late_select(void *context, const struct tide_select *select,
                                 struct tide_query_limits *limits, struct tide_series_set **out,
                                 struct tide_diag *diag)
{
    static struct tide_series_set_ops ops;
    enum tide_err err = src->source.select(context, select, limits, out, diag);

    if (err != TIDE_OK)
        return err;
    late_inner = (*out)->ops;
    ops = *late_inner;
    ops.read = late_read;
    (*out)->ops = &ops;
    return TIDE_OK;
}

static enum tide_err ask_late(const char *expr, bool wants_sample_stats)
{
    const struct tide_source source = {.context = src->source.context, .select = late_select};
    const struct tide_engine_params params = {.expr = tide_slice_str(expr),
                                              .instant = true,
                                              .start_ms = 300000,
                                              .wants_sample_stats = wants_sample_stats};
    struct tide_engine_result *result = NULL;
    struct tide_diag diag = {0};
    enum tide_err err;

    late_limits.canceled = false;
    err = tide_engine_query(engine, &params, &source, &late_limits, &result, &diag);
    tide_engine_result_free(result);
    return err;
}

static void test_statistics__stop_when_canceled(void **state)
{
    (void)state;
    assert_int_equal(ask_late("m_total{i=\"1\"}", true), TIDE_ERR_CANCELED);
}

/* Equal operands are evaluated once, so nothing is read between the operators of a long chain. */
static void test_operators_and_functions__stop_when_canceled(void **state)
{
    static const char *const exprs[] = {
        "m_total{i=\"1\"} or m_total{i=\"1\"}",
        "m_total{i=\"1\"} + m_total{i=\"1\"}",
        "sort(m_total{i=\"1\"})",
        "absent(m_total{i=\"1\"})",
        "label_join(m_total{i=\"1\"}, \"x\", \"\", \"i\")",
        "label_replace(m_total{i=\"1\"}, \"x\", \"$0\", \"i\", \".*\")"};

    (void)state;
    for (size_t i = 0; i < sizeof(exprs) / sizeof(exprs[0]); i++)
        assert_int_equal(ask_late(exprs[i], false), TIDE_ERR_CANCELED);
}

static void test_query__keeps_to_its_limits(void **state)
{
    struct tide_query_limits memory = {.memory_bytes_max = 100000};
    struct tide_query_limits samples = {.samples_max = 5000};
    struct tide_query_limits series = {.series_max = 599};

    (void)state;
    expect_error("m_total * m_total", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("sum_over_time((m_total)[100m:10ms])", 0, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("count_values(\"v\", m_total)", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("h * 2", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("rate(h[5m])", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("h - h", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("sum(rate(h[5m]))", 1000, &memory, TIDE_ERR_LIMIT, "memory");
    expect_error("sum(rate(m_total[5m]))", 0, &samples, TIDE_ERR_LIMIT, "samples");
    expect_error("m_total[5m]", 0, &samples, TIDE_ERR_LIMIT, "samples");
    expect_error("m_total", 0, &series, TIDE_ERR_LIMIT, "series");
}

static void test_query__streams_in_little_memory(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 1u << 20};
    struct tide_diag diag = {0};
    struct tide_engine_result *result;

    (void)state;
    assert_int_equal(ask("sum by (job) (rate(m_total[1m]))", 1000, &limits, &diag, &result),
                     TIDE_OK);
    assert_int_equal(result->series_count, 5);
    assert_int_equal(result->series[0].count, 121);
    tide_engine_result_free(result);
    assert_int_equal(limits.memory_bytes, 0);
}

static void test_query__passes_on_what_the_source_says(void **state)
{
    (void)state;
    src->fail_read = TIDE_ERR_UNAVAILABLE;
    expect_error("sum(m_total)", 0, NULL, TIDE_ERR_UNAVAILABLE, "temporarily unavailable");
    expect_error("m_total", 1000, NULL, TIDE_ERR_UNAVAILABLE, "temporarily unavailable");
    src->fail_read = TIDE_OK;
}

static void test_query__refuses_bad_queries(void **state)
{
    struct tide_diag diag = {0};
    struct tide_engine_result *result;
    struct tide_engine_params params = {
        .expr = TIDE_SLICE("up"), .start_ms = 10, .end_ms = 9, .step_ms = 1};

    (void)state;
    expect_error("sum(", 0, NULL, TIDE_ERR_INVALID, "parse error");
    expect_error("m_total[1m:1m]", 1000, NULL, TIDE_ERR_INVALID, "range query");
    expect_error("sum_over_time(vector(1)[100y:1ms])", 0, NULL, TIDE_ERR_EXECUTION, "steps");
    expect_error("max_over_time(m_total[5m] smoothed)", 0, NULL, TIDE_ERR_EXECUTION,
                 "smoothed modifier can only be used with");
    assert_int_equal(tide_engine_query(engine, &params, &src->source, NULL, &result, &diag),
                     TIDE_ERR_INVALID);
}

static void test_query__bounds_its_annotations(void **state)
{
    struct tide_diag diag = {0};
    struct tide_engine_result *result;
    struct tide_buf expr = {0};

    (void)state;
    for (int i = 0; i < 60; i++)
        tide_buf_printf(&expr, "%squantile(%d, m_total)", i == 0 ? "" : " + ", i + 2);
    tide_buf_byte(&expr, '\0');
    assert_int_equal(ask((const char *)expr.ptr, 0, NULL, &diag, &result), TIDE_OK);
    assert_int_equal(result->warning_count, 11);
    assert_non_null(strstr((const char *)result->warnings[10].ptr, "annotations omitted"));
    tide_engine_result_free(result);
    tide_buf_deinit(&expr);
}

static void test_query__survives_each_failed_allocation(void **state)
{
    static const char *const exprs[] = {
        "sum by (job) (rate(m_total{i=~\"1.\"}[5m]))",
        "m_total{i=~\"1.\"} * on(i) group_left(job) m_total{i=~\"1.\"} or vector(1)",
        "topk(2, sum without (i) (max_over_time((m_total{i=~\"1.\"} + 1)[2m:30s])))",
        "sort_desc(count_values by (job) (\"v\", m_total{i=~\"1.\"} > 3)) unless absent(m_total)",
        "quantile(0.5, m_total{i=~\"1.\"} @ 300)",
        "histogram_quantile(0.9, sum(rate(h{i=~\"[12]\"}[2m]))) or histogram_count(-h{i=\"1\"})",
        "h{i=\"1\"} - on() h{i=\"2\"} != avg_over_time((h{i=\"1\"} </ 2)[1m:30s])",
        "count_values(\"v\", h{i=\"1\"} @ 300) or delta(h{i=\"1\"}[2m]) or (h{i=\"1\"} smoothed)",
    };

    (void)state;
    for (size_t e = 0; e < sizeof(exprs) / sizeof(*exprs); e++) {
        for (int nth = 1;; nth++) {
            struct tide_query_limits limits = {0};
            struct tide_diag diag = {0};
            struct tide_engine_result *result = NULL;
            long live = tide_test_mem_live();
            enum tide_err err;

            tide_test_mem_fail_nth(nth);
            err = ask(exprs[e], 15000, &limits, &diag, &result);
            if (err == TIDE_OK)
                tide_engine_result_free(result);
            assert_int_equal(tide_test_mem_live(), live);
            assert_int_equal(limits.memory_bytes, 0);
            if (!tide_test_mem_fired()) {
                assert_int_equal(err, TIDE_OK);
                break;
            }
            if (err != TIDE_OK) /* An annotation may be lost without failing the query. */
                assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        }
    }
}

/* Subqueries with 530,000 steps are split into intervals, and their halves are not. */
static void test_subquery__with_many_steps_is_split(void **state)
{
    static const char *const exprs[][2] = {
        {"sum_over_time(m_total{i=\"3\"}[530s:1ms])",
         "sum_over_time(m_total{i=\"3\"}[265s:1ms]) + "
         "sum_over_time(m_total{i=\"3\"}[265s:1ms] offset 265s)"},
        {"max_over_time(sum by (job) (m_total{i=~\"[12]\"})[530s:1ms])",
         "max_over_time(sum by (job) (m_total{i=~\"[12]\"})[265s:1ms])"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(exprs) / sizeof(exprs[0]); i++) {
        struct tide_engine_params params = {
            .instant = true, .start_ms = 420000, .lookback_ms = 16000};
        /* Each interval selects them again. */
        struct tide_query_limits limits = {.series_max = 10};
        struct tide_engine_result *results[2];
        struct tide_diag diag = {0};

        for (int whole = 0; whole < 2; whole++) {
            params.expr = tide_slice_str(exprs[i][whole]);
            assert_int_equal(
                tide_engine_query(engine, &params, &src->source, &limits, &results[whole], &diag),
                TIDE_OK);
            atomic_store(&limits.series, 0);
        }
        assert_true(results[0]->series_count > 0);
        assert_int_equal(results[0]->series_count, results[1]->series_count);
        for (size_t s = 0; s < results[0]->series_count; s++) {
            const struct tide_result_series *a = &results[0]->series[s];
            const struct tide_result_series *b = &results[1]->series[s];

            assert_true(tide_labels_eq(a->labels, b->labels));
            assert_memory_equal(a->values, b->values, sizeof(double));
        }
        tide_engine_result_free(results[0]);
        tide_engine_result_free(results[1]);
    }
}

static void test_result__points_at_the_samples_of_a_range_vector(void **state)
{
    struct tide_diag diag = {0};
    struct tide_engine_result *result;

    (void)state;
    assert_int_equal(ask("m_total{i=\"7\"}[31s]", 0, NULL, &diag, &result), TIDE_OK);
    assert_int_equal(result->kind, TIDE_RESULT_MATRIX);
    assert_int_equal(result->series_count, 1);
    assert_int_equal(result->series[0].count, 3);
    assert_int_equal(result->series[0].times_ms[0], 270000);
    assert_true(result->series[0].values[2] == 7 * 20);
    tide_engine_result_free(result);
    assert_int_equal(ask("m_total{i=\"7\"}[1m:20s]", 0, NULL, &diag, &result), TIDE_OK);
    assert_int_equal(result->series[0].count, 3);
    assert_int_equal(result->series[0].times_ms[0], 260000);
    assert_true(result->series[0].values[0] == 7 * 17);
    tide_engine_result_free(result);
}

static void expect_points(const char *expr, const int64_t *times_ms, const double *values,
                          size_t count)
{
    struct tide_diag diag = {0};
    struct tide_engine_result *result;

    assert_int_equal(ask(expr, 0, NULL, &diag, &result), TIDE_OK);
    assert_int_equal(result->kind, TIDE_RESULT_MATRIX);
    assert_int_equal(result->series_count, count == 0 ? 0 : 1);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(result->series[0].count, count);
        assert_int_equal(result->series[0].times_ms[i], times_ms[i]);
        assert_float_equal(result->series[0].values[i], values[i], 1e-9);
    }
    tide_engine_result_free(result);
}

static void test_result__shows_the_borders_of_extended_ranges(void **state)
{
    const int64_t times[] = {250000, 255000, 270000, 285000, 295000};
    const double anchored[] = {48, 51, 54, 57, 57};
    const double smoothed[] = {50, 51, 54, 57, 59};
    const int64_t between[] = {296000, 298000};
    const double line[] = {59.2, 59.6};

    (void)state;
    expect_points("m_total{i=\"3\"}[45s] anchored offset 5s", times, anchored, 5);
    expect_points("m_total{i=\"3\"}[45s] smoothed offset 5s", times, smoothed, 5);
    expect_points("m_total{i=\"3\"}[2s] smoothed offset 2s", between, line, 2);
    expect_points("m_total{i=\"3\"}[2s] anchored offset 2s", NULL, NULL, 0);
    expect_points("m_total{i=\"3\"}[2s] smoothed offset 1h", NULL, NULL, 0);
    expect_error("h[45s] anchored", 0, NULL, TIDE_ERR_EXECUTION, "not supported with histograms");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_query__stops_at_its_deadline),
        cmocka_unit_test(test_query__stops_when_canceled),
        cmocka_unit_test(test_statistics__stop_when_canceled),
        cmocka_unit_test(test_operators_and_functions__stop_when_canceled),
        cmocka_unit_test(test_query__keeps_to_its_limits),
        cmocka_unit_test(test_query__streams_in_little_memory),
        cmocka_unit_test(test_query__passes_on_what_the_source_says),
        cmocka_unit_test(test_query__refuses_bad_queries),
        cmocka_unit_test(test_query__bounds_its_annotations),
        cmocka_unit_test(test_query__survives_each_failed_allocation),
        cmocka_unit_test(test_subquery__with_many_steps_is_split),
        cmocka_unit_test(test_result__points_at_the_samples_of_a_range_vector),
        cmocka_unit_test(test_result__shows_the_borders_of_extended_ranges),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
