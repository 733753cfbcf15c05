/* The times in the lines of common logs. */
#include "signals/line_times_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static void test_line_times__common_forms_give_the_duration(void **state)
{
    static const struct {
        const char *lines;
        int64_t seconds;
    } cases[] = {
        {"2026-01-31T23:59:59.5Z a\n\tat Main.java\n2026-02-02 00:00:01,978 INFO b\n", 86402},
        {"2026/01/01 00:00:00 a\n2026/01/03 00:00:00 b", 172800},
        {"Jan 31 23:59:50 a\nFeb  1 00:00:10 b\nJan 31 23:59:59 late\nFeb  1 00:00:20 c\n", 30},
        {"10.0.0.1 - - [31/Jan/2026:10:00:00 +0000]\n10.0.0.1 - - [31/Jan/2026:10:02:00 +0000]",
         120},
        {"{\"ts\":1800000000.25}\n{\"ts\":1800000005000}\n{\"ts\":1800000009000000000}\n", 9},
        {"2026-01-01 00:01:00 newest\n2026-01-01 00:00:00 oldest\n", 60},
        {"10:00:00 a\nsince 1970-01-01 00:00:00\n10:00:07 b\n", 7},
        {"14:05:00 a\ntook 00:00:03.1\nof 02:00:00\n14:05:02 b\ntook 00:00:01\n14:05:09 c\n", 9},
        {"09:00:00 a\n17:00:00 b\n09:30:00 next day\n", 88200},
        {"no time 12345678901 1:2:3\n12:00", 0},
        {"blk_1608999687919862906\nblk_-1708999687919862906\n", 0},
        {"", 0},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        assert_int_equal(tide__lines_duration_s(tide_slice_str(cases[i].lines)), cases[i].seconds);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_line_times__common_forms_give_the_duration),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
