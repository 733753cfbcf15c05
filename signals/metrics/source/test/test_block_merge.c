/* The k-way merge of blocks against the model of support_inputs.h. */
#include "support_inputs.h"

#include "tide/source/block_merge.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* The model's times are multiplied by this, so that series are long enough to be read in
 * batches. */
#define SCALE INT64_C(100000)
#define SLICE_MS (10 * SCALE)
#define TOMBSTONES 8u

static struct world world;
static size_t order[SERIES_MAX]; /* The series in the order of blocks. */

static int by_series(const void *a, const void *b)
{
    return tide_series_cmp(world_labels(&world, *(const size_t *)a),
                           world_labels(&world, *(const size_t *)b));
}

static void series_add(struct tide_block_builder *builder, size_t series, struct plain_series *s)
{
    const struct tide_labels labels = world_labels(&world, series);
    const struct tide_histogram *histograms[SAMPLES_MAX];
    int64_t times_ms[SAMPLES_MAX], starts_ms[SAMPLES_MAX];
    double values[SAMPLES_MAX];
    const struct tide_series_samples samples = {.times_ms = times_ms,
                                                .values = values,
                                                .histograms = histograms,
                                                .starts_ms = starts_ms,
                                                .count = s->count};

    for (size_t i = 0; i < s->count; i++) {
        times_ms[i] = s->samples[i].ts_ms *= SCALE;
        values[i] = tide_value(s->samples[i].bits);
        histograms[i] = s->samples[i].histogram;
        starts_ms[i] = s->samples[i].start_ms;
    }
    assert_int_equal(tide_block_builder_series(builder,
                                               tide_labels_identity(TENANT, labels, IDENTITY_SEED),
                                               labels, NULL),
                     TIDE_OK);
    assert_int_equal(tide_block_builder_add(builder, &samples, NULL), TIDE_OK);
}

/* Returns the block of a part, or NULL if it has no samples. */
static struct tide_block *block_of(struct plain_input *input)
{
    const struct tide_block_builder_options options = {
        .tenant = TENANT, .slice_ms = SLICE_MS, .identity_seed = IDENTITY_SEED};
    struct tide_block_builder *builder;
    struct tide_block_info info;
    struct tide_block *block;
    struct tide_blob blob;
    char path[64];
    enum tide_err err;

    snprintf(path, sizeof(path), "/tmp/tidemark-block-merge-%ld", (long)getpid());
    assert_int_equal(tide_block_builder_new(&options, path, &builder, NULL), TIDE_OK);
    for (size_t i = 0; i < world.series_count; i++)
        series_add(builder, order[i], &input->series[order[i]]);
    err = tide_block_builder_finish(builder, &info, NULL);
    if (err == TIDE_END)
        return NULL;
    assert_int_equal(err, TIDE_OK);
    assert_int_equal(tide_blob_open_file(path, &blob, NULL), TIDE_OK);
    assert_int_equal(tide_block_open(&blob, NULL, &block, NULL), TIDE_OK);
    unlink(path);
    return block;
}

/* Compares the current series with the model. Returns the number of reads. */
static size_t series_compare(struct tide_block_merge *merge, const struct plain_sample *want,
                             size_t count)
{
    struct tide_series_samples got;
    size_t reads = 0, at = 0;
    enum tide_err err;

    for (; (err = tide_block_merge_read(merge, &got, NULL)) == TIDE_OK; reads++) {
        assert_in_range(got.count, 1, count - at);
        compare_samples(&got, want + at, got.count);
        at += got.count;
    }
    assert_int_equal(err, TIDE_END);
    assert_int_equal(at, count);
    return reads;
}

/* Returns the most reads of a series. */
static size_t merge_compare(const struct tide_block_merge_options *options)
{
    struct tide_block_merge *merge;
    struct tide_labels labels;
    uint32_t key;
    size_t reads_max = 0;
    enum tide_err err;

    assert_int_equal(tide_block_merge_new(options, &merge, NULL), TIDE_OK);
    err = tide_block_merge_next(merge, &labels, &key, NULL);
    for (size_t i = 0; i < world.series_count; i++) {
        struct plain_sample want[INPUTS_MAX * 2];
        const size_t count =
            expected(&world, order[i], options->select.mint_ms, options->select.maxt_ms,
                     options->tombstones, options->tombstone_count, want);
        size_t reads;

        if (err != TIDE_OK || tide_labels_cmp(labels, world_labels(&world, order[i])) != 0) {
            assert_int_equal(count, 0);
            continue;
        }
        assert_int_equal(key, world.keys[order[i]]);
        reads = draw(&world) % 8 == 0 ? 0 : series_compare(merge, want, count);
        reads_max = reads > reads_max ? reads : reads_max;
        err = tide_block_merge_next(merge, &labels, &key, NULL);
    }
    assert_int_equal(err, TIDE_END);
    tide_block_merge_free(merge);
    return reads_max;
}

static int64_t time_draw(int64_t unlimited_ms)
{
    return draw(&world) % 4 == 0 ? unlimited_ms : ((int64_t)(draw(&world) % 400) - 100) * SCALE;
}

static void test_block_merge__gives_the_samples_of_the_model(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    /* Tombstones are found by a literal label, unless they have none or it may be missing. */
    static const struct {
        enum tide_match_op op;
        const char *name, *value;
    } texts[] = {{TIDE_MATCH_EQ, "odd", "yes"},
                 {TIDE_MATCH_RE, "n", "s1|s2|s17"},
                 {TIDE_MATCH_EQ, "__name__", "metric"},
                 {TIDE_MATCH_EQ, "odd", ""},
                 {TIDE_MATCH_RE, "n", "s1.*"},
                 {TIDE_MATCH_RE, "odd", "|no"},
                 {TIDE_MATCH_EQ, "n", "s4"}};
    enum { MATCHERS = sizeof(texts) / sizeof(texts[0]) };
    struct tide_matcher matchers[MATCHERS];
    unsigned in_inputs = 0;

    (void)state;
    for (size_t i = 0; i < MATCHERS; i++)
        assert_int_equal(tide_matcher_init(&matchers[i], texts[i].op, tide_slice_str(texts[i].name),
                                           tide_slice_str(texts[i].value), arena, NULL),
                         TIDE_OK);
    for (uint64_t seed = 0; seed < 12; seed++) {
        struct tide_block_merge_source sources[INPUTS_MAX];
        struct tide_tombstone tombstones[TOMBSTONES];
        struct tide_block_merge_options options = {
            .sources = sources,
            .select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX},
            .tombstones = tombstones,
            .slice_ms = seed % 3 == 0 ? 0 : SLICE_MS};

        world_init(&world, seed, SERIES_MAX, false);
        world_fill(&world, (enum split)(seed % 4), 1 + draw(&world) % 12);
        for (size_t i = 0; i < SERIES_MAX; i++)
            order[i] = i;
        qsort(order, SERIES_MAX, sizeof(*order), by_series);
        for (struct plain_input *input = world.inputs; input < world.inputs + world.input_count;
             input++) {
            sources[options.source_count] =
                (struct tide_block_merge_source){block_of(input), input->shard, input->index, NULL};
            options.source_count += sources[options.source_count].block != NULL;
        }
        assert_int_equal(merge_compare(&options), 1);
        options.read_bytes_max = 48 * options.source_count;
        in_inputs += merge_compare(&options) > 1;
        for (; options.tombstone_count < TOMBSTONES; options.tombstone_count++)
            tombstones[options.tombstone_count] =
                (struct tide_tombstone){.shard = (uint32_t)(draw(&world) % 2),
                                        .index = draw(&world) % 12,
                                        .tenant = TENANT,
                                        .min_ms = time_draw(INT64_MIN),
                                        .max_ms = time_draw(INT64_MAX),
                                        .matchers = &matchers[draw(&world) % (MATCHERS - 1)],
                                        .matcher_count = draw(&world) % 3};
        merge_compare(&options);
        options.read_bytes_max *= seed % 2;
        options.select.mint_ms = time_draw(INT64_MIN);
        options.select.maxt_ms = time_draw(INT64_MAX);
        merge_compare(&options);
        for (size_t i = 0; i < options.source_count; i++)
            tide_block_unref(sources[i].block);
    }
    assert_true(in_inputs >= 6);
    for (size_t i = 0; i < MATCHERS; i++)
        tide_matcher_release(&matchers[i]);
    tide_arena_free(arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_block_merge__gives_the_samples_of_the_model),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
