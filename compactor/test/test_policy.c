/* The planner alone: its merges are carried out on a list of blocks that have only sizes. */
#include "compaction_policy_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tide/base/integer.h"

#define HOUR_MS (INT64_C(3600) * 1000)
#define WEEKS_MS (14 * TIDE__DAY_MS)
#define BLOCKS_MAX 4096u
#define START_MS (INT64_C(1000) * WEEKS_MS)

struct store {
    struct tide__plan_block blocks[BLOCKS_MAX];
    size_t count;
    struct tide__plan_tombstone tombstones[8];
    size_t tombstone_count;
    struct tide__plan_options options;
    uint64_t index, brought, written;
    size_t merges, blocks_most;
    uint64_t random;
};

static uint64_t draw(struct store *s, uint64_t below)
{
    s->random ^= s->random << 13;
    s->random ^= s->random >> 7;
    s->random ^= s->random << 17;
    return s->random % below;
}

static struct store *store_new(uint64_t seed)
{
    struct store *s = test_calloc(1, sizeof(*s));

    s->random = seed * UINT64_C(0x9e3779b97f4a7c15) + 1;
    s->options = (struct tide__plan_options){
        .now_ms = START_MS, .bytes_max = UINT64_C(1) << 50, .blocks_max = 32};
    return s;
}

static void bring(struct store *s, int64_t min_ms, int64_t max_ms, uint64_t bytes)
{
    assert_true(s->count < BLOCKS_MAX);
    s->blocks[s->count++] = (struct tide__plan_block){.id = s->index,
                                                      .min_ms = min_ms,
                                                      .max_ms = max_ms,
                                                      .bytes = bytes,
                                                      .index = s->index,
                                                      .seen_ms = s->options.now_ms};
    s->index++;
    s->brought += bytes;
}

static int64_t block_range(int64_t ts_ms)
{
    return tide_floor_div(ts_ms, WEEKS_MS);
}

/* Replaces the blocks by one for each block range between min and max. Most samples are in the
 * last. */
static void add_result(struct store *s, const struct tide__plan_block *result)
{
    const int64_t first = block_range(result->min_ms), last = block_range(result->max_ms);
    const uint64_t old_bytes = result->bytes / (32 * (uint64_t)(last - first + 1));

    for (int64_t range = first; range <= last; range++) {
        struct tide__plan_block *part = &s->blocks[s->count++];

        assert_true(s->count < BLOCKS_MAX);
        *part = *result;
        part->id = part->index = s->index;
        part->min_ms = range == first ? result->min_ms : range * WEEKS_MS;
        part->max_ms = range == last ? result->max_ms : (range + 1) * WEEKS_MS - 1;
        part->bytes =
            range == last ? result->bytes - (uint64_t)(last - first) * old_bytes : old_bytes;
    }
    s->index++;
}

/* Carries out the next merge. Returns false if there is none. */
static bool step(struct store *s)
{
    struct tide__plan_block result = {
        .min_ms = INT64_MAX, .max_ms = INT64_MIN, .seen_ms = INT64_MAX};
    struct tide__plan plan;
    size_t kept = 0, merged = 0;

    s->options.mono_ms = s->options.now_ms; /* Both clocks are right. */
    tide__plan(s->blocks, s->count, s->tombstones, s->tombstone_count, &s->options, &plan);
    assert_int_equal(plan.merges == 0, plan.next == 0);
    if (plan.next == 0)
        return false;
    for (size_t i = 0; i < s->count; i++) {
        const struct tide__plan_block *b = &s->blocks[i];

        assert_true(b->merge <= plan.merges);
        if (b->merge != plan.next) {
            s->blocks[kept++] = *b;
            continue;
        }
        merged++;
        result.bytes += b->bytes;
        result.min_ms = b->min_ms < result.min_ms ? b->min_ms : result.min_ms;
        result.max_ms = b->max_ms > result.max_ms ? b->max_ms : result.max_ms;
        result.seen_ms = b->seen_ms < result.seen_ms ? b->seen_ms : result.seen_ms;
    }
    assert_int_equal(result.bytes, plan.next_bytes);
    assert_true(merged >= 1);
    assert_true(merged <= s->options.blocks_max);
    assert_true(
        merged == 1 || result.bytes <= s->options.bytes_max ||
        (result.bytes <= s->options.day_bytes_max &&
         (s->options.downsamples || result.min_ms / TIDE__DAY_MS == result.max_ms / TIDE__DAY_MS)));
    /* A merge of a single block splits it, or erases deleted samples. */
    assert_true(!plan.next_erases || merged == 1);
    assert_true(plan.next_erases || merged > 1 ||
                block_range(result.min_ms) != block_range(result.max_ms));
    result.merged = s->options.size_tiered; /* There, a result may span days and stays whole. */
    s->written += result.bytes;
    s->merges++;
    s->count = kept;
    add_result(s, &result);
    return true;
}

static void run(struct store *s)
{
    const size_t merges_max = s->merges + 100 * (s->count + 1);

    while (step(s))
        assert_true(s->merges <= merges_max); /* It ends. */
    s->blocks_most = s->count > s->blocks_most ? s->count : s->blocks_most;
}

/* Each block is of one block range, and each block range has one block. */
static void assert_one_each(const struct store *s)
{
    for (size_t i = 0; i < s->count; i++) {
        assert_int_equal(block_range(s->blocks[i].min_ms), block_range(s->blocks[i].max_ms));
        for (size_t j = 0; j < i; j++)
            assert_int_not_equal(block_range(s->blocks[i].min_ms),
                                 block_range(s->blocks[j].min_ms));
    }
}

/* ---- All now ---- */

static void test_policy__makes_one_block_a_range_when_told(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct store *s = store_new(seed);
        const size_t count = 1 + draw(s, 200);
        uint64_t left = 0;

        s->options.all = true;
        s->options.blocks_max = 2 + draw(s, 40);
        for (size_t i = 0; i < count; i++) {
            /* Before 1970 too, and some over years. */
            const int64_t min_ms = (int64_t)draw(s, 100 * WEEKS_MS) - 50 * WEEKS_MS;
            const uint64_t width = UINT64_C(1) << draw(s, 37);

            bring(s, min_ms, min_ms + (int64_t)draw(s, width), 1 + draw(s, 1000000));
        }
        run(s);
        assert_one_each(s);
        for (size_t i = 0; i < s->count; i++)
            left += s->blocks[i].bytes;
        assert_int_equal(left, s->brought);
        test_free(s);
    }
}

static void test_policy__keeps_results_within_their_bound(void **state)
{
    struct store *s = store_new(3);

    (void)state;
    s->options.all = true;
    s->options.bytes_max = 25;
    for (int64_t i = 0; i < (int64_t)28 * 12; i++)
        bring(s, START_MS + i * 2 * HOUR_MS, START_MS + (i + 1) * 2 * HOUR_MS - 1, 1);
    run(s);                         /* step() asserts the bound. */
    assert_int_equal(s->count, 14); /* A block range has 168 bytes, and two days have 24. */
    for (size_t i = 0; i < s->count; i++)
        assert_int_equal(s->blocks[i].max_ms - s->blocks[i].min_ms, 2 * TIDE__DAY_MS - 1);
    test_free(s);
}

static void test_policy__a_day_becomes_one_block_above_the_bound_of_others(void **state)
{
    struct store *s = store_new(3);

    (void)state;
    s->options.now_ms = START_MS + 2 * WEEKS_MS;
    s->options.bytes_max = 5;
    s->options.day_bytes_max = 12;
    for (int64_t i = 0; i < (int64_t)14 * 12; i++)
        bring(s, START_MS + i * 2 * HOUR_MS, START_MS + (i + 1) * 2 * HOUR_MS - 1, 1);
    run(s);
    assert_int_equal(s->count, 14);
    assert_int_equal(s->merges, 14);
    for (size_t i = 0; i < s->count; i++)
        assert_int_equal(s->blocks[i].max_ms - s->blocks[i].min_ms, TIDE__DAY_MS - 1);
    test_free(s);
}

static void test_policy__days_that_a_late_block_connects_become_one_to_be_downsampled(void **state)
{
    struct store *s = store_new(10);

    (void)state;
    s->options.now_ms = START_MS + 2 * WEEKS_MS;
    s->options.all = true;
    s->options.bytes_max = 10;
    s->options.day_bytes_max = 80;
    for (int64_t day = 0; day < 5; day++)
        bring(s, START_MS + day * TIDE__DAY_MS, START_MS + (day + 1) * TIDE__DAY_MS - 1, 10);
    bring(s, START_MS + 1, START_MS + 2 * TIDE__DAY_MS + 1, 1);
    run(s);
    assert_int_equal(s->count, 6);
    s->options.downsamples = true;
    run(s);
    assert_int_equal(s->count, 3);
    test_free(s);
}

static void test_policy__splits_before_it_merges(void **state)
{
    struct store *s = store_new(10);

    (void)state;
    s->options.all = true;
    bring(s, START_MS, START_MS + 1, 10);
    bring(s, START_MS + 2, START_MS + 3, 10);
    bring(s, START_MS, START_MS + WEEKS_MS, 6400);
    run(s);
    assert_one_each(s);
    assert_int_equal(s->merges, 2);
    test_free(s);
}

static void test_policy__leaves_what_is_alone(void **state)
{
    struct store *s = store_new(4);

    (void)state;
    s->options.all = true;
    assert_false(step(s));
    bring(s, START_MS, START_MS + 5, 10);
    bring(s, START_MS + WEEKS_MS, START_MS + WEEKS_MS, 10);
    assert_false(step(s));
    test_free(s);
}

/* ---- As time goes by ---- */

/* Two hours pass: the heads flush a block for the two hours before the last. */
static void pass(struct store *s, uint64_t bytes)
{
    const int64_t begin_ms = s->options.now_ms - 4 * HOUR_MS;

    bring(s, begin_ms, begin_ms + 2 * HOUR_MS - 1, bytes);
    s->options.now_ms += 2 * HOUR_MS;
}

static void test_policy__writes_what_comes_in_time_twice(void **state)
{
    struct store *s = store_new(5);

    (void)state;
    s->options.now_ms += 4 * HOUR_MS;
    for (int i = 0; i < 26 * 14 * 12; i++) {
        pass(s, 1000 + draw(s, 200));
        run(s);
    }
    /* Days and block ranges that are over, and what the last ones have. */
    assert_true(s->blocks_most <= 26 + 14 + 4 + 12 + 4);
    s->options.now_ms += WEEKS_MS;
    run(s);
    assert_one_each(s);
    assert_int_equal(s->count, 26);
    assert_true(s->written <= 2 * s->brought);
    test_free(s);
}

/* Some samples are three weeks late, always. */
static void test_policy__cuts_what_is_of_several_block_ranges(void **state)
{
    struct store *s = store_new(9);

    (void)state;
    s->options.now_ms += 4 * HOUR_MS;
    for (int i = 0; i < 26 * 14 * 12; i++) {
        bring(s, s->options.now_ms - 21 * TIDE__DAY_MS, s->options.now_ms - 2 * HOUR_MS, 1000);
        s->options.now_ms += 2 * HOUR_MS;
        run(s);
    }
    assert_true(s->blocks_most < 26 + 60);
    assert_true(s->written < 6 * s->brought);
    s->options.now_ms += 4 * WEEKS_MS;
    run(s);
    assert_one_each(s);
    test_free(s);
}

static void test_policy__waits_for_late_blocks(void **state)
{
    struct store *s = store_new(6);

    (void)state;
    for (int64_t i = 0; i < 12; i++)
        bring(s, START_MS + i * 2 * HOUR_MS, START_MS + (i + 1) * 2 * HOUR_MS - 1, 100);
    s->options.now_ms = START_MS + 24 * HOUR_MS;
    assert_false(step(s));
    s->options.now_ms += 6 * HOUR_MS - 1;
    assert_false(step(s));
    s->options.now_ms += 1;
    assert_true(step(s));
    assert_int_equal(s->count, 1);
    /* At first, a little new data does not justify rewriting a large block. */
    bring(s, START_MS + HOUR_MS, START_MS + 2 * HOUR_MS, 10);
    assert_false(step(s));
    s->options.now_ms += TIDE__DAY_MS - 1;
    assert_false(step(s));
    s->options.now_ms += 1;
    assert_true(step(s));
    assert_int_equal(s->count, 1);
    /* Much is. */
    bring(s, START_MS + HOUR_MS, START_MS + 2 * HOUR_MS, 500);
    assert_true(step(s));
    assert_int_equal(s->count, 1);
    test_free(s);
}

static void test_policy__merges_many_small_ones_at_once(void **state)
{
    struct store *s = store_new(7);

    (void)state;
    s->options.now_ms = START_MS + 4 * HOUR_MS; /* Today. */
    bring(s, START_MS, START_MS + 2 * HOUR_MS - 1, 1000000);
    for (int64_t i = 0; i < 15; i++)
        bring(s, START_MS + i, START_MS + HOUR_MS, 10);
    assert_false(step(s));
    bring(s, START_MS, START_MS + HOUR_MS, 10);
    assert_true(step(s));
    assert_int_equal(s->count, 2); /* The large one was left alone. */
    assert_int_equal(s->written, 160);
    test_free(s);
}

/* Simulates a year with late blocks of any size, age and width. Their number in two hours is given
 * in thousandths. Returns how many bytes were written for each new byte. */
static double late_year(uint64_t seed, uint64_t often)
{
    struct store *s = store_new(seed);
    const uint64_t largest = UINT64_C(1) << draw(s, 12);
    uint64_t due = 0;
    double written;

    s->options.now_ms += 4 * HOUR_MS;
    for (int i = 0; i < 26 * 14 * 12; i++) {
        pass(s, 1000);
        for (due += draw(s, 2 * often); due >= 1000; due -= 1000) {
            const int64_t late_ms = (int64_t)draw(s, UINT64_C(1) << (20 + draw(s, 15)));
            const int64_t width_ms = (int64_t)draw(s, UINT64_C(1) << draw(s, 32));
            const int64_t max_ms = s->options.now_ms - 2 * HOUR_MS - late_ms;

            bring(s, max_ms - width_ms, max_ms, 1 + draw(s, largest));
        }
        run(s);
    }
    /* One for each block range, one late one for each of its days, and a few more. */
    assert_true(s->blocks_most < (size_t)26 * (1 + 14 + 4));
    written = (double)s->written / (double)s->brought;
    s->options.now_ms += 4 * WEEKS_MS;
    run(s);
    assert_one_each(s);
    test_free(s);
    return written;
}

static void test_policy__bounds_what_late_samples_cost(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 3; seed++) {
        assert_true(late_year(seed, 50) < 4);
        assert_true(late_year(seed, 1000) < 10);
        assert_true(late_year(seed, 12000) < 14);
    }
}

/* ---- Deleted samples ---- */

static void test_policy__erases_what_was_deleted_once(void **state)
{
    struct store *s = store_new(8);

    (void)state;
    s->options.now_ms = START_MS + 10 * WEEKS_MS;
    bring(s, START_MS, START_MS + 100, 10);
    bring(s, START_MS + WEEKS_MS, START_MS + WEEKS_MS + 100, 10);
    s->tombstones[0] = (struct tide__plan_tombstone){START_MS + 100, START_MS + 200, s->index++,
                                                     s->options.now_ms};
    s->tombstone_count = 1;
    assert_false(step(s)); /* More deletes may follow. */
    s->options.now_ms += HOUR_MS;
    assert_true(step(s));
    assert_int_equal(s->written, 10);
    assert_false(step(s));
    /* A deletion of samples that were written later affects no block. */
    bring(s, START_MS + 3 * WEEKS_MS, START_MS + 3 * WEEKS_MS, 10);
    s->tombstones[0].min_ms = s->tombstones[0].max_ms = START_MS + 3 * WEEKS_MS;
    s->options.all = true;
    assert_false(step(s));
    test_free(s);
}

/* Sparse blocks that remain after a merge stay until there are many small ones. */
static void test_policy__sparse_blocks_are_not_cut_again(void **state)
{
    struct store *s = store_new(1);
    struct tide__plan plan;

    (void)state;
    s->options.all = true;
    for (size_t i = 0; i < 17; i++) {
        tide__plan(s->blocks, s->count, NULL, 0, &s->options, &plan);
        assert_int_equal(plan.merges, 0);
        bring(s, -(int64_t)i * WEEKS_MS, START_MS, i == 5 ? TIDE_BLOCK_SPARSE_BYTES : 1000 + i);
        s->blocks[s->count - 1].merged = true;
    }
    tide__plan(s->blocks, s->count, NULL, 0, &s->options, &plan);
    assert_int_equal(plan.merges, 0); /* One is large. */
    bring(s, 0, START_MS, 1000);
    s->blocks[s->count - 1].merged = true;
    tide__plan(s->blocks, s->count, NULL, 0, &s->options, &plan);
    assert_int_equal(plan.merges, 1);
    for (size_t i = 0; i < s->count; i++)
        assert_int_equal(s->blocks[i].merge, s->blocks[i].bytes < TIDE_BLOCK_SPARSE_BYTES);
    test_free(s);
}

/* Flushes blocks of one size at a fixed interval for two days, and runs until all is merged. */
static struct store *run_tiers(uint64_t bytes, int64_t interval_ms)
{
    struct store *s = store_new(1);

    s->options.size_tiered = true;
    for (int64_t at_ms = START_MS; at_ms < START_MS + 2 * TIDE__DAY_MS; at_ms += interval_ms) {
        s->options.now_ms = at_ms + interval_ms;
        bring(s, at_ms, at_ms + interval_ms - 1, bytes);
        run(s);
    }
    s->options.now_ms += 3 * WEEKS_MS;
    run(s);
    for (size_t i = 0; i < s->count; i++) {
        assert_int_equal(s->blocks[i].min_ms / TIDE__DAY_MS, s->blocks[i].max_ms / TIDE__DAY_MS);
        assert_true(s->blocks[i].bytes <= 256u << 20);
    }
    return s;
}

static void test_policy__size_tiers_rewrite_little_and_stay_within_days(void **state)
{
    struct store *s = run_tiers(10000, HOUR_MS / 2);

    (void)state;
    assert_int_equal(s->count, 2);
    assert_true(s->written <= 2 * s->brought);
    test_free(s);

    s = run_tiers(8u << 20,
                  3 * HOUR_MS); /* A few large blocks stay as they are, also on request. */
    s->options.all = true;
    run(s);
    assert_int_equal(s->written, 0);
    test_free(s);

    s = store_new(1); /* Tiny days are merged within their block range. */
    s->options.size_tiered = true;
    for (int64_t day = -28; day < 2; day++)
        bring(s, START_MS + day * TIDE__DAY_MS, START_MS + day * TIDE__DAY_MS + 1, 500);
    s->options.now_ms += 2 * TIDE__DAY_MS;
    run(s);
    assert_int_equal(s->count, 2 + 2);
    test_free(s);

    s = run_tiers(8u << 20, HOUR_MS / 15); /* 2.8 GiB a day. */
    assert_true(s->written <= s->brought);
    assert_true(s->blocks_most <= 2 * (360 / 8 + 8));
    test_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_policy__makes_one_block_a_range_when_told),
        cmocka_unit_test(test_policy__keeps_results_within_their_bound),
        cmocka_unit_test(test_policy__a_day_becomes_one_block_above_the_bound_of_others),
        cmocka_unit_test(test_policy__days_that_a_late_block_connects_become_one_to_be_downsampled),
        cmocka_unit_test(test_policy__splits_before_it_merges),
        cmocka_unit_test(test_policy__leaves_what_is_alone),
        cmocka_unit_test(test_policy__writes_what_comes_in_time_twice),
        cmocka_unit_test(test_policy__cuts_what_is_of_several_block_ranges),
        cmocka_unit_test(test_policy__waits_for_late_blocks),
        cmocka_unit_test(test_policy__merges_many_small_ones_at_once),
        cmocka_unit_test(test_policy__bounds_what_late_samples_cost),
        cmocka_unit_test(test_policy__erases_what_was_deleted_once),
        cmocka_unit_test(test_policy__sparse_blocks_are_not_cut_again),
        cmocka_unit_test(test_policy__size_tiers_rewrite_little_and_stay_within_days),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
