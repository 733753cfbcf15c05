/* Placement on nodes whose memory and disks are limited, or that stay unhealthy. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_placement.h"
#include "support_rounds.h"

#include <stdio.h>
#include <stdlib.h>

#define MIB ((uint64_t)1 << 20)
#define GIB ((uint64_t)1 << 30)

static struct model model;

static uint32_t replicas_on(uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t s = 0; s < model.map->shard_count; s++)
        count += tide_cluster_shard_replica_on(&model.map->shards[s], node) != NULL;
    return count;
}

static uint32_t unplaced(enum tide_resource resource)
{
    uint32_t counts[TIDE_RESOURCES];

    assert_int_equal(tide_placement_unplaced(model.map, model.known, model.map->node_count, counts),
                     TIDE_OK);
    return counts[resource];
}

static bool is_overloaded(const Cluster__Report *report)
{
    return report->memory_bytes * 100 > report->memory_limit_bytes * 80 ||
           report->disk_free_bytes < report->disk_bytes / 10;
}

/* Ticks until nothing changes, and checks that no node becomes overloaded, not even while replicas
 * are on their way. Returns the number of moves. */
static uint32_t settle(void)
{
    const uint32_t first = model.map->next_replica;
    bool was_overloaded[MODEL_NODES_MAX] = {false};

    for (uint32_t tick = 0, quiet = 0; quiet < 7; tick++) {
        const uint64_t version = model.map->version;

        assert_true(tick < 20000);
        model_tick(&model);
        quiet = model.map->version == version ? quiet + 1 : 0;
        for (uint32_t n = 1; n < model.map->next_node; n++) {
            const bool is = is_overloaded(&model.nodes[n].report);

            if (is && tick > 0 && !was_overloaded[n])
                fail_msg("tick %u: node %u has become overloaded", tick, n);
            was_overloaded[n] = is;
        }
    }
    return model.map->next_replica - first;
}

/* Six nodes in three zones. Each has four replicas, and uses 60 % of its memory. */
static int six_nodes(void **state)
{
    (void)state;
    model_init(&model, 1, 6, 3, 8, 3);
    model_disks(&model, 100 * GIB, GIB);
    model.copy_bytes = GIB;
    model.dead_ticks = 5;
    for (uint32_t s = 0; s < 8; s++)
        model.disks[s].memory_bytes = 15 * GIB;
    for (uint32_t n = 1; n <= 6; n++)
        model.nodes[n].memory_limit = 100 * GIB;
    assert_int_equal(settle(), 0);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    model_deinit(&model);
    return 0;
}

static void test_capacity__repair_waits_for_memory(void **state)
{
    (void)state;
    model.nodes[6].up = false;
    settle();
    assert_int_equal(replicas_on(6), 1);
    assert_int_equal(unplaced(TIDE_RESOURCE_MEMORY), 1);
    assert_int_equal(unplaced(TIDE_RESOURCE_DISK), 0);
    model.nodes[model_join(&model, "zone-2")].memory_limit = 100 * GIB;
    settle();
    assert_int_equal(replicas_on(6), 0);
    assert_int_equal(replicas_on(7), 4);
    assert_int_equal(unplaced(TIDE_RESOURCE_MEMORY), 0);
}

static void test_capacity__a_drain_waits_for_disk_space(void **state)
{
    (void)state;
    for (uint32_t n = 1; n <= 6; n++)
        model.disk_bytes[n] = 5 * GIB;
    model_set_state(&model, 6, TIDE_NODE_DRAINING);
    settle();
    assert_int_equal(unplaced(TIDE_RESOURCE_DISK), 4);
}

static void test_capacity__a_huge_shard_moves_only_where_it_can_be_rewritten(void **state)
{
    const uint32_t node = TIDE_RAFT_NODE_OF(model.map->shards[0].replicas[0].id);
    const uint32_t zone_peer = (node + 2) % 6 + 1;

    (void)state;
    model.nodes[zone_peer].memory_limit = 1000 * GIB;
    model.disk_bytes[node] = 66 * GIB;
    model_write(&model, 0, 60 * GIB);
    settle();
    assert_non_null(tide_cluster_shard_replica_on(&model.map->shards[0], node));
    model.disk_bytes[zone_peer] = 140 * GIB;
    settle();
    assert_null(tide_cluster_shard_replica_on(&model.map->shards[0], node));
}

static void test_capacity__only_lasting_memory_pressure_moves_a_replica(void **state)
{
    (void)state;
    model.nodes[3].memory_limit = 200 * GIB;
    model.nodes[6].other_memory = 30 * GIB;
    assert_int_equal(settle(), 0);
    model.nodes[6].memory_pressure = true;
    assert_int_equal(settle(), 1);
    assert_int_equal(replicas_on(6), 3);
    model.nodes[6].other_memory = 15 * GIB; /* It would just fit again. */
    assert_int_equal(settle(), 0);
}

static void test_capacity__a_node_that_stays_unhealthy_is_replaced(void **state)
{
    (void)state;
    model.nodes[3].memory_limit = 200 * GIB;
    model.nodes[6].failed = true;
    settle();
    assert_int_equal(replicas_on(6), 0);
}

/* ---- Random clusters ---- */

/* Shards differ tenfold in both resources, and nodes are 40 to 98 % full of each. */
static void random_cluster(uint64_t seed, uint32_t nodes, uint32_t shards)
{
    model_init(&model, seed, nodes, 3, shards, 3);
    model_disks(&model, 1000000 * GIB, 0);
    model.copy_bytes = 20 * GIB;
    model.dead_ticks = 5;
    model.options.moves_max = nodes;
    for (uint32_t s = 0; s < shards; s++) {
        model_write(&model, s, (10 + model_random(&model, 90)) * GIB);
        model.disks[s].memory_bytes = (100 + model_random(&model, 900)) * MIB;
    }
    model_tick(&model);
    for (uint32_t n = 1; n <= nodes; n++) {
        struct model_node *node = &model.nodes[n];

        model.disk_bytes[n] = model_used(&model, n) * 100 / (40 + model_random(&model, 59));
        node->memory_limit = node->report.memory_bytes * 100 / (40 + model_random(&model, 59));
        node->memory_pressure = true;
    }
}

/* Nodes die, and large ones join until there are `nodes`. */
static void random_history(uint64_t seed, uint32_t nodes, uint32_t shards)
{
    const uint32_t first = nodes - 3 - nodes / 64 * 3, dying = 1 + nodes / 64;
    uint32_t moves, left = 0;

    random_cluster(seed, first, shards);
    for (uint32_t i = 0; i < dying; i++)
        model.nodes[1 + 3 * i].up = false; /* All are in one zone. */
    moves = settle();
    for (uint32_t i = 0; i < dying; i++)
        left += replicas_on(1 + 3 * i);
    assert_int_equal(left, unplaced(TIDE_RESOURCE_DISK) + unplaced(TIDE_RESOURCE_MEMORY));
    for (uint32_t i = first; i < nodes; i++) {
        char zone[16];

        snprintf(zone, sizeof(zone), "zone-%u", i % 3);
        model.nodes[model_join(&model, zone)].memory_limit = 1000 * GIB;
    }
    moves += settle();
    assert_true(model_is_well(&model));
    for (uint32_t n = 1; n <= nodes; n++)
        assert_false(model.nodes[n].up && is_overloaded(&model.nodes[n].report));
    assert_in_range(moves, 1, 3 * shards);
    /* Memory that comes and goes moves a few replicas once, and none back. */
    for (uint32_t round = 0; round < 4; round++) {
        for (uint32_t n = 1; n <= nodes; n++)
            model.nodes[n].other_memory = round % 2 == 0 ? model.nodes[n].memory_limit / 12 : 0;
        assert_true(settle() == 0 || round < 2);
    }
    if (nodes == TIDE_CLUSTER_NODES_MAX)
        print_message("seed %u: %u moves, %u maps\n", (unsigned)seed, moves, (unsigned)model.steps);
    model_deinit(&model);
}

static void test_capacity__unequal_nodes_converge_without_overload(void **state)
{
    const char *wanted = getenv("TIDE_PLACEMENT_SEEDS");
    const unsigned long seeds = wanted == NULL ? TEST_ROUNDS(16) : strtoul(wanted, NULL, 10);

    (void)state;
    for (uint32_t seed = 1; seed <= seeds; seed++)
        random_history(seed, 9 + seed % 16, 64);
}

static void test_capacity__so_does_the_largest_cluster(void **state)
{
    (void)state;
    if (!test_is_long())
        skip();
    random_history(1, TIDE_CLUSTER_NODES_MAX, 2048);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            test_capacity__a_huge_shard_moves_only_where_it_can_be_rewritten, six_nodes, stop),
        cmocka_unit_test_setup_teardown(test_capacity__repair_waits_for_memory, six_nodes, stop),
        cmocka_unit_test_setup_teardown(test_capacity__a_drain_waits_for_disk_space, six_nodes,
                                        stop),
        cmocka_unit_test_setup_teardown(test_capacity__only_lasting_memory_pressure_moves_a_replica,
                                        six_nodes, stop),
        cmocka_unit_test_setup_teardown(test_capacity__a_node_that_stays_unhealthy_is_replaced,
                                        six_nodes, stop),
        cmocka_unit_test(test_capacity__unequal_nodes_converge_without_overload),
        cmocka_unit_test(test_capacity__so_does_the_largest_cluster),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
