#include "tide/base/rfc3339.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_rfc3339__rounds_down_to_its_decimals(void **state)
{
    char text[TIDE_RFC3339_TEXT_MAX];

    (void)state;
    assert_string_equal(tide_rfc3339_format(10000000000, text), "1970-01-01T00:00:10Z");
    assert_string_equal(tide_rfc3339_format(1050000000, text), "1970-01-01T00:00:01.05Z");
    assert_string_equal(tide_rfc3339_write(1999, 1000, 0, text), "1970-01-01T00:00:01Z");
    assert_string_equal(tide_rfc3339_write(1000, 1000, 3, text), "1970-01-01T00:00:01.000Z");
    assert_string_equal(tide_rfc3339_write(-1, 1000, 3, text), "1969-12-31T23:59:59.999Z");
    assert_string_equal(tide_rfc3339_write(INT64_MAX, 1, 0, text), "9223372036854775807 s");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rfc3339__rounds_down_to_its_decimals),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
