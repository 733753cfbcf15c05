/* Tests which blocks are rewritten because of retention by selector or a split, and when. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "job_private.h"

#include "tide/base/knobs.h"

#define HOUR_MS (INT64_C(3600) * 1000)
#define BEGIN_MS (1000 * TIDE_BLOCK_RANGE_MS)

/* Planning reads no block. */
static struct tide_block_ops ops;
static const struct tide_signal any_signal = {.blocks = &ops};

/* A shard with one merged block of a day, and a retention tombstone. */
struct shard {
    int64_t hidden_until_ms;
    uint64_t setting;           /* The lower part of the tombstone's index. */
    bool is_others;             /* The tombstone is for another tenant. */
    uint32_t share;             /* The block has this share. */
    uint64_t downsampled_index; /* A downsampled block of the same time has it. 0: there is none. */
    struct tide__planner planner;
    struct tide__work work;
};

static enum tide_err list(void *context, uint32_t number, const struct tide_catalog_sink *sink,
                          uint64_t *index, struct tide_diag *diag)
{
    const struct shard *shard = context;

    (void)number;
    (void)diag;
    sink->block(sink->context, &(struct tide_block_entry){.level = 2,
                                                          .index = 7,
                                                          .tenant = TIDE_SLICE("t"),
                                                          .name = TIDE_SLICE("t/0/a"),
                                                          .min_ms = BEGIN_MS,
                                                          .max_ms = BEGIN_MS + TIDE__DAY_MS - 1,
                                                          .bytes = 1000,
                                                          .series = 5,
                                                          .samples = 50,
                                                          .share = shard->share});
    if (shard->downsampled_index != 0)
        sink->block(sink->context,
                    &(struct tide_block_entry){.level = tide_resolution_level(HOUR_MS),
                                               .index = shard->downsampled_index,
                                               .tenant = TIDE_SLICE("t"),
                                               .name = TIDE_SLICE("t/0/b"),
                                               .min_ms = BEGIN_MS,
                                               .max_ms = BEGIN_MS + TIDE__DAY_MS - 1});
    sink->tombstone(sink->context,
                    &(struct tide_tombstone){.index = TIDE_TOMBSTONE_RETENTION | shard->setting,
                                             .tenant = shard->is_others ? TIDE_SLICE("others")
                                                                        : TIDE_SLICE("t"),
                                             .min_ms = INT64_MIN,
                                             .max_ms = shard->hidden_until_ms});
    *index = 9;
    return TIDE_OK;
}

/* Returns whether the block is to be rewritten now. */
static bool is_due(struct shard *shard, int64_t mono_ms, bool all)
{
    const struct tide_catalog catalog = {.context = shard, .list = list};
    const struct tide_compactor_options compactor = {
        .threads = 1, .signals.of[TIDE_SIGNAL_METRICS] = &any_signal};
    const struct tide__plan_options options = {.now_ms = BEGIN_MS + 100 * TIDE_BLOCK_RANGE_MS,
                                               .mono_ms = mono_ms,
                                               .all = all,
                                               .bytes_max = 1 << 30,
                                               .blocks_max = 10};

    assert_int_equal(tide__planner_refresh(&shard->planner, &catalog, 0, mono_ms, all, NULL),
                     TIDE_OK);
    assert_int_equal(tide__planner_plan(&shard->planner, &compactor, &options, all ? 8 : UINT64_MAX,
                                        &shard->work),
                     TIDE_OK);
    if (shard->work.job_count == 0)
        return false;
    assert_int_equal(shard->work.jobs[0].count, 1);
    assert_int_equal(shard->work.jobs[0].kind,
                     shard->share > 0 ? TIDE_COMPACTION_MERGE : TIDE_COMPACTION_ERASE);
    return true;
}

static void test_planner__rewrites_a_block_once_all_of_it_is_past_the_retention(void **state)
{
    struct shard shard = {.hidden_until_ms = BEGIN_MS + 5, .setting = 1};

    (void)state;
    /* Until the whole block is past it, merges are enough. */
    assert_false(is_due(&shard, HOUR_MS, false));
    assert_false(is_due(&shard, 2 * HOUR_MS, false));
    shard.hidden_until_ms = BEGIN_MS + TIDE__DAY_MS;
    assert_true(is_due(&shard, 3 * HOUR_MS, false));
    /* Nothing was found in it: it is not searched again as time goes on. */
    tide__planner_searched(&shard.planner, &shard.work.jobs[0]);
    assert_false(is_due(&shard, 3 * HOUR_MS, false));
    shard.hidden_until_ms += TIDE__DAY_MS;
    assert_false(is_due(&shard, 30 * HOUR_MS, false));
    /* Another setting hides other series. */
    shard.setting = 2;
    shard.is_others = true;
    assert_false(is_due(&shard, 31 * HOUR_MS, false));
    shard.is_others = false;
    assert_true(is_due(&shard, 31 * HOUR_MS, false));
    tide__planner_deinit(&shard.planner);
    tide__work_deinit(&shard.work);
}

static void test_planner__a_request_to_merge_everything_does_not_wait(void **state)
{
    struct shard shard = {.hidden_until_ms = BEGIN_MS - 1, .setting = 1};

    (void)state;
    assert_false(is_due(&shard, HOUR_MS, true));
    shard.hidden_until_ms = BEGIN_MS + 5;
    assert_true(is_due(&shard, HOUR_MS, true));
    tide__planner_searched(&shard.planner, &shard.work.jobs[0]);
    assert_false(is_due(&shard, HOUR_MS, true));
    shard.hidden_until_ms = BEGIN_MS + 6;
    assert_true(is_due(&shard, HOUR_MS, true));
    tide__planner_deinit(&shard.planner);
    tide__work_deinit(&shard.work);
}

static void test_planner__waits_for_neighbours_that_may_be_in_heads(void **state)
{
    struct shard shard = {.hidden_until_ms = BEGIN_MS + TIDE__DAY_MS, .setting = 1};

    (void)state;
    ops.neighbour_ms = 6 * HOUR_MS;
    assert_false(is_due(&shard, HOUR_MS, false));
    assert_true(is_due(&shard, HOUR_MS, true));
    assert_false(is_due(&shard, 7 * HOUR_MS - 1, false));
    assert_true(is_due(&shard, 7 * HOUR_MS, false));
    ops.neighbour_ms = 0;
    tide__planner_deinit(&shard.planner);
    tide__work_deinit(&shard.work);
}

static void test_planner__rewrites_a_shared_block_some_time_after_its_last_split(void **state)
{
    struct shard shard = {.is_others = true};

    (void)state;
    assert_false(is_due(&shard, HOUR_MS, false));
    shard.share = TIDE_BLOCK_SHARE_WHOLE / 2;
    assert_false(is_due(&shard, 2 * HOUR_MS, false));
    assert_true(is_due(&shard, 2 * HOUR_MS, true));
    shard.share /= 2;
    assert_false(is_due(&shard, 3 * HOUR_MS, false));
    assert_false(is_due(&shard, 3 * HOUR_MS + tide_knobs.compaction_shared_wait_ms - 1, false));
    assert_true(is_due(&shard, 3 * HOUR_MS + tide_knobs.compaction_shared_wait_ms, false));
    tide__planner_deinit(&shard.planner);
    tide__work_deinit(&shard.work);
}

/* Lists a shared block of each signal, with the indexes in `context`. */
static enum tide_err list_signals(void *context, uint32_t number,
                                  const struct tide_catalog_sink *sink, uint64_t *index,
                                  struct tide_diag *diag)
{
    const uint64_t *indexes = context;

    (void)number;
    (void)diag;
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        sink->block(sink->context,
                    &(struct tide_block_entry){.signal = signal,
                                               .level = 2,
                                               .index = indexes[signal],
                                               .tenant = TIDE_SLICE("t"),
                                               .name = tide_slice_str(tide_signal_name(signal)),
                                               .bytes = 1000,
                                               .share = 1});
    *index = 99;
    return TIDE_OK;
}

static void test_planner__the_signals_of_a_tenant_take_turns(void **state)
{
    uint64_t indexes[TIDE_SIGNALS] = {2, 4, 6};
    const struct tide_catalog catalog = {.context = indexes, .list = list_signals};
    const struct tide_compactor_options compactor = {
        .threads = 1, .signals.of = {&any_signal, &any_signal, &any_signal}};
    const struct tide__plan_options options = {.all = true, .bytes_max = 1 << 30, .blocks_max = 10};
    struct shard shard = {.share = 0};

    (void)state;
    for (unsigned turn = 0; turn < 2 * TIDE_SIGNALS; turn++) {
        assert_int_equal(tide__planner_refresh(&shard.planner, &catalog, 0, 0, true, NULL),
                         TIDE_OK);
        assert_int_equal(
            tide__planner_plan(&shard.planner, &compactor, &options, UINT64_MAX, &shard.work),
            TIDE_OK);
        assert_int_equal(shard.work.job_count, 1);
        assert_int_equal(shard.work.jobs[0].signal, turn % TIDE_SIGNALS);
        indexes[turn % TIDE_SIGNALS] = 7 + 2 * turn;
    }
    tide__planner_deinit(&shard.planner);
    tide__work_deinit(&shard.work);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_planner__the_signals_of_a_tenant_take_turns),
        cmocka_unit_test(test_planner__rewrites_a_block_once_all_of_it_is_past_the_retention),
        cmocka_unit_test(test_planner__a_request_to_merge_everything_does_not_wait),
        cmocka_unit_test(test_planner__waits_for_neighbours_that_may_be_in_heads),
        cmocka_unit_test(test_planner__rewrites_a_shared_block_some_time_after_its_last_split),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
