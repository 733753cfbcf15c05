/* A shard that a newer version of Tidemark has written to stops, says what it needs and leaves the
 * others alone. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdlib.h>

#include "support_ingester.h"

static int setup(void **state)
{
    static struct store store;

    store_init(&store);
    store_open(&store);
    *state = &store;
    return 0;
}

static int teardown(void **state)
{
    store_deinit(*state);
    return 0;
}

/* Puts an item of two bytes into the log, as a newer program would. */
static enum tide_err propose(struct store *store, uint32_t id, uint8_t first, uint8_t second)
{
    struct tide_shard *shard = tide__shard_use(store->ingester, id);
    struct tide_buf item = {0};
    enum tide_err err;

    tide_buf_byte(&item, first);
    tide_buf_byte(&item, second);
    err = tide__shard_propose_wait(shard, &item, NULL);
    tide__shard_release(shard);
    return err;
}

static bool has_stopped(struct store *store, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(store->ingester, id);
    const bool stopped = tide__shard_has_stopped(shard);

    tide__shard_release(shard);
    return stopped;
}

static void count_missing(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    (void)why;
    (void)detail;
    *(uint32_t *)context |= 1u << shard;
}

/* Returns how a query fails that needs all shards. */
static enum tide_err read_all_shards(struct store *store)
{
    const struct tide_pin_request select = {.tenant = TIDE_SLICE("t")};
    struct tide_diag diag = {{0}};
    struct tide_pinned pinned;

    return tide_ingester_pin(store->ingester, &select, NULL, &pinned, &diag);
}

/* The shards that a query does without, as bits. */
static uint32_t missing(struct store *store)
{
    uint32_t shards = 0;
    struct tide_query_limits limits = {.missing = count_missing, .missing_context = &shards};
    const struct tide_pin_request select = {.tenant = TIDE_SLICE("t")};
    struct tide_diag diag = {{0}};
    struct tide_pinned pinned;

    assert_int_equal(tide_ingester_pin(store->ingester, &select, &limits, &pinned, &diag), TIDE_OK);
    tide_pinned_release(&pinned);
    return shards;
}

static void test_unreadable__a_shard_stops_before_what_a_newer_version_wrote(void **state)
{
    struct store *store = *state;

    assert_int_equal(propose(store, 0, TIDE_PUSH_KIND_LAST + 1, 0), TIDE_ERR_UNAVAILABLE);
    assert_int_equal(propose(store, 1, TIDE__ITEM_NO_NEW_SERIES, TIDE_PUSH_KIND_LAST + 1),
                     TIDE_ERR_UNAVAILABLE);
    /* Now, and after each start until there is a newer program. */
    for (int i = 0; i < 2; i++) {
        assert_true(has_stopped(store, 0));
        assert_true(has_stopped(store, 1));
        assert_false(has_stopped(store, 2));
        assert_int_equal(tide_ingester_stopped_shards(store->ingester), 2);
        assert_int_equal(missing(store), 3);
        /* After TIDE_ERR_UNAVAILABLE a querier would retry. */
        assert_int_equal(read_all_shards(store), TIDE_ERR_NEWER);
        assert_int_equal(propose(store, 0, TIDE_PUSH_SAMPLES, 0), TIDE_ERR_NOT_LEADER);
        store_close(store);
        store_open(store);
    }
}

static void test_unreadable__all_items_of_this_version_are_known(void **state)
{
    static const uint8_t newer[] = {TIDE_PUSH_KIND_LAST + 1, 0x7f, TIDE__ITEM_LAST + 1, 0xff};
    /* Without a store, because no thread may read the environment while it changes. */
    static struct tide_ingester ingester = {.options.signals.of[TIDE_SIGNAL_METRICS] =
                                                &tide_metrics_signal};
    static struct tide_shard shard = {.ingester = &ingester};

    (void)state;
    for (unsigned kind = 0; kind <= TIDE__ITEM_LAST; kind++) {
        const uint8_t item[] = {(uint8_t)kind, 1};

        if (kind <= TIDE_PUSH_KIND_LAST || kind >= TIDE__ITEM_FIRST)
            assert_true(tide__item_readable(&shard, (struct tide_slice){item, sizeof(item)}));
    }
    for (size_t i = 0; i < sizeof(newer); i++)
        assert_false(tide__item_readable(&shard, (struct tide_slice){&newer[i], 1}));
    setenv("TIDEMARK_TEST_NEXT_FORMAT", "no release can read this data", 1);
    for (size_t i = 0; i < sizeof(newer); i++)
        assert_int_equal(tide__item_readable(&shard, (struct tide_slice){&newer[i], 1}),
                         i % 2 == 0);
    unsetenv("TIDEMARK_TEST_NEXT_FORMAT");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_unreadable__a_shard_stops_before_what_a_newer_version_wrote, setup, teardown),
        cmocka_unit_test(test_unreadable__all_items_of_this_version_are_known),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
