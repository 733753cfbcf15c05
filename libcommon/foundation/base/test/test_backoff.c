#include "tide/base/backoff.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

static void test_backoff__doubles_up_to_the_maximum(void **state)
{
    static const int64_t ranges[][2] = {{1, 1}, {100, 5000}, {100, 800}, {7, 3}, {3, INT64_MAX}};

    (void)state;
    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
        const int64_t min_ms = ranges[i][0], max_ms = ranges[i][1];
        int64_t expected = min_ms < max_ms ? min_ms : max_ms;

        for (uint32_t retries = 0; retries < 200; retries++) {
            assert_int_equal(tide_backoff_ms(retries, min_ms, max_ms), expected);
            expected = expected > max_ms / 2 ? max_ms : 2 * expected;
        }
        assert_int_equal(tide_backoff_ms(UINT32_MAX, min_ms, max_ms), max_ms);
    }
}

static void test_backoff__jitter_stays_in_the_upper_half(void **state)
{
    const int64_t first = tide_backoff_jitter_ms(1000000);

    (void)state;
    for (int64_t delay_ms = 0; delay_ms < 1000; delay_ms++)
        assert_in_range(tide_backoff_jitter_ms(delay_ms), delay_ms / 2, delay_ms);
    for (long tries = 0; tide_backoff_jitter_ms(1000000) == first; tries++)
        assert_true(tries < 10000000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_backoff__doubles_up_to_the_maximum),
        cmocka_unit_test(test_backoff__jitter_stays_in_the_upper_half),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
