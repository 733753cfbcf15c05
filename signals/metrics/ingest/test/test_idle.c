/* A flush changes nothing about limits of series, sums of deltas and HA deduplication. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_flush.h"
#include "support_log.h"

#include "tide/base/clock.h"
#include "tide/compact/metadata_backup.h"
#include "tide/ingester/shard_service.h"
#include "tide/proto/proto.h"

#include "shard.pb-c.h"

#include <time.h>

#define SECOND_MS INT64_C(1000)

/* Moves all samples into blocks, and starts again from a checkpoint. */
static void flush_and_restart(struct flush_store *a)
{
    struct tide_diag diag = {{0}};

    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(tide_ingester_checkpoint(a->store.ingester, &diag), TIDE_OK);
    store_close(&a->store);
    store_open(&a->store);
}

static void delete_range(struct store *store, int64_t min_ms, int64_t max_ms)
{
    const struct tide_tombstone t = {.tenant = TIDE_SLICE("t"), .min_ms = min_ms, .max_ms = max_ms};
    struct tide_diag diag = {{0}};

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(tide_ingester_delete(store->ingester, id, &t, &diag), TIDE_OK);
}

/* Sends a request of which one sample at most is refused, and returns why. */
static enum tide_err send_one(struct request *request)
{
    struct outcome out;

    request_send(request, flush_now_ms, &out);
    request_deinit(request);
    assert_int_equal(out.err, TIDE_OK);
    assert_in_range(out.reject_count, 0, 1);
    return out.reject_count == 0 ? TIDE_OK : out.rejects[0].why;
}

/* ---- Limits ---- */

/* Writes a sample until the shards have agreed whether its series has a place. */
static enum tide_err write_limited(struct store *store, int n, int64_t ts_ms)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + 60000;

    for (;;) {
        struct request request;
        enum tide_err why;

        request_init(&request, store, "t");
        request_sample(&request, "x", n, ts_ms, 1);
        why = send_one(&request);
        if (why != TIDE_ERR_SERIES_SCARCE)
            return why;
        assert_true(tide_clock_mono_ms() < deadline_ms);
        nanosleep(&(struct timespec){0, 10000000}, NULL);
    }
}

/* Fills a limit of three series, whose samples then go into blocks. */
static void fill_and_flush(struct flush_store *a, struct tide_shard_limits limits)
{
    store_close(&a->store);
    a->store.options.limits.others.shard = limits;
    store_open(&a->store);
    store_clock_set(&a->store, flush_now_ms);
    for (int n = 0; n < 3; n++)
        assert_int_equal(write_limited(&a->store, n, flush_now_ms - MINUTE_MS), TIDE_OK);
    flush_and_restart(a);
    assert_string_equal(read_all(&a->store, "t", "x"), "");
}

static void test_idle__series_keep_their_places_in_a_limit(void **state)
{
    struct flush_store *a = *state;

    fill_and_flush(a, (struct tide_shard_limits){.series_max = 3});
    assert_int_equal(flush_all(a), TIDE_OK);
    assert_int_equal(write_limited(&a->store, 3, flush_now_ms), TIDE_ERR_SERIES_LIMIT);
    for (int n = 0; n < 3; n++)
        assert_int_equal(write_limited(&a->store, n, flush_now_ms), TIDE_OK);
}

static void test_idle__series_keep_their_places_in_the_limit_of_a_metric(void **state)
{
    struct flush_store *a = *state;

    fill_and_flush(a, (struct tide_shard_limits){.series_per_metric_max = 3});
    assert_int_equal(write_limited(&a->store, 3, flush_now_ms), TIDE_ERR_METRIC_LIMIT);
    assert_int_equal(write_limited(&a->store, 2, flush_now_ms), TIDE_OK);
}

static void test_idle__a_limit_counts_the_active_series_of_an_earlier_flush(void **state)
{
    struct flush_store *a = *state;

    store_clock_set(&a->store, flush_now_ms);
    write_one(&a->store, "t", "x", 9, flush_now_ms - 4 * HOUR_MS, 1); /* It is not active. */
    fill_and_flush(a, (struct tide_shard_limits){.series_max = 0});
    assert_int_equal(series_in_heads(&a->store, "t"), 3);
    store_close(&a->store);
    a->store.options.limits.others.shard.series_max = 3;
    store_open(&a->store);
    assert_int_equal(write_limited(&a->store, 3, flush_now_ms), TIDE_ERR_SERIES_LIMIT);
    assert_int_equal(write_limited(&a->store, 2, flush_now_ms), TIDE_OK);
}

static void test_idle__series_expire_unless_they_are_written(void **state)
{
    struct flush_store *a = *state;

    fill_and_flush(a, (struct tide_shard_limits){.series_max = 3});
    store_clock_set(&a->store, flush_now_ms + HOUR_MS + 30 * MINUTE_MS);
    assert_int_equal(series_in_heads(&a->store, "t"), 3);
    assert_int_equal(write_limited(&a->store, 1, flush_now_ms + 4 * HOUR_MS), TIDE_OK);
    store_clock_set(&a->store, flush_now_ms + 4 * HOUR_MS);
    assert_int_equal(series_in_heads(&a->store, "t"), 1);
}

static void test_idle__deleted_series_free_their_places(void **state)
{
    struct flush_store *a = *state;

    fill_and_flush(a, (struct tide_shard_limits){.series_max = 3});
    delete_range(&a->store, 0, flush_now_ms - HOUR_MS);
    assert_int_equal(series_in_heads(&a->store, "t"), 3);
    delete_range(&a->store, 0, flush_now_ms);
    assert_int_equal(series_in_heads(&a->store, "t"), 0);
}

static bool count_answer(void *count, const union tide_source_response *answer)
{
    (void)answer;
    (*(size_t *)count)++;
    return true;
}

static void test_idle__heads_list_no_labels_of_idle_series(void **state)
{
    struct flush_store *a = *state;
    const struct tide_source_request source_request = {
        .kind = TIDE_REQUEST_LABELS,
        .name = TIDE_SLICE("n"),
        .select = {.tenant = TIDE_SLICE("t"), .maxt_ms = INT64_MAX, .present = true}};
    struct tide_query_limits limits = {.deadline_mono_ms = 0};
    const struct tide_source *source;
    size_t count = 0;

    fill_and_flush(a, (struct tide_shard_limits){.series_max = 3});
    assert_int_equal(write_limited(&a->store, 1, flush_now_ms), TIDE_OK);
    source = tide_ingest_source(a->store.ingester);
    assert_int_equal(source->request(source->context, &source_request, &limits,
                                     (struct tide_response_sink){&count, count_answer}, NULL),
                     TIDE_OK);
    assert_int_equal(count, 1);
}

/* ---- Deltas, as logs of format level 9 have them ---- */

static void deltas_init(struct request *request, struct store *store, const char *tenant)
{
    request_init(request, store, tenant);
    request->are_deltas = true;
}

static enum tide_err send_delta(struct store *store, int64_t ts_ms, double value)
{
    struct request request;

    deltas_init(&request, store, "t");
    request_sample(&request, "x", 0, ts_ms, value);
    return send_one(&request);
}

static enum tide_err send_histogram_delta(struct store *store, int64_t ts_ms, double count)
{
    struct request request;

    deltas_init(&request, store, "t");
    request_histogram(&request, "h", 0, ts_ms, count, 2 * count);
    return send_one(&request);
}

static void test_idle__sums_of_deltas_go_on(void **state)
{
    struct flush_store *a = *state;
    struct store *store = &a->store;

    assert_int_equal(send_delta(store, 1000, 50), TIDE_OK);
    assert_int_equal(send_delta(store, 3000, 7), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 1000, 4), TIDE_OK);
    for (int flushes = 0; flushes < 3; flushes++) {
        assert_int_equal(send_delta(store, 1000, 50), TIDE_OK);
        assert_int_equal(send_delta(store, 3000, 7), TIDE_OK);
        assert_int_equal(send_delta(store, 3000, 8), TIDE_OK);
        assert_int_equal(send_delta(store, 2000, 1), TIDE_ERR_OUT_OF_ORDER);
        assert_int_equal(send_histogram_delta(store, 1000, 4), TIDE_OK);
        assert_int_equal(send_histogram_delta(store, 1000, 5), TIDE_OK);
        flush_and_restart(a);
    }
    assert_int_equal(send_delta(store, 4000, -5), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 4000, 1), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 4000:60\n");
    assert_string_equal(read_all(store, "t", "h"), "h{n=\"0\"} 4000:{10,20}\n");
}

static void test_idle__a_long_push_of_deltas_counts_once_in_any_order(void **state)
{
    struct flush_store *a = *state;

    for (int tries = 0; tries < 2; tries++) {
        struct request request;

        deltas_init(&request, &a->store, "t");
        for (int64_t ts_ms = 200; ts_ms > 0; ts_ms--)
            request_sample(&request, "x", 0, ts_ms, 1);
        assert_int_equal(send_one(&request), TIDE_OK);
        flush_and_restart(a);
    }
    assert_int_equal(send_delta(&a->store, 201, 1), TIDE_OK);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 201:201\n");
}

/* ---- HA pairs ---- */

static void send_value(struct store *store, const char *tenant, const char *replica,
                       const char *name, int64_t ts_ms, double value)
{
    struct request request;

    request_init(&request, store, tenant);
    for (size_t i = 0; i < STORE_SHARDS; i++)
        tide_push_ha_replica(&request.builders[i], TIDE_SLICE("eu"), tide_slice_str(replica));
    request_sample(&request, name, 0, ts_ms, value);
    assert_int_equal(send_one(&request), TIDE_OK);
}

/* In this cluster, `b` is preferred. */
static void send_to(struct store *store, const char *tenant, const char *replica, int64_t ts_ms)
{
    send_value(store, tenant, replica, "x", ts_ms, replica[0] - 'a' + 1);
}

static void send_as(struct store *store, const char *replica, int64_t ts_ms)
{
    send_to(store, "t", replica, ts_ms);
}

/* The first replica scrapes every ten seconds, with two gaps. Then all is flushed. */
static void write_with_gaps(struct flush_store *a)
{
    static const int64_t seconds[] = {10, 20, 30, 40, 70, 80, 90, 100, 130, 140};

    for (size_t i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++)
        send_as(&a->store, "a", seconds[i] * SECOND_MS);
    flush_and_restart(a);
}

static void test_idle__a_replica_continues_a_series_with_two_flushed_samples(void **state)
{
    struct flush_store *a = *state;

    send_as(&a->store, "b", 10 * SECOND_MS);
    send_as(&a->store, "b", 20 * SECOND_MS);
    flush_and_restart(a);
    for (int64_t second = 32; second < 60; second += 10)
        send_as(&a->store, "a", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 32000:1 42000:1 52000:1\n");
}

static void test_idle__a_gap_between_two_flushes_is_filled(void **state)
{
    struct flush_store *a = *state;

    for (int64_t second = 10; second <= 40; second += 10)
        send_as(&a->store, "a", second * SECOND_MS);
    flush_and_restart(a);
    send_as(&a->store, "a", 90 * SECOND_MS);
    flush_and_restart(a);
    for (int64_t second = 50; second < 90; second += 10)
        send_as(&a->store, "b", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"),
                        "x{n=\"0\"} 50000:2 60000:2 70000:2 80000:2\n");
}

/* The first flush makes the samples of `a` at 113 and 123 duplicates. So the second one sees two
 * gaps around a single interval, and must not take the second gap for an interval. */
static void test_idle__a_gap_soon_after_duplicates_is_filled(void **state)
{
    static const int64_t of_b[] = {40, 50, 60, 70, 80, 120};
    static const int64_t of_a[] = {93, 103, 113, 123, 133, 143, 173};
    struct flush_store *a = *state;

    for (size_t i = 0; i < sizeof(of_b) / sizeof(of_b[0]); i++)
        send_as(&a->store, "b", of_b[i] * SECOND_MS);
    flush_and_restart(a);
    for (size_t i = 0; i < sizeof(of_a) / sizeof(of_a[0]); i++)
        send_as(&a->store, "a", of_a[i] * SECOND_MS);
    flush_and_restart(a);
    for (int64_t second = 130; second <= 170; second += 10)
        send_as(&a->store, "b", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 150000:2 160000:2\n");
}

/* The samples of `a` are flushed, and have no gap. So all later ones of `b` are duplicates. */
static void check_no_gap(struct flush_store *a, const int64_t *seconds, size_t count)
{
    for (size_t i = 0; i < count; i++)
        send_as(&a->store, "a", seconds[i] * SECOND_MS);
    flush_and_restart(a);
    for (size_t i = 1; i < count; i++)
        send_as(&a->store, "b", (seconds[i - 1] + seconds[i]) * SECOND_MS / 2);
    assert_string_equal(read_all(&a->store, "t", "x"), "");
}

static void test_idle__a_shifted_scrape_leaves_no_gap_in_blocks(void **state)
{
    check_no_gap(*state, (const int64_t[]){10, 20, 30, 40, 42, 52, 62}, 7);
}

static void test_idle__a_longer_interval_leaves_no_gap_in_blocks(void **state)
{
    check_no_gap(*state, (const int64_t[]){100, 110, 170, 230, 290, 350}, 6);
}

/* The head knows only the last three flushed samples of each replica. By those, the interval seems
 * so long that `b` has no gap. A flush writes what a read returns, so it would lose the sample. */
static void test_idle__the_first_sample_for_a_gap_in_blocks_is_chosen(void **state)
{
    static const int64_t seconds[] = {40, 50, 60, 70, 100};
    struct flush_store *a = *state;

    for (int64_t second = 3; second < 40; second += 10)
        send_as(&a->store, "a", second * SECOND_MS);
    for (size_t i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++)
        send_as(&a->store, "b", seconds[i] * SECOND_MS);
    flush_and_restart(a);
    for (int64_t second = 43; second < 90; second += 10)
        send_as(&a->store, "a", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 83000:1\n");
    /* The preferred replica still wins if it fills the gap itself. */
    send_as(&a->store, "b", 80 * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 80000:2\n");
}

static void check_failed_scrape_fills_gap(struct flush_store *a, const char *flushed,
                                          const char *late)
{
    static const int64_t seconds[] = {40, 50, 60, 70, 100};

    for (size_t i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++)
        send_value(&a->store, "t", flushed, "up", seconds[i] * SECOND_MS, 1);
    flush_and_restart(a);
    send_value(&a->store, "t", late, "up", 83 * SECOND_MS, 0);
    assert_string_equal(read_all(&a->store, "t", "up"), "up{n=\"0\"} 83000:0\n");
}

static void test_idle__a_failed_scrape_fills_a_gap_in_blocks(void **state)
{
    check_failed_scrape_fills_gap(*state, "b", "a");
}

static void test_idle__a_failed_scrape_of_the_preferred_replica_does_so_too(void **state)
{
    check_failed_scrape_fills_gap(*state, "a", "b");
}

/* The gap is before all that the head knows of `b`, which has no other gap and goes on. */
static void test_idle__a_gap_in_blocks_is_not_the_beginning_of_a_series(void **state)
{
    static const int64_t seconds[] = {10, 20, 30, 40, 60, 70, 80};
    struct flush_store *a = *state;

    for (size_t i = 0; i < sizeof(seconds) / sizeof(seconds[0]); i++)
        send_as(&a->store, "b", seconds[i] * SECOND_MS);
    flush_and_restart(a);
    send_as(&a->store, "b", 90 * SECOND_MS);
    send_as(&a->store, "a", 50 * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 50000:1 90000:2\n");
}

/* The last scrape of `b` was so slow that it has read the counter after the next one of `a`. */
static void test_idle__a_retry_after_a_flush_makes_no_false_reset(void **state)
{
    struct flush_store *a = *state;

    for (int second = 10; second <= 50; second += 10)
        send_value(&a->store, "t", "b", "x_total", second * SECOND_MS, second < 50 ? second : 60);
    for (int tries = 0; tries < 2; tries++) {
        for (int second = 19; second < 100; second += 10)
            send_value(&a->store, "t", "a", "x_total", second * SECOND_MS + 700, second);
        if (tries == 0)
            flush_and_restart(a);
    }
    assert_string_equal(read_all(&a->store, "t", "x_total"), "");
}

static void test_idle__a_replica_fills_only_the_gaps_in_blocks(void **state)
{
    struct flush_store *a = *state;

    write_with_gaps(a);
    for (int64_t second = 12; second < 150; second += 10)
        send_as(&a->store, "b", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"),
                        "x{n=\"0\"} 52000:2 62000:2 112000:2 122000:2\n");
}

static void test_idle__a_replica_fills_what_was_deleted(void **state)
{
    struct flush_store *a = *state;

    write_with_gaps(a);
    delete_range(&a->store, 0, 35 * SECOND_MS);
    for (int64_t second = 12; second < 50; second += 10)
        send_as(&a->store, "b", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 12000:2 22000:2\n");
}

static void test_idle__so_it_does_while_the_head_has_only_older_samples(void **state)
{
    struct flush_store *a = *state;

    for (int64_t second = 500; second < 550; second += 10)
        send_as(&a->store, "a", second * SECOND_MS);
    flush_and_restart(a);
    send_as(&a->store, "a", 10 * SECOND_MS);
    delete_range(&a->store, 400 * SECOND_MS, 600 * SECOND_MS);
    send_as(&a->store, "b", 512 * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"), "x{n=\"0\"} 10000:1 512000:2\n");
}

/* ---- Short memory ---- */

/* Flushes all shards as if memory were short. The samples are discarded. */
static void flush_evicting(struct store *store)
{
    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        Store__Publish publish = STORE__PUBLISH__INIT;
        struct tide_buf item = {0};

        publish.seal = store_seal(store, id, INT64_MAX);
        publish.evicts = true;
        tide__item_write(TIDE__ITEM_PUBLISH, &publish, &item);
        assert_int_equal(tide__shard_propose_wait(store->ingester->shards[id], &item, NULL),
                         TIDE_OK);
    }
}

static void test_idle__short_memory_evicts_series_that_are_no_longer_written(void **state)
{
    struct store *store = *state;
    struct request request;

    store_open(store);
    flush_await_time(store);
    deltas_init(&request, store, "runaway");
    for (int n = 0; n < 4000; n++)
        request_sample(&request, "x", n, 1000, 1);
    assert_int_equal(send_one(&request), TIDE_OK);
    assert_int_equal(send_delta(store, 1000, 1), TIDE_OK);
    write_one(store, "plain", "x", 0, 1000, 1);
    write_one(store, "plain", "x", 1, 1000, 1);
    flush_evicting(store);
    assert_int_equal(series_in_heads(store, "plain"), 2);
    write_one(store, "plain", "x", 1, 2000, 1);
    flush_evicting(store);
    assert_int_equal(series_in_heads(store, "plain"), 1);
    assert_int_equal(series_in_heads(store, "runaway"), 0);
    /* A few sums are worth their memory, but not for ever. */
    assert_int_equal(series_in_heads(store, "t"), 1);
    for (int i = 0; i < 15; i++)
        flush_evicting(store);
    assert_int_equal(series_in_heads(store, "t"), 0);
}

/* Publishes flushes that evict the series which have ended before a time, without blocks. */
static void publish_live(struct store *store, const uint64_t seals[STORE_SHARDS], int64_t since_ms)
{
    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        Store__Publish publish = STORE__PUBLISH__INIT;

        if (seals == NULL) /* The first step makes the shard end its flushes in vacuums. */
            assert_int_equal(tide__vacuum_propose(store->ingester->shards[id]), TIDE_OK);
        publish.seal = seals == NULL ? store_seal(store, id, INT64_MAX) : seals[id];
        publish.active_since_ms = INT64_MIN;
        publish.live_since_ms = since_ms;
        store_propose(store, id, TIDE__ITEM_PUBLISH_LIVE, &publish);
        while (tide__shard_is_vacuuming(store->ingester->shards[id]))
            assert_int_equal(tide__vacuum_propose(store->ingester->shards[id]), TIDE_OK);
    }
}

static void count_live(void *count, const struct tide_series_profile *series, bool is_live)
{
    (void)series;
    *(int *)count += is_live;
}

static void take_census(void *census, void *head)
{
    assert_int_equal(tide_metrics_signal.admission->census(head, census), TIDE_OK);
}

static int live_since(struct store *store, int64_t since_ms)
{
    int count = 0;
    struct tide_head_census census = {.live_since_ms = since_ms,
                                      .stride = 1,
                                      .arena = tide_arena_new(0),
                                      .visit = count_live,
                                      .context = &count};

    tide_ingester_each_head(store->ingester, TIDE_SIGNAL_METRICS, take_census, &census);
    tide_arena_free(census.arena);
    return count;
}

static void test_idle__a_flush_evicts_the_series_that_a_census_finds_ended(void **state)
{
    struct store *store = *state;
    struct tide_diag diag = {{0}};
    uint64_t seals[STORE_SHARDS];

    store_open(store);
    flush_await_time(store);
    publish_live(store, NULL, 1);
    write_one(store, "t", "silent", 0, 10000, 1);
    write_one(store, "t", "stale", 0, 30000, tide_value(TIDE_STALE_BITS));
    write_one(store, "t", "returns", 0, 30000, tide_value(TIDE_STALE_BITS));
    write_one(store, "t", "live", 0, 30000, 1);
    assert_int_equal(live_since(store, 20000), 1);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        seals[id] = store_seal(store, id, INT64_MAX);
    write_one(store, "t", "returns", 0, 40000, 1);
    publish_live(store, seals, 20000);
    assert_int_equal(series_in_heads(store, "t"), 2);

    /* Without samples, series keep their times, also through a restart. */
    publish_live(store, NULL, 20000);
    assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    store_close(store);
    store_open(store);
    assert_int_equal(live_since(store, 20000), 2);
    assert_int_equal(live_since(store, 35000), 1);
    publish_live(store, NULL, 35000);
    assert_int_equal(series_in_heads(store, "t"), 1);
}

/* Evicts as format level 9 does, which saves the state of series. */
static void evict_all(struct store *store)
{
    for (int i = 0; i < 17 && series_in_heads(store, "t") > 0; i++)
        flush_evicting(store);
    assert_int_equal(series_in_heads(store, "t"), 0);
}

static void test_idle__evicted_sums_go_on(void **state)
{
    struct flush_store *a = *state;
    struct store *store = &a->store;

    assert_int_equal(send_delta(store, 1000, 50), TIDE_OK);
    assert_int_equal(send_delta(store, 3000, 7), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 1000, 4), TIDE_OK);
    assert_int_equal(send_delta(store, 3000, 8), TIDE_OK);
    for (int evictions = 0; evictions < 2; evictions++) {
        evict_all(store);
        flush_and_restart(a);
        assert_int_equal(send_delta(store, 3000, 7), TIDE_OK);
        assert_int_equal(send_delta(store, 3000, 8), TIDE_OK);
        assert_int_equal(send_delta(store, 2000, 1), TIDE_ERR_OUT_OF_ORDER);
        assert_string_equal(read_all(store, "t", "x"), "");
        flush_and_restart(a);
    }
    assert_int_equal(send_delta(store, 4000, -5), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 4000, 1), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 4000:60\n");
    assert_string_equal(read_all(store, "t", "h"), "h{n=\"0\"} 4000:{5,10}\n");
}

static void test_idle__a_replica_fills_only_the_gaps_of_an_evicted_series(void **state)
{
    struct flush_store *a = *state;

    write_with_gaps(a);
    publish_live(&a->store, NULL, INT64_MAX);
    assert_int_equal(series_in_heads(&a->store, "t"), 0);
    for (int64_t second = 12; second < 140; second += 10)
        send_as(&a->store, "b", second * SECOND_MS);
    assert_string_equal(read_all(&a->store, "t", "x"),
                        "x{n=\"0\"} 52000:2 62000:2 112000:2 122000:2\n");
}

static void delete_metric(struct store *store, enum tide_match_op op, const char *name)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    const struct tide_tombstone t = {
        .tenant = TIDE_SLICE("t"), .max_ms = INT64_MAX, .matchers = &matcher, .matcher_count = 1};
    struct tide_diag diag = {{0}};

    assert_int_equal(tide_matcher_init(&matcher, op, TIDE_SLICE(TIDE_LABEL_METRIC),
                                       tide_slice_str(name), arena, &diag),
                     TIDE_OK);
    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        assert_int_equal(tide_ingester_delete(store->ingester, id, &t, &diag), TIDE_OK);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static void test_idle__a_deletion_resets_evicted_sums_of_its_metric(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    assert_int_equal(send_delta(store, 1000, 50), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 1000, 4), TIDE_OK);
    evict_all(store);
    delete_metric(store, TIDE_MATCH_EQ, "h");
    assert_int_equal(send_delta(store, 2000, 1), TIDE_OK);
    assert_int_equal(send_histogram_delta(store, 2000, 1), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 2000:51\n");
    assert_string_equal(read_all(store, "t", "h"), "h{n=\"0\"} 2000:{1,2}\n");

    evict_all(store);
    write_one(store, "t", "other", 0, 1000, 1);
    delete_metric(store, TIDE_MATCH_RE, "x+y*");
    assert_int_equal(send_delta(store, 3000, 1), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 3000:1\n");
    assert_string_equal(read_all(store, "t", "other"), "other{n=\"0\"} 1000:1\n");
}

static bool has_heads(struct store *store)
{
    bool some = false;

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        some = some || !tide__shard_is_empty(store->ingester->shards[id]);
    return some;
}

static void test_idle__evicted_sums_expire(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;

    store_clock_set(store, flush_now_ms);
    assert_int_equal(send_delta(store, flush_now_ms - MINUTE_MS, 50), TIDE_OK);
    evict_all(store);
    evict_all(store);
    store_clock_set(store, flush_now_ms + HOUR_MS + 30 * MINUTE_MS);
    assert_true(has_heads(store));
    store_clock_set(store, flush_now_ms + 4 * HOUR_MS);
    assert_false(has_heads(store));
}

static void split_all_away(void *context, void *head)
{
    (void)context;
    assert_int_equal(tide_metrics_signal.heads->split(head, 0, true), TIDE_OK);
    assert_false(tide_metrics_signal.heads->is_empty(head, false, true));
    assert_int_equal(tide_metrics_signal.heads->split(head, 0, false), TIDE_OK);
    assert_true(tide_metrics_signal.heads->is_empty(head, false, true));
}

static void test_idle__evicted_sums_follow_a_split(void **state)
{
    struct store *store = *state;

    store_open(store);
    flush_await_time(store);
    assert_int_equal(send_delta(store, 1000, 50), TIDE_OK);
    evict_all(store);
    assert_true(has_heads(store));
    tide_ingester_each_head(store->ingester, TIDE_SIGNAL_METRICS, split_all_away, NULL);
}

static void test_idle__many_evicted_sums_go_if_memory_stays_short(void **state)
{
    struct store *store = &((struct flush_store *)*state)->store;
    struct request request;

    deltas_init(&request, store, "t");
    for (int n = 0; n < 4000; n++)
        request_sample(&request, "x", n, 1000, 1);
    assert_int_equal(send_one(&request), TIDE_OK);
    evict_all(store);
    assert_int_equal(send_delta(store, 2000, 1), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"0\"} 2000:2\n");
    for (int i = 0; i < 16; i++)
        publish_live(store, NULL, 1);
    deltas_init(&request, store, "t");
    request_sample(&request, "x", 1, 2000, 1);
    assert_int_equal(send_one(&request), TIDE_OK);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"1\"} 2000:1\n");
}

#define FLUSHED(test) cmocka_unit_test_setup_teardown(test, flush_setup, flush_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FLUSHED(test_idle__series_keep_their_places_in_a_limit),
        FLUSHED(test_idle__series_keep_their_places_in_the_limit_of_a_metric),
        FLUSHED(test_idle__a_limit_counts_the_active_series_of_an_earlier_flush),
        FLUSHED(test_idle__series_expire_unless_they_are_written),
        FLUSHED(test_idle__deleted_series_free_their_places),
        FLUSHED(test_idle__heads_list_no_labels_of_idle_series),
        FLUSHED(test_idle__sums_of_deltas_go_on),
        FLUSHED(test_idle__a_long_push_of_deltas_counts_once_in_any_order),
        FLUSHED(test_idle__a_replica_continues_a_series_with_two_flushed_samples),
        FLUSHED(test_idle__a_gap_between_two_flushes_is_filled),
        FLUSHED(test_idle__a_gap_soon_after_duplicates_is_filled),
        FLUSHED(test_idle__a_shifted_scrape_leaves_no_gap_in_blocks),
        FLUSHED(test_idle__a_longer_interval_leaves_no_gap_in_blocks),
        FLUSHED(test_idle__the_first_sample_for_a_gap_in_blocks_is_chosen),
        FLUSHED(test_idle__a_failed_scrape_fills_a_gap_in_blocks),
        FLUSHED(test_idle__a_failed_scrape_of_the_preferred_replica_does_so_too),
        FLUSHED(test_idle__a_gap_in_blocks_is_not_the_beginning_of_a_series),
        FLUSHED(test_idle__a_retry_after_a_flush_makes_no_false_reset),
        FLUSHED(test_idle__a_replica_fills_only_the_gaps_in_blocks),
        FLUSHED(test_idle__a_replica_fills_what_was_deleted),
        FLUSHED(test_idle__so_it_does_while_the_head_has_only_older_samples),
        FLUSHED(test_idle__evicted_sums_go_on),
        FLUSHED(test_idle__a_replica_fills_only_the_gaps_of_an_evicted_series),
        cmocka_unit_test_setup_teardown(test_idle__evicted_sums_follow_a_split, store_setup,
                                        store_teardown),
        FLUSHED(test_idle__a_deletion_resets_evicted_sums_of_its_metric),
        FLUSHED(test_idle__evicted_sums_expire),
        FLUSHED(test_idle__many_evicted_sums_go_if_memory_stays_short),
        cmocka_unit_test_setup_teardown(
            test_idle__a_flush_evicts_the_series_that_a_census_finds_ended, store_setup,
            store_teardown),
        cmocka_unit_test_setup_teardown(
            test_idle__short_memory_evicts_series_that_are_no_longer_written, store_setup,
            store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
