#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#define NOW_MS (INT64_C(21000) * 24 * 3600 * 1000)
#define OLD_MS (NOW_MS - INT64_C(24) * 3600 * 1000)
#define AFTER_MS 3600000
/* Older samples wait: their two hours have been over for AFTER_MS, whenever they began. */
#define WAIT_MS (NOW_MS - AFTER_MS - INT64_C(7200000))

/* Counts the responses to pushes. */
struct answers {
    pthread_mutex_t lock;
    pthread_cond_t came;
    unsigned count;
    bool stalled; /* stall() has begun. */
};

static struct answers answers = {.lock = PTHREAD_MUTEX_INITIALIZER,
                                 .came = PTHREAD_COND_INITIALIZER};

static void count(void *context, const struct tide_push_result *result)
{
    (void)context;
    (void)result;
    pthread_mutex_lock(&answers.lock);
    answers.count++;
    pthread_cond_signal(&answers.came);
    pthread_mutex_unlock(&answers.lock);
}

static void wait_for(unsigned expected)
{
    pthread_mutex_lock(&answers.lock);
    while (answers.count < expected)
        pthread_cond_wait(&answers.came, &answers.lock);
    pthread_mutex_unlock(&answers.lock);
}

static void write_at(struct store *store, int64_t ts_ms)
{
    struct request request;
    struct outcome out;

    request_init(&request, store, "t");
    request_sample(&request, "x", 0, ts_ms, 1);
    request_send(&request, NOW_MS, &out);
    assert_int_equal(out.err, TIDE_OK);
    request_deinit(&request);
}

/* Opens a store that has samples of now and, if old is set, also of yesterday. */
static void setup(struct store *store, bool old)
{
    answers.count = 0;
    store_init(store);
    store->options.flush_delay_ms = AFTER_MS;
    store_open(store);
    write_at(store, NOW_MS);
    if (old)
        write_at(store, OLD_MS);
}

/* Offers a push with one sample of series n, which may have to wait. If it waits, it completes
 * later. Sets *shard to its shard. */
static bool waits(struct store *store, int n, int64_t ts_ms, uint32_t *shard)
{
    struct write write = {.signal = &tide_metrics_signal, .done = count};
    struct request request;
    bool held;

    request_init(&request, store, "t");
    (void)request_series(&request, "x", n, shard);
    tide_push_builder_reset(&request.builders[*shard]);
    request_sample(&request, "x", n, ts_ms, n);
    assert_int_equal(
        tide_push_encode(&request.builders[*shard], TIDE_SLICE("t"), NOW_MS, &write.bytes),
        TIDE_OK);
    request_deinit(&request);
    write.shard = *shard;
    held = tide__throttle_hold(store->ingester, &write);
    if (!held)
        tide_buf_deinit(&write.bytes);
    return held;
}

static void test_throttle__only_old_samples_wait_for_queries(void **state)
{
    struct store store;
    uint64_t query;
    uint32_t shard;

    (void)state;
    setup(&store, true);
    assert_false(waits(&store, 2, OLD_MS, &shard)); /* There are no queries. */
    query = tide__readers_begin(&store.ingester->readers);
    assert_false(waits(&store, 2, NOW_MS, &shard));
    assert_false(waits(&store, 2, WAIT_MS, &shard));
    assert_true(waits(&store, 2, WAIT_MS - 1, &shard));
    assert_true(waits(&store, 3, OLD_MS, &shard));
    wait_for(2); /* Although the query goes on. */
    tide__readers_end(&store.ingester->readers, query);
    assert_string_equal(read_all(&store, "t", "x"), "x{n=\"0\"} 1814313600000:1 1814400000000:1\n"
                                                    "x{n=\"2\"} 1814389199999:2\n"
                                                    "x{n=\"3\"} 1814313600000:3\n");
    store_deinit(&store);
}

/* Pushes are not decoded in vain. */
static void test_throttle__without_old_samples_nothing_waits(void **state)
{
    struct store store;
    uint64_t query;
    uint32_t shard;

    (void)state;
    setup(&store, false);
    query = tide__readers_begin(&store.ingester->readers);
    assert_false(waits(&store, 1, OLD_MS, &shard));
    tide__readers_end(&store.ingester->readers, query);
    store_deinit(&store);
}

/* Keeps the loop thread of a shard busy until it gets a response of another one. */
static void wait_for_one(void *context, uint64_t applied)
{
    (void)context;
    (void)applied;
    pthread_mutex_lock(&answers.lock);
    answers.stalled = true;
    pthread_cond_signal(&answers.came);
    pthread_mutex_unlock(&answers.lock);
    wait_for(1);
}

static void *stall(void *context)
{
    struct tide_shard *shard = context;

    assert_int_equal(tide_raft_group_call(shard->group, wait_for_one, NULL), TIDE_OK);
    return NULL;
}

static void test_throttle__a_slow_shard_does_not_hold_up_others(void **state)
{
    struct store store;
    uint64_t query;
    uint32_t shard;
    pthread_t thread;
    unsigned counts[2] = {0, 0};

    (void)state;
    setup(&store, true);
    query = tide__readers_begin(&store.ingester->readers);
    assert_int_equal(pthread_create(&thread, NULL, stall, store.ingester->shards[0]), 0);
    pthread_mutex_lock(&answers.lock);
    while (!answers.stalled)
        pthread_cond_wait(&answers.came, &answers.lock);
    pthread_mutex_unlock(&answers.lock);
    /* Shards 0 and 1 have different loop threads. */
    for (int n = 0; counts[0] == 0 || counts[1] == 0; n++) {
        assert_true(waits(&store, n, OLD_MS + 1, &shard));
        if (shard < 2)
            counts[shard]++;
    }
    assert_int_equal(pthread_join(thread, NULL), 0);
    tide__readers_end(&store.ingester->readers, query);
    store_deinit(&store);
}

static void test_throttle__closing_leaves_no_push_unanswered(void **state)
{
    struct store store;
    uint32_t shard;

    (void)state;
    setup(&store, true);
    (void)tide__readers_begin(&store.ingester->readers);
    for (int n = 0; n < 100; n++)
        assert_true(waits(&store, n, OLD_MS + n, &shard));
    wait_for(1); /* After the first batch there is a pause. */
    store_close(&store);
    assert_int_equal(answers.count, 100);
    store_deinit(&store);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_throttle__only_old_samples_wait_for_queries),
        cmocka_unit_test(test_throttle__without_old_samples_nothing_waits),
        cmocka_unit_test(test_throttle__a_slow_shard_does_not_hold_up_others),
        cmocka_unit_test(test_throttle__closing_leaves_no_push_unanswered),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
