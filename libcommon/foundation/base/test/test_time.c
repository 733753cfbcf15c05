#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/number.h"

#include <stdio.h>
#include <time.h>

static void test_time_parse__reads_seconds_and_rfc_3339(void **state)
{
    static const struct {
        const char *text;
        int64_t ms;
    } cases[] = {
        {"0", 0},
        {"1435781451.781", 1435781451781},
        {"1435781451.7814", 1435781451781},
        {"1435781451.7815", 1435781451782},
        {"-1.5", -1500},
        {"1e3", 1000000},
        {"+5", 5000},
        {".25", 250},
        {"Inf", INT64_MAX / 4},
        {"-Inf", -(INT64_MAX / 4)},
        {"1e300", INT64_MAX / 4},
        {"1970-01-01T00:00:00Z", 0},
        {"1970-01-01T00:00:00.001Z", 1},
        {"1969-12-31T23:59:59.999Z", -1},
        {"2015-07-01T20:10:51.781Z", 1435781451781},
        {"2015-07-01T20:10:51.781999999Z", 1435781451781},
        {"2015-07-01t20:10:51z", 1435781451000},
        {"2015-07-01T22:10:51+02:00", 1435781451000},
        {"2015-07-01T14:40:51-05:30", 1435781451000},
        {"2015-07-01T20:10:51-00:00", 1435781451000},
        {"2000-02-29T00:00:00Z", 951782400000},
        {"2024-02-29T23:59:59Z", 1709251199000},
        {"0000-01-01T00:00:00Z", -62167219200000},
        {"9999-12-31T23:59:59Z", 253402300799000},
        {"1900-03-01T00:00:00Z", -2203891200000},
        {"-292273086-05-16T16:47:06Z", -(INT64_MAX / 4)},
        {"292277025-08-18T07:12:54.999999999Z", INT64_MAX / 4},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t ms = 42;

        if (!tide_time_parse(tide_slice_str(cases[i].text), &ms) || ms != cases[i].ms)
            fail_msg("%s: %lld, not %lld", cases[i].text, (long long)ms, (long long)cases[i].ms);
    }
}

static void test_time_parse__refuses_what_is_no_time(void **state)
{
    static const char *const cases[] = {
        "",
        " ",
        "now",
        "NaN",
        "1s",
        "0x10",
        "1 ",
        "1,5",
        "2015-07-01",
        "2015-07-01T20:10:51",
        "2015-07-01 20:10:51Z",
        "2015-07-01T20:10:51.Z",
        "2015-07-01T20:10Z",
        "2015-7-01T20:10:51Z",
        "2015-00-01T00:00:00Z",
        "2015-13-01T00:00:00Z",
        "2015-01-00T00:00:00Z",
        "2015-01-32T00:00:00Z",
        "2015-04-31T00:00:00Z",
        "2015-02-29T00:00:00Z",
        "1900-02-29T00:00:00Z",
        "2000-02-30T00:00:00Z",
        "2015-07-01T24:00:00Z",
        "2015-07-01T20:60:00Z",
        "2015-07-01T20:10:60Z",
        "2015-07-01T20:10:51+24:00",
        "2015-07-01T20:10:51+02:60",
        "2015-07-01T20:10:51+0200",
        "2015-07-01T20:10:51+02",
        "2015-07-01T20:10:51Zulu",
        "-015-07-01T20:10:51Z",
        "02015-07-01T20:10:51Z",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        int64_t ms;

        if (tide_time_parse(tide_slice_str(cases[i]), &ms))
            fail_msg("\"%s\" was taken for %lld", cases[i], (long long)ms);
    }
}

/* Every first of a month and the day before it over 400 years, against the system's calendar. */
static void test_time_parse__knows_the_calendar(void **state)
{
    (void)state;
    for (int year = 1800; year < 2200; year++) {
        for (int month = 0; month < 12; month++) {
            struct tm first = {.tm_year = year - 1900, .tm_mon = month, .tm_mday = 1};
            int64_t expected = 0, ms = 0, before = 0;
            char text[40];
            struct tm last;
            time_t seconds;

            snprintf(text, sizeof(text), "%04d-%02d-01T00:00:00Z", year, month + 1);
            assert_true(tide_time_parse(tide_slice_str(text), &ms));
            seconds = (time_t)(ms / 1000);
            assert_non_null(gmtime_r(&seconds, &last));
            assert_int_equal(last.tm_year, first.tm_year);
            assert_int_equal(last.tm_mon, first.tm_mon);
            assert_int_equal(last.tm_mday, 1);
            assert_int_equal(last.tm_hour, 0);
            expected = ms - INT64_C(86400000);
            seconds -= 86400;
            assert_non_null(gmtime_r(&seconds, &last));
            strftime(text, sizeof(text), "%Y-%m-%dT00:00:00Z", &last);
            assert_true(tide_time_parse(tide_slice_str(text), &before));
            assert_int_equal(before, expected);
        }
    }
}

static void test_time__rfc3339_keeps_nanoseconds_and_saturates(void **state)
{
    int64_t ns;

    (void)state;
    assert_true(
        tide_time_parse_rfc3339_ns(TIDE_SLICE("1970-01-01T01:00:01.1234567899+01:00"), &ns));
    assert_int_equal(ns, 1123456789);
    assert_true(tide_time_parse_rfc3339_ns(TIDE_SLICE("9999-01-01T00:00:00Z"), &ns));
    assert_int_equal(ns, INT64_MAX);
    assert_true(tide_time_parse_rfc3339_ns(TIDE_SLICE("0001-01-01T00:00:00Z"), &ns));
    assert_int_equal(ns, -INT64_MAX);
    assert_false(tide_time_parse_rfc3339_ns(TIDE_SLICE("1700000000"), &ns));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_time__rfc3339_keeps_nanoseconds_and_saturates),
        cmocka_unit_test(test_time_parse__reads_seconds_and_rfc_3339),
        cmocka_unit_test(test_time_parse__refuses_what_is_no_time),
        cmocka_unit_test(test_time_parse__knows_the_calendar),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
