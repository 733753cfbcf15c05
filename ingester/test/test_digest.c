/* A digest is the same for the same content, whether restored or applied, and differs for any other
 * content. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/base/clock.h"

#include <stdio.h>
#include <stdlib.h>

#define MINUTE_MS ((int64_t)60 * 1000)
#define HOUR_MS (60 * MINUTE_MS)

static struct tide_hash128 digest_of(struct store *store, uint32_t shard)
{
    struct tide_hash128 digest;
    uint64_t marked, index;

    assert_int_equal(tide_ingester_digest_request(store->ingester, shard, &marked), TIDE_OK);
    assert_int_equal(tide_ingester_digest(store->ingester, shard, &index, &digest), TIDE_OK);
    assert_int_equal(index, marked);
    return digest;
}

/* Some of everything: late samples, other partitions, histograms, exemplars, metadata, a limit. */
static void fill(struct store *store, int64_t from_ms)
{
    const struct tide_metadata metadata = {TIDE_SLICE("x"), TIDE_KIND_GAUGE, TIDE_SLICE("Help."),
                                           TIDE_SLICE("")};
    const struct tide_exemplar exemplar = {{NULL, 0}, from_ms, tide_value_bits(5)};
    static const char *const tenants[] = {"b", "a"};
    struct request request;
    struct outcome out;
    uint32_t shard, ref;

    for (size_t t = 0; t < 2; t++) {
        request_init(&request, store, tenants[t]);
        for (int n = 0; n < 30; n++) {
            for (int i = 0; i < 200; i++)
                request_sample(&request, "x", n, from_ms + (int64_t)i * MINUTE_MS, n + i);
            request_sample(&request, "x", n, from_ms + 5, 0.5); /* Late. */
            for (int i = 0; i < 5; i++)
                request_histogram(&request, "h", n, from_ms + (int64_t)i * MINUTE_MS, i + 1, n);
        }
        ref = request_series(&request, "x", 3, &shard);
        tide_push_add_exemplar(&request.builders[shard], ref, &exemplar);
        request_metadata(&request, &metadata);
        request_send(&request, from_ms + 200 * MINUTE_MS, &out);
        assert_int_equal(out.err, TIDE_OK);
        request_deinit(&request);
    }
}

static void test_digest__is_the_same_after_a_checkpoint_and_after_a_replay(void **state)
{
    struct store *store = *state;
    struct tide_hash128 before[STORE_SHARDS], after;
    const int64_t now_ms = 500000 * HOUR_MS;

    store->options.retention.of[TIDE_SIGNAL_METRICS].time_ms = 24 * HOUR_MS;
    store_open(store);
    fill(store, now_ms - 40 * HOUR_MS);
    fill(store, now_ms - 20 * HOUR_MS);
    fill(store, now_ms - 19 * HOUR_MS);
    fill(store, now_ms - 2 * HOUR_MS);
    store_clock_set(store, now_ms); /* What came first is dropped. */
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++) {
        before[shard] = digest_of(store, shard);
        after = digest_of(store, shard);
        assert_true(tide_hash128_eq(before[shard], after));
    }
    assert_false(tide_hash128_eq(before[0], before[1]));
    store_close(store); /* With a checkpoint. */
    store_open(store);
    for (uint32_t shard = 0; shard < STORE_SHARDS; shard++)
        assert_true(tide_hash128_eq(digest_of(store, shard), before[shard]));
}

/* The log goes on after a checkpoint as it would have without: the process that ends without one
 * replays all of it. */
static void test_digest__of_a_replay_is_that_of_the_first_time(void **state)
{
    struct store *store = *state, copy;
    struct tide_hash128 digest;
    char dir[] = "/tmp/tidemark-digest-XXXXXX", command[256];

    store_open(store);
    fill(store, 100 * HOUR_MS);
    assert_int_equal(tide_ingester_checkpoint(store->ingester, NULL), TIDE_OK);
    fill(store, 101 * HOUR_MS);
    /* The copy writes the time into its log at once. It has to be the same time. */
    store_clock_set(store, 500000 * HOUR_MS);
    digest = digest_of(store, 1);
    /* As a killed process leaves it: the log after the checkpoint has to be replayed. */
    assert_non_null(mkdtemp(dir));
    snprintf(command, sizeof(command), "cp -a %s/. %s/", store->dir, dir);
    assert_int_equal(system(command), 0);
    store_init_at(&copy, dir);
    store_open(&copy);
    assert_true(tide_hash128_eq(digest_of(&copy, 1), digest));
    store_deinit(&copy);
}

static void test_digest__each_kind_of_content_counts(void **state)
{
    struct tide_metadata metadata = {.kind = TIDE_KIND_GAUGE, .help = TIDE_SLICE("Help.")};
    const struct tide_exemplar exemplar = {{NULL, 0}, 1000, tide_value_bits(5)};
    struct store *store = *state;
    struct tide_hash128 seen[8];
    struct request request;
    struct outcome out;
    uint32_t shard, ref;
    size_t count = 0;

    store_open(store);
    store_clock_set(store, 5000);
    request_init(&request, store, "a");
    (void)request_series(&request, "x", 1, &shard); /* For its shard. */
    metadata.metric = request_metric_of(&request, shard);
    seen[count++] = digest_of(store, shard);
    for (int kind = 0; kind < 6; kind++) {
        struct tide_push_builder *builder = &request.builders[shard];

        ref = request_series(&request, "x", 1, &shard);
        if (kind == 1)
            tide_push_add_sample(builder, ref, 1000, tide_value_bits(1));
        if (kind == 2) {
            tide_push_add_sample(builder, ref, 2000, tide_value_bits(1));
            tide_push_start(builder, 500);
        }
        if (kind == 3)
            tide_push_add_exemplar(builder, ref, &exemplar);
        if (kind == 4)
            tide_push_add_metadata(builder, &metadata);
        if (kind == 5)
            store_clock_set(store, 6000);
        request_send(&request, 5000, &out);
        assert_int_equal(out.err, TIDE_OK);
        assert_int_equal(out.reject_count, 0);
        seen[count++] = digest_of(store, shard);
        for (size_t i = 0; i + 1 < count; i++)
            assert_false(tide_hash128_eq(seen[i], seen[count - 1]));
    }
    request_deinit(&request);
}

#define TEST(name) cmocka_unit_test_setup_teardown(test_digest__##name, store_setup, store_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(is_the_same_after_a_checkpoint_and_after_a_replay),
                                       TEST(of_a_replay_is_that_of_the_first_time),
                                       TEST(each_kind_of_content_counts)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
