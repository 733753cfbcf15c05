#include "tide/signal/changes.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#define BUCKETS 2000
#define START_MS (INT64_C(1700000000000) & -TIDE_CHANGES_BUCKET_MS)

static int64_t bucket_ms(size_t bucket)
{
    return START_MS + (int64_t)bucket * TIDE_CHANGES_BUCKET_MS;
}

/* The times that a list reports as changed, by bucket. */
struct report {
    bool changed[BUCKETS];
    size_t calls;
};

static void take(void *context, int64_t min_ms, int64_t max_ms)
{
    struct report *report = context;

    assert_true(min_ms <= max_ms);
    report->calls++;
    for (size_t i = 0; i < BUCKETS; i++)
        if (bucket_ms(i) <= max_ms && bucket_ms(i + 1) > min_ms)
            report->changed[i] = true;
}

static const struct report *changed_since(const struct tide_changes *changes, uint64_t since,
                                          int64_t min_ms, int64_t max_ms)
{
    static struct report report;

    report = (struct report){.calls = 0};
    tide_changes_since(changes, since, min_ms, max_ms, &(struct tide_changes_sink){&report, take});
    return &report;
}

static void test_changes__a_new_list_has_changed_everywhere(void **state)
{
    struct tide_changes changes;
    const uint64_t before = tide_epoch_end();

    (void)state;
    tide_changes_init(&changes);
    assert_true(changed_since(&changes, before, INT64_MIN, INT64_MAX)->changed[0]);
    assert_int_equal(changed_since(&changes, tide_epoch_end(), INT64_MIN, INT64_MAX)->calls, 0);
    tide_changes_deinit(&changes);
}

/* Compares a list with an array that has the epoch of each bucket. A list may report more than has
 * changed, because it puts old times together, but never less. */
static void test_changes__no_change_is_missed(void **state)
{
    static uint64_t model[BUCKETS];
    struct tide_changes changes;
    uint64_t random = 7;
    size_t reported = 0, changed = 0;

    (void)state;
    tide_changes_init(&changes);
    for (size_t i = 0; i < BUCKETS; i++)
        model[i] = tide_epoch_current();
    for (size_t round = 0; round < 20000; round++) {
        size_t from, to;
        uint64_t since;
        const struct report *report;

        random = random * 6364136223846793005U + 1442695040888963407U;
        /* Most samples are new; some are out of order, and deletions cover long ranges. */
        from = round * (BUCKETS - 1) / 20000;
        if (random >> 60 == 0)
            from = (size_t)(random >> 20) % BUCKETS;
        to = random >> 56 == 1 ? from + (size_t)(random >> 30) % (BUCKETS - from) : from;
        tide_changes_mark(&changes, bucket_ms(from) + (int64_t)(random >> 40) % 100,
                          bucket_ms(to) + 5000);
        for (size_t i = from; i <= to; i++)
            model[i] = tide_epoch_current();
        assert_true(changes.count <= TIDE_CHANGES_MAX);
        if (round % 3 == 0)
            (void)tide_epoch_end();
        if (round % 50 != 0)
            continue;
        since = tide_epoch_current() - (random >> 35) % 100;
        report = changed_since(&changes, since, bucket_ms(0), bucket_ms(BUCKETS) - 1);
        for (size_t i = 0; i < BUCKETS; i++) {
            assert_true(model[i] <= since || report->changed[i]);
            reported += report->changed[i];
            changed += model[i] > since;
        }
        /* A part of the range gives the same result for its buckets. */
        report = changed_since(&changes, since, bucket_ms(from), bucket_ms(to) + 1);
        assert_true(model[from] <= since || report->changed[from]);
    }
    assert_true(changed > 0);
    assert_true(reported < 20 * changed);
    tide_changes_deinit(&changes);
}

static void test_changes__recent_times_are_kept_apart(void **state)
{
    struct tide_changes changes;
    const struct report *report;
    uint64_t since = 0;

    (void)state;
    tide_changes_init(&changes);
    for (size_t i = 0; i < BUCKETS; i++) {
        since = tide_epoch_end();
        tide_changes_mark(&changes, bucket_ms(i), bucket_ms(i));
    }
    report = changed_since(&changes, since - 10, INT64_MIN, INT64_MAX);
    for (size_t i = 0; i < BUCKETS; i++)
        assert_int_equal(report->changed[i], i >= BUCKETS - 11);
    tide_changes_deinit(&changes);
}

static void test_changes__without_memory_everything_has_changed(void **state)
{
    struct tide_changes changes;
    uint64_t since;

    (void)state;
    tide_changes_init(&changes);
    since = tide_epoch_end();
    tide_test_mem_fail_nth(1);
    tide_changes_mark(&changes, bucket_ms(5), bucket_ms(5));
    assert_true(tide_test_mem_fired());
    assert_true(changed_since(&changes, since, bucket_ms(0), bucket_ms(9))->changed[0]);
    assert_int_equal(tide_test_mem_live(), 0);
    tide_changes_deinit(&changes);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_changes__a_new_list_has_changed_everywhere),
        cmocka_unit_test(test_changes__no_change_is_missed),
        cmocka_unit_test(test_changes__recent_times_are_kept_apart),
        cmocka_unit_test(test_changes__without_memory_everything_has_changed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
