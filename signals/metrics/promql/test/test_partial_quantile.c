/* The quantile of values that are divided into sets equals that of all values together. */
#include "aggregate/partial_quantile_private.h"

#include "functions/numeric_private.h"
#include "support_rng.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#define VALUES_MAX 4000
#define SETS_MAX 5

/* Many different values, a few of them, or some that are not in order. */
static double some_value(size_t kind)
{
    static const double special[] = {0, -0.0, NAN, INFINITY, -INFINITY, 1};

    if (kind == 0 || (kind == 2 && below(4) > 0))
        return (double)below(1000000) / 7 - 50000;
    return kind == 1 ? (double)below(5) : special[below(sizeof(special) / sizeof(*special))];
}

static int by_rank(const void *a, const void *b)
{
    double x, y;

    memcpy(&x, a, sizeof(x));
    memcpy(&y, b, sizeof(y));
    return tide__ranks_before(x, y) ? -1 : tide__ranks_before(y, x);
}

/* Makes sets of consecutive values. They have crossed a wire. */
static struct tide__rank_set *divide(double q, const double *values, size_t count, size_t set_count,
                                     struct tide_arena *arena)
{
    struct tide__rank_set *sets = NULL;
    double own[VALUES_MAX];

    for (size_t i = 0; i < set_count; i++) {
        const size_t first = count * i / set_count, end_of = count * (i + 1) / set_count;
        struct tide_buf bytes = {0};
        struct tide__rank_set *set;
        struct tide_reader r;

        if (first == end_of)
            continue;
        memcpy(own, values + first, (end_of - first) * sizeof(*own));
        set = tide__rank_set_new(q, own, end_of - first, arena);
        assert_non_null(set);
        tide__rank_set_write(set, &bytes);
        r = tide_reader(tide_buf_view(&bytes));
        assert_true(tide__rank_set_read(&sets, arena, &r));
        assert_int_equal(tide_get_end(&r), TIDE_OK);
        tide_buf_deinit(&bytes);
    }
    return sets;
}

/* Returns whether the sets have the quantile, which must be right. */
static bool has_quantile(double q, const double *values, size_t count, size_t set_count,
                         struct tide_arena *arena)
{
    double room[VALUES_MAX], all[VALUES_MAX], expected, got;
    struct tide__rank_set *sets;

    tide_arena_reset(arena);
    sets = divide(q, values, count, set_count, arena);
    memcpy(all, values, count * sizeof(*all));
    expected = tide__quantile(q, all, count);
    if (!tide__rank_set_quantile(q, sets, room, &got))
        return false;
    if (isnan(expected))
        assert_true(isnan(got));
    else
        assert_memory_equal(&got, &expected, sizeof(got));
    return true;
}

static void test_partial_quantile__has_the_quantile_of_all_values(void **state)
{
    static const double qs[] = {0, 0.001, 0.01, 0.5, 0.9, 0.99, 1, -1, 2, NAN};
    double values[VALUES_MAX];

    for (size_t round = 0; round < 1000; round++) {
        const size_t kind = below(3);
        const size_t count = 1 + below(round % 3 == 0 ? VALUES_MAX : 100);
        const double q = below(3) == 0 ? (double)below(1000) / 999 : qs[below(10)];

        for (size_t i = 0; i < count; i++)
            values[i] = some_value(kind);
        assert_true(has_quantile(q, values, count, 1 + below(SETS_MAX), *state));
        /* Sets that do not overlap rarely have it, but then they say so. */
        qsort(values, count, sizeof(*values), by_rank);
        (void)has_quantile(q, values, count, 1 + below(SETS_MAX), *state);
    }
}

static void test_partial_quantile__keeps_few_values(void **state)
{
    double values[VALUES_MAX];

    for (size_t i = 0; i < VALUES_MAX; i++)
        values[i] = some_value(0);
    assert_true(tide__rank_set_count(divide(0.5, values, VALUES_MAX, 1, *state)) < VALUES_MAX / 6);
    assert_true(tide__rank_set_count(divide(0.99, values, VALUES_MAX, 1, *state)) <
                VALUES_MAX / 30);
}

static void test_partial_quantile__knows_if_sets_lack_the_quantile(void **state)
{
    double values[VALUES_MAX];

    for (size_t i = 0; i < VALUES_MAX; i++)
        values[i] = (double)i;
    assert_false(has_quantile(0.5, values, VALUES_MAX, 2, *state));
    assert_false(has_quantile(0.1, values, VALUES_MAX, 3, *state));
    /* The rank of the quantile is known only if each set has kept values on both sides of it. */
    assert_false(has_quantile(0.5, values, VALUES_MAX, 3, *state));
    assert_true(has_quantile(0.5, values, VALUES_MAX, 1, *state));
}

static void test_partial_quantile__refuses_bytes_that_lie(void **state)
{
    static const uint8_t none[] = {0};
    static const uint8_t empty[] = {1, 0, 0, 0};
    static const uint8_t too_many[] = {1, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0};
    static const uint8_t too_large[] = {1, 0x80, 0x80, 0x80, 0x80, 0x10, 0, 0};
    static const struct tide_slice all[] = {{none, sizeof(none)},
                                            {empty, sizeof(empty)},
                                            {too_many, sizeof(too_many)},
                                            {too_large, sizeof(too_large)}};

    for (size_t i = 0; i < sizeof(all) / sizeof(*all); i++) {
        struct tide__rank_set *sets = NULL;
        struct tide_reader r = tide_reader(all[i]);

        assert_true(tide__rank_set_read(i % 2 == 0 ? &sets : NULL, *state, &r));
        assert_int_equal(tide_get_end(&r), TIDE_ERR_CORRUPT);
        assert_null(sets);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_partial_quantile__has_the_quantile_of_all_values,
                                        begin, end),
        cmocka_unit_test_setup_teardown(test_partial_quantile__keeps_few_values, begin, end),
        cmocka_unit_test_setup_teardown(test_partial_quantile__knows_if_sets_lack_the_quantile,
                                        begin, end),
        cmocka_unit_test_setup_teardown(test_partial_quantile__refuses_bytes_that_lie, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
