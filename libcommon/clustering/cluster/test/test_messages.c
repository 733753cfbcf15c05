#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "messages_private.h"
#include "support_map.h"

#include "tide/base/mem.h"
#include "tide/proto/proto.h"

static void test_join_and_hello__what_is_out_of_bounds_is_refused(void **state)
{
    uint8_t id[16] = {0};
    char longest[TIDE_CLUSTER_ADDRESS_BYTES] = "", too_long[TIDE_CLUSTER_ADDRESS_BYTES + 1] = "";
    Cluster__JoinRequest join;
    Cluster__Hello hello;

    (void)state;
    memset(longest, 'a', sizeof(longest) - 1);
    memset(too_long, 'a', sizeof(too_long) - 1);
    cluster__join_request__init(&join);
    assert_false(tide__join_valid(&join)); /* It has no address. */
    join.address = longest;
    assert_true(tide__join_valid(&join));
    join.address = too_long;
    assert_false(tide__join_valid(&join));
    join.address = longest;
    join.zone = longest;
    assert_false(tide__join_valid(&join));
    join.zone = longest + sizeof(longest) - TIDE_CLUSTER_ZONE_BYTES;
    assert_true(tide__join_valid(&join));
    join.node = 3;
    assert_false(tide__join_valid(&join));
    join.cluster_id = tide_proto_bytes((struct tide_slice){id, sizeof(id)});
    assert_true(tide__join_valid(&join));
    cluster__hello__init(&hello);
    assert_true(tide__hello_valid(&hello));
    hello.state = CLUSTER__HELLO__STATE__MEMBER;
    assert_false(tide__hello_valid(&hello));
    hello.cluster_id = join.cluster_id;
    assert_true(tide__hello_valid(&hello));
    hello.state = (Cluster__Hello__State)17; /* Only a newer version knows it. */
    assert_false(tide__hello_valid(&hello));
}

static void test_command__comes_back_and_unknown_ones_are_refused(void **state)
{
    const struct tide_cluster_command command = {.what = TIDE_CLUSTER_SET,
                                                 .to_node = 2,
                                                 .force = true,
                                                 .replication = 5,
                                                 .store_id = UINT64_MAX,
                                                 .settings = TIDE_SLICE("a=1\n")};
    struct tide_cluster_command out;
    struct tide_buf bytes = {0};
    struct tide_arena *arena;
    Cluster__Command *message;
    enum tide_err err;

    (void)state;
    tide__command_write(&command, &bytes);
    message =
        tide_proto_read_new(&cluster__command__descriptor, tide_buf_view(&bytes), &arena, &err);
    assert_int_equal(err, TIDE_OK);
    assert_true(tide__command_read(message, &out));
    assert_int_equal(out.what, TIDE_CLUSTER_SET);
    assert_int_equal(out.to_node, 2);
    assert_int_equal(out.force, true);
    assert_int_equal(out.replication, 5);
    assert_true(out.store_id == UINT64_MAX);
    assert_true(tide_slice_eq(out.settings, command.settings));
    message->what = (Cluster__Command__What)17;
    assert_false(tide__command_read(message, &out));
    message->what = CLUSTER__COMMAND__WHAT__SET;
    message->settings.len--;
    assert_false(tide__command_read(message, &out));
    tide_buf_deinit(&bytes);
    tide_arena_free(arena);
}

struct told {
    Cluster__Status status;
    Cluster__NodeStatus node, *nodes[1];
    Cluster__Report report;
    Cluster__ShardReport *shards[1];
    struct tide_arena *arena;
};

/* One node, which leads shard 3 of three members. */
static void told_init(struct told *told)
{
    const struct tide_raft_group_stats stats = {.leads = true, .term = 7, .last_index = 100};
    const struct tide_raft_members members = {
        .count = 3,
        .settled = true,
        .list = {{.replica = 1, .role = TIDE_RAFT_VOTER, .match_index = 90},
                 {.replica = 2, .role = TIDE_RAFT_VOTER, .match_index = 90, .recent = true},
                 {.replica = 3, .lagging = true}}};

    told->arena = tide_arena_new(0);
    cluster__status__init(&told->status);
    cluster__node_status__init(&told->node);
    cluster__report__init(&told->report);
    told->shards[0] = tide_report_shard(3, 1, &stats, &members, told->arena);
    told->report.n_shards = 1;
    told->report.shards = told->shards;
    told->node.id = 1;
    told->node.report = &told->report;
    told->nodes[0] = &told->node;
    told->status.n_nodes = 1;
    told->status.nodes = told->nodes;
}

static enum tide_err read_told(const struct told *told, struct tide_cluster_status *out)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    tide_proto_write(&told->status, &bytes);
    err = tide__status_read(tide_buf_view(&bytes), out, NULL);
    tide_buf_deinit(&bytes);
    return err;
}

static void test_status__reports_are_checked(void **state)
{
    struct tide_cluster_map *map = support_map(3);
    struct tide_cluster_status out;
    struct tide_buf bytes = {0};
    const Cluster__ShardReport *shard;
    struct told told;

    (void)state;
    told_init(&told);
    assert_int_equal(read_told(&told, &out), TIDE_ERR_CORRUPT); /* It has no map. */
    tide_cluster_map_encode(map, &bytes);
    told.status.map = tide_proto_bytes(tide_buf_view(&bytes));
    assert_int_equal(read_told(&told, &out), TIDE_OK);
    assert_true(out.map->version == map->version);
    assert_null(tide_report_find_shard(out.known->nodes[0]->report, 4));
    shard = tide_report_find_shard(out.known->nodes[0]->report, 3);
    assert_int_equal(shard->term, 7);
    assert_int_equal(shard->n_members, 3);
    assert_int_equal(shard->members[0]->lag, 0); /* The leader itself. */
    assert_true(shard->members[0]->recent);
    assert_int_equal(shard->members[1]->lag, 10);
    assert_false(shard->members[2]->voter);
    assert_true(shard->members[2]->lagging);
    tide_cluster_status_deinit(&out);
    told.shards[0]->shard = TIDE_SHARDS_MAX;
    assert_int_equal(read_told(&told, &out), TIDE_ERR_CORRUPT);
    told.shards[0]->shard = TIDE_CLUSTER_CONTROL;
    assert_int_equal(read_told(&told, &out), TIDE_OK);
    tide_cluster_status_deinit(&out);
    tide_buf_deinit(&bytes);
    tide_arena_free(told.arena);
    tide_cluster_map_free(map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_join_and_hello__what_is_out_of_bounds_is_refused),
        cmocka_unit_test(test_command__comes_back_and_unknown_ones_are_refused),
        cmocka_unit_test(test_status__reports_are_checked),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
