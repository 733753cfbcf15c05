#include "tide/base/heap.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>

#include <cmocka.h>

static bool is_less(const void *context, const void *a, const void *b)
{
    (void)context;
    return *(const size_t *)a < *(const size_t *)b;
}

static void test_heap__returns_items_in_order(void **state)
{
    size_t items[40];

    (void)state;
    for (size_t total = 1; total <= 40; total++) {
        size_t count = 0;

        while (count < total) {
            const size_t item = (count + 1) * 101 % total / 2; /* Each value twice. */

            tide_heap_push(items, count++, &item, sizeof(item), is_less, NULL);
        }
        for (size_t i = 0; count-- > 0; i++) {
            assert_int_equal(items[0], i / 2);
            tide_heap_replace(items, count, 0, &items[count], sizeof(*items), is_less, NULL);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_heap__returns_items_in_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
