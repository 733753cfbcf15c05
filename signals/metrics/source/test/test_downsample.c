/* Compares downsampled data with its raw samples: computed, written to a block, and read from
 * it. */
#include "tide/base/mem.h"
#include "tide/block/block.h"
#include "tide/source/block_merge.h"
#include "tide/source/merge.h"

#include "downsample/downsample_private.h"
#include "storage_private.h"
#include "support_rounds.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define DAY_MS INT64_C(86400000)
#define SAMPLES 9000u
#define SEED 3u

enum kind { COUNTER, GAUGE, HISTOGRAM, MIXED, KINDS };

static uint64_t state_;
static uint64_t draw(uint64_t below)
{
    state_ ^= state_ << 13;
    state_ ^= state_ >> 7;
    state_ ^= state_ << 17;
    return (state_ >> 11) % below;
}

/* ---- Samples ---- */

struct series {
    int64_t times_ms[SAMPLES];
    double values[SAMPLES];
    const struct tide_histogram *histograms[SAMPLES];
    int64_t starts_ms[SAMPLES];
    struct tide_series_samples samples;
};
static struct series series[KINDS];

static const struct tide_histogram *histogram_make(double count, double sum)
{
    struct tide_histogram *h = test_calloc(1, sizeof(*h));

    *h = (struct tide_histogram){.zero_count = count, .count = count, .sum = sum};
    return h;
}

/* Some days, begun before midnight; scraped each 30 s exactly, or with a jitter, and with holes. */
static void series_fill(enum kind kind, int64_t begin_ms)
{
    struct series *s = &series[kind];
    double count = 0;
    int64_t ts_ms = begin_ms;

    for (size_t i = 0; i < SAMPLES; i++) {
        const bool histogram = kind == HISTOGRAM || (kind == MIXED && (i / 700) % 2 == 1);

        count = draw(200) == 0 ? (double)draw(3) : count + (double)draw(40);
        s->times_ms[i] = ts_ms;
        s->values[i] = kind == GAUGE ? (double)draw(2000) - 1000 : count;
        s->starts_ms[i] = 0;
        if (draw(100) == 0)
            s->values[i] = tide_value(draw(2) == 0 ? TIDE_STALE_BITS : TIDE_NAN_BITS);
        if (kind == COUNTER && isnan(s->values[i]) && !tide_value_is_stale(s->values[i]))
            s->values[i] = count;
        s->histograms[i] = NULL;
        if (histogram) {
            s->histograms[i] =
                histogram_make(count, draw(100) == 0 ? tide_value(TIDE_STALE_BITS) : 2 * count);
            s->values[i] = 0;
        }
        ts_ms += 30000 + (kind == COUNTER ? 0 : (int64_t)draw(3) - 1);
        if (draw(300) == 0)
            ts_ms += (int64_t)draw(5) * 3600000;
    }
    s->samples = (struct tide_series_samples){.times_ms = s->times_ms,
                                              .values = s->values,
                                              .histograms = kind < HISTOGRAM ? NULL : s->histograms,
                                              .count = SAMPLES};
}

static bool is_live(const struct tide_series_samples *s, size_t i)
{
    return s->histograms != NULL && s->histograms[i] != NULL
               ? !tide_histogram_is_stale(s->histograms[i])
               : !tide_value_is_stale(s->values[i]);
}

/* ---- What windows have ---- */

struct window {
    double count, sum, least, most; /* These are for floats. */
    double histograms, histogram_sum;
    double growth, last; /* These are for floats, for a reader that knows what a reset is. */
    int64_t last_ms;
    bool stale; /* It ends so. */
};

static struct window window_of(const struct tide_series_samples *s, int64_t from_ms, int64_t to_ms)
{
    struct window w = {.least = NAN, .most = NAN};
    double first = NAN;

    for (size_t i = 0; i < s->count; i++) {
        const double value = s->values[i], samples = s->starts_ms == NULL
                                                         ? tide_samples_raw(s, i)
                                                         : tide_downsample_count(s->starts_ms[i]);

        if (s->times_ms[i] <= from_ms || s->times_ms[i] > to_ms)
            continue;
        w.stale = !is_live(s, i);
        if (w.stale)
            continue;
        w.last_ms = s->times_ms[i];
        if (s->histograms != NULL && s->histograms[i] != NULL) {
            w.histograms += samples;
            w.histogram_sum += s->histograms[i]->sum;
            continue;
        }
        w.count += samples;
        w.sum += value;
        w.least = isnan(w.least) || value < w.least ? value : w.least;
        w.most = isnan(w.most) || value > w.most ? value : w.most;
        if (isnan(first))
            first = value;
        else
            w.growth += value - w.last + (value < w.last ? w.last : 0);
        w.last = value;
    }
    return w;
}

static void assert_same(double a, double b)
{
    if (isnan(a) || isnan(b))
        assert_true(isnan(a) && isnan(b));
    else
        assert_true(fabs(a - b) <= 1e-9 * (fabs(a) + 1));
}

/* ---- Blocks ---- */

static char path[64];

static struct tide_block *block_of(struct tide_block_builder *builder)
{
    struct tide_block_info info;
    struct tide_block *block;
    struct tide_blob blob;
    struct tide_diag diag = {""};

    assert_int_equal(tide_block_builder_finish(builder, &info, &diag), TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, &diag), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, &diag), TIDE_OK);
    assert_int_equal(tide_block_verify(block, &diag), TIDE_OK);
    return block;
}

static struct tide_series_set *all_of(struct tide_block *block)
{
    const struct tide_select all = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_series_set *set;

    assert_int_equal(tide_block_select(block, &all, NULL, &set), TIDE_OK);
    assert_int_equal(set->count, KINDS);
    return set;
}

/* Samples from from_ms on, before to_ms. */
static struct tide_block *samples_block(int64_t from_ms, int64_t to_ms)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = 7200000};
    struct tide_block_builder *builder;

    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    for (size_t i = 0; i < KINDS; i++) {
        const char name[] = {(char)('a' + i), '\0'};
        const struct tide_label label = {TIDE_SLICE("__name__"), tide_slice_str(name)};
        const struct tide_labels labels = {&label, 1};
        struct tide_series_samples input = series[i].samples;

        while (input.count > 0 && input.times_ms[input.count - 1] >= to_ms)
            input.count--;
        while (input.count > 0 && input.times_ms[0] < from_ms) {
            input.times_ms++;
            input.values++;
            input.histograms += input.histograms != NULL;
            input.count--;
        }

        assert_int_equal(
            tide_block_builder_series(builder, tide_labels_identity(TIDE_SLICE("t"), labels, SEED),
                                      labels, NULL),
            TIDE_OK);
        assert_int_equal(tide_block_builder_add(builder, &input, NULL), TIDE_OK);
    }
    return block_of(builder);
}

/* Downsamples a block, or copies a downsampled one. */
static struct tide_block *merged_block(struct tide_block *samples, int64_t resolution_ms,
                                       uint64_t read_bytes_max)
{
    const struct tide_block_builder_options options = {
        .tenant = TIDE_SLICE("t"),
        .level = tide_resolution_level(resolution_ms),
        .slice_ms = resolution_ms * TIDE_DOWNSAMPLE_INTERVALS_PER_SLICE};
    const struct tide_block_merge_source source = {.block = samples};
    const struct tide_block_merge_options merging = {
        .sources = &source,
        .source_count = 1,
        .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
        .resolution_ms = tide_block_info(samples)->level == 0 ? resolution_ms : 0,
        .read_bytes_max = read_bytes_max};
    struct tide_block_builder *builder;
    struct tide_block_merge *merge;
    struct tide_series_samples rows;
    struct tide_labels labels;
    uint32_t key;

    assert_int_equal(tide_block_merge_new(&merging, &merge, NULL), TIDE_OK);
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    while (tide_block_merge_next(merge, &labels, &key, NULL) == TIDE_OK) {
        assert_int_equal(
            tide_block_builder_series(builder, tide_labels_identity(TIDE_SLICE("t"), labels, SEED),
                                      labels, NULL),
            TIDE_OK);
        while (tide_block_merge_read(merge, &rows, NULL) == TIDE_OK)
            assert_int_equal(tide_block_merge_add(merge, &rows, builder, NULL), TIDE_OK);
    }
    tide_block_merge_free(merge);
    return block_of(builder);
}

/* In half of the blocks all series are read in batches, and so are their aggregates when they are
 * copied. */
static struct tide_block *rows_block(struct tide_block *samples, int64_t resolution_ms)
{
    static unsigned calls;
    const bool in_inputs = calls++ % 4 < 2;
    struct tide_block *rows = merged_block(samples, resolution_ms, in_inputs ? 10000 : 0), *copy;

    if (!in_inputs)
        return rows;
    copy = merged_block(rows, resolution_ms, 10000);
    assert_int_equal(tide_block_info(copy)->samples, tide_block_info(rows)->samples);
    tide_block_unref(rows);
    return copy;
}

/* Blocks end at midnight: so do intervals. */
#define BLOCKS 2u

/* Some aggregates of all series, as one set. */
static struct tide_series_set *aggregates_of(struct tide_block *const blocks[BLOCKS],
                                             unsigned aggregates)
{
    const struct tide_merge_options options = {.tenant = TIDE_SLICE("t"), .identity_seed = SEED};
    struct tide_merge_input inputs[BLOCKS * TIDE_DOWNSAMPLE_AGGREGATES];
    struct tide_series_set *set;
    size_t count = 0;

    for (unsigned i = 0; i < BLOCKS * TIDE_DOWNSAMPLE_AGGREGATES; i++) {
        const enum tide_downsample_aggregate aggregate =
            (enum tide_downsample_aggregate)(i % TIDE_DOWNSAMPLE_AGGREGATES);

        if ((aggregates & TIDE_DOWNSAMPLE_BIT(aggregate)) == 0)
            continue;
        inputs[count] = (struct tide_merge_input){.index = 1};
        assert_int_equal(tide_downsampled_set(all_of(blocks[i / TIDE_DOWNSAMPLE_AGGREGATES]),
                                              aggregate, &inputs[count++].set),
                         TIDE_OK);
    }
    assert_int_equal(tide_merge_sets(&options, inputs, count, &set), TIDE_OK);
    return set;
}

static struct tide_slice label_of(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    struct tide_slice value;

    assert_int_equal(tide_series_label_values(set, i, 1, name, &value), TIDE_OK);
    return value;
}

/* ---- Tests ---- */

/* Reads a window of a series of which some aggregates are a set. */
static struct window read_window(struct tide_series_set *set, enum kind kind, int64_t from_ms,
                                 int64_t to_ms, struct tide_batch *batch)
{
    size_t i = 0;

    while (label_of(set, i, TIDE_SLICE("__name__")).ptr[0] != 'a' + kind)
        i++;
    assert_int_equal(set->ops->read(set, i, 1, from_ms + 1, to_ms, batch), TIDE_OK);
    return window_of(&batch->series[0], from_ms, to_ms);
}

static void check_windows(struct tide_block *const blocks[BLOCKS], int64_t resolution_ms)
{
    const unsigned ends =
        TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_LAST) | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_FIRST);
    struct tide_series_set *sum = aggregates_of(blocks, TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM)),
                           *least = aggregates_of(blocks, TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MIN)),
                           *most = aggregates_of(blocks, TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_MAX)),
                           *last = aggregates_of(blocks, ends),
                           *growth = aggregates_of(
                               blocks, ends | TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_RESETS));
    struct tide_batch batch = {.arena = tide_arena_new(0)};

    for (int round = 0; round < TEST_ROUNDS(2000); round++) {
        const enum kind kind = (enum kind)draw(KINDS);
        const struct tide_series_samples *s = &series[kind].samples;
        const int64_t near_ms = s->times_ms[draw(SAMPLES)];
        const int64_t to_ms = draw(4) == 0 ? near_ms - near_ms % DAY_MS
                                           : near_ms - near_ms % resolution_ms + resolution_ms;
        const int64_t from_ms = to_ms - resolution_ms * (int64_t)(1 + draw(30));
        const struct window want = window_of(s, from_ms, to_ms);
        struct window got = read_window(sum, kind, from_ms, to_ms, &batch);

        assert_same(got.count, want.count);
        assert_same(got.sum, want.sum);
        assert_same(got.histograms, want.histograms);
        assert_same(got.histogram_sum, want.histogram_sum);
        assert_same(read_window(least, kind, from_ms, to_ms, &batch).least, want.least);
        assert_same(read_window(most, kind, from_ms, to_ms, &batch).most, want.most);
        got = read_window(last, kind, from_ms, to_ms, &batch);
        assert_int_equal(got.last_ms, want.last_ms);
        assert_int_equal(got.stale, want.stale);
        if (want.histograms == 0)
            assert_same(got.last, want.last);
        if (kind == COUNTER)
            assert_same(read_window(growth, kind, from_ms, to_ms, &batch).growth, want.growth);
    }
    tide_arena_free(batch.arena);
    sum->ops->free(sum);
    least->ops->free(least);
    most->ops->free(most);
    last->ops->free(last);
    growth->ops->free(growth);
}

static void test_downsample__have_what_samples_have(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 2; seed++) {
        const int64_t first_day = seed == 1 ? -1 : 20000; /* Before and after 1970. */
        struct tide_block *samples[BLOCKS], *rows[BLOCKS];

        state_ = seed;
        for (size_t kind = 0; kind < KINDS; kind++)
            series_fill((enum kind)kind, first_day * DAY_MS - 3600000);
        samples[0] = samples_block(INT64_MIN, (first_day + 1) * DAY_MS);
        samples[1] = samples_block((first_day + 1) * DAY_MS, INT64_MAX);
        for (size_t i = 0; i < TIDE_RESOLUTIONS; i++) {
            for (size_t k = 0; k < BLOCKS; k++)
                rows[k] = rows_block(samples[k], tide_resolutions_ms[i]);
            check_windows(rows, tide_resolutions_ms[i]);
            for (size_t k = 0; k < BLOCKS; k++)
                tide_block_unref(rows[k]);
        }
        for (size_t k = 0; k < BLOCKS; k++)
            tide_block_unref(samples[k]);
        for (size_t kind = 0; kind < KINDS; kind++)
            for (size_t i = 0; i < SAMPLES; i++)
                test_free((void *)(uintptr_t)series[kind].histograms[i]);
    }
}

/* Histograms that do not add up stay at their own times, and one may be where the interval ends. */
static void test_downsample__floats_and_unlike_histograms_in_one(void **state)
{
    static const double bounds[] = {1, 2};
    const struct tide_histogram exponential = {.zero_count = 1, .count = 1, .sum = 1},
                                custom = {.schema = -53,
                                          .custom_values = bounds,
                                          .custom_count = 2,
                                          .sum = 1};
    const struct tide_histogram *const histograms[] = {NULL, &exponential, &custom};
    const int64_t times_ms[] = {100000, 200000, 300000};
    const double values[3] = {7, 0, 0};
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .histograms = histograms, .count = 3};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_samples rows;

    (void)state;
    assert_int_equal(tide__downsample(&samples, 300000, ~0u, arena, &rows), TIDE_OK);
    for (size_t i = 1; i < rows.count; i++)
        assert_true(rows.times_ms[i] > rows.times_ms[i - 1]);
    tide_arena_free(arena);
}

/* The value continues at the first new start timestamp, and falls at the second. */
static void test_downsample__leave_it_to_queries_whether_starts_are_resets(void **state)
{
    const int64_t times_ms[] = {10000, 20000, 30000, 40000, 50000, 60000, 70000};
    const int64_t starts_ms[] = {1, 1, 25000, 25000, 25000, 55000, 55000};
    const double values[] = {100, 110, 120, 130, 140, 5, 15};
    const struct tide_series_samples samples = {
        .times_ms = times_ms, .values = values, .starts_ms = starts_ms, .count = 7};
    static const size_t sides[] = {1, 2, 4, 5};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_series_samples rows;
    size_t at = 0;

    (void)state;
    assert_int_equal(tide__downsample(&samples, 300000, ~0u, arena, &rows), TIDE_OK);
    while (rows.times_ms[at] < TIDE_DOWNSAMPLE_RESETS * TIDE_DOWNSAMPLE_SHIFT_MS)
        at++;
    for (size_t i = 0; i < 4; i++, at++) {
        assert_int_equal(rows.times_ms[at] - TIDE_DOWNSAMPLE_RESETS * TIDE_DOWNSAMPLE_SHIFT_MS,
                         times_ms[sides[i]]);
        assert_int_equal(rows.starts_ms[at], starts_ms[sides[i]]);
        assert_true(rows.values[at] == values[sides[i]]);
    }
    assert_true(rows.times_ms[at] >= TIDE_DOWNSAMPLE_MIN * TIDE_DOWNSAMPLE_SHIFT_MS);
    tide_arena_free(arena);
}

/* ---- Which blocks are read ---- */

/* Blocks as "index min-max" of samples, or with the resolution in minutes; tombstones as they
 * are. */
struct listed {
    uint64_t index;
    int64_t min_ms, max_ms;
    unsigned minutes;
};

static void list_fill(struct tide__block_list *list, const struct tide_downsample_hints *use,
                      const struct listed *blocks, size_t count,
                      const struct tide_tombstone *tombstone)
{
    const struct tide_select select = {
        .tenant = TIDE_SLICE("t"), .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX, .downsample = *use};

    assert_int_equal(tide__block_list_init(list, &select), TIDE_OK);
    for (size_t i = 0; i < count; i++) {
        char name[32];
        struct tide_block_entry entry = {
            .index = blocks[i].index,
            .tenant = TIDE_SLICE("t"),
            .level = tide_resolution_level((int64_t)blocks[i].minutes * 60000),
            .min_ms = blocks[i].min_ms,
            .max_ms = blocks[i].max_ms};

        snprintf(name, sizeof(name), "%zu", i);
        entry.name = tide_slice_str(name);
        list->sink.block(list, &entry);
    }
    if (tombstone != NULL)
        list->sink.tombstone(list, tombstone);
    assert_int_equal(tide__block_list_finish(list), TIDE_OK);
}

/* The names of the blocks that are read, in the order of time. */
static const char *chosen(const struct tide__block_list *list)
{
    static char text[32];

    text[0] = '\0';
    for (size_t i = 0; i < list->block_count; i++)
        strncat(text, (const char *)list->blocks[i].name.ptr, 2);
    return text;
}

static void test_downsample__each_time_is_read_once(void **state)
{
    static const struct listed all[] = {
        {5, 1000000, 9000000, 0},   {5, 1000000, 9000000, 5},   {5, 1000000, 9000000, 60},
        {6, 20000000, 29000000, 0}, {6, 20000000, 29000000, 5}, {6, 20000000, 29000000, 60},
        {7, 28000000, 40000000, 0}, /* Out-of-order samples of the previous block range. */
    };
    static const struct listed gone[] = {
        {5, 1000000, 9000000, 5}, {5, 1000000, 9000000, 60}, {7, 8000000, 12000000, 0}};
    /* Samples that came for a time before that of the downsampled block, or for both. */
    static const struct listed before[] = {{7, 1000000, 9000000, 0}, {5, 20000000, 29000000, 5}};
    static const struct listed into[] = {{7, 1000000, 25000000, 0}, {5, 20000000, 29000000, 5}};
    static const struct listed around[] = {{7, 1000000, 40000000, 0}, {5, 20000000, 29000000, 5}};
    /* What comes next begins inside of the last hour's interval, and may have a sample at its
     * time. */
    static const struct listed next[] = {{5, 1000000, 9000000, 0},
                                         {5, 1000000, 9000000, 5},
                                         {5, 1000000, 9000000, 60},
                                         {7, 10000000, 12000000, 0}};
    /* Restored from a backup: each has some of the series. */
    static const struct listed sharded[] = {{5, 1000000, 9000000, 5},
                                            {7, 1000000, 9000000, 5},
                                            {9, 1000000, 9000000, 60},
                                            {11, 1000000, 9000000, 60}};
    /* Restored into a store that has samples of just the same time. */
    static const struct listed beside[] = {{5, 1000000, 9000000, 0},
                                           {5, 1000000, 9000000, 5},
                                           {5, 1000000, 9000000, 60},
                                           {7, 1000000, 9000000, 5}};
    const struct tide_tombstone deleted = {
        .index = 8, .tenant = TIDE_SLICE("t"), .min_ms = 2000000, .max_ms = 2000001};
    const struct tide_downsample_hints exact = {.aggregates = 0},
                                       five = {.resolution_max_ms = 300000},
                                       hour = {.resolution_max_ms = 3600000};
    const struct {
        const struct tide_downsample_hints *use;
        const struct listed *blocks;
        size_t count;
        const struct tide_tombstone *tombstone;
        const char *want;
    } cases[] = {
        {&exact, all, 7, NULL, "036"},     {&five, all, 7, NULL, "136"},
        {&hour, all, 7, NULL, "236"},      {&hour, all, 6, NULL, "25"},
        {&hour, all, 6, &deleted, "05"},   {&exact, gone, 3, NULL, "02"},
        {&hour, gone, 3, NULL, "12"},      {&exact, gone, 3, &deleted, "02"},
        {&five, next, 4, NULL, "13"},      {&hour, next, 4, NULL, "03"},
        {&exact, before, 2, NULL, "01"},   {&exact, into, 2, NULL, "01"},
        {&exact, around, 2, NULL, "01"},   {&exact, sharded, 4, NULL, "0123"},
        {&hour, sharded, 4, NULL, "0123"}, {&exact, beside, 4, NULL, "03"},
        {&hour, beside, 4, NULL, "23"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct tide__block_list list;

        list_fill(&list, cases[i].use, cases[i].blocks, cases[i].count, cases[i].tombstone);
        assert_string_equal(chosen(&list), cases[i].want);
        tide__block_list_deinit(&list);
    }
}

static void test_downsample__are_deleted_whole(void **state)
{
    static const struct listed gone[] = {{5, 1000000, 9000000, 5}};
    const struct tide_tombstone deleted = {
        .index = 8, .tenant = TIDE_SLICE("t"), .min_ms = 2000000, .max_ms = 2000001};
    const struct tide_downsample_hints exact = {.aggregates = 0};
    struct tide__block_list list;

    (void)state;
    list_fill(&list, &exact, gone, 1, &deleted);
    assert_int_equal(list.tombstone_count, 2);
    assert_int_equal(list.tombstones[1].shard, tide__input_shard(&list.blocks[0]));
    assert_int_equal(list.tombstones[1].min_ms, 1800001);
    assert_int_equal(list.tombstones[1].max_ms, 2100000);
    tide__block_list_deinit(&list);
}

/* Otherwise one corrected rule would keep all queries from using downsampled data. */
static void test_downsample__tombstones_of_other_series_do_not_count(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher selected, other, same;
    const struct tide_select select = {.tenant = TIDE_SLICE("t"),
                                       .matchers = &selected,
                                       .matcher_count = 1,
                                       .mint_ms = INT64_MIN,
                                       .maxt_ms = INT64_MAX};
    struct tide_tombstone tombstone = {.index = 8, .tenant = TIDE_SLICE("t"), .matcher_count = 1};
    struct tide__block_list list;

    (void)state;
    assert_int_equal(tide_matcher_init(&selected, TIDE_MATCH_RE, TIDE_SLICE("a"), TIDE_SLICE("x.*"),
                                       arena, NULL),
                     TIDE_OK);
    assert_int_equal(
        tide_matcher_init(&other, TIDE_MATCH_EQ, TIDE_SLICE("a"), TIDE_SLICE("y"), arena, NULL),
        TIDE_OK);
    assert_int_equal(
        tide_matcher_init(&same, TIDE_MATCH_EQ, TIDE_SLICE("a"), TIDE_SLICE("xy"), arena, NULL),
        TIDE_OK);
    assert_int_equal(tide__block_list_init(&list, &select), TIDE_OK);
    tombstone.matchers = &other;
    list.sink.tombstone(&list, &tombstone);
    assert_int_equal(list.tombstone_count, 0);
    tombstone.matchers = &same;
    list.sink.tombstone(&list, &tombstone);
    assert_int_equal(list.tombstone_count, 1);
    tide__block_list_deinit(&list);
    tide_matcher_release(&selected);
    tide_matcher_release(&other);
    tide_matcher_release(&same);
    tide_arena_free(arena);
}

/* ---- Read from a store ---- */

static struct tide_block_entry stored[2];

static void nothing_free(struct tide_series_set *set)
{
    (void)set;
}

static enum tide_err stored_select(void *context, const struct tide_select *select,
                                   struct tide_query_limits *limits, struct tide_series_set **out,
                                   struct tide_diag *diag)
{
    static const struct tide_series_set_ops ops = {.free = nothing_free};
    static struct tide_series_set nothing = {.ops = &ops, .count = 0};

    (void)context;
    (void)limits;
    (void)diag;
    for (size_t i = 0; i < 2; i++)
        select->catalog->block(select->catalog->context, &stored[i]);
    *out = &nothing;
    return TIDE_OK;
}

/* Puts what was written last into the store. The times are those of samples. */
static void store(struct tide_objects *objects, size_t i, const char *name,
                  const struct tide_block *block, const struct tide_block *samples)
{
    const struct tide_block_info *info = tide_block_info(samples);

    assert_int_equal(tide_objects_put(objects, name, path, NULL), TIDE_OK);
    stored[i] = (struct tide_block_entry){.index = i + 1,
                                          .level = tide_block_info(block)->level,
                                          .tenant = TIDE_SLICE("t"),
                                          .name = tide_slice_str(name),
                                          .min_ms = info->min_ms,
                                          .max_ms = info->max_ms,
                                          .samples = tide_block_info(block)->samples};
}

/* Only downsampled data is left of a day, and another block has samples of it and of later ones. */
static void test_downsample__count_once_beside_samples(void **state)
{
    const struct tide_source recent = {.select = stored_select};
    struct tide_storage_options options = {
        .recent = &recent, .identity_seed = SEED, .cache_bytes_max = 1 << 24};
    const struct tide_select sums = {
        .tenant = TIDE_SLICE("t"),
        .mint_ms = INT64_MIN,
        .maxt_ms = INT64_MAX,
        .downsample = {.aggregates = TIDE_DOWNSAMPLE_BIT(TIDE_DOWNSAMPLE_SUM)}};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_block *day, *rows, *all;
    struct tide_series_set *set;
    struct tide_storage *storage;
    struct tide_source source;
    char folder[80], command[96];

    (void)state;
    state_ = 3;
    for (size_t kind = 0; kind < KINDS; kind++)
        series_fill((enum kind)kind, 20000 * DAY_MS);
    snprintf(folder, sizeof(folder), "%s-store", path);
    assert_int_equal(
        tide_objects_open(&(struct tide_objects_options){.url = folder}, &options.objects, NULL),
        TIDE_OK);
    day = samples_block(INT64_MIN, 20001 * DAY_MS);
    rows = rows_block(day, tide_resolutions_ms[0]);
    store(options.objects, 0, "t/rows", rows, day);
    all = samples_block(INT64_MIN, INT64_MAX);
    store(options.objects, 1, "t/samples", all, all);
    assert_int_equal(tide_storage_new(&options, &storage), TIDE_OK);
    source = tide_storage_source(storage);
    assert_int_equal(source.select(source.context, &sums, NULL, &set, NULL), TIDE_OK);
    assert_same(read_window(set, COUNTER, 0, INT64_MAX, &batch).count,
                window_of(&series[COUNTER].samples, 0, INT64_MAX).count);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_storage_free(storage);
    tide_objects_close(options.objects);
    snprintf(command, sizeof(command), "rm -r '%s'", folder);
    assert_int_equal(system(command), 0);
    tide_block_unref(day);
    tide_block_unref(rows);
    tide_block_unref(all);
    for (size_t kind = 0; kind < KINDS; kind++)
        for (size_t i = 0; i < SAMPLES; i++)
            test_free((void *)(uintptr_t)series[kind].histograms[i]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_downsample__have_what_samples_have),
        cmocka_unit_test(test_downsample__floats_and_unlike_histograms_in_one),
        cmocka_unit_test(test_downsample__leave_it_to_queries_whether_starts_are_resets),
        cmocka_unit_test(test_downsample__each_time_is_read_once),
        cmocka_unit_test(test_downsample__are_deleted_whole),
        cmocka_unit_test(test_downsample__tombstones_of_other_series_do_not_count),
        cmocka_unit_test(test_downsample__count_once_beside_samples),
    };
    int failures;

    snprintf(path, sizeof(path), "/tmp/tide-rows-%d", (int)getpid());
    failures = cmocka_run_group_tests(tests, NULL, NULL);
    unlink(path);
    return failures;
}
