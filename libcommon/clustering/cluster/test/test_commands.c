#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/control_private.h"

#include "tide/raft/node.h"

#include <stdio.h>

/* All nodes are alive except those in the mask. */
static uint32_t silent, dead;

static struct tide__node_liveness ask(void *context, uint32_t node)
{
    (void)context;
    return (struct tide__node_liveness){.alive = (silent >> node & 1) == 0,
                                        .dead = (dead >> node & 1) != 0};
}

static struct tide_cluster_map *new_map(uint32_t count)
{
    struct tide_cluster_node nodes[8] = {{0}};
    const uint8_t id[16] = {7};
    struct tide_cluster_map *map;

    silent = dead = 0;
    for (uint32_t i = 0; i < count; i++) {
        nodes[i].id = i + 1;
        nodes[i].level = TIDE_FORMAT_FIRST;
        snprintf(nodes[i].address, sizeof(nodes[i].address), "node-%u:1", i + 1);
    }
    assert_int_equal(tide_placement_initial(nodes, count, 4, 3, id, 1, &map), TIDE_OK);
    return map;
}

/* Applies a command to *map; the error, or TIDE_END when nothing was left to do. */
static enum tide_err apply(struct tide_cluster_map **map, struct tide_cluster_command command)
{
    struct tide_cluster_map *next = NULL;
    struct tide_diag diag = {""};
    enum tide_err err = tide__command_apply(*map, &command, ask, NULL, &next, &diag);

    if (err != TIDE_OK) {
        assert_true(diag.text[0] != 0);
        return err;
    }
    if (next == NULL)
        return TIDE_END;
    assert_true(tide__cluster_map_follows(*map, next));
    /* A lost node may have changed the map alone. */
    if (command.what == TIDE_CLUSTER_DECOMMISSION && command.force)
        assert_true(next->version > (*map)->version + 1000000);
    else
        assert_true(next->version == (*map)->version + 1);
    tide_cluster_map_free(*map);
    *map = next;
    return TIDE_OK;
}

static void test_command__drains_activates_and_decommissions(void **state)
{
    struct tide_cluster_map *map = new_map(4);

    (void)state;
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = 9}),
        TIDE_ERR_NOT_FOUND);
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = 2}), TIDE_OK);
    assert_int_equal(map->nodes[1].state, TIDE_NODE_DRAINING);
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = 2}),
        TIDE_END);
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_ACTIVATE, .node = 2}),
        TIDE_OK);
    assert_int_equal(map->nodes[1].state, TIDE_NODE_ACTIVE);
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DECOMMISSION, .node = 2}),
        TIDE_ERR_INVALID);
    assert_int_equal(apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DECOMMISSION,
                                                               .node = 2,
                                                               .force = true}),
                     TIDE_ERR_INVALID); /* Alive. */
    silent = 1u << 2;
    assert_int_equal(apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_DECOMMISSION,
                                                               .node = 2,
                                                               .force = true}),
                     TIDE_OK);
    assert_int_equal(map->nodes[1].state, TIDE_NODE_REMOVED);
    assert_int_equal(
        apply(&map, (struct tide_cluster_command){.what = TIDE_CLUSTER_ACTIVATE, .node = 2}),
        TIDE_ERR_INVALID);
    tide_cluster_map_free(map);
}

static void test_command__recreates_only_a_shard_without_a_quorum(void **state)
{
    const struct tide_cluster_command recreate = {
        .what = TIDE_CLUSTER_RECREATE_SHARD, .shard = 2, .node = 3};
    struct tide_cluster_map *map = new_map(3);

    (void)state;
    for (uint32_t i = 0; i < map->shards[2].replica_count; i++)
        map->shards[2].replicas[i].state = TIDE_REPLICA_VOTER;
    map->shards[2].initial_count = 0;
    assert_int_equal(apply(&map, recreate), TIDE_ERR_INVALID);
    map->nodes[0].state = map->nodes[1].state = TIDE_NODE_REMOVED;
    assert_int_equal(apply(&map, recreate), TIDE_OK);
    assert_int_equal(map->shards[2].replica_count, 1);
    assert_int_equal(map->shards[2].attach_routing, map->shard_count);
    assert_int_equal(map->shards[2].recovery_replica, (uint32_t)map->shards[2].replicas[0].id);
    assert_int_equal(apply(&map, recreate), TIDE_END);
    map->shards[2].attach_routing = 2; /* That routing lacks the shard. */
    assert_int_equal(tide__cluster_map_check(map, NULL), TIDE_ERR_CORRUPT);
    tide_cluster_map_free(map);
}

static void test_command__notes_a_recovery(void **state)
{
    struct tide_cluster_command note = {.what = TIDE_CLUSTER_NOTE_RECOVERY, .shard = 2};
    struct tide_cluster_map *map = new_map(3);

    (void)state;
    assert_int_equal(apply(&map, note), TIDE_OK);
    assert_int_equal(map->shards[2].recovery_replica, map->next_replica);
    assert_int_equal(map->shards[1].recovery_replica, 0);
    assert_int_equal(apply(&map, note), TIDE_END);
    note.shard = map->shard_count;
    assert_int_equal(apply(&map, note), TIDE_ERR_NOT_FOUND);
    tide_cluster_map_free(map);
}

static void test_command__moves_and_leads(void **state)
{
    struct tide_cluster_map *map = new_map(4);
    struct tide_cluster_command command = {.what = TIDE_CLUSTER_MOVE, .shard = 0};

    (void)state;
    for (uint32_t node = 1; node <= 4; node++)
        if (tide_cluster_shard_replica_on(&map->shards[0], node) == NULL)
            command.to_node = node;
        else
            command.node = node;
    assert_int_equal(apply(&map, command), TIDE_OK);
    assert_int_equal(map->shards[0].replica_count, 4);
    assert_int_equal(map->shards[0].replicas[3].state, TIDE_REPLICA_JOINING);
    assert_true(tide_cluster_shard_replica_on(&map->shards[0], command.node)->replaced);
    assert_int_equal(apply(&map, command), TIDE_END);
    command.shard = 99;
    assert_int_equal(apply(&map, command), TIDE_ERR_NOT_FOUND);
    command =
        (struct tide_cluster_command){.what = TIDE_CLUSTER_LEAD,
                                      .shard = 1,
                                      .node = TIDE_RAFT_NODE_OF(map->shards[1].replicas[1].id)};
    map->shards[1].preferred = TIDE_RAFT_NODE_OF(map->shards[1].replicas[0].id);
    assert_int_equal(apply(&map, command), TIDE_OK);
    assert_int_equal(map->shards[1].preferred, command.node);
    assert_int_equal(apply(&map, command), TIDE_END);
    for (command.node = 1; tide_cluster_shard_replica_on(&map->shards[1], command.node) != NULL;)
        command.node++;
    assert_int_equal(apply(&map, command), TIDE_ERR_INVALID);
    tide_cluster_map_free(map);
}

static enum tide_err join(struct tide_cluster_map **map, const Cluster__JoinRequest *request,
                          bool dead_is_replaced, uint32_t *node)
{
    struct tide_cluster_map *next = NULL;
    enum tide_err err =
        tide__join_apply(*map, request, dead_is_replaced, ask, NULL, node, &next, NULL);

    if (err == TIDE_OK && next != NULL) {
        assert_true(tide__cluster_map_follows(*map, next));
        tide_cluster_map_free(*map);
        *map = next;
    }
    return err;
}

/* Renews *map, and returns whether that has changed its version. */
static bool renew(struct tide_cluster_map **map, uint64_t term)
{
    struct tide_cluster_map *next;

    assert_int_equal(tide__map_renew(*map, term, &next), TIDE_OK);
    if (next == NULL)
        return false;
    assert_true(next->version > (*map)->version);
    tide_cluster_map_free(*map);
    *map = next;
    return true;
}

static void test_renew__gives_later_leaders_higher_versions(void **state)
{
    const struct tide_cluster_command give_up = {
        .what = TIDE_CLUSTER_DECOMMISSION, .node = 2, .force = true};
    const uint64_t first_term = 1700000000000, second_term = first_term + 3600000;
    struct tide_cluster_map *map = new_map(4), *copy;
    uint64_t version;

    (void)state;
    assert_true(renew(&map, first_term));
    assert_false(renew(&map, first_term));
    assert_int_equal(tide_cluster_map_copy(map, &copy), TIDE_OK);
    for (uint32_t i = 0; i < 100; i++)
        assert_int_equal(
            apply(&map,
                  (struct tide_cluster_command){
                      .what = i % 2 == 0 ? TIDE_CLUSTER_DRAIN : TIDE_CLUSTER_ACTIVATE, .node = 2}),
            TIDE_OK);
    /* The log is restored from the copy. */
    assert_true(renew(&copy, second_term));
    assert_true(copy->version > map->version);
    /* A node that was given up never has a higher version, even if it leads others later. */
    silent = 1u << 2;
    version = copy->version;
    assert_int_equal(apply(&copy, give_up), TIDE_OK);
    assert_true(copy->version > version + second_term);
    assert_false(renew(&copy, second_term));
    assert_true(renew(&copy, second_term + 1000));
    tide_cluster_map_free(copy);
    tide_cluster_map_free(map);
}

static void test_join__gives_one_id_for_one_token(void **state)
{
    struct tide_cluster_map *map = new_map(3);
    Cluster__JoinRequest request = {
        .token = 55, .level = TIDE_FORMAT_FIRST, .address = "new:1", .zone = "z"};
    uint64_t version;
    uint32_t node = 0;

    (void)state;
    assert_int_equal(join(&map, &request, false, &node), TIDE_OK);
    assert_int_equal(node, 4);
    version = map->version;
    node = 0;
    assert_int_equal(join(&map, &request, false, &node), TIDE_OK);
    assert_int_equal(node, 4);
    assert_true(map->version == version);
    request.token = 56; /* Another one at the address of a node that is alive. */
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_BUSY);
    silent = 1u << 4;
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_INVALID);
    assert_int_equal(join(&map, &request, true, &node), TIDE_ERR_UNAVAILABLE);
    dead = 1u << 4;
    assert_int_equal(join(&map, &request, true, &node), TIDE_OK);
    assert_int_equal(node, 5);
    assert_int_equal(tide_cluster_map_node(map, 4)->state, TIDE_NODE_REMOVED);
    request.token = 55; /* The old one is permanently removed. */
    assert_int_equal(join(&map, &request, true, &node), TIDE_ERR_INVALID);
    request.token = 0;
    assert_int_equal(join(&map, &request, true, &node), TIDE_ERR_INVALID);
    tide_cluster_map_free(map);
}

static void test_join__a_node_with_an_id_changes_its_address(void **state)
{
    struct tide_cluster_map *map = new_map(3);
    uint8_t id[16] = {7};
    Cluster__JoinRequest request = {.cluster_id = {16, id},
                                    .node = 2,
                                    .level = TIDE_FORMAT_FIRST + 1,
                                    .address = "moved:1",
                                    .zone = ""};
    uint32_t node = 0;

    (void)state;
    assert_int_equal(join(&map, &request, false, &node), TIDE_OK);
    assert_string_equal(map->nodes[1].address, "moved:1");
    assert_int_equal(map->nodes[1].level, TIDE_FORMAT_FIRST + 1);
    request.token = 9; /* Not the one it joined with. */
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_INVALID);
    request.token = 0;
    request.address = "node-3:1";
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_BUSY);
    id[0] = 8;
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_INVALID);
    tide_cluster_map_free(map);
}

static void test_join__forgets_decommissioned_nodes_when_there_is_no_room(void **state)
{
    struct tide_cluster_map *map = new_map(3);
    char address[32];
    Cluster__JoinRequest request = {.level = TIDE_FORMAT_FIRST, .address = address, .zone = ""};
    uint32_t node = 0;

    (void)state;
    for (uint32_t i = 4; i <= TIDE_CLUSTER_NODES_MAX; i++) {
        request.token = i;
        snprintf(address, sizeof(address), "node-%u:1", i);
        assert_int_equal(join(&map, &request, false, &node), TIDE_OK);
    }
    request.token = 1000;
    snprintf(address, sizeof(address), "one-more:1");
    assert_int_equal(join(&map, &request, false, &node), TIDE_ERR_LIMIT);
    map->nodes[100].state = TIDE_NODE_REMOVED;
    map->nodes[0].state = TIDE_NODE_REMOVED; /* Still has replicas. */
    assert_int_equal(join(&map, &request, false, &node), TIDE_OK);
    assert_int_equal(node, TIDE_CLUSTER_NODES_MAX + 1);
    assert_int_equal(map->node_count, TIDE_CLUSTER_NODES_MAX);
    assert_null(tide_cluster_map_node(map, 101));
    assert_non_null(tide_cluster_map_node(map, 1));
    tide_cluster_map_free(map);
}

static void test_join__refuses_a_program_that_does_not_read_what_is_written(void **state)
{
    struct tide_cluster_map *map = new_map(3);
    uint8_t id[16] = {7};
    Cluster__JoinRequest fresh = {
        .token = 55, .level = TIDE_FORMAT_FIRST + 1, .address = "new:1", .zone = ""};
    Cluster__JoinRequest known = {.cluster_id = {16, id},
                                  .node = 2,
                                  .level = TIDE_FORMAT_FIRST + 1,
                                  .address = "node-2:1",
                                  .zone = ""};
    uint32_t node = 0;

    (void)state;
    map->format.level = TIDE_FORMAT_FIRST + 2;
    assert_int_equal(join(&map, &fresh, false, &node), TIDE_ERR_INVALID);
    assert_int_equal(join(&map, &known, false, &node), TIDE_ERR_INVALID);
    fresh.level = known.level = TIDE_FORMAT_FIRST + 2;
    assert_int_equal(join(&map, &fresh, false, &node), TIDE_OK);
    assert_int_equal(join(&map, &known, false, &node), TIDE_OK);
    tide_cluster_map_free(map);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_command__drains_activates_and_decommissions),
        cmocka_unit_test(test_command__recreates_only_a_shard_without_a_quorum),
        cmocka_unit_test(test_command__notes_a_recovery),
        cmocka_unit_test(test_command__moves_and_leads),
        cmocka_unit_test(test_renew__gives_later_leaders_higher_versions),
        cmocka_unit_test(test_join__gives_one_id_for_one_token),
        cmocka_unit_test(test_join__a_node_with_an_id_changes_its_address),
        cmocka_unit_test(test_join__forgets_decommissioned_nodes_when_there_is_no_room),
        cmocka_unit_test(test_join__refuses_a_program_that_does_not_read_what_is_written),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
