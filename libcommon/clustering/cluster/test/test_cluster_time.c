/* The time of a cluster: who decides it, and which clocks count as wrong. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cluster_time_private.h"

/* The true time when the monotonic clock shows 0. */
#define T0 INT64_C(1800000000000)
#define HOUR INT64_C(3600000)

static void test_cluster_time__most_clocks_decide(void **state)
{
    (void)state;
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0 + HOUR, T0, T0 + 1}, 3, 3, 0), T0 + 1);
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 - HOUR, T0 + 1}, 3, 3, 0), T0);
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 + 1}, 2, 3, 0), T0 + 1);
    /* A new leader that has only its own report must not spread its wrong time. */
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0 + HOUR}, 1, 3, T0), 0);
}

static void test_cluster_time__the_previous_time_breaks_a_tie(void **state)
{
    (void)state;
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 + HOUR}, 2, 3, T0 - 9), T0);
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 - HOUR}, 2, 3, T0 - 9), T0);
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 + HOUR}, 2, 3, 0), 0);
    assert_int_equal(tide__cluster_time_vote((int64_t[]){T0, T0 + HOUR}, 2, 2, 0), T0 + HOUR);
}

static void test_cluster_time__a_jump_is_seen_without_a_message(void **state)
{
    struct tide__cluster_time time = {.is_known = false};

    (void)state;
    tide__cluster_time_observe(&time, INT64_MAX, 0);
    tide__cluster_time_observe(&time, INT64_MIN, 0);
    assert_int_equal(tide__cluster_time_check(&time, T0 + HOUR, 0), 0); /* Nothing is known yet. */
    tide__cluster_time_observe(&time, T0, 0);
    assert_int_equal(tide__cluster_time_check(&time, T0 + 20000, 0), 0);
    assert_int_equal(tide__cluster_time_check(&time, T0 + HOUR, 0), HOUR);
    assert_int_equal(tide__cluster_time_check(&time, T0 - HOUR, 0), -HOUR);
    assert_int_equal(tide__cluster_time_check(&time, T0 + 20000, 0), 20000);
    assert_int_equal(tide__cluster_time_check(&time, T0 + 10000, 0), 0);
}

/* Messages are up to 20 s late. The process is halted for two minutes at each point of a window,
 * and then reads the messages of that time at once. */
static void test_cluster_time__late_messages_make_no_clock_wrong(void **state)
{
    (void)state;
    for (int64_t halt_ms = 1000; halt_ms < 15000; halt_ms += 1000) {
        struct tide__cluster_time time = {.is_known = false};
        const int64_t resume_ms = halt_ms + 120000;

        for (int64_t sent_ms = 0; sent_ms < 200000; sent_ms += 1000) {
            const int64_t now_ms = sent_ms >= halt_ms && sent_ms < resume_ms ? resume_ms : sent_ms;

            tide__cluster_time_observe(&time, T0 + sent_ms - sent_ms * 7 % 20000, now_ms);
            assert_int_equal(tide__cluster_time_check(&time, T0 + now_ms, now_ms), 0);
        }
    }
}

static void test_cluster_time__follows_when_all_clocks_are_set(void **state)
{
    struct tide__cluster_time time = {.is_known = false};
    int64_t now_ms = 0;

    (void)state;
    tide__cluster_time_observe(&time, T0, now_ms);
    tide__cluster_time_observe(&time, T0 + HOUR, now_ms);
    assert_int_equal(tide__cluster_time_check(&time, T0 + HOUR, now_ms), 0);
    for (; now_ms < 12000; now_ms += 1000)
        tide__cluster_time_observe(&time, T0 + now_ms, now_ms);
    assert_int_equal(tide__cluster_time_check(&time, T0 + now_ms, now_ms), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cluster_time__most_clocks_decide),
        cmocka_unit_test(test_cluster_time__the_previous_time_breaks_a_tie),
        cmocka_unit_test(test_cluster_time__a_jump_is_seen_without_a_message),
        cmocka_unit_test(test_cluster_time__late_messages_make_no_clock_wrong),
        cmocka_unit_test(test_cluster_time__follows_when_all_clocks_are_set),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
