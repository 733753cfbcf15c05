#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "relabel_private.h"
#include "tide/base/mem.h"
#include "tide/base/unicode.h"
#include "tide/relabel/tenant_relabel.h"

static char *job[] = {"job"}, *job_instance[] = {"job", "instance"}, *none[] = {"absent"},
            *by[] = {"by"};
#define FROM(names)                                                                                \
    .source_labels = (names), .source_labels_count = sizeof(names) / sizeof(*(names))

/* Labels that all cases begin with. */
#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }
static const struct tide_label given[] = {
    {TEXT("__name__"), TEXT("x")},
    {TEXT("instance"), TEXT("host-1:9100")},
    {TEXT("job"), TEXT("No\u00ebde")},
};

/* Writes the labels that rules make of the given ones: "dropped", or the name of the error. */
static void apply(const struct tide_relabel_rule *rules, size_t count, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_relabel *relabel = NULL;
    struct tide_labels labels = {given, sizeof(given) / sizeof(given[0])};
    struct tide_diag diag = {{0}};
    enum tide_err err = tide_relabel_new(rules, count, &relabel, &diag);

    assert_non_null(arena);
    if (err != TIDE_OK)
        fail_msg("%s", diag.text);
    err = tide_relabel_apply(relabel, labels, arena, &labels);
    if (err == TIDE_OK)
        tide_labels_print(labels, out);
    else
        tide_buf_str(out, err == TIDE_END ? "dropped" : tide_err_name(err));
    tide_buf_byte(out, '\0');
    tide_relabel_free(relabel);
    tide_arena_free(arena);
}

static void expect_all(const struct tide_relabel_rule *rules, size_t count, const char *wanted)
{
    struct tide_buf out = {0};

    apply(rules, count, &out);
    assert_string_equal((const char *)out.ptr, wanted);
    tide_buf_deinit(&out);
}

static void expect(struct tide_relabel_rule rule, const char *wanted)
{
    expect_all(&rule, 1, wanted);
}

#define RULE(...) ((struct tide_relabel_rule){__VA_ARGS__})
#define SAME "x{instance=\"host-1:9100\", job=\"No\u00ebde\"}"

static void test_relabel__replace(void **state)
{
    (void)state;
    expect(RULE(FROM(job), .target_label = "was"),
           "x{instance=\"host-1:9100\", job=\"No\u00ebde\", was=\"No\u00ebde\"}");
    expect(RULE(.target_label = "__type__", .replacement = ""), SAME);
    expect(RULE(FROM(none), .target_label = "__type__"), SAME);
    expect(RULE(.target_label = "__type__", .replacement = "gauge"),
           "x{__type__=\"gauge\", instance=\"host-1:9100\", job=\"No\u00ebde\"}");
    expect(RULE(.target_label = "dc", .replacement = "a"),
           "x{dc=\"a\", instance=\"host-1:9100\", job=\"No\u00ebde\"}");
    expect(RULE(.target_label = "job", .replacement = ""), "x{instance=\"host-1:9100\"}");
    expect(RULE(FROM(job_instance), .regex = "(.+)\u00eb(?P<rest>.+);(.*):.*", .separator = ";",
                .target_label = "${rest}_$1", .replacement = "$3$$"),
           "x{de_No=\"host-1$\", instance=\"host-1:9100\", job=\"No\u00ebde\"}");
    expect(RULE(FROM(job), .regex = "No", .target_label = "job", .replacement = "y"), SAME);
    expect(RULE(FROM(job), .regex = "No(x?).*", .target_label = "$1", .replacement = "y"), SAME);
    expect(RULE(FROM(none), .target_label = "instance"), "x{job=\"No\u00ebde\"}");
}

static void test_relabel__keep_and_drop(void **state)
{
    (void)state;
    expect(RULE(FROM(job), .regex = "No.*", .action = "Keep"), SAME);
    expect(RULE(FROM(job), .regex = "No", .action = "keep"), "dropped");
    expect(RULE(FROM(job_instance), .separator = "", .regex = ".*dehost.*", .action = "drop"),
           "dropped");
    expect(RULE(FROM(none), .regex = "", .action = "drop"), "dropped");
    expect(RULE(FROM(job), .target_label = "instance", .action = "keepequal"), "dropped");
    expect(RULE(FROM(job), .target_label = "instance", .action = "dropequal"), SAME);
    expect(RULE(FROM(none), .target_label = "absent_too", .action = "dropequal"), "dropped");
}

static void test_relabel__names_and_letters(void **state)
{
    (void)state;
    expect(RULE(.regex = "(i.*|job)", .action = "labeldrop"), "x");
    expect(RULE(.regex = "j.*", .action = "labelkeep"), "{job=\"No\u00ebde\"}");
    expect(RULE(.regex = "(in)(.*)", .replacement = "${2}_$1", .action = "labelmap"),
           "x{instance=\"host-1:9100\", job=\"No\u00ebde\", stance_in=\"host-1:9100\"}");
    /* The last of those that get the same name stays. */
    expect(RULE(.regex = "(job|instance)", .replacement = "n", .action = "labelmap"),
           "x{instance=\"host-1:9100\", job=\"No\u00ebde\", n=\"No\u00ebde\"}");
    expect(RULE(FROM(job), .target_label = "job", .action = "uppercase"),
           "x{instance=\"host-1:9100\", job=\"NO\u00cbDE\"}");
    expect(RULE(FROM(job), .target_label = "job", .action = "lowercase"),
           "x{instance=\"host-1:9100\", job=\"no\u00ebde\"}");
}

static void test_relabel__rules_follow_each_other(void **state)
{
    const struct tide_relabel_rule rules[] = {
        {.target_label = "tmp", .replacement = "a"},
        {.regex = "(j)ob", .replacement = "a$1", .action = "labelmap"},
        {.regex = "(tmp|aj)", .replacement = "z", .action = "labelmap"},
        {.regex = "aj|tmp", .action = "labeldrop"},
        {FROM(job_instance), .modulus = "1000", .target_label = "job", .action = "hashmod"},
    };

    (void)state;
    expect_all(rules, 5, "x{instance=\"host-1:9100\", job=\"413\", z=\"No\u00ebde\"}");
    expect_all(rules, 0, SAME);
}

static void test_relabel__growth_is_bounded(void **state)
{
    struct tide_relabel_rule rules[30];

    (void)state;
    for (size_t i = 0; i < 30; i++)
        rules[i] = RULE(.regex = "(.*)", .replacement = i % 2 == 0 ? "a$1" : "b$1$1",
                        .action = "labelmap");
    expect_all(rules, 30, "TOO_LARGE");
    for (size_t i = 0; i < 30; i++)
        rules[i] = RULE(FROM(job), .target_label = "job", .replacement = "$1$1");
    expect_all(rules, 30, "TOO_LARGE");
}

/* None of these rules sets a value that is too long by itself. */
static void test_relabel__repetition_is_bounded(void **state)
{
    static char large[100000], references[201], *jobs[100];
    struct tide_relabel_rule rules[100];

    (void)state;
    memset(large, 'x', sizeof(large) - 1);
    for (size_t i = 0; i < 100; i++) {
        memcpy(references + 2 * i, "$1", 2);
        jobs[i] = "job";
        rules[i] = RULE(.target_label = "job", .replacement = large);
    }
    expect_all(rules, 100, "TOO_LARGE");
    rules[1] = RULE(FROM(jobs), .regex = "none", .action = "keep");
    expect_all(rules, 2, "TOO_LARGE");
    rules[1] = RULE(FROM(job), .target_label = references, .replacement = "a");
    expect_all(rules, 2, "TOO_LARGE");

    /* A rule that does not match repeats nothing. */
    rules[1].regex = "(none)";
    rules[2] = RULE(.action = "drop");
    expect_all(rules, 3, "dropped");
}

static void test_relabel_new__names_rule_and_fault(void **state)
{
    static const struct {
        struct tide_relabel_rule rule;
        const char *fault;
    } cases[] = {
        {{.action = "replaced"}, "unknown action \"replaced\""},
        {{.action = ""}, "unknown action \"\""},
        {{.target_label = "a", .regex = "a("}, "'regex' is invalid: missing ): a("},
        {{.regex = "a"}, "the action replace needs a 'target_label'"},
        {{.target_label = "a", .separator = "\xf0"}, "a text is not valid UTF-8"},
        {{.target_label = ""}, "the action replace needs a 'target_label'"},
        {{.target_label = "a", .action = "hashmod"},
         "the action hashmod needs a 'modulus' above 0"},
        {{.target_label = "a", .modulus = "0", .action = "hashmod"},
         "'modulus' is \"0\", not a whole number above 0"},
        {{.target_label = "a", .modulus = "18446744073709551616"},
         "'modulus' is \"18446744073709551616\", not a whole number above 0"},
        {{.target_label = "a", .modulus = "-1"}, "'modulus' is \"-1\", not a whole number above 0"},
        {{.target_label = "a", .replacement = "b", .action = "lowercase"},
         "the action lowercase takes no 'replacement'"},
        {{.target_label = "__type__", .replacement = "Gauge"},
         "the action replace needs a metric type, such as counter or gauge, as the 'replacement' "
         "of __type__"},
        {{.replacement = "", .action = "labelmap"}, "the action labelmap needs a 'replacement'"},
        {{.target_label = "a", .regex = "(.*)", .action = "keepequal"},
         "the action keepequal takes only 'source_labels' and 'target_label'"},
        {{.target_label = "a", .action = "labeldrop"}, "the action labeldrop takes only 'regex'"},
        {{.separator = ",", .action = "labelkeep"}, "the action labelkeep takes only 'regex'"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_relabel_rule rules[] = {{.target_label = "good"}, cases[i].rule};
        struct tide_relabel *relabel = NULL;
        struct tide_diag diag = {{0}};

        assert_int_equal(tide_relabel_new(rules, 2, &relabel, &diag), TIDE_ERR_INVALID);
        assert_memory_equal(diag.text, "rule 2: ", 8);
        assert_string_equal(diag.text + 8, cases[i].fault);
    }
}

static uint64_t md5_tail(struct tide_slice text)
{
    uint64_t tail = 0;

    assert_int_equal(tide__md5_tail(text, &tail), TIDE_OK);
    return tail;
}

static void test_relabel__md5_and_letters_of_all_lengths(void **state)
{
    struct tide_buf upper = {0};

    (void)state;
    /* The test suite of RFC 1321. */
    assert_int_equal(md5_tail(TIDE_SLICE("")), 0xe9800998ecf8427eU);
    assert_int_equal(md5_tail(TIDE_SLICE("abc")), 0xd6963f7d28e17f72U);
    assert_int_equal(md5_tail(TIDE_SLICE("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
                                         "0123456789")),
                     0xa5611c2c9f419d9fU);
    assert_int_equal(md5_tail(TIDE_SLICE("123456789012345678901234567890123456789012345678901"
                                         "23456789012345678901234567890")),
                     0xac49da2e2107b67aU);
    /* ÿ, ß, ა, 𐐨, ᾳ: one that has no single upper case among them. */
    tide_unicode_upper(tide_slice_str("\u00ff\u00df\u10d0\U00010428\u1fb3"), &upper);
    assert_true(
        tide_slice_eq(tide_buf_view(&upper), tide_slice_str("\u0178\u00df\u1c90\U00010400\u1fbc")));
    tide_buf_deinit(&upper);
}

static void test_tenant_relabel__tenants_have_rules_of_their_own(void **state)
{
    const struct tide_relabel_rule all = {.target_label = "by", .replacement = "all"};
    const struct tide_relabel_rule own = {FROM(by), .target_label = "by", .replacement = "$1,own"};
    const struct tide_tenant_relabel_config everybody = {.rules = &all, .count = 1},
                                            nobody = {.count = 0};
    const struct tide_tenant_relabel_config tenants[] = {
        {"c", &own, 1, NULL, NULL}, {"a", &own, 1, NULL, NULL}, {"b", &own, 0, NULL, NULL}};
    static const struct {
        struct tide_slice tenant;
        const char *by;
    } cases[] = {{TEXT("a"), "all,own"}, {TEXT("b"), "all"}, {TEXT("c"), "all,own"}};
    const struct tide_labels labels = {given, sizeof(given) / sizeof(given[0])};
    struct tide_relabel_rule bad = {.action = "x"};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_tenant_relabel *tenant_relabel = NULL;
    struct tide_diag diag = {{0}};

    (void)state;
    assert_int_equal(tide_tenant_relabel_new(&everybody, tenants, 3, &tenant_relabel, NULL),
                     TIDE_OK);
    for (size_t i = 0; i < 3; i++) {
        const struct tide_tenant_relabel_rules lists =
            tide_tenant_relabel_find(tenant_relabel, cases[i].tenant);
        struct tide_labels out;

        assert_int_equal(tide_tenant_relabel_apply(&lists, labels, arena, &out), TIDE_OK);
        assert_true(
            tide_slice_eq(tide_labels_get(out, TIDE_SLICE("by")), tide_slice_str(cases[i].by)));
    }
    tide_tenant_relabel_unref(tenant_relabel);
    tide_arena_free(arena);

    assert_int_equal(tide_tenant_relabel_new(&nobody,
                                             &(struct tide_tenant_relabel_config){.name = "b"}, 1,
                                             &tenant_relabel, NULL),
                     TIDE_OK);
    assert_null(tenant_relabel);
    assert_int_equal(tide_tenant_relabel_find(NULL, TIDE_SLICE("a")).count, 0);
    assert_int_equal(tide_tenant_relabel_new(&nobody,
                                             &(struct tide_tenant_relabel_config){
                                                 .name = "team", .rules = &bad, .count = 1},
                                             1, &tenant_relabel, &diag),
                     TIDE_ERR_INVALID);
    assert_string_equal(diag.text, "tenant team, rule 1: unknown action \"x\"");
}

/* Returns what becomes of x{cluster="eu",replica="a"}. */
static const char *merged(const struct tide_tenant_relabel *tenant_relabel, const char *tenant,
                          bool with_cluster)
{
    const struct tide_label pairs[] = {
        {TEXT("__name__"), TEXT("x")}, {TEXT("replica"), TEXT("a")}, {TEXT("site"), TEXT("eu")}};
    const struct tide_tenant_relabel_rules lists =
        tide_tenant_relabel_find(tenant_relabel, tide_slice_str(tenant));
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};
    static char out[100];
    struct tide_labels labels;

    assert_int_equal(tide_tenant_relabel_apply(
                         &lists, (struct tide_labels){pairs, with_cluster ? 3 : 2}, arena, &labels),
                     TIDE_OK);
    tide_labels_print(labels, &text);
    snprintf(out, sizeof(out), "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    tide_arena_free(arena);
    return out;
}

static void test_tenant_relabel__removes_the_replica_label_of_shared_series(void **state)
{
    const struct tide_tenant_relabel_config all = {.replica_label = "replica",
                                                   .cluster_label = "site"};
    const struct tide_tenant_relabel_config own[] = {
        {.name = "alone", .replica_label = ""},
        {.name = "anywhere", .replica_label = "replica"},
    };
    struct tide_tenant_relabel *tenant_relabel = NULL;

    (void)state;
    assert_int_equal(tide_tenant_relabel_new(&all, own, 2, &tenant_relabel, NULL), TIDE_OK);
    assert_string_equal(merged(tenant_relabel, "t", true), "x{site=\"eu\"}");
    assert_string_equal(merged(tenant_relabel, "t", false), "x{replica=\"a\"}");
    assert_string_equal(merged(tenant_relabel, "alone", true), "x{replica=\"a\", site=\"eu\"}");
    assert_string_equal(merged(tenant_relabel, "anywhere", false), "x");
    tide_tenant_relabel_unref(tenant_relabel);
}

static void test_relabel__survives_each_failed_allocation(void **state)
{
    const struct tide_relabel_rule rules[] = {
        {FROM(job_instance), .target_label = "$1", .regex = "(..).*"},
        {.regex = "(.*)", .replacement = "a$1", .action = "labelmap"},
        {FROM(job), .target_label = "job", .action = "uppercase"},
    };
    const struct tide_labels labels = {given, sizeof(given) / sizeof(given[0])};

    (void)state;
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1;; nth++) {
        const long live = tide_test_mem_live();
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_relabel *relabel = NULL;
        struct tide_labels out;
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_relabel_new(rules, 3, &relabel, NULL);
        if (err == TIDE_OK)
            err = tide_relabel_apply(relabel, labels, arena, &out);
        tide_relabel_free(relabel);
        tide_arena_free(arena);
        assert_int_equal(tide_test_mem_live(), live);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
    }
    tide_test_mem_fail_in_arenas(false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_relabel__replace),
        cmocka_unit_test(test_relabel__keep_and_drop),
        cmocka_unit_test(test_relabel__names_and_letters),
        cmocka_unit_test(test_relabel__rules_follow_each_other),
        cmocka_unit_test(test_relabel__growth_is_bounded),
        cmocka_unit_test(test_relabel__repetition_is_bounded),
        cmocka_unit_test(test_relabel_new__names_rule_and_fault),
        cmocka_unit_test(test_relabel__md5_and_letters_of_all_lengths),
        cmocka_unit_test(test_tenant_relabel__tenants_have_rules_of_their_own),
        cmocka_unit_test(test_tenant_relabel__removes_the_replica_label_of_shared_series),
        cmocka_unit_test(test_relabel__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
