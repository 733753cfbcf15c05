/* Files of objectives: which rules they become, and where mistakes are found. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "rules_private.h"
#include "slo/slo_private.h"

#include "tide/base/file.h"
#include "tide/base/regex.h"
#include "tide/promql/parse.h"

#include <stdio.h>
#include <string.h>

/* Converts a text and reads the rules that it becomes. */
static void read_slo(struct tide_slice text, struct tide__rule_file *out)
{
    const struct tide__rule_defaults defaults = {.interval_ms = 15000};
    struct tide_diag diag = {{0}};
    struct tide_buf known = {0}, rules = {0};

    if (tide__slo_file_convert(text, &known, &rules, &diag) != TIDE_OK ||
        tide__rule_file_read(tide_buf_view(&rules), &defaults, out, &diag) != TIDE_OK)
        fail_msg("%s\n%.*s", diag.text, TIDE_SLICE_ARGS(tide_buf_view(&rules)));
    tide_buf_deinit(&known);
    tide_buf_deinit(&rules);
}

/* Checks the expression of a rule. */
static void check_expr(const struct tide__rule_file *file, size_t group, const char *name,
                       const char *expr)
{
    for (size_t i = 0; i < file->groups[group].rule_count; i++) {
        const struct tide__rule *rule = &file->groups[group].rules[i];
        char found[4096];

        if (!tide_slice_eq(rule->name, tide_slice_str(name)))
            continue;
        (void)snprintf(found, sizeof(found), "%.*s", TIDE_SLICE_ARGS(rule->expr));
        assert_string_equal(found, expr);
        return;
    }
    fail_msg("there is no rule %s", name);
}

/* The same for a rule that counts the first values of new series, too. tests/api/test_slos.py
 * checks what that rewrite of `expr` yields. */
static void check_counting(const struct tide__rule_file *file, size_t group, const char *name,
                           const char *expr)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf counting = {0}, printed = {0};
    struct tide_promql query;

    assert_int_equal(tide__sli_count_new_series(tide_slice_str(expr), arena, &counting), TIDE_OK);
    assert_true(counting.len > tide_slice_str(expr).len);
    assert_int_equal(tide_promql_parse(tide_buf_view(&counting), arena, &query, NULL), TIDE_OK);
    tide_promql_print(query.root, &printed);
    tide_buf_byte(&printed, 0);
    check_expr(file, group, name, (const char *)printed.ptr);
    tide_promql_release(&query);
    tide_buf_deinit(&printed);
    tide_buf_deinit(&counting);
    tide_arena_free(arena);
}

static void read_example(const char *name, struct tide__rule_file *out)
{
    char path[128];
    struct tide_buf text = {0};

    (void)snprintf(path, sizeof(path), "fuzz/corpus/slo/%s.yml", name);
    assert_int_equal(tide_file_read(path, 1 << 20, &text, NULL), TIDE_OK);
    read_slo(tide_buf_view(&text), out);
    tide_buf_deinit(&text);
}

static void test_slo__counts_events_once(void **state)
{
    struct tide__rule_file file;

    (void)state;
    read_example("short", &file);
    assert_int_equal(file.group_count, 4);
    assert_int_equal(file.groups[0].interval_ms, 60000);
    assert_int_equal(file.groups[1].interval_ms, 15000);
    /* The events have no labels that users may change, so that sums over them stay whole. */
    assert_int_equal(file.groups[0].rules[0].label_count, 3);
    assert_int_equal(file.groups[1].rules[0].label_count, 5);
    check_counting(
        &file, 0, "slo:sli_error:increase1m",
        "60 * sum(rate(http_requests_total{job=\"shop\",status=~\"5..\"}[1m] anchored)) > -Inf");
    check_counting(
        &file, 1, "slo:sli_error:ratio_rate5m",
        "sum(rate(http_requests_total{job=\"shop\",status=~\"5..\"}[5m])) / fill_left (0) "
        "(sum(rate(http_requests_total{job=\"shop\"}[5m])) > 0) > -Inf");
    check_expr(&file, 1, "slo:sli_error:ratio_rate28d",
               "sum_over_time(slo:sli_error:increase1m{sloth_id=\"shop-requests\"}[4w]) / "
               "fill_left (0) "
               "(sum_over_time(slo:sli_total:increase1m{sloth_id=\"shop-requests\"}[4w]) > 0)");
    check_expr(&file, 1, "slo:error_budget:ratio", "vector(0.001)");
    tide__rule_file_deinit(&file);
}

static void test_slo__has_a_result_for_each_group(void **state)
{
    struct tide__rule_file file;
    struct tide_diag diag = {""};
    struct tide_buf known = {0}, rules = {0};

    (void)state;
    read_slo(
        TIDE_SLICE("service: s\nslos:\n"
                   "- {name: a, objective: 99, by: [service, k8s.zone], total: all, good: ok}\n"
                   "- {name: b, objective: 99, by: [service], latency: h, below: 1s}\n"),
        &file);
    check_counting(
        &file, 0, "slo:sli_error:increase1m",
        "60 * ((sum by (service, \"k8s.zone\") (rate(all[1m] anchored))) - fill_right (0) "
        "(sum by (service, \"k8s.zone\") (rate(ok[1m] anchored)))) > -Inf");
    for (size_t i = 0; i < 2; i++) { /* The events of the latency objective. */
        const struct tide_slice expr = file.groups[2].rules[i].expr;

        assert_true(tide_slice_find(expr, TIDE_SLICE("sum by (service) (")) < expr.len);
        assert_false(tide_slice_find(expr, TIDE_SLICE("sum(")) < expr.len);
    }
    tide__rule_file_deinit(&file);
    assert_int_equal(
        tide__slo_file_convert(TIDE_SLICE("service: s\nslos: [{name: a, objective: 99, by: [x], "
                                          "total: sum(all), good: ok}]"),
                               &known, &rules, &diag),
        TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, "plain selector"));
    tide_buf_deinit(&known);
    tide_buf_deinit(&rules);
}

static void test_slo__reads_sloth(void **state)
{
    struct tide__rule_file file;

    (void)state;
    read_example("sloth", &file);
    assert_int_equal(file.group_count, 7);
    check_expr(&file, 0, "slo:sli_total:increase1m",
               "sum_over_time((count(satisfaction))[1m:]) > -Inf");
    check_counting(&file, 2, "slo:sli_error:increase1m",
                   "60 * ((sum(rate(all[1m] anchored))) - fill_right (0) (sum(rate(good[1m] "
                   "anchored)))) > -Inf");
    check_expr(&file, 4, "slo:sli_error:ratio_rate1h", "avg(avg_over_time(bad_share[1h])) > -Inf");
    check_expr(&file, 4, "slo:sli_error:ratio_rate30d",
               "avg(avg_over_time(bad_share[30d])) > -Inf");
    check_counting(&file, 5, "slo:sli_error:increase1m", "sum(increase(bad[1m] anchored)) > -Inf");
    tide__rule_file_deinit(&file);
}

static void test_slo__reads_openslo(void **state)
{
    struct tide__rule_file file;

    (void)state;
    read_example("openslo", &file);
    assert_int_equal(file.group_count, 4);
    check_expr(&file, 1, "slo:time_period:days", "vector(28)");
    check_counting(&file, 2, "slo:sli_error:increase1m",
                   "60 * sum(rate(x{code=~\"5..\"}[1m] anchored)) > -Inf");
    check_counting(&file, 2, "slo:sli_total:increase1m", "60 * sum(rate(x[1m] anchored)) > -Inf");
    assert_true(tide_slice_eq(file.groups[3].name, TIDE_SLICE("slo-shop-new-0")));
    tide__rule_file_deinit(&file);
}

static void test_slo__names_mistakes(void **state)
{
    static const char *const cases[][2] = {
        {"service: a\nslos:\n- {name: b, objective: 99, total: x, errors: 'x{'}",
         "3:3: objective \"b\": 1:3: parse error: unexpected end of input inside braces"},
        {"service: a\nslos:\n- {name: b, objective: 99, total: 'rate(x[5m])', errors: x}",
         "3:3: objective \"b\": the range must be [{{.window}}]"},
        {"service: a\nslos:\n- {name: b, objective: 99, total: x}",
         "3:3: objective \"b\": it needs `total` with `errors` or `good`, or `latency` with "
         "`below`, or sloth's `sli`, and only one of them"},
        {"service: a\nslos:\n- {name: b, total: x, errors: y, latency: z, below: 1}",
         "3:3: objective \"b\": it needs `total` with `errors` or `good`, or `latency` with "
         "`below`, or sloth's `sli`, and only one of them"},
        {"service: a\nslos:\n- {name: b, objective: 99, total: x, errors: y}\n"
         "- {name: b, objective: 98, total: x, errors: y}",
         "4:3: objective \"b\": the file has two objectives \"a-b\""},
        {"service: a\nslos:\n- {name: b, objective: 99, total: x, errors: y, alerting: "
         "{annotations: {c: '{{ x }}'}}}",
         "3:3: objective \"b\": group \"slo-a-b\", rule 18, \"ErrorBudgetBurn\": annotation "
         "\"c\": template: line 1: function \"x\" not defined"},
        {"service: a\nslos:\n- {name: b, objective: 100, total: x, errors: y}",
         "3:3: objective \"b\": the objective must be above 0 and below 100 percent"},
        {"service: a\nslos:\n- {name: b, sli: {plugin: {}}}",
         "3:19: objective \"b\": unknown key \"plugin\""},
        {"service: a\nslos:\n- {name: b, total: 'x[{{.windows}}]', errors: y}",
         "3:3: objective \"b\": \"{{\" is only allowed in \"{{.window}}\""},
        {"service: a\nslos:\n- {name: b, objective: 99, min_events: 5, total: max(x), errors: y}",
         "3:3: objective \"b\": `min_events` needs a total that counts events, such as a sum of "
         "rates"},
        {"service: a\nslos:\n- {name: b, objective: 99, latency: x, below: 1e10}",
         "3:3: objective \"b\": `below` must be from 1e-9 to 1e9"},
        {"service: a", "1:1: there are no objectives in `slos`"},
        {"apiVersion: openslo/v1\nkind: Service",
         "1:1: documents of the kind \"Service\" are not supported"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_diag diag = {{0}};
        struct tide_buf known = {0}, rules = {0};

        assert_int_equal(tide__slo_file_convert(tide_slice_str(cases[i][0]), &known, &rules, &diag),
                         TIDE_ERR_INVALID);
        assert_string_equal(diag.text, cases[i][1]);
        tide_buf_deinit(&known);
        tide_buf_deinit(&rules);
    }
}

/* Their results would be the same series with different values. */
static void test_slo__two_files_cannot_have_one_objective(void **state)
{
    const struct tide_slice text =
        TIDE_SLICE("service: a\nslos:\n- {name: b, objective: 99, total: x, errors: y}");
    struct tide_buf known = {0}, rules = {0};
    struct tide_diag diag = {{0}};

    (void)state;
    assert_int_equal(tide__slo_file_convert(text, &known, &rules, &diag), TIDE_OK);
    assert_int_equal(tide__slo_file_convert(text, &known, &rules, &diag), TIDE_ERR_INVALID);
    assert_string_equal(diag.text,
                        "3:3: objective \"b\": another file has the objective \"a-b\", too");
    tide_buf_deinit(&known);
    tide_buf_deinit(&rules);
}

#define W "[{{.window}}]"
#define RATE "sum(rate(x" W "))"

static void test_slo__sums_minutes_only_if_that_gives_the_window(void **state)
{
    static const struct {
        const char *errors, *total;
        bool is_additive;
    } cases[] = {
        {RATE, RATE, true},
        {"sum by (a) (increase(x" W " offset 5m))", "sum(count_over_time(x" W "))", true},
        {RATE " or on() vector(0)", "(" RATE " > 0)", true},
        {"2 * " RATE " / 3", "histogram_count(" RATE ")", true},
        {RATE " - sum(rate(x{le=\"1\"}" W "))", RATE, true},
        {RATE " + fill(0) " RATE, RATE, true},
        {"sum_over_time((x > 1)[{{.window}}:])", "count_over_time(x[{{.window}}:30s])", true},
        {RATE, "(" RATE " > 0) or on() vector(1)", false},
        {RATE, "clamp_min(" RATE ", 1)", false},
        {RATE, RATE " + 0.001", false},
        {RATE, RATE " > 1", false},
        {RATE, RATE " > bool 0", false},
        {RATE, "sum(increase(x" W "))", false},
        {RATE " + " RATE, RATE, false},
        {RATE " - " RATE, RATE, false},
        {RATE " * " RATE, RATE, false},
        {RATE " and on() up", RATE, false},
        {"1 / " RATE, RATE, false},
        {"max(rate(x" W "))", RATE, false},
        {"irate(x" W ")", RATE, false},
        {"rate(x" W " @ 5)", RATE, false},
        {"rate(x" W " offset {{.window}})", RATE, false},
        {"rate(x[5m]) + fill(0) " RATE, RATE, false},
        {"sum_over_time(rate(x" W ")[{{.window}}:])", "count_over_time(x" W ")", false},
        {RATE, "", false},
    };
    struct tide_arena *arena = tide_arena_new(0);

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__sli sli = {.errors = tide_slice_str(cases[i].errors),
                                .total = tide_slice_str(cases[i].total)};

        assert_int_equal(tide__sli_analyze(&sli, arena, NULL), TIDE_OK);
        if (sli.is_additive != cases[i].is_additive)
            fail_msg("%s divided by %s", cases[i].errors, cases[i].total);
    }
    tide_arena_free(arena);
}

static void test_slo__selects_the_buckets_up_to_a_threshold(void **state)
{
    static const double numbers[] = {1e-9, 2.5e-7, 1e-5, 2.5e-5, 0.001, 0.005, 0.05, 0.1,  0.105,
                                     0.2,  0.205,  0.25, 0.3,    0.999, 1,     1.05, 2.5,  9,
                                     10,   10.5,   99,   100,    101,   250,   1e6,  25e6, 1e9};
    static const char *const formats[] = {"%.12g", "%.12f", "%.4e", "%.3E"};
    const size_t count = sizeof(numbers) / sizeof(numbers[0]);

    (void)state;
    for (size_t i = 0; i < count; i++) {
        struct tide_buf pattern = {0};
        struct tide_regex *regex;

        tide__sli_bounds_regex(numbers[i], &pattern);
        assert_int_equal(tide_regex_new(tide_buf_view(&pattern), &regex, NULL), TIDE_OK);
        for (size_t k = 0; k < 4 * count; k++) {
            char le[64];

            (void)snprintf(le, sizeof(le), formats[k % 4], numbers[k / 4]);
            if (tide_regex_match(regex, tide_slice_str(le)) != (k / 4 <= i))
                fail_msg("le=\"%s\" and the threshold %g", le, numbers[i]);
        }
        assert_false(tide_regex_match(regex, TIDE_SLICE("+Inf")));
        assert_int_equal(tide_regex_match(regex, TIDE_SLICE("0.30000000000000004")),
                         numbers[i] >= 0.3);
        tide_regex_free(regex);
        tide_buf_deinit(&pattern);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_slo__counts_events_once),
        cmocka_unit_test(test_slo__has_a_result_for_each_group),
        cmocka_unit_test(test_slo__reads_sloth),
        cmocka_unit_test(test_slo__reads_openslo),
        cmocka_unit_test(test_slo__names_mistakes),
        cmocka_unit_test(test_slo__sums_minutes_only_if_that_gives_the_window),
        cmocka_unit_test(test_slo__selects_the_buckets_up_to_a_threshold),
        cmocka_unit_test(test_slo__two_files_cannot_have_one_objective),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
