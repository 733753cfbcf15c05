#include "tide/base/fair_share.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define USERS 4
#define DEMAND_MAX 7u

/* Returns how much users hold after they have taken units in turns for as long as they may. */
static uint64_t held_by_each(uint64_t users, uint64_t capacity)
{
    uint64_t held = 0;

    while (tide_fair_share_allows(held + 1, users * (held + 1), capacity))
        held++;
    return held;
}

static void test_fair_share__what_is_held_leaves_room_for_the_next_user(void **state)
{
    (void)state;
    assert_int_equal(held_by_each(1, 28000), 21000);
    assert_int_equal(held_by_each(2, 28000), 12000);
    for (uint64_t users = 1; users < 100; users++)
        assert_true(tide_fair_share_allows(50, users * held_by_each(users, 28000) + 50, 28000));
    assert_false(tide_fair_share_allows(0, 11, 10));
    assert_true(tide_fair_share_allows(UINT64_MAX / 2, UINT64_MAX / 2, UINT64_MAX));
}

static uint64_t granted(const uint64_t demands[USERS], uint64_t share)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < USERS; i++)
        sum += demands[i] < share ? demands[i] : share;
    return sum;
}

static void test_fair_share__is_the_largest_that_fits(void **state)
{
    (void)state;
    assert_int_equal(tide_fair_share_of(NULL, 0, 0), UINT64_MAX);
    for (unsigned all = 0; all < 1u << 3 * USERS; all++) {
        const uint64_t demands[USERS] = {all & DEMAND_MAX, all >> 3 & DEMAND_MAX,
                                         all >> 6 & DEMAND_MAX, all >> 9};

        for (uint64_t capacity = 0; capacity <= (uint64_t)USERS * DEMAND_MAX; capacity++) {
            const uint64_t share = tide_fair_share_of(demands, USERS, capacity);

            assert_true(granted(demands, share) <= capacity);
            if (share != UINT64_MAX)
                assert_true(granted(demands, share + 1) > capacity);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_fair_share__what_is_held_leaves_room_for_the_next_user),
        cmocka_unit_test(test_fair_share__is_the_largest_that_fits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
