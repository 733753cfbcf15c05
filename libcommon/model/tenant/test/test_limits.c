#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/tenant/limits.h"

#include "tide/base/mem.h"

static uint32_t value_of(struct tide_limits *limits, const char *tenant)
{
    return tide_limits_get(limits, tide_slice_str(tenant)).label_value_bytes_max;
}

static void test_limits__a_tenant_has_its_own_or_those_of_all(void **state)
{
    struct tide_limits_override tenants[] = {
        {.tenant = TIDE_SLICE("a"), .limits.label_value_bytes_max = 1},
        {.tenant = TIDE_SLICE("ab"), .limits.label_value_bytes_max = 2},
        {.tenant = TIDE_SLICE("c"), .limits.label_value_bytes_max = 3}};
    const struct tide_limits_table table = {
        .others.label_value_bytes_max = 9, .tenants = tenants, .count = 3};
    struct tide_limits *limits;

    (void)state;
    assert_int_equal(value_of(NULL, "a"), 0);
    assert_int_equal(tide_limits_new(&limits), TIDE_OK);
    assert_int_equal(value_of(limits, "a"), 0);
    assert_int_equal(tide_limits_set(limits, &table), TIDE_OK);
    tenants[0].limits.label_value_bytes_max = 7; /* The table was copied. */
    assert_int_equal(value_of(limits, "a"), 1);
    assert_int_equal(value_of(limits, "ab"), 2);
    assert_int_equal(value_of(limits, "c"), 3);
    for (const char *const *other = (const char *const[]){"", "aa", "b", "d", NULL}; *other != NULL;
         other++)
        assert_int_equal(value_of(limits, *other), 9);
    assert_int_equal(tide_limits_set(limits, &(struct tide_limits_table){.count = 0}), TIDE_OK);
    assert_int_equal(value_of(limits, "a"), 0);
    tide_limits_free(limits);
}

static void test_limits__keep_the_last_table_without_memory(void **state)
{
    const struct tide_blocked_query blocked = {.pattern = TIDE_SLICE("x.*"), .is_regex = true};
    const struct tide_limits_override tenant = {
        .tenant = TIDE_SLICE("a"), .limits.label_value_bytes_max = 1, .blocked = {&blocked, 1}};
    struct tide_limits *limits;

    (void)state;
    assert_int_equal(tide_limits_new(&limits), TIDE_OK);
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_limits_set(limits, &(struct tide_limits_table){.tenants = &tenant, .count = 1});
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(value_of(limits, "a"), 0);
    }
    assert_int_equal(value_of(limits, "a"), 1);
    tide_limits_free(limits);
}

static void test_limits__block_queries_by_pattern(void **state)
{
    const struct tide_blocked_query all[] = {{.pattern = TIDE_SLICE("sum(a)")},
                                             {.pattern = TIDE_SLICE("b.c"), .is_regex = true}};
    const struct tide_blocked_query bad = {.pattern = TIDE_SLICE("("), .is_regex = true};
    const struct tide_limits_override tenants[] = {
        {.tenant = TIDE_SLICE("as-all"), .blocked = {all, 2}},
        {.tenant = TIDE_SLICE("own"), .blocked = {all, 1}},
        {.tenant = TIDE_SLICE("without")}};
    const struct tide_limits_table table = {.tenants = tenants, .count = 3, .blocked = {all, 2}};
    static const struct {
        const char *tenant, *query, *pattern;
    } cases[] = {{"other", "sum(a)", "sum(a)"},    {"other", "sum(a) + 1", NULL},
                 {"other", "x{a=\"bbc\"}", "b.c"}, {"other", "", NULL},
                 {"as-all", "1 + bcc", "b.c"},     {"own", "1 + bcc", NULL},
                 {"own", "sum(a)", "sum(a)"},      {"without", "sum(a)", NULL}};
    struct tide_limits *limits;

    (void)state;
    assert_false(tide_limits_has_blocked_queries(NULL, TIDE_SLICE("a")));
    assert_int_equal(tide_limits_new(&limits), TIDE_OK);
    assert_false(tide_limits_has_blocked_queries(limits, TIDE_SLICE("a")));
    assert_int_equal(tide_limits_set(limits, &table), TIDE_OK);
    assert_int_equal(tide_limits_set(limits, &(struct tide_limits_table){.blocked = {&bad, 1}}),
                     TIDE_ERR_INVALID);
    assert_true(tide_limits_has_blocked_queries(limits, TIDE_SLICE("a")));
    assert_false(tide_limits_has_blocked_queries(limits, TIDE_SLICE("without")));
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_diag diag = {{0}};

        assert_int_equal(tide_limits_is_query_blocked(limits, tide_slice_str(cases[i].tenant),
                                                      tide_slice_str(cases[i].query), &diag),
                         cases[i].pattern != NULL);
        assert_string_equal(diag.text, cases[i].pattern == NULL ? "" : cases[i].pattern);
    }
    tide_limits_free(limits);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_limits__a_tenant_has_its_own_or_those_of_all),
        cmocka_unit_test(test_limits__block_queries_by_pattern),
        cmocka_unit_test(test_limits__keep_the_last_table_without_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
