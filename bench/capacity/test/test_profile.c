/* How `tidemark profile` describes the samples of a metric. */
#include "profile/profiler_private.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_profile__takes_the_rate_of_samples_from_their_times(void **state)
{
    json_t *examples = json_loads("[{\"metric\":{},\"values\":[[0,\"1\"],[10,\"5\"],[20,\"9\"]]},"
                                  "{\"metric\":{},\"values\":[[0,\"1\"],[40,\"2\"]]},"
                                  "{\"metric\":{},\"values\":[[0,\"1\"]]}]",
                                  0, NULL);
    struct tide_profile_metric metric = {.name = TIDE_SLICE("requests_total"), .series = 3};
    struct sample_sums sums = {.series = 0};

    (void)state;
    assert_int_equal(tide__values_describe(examples, &metric, &sums), TIDE_OK);
    assert_int_equal(metric.kind, TIDE_PROFILE_COUNTER);
    assert_true(fabs(sums.samples_per_s / sums.series - (1 / 10.0 + 1 / 40.0) / 2) < 1e-9);
    json_decref(examples);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_profile__takes_the_rate_of_samples_from_their_times),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
