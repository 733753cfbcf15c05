/* The Raft log has the labels of a series once, however often they are sent. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/clock.h"
#include "tide/model/push_compression.h"

#define SERIES 1000
#define NAME "a_metric_with_a_name_as_long_as_the_labels_of_some_series_are_together"

/* Adds a sample for each series, with its labels. */
static void request_fill(struct request *request, struct store *store, int64_t ts_ms)
{
    request_init(request, store, "t");
    for (int n = 0; n < SERIES; n++)
        request_sample(request, NAME, n, ts_ms, 1);
}

static uint64_t logged_bytes(struct store *store)
{
    uint64_t bytes = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        bytes += atomic_load(&store->ingester->shards[id]->written_bytes);
    return bytes;
}

static uint64_t decompressed_bytes(struct store *store)
{
    uint64_t bytes = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++)
        bytes += atomic_load(&store->ingester->shards[id]->decompressed_bytes);
    return bytes;
}

/* Returns by how much the logs grow for each series. */
static uint64_t write_all(struct store *store, int64_t ts_ms)
{
    const uint64_t before = logged_bytes(store);
    struct request request;
    struct outcome out;

    request_fill(&request, store, ts_ms);
    request_send(&request, ts_ms, &out);
    request_deinit(&request);
    assert_int_equal(out.err, TIDE_OK);
    assert_int_equal(out.reject_count, 0);
    return (logged_bytes(store) - before) / SERIES;
}

static uint64_t head_samples(struct store *store)
{
    uint64_t count = 0;

    for (uint32_t id = 0; id < STORE_SHARDS; id++) {
        struct shard_state *state = tide__shard_state(store->ingester->shards[id]);
        struct head *head = tide__state_head_use(state, TIDE_SIGNAL_METRICS, TIDE_SLICE("t"));

        count += head == NULL ? 0 : tide__state_head_usage(head).items;
        tide__state_head_unref(head);
        tide__state_unref(state);
    }
    return count;
}

static void test_compressed_push__known_labels_are_not_logged_again(void **state)
{
    struct store *store = *state;
    uint64_t before;

    assert_in_range(write_all(store, 1000), 3, 20);
    before = decompressed_bytes(store);
    assert_in_range(write_all(store, 2000), 0, 2);
    /* Nor are they restored, which would take long and bring the next checkpoint closer. */
    assert_in_range(decompressed_bytes(store) - before, 1, 20 * SERIES);
    store_close(store);
    store_open(store);
    assert_int_equal(head_samples(store), 2 * SERIES);
}

struct race {
    struct store *store;
    struct tide_buf push;
    atomic_int err; /* -1 until the push has its result. */
};

static void race_done(void *context, const struct tide_push_result *result)
{
    struct race *race = context;

    atomic_store(&race->err, (int)(result->reject_count > 0 ? TIDE_ERR_INVALID : result->err));
}

/* Runs on the applier, so the series are gone when the compressed push is applied. */
static void push_and_truncate(void *context, uint64_t applied)
{
    struct race *race = context;
    const struct tide_push_sink *sink = tide_ingester_sink(race->store->ingester);
    struct head *head = tide__state_head_find(race->store->ingester->shards[0]->state,
                                              TIDE_SIGNAL_METRICS, TIDE_SLICE("t"));

    (void)applied;
    sink->push(sink->context, 0, &race->push, race_done, race);
    sink->flush(sink->context);
    TIDE_ASSERT(head->signal->deletions->truncate(head->data, head->signal->partition_ms) ==
                TIDE_OK);
}

static void test_compressed_push__is_repeated_with_labels_if_its_series_have_gone(void **state)
{
    struct race race = {.store = *state, .err = -1};
    struct request request;

    (void)write_all(race.store, 1000);
    request_fill(&request, race.store, 2000);
    assert_int_equal(tide_push_encode(&request.builders[0], TIDE_SLICE("t"), 2000, &race.push),
                     TIDE_OK);
    request_deinit(&request);
    assert_int_equal(
        tide_raft_group_call(race.store->ingester->shards[0]->group, push_and_truncate, &race),
        TIDE_OK);
    while (atomic_load(&race.err) == -1)
        tide_clock_sleep_ms(1);
    assert_int_equal(atomic_load(&race.err), TIDE_OK);
    assert_int_equal(head_samples(race.store), SERIES);
}

/* Sends the abbreviated form of the push for the first shard, and returns its result. */
static enum tide_err send_abbreviated(struct store *store, int64_t ts_ms, uint32_t *samples)
{
    const struct tide_push_sink *sink = tide_ingester_sink(store->ingester);
    struct race race = {.store = store, .err = -1};
    struct tide_buf push = {0};
    struct request request;

    request_fill(&request, store, ts_ms);
    *samples = request.builders[0].sample_count;
    assert_int_equal(tide_push_encode(&request.builders[0], TIDE_SLICE("t"), ts_ms, &push),
                     TIDE_OK);
    request_deinit(&request);
    tide_buf_byte(&race.push, TIDE_PUSH_ABBREVIATED);
    assert_true(tide_push_abbreviate(tide_buf_view(&push), &race.push));
    tide_buf_deinit(&push);
    sink->push(sink->context, 0, &race.push, race_done, &race);
    sink->flush(sink->context);
    while (atomic_load(&race.err) == -1)
        tide_clock_sleep_ms(1);
    return (enum tide_err)atomic_load(&race.err);
}

static void test_compressed_push__hashes_are_enough_for_known_series(void **state)
{
    struct store *store = *state;
    uint32_t samples = 0;

    assert_int_equal(send_abbreviated(store, 1000, &samples), TIDE_ERR_NOT_FOUND);
    assert_int_equal(logged_bytes(store), 0);
    (void)write_all(store, 1000);
    assert_int_equal(send_abbreviated(store, 2000, &samples), TIDE_OK);
    assert_int_equal(head_samples(store), SERIES + samples);
}

static void test_compressed_push__a_single_new_series_does_not_repeat_known_labels(void **state)
{
    struct store *store = *state;
    struct request request;
    struct outcome out;
    uint64_t before;

    (void)write_all(store, 1000);
    before = logged_bytes(store);
    request_init(&request, store, "t");
    request_sample(&request, NAME, SERIES, 1000, 1);
    request_send(&request, 1000, &out);
    request_deinit(&request);
    assert_int_equal(out.err, TIDE_OK);
    assert_in_range(logged_bytes(store) - before, 20, sizeof(NAME) - 10);
    store_close(store);
    store_open(store);
    assert_int_equal(head_samples(store), SERIES + 1);
}

static int setup(void **state)
{
    (void)store_setup(state);
    store_open(*state);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, store_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(test_compressed_push__known_labels_are_not_logged_again),
        TEST(test_compressed_push__is_repeated_with_labels_if_its_series_have_gone),
        TEST(test_compressed_push__hashes_are_enough_for_known_series),
        TEST(test_compressed_push__a_single_new_series_does_not_repeat_known_labels),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
