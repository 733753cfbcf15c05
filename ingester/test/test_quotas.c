#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "quota/quota_state_private.h"
#include "support_ingester.h"

#include "tide/base/clock.h"
#include "tide/ingester/quotas.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define WAIT_MS 60000

static void pause_ms(int64_t ms)
{
    nanosleep(&(struct timespec){ms / 1000, ms % 1000 * 1000000}, NULL);
}

static size_t count_lines(const char *text)
{
    size_t lines = 0;

    for (; *text != '\0'; text++)
        lines += *text == '\n';
    return lines;
}

/* Returns whether series were refused for now, after a pause. */
static bool is_scarce(const struct outcome *out)
{
    bool is = false;

    for (uint32_t i = 0; i < out->reject_count; i++)
        is = is || out->rejects[i].why == TIDE_ERR_SERIES_SCARCE;
    if (is)
        pause_ms(10);
    return is;
}

/* Writes a sample to each of count new series, 50 at a time, and again as long as the response says
 * that there may be room soon. Returns how many were rejected permanently, each with this error. */
static uint32_t write_new(struct store *store, const char *tenant, const char *name, int first,
                          int count, enum tide_err why)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + WAIT_MS;
    struct request request;
    uint32_t refused = 0;

    request_init(&request, store, tenant);
    for (int from = first; from < first + count; from += 50) {
        struct outcome out;

        do {
            for (int n = from; n < from + 50 && n < first + count; n++)
                request_sample(&request, name, n, 1000, n);
            request_send(&request, 1000, &out);
            assert_int_equal(out.err, TIDE_OK);
            assert_true(tide_clock_mono_ms() < deadline_ms);
        } while (is_scarce(&out));
        for (uint32_t i = 0; i < out.reject_count; i++)
            assert_int_equal(out.rejects[i].why, why);
        refused += out.reject_count;
    }
    request_deinit(&request);
    return refused;
}

static void test_quotas__exactly_as_many_series_as_the_limit_says(void **state)
{
    struct store *store = *state;

    store->options.limits.others.shard.series_max = 100;
    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 200, TIDE_ERR_SERIES_LIMIT), 100);
    assert_int_equal(count_lines(read_all(store, "a", "x")), 100);
    /* Other tenants have a limit of their own, and series that are there go on. */
    assert_int_equal(write_new(store, "b", "x", 0, 100, TIDE_ERR_SERIES_LIMIT), 0);
    assert_int_equal(write_new(store, "a", "x", 0, 200, TIDE_ERR_SERIES_LIMIT), 100);
    for (int round = 0; round < 2; round++) { /* From the log, then from a checkpoint. */
        store_close(store);
        store_open(store);
        assert_int_equal(write_new(store, "a", "y", 0, 50, TIDE_ERR_SERIES_LIMIT), 50);
        assert_int_equal(count_lines(read_all(store, "a", "x")), 100);
    }
}

static unsigned lost_demands;

/* Implements tide__demand_sender for a former leader, whose successor gets the response. */
static enum tide_err lose_demand(struct tide_ingester *ingester, const struct tide_quotas *demand,
                                 struct tide_arena *arena)
{
    (void)ingester, (void)demand, (void)arena;
    lost_demands++;
    return TIDE_OK;
}

static void test_quotas__unanswered_demand_ends_with_the_refusals(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;

    store->options.limits.others.shard.series_max = 2;
    store_open(store);
    tide__quotas_stop(store->ingester);
    request_init(&request, store, "a");
    for (unsigned refusals = 1; refusals <= 2; refusals++) {
        for (int n = 0; n < 10; n++)
            request_sample(&request, "x", n, 1000, n);
        request_send(&request, 1000, &out);
        assert_true(is_scarce(&out));
        pause_ms(tide__quota_demand_send(store->ingester, lose_demand) + 1);
        (void)tide__quota_demand_send(store->ingester, lose_demand);
        assert_int_equal(lost_demands, refusals);
    }
    request_deinit(&request);
}

/* Refusing is the same for histograms, and for each series alone. */
static void test_quotas__histograms_of_series_over_the_limit_are_refused(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;

    store->options.limits.others.shard.series_max = 10;
    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 20, TIDE_ERR_SERIES_LIMIT), 10);
    request_init(&request, store, "a");
    do {
        for (int n = 20; n < 40; n++)
            request_histogram(&request, "x", n, 1000, n, n);
        request_send(&request, 1000, &out);
    } while (is_scarce(&out));
    request_deinit(&request);
    assert_int_equal(out.reject_count, 20);
    for (uint32_t i = 0; i < out.reject_count; i++)
        assert_int_equal(out.rejects[i].why, TIDE_ERR_SERIES_LIMIT);
    assert_int_equal(out.ref_count, 20);
    for (uint32_t i = 0; i < out.ref_count; i++)
        assert_int_equal(out.refs[i], TIDE_PUSH_NEW);
}

static void test_quotas__a_limit_below_the_number_of_shards_is_exact_too(void **state)
{
    struct store *store = *state;

    store->options.limits.others.shard.series_max = 2;
    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 40, TIDE_ERR_SERIES_LIMIT), 38);
    assert_int_equal(count_lines(read_all(store, "a", "x")), 2);
}

/* Waits until the shards have applied the settings that were to be written: the background thread
 * takes the lock for each turn. */
static void settings_await(struct store *store)
{
    for (uint32_t i = 0; i < STORE_SHARDS; i++) {
        struct tide_shard *shard = store->ingester->shards[i];
        uint64_t index;

        while (atomic_load(&shard->settings_failed))
            pause_ms(10);
        pthread_mutex_lock(&store->ingester->lock);
        pthread_mutex_unlock(&store->ingester->lock);
        assert_int_equal(tide_ingester_digest_request(store->ingester, i, &index), TIDE_OK);
    }
}

static void settings_set(struct store *store)
{
    assert_int_equal(tide_ingester_settings_set(store->ingester, &store->options), TIDE_OK);
    settings_await(store);
}

static void test_quotas__a_changed_limit_is_exact_at_once(void **state)
{
    struct tide_limits_override own = {.tenant = TIDE_SLICE("a"),
                                       .limits = {.shard.series_max = 20}};
    struct store *store = *state;

    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 10, TIDE_ERR_SERIES_LIMIT), 0);
    store->options.limits =
        (struct tide_limits_table){.others = {.shard.series_max = 5}, .tenants = &own, .count = 1};
    settings_set(store);
    assert_int_equal(write_new(store, "a", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 30);
    assert_int_equal(write_new(store, "b", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 45);
    own.limits.shard.series_max = 33;
    settings_set(store);
    assert_int_equal(write_new(store, "a", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 17);
    own.limits.shard.series_max = 12; /* Existing series stay. */
    settings_set(store);
    assert_int_equal(write_new(store, "a", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 17);
    own.limits.shard.series_max = 0;
    settings_set(store);
    assert_int_equal(write_new(store, "a", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 0);
    assert_int_equal(write_new(store, "b", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 45);
}

static void test_quotas__only_the_metric_with_too_many_series_is_refused(void **state)
{
    struct store *store = *state;

    store->options.limits.others.shard.series_per_metric_max = 30;
    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 90, TIDE_ERR_METRIC_LIMIT), 60);
    assert_int_equal(write_new(store, "a", "y", 0, 30, TIDE_ERR_METRIC_LIMIT), 0);
    assert_int_equal(count_lines(read_all(store, "a", "x")), 30);
    assert_int_equal(count_lines(read_all(store, "a", "y")), 30);
}

static void test_quotas__places_of_deleted_series_are_free_again(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_matcher matcher;
    struct tide_tombstone tombstone = {.tenant = TIDE_SLICE("a"),
                                       .min_ms = INT64_MIN,
                                       .max_ms = INT64_MAX,
                                       .matchers = &matcher,
                                       .matcher_count = 1};
    const int64_t deadline_ms = tide_clock_mono_ms() + WAIT_MS;
    struct store *store = *state;

    store->options.limits.others.shard.series_max = 40;
    store_open(store);
    assert_int_equal(write_new(store, "a", "x", 0, 50, TIDE_ERR_SERIES_LIMIT), 10);
    assert_int_equal(tide_matcher_init(&matcher, TIDE_MATCH_EQ, TIDE_SLICE(TIDE_LABEL_METRIC),
                                       TIDE_SLICE("x"), arena, NULL),
                     TIDE_OK);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_int_equal(tide_ingester_delete(store->ingester, shard, &tombstone, NULL), TIDE_OK);
    /* For some seconds the shards go on rejecting series permanently, without requesting quota
     * again. */
    while (write_new(store, "a", "y", 0, 40, TIDE_ERR_SERIES_LIMIT) > 0) {
        assert_true(tide_clock_mono_ms() < deadline_ms);
        pause_ms(100);
    }
    assert_int_equal(write_new(store, "a", "z", 0, 10, TIDE_ERR_SERIES_LIMIT), 10);
    tide_matcher_release(&matcher);
    tide_arena_free(arena);
}

static void test_quotas__huge_demands_of_other_nodes_keep_to_the_limit(void **state)
{
    struct store *store = *state;
    Store__Quota quota = STORE__QUOTA__INIT, *quotas = &quota;
    Store__Quotas messages[2] = {STORE__QUOTAS__INIT, STORE__QUOTAS__INIT};
    Store__Quotas *list[2] = {&messages[0], &messages[1]};

    store->options.limits.others.shard.series_max = 100;
    store_open(store);
    settings_await(store);
    quota.tenant = tide_proto_bytes(TIDE_SLICE("a"));
    quota.series = UINT32_MAX;
    for (uint32_t i = 0; i < 2; i++) {
        messages[i].shard = i;
        messages[i].quotas = &quotas;
        messages[i].n_quotas = 1;
    }
    assert_int_equal(tide_ingester_quotas_demand(store->ingester, &(struct tide_quotas){list, 2}),
                     TIDE_OK);
    pause_ms(200); /* Else the demands of the writes may replace these before a round. */
    assert_int_equal(write_new(store, "a", "x", 0, 200, TIDE_ERR_SERIES_LIMIT), 100);
}

/* ---- Two nodes that rebalance at the same time ---- */

#define LIMIT 1000u

struct divider {
    struct store *store;
    uint64_t number; /* Odd for one, even for the other. */
    unsigned seed;
};

/* Sends one step to one shard. Returns its quota afterwards. */
static Store__Quota ask(struct divider *d, uint32_t shard, Store__Quotas__Step step,
                        uint32_t series, struct tide_arena *arena)
{
    Store__Quota quota = STORE__QUOTA__INIT, *quotas = &quota;
    Store__Quotas message = STORE__QUOTAS__INIT, *list = &message;
    const struct tide_quotas request = {&list, 1};
    struct tide_quotas answer;

    quota.tenant = tide_proto_bytes(TIDE_SLICE("a"));
    quota.series_max = LIMIT;
    quota.series = series;
    message = (Store__Quotas){.base = message.base,
                              .step = step,
                              .round = d->number,
                              .shard = shard,
                              .quotas = &quotas,
                              .n_quotas = 1};
    assert_int_equal(
        tide_ingester_quotas_update(d->store->ingester, &request, arena, &answer, NULL), TIDE_OK);
    assert_int_equal(answer.count, 1);
    return *answer.list[0]->quotas[0];
}

static void *divide_often(void *context)
{
    struct divider *d = context;

    for (int i = 0; i < 20; i++, d->number += 2) {
        struct tide_arena *arena = tide_arena_new(0);
        uint32_t sum = 0;

        assert_non_null(arena);
        for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
            sum += ask(d, shard, STORE__QUOTAS__STEP__TAKE, 0, arena).series;
        /* All remaining quota goes to one shard, so that any fault adds up. */
        if (sum < LIMIT)
            (void)ask(d, (uint32_t)rand_r(&d->seed) % STORE_SHARDS, STORE__QUOTAS__STEP__GIVE,
                      LIMIT - sum, arena);
        tide_arena_free(arena);
    }
    return NULL;
}

static void test_quotas__two_nodes_that_divide_never_give_more_than_there_is(void **state)
{
    struct store *store = *state;
    struct divider dividers[] = {{store, 1, 7}, {store, 2, 8}};
    struct tide_arena *arena = tide_arena_new(0);
    pthread_t threads[2];

    store->options.limits.others.shard.series_max = LIMIT;
    store_open(store);
    for (int again = 0; again < 3; again++) {
        uint64_t sum = 0;

        for (int i = 0; i < 2; i++)
            assert_int_equal(pthread_create(&threads[i], NULL, divide_often, &dividers[i]), 0);
        for (int i = 0; i < 2; i++)
            pthread_join(threads[i], NULL);
        /* A step of an old round changes nothing, but reports the current quotas. */
        for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
            sum +=
                ask(&(struct divider){.store = store}, shard, STORE__QUOTAS__STEP__TAKE, 0, arena)
                    .series;
        assert_true(sum <= LIMIT);
    }
    tide_arena_free(arena);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_quotas__##name, store_setup, store_teardown)
    const struct CMUnitTest tests[] = {
        TEST(exactly_as_many_series_as_the_limit_says),
        TEST(unanswered_demand_ends_with_the_refusals),
        TEST(histograms_of_series_over_the_limit_are_refused),
        TEST(a_limit_below_the_number_of_shards_is_exact_too),
        TEST(a_changed_limit_is_exact_at_once),
        TEST(only_the_metric_with_too_many_series_is_refused),
        TEST(places_of_deleted_series_are_free_again),
        TEST(huge_demands_of_other_nodes_keep_to_the_limit),
        TEST(two_nodes_that_divide_never_give_more_than_there_is),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
