#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/signal/query_memory.h"

#include "tide/base/arena.h"
#include "tide/base/mem.h"

static void test_query_memory__follows_what_its_owner_holds(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 100000};
    struct tide_query_memory memory = {.limits = &limits, .arena = tide_arena_new(0)};

    (void)state;
    assert_int_equal(tide_query_memory_hold(&memory, 700), TIDE_OK);
    assert_int_equal(tide_query_memory_hold(&memory, 100001), TIDE_ERR_LIMIT);
    assert_int_equal(limits.memory_bytes, 700);
    assert_int_equal(tide_query_memory_hold(&memory, 30), TIDE_OK);
    assert_int_equal(limits.memory_bytes, 30);
    assert_non_null(tide_arena_alloc(memory.arena, 1));
    assert_int_equal(tide_query_memory_charge(&memory, 0), TIDE_OK);
    assert_int_equal(limits.memory_bytes, 30 + tide_arena_bytes(memory.arena));
    tide_arena_rewind(memory.arena, NULL);
    tide_query_memory_release(&memory, 10);
    assert_int_equal(limits.memory_bytes, 20);
    tide_query_memory_deinit(&memory);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(tide_query_memory_hold(&memory, 100001),
                     TIDE_ERR_LIMIT); /* It still has its limits. */
}

static void test_query_memory__refuses_a_size_that_overflows(void **state)
{
    struct tide_query_limits none = {0};
    struct tide_query_memory memory = {.limits = &none};
    enum tide_err err = TIDE_OK;

    (void)state;
    assert_null(tide_query_memory_alloc(&memory, SIZE_MAX / 8 + 2, 8, &err));
    assert_null(tide_query_memory_calloc(&memory, 1, 1, &err)); /* The error stays. */
    assert_int_equal(err, TIDE_ERR_LIMIT);
    assert_int_equal(none.memory_bytes, 0);
}

static void test_query_memory__leaves_nothing_after_each_failed_allocation(void **state)
{
    struct tide_query_budget budget = {0};
    struct tide_query_limits limits = {.budget = &budget};
    bool fired = true;

    (void)state;
    for (int nth = 1; fired; nth++) {
        struct tide_query_memory memory, *moved;
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_query_memory_init(&memory, &limits);
        (void)tide_query_memory_array(&memory, 1000, 50, &err);
        (void)tide_query_memory_calloc(&memory, 1000, 50, &err);
        moved = tide_query_memory_alloc(&memory, 1, sizeof(*moved), &err);
        fired = tide_test_mem_fired();
        tide_test_mem_fail_nth(0);
        assert_int_equal(err, fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        if (moved != NULL) {
            *moved = memory;
            assert_in_range(budget.memory_bytes, 100000, 100000 + (32 << 10));
        }
        tide_query_memory_deinit(moved != NULL ? moved : &memory);
        assert_int_equal(budget.memory_bytes, 0);
        assert_int_equal(tide_test_mem_live(), 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_query_memory__follows_what_its_owner_holds),
        cmocka_unit_test(test_query_memory__refuses_a_size_that_overflows),
        cmocka_unit_test(test_query_memory__leaves_nothing_after_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
