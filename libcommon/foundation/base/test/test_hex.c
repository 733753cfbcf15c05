#include "tide/base/hex.h"

#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>

#include <cmocka.h>

static void test_hex__agrees_with_the_c_library(void **state)
{
    (void)state;
    for (uint32_t c = 0; c < 0x300; c++) {
        const uint8_t bytes[2] = {(uint8_t)c, (uint8_t)(c * 7)};
        char expected[5], text[5];
        uint8_t decoded[2];

        assert_int_equal(tide_hex_digit(c) >= 0, c < 0x80 && isxdigit((int)c));
        snprintf(expected, sizeof(expected), "%02x%02x", bytes[0], bytes[1]);
        assert_string_equal(tide_hex_encode(bytes, 2, text), expected);
        snprintf(text, sizeof(text), "%02x%02X", bytes[0], bytes[1]);
        assert_true(tide_hex_decode(tide_slice_str(text), decoded, 2));
        assert_memory_equal(decoded, bytes, 2);
    }
}

static void test_hex__rejects_other_text(void **state)
{
    uint64_t value;
    uint8_t byte;

    (void)state;
    assert_true(tide_hex_parse_u64(TIDE_SLICE("fedcba9876543210"), &value));
    assert_int_equal(value, 0xfedcba9876543210);
    assert_false(tide_hex_parse_u64(TIDE_SLICE("0fedcba9876543210"), &value));
    assert_false(tide_hex_parse_u64(TIDE_SLICE(""), &value));
    assert_false(tide_hex_parse_u64(TIDE_SLICE("0x1"), &value));
    assert_false(tide_hex_decode(TIDE_SLICE("abc"), &byte, 1));
    assert_false(tide_hex_decode(TIDE_SLICE("ag"), &byte, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hex__agrees_with_the_c_library),
        cmocka_unit_test(test_hex__rejects_other_text),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
