#include "head_private.h"
#include "slab_pool_private.h"
#include "support_model.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#define START_MS INT64_C(1700006400000) /* A multiple of 2 h. */

static struct tide_head *new_head(void)
{
    struct tide_head_options options = tide_head_options_default;
    struct tide_head *head;

    options.chunk_samples = 120; /* The numbers of chunks expected below are for this. */
    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    return head;
}

/* Series i of a target: m<i>{instance, job}. */
static uint32_t add_series(struct tide_head *head, size_t i, unsigned target)
{
    struct model_series s = {.kind = MODEL_STEADY, .target = target};
    struct tide_labels labels = model_labels(i, &s);
    uint32_t ref;

    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_OK);
    return ref;
}

static void append(struct tide_head *head, uint32_t ref, int64_t ts_ms, double v)
{
    struct tide_head_rejects rejects = {0};
    uint64_t bits = tide_value_bits(v);

    assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects), TIDE_OK);
    assert_int_equal(rejects.count, 0);
}

static enum tide_err append_why(struct tide_head *head, uint32_t ref, int64_t ts_ms, double v,
                                int64_t oldest_ms)
{
    const struct tide_head_time_range time_range = {oldest_ms, INT64_MAX};
    struct tide_head_rejects rejects = {0};
    uint64_t bits = tide_value_bits(v);
    enum tide_err why = TIDE_OK;

    assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, &time_range, &rejects),
                     TIDE_OK);
    if (rejects.count > 0)
        why = rejects.items[0].why;
    tide_mem_free(rejects.items);
    return why;
}

static struct tide_series_set *select_all(struct tide_head *head, struct tide_query_limits *limits)
{
    struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_series_set *set;

    assert_int_equal(tide_head_select(head, &select, limits, &set), TIDE_OK);
    return set;
}

static void test_head__gives_a_series_one_reference(void **state)
{
    struct tide_head *head = new_head();

    (void)state;
    assert_int_equal(add_series(head, 0, 0), 0);
    assert_int_equal(add_series(head, 1, 0), 1);
    assert_int_equal(add_series(head, 0, 0), 0);
    tide_head_free(head);
}

static void test_head__refuses_series_over_the_limit(void **state)
{
    struct tide_head_options options = tide_head_options_default;
    struct model_series s = {.kind = MODEL_STEADY};
    struct tide_labels labels;
    struct tide_head *head;
    uint32_t ref;

    (void)state;
    options.series_max = 2;
    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    (void)add_series(head, 0, 0);
    (void)add_series(head, 1, 0);
    assert_int_equal(add_series(head, 1, 0), 1); /* Known ones go on. */
    labels = model_labels(2, &s);
    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref),
        TIDE_ERR_LIMIT);
    tide_head_free(head);
}

static void test_head__refuses_options_out_of_range(void **state)
{
    static const struct tide_head_options bad[] = {
        {.partition_ms = 0, .chunk_samples = 120},
        {.partition_ms = (int64_t)INT32_MAX + 1, .chunk_samples = 120},
        {.partition_ms = 1000, .chunk_samples = 1},
        {.partition_ms = 1000, .chunk_samples = 1025},
    };
    struct tide_head *head;

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++)
        assert_int_equal(tide_head_new(&bad[i], &head), TIDE_ERR_INVALID);
}

static void test_append__says_why_it_refuses(void **state)
{
    struct tide_head *head = new_head();
    uint32_t ref = add_series(head, 0, 0);

    (void)state;
    append(head, ref, START_MS, 1);
    assert_int_equal(append_why(head, ref, START_MS, 1, 0), TIDE_OK);
    assert_int_equal(append_why(head, ref, START_MS, 2, 0), TIDE_ERR_DUPLICATE_TIMESTAMP);
    assert_int_equal(append_why(head, ref, START_MS, -1, START_MS + 1), TIDE_ERR_TOO_OLD);
    assert_int_equal(append_why(head, ref + 1, START_MS, 1, 0), TIDE_ERR_NOT_FOUND);
    assert_int_equal(append_why(head, ref, INT64_MAX, 1, 0), TIDE_ERR_TOO_NEW);
    assert_int_equal(append_why(head, ref, INT64_MIN, 1, INT64_MIN), TIDE_ERR_TOO_OLD);
    tide_head_free(head);
}

static void test_append__takes_samples_of_any_age(void **state)
{
    static const int64_t times[] = {START_MS,     0,
                                    -1,           1,
                                    START_MS / 2, -TIDE_HEAD_TIME_MS_MAX,
                                    START_MS - 1, TIDE_HEAD_TIME_MS_MAX};
    static const size_t order[] = {5, 2, 1, 3, 4, 6, 0, 7};
    struct tide_head *head = new_head();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    uint32_t ref = add_series(head, 0, 0);

    (void)state;
    for (size_t i = 0; i < 8; i++)
        append(head, ref, times[i], (double)i);
    set = select_all(head, NULL);
    assert_int_equal(set->count, 1);
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(batch.series[0].count, 8);
    for (size_t i = 0; i < 8; i++) {
        assert_int_equal(batch.series[0].times_ms[i], times[order[i]]);
        assert_true(batch.series[0].values[i] == (double)order[i]);
    }
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* Each delta of a sum needs it, so it may not cost more for a longer series. */
static void test_newest__reads_no_older_samples(void **state)
{
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    const uint32_t ref = add_series(head, 0, 0);
    const size_t bytes = tide_arena_bytes(arena);
    struct tide_head_newest newest;

    (void)state;
    for (int i = 0; i < 1000; i++)
        append(head, ref, START_MS + i, i);
    assert_int_equal(tide_head_newest(head, ref, arena, &newest), TIDE_OK);
    assert_true(newest.has_value && newest.bits == tide_value_bits(999));
    append(head, ref, START_MS + 1000, tide_value(TIDE_STALE_BITS));
    assert_int_equal(tide_head_newest(head, ref, arena, &newest), TIDE_OK);
    assert_true(newest.is_there && !newest.has_value);
    assert_int_equal(newest.ts_ms, START_MS + 1000);
    assert_int_equal(tide_arena_bytes(arena), bytes);
    tide_arena_free(arena);
    tide_head_free(head);
}

static void test_read__shares_the_times_of_a_target(void **state)
{
    struct tide_head *head = new_head();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;
    const int64_t *of_target[3] = {NULL, NULL, NULL};
    uint32_t refs[60];

    (void)state;
    for (size_t i = 0; i < 60; i++)
        refs[i] = add_series(head, i, (unsigned)i % 3);
    for (int64_t k = 0; k < 1000; k++) /* More than two partitions. */
        for (size_t i = 0; i < 60; i++)
            append(head, refs[i], START_MS + k * 15000 + (int64_t)(i % 3) * 1000 + k % 7,
                   (double)k);
    for (int64_t k = 0; k < 40; k++) /* Out-of-order samples of other times change nothing. */
        for (size_t i = 0; i < 60; i += 2)
            append(head, refs[i], START_MS - 86400000 + k * 15000, (double)k);
    append(head, refs[0], START_MS + 13000001, 0);
    set = select_all(head, NULL);
    assert_int_equal(set->ops->read(set, 0, 60, START_MS + 100000, START_MS + 12000000, &batch),
                     TIDE_OK);
    for (size_t i = 0; i < 60; i++) {
        struct tide_slice instance = set->ops->label(set, i, TIDE_SLICE("instance"));
        unsigned target = (unsigned)(instance.ptr[instance.len - 1] - '0');

        if (of_target[target] == NULL)
            of_target[target] = batch.series[i].times_ms;
        assert_ptr_equal(batch.series[i].times_ms, of_target[target]);
    }
    assert_true(of_target[0] != of_target[1]);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* Two servers write the same targets at different times: both keep columns that are shared. */
static void test_append__gives_each_sender_of_a_target_its_own_column(void **state)
{
    struct tide_head *head = new_head();
    struct tide_head_stats stats;
    uint32_t refs[40];

    (void)state;
    for (size_t i = 0; i < 40; i++)
        refs[i] = add_series(head, i, 0);
    for (int64_t k = 0; k < INT64_C(480) * 3; k++)
        for (size_t i = 0; i < 40; i++)
            append(head, refs[i], START_MS + k * 15000 + (i < 20 ? 0 : 7000) + k % 5, (double)k);
    tide_head_stats(head, &stats);
    assert_int_equal(stats.samples, 40 * 1440);
    /* Full chunks, but for the few until they were apart. */
    assert_true(stats.chunks < (uint64_t)40 * (1440 / 120 + 8));
    /* Two columns a partition, 4 bytes a row; not a clock for each series. */
    assert_true(stats.bytes_columns < (uint64_t)2 * 1440 * 4 * 2 + 4096);
    tide_head_free(head);
}

static void test_append__ends_alternation_of_short_chunks(void **state)
{
    struct tide_head *head = new_head();
    struct tide_head_stats stats;
    uint32_t refs[10];
    uint64_t random = 5;

    (void)state;
    for (size_t i = 0; i < 10; i++)
        refs[i] = add_series(head, i, 0);
    for (int64_t k = 0; k < INT64_C(480) * 4; k++) /* All at their own times. */
        for (size_t i = 0; i < 10; i++)
            append(head, refs[i], START_MS + k * 15000 + (int64_t)(model_random(&random) % 10000),
                   (double)k);
    tide_head_stats(head, &stats);
    assert_true(stats.chunks < (uint64_t)10 * (1920 / 120 + 16));
    tide_head_free(head);
}

static void test_append__backfills_in_little_time_and_memory(void **state)
{
    struct tide_head *head = new_head();
    struct tide_head_stats stats;
    uint32_t ref = add_series(head, 0, 0);

    (void)state;
    append(head, ref, START_MS, 0);
    for (int64_t k = 100000; k > 0; k--) /* 17 days before it, in order: 100,000 samples. */
        append(head, ref, START_MS - k * 15000, (double)k);
    tide_head_stats(head, &stats);
    assert_int_equal(stats.samples, 100001);
    assert_true(stats.chunks < 100000 / 60);
    assert_true(stats.bytes_out_of_order < (uint64_t)100000 * 5);
    tide_head_free(head);
}

/* Keeps no series, and stands for another thread that takes a census at that moment. */
static bool examine_all(void *head, uint32_t ref)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_head_walk walk = {.stride = 1};
    struct tide_head_examined series;
    size_t count = 0;

    (void)ref;
    while (tide_head_examine(head, &walk, arena, &series) == TIDE_OK)
        count++;
    assert_true(count == 0 || count == 100);
    tide_arena_free(arena);
    return false;
}

static void test_truncate__lets_others_examine_series_meanwhile(void **state)
{
    struct tide_head *head = new_head();

    (void)state;
    for (size_t i = 0; i < 100; i++)
        append(head, add_series(head, i, 0), 1000, 1);
    assert_int_equal(tide_head_truncate_keeping(head, INT64_C(1) << 40, examine_all, head),
                     TIDE_OK);
    tide_head_free(head);
}

static void test_truncate__gives_the_memory_back(void **state)
{
    struct tide_head *head = new_head();
    struct tide_head_stats before, after;
    uint32_t refs[20];

    (void)state;
    for (size_t i = 0; i < 20; i++)
        refs[i] = add_series(head, i, (unsigned)i % 2);
    for (int64_t k = 0; k < INT64_C(480) * 4; k++)
        for (size_t i = 0; i < (k < 480 ? 20u : 10u); i++) /* Half of them end. */
            append(head, refs[i], START_MS + k * 15000, (double)(k * k));
    tide_head_stats(head, &before);
    assert_int_equal(tide_head_truncate(head, START_MS + INT64_C(7200000) * 3 + 1), TIDE_OK);
    tide_head_stats(head, &after);
    assert_int_equal(after.series, 10);
    assert_int_equal(after.samples, 480 * 10);
    assert_true(after.bytes_sealed < before.bytes_sealed / 2);
    assert_true(after.bytes_columns < before.bytes_columns / 2);
    assert_int_equal(append_why(head, refs[15], START_MS + INT64_C(7200000) * 4, 1, 0),
                     TIDE_ERR_NOT_FOUND);
    assert_int_equal(tide_head_truncate(head, INT64_MAX), TIDE_OK);
    tide_head_stats(head, &after);
    assert_int_equal(after.series, 0);
    assert_int_equal(after.samples, 0);
    assert_true(after.min_ms == INT64_MAX);
    assert_int_equal(add_series(head, 0, 0), 20); /* References are not given again. */
    tide_head_free(head);
}

static void test_append__keeps_few_ooo_samples_in_little_memory(void **state)
{
    struct tide_head *head = new_head();
    struct tide_head_stats stats;

    (void)state;
    for (uint32_t i = 0; i < 5000; i++) {
        append(head, add_series(head, i, 0), START_MS + 1000, 1);
        if (i % 32 != 0)
            continue;
        append(head, i, START_MS, 2);
        tide_head_stats(head, &stats);
        /* 320 bytes for each sample, and 16 in the table. */
        assert_in_range(stats.bytes_out_of_order, 1, 128 + (i / 32 + 1) * (320 + 16));
    }
    tide_head_free(head);
}

/* Each rewritten chunk is an allocation, and the first pass makes about 1,000 chunks. */
static void test_append__rewrites_only_the_chunks_around_an_ooo_sample(void **state)
{
    struct tide_head *head = new_head();
    const uint32_t ref = add_series(head, 0, 0);

    (void)state;
    append(head, ref, START_MS + 7000000, 1);
    for (int64_t i = 0; i < 100000; i++)
        append(head, ref, START_MS + 10 * i, 1);
    tide_test_mem_fail_nth(500);
    for (int64_t i = 0; i < 1000; i++)
        append(head, ref, START_MS + 10 * i + 5, 1);
    assert_false(tide_test_mem_fired());
    tide_test_mem_fail_nth(0);
    for (int64_t i = 0; i < 2000; i++)
        assert_int_not_equal(append_why(head, ref, START_MS + 5 * i, 2, INT64_MIN), TIDE_OK);
    tide_head_free(head);
}

/* A replay brings the newest minutes first, and then the hours before them. */
static void test_append__lets_no_ooo_chunk_span_the_gap_of_a_backfill(void **)
{
    const int64_t tail_ms = START_MS + 6000000;

    for (int64_t tail_count = 1; tail_count < 70; tail_count++) {
        struct tide_head *head = new_head();
        const uint32_t ref = add_series(head, 0, 0);

        append(head, ref, START_MS + 7100000, 1);
        for (int64_t i = 0; i < tail_count; i++)
            append(head, ref, tail_ms + i * 15000, 1);
        for (int64_t i = 0; i < 200; i++)
            append(head, ref, START_MS + i * 15000, 1);
        const struct tide__ooo *ooo = tide__ooo_at(&head->ooo, ref);

        assert_in_range(ooo->chunk_count, 2, 4);
        for (size_t i = 0; i < ooo->chunk_count; i++)
            assert_true(START_MS + ooo->chunks[i]->last < tail_ms ||
                        START_MS + ooo->chunks[i]->first >= tail_ms);
        tide_head_free(head);
    }
}

/* One call, so that the index of the chain is used. Only even times exist. */
static void test_append__finds_old_samples_in_a_long_chain(void **state)
{
    enum { STORED = 30000, SENT = 4000 };
    static uint32_t refs[SENT];
    static int64_t times_ms[SENT];
    static uint64_t bits[SENT];
    struct tide_head *head = new_head();
    const uint32_t series[2] = {add_series(head, 0, 0), add_series(head, 1, 1)};
    struct tide_head_rejects rejects = {0};

    (void)state;
    for (int64_t i = 0; i < 2 * STORED; i++)
        append(head, series[i % 2], START_MS + i / 2 * 2, 1);
    for (int64_t i = 0; i < SENT; i++) {
        refs[i] = series[i / 2 % 2];
        times_ms[i] = START_MS + i * 7919 % (2 * STORED - 1);
        bits[i] = tide_value_bits(2);
    }
    assert_int_equal(tide_head_append(head, refs, times_ms, bits, NULL, SENT,
                                      &(struct tide_head_time_range){INT64_MIN, INT64_MAX},
                                      &rejects),
                     TIDE_OK);
    assert_int_equal(head->chain_indexes.count, 2);
    for (size_t i = 0, rejected = 0; i < SENT; i++) {
        const bool conflicts = rejected < rejects.count && rejects.items[rejected].index == i;

        assert_int_equal(conflicts, times_ms[i] % 2 == 0);
        rejected += conflicts;
    }
    tide_mem_free(rejects.items);
    tide_head_free(head);
}

/* Version 0.3.0 has written such checkpoints. The first chunk spans the other two. */
static void test_restore__merges_ooo_chunks_that_overlap(void **state)
{
    static const int64_t offsets_ms[3][2] = {{10, 90}, {20, 30}, {40, 50}};
    struct tide_head *head = new_head(), *restored;
    const uint32_t ref = add_series(head, 0, 0);
    struct tide_reader reader;
    struct tide_buf bytes;

    (void)state;
    append(head, ref, START_MS + 1000, 1);
    append(head, ref, START_MS, 1);
    for (size_t i = 0; i < 3; i++) {
        const struct tide_sample samples[] = {{.ts_ms = START_MS + offsets_ms[i][0]},
                                              {.ts_ms = START_MS + offsets_ms[i][1]}};
        struct tide__ooo_chunk *chunk;

        assert_int_equal(tide__ooo_encode(&head->segments, START_MS, samples, 2, &chunk), TIDE_OK);
        assert_int_equal(tide__ooo_add_chunk(&head->ooo, tide__ooo_at(&head->ooo, ref), chunk),
                         TIDE_OK);
    }
    bytes = model_checkpoint(head);
    reader = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(tide_head_restore(&head->options, &reader, &restored, NULL), TIDE_OK);
    for (size_t i = 0; i < 6; i++) /* Another value conflicts with each sample. */
        assert_int_not_equal(
            append_why(restored, ref, START_MS + offsets_ms[i / 2][i % 2], 2, INT64_MIN), TIDE_OK);
    tide_buf_deinit(&bytes);
    tide_head_free(restored);
    tide_head_free(head);
}

/* Every seventh series has out-of-order samples, and every other one of these also has older
 * ones. */
static void test_truncate__frees_ooo_samples_and_labels_of_an_import(void **state)
{
    const uint32_t series = 1000;
    struct tide_head *head = new_head();
    struct tide_head_stats stats;
    struct tide_head_extent extent;
    struct tide_series_set *set;
    struct tide_slice name;

    (void)state;
    for (uint32_t i = 0; i < series; i++) {
        append(head, add_series(head, i, 0), START_MS + 1000, 1);
        if (i % 7 == 0)
            append(head, i, i % 2 == 0 ? START_MS : START_MS - 1, 2);
    }
    assert_int_equal(tide_head_truncate(head, START_MS), TIDE_OK);
    for (uint32_t i = 0; i < series; i++) {
        tide_head_extent(head, i, &extent);
        assert_int_equal(extent.samples, i % 14 == 0 ? 2 : 1);
    }
    set = select_all(head, NULL);
    assert_int_equal(set->count, series);
    name = set->ops->label(set, 0, TIDE_SLICE(TIDE_LABEL_METRIC));
    assert_int_equal(tide_head_truncate(head, START_MS + 7200000), TIDE_OK);
    tide_head_stats(head, &stats);
    assert_int_equal(stats.series, 0);
    assert_int_equal(stats.bytes_out_of_order, 0);
    assert_in_range(stats.bytes_labels, 0, 1024);
    /* A reader that selected the series earlier can still read their labels. */
    assert_true(tide_slice_eq(set->ops->label(set, 0, TIDE_SLICE(TIDE_LABEL_METRIC)), name));
    set->ops->free(set);
    assert_int_equal(add_series(head, 0, 0), series);
    set = select_all(head, NULL);
    assert_int_equal(set->count, 0); /* The new series has no samples. */
    set->ops->free(set);
    tide_head_free(head);
}

/* Waves of short-lived series beside one that stays: memory follows what lives. */
static void test_repack__gives_back_labels_of_removed_series(void **state)
{
    const uint32_t wave = 5000;
    struct tide_head *head = new_head();
    uint32_t stays = add_series(head, 0, 0);

    (void)state;
    append(head, stays, START_MS + INT64_C(7200000) * 10, 1);
    for (uint32_t first = 1; first < 5 * wave; first += wave) {
        struct tide_head_stats stats;
        struct tide_series_set *set;
        struct tide_slice name;

        for (uint32_t i = first; i < first + wave; i++) {
            assert_int_equal(add_series(head, i, 0), i);
            append(head, i, START_MS, 1);
        }
        set = select_all(head, NULL);
        name = set->ops->label(set, wave / 2, TIDE_SLICE(TIDE_LABEL_METRIC));
        assert_int_equal(tide_head_truncate(head, START_MS + 7200000), TIDE_OK);
        assert_int_equal(tide_head_repack(head), TIDE_OK);
        tide_head_stats(head, &stats);
        assert_int_equal(stats.series, 1);
        assert_in_range(stats.bytes_labels, 1, 16 << 10);
        /* Readers that selected series earlier can still read their labels. */
        assert_true(
            tide_slice_eq(set->ops->label(set, wave / 2, TIDE_SLICE(TIDE_LABEL_METRIC)), name));
        set->ops->free(set);
    }
    assert_int_equal(add_series(head, 0, 0), stays);
    tide_head_free(head);
}

/* The same for open chunks. Those of the series that stay are intact, with and without a column. */
static void test_repack__gives_back_open_chunks_of_removed_series(void **state)
{
    const struct model_series lone = {.kind = MODEL_LONE};
    const struct tide_labels labels = model_labels(1, &lone);
    const int64_t later_ms = START_MS + INT64_C(7200000) * 10;
    struct tide_head *head = new_head();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    uint32_t stay[2] = {add_series(head, 0, 0)};
    int64_t samples = 0;

    (void)state;
    assert_int_equal(
        tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &stay[1]),
        TIDE_OK);
    for (int wave = 0; wave < 2; wave++) {
        struct tide_head_stats stats;
        struct tide_series_set *set;

        for (size_t i = 0; i < 3000; i++)
            for (int k = 1; k <= 8; k++) /* More than the record itself has room for. */
                append(head, add_series(head, 10 + i, 0), START_MS + k, 1.0 / k);
        for (int k = 0; k < 15; k++, samples++)
            for (int i = 0; i < 2; i++)
                append(head, stay[i], later_ms + samples * samples, (double)samples / 7);
        assert_int_equal(tide_head_truncate(head, later_ms), TIDE_OK);
        assert_int_equal(tide_head_repack(head), TIDE_OK);
        tide_head_stats(head, &stats);
        assert_in_range(stats.bytes_open, 1, 4096);
        set = select_all(head, NULL);
        assert_int_equal(set->count, 2);
        assert_int_equal(set->ops->read(set, 0, 2, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        for (int i = 0; i < 2; i++) {
            assert_int_equal(batch.series[i].count, samples);
            for (int64_t k = 0; k < samples; k++) {
                assert_true(batch.series[i].times_ms[k] == later_ms + k * k);
                assert_true(batch.series[i].values[k] == (double)k / 7);
            }
        }
        set->ops->free(set);
    }
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* A flush reads like this. Keeping all timestamps would take 12 MB. */
static void test_read__frees_timestamps_that_it_cannot_share(void **state)
{
    struct tide_head *head = new_head();
    struct tide_query_limits limits = {0};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set;

    (void)state;
    for (unsigned target = 0; target < 250; target++) {
        const uint32_t ref = add_series(head, target, target);

        for (int64_t k = 0; k < 300; k++)
            append(head, ref, START_MS + k * 1000 + target, 1);
    }
    set = select_all(head, &limits);
    for (size_t i = 0; i < 20 * set->count; i++) {
        tide_arena_reset(batch.arena);
        assert_int_equal(set->ops->read(set, i % set->count, 1, INT64_MIN, INT64_MAX, &batch),
                         TIDE_OK);
        assert_int_equal(batch.series[0].times_ms[299] - batch.series[0].times_ms[0], 299000);
    }
    assert_in_range(limits.memory_peak_bytes, 1, 4 << 20);
    tide_batch_end(&batch);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* Samples of a partition that are worth a slab of its own. */
static void append_slab(struct tide_head *head, uint32_t ref, int64_t partition)
{
    for (int64_t i = 0; i < TIDE__PARTITION_SAMPLES_MIN; i++)
        append(head, ref, partition * 1000 + i, (double)partition);
}

/* Drops enough slabs for their numbers to wrap around. */
static void test_truncate__uses_numbers_of_slabs_again(void **state)
{
    struct tide_head_options options = tide_head_options_default;
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_head *head;
    struct tide_head_stats first, second;
    struct tide_series_set *set;
    uint32_t ref;
    const int64_t count = 140000;

    (void)state;
    options.partition_ms = 1000;
    assert_int_equal(tide_head_new(&options, &head), TIDE_OK);
    ref = add_series(head, 0, 0);
    for (int64_t k = 0; k < count; k++)
        append_slab(head, ref, k);
    assert_int_equal(tide_head_truncate(head, (count - 10) * 1000), TIDE_OK);
    tide_head_stats(head, &first);
    for (int64_t k = count; k < 2 * count; k++)
        append_slab(head, ref, k);
    set = select_all(head, NULL);
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(batch.series[0].count, (count + 10) * TIDE__PARTITION_SAMPLES_MIN);
    for (size_t i = 0; i < batch.series[0].count; i++)
        assert_true(batch.series[0].values[i] ==
                    (double)(i / TIDE__PARTITION_SAMPLES_MIN) + (double)(count - 10));
    set->ops->free(set);
    assert_int_equal(tide_head_truncate(head, (2 * count - 10) * 1000), TIDE_OK);
    tide_head_stats(head, &second);
    assert_int_equal(second.bytes_sealed, first.bytes_sealed);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* Filling all slabs for real would take 28 GiB. */
static void test_store__accepts_nothing_that_it_could_not_restore(void **state)
{
    struct tide__slab_pool slab_pool = {.slab_count = TIDE__SLABS_FILL_MAX - 1};

    (void)state;
    assert_true(tide__slab_pool_accepts(&slab_pool));
    slab_pool.slab_count++;
    assert_false(tide__slab_pool_accepts(&slab_pool));
    slab_pool.free = 7; /* Retention gave some back. */
    assert_true(tide__slab_pool_accepts(&slab_pool));
}

static uint64_t memory_of(struct tide_head *head)
{
    struct tide_head_stats stats;

    tide_head_stats(head, &stats);
    return stats.bytes_records + stats.bytes_open + stats.bytes_sealed + stats.bytes_columns +
           stats.bytes_out_of_order + stats.bytes_labels + stats.bytes_postings;
}

/* A node may have the heads of thousands of tenants in each of its shards. */
static void test_head__is_small_with_few_series(void **state)
{
    struct tide_head *head = new_head(), *restored;
    struct tide_buf bytes;
    struct tide_reader reader;

    (void)state;
    for (uint32_t i = 0; i < 3; i++)
        append(head, add_series(head, i, 0), START_MS, 1);
    assert_true(memory_of(head) < 3000);
    bytes = model_checkpoint(head);
    reader = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(tide_head_restore(&tide_head_options_default, &reader, &restored, NULL),
                     TIDE_OK);
    assert_true(memory_of(restored) < 3000);
    for (uint32_t i = 0; i < 10; i++)
        append(restored, add_series(restored, i, 0), START_MS + 15000, 1);
    assert_int_equal(tide_head_sample_count(restored), 13);
    tide_head_free(restored);
    tide_buf_deinit(&bytes);
    tide_head_free(head);
}

/* Adds a series with a few samples of a day, which have a start timestamp. */
static void add_for_day(struct tide_head *head, uint32_t i, int64_t day)
{
    const uint32_t ref = add_series(head, i, 0);
    const int64_t start_ms = START_MS;
    struct tide_head_rejects rejects = {0};

    for (int k = 1; k <= 8; k++) {
        const int64_t ts_ms = START_MS + day * 86400000 + k;
        const uint64_t bits = tide_value_bits(1.0 / k);

        assert_int_equal(tide_head_append(head, &ref, &ts_ms, &bits, &start_ms, 1, NULL, &rejects),
                         TIDE_OK);
    }
    assert_int_equal(rejects.count, 0);
}

/* Checks that a head takes at most 1.2 times the memory of a new one with the same series, and
 * that a restored one does, too. */
static void expect_memory_of_new_head(struct tide_head *head, int64_t day)
{
    struct tide_head *fresh = new_head(), *restored;
    struct tide_buf bytes = model_checkpoint(head);
    struct tide_reader reader = tide_reader(tide_buf_view(&bytes));

    for (uint32_t ref = 0; tide_head_next(head, &ref); ref++)
        add_for_day(fresh, ref, day);
    assert_int_equal(tide_head_series_count(fresh), tide_head_series_count(head));
    assert_int_equal(tide_head_restore(&tide_head_options_default, &reader, &restored, NULL),
                     TIDE_OK);
    assert_in_range(tide_head_bytes(head), 1, tide_head_bytes(fresh) * 12 / 10);
    assert_in_range(tide_head_bytes(restored), 1, tide_head_bytes(fresh) * 12 / 10);
    tide_head_free(restored);
    tide_head_free(fresh);
    tide_buf_deinit(&bytes);
}

/* Each day, new series arrive before those of the day before are dropped. One in 100 stays. */
static void test_head__has_memory_for_live_series_after_churn_and_splits(void **state)
{
    const uint32_t each = 8000, days = 6;
    struct tide_head *head = new_head();

    (void)state;
    for (uint32_t day = 0; day < days; day++) {
        for (uint32_t i = 0; i < (day + 1) * each; i++)
            if (i % 100 == 0 || i >= day * each)
                add_for_day(head, i, day);
        assert_int_equal(tide_head_truncate(head, START_MS + day * INT64_C(86400000)), TIDE_OK);
        assert_int_equal(tide_head_repack(head), TIDE_OK);
        expect_memory_of_new_head(head, day);
    }
    for (uint32_t ref = 0; tide_head_next(head, &ref); ref++)
        if (ref % 20 >= 11) /* A split that takes a little less than half. */
            assert_int_equal(tide_head_remove(head, &ref, 1), TIDE_OK);
    assert_int_equal(tide_head_repack(head), TIDE_OK);
    expect_memory_of_new_head(head, days - 1);
    tide_head_free(head);
}

/* References go on behind those of removed series, whose records are not restored. */
static void test_restore__of_a_head_without_series_takes_new_ones(void **state)
{
    struct tide_head *head = new_head(), *restored;
    struct tide_buf bytes;
    struct tide_reader reader;

    (void)state;
    for (uint32_t i = 0; i < 5; i++)
        append(head, add_series(head, i, 0), START_MS, 1);
    assert_int_equal(tide_head_truncate(head, START_MS + 7200000), TIDE_OK);
    bytes = model_checkpoint(head);
    reader = tide_reader(tide_buf_view(&bytes));
    assert_int_equal(tide_head_restore(&tide_head_options_default, &reader, &restored, NULL),
                     TIDE_OK);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(add_series(restored, i, 0), 5 + i);
        append(restored, 5 + i, START_MS + 7200000, 1);
    }
    assert_int_equal(tide_head_sample_count(restored), 20);
    tide_head_free(restored);
    tide_buf_deinit(&bytes);
    tide_head_free(head);
}

static void test_read__counts_against_the_limits(void **state)
{
    struct tide_head *head = new_head();
    struct tide_query_limits limits = {.series_max = 5};
    struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *set;

    (void)state;
    for (size_t i = 0; i < 6; i++)
        for (int64_t k = 0; k < 10; k++)
            append(head, add_series(head, i, 0), START_MS + k, 1);
    assert_int_equal(tide_head_select(head, &select, &limits, &set), TIDE_ERR_LIMIT);
    assert_int_equal(limits.memory_bytes, 0);
    limits.series = 0;
    select.limit = 5;
    limits.samples_max = 49;
    assert_int_equal(tide_head_select(head, &select, &limits, &set), TIDE_OK);
    assert_int_equal(set->count, 5);
    assert_int_equal(set->ops->read(set, 0, 4, 0, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(limits.samples, 40);
    assert_int_equal(set->ops->read(set, 0, 1, 0, INT64_MAX, &batch), TIDE_ERR_LIMIT);
    limits.samples_max = 0;
    limits.canceled = true;
    assert_int_equal(set->ops->read(set, 0, 1, 0, INT64_MAX, &batch), TIDE_ERR_CANCELED);
    limits.canceled = false;
    limits.memory_bytes_max = limits.memory_bytes + 8;
    assert_int_equal(set->ops->read(set, 0, 1, 0, INT64_MAX, &batch), TIDE_ERR_LIMIT);
    set->ops->free(set);
    assert_int_equal(limits.memory_bytes, 0);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

static void test_select__leaves_out_series_that_ended(void **state)
{
    struct tide_head *head = new_head();
    struct tide_select select = {.mint_ms = START_MS + 1, .maxt_ms = INT64_MAX};
    struct tide_series_set *set;

    (void)state;
    append(head, add_series(head, 0, 0), START_MS, 1);
    append(head, add_series(head, 1, 0), START_MS + 1, 1);
    (void)add_series(head, 2, 0);
    assert_int_equal(tide_head_select(head, &select, NULL, &set), TIDE_OK);
    assert_int_equal(set->count, 1);
    assert_true(tide_slice_eq(set->ops->label(set, 0, TIDE_SLICE("__name__")), TIDE_SLICE("m1")));
    set->ops->free(set);
    tide_head_free(head);
}

static bool count_text(void *context, struct tide_slice text)
{
    (void)text;
    ++*(size_t *)context;
    return true;
}

/* Adds the number of label names, or of the values of a label, to *count. */
static enum tide_err count_list(struct tide_head *head, const struct tide_select *select,
                                struct tide_slice name, size_t *count)
{
    struct tide_label_collector collector = {.sink = count_text, .sink_context = count};
    enum tide_err err = tide_head_list(head, select, name, NULL, &collector);

    tide_label_collector_deinit(&collector);
    return err;
}

/* Readers see what was there before a move or what is there after it, and never what is between. */
static void test_move__is_one_change_to_readers(void **state)
{
    const struct tide_select all = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_head *head = new_head();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *before, *set;
    size_t names = 0;

    (void)state;
    append(head, add_series(head, 0, 0), START_MS, 1);
    before = select_all(head, NULL);
    assert_int_equal(before->ops->read(before, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    tide_head_flush_begin(head, INT64_MAX);
    assert_int_equal(tide_head_truncate(head, INT64_MAX), TIDE_OK);
    assert_int_equal(tide_head_select(head, &all, NULL, &set), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(count_list(head, &all, (struct tide_slice){NULL, 0}, &names),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(count_list(head, &all, TIDE_SLICE("job"), &names), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(names, 0);
    append(head, add_series(head, 0, 0), START_MS + 1, 1);
    tide_head_flush_end(head);
    assert_int_equal(before->ops->read(before, 0, 1, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_UNAVAILABLE);
    before->ops->free(before);
    set = select_all(head, NULL);
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    assert_int_equal(batch.series[0].count, 1);
    assert_int_equal(batch.series[0].times_ms[0], START_MS + 1);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

/* Readers of newer samples are not affected. */
static void test_move__leaves_younger_reads_alone(void **state)
{
    const int64_t cut_ms = START_MS + tide_head_options_default.partition_ms;
    const struct tide_select young = {.mint_ms = cut_ms, .maxt_ms = INT64_MAX};
    const struct tide_select old = {.mint_ms = cut_ms - 1, .maxt_ms = INT64_MAX};
    struct tide_head *head = new_head();
    struct tide_batch batch = {.arena = tide_arena_new(0)};
    struct tide_series_set *before, *between, *none;

    (void)state;
    append(head, add_series(head, 0, 0), START_MS, 1);
    append(head, add_series(head, 0, 0), cut_ms, 2);
    before = select_all(head, NULL);
    for (int move = 0; move < 2; move++) {
        tide_head_flush_begin(head, cut_ms);
        assert_int_equal(tide_head_truncate(head, cut_ms), TIDE_OK);
        assert_int_equal(tide_head_select(head, &old, NULL, &none), TIDE_ERR_UNAVAILABLE);
        assert_int_equal(tide_head_select(head, &young, NULL, &between), TIDE_OK);
        assert_int_equal(before->ops->read(before, 0, 1, cut_ms, INT64_MAX, &batch), TIDE_OK);
        assert_int_equal(batch.series[0].count, 1);
        tide_head_flush_end(head);
        assert_int_equal(between->ops->read(between, 0, 1, cut_ms, INT64_MAX, &batch), TIDE_OK);
        assert_int_equal(batch.series[0].count, 1);
        between->ops->free(between);
    }
    assert_int_equal(before->ops->read(before, 0, 1, cut_ms - 1, INT64_MAX, &batch),
                     TIDE_ERR_UNAVAILABLE);
    assert_int_equal(before->ops->read(before, 0, 1, cut_ms, INT64_MAX, &batch), TIDE_OK);
    /* Until everything goes. */
    tide_head_flush_begin(head, INT64_MAX);
    assert_int_equal(tide_head_select(head, &young, NULL, &none), TIDE_ERR_UNAVAILABLE);
    tide_head_flush_end(head);
    assert_int_equal(before->ops->read(before, 0, 1, cut_ms, INT64_MAX, &batch),
                     TIDE_ERR_UNAVAILABLE);
    before->ops->free(before);
    tide_arena_free(batch.arena);
    tide_head_free(head);
}

static bool count_pair(void *context, const union tide_source_response *answer)
{
    assert_true(answer->pair.pair.name.len > 0);
    *(uint64_t *)context += answer->pair.series;
    return true;
}

static void test_head__lists_labels(void **state)
{
    struct tide_head *head = new_head();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_select all = {.maxt_ms = INT64_MAX};
    struct tide_labels labels;
    size_t names = 0, values = 0;
    uint64_t sums[2] = {0};

    (void)state;
    for (size_t i = 0; i < 6; i++)
        append(head, add_series(head, i, (unsigned)i % 2), START_MS, 1);
    assert_int_equal(count_list(head, &all, (struct tide_slice){NULL, 0}, &names), TIDE_OK);
    assert_int_equal(names, 3);
    assert_int_equal(count_list(head, &all, TIDE_SLICE("instance"), &values), TIDE_OK);
    assert_int_equal(values, 2);
    assert_int_equal(tide_head_labels(head, 3, arena, &labels), TIDE_OK);
    assert_true(tide_slice_eq(tide_labels_get(labels, TIDE_SLICE("__name__")), TIDE_SLICE("m3")));
    assert_int_equal(tide_head_labels(head, 6, arena, &labels), TIDE_ERR_NOT_FOUND);
    assert_int_equal(tide_head_count_pairs(head, TIDE_SLICE("__name__"),
                                           (struct tide_response_sink){&sums[0], count_pair}),
                     TIDE_OK);
    assert_int_equal(tide_head_count_pairs(head, (struct tide_slice){NULL, 0},
                                           (struct tide_response_sink){&sums[1], count_pair}),
                     TIDE_OK);
    assert_int_equal(sums[0], 6);
    assert_int_equal(sums[1], 18);
    tide_arena_free(arena);
    tide_head_free(head);
}

static enum tide_err exercise(struct tide_head *head, struct tide_batch *batch)
{
    struct tide_select select = {.mint_ms = INT64_MIN, .maxt_ms = INT64_MAX};
    struct tide_head_rejects rejects = {0};
    struct tide_head_frozen *frozen = NULL;
    struct tide_series_set *set;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < 4 && err == TIDE_OK; i++) {
        struct model_series s = {.kind = i == 3 ? MODEL_LONE : MODEL_STEADY};
        struct tide_labels labels = model_labels(i, &s);
        uint32_t ref;

        err =
            tide_head_series(head, tide_labels_identity(TIDE_SLICE("t"), labels, 0), labels, &ref);
        for (int64_t k = 0; k < 300 && err == TIDE_OK; k++) {
            int64_t ts_ms = START_MS + (k % 10 == 9 ? -k : k) * 60000;
            uint64_t bits = (uint64_t)k;

            err = tide_head_append(head, &ref, &ts_ms, &bits, NULL, 1, NULL, &rejects);
        }
    }
    tide_mem_free(rejects.items);
    if (err == TIDE_OK)
        err = tide_head_freeze(head, &frozen);
    if (err == TIDE_OK)
        err = tide_head_truncate(head, START_MS + INT64_C(3) * 7200000);
    tide_head_frozen_free(frozen);
    if (err == TIDE_OK)
        err = tide_head_select(head, &select, NULL, &set);
    if (err == TIDE_OK) {
        err = set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, batch);
        set->ops->free(set);
    }
    return err;
}

static void test_head__survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        long live = tide_test_mem_live();
        struct tide_batch batch = {.arena = tide_arena_new(0)};
        struct tide_head *head;
        enum tide_err err;
        bool fired;

        tide_test_mem_fail_nth(nth);
        err = tide_head_new(&tide_head_options_default, &head);
        if (err == TIDE_OK) {
            err = exercise(head, &batch);
            tide_head_free(head);
        }
        fired = tide_test_mem_fired();
        if (err != TIDE_OK) /* The index can do without some. */
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        if (!fired)
            assert_int_equal(err, TIDE_OK);
        tide_arena_free(batch.arena);
        assert_int_equal(tide_test_mem_live(), live);
        if (!fired)
            break;
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_head__gives_a_series_one_reference),
        cmocka_unit_test(test_head__refuses_series_over_the_limit),
        cmocka_unit_test(test_head__refuses_options_out_of_range),
        cmocka_unit_test(test_append__says_why_it_refuses),
        cmocka_unit_test(test_append__takes_samples_of_any_age),
        cmocka_unit_test(test_newest__reads_no_older_samples),
        cmocka_unit_test(test_read__shares_the_times_of_a_target),
        cmocka_unit_test(test_append__gives_each_sender_of_a_target_its_own_column),
        cmocka_unit_test(test_append__ends_alternation_of_short_chunks),
        cmocka_unit_test(test_append__backfills_in_little_time_and_memory),
        cmocka_unit_test(test_append__keeps_few_ooo_samples_in_little_memory),
        cmocka_unit_test(test_append__rewrites_only_the_chunks_around_an_ooo_sample),
        cmocka_unit_test(test_append__lets_no_ooo_chunk_span_the_gap_of_a_backfill),
        cmocka_unit_test(test_append__finds_old_samples_in_a_long_chain),
        cmocka_unit_test(test_restore__merges_ooo_chunks_that_overlap),
        cmocka_unit_test(test_truncate__lets_others_examine_series_meanwhile),
        cmocka_unit_test(test_truncate__gives_the_memory_back),
        cmocka_unit_test(test_truncate__frees_ooo_samples_and_labels_of_an_import),
        cmocka_unit_test(test_repack__gives_back_labels_of_removed_series),
        cmocka_unit_test(test_repack__gives_back_open_chunks_of_removed_series),
        cmocka_unit_test(test_truncate__uses_numbers_of_slabs_again),
        cmocka_unit_test(test_store__accepts_nothing_that_it_could_not_restore),
        cmocka_unit_test(test_head__is_small_with_few_series),
        cmocka_unit_test(test_head__has_memory_for_live_series_after_churn_and_splits),
        cmocka_unit_test(test_restore__of_a_head_without_series_takes_new_ones),
        cmocka_unit_test(test_read__counts_against_the_limits),
        cmocka_unit_test(test_read__frees_timestamps_that_it_cannot_share),
        cmocka_unit_test(test_select__leaves_out_series_that_ended),
        cmocka_unit_test(test_head__lists_labels),
        cmocka_unit_test(test_move__is_one_change_to_readers),
        cmocka_unit_test(test_move__leaves_younger_reads_alone),
        cmocka_unit_test(test_head__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
