/* Summaries and the columns of histograms are written and read while memory is short. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_allocations.h"
#include "support_random.h"

#include "tide/block/block.h"

#include <math.h>
#include <stdio.h>
#include <unistd.h>

/* The floats are so many that their summaries fit into the file. */
#define FLOAT_SERIES 3u
#define FLOATS 5000u
#define SLICE_MS 5000
#define HISTOGRAMS 40u
/* A counter reset follows so few histograms that these are stored as rows. */
#define ROW_HISTOGRAMS 3u

static int64_t times_ms[FLOATS];
static double values[FLOATS], buckets[HISTOGRAMS][3];
static struct tide_histogram histograms[HISTOGRAMS];
static const struct tide_histogram *histogram_pointers[HISTOGRAMS];

static void samples_init(void)
{
    static const struct tide_bucket_span spans[] = {{0, 2}, {0, 3}};
    uint64_t seed = 1;

    for (size_t i = 0; i < FLOATS; i++) { /* The times are irregular, and so get a column. */
        times_ms[i] = (int64_t)(10 * i + random_below(&seed, 5));
        values[i] = (double)random_below(&seed, 100000);
    }
    for (size_t i = 0; i < HISTOGRAMS; i++) {
        const size_t age = i < ROW_HISTOGRAMS ? 100 + i : i;
        const bool has_third = i >= HISTOGRAMS / 2;

        buckets[i][0] = (double)(age * age);
        buckets[i][1] = floor((double)age / 16);
        buckets[i][2] = has_third ? (double)age : 0;
        histograms[i] =
            (struct tide_histogram){.count = buckets[i][0] + buckets[i][1] + buckets[i][2],
                                    .sum = (double)age,
                                    .positive_spans = &spans[has_third],
                                    .positive_span_count = 1,
                                    .positive = buckets[i],
                                    .positive_count = spans[has_third].length};
        histogram_pointers[i] = &histograms[i];
    }
}

static enum tide_err series_add(struct tide_block_builder *builder, uint8_t number,
                                struct tide_series_samples samples)
{
    const uint8_t name = (uint8_t)('a' + number);
    const struct tide_label label = {TIDE_SLICE("n"), {&name, 1}};
    const struct tide_labels labels = {&label, 1};
    const enum tide_err err = tide_block_builder_series(
        builder, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, NULL);

    return err == TIDE_OK ? tide_block_builder_add(builder, &samples, NULL) : err;
}

static enum tide_err block_write(void *path, uint64_t *digest)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    struct tide_series_samples samples = {.times_ms = times_ms, .values = values, .count = FLOATS};
    struct tide_block_builder *builder = NULL;
    struct tide_block_info info;
    enum tide_err err = tide_block_builder_new(&options, path, &builder, NULL);

    for (uint8_t i = 0; err == TIDE_OK && i < FLOAT_SERIES; i++)
        err = series_add(builder, i, samples);
    samples.histograms = histogram_pointers;
    samples.count = HISTOGRAMS;
    if (err == TIDE_OK)
        err = series_add(builder, FLOAT_SERIES, samples);
    if (err != TIDE_OK) {
        tide_block_builder_abort(builder);
        return err;
    }
    err = tide_block_builder_finish(builder, &info, NULL);
    if (err == TIDE_OK)
        digest_add(digest, &info.tail_hash, sizeof(info.tail_hash));
    return err;
}

struct reading {
    const char *path;
    bool is_remote;
    struct tide_window_edges edges;
    size_t summarized_series; /* The result. */
};

static void samples_digest(const struct tide_series_samples *samples, uint64_t *digest)
{
    digest_add(digest, samples->times_ms, samples->count * sizeof(*samples->times_ms));
    digest_add(digest, samples->values, samples->count * sizeof(*samples->values));
    for (size_t i = 0; samples->histograms != NULL && i < samples->count; i++) {
        const struct tide_histogram *h = samples->histograms[i];

        digest_add(digest, &h->count, sizeof(h->count));
        digest_add(digest, h->positive, h->positive_count * sizeof(*h->positive));
    }
}

static enum tide_err set_read(struct reading *reading, struct tide_series_set *set,
                              uint64_t *digest)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true, .edges = &reading->edges};
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    reading->summarized_series = 0;
    for (size_t i = 0; err == TIDE_OK && i < set->count; i++) {
        err = set->ops->read(set, i, 1, 0, INT32_MAX, &batch);
        if (err == TIDE_OK) {
            samples_digest(batch.series, digest);
            reading->summarized_series += batch.series->omitted > 0;
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return err;
}

static enum tide_err block_read(void *context, uint64_t *digest)
{
    const struct tide_select select = {.tenant = TIDE_SLICE("t"), .maxt_ms = INT32_MAX};
    struct reading *reading = context;
    struct tide_series_set *set;
    struct tide_block *block;
    struct tide_blob blob;
    enum tide_err err = tide_blob_open_file(reading->path, &blob, NULL);

    if (err != TIDE_OK)
        return err;
    blob.remote = reading->is_remote;
    err = tide_block_open(&blob, NULL, &block, NULL);
    if (err != TIDE_OK)
        return err;
    err = tide_block_select(block, &select, NULL, &set);
    if (err == TIDE_OK) {
        err = set_read(reading, set, digest);
        set->ops->free(set);
    }
    if (err == TIDE_OK)
        err = tide_block_verify(block, NULL);
    tide_block_unref(block);
    return err;
}

static void test_block__survives_each_failed_allocation(void **state)
{
    /* One window ends among the histograms. */
    const int64_t starts_ms[] = {55, 55}, ends_ms[] = {305, 42000};
    char path[64];
    struct reading reading = {.path = path,
                              .edges = {.start_ms = starts_ms, .end_ms = ends_ms, .count = 2}};

    (void)state;
    samples_init();
    snprintf(path, sizeof(path), "/tmp/tide-block-allocations-%ld", (long)getpid());
    fail_each_allocation(block_write, path);

    reading.edges.summary = TIDE_WINDOW_MAX;
    for (int is_remote = 0; is_remote < 2; is_remote++) {
        reading.is_remote = is_remote;
        fail_each_allocation(block_read, &reading);
        assert_int_equal(reading.summarized_series, FLOAT_SERIES);
    }
    reading.edges.summary = TIDE_WINDOW_RESETS;
    reading.edges.omits_buckets = true;
    fail_each_allocation(block_read, &reading);
    assert_int_equal(unlink(path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_block__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
