/* Queries that use the summaries of blocks must have the same bits as those that read all samples.
 * Times are small numbers, so that samples, slices and windows often have the same borders. */
#include "support_rounds.h"
#include "tide/base/metrics.h"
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
#define SERIES 16u
#define SAMPLES 5000u
#define BLOCKS_MAX 4u
/* Series have about this length, and begin before 1970. */
#define LENGTH_MS 20000
#define BEGIN_MS (-3000)
/* This many series of noise come first. They leave room for all summaries. */
#define BALLAST 6u
/* The header, the tables of pages and the footer of these blocks take less than this. */
#define FRAMING_BYTES_MAX 1000u

enum shape { COUNTER, RESTARTING, NATURAL, SIGNED, FRACTIONS, CONSTANT, LARGE, SHAPES };

static struct model {
    int64_t times_ms[SAMPLES], starts_ms[SAMPLES];
    double values[SAMPLES];
    const struct tide_histogram *histograms[SAMPLES];
} models[SERIES];

struct world {
    struct tide_block *blocks[BLOCKS_MAX];
    size_t count, tombstone_count;
    struct tide_tombstone tombstone;
};

static uint64_t seed;

static int64_t draw(int64_t below)
{
    seed = seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (int64_t)(seed >> 33) % below;
}

static double value_after(enum shape shape, double before)
{
    switch (shape) {
    case COUNTER:
        return before + (double)draw(50) / 10;
    case RESTARTING:
        return (double)draw(50) + (draw(800) == 0 ? 0 : before);
    case NATURAL:
        return (double)draw(100000);
    case SIGNED:
        return (double)-draw(500);
    case FRACTIONS:
        return (double)draw(2000) / 7;
    case LARGE: /* Sums are exact in some blocks, but not in all together. */
        return (double)(draw(1 << 30) * 4001);
    default:
        return before;
    }
}

/* A tame model has floats of one shape without special values. */
static void model_init(struct model *m, enum shape shape, bool is_tame)
{
    static const struct tide_histogram histogram = {.count = 1, .zero_count = 1};
    const double stale = tide_value(TIDE_STALE_BITS),
                 specials[] = {stale, stale, stale, NAN, -0.0, INFINITY, 0.1};
    const bool jitters = draw(2) == 0, has_specials = !is_tame && draw(2) == 0,
               has_starts = !is_tame && draw(5) == 0;
    int64_t now_ms = BEGIN_MS, start_ms = 0;
    double v = (double)draw(3);

    for (size_t i = 0; i < SAMPLES; i++) {
        now_ms += !jitters ? 4 : draw(900) == 0 ? 1 + draw(900) : 1 + draw(6);
        if (!is_tame && draw(8000) == 0)
            shape = (enum shape)draw(SHAPES);
        if (has_starts && draw(1500) == 0)
            start_ms = now_ms - 1;
        v = value_after(shape, v);
        m->times_ms[i] = now_ms;
        m->starts_ms[i] = start_ms;
        m->histograms[i] = !is_tame && draw(50000) == 0 ? &histogram : NULL;
        /* More of them are next to the borders of slices. */
        m->values[i] = has_specials && draw((now_ms - BEGIN_MS + 4) % 100 < 8 ? 100 : 2000) == 0
                           ? specials[draw(7)]
                           : v;
    }
}

static void series_add(struct tide_block_builder *builder, char name,
                       const struct tide_series_samples *samples)
{
    const struct tide_label label = {TIDE_SLICE("n"), {(const uint8_t *)&name, 1}};
    const struct tide_labels labels = {&label, 1};

    assert_int_equal(
        tide_block_builder_series(builder, tide_labels_identity(TENANT, labels, 0), labels, NULL),
        TIDE_OK);
    assert_int_equal(tide_block_builder_add(builder, samples, NULL), TIDE_OK);
}

/* Adds a block with `count` samples of the first `series` models, from sample `first` on. */
static void block_add(struct world *w, size_t series, size_t first, size_t count, int64_t slice_ms,
                      size_t ballast)
{
    const struct tide_block_builder_options options = {.tenant = TENANT, .slice_ms = slice_ms};
    static double noise[SAMPLES];
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_blob blob;
    char path[64];

    (void)snprintf(path, sizeof(path), "/tmp/test-summaries-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    for (size_t s = 0; s < ballast; s++) {
        for (size_t i = 0; i < count; i++) /* It rises, so that its own summary is small. */
            noise[i] = tide_value((uint64_t)i << 50 | (uint64_t)draw(INT32_MAX) * 500009);
        series_add(builder, (char)('A' + s),
                   &(struct tide_series_samples){
                       .times_ms = models->times_ms + first, .values = noise, .count = count});
    }
    for (size_t s = 0; s < series; s++)
        series_add(builder, (char)('a' + s),
                   &(struct tide_series_samples){.times_ms = models[s].times_ms + first,
                                                 .values = models[s].values + first,
                                                 .histograms = models[s].histograms + first,
                                                 .starts_ms = models[s].starts_ms + first,
                                                 .count = count});
    assert_int_equal(tide_block_builder_finish(builder, &info, NULL), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, NULL), TIDE_OK);
    blob.remote = draw(4) == 0;
    assert_int_equal(tide_block_open(&blob, NULL, &w->blocks[w->count], NULL), TIDE_OK);
    if (!blob.remote) /* Others keep an empty cache, so that they read ahead. */
        assert_int_equal(tide_block_verify(w->blocks[w->count], NULL), TIDE_OK);
    w->count++;
    (void)unlink(path);
}

static void world_end(struct world *w)
{
    while (w->count > 0)
        tide_block_unref(w->blocks[--w->count]);
}

static enum tide_err world_select(void *context, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_series_set **out,
                                  struct tide_diag *diag)
{
    const struct world *w = context;
    const struct tide_merge_options options = {.tenant = TENANT,
                                               .tombstones = &w->tombstone,
                                               .tombstone_count = w->tombstone_count,
                                               .limits = limits};
    struct tide_merge_input inputs[BLOCKS_MAX] = {{0}};

    (void)diag;
    for (size_t i = 0; i < w->count; i++) {
        inputs[i].index = i + 1;
        assert_int_equal(tide_block_select(w->blocks[i], select, limits, &inputs[i].set), TIDE_OK);
    }
    return tide_merge_sets(&options, inputs, w->count, out);
}

/* Returns the counter of samples that summaries have replaced. Others are omitted as well. */
static double summarized_samples(void)
{
    static const char name[] = "\ntide_block_summarized_samples_total ";
    struct tide_buf text = {0};
    const char *line;
    double samples;

    tide_metrics_write(&text);
    tide_buf_byte(&text, 0);
    assert_int_equal(tide_buf_ok(&text), TIDE_OK);
    line = strstr((const char *)tide_buf_view(&text).ptr, name);
    samples = line == NULL ? 0 : strtod(line + strlen(name), NULL);
    tide_buf_deinit(&text);
    return samples;
}

/* Returns the number of series of which a long window takes few samples, if they are read one by
 * one. */
static size_t summarized_series(struct world *w, enum tide_window_summary summary)
{
    const int64_t start_ms = BEGIN_MS + 777, end_ms = BEGIN_MS + LENGTH_MS - 777;
    const struct tide_window_edges edges = {
        .start_ms = &start_ms, .end_ms = &end_ms, .count = 1, .summary = summary};
    const struct tide_select select = {.tenant = TENANT, .mint_ms = start_ms, .maxt_ms = end_ms};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true, .edges = &edges};
    struct tide_series_set *set;
    size_t count = 0;

    assert_int_equal(world_select(w, &select, NULL, &set, NULL), TIDE_OK);
    for (size_t i = 0; i < set->count; i++) {
        const double before = summarized_samples();

        assert_int_equal(set->ops->read(set, i, 1, start_ms + 1, end_ms, &batch), TIDE_OK);
        count += summarized_samples() > before && batch.series->omitted > 4 * batch.series->count;
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    set->ops->free(set);
    return count;
}

/* Returns a duration, which often is a multiple of the length of slices, or one less. */
static int64_t duration_draw(int64_t below_ms)
{
    return draw(2) == 0 ? 1 + draw(below_ms) : (1 + draw(below_ms / 100)) * 100 - draw(2);
}

static void query_compare(struct tide_engine *engine, struct world *w)
{
    static const char *const functions[] = {
        "rate",           "increase",          "min_over_time",   "max_over_time",
        "sum_over_time",  "avg_over_time",     "count_over_time", "first_over_time",
        "last_over_time", "present_over_time", "delta",           "ts_of_last_over_time"};
    const struct tide_source source = {.context = w, .select = world_select};
    const char *function = functions[draw(12)];
    const int low = 'a' + (int)draw(SERIES), high = low + (int)draw(4);
    struct tide_engine_params params = {.tenant = TENANT};
    struct tide_query_limits limits[2] = {{0}, {0}};
    struct tide_engine_result *results[2];
    char text[80];

    (void)snprintf(text, sizeof(text), "%s({n=~\"[%c-%c]\"}[%dms])", function, low, high,
                   (int)duration_draw(LENGTH_MS + 5000));
    params.expr = tide_slice_str(text);
    params.start_ms = BEGIN_MS + duration_draw(LENGTH_MS + 5000);
    params.step_ms = duration_draw(draw(2) == 0 ? 100 : 5000);
    params.end_ms = params.start_ms + draw(6) * params.step_ms;
    if (draw(4) == 0) { /* A graph, which has many edges in a slice. */
        params.step_ms = 5 + draw(60);
        params.end_ms = params.start_ms + draw(100) * params.step_ms;
    }
    for (int all = 0; all < 2; all++) {
        params.wants_sample_stats = all == 1; /* Statistics need all samples. */
        assert_int_equal(tide_engine_query(engine, &params, &source, &limits[all], &results[all],
                                           &(struct tide_diag){""}),
                         TIDE_OK);
    }
    assert_int_equal(limits[0].samples, limits[1].samples);
    assert_int_equal(results[0]->series_count, results[1]->series_count);
    for (size_t s = 0; s < results[0]->series_count; s++) {
        const struct tide_result_series *a = &results[0]->series[s], *b = &results[1]->series[s];

        assert_int_equal(a->count, b->count);
        for (size_t i = 0; i < a->count; i++) {
            assert_int_equal(tide_result_has(a, i), tide_result_has(b, i));
            if (tide_result_has(a, i) && !(isnan(a->values[i]) && isnan(b->values[i])) &&
                tide_value_bits(a->values[i]) != tide_value_bits(b->values[i]))
                fail_msg("%s, step %zu: %.17g instead of %.17g", text, i, a->values[i],
                         b->values[i]);
        }
    }
    tide_engine_result_free(results[0]);
    tide_engine_result_free(results[1]);
}

static void test_summaries__queries_answer_as_with_all_samples(void **state)
{
    size_t summarized = 0;

    (void)state;
    for (uint64_t round = 0; round < TEST_INPUT_ROUNDS(30); round++) {
        const struct tide_engine_options options = {.threads = 1,
                                                    .use_start_timestamps = round % 2 == 0};
        struct world w = {.tombstone_count = round % 4 == 1, .tombstone = {.tenant = TENANT}};
        const size_t blocks = 1 + round % 3;
        struct tide_engine *engine;

        seed = round;
        for (size_t s = 0; s < SERIES; s++)
            model_init(&models[s], (enum shape)(s % SHAPES), false);
        for (size_t i = 0; i < blocks; i++)
            block_add(&w, SERIES, i * (SAMPLES / blocks), SAMPLES / blocks,
                      (int64_t[]){200, 300, 500, 2500}[draw(4)], BALLAST);
        if (round % 5 == 4) { /* Other samples in the time of those before. */
            model_init(&models[1], NATURAL, false);
            block_add(&w, 4, (size_t)draw(3000), draw(2) == 0 ? 1 : 1500, 500, BALLAST);
        }
        assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
        for (int i = 0; i < 300; i++) {
            w.tombstone.index = 2 + (uint64_t)draw(BLOCKS_MAX);
            w.tombstone.min_ms = BEGIN_MS + duration_draw(LENGTH_MS);
            w.tombstone.max_ms = w.tombstone.min_ms + duration_draw(3000);
            query_compare(engine, &w);
        }
        summarized += summarized_series(&w, TIDE_WINDOW_MAX);
        tide_engine_free(engine);
        world_end(&w);
    }
    assert_true(summarized > TEST_INPUT_ROUNDS(30) * SERIES / 3);
}

static void test_summaries__are_used_by_graphs(void **state)
{
    struct world w = {.count = 0};
    const struct tide_source source = {.context = &w, .select = world_select};
    /* Each end of the windows has 20 edges in a slice, and the middle has none. */
    const struct tide_engine_params params = {.tenant = TENANT,
                                              .expr = TIDE_SLICE("max_over_time({n=\"a\"}[17s])"),
                                              .start_ms = BEGIN_MS + 17100,
                                              .end_ms = BEGIN_MS + 19900,
                                              .step_ms = 100};
    struct tide_engine_result *result;
    struct tide_engine *engine;
    double before;

    (void)state;
    seed = 1;
    model_init(&models[0], NATURAL, true);
    block_add(&w, 1, 0, SAMPLES, 2000, BALLAST);
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine),
                     TIDE_OK);
    before = summarized_samples();
    assert_int_equal(
        tide_engine_query(engine, &params, &source, NULL, &result, &(struct tide_diag){""}),
        TIDE_OK);
    assert_true(summarized_samples() - before > 0.75 * SAMPLES);
    tide_engine_result_free(result);
    tide_engine_free(engine);
    world_end(&w);
}

static void test_summaries__a_late_sample_slows_only_its_own_series(void **state)
{
    struct world w = {.count = 0};

    (void)state;
    seed = 1;
    for (size_t s = 0; s < SERIES; s++)
        model_init(&models[s], NATURAL, true);
    block_add(&w, SERIES, 0, SAMPLES, 2000, 0);
    assert_int_equal(summarized_series(&w, TIDE_WINDOW_SUM), SERIES);
    block_add(&w, 1, SAMPLES / 2, 1, 2000, 0);
    assert_int_equal(summarized_series(&w, TIDE_WINDOW_SUM), SERIES - 1);
    world_end(&w);
}

/* A point has the time of its last sample, so it does not show what overlaps the others. */
static void test_summaries__an_overlap_at_the_start_of_a_read_counts_once(void **state)
{
    /* The window begins before the series, in its first slice, and in a later one. */
    static const size_t firsts[] = {0, 10, 700};
    struct tide_engine *engine;

    (void)state;
    seed = 1;
    model_init(&models[0], NATURAL, true);
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine),
                     TIDE_OK);
    for (size_t i = 0; i < sizeof(firsts) / sizeof(firsts[0]); i++) {
        const size_t first = firsts[i], last = SAMPLES - 10;
        const int64_t end_ms = models->times_ms[last];
        struct world w = {.count = 0};
        const struct tide_source source = {.context = &w, .select = world_select};
        struct tide_engine_params params = {
            .tenant = TENANT, .start_ms = end_ms, .end_ms = end_ms, .instant = true};
        const double summarized = summarized_samples();
        struct tide_engine_result *result;
        double sum = 0;
        char text[80];

        block_add(&w, 1, 0, SAMPLES, 2000, BALLAST);
        block_add(&w, 1, first, 2, 2000, 0);
        (void)snprintf(text, sizeof(text), "sum_over_time({n=\"a\"}[%dms])",
                       (int)(end_ms - models->times_ms[first] + 1));
        params.expr = tide_slice_str(text);
        assert_int_equal(
            tide_engine_query(engine, &params, &source, NULL, &result, &(struct tide_diag){""}),
            TIDE_OK);
        for (size_t k = first; k <= last; k++)
            sum += models->values[k];
        assert_true(summarized_samples() > summarized);
        assert_int_equal((uint64_t)result->series[0].values[0], (uint64_t)sum);
        tide_engine_result_free(result);
        world_end(&w);
    }
    tide_engine_free(engine);
}

/* The tombstones of retention selectors stay forever. */
static void test_summaries__a_tombstone_slows_only_its_own_series(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    struct world w = {
        .tombstone_count = 1,
        .tombstone = {
            .index = 2, .tenant = TENANT, .matchers = &matcher, .matcher_count = 1, .max_ms = 900}};

    (void)state;
    seed = 1;
    for (size_t s = 0; s < SERIES; s++)
        model_init(&models[s], NATURAL, true);
    block_add(&w, SERIES, 0, SAMPLES, 2000, 0);
    assert_int_equal(
        tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("n"), TIDE_SLICE("c"), arena, NULL),
        TIDE_OK);
    assert_int_equal(summarized_series(&w, TIDE_WINDOW_SUM), SERIES - 1);
    world_end(&w);
    tide_arena_free(arena);
}

static void test_summaries__a_tombstone_slows_only_its_own_blocks(void **state)
{
    struct world w = {.tombstone_count = 1,
                      .tombstone = {.index = 2, .tenant = TENANT, .min_ms = BEGIN_MS, .max_ms = 0}};

    (void)state;
    seed = 1;
    for (size_t s = 0; s < SERIES; s++)
        model_init(&models[s], COUNTER, true);
    block_add(&w, SERIES, 0, 1000, 1000, BALLAST);
    block_add(&w, SERIES, 1000, SAMPLES - 1000, 2000, BALLAST);
    assert_int_equal(summarized_series(&w, TIDE_WINDOW_RESETS), BALLAST + SERIES);
    world_end(&w);
}

/* With such short slices, the summaries of all series would take more. */
static void test_summaries__take_at_most_three_percent(void **state)
{
    struct world w = {.count = 0};
    const struct tide_block_info *info;
    uint64_t other_bytes;

    (void)state;
    seed = 1;
    for (size_t s = 0; s < SERIES; s++)
        model_init(&models[s], NATURAL, true);
    block_add(&w, SERIES, 0, SAMPLES, 100, 0);
    assert_in_range(summarized_series(&w, TIDE_WINDOW_MIN), 1, SERIES - 1);
    info = tide_block_info(w.blocks[0]);
    other_bytes = info->sample_bytes + info->index_bytes + FRAMING_BYTES_MAX;
    assert_in_range(info->bytes, info->sample_bytes, other_bytes * 103 / 100);
    world_end(&w);
}

/* Blocks of format level 6 have no summaries. The golden one has the samples 2000 to 2199 of the
 * models below, in slices of 200 ms. It cannot be written again. */
static void test_summaries__are_joined_with_a_block_of_level_6(void **state)
{
    struct world w = {.count = 0};
    struct tide_engine *engine;
    struct tide_blob blob;

    (void)state;
    seed = 1;
    for (size_t s = 0; s < SERIES; s++)
        model_init(&models[s], COUNTER, true);
    assert_int_equal(tide_blob_open_file("test/golden/counters_level_6.block", &blob, NULL),
                     TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &w.blocks[w.count++], NULL), TIDE_OK);
    assert_int_equal(tide_block_verify(w.blocks[0], NULL), TIDE_OK);
    assert_int_equal(tide_block_info(w.blocks[0])->samples, SERIES * 200);
    assert_int_equal(summarized_series(&w, TIDE_WINDOW_MIN), 0);

    block_add(&w, SERIES, 0, 2000, 500, BALLAST);
    block_add(&w, SERIES, 2200, SAMPLES - 2200, 500, BALLAST);
    assert_true(summarized_series(&w, TIDE_WINDOW_RESETS) > 0);
    assert_int_equal(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &engine),
                     TIDE_OK);
    for (int i = 0; i < 300; i++)
        query_compare(engine, &w);
    tide_engine_free(engine);
    world_end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_summaries__queries_answer_as_with_all_samples),
        cmocka_unit_test(test_summaries__are_used_by_graphs),
        cmocka_unit_test(test_summaries__a_late_sample_slows_only_its_own_series),
        cmocka_unit_test(test_summaries__an_overlap_at_the_start_of_a_read_counts_once),
        cmocka_unit_test(test_summaries__a_tombstone_slows_only_its_own_series),
        cmocka_unit_test(test_summaries__a_tombstone_slows_only_its_own_blocks),
        cmocka_unit_test(test_summaries__take_at_most_three_percent),
        cmocka_unit_test(test_summaries__are_joined_with_a_block_of_level_6),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
