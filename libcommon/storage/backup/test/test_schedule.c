/* When a scheduled backup is due, and who may make it. */
#include "schedule_private.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define HOUR_MS INT64_C(3600000)
#define DAY_MS (24 * HOUR_MS)
#define WALL_MS (20000 * DAY_MS)
#define LEASE_MS 60000
#define SELF 1u
#define OTHER 3u

/* Returns when a process that starts at 0 finds a backup due, if the last one ended at done_ms. */
static int64_t due_after_start(int64_t done_ms)
{
    struct schedule_view view = {.due_ms = 0};

    tide__schedule_observe(&view, (struct schedule_record){.version = 1, .done_ms = done_ms},
                           (struct schedule_time){0, WALL_MS}, DAY_MS);
    return view.due_ms;
}

static void test_schedule__a_restart_continues_the_interval(void **state)
{
    (void)state;
    assert_int_equal(due_after_start(0), 0);
    assert_int_equal(due_after_start(WALL_MS - HOUR_MS), 23 * HOUR_MS);
    assert_int_equal(due_after_start(WALL_MS - 9 * DAY_MS), 0);
    assert_int_equal(due_after_start(WALL_MS + 1000), DAY_MS);
    assert_int_equal(due_after_start(WALL_MS + 900 * DAY_MS), 0);
}

static void test_schedule__a_running_process_ignores_wall_clocks(void **state)
{
    static const int64_t errors_ms[] = {900 * DAY_MS, -900 * DAY_MS, 0};
    struct schedule_view view = {.due_ms = 0};
    struct schedule_record record = {.version = 1};
    int64_t mono_ms = 0;

    (void)state;
    tide__schedule_observe(&view, record, (struct schedule_time){mono_ms, WALL_MS}, DAY_MS);
    for (size_t i = 0; i < sizeof(errors_ms) / sizeof(errors_ms[0]); i++) {
        assert_true(tide__schedule_may_begin(&view, SELF, mono_ms, LEASE_MS));
        record.version++;
        record.done_ms = WALL_MS + errors_ms[i];
        tide__schedule_observe(&view, record, (struct schedule_time){mono_ms, WALL_MS}, DAY_MS);
        mono_ms += DAY_MS;
        assert_false(tide__schedule_may_begin(&view, SELF, mono_ms - 1, LEASE_MS));
    }
}

static void test_schedule__a_lease_ends_when_it_is_no_longer_renewed(void **state)
{
    struct schedule_view view = {.due_ms = 0};
    struct schedule_record record = {.version = 1, .holder = OTHER};

    (void)state;
    tide__schedule_observe(&view, record, (struct schedule_time){0, WALL_MS}, DAY_MS);
    assert_true(tide__schedule_may_begin(&view, OTHER, 0, LEASE_MS));
    assert_false(tide__schedule_may_begin(&view, SELF, LEASE_MS - 1, LEASE_MS));
    record.version++;
    tide__schedule_observe(&view, record, (struct schedule_time){1000, WALL_MS}, DAY_MS);
    tide__schedule_observe(&view, record, (struct schedule_time){2000, WALL_MS}, DAY_MS);
    assert_false(tide__schedule_may_begin(&view, SELF, LEASE_MS + 999, LEASE_MS));
    assert_true(tide__schedule_may_begin(&view, SELF, LEASE_MS + 1000, LEASE_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_schedule__a_restart_continues_the_interval),
        cmocka_unit_test(test_schedule__a_running_process_ignores_wall_clocks),
        cmocka_unit_test(test_schedule__a_lease_ends_when_it_is_no_longer_renewed)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
