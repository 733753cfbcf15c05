/* The table of start timestamps beside an array that has one for each time. */
#include "start_timestamps_private.h"
#include "support_model.h"

#include "tide/base/knobs.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

enum { TIMES = 6000, REF = 7 };

/* Compares the times from `first` on, and checks the rules of struct tide__starts. */
static void check(const struct tide__starts_table *table, const int64_t *expected, size_t first)
{
    static struct tide__start changes[TIMES + 1];
    static int64_t times_ms[TIMES], filled[TIMES];
    const struct tide__starts *starts = tide__starts_find(table, REF);
    struct tide__starts_table copy = {.series = 0};

    assert_non_null(starts);
    for (size_t i = first; i < TIMES; i++) {
        times_ms[i] = (int64_t)i;
        assert_int_equal(tide__starts_at(starts, times_ms[i]), expected[i]);
        if (i + 1 < TIMES)
            assert_int_equal(tide__starts_next_change_ms(starts, times_ms[i]) == times_ms[i] + 1,
                             expected[i] != expected[i + 1]);
    }
    assert_true(tide__starts_fill(starts, times_ms + first, TIMES - first, filled));
    assert_memory_equal(filled, expected + first, (TIMES - first) * sizeof(*filled));
    assert_int_equal(tide__starts_copy(starts, changes), table->changes);
    for (size_t i = 0; i < table->changes; i++)
        assert_int_equal(tide__starts_add(&copy, REF, changes[i]), TIDE_OK);
    tide__starts_deinit(&copy);
    assert_true(starts->first.count <= tide_knobs.head_starts_leaf_changes);
    for (size_t i = 0; starts->later != NULL && i < starts->later->count; i++)
        assert_in_range(starts->later->items[i].count, 1, tide_knobs.head_starts_leaf_changes);
}

static bool set(struct tide__starts_table *table, int64_t *expected, size_t at, uint64_t start_ms)
{
    bool any;

    expected[at] = (int64_t)start_ms;
    assert_int_equal(tide__starts_set(table, REF, (int64_t)at, expected[at], false, &any), TIDE_OK);
    return any;
}

static void test_starts__follow_samples_in_any_order(void **state)
{
    static int64_t expected[TIMES];
    struct tide__starts_table table = {.series = 0};
    uint64_t random = 1;

    (void)state;
    for (size_t i = TIMES; i-- > 0;)
        set(&table, expected, i, 1 + i);
    check(&table, expected, 0);
    for (size_t i = 1; i <= 5 * TIMES; i++) {
        const size_t at = model_random(&random) % TIMES;

        set(&table, expected, at, model_random(&random) % 3);
        if (i % 1000 == 0)
            check(&table, expected, 0);
    }
    for (size_t i = 2000; i < 4000; i++) /* Leaves in the middle become empty. */
        set(&table, expected, i, 5);
    for (size_t cut = 0; cut < 5000; cut += 777) {
        assert_true(tide__starts_cut(&table, REF, (int64_t)cut));
        check(&table, expected, cut);
    }
    set(&table, expected, TIMES - 1, 1);
    for (size_t i = 0; i < TIMES; i++)
        assert_int_equal(set(&table, expected, i, 0), i + 1 < TIMES);
    assert_int_equal(table.series + table.changes + table.bytes, 0);
    tide__starts_deinit(&table);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_starts__follow_samples_in_any_order)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
