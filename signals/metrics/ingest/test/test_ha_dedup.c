/* Series that several senders write: no gap, no time twice, no counter that seems to go back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/mem.h"

#include <stdlib.h>

static bool take(struct tide__ha_series *m, uint32_t sender, int64_t ts_ms, bool stale)
{
    bool taken = false;

    assert_int_equal(tide__ha_series_take(m, sender, ts_ms, stale, TIDE__HA_RULES_0_3, &taken),
                     TIDE_OK);
    return taken;
}

static void test_ha_dedup__a_late_value_follows_the_marker_of_a_failed_scrape(void **state)
{
    (void)state;
    for (int64_t offset_ms = 5000; offset_ms < 60000; offset_ms += 5000) {
        struct tide__ha_series m;

        tide__ha_series_begin(&m, 1);
        for (int64_t i = 0; i < 30; i++)
            assert_true(take(&m, 1, i * 60000, i % 10 == 5));
        /* Shortly before the next value, the counter may have been read after it. */
        for (int64_t i = 0; i < 29; i++)
            assert_int_equal(take(&m, 2, i * 60000 + offset_ms, false),
                             i % 10 == 5 && offset_ms <= 30000);
        tide__ha_series_deinit(&m);
    }
}

/* ---- Simulated senders ---- */

#define SENDERS 2
#define SCRAPES 600
#define POINTS_MAX ((size_t)SENDERS * (SCRAPES + 2))

/* A scrape: its timestamp, when the target read the counter, and when the shard got the sample. */
struct point {
    int64_t ts_ms, read_ms, arrival_ms;
    uint32_t sender;
};

static uint64_t seed;

static int64_t below(int64_t bound)
{
    seed = seed * 6364136223846793005u + 1442695040888963407u;
    return (int64_t)((seed >> 33) % (uint64_t)bound);
}

/* A sender has one of these troubles for a while. */
enum trouble {
    KILLED,  /* It does not scrape, and loses what it has not sent yet. */
    STOPPED, /* It does not scrape. */
    CUT_OFF, /* It scrapes, and sends everything afterwards. */
    TROUBLES
};

/* Fills in the scrapes of a sender that has trouble from from_ms to to_ms in each period_ms. */
static size_t scrape(uint32_t sender, int64_t interval_ms, int64_t period_ms, int64_t from_ms,
                     int64_t to_ms, struct point *out)
{
    const int64_t offset_ms = below(interval_ms), send_every_ms = 1 + below(3 * interval_ms);
    const int64_t behind_ms = below(interval_ms * 2 / 5); /* Its clock. */
    enum trouble trouble = KILLED;
    size_t count = 0;

    for (int64_t ts_ms = offset_ms; ts_ms < SCRAPES * interval_ms; ts_ms += interval_ms) {
        const int64_t at_ms = ts_ms % period_ms, sent_ms = ts_ms / send_every_ms * send_every_ms;
        struct point p = {.ts_ms = ts_ms,
                          .read_ms = ts_ms + behind_ms + below(interval_ms / 2),
                          .arrival_ms = sent_ms + send_every_ms + below(100),
                          .sender = sender};

        if (at_ms < interval_ms)
            trouble = (enum trouble)below(TROUBLES);
        if (at_ms >= from_ms && at_ms < to_ms && trouble != CUT_OFF)
            continue;
        if (at_ms >= from_ms && at_ms < to_ms)
            p.arrival_ms = ts_ms - at_ms + to_ms + 4 * interval_ms;
        if (trouble == KILLED && at_ms < from_ms && p.arrival_ms > ts_ms - at_ms + from_ms)
            continue;
        if (count > 0 && p.arrival_ms < out[count - 1].arrival_ms)
            p.arrival_ms = out[count - 1].arrival_ms;
        out[count++] = p;
    }
    return count;
}

static int by_arrival(const void *a, const void *b)
{
    const struct point *x = a, *y = b;

    if (x->arrival_ms != y->arrival_ms)
        return x->arrival_ms < y->arrival_ms ? -1 : 1;
    if (x->sender != y->sender)
        return x->sender < y->sender ? -1 : 1;
    return x->ts_ms < y->ts_ms ? -1 : x->ts_ms > y->ts_ms;
}

static int by_time(const void *a, const void *b)
{
    const struct point *x = a, *y = b;

    return x->ts_ms < y->ts_ms ? -1 : x->ts_ms > y->ts_ms;
}

/* Deduplicates scrapes, checks what is promised for every series, and returns how many are kept. */
static size_t deduplicate(struct point *points, size_t count, int64_t interval_ms)
{
    static struct point taken[POINTS_MAX];
    struct tide__ha_series m;
    size_t kept = 0;

    qsort(points, count, sizeof(points[0]), by_arrival);
    tide__ha_series_begin(&m, points[0].sender);
    for (size_t i = 0; i < count; i++)
        if (take(&m, points[i].sender, points[i].ts_ms, false))
            taken[kept++] = points[i];
    tide__ha_series_deinit(&m);
    qsort(taken, kept, sizeof(taken[0]), by_time);
    assert_true(kept >= SCRAPES / 2);
    assert_true(taken[0].ts_ms < 2 * interval_ms);
    for (size_t i = 1; i < kept; i++) {
        assert_true(taken[i].ts_ms > taken[i - 1].ts_ms);
        assert_true(taken[i].ts_ms - taken[i - 1].ts_ms <= 2 * interval_ms);
        /* So every reset of the counter shows, and no other. */
        assert_true(taken[i].read_ms >= taken[i - 1].read_ms);
    }
    return kept;
}

static void check_run(int64_t interval_ms)
{
    static struct point points[POINTS_MAX];
    const int64_t period_ms = 80 * interval_ms;
    size_t count = 0;

    /* One at a time has trouble: the first early in each period, the second late. */
    count += scrape(1, interval_ms, period_ms, 20 * interval_ms, 32 * interval_ms, points);
    count += scrape(2, interval_ms, period_ms, 50 * interval_ms, 70 * interval_ms, points + count);
    deduplicate(points, count, interval_ms);
}

static void test_ha_dedup__one_in_trouble_leaves_no_trace(void **state)
{
    static const int64_t intervals_ms[] = {1000, 15000, 60000};

    (void)state;
    for (uint64_t run = 0; run < 3000; run++) {
        seed = run;
        check_run(intervals_ms[run % 3]);
    }
}

/* Returns the fewest samples that any of many series keeps of two healthy senders. Each sample
 * waits for up to deadline_ms in a queue, and those of the second sender for lag_ms more. */
static size_t fewest_kept(int64_t interval_ms, int64_t deadline_ms, int64_t lag_ms)
{
    static struct point points[POINTS_MAX];
    size_t fewest = SIZE_MAX;

    for (uint64_t run = 0; run < 100; run++) {
        size_t count = 0, kept;

        seed = run;
        for (uint32_t sender = 1; sender <= SENDERS; sender++) {
            int64_t ts_ms = below(interval_ms), arrival_ms = 0;

            for (size_t i = 0; i < SCRAPES; i++, ts_ms += interval_ms) {
                const int64_t due_ms = ts_ms + below(deadline_ms) + (sender == 2 ? lag_ms : 0);

                arrival_ms = due_ms > arrival_ms ? due_ms : arrival_ms; /* A queue keeps order. */
                points[count++] = (struct point){ts_ms, ts_ms, arrival_ms, sender};
            }
        }
        kept = deduplicate(points, count, interval_ms);
        fewest = kept < fewest ? kept : fewest;
    }
    return fewest;
}

static void test_ha_dedup__delays_that_vary_by_half_an_interval_cost_nothing(void **state)
{
    static const int64_t intervals_ms[] = {10000, 15000, 30000, 60000};
    static const int64_t lags_ms[] = {0, 3000, 20000, 600000};

    (void)state;
    for (size_t i = 0; i < 4; i++)
        for (size_t k = 0; k < 4; k++) /* A first failover may cost a sample. */
            assert_in_range(fewest_kept(intervals_ms[i], 5000, lags_ms[k]), SCRAPES - 1, SCRAPES);
}

static void test_ha_dedup__delays_that_vary_more_cost_at_most_a_third(void **state)
{
    (void)state;
    for (int64_t interval_ms = 1000; interval_ms <= 5000; interval_ms += 1000)
        assert_in_range(fewest_kept(interval_ms, 5000, 0), SCRAPES * 2 / 3, SCRAPES - 2);
}

/* ---- Single cases ---- */

static void test_ha_dedup__a_longer_interval_does_not_double_the_samples(void **state)
{
    (void)state;
    for (int64_t offset_ms = 1000; offset_ms < 60000; offset_ms += 1000) {
        struct tide__ha_series m;
        size_t kept = 0;

        tide__ha_series_begin(&m, 1);
        for (int64_t ts_ms = -150000; ts_ms < 0; ts_ms += 15000) {
            assert_true(take(&m, 1, ts_ms, false));
            assert_false(take(&m, 2, ts_ms + 4000, false));
        }
        for (int64_t i = 0; i < 100; i++) {
            kept += take(&m, 1, i * 60000, false);
            kept += take(&m, 2, i * 60000 + offset_ms, false);
        }
        assert_in_range(kept, 100, 102);
        tide__ha_series_deinit(&m);
    }
}

static void test_ha_dedup__an_outage_of_both_does_not_delay_a_failover(void **state)
{
    struct tide__ha_series m;

    (void)state;
    tide__ha_series_begin(&m, 1);
    for (int64_t i = 0; i <= 100; i = i == 9 ? 100 : i + 1) {
        assert_true(take(&m, 1, i * 15000, false));
        assert_false(take(&m, 2, i * 15000 + 4000, false));
    }
    assert_true(take(&m, 2, 101 * 15000 + 4000, false));
    tide__ha_series_deinit(&m);
}

static void test_ha_dedup__a_marker_ends_the_series_when_all_say_so(void **state)
{
    struct tide__ha_series m;

    (void)state;
    tide__ha_series_begin(&m, 1);
    for (int64_t t = 0; t < 100; t += 10) {
        assert_true(take(&m, 1, t, false));
        assert_false(take(&m, 2, t + 5, false));
    }
    /* The target is gone for the first sender only: the second goes on. */
    assert_false(take(&m, 1, 100, true));
    assert_true(take(&m, 2, 105, false));
    assert_true(take(&m, 2, 115, false));
    /* The first is back, and then the target is gone for both. */
    assert_false(take(&m, 1, 120, false));
    assert_false(take(&m, 1, 130, true));
    assert_true(take(&m, 2, 125, true));
    assert_false(take(&m, 2, 135, true));
    /* Either may begin again. */
    assert_true(take(&m, 1, 136, false));
    tide__ha_series_deinit(&m);
}

static void test_ha_dedup__a_lone_sender_loses_nothing(void **state)
{
    struct tide__ha_series m;

    (void)state;
    tide__ha_series_begin(&m, 7);
    assert_true(take(&m, 7, 1001, false));
    assert_true(take(&m, 7, 1002, false));
    assert_true(take(&m, 7, 900000, false));
    assert_true(take(&m, 7, 900001, true));
    assert_true(take(&m, 7, 900002, false));
    /* Late ones, in any order and however close. */
    assert_true(take(&m, 7, 500, false));
    assert_true(take(&m, 7, 899999, false));
    assert_true(take(&m, 7, 899998, false));
    assert_true(take(&m, 7, 1003, true));
    /* Another sender changes nothing about that. */
    assert_false(take(&m, 8, 900002, false));
    assert_true(take(&m, 7, 499, false));
    tide__ha_series_deinit(&m);
}

/* The first sender misses four of each ten scrapes. The second one sends all later. */
static void test_ha_dedup__a_backfill_fills_every_gap(void **state)
{
    (void)state;
    for (int backwards = 0; backwards < 2; backwards++) {
        struct tide__ha_series m;

        tide__ha_series_begin(&m, 1);
        for (int64_t i = 0; i < 1006; i++)
            if (i % 10 < 6)
                assert_true(take(&m, 1, i * 15000, false));
        for (int64_t k = 0; k < 1005; k++) {
            const int64_t i = backwards ? 1004 - k : k;

            /* The last scrape of a gap is too close to the next one of the first sender. */
            assert_int_equal(take(&m, 2, i * 15000 + 4000, false), i % 10 >= 6 && i % 10 < 9);
        }
        tide__ha_series_deinit(&m);
    }
}

/* The past may have another interval. With a longer one, it has more gaps than are remembered. */
static void test_ha_dedup__an_import_of_the_past_loses_nothing(void **state)
{
    static const int64_t steps_ms[] = {5000, 15000, 60000};

    (void)state;
    for (size_t run = 0; run < 6; run++) {
        const int64_t step_ms = steps_ms[run % 3];
        struct tide__ha_series m;

        tide__ha_series_begin(&m, 1);
        for (int64_t i = 0; i < 20; i++)
            assert_true(take(&m, i < 10 ? 1 : 2, (i < 15 ? i : i + 4) * 15000, false));
        for (int64_t k = 0; k < 1000; k++)
            assert_true(
                take(&m, 1, -60000 - (run < 3 ? 999 - k : k * 377 % 1000) * step_ms, false));
        assert_in_range(m.older_count, 1, TIDE__HA_SERIES_GAPS_MAX);
        assert_true(take(&m, 1, 16 * 15000, false));
        tide__ha_series_deinit(&m);
    }
}

/* ---- In a store ---- */

/* Sends a sample as a replica does. */
static void send(struct store *store, const char *replica, int n, int64_t ts_ms, double value)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, "t");
    for (size_t i = 0; i < STORE_SHARDS; i++)
        tide_push_ha_replica(&request.builders[i], TIDE_SLICE("eu"), tide_slice_str(replica));
    request_sample(&request, "x", n, ts_ms, value);
    request_send(&request, ts_ms, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    request_deinit(&request);
}

static void test_ha_dedup__are_remembered_by_log_and_checkpoint(void **state)
{
    struct store *store = *state;
    struct tide_diag diag = {{0}};

    store_open(store);
    for (int64_t t = 10000; t <= 30000; t += 10000) {
        send(store, "a", 1, t, 1);
        send(store, "b", 1, t + 2000, 2);
    }
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"1\"} 10000:1 20000:1 30000:1\n");
    for (int i = 0; i < 2; i++) {
        store_close(store);
        store_open(store);
        send(store, "b", 1, 33000, 2); /* Not yet. */
        assert_int_equal(tide_ingester_checkpoint(store->ingester, &diag), TIDE_OK);
    }
    send(store, "b", 1, 42000, 2);
    send(store, "a", 1, 40000, 1); /* It comes too late. */
    send(store, "a", 1, 50000, 1);
    send(store, "b", 1, 52000, 2);
    assert_string_equal(read_all(store, "t", "x"),
                        "x{n=\"1\"} 10000:1 20000:1 30000:1 42000:2 52000:2\n");
}

/* The first replica has only two samples, which are an hour apart, and then dies. */
static void test_ha_dedup__the_other_replica_corrects_a_long_interval(void **state)
{
    struct store *store = *state;

    store_open(store);
    send(store, "a", 1, 400000, 1);
    send(store, "a", 1, 4000000, 1);
    for (int64_t t = 4002000; t < 4050000; t += 10000)
        send(store, "b", 1, t, 2);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(read_all(store, "t", "x"),
                            "x{n=\"1\"} 400000:1 4000000:1 4032000:2 4042000:2\n");
        store_close(store);
        store_open(store);
    }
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
        tide_push_ha_replica(&request.builders[i], TIDE_SLICE("eu"), TIDE_SLICE("b"));
    request_sample(&request, "x", 1, NOW_MS + 1, 1);
    request_sample(&request, "x", 1, NOW_MS + 2, 1);
    request_sample(&request, "x", 1, NOW_MS + 9000, 1);
    request_histogram(&request, "x", 1, NOW_MS + 3, 1, 1);
    request_histogram(&request, "x", 1, NOW_MS + 9001, 1, 1);
    request_send(&request, NOW_MS, &out);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 2);
    assert_int_equal(out.rejects[0].index, 2);
    assert_int_equal(out.rejects[0].why, TIDE_ERR_TOO_NEW);
    assert_int_equal(out.rejects[1].index, 4);
    request_deinit(&request);
    assert_string_equal(read_all(store, "t", "x"), "x{n=\"1\"} 1899999999500:1 1900000000000:1\n");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_ha_dedup__one_in_trouble_leaves_no_trace),
        cmocka_unit_test(test_ha_dedup__delays_that_vary_by_half_an_interval_cost_nothing),
        cmocka_unit_test(test_ha_dedup__delays_that_vary_more_cost_at_most_a_third),
        cmocka_unit_test(test_ha_dedup__a_longer_interval_does_not_double_the_samples),
        cmocka_unit_test(test_ha_dedup__an_outage_of_both_does_not_delay_a_failover),
        cmocka_unit_test(test_ha_dedup__a_marker_ends_the_series_when_all_say_so),
        cmocka_unit_test(test_ha_dedup__a_late_value_follows_the_marker_of_a_failed_scrape),
        cmocka_unit_test(test_ha_dedup__a_lone_sender_loses_nothing),
        cmocka_unit_test(test_ha_dedup__a_backfill_fills_every_gap),
        cmocka_unit_test(test_ha_dedup__an_import_of_the_past_loses_nothing),
        cmocka_unit_test_setup_teardown(test_ha_dedup__are_remembered_by_log_and_checkpoint,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__the_other_replica_corrects_a_long_interval,
                                        store_setup, store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__go_on_after_times_far_away, store_setup,
                                        store_teardown),
        cmocka_unit_test_setup_teardown(test_ha_dedup__rejects_name_the_place_in_the_push,
                                        store_setup, store_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
