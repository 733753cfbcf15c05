/* For which scrapers rules wait, and for how long. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "progress_table_private.h"

#define PATIENCE_MS 60000
#define START_MS INT64_C(1700000000000)

static struct tide__progress_table table;

static struct tide__progress_round round_at(int64_t ms)
{
    return (struct tide__progress_round){START_MS + ms, ms};
}

/* Returns the report of a scraper with a right clock, whose queue has all from written_ms on. */
static Scraper__Progress report(uint64_t queue, int64_t written_ms, int64_t now_ms)
{
    Scraper__Progress progress;

    scraper__progress__init(&progress);
    progress.tenant = tide_proto_bytes(TIDE_SLICE("t"));
    progress.queue = queue;
    progress.written_ms = START_MS + written_ms;
    progress.now_ms = START_MS + now_ms;
    progress.queued_ms = now_ms - written_ms;
    return progress;
}

static void hear(uint64_t process, Scraper__Progress progress, int64_t ms)
{
    tide__progress_table_set(&table, process, &progress, round_at(ms));
    tide__progress_table_end(&table, round_at(ms), false);
}

static void hear_nothing(int64_t ms)
{
    tide__progress_table_end(&table, round_at(ms), false);
}

static bool is_pending(int64_t until_ms, int64_t patience_ms)
{
    return tide__progress_table_check(&table, TIDE_SLICE("t"), START_MS + until_ms, patience_ms)
        .is_pending;
}

static int teardown(void **state)
{
    (void)state;
    tide__progress_table_deinit(&table);
    return 0;
}

static void test_progress__only_scrapers_of_the_tenant_count(void **state)
{
    (void)state;
    hear(1, report(1, 100, 300), 300);
    assert_false(is_pending(100, PATIENCE_MS));
    assert_true(is_pending(101, PATIENCE_MS));
    assert_false(tide__progress_table_check(&table, TIDE_SLICE("u"), INT64_MAX, 1).is_pending);
}

static void test_progress__a_dead_scraper_without_a_backlog_is_soon_forgotten(void **state)
{
    (void)state;
    hear(1, report(1, 100, 300), 300);
    tide__progress_table_end(&table, round_at(400), true);
    hear_nothing(10000);
    assert_true(is_pending(500, INT64_MAX));
    hear_nothing(10000 + TIDE__SILENT_MS);
    assert_false(is_pending(500, INT64_MAX));
}

static void test_progress__a_dead_scraper_with_a_backlog_gets_the_patience(void **state)
{
    (void)state;
    hear(1, report(1, 0, 5000), 5000);
    hear_nothing(6000);
    hear_nothing(5999 + PATIENCE_MS);
    assert_true(is_pending(500, PATIENCE_MS));
    hear_nothing(6000 + PATIENCE_MS);
    assert_true(is_pending(500, INT64_MAX));
    assert_true(
        tide__progress_table_check(&table, TIDE_SLICE("t"), INT64_MAX, PATIENCE_MS).is_stalled);
    assert_false(is_pending(500, INT64_MAX));
}

static void test_progress__a_successor_replaces_a_dead_scraper(void **state)
{
    (void)state;
    hear(1, report(1, 0, 5000), 5000);
    hear(2, report(2, 6000, 6000), 6000);
    assert_true(is_pending(500, PATIENCE_MS));
    hear(3, report(1, 1000, 7000), 7000);
    assert_false(is_pending(500, PATIENCE_MS));
}

static void test_progress__a_scraper_counts_while_its_queue_moves(void **state)
{
    Scraper__Progress progress = report(1, 0, 5000);

    (void)state;
    hear(1, progress, 5000);
    hear(1, report(1, 0, 6000), 6000);
    hear(1, report(1, 0, 100000), 100000);
    assert_false(is_pending(500, PATIENCE_MS));
    progress = report(1, 0, 101000);
    progress.oldest_batch++;
    hear(1, progress, 101000);
    assert_true(is_pending(500, PATIENCE_MS));
}

static void test_progress__a_clock_that_is_behind_delays_rules_little(void **state)
{
    (void)state;
    hear(1, report(1, 0, 200), 3600200);
    assert_false(is_pending(3600000 - TIDE__CLOCK_SKEW_MS, PATIENCE_MS));
    assert_true(is_pending(3600000, PATIENCE_MS));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_teardown(name, teardown)
    const struct CMUnitTest tests[] = {
        TEST(test_progress__only_scrapers_of_the_tenant_count),
        TEST(test_progress__a_dead_scraper_without_a_backlog_is_soon_forgotten),
        TEST(test_progress__a_dead_scraper_with_a_backlog_gets_the_patience),
        TEST(test_progress__a_successor_replaces_a_dead_scraper),
        TEST(test_progress__a_scraper_counts_while_its_queue_moves),
        TEST(test_progress__a_clock_that_is_behind_delays_rules_little),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
