#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "read_queue_private.h"

static void test_read_queue__lets_tenants_take_turns(void **state)
{
    static const size_t order[] = {0, 4, 5, 1, 6, 2, 3};
    struct tide__read_queue queue = {.running = {0}};
    struct tide__read_task tasks[] = {{.lane = 5}, {.lane = 5}, {.lane = 5}, {.lane = 5},
                                      {.lane = 9}, {.lane = 2}, {.lane = 9}};

    (void)state;
    assert_null(tide__read_queue_take(&queue, 10));
    for (size_t i = 0; i < 7; i++)
        assert_true(tide__read_queue_add(&queue, &tasks[i]));
    for (size_t i = 0; i < 7; i++)
        assert_ptr_equal(tide__read_queue_take(&queue, 10), &tasks[order[i]]);
    assert_null(tide__read_queue_take(&queue, 10));
}

static void test_read_queue__leaves_a_thread_for_others(void **state)
{
    struct tide__read_queue queue = {.running = {0}};
    struct tide__read_task tasks[] = {{.lane = 3}, {.lane = 3}, {.lane = 3}, {.lane = 4}};

    (void)state;
    for (size_t i = 0; i < 3; i++)
        assert_true(tide__read_queue_add(&queue, &tasks[i]));
    assert_ptr_equal(tide__read_queue_take(&queue, 2), &tasks[0]);
    assert_ptr_equal(tide__read_queue_take(&queue, 2), &tasks[1]);
    assert_null(tide__read_queue_take(&queue, 2));
    assert_true(tide__read_queue_add(&queue, &tasks[3]));
    assert_ptr_equal(tide__read_queue_take(&queue, 2), &tasks[3]);
    assert_null(tide__read_queue_take(&queue, 2));
    tide__read_queue_done(&queue, &tasks[0]);
    assert_ptr_equal(tide__read_queue_take(&queue, 2), &tasks[2]);
}

static void test_read_queue__runs_others_while_a_bounded_number_has_yielded(void **state)
{
    static struct tide__read_task tasks[3][TIDE__READ_YIELDED_MAX / 2 + 2];
    struct tide__read_queue queue = {.running = {0}};

    (void)state;
    for (uint32_t lane = 0; lane < 2; lane++) {
        for (size_t i = 0; i <= TIDE__READ_YIELDED_MAX / 2; i++) {
            tasks[lane][i].lane = lane;
            assert_true(tide__read_queue_add(&queue, &tasks[lane][i]));
            assert_ptr_equal(tide__read_queue_take(&queue, 1), &tasks[lane][i]);
            assert_int_equal(tide__read_queue_yield(&queue, &tasks[lane][i]),
                             i < TIDE__READ_YIELDED_MAX / 2);
        }
    }
    /* The two that could not yield take all places. */
    tasks[2][0].lane = 2;
    assert_true(tide__read_queue_add(&queue, &tasks[2][0]));
    tide__read_queue_done(&queue, &tasks[1][0]);
    assert_null(tide__read_queue_take(&queue, 1));
    assert_true(tide__read_queue_yield(&queue, &tasks[1][TIDE__READ_YIELDED_MAX / 2]));
    assert_ptr_equal(tide__read_queue_take(&queue, 1), &tasks[2][0]);
    assert_false(tide__read_queue_yield(&queue, &tasks[2][0]));
}

static void test_read_queue__has_room_for_others_when_one_tenant_asks_much(void **state)
{
    static struct tide__read_task tasks[2 * TIDE__READ_TASKS_MAX];
    struct tide__read_queue queue = {.running = {0}};
    size_t count = 0;

    (void)state;
    for (uint32_t lane = 1; lane < TIDE__READ_LANES; lane++) {
        size_t before = count;

        for (tasks[count].lane = lane; tide__read_queue_add(&queue, &tasks[count]);)
            tasks[++count].lane = lane;
        if (lane == 1)
            assert_int_equal(count, TIDE__READ_TASKS_MAX / 2);
        if (lane < 8)
            assert_true(count > before);
    }
    assert_true(count <= TIDE__READ_TASKS_MAX);
}

static void test_read_queue__finds_the_tenant_of_a_request(void **state)
{
    /* ask = 6, name = "xx", tenant = "a" or "b". */
    static const uint8_t a[] = {0x08, 6, 0x12, 2, 'x', 'x', 0x1a, 1, 'a'};
    static const uint8_t b[] = {0x08, 6, 0x12, 2, 'x', 'x', 0x1a, 1, 'b'};
    static const uint8_t only_a[] = {0x1a, 1, 'a'};

    (void)state;
    assert_int_equal(tide__read_lane_of((struct tide_slice){a, sizeof(a)}),
                     tide__read_lane_of((struct tide_slice){only_a, sizeof(only_a)}));
    assert_int_not_equal(tide__read_lane_of((struct tide_slice){a, sizeof(a)}),
                         tide__read_lane_of((struct tide_slice){b, sizeof(b)}));
    for (size_t len = 0; len < sizeof(a); len++) /* Malformed requests have a lane, too. */
        assert_int_equal(tide__read_lane_of((struct tide_slice){a, len}), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_read_queue__lets_tenants_take_turns),
        cmocka_unit_test(test_read_queue__leaves_a_thread_for_others),
        cmocka_unit_test(test_read_queue__runs_others_while_a_bounded_number_has_yielded),
        cmocka_unit_test(test_read_queue__has_room_for_others_when_one_tenant_asks_much),
        cmocka_unit_test(test_read_queue__finds_the_tenant_of_a_request),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
