#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/loadgen/profile.h"

#include <math.h>

static const char example[] =
    "format: 1\n"
    "source: \"Prometheus 3\"\n"
    "retention: 15d\n"
    "churn_per_hour: 0.02\n"
    "samples_per_query: 2e+05\n"
    "rule_files:\n"
    "  - \"rules/a.yml\"\n"
    "jobs:\n"
    "  - targets: 10\n"
    "    tenant: 2\n"
    "    interval: 30s\n"
    "    labels: {instance: {values: 10, bytes: 14}, \"null\": {values: 1, bytes: 4}}\n"
    "    metrics:\n"
    "      - {name: \"a:\\u00e4\\\"\", kind: gauge, changes: 0.5, step: 0.25, decimals: 2}\n"
    "      - {name: b, kind: native_histogram, changes: 1, step: 40, buckets: 30}\n"
    "      - {name: c, kind: constant, series: 4, labels: {cpu: {values: 4, bytes: 1}}}\n";

static void test_profile__is_written_as_it_was_read(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_profile profile;
    struct tide_buf text = {0};

    (void)state;
    assert_int_equal(tide_profile_parse(tide_slice_str(example), NULL, arena, &profile, NULL),
                     TIDE_OK);
    assert_true(isnan(profile.queries_per_s));
    assert_true(tide_profile_totals(&profile).series == 60);
    assert_true(tide_profile_totals(&profile).samples_per_s == 2);
    assert_int_equal(tide_profile_totals(&profile).tenants, 3);
    tide_profile_write(&profile, &text);
    tide_buf_byte(&text, 0);
    assert_string_equal((const char *)text.ptr, example);
    assert_int_equal(tide_profile_parse(tide_slice_str(example), "x/p.yaml", arena, &profile, NULL),
                     TIDE_OK);
    assert_true(tide_slice_eq(profile.rule_files.list[0], TIDE_SLICE("x/rules/a.yml")));
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

static void test_profile__says_what_is_wrong(void **state)
{
    static const char *const cases[][2] = {
        {"", "needs jobs"},
        {"format: 2", "1:9: the format is 2"},
        {"churn_per_hour: .nan", "expected a number"},
        {"jobs: [{}]", "needs a target"},
        {"jobs: [{interval: 0s, metrics: [{name: a}]}]", "an interval"},
        {"jobs: [{metrics: [{}]}]", "needs a name"},
        {"jobs: [{metrics: [{name: a}, {name: b}, {name: a}]}]", "\"a\" is listed twice"},
        {"jobs: [{metrics: [{name: a, series: 3, labels: {b: {values: 2}}}]}]", "1 to 2,"},
        {"jobs: [{metrics: [{name: a, kind: bucket}]}]", "the label le"},
        {"jobs: [{metrics: [{name: a, kind: native_histogram}]}]", "1 to 1024 buckets"},
        {"jobs: [{metrics: [{name: a, labels: {b: {bytes: 9999}}}]}]", "1 to 2048 bytes"},
        {"jobs: [{labels: {b: {}}, metrics: [{name: a, labels: {b: {}}}]}]", "the label b"},
    };
    struct tide_arena *arena = tide_arena_new(0);

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide_profile profile;
        struct tide_diag diag = {{0}};

        assert_int_equal(
            tide_profile_parse(tide_slice_str(cases[i][0]), NULL, arena, &profile, &diag),
            TIDE_ERR_INVALID);
        if (strstr(diag.text, cases[i][1]) == NULL)
            fail_msg("%s: %s", cases[i][0], diag.text);
    }
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_profile__is_written_as_it_was_read),
        cmocka_unit_test(test_profile__says_what_is_wrong),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
