/* Pushes of HA replicas in a store. The tests of the head have the choice itself. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "archive/archive_parts_private.h"
#include "legacy/pushes/ha_tracker_private.h"
#include "support_ingester.h"
#include "support_log.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"

/* In this cluster, `a` has the higher priority. */
#define CLUSTER TIDE_SLICE("us")

/* Sends a sample as a replica does. */
static void send_labeled(struct store *store, const char *replica, const char *label, int n,
                         int64_t ts_ms, double value)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, "t");
    request.label = label;
    for (size_t i = 0; i < STORE_SHARDS; i++)
        tide_push_ha_replica(&request.builders[i], CLUSTER, tide_slice_str(replica));
    request_sample(&request, "x", n, ts_ms, value);
    request_send(&request, ts_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

static void send(struct store *store, const char *replica, int n, int64_t ts_ms, double value)
{
    send_labeled(store, replica, "n", n, ts_ms, value);
}

static void restart(struct store *store, bool from_checkpoint)
{
    struct tide_diag diag = {{0}};

    if (from_checkpoint)
        assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    store_close(store);
    store_open(store);
}

static void test_ha_dedup__a_late_backlog_replaces_the_samples_that_filled_in(void **state)
{
    struct store *store = *state;

    store_open(store);
    for (int64_t t = 10000; t <= 50000; t += 10000) {
        if (t <= 20000)
            send(store, "a", 1, t, 1);
        send(store, "b", 1, t + 2000, 2);
    }
    for (int i = 0; i < 2; i++) {
        assert_string_equal(read_all(store, "t", "x"),
                            "x{n=\"1\"} 10000:1 20000:1 32000:2 42000:2 52000:2\n");
        restart(store, i == 1);
    }
    for (int64_t t = 30000; t <= 50000; t += 10000)
        send(store, "a", 1, t, 1);
    assert_string_equal(read_all(store, "t", "x"),
                        "x{n=\"1\"} 10000:1 20000:1 30000:1 40000:1 50000:1\n");
}

/* Either replica may have been the tracker's when the format level rises. */
static void test_ha_dedup__go_on_from_what_the_tracker_has_stored(void **state)
{
    struct store *store = *state;

    store_open(store);
    for (int64_t t = 10000; t <= 60000; t += 10000) {
        store->push_kind = t <= 30000 ? TIDE_PUSH_HA_INTERVALS : 0;
        send(store, "a", 0, t, 1);
        send(store, "b", 0, t + 2000, 2);
        send(store, "b", 1, t, 2);
        send(store, "a", 1, t + 2000, 1);
    }
    for (int i = 0; i < 2; i++) {
        send(store, "b", 0, 22000, 2); /* Retries of what the tracker has dropped and taken. */
        send(store, "a", 0, 20000, 1);
        assert_string_equal(read_all(store, "t", "x"),
                            "x{n=\"0\"} 10000:1 20000:1 30000:1 40000:1 50000:1 60000:1\n"
                            "x{n=\"1\"} 10000:2 20000:2 30000:2 42000:1 52000:1 62000:1\n");
        restart(store, i == 1);
    }
}

/* The hash is what the tracker of 0.3.0 gives, whose logs must be replayed alike. */
static void test_ha_dedup__the_tracker_decides_as_in_0_3_0(void **state)
{
    struct series_table table = {.type = &tide__ha_series_type};
    struct tide_buf decisions = {0};
    uint64_t random = 1;

    (void)state;
    for (uint32_t ref = 0; ref < 300; ref++) {
        struct tide__ha_series *m = NULL;

        assert_int_equal(tide__ha_series_get(&table, ref, 1, &m), TIDE_OK);
        for (int64_t i = 0; i < 1000; i++) {
            const uint64_t r =
                (random = random * 6364136223846793005u + 1442695040888963407u) >> 24;
            const int64_t scrape = r % 8 == 0 ? (int64_t)(r / 8 % 4000) : i * (1 + ref % 4) / 2;
            const uint32_t replica = 1 + (uint32_t)(r >> 20) % 3;
            bool taken = false;

            assert_int_equal(tide__ha_series_take(m, replica, scrape * 15000 + replica * ref * 17,
                                                  r >> 30 < 40, ref % 3, &taken),
                             TIDE_OK);
            tide_buf_byte(&decisions, taken);
        }
    }
    tide__series_table_write(&table, &decisions);
    assert_int_equal(tide_hash64(tide_buf_view(&decisions), 0), UINT64_C(0x5587930730e1abb));
    tide_buf_deinit(&decisions);
    tide__series_table_deinit(&table);
}

/* A head takes samples of times that are too far away to be merged. A checkpoint must not say what
 * the next start refuses. */
static void test_ha_dedup__go_on_after_times_far_away(void **state)
{
    static const int64_t times_ms[] = {-TIDE_HEAD_TIME_MS_MAX, TIDE_HEAD_TIME_MS_MAX};
    struct store *store = *state;
    struct tide_diag diag = {{0}};

    store_open(store);
    for (int n = 0; n < 2; n++) {
        send(store, "a", n, times_ms[n], 1);
        send(store, "a", n, 10000, 2);
        send(store, "b", n, 12000, 3);
    }
    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    store_close(store);
    store_open(store);
    for (int n = 0; n < 2; n++)
        send(store, "a", n, 20000, 4);
    /* Queries do not reach so far. */
    assert_string_equal(read_all(store, "t", "x"),
                        "x{n=\"0\"} 10000:2 20000:4\nx{n=\"1\"} 10000:2 20000:4\n");
}

/* A clock that shows an earlier time than that of this program's release is wrong. */
#define NOW_MS INT64_C(1900000000000)

static void test_ha_dedup__rejects_name_the_place_in_the_push(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;

    store->options.future_skew_ms_max = 1000;
    store_open(store);
    send(store, "a", 1, NOW_MS - 500, 1);
    send(store, "a", 1, NOW_MS, 1);
    request_init(&request, store, "t");
    for (size_t i = 0; i < STORE_SHARDS; i++)
        tide_push_ha_replica(&request.builders[i], CLUSTER, TIDE_SLICE("b"));
    request_sample(&request, "x", 1, NOW_MS + 1, 1);
    request_sample(&request, "x", 1, NOW_MS + 2, 1);
    request_sample(&request, "x", 1, NOW_MS + 9000, 1);
    request_histogram(&request, "x", 1, NOW_MS + 3, 1, 1);
    request_histogram(&request, "x", 1, NOW_MS + 9001, 1, 1);
    for (size_t i = 0; i < STORE_SHARDS; i++) /* The rest is of no replica. */
        tide_push_ha_replica(&request.builders[i], TIDE_SLICE(""), TIDE_SLICE(""));
    request_sample(&request, "x", 1, NOW_MS + 9002, 1);
    request_send(&request, NOW_MS, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 3);
    assert_int_equal(out.rejects[0].index, 2);
    assert_int_equal(out.rejects[0].why, TIDE_ERR_TOO_NEW);
    assert_int_equal(out.rejects[1].index, 3);
    assert_int_equal(out.rejects[2].index, 5);
    request_deinit(&request);
}

/* ---- Flushes under memory pressure ---- */

/* Flushes all shards as an eviction does, with a restart between the seal and the publication. It
 * publishes no blocks, so the heads show what they have kept. */
static void flush_awaiting(struct store *store, int64_t since_ms)
{
    Store__Publish publishes[STORE_SHARDS];

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        Store__Vacuum vacuum = STORE__VACUUM__INIT;
        Store__Seal seal = STORE__SEAL__INIT;

        seal.cut_ms = INT64_MAX;
        seal.awaits_since_ms = since_ms;
        store__publish__init(&publishes[id]);
        publishes[id].evicts = true;
        (void)store_propose(store, id, TIDE__ITEM_VACUUM, &vacuum);
        publishes[id].seal = store_propose(store, id, TIDE__ITEM_SEAL, &seal);
    }
    restart(store, true);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        (void)store_propose(store, id, TIDE__ITEM_PUBLISH, &publishes[id]);
}

/* Sends the scrapes of a replica from first_s to last_s, with its number as their value.
 * Without a job, the series would count as the result of a rule. */
static void send_scrapes(struct store *store, const char *replica, int n, int first_s, int last_s)
{
    for (int64_t s = first_s; s <= last_s; s += 10)
        send_labeled(store, replica, "job", n, s * 1000, replica[0] == 'a' ? 1 : 2);
}

/* Returns the time before which the WAL archive needs no sample from before the last flushes. */
static int64_t covered_before(struct store *store)
{
    int64_t before_ms = INT64_MAX;

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        const struct signal_coverage *flushed =
            &store->ingester->shards[id]->state->archive.coverage.of[TIDE_SIGNAL_METRICS];

        before_ms = tide_min_i64(before_ms, tide__covered_before(flushed, flushed->index - 1));
    }
    return before_ms;
}

static void test_ha_dedup__an_eviction_waits_for_a_replica_that_is_behind(void **state)
{
    enum { LEVEL, BEHIND, ENDED, FAILED, AWAY };
    struct store *store = *state;

    store_open(store);
    for (int n = LEVEL; n <= AWAY; n++) {
        send_scrapes(store, "a", n, 10, n == LEVEL ? 60 : n == AWAY ? 20 : 40);
        send_scrapes(store, "b", n, 12, 62);
    }
    send_labeled(store, "b", "job", ENDED, 72000, tide_value(TIDE_STALE_BITS));
    send_labeled(store, "a", "job", FAILED, 50000, tide_value(TIDE_STALE_BITS));
    for (int i = 0; i < 2; i++) {
        flush_awaiting(store, 25000);
        assert_string_equal(read_all(store, "t", "x"), "x{job=\"1\"} 52000:2 62000:2\n");
        assert_int_equal(covered_before(store), 40001);
    }
    send_scrapes(store, "a", BEHIND, 50, 60);
    assert_string_equal(read_all(store, "t", "x"), "x{job=\"1\"} 50000:1 60000:1\n");
    flush_awaiting(store, 25000);
    assert_string_equal(read_all(store, "t", "x"), "");
    assert_int_equal(covered_before(store), INT64_MAX);
}

static void test_ha_dedup__one_flushed_sample_displaces_none_that_wait(void **state)
{
    struct store *store = *state;

    store_open(store);
    send_scrapes(store, "a", 0, 10, 10);
    send_scrapes(store, "b", 0, 17, 37);
    flush_awaiting(store, 1);
    assert_string_equal(read_all(store, "t", "x"), "x{job=\"0\"} 17000:2 27000:2 37000:2\n");
}

static void test_ha_dedup__a_gap_between_two_flushed_samples_is_no_interval(void **state)
{
    struct store *store = *state;

    store_open(store);
    send_scrapes(store, "a", 0, 10, 10);
    send_scrapes(store, "a", 0, 610, 610);
    flush_awaiting(store, 1);
    send_scrapes(store, "b", 0, 102, 102);
    assert_string_equal(read_all(store, "t", "x"), "x{job=\"0\"} 102000:2\n");
}

/* cAdvisor's timestamps have such gaps all the time. */
static void test_ha_dedup__short_gaps_do_not_pile_up(void **state)
{
    const int64_t run_ms = 1800000, interval_ms = 15000;
    struct series_table table = {.type = &tide__ha_series_type};
    const struct tide__ha_series *m;

    (void)state;
    for (int64_t i = 0; i < 1000; i++) {
        const struct tide_head_run run = {.replica = 1,
                                          .first_ms = i * run_ms,
                                          .last_ms =
                                              (i + 1) * run_ms - (i == 0 ? 10 : 3) * interval_ms,
                                          .samples = 100,
                                          .interval_ms = interval_ms};

        assert_int_equal(tide__ha_series_add_run(&table, 0, &run), TIDE_OK);
    }
    m = tide__series_table_find(&table, 0);
    assert_in_range(m->older_count, 12, 14);
    assert_false(tide__ha_is_flushed(&table, 0, 2, run_ms - 5 * interval_ms));
    assert_true(tide__ha_is_flushed(&table, 0, 2, 2 * run_ms - interval_ms));
    assert_false(tide__ha_is_flushed(&table, 0, 2, 990 * run_ms - interval_ms));
    tide__series_table_deinit(&table);
}

static void test_ha_dedup__an_evicted_series_waits_for_the_replica_in_its_blocks(void **state)
{
    struct store *store = *state;

    store_open(store);
    send_scrapes(store, "a", 0, 10, 40);
    send_scrapes(store, "b", 0, 18, 38);
    for (int i = 0; i < 16; i++) /* A few series with such a state are evicted late. */
        flush_awaiting(store, 1);
    assert_int_equal(series_in_heads(store, "t"), 0);
    send_scrapes(store, "b", 0, 48, 48);
    flush_awaiting(store, 1);
    assert_string_equal(read_all(store, "t", "x"), "x{job=\"0\"} 48000:2\n");
    flush_awaiting(store, 40001); /* The wait has an end. */
    assert_string_equal(read_all(store, "t", "x"), "");
}

/* Makes gaps of all backlogs. Returns the latest end of those that no flush has closed, or 0. */
static int64_t end_of_gaps(struct store *store)
{
    int64_t until_ms = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        struct shard_state *state = store->ingester->shards[id]->state;

        tide__backlog_drop(state, TIDE_SIGNAL_METRICS);
        until_ms = tide_max_i64(until_ms, tide__exposure(state).gaps[TIDE_SIGNAL_METRICS].until_ms);
    }
    return until_ms;
}

static void
test_ha_dedup__open_samples_from_a_fast_clock_keep_a_gap_of_the_archive_open(void **state)
{
    const int64_t ahead_ms = tide_clock_wall_ms() + 3600000;
    struct store *store = *state;

    store_open(store);
    for (int64_t i = 0; i < 6; i++) {
        if (i < 4)
            send_labeled(store, "a", "job", 1, ahead_ms + i * 10000, 1);
        send_labeled(store, "b", "job", 1, ahead_ms + i * 10000 + 2000, 2);
    }
    restart(store, true);
    send_labeled(store, "a", "job", 1, ahead_ms, 1); /* A retry must not shorten the gap. */
    flush_awaiting(store, ahead_ms);
    assert_int_equal(covered_before(store), ahead_ms + 30001);
    assert_int_equal(end_of_gaps(store), ahead_ms + 52000);

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        Store__Seal seal = STORE__SEAL__INIT;
        Store__Publish publish = STORE__PUBLISH__INIT;

        seal.cut_ms = INT64_MAX;
        publish.seal = store_propose(store, id, TIDE__ITEM_SEAL, &seal);
        (void)store_propose(store, id, TIDE__ITEM_PUBLISH, &publish);
    }
    assert_int_equal(end_of_gaps(store), 0);
    send_labeled(store, "a", "job", 1, 1000, 1);
    assert_in_range(end_of_gaps(store), 1, ahead_ms - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ha_dedup__short_gaps_do_not_pile_up),
        cmocka_unit_test(test_ha_dedup__the_tracker_decides_as_in_0_3_0),
        cmocka_unit_test_setup_teardown(
            test_ha_dedup__a_late_backlog_replaces_the_samples_that_filled_in, store_setup,
            store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__go_on_from_what_the_tracker_has_stored,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__go_on_after_times_far_away, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__rejects_name_the_place_in_the_push,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(
            test_ha_dedup__an_eviction_waits_for_a_replica_that_is_behind, store_setup,
            store_teardown),
        cmocka_unit_test_setup_teardown(
            test_ha_dedup__an_evicted_series_waits_for_the_replica_in_its_blocks, store_setup,
            store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__one_flushed_sample_displaces_none_that_wait,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(
            test_ha_dedup__a_gap_between_two_flushed_samples_is_no_interval, store_setup,
            store_teardown),
        cmocka_unit_test_setup_teardown(
            test_ha_dedup__open_samples_from_a_fast_clock_keep_a_gap_of_the_archive_open,
            store_setup, store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
