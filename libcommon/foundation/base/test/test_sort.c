#include "tide/base/sort.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define COUNT 5000u

static void test_sort_by_key__orders_by_the_upper_half_and_keeps_the_rest(void **state)
{
    static uint64_t items[COUNT], spare[COUNT];
    static const uint32_t masks[] = {UINT32_MAX, 0, 0xff, 0xff000000, 0x003ff800, 1};

    (void)state;
    for (size_t m = 0; m < sizeof(masks) / sizeof(masks[0]); m++) {
        for (size_t count = 0; count <= COUNT; count = count * 3 + 1) {
            uint64_t seed = count + 1;
            bool seen[COUNT] = {false};

            for (size_t i = 0; i < count; i++) {
                seed = seed * 6364136223846793005u + 1442695040888963407u;
                items[i] = (seed >> 32 & masks[m]) << 32 | i;
            }
            tide_sort_by_key(items, spare, count);
            for (size_t i = 0; i < count; i++) {
                assert_false(seen[(uint32_t)items[i]]);
                seen[(uint32_t)items[i]] = true;
                /* Equal keys in the order they had, which the lower half records. */
                assert_true(i == 0 || items[i - 1] < items[i]);
            }
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sort_by_key__orders_by_the_upper_half_and_keeps_the_rest),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
