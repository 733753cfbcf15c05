/* Tenants share the threads of a ruler. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fair_queue_private.h"

/* One thread. One tenant always has slow groups that are due. Another has a quick one now and then,
 * which must never wait for two of them. */
static void test_fair_queue__a_quick_tenant_does_not_wait_for_a_slow_one(void **state)
{
    const uint8_t slow = tide__rule_queue_bucket(TIDE_SLICE("slow"));
    const uint8_t quick = tide__rule_queue_bucket(TIDE_SLICE("quick"));
    struct tide__rule_queue fair_queue = {.clock_ns = 0};
    int waits = 0, served = 0;

    (void)state;
    assert_int_not_equal(slow, quick);
    for (int i = 0; i < 1000; i++) {
        const bool due = waits > 0 || i % 7 == 0;
        const bool goes = due && tide__rule_queue_start(&fair_queue, quick) <
                                     tide__rule_queue_start(&fair_queue, slow);

        tide__rule_queue_begin(&fair_queue, goes ? quick : slow);
        tide__rule_queue_end(&fair_queue, goes ? quick : slow, goes ? 1000 : 1000000000);
        served += goes;
        waits = due && !goes ? waits + 1 : 0;
        assert_in_range(waits, 0, 1);
    }
    assert_in_range(served, 140, 143);
}

/* A tenant that comes later gets half of the time, not all that the other one has had before. */
static void test_fair_queue__a_new_tenant_gets_its_share_only(void **state)
{
    struct tide__rule_queue fair_queue = {.clock_ns = 0};
    int counts[2] = {0};

    (void)state;
    for (int i = 0; i < 300; i++) {
        const uint8_t next = i >= 100 && tide__rule_queue_start(&fair_queue, 1) <
                                             tide__rule_queue_start(&fair_queue, 0);

        tide__rule_queue_begin(&fair_queue, next);
        tide__rule_queue_end(&fair_queue, next, 1000);
        counts[next] += i >= 100;
    }
    assert_in_range(counts[0], 99, 101);
    assert_in_range(counts[1], 99, 101);
}

/* All groups are due, and belong to one tenant. */
static void test_fair_queue__evaluations_go_before_backfills(void **state)
{
    const struct tide__rule_queue fair_queue = {.clock_ns = 0};
    const struct tide__queue_item backfill = {.due_ns = 10, .backfills = true};
    const struct tide__queue_item evaluation = {.due_ns = 20}, later = {.due_ns = 30};

    (void)state;
    assert_true(tide__rule_queue_before(&fair_queue, evaluation, backfill, 25));
    assert_false(tide__rule_queue_before(&fair_queue, backfill, evaluation, 25));
    assert_true(tide__rule_queue_before(&fair_queue, backfill, later, 25)); /* It is not due yet. */
    assert_true(tide__rule_queue_before(&fair_queue, evaluation, later, 40));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fair_queue__a_quick_tenant_does_not_wait_for_a_slow_one),
        cmocka_unit_test(test_fair_queue__a_new_tenant_gets_its_share_only),
        cmocka_unit_test(test_fair_queue__evaluations_go_before_backfills),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
