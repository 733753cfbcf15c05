/* When a disk or the memory will be full. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/forecast.h"

#include <math.h>

#define MINUTE_MS ((int64_t)60000)
#define HOUR_MS (60 * MINUTE_MS)
#define DAY_MS (24 * HOUR_MS)
#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)

/* Looks every ten seconds, if that is due; memory starts at 100 MiB. */
static struct tide_forecast grown(int minutes, uint64_t bytes_a_minute)
{
    struct tide_forecast forecast = {0};

    for (int i = 0; i <= minutes * 6; i++)
        if (tide_forecast_due(&forecast, 1000 + i * MINUTE_MS / 6))
            tide_forecast_observe(&forecast, 1000 + i * MINUTE_MS / 6,
                                  100 * MIB + bytes_a_minute * (uint64_t)i / 6);
    return forecast;
}

static int64_t fills_in_ms(const struct tide_forecast *forecast, uint64_t room_bytes)
{
    const struct tide_growth growth = {.bytes_per_ms = tide_forecast_growth(forecast)};

    return tide_growth_fills_in_ms(&growth, room_bytes);
}

static void test_forecast__goes_on_as_it_grew(void **state)
{
    const struct tide_forecast few = grown(1, MIB), many = grown(300, MIB);

    (void)state;
    assert_true(fills_in_ms(&few, 90 * MIB) == 90 * MINUTE_MS);
    assert_true(fills_in_ms(&many, 90 * MIB) == 90 * MINUTE_MS);
    assert_true(fills_in_ms(&many, 0) == 0);
}

/* Growth of more than an hour ago does not count. */
static void test_forecast__goes_by_the_last_hour(void **state)
{
    struct tide_forecast forecast = grown(120, 10 * MIB);
    const uint64_t bytes = 1300 * MIB;

    (void)state;
    for (int i = 1; i <= 60; i++)
        tide_forecast_observe(&forecast, 1000 + (120 + i) * MINUTE_MS, bytes + (uint64_t)i * MIB);
    assert_true(fills_in_ms(&forecast, 60 * MIB) == 60 * MINUTE_MS);
}

static void test_forecast__is_not_in_sight(void **state)
{
    const struct tide_forecast one = grown(0, MIB), still = grown(90, 0);

    (void)state;
    assert_true(fills_in_ms(&one, MIB) == INT64_MAX);
    assert_true(fills_in_ms(&still, MIB) == INT64_MAX);
}

static void test_growth__ends_as_a_whole_or_in_part(void **state)
{
    const struct tide_growth all = {1, 1, 100}, two = {3, 2, 100};

    (void)state;
    assert_true(tide_growth_fills_in_ms(&all, 99) == 99);
    assert_true(tide_growth_fills_in_ms(&all, 101) == INT64_MAX);
    assert_true(tide_growth_fills_in_ms(&two, 300) == 100);
    assert_true(tide_growth_fills_in_ms(&two, 350) == 150);
    assert_true(tide_growth_fills_in_ms(&two, 0) == 0);
}

/* ---- Weeks on a disk ---- */

struct weeks {
    struct tide_forecast forecast;
    int64_t mono_ms;
    int64_t minutes;
    uint64_t others; /* What other programs have on the disk. */
};

/* A gigabyte comes each day, in blocks every two hours. The log is cut every 40 minutes. At the end
 * of a day its blocks are merged, which takes an hour and as much again. */
static uint64_t disk_bytes(const struct weeks *weeks)
{
    const uint64_t minutes = (uint64_t)weeks->minutes, day = minutes % 1440;

    return minutes / 120 * (GIB / 12) + minutes % 40 * (4 * MIB) + (day < 60 ? GIB : 0) +
           weeks->others;
}

static void pass(struct weeks *weeks, int64_t ms)
{
    for (int64_t i = 0; i < ms / MINUTE_MS; i++) {
        weeks->minutes++;
        weeks->mono_ms += MINUTE_MS;
        tide_forecast_observe(&weeks->forecast, weeks->mono_ms, disk_bytes(weeks));
    }
}

static struct weeks weeks_new(void)
{
    return (struct weeks){.forecast = {.step_max_ms = 256 * MINUTE_MS}, .mono_ms = 5};
}

static void assert_days(const struct weeks *weeks, double days)
{
    const double in_ms = (double)fills_in_ms(&weeks->forecast, 100 * GIB);

    if (fabs(in_ms / (double)DAY_MS - days) > days / 10)
        fail_msg("full in %.1f days, not in %.1f", in_ms / (double)DAY_MS, days);
}

static void test_forecast__merges_do_not_matter(void **state)
{
    struct weeks weeks = weeks_new();

    (void)state;
    pass(&weeks, 3 * DAY_MS);
    for (int hour = 0; hour < 24 * 20; hour++) {
        pass(&weeks, HOUR_MS);
        assert_days(&weeks, 100);
    }
    assert_true(tide_forecast_window_ms(&weeks.forecast) >= 10 * DAY_MS);
}

/* An operator copies 50 GiB to the disk, and deletes them days later. */
static void test_forecast__a_jump_does_not_matter(void **state)
{
    struct weeks weeks = weeks_new();

    (void)state;
    pass(&weeks, 12 * DAY_MS);
    weeks.others = 50 * GIB;
    for (int hour = 0; hour < 24 * 12; hour++) {
        pass(&weeks, HOUR_MS);
        assert_days(&weeks, 100);
    }
    weeks.others = 0;
    for (int hour = 0; hour < 24 * 12; hour++) {
        pass(&weeks, HOUR_MS);
        assert_days(&weeks, 100);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_forecast__goes_on_as_it_grew),
        cmocka_unit_test(test_forecast__goes_by_the_last_hour),
        cmocka_unit_test(test_forecast__is_not_in_sight),
        cmocka_unit_test(test_growth__ends_as_a_whole_or_in_part),
        cmocka_unit_test(test_forecast__merges_do_not_matter),
        cmocka_unit_test(test_forecast__a_jump_does_not_matter),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
