/* The plan of a group, in a model with senders that are late. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "repeat_plan_private.h"

#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/map.h"

#define START_MS INT64_C(1700000000000)
#define INTERVAL_S 15
#define WAIT_S 3
#define SECONDS 36000

struct model {
    struct tide__repeat_plan plan;
    struct tide_arrivals arrivals;
    int64_t second;
    int samples[SECONDS];              /* How many have arrived for each second. */
    int results[SECONDS / INTERVAL_S]; /* Each counts the samples of its interval. */
    int64_t last;                      /* The second of the last evaluation. */
    int64_t evaluated, repeated;
};

static struct model model;

static int64_t ms_of(int64_t second)
{
    return START_MS + 1000 * second;
}

static void begin(void)
{
    model = (struct model){.plan = tide__repeat_plan_new(START_MS), .second = WAIT_S};
}

static int query(int64_t second)
{
    int sum = 0;

    for (int64_t at = tide_max_i64(second - INTERVAL_S + 1, 0); at <= second; at++)
        sum += model.samples[at];
    return sum;
}

static void arrive(int64_t second)
{
    model.samples[second]++;
    tide_arrivals_add(&model.arrivals, TIDE_ARRIVAL_SAMPLES, ms_of(model.second), ms_of(second));
}

static void check(const struct tide_arrival *list, size_t count)
{
    tide__repeat_plan_check(&model.plan,
                            &(struct tide__arrival_check){.arrivals = list,
                                                          .count = count,
                                                          .known_ms = ms_of(model.second) + 500,
                                                          .kinds = 1u << TIDE_ARRIVAL_SAMPLES,
                                                          .last_ms = ms_of(model.last)});
}

static void repeat(void)
{
    const int64_t from = (model.plan.results_ms - START_MS + 999) / 1000;

    for (int64_t at = model.last; at >= from; at -= INTERVAL_S, model.repeated++)
        model.results[at / INTERVAL_S] = query(at);
    tide__repeat_plan_spend(&model.plan, 1000 * (model.last - from + INTERVAL_S),
                            ms_of(model.second));
    model.plan.results_ms = model.plan.alerts_ms = TIDE__NOTHING_OWED;
}

/* Lets a second pass, in which one sender is on time. */
static void tick(void)
{
    int64_t complete_ms;

    arrive(model.second - WAIT_S + 1);
    if (model.second % INTERVAL_S == WAIT_S) {
        model.last = model.second - WAIT_S;
        tide__repeat_plan_evaluated(&model.plan, ms_of(model.last), ms_of(model.second));
        model.results[model.last / INTERVAL_S] = query(model.last);
        model.evaluated++;
    }
    if (model.second % (tide__repeat_plan_owes(&model.plan) ? 2 : 7) == 0)
        check(model.arrivals.list, model.arrivals.count);
    if (tide__repeat_plan_is_due(&model.plan, ms_of(model.second), &complete_ms))
        repeat();
    model.second++;
}

static void pass(int64_t seconds)
{
    while (seconds-- > 0)
        tick();
}

static size_t count_wrong(void)
{
    size_t wrong = 0;

    for (int64_t at = 0; at <= model.last; at += INTERVAL_S)
        wrong += model.results[at / INTERVAL_S] != query(at);
    return wrong;
}

static void test_repeat_plan__senders_that_are_on_time_cost_nothing(void **)
{
    begin();
    pass(7200);
    assert_int_equal(model.repeated, 0);
    assert_int_equal(count_wrong(), 0);
}

static void test_repeat_plan__results_heal_after_any_backlog(void **)
{
    for (uint64_t seed = 0; seed < 100; seed++) {
        begin();
        for (uint64_t round = 0; round < 10; round++) {
            const uint64_t random = tide_hash64(TIDE_MAP_KEY(round), seed);
            const int64_t from = model.second, per_second = 2 + (int64_t)(random >> 32) % 40;

            pass(1 + (int64_t)(random % 600));
            for (int64_t at = from, until = model.second; at < until; at++) {
                arrive(at);
                pass((at - from) % per_second == 0);
            }
            pass(30);
            assert_int_equal(count_wrong(), 0);
        }
    }
}

static void test_repeat_plan__a_sender_that_is_always_late_costs_a_bounded_multiple(void **)
{
    static const int64_t delays[] = {20, 300, 9000};

    for (size_t i = 0; i < sizeof(delays) / sizeof(delays[0]); i++) {
        begin();
        for (; model.second < SECONDS - 3600; tick())
            if (model.second >= delays[i])
                arrive(model.second - delays[i]);
        assert_in_range(model.repeated, model.evaluated / 2,
                        TIDE__REPEAT_FACTOR * model.evaluated +
                            3 * TIDE_ARRIVALS_DELAY_MS_MAX / 1000 / INTERVAL_S);
        pass(delays[i] / TIDE__REPEAT_FACTOR + 120);
        if (delays[i] <
            3600) /* The oldest times of the last delay leave the three hours meanwhile. */
            assert_int_equal(count_wrong(), 0);
    }
}

static void test_repeat_plan__nothing_before_a_deletion_is_repeated(void **)
{
    begin();
    pass(600);
    check(&(struct tide_arrival){.kind = TIDE_ARRIVAL_DELETION, .end_ms = ms_of(model.second)}, 1);
    pass(300);
    arrive(100);
    arrive(700);
    pass(30);
    assert_int_equal(count_wrong(), 1);
    assert_int_equal(model.results[705 / INTERVAL_S], query(705));
}

static void test_repeat_plan__alerts_wait_for_the_rest_of_a_backlog(void **)
{
    int64_t complete_ms = 0;

    begin();
    pass(600);
    for (int64_t at = 100;
         !tide__repeat_plan_is_due(&model.plan, ms_of(model.second), &complete_ms); at++) {
        model.second++;
        arrive(at);
        check(model.arrivals.list, model.arrivals.count);
    }
    assert_in_range(complete_ms, ms_of(150), ms_of(162));
    assert_true(model.plan.results_ms <= ms_of(100));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_repeat_plan__senders_that_are_on_time_cost_nothing),
        cmocka_unit_test(test_repeat_plan__results_heal_after_any_backlog),
        cmocka_unit_test(test_repeat_plan__a_sender_that_is_always_late_costs_a_bounded_multiple),
        cmocka_unit_test(test_repeat_plan__nothing_before_a_deletion_is_repeated),
        cmocka_unit_test(test_repeat_plan__alerts_wait_for_the_rest_of_a_backlog),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
