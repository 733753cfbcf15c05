/* Merged sets against a model that knows every sample of every input. */
#include "support_inputs.h"
#include "support_rounds.h"

#include "tide/base/mem.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <pthread.h>
#include <stdlib.h>

static struct world world;
static _Atomic long live;
/* The sets that are merged have this order. Tests that do not set it hold for each order. */
static enum tide_merge_order order;

/* In any order, the first input stands for a head. */
static struct tide_merge_input input_of(size_t p, struct tide_query_limits *limits)
{
    const struct tide_select select = {.any_order = order != TIDE_MERGE_BY_IDENTITY};
    struct tide_merge_input input = {
        .set = input_set(&world, &world.inputs[p], &select, limits, &live),
        .by_labels = order == TIDE_MERGE_BY_LABELS || (select.any_order && p > 0),
        .min_key = UINT32_MAX,
        .index = world.inputs[p].index,
        .shard = world.inputs[p].shard};

    for (size_t i = 0; i < world.series_count; i++) {
        if (world.inputs[p].has[i] && world.keys[i] < input.min_key)
            input.min_key = world.keys[i];
        if (world.inputs[p].has[i] && world.keys[i] > input.max_key)
            input.max_key = world.keys[i];
    }
    return input;
}

static struct tide_series_set *merge_with(const struct tide_merge_options *options)
{
    struct tide_query_limits *limits = options->limits;
    struct tide_merge_input inputs[INPUTS_MAX];
    struct tide_series_set *set = NULL;

    for (size_t p = 0; p < world.input_count; p++)
        inputs[p] = input_of(p, limits);
    assert_int_equal(tide_merge_sets(options, inputs, world.input_count, &set), TIDE_OK);
    return set;
}

static struct tide_series_set *merge(struct tide_query_limits *limits,
                                     const struct tide_tombstone *tombstones,
                                     size_t tombstone_count)
{
    const struct tide_merge_options options = {.tenant = TENANT,
                                               .identity_seed = IDENTITY_SEED,
                                               .order = order,
                                               .tombstones = tombstones,
                                               .tombstone_count = tombstone_count,
                                               .limits = limits};

    return merge_with(&options);
}

/* Finds which series of the world those of the set are: the wanted ones, each once, in order. */
static void numbers_check(struct tide_series_set *set, const bool *wanted, size_t *numbers)
{
    struct tide_arena *arena = tide_arena_new(0);
    bool seen[SERIES_MAX] = {false};

    for (size_t n = 0; n < set->count; n++) {
        const size_t i = numbers[n] = world_number(&world, set, n);
        struct tide_labels labels;

        assert_false(seen[i]);
        seen[i] = true;
        assert_int_equal(set->ops->labels(set, n, arena, &labels), TIDE_OK);
        assert_true(tide_labels_eq(labels, world_labels(&world, i)));
        if (n > 0 && order == TIDE_MERGE_BY_IDENTITY)
            assert_true(numbers[n - 1] < i);
        if (n > 0 && order == TIDE_MERGE_BY_LABELS)
            assert_true(tide_series_cmp(world_labels(&world, numbers[n - 1]), labels) < 0);
    }
    assert_memory_equal(seen, wanted, sizeof(seen));
    tide_arena_free(arena);
}

/* Does the same for a set of all series that some input has. */
static void numbers_of(struct tide_series_set *set, size_t *numbers)
{
    bool wanted[SERIES_MAX] = {false};

    for (size_t i = 0; i < world.series_count; i++)
        for (size_t p = 0; p < world.input_count; p++)
            wanted[i] |= world.inputs[p].has[i];
    numbers_check(set, wanted, numbers);
}

/* ---- Arrays that are said to stay ---- */

struct watched {
    bool kept; /* By the last read. */
    size_t count;
    struct {
        const int64_t *times_ms;
        size_t count;
        int64_t copy[SAMPLES_MAX];
    } arrays[512];
};

static void watch(struct watched *w, const struct tide_batch *batch)
{
    if (!batch->times_kept || !w->kept)
        w->count = 0;
    w->kept = batch->times_kept;
    for (size_t i = 0; i < w->count; i++) /* Read here, where the sanitizers look on. */
        for (size_t k = 0; k < w->arrays[i].count; k++)
            assert_true(w->arrays[i].times_ms[k] == w->arrays[i].copy[k]);
    for (size_t i = 0; i < batch->count && w->count < 512; i++) {
        const struct tide_series_samples *s = &batch->series[i];

        if (s->count == 0)
            continue;
        w->arrays[w->count].times_ms = s->times_ms;
        w->arrays[w->count].count = s->count;
        memcpy(w->arrays[w->count++].copy, s->times_ms, s->count * sizeof(int64_t));
    }
}

/* Reads in any steps and ranges and compares. */
static void read_and_compare(struct tide_series_set *set, const struct tide_tombstone *tombstones,
                             size_t tombstone_count)
{
    struct watched *watched = calloc(1, sizeof(*watched));
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = draw(&world) % 4 > 0};
    size_t numbers[SERIES_MAX];
    int64_t mint_ms = INT64_MIN, maxt_ms = INT64_MAX;

    numbers_of(set, numbers);
    for (int pass = 0; pass < 4; pass++) {
        size_t step = 1 + draw(&world) % 20;

        for (size_t first = 0, count; first < set->count; first += count) {
            struct tide_read_size most = {0};

            count = set->count - first < step ? set->count - first : step;
            batch.ahead = draw(&world) % 2 == 0 ? 0 : 1 + draw(&world) % SERIES_MAX;
            batch.times_kept = false;
            assert_int_equal(set->ops->read(set, first, count, mint_ms, maxt_ms, &batch), TIDE_OK);
            assert_int_equal(batch.count, count);
            assert_int_equal(set->ops->count(set, first, count, mint_ms, maxt_ms, &most, NULL),
                             TIDE_OK);
            for (size_t i = 0; i < count; i++) {
                struct plain_sample want[INPUTS_MAX * 2];
                const size_t n = expected(&world, numbers[first + i], mint_ms, maxt_ms, tombstones,
                                          tombstone_count, want);

                compare_samples(&batch.series[i], want, n);
                assert_true(n <= most.samples);
                assert_true(tide_samples_bytes(&batch.series[i]) <= most.bytes);
                most.samples -= n;
                most.bytes -= tide_samples_bytes(&batch.series[i]);
            }
            watch(watched, &batch);
        }
        if (pass > 0) {
            mint_ms = -100 + (int64_t)(draw(&world) % 400);
            maxt_ms = mint_ms + (int64_t)(draw(&world) % 300);
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    free(watched);
}

static void test_merge__reads_what_the_model_says(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < TEST_ROUNDS(160); round++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_series_set *set;

        order = (enum tide_merge_order)(round / 7 % 3);
        world_init(&world, round + 1, 1 + round % SERIES_MAX, round % 3 == 0);
        world_fill(&world, (enum split)(round % 4),
                   1 + draw(&world) % (round % 10 == 9 ? INPUTS_MAX : 5));
        for (size_t p = 0; round % 3 > 0 && p < world.input_count; p++)
            world.inputs[p].without_key = draw(&world) % 4 == 0;
        set = merge(&limits, NULL, 0);
        read_and_compare(set, NULL, 0);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
        assert_int_equal(live, 0);
    }
}

static void test_merge__tombstones_hide_older_inputs(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matchers[3];
    struct tide_diag diag = {""};
    size_t deleted = 0;

    (void)state;
    assert_int_equal(tide_matcher_init(&matchers[0], TIDE_MATCH_RE, TIDE_SLICE("n"),
                                       TIDE_SLICE("s.*[1-5]"), arena, &diag),
                     TIDE_OK);
    assert_int_equal(tide_matcher_init(&matchers[1], TIDE_MATCH_EQ, TIDE_SLICE("odd"),
                                       TIDE_SLICE("yes"), arena, &diag),
                     TIDE_OK);
    assert_int_equal(tide_matcher_init(&matchers[2], TIDE_MATCH_NE, TIDE_SLICE("n"),
                                       TIDE_SLICE("s7"), arena, &diag),
                     TIDE_OK);
    for (uint64_t round = 0; round < TEST_ROUNDS(120); round++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_tombstone tombstones[6];
        const size_t count = 1 + round % 6;
        struct tide_series_set *set;

        order = (enum tide_merge_order)(round / 7 % 3);
        world_init(&world, round + 1, SERIES_MAX, round % 3 == 0);
        world_fill(&world, (enum split)(round % 4), 1 + draw(&world) % 6);
        for (size_t i = 0; i < count; i++) {
            const size_t first = draw(&world) % 3;

            tombstones[i] =
                (struct tide_tombstone){.shard = (uint32_t)(draw(&world) % 3),
                                        .index = draw(&world) % 12,
                                        .tenant = draw(&world) % 8 == 0 ? TIDE_SLICE("u") : TENANT,
                                        .min_ms = -100 + (int64_t)(draw(&world) % 300),
                                        .matchers = matchers + first,
                                        .matcher_count = draw(&world) % (4 - first)};
            tombstones[i].max_ms = tombstones[i].min_ms + (int64_t)(draw(&world) % 100);
            if (draw(&world) % 10 == 0)
                tombstones[i].min_ms = INT64_MIN;
            if (draw(&world) % 10 == 0)
                tombstones[i].max_ms = INT64_MAX;
        }
        for (size_t i = 0; i < world.series_count; i++) {
            struct plain_sample all[INPUTS_MAX * 2], seen[INPUTS_MAX * 2];

            deleted += expected(&world, i, INT64_MIN, INT64_MAX, NULL, 0, all) -
                       expected(&world, i, INT64_MIN, INT64_MAX, tombstones, count, seen);
        }
        set = merge(&limits, tombstones, count);
        read_and_compare(set, tombstones, count);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
        assert_int_equal(live, 0);
    }
    assert_true(deleted > TEST_ROUNDS(5000)); /* The tombstones were not beside it all. */
    for (size_t i = 0; i < 3; i++)
        tide_matcher_release(&matchers[i]);
    tide_arena_free(arena);
}

static void test_merge__lists_only_series_that_are_present(void **state)
{
    size_t listed = 0, left_out = 0;

    (void)state;
    for (uint64_t round = 0; round < TEST_ROUNDS(120); round++) {
        struct tide_query_limits limits = {.memory_bytes_max = 0};
        struct tide_tombstone tombstone = {
            .shard = (uint32_t)(round % 3), .index = round % 12, .tenant = TENANT, .max_ms = 120};
        struct tide_merge_options options = {.tenant = TENANT,
                                             .identity_seed = IDENTITY_SEED,
                                             .tombstones = &tombstone,
                                             .tombstone_count = round % 2,
                                             .limits = &limits,
                                             .present = true};
        struct tide_series_set *set;
        size_t numbers[SERIES_MAX];
        bool wanted[SERIES_MAX] = {false};

        order = (enum tide_merge_order)(round / 7 % 3);
        world_init(&world, round + 1, SERIES_MAX, round % 3 == 0);
        world_fill(&world, (enum split)(round % 4), 1 + draw(&world) % 6);
        options.order = order;
        options.mint_ms = round % 5 == 0 ? INT64_MIN : -100 + (int64_t)(draw(&world) % 300);
        options.maxt_ms = round % 7 == 0 ? INT64_MAX : options.mint_ms + (int64_t)(round % 20);
        if (options.mint_ms == INT64_MIN && options.maxt_ms < 0)
            options.maxt_ms = 50;
        set = merge_with(&options);
        for (size_t i = 0; i < world.series_count; i++) {
            struct plain_sample want[INPUTS_MAX * 2];

            wanted[i] = expected(&world, i, options.mint_ms, options.maxt_ms, &tombstone,
                                 options.tombstone_count, want) > 0;
            left_out += !wanted[i];
        }
        numbers_check(set, wanted, numbers);
        listed += set->count;
        assert_int_equal(set->ops->sort(set), TIDE_OK);
        for (size_t i = 0, n = 0; i < world.series_count; i++)
            if (wanted[i])
                assert_int_equal(world_number(&world, set, n++), i);
        set->ops->free(set);
        assert_int_equal(limits.memory_bytes, 0);
        assert_int_equal(live, 0);
    }
    assert_true(listed > TEST_ROUNDS(500));
    assert_true(left_out > TEST_ROUNDS(500));
}

/* ---- Splits ---- */

static void series_print(const struct tide_series_samples *s, struct tide_buf *out)
{
    tide_buf_u64(out, s->count);
    tide_buf_add(out, s->times_ms, s->count * sizeof(int64_t));
    tide_buf_add(out, s->values, s->count * sizeof(double));
    for (size_t i = 0; s->histograms != NULL && i < s->count; i++) {
        tide_buf_byte(out, s->histograms[i] != NULL);
        if (s->histograms[i] != NULL)
            tide_histogram_encode(s->histograms[i], out);
    }
    if (s->starts_ms != NULL)
        tide_buf_add(out, s->starts_ms, s->count * sizeof(int64_t));
}

/* All that is in the set, of series that have samples, to the byte. */
static void set_print(struct tide_series_set *set, struct tide_buf *out)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_arena *arena = tide_arena_new(0);

    if (order == TIDE_MERGE_ANY_ORDER)
        assert_int_equal(set->ops->sort(set), TIDE_OK);
    for (size_t first = 0, count; first < set->count; first += count) {
        count = set->count - first < 7 ? set->count - first : 7;
        assert_int_equal(set->ops->read(set, first, count, -50, 250, &batch), TIDE_OK);
        for (size_t i = 0; i < count; i++) {
            struct tide_labels labels;

            if (batch.series[i].count == 0)
                continue;
            assert_int_equal(set->ops->labels(set, first + i, arena, &labels), TIDE_OK);
            tide_labels_pack(labels, out);
            series_print(&batch.series[i], out);
        }
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    tide_arena_free(arena);
    set->ops->free(set);
}

/* Puts all samples that count into one input. */
static void world_unite(void)
{
    static struct plain_input one;

    memset(&one, 0, sizeof(one));
    for (size_t i = 0; i < world.series_count; i++) {
        struct plain_sample samples[INPUTS_MAX * 2];
        const size_t count = expected(&world, i, INT64_MIN, INT64_MAX, NULL, 0, samples);

        for (size_t k = 0; k < count; k++)
            input_add(&one, i, &samples[k]);
    }
    world.inputs[0] = one;
    world.input_count = 1;
}

static void test_merge__any_split_gives_the_same_bytes(void **state)
{
    (void)state;
    for (uint64_t round = 0; round < TEST_ROUNDS(80); round++) {
        struct tide_buf first = {0}, turned = {0}, whole = {0};

        order = (enum tide_merge_order)(round / 7 % 3);
        world_init(&world, round + 1, SERIES_MAX, round % 2 == 0);
        world_fill(&world, (enum split)(round % 4), 2 + draw(&world) % 12);
        set_print(merge(NULL, NULL, 0), &first);
        for (size_t p = 0; p < world.input_count / 2; p++) {
            static struct plain_input swap;

            swap = world.inputs[p];
            world.inputs[p] = world.inputs[world.input_count - 1 - p];
            world.inputs[world.input_count - 1 - p] = swap;
        }
        set_print(merge(NULL, NULL, 0), &turned);
        world_unite();
        set_print(merge(NULL, NULL, 0), &whole);
        assert_int_equal(first.len, whole.len);
        assert_memory_equal(first.ptr, whole.ptr, whole.len);
        assert_int_equal(turned.len, whole.len);
        assert_memory_equal(turned.ptr, whole.ptr, whole.len);
        tide_buf_deinit(&first);
        tide_buf_deinit(&turned);
        tide_buf_deinit(&whole);
    }
}

static void test_merge__series_of_one_target_share_timestamps(void **state)
{
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set;

    (void)state;
    for (uint64_t round = 0; round < 2; round++) {
        size_t numbers[SERIES_MAX], distinct = 0;

        world_init(&world, 5 + round, SERIES_MAX, false);
        world.input_count = 3;
        for (size_t i = 0; i < SERIES_MAX; i++)
            for (size_t k = 0; k < 30; k++) {
                const struct plain_sample s = {.ts_ms = (int64_t)(k * 10 + i % TARGETS + 1)};

                input_add(&world.inputs[k / 10], i, &s);
                if (round == 1 && k % 5 == 0) /* With overlaps. */
                    input_add(&world.inputs[(k / 10 + 1) % 3], i, &s);
            }
        if (round == 1)
            for (size_t p = 0; p < 3; p++)
                for (size_t i = 0; i < SERIES_MAX; i++)
                    series_sort(&world.inputs[p].series[i]);
        set = merge(NULL, NULL, 0);
        numbers_of(set, numbers);
        assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        for (size_t i = 0; i < set->count; i++) {
            bool seen = false;

            assert_int_equal(batch.series[i].count, 30);
            for (size_t k = 0; k < i; k++)
                seen |= batch.series[k].times_ms == batch.series[i].times_ms;
            distinct += !seen;
        }
        assert_int_equal(distinct, TARGETS);
        tide_batch_end(&batch);
        set->ops->free(set);
    }
    tide_arena_free(batch.arena);
}

static void test_merge__timestamps_stay_as_long_as_it_says(void **state)
{
    struct watched *watched = calloc(1, sizeof(*watched));
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set;
    size_t said = 0;

    (void)state;
    world_init(&world, 6, 2, false);
    world.input_count = 2;
    for (size_t p = 0; p < 2; p++) { /* Each has a series of its own. */
        world.inputs[p].keeps = true;
        for (int64_t k = 0; k < 10; k++)
            input_add(&world.inputs[p], p, &(struct plain_sample){.ts_ms = k * 10 + (int64_t)p});
    }
    set = merge(NULL, NULL, 0);
    /* Both in turn, so that the arrays of both are to stay; then one alone, for long. */
    for (size_t i = 0; i < 300; i++) {
        batch.times_kept = false;
        assert_int_equal(set->ops->read(set, i < 10 ? i % 2 : 1, 1, INT64_MIN, INT64_MAX, &batch),
                         TIDE_OK);
        watch(watched, &batch);
        said += batch.times_kept;
    }
    assert_true(said > 200);
    tide_batch_end(&batch);
    set->ops->free(set);
    tide_arena_free(batch.arena);
    free(watched);
}

/* ---- Threads ---- */

struct reader_thread {
    pthread_t thread;
    struct tide_series_set *set;
    size_t first, step;
    struct tide_buf seen[SERIES_MAX];
};

static void *thread_read(void *context)
{
    struct reader_thread *t = context;
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};

    for (size_t i = t->first; i < t->set->count; i += t->step) {
        if (t->set->ops->read(t->set, i, 1, INT64_MIN, INT64_MAX, &batch) != TIDE_OK)
            break;
        series_print(&batch.series[0], &t->seen[i]);
    }
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    return NULL;
}

static void test_merge__threads_read_the_same(void **state)
{
    static struct reader_thread all, threads[4];
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_series_set *set;

    (void)state;
    world_init(&world, 9, SERIES_MAX, false);
    world_fill(&world, WITH_DOUBLES, 5);
    set = merge(&limits, NULL, 0);
    all = (struct reader_thread){.set = set, .step = 1};
    thread_read(&all);
    for (size_t i = 0; i < 4; i++) {
        threads[i] = (struct reader_thread){.set = set, .first = i, .step = i % 2 == 0 ? 4 : 1};
        assert_int_equal(pthread_create(&threads[i].thread, NULL, thread_read, &threads[i]), 0);
    }
    for (size_t i = 0; i < 4; i++)
        assert_int_equal(pthread_join(threads[i].thread, NULL), 0);
    for (size_t i = 0; i < set->count; i++) {
        size_t seen = 0;

        assert_true(all.seen[i].len > 0);
        for (size_t k = 0; k < 4; k++) {
            if (threads[k].seen[i].len == 0)
                continue;
            assert_int_equal(threads[k].seen[i].len, all.seen[i].len);
            assert_memory_equal(threads[k].seen[i].ptr, all.seen[i].ptr, all.seen[i].len);
            tide_buf_deinit(&threads[k].seen[i]);
            seen++;
        }
        assert_true(seen > 0);
        tide_buf_deinit(&all.seen[i]);
    }
    set->ops->free(set);
    assert_int_equal(limits.memory_bytes, 0);
}

/* ---- Failures ---- */

static enum tide_err merge_and_read(struct tide_query_limits *limits,
                                    const struct tide_tombstone *tombstone, bool keeps)
{
    const struct tide_merge_options options = {.tenant = TENANT,
                                               .order = order,
                                               .tombstones = tombstone,
                                               .tombstone_count = 1,
                                               .limits = limits};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = keeps};
    struct tide_merge_input inputs[INPUTS_MAX];
    struct tide_series_set *set = NULL;
    enum tide_err err = batch.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err != TIDE_OK)
        return err;
    for (size_t p = 0; p < world.input_count; p++)
        inputs[p] = input_of(p, limits);
    tide_test_mem_fail_nth((int)limits->samples_max); /* The inputs are there now. */
    limits->samples_max = 0;
    err = tide_merge_sets(&options, inputs, world.input_count, &set);
    for (size_t first = 0; err == TIDE_OK && first < set->count; first += 16)
        err = set->ops->read(set, first, set->count - first < 16 ? set->count - first : 16,
                             INT64_MIN, INT64_MAX, &batch);
    tide_batch_end(&batch);
    tide_arena_free(batch.arena);
    if (set != NULL)
        set->ops->free(set);
    return err;
}

static void test_merge__survives_each_failed_allocation(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    const struct tide_tombstone tombstone = {
        .index = 10, .tenant = TENANT, .max_ms = 50, .matchers = &matcher, .matcher_count = 1};

    (void)state;
    world_init(&world, 4, SERIES_MAX, true);
    world_fill(&world, WITH_DOUBLES, 3);
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE("odd"),
                                       TIDE_SLICE("yes"), arena, NULL),
                     TIDE_OK);
    for (size_t keeps = 0; keeps < 2; keeps++) {
        const long before = tide_test_mem_live();

        order = keeps ? TIDE_MERGE_ANY_ORDER : TIDE_MERGE_BY_IDENTITY;
        for (uint64_t nth = 1;; nth++) {
            struct tide_query_limits limits = {.samples_max = nth};
            const enum tide_err err = merge_and_read(&limits, &tombstone, keeps != 0);

            if (!tide_test_mem_fired()) {
                assert_int_equal(err, TIDE_OK);
                assert_true(nth > 20);
                break;
            }
            assert_int_equal(err, TIDE_ERR_NO_MEMORY);
            assert_int_equal(live, 0);
            assert_int_equal(limits.memory_bytes, 0);
            assert_int_equal(tide_test_mem_live(), before);
        }
        tide_test_mem_fail_nth(0);
    }
    tide_arena_free(arena);
}

static void test_merge__limits_are_kept(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    const struct tide_merge_options options = {.limits = &limits};
    struct tide_merge_input inputs[2];
    struct tide_series_set *set;
    uint64_t samples = 0;

    (void)state;
    world_init(&world, 4, SERIES_MAX, false);
    world_fill(&world, BY_TIME, 2);
    set = merge(&limits, NULL, 0);
    assert_true(limits.memory_bytes > 0);
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
    for (size_t i = 0; i < set->count; i++)
        samples += batch.series[i].count;
    assert_int_equal(limits.samples, samples); /* Each once. */
    limits.samples_max = samples + 1;
    assert_int_equal(set->ops->read(set, 0, set->count, INT64_MIN, INT64_MAX, &batch),
                     TIDE_ERR_LIMIT);
    limits.samples_max = 0;
    limits.canceled = true;
    assert_int_equal(set->ops->read(set, 0, 1, INT64_MIN, INT64_MAX, &batch), TIDE_ERR_CANCELED);
    tide_batch_end(&batch);
    set->ops->free(set);
    assert_int_equal(limits.memory_bytes, 0);

    limits = (struct tide_query_limits){.memory_bytes_max = 100};
    for (size_t p = 0; p < 2; p++)
        inputs[p] = (struct tide_merge_input){
            .set = input_set(&world, &world.inputs[p], NULL, &limits, &live)};
    assert_int_equal(tide_merge_sets(&options, inputs, 2, &set), TIDE_ERR_LIMIT);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(live, 0);
    tide_arena_free(batch.arena);
}

/* Who writes blocks reads one series here and one there. */
static void test_merge__reads_nothing_ahead_of_who_does_not_go_on(void **state)
{
    struct tide_query_limits limits = {.memory_bytes_max = 0};
    struct tide_batch batch = {.arena = tide_arena_new(0), .keeps = true};
    struct tide_series_set *set;
    uint64_t samples = 0;

    (void)state;
    world_init(&world, 4, SERIES_MAX, false);
    world_fill(&world, BY_TIME, 4);
    set = merge(&limits, NULL, 0);
    for (size_t i = set->count; i-- > 0;) {
        assert_int_equal(set->ops->read(set, i, 1, INT64_MIN, INT64_MAX, &batch), TIDE_OK);
        samples += batch.series[0].count;
    }
    assert_int_equal(limits.samples, samples);
    tide_batch_end(&batch);
    set->ops->free(set);
    tide_arena_free(batch.arena);
}

static void test_merge__refuses_inputs_that_are_not_in_order(void **state)
{
    const struct tide_merge_options options = {.tenant = TENANT};
    struct tide_merge_input inputs[2];
    struct tide_series_set *set;

    (void)state;
    for (int what = 0; what < 2; what++) {
        world_init(&world, 4, SERIES_MAX, what == 1);
        world_fill(&world, BY_TIME, 2);
        for (size_t p = 0; p < 2; p++)
            inputs[p] = (struct tide_merge_input){
                .set = input_set(&world, &world.inputs[p], NULL, NULL, &live)};
        /* By key, and by labels where that is the same. */
        if (what == 0) {
            world.keys[5] = world.keys[20];
        } else {
            const struct tide_label swap = world.labels[0][1];

            assert_int_equal(world.keys[0], world.keys[1]);
            world.labels[0][1] = world.labels[1][1];
            world.labels[1][1] = swap;
        }
        assert_int_equal(tide_merge_sets(&options, inputs, 2, &set), TIDE_ERR_CORRUPT);
        assert_int_equal(live, 0);
    }
}

static void test_merge__nothing_and_one_cost_nothing(void **state)
{
    const struct tide_merge_options options = {.tenant = TENANT};
    struct tide_merge_input inputs[2];
    struct tide_series_set *set;

    (void)state;
    assert_int_equal(tide_merge_sets(&options, NULL, 0, &set), TIDE_OK);
    assert_int_equal(set->count, 0);
    set->ops->free(set);
    world_init(&world, 4, SERIES_MAX, false);
    world_fill(&world, BY_TIME, 1);
    inputs[0] =
        (struct tide_merge_input){.set = input_set(&world, &world.inputs[1], NULL, NULL, &live)};
    inputs[1] =
        (struct tide_merge_input){.set = input_set(&world, &world.inputs[0], NULL, NULL, &live)};
    assert_int_equal(inputs[0].set->count, 0);
    assert_int_equal(tide_merge_sets(&options, inputs, 2, &set), TIDE_OK);
    assert_ptr_equal(set, inputs[1].set);
    assert_int_equal(live, 1);
    set->ops->free(set);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_merge__reads_what_the_model_says),
        cmocka_unit_test(test_merge__tombstones_hide_older_inputs),
        cmocka_unit_test(test_merge__lists_only_series_that_are_present),
        cmocka_unit_test(test_merge__any_split_gives_the_same_bytes),
        cmocka_unit_test(test_merge__series_of_one_target_share_timestamps),
        cmocka_unit_test(test_merge__timestamps_stay_as_long_as_it_says),
        cmocka_unit_test(test_merge__threads_read_the_same),
        cmocka_unit_test(test_merge__survives_each_failed_allocation),
        cmocka_unit_test(test_merge__limits_are_kept),
        cmocka_unit_test(test_merge__reads_nothing_ahead_of_who_does_not_go_on),
        cmocka_unit_test(test_merge__refuses_inputs_that_are_not_in_order),
        cmocka_unit_test(test_merge__nothing_and_one_cost_nothing),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
