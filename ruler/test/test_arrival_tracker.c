/* How a ruler requests the arrival times of samples from the shards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "backfill/arrival_tracker_private.h"

#include "tide/base/clock.h"

static enum tide_err ask(void *context, const struct tide_source_request *source_request,
                         struct tide_query_limits *limits, struct tide_response_sink sink,
                         struct tide_diag *diag)
{
    (void)source_request;
    (void)limits;
    (void)sink;
    (void)diag;
    ++*(int *)context;
    return TIDE_ERR_TIMEOUT;
}

static void test_arrival_tracker__silent_shards_delay_one_group_only(void **state)
{
    int questions = 0;
    const struct tide_source source = {.context = &questions, .request = ask};
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide__arrival_trackers *trackers;
    struct tide__arrival_tracker *tracker;

    (void)state;
    assert_int_equal(tide__arrival_trackers_new(&trackers), TIDE_OK);
    tracker = tide__arrival_tracker_of(trackers, TIDE_SLICE("t"));
    assert_int_equal(tide__arrivals_begin(tracker, &source, now_ms, 0, NULL), TIDE_ERR_TIMEOUT);
    for (int i = 1; i < 100; i++) {
        assert_int_equal(tide__arrivals_pause_ms(tracker, now_ms + i), 0);
        assert_int_not_equal(tide__arrivals_begin(tracker, &source, now_ms + i, 0, NULL), TIDE_OK);
    }
    assert_int_equal(questions, 1);
    tide__arrival_trackers_free(trackers);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arrival_tracker__silent_shards_delay_one_group_only),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
