#include "tide/backup/keep.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define DAY_MS INT64_C(86400000)
/* Wednesday, the 11th of March 2026. */
#define TODAY_MS (20523 * DAY_MS)

/* Returns the ages in days of the backups that stay, if there is one every so many days. */
static const char *kept(struct tide_backup_keep rules, int interval_days)
{
    static char text[200];
    struct tide_backup_rotation rotation = {.left = rules};

    text[0] = '\0';
    for (int age = 0; age < 400; age += interval_days) {
        if (!tide_backup_rotation_keeps(&rotation, TODAY_MS - age * DAY_MS))
            continue;
        tide_backup_rotation_count(&rotation, TODAY_MS - age * DAY_MS);
        snprintf(text + strlen(text), sizeof(text) - strlen(text), " %d", age);
    }
    return text;
}

static void test_keep__the_newest_of_each_week_and_month_stay(void **state)
{
    (void)state;
    assert_string_equal(kept((struct tide_backup_keep){2, 0, 0}, 1), " 0 1");
    assert_string_equal(kept((struct tide_backup_keep){2, 3, 0}, 1), " 0 1 3 10");
    assert_string_equal(kept((struct tide_backup_keep){1, 2, 3}, 1), " 0 3 11 39");
}

static void test_keep__periods_without_a_backup_do_not_count(void **state)
{
    (void)state;
    assert_string_equal(kept((struct tide_backup_keep){1, 3, 0}, 100), " 0 100 200");
}

static void test_keep__a_backup_with_a_wrong_time_takes_no_earlier_month_away(void **state)
{
    static const int wrong_ages[] = {-400, 20000};

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        const int ages[] = {0, wrong_ages[i], 2, 11, 39};
        struct tide_backup_rotation rotation = {.left = {1, 0, 3}};

        for (size_t k = 0; k < 4; k++)
            if (tide_backup_rotation_keeps(&rotation, TODAY_MS - ages[k] * DAY_MS))
                tide_backup_rotation_count(&rotation, TODAY_MS - ages[k] * DAY_MS);
        assert_true(tide_backup_rotation_keeps(&rotation, TODAY_MS - ages[4] * DAY_MS));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_keep__the_newest_of_each_week_and_month_stay),
        cmocka_unit_test(test_keep__a_backup_with_a_wrong_time_takes_no_earlier_month_away),
        cmocka_unit_test(test_keep__periods_without_a_backup_do_not_count)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
