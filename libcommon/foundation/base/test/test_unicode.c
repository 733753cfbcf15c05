#include "tide/base/unicode.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void expect(struct tide_buf *buf, const char *text)
{
    tide_buf_byte(buf, 0);
    assert_string_equal((const char *)buf->ptr, text);
    tide_buf_deinit(buf);
}

static void test_utf8__decodes_what_it_encodes(void **state)
{
    (void)state;
    for (uint32_t rune = 0; rune <= 0x110100; rune += rune < 0x11000 ? 1 : 15) {
        uint8_t bytes[TIDE_UTF8_BYTES_MAX];
        const struct tide_slice text = {bytes, tide_utf8_encode(rune, bytes)};
        size_t at = 0;

        assert_true(tide_slice_is_utf8(text));
        assert_int_equal(tide_utf8_count(text), 1);
        assert_int_equal(tide_utf8_decode(text, &at),
                         tide_rune_is_valid(rune) ? rune : TIDE_RUNE_ERROR);
        assert_int_equal(at, text.len);
    }
}

static void test_utf8__skips_one_byte_of_an_invalid_sequence(void **state)
{
    static const char *const texts[] = {"\x80", "\xc0\x80", "\xe2\x82", "\xed\xa0\x80",
                                        "\xf4\x90\x80\x80"};

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        size_t at = 0;

        assert_int_equal(tide_utf8_sequence_len(tide_slice_str(texts[i])), 0);
        assert_int_equal(tide_utf8_decode(tide_slice_str(texts[i]), &at), TIDE_RUNE_ERROR);
        assert_int_equal(at, 1);
    }
}

static void test_unicode__has_the_simple_case_mappings(void **state)
{
    struct tide_buf out = {0};

    (void)state;
    tide_unicode_upper(TIDE_SLICE("az\u00ff\u00df\u10d0\U00010428\u1fb3\u01c6\xff"), &out);
    expect(&out, "AZ\u0178\u00df\u1c90\U00010400\u1fbc\u01c4\ufffd");
    tide_unicode_lower(TIDE_SLICE("AZ\u0130\u1e9e\u03a3\u212a"), &out);
    expect(&out, "azi\u00df\u03c3k");
    assert_int_equal(tide_rune_to_title(0x1c6), 0x1c5);
    assert_int_equal(tide_rune_to_title(0xdf), 0xdf);
}

static void test_unicode__quotes_as_go_does(void **state)
{
    const struct tide_slice text =
        TIDE_SLICE("a \"'\\\a\n\x01\x7f\u00a0\u00e9\u20ac\u200b\ufffd\xff\U0001f600\U000e0001");
    struct tide_buf out = {0};

    (void)state;
    tide_unicode_quote(text, false, &out);
    expect(&out, "\"a \\\"'\\\\\\a\\n\\x01\\x7f\\u00a0\u00e9\u20ac\\u200b\ufffd\\xff\U0001f600"
                 "\\U000e0001\"");
    tide_unicode_quote(TIDE_SLICE("a\u00e9\U0001f600"), true, &out);
    expect(&out, "\"a\\u00e9\\U0001f600\"");
    tide_unicode_quote_rune('\'', false, &out);
    tide_unicode_quote_rune('"', false, &out);
    tide_unicode_quote_rune(0xd800, false, &out);
    expect(&out, "'\\'''\"''\ufffd'");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_utf8__decodes_what_it_encodes),
        cmocka_unit_test(test_utf8__skips_one_byte_of_an_invalid_sequence),
        cmocka_unit_test(test_unicode__has_the_simple_case_mappings),
        cmocka_unit_test(test_unicode__quotes_as_go_does),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
