/* Tests of the statistics that a head keeps about how late samples arrive. */
#include "support_model.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

static struct tide_head *new_head(void)
{
    const struct tide_head_options options = tide_head_options_default;
    struct tide_head *head;

    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    return head;
}

static void test_ingestion_delays__usual_delays_are_those_that_last(void **state)
{
    struct tide_head *head = new_head();
    int64_t now_ms = 1000000;

    (void)state;
    for (int second = 0; second < 120; second++, now_ms += 1000) {
        const int64_t times_ms[] = {now_ms + 50, now_ms - 2 * TIDE_DELAY_MS - 1,
                                    second == 70 ? now_ms - 10 * TIDE_DELAY_MS : now_ms};

        tide_head_observe_delays(head, now_ms, times_ms, 3);
        if (second == 5)
            assert_int_equal(tide_head_delays(head, 0).usual, 0);
        if (second > 65)
            assert_int_equal(tide_head_delays(head, 0).usual, 1 << 2);
    }
    tide_head_free(head);
}

static void observe(struct tide_head *head, int64_t now_ms, int64_t units)
{
    tide_head_observe_delays(head, now_ms, &(int64_t){now_ms - units * TIDE_DELAY_MS}, 1);
}

static void test_ingestion_delays__they_outlast_a_restart(void **state)
{
    struct model m;

    (void)state;
    model_init(&m, 1);
    observe(m.head, 100000, 9);
    observe(m.head, 130000, 9);
    observe(m.head, 160000, 1); /* The restart cuts this period short. */
    model_restart(&m);
    assert_int_equal(tide_head_delays(m.head, 0).usual, 1 << 9);
    observe(m.head, 190000, 9);
    assert_int_equal(tide_head_delays(m.head, 0).usual, 1 << 9);
    model_deinit(&m);
}

/* Samples are looked at before their times are checked. */
static void test_ingestion_delays__any_time_may_come(void **state)
{
    static const int64_t times_ms[] = {INT64_MIN, INT64_MAX, 0};
    struct tide_head *head = new_head();

    (void)state;
    for (size_t i = 0; i < 3; i++)
        for (int again = 0; again < 3; again++)
            tide_head_observe_delays(head, times_ms[i] / 2, times_ms, 3);
    assert_int_equal(tide_head_delays(head, 0).usual, (uint64_t)1 << 63);
    tide_head_free(head);
}

static void test_ingestion_delays__the_newest_timestamp_is_never_ahead(void **state)
{
    struct tide_head *head = new_head();

    (void)state;
    tide_head_observe_arrival(head, 1000, 900);
    tide_head_observe_arrival(head, 2000, 800);
    assert_int_equal(tide_head_delays(head, 0).arrived_ms, 2000);
    assert_int_equal(tide_head_delays(head, 0).newest_ms, 900);
    tide_head_observe_arrival(head, 3000, 9000);
    assert_int_equal(tide_head_delays(head, 0).newest_ms, 3000);
    tide_head_observe_arrival(head, 2500, 0); /* The clock was set back. */
    assert_int_equal(tide_head_delays(head, 0).newest_ms, 2500);
    tide_head_free(head);
}

static void test_ingestion_delays__an_import_does_not_make_other_clients_late(void **state)
{
    struct tide_head *head = new_head();

    (void)state;
    tide_head_observe_arrival(head, 100000, 100000);
    tide_head_observe_arrival(head, 120000, 100000 - TIDE_PUSH_DISORDER_MS - 1);
    assert_int_equal(tide_head_delays(head, 0).arrived_ms, 100000);
    tide_head_observe_arrival(head, 130000, 100000 - TIDE_PUSH_DISORDER_MS);
    assert_int_equal(tide_head_delays(head, 0).arrived_ms, 130000);
    tide_head_free(head);
}

static void test_ingestion_delays__the_slowest_queue_counts(void **state)
{
    struct tide_head *head = new_head();

    (void)state;
    assert_int_equal(tide_head_delays(head, 0).slowest_ms, 0);
    for (int64_t mono_ms = 0; mono_ms < 60000; mono_ms += 1000) {
        if (mono_ms % 10000 == 0)
            tide_head_observe_progress(head, mono_ms, 500);
        tide_head_observe_progress(head, mono_ms, 1000 + mono_ms);
        assert_int_equal(tide_head_delays(head, mono_ms + 1000).slowest_ms, 500);
    }
    tide_head_observe_progress(head, 60000, 61000);
    assert_int_equal(tide_head_delays(head, 70000).slowest_ms, 61000);
    assert_int_equal(tide_head_delays(head, 80000).slowest_ms, 0);
    tide_head_free(head);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ingestion_delays__usual_delays_are_those_that_last),
        cmocka_unit_test(test_ingestion_delays__they_outlast_a_restart),
        cmocka_unit_test(test_ingestion_delays__any_time_may_come),
        cmocka_unit_test(test_ingestion_delays__the_newest_timestamp_is_never_ahead),
        cmocka_unit_test(test_ingestion_delays__an_import_does_not_make_other_clients_late),
        cmocka_unit_test(test_ingestion_delays__the_slowest_queue_counts),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
