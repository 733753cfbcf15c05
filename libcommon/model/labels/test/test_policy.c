#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tide/labels/policy.h"

#include "support_allocations.h"
#include "support_random.h"

#include <stdio.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Sets `out` to the tenant "t" with a policy, followed by a NUL that its length does not count. */
static enum tide_err restrict_tenant(const char *const *texts, size_t count, struct tide_buf *out)
{
    struct tide_slice selectors[64];
    enum tide_err err;

    assert_true(count <= COUNT(selectors));
    for (size_t i = 0; i < count; i++)
        selectors[i] = tide_slice_str(texts[i]);
    tide_buf_reset(out);
    tide_buf_str(out, "t");
    err = tide_policy_encode(selectors, count, out, NULL);
    tide_buf_byte(out, 0);
    out->len -= !out->failed;
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

static void test_policy__encodes_few_disjoint_selectors(void **state)
{
    static const struct {
        const char *selectors[3];
        const char *encoded;
    } cases[] = {
        {{" { a = 'x' , \"b.c\" !~ `\\d{2}` , } "}, "t{a=\"x\",\"b.c\"!~\"\\\\d\\x7b2}\"}"},
        {{"{a=\"x.y\"}", "{b=\"1\"}", "{a=\"z\"}"},
         "t{a=~\"x\\\\.y\\x7cz\"}{b=\"1\",a!~\"x\\\\.y\\x7cz\"}"},
        {{"{c=\"1\",a=\"x\"}", "{c=\"1\",a=\"y\"}"}, "t{c=\"1\",a=\"x\"}{c=\"1\",a=\"y\"}"},
        {{"{a=~\"x.*\"}", "{a=\"xy\",b=\"1\"}"}, "t{a=~\"x.*\"}"},
        {{"{a=\"x\",b=\"y\"}", "{c=\"z\"}"},
         "t{a=\"x\",b=\"y\"}{c=\"z\",a!=\"x\"}{c=\"z\",a=\"x\",b!=\"y\"}"},
    };
    struct tide_buf tenant = {0};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        size_t count = 0;

        while (count < COUNT(cases[i].selectors) && cases[i].selectors[count] != NULL)
            count++;
        assert_int_equal(restrict_tenant(cases[i].selectors, count, &tenant), TIDE_OK);
        assert_string_equal((const char *)tenant.ptr, cases[i].encoded);
    }
    tide_buf_deinit(&tenant);
}

static bool test_labels(const void *item, const struct tide_matcher *matcher)
{
    return tide_matchers_match(matcher, 1, *(const struct tide_labels *)item);
}

static void test_policy__an_invalid_one_allows_nothing(void **state)
{
    static const char *const invalid[] = {
        "{",          "{}",           "{,}",           "{a}",        "{a=}",
        "{a=x}",      "{a=\"x\"",     "{a=\"x}",       "{a=\"x\\",   "{a==\"x\"}",
        "{a=~\"(\"}", "{\"\"=\"x\"}", "{a=\"\\xff\"}", "{a=\"x\"}y", "{a=\"x\" b=\"y\"}"};
    const struct tide_labels none = {NULL, 0};
    struct tide_buf tenant = {0};

    (void)state;
    for (size_t i = 0; i < COUNT(invalid); i++) {
        struct tide_policy policy;

        assert_int_equal(restrict_tenant(&invalid[i], 1, &tenant), TIDE_ERR_INVALID);
        assert_int_equal(tide_policy_init(&policy, tide_slice_str(invalid[i]), NULL),
                         TIDE_ERR_INVALID);
        assert_false(tide_policy_allows(&policy, test_labels, &none));
        tide_policy_deinit(&policy);
    }
    assert_int_equal(restrict_tenant(invalid, 0, &tenant), TIDE_ERR_INVALID);
    assert_int_equal(restrict_tenant(&(const char *){""}, 1, &tenant), TIDE_ERR_INVALID);
    assert_int_equal(restrict_tenant(&(const char *){"{a=\"x\"}{b=\"y\"}"}, 1, &tenant),
                     TIDE_ERR_INVALID);
    tide_buf_deinit(&tenant);
}

static void test_policy__has_limits(void **state)
{
    char texts[40][32];
    const char *selectors[COUNT(texts)];
    struct tide_buf tenant = {0};

    (void)state;
    for (unsigned i = 0; i < COUNT(texts); i++) {
        (void)snprintf(texts[i], sizeof(texts[i]), "{a=\"%u\"}", i);
        selectors[i] = texts[i];
    }
    assert_int_equal(restrict_tenant(selectors, COUNT(texts), &tenant), TIDE_OK);
    /* Each of these doubles the pieces of the next one. */
    for (unsigned i = 0; i < COUNT(texts); i++)
        (void)snprintf(texts[i], sizeof(texts[i]), "{a%u=\"x\",b%u=\"x\"}", i, i);
    assert_int_equal(restrict_tenant(selectors, 5, &tenant), TIDE_OK);
    assert_int_equal(restrict_tenant(selectors, 6, &tenant), TIDE_ERR_INVALID);
    assert_int_equal(restrict_tenant(selectors, COUNT(texts), &tenant), TIDE_ERR_INVALID);
    tide_buf_deinit(&tenant);
}

static void test_policy__splits_a_list_of_tenants(void **state)
{
    const struct tide_slice list = TIDE_SLICE("s{a=\"x\"}{b=\"}\"}|t|u{c=\"y\"}");
    struct tide_buf split = {0};

    (void)state;
    assert_true(tide_policy_restricts(list));
    assert_false(tide_policy_restricts(TIDE_SLICE("s|t")));
    assert_true(tide_slice_eq(tide_policy_tenant_name(list), TIDE_SLICE("s")));
    tide_policy_split(list, &split);
    assert_true(
        tide_slice_eq(tide_buf_view(&split), TIDE_SLICE("s{a=\"x\"}|s{b=\"}\"}|t|u{c=\"y\"}")));
    tide_buf_deinit(&split);
}

/* Returns how many selectors of a restricted tenant match. */
static size_t count_matches(const struct tide_policy *policy, struct tide_labels labels)
{
    size_t count = 0;

    for (size_t i = 0; i < policy->selector_count; i++)
        count += tide_matchers_match(policy->selectors[i].matchers,
                                     policy->selectors[i].matcher_count, labels);
    return count;
}

/* Compares the policies on all label sets with three labels, of which each may be absent. */
static void compare_on_all_labels(const struct tide_policy *written,
                                  const struct tide_policy *encoded)
{
    static const char *const names[] = {"a", "b", "c"}, *const values[] = {"", "x", "y", "x|y"};

    for (unsigned choice = 0; choice < 64; choice++) {
        struct tide_label pairs[COUNT(names)];
        struct tide_labels labels = {pairs, 0};
        bool is_allowed;

        for (unsigned i = 0, rest = choice; i < COUNT(names); i++, rest /= 4)
            if (rest % 4 > 0)
                pairs[labels.count++] =
                    (struct tide_label){tide_slice_str(names[i]), tide_slice_str(values[rest % 4])};
        is_allowed = count_matches(written, labels) > 0;
        assert_int_equal(count_matches(encoded, labels), is_allowed);
        assert_int_equal(tide_policy_allows(encoded, test_labels, &labels), is_allowed);
    }
}

static void test_policy__matches_each_allowed_label_set_once(void **state)
{
    static const char *const operators[] = {"=", "=", "!=", "=~", "!~"};
    static const char *const values[] = {"", "x", "y", "x|y", "[xy]+", ".+"};
    struct tide_buf texts[4] = {{0}}, joined = {0}, tenant = {0};
    uint64_t random = 1;

    (void)state;
    for (int round = 0; round < 2000; round++) {
        const size_t count = 1 + random_below(&random, COUNT(texts));
        const char *selectors[COUNT(texts)];
        struct tide_policy written, encoded;

        tide_buf_reset(&joined);
        for (size_t i = 0; i < count; i++) {
            tide_buf_reset(&texts[i]);
            tide_buf_str(&texts[i], "{");
            for (uint64_t left = 1 + random_below(&random, 2); left > 0; left--) {
                tide_buf_byte(&texts[i], (uint8_t)('a' + random_below(&random, 3)));
                tide_buf_str(&texts[i], operators[random_below(&random, COUNT(operators))]);
                tide_buf_printf(&texts[i], "\"%s\",", values[random_below(&random, COUNT(values))]);
            }
            tide_buf_str(&texts[i], "}");
            tide_buf_slice(&joined, tide_buf_view(&texts[i]));
            tide_buf_byte(&texts[i], 0);
            selectors[i] = (const char *)texts[i].ptr;
        }
        assert_int_equal(restrict_tenant(selectors, count, &tenant), TIDE_OK);
        assert_null(memchr(tenant.ptr, '|', tenant.len));
        assert_int_equal(tide_policy_init(&written, tide_buf_view(&joined), NULL), TIDE_OK);
        assert_int_equal(tide_policy_init(&encoded, tide_buf_view(&tenant), NULL), TIDE_OK);
        compare_on_all_labels(&written, &encoded);
        tide_policy_deinit(&written);
        tide_policy_deinit(&encoded);
    }
    for (size_t i = 0; i < COUNT(texts); i++)
        tide_buf_deinit(&texts[i]);
    tide_buf_deinit(&joined);
    tide_buf_deinit(&tenant);
}

static enum tide_err encode_and_decode(void *context, uint64_t *digest)
{
    static const char *const selectors[] = {"{a=~\"[xy]+\",b=\"1\"}", "{c=\"x\"}", "{c=\"y\"}"};
    struct tide_policy policy = {.restricts = true};
    struct tide_buf tenant = {0};
    enum tide_err err = restrict_tenant(selectors, COUNT(selectors), &tenant);

    (void)context;
    if (err == TIDE_OK)
        err = tide_policy_init(&policy, tide_buf_view(&tenant), NULL);
    assert_true(policy.restricts);
    assert_int_equal(policy.selector_count, err == TIDE_OK ? 3 : 0);
    digest_add(digest, tenant.ptr, tenant.len);
    tide_policy_deinit(&policy);
    tide_buf_deinit(&tenant);
    return err;
}

static void test_policy__survives_each_failed_allocation(void **state)
{
    (void)state;
    fail_each_allocation(encode_and_decode, NULL);
}

static void test_policy__says_whether_it_allows_all_with_a_label(void **state)
{
    static const struct {
        const char *selectors[2];
        bool allows;
    } cases[] = {
        {{"{a=\"x\"}", "{a=\"y\"}"}, true},
        {{"{b=\"1\"}", "{a=~\"x.*\"}"}, true},
        {{"{a=\"x\",b=\"1\"}", "{b!=\"1\"}"}, true},
        {{"{a=\"x\",b=\"1\"}", "{a=\"x\",b=\"2\"}"}, false},
        {{"{a=\"y\"}", "{b=~\".+\"}"}, false},
    };
    const struct tide_label label = {TIDE_SLICE("a"), TIDE_SLICE("x")};
    struct tide_buf tenant = {0};

    (void)state;
    for (size_t i = 0; i < COUNT(cases); i++) {
        struct tide_policy policy;

        assert_int_equal(restrict_tenant(cases[i].selectors, 2, &tenant), TIDE_OK);
        assert_int_equal(tide_policy_init(&policy, tide_buf_view(&tenant), NULL), TIDE_OK);
        assert_int_equal(tide_policy_allows_all_with(&policy, label), cases[i].allows);
        tide_policy_deinit(&policy);
    }
    tide_buf_deinit(&tenant);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_policy__encodes_few_disjoint_selectors),
        cmocka_unit_test(test_policy__an_invalid_one_allows_nothing),
        cmocka_unit_test(test_policy__has_limits),
        cmocka_unit_test(test_policy__says_whether_it_allows_all_with_a_label),
        cmocka_unit_test(test_policy__splits_a_list_of_tenants),
        cmocka_unit_test(test_policy__matches_each_allowed_label_set_once),
        cmocka_unit_test(test_policy__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
