/* A replica is read only if it has the keys that the querier expects. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_ingester.h"

#include "tide/ingester/shard_service.h"
#include "tide/shardrpc/client.h"

#include "shard.pb-c.h"

#define TENANT TIDE_SLICE("t")

static struct store store;

static int setup(void **state)
{
    (void)state;
    store_init(&store);
    store_open(&store);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    store_deinit(&store);
    return 0;
}

/* Pins shard 0 for a querier that expects it to end at this position. */
static enum tide_err pin(uint64_t last)
{
    const uint32_t shard = 0;
    const struct tide_pin_request request = {.tenant = TENANT, .shards = &shard, .shard_count = 1};
    const struct tide_shard_range range = {0, last, tide_shard_range_initial(0, STORE_SHARDS).keys};
    const struct tide_query_limits limits = {.expected = {&shard, &range, 1}};
    struct tide_pinned pinned;
    const enum tide_err err = tide_ingester_pin(store.ingester, &request, &limits, &pinned, NULL);

    tide_pinned_release(&pinned);
    return err;
}

/* Makes shard 0 look as if it had just applied a split; with the position 0, as if it had not. */
static void retire(uint64_t position)
{
    struct tide_shard *shard = tide__shard_use(store.ingester, 0);
    struct shard_state *state = tide__shard_state(shard);

    state->split_shard = 9;
    state->split_position = position;
    state->routing_epoch = position == 0 ? 0 : TIDE__EPOCH_RETIRED;
    tide__state_unref(state);
    tide__shard_release(shard);
}

static void test_query_pinning__only_the_keys_of_the_tenant_are_compared(void **state)
{
    (void)state;
    assert_int_equal(pin(UINT64_MAX), TIDE_OK);
    assert_int_equal(pin(tide_position(tide_tenant_hash(TENANT), UINT32_MAX)), TIDE_OK);
    assert_int_equal(pin(tide_position(tide_tenant_hash(TENANT), 5)), TIDE_ERR_STALE_ROUTING);
    assert_int_equal(pin(0), TIDE_ERR_STALE_ROUTING);
}

static void test_query_pinning__a_retired_state_has_lost_the_keys_of_the_new_shard(void **state)
{
    const struct tide_shard_client client = tide_ingester_shard_client(store.ingester);
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;

    (void)state;
    retire(tide_position(tide_tenant_hash(TENANT), 5));
    assert_int_equal(pin(UINT64_MAX), TIDE_ERR_STALE_ROUTING);
    assert_int_equal(pin(tide_position(tide_tenant_hash(TENANT), 4)), TIDE_ERR_STALE_ROUTING);
    retire(tide_position(tide_tenant_hash(TENANT) + 1, 0));
    assert_int_equal(pin(UINT64_MAX), TIDE_OK);

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__CATALOG;
    assert_int_equal(tide_shard_call(&client, &request, INT64_MAX, arena, &response, NULL),
                     TIDE_OK);
    assert_int_equal(tide_shard_count_after(response, STORE_SHARDS), 10);
    tide_arena_free(arena);
    retire(0);
}

/* A reader's shard has given up its upper half, and the process does not route to that yet. */
static void test_query_pinning__a_single_process_does_not_miss_a_new_shard(void **unused)
{
    const struct tide_pin_request request = {.tenant = TENANT};
    struct tide_shard *shard = tide__shard_use(store.ingester, 0);
    struct shard_state *state = tide__shard_state(shard);
    struct tide_pinned pinned;

    (void)unused;
    state->routing_epoch = STORE_SHARDS;
    assert_int_equal(tide_ingester_pin(store.ingester, &request, NULL, &pinned, NULL),
                     TIDE_ERR_STALE_ROUTING);
    state->routing_epoch = 0;
    tide__state_unref(state);
    tide__shard_release(shard);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_query_pinning__only_the_keys_of_the_tenant_are_compared),
        cmocka_unit_test(test_query_pinning__a_retired_state_has_lost_the_keys_of_the_new_shard),
        cmocka_unit_test(test_query_pinning__a_single_process_does_not_miss_a_new_shard),
    };

    return cmocka_run_group_tests(tests, setup, teardown);
}
