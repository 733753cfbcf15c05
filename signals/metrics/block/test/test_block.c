/* Blocks against a model: what was put in, sample by sample. */
#include "block_private.h"

#include "tide/base/file.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SERIES 60u
#define SAMPLES_MAX 4000u
#define SLICE_MS 100000

static uint64_t state;

static uint64_t draw(void)
{
    state ^= state << 13;
    state ^= state >> 7;
    state ^= state << 17;
    return state;
}

/* ---- The model ---- */

struct model_series {
    char name[32], job[32];
    struct tide_label labels[2];
    size_t count;
    int64_t times_ms[SAMPLES_MAX];
    double values[SAMPLES_MAX];
    const struct tide_histogram *histograms[SAMPLES_MAX];
    int64_t starts_ms[SAMPLES_MAX];
    bool has_histograms, has_starts;
};

static struct model_series *model;
static struct tide_histogram histograms[16];
static double buckets[16][4];
static const struct tide_bucket_span spans[2] = {{-1, 2}, {3, 2}};

static void model_make(uint64_t seed, size_t samples, bool with_histograms)
{
    int64_t shared[4][SAMPLES_MAX];

    state = seed;
    for (size_t i = 0; i < 16; i++) {
        for (size_t k = 0; k < 4; k++)
            buckets[i][k] = (double)(draw() % 100);
        histograms[i] = (struct tide_histogram){.reset = TIDE_RESET_UNKNOWN,
                                                .schema = 2,
                                                .zero_threshold = 0.001,
                                                .zero_count = (double)(draw() % 5),
                                                .count = 1e6,
                                                .sum = (double)draw() * 0x1p-60,
                                                .positive_spans = spans,
                                                .positive_span_count = 2,
                                                .positive = buckets[i],
                                                .positive_count = 4};
    }
    for (size_t t = 0; t < 4; t++) { /* Targets. */
        int64_t now = 1000000 + (int64_t)(draw() % 5000) - 100000 * (int64_t)(t == 3 ? 20 : 0);

        for (size_t i = 0; i < samples; i++) {
            shared[t][i] = now;
            now += 1000 + (int64_t)(t == 2 ? draw() % 300 : 0) +
                   (int64_t)(draw() % 500 == 0 ? 90000 : 0);
        }
    }
    for (size_t s = 0; s < SERIES; s++) {
        struct model_series *m = &model[s];
        const size_t target = s * 4 / SERIES;
        double v = (double)(draw() % 1000);

        memset(m, 0, sizeof(*m));
        snprintf(m->name, sizeof(m->name), "metric_%zu", s % 7);
        snprintf(m->job, sizeof(m->job), "job-%zu", s);
        m->labels[0] = (struct tide_label){TIDE_SLICE("__name__"), tide_slice_str(m->name)};
        m->labels[1] = (struct tide_label){TIDE_SLICE("job"), tide_slice_str(m->job)};
        if (s % 19 == 18)
            continue; /* Without a sample. */
        for (size_t i = 0; i < samples; i++) {
            if (s % 5 == 4 && draw() % 10 == 0)
                continue; /* A gap. */
            v += (double)(draw() % 10);
            m->times_ms[m->count] = shared[target][i];
            m->values[m->count] = s % 3 == 0 ? (double)draw() * 0x1p-64 : v;
            if (with_histograms && s % 11 == 3 && (s % 2 == 0 || i / 50 % 2 == 0)) {
                m->histograms[m->count] = &histograms[draw() % 16];
                m->values[m->count] = 0;
                m->has_histograms = true;
            }
            if (s % 13 == 5) {
                m->starts_ms[m->count] = i < samples / 3 ? 0 : 1000000 + (int64_t)(i / 100) * 7;
                m->has_starts |= m->starts_ms[m->count] != 0;
            }
            m->count++;
        }
    }
}

static struct tide_labels model_labels(const struct model_series *m)
{
    return (struct tide_labels){m->labels, 2};
}

static int numbers_compare(const void *a, const void *b)
{
    return tide_series_cmp(model_labels(&model[*(const size_t *)a]),
                           model_labels(&model[*(const size_t *)b]));
}

static void build(const char *path, bool high_compression, struct tide_block_info *info)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("team-a"),
                                                       .shard = 3,
                                                       .level = 1,
                                                       .slice_ms = SLICE_MS,
                                                       .high_compression = high_compression,
                                                       .identity_seed = 7};
    struct tide_block_builder *b;
    struct tide_diag diag = {""};
    size_t order[SERIES];

    for (size_t s = 0; s < SERIES; s++)
        order[s] = s;
    qsort(order, SERIES, sizeof(*order), numbers_compare);
    assert_int_equal(tide_block_builder_new(&options, path, &b, &diag), TIDE_OK);
    for (size_t s = 0; s < SERIES; s++) {
        const struct model_series *m = &model[order[s]];
        const struct tide_labels labels = model_labels(m);
        struct tide_series_samples samples = {.times_ms = m->times_ms,
                                              .values = m->values,
                                              .histograms =
                                                  m->has_histograms ? m->histograms : NULL,
                                              .starts_ms = m->has_starts ? m->starts_ms : NULL,
                                              .count = m->count};

        assert_int_equal(
            tide_block_builder_series(b, tide_labels_identity(TIDE_SLICE("team-a"), labels, 7),
                                      labels, &diag),
            TIDE_OK);
        assert_int_equal(tide_block_builder_add(b, &samples, &diag), TIDE_OK);
    }
    assert_int_equal(tide_block_builder_finish(b, info, &diag), TIDE_OK);
}

static struct tide_block *block_open(const char *path, struct tide_block_cache *cache)
{
    struct tide_blob file;
    struct tide_block *block = NULL;
    struct tide_diag diag = {""};

    assert_int_equal(tide_blob_open_file(path, &file, &diag), TIDE_OK);
    if (tide_block_open(&file, cache, &block, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return block;
}

static void compare(const struct model_series *m, const struct tide_series_samples *got,
                    int64_t mint_ms, int64_t maxt_ms)
{
    size_t n = 0;

    for (size_t i = 0; i < m->count; i++) {
        if (m->times_ms[i] < mint_ms || m->times_ms[i] > maxt_ms)
            continue;
        assert_true(n < got->count);
        assert_int_equal(got->times_ms[n], m->times_ms[i]);
        assert_memory_equal(&got->values[n], &m->values[i], sizeof(double));
        if (m->histograms[i] != NULL) {
            assert_non_null(got->histograms);
            assert_non_null(got->histograms[n]);
            assert_true(tide_histogram_eq(got->histograms[n], m->histograms[i]));
        } else if (got->histograms != NULL) {
            assert_null(got->histograms[n]);
        }
        assert_int_equal(got->starts_ms == NULL ? 0 : got->starts_ms[n], m->starts_ms[i]);
        n++;
    }
    assert_int_equal(n, got->count);
}

static const struct model_series *model_find(struct tide_slice job)
{
    for (size_t s = 0; s < SERIES; s++)
        if (tide_slice_eq(job, tide_slice_str(model[s].job)))
            return &model[s];
    fail_msg("a series that is not in the model");
    return NULL;
}

static struct tide_slice label_of(struct tide_series_set *set, size_t i, struct tide_slice name)
{
    struct tide_slice value;

    assert_int_equal(tide_series_label_values(set, i, 1, name, &value), TIDE_OK);
    return value;
}

static void read_and_compare(struct tide_block *block, int64_t mint_ms, int64_t maxt_ms,
                             size_t batch_count)
{
    const struct tide_select select = {
        .tenant = TIDE_SLICE("team-a"), .mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    size_t with_samples = 0;

    for (size_t s = 0; s < SERIES; s++)
        with_samples += model[s].count > 0;
    assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->count, with_samples);
    for (size_t i = 1; i < set->count; i++)
        assert_true(set->ops->order_key(set, i - 1) <= set->ops->order_key(set, i));
    for (size_t first = 0; first < set->count; first += batch_count) {
        const size_t count = set->count - first < batch_count ? set->count - first : batch_count;
        struct tide_read_size most = {0};

        assert_int_equal(set->ops->read(set, first, count, mint_ms, maxt_ms, &batch), TIDE_OK);
        assert_int_equal(batch.count, count);
        assert_int_equal(set->ops->count(set, first, count, mint_ms, maxt_ms, &most, NULL),
                         TIDE_OK);
        for (size_t i = 0; i < count; i++) {
            compare(model_find(label_of(set, first + i, TIDE_SLICE("job"))), &batch.series[i],
                    mint_ms, maxt_ms);
            assert_true(batch.series[i].count <= most.samples);
            assert_true(tide_samples_bytes(&batch.series[i]) <= most.bytes);
            most.samples -= batch.series[i].count;
            most.bytes -= tide_samples_bytes(&batch.series[i]);
        }
    }
    set->ops->free(set);
    tide_arena_free(batch.arena);
    assert_int_equal(limits.memory_bytes, 0);
}

/* ---- Tests ---- */

static char path[64];

static int setup(void **unused)
{
    (void)unused;
    snprintf(path, sizeof(path), "/tmp/tide-block-test-%ld", (long)getpid());
    model = calloc(SERIES, sizeof(*model));
    return model == NULL;
}

static int teardown(void **unused)
{
    (void)unused;
    unlink(path);
    free(model);
    return 0;
}

static void test_block__every_sample_comes_back_at_any_range(void **unused)
{
    static const size_t lengths[] = {1, 3, 480, 481, 3000};

    (void)unused;
    for (unsigned round = 0; round < 10; round++) {
        const size_t length = lengths[round % 5];
        struct tide_block_info info;
        struct tide_block_cache *cache = NULL;
        struct tide_block *block;
        struct tide_diag diag = {""};
        uint64_t samples = 0;

        model_make(round + 1, length, round % 2 == 0);
        for (size_t s = 0; s < SERIES; s++)
            samples += model[s].count;
        build(path, round % 3 == 0, &info);
        assert_int_equal(info.samples, samples);
        assert_string_equal(info.tenant, "team-a");
        /* Too small for all pages, so they must be replaced. */
        if (round % 2 == 1)
            assert_int_equal(tide_block_cache_new(400000, &cache), TIDE_OK);
        block = block_open(path, cache);
        assert_int_equal(tide_block_info(block)->samples, samples);
        if (tide_block_verify(block, &diag) != TIDE_OK)
            fail_msg("%s", diag.text);
        read_and_compare(block, INT64_MIN, INT64_MAX, 13);
        for (int i = 0; i < 20; i++) {
            int64_t from = info.min_ms - 5000 +
                           (int64_t)(draw() % (uint64_t)(info.max_ms - info.min_ms + 10000));

            read_and_compare(block, from, from + (int64_t)(draw() % 300000), 1 + draw() % SERIES);
        }
        tide_block_unref(block);
        tide_block_cache_free(cache);
    }
}

static void test_block__neighbours_share_their_timestamps(void **unused)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_block_info info;
    struct tide_series_set *set;
    struct tide_block *block;
    size_t distinct = 0;

    (void)unused;
    model_make(5, 3000, false);
    build(path, false, &info);
    block = block_open(path, NULL);
    assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    for (size_t i = 0; i < set->count; i++) {
        bool seen = false;

        for (size_t k = 0; k < i; k++)
            seen |= batch.series[k].times_ms == batch.series[i].times_ms;
        distinct += !seen;
    }
    /* Four targets; series with gaps have their own. A page's columns are its own, and a target's
     * series stand in few pages. */
    assert_in_range(distinct, 4, 4 * 4 + SERIES / 5);
    set->ops->free(set);
    tide_block_unref(block);
    tide_arena_free(batch.arena);
}

static void test_block__keeps_the_fingerprints_of_its_series(void **unused)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    /* The results for the first seed are cached, so it is used again. */
    static const uint64_t seeds[] = {7, 6, 7, UINT64_MAX, 7};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_block_info info;
    struct tide_series_set *set;
    struct tide_block *block;

    (void)unused;
    model_make(5, 10, false);
    build(path, false, &info);
    block = block_open(path, NULL);
    assert_int_equal(tide_block_select(block, &select, NULL, &set), TIDE_OK);
    for (size_t k = 0; k < sizeof(seeds) / sizeof(seeds[0]); k++) {
        uint64_t fingerprints[SERIES];

        assert_int_equal(set->ops->hashes(set, k, set->count - k, seeds[k], NULL, fingerprints),
                         TIDE_OK);
        for (size_t i = k; i < set->count; i++) {
            struct tide_labels labels;

            assert_int_equal(set->ops->labels(set, i, arena, &labels), TIDE_OK);
            assert_int_equal(fingerprints[i - k], tide_labels_fingerprint(labels, seeds[k]));
        }
    }
    set->ops->free(set);
    tide_block_unref(block);
    tide_arena_free(arena);
}

/* A sequence of reads with one batch, in any order: timestamps stay valid as long as promised, and
 * the samples are those of the model, whether or not pages may stay in the cache. */
static void test_block__rows_of_reads_keep_what_they_say(void **unused)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};

    (void)unused;
    model_make(8, 3000, true);
    for (int round = 0; round < 3; round++) {
        /* No limit; room for all; room for nothing that stays. */
        struct tide_query_limits limits = {.memory_bytes_max = round == 0   ? 0
                                                               : round == 1 ? 1u << 30
                                                                            : 4u << 20};
        struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
        const int64_t *first_times = NULL;
        int64_t first_copy[SAMPLES_MAX];
        size_t first_count = 0, stayed = 0;
        struct tide_block_info info;
        struct tide_series_set *set;
        struct tide_block *block;

        build(path, false, &info);
        block = block_open(path, NULL);
        assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
        for (size_t k = 0; k < 3 * set->count; k++) {
            const size_t i = k * 7 % set->count;
            const struct tide_series_samples *s;

            batch.times_kept = false;
            assert_int_equal(set->ops->read(set, i, 1, info.min_ms, info.max_ms, &batch), TIDE_OK);
            s = &batch.series[0];
            compare(model_find(label_of(set, i, TIDE_SLICE("job"))), s, info.min_ms, info.max_ms);
            if (!batch.times_kept) {
                first_times = NULL;
                continue;
            }
            stayed++;
            if (first_times == NULL) {
                first_times = s->times_ms;
                first_count = s->count;
                memcpy(first_copy, s->times_ms, s->count * sizeof(*first_copy));
            }
            for (size_t n = 0; n < first_count; n++)
                assert_true(first_times[n] == first_copy[n]);
        }
        assert_true(stayed > set->count);
        tide_batch_end(&batch);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
        tide_block_unref(block);
        tide_arena_free(batch.arena);
    }
}

static void test_block__matchers_and_listings_see_its_series(void **unused)
{
    struct tide_matcher matcher;
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_block_info info;
    struct tide_series_set *set;
    struct tide_block *block;
    struct tide_diag diag;

    (void)unused;
    model_make(6, 100, false);
    build(path, false, &info);
    block = block_open(path, NULL);
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("job"),
                                       TIDE_SLICE("job-7"), arena, &diag),
                     TIDE_OK);
    select.matchers = &matcher;
    select.matcher_count = 1;
    assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->count, 1);
    set->ops->free(set);
    select.mint_ms = info.max_ms + 1; /* Nothing is there. */
    assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->count, 0);
    set->ops->free(set);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
    tide_block_unref(block);
}

static void test_block__refuses_what_does_not_fit(void **unused)
{
    const struct tide_block_builder_options options = {.tenant = TIDE_SLICE("t"),
                                                       .slice_ms = SLICE_MS};
    const int64_t times_ms[] = {5, 4};
    const double values[] = {1, 2};
    const struct tide_series_samples back = {.times_ms = times_ms, .values = values, .count = 2};
    const struct tide_series_samples one = {.times_ms = times_ms, .values = values, .count = 1};
    struct tide_block_builder *b;
    struct tide_block_info info;
    struct tide_diag diag = {""};

    (void)unused;
    unlink(path);
    model_make(6, 10, false);
    assert_int_equal(tide_block_builder_new(&options, path, &b, &diag), TIDE_OK);
    assert_int_equal(tide_block_builder_add(b, &one, &diag), TIDE_ERR_INVALID);
    for (size_t s = 0; s < 2; s++) {
        struct tide_labels labels = model_labels(&model[0]);

        assert_int_equal(tide_block_builder_series(
                             b, tide_labels_identity(TIDE_SLICE("t"), labels, 7), labels, &diag),
                         TIDE_OK);
        assert_int_equal(tide_block_builder_add(b, &one, &diag),
                         s == 0 ? TIDE_OK : TIDE_ERR_EXISTS);
    }
    assert_int_equal(tide_block_builder_add(b, &back, &diag), TIDE_ERR_EXISTS);
    tide_block_builder_abort(b);
    assert_int_not_equal(access(path, F_OK), 0);
    assert_int_equal(tide_block_builder_new(&options, path, &b, &diag), TIDE_OK);
    assert_int_equal(tide_block_builder_finish(b, &info, &diag), TIDE_END);
    assert_int_not_equal(access(path, F_OK), 0);
}

/* Whatever byte is corrupted, or wherever it is cut off: the damage is detected, and no data is
 * returned. */
static void test_block__a_spoiled_byte_is_found(void **unused)
{
    struct tide_block_info info;
    struct tide_buf whole = {0};
    size_t step;

    (void)unused;
    model_make(9, 40, true);
    build(path, false, &info);
    assert_int_equal(tide_file_read(path, (size_t)1 << 30, &whole, NULL), TIDE_OK);
    step = whole.len / 1500 + 1;
    for (size_t at = 0; at < 2 * whole.len; at += at < whole.len ? step : 37 * step) {
        const bool cut = at >= whole.len;
        struct tide_blob file;
        struct tide_block *block = NULL;
        struct tide_diag diag = {""};
        enum tide_err err;
        FILE *f = fopen(path, "wb");

        assert_non_null(f);
        if (!cut)
            whole.ptr[at] ^= (uint8_t)(1u << at % 8);
        assert_int_equal(fwrite(whole.ptr, 1, cut ? at - whole.len : whole.len, f),
                         cut ? at - whole.len : whole.len);
        fclose(f);
        assert_int_equal(tide_blob_open_file(path, &file, &diag), TIDE_OK);
        err = tide_block_open(&file, NULL, &block, &diag);
        if (err == TIDE_OK)
            err = tide_block_verify(block, &diag);
        if (err == TIDE_OK || diag.text[0] == '\0')
            fail_msg("spoiled at %zu of %zu, error %d, \"%s\"", at, whole.len, (int)err, diag.text);
        tide_block_unref(block);
        if (!cut)
            whole.ptr[at] ^= (uint8_t)(1u << at % 8);
    }
    tide_buf_deinit(&whole);
}

/* Two copies of one block, of which the second is sound. */
struct copies {
    struct tide_buf list[2];
    size_t at;
};

static enum tide_err copies_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    const struct copies *copies = context;
    const struct tide_buf *copy = &copies->list[copies->at];

    assert_true(offset <= copy->len && len <= copy->len - offset);
    tide_buf_add(out, copy->ptr + offset, len);
    (void)diag;
    return tide_buf_ok(out);
}

static bool copies_try_other_copy(void *context, uint64_t *size)
{
    struct copies *copies = context;

    if (copies->at == 1)
        return false;
    copies->at = 1;
    *size = copies->list[1].len;
    return true;
}

static void test_block__another_copy_is_read_in_place_of_a_damaged_one(void **unused)
{
    struct copies copies = {0};
    struct tide_block_info info;

    (void)unused;
    model_make(9, 40, true);
    build(path, false, &info);
    for (int i = 0; i < 2; i++)
        assert_int_equal(tide_file_read(path, (size_t)1 << 30, &copies.list[i], NULL), TIDE_OK);
    for (size_t at = 8; at <= copies.list[0].len; at += copies.list[0].len / 50) {
        const size_t whole = copies.list[0].len;
        struct tide_blob file = {.context = &copies,
                                 .read = copies_read,
                                 .try_other_copy = copies_try_other_copy,
                                 .size = whole};
        struct tide_block *block;
        struct tide_diag diag = {""};

        if (at < whole / 2)
            copies.list[0].ptr[at] ^= 1;
        else
            file.size = copies.list[0].len = at - 1; /* The copy was cut. */
        copies.at = 0;
        if (tide_block_open(&file, NULL, &block, &diag) != TIDE_OK ||
            tide_block_verify(block, &diag) != TIDE_OK)
            fail_msg("spoiled at %zu of %zu: %s", at, whole, diag.text);
        assert_int_equal(copies.at, 1);
        tide_block_unref(block);
        copies.list[0].len = whole;
        copies.list[0].ptr[at == whole ? 0 : at] = copies.list[1].ptr[at == whole ? 0 : at];
    }
    for (int i = 0; i < 2; i++)
        tide_buf_deinit(&copies.list[i]);
}

static void test_block__limits_are_kept(void **unused)
{
    const struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_query_limits limits = {.samples_max = 100};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_block_info info;
    struct tide_series_set *set;
    struct tide_block *block;

    (void)unused;
    model_make(5, 300, false);
    build(path, false, &info);
    block = block_open(path, NULL);
    assert_int_equal(tide_block_select(block, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_LIMIT);
    limits.samples_max = 0;
    limits.memory_bytes_max = limits.memory_bytes + 10000;
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_LIMIT);
    limits.memory_bytes_max = 0;
    limits.canceled = true;
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_CANCELED);
    set->ops->free(set);
    tide_block_unref(block);
    tide_arena_free(batch.arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_block__every_sample_comes_back_at_any_range),
        cmocka_unit_test(test_block__neighbours_share_their_timestamps),
        cmocka_unit_test(test_block__keeps_the_fingerprints_of_its_series),
        cmocka_unit_test(test_block__rows_of_reads_keep_what_they_say),
        cmocka_unit_test(test_block__matchers_and_listings_see_its_series),
        cmocka_unit_test(test_block__refuses_what_does_not_fit),
        cmocka_unit_test(test_block__a_spoiled_byte_is_found),
        cmocka_unit_test(test_block__another_copy_is_read_in_place_of_a_damaged_one),
        cmocka_unit_test(test_block__limits_are_kept),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
