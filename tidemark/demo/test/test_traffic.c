/* The data of the demo. */
#include "tide/demo/traffic.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define START_MS INT64_C(1800000000000)
#define END_MS (START_MS + 2 * TIDE_DEMO_SCRAPE_MS)

static struct tide_demo_bodies simulate(int64_t incident_ms)
{
    struct tide_demo_bodies bodies = {0};
    struct tide_demo_traffic *traffic;

    assert_int_equal(tide_demo_traffic_new(START_MS, incident_ms, END_MS, &traffic), TIDE_OK);
    assert_int_equal(tide_demo_traffic_advance(traffic, END_MS, &bodies), TIDE_OK);
    tide_demo_traffic_free(traffic);
    return bodies;
}

static void free_bodies(struct tide_demo_bodies *bodies)
{
    tide_buf_deinit(&bodies->metrics);
    tide_buf_deinit(&bodies->logs);
    tide_buf_deinit(&bodies->traces);
}

static bool are_equal(const struct tide_buf *a, const struct tide_buf *b)
{
    return tide_slice_eq(tide_buf_view(a), tide_buf_view(b));
}

static void test_traffic__is_the_same_in_each_run_until_the_incident(void **state)
{
    struct tide_demo_bodies healthy = simulate(END_MS + TIDE_DEMO_SCRAPE_MS);
    struct tide_demo_bodies again = simulate(END_MS + 2 * TIDE_DEMO_SCRAPE_MS);
    struct tide_demo_bodies failing = simulate(START_MS);

    (void)state;
    assert_true(are_equal(&healthy.logs, &again.logs));
    assert_true(are_equal(&healthy.traces, &again.traces));
    assert_false(are_equal(&healthy.logs, &failing.logs));
    assert_false(are_equal(&healthy.traces, &failing.traces));
    free_bodies(&healthy);
    free_bodies(&again);
    free_bodies(&failing);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_traffic__is_the_same_in_each_run_until_the_incident),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
