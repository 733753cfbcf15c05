#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/labels/symbols.h"

#include "tide/base/mem.h"

#include <stdio.h>

static uint32_t add(struct tide_symbols *symbols, const char *text)
{
    uint32_t number = UINT32_MAX;

    assert_int_equal(tide_symbols_add(symbols, tide_slice_str(text), &number), TIDE_OK);
    return number;
}

static void test_symbols__each_text_has_one_number(void **state)
{
    struct tide_symbols symbols = {.count = 0};
    uint32_t number;
    char text[16];

    (void)state;
    for (int round = 0; round < 2; round++) {
        assert_false(tide_symbols_find(&symbols, TIDE_SLICE("1"), &number));
        for (int pass = 0; pass < 2; pass++)
            for (uint32_t i = 0; i < 5000; i++) {
                snprintf(text, sizeof(text), i == 7 ? "" : "%x", i);
                assert_int_equal(add(&symbols, text), i);
                assert_true(tide_slice_eq(tide_symbols_text(&symbols, i), tide_slice_str(text)));
            }
        assert_int_equal(symbols.count, 5000);
        assert_true(tide_symbols_find(&symbols, TIDE_SLICE("ff"), &number));
        assert_int_equal(number, 255);
        assert_false(tide_symbols_find(&symbols, TIDE_SLICE("other"), &number));
        tide_symbols_deinit(&symbols);
    }
    assert_int_equal(add(&symbols, "other"), 0);
    tide_symbols_deinit(&symbols);
}

static void test_symbols__survive_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_symbols symbols = {.count = 0};
        enum tide_err err = TIDE_OK;
        uint32_t number;
        char text[16];

        tide_test_mem_fail_nth(nth);
        for (uint32_t i = 0; i < 200 && err == TIDE_OK; i++) {
            snprintf(text, sizeof(text), "%x", i);
            err = tide_symbols_add(&symbols, tide_slice_str(text), &number);
        }
        tide_symbols_deinit(&symbols);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), 0);
    }
    tide_test_mem_fail_nth(0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_symbols__each_text_has_one_number),
        cmocka_unit_test(test_symbols__survive_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
