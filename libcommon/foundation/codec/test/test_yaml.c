/* Aliases, merge keys, bounds and paths. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"
#include "tide/codec/yaml.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Appends a node whose keys are texts, in flow style. */
static void print(struct tide_yaml *yaml, const struct yaml_node_s *node, struct tide_buf *out)
{
    const struct yaml_node_s *key;
    struct tide_slice text;
    size_t count;

    if (tide_yaml_pairs(yaml, node, &count) == TIDE_OK) {
        for (size_t i = 0; i < count; i++) {
            const struct yaml_node_s *value = tide_yaml_pair(yaml, node, i, &key);

            tide_buf_str(out, i == 0 ? "{" : ", ");
            print(yaml, key, out);
            tide_buf_str(out, ": ");
            print(yaml, value, out);
        }
        tide_buf_str(out, count == 0 ? "{}" : "}");
    } else if (tide_yaml_string(yaml, node, &text) == TIDE_OK) {
        tide_buf_slice(out, text);
    }
}

/* Returns the value of the key `x`, or the error. */
static const char *read_x(const char *text, bool expand_env)
{
    static char result[sizeof(struct tide_diag)];
    struct tide_diag diag = {{0}};
    struct tide_yaml yaml = {.diag = &diag, .arena = tide_arena_new(0), .expand_env = expand_env};
    struct tide_buf out = {0};
    const struct yaml_node_s *root;

    if (yaml.arena != NULL && tide_yaml_open(&yaml, tide_slice_str(text), &root) == TIDE_OK)
        print(&yaml, tide_yaml_member(&yaml, root, "x"), &out);
    else
        tide_buf_str(&out, diag.text);
    (void)snprintf(result, sizeof(result), "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&out)));
    tide_buf_deinit(&out);
    tide_yaml_close(&yaml);
    tide_arena_free(yaml.arena);
    return result;
}

static const char *x_of(const char *text)
{
    return read_x(text, false);
}

#define ANCHORS "a: &a {k: 1, l: 1}\nb: &b {l: 2, m: 2}\n"

static void test_yaml__own_keys_win_over_merged_ones(void **state)
{
    (void)state;
    assert_string_equal(x_of(ANCHORS "x: {<<: *a, k: 0}"), "{k: 0, l: 1}");
    assert_string_equal(x_of(ANCHORS "x: {k: 0, <<: *a}"), "{k: 0, l: 1}");
    assert_string_equal(x_of(ANCHORS "x: {<<: [*b, *a]}"), "{l: 2, m: 2, k: 1}");
    assert_string_equal(x_of(ANCHORS "c: &c {<<: *a, n: 3}\nx: {<<: *c}"), "{n: 3, k: 1, l: 1}");
    assert_string_equal(x_of(ANCHORS "<<: {x: *b}"), "{l: 2, m: 2}");
    assert_string_equal(x_of(ANCHORS "x: {<<: {}}"), "{}");
    assert_string_equal(x_of(ANCHORS "x: {'<<': 1}"), "{<<: 1}");
    assert_string_equal(x_of(ANCHORS "x: {<<: [*a, 1]}"),
                        "3:5: << needs a mapping or a list of mappings");
}

static void test_yaml__an_alias_means_the_last_anchor(void **state)
{
    (void)state;
    assert_string_equal(x_of("a: &a 1\nb: &a 2\nx: *a\nc: &a 3"), "2");
    assert_string_equal(x_of("x: &a {<<: *a}"),
                        "1:12: no complete node before this alias has its anchor");
}

static void test_yaml__depth_and_size_are_bounded(void **state)
{
    char text[4096] = "a0: &a0 [1]\n", wide[4096] = "a0: &a0 [1]\n";

    (void)state;
    for (int i = 1; i < 40; i++) {
        sprintf(text + strlen(text), "a%d: &a%d [*a%d]\n", i, i, i - 1);
        sprintf(wide + strlen(wide), "a%d: &a%d [*a%d, *a%d]\n", i, i, i - 1, i - 1);
    }
    assert_string_equal(x_of(text), "32:12: nested too deeply");
    assert_non_null(strstr(x_of(wide), "repeated too often"));
    memset(text, '[', sizeof(text) - 1);
    assert_string_equal(x_of(text), "1:33: nested too deeply");
    assert_non_null(strstr(x_of("%TAG !a! b\n---\nx: 1"), "directives are not accepted"));
}

static void test_yaml__relative_paths_start_at_the_file(void **state)
{
    static const char *const cases[][2] = {
        {"etc/a[1]/c.yml", "etc/a\\[1]/*.yml"}, {"./c.yml", "*.yml"}, {"/c.yml", "/*.yml"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_yaml yaml = {.path = cases[i][0], .arena = tide_arena_new(0)};
        const struct yaml_node_s *root;
        struct tide_yaml_strings paths;

        assert_int_equal(tide_yaml_open(&yaml, TIDE_SLICE("['*.yml', /r.yml]"), &root), TIDE_OK);
        assert_int_equal(tide_yaml_globs(&yaml, root, &paths), TIDE_OK);
        assert_true(tide_slice_eq(paths.list[0], tide_slice_str(cases[i][1])));
        assert_true(tide_slice_eq(paths.list[1], TIDE_SLICE("/r.yml")));
        tide_yaml_close(&yaml);
        tide_arena_free(yaml.arena);
    }
}

static void test_yaml__numbers(void **state)
{
    static const struct {
        const char *text;
        double value;
    } cases[] = {{"1_000", 1000}, {"0x1f", 31},   {"010", 8},          {"-.5e1", -5},
                 {"0", 0},        {"1e30", 1e30}, {"-.inf", -INFINITY}};
    double value;

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_true(tide_yaml_parse_number(tide_slice_str(cases[i].text), &value) &&
                    value == cases[i].value);
    assert_false(tide_yaml_parse_number(TIDE_SLICE("1m"), &value));
    assert_false(tide_yaml_parse_number(TIDE_SLICE(""), &value));
}

static void test_yaml__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        tide_test_mem_fail_nth(nth);
        (void)x_of(ANCHORS "x: {<<: [*b, *a]}");
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(tide_test_mem_live(), 0);
    }
    tide_test_mem_fail_nth(0);
}

static void test_yaml__variables_are_expanded_once(void **state)
{
    (void)state;
    assert_int_equal(setenv("TIDE_TEST_A", "${TIDE_TEST_A}: [", 1), 0);
    assert_int_equal(unsetenv("TIDE_TEST_B"), 0);
    assert_string_equal(x_of("x: ${TIDE_TEST_A}"), "${TIDE_TEST_A}");
    assert_string_equal(read_x("x: <${TIDE_TEST_A:d}>", true), "<${TIDE_TEST_A}: [>");
    assert_string_equal(read_x("x: ${TIDE_TEST_B:a:b}${TIDE_TEST_B:}.", true), "a:b.");
    assert_string_equal(read_x("x: $${A} ${1} ${} ${a-b} $A $$ ${A", true),
                        "${A} ${1} ${} ${a-b} $A $$ ${A");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_yaml__own_keys_win_over_merged_ones),
        cmocka_unit_test(test_yaml__an_alias_means_the_last_anchor),
        cmocka_unit_test(test_yaml__depth_and_size_are_bounded),
        cmocka_unit_test(test_yaml__relative_paths_start_at_the_file),
        cmocka_unit_test(test_yaml__numbers),
        cmocka_unit_test(test_yaml__variables_are_expanded_once),
        cmocka_unit_test(test_yaml__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
