#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_map.h"

#include "map_private.h"

#include "tide/raft/node.h"

#include <stdio.h>

uint64_t support_random(uint64_t *state, uint64_t bound)
{
    uint64_t z = *state += 0x9e3779b97f4a7c15ULL;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
    return (z ^ (z >> 31)) % bound;
}

static void shard_fill(struct tide_cluster_map *map, struct tide_cluster_shard *shard,
                       uint64_t *state)
{
    bool initial = false;

    for (uint32_t n = 0; n < map->node_count && shard->replica_count < 5; n++) {
        struct tide_cluster_replica *replica = &shard->replicas[shard->replica_count];

        if (support_random(state, 2) == 0)
            continue;
        shard->replica_count++;
        replica->id = TIDE_RAFT_REPLICA(map->nodes[n].id, map->next_replica++);
        replica->state = (enum tide_replica_state)support_random(state, 4);
        if (replica->state == TIDE_REPLICA_INITIAL || replica->state == TIDE_REPLICA_VOTER)
            replica->replaced = support_random(state, 4) == 0;
        if (replica->state == TIDE_REPLICA_INITIAL) {
            shard->initial[shard->initial_count++] = replica->id;
            initial = true;
        }
        if (support_random(state, 3) == 0)
            shard->preferred = map->nodes[n].id;
        shard->copyset = map->nodes[n].copyset;
    }
    if (initial && support_random(state, 2) == 0)
        shard->initial[shard->initial_count++] = TIDE_RAFT_REPLICA(1, map->next_replica++);
}

struct tide_cluster_map *support_map(uint64_t seed)
{
    uint64_t state = seed;
    struct tide_cluster_map *map;

    assert_int_equal(tide__cluster_map_new((uint32_t)support_random(&state, 12),
                                           (uint32_t)support_random(&state, 40), &map),
                     TIDE_OK);
    map->version = 1 + support_random(&state, UINT64_MAX - 1);
    map->identity_seed = support_random(&state, UINT64_MAX);
    map->replication = 1 + (uint32_t)support_random(&state, 5);
    map->store_id = support_random(&state, UINT64_MAX);
    if (support_random(&state, 2) == 0)
        tide_buf_str(&map->settings, "blocks.store=/mnt/blocks\nretention=30d\n");
    if (support_random(&state, 3) == 0) {
        tide_buf_str(&map->previous_store, "blocks.store=s3://before\n");
        map->previous_store_id = 1 + support_random(&state, 1000);
    }
    map->next_node = 1;
    map->next_replica = 1 + (uint32_t)support_random(&state, 100000);
    for (uint32_t i = 0; i < sizeof(map->cluster_id); i++)
        map->cluster_id[i] = (uint8_t)support_random(&state, 256);
    for (uint32_t i = 0; i < map->node_count; i++) {
        struct tide_cluster_node *node = &map->nodes[i];

        node->id = map->next_node + (uint32_t)support_random(&state, 300);
        map->next_node = node->id + 1;
        node->state = (enum tide_node_state)support_random(&state, 4);
        /* Nothing listens there, and no name is looked up. */
        snprintf(node->address, sizeof(node->address), "127.0.0.1:%u", 1 + i);
        if (support_random(&state, 2) == 0)
            snprintf(node->zone, sizeof(node->zone), "zone-%u", i % 3);
        node->level = 1 + (uint32_t)support_random(&state, 3);
        node->copyset = i % 4;
        node->token = support_random(&state, UINT64_MAX);
    }
    shard_fill(map, &map->control, &state);
    for (uint32_t i = 0; i < map->shard_count; i++)
        shard_fill(map, &map->shards[i], &state);
    return map;
}
