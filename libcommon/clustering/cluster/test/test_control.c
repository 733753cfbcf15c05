/* Clusters of several ingesters in one process: bootstrap, joining, commands, restarts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "control/control_private.h"
#include "support_cluster.h"

#include "tide/base/clock.h"
#include "tide/raft/node.h"

#include <stdio.h>
#include <unistd.h>

#define LONG_MS 60000

static void up_all(struct rig *rig, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        rig_up(rig, i);
    for (uint32_t i = 0; i < count; i++)
        assert_int_equal(rig_joined(rig, i), TIDE_OK);
}

static bool group0_has_begun(const struct tide_cluster_map *map)
{
    for (uint32_t i = 0; i < map->control.replica_count; i++)
        if (map->control.replicas[i].state != TIDE_REPLICA_VOTER)
            return false;
    return true;
}

static struct tide_cluster_status status_of(struct rig *rig, uint32_t index)
{
    struct tide_cluster_status status;
    struct tide_diag diag = {""};

    if (tide_cluster_status(rig->nodes[index].view, LONG_MS, &status, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    return status;
}

static enum tide_err command(struct rig *rig, uint32_t index, struct tide_cluster_command what,
                             struct tide_diag *diag)
{
    diag->text[0] = 0;
    return tide_cluster_command(rig->nodes[index].view, &what, LONG_MS, diag);
}

static void test_control__one_seed_is_a_cluster(void **state)
{
    struct rig rig;
    struct tide_cluster_status status;

    (void)state;
    rig_init(&rig, 1, 4);
    up_all(&rig, 1);
    assert_int_equal(rig.nodes[0].identity.node, 1);
    assert_int_equal(rig_leader_wait(&rig, 0, LONG_MS), 1);
    status = status_of(&rig, 0);
    assert_int_equal(status.known->control_leader, 1);
    assert_int_equal(status.known->n_nodes, 1);
    assert_int_equal(status.map->shard_count, 4);
    tide_cluster_status_deinit(&status);
    rig_deinit(&rig);
}

/* Reports take long while the control leader is halted. */
static void test_control__a_node_stops_although_reports_take_long(void **state)
{
    struct rig rig;

    (void)state;
    rig_init(&rig, 1, 4);
    rig.report_ms = 600;
    up_all(&rig, 1);
    rig_deinit(&rig);
}

static void test_control__three_seeds_begin_once_all_are_there(void **state)
{
    struct rig rig;
    struct tide_cluster_status status;
    uint64_t seed;

    (void)state;
    rig_init(&rig, 3, 16);
    rig_up(&rig, 0);
    rig_up(&rig, 1);
    rig_sleep_ms(1500);
    /* Two of three seeds do not bootstrap a cluster. */
    assert_false(rig_has_identity(&rig, 0));
    assert_false(rig_has_identity(&rig, 1));
    rig_up(&rig, 2);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
    seed = rig.nodes[0].identity.seed;
    for (uint32_t i = 0; i < 3; i++) {
        assert_memory_equal(rig.nodes[i].identity.cluster_id, rig.nodes[0].identity.cluster_id, 16);
        assert_true(rig.nodes[i].identity.seed == seed);
        assert_true(rig.nodes[i].identity.node >= 1 && rig.nodes[i].identity.node <= 3);
        for (uint32_t j = 0; j < i; j++)
            assert_true(rig.nodes[i].identity.node != rig.nodes[j].identity.node);
    }
    for (uint32_t i = 0; i < 3; i++)
        assert_int_not_equal(rig_leader_wait(&rig, i, LONG_MS), 0);
    /* Any node returns the status; all report to the one that leads. */
    for (uint32_t i = 0; i < 3; i++) {
        uint32_t alive = 0;
        size_t processes = 0;

        for (int tries = 0; tries < 1000 && (alive < 3 || processes < 3); tries++) {
            status = status_of(&rig, i);
            alive = 0;
            for (uint32_t j = 0; j < status.known->n_nodes; j++)
                alive += status.known->nodes[j]->alive != 0;
            processes = status.known->n_processes;
            tide_cluster_status_deinit(&status);
            rig_sleep_ms(50);
        }
        assert_int_equal(alive, 3);
        assert_int_equal(processes, 3);
    }
    rig_deinit(&rig);
}

static bool has_four_full_nodes(const struct tide_cluster_map *map)
{
    uint32_t most = 0, least = UINT32_MAX;

    for (uint32_t s = 0; s < map->shard_count; s++)
        for (uint32_t i = 0; i < map->shards[s].replica_count; i++)
            if (map->shards[s].replica_count != 3 ||
                map->shards[s].replicas[i].state == TIDE_REPLICA_JOINING)
                return false;
    for (uint32_t n = 0; n < map->node_count; n++) {
        uint32_t load = 0;

        if (map->nodes[n].state != TIDE_NODE_ACTIVE)
            continue;
        for (uint32_t s = 0; s < map->shard_count; s++)
            load += tide_cluster_shard_replica_on(&map->shards[s], map->nodes[n].id) != NULL;
        most = load > most ? load : most;
        least = load < least ? load : least;
    }
    return map->node_count == 4 && most - least <= 1;
}

static bool first_is_drained(const struct tide_cluster_map *map)
{
    return map->nodes[0].state == TIDE_NODE_DRAINED && map->control.replica_count == 3 &&
           tide_cluster_shard_replica_on(&map->control, 1) == NULL;
}

static bool first_is_removed(const struct tide_cluster_map *map)
{
    return map->nodes[0].state == TIDE_NODE_REMOVED;
}

/* Which index has a node's id. */
static uint32_t index_of(const struct rig *rig, uint32_t node)
{
    for (uint32_t i = 0; i < RIG_NODES_MAX; i++)
        if (rig->nodes[i].env != NULL && rig->nodes[i].identity.node == node)
            return i;
    return UINT32_MAX;
}

static void test_control__a_later_node_joins_is_filled_and_another_drains(void **state)
{
    struct rig rig;
    struct tide_diag diag;
    uint32_t first;

    (void)state;
    rig_init(&rig, 3, 16);
    up_all(&rig, 3);
    rig_up(&rig, 3);
    assert_int_equal(rig_joined(&rig, 3), TIDE_OK);
    assert_int_equal(rig.nodes[3].identity.node, 4);
    assert_true(rig_map_wait(&rig, 3, has_four_full_nodes, LONG_MS));
    first = index_of(&rig, 1);
    assert_int_equal(
        command(&rig, first,
                (struct tide_cluster_command){.what = TIDE_CLUSTER_DECOMMISSION, .node = 1}, &diag),
        TIDE_ERR_INVALID);
    assert_non_null(strstr(diag.text, "drain it first"));
    assert_int_equal(command(&rig, 3,
                             (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = 1},
                             &diag),
                     TIDE_OK);
    /* Group 0 moves with the shards: its leader changes its own members. */
    assert_true(rig_map_wait(&rig, 3, first_is_drained, LONG_MS));
    assert_int_equal(
        command(&rig, 3,
                (struct tide_cluster_command){.what = TIDE_CLUSTER_DECOMMISSION, .node = 1}, &diag),
        TIDE_OK);
    assert_true(rig_map_wait(&rig, 3, first_is_removed, LONG_MS));
    assert_true(rig_map_wait(&rig, first, first_is_removed, LONG_MS));
    /* It cannot join again with its old identity. */
    rig_down(&rig, first);
    rig_up(&rig, first);
    assert_int_equal(rig_joined(&rig, first), TIDE_ERR_INVALID);
    assert_non_null(strstr(rig.nodes[first].diag.text, "decommissioned"));
    /* With an empty directory it is a new node, at the same address. */
    rig_down(&rig, first);
    rig_forget(&rig, first);
    rig_up(&rig, first);
    assert_int_equal(rig_joined(&rig, first), TIDE_OK);
    assert_int_equal(rig.nodes[first].identity.node, 5);
    rig_deinit(&rig);
}

static void test_control__all_nodes_restart_with_what_they_were(void **state)
{
    struct rig rig;
    uint32_t ids[3];
    uint64_t version;
    struct tide_cluster_status status;
    struct tide_diag diag;

    (void)state;
    rig_init(&rig, 3, 8);
    up_all(&rig, 3);
    assert_int_equal(command(&rig, 0,
                             (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = 2},
                             &diag),
                     TIDE_OK);
    status = status_of(&rig, 0);
    version = status.map->version;
    assert_true(version > 1);
    tide_cluster_status_deinit(&status);
    for (uint32_t i = 0; i < 3; i++) {
        ids[i] = rig.nodes[i].identity.node;
        rig_down(&rig, i);
        rig.nodes[i].identity.node = 0;
    }
    up_all(&rig, 3);
    for (uint32_t i = 0; i < 3; i++)
        assert_int_equal(rig.nodes[i].identity.node, ids[i]);
    status = status_of(&rig, 2);
    assert_true(status.map->version >= version);
    assert_int_equal(status.map->nodes[1].state, TIDE_NODE_DRAINING);
    tide_cluster_status_deinit(&status);
    rig_deinit(&rig);
}

static void test_control__the_cluster_goes_on_without_its_leader(void **state)
{
    struct rig rig;
    uint32_t leader, index, other;
    struct tide_cluster_status status;
    struct tide_diag diag;
    int64_t began_ms;

    (void)state;
    rig_init(&rig, 3, 8);
    up_all(&rig, 3);
    leader = rig_leader_wait(&rig, 0, LONG_MS);
    index = index_of(&rig, leader);
    other = index == 0 ? 1 : 0;
    assert_true(rig_map_wait(&rig, other, group0_has_begun, LONG_MS));
    rig_down(&rig, index);
    began_ms = tide_clock_mono_ms();
    assert_int_equal(
        command(&rig, other,
                (struct tide_cluster_command){.what = TIDE_CLUSTER_DRAIN, .node = leader}, &diag),
        TIDE_OK);
    print_message("orders again after %d ms\n", (int)(tide_clock_mono_ms() - began_ms));
    status = status_of(&rig, other);
    assert_int_equal(status.known->n_processes,
                     3); /* The lost ingester stays listed, because it is in the map. */
    tide_cluster_status_deinit(&status);
    rig_deinit(&rig);
}

static char moved_to[64];
static uint32_t moved_node;

static bool has_moved(const struct tide_cluster_map *map)
{
    return strcmp(tide_cluster_map_node(map, moved_node)->address, moved_to) == 0;
}

/* Starts three nodes, and stops the last one, which moves. */
static void begin_move(struct rig *rig)
{
    rig_init(rig, 3, 8);
    up_all(rig, 3);
    moved_node = rig->nodes[2].identity.node;
    rig_down(rig, 2);
}

static void test_control__a_node_may_come_back_at_another_address(void **state)
{
    struct rig rig;

    (void)state;
    begin_move(&rig);
    rig.seed_count = 2; /* Its old address is no seed's any more. */
    rig_move(&rig, 2);
    snprintf(moved_to, sizeof(moved_to), "%s", rig.nodes[2].address);
    rig_up(&rig, 2);
    assert_int_equal(rig_joined(&rig, 2), TIDE_OK);
    assert_int_equal(rig.nodes[2].identity.node, moved_node);
    assert_true(rig_map_wait(&rig, 0, has_moved, LONG_MS));
    rig_deinit(&rig);
}

/* Usually it is the one that started later, unless the other one was slow to respond to it. */
static void one_is_excluded_wait(struct rig *rig, uint32_t a, uint32_t b)
{
    struct tide_diag why;

    while (!tide_cluster_view_excluded(rig->nodes[a].view, &why) &&
           !tide_cluster_view_excluded(rig->nodes[b].view, &why))
        rig_sleep_ms(5);
    assert_non_null(strstr(why.text, "is a copy of the data directory of node"));
}

static void test_control__two_with_the_same_directory_do_not_both_take_part(void **state)
{
    struct rig rig;

    (void)state;
    begin_move(&rig);
    rig_copy(&rig, 2, 3);
    snprintf(moved_to, sizeof(moved_to), "%s", rig.nodes[3].address);
    rig_up(&rig, 2);
    assert_int_equal(rig_joined(&rig, 2), TIDE_OK);
    rig_up(&rig, 3);
    one_is_excluded_wait(&rig, 2, 3);
    rig_down(&rig, 3);
    rig_down(&rig, 2);
    /* The copy may take its place, and then the other one may not. */
    rig_up(&rig, 3);
    assert_true(rig_map_wait(&rig, 0, has_moved, LONG_MS));
    rig_up(&rig, 2);
    one_is_excluded_wait(&rig, 3, 2);
    rig_deinit(&rig);
}

static void test_control__a_node_that_lost_its_directory_waits_to_be_given_up(void **state)
{
    struct rig rig;
    uint32_t id;
    struct tide_diag diag;

    (void)state;
    rig_init(&rig, 3, 8);
    rig.dead_after_ms = 600000;
    up_all(&rig, 3);
    id = rig.nodes[2].identity.node;
    rig_down(&rig, 2);
    rig_forget(&rig, 2);
    rig.nodes[2].identity.node = 0;
    rig_up(&rig, 2);
    rig_sleep_ms(4000);
    assert_false(rig_has_identity(&rig, 2));
    assert_int_equal(command(&rig, 0,
                             (struct tide_cluster_command){
                                 .what = TIDE_CLUSTER_DECOMMISSION, .node = id, .force = true},
                             &diag),
                     TIDE_OK);
    assert_int_equal(rig_joined(&rig, 2), TIDE_OK);
    assert_int_equal(rig.nodes[2].identity.node, 4);
    rig_deinit(&rig);
}

static uint64_t lost_replica;

static bool lost_is_replaced(const struct tide_cluster_map *map)
{
    const struct tide_cluster_replica *now =
        tide_cluster_shard_replica_on(&map->control, TIDE_RAFT_NODE_OF(lost_replica));

    return map->control.replica_count == 3 && now != NULL && now->id != lost_replica &&
           now->state == TIDE_REPLICA_VOTER;
}

/* Its replica of group 0 has voted, so it must not begin again with an empty log. */
static void test_control__a_node_that_lost_its_log_gets_a_new_replica(void **state)
{
    const struct tide_cluster_map *map;
    struct rig rig;

    (void)state;
    rig_init(&rig, 3, 8);
    up_all(&rig, 3);
    assert_true(rig_map_wait(&rig, 0, group0_has_begun, LONG_MS));
    map = tide_cluster_view_map(rig.nodes[0].view);
    lost_replica = tide_cluster_shard_replica_on(&map->control, rig.nodes[2].identity.node)->id;
    tide_cluster_view_release(rig.nodes[0].view, map);
    rig_down(&rig, 2);
    rig_forget_log(&rig, 2);
    rig_up(&rig, 2);
    assert_int_equal(rig_joined(&rig, 2), TIDE_OK);
    assert_true(rig_map_wait(&rig, 0, lost_is_replaced, LONG_MS));
    rig_deinit(&rig);
}

static uint32_t dead_node;

static bool dead_is_replaced(const struct tide_cluster_map *map)
{
    if (tide_cluster_shard_replica_on(&map->control, dead_node) != NULL ||
        map->control.replica_count != 3)
        return false;
    for (uint32_t s = 0; s < map->shard_count; s++)
        if (tide_cluster_shard_replica_on(&map->shards[s], dead_node) != NULL ||
            map->shards[s].replica_count != 3)
            return false;
    return true;
}

static void test_control__a_dead_node_is_replaced_in_group_0_too(void **state)
{
    struct rig rig;
    struct tide_cluster_status status;
    struct tide_diag diag;

    (void)state;
    rig_init(&rig, 4, 8);
    rig.dead_after_ms = 4000;
    up_all(&rig, 4);
    /* The node that is lost is the leader of group 0. */
    status = status_of(&rig, 0);
    dead_node = status.known->control_leader;
    tide_cluster_status_deinit(&status);
    rig_down(&rig, index_of(&rig, dead_node));
    for (uint32_t i = 0; i < 4; i++)
        if (rig.nodes[i].env != NULL)
            assert_true(rig_map_wait(&rig, i, dead_is_replaced, LONG_MS));
    /* The new members carry it on: another may go now. */
    for (uint32_t i = 0; i < 4; i++)
        if (rig.nodes[i].env != NULL && rig_leader_wait(&rig, i, LONG_MS) != 0) {
            rig_down(&rig, i);
            break;
        }
    for (uint32_t i = 4; i-- > 0;)
        if (rig.nodes[i].env != NULL) {
            assert_int_equal(
                command(&rig, i,
                        (struct tide_cluster_command){
                            .what = TIDE_CLUSTER_DECOMMISSION, .node = dead_node, .force = true},
                        &diag),
                TIDE_OK);
            break;
        }
    rig_deinit(&rig);
}

static void test_control__beginning_goes_on_after_stops_at_any_moment(void **state)
{
    (void)state;
    for (int round = 0; round < 6; round++) {
        struct rig rig;

        rig_init(&rig, 3, 4);
        for (uint32_t i = 0; i < 3; i++)
            rig_up(&rig, i);
        /* Each is stopped some time into it, and started again. */
        for (uint32_t i = 0; i < 3; i++) {
            rig_sleep_ms(40 * round);
            rig_down(&rig, (i + (uint32_t)round) % 3);
            rig_up(&rig, (i + (uint32_t)round) % 3);
        }
        for (uint32_t i = 0; i < 3; i++) {
            assert_int_equal(rig_joined(&rig, i), TIDE_OK);
            assert_memory_equal(rig.nodes[i].identity.cluster_id, rig.nodes[0].identity.cluster_id,
                                16);
        }
        assert_int_not_equal(rig_leader_wait(&rig, 0, LONG_MS), 0);
        rig_deinit(&rig);
    }
}

static void test_control__seeds_that_differ_begin_nothing(void **state)
{
    struct rig rig;

    (void)state;
    rig_init(&rig, 2, 4);
    rig_up(&rig, 0);
    rig.seed_count = 1;
    rig_up(&rig, 1);
    rig_sleep_ms(1500);
    assert_false(rig_has_identity(&rig, 0));
    assert_false(rig_has_identity(&rig, 1));
    rig_deinit(&rig);
}

/* Seeds whose other settings differ form one cluster, with the settings of the first seed. */
static void test_control__who_begins_says_how_many_shards(void **state)
{
    struct rig rig;
    uint32_t first;

    (void)state;
    rig_init(&rig, 2, 4);
    first = strcmp(rig.seeds[0], rig.seeds[1]) < 0 ? 0 : 1;
    rig_up(&rig, first);
    rig.shard_count = 5;
    rig_up(&rig, 1 - first);
    for (uint32_t i = 0; i < 2; i++) {
        const struct tide_cluster_map *map;

        assert_int_equal(rig_joined(&rig, i), TIDE_OK);
        map = tide_cluster_view_map(rig.nodes[i].view);
        assert_int_equal(map->shard_count, 4);
        tide_cluster_view_release(rig.nodes[i].view, map);
    }
    rig_deinit(&rig);
}

/* The first map of the seeds, whose order is that of their addresses. */
static void first_map(const struct rig *rig, struct tide_buf *out)
{
    struct tide_cluster_node nodes[RIG_NODES_MAX] = {{.id = 1}};
    static const uint8_t cluster_id[16] = {1};
    struct tide_cluster_map *map;

    for (uint32_t i = 0; i < rig->seed_count; i++) {
        uint32_t at = 0;

        for (uint32_t j = 0; j < rig->seed_count; j++)
            at += strcmp(rig->seeds[j], rig->seeds[i]) < 0;
        nodes[at].id = at + 1;
        snprintf(nodes[at].address, sizeof(nodes[at].address), "%s", rig->seeds[i]);
    }
    assert_int_equal(
        tide_placement_initial(nodes, rig->seed_count, rig->shard_count, 3, cluster_id, 1, &map),
        TIDE_OK);
    tide_cluster_map_encode(map, out);
    tide_cluster_map_free(map);
}

/* Its server waits for all responses before it stops. */
static void test_control__a_seed_that_stops_answers_who_begins(void **state)
{
    struct rig rig;
    struct rig_node *node;
    struct tide_rpc_channel *channel;
    struct tide_buf request = {0}, response = {0};
    enum tide_err err = TIDE_ERR_UNAVAILABLE;
    uint32_t index;

    (void)state;
    rig_init(&rig, 2, 4);
    index = strcmp(rig.seeds[0], rig.seeds[1]) < 0; /* The other one begins. */
    node = &rig.nodes[index];
    rig_up(&rig, index);
    atomic_store(&node->stop, true);
    assert_int_equal(rig_joined(&rig, index), TIDE_ERR_CANCELED);
    assert_int_equal(tide_rpc_channel_new(node->env, node->address, &channel), TIDE_OK);
    /* The connection is made first. */
    for (int tries = 0; err != TIDE_OK && tries < 100; tries++) {
        tide_buf_byte(&request, 1);
        err = tide_rpc_call_wait(channel, TIDE__CLUSTER_HELLO, &request, LONG_MS, &response, NULL);
        tide_buf_deinit(&request);
        tide_buf_deinit(&response);
        rig_sleep_ms(50);
    }
    assert_int_equal(err, TIDE_OK);
    first_map(&rig, &request);
    assert_int_equal(
        tide_rpc_call_wait(channel, TIDE__CLUSTER_BOOTSTRAP, &request, 5000, &response, NULL),
        TIDE_ERR_UNAVAILABLE);
    tide_buf_deinit(&request);
    tide_buf_deinit(&response);
    tide_rpc_channel_free(channel);
    rig_deinit(&rig);
}

/* Plans a recovery without two nodes until the result is the wanted one. */
static void plan(struct rig *rig, const uint32_t lost[2], enum tide_err wanted,
                 struct tide_recovery *out)
{
    const int64_t until_ms = tide_clock_mono_ms() + LONG_MS;
    struct tide_diag diag;
    enum tide_err err;

    do { /* A node that has just begun to listen may not be found at once. */
        diag.text[0] = '\0';
        err = tide_recovery_plan(rig->nodes[0].view, lost, 2, out, &diag);
        if (err != wanted)
            tide_recovery_deinit(out);
    } while (err != wanted && tide_clock_mono_ms() < until_ms);
    if (err != wanted)
        fail_msg("%s: %s", tide_err_text(err), diag.text);
}

/* Ingesters respond before they have opened their logs, which may take minutes. Their samples are
 * not lost, and must not be given up. */
static void test_control__a_node_that_still_starts_is_not_lost(void **state)
{
    struct tide_recovery recovery;
    uint32_t numbers[3]; /* Nodes that start write their identity. */
    struct rig rig;

    (void)state;
    rig_init(&rig, 3, 1);
    up_all(&rig, 3);
    assert_int_not_equal(rig_leader_wait(&rig, 0, LONG_MS), 0);
    for (uint32_t i = 0; i < 3; i++)
        assert_true(rig_map_wait(&rig, i, group0_has_begun, LONG_MS));
    for (uint32_t i = 0; i < 3; i++) {
        rig_down(&rig, i);
        numbers[i] = rig.nodes[i].identity.node;
    }
    atomic_store(&rig.nodes[0].held_until_ms, tide_clock_mono_ms() + 1000);
    rig_up(&rig, 0);
    plan(&rig, numbers + 1, TIDE_OK, &recovery);
    assert_int_equal(recovery.count, 1);
    assert_int_equal(recovery.steps[0].node, numbers[0]);
    tide_recovery_deinit(&recovery);

    atomic_store(&rig.nodes[1].held_until_ms, INT64_MAX);
    rig_up(&rig, 1);
    plan(&rig, numbers + 1, TIDE_ERR_INVALID, &recovery);
    tide_recovery_deinit(&recovery);

    /* An empty node at the same address is another one. */
    rig_down(&rig, 1);
    rig_forget(&rig, 1);
    rig_up(&rig, 1);
    plan(&rig, numbers + 1, TIDE_OK, &recovery);
    assert_int_equal(recovery.count, 1);
    tide_recovery_deinit(&recovery);
    rig_deinit(&rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_control__one_seed_is_a_cluster),
        cmocka_unit_test(test_control__a_node_stops_although_reports_take_long),
        cmocka_unit_test(test_control__three_seeds_begin_once_all_are_there),
        cmocka_unit_test(test_control__a_later_node_joins_is_filled_and_another_drains),
        cmocka_unit_test(test_control__all_nodes_restart_with_what_they_were),
        cmocka_unit_test(test_control__the_cluster_goes_on_without_its_leader),
        cmocka_unit_test(test_control__a_node_may_come_back_at_another_address),
        cmocka_unit_test(test_control__two_with_the_same_directory_do_not_both_take_part),
        cmocka_unit_test(test_control__a_node_that_lost_its_directory_waits_to_be_given_up),
        cmocka_unit_test(test_control__a_node_that_lost_its_log_gets_a_new_replica),
        cmocka_unit_test(test_control__a_dead_node_is_replaced_in_group_0_too),
        cmocka_unit_test(test_control__beginning_goes_on_after_stops_at_any_moment),
        cmocka_unit_test(test_control__seeds_that_differ_begin_nothing),
        cmocka_unit_test(test_control__who_begins_says_how_many_shards),
        cmocka_unit_test(test_control__a_seed_that_stops_answers_who_begins),
        cmocka_unit_test(test_control__a_node_that_still_starts_is_not_lost),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
