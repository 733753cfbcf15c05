/* Native histograms come back exactly from heads and blocks, and queries that decode only some of
 * their samples or fields answer like those without any shortcut. */
#include "support_random.h"
#include "support_rounds.h"
#include "tide/base/file.h"
#include "tide/block/block.h"
#include "tide/head/head.h"
#include "tide/promql/engine.h"
#include "tide/source/merge.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>
#include <stdio.h>
#include <unistd.h>

#define TENANT TIDE_SLICE("t")
#define SERIES 3u
#define SAMPLES 600u
#define BUCKETS 12u

static uint64_t seed;
static struct tide_arena *arena;

static size_t draw(size_t below)
{
    return random_below(&seed, below);
}

/* ---- Series ---- */

static struct model {
    int64_t times_ms[SAMPLES], starts_ms[SAMPLES];
    double values[SAMPLES];
    const struct tide_histogram *histograms[SAMPLES];
} models[SERIES];

/* An instrumented process. */
struct client {
    struct tide_histogram h; /* Without buckets. */
    double counts[2][BUCKETS];
    double unit;
    size_t busy;
    int64_t start_ms;
    bool shows_empty;
};

static void client_restart(struct client *c, bool is_custom)
{
    static const double bounds[BUCKETS + 1] = {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13};
    static const double units[] = {1, 1, 1, 1, 1, 70, 1e6, 0x1p41, 0.1};

    *c = (struct client){.unit = units[draw(9)],
                         .busy = (size_t)1 << draw(8),
                         .start_ms = c->start_ms,
                         .shows_empty = draw(3) == 0};
    if (is_custom)
        c->h = (struct tide_histogram){.schema = TIDE_HISTOGRAM_SCHEMA_CUSTOM,
                                       .custom_values = bounds + draw(2),
                                       .custom_count = BUCKETS};
    else
        c->h = (struct tide_histogram){.schema = (int32_t)draw(3),
                                       .zero_threshold = draw(6) == 0 ? 2 : 0.001};
}

static void client_disturb(struct client *c, int64_t now_ms)
{
    const bool is_custom = tide_histogram_is_custom(&c->h);

    switch (draw(8)) {
    case 0:
        client_restart(c, is_custom != (draw(4) == 0));
        break;
    case 1: /* Resets that the count does not show. */
        c->counts[draw(2)][draw(BUCKETS)] = 0;
        break;
    case 2:
        c->h.zero_count = 0;
        break;
    case 3: /* A reset that only the count shows. */
        c->h.count = 0;
        break;
    case 4:
        c->h.reset = (enum tide_counter_reset)draw(4);
        break;
    case 5:
        c->h.schema -= c->h.schema > 0;
        break;
    case 6:
        c->shows_empty = !c->shows_empty;
        break;
    default:
        c->start_ms = c->start_ms == 0 ? 0 : now_ms - (int64_t)draw(2000);
    }
}

static const struct tide_histogram *client_scrape(struct client *c)
{
    const size_t sides = tide_histogram_is_custom(&c->h) ? 1 : 2;
    struct tide_bucket_span spans[2][BUCKETS];
    double counts[2][BUCKETS];
    struct tide_buckets b[2] = {{.spans = spans[0], .counts = counts[0]},
                                {.spans = spans[1], .counts = counts[1]}};
    struct tide_histogram h, *copy = tide_arena_alloc(arena, sizeof(*copy));

    for (size_t n = c->busy / 4 + draw(c->busy); n > 0; n--) {
        *(sides == 2 && draw(9) == 0 ? &c->h.zero_count
                                     : &c->counts[draw(sides)][draw(1 + draw(BUCKETS))]) += c->unit;
        c->h.count += c->unit;
        c->h.sum += (double)draw(1000) / 7 - 30;
    }
    for (size_t side = 0; side < sides; side++)
        for (size_t i = 0; i < BUCKETS; i++)
            if (c->shows_empty || c->counts[side][i] > 0)
                tide_buckets_add(&b[side], (int64_t)i - (sides == 2 ? 3 : 0), c->counts[side][i]);
    h = c->h;
    h.positive_spans = spans[0];
    h.negative_spans = spans[1];
    h.positive_span_count = b[0].span_count;
    h.negative_span_count = b[1].span_count;
    h.positive = counts[0];
    h.negative = counts[1];
    h.positive_count = b[0].count;
    h.negative_count = b[1].count;
    assert_int_equal(tide_histogram_copy(arena, &h, copy), TIDE_OK);
    return copy;
}

/* Makes series with a disturbance in about every `calm` samples. Only the first has floats. */
static void models_init(size_t calm, bool has_starts)
{
    static struct tide_histogram stale;
    const bool is_custom = draw(4) == 0;

    stale.sum = tide_value(TIDE_STALE_BITS);
    for (struct model *m = models; m < models + SERIES; m++) {
        struct client c = {.start_ms = has_starts};
        const size_t jitter_ms = draw(2) * 9;
        int64_t now_ms = 0;

        client_restart(&c, is_custom);
        for (size_t i = 0; i < SAMPLES; i++) {
            now_ms += 1000 + (int64_t)draw(jitter_ms) + (draw(4 * calm) == 0 ? 40000 : 0);
            if (draw(calm) == 0)
                client_disturb(&c, now_ms);
            m->times_ms[i] = now_ms;
            m->starts_ms[i] = c.start_ms;
            m->histograms[i] = draw(6 * calm) == 0 ? &stale : client_scrape(&c);
            if (m == models && draw(6 * calm) == 0)
                m->histograms[i] = NULL;
        }
    }
}

/* ---- Stores ---- */

struct store {
    struct tide_block_cache *cache;
    struct tide_block *block;
    struct tide_head *head;
    struct tide_block_info info;
};

/* Appends the samples from `first` on, a part of them out of order. */
static void head_fill(struct tide_head *head, uint32_t ref, const struct model *m, size_t first)
{
    struct tide_head_rejects rejects = {0};
    struct tide_buf buf = {0};

    for (size_t n = first; n < (size_t)2 * SAMPLES; n++) {
        const size_t i = n % SAMPLES;
        const uint64_t bits = 0;
        struct tide_slice bytes;

        if (i < first || (i % 37 < 2) != (n >= SAMPLES))
            continue;
        if (m->histograms[i] == NULL) {
            assert_int_equal(tide_head_append(head, &ref, m->times_ms + i, &bits, m->starts_ms + i,
                                              1, NULL, &rejects),
                             TIDE_OK);
            continue;
        }
        tide_buf_reset(&buf);
        tide_histogram_encode(m->histograms[i], &buf);
        bytes = tide_buf_view(&buf);
        assert_int_equal(tide_head_append_histograms(head, &ref, m->times_ms + i, &bytes,
                                                     m->starts_ms + i, 1, 0, NULL, &rejects),
                         TIDE_OK);
    }
    assert_int_equal(rejects.count, 0);
    tide_buf_deinit(&buf);
}

/* Stores the samples before block_end in a block, and those from head_first on in a head. */
static struct store store_open(size_t block_end, size_t head_first)
{
    const struct tide_block_builder_options options = {
        .tenant = TENANT, .level = 1, .slice_ms = 500000};
    struct tide_block_builder *builder;
    struct tide_diag diag = {""};
    struct tide_blob blob;
    struct store s;
    char path[64];

    (void)snprintf(path, sizeof(path), "/tmp/test-histogram-reads-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, &diag), TIDE_OK);
    assert_int_equal(tide_head_new(&tide_head_options_default, &s.head), TIDE_OK);
    for (size_t i = 0; i < SERIES; i++) {
        const struct model *m = &models[i];
        const struct tide_label label = {TIDE_SLICE("n"), {(const uint8_t *)"abc" + i, 1}};
        const struct tide_labels labels = {&label, 1};
        const struct tide_hash128 identity = tide_labels_identity(TENANT, labels, 0);
        const struct tide_series_samples samples = {.times_ms = m->times_ms,
                                                    .values = m->values,
                                                    .histograms = m->histograms,
                                                    .starts_ms = m->starts_ms,
                                                    .count = block_end};
        uint32_t ref;

        assert_int_equal(tide_block_builder_series(builder, identity, labels, &diag), TIDE_OK);
        assert_int_equal(tide_block_builder_add(builder, &samples, &diag), TIDE_OK);
        assert_int_equal(tide_head_series(s.head, identity, labels, &ref), TIDE_OK);
        head_fill(s.head, ref, m, head_first);
    }
    assert_int_equal(tide_block_builder_finish(builder, &s.info, &diag), TIDE_OK);
    assert_int_equal(tide_block_cache_new(1 << 24, &s.cache), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, s.cache, &s.block, &diag), TIDE_OK);
    (void)unlink(path);
    return s;
}

/* Divides the samples at random. Sometimes the block and the head overlap. */
static struct store store_open_divided(void)
{
    const size_t block_end = 1 + draw(SAMPLES);

    return store_open(block_end, draw(5) == 0 ? draw(block_end) : block_end);
}

static void store_close(struct store *s)
{
    tide_block_unref(s->block);
    tide_block_cache_free(s->cache);
    tide_head_free(s->head);
}

static enum tide_err store_select(void *context, const struct tide_select *select,
                                  struct tide_query_limits *limits, struct tide_series_set **out,
                                  struct tide_diag *diag)
{
    const struct store *s = context;
    const struct tide_select all = {.tenant = TENANT, .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    const struct tide_merge_options options = {.tenant = TENANT, .limits = limits};
    struct tide_merge_input inputs[] = {{.index = 1}, {.index = 2}};

    (void)select;
    (void)diag;
    assert_int_equal(tide_block_select(s->block, &all, limits, &inputs[0].set), TIDE_OK);
    assert_int_equal(tide_head_select(s->head, &all, limits, &inputs[1].set), TIDE_OK);
    return tide_merge_sets(&options, inputs, 2, out);
}

/* ---- Reads ---- */

static bool same_histogram(const struct tide_histogram *a, const struct tide_histogram *b)
{
    return a == NULL || b == NULL ? a == b : tide_histogram_eq(a, b);
}

static void expect_model(struct store *s, int64_t mint_ms, int64_t maxt_ms)
{
    struct tide_query_limits limits = {0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    struct tide_slice names[SERIES];

    assert_int_equal(store_select(s, NULL, &limits, &set, NULL), TIDE_OK);
    assert_int_equal(tide_series_label_values(set, 0, SERIES, TIDE_SLICE("n"), names), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, SERIES, mint_ms, maxt_ms, &batch), TIDE_OK);
    for (size_t k = 0; k < SERIES; k++) {
        const struct model *m = &models[names[k].ptr[0] - 'a'];
        const struct tide_series_samples *got = &batch.series[k];
        size_t n = 0;

        for (size_t i = 0; i < SAMPLES; i++) {
            if (m->times_ms[i] < mint_ms || m->times_ms[i] > maxt_ms)
                continue;
            assert_true(n < got->count);
            assert_int_equal(got->times_ms[n], m->times_ms[i]);
            assert_int_equal(got->starts_ms == NULL ? 0 : got->starts_ms[n], m->starts_ms[i]);
            assert_true(same_histogram(got->histograms == NULL ? NULL : got->histograms[n],
                                       m->histograms[i]));
            n++;
        }
        assert_int_equal(got->count, n);
    }
    tide_arena_free(batch.arena);
    set->ops->free(set);
}

static void round_begin(uint64_t round, bool has_starts)
{
    seed = round;
    tide_arena_reset(arena);
    models_init((size_t)4 << draw(8), has_starts);
}

static void test_histogram_reads__return_what_was_written(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < TEST_ROUNDS(60); round++) {
        struct store s;
        int64_t mint_ms;

        round_begin(round, round % 3 == 0);
        s = store_open_divided();
        mint_ms = (int64_t)draw(SAMPLES) * 1000;
        expect_model(&s, INT64_MIN, INT64_MAX);
        expect_model(&s, mint_ms, mint_ms + (int64_t)draw(1 + draw(300)) * 1000);
        store_close(&s);
    }
}

/* Blocks of format level 6 have all histograms in rows. The golden one has the models of round 1,
 * and cannot be written again. */
static void test_histogram_reads__rows_of_level_6_are_read_and_columns_are_smaller(void **state)
{
    struct tide_blob blob;
    struct store s;

    (void)state;
    round_begin(1, false);
    s = store_open(SAMPLES, SAMPLES);
    tide_block_unref(s.block);
    assert_int_equal(tide_blob_open_file("test/golden/histograms_level_6.block", &blob, NULL),
                     TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &s.block, NULL), TIDE_OK);
    expect_model(&s, INT64_MIN, INT64_MAX);
    expect_model(&s, 100000, 300000);
    assert_true(s.info.values_bytes < tide_block_info(s.block)->values_bytes);
    store_close(&s);
}

/* ---- Queries ---- */

/* Returns the number of points. */
static size_t expect_same(const struct tide_engine_result *got,
                          const struct tide_engine_result *want, const char *expr)
{
    size_t points = 0;

    assert_int_equal(got->series_count, want->series_count);
    assert_int_equal(got->warning_count, want->warning_count);
    assert_int_equal(got->info_count, want->info_count);
    for (size_t k = 0; k < got->series_count; k++) {
        const struct tide_result_series *a = &got->series[k], *b = &want->series[k];

        assert_int_equal(a->count, b->count);
        for (size_t i = 0; i < a->count; i++) {
            assert_int_equal(tide_result_has(a, i), tide_result_has(b, i));
            if (!tide_result_has(a, i))
                continue;
            points++;
            if (tide_value_bits(a->values[i]) != tide_value_bits(b->values[i]) ||
                !same_histogram(a->histograms == NULL ? NULL : a->histograms[i],
                                b->histograms == NULL ? NULL : b->histograms[i]))
                fail_msg("%s: point %zu of series %zu differs", expr, i, k);
        }
    }
    return points;
}

/* Statistics make the query on `plain` read all samples with their buckets. */
static size_t query_both(struct tide_engine *engine, struct store *fast, struct store *plain,
                         const char *const around[2])
{
    struct tide_engine_params params = {.tenant = TENANT};
    struct tide_engine_result *results[2];
    size_t points;
    char expr[100];

    (void)snprintf(expr, sizeof(expr), "%s%zus%s", around[0], 1 + draw(1 + draw(300)), around[1]);
    params.expr = tide_slice_str(expr);
    params.start_ms = (int64_t)draw(600) * 500;
    params.end_ms = params.start_ms + (int64_t)draw(700000);
    params.step_ms = (int64_t)(1 + draw(1 + draw(150))) * 500;
    for (int i = 0; i < 2; i++) {
        const struct tide_source source = {.context = i == 0 ? fast : plain,
                                           .select = store_select};
        struct tide_diag diag = {""};

        params.wants_sample_stats = i == 1;
        if (tide_engine_query(engine, &params, &source, NULL, &results[i], &diag) != TIDE_OK)
            fail_msg("%s: %s", expr, diag.text);
    }
    points = expect_same(results[0], results[1], expr);
    tide_engine_result_free(results[0]);
    tide_engine_result_free(results[1]);
    return points;
}

static void test_histogram_reads__queries_answer_as_without_shortcuts(void **state)
{
    /* Each with a duration in between. */
    static const char *const queries[][2] = {
        {"h offset ", ""},
        {"rate(h[", "])"},
        {"increase(h[", "] @ 400)"},
        {"sum(rate(h[", "]))"},
        {"avg(increase(h[", "] offset 7s))"},
        {"histogram_count(rate(h[", "]))"},
        {"histogram_sum(sum(increase(h[", "])))"},
        {"histogram_quantile(0.9, rate(h[", "]))"},
        {"rate(h[", ":9s])"},
        {"last_over_time(h[", "])"},
    };
    const struct tide_engine_options options = {.threads = 1, .use_start_timestamps = true};
    struct tide_engine *engine;
    size_t points = 0;

    (void)state;
    assert_int_equal(tide_engine_new(&options, &engine), TIDE_OK);
    for (uint64_t round = 0; round < TEST_ROUNDS(60); round++) {
        const bool has_starts = round % 3 == 0;
        struct store fast, plain;

        round_begin(round, has_starts);
        fast = store_open_divided();
        /* Start timestamps after their samples have no effect. But as they always change, rates
         * take their general path. */
        for (struct model *m = models; !has_starts && m < models + SERIES; m++)
            for (size_t i = 0; i < SAMPLES; i++)
                m->starts_ms[i] = m->times_ms[i] + 1;
        plain = store_open(SAMPLES, SAMPLES);
        for (size_t i = 0; i < sizeof(queries) / sizeof(*queries); i++)
            points += query_both(engine, &fast, &plain, queries[i]);
        store_close(&fast);
        store_close(&plain);
    }
    assert_true(points > 100 * (size_t)TEST_ROUNDS(60));
    tide_engine_free(engine);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_histogram_reads__return_what_was_written),
        cmocka_unit_test(test_histogram_reads__rows_of_level_6_are_read_and_columns_are_smaller),
        cmocka_unit_test(test_histogram_reads__queries_answer_as_without_shortcuts),
    };
    int failures;

    arena = tide_arena_new(0);
    failures = cmocka_run_group_tests(tests, NULL, NULL);
    tide_arena_free(arena);
    return failures;
}
