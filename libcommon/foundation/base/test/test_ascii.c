#include "tide/base/ascii.h"

#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_ascii__agrees_with_the_c_locale(void **state)
{
    (void)state;
    for (uint32_t c = 0; c < 0x300; c++) {
        assert_int_equal(tide_is_digit(c), c < 0x80 && isdigit((int)c));
        assert_int_equal(tide_is_alpha(c), c < 0x80 && isalpha((int)c));
    }
    for (unsigned i = 0; i <= UINT16_MAX; i++) {
        const uint8_t a = (uint8_t)i, b = (uint8_t)(i >> 8);

        assert_int_equal(tide_equal_fold((struct tide_slice){&a, 1}, (struct tide_slice){&b, 1}),
                         tolower(a) == tolower(b));
    }
}

static void test_identifier__has_no_digit_first(void **state)
{
    (void)state;
    assert_true(tide_is_identifier(TIDE_SLICE("_a1"), false));
    assert_true(tide_is_identifier(TIDE_SLICE(":a"), true));
    assert_false(tide_is_identifier(TIDE_SLICE(":a"), false));
    assert_false(tide_is_identifier(TIDE_SLICE("1a"), true));
    assert_false(tide_is_identifier((struct tide_slice){NULL, 0}, true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ascii__agrees_with_the_c_locale),
        cmocka_unit_test(test_identifier__has_no_digit_first),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
