/* The histogram of latencies, against the exact quantiles of sorted times. */
#include "store/latency_private.h"

#include "support_random.h"
#include "tide/base/compare.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define COUNT 1024

static void test_latency__quantiles_are_those_of_the_sorted_times_within_a_percent(void **state)
{
    static struct latencies latencies;
    int64_t times_us[COUNT];
    uint64_t seed = 1;

    (void)state;
    for (size_t i = 0; i < COUNT; i++) {
        const size_t bound = (size_t)2 << random_below(&seed, 31);

        times_us[i] = (int64_t)random_below(&seed, bound);
        tide__latencies_observe(&latencies, times_us[i] * 1000);
    }
    qsort(times_us, COUNT, sizeof(times_us[0]), tide_compare_i64);
    for (size_t rank = 1; rank <= COUNT; rank++) {
        const double exact_s = (double)times_us[rank - 1] / 1e6;

        assert_true(fabs(tide__latencies_quantile(&latencies, (double)rank / COUNT) - exact_s) <=
                    exact_s / 100);
    }
}

static void test_latency__keeps_impossible_times_at_its_ends(void **state)
{
    static struct latencies latencies;

    (void)state;
    assert_true(isnan(tide__latencies_quantile(&latencies, 0.5)));
    tide__latencies_observe(&latencies, -5);
    tide__latencies_observe(&latencies, INT64_MAX);
    assert_true(tide__latencies_quantile(&latencies, 0.5) == 0);
    assert_true(tide__latencies_quantile(&latencies, 1) > 1800);
}

static void test_latency__a_difference_has_only_the_later_times(void **state)
{
    static struct latencies all, earlier;

    (void)state;
    tide__latencies_observe(&all, 100000);
    tide__latencies_observe(&all, 7000);
    tide__latencies_add(&earlier, &all);
    tide__latencies_observe(&all, 7000);
    tide__latencies_remove(&all, &earlier);
    assert_true(tide__latencies_quantile(&all, 1) == 7e-6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_latency__quantiles_are_those_of_the_sorted_times_within_a_percent),
        cmocka_unit_test(test_latency__keeps_impossible_times_at_its_ends),
        cmocka_unit_test(test_latency__a_difference_has_only_the_later_times),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
