/* Each allocation of the evaluator fails once: for every function, aggregation, operator and kind
 * of selector there is, over floats and histograms. What an arena hands out is an allocation too.
 */
#include "support_histogram.h"
#include "support_source.h"

#include "tide/base/mem.h"
#include "tide/promql/engine.h"
#include "tide/promql/parse.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#define SCRAPE_MS 15000
#define SAMPLES 8

static struct tide_engine *engine;
static struct support_source *src;

/* A series of floats, of histograms, or of both in turn. */
static void add_series(const char *labels, bool floats, const char *histogram)
{
    struct support_series *s = support_source_series(src, labels);

    for (int64_t i = 0; i < SAMPLES; i++) {
        if (histogram == NULL || (floats && i % 4 > 1)) {
            support_series_append(s, i * SCRAPE_MS, (double)(i * i % 11));
            continue;
        }
        support_series_append_histogram(
            src, s, i * SCRAPE_MS, tide_histogram_parse(tide_slice_str(histogram), src->arena));
    }
}

static int setup(void **state)
{
    (void)state;
    src = support_source_new();
    /* Layouts that differ, counts that overflow as sums, and classic buckets beside them. */
    add_series("m{i=\"1\", job=\"a\", instance=\"x\"}", false,
               "{{schema:1 count:1e308 sum:4 buckets:[1 1 1 1]}}");
    add_series("m{i=\"2\", job=\"a\", instance=\"x\"}", false,
               "{{schema:0 count:1.5e308 sum:2 buckets:[1 1] z_bucket:1 z_bucket_w:0.5}}");
    add_series("m{i=\"3\", job=\"b\", instance=\"x\"}", true,
               "{{schema:-53 count:4 sum:4 custom_values:[1 2 3] buckets:[1 1 1 1]}}");
    add_series("m{i=\"4\", job=\"b\", instance=\"x\"}", false,
               "{{schema:-53 count:3 sum:3 custom_values:[1 3] buckets:[1 1 1]}}");
    add_series("m{i=\"5\", job=\"c\", le=\"1\"}", true, NULL);
    add_series("m{i=\"5\", job=\"c\", le=\"+Inf\"}", true, NULL);
    add_series("target_info{job=\"a\", instance=\"x\", data=\"y\"}", true, NULL);
    return tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine) != TIDE_OK;
}

static int teardown(void **state)
{
    (void)state;
    tide_engine_free(engine);
    support_source_free(src);
    return 0;
}

static enum tide_err ask(const char *expr, bool instant, struct tide_query_limits *limits,
                         struct tide_engine_result **out, struct tide_diag *diag)
{
    const struct tide_engine_params params = {
        .expr = tide_slice_str(expr),
        .instant = instant,
        .start_ms = 4 * SCRAPE_MS,
        .end_ms = 7 * SCRAPE_MS,
        .step_ms = SCRAPE_MS,
    };

    return tide_engine_query(engine, &params, &src->source, limits, out, diag);
}

/* The query fails for the memory alone, holds none afterwards, and returns the same as before when
 * nothing fails: a value, or its expected error. */
static void survive(const char *expr, bool instant)
{
    struct tide_engine_result *result = NULL;
    struct tide_diag diag = {0};
    const enum tide_err expected = ask(expr, instant, NULL, &result, &diag);
    enum tide_err err;
    bool fired = true;

    if (expected != TIDE_OK && expected != TIDE_ERR_EXECUTION)
        fail_msg("%s: %s", expr, diag.text);
    tide_engine_result_free(result);
    for (int nth = 1; fired; nth++) {
        struct tide_query_limits limits = {0};
        const long live = tide_test_mem_live();

        result = NULL;
        tide_test_mem_fail_nth(nth);
        err = ask(expr, instant, &limits, &result, &diag);
        fired = tide_test_mem_fired();
        tide_engine_result_free(result);
        if (tide_test_mem_live() != live || limits.memory_bytes != 0)
            fail_msg("%s: memory is lost after allocation %d failed", expr, nth);
        /* An annotation may be lost without failing the query. */
        if (err != expected && !(fired && err == TIDE_ERR_NO_MEMORY))
            fail_msg("%s: allocation %d failed: %s %s", expr, nth, tide_err_name(err), diag.text);
    }
}

static void survive_all(const char *const *exprs, size_t count)
{
    tide_test_mem_fail_in_arenas(true);
    for (size_t i = 0; i < count; i++)
        survive(exprs[i], false);
    tide_test_mem_fail_in_arenas(false);
}

static void test_function__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (int fn = 0; fn < TIDE_FN_COUNT; fn++) {
        static const char *const args[] = {
            [TIDE_PROMQL_SCALAR] = "0.5",
            [TIDE_PROMQL_VECTOR] = "m",
            [TIDE_PROMQL_MATRIX] = "m[1m]",
            [TIDE_PROMQL_STRING] = "\"job\"",
        };
        struct tide_fn_signature signature = tide_fn_signature((enum tide_fn)fn);
        struct tide_buf expr = {0};

        tide_buf_printf(&expr, "%s(", signature.name);
        for (int i = 0; i < signature.arg_count; i++)
            tide_buf_printf(&expr, "%s%s", i == 0 ? "" : ", ",
                            fn == TIDE_FN_INFO && i == 1 ? "{data=~\".+\"}"
                                                         : args[signature.arg_types[i]]);
        tide_buf_str(&expr, ")");
        tide_buf_byte(&expr, '\0');
        survive((const char *)expr.ptr, false);
        tide_buf_deinit(&expr);
    }
    tide_test_mem_fail_in_arenas(false);
}

static void test_aggregation__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (int op = 0; op < TIDE_AGG_OPERATORS; op++) {
        const char *param = op == TIDE_AGG_COUNT_VALUES ? "\"v\", "
                            : op >= TIDE_AGG_TOPK       ? "1, "
                                                        : "";
        char expr[96];

        (void)snprintf(expr, sizeof(expr), "%s by (job) (%sm)",
                       tide_aggregate_text((enum tide_aggregate)op), param);
        survive(expr, false);
        /* Out of rows, not of samples. */
        (void)snprintf(expr, sizeof(expr), "%s without (i) (%s(m or m offset 1m))",
                       tide_aggregate_text((enum tide_aggregate)op), param);
        survive(expr, true);
    }
    tide_test_mem_fail_in_arenas(false);
}

static void test_binary__survives_each_failed_allocation(void **state)
{
    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (int op = 0; op < TIDE_OP_COUNT; op++) {
        const char *text = tide_binary_op_text((enum tide_binary_op)op);
        const bool set = tide_binary_op_is_set((enum tide_binary_op)op);
        char expr[128];

        (void)snprintf(expr, sizeof(expr), "m %s m{i=~\"[1-3]\"}", text);
        survive(expr, false);
        if (set)
            continue;
        (void)snprintf(expr, sizeof(expr), "m %s 2", text);
        survive(expr, false);
        (void)snprintf(expr, sizeof(expr),
                       "m %s on (job) group_left (i) m{i=~\"[145]\", le!=\"1\"}", text);
        survive(expr, false);
        (void)snprintf(expr, sizeof(expr), "m{i=\"1\"} %s fill (3) m{i!=\"1\"}", text);
        survive(expr, false);
    }
    tide_test_mem_fail_in_arenas(false);
}

static void test_selector__survives_each_failed_allocation(void **state)
{
    static const char *const exprs[] = {
        "m smoothed",
        "m @ 60 offset 15s",
        "rate(m[30s] smoothed)",
        "increase(m[30s] anchored)",
        "resets(m[1m] anchored)",
        "avg_over_time((m * 2)[1m:15s])",
        "last_over_time((-m)[1m:15s] @ end())",
        "sum(rate(m{i=~\"[12]\"}[1m])) + sum(rate(m{i=~\"[12]\"}[1m]))",
        "vector(scalar(sum(m{i=\"5\"})) + time()) unless absent(m{job=~\"a|b.*\"})",
        "timestamp(m * 1) or start_timestamp(-m)",
        "{\"m\", job!~\"(a).+\"}",
    };
    static const char *const ranges[] = {"m[1m]", "m{i=\"5\"}[30s] smoothed", "m[1m:15s]",
                                         "\"text\""};

    (void)state;
    survive_all(exprs, sizeof(exprs) / sizeof(*exprs));
    tide_test_mem_fail_in_arenas(true);
    for (size_t i = 0; i < sizeof(ranges) / sizeof(*ranges); i++)
        survive(ranges[i], true);
    tide_test_mem_fail_in_arenas(false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_function__survives_each_failed_allocation),
        cmocka_unit_test(test_aggregation__survives_each_failed_allocation),
        cmocka_unit_test(test_binary__survives_each_failed_allocation),
        cmocka_unit_test(test_selector__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
