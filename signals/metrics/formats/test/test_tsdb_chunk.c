/* Chunks of Prometheus' tsdb: what is encoded is decoded, and nothing else is believed. That real
 * ones are read and made alike: signals/metrics/formats/test/test_tsdb_read.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tsdb/chunk_private.h"

#include "support_histogram.h"

#include <math.h>

#define MAX 300

/* Encodes all samples and decodes each chunk, which must be what it was made of; returns the number
 * of chunks. */
static size_t round_trip(const struct tide_series_samples *samples)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf chunk = {0};
    size_t chunks = 0;

    for (size_t at = 0; at < samples->count; chunks++) {
        const struct tide_histogram *before =
            at == 0 || samples->histograms == NULL ? NULL : samples->histograms[at - 1];
        struct tide_series_samples out;
        struct tide_diag diag = {""};
        enum tide_tsdb_encoding encoding;
        size_t count;

        chunk.len = 0;
        count = tide_tsdb_chunk_encode(samples, at, &encoding, &chunk);
        assert_int_equal(tide_buf_ok(&chunk), TIDE_OK);
        assert_true(count >= 1 && count <= TIDE_TSDB_CHUNK_SAMPLES_MAX);
        assert_true(encoding != TIDE_TSDB_XOR || chunk.len <= 2 + 20 * count);
        if (tide_tsdb_chunk_decode(encoding, tide_buf_view(&chunk), before, arena, &out, &diag) !=
            TIDE_OK)
            fail_msg("%s", diag.text);
        assert_int_equal(out.count, count);
        assert_memory_equal(out.times_ms, samples->times_ms + at, count * sizeof(int64_t));
        if (encoding == TIDE_TSDB_XOR) {
            assert_null(out.histograms);
            assert_memory_equal(out.values, samples->values + at, count * sizeof(double));
        }
        for (size_t i = 0; out.histograms != NULL && samples->histograms != NULL && i < count;
             i++) {
            struct tide_histogram want = *samples->histograms[at + i];
            const bool shown = tide__histogram_shows_reset(before, &want);

            assert_true(i == 0 || want.reset != TIDE_RESET_YES); /* A reset begins a chunk. */
            if (want.reset == TIDE_RESET_NO || (shown && want.reset == TIDE_RESET_YES))
                want.reset = TIDE_RESET_UNKNOWN; /* The counts decide. */
            assert_true(tide_histogram_eq(out.histograms[i], &want));
            before = samples->histograms[at + i];
        }
        at += count;
        tide_arena_reset(arena);
    }
    tide_buf_deinit(&chunk);
    tide_arena_free(arena);
    return chunks;
}

static void test_tsdb_chunk__floats_come_back(void **state)
{
    static const double odd[] = {0, -0.0, 1, 1e300, 5e-324, INFINITY, -INFINITY};
    uint64_t seed = 20261124;

    (void)state;
    for (int round = 0; round < 3000; round++) {
        const size_t count = 1 + random_below(&seed, MAX);
        const size_t kind = random_below(&seed, 5);
        const unsigned jitter = (unsigned)random_below(&seed, 24);
        int64_t times[MAX], time = (int64_t)(random_next(&seed) >> 20) - ((int64_t)1 << 43);
        double values[MAX];

        for (size_t i = 0; i < count; i++) {
            times[i] = time;
            time += 15000 + (int64_t)(random_next(&seed) >> (63 - jitter));
            if (round % 50 == 0 && i == 5)
                time += (int64_t)1 << 61; /* Timestamps with the greatest possible distance. */
            values[i] = kind == 0   ? (double)i
                        : kind == 1 ? odd[random_below(&seed, 7)]
                        : kind == 2 ? tide_value(random_next(&seed))
                        : kind == 3 ? 42.5
                                    : (double)random_below(&seed, 1000) / 7;
        }
        assert_int_equal(round_trip(&(struct tide_series_samples){
                             .times_ms = times, .values = values, .count = count}),
                         (count + TIDE_TSDB_CHUNK_SAMPLES_MAX - 1) / TIDE_TSDB_CHUNK_SAMPLES_MAX);
    }
}

static void test_tsdb_chunk__edges_of_each_width_of_time(void **state)
{
    static const int64_t changes[] = {0,       1,       -8191,  8192,  -8192,   8193,
                                      -65535,  65536,   -65536, 65537, 524288,  524289,
                                      -524287, -524288, 600000, -1,    1000000, -999};
    int64_t times[2 + sizeof(changes) / sizeof(changes[0])] = {0, 2000000};
    double values[2 + sizeof(changes) / sizeof(changes[0])] = {0};
    const size_t count = sizeof(times) / sizeof(times[0]);
    int64_t distance = 2000000;

    (void)state;
    for (size_t i = 2; i < count; i++) {
        distance += changes[i - 2];
        times[i] = times[i - 1] + distance;
    }
    (void)round_trip(
        &(struct tide_series_samples){.times_ms = times, .values = values, .count = count});
}

/* A series whose histograms mostly keep their layout and increase, with a few floats. */
static void test_tsdb_chunk__histograms_come_back(void **state)
{
    static struct random_histogram rooms[MAX];
    static struct tide_histogram made[MAX];
    const struct tide_histogram *list[MAX];
    int64_t times[MAX];
    double values[MAX];
    uint64_t seed = 4711;
    size_t chunks = 0, samples = 0;

    (void)state;
    for (int round = 0; round < 300; round++) {
        const size_t count = 1 + random_below(&seed, MAX);
        const bool integers = round % 2 == 0;

        for (size_t i = 0; i < count; i++) {
            times[i] = (i == 0 ? -5000 : times[i - 1]) + 15000 + (int64_t)random_below(&seed, 40);
            values[i] = (double)i;
            if (i == 0 || random_below(&seed, 20) == 0) {
                made[i] = random_histogram(&seed, integers, &rooms[i]);
            } else {
                rooms[i] = rooms[i - 1];
                made[i] = made[i - 1];
                if (made[i].reset == TIDE_RESET_YES)
                    made[i].reset = TIDE_RESET_UNKNOWN;
                if (made[i].positive_count > 0)
                    made[i].positive = rooms[i].buckets[0];
                if (made[i].positive_count > 0 && random_below(&seed, 30) > 0)
                    rooms[i].buckets[0][random_below(&seed, made[i].positive_count)] +=
                        (double)random_below(&seed, 100) + (integers ? 0 : 0.25);
                if (random_below(&seed, 50) == 0 && !tide_histogram_is_stale(&made[i]))
                    made[i].reset = (enum tide_counter_reset)random_below(&seed, 4);
                if (!tide_histogram_is_stale(&made[i]))
                    made[i].sum += 1.5;
            }
            list[i] = random_below(&seed, 100) == 0 ? NULL : &made[i];
        }
        chunks += round_trip(&(struct tide_series_samples){
            .times_ms = times, .values = values, .histograms = list, .count = count});
        samples += count;
    }
    assert_true(samples > 4 * chunks);
}

static void test_tsdb_chunk__a_reset_without_a_hint_is_detected(void **state)
{
    static const struct tide_bucket_span span = {0, 2};
    static const double counts[][2] = {{1, 2}, {2, 2}, {3, 1}};
    static const int64_t times[] = {0, 10, 20};
    struct tide_histogram h[3];
    const struct tide_histogram *list[3] = {&h[0], &h[1], &h[2]};
    const struct tide_series_samples samples = {.times_ms = times, .histograms = list, .count = 3};
    struct tide_buf out = {0};
    enum tide_tsdb_encoding encoding;

    (void)state;
    for (int i = 0; i < 3; i++)
        h[i] = (struct tide_histogram){.count = counts[i][0] + counts[i][1],
                                       .positive_spans = &span,
                                       .positive_span_count = 1,
                                       .positive = counts[i],
                                       .positive_count = 2};
    assert_int_equal(tide_tsdb_chunk_encode(&samples, 0, &encoding, &out), 2);
    assert_int_equal(out.ptr[2], 0);
    out.len = 0;
    assert_int_equal(tide_tsdb_chunk_encode(&samples, 2, &encoding, &out), 1);
    assert_int_equal(out.ptr[2], TSDB_RESET_YES);
    tide_buf_deinit(&out);
}

static void test_tsdb_chunk__errors_are_reported(void **state)
{
    /* Times 0, then 0 again; then one sample of two. */
    static const uint8_t same_time[] = {0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0};
    static const struct {
        struct tide_slice data;
        const char *word;
        unsigned encoding;
        enum tide_err err;
    } bad[] = {{{same_time, sizeof(same_time)}, "encoding 7", 7, TIDE_ERR_UNSUPPORTED},
               {{same_time, sizeof(same_time)}, "encoding 0", 0, TIDE_ERR_UNSUPPORTED},
               {{same_time, sizeof(same_time)},
                "not strictly increasing",
                TIDE_TSDB_XOR,
                TIDE_ERR_CORRUPT},
               {{same_time, 11}, "is truncated", TIDE_TSDB_XOR, TIDE_ERR_CORRUPT},
               {{same_time, 1}, "is truncated", TIDE_TSDB_XOR, TIDE_ERR_CORRUPT},
               {{NULL, 0}, "is truncated", TIDE_TSDB_XOR, TIDE_ERR_CORRUPT},
               {{same_time, 5}, "is truncated", TIDE_TSDB_HISTOGRAM, TIDE_ERR_CORRUPT}};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_samples out;

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        struct tide_diag diag = {""};

        assert_int_equal(
            tide_tsdb_chunk_decode(bad[i].encoding, bad[i].data, NULL, arena, &out, &diag),
            bad[i].err);
        assert_non_null(strstr(diag.text, bad[i].word));
    }
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_tsdb_chunk__floats_come_back),
        cmocka_unit_test(test_tsdb_chunk__edges_of_each_width_of_time),
        cmocka_unit_test(test_tsdb_chunk__histograms_come_back),
        cmocka_unit_test(test_tsdb_chunk__a_reset_without_a_hint_is_detected),
        cmocka_unit_test(test_tsdb_chunk__errors_are_reported),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
