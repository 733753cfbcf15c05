/* Rule files: what is read, which mistakes are found and where, and when groups are evaluated. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "dependencies_private.h"
#include "logs/logs_private.h"

#include "tide/base/mem.h"

#include <stdio.h>
#include <string.h>

static enum tide_err read_text(const char *text, struct tide__rule_file *out,
                               struct tide_diag *diag)
{
    const struct tide__rule_defaults defaults = {.tenant = TIDE_SLICE("anonymous"),
                                                 .file = TIDE_SLICE("/etc/rules.yml"),
                                                 .interval_ms = 60000,
                                                 .offset_ms = 1000};

    *diag = (struct tide_diag){{0}};
    return tide__rule_file_read(tide_slice_str(text), &defaults, out, diag);
}

static void test_reads_everything(void **state)
{
    const char *text = "groups:\n"
                       "- name: a\n"
                       "  interval: 15s\n"
                       "  query_offset: 0s\n"
                       "  limit: 5\n"
                       "  labels: {team: x, severity: low}\n"
                       "  rules:\n"
                       "  - record: job:up:sum\n"
                       "    expr: sum  by(job)(up)\n"
                       "    labels: {severity: ''}\n"
                       "  - alert: Down\n"
                       "    expr: up == 0\n"
                       "    for: 5m\n"
                       "    keep_firing_for: 1m\n"
                       "    labels: {severity: 'page {{ $labels.job }}'}\n"
                       "    annotations: {summary: '{{ $value }}', number: 5}\n"
                       "- name: b\n"
                       "  rules:\n";
    struct tide__rule_file file;
    struct tide_diag diag;
    const struct tide__group *a;

    (void)state;
    assert_int_equal(read_text(text, &file, &diag), TIDE_OK);
    assert_int_equal(file.group_count, 2);
    a = &file.groups[0];
    assert_int_equal(a->interval_ms, 15000);
    assert_int_equal(a->offset_ms, 0);
    assert_int_equal(a->limit, 5);
    assert_int_equal(a->rule_count, 2);
    assert_true(tide_slice_eq(a->rules[0].expr, TIDE_SLICE("sum by (job) (up)")));
    assert_int_equal(a->rules[0].label_count, 2);
    assert_int_equal(a->rules[0].labels[0].text.len, 0); /* The rule goes before the group. */
    assert_int_equal(a->rules[1].for_ms, 300000);
    assert_int_equal(a->rules[1].keep_firing_ms, 60000);
    assert_int_equal(a->rules[1].annotation_count, 2);
    assert_true(tide_slice_eq(a->rules[1].annotations[0].text, TIDE_SLICE("5")));
    assert_int_equal(file.groups[1].interval_ms, 60000);
    assert_int_equal(file.groups[1].offset_ms, 1000);
    tide__rule_file_deinit(&file);
    assert_int_equal(tide__rule_file_read((struct tide_slice){0}, &(struct tide__rule_defaults){0},
                                          &file, &diag),
                     TIDE_OK);
    tide__rule_file_deinit(&file);
}

static void test_reads_the_numbers_that_prometheus_takes(void **state)
{
    struct tide__rule_file file;
    struct tide_diag diag;

    (void)state;
    assert_int_equal(read_text("groups: [{name: g, limit: -1, rules: [{alert: a, expr: up, for: "
                               "292y, keep_firing_for: 10y}]}, {name: h, limit: 4294967297}]",
                               &file, &diag),
                     TIDE_OK);
    assert_int_equal(file.groups[0].limit, 0);
    assert_int_equal(file.groups[1].limit, 0);
    assert_int_equal(file.groups[0].rules[0].for_ms, INT64_C(292) * 365 * 86400000);
    tide__rule_file_deinit(&file);
}

#define RULE(text) "groups: [{name: g, rules: [{" text "}]}]"

static void test_names_mistakes(void **state)
{
    static const struct {
        const char *text, *message;
    } cases[] = {
        {"groups: [{name: g, params: {extra_label: [a=b]}}]", "1:20: params is not supported: "},
        {"groups: [{name: g, tenant: a}]", "1:20: tenant is not supported: "},
        {"groups: [{name: g, type: graphite}]", "1:26: type must be prometheus"},
        {"groups: [{name: g, interval: 1m, eval_offset: 2m}]", "1:10: eval_offset is longer"},
        {"apiVersion: v1", "1:1: apiVersion is not supported: this is a Kubernetes resource"},
        {"groups: [{name: g, rule: []}]", "1:20: unknown key \"rule\""},
        {"groups: [{name: ''}]", "groupname must not be empty"},
        {"groups: [{name: g}, {name: g}]", "\"g\" is repeated in the same file"},
        {"groups: [{name: g, limit: 1.5}]", "expected an integer"},
        {"groups: [{name: g, interval: 6y}]", "longer than 5 years"},
        {RULE("alert: a, expr: up, for: 293y"), "duration"},
        {"groups: 5", "expected a list"},
        {"a: [", "1:"},
        {RULE("record: a, expr: 'sum('"),
         "1:28: group \"g\", rule 1, \"a\": could not parse expression: 1:5"},
        {RULE("record: a, alert: b, expr: up"), "only one of 'record' and 'alert'"},
        {RULE("expr: up"), "one of 'record' or 'alert' must be set"},
        {RULE("record: a"), "field 'expr' must be set"},
        {RULE("record: a, expr: up, for: 5m"), "invalid field 'for' in recording rule"},
        {RULE("record: a, expr: up, annotations: {a: b}"), "invalid field 'annotations'"},
        {RULE("record: 'a{b}', expr: up"), "braces present"},
        {RULE("alert: a, expr: up, for: 5"), "not a valid duration string"},
        {RULE("alert: a, expr: up, labels: {__name__: x}"), "invalid name: \"__name__\""},
        {RULE("alert: a, expr: up, labels: {x: '{{ nope }}'}"),
         "label \"x\": template: line 1: function \"nope\" not defined"},
        {RULE("alert: a, expr: up, annotations: {x: '{{ $x }}'}"),
         "annotation \"x\": template: line 1: undefined variable"},
        {RULE("alert: a, alert: b, expr: up"), "key \"alert\" occurs twice"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__rule_file file;
        struct tide_diag diag;

        assert_int_equal(read_text(cases[i].text, &file, &diag), TIDE_ERR_INVALID);
        if (strstr(diag.text, cases[i].message) == NULL)
            fail_msg("%s\n  says %s\n  without %s", cases[i].text, diag.text, cases[i].message);
        tide__rule_file_deinit(&file);
    }
    assert_int_equal(tide_test_mem_live(), 0);
}

/* A small file cannot take much memory, by labels that each of many rules gets, or by aliases. */
static void test_memory_follows_the_size_of_the_file(void **state)
{
    const char *const rules[] = {"  - {record: a, expr: b}\n",
                                 "  - {record: a, expr: b, labels: {x: *text}}\n"};
    struct tide__rule_file file;
    struct tide_diag diag;

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        struct tide_buf text = {0};

        tide_buf_str(&text, "groups:\n- name: a\n  labels:\n    text: &text '");
        for (int n = 0; n < 20000 && i == 1; n++)
            tide_buf_str(&text, "text");
        tide_buf_str(&text, "'\n");
        for (int n = 0; n < 2000 && i == 0; n++)
            tide_buf_printf(&text, "    l%d: x\n", n);
        tide_buf_str(&text, "  rules:\n");
        for (int n = 0; n < 2000; n++)
            tide_buf_str(&text, rules[i]);
        tide_buf_byte(&text, '\0');
        assert_int_equal(tide_buf_ok(&text), TIDE_OK);
        assert_int_equal(read_text((const char *)text.ptr, &file, &diag), TIDE_ERR_INVALID);
        assert_non_null(strstr(diag.text, "texts are repeated too often"));
        tide__rule_file_deinit(&file);
        tide_buf_deinit(&text);
    }
}

static void test_parsed_expressions_are_not_kept(void **state)
{
    struct tide__rule_file file;
    struct tide_buf text = {0};
    struct tide_diag diag;

    (void)state;
    tide_buf_str(&text, "groups:\n- name: a\n  rules:\n  - record: a\n    expr: &expr a");
    for (int n = 0; n < 900; n++)
        tide_buf_str(&text, "+a");
    for (int n = 0; n < 100; n++)
        tide_buf_str(&text, "\n  - {record: a, expr: *expr}");
    tide_buf_byte(&text, '\0');
    assert_int_equal(tide_buf_ok(&text), TIDE_OK);
    assert_int_equal(read_text((const char *)text.ptr, &file, &diag), TIDE_OK);
    assert_true(tide_arena_bytes(file.arena) < 5 << 20); /* The nodes would take 80 MB. */
    tide__rule_file_deinit(&file);
    tide_buf_deinit(&text);
}

/* Reads a managed group whose text has `middle` many times. Returns the message of its error. */
static const char *read_managed(const char *begin, const char *middle, int count, const char *end)
{
    static struct tide_diag diag;
    const struct tide__rule_defaults defaults = {.interval_ms = 1000, .is_managed = true};
    struct tide__rule_file file;
    struct tide_buf text = {0};

    diag.text[0] = '\0';
    tide_buf_str(&text, begin);
    for (int n = 0; n < count; n++)
        tide_buf_str(&text, middle);
    tide_buf_str(&text, end);
    if (tide__rule_file_read(tide_buf_view(&text), &defaults, &file, &diag) == TIDE_OK)
        assert_in_range(file.memory_bytes, 1, 16 << 20);
    else
        assert_string_not_equal(diag.text, "");
    tide__rule_file_deinit(&file);
    tide_buf_deinit(&text);
    return diag.text;
}

#define TWENTY_MORE ",*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r,*r"

static void test_managed_groups_are_bounded(void **state)
{
    (void)state;
    assert_string_equal(read_managed("name: g\nrules:\n", "- {alert: a, expr: b}\n", 2000, ""), "");
    assert_non_null(strstr(read_managed("name: g\nrules:\n", "- {alert: a, expr: b}\n", 2001, ""),
                           "more than 2000 rules"));
    assert_non_null(strstr(read_managed("name: g\nrules: [{alert: a, expr: b, labels: {x: '{{print",
                                        " 1", 100000, "}}'}}]"),
                           "more than 16 MiB"));
    assert_non_null(
        strstr(read_managed("name: g\nrules:\n",
                            "- {record: a, expr: 'b{c=~\".{1000}.{1000}x\"}'}\n", 500, ""),
               "more than 16 MiB"));
    assert_non_null(strstr(
        read_managed("name: g\nrules: [&r {record: a, expr: b}" TWENTY_MORE "]\nlabels: {x: ", "x",
                     900000, "}"),
        "more than 16 MiB"));
    assert_non_null(strstr(read_managed("name: g\nrules: [", "a,", 200000, "]"), "2097152 bytes"));
}

static void test_labels_of_a_group_are_parsed_once(void **state)
{
    struct tide__rule_file file;
    struct tide_diag diag;
    const struct tide__rule *rules;

    (void)state;
    assert_int_equal(read_text("groups:\n- name: g\n  labels: {x: '{{ 1 }}'}\n  rules:\n"
                               "  - {alert: a, expr: b, labels: {x: '{{ 2 }}'}}\n"
                               "  - {alert: a, expr: b}\n"
                               "  - {alert: a, expr: b, labels: {a: b}}\n",
                               &file, &diag),
                     TIDE_OK);
    rules = file.groups->rules;
    assert_ptr_not_equal(rules[0].labels[0].t, rules[1].labels[0].t);
    assert_non_null(rules[1].labels[0].t);
    assert_ptr_equal(rules[1].labels[0].t, rules[2].labels[1].t);
    tide__rule_file_deinit(&file);
}

/* The evaluation times of a group in a running Prometheus 3.5. */
static void test_eval_times_match_prometheus(void **state)
{
    const struct tide__group group = {
        .file = TIDE_SLICE("r.yml"), .name = TIDE_SLICE("g"), .interval_ms = 1000};
    const int64_t seen_ns = INT64_C(1798067382184147877);

    (void)state;
    assert_int_equal(tide__rule_group_eval_time(&group, seen_ns), seen_ns);
    assert_int_equal(tide__rule_group_eval_time(&group, seen_ns + 999999999), seen_ns);
    assert_int_equal(tide__rule_group_eval_time(&group, seen_ns - 1), seen_ns - 1000000000);
}

static void test_applies_or_names_the_keys_of_other_programs(void **state)
{
    const int64_t hour_ns = INT64_C(3600) * 1000000000, now_ns = 500000 * hour_ns + hour_ns / 2;
    struct tide__rule_file file;
    struct tide_diag diag;

    (void)state;
    assert_int_equal(
        read_text(
            "namespace: n\n"
            "groups:\n"
            "- {name: a, interval: 1h, align_evaluation_time_on_interval: true, debug: true}\n"
            "- {name: b, interval: 1h, eval_offset: 45m, concurrency: 2, params: {}}\n"
            "- {name: c, eval_delay: 2m, type: prometheus, eval_alignment: false, rules: "
            "[{alert: A, expr: up, debug: true, update_entries_limit: 5}]}\n",
            &file, &diag),
        TIDE_OK);
    assert_int_equal(tide__rule_group_eval_time(&file.groups[0], now_ns), now_ns - hour_ns / 2);
    assert_int_equal(tide__rule_group_eval_time(&file.groups[1], now_ns), now_ns - hour_ns / 4 * 3);
    assert_false(file.groups[2].is_aligned);
    assert_int_equal(file.groups[2].offset_ms, 120000);
    assert_true(tide_slice_eq(file.ignored_keys,
                              TIDE_SLICE("namespace,debug,concurrency,update_entries_limit")));
    tide__rule_file_deinit(&file);

    assert_int_equal(read_text(RULE("alert: a, expr: up, for: 1m"), &file, &diag), TIDE_OK);
    assert_int_equal(file.ignored_keys.len, 0);
    tide__rule_file_deinit(&file);
}

static void test_survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide__rule_file file;
        struct tide_diag diag;
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = read_text(RULE("alert: a, expr: up > 1, labels: {x: '{{ $value }}'}"), &file, &diag);
        tide__rule_file_deinit(&file);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), 0);
    }
    tide_test_mem_fail_nth(0);
}

/* ---- Rules on logs ---- */

static enum tide_err read_alert(bool is_logql, const char *expr, struct tide__rule_file *out,
                                struct tide_diag *diag)
{
    const struct tide__rule_defaults defaults = {.interval_ms = 60000, .is_logql = is_logql};
    struct tide_buf text = {0};
    enum tide_err err;

    tide_buf_printf(&text, "groups: [{name: g, rules: [{alert: A, expr: '%s'}]}]", expr);
    *diag = (struct tide_diag){{0}};
    err = tide__rule_file_read(tide_buf_view(&text), &defaults, out, diag);
    tide_buf_deinit(&text);
    return err;
}

static void check_text(struct tide_slice text, const char *expected)
{
    char copy[256];

    (void)snprintf(copy, sizeof(copy), "%.*s", TIDE_SLICE_ARGS(text));
    assert_string_equal(copy, expected);
}

static void test_logql_becomes_a_call_that_reads_no_samples(void **state)
{
    struct tide__rule_file file;
    struct tide_diag diag;

    (void)state;
    assert_int_equal(read_alert(true, "rate({a=\"b\"} |= `info(` [1m])>1", &file, &diag), TIDE_OK);
    check_text(file.groups->rules->logql, "rate({a=\"b\"} |= `info(` [1m])>1");
    check_text(file.groups->rules->query, "logql(\"rate({a=\\\"b\\\"} |= `info(` [1m])>1\")");
    assert_true(file.groups->reads_logs);
    assert_false(tide__rule_reads(file.groups->rules, tide__name_hash(TIDE_SLICE("up"))));
    tide__rule_file_deinit(&file);

    assert_int_equal(read_alert(false, "rate(x[2m]) / logql(`rate({a=\"b\"}[1h])`)", &file, &diag),
                     TIDE_OK);
    check_text(file.groups->rules->logql, "rate({a=\"b\"}[1h])");
    assert_true(file.groups->reads_logs && !file.groups->is_logql);
    tide__rule_file_deinit(&file);
}

static void test_names_mistakes_in_logql(void **state)
{
    static const struct {
        bool is_logql;
        const char *expr, *says;
    } cases[] = {
        {true, "up == 0",
         "rule 1, \"A\": could not parse expression: parse error at line 1, col 1"},
        {true, "{a=\"b\"} |= \"c\"", "a rule needs a metric query"},
        {false, "logql(`vector(1)`) + logql(`rate({a=\"b\"})`)", "parse error at line 1"},
        {false, "logql(``)", "could not parse expression"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__rule_file file;
        struct tide_diag diag;

        assert_int_equal(read_alert(cases[i].is_logql, cases[i].expr, &file, &diag),
                         TIDE_ERR_INVALID);
        if (strstr(diag.text, cases[i].says) == NULL)
            fail_msg("%s: %s", cases[i].expr, diag.text);
        tide__rule_file_deinit(&file);
    }
}

static void test_finds_the_lines_behind_a_series(void **state)
{
    static const char *const cases[][2] = {
        {"rate({a=\"b\"} |= \"x\" [1m]) > 1", "{a=\"b\"} |= \"x\" | pod=\"p\\\"\" | zone=\"z\""},
        {"1 < sum by (pod) (rate({a=\"b\"}[1m])) / sum(rate({c=\"d\"}[1m]))",
         "{a=\"b\"} | pod=\"p\\\"\""},
        {"sum without (pod) (rate({a=\"b\"}[1m]))", "{a=\"b\"} | zone=\"z\""},
        {"topk(3, sum(rate({a=\"b\"}[1m])))", "{a=\"b\"}"},
        {"topk(3, label_replace(rate({a=\"b\"}[1m]), \"pod\", \"$1\", \"a\", \"(.*)\"))",
         "{a=\"b\"} | zone=\"z\""},
        {"max_over_time({a=\"b\"} | json | unwrap n | __error__=\"\" [1m]) by (zone)",
         "{a=\"b\"} | json | __error__=\"\" | n!=\"\" | zone=\"z\""},
    };
    const struct tide_label pairs[] = {{TIDE_SLICE("__name__"), TIDE_SLICE("x")},
                                       {TIDE_SLICE("k8s.node"), TIDE_SLICE("n")},
                                       {TIDE_SLICE("offset"), TIDE_SLICE("1")},
                                       {TIDE_SLICE("pod"), TIDE_SLICE("p\"")},
                                       {TIDE_SLICE("zone"), TIDE_SLICE("z")}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_buf source = {0};
        struct tide_logql query;

        assert_int_equal(tide_logql_parse(tide_slice_str(cases[i][0]), NULL, arena, &query, NULL),
                         TIDE_OK);
        tide__logql_print_source(query.root, (struct tide_labels){pairs, 5}, &source);
        check_text(tide_buf_view(&source), cases[i][1]);
        tide_buf_deinit(&source);
        tide_logql_release(&query);
        tide_arena_free(arena);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_reads_everything),
        cmocka_unit_test(test_reads_the_numbers_that_prometheus_takes),
        cmocka_unit_test(test_names_mistakes),
        cmocka_unit_test(test_memory_follows_the_size_of_the_file),
        cmocka_unit_test(test_parsed_expressions_are_not_kept),
        cmocka_unit_test(test_managed_groups_are_bounded),
        cmocka_unit_test(test_labels_of_a_group_are_parsed_once),
        cmocka_unit_test(test_eval_times_match_prometheus),
        cmocka_unit_test(test_applies_or_names_the_keys_of_other_programs),
        cmocka_unit_test(test_survives_each_failed_allocation),
        cmocka_unit_test(test_logql_becomes_a_call_that_reads_no_samples),
        cmocka_unit_test(test_names_mistakes_in_logql),
        cmocka_unit_test(test_finds_the_lines_behind_a_series),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
