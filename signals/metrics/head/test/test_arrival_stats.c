/* Tests of the statistics that a head keeps about how late samples arrive. */
#include "support_model.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

static struct tide_head *new_head(void)
{
    const struct tide_head_options options = tide_head_options_default;
    struct tide_head *head;

    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    return head;
}

static void append(struct tide_head *head, const char *metric, int64_t ts_ms)
{
    const struct tide_label pair = {TIDE_SLICE(TIDE_LABEL_METRIC), tide_slice_str(metric)};
    const struct tide_labels labels = {&pair, 1};
    struct tide_head_rejects rejects = {0};
    const uint64_t bits = tide_value_bits((double)ts_ms);
    uint32_t ref;

    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_OK);
    assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects), TIDE_OK);
    assert_int_equal(rejects.count, 0);
}

/* Requests the late samples after the cursor, and advances it. The result is in arena. */
static struct tide_arrivals ask(struct tide_head *head, int64_t until_ms,
                                struct tide_arrivals_cursor *place, struct tide_arena *arena)
{
    const struct tide_slice places = {(const uint8_t *)place, sizeof(*place)};
    struct tide_arrivals out;

    assert_int_equal(tide_head_arrivals(head, until_ms, places, arena, &out), TIDE_OK);
    *place = (struct tide_arrivals_cursor){out.memory, out.place};
    return out;
}

static void assert_late(const struct tide_arrivals *a, size_t i, const char *metric, int64_t min_ms,
                        int64_t max_ms)
{
    assert_true(i < a->late_count);
    assert_int_equal(a->late[i].metric, tide_late_metric(tide_slice_str(metric)));
    assert_int_equal(a->late[i].min_ms, min_ms);
    assert_int_equal(a->late[i].max_ms, max_ms);
}

static void test_arrival_stats__late_samples_are_reported_to_each_ruler(void **state)
{
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_arrivals_cursor one = {0, 0}, other = {0, 0};
    struct tide_arrivals a;

    (void)state;
    append(head, "early", 100);
    assert_int_equal(ask(head, 1000, &one, arena).late_count, 0); /* As in a replay of the log. */
    (void)ask(head, 1000, &other, arena);
    append(head, "x", 1000);
    append(head, "x", 400);
    append(head, "y", 700);
    append(head, "y", 1001); /* In time. */
    a = ask(head, 2000, &one, arena);
    assert_int_equal(a.late_count, 2);
    assert_true(a.late[0].from_clients);
    assert_late(&a, 0, "x", 400, 1000);
    assert_late(&a, 1, "y", 700, 700);
    append(head, "y", 1500);
    a = ask(head, 2000, &one, arena);
    assert_int_equal(a.late_count, 1);
    assert_late(&a, 0, "y", 1500, 1500);
    a = ask(head, 2000, &other, arena);
    assert_int_equal(a.late_count, 3);
    assert_int_equal(ask(head, 2000, &one, arena).late_count, 0);
    tide_head_origin(head, TIDE_HEAD_RULE_RESULTS);
    append(head, "result", 1);
    assert_int_equal(ask(head, 2000, &one, arena).late_count, 0);
    tide_head_origin(head, TIDE_HEAD_LATE_RULE_RESULTS);
    append(head, "result", 2);
    a = ask(head, 2000, &one, arena);
    assert_late(&a, 0, "result", 2, 2);
    assert_false(a.late[0].from_clients);
    tide_arena_free(arena);
    tide_head_free(head);
}

/* They may be the first samples of a tenant in this shard, or the first after a restart. */
static void test_arrival_stats__samples_before_the_first_request_may_be_late(void **state)
{
    static const int64_t times_ms[] = {900, 300, 5000};
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_arrivals_cursor places[2] = {{0, 0}, {0, 0}};

    (void)state;
    tide_head_observe_received(head, times_ms, 3);
    for (size_t i = 0; i < 2; i++) { /* Two rulers. */
        const struct tide_arrivals a = ask(head, 1000, &places[i], arena);

        assert_int_equal(a.late_count, 1);
        assert_int_equal(a.late[0].metric, 0);
        assert_int_equal(a.late[0].min_ms, 300);
        assert_int_equal(a.late[0].max_ms, 1000);
    }
    tide_head_observe_received(head, times_ms + 2, 1); /* In time. */
    assert_int_equal(ask(head, 6000, &places[0], arena).late_count, 0);
    tide_arena_free(arena);
    tide_head_free(head);
}

/* Returns whether a response lists this sample. */
static bool tells(const struct tide_arrivals *a, int i, int64_t ts_ms)
{
    char metric[16];

    (void)snprintf(metric, sizeof(metric), "m%d", i);
    for (size_t k = 0; k < a->late_count; k++)
        if ((a->late[k].metric == 0 ||
             a->late[k].metric == tide_late_metric(tide_slice_str(metric))) &&
            a->late[k].min_ms <= ts_ms && a->late[k].max_ms >= ts_ms)
            return true;
    return false;
}

static void test_arrival_stats__none_of_many_metrics_is_lost(void **state)
{
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_arrivals_cursor place = {0, 0}, old;
    struct tide_arrivals a;
    int64_t ts_ms = 1;

    (void)state;
    (void)ask(head, 1000000, &place, arena);
    old = place;
    for (int round = 0; round < 100; round++) {
        const int count = 1 + round * 50;

        for (int i = 0; i < count; i++) {
            char metric[16];

            (void)snprintf(metric, sizeof(metric), "m%d", i);
            append(head, metric, ts_ms + i);
        }
        a = ask(head, 1000000, &place, arena);
        for (int i = 0; i < count; i += 17)
            assert_true(tells(&a, i, ts_ms + i));
        ts_ms += count;
        tide_arena_reset(arena);
    }
    a = ask(head, 1000000, &old, arena);
    assert_true(tells(&a, 0, ts_ms - (1 + 99 * 50)));
    tide_arena_free(arena);
    tide_head_free(head);
}

static void test_arrival_stats__usual_delays_are_those_that_last(void **state)
{
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_arrivals_cursor place = {0, 0};
    int64_t now_ms = 1000000;

    (void)state;
    for (int second = 0; second < 120; second++, now_ms += 1000) {
        const int64_t times_ms[] = {now_ms + 50, now_ms - 2 * TIDE_DELAY_MS - 1,
                                    second == 70 ? now_ms - 10 * TIDE_DELAY_MS : now_ms};

        tide_head_observe_delays(head, now_ms, times_ms, 3);
        if (second == 5)
            assert_int_equal(ask(head, 0, &place, arena).delays, 0);
        if (second > 65)
            assert_int_equal(ask(head, 0, &place, arena).delays, 1 << 2);
    }
    tide_arena_free(arena);
    tide_head_free(head);
}

/* Samples are looked at before their times are checked. */
static void test_arrival_stats__any_time_may_come(void **state)
{
    static const int64_t times_ms[] = {INT64_MIN, INT64_MAX, 0};
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_arrivals_cursor place = {0, 0};

    (void)state;
    for (size_t i = 0; i < 3; i++)
        for (int again = 0; again < 3; again++)
            tide_head_observe_delays(head, times_ms[i] / 2, times_ms, 3);
    (void)ask(head, INT64_MIN, &place, arena);
    (void)ask(head, INT64_MAX, &place, arena);
    (void)ask(head, INT64_MIN, &place, arena);
    tide_arena_free(arena);
    tide_head_free(head);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_arrival_stats__late_samples_are_reported_to_each_ruler),
        cmocka_unit_test(test_arrival_stats__samples_before_the_first_request_may_be_late),
        cmocka_unit_test(test_arrival_stats__none_of_many_metrics_is_lost),
        cmocka_unit_test(test_arrival_stats__usual_delays_are_those_that_last),
        cmocka_unit_test(test_arrival_stats__any_time_may_come),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
