#include "tenant_memory_quota_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_memory_quota__an_owner_leaves_room_for_the_others(void **state)
{
    static const char *const owners[] = {"a", "a", "b", ""};
    struct tide_query_budget all = {.memory_bytes_max = 1600};
    struct tide__quotas quotas = {0};
    struct tide__charge charges[4] = {{0}};

    (void)state;
    for (size_t i = 0; i < 4; i++)
        charges[i].quota =
            tide__quota_ref(&quotas, TIDE_SLICE("t"), tide_slice_str(owners[i]), 4000, &all);
    assert_true(tide__charge_raise(&charges[0], 3000, 100));
    assert_false(tide__charge_raise(&charges[1], 1, 100));
    assert_true(tide__charge_raise(&charges[2], 750, 100));

    /* Groups without an owner may fill the tenant's quota, but not more. */
    assert_false(tide__charge_raise(&charges[3], 251, 100));
    assert_true(tide__charge_raise(&charges[3], 250, 100));
    tide__charge_lower(&charges[0], 0);
    assert_true(tide__charge_raise(&charges[1], 2250, 100));

    assert_int_equal(charges[0].quota->queries.memory_bytes_max, 900);
    assert_ptr_equal(charges[0].quota->queries.above, &charges[3].quota->queries);
    for (size_t i = 0; i < 4; i++) {
        tide__charge_lower(&charges[i], 0);
        tide__quota_unref(charges[i].quota);
    }
    assert_int_equal(quotas.tenants.count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_memory_quota__an_owner_leaves_room_for_the_others),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
