#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/signal/arrivals.h"

#define START_MS INT64_C(1700000000000)

/* Returns the end of the last period with a longer delay, or 0. */
static int64_t last_later_than(const struct tide_arrivals *arrivals, int64_t delay_ms)
{
    for (size_t i = arrivals->count; i-- > 0;)
        if (arrivals->list[i].delay_ms > delay_ms)
            return arrivals->list[i].end_ms;
    return 0;
}

static void test_arrivals__a_late_item_stays_near_its_time(void **)
{
    const int64_t late_ms = START_MS + 600000;
    struct tide_arrivals arrivals = {0};

    for (int64_t now_ms = START_MS; now_ms < late_ms + TIDE_ARRIVALS_DELAY_MS_MAX; now_ms += 100) {
        tide_arrivals_add(&arrivals, TIDE_ARRIVAL_SAMPLES, now_ms,
                          now_ms - (now_ms == late_ms ? 90000 : 2000));
        if (now_ms < late_ms)
            assert_int_equal(last_later_than(&arrivals, 2000), 0);
        else /* Otherwise groups would find it again and again. */
            assert_in_range(last_later_than(&arrivals, 2000), late_ms,
                            late_ms + 1000 + (now_ms - late_ms) / 2);
    }
}

static void test_arrivals__delays_are_bounded(void **)
{
    struct tide_arrivals arrivals = {0};

    tide_arrivals_add(&arrivals, TIDE_ARRIVAL_LINES, START_MS, INT64_MAX);
    assert_int_equal(arrivals.list[0].delay_ms, 0);
    tide_arrivals_add(&arrivals, TIDE_ARRIVAL_LINES, START_MS, INT64_MIN);
    assert_int_equal(arrivals.list[0].delay_ms, TIDE_ARRIVALS_DELAY_MS_MAX);
}

static void test_arrivals__a_clock_that_is_set_back_begins_anew(void **)
{
    struct tide_arrivals arrivals = {0};

    tide_arrivals_add(&arrivals, TIDE_ARRIVAL_SAMPLES, START_MS + 86400000, START_MS);
    tide_arrivals_add(&arrivals, TIDE_ARRIVAL_SAMPLES, START_MS, START_MS);
    assert_int_equal(last_later_than(&arrivals, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arrivals__a_late_item_stays_near_its_time),
        cmocka_unit_test(test_arrivals__delays_are_bounded),
        cmocka_unit_test(test_arrivals__a_clock_that_is_set_back_begins_anew),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
