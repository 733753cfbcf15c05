/* Accumulators get the same series in any order, divided among several accumulators, by steps, and
 * as bytes. */
#include "aggregate/aggregate_private.h"
#include "support_histogram.h"
#include "support_rng.h"
#include "support_rounds.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#define ROUNDS TEST_ROUNDS(1500)
#define STEPS_MAX 150
#define SERIES_MAX 9

struct series {
    double values[STEPS_MAX];
    uint64_t present[(STEPS_MAX + TIDE__WORD_STEPS - 1) / TIDE__WORD_STEPS];
};

static double some_value(void)
{
    static const double special[] = {0, -0.0, NAN, INFINITY, -INFINITY, 1e308, 1e100, -1e100};

    if (below(8) == 0)
        return special[below(sizeof(special) / sizeof(*special))];
    return (double)below(1000000) / 7 - 50000;
}

static void some_series(struct series *s, size_t step_count)
{
    const size_t gaps = below(4); /* None, few, many, nearly everything. */

    memset(s, 0, sizeof(*s));
    for (size_t i = 0; i < step_count; i++) {
        s->values[i] = some_value();
        if (gaps == 0 || below(12) >= gaps * gaps)
            tide__bit_set(s->present, i);
        else
            s->values[i] = NAN; /* Must not be used. */
    }
}

static void cell_new(enum tide_aggregate op, size_t step_count, struct tide_arena *arena,
                     struct tide__accumulator *accumulator)
{
    assert_true(tide__accumulator_new(op, step_count, arena, accumulator));
}

/* Adds `from` to `to` in two pieces of steps, each merged or written and read. */
static void join(enum tide_aggregate op, struct tide__accumulator *to,
                 const struct tide__accumulator *from, size_t step_count, struct tide_arena *arena)
{
    const size_t cut = below(step_count + 1);
    const size_t pieces[2][2] = {{0, cut}, {cut, step_count - cut}};

    for (size_t i = 0; i < 2; i++) {
        const size_t first = pieces[i][0];
        const size_t count = pieces[i][1];
        struct tide_buf bytes = {0};
        struct tide_reader in;

        if (below(2) == 0) {
            assert_true(tide__accumulator_merge(op, to, first, from, first, count));
            continue;
        }
        if (tide__accumulator_has_columns(from) && below(2) == 0) {
            tide__accumulator_write_columns(from, step_count, &bytes);
            in = tide_reader(tide_buf_view(&bytes));
            assert_int_equal(tide__accumulator_read_columns(op, to, first, first + count, 0,
                                                            step_count, arena, &in),
                             TIDE_OK);
        } else {
            tide__accumulator_write(op, from, first, count, &bytes);
            in = tide_reader(tide_buf_view(&bytes));
            assert_int_equal(
                tide__accumulator_read(op, to, 0, step_count, (int64_t)first, count, &in), TIDE_OK);
        }
        assert_int_equal(tide_buf_ok(&bytes), TIDE_OK);
        assert_int_equal(tide_get_end(&in), TIDE_OK);
        tide_buf_deinit(&bytes);
    }
}

static void test_cell__is_the_same_however_it_came_about(void **state)
{
    for (size_t round = 0; round < ROUNDS; round++) {
        const enum tide_aggregate op = (enum tide_aggregate)below(TIDE_AGG_TOPK);
        const size_t step_count = 1 + below(STEPS_MAX);
        const size_t series_count = 1 + below(SERIES_MAX);
        struct series series[SERIES_MAX];
        struct tide__accumulator plain;
        struct tide__accumulator pushdowns[3];
        struct tide__accumulator joined;
        double want[STEPS_MAX] = {0};
        double got[STEPS_MAX] = {0};

        tide_arena_reset(*state);
        cell_new(op, step_count, *state, &plain);
        cell_new(op, step_count, *state, &joined);
        for (size_t p = 0; p < 3; p++)
            cell_new(op, step_count, *state, &pushdowns[p]);
        for (size_t i = 0; i < series_count; i++) {
            some_series(&series[i], step_count);
            assert_true(
                tide__accumulator_add(op, &plain,
                                      &(struct tide__segment){.count = step_count,
                                                              .values = series[i].values,
                                                              .present = series[i].present}));
        }
        for (size_t i = series_count; i-- > 0;)
            assert_true(
                tide__accumulator_add(op, &pushdowns[below(3)],
                                      &(struct tide__segment){.count = step_count,
                                                              .values = series[i].values,
                                                              .present = series[i].present}));
        for (size_t p = 0; p < 3; p++)
            join(op, &joined, &pushdowns[p], step_count, *state);
        tide__accumulator_finish(op, &plain, step_count, want);
        tide__accumulator_finish(op, &joined, step_count, got);
        for (size_t s = 0; s < step_count; s++) {
            assert_int_equal(tide__bit(plain.present, s), tide__bit(joined.present, s));
            if (tide_value_bits(want[s]) != tide_value_bits(got[s]))
                fail_msg("%s at step %zu of %zu: %a, joined %a", tide_aggregate_text(op), s,
                         step_count, want[s], got[s]);
        }
    }
}

/* Some steps have histograms, of which one kind cannot be added to the others. */
static void test_cell__adds_histograms_in_any_order(void **state)
{
    static const char *const texts[] = {
        "{{schema:0 count:6.1 sum:0.1 buckets:[1 2.1 3]}}",
        ("{{schema:1 count:3.3 sum:-5 z_bucket:1 z_bucket_w:0.3 buckets:[1 1.3] "
         "counter_reset_hint:gauge}}"),
        "{{schema:-53 count:4.1 sum:12 custom_values:[1 2 3] buckets:[1 2 1.1]}}",
    };
    static const char *const names[] = {"b", "a", "c"};
    const size_t steps = 70;
    struct tide_arena *scratch = tide_arena_new(0);

    for (size_t round = 0; round < 50; round++) {
        const struct tide_histogram *histograms[3][70] = {{NULL}};
        uint64_t present[3][2] = {{0}};
        struct tide__accumulator accumulators[2];
        struct tide__accumulator pushdowns[3];

        tide_arena_reset(*state);
        cell_new(TIDE_AGG_SUM, steps, *state, &accumulators[0]);
        cell_new(TIDE_AGG_SUM, steps, *state, &accumulators[1]);
        for (size_t i = 0; i < 3; i++) {
            for (size_t s = 0; s < steps; s++) {
                if (below(3) == 0)
                    continue;
                tide__bit_set(present[i], s);
                histograms[i][s] = tide_histogram_parse(
                    tide_slice_str(texts[below(8) == 0 ? 2 : below(2)]), *state);
            }
            assert_true(tide__native_add(&accumulators[0],
                                         &(struct tide__segment){.count = steps,
                                                                 .present = present[i],
                                                                 .histograms = histograms[i]},
                                         tide_slice_str(names[i]), scratch));
        }
        for (size_t i = 3; i-- > 0;) {
            cell_new(TIDE_AGG_SUM, steps, *state, &pushdowns[i]);
            assert_true(tide__native_add(&pushdowns[i],
                                         &(struct tide__segment){.count = steps,
                                                                 .present = present[i],
                                                                 .histograms = histograms[i]},
                                         tide_slice_str(names[i]), scratch));
            join(TIDE_AGG_SUM, &accumulators[1], &pushdowns[i], steps, *state);
        }
        for (size_t s = 0; s < steps; s++) {
            const struct tide__native *a = accumulators[0].native[s];
            const struct tide__native *b = accumulators[1].native[s];

            assert_int_equal(a == NULL, b == NULL);
            if (a == NULL)
                continue;
            assert_true(tide_slice_eq(a->name, b->name));
            assert_int_equal(a->sum.resets, b->sum.resets);
            assert_int_equal(a->sum.incompatible, b->sum.incompatible);
            if (!a->sum.incompatible)
                assert_true(tide__hist_equal(tide__exact_hist_finish(&a->sum, true, *state),
                                             tide__exact_hist_finish(&b->sum, true, *state)));
        }
    }
    tide_arena_free(scratch);
}

/* Reads five steps to the first three of an accumulator. */
static enum tide_err read_cell(enum tide_aggregate op, bool columns, struct tide__accumulator *to,
                               int64_t at, struct tide_arena *arena, struct tide_reader *in)
{
    return columns ? tide__accumulator_read_columns(op, to, 0, 3, at, 5, arena, in)
                   : tide__accumulator_read(op, to, 0, 3, at, 5, in);
}

/* Writes an accumulator, and reads it with steps outside and with damage. */
static void expect_harmless(enum tide_aggregate op, bool columns, const double *values,
                            struct tide_arena *arena)
{
    const uint64_t present = 0x1f;
    struct tide__accumulator from;
    struct tide__accumulator to;
    struct tide_buf bytes = {0};
    struct tide_reader in;

    tide_arena_reset(arena);
    cell_new(op, 5, arena, &from);
    cell_new(op, 3, arena, &to);
    assert_true(tide__accumulator_add(
        op, &from, &(struct tide__segment){.count = 5, .values = values, .present = &present}));
    if (columns)
        tide__accumulator_write_columns(&from, 5, &bytes);
    else
        tide__accumulator_write(op, &from, 0, 5, &bytes);
    in = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(read_cell(op, columns, &to, -3, arena, &in), TIDE_OK);
    assert_int_equal(tide_get_end(&in), TIDE_OK);
    assert_int_equal(to.present[0], 3);
    for (size_t len = 0; len < bytes.len; len++) {
        in = tide_reader((struct tide_slice){bytes.ptr, len});
        assert_int_equal(read_cell(op, columns, &to, 0, arena, &in), TIDE_ERR_CORRUPT);
    }
    for (size_t i = 0; i < 20 * bytes.len; i++) { /* No value of a byte may do harm. */
        double out[3];
        uint8_t before = bytes.ptr[i / 20];

        bytes.ptr[i / 20] = (uint8_t)below(256);
        in = tide_reader(tide_buf_view(&bytes));
        (void)!read_cell(op, columns, &to, 0, arena, &in);
        tide__accumulator_finish(op, &to, 3, out);
        bytes.ptr[i / 20] = before;
    }
    tide_buf_deinit(&bytes);
}

static void test_cell_read__leaves_out_steps_outside_and_refuses_damage(void **state)
{
    for (enum tide_aggregate op = TIDE_AGG_SUM; op < TIDE_AGG_TOPK; op++) {
        expect_harmless(op, false, (const double[]){1, 1e300, INFINITY, 4, 5}, *state);
        expect_harmless(op, true, (const double[]){1, 2, 3, 4, 5}, *state);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cell__is_the_same_however_it_came_about),
        cmocka_unit_test(test_cell__adds_histograms_in_any_order),
        cmocka_unit_test(test_cell_read__leaves_out_steps_outside_and_refuses_damage),
    };

    return cmocka_run_group_tests(tests, begin, end);
}
