/* Reads of shards that are split. The result of a shard is its number. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_view.h"

#include "tide/shardrpc/read_client.h"
#include "tide/shardrpc/read_server.h"

#define SHARDS 4u
#define TOY TIDE_SIGNAL_TRACES
#define TENANT TIDE_SLICE("team")
#define QUARTER (UINT32_C(1) << 30)

static struct tide_cluster_view *view;
static struct tide_rpc_server *server;
static struct tide_read_server *reads;
static struct tide_split_table *splits;
static struct tide_split list[SHARDS];
static _Atomic uint32_t applied;  /* The number of shards by the splits that the server has. */
static _Atomic uint32_t refusals; /* After two of them, the querier hears of all splits. */
static _Atomic bool hears;
static unsigned seen[SHARDS];
/* The read is for these. The server checks only the keys of TENANT. */
static struct tide_slice tenants;

static void split(uint32_t parent, uint64_t position)
{
    list[applied] = (struct tide_split){parent, position};
    tide_split_table_add(splits, applied, list[applied]);
    applied++;
}

static void announce(void)
{
    for (uint32_t i = tide_cluster_view_routing(view).shard_count; i < applied; i++)
        fake_view_split(view, list[i]);
}

static enum tide_err toy_open(const void *source, const struct tide_read_request *request,
                              struct tide_read_cursor *out, struct tide_diag *diag)
{
    const struct tide_routing routing = {splits, 2, applied};
    const struct tide_query_limits *limits = request->limits;

    (void)source, (void)out, (void)diag;
    if (limits->expected.count != request->shard_count)
        return TIDE_ERR_INVALID;
    for (size_t i = 0; i < request->shard_count; i++) {
        const struct tide_shard_range range = tide_routing_range(&routing, request->shards[i]);
        const struct tide_key_range keys = tide_shard_range_keys(&range, tide_tenant_hash(TENANT));
        const struct tide_key_range expected =
            tide_shard_range_keys(&limits->expected.ranges[i], tide_tenant_hash(TENANT));

        if (memcmp(&keys, &expected, sizeof(keys)) == 0) {
            tide_buf_str(request->results, "\x03\xa0\x06"); /* Field 100 with an integer. */
            tide_buf_byte(request->results, (uint8_t)request->shards[i]);
            continue;
        }
        limits->missing(limits->missing_context, request->shards[i], TIDE_ERR_STALE_ROUTING,
                        "split");
        if (++refusals == 2 && hears)
            announce();
    }
    return request->flush(request->context);
}

static enum tide_err on_result(void *context, struct tide_slice result, struct tide_arena *arena)
{
    (void)context, (void)arena;
    seen[result.ptr[2]]++;
    return TIDE_OK;
}

static enum tide_err run(const uint32_t *key, struct tide_query_limits *limits)
{
    static const struct tide_read_handler handler = {.result = on_result};
    struct tide_read_fanout fanout = {.view = view,
                                      .handler = &handler,
                                      .limits = limits,
                                      .signal = TOY,
                                      .tenant = tenants,
                                      .key = key};
    enum tide_err err;

    memset(seen, 0, sizeof(seen));
    err = tide_read_fanout_run(&fanout);
    tide_read_fanout_deinit(&fanout);
    return err;
}

#define EXPECT_SEEN(...) assert_memory_equal(seen, ((unsigned[SHARDS]){__VA_ARGS__}), sizeof(seen))

/* There are two shards at first, and one node has all replicas. */
static int start(void **state)
{
    static const struct tide_read_ops ops = {.open = toy_open};
    const struct tide_read_server_options options = {.services[TOY].ops = &ops, .threads = 1};

    (void)state;
    view = fake_view_new(SHARDS);
    for (uint32_t i = 0; i < SHARDS; i++)
        view->map.shards[i].replica_count = 1;
    applied = 2;
    refusals = 0;
    hears = true;
    tenants = TENANT;
    fake_view_route(view, applied);
    fake_view_lead_all(view, 1);
    assert_int_equal(tide_split_table_new(&splits), TIDE_OK);
    assert_int_equal(tide_rpc_server_new(view->env, &server), TIDE_OK);
    assert_int_equal(tide_read_serve(server, &options, &reads), TIDE_OK);
    assert_int_equal(tide_rpc_server_start(server, "127.0.0.1:0", NULL), TIDE_OK);
    fake_view_address(view, 1, tide_rpc_server_port(server));
    return 0;
}

static int stop(void **state)
{
    (void)state;
    tide_rpc_server_stop(server, 0);
    tide_read_server_free(reads);
    tide_split_table_free(splits);
    fake_view_free(view);
    return 0;
}

static void test_read_routing__the_parts_of_a_shard_take_its_place(void **state)
{
    (void)state;
    split(0, tide_position(tide_tenant_hash(TENANT), QUARTER));
    split(0, tide_position(tide_tenant_hash(TENANT), QUARTER / 2));
    assert_int_equal(run(NULL, NULL), TIDE_OK);
    EXPECT_SEEN(1, 1, 1, 1);
    assert_int_equal(refusals, 2);
}

static void test_read_routing__a_key_is_read_from_one_shard(void **state)
{
    (void)state;
    split(0, tide_position(tide_tenant_hash(TENANT), QUARTER));
    assert_int_equal(run(&(uint32_t){QUARTER}, NULL), TIDE_OK);
    EXPECT_SEEN(0, 0, 1, 0);
}

static void test_read_routing__only_the_shards_of_the_tenant_count(void **state)
{
    (void)state;
    split(0, tide_position(tide_tenant_hash(TENANT) + 1, 0));
    assert_int_equal(run(NULL, NULL), TIDE_OK); /* It need not wait for the new shard. */
    EXPECT_SEEN(1, 1, 0, 0);
    split(1, tide_position(tide_tenant_hash(TENANT), 0));
    announce();
    assert_int_equal(run(NULL, NULL), TIDE_OK);
    EXPECT_SEEN(1, 0, 0, 1);
    assert_int_equal(refusals, 0);
}

static void test_read_routing__several_tenants_get_each_of_their_shards_once(void **state)
{
    const uint32_t team = tide_tenant_hash(TENANT), other = tide_tenant_hash(TIDE_SLICE("other"));

    (void)state;
    tenants = TIDE_SLICE("team|other");
    split(0, tide_position(team > other ? team : other, 0));
    announce();
    assert_int_equal(run(NULL, NULL), TIDE_OK);
    EXPECT_SEEN(1, 1, 1, 0);
}

/* Queries are retried after TIDE_ERR_UNAVAILABLE. */
static void test_read_routing__a_split_that_does_not_end_makes_the_shard_unavailable(void **state)
{
    (void)state;
    hears = false;
    split(0, tide_position(tide_tenant_hash(TENANT), QUARTER));
    assert_int_equal(run(NULL, NULL), TIDE_ERR_UNAVAILABLE);
}

static void test_read_routing__a_token_needs_a_routing_with_its_shards(void **state)
{
    const struct tide_read_consistency any = {.consistency = TIDE_CONSISTENCY_ANY,
                                              .after = &(struct tide_log_position){2, 5},
                                              .after_count = 1};
    struct tide_query_limits limits = {.read_consistency = &any};

    (void)state;
    assert_int_equal(run(NULL, &limits), TIDE_ERR_UNAVAILABLE);
    split(0, tide_position(tide_tenant_hash(TENANT), QUARTER));
    announce();
    assert_int_equal(run(NULL, &limits), TIDE_OK);
    EXPECT_SEEN(1, 1, 1, 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_read_routing__##name, start, stop)
    const struct CMUnitTest tests[] = {
        TEST(the_parts_of_a_shard_take_its_place),
        TEST(a_key_is_read_from_one_shard),
        TEST(only_the_shards_of_the_tenant_count),
        TEST(several_tenants_get_each_of_their_shards_once),
        TEST(a_split_that_does_not_end_makes_the_shard_unavailable),
        TEST(a_token_needs_a_routing_with_its_shards),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
