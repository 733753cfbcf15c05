/* When old samples go into blocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks/blocks_state_private.h"
#include "support_flush.h"
#include "support_memory.h"

#include "tide/base/clock.h"
#include "tide/block/name.h"

#define SECOND_MS 1000
#define START_MS ((int64_t)5000000)
#define DAY_MS (24 * 60 * MINUTE_MS)

/* Samples arrive at a steady rate for so many seconds. Returns after how many seconds they no
 * longer wait, or 0. */
static int waited_s(struct flush_wait *wait, uint64_t samples, uint64_t each_s, int seconds)
{
    for (int i = 1; i <= seconds; i++)
        if (!tide__flush_waits(wait, samples + each_s * (uint64_t)i, START_MS + i * SECOND_MS))
            return i;
    return 0;
}

static void test_flush_policy__samples_wait_while_many_arrive(void **state)
{
    struct flush_wait wait = {0, 0};

    (void)state;
    assert_int_equal(waited_s(&wait, 2000000, 100000, 60), 0);
}

static void test_flush_policy__a_trickle_is_not_awaited(void **state)
{
    struct flush_wait wait = {0, 0};
    const int waited = waited_s(&wait, 2000000, 100, 60);

    (void)state;
    assert_in_range(waited, 5, 20);
}

/* A few samples are deleted or replaced all the time. */
static void test_flush_policy__samples_that_vanish_change_nothing(void **state)
{
    struct flush_wait wait = {0, 0};
    int waited = 0;

    (void)state;
    while (waited < 60 &&
           tide__flush_waits(&wait, 2000000 - (uint64_t)waited, START_MS + waited * SECOND_MS))
        waited++;
    assert_in_range(waited, 5, 20);
}

static void test_flush_policy__the_next_backfill_is_awaited_again(void **state)
{
    struct flush_wait wait = {0, 0};

    (void)state;
    assert_in_range(waited_s(&wait, 9000000, 0, 60), 5, 20);
    /* They are in blocks now, and others come. */
    assert_true(tide__flush_waits(&wait, 2000000, START_MS + 60 * SECOND_MS));
}

static _Atomic uint32_t used_percent; /* The threads of the ingester read it. */

static struct tide_memory_decision memory(void)
{
    return memory_at(used_percent);
}

static struct flush_job planned(struct tide_shard *shard)
{
    struct flush_job job = {.shard = shard, .signal = &tide_metrics_signal};

    assert_true(tide__flush_plan(&job));
    return job;
}

/* While memory is not short, the samples that arrive last stay with their series. */
static void test_flush_policy__short_memory_takes_all_old_samples(void **state)
{
    const int64_t day_ms = INT64_C(21000) * DAY_MS;
    struct store store;
    struct request request;
    struct outcome out;
    struct tide_shard *shard;
    uint32_t id;

    (void)state;
    store_init(&store);
    store.options.memory = memory;
    store.options.flush_delay_ms = DAY_MS;
    store_open(&store);
    store_clock_set(&store, day_ms + 3 * DAY_MS);
    request_init(&request, &store, "t");
    request_series(&request, "x", 0, &id);
    for (int i = -600; i < 300; i++)
        request_sample(&request, "x", 0, day_ms + i * MINUTE_MS, i);
    request_send(&request, day_ms + 3 * DAY_MS, &out);
    request_deinit(&request);
    assert_int_equal(out.reject_count, 0);
    store_clock_set(&store, day_ms + 4 * DAY_MS);
    store_clock_set(&store, day_ms + 5 * DAY_MS);
    shard = tide__shard_use(store.ingester, id);
    used_percent = 10; /* The samples wait for more, and only the clock ends that. */
    assert_int_equal(planned(shard).cut_ms, INT64_MIN);
    used_percent = 60;
    assert_int_equal(planned(shard).cut_ms, day_ms);
    used_percent = 80;
    assert_int_equal(planned(shard).cut_ms, day_ms + 4 * DAY_MS);
    tide__shard_release(shard);
    store_close(&store);
    store_deinit(&store);
}

/* Writes two samples a day apart to 600 series, and returns up to when a shard is flushed then. */
static int64_t ended_after(struct store *store, int first_series, int64_t at_ms, uint64_t bytes_min)
{
    struct request request;
    struct outcome out;
    struct tide_shard *shard;
    struct shard_state *state;
    int64_t before_ms;

    request_init(&request, store, "t");
    for (int n = first_series; n < first_series + 600; n++) {
        request_sample(&request, "x", n, at_ms, n);
        request_sample(&request, "x", n, at_ms + DAY_MS, n);
    }
    request_send(&request, flush_now_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.reject_count, 0);
    shard = tide__shard_use(store->ingester, 0);
    state = tide__shard_state(shard);
    before_ms = tide__state_ended_before(state, TIDE_SIGNAL_METRICS, flush_now_ms, bytes_min);
    tide__state_unref(state);
    tide__shard_release(shard);
    return before_ms;
}

static void test_flush_policy__a_backfill_with_churn_leaves_by_block_ranges(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    const int64_t end_ms = (flush_now_ms / TIDE_BLOCK_RANGE_MS - 2) * TIDE_BLOCK_RANGE_MS;

    assert_int_equal(ended_after(store, 0, end_ms - 13 * DAY_MS, 1), INT64_MIN);
    assert_int_equal(ended_after(store, 0, end_ms - 6 * DAY_MS, 1), INT64_MIN);
    /* The first series have lived for 8 days, and may go on. */
    assert_int_equal(ended_after(store, 600, end_ms, 1), INT64_MIN);
    assert_int_equal(ended_after(store, 600, end_ms + 12 * DAY_MS, 1), end_ms);
    assert_int_equal(ended_after(store, 600, end_ms + 12 * DAY_MS, 1 << 30), INT64_MIN);
}

/* A node of which so many percent are pinned, live, and ended. */
static struct eviction_facts node_with(uint32_t pinned, uint32_t live, uint32_t ended)
{
    const struct tide_memory_decision decision = memory_at(pinned);
    const uint64_t percent_bytes = decision.write_limit_bytes / 100;

    return (struct eviction_facts){
        .memory = decision,
        .census = {.live_bytes = live * percent_bytes, .ended_bytes = ended * percent_bytes},
        .since_ms = MINUTE_MS,
        .since_all_ms = DAY_MS};
}

static void test_flush_policy__ended_series_are_evicted_before_the_room_is_gone(void **state)
{
    struct eviction_facts facts = node_with(74, 30, 44);

    (void)state;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_NONE);
    facts = node_with(85, 81, 4);
    assert_int_equal(tide__eviction_choose(&facts), EVICT_NONE);
    facts.since_ms = 3 * MINUTE_MS;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_ROUTINE);
    facts = node_with(85, 79, 6);
    assert_int_equal(tide__eviction_choose(&facts), EVICT_ENDED);
    facts.since_ms = 3 * SECOND_MS;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_NONE);
}

static void test_flush_policy__live_series_are_evicted_only_if_nothing_else_helps(void **state)
{
    struct eviction_facts facts = node_with(96, 90, 6);

    (void)state;
    facts.since_ms = 3 * SECOND_MS;
    facts.short_ms = SECOND_MS;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_ENDED);
    facts.short_ms = MINUTE_MS;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_ALL);
    facts.since_all_ms = facts.since_ms;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_NONE);
    facts = node_with(130, 130, 0);
    facts.short_ms = SECOND_MS;
    assert_int_equal(tide__eviction_choose(&facts), EVICT_ALL);
}

static void test_flush_policy__no_series_has_ended_while_a_sender_is_behind(void **state)
{
    const int64_t now_ms = INT64_C(21000) * DAY_MS, sent_ms = now_ms - 15 * MINUTE_MS;
    struct store store;
    struct request request;
    struct tide_shard *shard;
    uint32_t id;

    (void)state;
    used_percent = 84;
    store_init(&store);
    store.options.memory = memory;
    store_open(&store);
    store_clock_set(&store, now_ms);
    request_init(&request, &store, "t");
    request_series(&request, "x", 0, &id);
    request_deinit(&request);
    write_one(&store, "t", "x", 0, sent_ms, 1);
    write_one(&store, "punctual", "x", 0, now_ms, 1);
    shard = tide__shard_use(store.ingester, id);
    assert_true(planned(shard).live_since_ms > 0 && planned(shard).live_since_ms <= sent_ms);
    tide__shard_release(shard);
    store_close(&store);
    store_deinit(&store);
}

static void test_flush_policy__the_slowest_sender_sets_the_time(void **state)
{
    struct sender_progress progress = {0};
    int64_t now_ms = START_MS;

    (void)state;
    /* One sender repeats its request once a minute, and another one is on time. */
    for (; now_ms < START_MS + 10 * MINUTE_MS; now_ms += SECOND_MS) {
        if ((now_ms - START_MS) % MINUTE_MS == 0)
            tide__progress_note(&progress, now_ms, now_ms - START_MS);
        tide__progress_note(&progress, now_ms, 0);
        assert_in_range(now_ms - tide__progress_behind_ms(&progress, now_ms), START_MS - SECOND_MS,
                        START_MS + MINUTE_MS);
    }
    for (; now_ms < START_MS + 12 * MINUTE_MS; now_ms += SECOND_MS)
        tide__progress_note(&progress, now_ms, 0);
    assert_in_range(tide__progress_behind_ms(&progress, now_ms), 0, 2 * SECOND_MS);

    /* After a silence, the others get the time to come back. */
    now_ms += 10 * MINUTE_MS;
    assert_true(tide__progress_behind_ms(&progress, now_ms) >= 10 * MINUTE_MS);
    tide__progress_note(&progress, now_ms, 0);
    assert_true(tide__progress_behind_ms(&progress, now_ms) >= 10 * MINUTE_MS);
    assert_true(tide__progress_behind_ms(&progress, now_ms + DAY_MS) <= 20 * MINUTE_MS);
}

/* Writes 250,000 samples into one shard, and returns the size of its log. */
static uint64_t write_many(struct store *store, int64_t first_ms, int64_t step_ms, uint32_t *id)
{
    struct tide_raft_group_stats stats;
    struct request request;
    struct outcome out;
    struct tide_shard *shard;

    request_init(&request, store, "t");
    request_series(&request, "x", 0, id);
    /* With so many out-of-order samples in a single series, the write would take seconds. */
    for (int n = 0, i = 0; i < 250000; n++) {
        uint32_t other;

        request_series(&request, "x", n, &other);
        for (const int end = i + 2500; other == *id && i < end; i++)
            request_sample(&request, "x", n, first_ms + i * step_ms, i);
    }
    request_send(&request, flush_now_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.reject_count, 0);
    shard = tide__shard_use(store->ingester, *id);
    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    return stats.log_bytes;
}

static bool is_due(struct tide_shard *shard, uint64_t log_bytes, uint64_t threshold)
{
    enum checkpoint_due due;

    pthread_mutex_lock(&shard->ingester->lock);
    due = tide__checkpoint_due(shard, log_bytes, threshold, tide_clock_mono_ms());
    pthread_mutex_unlock(&shard->ingester->lock);
    return due == CHECKPOINT_NOW;
}

/* Lets a log grow for an hour. Returns its size in MiB at the first checkpoint, or 0. */
static uint64_t checkpoint_mib(struct tide_shard *shard, int64_t start_ms, uint64_t bytes,
                               uint64_t each_s)
{
    bool due = false;

    pthread_mutex_lock(&shard->ingester->lock);
    for (int64_t ms = start_ms; !due && ms < start_ms + 60 * MINUTE_MS; ms += SECOND_MS)
        due = tide__checkpoint_due(shard, bytes += each_s, 64 << 20, ms) == CHECKPOINT_NOW;
    pthread_mutex_unlock(&shard->ingester->lock);
    return due ? bytes >> 20 : 0;
}

static void test_flush_policy__recent_samples_get_early_checkpoints(void **state)
{
    struct store store;
    struct tide_shard *shard;

    (void)state;
    store_init(&store);
    store_open(&store);
    shard = tide__shard_use(store.ingester, 0);
    assert_int_equal(checkpoint_mib(shard, START_MS, 0, 100000), 16);
    /* Slow and steady writes are not idleness. */
    assert_int_equal(checkpoint_mib(shard, START_MS, 0, 4000), 0);
    assert_int_equal(checkpoint_mib(shard, START_MS, 3 << 20, 10), 0);
    assert_int_equal(checkpoint_mib(shard, START_MS, 5 << 20, 10), 5);
    /* That happens once an hour. */
    assert_int_equal(checkpoint_mib(shard, START_MS, 6 << 20, 10), 0);
    assert_int_equal(checkpoint_mib(shard, START_MS + MINUTE_MS, 7 << 20, 10), 7);
    tide__shard_release(shard);
    store_close(&store);
    store_deinit(&store);
}

static void test_flush_policy__old_samples_put_a_checkpoint_off(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    struct tide_shard *shard;
    uint64_t bytes;
    uint32_t id;

    store_clock_set(store, flush_now_ms);
    bytes = write_many(store, flush_now_ms - 10 * MINUTE_MS, 1, &id);
    shard = tide__shard_use(store->ingester, id);
    assert_true(is_due(shard, bytes, bytes * 3 / 4));
    bytes = write_many(store, flush_now_ms - DAY_MS, 200, &id);
    assert_false(is_due(shard, bytes, bytes * 3 / 4));
    assert_true(is_due(shard, bytes, bytes / 3));
    /* Now most samples are backfilled. */
    (void)write_many(store, flush_now_ms - DAY_MS + 1, 200, &id);
    assert_int_equal(checkpoint_mib(shard, START_MS, 0, 100000), 128);
    tide__shard_release(shard);
}

/* A leader that has died while it built blocks never ends its seal. */
static void test_flush_policy__a_seal_that_is_left_ends(void **state)
{
    const int64_t now_ms = INT64_C(21000) * DAY_MS;
    struct store store;
    struct tide_shard *shard;

    (void)state;
    store_init(&store);
    store_open(&store);
    store_clock_set(&store, now_ms);
    shard = tide__shard_use(store.ingester, 0);
    assert_false(tide__seal_is_abandoned(shard));
    store_seal(&store, 0, INT64_MAX);
    assert_false(tide__seal_is_abandoned(shard));
    store_clock_set(&store, now_ms + MINUTE_MS);
    assert_true(tide__seal_is_abandoned(shard));
    store_seal(&store, 0, INT64_MIN);
    assert_false(tide__seal_is_abandoned(shard));
    /* The time of the last one does not count for the next. */
    store_seal(&store, 0, INT64_MAX);
    assert_false(tide__seal_is_abandoned(shard));
    tide__shard_release(shard);
    store_close(&store);
    store_deinit(&store);
}

/* Pretends that many samples are kept apart, so that there is no room for others. */
static void fill_up(void *context, uint64_t applied)
{
    struct tide_shard *shard = context;

    (void)applied;
    shard->state->seal.deferred_samples = UINT32_MAX;
}

/* came_back: whether the push must come back. */
static enum tide_err write_at(struct store *store, int64_t ts_ms, int64_t now_ms, bool came_back)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, "t");
    request_sample(&request, "x", 0, ts_ms, 1);
    request_send(&request, now_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.came_back, came_back);
    return out.err;
}

/* Senders try again and again, and the log must not get the same samples each time. */
static void test_flush_policy__refused_samples_are_logged_once(void **state)
{
    const int64_t now_ms = INT64_C(21000) * DAY_MS;
    struct store store;
    struct request request;
    uint64_t before, after;
    uint32_t id;

    (void)state;
    store_init(&store);
    store_open(&store);
    store_clock_set(&store, now_ms);
    request_init(&request, &store, "t");
    request_series(&request, "x", 0, &id);
    request_deinit(&request);
    store_seal(&store, id, now_ms - DAY_MS);
    assert_int_equal(tide_raft_group_call(store.ingester->shards[id]->group, fill_up,
                                          store.ingester->shards[id]),
                     TIDE_OK);
    assert_int_equal(write_at(&store, now_ms - 2 * DAY_MS, now_ms, false), TIDE_ERR_OVERLOADED);
    pthread_mutex_lock(&store.ingester->lock); /* The time is never written into the log. */
    assert_int_equal(tide_ingester_digest_request(store.ingester, id, &before), TIDE_OK);
    for (int i = 0; i < 3; i++)
        assert_int_equal(write_at(&store, now_ms - 2 * DAY_MS, now_ms, true), TIDE_ERR_OVERLOADED);
    assert_int_equal(tide_ingester_digest_request(store.ingester, id, &after), TIDE_OK);
    pthread_mutex_unlock(&store.ingester->lock);
    assert_int_equal(after, before + 1);
    /* Others are stored, and these as soon as there is room. */
    assert_int_equal(write_at(&store, now_ms, now_ms, false), TIDE_OK);
    store_seal(&store, id, INT64_MIN);
    assert_int_equal(write_at(&store, now_ms - 2 * DAY_MS, now_ms, false), TIDE_OK);
    store_close(&store);
    store_deinit(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_flush_policy__recent_samples_get_early_checkpoints),
        cmocka_unit_test(test_flush_policy__samples_wait_while_many_arrive),
        cmocka_unit_test(test_flush_policy__a_trickle_is_not_awaited),
        cmocka_unit_test(test_flush_policy__no_series_has_ended_while_a_sender_is_behind),
        cmocka_unit_test(test_flush_policy__the_slowest_sender_sets_the_time),
        cmocka_unit_test(test_flush_policy__samples_that_vanish_change_nothing),
        cmocka_unit_test(test_flush_policy__the_next_backfill_is_awaited_again),
        cmocka_unit_test_setup_teardown(
            test_flush_policy__a_backfill_with_churn_leaves_by_block_ranges, flush_setup,
            flush_teardown),
        cmocka_unit_test(test_flush_policy__short_memory_takes_all_old_samples),
        cmocka_unit_test(test_flush_policy__ended_series_are_evicted_before_the_room_is_gone),
        cmocka_unit_test(test_flush_policy__live_series_are_evicted_only_if_nothing_else_helps),
        cmocka_unit_test(test_flush_policy__a_seal_that_is_left_ends),
        cmocka_unit_test_setup_teardown(test_flush_policy__old_samples_put_a_checkpoint_off,
                                        flush_setup, flush_teardown),
        cmocka_unit_test(test_flush_policy__refused_samples_are_logged_once),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
