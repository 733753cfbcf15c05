/* Functions that slide must have the bits of those that compute each window on its own. */
#include "support_fn.h"

#include "functions/range_eval_private.h"
#include "histogram/hist_private.h"

#include "tide/base/clock.h"

#define SAMPLES 6000u
#define WORDS (FN_STEPS_MAX / 64 + 1)

enum shape { NATURAL, RATIO, SPARSE, DECIMAL, SIGNED, WIDE, TIES, LARGE, WILD, SHAPES };

static struct series {
    int64_t times_ms[SAMPLES], starts_ms[SAMPLES];
    double values[SAMPLES];
    struct tide_histogram histograms[SAMPLES];
    double buckets[SAMPLES][2];
    const struct tide_histogram *pointers[SAMPLES];
    uint32_t lo[FN_STEPS_MAX], hi[FN_STEPS_MAX];
    int64_t start_ms[FN_STEPS_MAX], end_ms[FN_STEPS_MAX];
    uint64_t present1[WORDS], present2[WORDS];
    struct tide__windows windows;
    double scratch[4 * SAMPLES + 8];
} series;

struct result {
    double values[FN_STEPS_MAX];
    uint64_t present[WORDS];
    const struct tide_histogram *histograms[FN_STEPS_MAX];
};

static double value_draw(enum shape shape)
{
    static const double odd[] = {NAN, INFINITY, -INFINITY, -0.0, 1e308, 5e-324};
    const double unit = fn_random_unit();

    switch (shape) {
    case NATURAL:
        return (double)fn_random_below(200);
    case RATIO: /* It is 0 / 0 without traffic. */
        return fn_random_below(3000) == 0 ? NAN : unit * unit / 100;
    case SPARSE:
        return fn_random_below(500) == 0 ? unit / 3 : fn_random_below(2) == 0 ? 0.0 : -0.0;
    case DECIMAL:
        return (double)fn_random_below(1000) / 10;
    case SIGNED:
        return (unit - 0.5) * 1e6;
    case WIDE: /* The sum of the rounding errors is rounded, too. */
        return ldexp(unit - 0.3, (int)fn_random_below(120) - 60);
    case TIES: /* Large values cancel, and sums are next to the middle between two doubles. */
        return (fn_random_below(2) == 0 ? 1 : -1) *
               (double[]){0x1p60, 1, 0x1p-53, 0x1p-110}[fn_random_below(4)];
    case LARGE:
        return floor(unit * 1e15);
    default:
        return fn_random_below(1500) == 0 ? odd[fn_random_below(6)] : unit;
    }
}

/* Cuts windows over samples that are a second apart. Sometimes they jump, or are empty. */
static void windows_draw(void)
{
    const uint32_t length = 1 + (uint32_t)fn_random_below(fn_random_below(2) == 0 ? 3000 : 400);
    const uint32_t stride = 1 + (uint32_t)fn_random_below(fn_random_below(2) == 0 ? 60 : 3);
    const size_t steps = 1 + fn_random_below(FN_STEPS_MAX / 2);
    uint32_t end = (uint32_t)fn_random_below(3000);

    memset(series.present1, 0, sizeof(series.present1));
    memset(series.present2, 0, sizeof(series.present2));
    for (size_t i = 0; i < SAMPLES; i++)
        series.times_ms[i] = 1000 * ((int64_t)i + 1);
    for (size_t s = 0; s < steps; s++) {
        end += (uint32_t)fn_random_below(fn_random_below(100) == 0 ? 2000 : stride + 1);
        series.hi[s] = end < SAMPLES ? end : SAMPLES;
        series.lo[s] = end < length ? 0 : end - length < SAMPLES ? end - length : SAMPLES;
        series.end_ms[s] = 1000 * (int64_t)end;
        series.start_ms[s] = series.end_ms[s] - 1000 * (int64_t)length;
        tide__bit_assign(series.present1, s, series.hi[s] - series.lo[s] >= 1);
        tide__bit_assign(series.present2, s, series.hi[s] - series.lo[s] >= 2);
    }
    series.windows = (struct tide__windows){.times_ms = series.times_ms,
                                            .count = SAMPLES,
                                            .step_count = steps,
                                            .word_count = tide__word_count(steps),
                                            .lo = series.lo,
                                            .hi = series.hi,
                                            .start_ms = series.start_ms,
                                            .end_ms = series.end_ms,
                                            .step_ms = series.end_ms,
                                            .range_ms = 1000 * (int64_t)length,
                                            .present1 = series.present1,
                                            .present2 = series.present2};
}

static struct tide__range_args args_for(struct fn_eval *e, struct result *result)
{
    memset(result, 0, sizeof(*result));
    return (struct tide__range_args){.call = &e->call,
                                     .windows = &series.windows,
                                     .values = series.values,
                                     .scratch = series.scratch,
                                     .out = result->values,
                                     .out_present = result->present};
}

/* Compares both ways for all shapes. The function must slide in at least `slid_min` rounds. */
static void compare_floats(enum tide_fn fn, size_t rounds, size_t slid_min)
{
    const struct tide__function *function = tide__function(fn);
    struct result got, want;
    struct fn_eval e;
    size_t slid = 0;

    fn_random_state = 1234567 + (uint64_t)fn;
    fn_eval_init(&e, FN_STEPS_MAX);
    for (size_t round = 0; round < rounds; round++) {
        const struct tide__range_args sliding = args_for(&e, &got), plain = args_for(&e, &want);
        enum tide_err err;

        for (size_t i = 0; i < SAMPLES; i++)
            series.values[i] = value_draw((enum shape)(round % SHAPES));
        windows_draw();
        fn_set_scalar(&e, 0, (double[]){0, 1, 0.5, 0.99, fn_random_unit(), 2}[fn_random_below(6)]);
        err = function->slide(function, &sliding);
        if (err == TIDE_ERR_UNSUPPORTED)
            continue;
        assert_int_equal(err, TIDE_OK);
        slid++;
        function->range(&plain);
        assert_memory_equal(got.present, want.present, sizeof(got.present));
        for (size_t s = 0; s < series.windows.step_count; s++)
            if (tide__bit(want.present, s))
                fn_assert_same(got.values[s], want.values[s]);
    }
    assert_in_range(slid, slid_min, rounds);
    fn_eval_deinit(&e);
}

static void test_sliding__sums_and_means_have_the_same_bits(void **state)
{
    (void)state;
    compare_floats(TIDE_FN_SUM_OVER_TIME, 450, 280);
    compare_floats(TIDE_FN_AVG_OVER_TIME, 450, 280);
}

static void test_sliding__extremes_and_their_times_have_the_same_bits(void **state)
{
    (void)state;
    compare_floats(TIDE_FN_MIN_OVER_TIME, 90, 90);
    compare_floats(TIDE_FN_MAX_OVER_TIME, 90, 90);
    compare_floats(TIDE_FN_TS_OF_MIN_OVER_TIME, 90, 90);
    compare_floats(TIDE_FN_TS_OF_MAX_OVER_TIME, 90, 90);
}

static void test_sliding__quantiles_have_the_same_bits(void **state)
{
    (void)state;
    compare_floats(TIDE_FN_QUANTILE_OVER_TIME, 180, 30);
}

/* Makes a counter with resets, and with changes of its schema, start and kind. */
static void histograms_draw(void)
{
    static const struct tide_bucket_span span = {.offset = 1, .length = 2};
    double low = 0, high = 0;
    int64_t start_ms = 1;
    int schema = 3;

    for (size_t i = 0; i < SAMPLES; i++) {
        const uint64_t event = fn_random_below(2500);
        const bool resets =
            event<3, follows_gauge = i> 0 && series.histograms[i - 1].reset == TIDE_RESET_GAUGE;

        if (event == 0)
            schema = 3;
        if (event == 1)
            start_ms = 1000 * (int64_t)i + 500;
        if (event == 3 && schema > 0)
            schema--;
        low = (resets ? 0 : low) + fn_random_unit();
        high = (resets ? 0 : high) + fn_random_unit();
        series.buckets[i][0] = low;
        series.buckets[i][1] = high;
        series.histograms[i] =
            (struct tide_histogram){.schema = schema,
                                    .reset = event == 4                ? TIDE_RESET_GAUGE
                                             : resets || follows_gauge ? TIDE_RESET_UNKNOWN
                                                                       : TIDE_RESET_NO,
                                    .count = low + high,
                                    .sum = low + 2 * high,
                                    .positive_spans = &span,
                                    .positive_span_count = 1,
                                    .positive = series.buckets[i],
                                    .positive_count = 2};
        series.pointers[i] = &series.histograms[i];
        series.starts_ms[i] = start_ms;
        series.values[i] = 0;
    }
}

static void test_sliding__rates_of_histograms_have_the_same_bits(void **state)
{
    (void)state;
    fn_random_state = 99;
    for (size_t round = 0; round < 60; round++) {
        const struct tide__function *function =
            tide__function(round % 2 == 0 ? TIDE_FN_RATE : TIDE_FN_INCREASE);
        struct tide_arena *arena = tide_arena_new(0);
        struct tide__range_args args[2];
        struct result results[2];
        struct fn_eval e[2];

        histograms_draw();
        windows_draw();
        for (size_t i = 0; i < 2; i++) {
            fn_eval_init(&e[i], FN_STEPS_MAX);
            args[i] = args_for(&e[i], &results[i]);
            args[i].histograms = series.pointers;
            args[i].out_histograms = results[i].histograms;
            args[i].starts_ms = round % 3 == 0 ? series.starts_ms : NULL;
            args[i].name = TIDE_SLICE("x");
            args[i].arena = arena;
        }
        assert_int_equal(function->slide(function, &args[0]), TIDE_OK);
        assert_true(function->mixed(function, &args[1]));
        assert_memory_equal(results[0].present, results[1].present, sizeof(results[0].present));
        for (size_t s = 0; s < series.windows.step_count; s++)
            if (tide__bit(results[0].present, s))
                assert_true(tide__hist_equal(results[0].histograms[s], results[1].histograms[s]));
        assert_true(tide__annotations_equal(&e[0].eval.annotations, &e[1].eval.annotations));
        fn_eval_deinit(&e[0]);
        fn_eval_deinit(&e[1]);
        tide_arena_free(arena);
    }
}

static bool must_not_be_called(const struct tide__function *function,
                               const struct tide__range_args *args)
{
    (void)function;
    (void)args;
    fail_msg("long windows were computed one by one");
    return false;
}

/* Makes windows of 5,000 samples that move by one. */
static void windows_overlap(void)
{
    windows_draw();
    series.windows.step_count = FN_STEPS_MAX;
    series.windows.word_count = WORDS;
    for (uint32_t s = 0; s < FN_STEPS_MAX; s++) {
        series.lo[s] = s;
        series.hi[s] = s + 5000;
        tide__bit_set(series.present1, s);
    }
}

static void test_sliding__is_chosen_for_long_windows(void **state)
{
    static const enum tide_fn functions[] = {TIDE_FN_SUM_OVER_TIME, TIDE_FN_AVG_OVER_TIME,
                                             TIDE_FN_MAX_OVER_TIME, TIDE_FN_QUANTILE_OVER_TIME,
                                             TIDE_FN_CHANGES,       TIDE_FN_RESETS};
    struct result result;
    struct fn_eval e;

    (void)state;
    fn_eval_init(&e, FN_STEPS_MAX);
    fn_set_scalar(&e, 0, 0.5);
    for (size_t i = 0; i < SAMPLES; i++)
        series.values[i] = value_draw(RATIO);
    windows_overlap();
    for (size_t i = 0; i < sizeof(functions) / sizeof(*functions); i++) {
        const struct tide__range_args args = args_for(&e, &result);

        assert_int_equal(tide__range_run(tide__function(functions[i]), must_not_be_called, &args),
                         TIDE_OK);
        assert_int_equal(tide__bits_count(result.present, WORDS), FN_STEPS_MAX);
    }
    fn_eval_deinit(&e);
}

/* The bound proves no sum of these values, so that each window is added up. */
static void test_sliding__stops_at_the_deadline(void **state)
{
    const struct tide__function *function = tide__function(TIDE_FN_SUM_OVER_TIME);
    struct result result;
    struct fn_eval e;
    const struct tide__range_args args = args_for(&e, &result);

    (void)state;
    fn_eval_init(&e, FN_STEPS_MAX);
    e.eval.limits->deadline_mono_ms = tide_clock_mono_ms() - 1;
    for (size_t i = 0; i < SAMPLES; i++)
        series.values[i] = i + 1 < SAMPLES ? 1e-30 : 1e30;
    windows_overlap();
    assert_int_equal(function->slide(function, &args), TIDE_ERR_TIMEOUT);
    fn_eval_deinit(&e);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_sliding__sums_and_means_have_the_same_bits),
        cmocka_unit_test(test_sliding__extremes_and_their_times_have_the_same_bits),
        cmocka_unit_test(test_sliding__quantiles_have_the_same_bits),
        cmocka_unit_test(test_sliding__rates_of_histograms_have_the_same_bits),
        cmocka_unit_test(test_sliding__is_chosen_for_long_windows),
        cmocka_unit_test(test_sliding__stops_at_the_deadline),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
