#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/format.h"

#define AFTER_MS 24000

static void assert_format(const struct tide_format_state *format, uint32_t level, uint32_t next,
                          int64_t waited_ms)
{
    assert_int_equal(format->level, level);
    assert_int_equal(format->next, next);
    assert_int_equal(format->waited_ms, waited_ms);
}

static void test_format__a_level_begins_when_all_have_read_it_for_long_enough(void **state)
{
    struct tide_format_state format = {.level = 11};

    (void)state;
    assert_false(tide_format_step(&format, 11, 1000000, AFTER_MS));
    assert_true(tide_format_step(&format, 12, 1000000, AFTER_MS)); /* From now on it counts. */
    assert_format(&format, 11, 12, 0);
    assert_false(tide_format_step(&format, 12, 999, AFTER_MS)); /* Too little to be kept. */
    assert_true(tide_format_step(&format, 12, 1000, AFTER_MS));
    assert_format(&format, 11, 12, 1000);
    assert_false(tide_format_step(&format, 13, 0, AFTER_MS)); /* One level after the other. */
    assert_true(tide_format_step(&format, 13, 22900, AFTER_MS));
    assert_format(&format, 11, 12, 23900);
    assert_true(tide_format_step(&format, 13, 100, AFTER_MS)); /* The last part may be short. */
    assert_format(&format, 12, 0, 0);
    assert_true(tide_format_step(&format, 13, 100, AFTER_MS));
    assert_format(&format, 12, 13, 0);
}

static void test_format__a_downgrade_restarts_the_wait(void **state)
{
    struct tide_format_state format = {.level = 11, .next = 13, .waited_ms = 20000};

    (void)state;
    assert_true(tide_format_step(&format, 12, 5000, AFTER_MS));
    assert_format(&format, 11, 12, 0);
    format.waited_ms = 20000;
    assert_true(tide_format_step(&format, 11, 5000, AFTER_MS));
    assert_format(&format, 11, 0, 0);
    assert_false(tide_format_step(&format, 0, 5000, AFTER_MS));
}

static void test_format__without_a_wait_a_level_begins_at_once(void **state)
{
    struct tide_format_state format = {.level = 11};

    (void)state;
    assert_true(tide_format_step(&format, 12, 0, 0));
    assert_format(&format, 12, 0, 0);
    format = (struct tide_format_state){.level = 11, .next = 12, .waited_ms = 5};
    assert_true(tide_format_step(&format, 12, 0, 0));
    assert_format(&format, 12, 0, 0);
}

static void test_format__only_the_first_writable_level_begins_without_a_wait(void **state)
{
    const uint32_t writable = TIDE_FORMAT_WRITABLE_MIN;
    struct tide_format_state format = {.level = TIDE_FORMAT_FIRST};

    (void)state;
    assert_false(tide_format_step(&format, TIDE_FORMAT_FIRST, 1000000, AFTER_MS));
    assert_true(tide_format_step(&format, writable + 1, 0, AFTER_MS));
    assert_format(&format, writable, 0, 0);
    assert_true(tide_format_step(&format, writable + 1, 1000000, AFTER_MS));
    assert_format(&format, writable, writable + 1, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_format__a_level_begins_when_all_have_read_it_for_long_enough),
        cmocka_unit_test(test_format__a_downgrade_restarts_the_wait),
        cmocka_unit_test(test_format__without_a_wait_a_level_begins_at_once),
        cmocka_unit_test(test_format__only_the_first_writable_level_begins_without_a_wait),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
