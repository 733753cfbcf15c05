/* Series are aggregated as Thanos does it, and the windows that are decoded from that are compared
 * with their samples. tests/api/test_import.py reads blocks that Thanos itself has written. */
#include "tsdb/chunk_private.h"

#include "support_random.h"
#include "tide/base/mem.h"

#include <math.h>
#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define RESOLUTION_MS INT64_C(3600000)
#define SCRAPE_MS INT64_C(60000)
#define PHASE_MS 7000
#define PER_WINDOW 60
#define WINDOWS 40
#define SAMPLES (PER_WINDOW * WINDOWS)

enum { COUNT, SUM, MINIMUM, MAXIMUM, COUNTER, PARTS };

static double samples[SAMPLES];
static struct tide_tsdb_windows windows;

static int64_t time_of(int i)
{
    return i * SCRAPE_MS + PHASE_MS;
}

static double gain(double before, double after)
{
    return after >= before ? after - before : after;
}

static void put_part(const int64_t *times_ms, const double *values, size_t count,
                     struct tide_buf *out)
{
    const struct tide_series_samples part = {
        .times_ms = times_ms, .values = values, .count = count};
    struct tide_buf chunk = {0};
    enum tide_tsdb_encoding encoding;

    assert_int_equal(tide_tsdb_chunk_encode(&part, 0, &encoding, &chunk), count);
    tide_buf_uvarint(out, chunk.len);
    tide_buf_byte(out, (uint8_t)encoding);
    tide_buf_slice(out, tide_buf_view(&chunk));
    tide_buf_deinit(&chunk);
}

/* Aggregates the samples from first to end - 1 into one chunk. */
static void encode(int first, int end, struct tide_buf *out)
{
    /* Index 0 is for the first raw sample, which only the counter has. */
    int64_t times_ms[WINDOWS + 2] = {time_of(first)};
    double parts[PARTS][WINDOWS + 2] = {{0}}, counter = samples[first];
    size_t n = 0;

    parts[COUNTER][0] = counter;
    for (int i = first; i < end; i++) {
        if (i == first || i % PER_WINDOW == 0) {
            times_ms[++n] = (i / PER_WINDOW + 1) * RESOLUTION_MS - 1;
            parts[MINIMUM][n] = parts[MAXIMUM][n] = samples[i];
        }
        counter += i == first ? 0 : gain(samples[i - 1], samples[i]);
        parts[COUNT][n]++;
        parts[SUM][n] += samples[i];
        parts[MINIMUM][n] = fmin(parts[MINIMUM][n], samples[i]);
        parts[MAXIMUM][n] = fmax(parts[MAXIMUM][n], samples[i]);
        parts[COUNTER][n] = counter;
    }
    times_ms[n] = time_of(end - 1);
    times_ms[n + 1] = times_ms[n] + 1; /* Thanos repeats the time, which this encoder cannot. */
    parts[COUNTER][n + 1] = samples[end - 1];
    for (int part = 0; part < COUNTER; part++)
        put_part(times_ms + 1, parts[part] + 1, n, out);
    put_part(times_ms, parts[COUNTER], n + 2, out);
}

static enum tide_err decode(int first, int end, size_t cut_bytes)
{
    struct tide_buf chunk = {0};
    enum tide_err err;

    encode(first, end, &chunk);
    chunk.len -= cut_bytes;
    err = tide__tsdb_windows_decode(TSDB_AGGREGATE_ENCODING, tide_buf_view(&chunk), &windows, NULL);
    tide_buf_deinit(&chunk);
    return err;
}

/* Decodes two chunks that meet within a window, and checks what holds for any series. */
static void decode_all(double growth_error)
{
    const int middle = SAMPLES / 2 + PER_WINDOW / 3;
    double raw = 0, derived = 0;

    windows.count = 0;
    assert_int_equal(decode(0, middle, 0), TIDE_OK);
    assert_int_equal(decode(middle, SAMPLES, 0), TIDE_OK);
    assert_int_equal(windows.count, WINDOWS);
    for (int i = 0; i < SAMPLES; i++) {
        const struct tide_tsdb_window *w = &windows.items[i / PER_WINDOW];

        raw += i == 0 ? 0 : gain(samples[i - 1], samples[i]);
        if (i % PER_WINDOW < PER_WINDOW - 1)
            continue;
        assert_int_equal(w->count, PER_WINDOW);
        assert_true(w->min <= w->first && w->first <= w->max);
        assert_true(w->min <= w->last && w->last <= w->max);
        assert_true(llabs(w->first_ms - time_of(i - PER_WINDOW + 1)) < SCRAPE_MS);
        assert_true(llabs(w->last_ms - time_of(i)) < SCRAPE_MS);
        derived += w == windows.items ? 0 : gain(w[-1].last, w->first);
        derived += w->last - w->first + w->lost;
    }
    assert_true(fabs(derived - raw) <= growth_error * raw);
    assert_int_equal(windows.items[0].first_ms, time_of(0));
    assert_int_equal(windows.items[WINDOWS - 1].last_ms, time_of(SAMPLES - 1));
}

static void test_aggregate__a_counter_gets_its_last_values_and_its_growth(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < 100; round++) {
        uint64_t seed = round;
        double value = 5000;
        int reset = 0;

        for (int i = 0; i < SAMPLES; i++) {
            if (i % PER_WINDOW == 0) /* Every third window has a reset, at any of its samples. */
                reset = i / PER_WINDOW % 3 == 1 ? i + (int)random_below(&seed, PER_WINDOW) : -1;
            value = (i == reset ? 0 : value) + 0.1 * (double)(1 + random_below(&seed, 100));
            samples[i] = value;
        }
        decode_all(1e-9);
        for (int i = 0; i < WINDOWS; i++)
            assert_true(fabs(windows.items[i].last - samples[(i + 1) * PER_WINDOW - 1]) < 1e-6);
    }
}

static void test_aggregate__a_counter_with_several_resets_in_a_window_keeps_its_growth(void **state)
{
    (void)state;
    for (int period = 2; period < 2 * PER_WINDOW; period++) {
        uint64_t seed = (uint64_t)period;

        for (int i = 0; i < SAMPLES; i++)
            samples[i] = 100 * (i % period + 1);
        decode_all(0.001);
        for (int i = 0; i < SAMPLES; i++)
            samples[i] =
                (i == 0 || random_below(&seed, (uint64_t)period) == 0 ? 0 : samples[i - 1]) +
                (double)random_below(&seed, 200);
        decode_all(0.001);
    }
}

static void test_aggregate__a_noisy_gauge_gets_its_means(void **state)
{
    uint64_t seed = 1;

    (void)state;
    for (int i = 0; i < SAMPLES; i++)
        samples[i] = (double)(1000 + random_below(&seed, 100));
    decode_all(1e-9);
    for (int i = 0; i < WINDOWS / 2; i++)
        assert_true(windows.items[i].last == windows.items[i].sum / PER_WINDOW);
}

static void test_aggregate__a_short_outage_does_not_last_for_its_window(void **state)
{
    (void)state;
    for (int i = 0; i < SAMPLES; i++)
        samples[i] = i % 600 < 70 || i % 600 > 75;
    decode_all(1e-9);
    assert_true(windows.items[1].min == 0);
    for (int i = 0; i < WINDOWS; i++)
        assert_true(windows.items[i].first == 1 && windows.items[i].last == 1);
}

static void test_aggregate__damage_is_an_error(void **state)
{
    (void)state;
    assert_int_equal(decode(0, SAMPLES, 1), TIDE_ERR_CORRUPT);
    assert_int_equal(decode(100, 200, 0), TIDE_OK);
    assert_int_equal(decode(0, 100, 0), TIDE_ERR_CORRUPT);
}

static int setup(void **state)
{
    (void)state;
    windows =
        (struct tide_tsdb_windows){.resolution_ms = RESOLUTION_MS, .arena = tide_arena_new(0)};
    return windows.arena == NULL;
}

static int teardown(void **state)
{
    (void)state;
    tide_mem_free(windows.items);
    tide_arena_free(windows.arena);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_aggregate__a_counter_gets_its_last_values_and_its_growth),
        TEST(test_aggregate__a_counter_with_several_resets_in_a_window_keeps_its_growth),
        TEST(test_aggregate__a_noisy_gauge_gets_its_means),
        TEST(test_aggregate__a_short_outage_does_not_last_for_its_window),
        TEST(test_aggregate__damage_is_an_error),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
