/* How a ruler asks the shards about the arrival of samples. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "backfill/arrival_tracker_private.h"

#include "tide/base/clock.h"

static enum tide_err ask(void *context, const struct tide_question *question,
                         struct tide_query_limits *limits, struct tide_answer_sink sink,
                         struct tide_diag *diag)
{
    (void)question;
    (void)limits;
    (void)sink;
    (void)diag;
    ++*(int *)context;
    return TIDE_ERR_TIMEOUT;
}

static void test_arrival_tracker__silent_shards_delay_one_group_only(void **state)
{
    int questions = 0;
    const struct tide_source source = {.context = &questions, .ask = ask};
    const int64_t now_ms = tide_clock_wall_ms();
    struct tide__watches *watches;
    struct tide__watch *watch;

    (void)state;
    assert_int_equal(tide__watches_new(&watches), TIDE_OK);
    watch = tide__watch_of(watches, TIDE_SLICE("t"));
    assert_int_equal(tide__watch_begin(watch, &source, now_ms, 0, NULL), TIDE_ERR_TIMEOUT);
    for (int i = 1; i < 100; i++) {
        assert_int_equal(tide__watch_pause_ms(watch, now_ms + i), 0);
        assert_int_not_equal(tide__watch_begin(watch, &source, now_ms + i, 0, NULL), TIDE_OK);
    }
    assert_int_equal(questions, 1);
    tide__watches_free(watches);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arrival_tracker__silent_shards_delay_one_group_only),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
