#include "tide/base/binary.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_uvarint_bytes__equals_what_is_written(void **state)
{
    uint8_t bytes[10];

    (void)state;
    for (unsigned bit = 0; bit < 64; bit++)
        for (uint64_t v = (UINT64_C(1) << bit) - 1; v <= UINT64_C(1) << bit; v++)
            assert_int_equal(tide_store_uvarint(bytes, v) - bytes, tide_uvarint_bytes(v));
}

static void test_zigzag__covers_both_limits(void **state)
{
    (void)state;
    assert_int_equal(tide_zigzag(-1), 1);
    assert_int_equal(tide_zigzag(INT64_MIN), UINT64_MAX);
    assert_int_equal(tide_unzigzag(UINT64_MAX), INT64_MIN);
    assert_int_equal(tide_unzigzag(UINT64_MAX - 1), INT64_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_uvarint_bytes__equals_what_is_written),
        cmocka_unit_test(test_zigzag__covers_both_limits),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
