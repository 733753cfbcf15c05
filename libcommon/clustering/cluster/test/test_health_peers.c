#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "health_peers_private.h"
#include "support_map.h"

/* Returns the peers of a node as bits. */
static unsigned peers_of(const struct tide_cluster_map *map, uint32_t node)
{
    uint32_t peers[TIDE_RAFT_PEERS_MAX];
    const uint32_t count = tide__health_peers(map, node, peers);
    unsigned bits = 0;

    for (uint32_t i = 0; i < count; i++)
        bits |= 1u << (tide_cluster_map_node(map, peers[i]) - map->nodes);
    return bits;
}

static void test_health_peers__are_the_copyset_or_else_the_neighbors(void **state)
{
    struct tide_cluster_node nodes[8] = {{0}};
    struct tide_cluster_shard shards[2] = {{0}};
    struct tide_cluster_map map = {
        .replication = 3, .node_count = 8, .nodes = nodes, .shard_count = 2, .shards = shards};

    (void)state;
    for (uint32_t i = 0; i < 8; i++)
        nodes[i].id = i + 1;
    for (uint32_t i = 0; i < 6; i++)
        shards[i / 3].replicas[shards[i / 3].replica_count++].id = TIDE_RAFT_REPLICA(i + 1, i + 1);
    nodes[7].state = TIDE_NODE_REMOVED;
    assert_int_equal(peers_of(&map, 2), 0x05);
    assert_int_equal(peers_of(&map, 4), 0x30);
    assert_int_equal(peers_of(&map, 7), 0x21); /* It has no replica. */
    assert_int_equal(peers_of(&map, 1), 0x46);
    assert_int_equal(peers_of(&map, 8), 0);
    assert_int_equal(peers_of(&map, 9), 0);
    map.replication = 2;
    assert_int_equal(peers_of(&map, 2), 0);
}

static void test_health_peers__are_symmetric(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 100; seed++) {
        struct tide_cluster_map *map = support_map(seed);

        for (uint32_t a = 0; a < map->node_count; a++) {
            const unsigned peers = peers_of(map, map->nodes[a].id);

            assert_int_equal(peers >> a & 1, 0);
            for (uint32_t b = 0; b < a; b++)
                assert_int_equal(peers >> b & 1, peers_of(map, map->nodes[b].id) >> a & 1);
        }
        tide_cluster_map_free(map);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_health_peers__are_the_copyset_or_else_the_neighbors),
        cmocka_unit_test(test_health_peers__are_symmetric),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
