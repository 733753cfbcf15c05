/* Sets of times, compared with an array of single milliseconds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "backfill/time_ranges_private.h"

#include <stdbool.h>
#include <stdlib.h>

#define TIMES 64

static bool has(const struct tide__time_ranges *spans, int64_t ms)
{
    for (size_t i = 0; i < spans->count; i++)
        if (ms >= spans->list[i].from_ms && ms < spans->list[i].to_ms)
            return true;
    return false;
}

static void test_time_ranges__keep_all_times_that_were_added(void **state)
{
    (void)state;
    for (unsigned seed = 1; seed <= 200; seed++) {
        struct tide__time_ranges spans = {.count = 0};
        bool added[TIMES] = {false};

        srand(seed);
        for (int step = 0; step < 100; step++) {
            const int from = rand() % TIMES, to = from + rand() % 9;
            const bool removes = rand() % 3 == 0;

            if (removes)
                tide__time_ranges_remove(&spans, from, to);
            else
                tide__time_ranges_add(&spans, from, to);
            for (int ms = from; ms < to && ms < TIMES; ms++)
                added[ms] = !removes;
            for (int ms = 0; ms < TIMES; ms++)
                assert_true(!added[ms] || has(&spans, ms));
            for (size_t i = 0; i < spans.count; i++) {
                assert_true(spans.list[i].from_ms < spans.list[i].to_ms);
                assert_true(i == 0 || spans.list[i - 1].to_ms < spans.list[i].from_ms);
            }
        }
    }
}

static void test_time_ranges__have_no_other_times_while_there_is_room(void **state)
{
    struct tide__time_ranges spans = {.count = 0};

    (void)state;
    tide__time_ranges_add(&spans, 10, 20);
    tide__time_ranges_add(&spans, 40, 50);
    tide__time_ranges_add(&spans, 20, 21);
    tide__time_ranges_remove(&spans, 12, 15);
    for (int64_t ms = 0; ms < TIMES; ms++)
        assert_int_equal(has(&spans, ms),
                         (ms >= 10 && ms < 12) || (ms >= 15 && ms < 21) || (ms >= 40 && ms < 50));
    tide__time_ranges_add(&spans, 60, 61);
    tide__time_ranges_add(&spans, 63, 64); /* There is no room: the closest two become one. */
    assert_int_equal(spans.count, TIDE__TIME_RANGES_MAX);
    assert_true(has(&spans, 61) || has(&spans, 62));
    assert_false(has(&spans, 30));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_time_ranges__keep_all_times_that_were_added),
        cmocka_unit_test(test_time_ranges__have_no_other_times_while_there_is_room),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
