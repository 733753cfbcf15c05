#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/model/push.h"

#include "support_histogram.h"
#include "support_labels.h"

#include "tide/base/file.h"
#include "tide/base/format.h"
#include "tide/base/mem.h"

#include <math.h>
#include <stdlib.h>

/* ---- A push that is known ---- */

static void fill(struct tide_push_builder *b)
{
    struct tide_label pairs[] = {label_of("__name__", "up"), label_of("job", "a")};
    struct tide_label trace[] = {label_of("trace_id", "7f")};
    struct tide_exemplar exemplar = {{trace, 1}, 1700000000123, tide_value_bits(0.25)};
    struct tide_metadata metadata = {TIDE_SLICE("up"), TIDE_KIND_GAUGE, TIDE_SLICE("Is it up?"),
                                     TIDE_SLICE("")};
    uint32_t fresh = tide_push_add_series(b, (struct tide_hash128){0x1122334455667788, 0x99aabb},
                                          (struct tide_labels){pairs, 2}) |
                     TIDE_PUSH_NEW;

    tide_push_add_sample(b, fresh, 1700000000000, tide_value_bits(1.0));
    tide_push_add_sample(b, 5, 1700000000000, TIDE_STALE_BITS);
    tide_push_add_sample(b, 6, 1700000000000, tide_value_bits(42.5));
    tide_push_add_sample(b, 0x7fffffff, 1700000015000, tide_value_bits(-0.0));
    tide_push_add_exemplar(b, fresh, &exemplar);
    tide_push_add_metadata(b, &metadata);
}

static void encode_known(struct tide_buf *out)
{
    struct tide_push_builder b = {0};

    assert_true(tide_push_builder_empty(&b));
    fill(&b);
    assert_false(tide_push_builder_empty(&b));
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("anonymous"), 1700000000500, out), TIDE_OK);
    tide_push_builder_deinit(&b);
}

static void read_golden(const char *path, struct tide_buf *out)
{
    assert_int_equal(tide_file_read(path, 1 << 20, out, NULL), TIDE_OK);
}

/* The golden files are of format level 6, and must stay readable. The same push of level 7 differs
 * only in the flag for its rules, which is the highest bit of the second byte. */
static void check_golden(const struct tide_buf *bytes, const char *path)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf golden = {0};
    struct tide_push push;

    read_golden(path, &golden);
    assert_int_equal(tide_push_decode(tide_buf_view(&golden), arena, &push), TIDE_OK);
    assert_false(push.has_rules_0_2);
    golden.ptr[1] |= 0x80;
    assert_int_equal(bytes->len, golden.len);
    assert_memory_equal(bytes->ptr, golden.ptr, golden.len);
    tide_buf_deinit(&golden);
    tide_arena_free(arena);
}

static void test_push__bytes_are_those_of_the_golden_file(void **state)
{
    struct tide_buf bytes = {0};

    (void)state;
    encode_known(&bytes);
    check_golden(&bytes, "test/golden/push_packed.bin");
    tide_buf_deinit(&bytes);
}

static void test_push__decodes_what_was_encoded(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf bytes = {0};
    struct tide_push p;

    (void)state;
    encode_known(&bytes);
    assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
    assert_true(tide_slice_eq(p.tenant, TIDE_SLICE("anonymous")));
    assert_int_equal(p.now_ms, 1700000000500);
    assert_int_equal(p.series_count, 1);
    assert_true(
        tide_hash128_eq(p.series[0].identity, (struct tide_hash128){0x1122334455667788, 0x99aabb}));
    assert_true(
        tide_slice_eq(tide_labels_get(p.series[0].labels, TIDE_SLICE("job")), TIDE_SLICE("a")));
    assert_int_equal(p.sample_count, 4);
    assert_int_equal(p.refs[0], TIDE_PUSH_NEW);
    assert_int_equal(p.refs[3], 0x7fffffff);
    assert_int_equal(p.times_ms[1], 1700000000000);
    assert_int_equal(p.times_ms[3], 1700000015000);
    assert_int_equal(p.bits[1], TIDE_STALE_BITS);
    assert_int_equal(p.bits[3], tide_value_bits(-0.0));
    assert_int_equal(p.exemplar_count, 1);
    assert_int_equal(p.exemplars[0].exemplar.ts_ms, 1700000000123);
    assert_int_equal(p.exemplars[0].exemplar.labels.count, 1);
    assert_int_equal(p.metadata_count, 1);
    assert_int_equal(p.metadata[0].kind, TIDE_KIND_GAUGE);
    assert_true(tide_slice_eq(p.metadata[0].help, TIDE_SLICE("Is it up?")));
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

/* ---- Columns of every shape ---- */

static int64_t next_time(uint64_t *seed, int shape, int64_t before)
{
    switch (shape) {
    case 0: /* One scrape. */
        return before;
    case 1: /* Targets one after the other. */
        return random_below(seed, 20) == 0 ? before + (int64_t)random_below(seed, 5000) : before;
    case 2: /* Series one after the other, many samples each. */
        return random_below(seed, 20) == 0 ? before - 300000 : before + 15000;
    default: /* Anything, the ends of the range too. */
        return random_below(seed, 9) == 0 ? INT64_MIN : (int64_t)random_next(seed);
    }
}

/* Returns a value of any form, or one near the limit between two forms. */
static uint64_t next_bits(uint64_t *seed)
{
    const uint64_t any = random_next(seed);
    const int64_t whole = (int64_t)(any >> (1 + any % 62)) * (any % 2 == 0 ? 1 : -1);

    switch (random_below(seed, 8)) {
    case 0:
        return any;
    case 1:
        return any << (any % 64);
    case 2:
        return tide_value_bits((double)whole / 100.0);
    case 3: /* One bit beside that. */
        return tide_value_bits((double)whole / 100.0) + 1 - any % 3;
    case 4:
        return tide_value_bits((double)((INT64_C(1) << (any % 63)) - (int64_t)(any >> 62)));
    case 5: {
        static const double ends[] = {0.0,
                                      -0.0,
                                      140737488355328.0,
                                      140737488355327.0,
                                      -140737488355327.0,
                                      1407374883553.27,
                                      1407374883553.28,
                                      INFINITY,
                                      -INFINITY,
                                      5e-324,
                                      0.005,
                                      -0.005};

        return any % 16 < 12 ? tide_value_bits(ends[any % 16]) : TIDE_STALE_BITS;
    }
    default:
        return tide_value_bits((double)whole);
    }
}

static void check_columns(uint64_t *seed, int shape, uint32_t count, struct tide_push_builder *b)
{
    struct tide_arena *arena = tide_arena_new(0);
    uint32_t *refs = tide_mem_array(count + 1, sizeof(*refs));
    int64_t *times = tide_mem_array(count + 1, sizeof(*times));
    uint64_t *bits = tide_mem_array(count + 1, sizeof(*bits));
    struct tide_buf bytes = {0};
    struct tide_push p;
    int64_t ts = 1700000000000;

    tide_push_builder_reset(b);
    for (uint32_t i = 0; i < count; i++) {
        ts = next_time(seed, shape, ts);
        refs[i] = shape == 1 && i > 0 && random_below(seed, 10) > 0
                      ? (refs[i - 1] + 1) & 0x7fffffff
                      : (uint32_t)random_next(seed) & 0x7fffffff;
        times[i] = ts;
        bits[i] = next_bits(seed);
        tide_push_add_sample(b, refs[i], times[i], bits[i]);
    }
    tide_buf_byte(&bytes, 1); /* Columns then stand at odd addresses. */
    assert_int_equal(tide_push_encode(b, TIDE_SLICE("t"), -1, &bytes), TIDE_OK);
    assert_true(bytes.len <= 32 + (size_t)count * 20); /* Never more than raw columns. */
    if (shape == 0 && count > 0)
        assert_true(bytes.len <= 32 + (size_t)count * 12);
    assert_int_equal(tide_push_decode((struct tide_slice){bytes.ptr + 1, bytes.len - 1}, arena, &p),
                     TIDE_OK);
    assert_int_equal(p.sample_count, count);
    if (count > 0) {
        assert_memory_equal(p.refs, refs, count * sizeof(*refs));
        assert_memory_equal(p.times_ms, times, count * sizeof(*times));
        assert_memory_equal(p.bits, bits, count * sizeof(*bits));
        assert_int_equal((uintptr_t)p.times_ms % alignof(int64_t), 0);
        assert_int_equal((uintptr_t)p.bits % alignof(uint64_t), 0);
    }
    tide_buf_deinit(&bytes);
    tide_mem_free(refs);
    tide_mem_free(times);
    tide_mem_free(bits);
    tide_arena_free(arena);
}

/* Samples like those of scrapes: series that were added together, targets that were scraped within
 * seconds, counts and hundredths. */
/* Whatever length the times have, the rest is as it was. */
static void test_push__gets_another_time(void **state)
{
    static const int64_t times[] = {0, 1700000000501, -1, INT64_MAX, INT64_MIN, 1700000000500};
    struct tide_buf bytes = {0}, known = {0};

    (void)state;
    encode_known(&bytes);
    encode_known(&known);
    for (size_t i = 0; i < sizeof(times) / sizeof(times[0]); i++) {
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_push p;

        assert_int_equal(tide_push_now_set(&bytes, times[i]), TIDE_OK);
        assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
        assert_true(p.now_ms == times[i]);
        tide_arena_free(arena);
    }
    assert_true(tide_slice_eq(tide_buf_view(&bytes), tide_buf_view(&known)));
    for (bytes.len = 0; bytes.len < 18; bytes.len++)
        assert_int_equal(tide_push_now_set(&bytes, 5), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&known);
}

static void test_push__a_usual_sample_takes_few_bytes(void **state)
{
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};
    uint64_t seed = 3;

    (void)state;
    for (uint32_t i = 0; i < 40; i++) {
        const double count = (double)random_below(&seed, 60000);

        tide_push_add_sample(&b, 1000 + i, 1700000000000 + (int64_t)random_below(&seed, 15000),
                             tide_value_bits(i % 4 == 0 ? count / 100 : count));
    }
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("anonymous"), 1700000020000, &bytes), TIDE_OK);
    assert_in_range(bytes.len, 1, 40 * 5 + 20);
    tide_buf_deinit(&bytes);
    tide_push_builder_deinit(&b);
}

static void test_push__columns_come_back_whatever_they_hold(void **state)
{
    struct tide_push_builder b = {0};
    uint64_t seed = 17;

    (void)state;
    for (int shape = 0; shape < 4; shape++) {
        check_columns(&seed, shape, 0, &b);
        check_columns(&seed, shape, 1, &b);
        for (int i = 0; i < 20; i++)
            check_columns(&seed, shape, (uint32_t)random_below(&seed, 700), &b);
    }
    tide_push_builder_deinit(&b);
}

/* ---- Histograms ---- */

static void fill_histograms(struct tide_push_builder *b)
{
    static const struct tide_bucket_span rule_range = {2, 2};
    static const double counts[] = {1, 2};
    const struct tide_histogram h = {.schema = 3,
                                     .count = 3,
                                     .sum = 4.5,
                                     .positive_spans = &rule_range,
                                     .positive_span_count = 1,
                                     .positive = counts,
                                     .positive_count = 2};
    const struct tide_histogram stale = {.sum = tide_value(TIDE_STALE_BITS)};

    fill(b);
    tide_push_add_histogram(b, TIDE_PUSH_NEW, 1700000000000, &h);
    tide_push_add_histogram(b, 9, 1700000015000, &stale);
}

static void test_push__histograms_come_back(void **state)
{
    struct tide_push_builder b = {0};
    struct tide_arena *arena = tide_arena_new(0);
    uint64_t seed = 31;

    (void)state;
    for (int round = 0; round < 50; round++) {
        uint32_t count = (uint32_t)random_below(&seed, 40);
        struct random_histogram rooms[40];
        struct tide_histogram sent[40];
        struct tide_buf bytes = {0};
        struct tide_push p;

        tide_push_builder_reset(&b);
        assert_true(tide_push_builder_empty(&b));
        for (uint32_t i = 0; i < count; i++) {
            sent[i] = random_histogram(&seed, i % 2 == 0, &rooms[i]);
            tide_push_add_histogram(&b, i, (int64_t)i * 7 - 9, &sent[i]);
        }
        assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 5, &bytes), TIDE_OK);
        assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
        assert_int_equal(p.sample_count, 0);
        assert_int_equal(p.histogram_count, count);
        for (uint32_t i = 0; i < count; i++) {
            struct tide_reader r = tide_reader(p.histograms[i]);
            struct tide_histogram h;

            assert_int_equal(p.histogram_refs[i], i);
            assert_int_equal(p.histogram_times_ms[i], (int64_t)i * 7 - 9);
            assert_int_equal(tide_histogram_decode(&r, arena, &h), TIDE_OK);
            assert_int_equal(r.rest.len, 0);
            assert_true(tide_histogram_eq(&h, &sent[i]));
        }
        tide_buf_deinit(&bytes);
        tide_arena_reset(arena);
    }
    tide_push_builder_deinit(&b);
    tide_arena_free(arena);
}

/* ---- Start timestamps ---- */

static void fill_starts(struct tide_push_builder *b)
{
    static const struct tide_histogram stale = {.sum = 0};

    fill(b);
    /* The start timestamp of the last sample. The others have none. */
    tide_push_start(b, 1699999990000);
    tide_push_add_sample(b, 8, 1700000015000, tide_value_bits(2));
    tide_push_add_histogram(b, 9, 1700000015000, &stale);
    tide_push_histogram_start(b, 1699999990000);
    tide_push_add_histogram(b, 10, 1700000015000, &stale);
}

static void test_push__starts_have_a_golden_file_of_their_own(void **state)
{
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};

    (void)state;
    fill_starts(&b);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("anonymous"), 1700000000500, &bytes), TIDE_OK);
    check_golden(&bytes, "test/golden/push_packed_starts.bin");
    tide_buf_deinit(&bytes);
    tide_push_builder_deinit(&b);
}

/* Checks that starts has the given start timestamps. 0 means none. */
static void check_starts(const int64_t *given, const int64_t *starts, uint32_t count)
{
    bool any = false;

    for (uint32_t i = 0; i < count; i++) {
        any = any || given[i] != 0;
        assert_int_equal(starts == NULL ? 0 : starts[i], given[i]);
    }
    if (!any)
        assert_null(starts);
}

static void test_push__starts_come_back(void **state)
{
    enum { MAX = 60 };
    struct tide_push_builder b = {0};
    struct tide_arena *arena = tide_arena_new(0);
    uint64_t seed = 37;

    (void)state;
    for (int round = 0; round < 400; round++) {
        const uint64_t one_in = 1 + random_below(&seed, 4) * 20;
        uint32_t samples = (uint32_t)random_below(&seed, MAX);
        uint32_t histograms = (uint32_t)random_below(&seed, MAX);
        int64_t given[2][MAX] = {{0}};
        struct tide_buf bytes = {0};
        struct tide_push p;

        tide_push_builder_reset(&b);
        for (uint32_t i = 0; i < samples; i++) {
            tide_push_add_sample(&b, i, (int64_t)i * 1000, i);
            if (random_below(&seed, one_in) == 0)
                tide_push_start(&b, given[0][i] = next_time(&seed, round % 4, 1700000000000));
        }
        for (uint32_t i = 0; i < histograms; i++) {
            struct random_histogram room;
            struct tide_histogram h = random_histogram(&seed, true, &room);

            tide_push_add_histogram(&b, i, (int64_t)i * 1000, &h);
            if (random_below(&seed, one_in) == 0)
                tide_push_histogram_start(&b,
                                          given[1][i] = next_time(&seed, round % 4, 1700000000000));
        }
        assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 5, &bytes), TIDE_OK);
        assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
        assert_int_equal(p.sample_count, samples);
        assert_int_equal(p.histogram_count, histograms);
        check_starts(given[0], p.starts_ms, samples);
        check_starts(given[1], p.histogram_starts_ms, histograms);
        tide_buf_deinit(&bytes);
        tide_arena_reset(arena);
    }
    tide_push_builder_deinit(&b);
    tide_arena_free(arena);
}

/* ---- Senders ---- */

static void fill_senders(struct tide_push_builder *b)
{
    const struct tide_slice none = {NULL, 0};
    const double count = 1;
    const struct tide_bucket_span rule_range = {0, 1};
    const struct tide_histogram h = {.count = count,
                                     .positive_spans = &rule_range,
                                     .positive_span_count = 1,
                                     .positive = &count,
                                     .positive_count = 1};

    tide_push_ha_replica(b, none, none); /* It says nothing new. */
    tide_push_add_sample(b, 1, 1000, 0);
    for (int i = 0; i < 2; i++) {
        tide_push_ha_replica(b, TIDE_SLICE("eu"), TIDE_SLICE("a"));
        tide_push_add_sample(b, 2, 1000 + i, 0);
    }
    tide_push_ha_replica(b, none, TIDE_SLICE("a"));
    tide_push_add_histogram(b, 3, 1000, &h);
    tide_push_ha_replica(b, none, none);
    tide_push_add_sample(b, 4, 1000, 0);
}

static void test_push__names_its_ha_replicas(void **state)
{
    static const struct {
        const char *cluster, *replica;
        uint32_t first_sample, first_histogram;
    } wanted[] = {{"eu", "a", 1, 0}, {"", "a", 3, 0}, {"", "", 3, 1}};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};
    struct tide_push p;

    (void)state;
    for (int i = 0; i < 3; i++) { /* The builder forgets them. */
        tide_buf_reset(&bytes);
        fill_senders(&b);
        assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &bytes), TIDE_OK);
        assert_int_equal(bytes.ptr[0], TIDE_PUSH_HA_KEPT);
        if (i < 2) /* A push of an earlier format level differs only in its kind. */
            bytes.ptr[0] = i == 0 ? TIDE_PUSH_HA_INTERVALS : TIDE_PUSH_HA_REPLICAS;
        assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
        assert_int_equal(p.has_rules_0_3, i == 0);
        assert_int_equal(p.keeps_replicas, i == 2);
        assert_int_equal(p.ha_replica_count, 3);
        for (size_t k = 0; k < 3; k++) {
            assert_true(tide_slice_eq(p.ha_replicas[k].cluster, tide_slice_str(wanted[k].cluster)));
            assert_true(tide_slice_eq(p.ha_replicas[k].replica, tide_slice_str(wanted[k].replica)));
            assert_int_equal(p.ha_replicas[k].first_sample, wanted[k].first_sample);
            assert_int_equal(p.ha_replicas[k].first_histogram, wanted[k].first_histogram);
        }
        tide_push_builder_reset(&b);
    }
    tide_push_builder_deinit(&b);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

/* ---- Rule ranges ---- */

/* Only 0.1.0 wrote such pushes. The file is also in the corpus of the fuzz target. */
#define GOLDEN_RULE_RANGE "fuzz/corpus/push/span"

static void test_push__has_the_range_of_its_rule_results(void **state)
{
    const struct tide_label labels[] = {label_of(TIDE_LABEL_METRIC, "r"), label_of("absent", "")};
    struct tide_arena *arena = tide_arena_new(1 << 20);
    struct tide_buf bytes = {0};
    struct tide_push p;

    (void)state;
    read_golden(GOLDEN_RULE_RANGE, &bytes);
    assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_OK);
    assert_true(p.replaces && p.results);
    assert_true(tide_labels_eq(p.rule_range->labels, (struct tide_labels){labels, 2}));
    assert_int_equal(p.rule_range->min_ms, -1000);
    assert_int_equal(p.rule_range->max_ms, 3000);
    assert_int_equal(p.rule_range->step_ms, 2000);
    for (size_t len = 0; len < bytes.len; len++)
        assert_int_equal(tide_push_decode((struct tide_slice){bytes.ptr, len}, arena, &p),
                         TIDE_ERR_CORRUPT);
    bytes.ptr[bytes.len - 2] = bytes.ptr[bytes.len - 1] = 0x80; /* No step ends there. */
    assert_int_equal(tide_push_decode(tide_buf_view(&bytes), arena, &p), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

/* ---- Versions ---- */

static enum tide_err decode(struct tide_slice bytes)
{
    struct tide_arena *arena = tide_arena_new(1 << 20);
    struct tide_push p;
    enum tide_err err = tide_push_decode(bytes, arena, &p);

    tide_arena_free(arena);
    return err;
}

static void test_push__a_new_version_waits_for_its_level(void **state)
{
    struct tide_buf before = {0}, after = {0};

    (void)state;
    setenv("TIDEMARK_TEST_NEXT_FORMAT", "no release can read this data", 1);
    encode_known(&before);
    tide_format_set(TIDE_FORMAT_LAST + 1);
    encode_known(&after);
    tide_format_set(TIDE_FORMAT_LAST);
    assert_int_equal(before.ptr[0], TIDE_PUSH_SAMPLES);
    assert_int_equal(after.ptr[0], TIDE_PUSH_KIND_LAST + 1);
    assert_int_equal(decode(tide_buf_view(&before)), TIDE_OK);
    assert_int_equal(decode(tide_buf_view(&after)), TIDE_OK);
    unsetenv("TIDEMARK_TEST_NEXT_FORMAT");
    assert_int_equal(decode(tide_buf_view(&before)), TIDE_OK);
    assert_int_equal(decode(tide_buf_view(&after)), TIDE_ERR_NEWER);
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
}

/* ---- Bad bytes ---- */

static void check_cuts(void (*make)(struct tide_push_builder *b))
{
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};

    make(&b);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("anonymous"), 1700000000500, &bytes), TIDE_OK);
    tide_push_builder_deinit(&b);
    for (size_t len = 0; len < bytes.len; len++) {
        /* Has exactly this size, so that the sanitizer detects a read beyond the end. */
        uint8_t *copy = tide_mem_alloc(len);

        memcpy(copy, bytes.ptr, len);
        assert_int_equal(decode((struct tide_slice){copy, len}), TIDE_ERR_CORRUPT);
        tide_mem_free(copy);
    }
    tide_buf_byte(&bytes, 0); /* Left over. */
    assert_int_equal(decode(tide_buf_view(&bytes)), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
}

static void test_push__every_cut_is_corrupt(void **state)
{
    (void)state;
    check_cuts(fill);
    check_cuts(fill_histograms);
    check_cuts(fill_starts);
    check_cuts(fill_senders);
}

static void test_push__changed_bytes_never_break_the_decoder(void **state)
{
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};
    uint64_t seed = 23;

    (void)state;
    fill_starts(&b);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &bytes), TIDE_OK);
    tide_push_builder_deinit(&b);
    for (int i = 0; i < 20000; i++) {
        size_t at = random_below(&seed, bytes.len);
        uint8_t before = bytes.ptr[at];
        enum tide_err err;

        bytes.ptr[at] = (uint8_t)random_next(&seed);
        err = decode(tide_buf_view(&bytes));
        if (bytes.ptr[0] > TIDE_PUSH_KIND_LAST && bytes.ptr[0] < 0x80)
            assert_int_equal(err, TIDE_ERR_NEWER);
        else
            assert_true(err == TIDE_OK || err == TIDE_ERR_CORRUPT);
        bytes.ptr[at] = before;
    }
    tide_buf_deinit(&bytes);
}

enum where { SAMPLE, EXEMPLAR, HISTOGRAM };

static void check_bad_ref(uint32_t ref, enum where where)
{
    const struct tide_histogram stale = {.sum = tide_value(TIDE_STALE_BITS)};
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};
    struct tide_exemplar e = {0};

    fill(&b);
    if (where == EXEMPLAR)
        tide_push_add_exemplar(&b, ref, &e);
    else if (where == HISTOGRAM)
        tide_push_add_histogram(&b, ref, 0, &stale);
    else
        tide_push_add_sample(&b, ref, 0, 0);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &bytes), TIDE_OK);
    assert_int_equal(decode(tide_buf_view(&bytes)), TIDE_ERR_CORRUPT);
    tide_buf_deinit(&bytes);
    tide_push_builder_deinit(&b);
}

static void test_push__refuses_new_series_that_it_does_not_bring(void **state)
{
    (void)state;
    check_bad_ref(TIDE_PUSH_NEW | 1, SAMPLE);
    check_bad_ref(UINT32_MAX, SAMPLE);
    check_bad_ref(TIDE_PUSH_NEW | 1, EXEMPLAR);
    check_bad_ref(TIDE_PUSH_NEW | 1, HISTOGRAM);
}

static void test_push__refuses_a_count_that_the_bytes_cannot_hold(void **state)
{
    /* Version, samples only, tenant "", now 0, 2^31 of them. */
    static const uint8_t many[] = {4, 2, 0, 0, 0x80, 0x80, 0x80, 0x80, 0x08, 1, 2, 3};
    /* Version, samples only, tenant "", now 0, 1000 of them. */
    static const uint8_t bytes[] = {4, 2, 0, 0, 0xe8, 0x07, 0, 0, 0xe8, 0x07, 0, 0, 0xe8, 0x07, 0};

    (void)state;
    assert_int_equal(decode((struct tide_slice){many, sizeof(many)}), TIDE_ERR_CORRUPT);
    assert_int_equal(decode((struct tide_slice){bytes, sizeof(bytes)}), TIDE_ERR_CORRUPT);
}

static void test_push__refuses_to_encode_what_no_frame_holds(void **state)
{
    struct tide_push_builder b = {0};
    struct tide_buf bytes = {0};
    uint64_t seed = 41;

    (void)state;
    for (uint32_t i = 0; i < TIDE_PUSH_BYTES_MAX / 12; i++)
        tide_push_add_sample(&b, (uint32_t)random_next(&seed) & 0x7fffffff,
                             (int64_t)random_next(&seed), random_next(&seed));
    assert_true(tide_push_builder_fits(&b)); /* Timestamps are counted only when they are coded. */
    tide_buf_byte(&bytes, 9);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &bytes), TIDE_ERR_TOO_LARGE);
    assert_int_equal(bytes.len, 1);
    tide_buf_deinit(&bytes);
    tide_push_builder_deinit(&b);
}

/* Metadata of one-letter metrics: 5 bytes each, and over ten times that when decoded. */
static void test_push__refuses_to_encode_what_cannot_be_decoded(void **state)
{
    struct tide_metadata metadata = {.metric = TIDE_SLICE("a")};
    struct tide_arena *arena = tide_arena_new(2 * TIDE_PUSH_DECODED_BYTES_MAX);
    struct tide_push_builder b = {0};
    struct tide_buf out = {0};
    struct tide_push push;

    (void)state;
    assert_non_null(arena);
    while (tide_push_builder_fits(&b))
        tide_push_add_metadata(&b, &metadata);
    assert_true(b.metadata.len < TIDE_PUSH_BYTES_MAX / 2);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &out), TIDE_ERR_TOO_LARGE);
    assert_int_equal(out.len, 0);

    tide_push_builder_reset(&b);
    for (size_t i = 0; i < TIDE_PUSH_DECODED_BYTES_MAX / sizeof(metadata); i++)
        tide_push_add_metadata(&b, &metadata);
    assert_int_equal(tide_push_encode(&b, TIDE_SLICE("t"), 0, &out), TIDE_OK);
    assert_int_equal(tide_push_decode(tide_buf_view(&out), arena, &push), TIDE_OK);
    tide_push_builder_deinit(&b);
    tide_buf_deinit(&out);
    tide_arena_free(arena);
}

static void test_push__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        struct tide_push_builder b = {0};
        struct tide_buf bytes = {0};
        struct tide_arena *arena = tide_arena_new(0);
        struct tide_push p;
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        fill_histograms(&b);
        err = tide_push_encode(&b, TIDE_SLICE("t"), 0, &bytes);
        if (err == TIDE_OK)
            err = tide_push_decode(tide_buf_view(&bytes), arena, &p);
        fired = tide_test_mem_fired();
        tide_test_mem_fail_nth(0);
        assert_int_equal(err, fired ? TIDE_ERR_NO_MEMORY : TIDE_OK);
        tide_buf_deinit(&bytes);
        tide_push_builder_deinit(&b);
        tide_arena_free(arena);
        if (!fired)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_push__bytes_are_those_of_the_golden_file),
        cmocka_unit_test(test_push__decodes_what_was_encoded),
        cmocka_unit_test(test_push__gets_another_time),
        cmocka_unit_test(test_push__columns_come_back_whatever_they_hold),
        cmocka_unit_test(test_push__a_usual_sample_takes_few_bytes),
        cmocka_unit_test(test_push__histograms_come_back),
        cmocka_unit_test(test_push__starts_have_a_golden_file_of_their_own),
        cmocka_unit_test(test_push__starts_come_back),
        cmocka_unit_test(test_push__names_its_ha_replicas),
        cmocka_unit_test(test_push__has_the_range_of_its_rule_results),
        cmocka_unit_test(test_push__a_new_version_waits_for_its_level),
        cmocka_unit_test(test_push__every_cut_is_corrupt),
        cmocka_unit_test(test_push__changed_bytes_never_break_the_decoder),
        cmocka_unit_test(test_push__refuses_new_series_that_it_does_not_bring),
        cmocka_unit_test(test_push__refuses_a_count_that_the_bytes_cannot_hold),
        cmocka_unit_test(test_push__refuses_to_encode_what_no_frame_holds),
        cmocka_unit_test(test_push__refuses_to_encode_what_cannot_be_decoded),
        cmocka_unit_test(test_push__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
