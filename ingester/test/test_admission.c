/* While memory is short, the leader takes refused series out of a push, and stores the rest.
 * test_series_room.c tests which series those are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "blocks/blocks_state_private.h"
#include "history/history_private.h"
#include "support_ingester.h"
#include "support_memory.h"
#include "tide/base/clock.h"

#include <stdio.h>

static atomic_uint percent;
static int64_t now_ms;

static struct tide_memory_decision memory(void)
{
    return memory_at(atomic_load(&percent));
}

static int setup(void **state)
{
    static struct store store;

    atomic_store(&percent, 0);
    now_ms = tide_clock_wall_ms();
    store_init(&store);
    store.options.memory = memory;
    store_open(&store);
    *state = &store;
    return 0;
}

static int teardown(void **state)
{
    store_deinit(*state);
    return 0;
}

/* Returns the outcome for a sample of series n: TIDE_OK, or the error of the sample or of its
 * push. */
static enum tide_err write_as(struct store *store, const char *tenant, int n, int64_t ts_ms,
                              bool is_rule_result)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, tenant);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        request.builders[shard].results = is_rule_result;
    request_sample(&request, "x", n, ts_ms, n);
    request_send(&request, now_ms, &out);
    request_deinit(&request);
    if (out.err != TIDE_OK)
        return out.err;
    return out.reject_count == 0 ? TIDE_OK : out.rejects[0].why;
}

static enum tide_err write_at(struct store *store, const char *tenant, int n, int64_t ts_ms)
{
    return write_as(store, tenant, n, ts_ms, false);
}

/* Returns the first number from n on whose series belongs to a shard. */
static int series_in(struct store *store, const char *tenant, uint32_t wanted, int n)
{
    for (;; n++) {
        struct request request;
        uint32_t shard;

        request_init(&request, store, tenant);
        (void)request_series(&request, "x", n, &shard);
        request_deinit(&request);
        if (shard == wanted)
            return n;
    }
}

static void test_admission__the_result_is_that_of_the_whole_push(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;
    int n[5];

    for (int i = 0; i < 5; i++)
        n[i] = series_in(store, "t", 0, i == 0 ? 0 : n[i - 1] + 1);
    assert_int_equal(write_at(store, "t", n[1], now_ms), TIDE_OK);
    assert_int_equal(write_at(store, "t", n[3], now_ms), TIDE_OK);
    atomic_store(&percent, 96);
    request_init(&request, store, "t");
    request_sample(&request, "x", n[0], now_ms, 0);
    request_sample(&request, "x", n[1], now_ms + 1, 7);
    request_sample(&request, "x", n[2], now_ms, 0);
    request_sample(&request, "x", n[3], now_ms, -1); /* The series has another value there. */
    request_histogram(&request, "x", n[4], now_ms, 1, 1);
    request_send(&request, now_ms, &out);
    request_deinit(&request);

    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.ref_count, 5);
    assert_memory_equal(out.refs, ((uint32_t[]){TIDE_PUSH_NEW, 0, TIDE_PUSH_NEW, 1, TIDE_PUSH_NEW}),
                        5 * sizeof(uint32_t));
    assert_int_equal(out.reject_count, 4);
    assert_memory_equal(out.rejects,
                        ((struct tide_push_reject[]){{0, TIDE_ERR_MEMORY_SHORT},
                                                     {2, TIDE_ERR_MEMORY_SHORT},
                                                     {3, TIDE_ERR_DUPLICATE_TIMESTAMP},
                                                     {4, TIDE_ERR_MEMORY_SHORT}}),
                        4 * sizeof(out.rejects[0]));
    assert_non_null(strstr(read_all(store, "t", "x"), ":7\n"));
}

static void test_admission__a_refused_series_does_not_reach_the_log(void **state)
{
    struct store *store = *state;
    uint64_t before;

    assert_int_equal(write_at(store, "t", 0, now_ms), TIDE_OK);
    before = log_bytes(store);
    atomic_store(&percent, 96);
    for (int n = 1; n <= 1000; n++)
        assert_int_not_equal(write_at(store, "t", n, now_ms), TIDE_OK);
    assert_true(log_bytes(store) - before < 1000); /* The leaders also log the time. */
}

static void test_admission__rules_and_own_metrics_get_new_series_longest(void **state)
{
    struct store *store = *state;

    atomic_store(&percent, 96);
    assert_int_equal(write_at(store, "t", 0, now_ms), TIDE_ERR_MEMORY_SHORT);
    assert_int_equal(write_as(store, "t", 0, now_ms, true), TIDE_OK);
    atomic_store(&percent, 120);
    assert_int_equal(write_as(store, "t", 1, now_ms, true), TIDE_ERR_MEMORY_SHORT);
    assert_int_equal(write_at(store, "_tidemark", 1, now_ms), TIDE_OK);
}

/* Takes a census in each second of a minute at a pressure, and returns the last overhead. */
static uint64_t overhead_after_a_minute(struct store *store, struct room_facts *facts, unsigned at)
{
    struct census census = {};

    facts->memory = memory_at(at);
    for (int second = 0; second < 60; second++) {
        facts->now_ms += 1000;
        census = tide__census_get(store->ingester, facts);
    }
    return census.overhead_bytes;
}

static void test_admission__the_memory_of_a_long_flush_is_no_overhead(void **state)
{
    struct store *store = *state;
    struct room_facts facts = {.now_ms = tide_clock_mono_ms()};
    Store__Seal seal = STORE__SEAL__INIT;
    const uint64_t before = overhead_after_a_minute(store, &facts, 76);

    seal.cut_ms = 1;
    assert_int_equal(tide__history_propose(store->ingester, 0, TIDE__ITEM_SEAL, &seal), TIDE_OK);
    assert_int_equal(overhead_after_a_minute(store, &facts, 96), before);
    seal.cut_ms = INT64_MIN;
    assert_int_equal(tide__history_propose(store->ingester, 0, TIDE__ITEM_SEAL, &seal), TIDE_OK);
    assert_true(overhead_after_a_minute(store, &facts, 96) > before);
}

static void test_admission__a_slow_eviction_makes_nobody_stuck(void **)
{
    static struct tide_ingester ingester;
    static struct blocks_state blocks;
    const int64_t began_ms = tide_clock_mono_ms() - 50000;

    ingester.blocks = &blocks;
    pthread_mutex_init(&blocks.census.lock, NULL);
    blocks.eviction.short_since_ms = began_ms - 1000;
    blocks.eviction.run = (struct eviction_run){EVICT_ENDED, began_ms};
    tide__eviction_passed(&ingester, false);
    assert_false(tide__eviction_is_stuck(&ingester));
    blocks.eviction.short_since_ms -= 40000;
    assert_true(tide__eviction_is_stuck(&ingester));
}

/* Makes the memory nearly full, and has been so for a minute. A census takes a sudden rise for work
 * that will pass, and here no series would raise it further. */
static void fill_memory(struct store *store)
{
    struct room_facts facts = {.now_ms = tide_clock_mono_ms() - 60000};

    (void)overhead_after_a_minute(store, &facts, 93);
    atomic_store(&percent, 93);
}

/* Repeats a request while it has to wait for the census, as a sender does. */
static void send_patiently(struct store *store, const char *name, int n, struct outcome *out)
{
    for (int tries = 0;; tries++) {
        struct request request;

        request_init(&request, store, "t");
        request_sample(&request, name, n, now_ms, 0);
        request_send(&request, now_ms, out);
        request_deinit(&request);
        assert_int_equal(out->err, TIDE_OK);
        if (out->reject_count == 0 || out->rejects[0].why != TIDE_ERR_MEMORY_SHORT)
            return;
        assert_true(tries < 100);
        tide_clock_sleep_ms(100);
    }
}

/* Writes new series of a metric until one is refused, and returns how many were stored. */
static int flood(struct store *store, const char *name)
{
    struct outcome out = {.reject_count = 0};
    int n = 0;

    for (; out.reject_count == 0; n++) {
        send_patiently(store, name, n, &out);
        assert_true(n < 10000);
    }
    return n - 1;
}

static void test_admission__without_a_job_the_metric_is_the_origin(void **state)
{
    fill_memory(*state);
    assert_true(flood(*state, "first") > 0);
    assert_true(flood(*state, "second") > 0);
}

static void test_admission__an_owner_is_the_origin_of_all_its_metrics(void **state)
{
    struct store *store = *state;
    struct outcome out = {.reject_count = 0};

    store->options.limits.attribution =
        (struct tide_cost_attribution){.label = TIDE_SLICE("n"), .owners_max = 10};
    store_reload(store);
    fill_memory(store);
    for (int metric = 0; out.reject_count == 0; metric++) {
        char name[16];

        snprintf(name, sizeof(name), "m%d", metric);
        send_patiently(store, name, 1, &out);
        assert_true(metric < 10000);
    }
    send_patiently(store, "x", 2, &out);
    assert_int_equal(out.reject_count, 0);
}

static void test_admission__under_critical_pressure_a_busy_tenant_waits(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out = {.err = TIDE_OK};
    int64_t ts_ms = now_ms - 1000000;

    assert_int_equal(write_at(store, "busy", 0, ts_ms), TIDE_OK);
    atomic_store(&percent, 96);
    request_init(&request, store, "busy");
    for (int pushes = 0; out.err == TIDE_OK; pushes++) {
        for (int i = 0; i < 1000; i++)
            request_sample(&request, "x", 0, ++ts_ms, i);
        request_send(&request, now_ms, &out);
        assert_true(pushes < 100);
    }
    request_deinit(&request);
    assert_int_equal(out.err, TIDE_ERR_NO_MEMORY);
    assert_true(out.came_back);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_admission__##name, setup, teardown)

static int64_t slowest_of(struct store *store, const char *name)
{
    const struct head *head = tide__state_head_find(store->ingester->shards[0]->state,
                                                    TIDE_SIGNAL_METRICS, tide_slice_str(name));
    const struct tenant *tenant = head->data;

    /* With this time, no period counts as over, however slow the machine is. */
    return tide_head_delays(tenant->head, 0).slowest_ms;
}

static void test_admission__rules_wait_for_senders_once_something_is_refused(void **state)
{
    struct store *store = *state;
    const int old = series_in(store, "t", 0, 0);

    store_clock_set(store, now_ms);
    assert_int_equal(write_at(store, "t", old, now_ms - 30000), TIDE_OK);
    atomic_store(&percent, 96);
    assert_int_equal(write_at(store, "t", old, now_ms - 20000), TIDE_OK);
    assert_int_equal(slowest_of(store, "t"), 0);
    assert_int_equal(write_at(store, "t", old + 1, now_ms), TIDE_ERR_MEMORY_SHORT);
    assert_int_equal(write_at(store, "t", old, now_ms - 600000), TIDE_OK);
    assert_int_equal(write_at(store, "t", old, now_ms - 10000), TIDE_OK);
    assert_int_equal(slowest_of(store, "t"), now_ms - 10000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_result_is_that_of_the_whole_push),
        TEST(a_refused_series_does_not_reach_the_log),
        TEST(rules_and_own_metrics_get_new_series_longest),
        TEST(without_a_job_the_metric_is_the_origin),
        TEST(an_owner_is_the_origin_of_all_its_metrics),
        TEST(under_critical_pressure_a_busy_tenant_waits),
        cmocka_unit_test_setup_teardown(test_admission__the_memory_of_a_long_flush_is_no_overhead,
                                        setup, teardown),
        cmocka_unit_test(test_admission__a_slow_eviction_makes_nobody_stuck),
        cmocka_unit_test_setup_teardown(
            test_admission__rules_wait_for_senders_once_something_is_refused, setup, teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
