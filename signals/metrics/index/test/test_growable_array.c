#include "growable_array_private.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include <string.h>

#define SHIFT 2u
#define ITEMS 300000u

static uint64_t *number_at(const struct tide__vec *vec, uint32_t item)
{
    return tide__vec_at(vec, item, SHIFT, sizeof(uint64_t));
}

static void test_growable_array__has_little_memory_beyond_its_items(void **state)
{
    struct tide__vec vec = {0};

    (void)state;
    for (uint32_t item = 0; item < ITEMS; item++) {
        const uint32_t beyond = item + item / 16 + TIDE__VEC_LARGE_BYTES / sizeof(uint64_t);

        assert_int_equal(tide__vec_reserve(&vec, item, SHIFT, sizeof(uint64_t)), TIDE_OK);
        assert_int_equal(*number_at(&vec, item), 0);
        *number_at(&vec, item) = item + 1;
        assert_false(tide__vec_has(&vec, beyond, SHIFT, sizeof(uint64_t)));
    }
    for (uint32_t item = 0; item < ITEMS; item++)
        assert_int_equal(*number_at(&vec, item), item + 1);
    assert_in_range(tide__vec_bytes(&vec, ITEMS, SHIFT, sizeof(uint64_t)), ITEMS * sizeof(uint64_t),
                    ITEMS * sizeof(uint64_t) + 8192);
    tide__vec_deinit(&vec, SHIFT, sizeof(uint64_t));
    assert_int_equal(tide_test_mem_live(), 0);
}

static void test_growable_array__places_adjacent_items_in_one_part(void **state)
{
    struct tide__vec vec = {0};
    uint64_t used = 0;

    (void)state;
    for (uint32_t i = 1; i <= 1000; i++) {
        const uint32_t count = i % 400 == 0 ? 100000 : i; /* Some are larger than their part. */
        uint32_t at = 0;
        uint8_t *first;

        assert_int_equal(tide__vec_place(&vec, used, count, SHIFT, 1, &at), TIDE_OK);
        assert_true(at >= used);
        first = tide__vec_at(&vec, at, SHIFT, 1);
        assert_ptr_equal(tide__vec_at(&vec, at + count - 1, SHIFT, 1), first + count - 1);
        memset(first, 1, count);
        used = at + count;
    }
    tide__vec_deinit(&vec, SHIFT, 1);
    assert_int_equal(tide_test_mem_live(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_growable_array__has_little_memory_beyond_its_items),
        cmocka_unit_test(test_growable_array__places_adjacent_items_in_one_part),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
