/* Reading only the samples next to the ends of windows: every window must look as if all samples
 * had been read. The series are in several blocks, which may overlap. */
#include "support_rounds.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/promql/engine.h"
#include "tide/source/merge.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define TENANT TIDE_SLICE("t")
#define SERIES 12u
#define SAMPLES 3000u
#define BLOCKS_MAX 4u
#define WINDOWS_MAX 200u
#define WEEKS_SAMPLES 80000u

static uint64_t seed;

static uint64_t draw(uint64_t below)
{
    seed = seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (seed >> 33) % below;
}

/* ---- Series ---- */

struct model {
    int64_t times_ms[SAMPLES];
    double values[SAMPLES];
    int64_t starts_ms[SAMPLES];
    bool has_starts;
};
static struct model models[SERIES];

/* Series 0 to 3 are counters, 4 to 7 counters with resets and markers, 8 to 11 gauges. Half of them
 * share their timestamps. */
static void models_init(void)
{
    for (size_t s = 0; s < SERIES; s++) {
        struct model *m = &models[s];
        const bool is_late = s % 4 == 3;
        int64_t now_ms = s % 2 == 0 ? 0 : (int64_t)draw(1000);
        double v = (double)draw(1000);

        m->has_starts = s == 2;
        for (size_t i = 0; i < SAMPLES; i++) {
            now_ms += 1000 + (is_late ? (int64_t)draw(5) : 0) +
                      (s % 2 == 1 && draw(400) == 0 ? 70000 : 0);
            v += s == 3 && draw(20) > 0 ? 0 : (double)draw(50);
            if (s >= 4 && s < 8 && draw(700) == 0)
                v = (double)draw(3);
            if (s >= 8)
                v = (double)draw(2000) / 100 - 10;
            m->times_ms[i] = now_ms;
            m->values[i] = s == 9 ? v / 3 : v;
            m->starts_ms[i] = 1;
            if (s >= 4 && s < 9 && draw(500) == 0)
                m->values[i] = draw(3) == 0 ? NAN : tide_value(TIDE_STALE_BITS);
        }
    }
}

static struct tide_block_builder *builder_begin(char path[64], int64_t slice_ms)
{
    const struct tide_block_builder_options options = {
        .tenant = TENANT, .level = 1, .slice_ms = slice_ms};
    struct tide_block_builder *builder;
    struct tide_diag diag = {""};

    (void)snprintf(path, 64, "/tmp/test-ends-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, &diag), TIDE_OK);
    return builder;
}

static void builder_series(struct tide_block_builder *builder, size_t s)
{
    const struct tide_label label = {TIDE_SLICE("n"), {(const uint8_t *)"abcdefghijkl" + s, 1}};
    const struct tide_labels labels = {&label, 1};
    struct tide_diag diag = {""};

    assert_int_equal(
        tide_block_builder_series(builder, tide_labels_identity(TENANT, labels, 0), labels, &diag),
        TIDE_OK);
}

static struct tide_block *builder_end(struct tide_block_builder *builder, const char *path,
                                      struct tide_block_cache *cache)
{
    struct tide_block_info info;
    struct tide_block *block;
    struct tide_diag diag = {""};
    struct tide_blob blob;

    assert_int_equal(tide_block_builder_finish(builder, &info, &diag), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, cache, &block, &diag), TIDE_OK);
    (void)unlink(path);
    return block;
}

/* Writes the samples with from_ms <= time < to_ms, or each third of them. */
static struct tide_block *block_of(int64_t from_ms, int64_t to_ms, bool thirds,
                                   struct tide_block_cache *cache)
{
    char path[64];
    struct tide_block_builder *builder = builder_begin(path, 400000);
    struct tide_diag diag = {""};

    for (size_t s = 0; s < SERIES; s++) {
        const struct model *m = &models[s];
        struct model input = {.has_starts = m->has_starts};
        struct tide_series_samples samples = {.times_ms = input.times_ms, .values = input.values};

        if (m->has_starts)
            samples.starts_ms = input.starts_ms;
        for (size_t i = 0; i < SAMPLES; i++) {
            if (m->times_ms[i] < from_ms || m->times_ms[i] >= to_ms || (thirds && i % 3 != 0))
                continue;
            input.times_ms[samples.count] = m->times_ms[i];
            input.starts_ms[samples.count] = m->starts_ms[i];
            input.values[samples.count++] = m->values[i];
        }
        builder_series(builder, s);
        assert_int_equal(tide_block_builder_add(builder, &samples, &diag), TIDE_OK);
    }
    return builder_end(builder, path, cache);
}

/* ---- Windows ---- */

/* Holds all that a function can see of a window. */
struct seen {
    int64_t first_ms, last_ms;
    uint64_t first, last; /* Bits of the values. */
    double before_resets; /* The sum of all values that a reset followed. */
    double least;
    uint32_t samples, first_weight;
};

/* Looks at the window (start_ms, end_ms]. Without markers if it belongs to a counter. */
static struct seen look(const struct tide_series_samples *s, int64_t start_ms, int64_t end_ms,
                        bool is_counter)
{
    struct seen seen = {0};
    double before = NAN;
    bool any = false;

    for (size_t i = 0; i < s->count; i++) {
        const double v = s->values[i];

        if (is_counter && tide_value_is_stale(v))
            continue;
        if (s->times_ms[i] <= start_ms || s->times_ms[i] > end_ms)
            continue;
        if (!any) {
            seen.first_ms = s->times_ms[i];
            seen.first = tide_value_bits(v);
            seen.first_weight = tide_samples_raw(s, i);
        } else if (is_counter && v < before) {
            seen.before_resets += before;
        }
        any = true;
        seen.samples += tide_samples_raw(s, i);
        seen.last_ms = s->times_ms[i];
        seen.last = tide_value_bits(v);
        seen.least = seen.samples == tide_samples_raw(s, i) ? v : fmin(seen.least, v);
        before = v;
    }
    if (!is_counter) { /* Only the last sample is needed. */
        seen.first_ms = 0;
        seen.first = 0;
        seen.samples = seen.first_weight = 0;
    }
    return seen;
}

static void expect_same(const struct tide_series_samples *needed,
                        const struct tide_series_samples *all,
                        const struct tide_window_edges *edges, int64_t range_ms)
{
    assert_int_equal(tide_samples_all(needed), all->count);
    for (size_t i = 0; needed->no_nan && i < needed->count; i++)
        assert_true(!isnan(needed->values[i]));
    for (size_t i = 0; i < edges->count; i++) {
        const bool is_counter = edges->start_ms != NULL;
        const int64_t end_ms = edges->end_ms[i], start_ms = end_ms - range_ms;
        const struct seen want = look(all, start_ms, end_ms, is_counter),
                          got = look(needed, start_ms, end_ms, is_counter);

        if (tide_window_edges_find_resets(edges)) /* Only the samples after the first one count. */
            assert_int_equal(got.samples - got.first_weight, want.samples - want.first_weight);
        else
            assert_int_equal(got.samples, want.samples);
        assert_int_equal(got.last_ms, want.last_ms);
        if (edges->summary == TIDE_WINDOW_MIN) {
            assert_true(got.least == want.least || (isnan(got.least) && isnan(want.least)));
            continue;
        }
        assert_int_equal(got.first_ms, want.first_ms);
        assert_true(got.first == want.first);
        assert_true(got.last == want.last);
        assert_true(edges->summary == TIDE_WINDOW_COUNT || got.before_resets == want.before_resets);
    }
}

/* ---- Tests ---- */

struct blocks {
    struct tide_block_cache *cache;
    struct tide_block *of[BLOCKS_MAX];
    size_t count;
};

static struct tide_series_set *merge(const struct blocks *b, struct tide_query_limits *limits,
                                     const struct tide_tombstone *tombstones, size_t count)
{
    const struct tide_merge_options options = {
        .tenant = TENANT, .tombstones = tombstones, .tombstone_count = count, .limits = limits};
    const struct tide_select select = {
        .tenant = TENANT, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_merge_input inputs[BLOCKS_MAX];
    struct tide_series_set *set;

    for (size_t i = 0; i < b->count; i++) {
        inputs[i] = (struct tide_merge_input){.index = i + 1};
        assert_int_equal(tide_block_select(b->of[i], &select, limits, &inputs[i].set), TIDE_OK);
    }
    assert_int_equal(tide_merge_sets(&options, inputs, b->count, &set), TIDE_OK);
    assert_int_equal(set->count, SERIES);
    return set;
}

/* Reads all series, some at a time, with all samples and with the needed ones. Returns how many
 * samples were omitted. */
static size_t read_both(const struct blocks *b, const struct tide_window_edges *edges,
                        int64_t range_ms, const struct tide_tombstone *tombstones,
                        size_t tombstone_count)
{
    struct tide_query_limits all_limits = {0}, needed_limits = {0};
    struct tide_series_set *all_set = merge(b, &all_limits, tombstones, tombstone_count),
                           *needed_set = merge(b, &needed_limits, tombstones, tombstone_count);
    struct tide_batch all = {.arena = tide_arena_new(0), .keeps = true},
                      needed = {.arena = tide_arena_new(0), .keeps = true};
    const size_t step = 1 + draw(SERIES);
    const int64_t mint_ms = edges->end_ms[0] - range_ms + 1,
                  maxt_ms = edges->end_ms[edges->count - 1];
    size_t left_out = 0;

    for (size_t first = 0, count; first < SERIES; first += count) {
        count = SERIES - first < step ? SERIES - first : step;
        all.ahead = needed.ahead = SERIES - first - count;
        needed.edges = edges;
        assert_int_equal(all_set->ops->read(all_set, first, count, mint_ms, maxt_ms, &all),
                         TIDE_OK);
        assert_int_equal(needed_set->ops->read(needed_set, first, count, mint_ms, maxt_ms, &needed),
                         TIDE_OK);
        for (size_t i = 0; i < count; i++) {
            expect_same(&needed.series[i], &all.series[i], edges, range_ms);
            left_out += all.series[i].count - needed.series[i].count;
        }
    }
    assert_int_equal(needed_limits.samples, all_limits.samples);
    tide_batch_end(&all);
    tide_batch_end(&needed);
    tide_arena_free(all.arena);
    tide_arena_free(needed.arena);
    all_set->ops->free(all_set);
    needed_set->ops->free(needed_set);
    assert_int_equal(all_limits.memory_bytes, 0);
    assert_int_equal(needed_limits.memory_bytes, 0);
    return left_out;
}

static void blocks_end(struct blocks *b)
{
    for (size_t i = 0; i < b->count; i++)
        tide_block_unref(b->of[i]);
    tide_block_cache_free(b->cache);
}

static void test_window_edges__windows_look_as_with_all_samples(void **state)
{
    size_t left_out = 0;

    (void)state;
    for (uint64_t round = 0; round < TEST_INPUT_ROUNDS(60); round++) {
        const struct tide_tombstone tombstone = {
            .index = 2, .tenant = TENANT, .min_ms = 500000, .max_ms = 700000 + (int64_t)round};
        int64_t end_ms[WINDOWS_MAX], start_ms[WINDOWS_MAX], begin_ms = 0;
        const int64_t step_ms = 1 + (int64_t)draw(200000), from_ms = (int64_t)draw(1000000),
                      range_ms = draw(3) == 0 ? step_ms : 1 + (int64_t)draw(400000);
        struct tide_window_edges edges = {.end_ms = end_ms, .count = 1 + draw(WINDOWS_MAX)};
        struct blocks b = {.count = 0};

        seed = round + 1;
        models_init();
        assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
        for (size_t i = 0; i < 1 + round % 3; i++) {
            const int64_t to_ms = i == round % 3 ? INT64_MAX : begin_ms + 900000;

            b.of[b.count++] = block_of(begin_ms, to_ms, false, b.cache);
            begin_ms = to_ms;
        }
        if (round % 5 == 4)
            b.of[b.count++] = block_of(800000, 1000000, true, b.cache);
        for (size_t i = 0; i < edges.count; i++) {
            end_ms[i] = from_ms + (int64_t)i * step_ms;
            start_ms[i] = end_ms[i] - range_ms;
        }
        edges.start_ms = round % 2 == 0 ? start_ms : NULL;
        if (round % 4 == 0)
            edges.summary = round % 8 == 0 ? TIDE_WINDOW_MIN : TIDE_WINDOW_COUNT;
        /* The second time, the blocks have changed their pages, which are read often. */
        for (int time = 0; time < 2; time++)
            left_out += read_both(&b, &edges, range_ms, &tombstone, round % 7 == 6);
        blocks_end(&b);
    }
    assert_true(left_out > TEST_INPUT_ROUNDS(60) * SERIES * SAMPLES / 4);
}

/* The last chunk of series 4 has a single sample, a marker. It is needed anyway, so nothing is
 * added for it. */
static void test_window_edges__a_marker_alone_in_its_chunk_is_noticed(void **state)
{
    const int64_t start_ms[] = {0, 200000, 400000, 600000},
                  end_ms[] = {400000, 600000, 800000, 1000000};
    const struct tide_window_edges edges = {.end_ms = end_ms, .start_ms = start_ms, .count = 4};
    struct blocks b = {.count = 1};

    (void)state;
    seed = 1;
    models_init();
    for (size_t i = 0; i < SAMPLES; i++) /* No resets: other chunks are not read whole. */
        models[4].values[i] = (double)i;
    assert_int_equal(models[4].times_ms[799], 800000);
    models[4].values[799] = tide_value(TIDE_STALE_BITS);
    assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
    b.of[0] = block_of(0, 800001, false, b.cache);
    assert_true(read_both(&b, &edges, 400000, NULL, 0) > 0);
    blocks_end(&b);
}

/* Blocks of the last series overlap, so it is read again. It was read ahead, together with series
 * that were handed out before. Each sample counts once, as read_both() checks. */
static void test_window_edges__samples_that_are_read_again_count_once(void **state)
{
    const int64_t late_ms = 4000000;
    int64_t end_ms[20];
    const struct tide_window_edges edges = {.end_ms = end_ms, .count = 20};
    size_t left_out = 0;

    (void)state;
    seed = 1;
    models_init();
    for (size_t i = 0; i < SAMPLES; i++)
        models[SERIES - 1].times_ms[i] += late_ms;
    for (int i = 0; i < 20; i++)
        end_ms[i] = (i + 1) * (late_ms / 10);
    for (seed = 1; seed < 9; seed++) { /* Different numbers of series at a time. */
        const uint64_t before = seed;
        struct blocks b = {.count = 2};

        assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
        b.of[0] = block_of(0, INT64_MAX, false, b.cache);
        b.of[1] = block_of(late_ms, INT64_MAX, true, b.cache);
        left_out += read_both(&b, &edges, 300000, NULL, 0);
        blocks_end(&b);
        seed = before;
    }
    assert_true(left_out > 0);
}

/* ---- Queries ---- */

static enum tide_err select_merged(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    (void)select;
    (void)diag;
    *out = merge(context, limits, NULL, 0);
    return TIDE_OK;
}

static bool same_values(const struct tide_result_series *a, const struct tide_result_series *b)
{
    if (a->count != b->count || !tide_labels_eq(a->labels, b->labels))
        return false;
    for (size_t i = 0; i < a->count; i++) {
        if (tide_result_has(a, i) != tide_result_has(b, i))
            return false;
        if (tide_result_has(a, i) && (!isnan(a->values[i]) || !isnan(b->values[i])) &&
            tide_value_bits(a->values[i]) != tide_value_bits(b->values[i]))
            return false;
    }
    return true;
}

/* Statistics need all samples, so the same query with them gives the expected result. */
static void test_window_edges__queries_answer_as_with_all_samples(void **state)
{
    /* Each with a duration in between. */
    static const char *const queries[][2] = {
        {"{n=~\".\"} offset ", ""},
        {"timestamp({n=~\".\"} offset ", ")"},
        {"rate({n=~\".\"}[", "])"},
        {"increase({n=~\".\"}[", "] offset 77s)"},
        {"sum(rate({n=~\".\"}[", "]))"},
        {"rate({n=~\".\"}[", "] @ 1500)"},
        {"max_over_time(rate({n=~\".\"}[", "])[20m:5m])"},
        {"avg_over_time({n=~\".\"}[", "])"},
        {"max_over_time({n=~\".\"}[", "] offset 3m)"},
        {"quantile_over_time(0.9, {n=~\".\"}[", "])"},
        {"stddev_over_time({n=~\".\"}[", "])"},
        {"count_over_time({n=~\".\"}[", "])"},
        {"sum_over_time({n=~\".\"}[", "])"},
        {"min_over_time({n=~\".\"}[", "])"},
        {"first_over_time({n=~\".\"}[", "])"},
        {"ts_of_first_over_time({n=~\".\"}[", "])"},
        {"delta({n=~\".\"}[", "])"},
        {"last_over_time({n=~\".\"}[", "])"},
    };
    const size_t query_count = sizeof(queries) / sizeof(queries[0]);
    const struct tide_engine_options options = {.threads = 2};
    struct tide_engine *engine;

    (void)state;
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    for (uint64_t round = 0; round < TEST_INPUT_ROUNDS(200); round++) {
        struct blocks b = {.count = 1 + round % 3};
        const struct tide_source source = {.context = &b, .select = select_merged};
        struct tide_engine_result *results[2];
        struct tide_engine_params params = {.tenant = TENANT};
        int64_t begin_ms = 0;
        char expr[80];

        seed = round + 1;
        models_init();
        assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
        for (size_t i = 0; i < b.count; i++) {
            const int64_t to_ms =
                i + 1 == b.count ? INT64_MAX : begin_ms + 1 + (int64_t)draw(1500000);

            b.of[i] = block_of(begin_ms, to_ms, false, b.cache);
            begin_ms = to_ms;
        }
        if (draw(4) == 0)
            b.of[b.count++] = block_of((int64_t)draw(2000000), INT64_MAX, true, b.cache);
        (void)snprintf(expr, sizeof(expr), "%s%us%s", queries[round % query_count][0],
                       1 + (unsigned)draw(1000), queries[round % query_count][1]);
        params.expr = tide_slice_str(expr);
        params.start_ms = (int64_t)draw(1500000);
        params.end_ms = params.start_ms + (int64_t)draw(3000000);
        params.step_ms = 1000 + (int64_t)draw(600000);
        for (int all = 0; all < 2; all++) {
            struct tide_diag diag = {""};

            params.wants_sample_stats = all == 1;
            if (tide_engine_query(engine, &params, &source, NULL, &results[all], &diag) != TIDE_OK)
                fail_msg("%s: %s", expr, diag.text);
        }
        assert_int_equal(results[0]->series_count, results[1]->series_count);
        for (size_t i = 0; i < results[0]->series_count; i++)
            if (!same_values(&results[0]->series[i], &results[1]->series[i]))
                fail_msg("%s, round %u: series %zu differs", expr, (unsigned)round, i);
        tide_engine_result_free(results[0]);
        tide_engine_result_free(results[1]);
        blocks_end(&b);
    }
    tide_engine_free(engine);
}

/* Returns the sum of a series whose value is always 1, over a window that has all blocks. */
static int sum_of_ones(const struct blocks *b)
{
    /* Both edges are in the slice of the samples, so no summary is used. */
    const int64_t start_ms = 1, end_ms = 300000;
    const struct tide_window_edges edges = {
        .start_ms = &start_ms, .end_ms = &end_ms, .count = 1, .summary = TIDE_WINDOW_SUM};
    struct tide_query_limits limits = {0};
    struct tide_series_set *set = merge(b, &limits, NULL, 0);
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true, .edges = &edges};
    double sum = 0;

    assert_int_equal(set->ops->read(set, 0, 1, start_ms + 1, end_ms, &batch), TIDE_OK);
    for (size_t i = 0; i < batch.series[0].count; i++)
        sum += batch.series[0].values[i];
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
    return (int)sum;
}

/* A run that is reduced has the time of its last sample. What it overlaps may end before that. */
static void test_window_edges__an_overlap_within_the_first_run_counts_once(void **state)
{
    struct blocks b = {.count = 2};

    (void)state;
    for (size_t s = 0; s < SERIES; s++) {
        models[s].has_starts = false;
        for (size_t i = 0; i < SAMPLES; i++) {
            models[s].times_ms[i] = (int64_t)(i * 1000 + i % 3);
            models[s].values[i] = 1;
        }
    }
    assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
    b.of[0] = block_of(100000, 105000, false, b.cache);
    b.of[1] = block_of(100000, 200000, false, b.cache);
    assert_int_equal(sum_of_ones(&b), 100);
    blocks_end(&b);
}

/* Writes two weeks of counters. The first one rises, the others often fall. */
static struct tide_block *weeks_of(struct tide_block_cache *cache)
{
    static int64_t times_ms[WEEKS_SAMPLES];
    static double values[WEEKS_SAMPLES];
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .count = WEEKS_SAMPLES};
    char path[64];
    struct tide_block_builder *builder = builder_begin(path, 86400000);
    struct tide_diag diag = {""};

    for (size_t s = 0; s < SERIES; s++) {
        for (size_t i = 0; i < WEEKS_SAMPLES; i++) {
            times_ms[i] = (int64_t)i * 15000;
            values[i] = (double)(s == 0 ? i : i % 100);
        }
        builder_series(builder, s);
        assert_int_equal(tide_block_builder_add(builder, &samples, &diag), TIDE_OK);
    }
    return builder_end(builder, path, cache);
}

/* Few samples of the first series are needed, but nearly all of the others. These are not read
 * together because of that. */
static void test_window_edges__series_that_need_all_take_no_more_memory(void **state)
{
    struct tide_engine_params params = {.expr = TIDE_SLICE("sum(rate({n=~\".+\"}[1h]))"),
                                        .tenant = TENANT,
                                        .start_ms = 3600000,
                                        .end_ms = INT64_C(15000) * WEEKS_SAMPLES,
                                        .step_ms = 3600000};
    const struct tide_engine_options options = {.threads = 1};
    struct tide_query_limits limits[2] = {{0}, {0}};
    struct tide_engine_result *results[2];
    struct tide_engine *engine;
    struct tide_diag diag;
    struct blocks b = {.count = 1};
    const struct tide_source source = {.context = &b, .select = select_merged};

    (void)state;
    assert_int_equal(tide_block_cache_new(1 << 24, &b.cache), TIDE_OK);
    b.of[0] = weeks_of(b.cache);
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    for (int i = 0; i < 2; i++) {
        params.wants_sample_stats = i == 1; /* Reads all samples. */
        assert_int_equal(
            tide_engine_query(engine, &params, &source, &limits[i], &results[i], &diag), TIDE_OK);
        assert_int_equal(results[i]->series_count, 1);
    }
    assert_memory_equal(results[0]->series[0].values, results[1]->series[0].values,
                        results[1]->series[0].count * sizeof(double));
    assert_true(limits[0].memory_peak_bytes < 2 * limits[1].memory_peak_bytes);
    tide_engine_result_free(results[0]);
    tide_engine_result_free(results[1]);
    tide_engine_free(engine);
    blocks_end(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_window_edges__a_marker_alone_in_its_chunk_is_noticed),
        cmocka_unit_test(test_window_edges__windows_look_as_with_all_samples),
        cmocka_unit_test(test_window_edges__samples_that_are_read_again_count_once),
        cmocka_unit_test(test_window_edges__queries_answer_as_with_all_samples),
        cmocka_unit_test(test_window_edges__an_overlap_within_the_first_run_counts_once),
        cmocka_unit_test(test_window_edges__series_that_need_all_take_no_more_memory),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
