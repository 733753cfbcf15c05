/* Placement against a model cluster that obeys it, at once or late, while nodes come, go and die.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_placement.h"
#include "support_rounds.h"

#include "tide/base/mem.h"
#include "tide/raft/node.h"

#include <stdio.h>
#include <stdlib.h>

static void assert_even(const struct model *model)
{
    uint32_t load_gap, lead_gap;

    model_spread(model, &load_gap, &lead_gap);
    assert_true(load_gap <= 1);
    assert_true(lead_gap <= 1);
}

/* Every shard has the voters it should, and nothing is under way. */
static void assert_full(const struct model *model, uint32_t replicas)
{
    for (uint32_t s = 0; s < model->map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &model->map->shards[s];

        assert_int_equal(shard->replica_count, replicas);
        assert_int_equal(model->groups[s].member_count, replicas);
        for (uint32_t i = 0; i < replicas; i++) {
            assert_true(shard->replicas[i].state == TIDE_REPLICA_INITIAL ||
                        shard->replicas[i].state == TIDE_REPLICA_VOTER);
            assert_false(shard->replicas[i].replaced);
            assert_true(model->groups[s].members[i].voter);
        }
        assert_true(shard->preferred != 0);
    }
}

/* Returns with how many others the node with the most peers shares a shard. */
static uint32_t most_peers(const struct tide_cluster_map *map)
{
    uint64_t peers[MODEL_NODES_MAX] = {0};
    uint32_t most = 0;

    for (uint32_t s = 0; s < map->shard_count; s++)
        for (uint32_t i = 0; i < map->shards[s].replica_count; i++)
            for (uint32_t j = 0; j < map->shards[s].replica_count; j++)
                peers[TIDE_RAFT_NODE_OF(map->shards[s].replicas[i].id)] |=
                    (uint64_t)(i != j) << TIDE_RAFT_NODE_OF(map->shards[s].replicas[j].id);
    for (uint32_t n = 0; n < MODEL_NODES_MAX; n++)
        if ((uint32_t)__builtin_popcountll(peers[n]) > most)
            most = (uint32_t)__builtin_popcountll(peers[n]);
    return most;
}

static void test_placement__initial_is_even(void **state)
{
    (void)state;
    for (uint32_t nodes = 1; nodes <= 26; nodes++)
        for (uint32_t shards = 1; shards <= 129; shards += 32) {
            uint32_t load_gap, lead_gap, replicas = nodes < 3 ? nodes : 3;
            struct model model;

            model_init(&model, 1, nodes, 0, shards, 3);
            assert_full(&model, replicas);
            model_spread(&model, &load_gap, &lead_gap);
            assert_true(load_gap <= 1);
            if (shards > 1)
                assert_true(lead_gap <= 1);
            assert_true(most_peers(model.map) <= 2 + nodes % 3);
            assert_int_equal(model.map->control.replica_count, nodes >= 7 ? 5 : replicas);
            model_deinit(&model);
        }
}

static void test_placement__initial_spreads_over_zones(void **state)
{
    (void)state;
    for (uint32_t nodes = 3; nodes <= 12; nodes++) {
        struct model model;
        uint32_t load_gap, lead_gap;

        model_init(&model, 1, nodes, 3, 64, 3);
        for (uint32_t s = 0; s < 64; s++) {
            uint32_t zones = 0;

            for (uint32_t i = 0; i < 3; i++)
                zones |= 1u << (TIDE_RAFT_NODE_OF(model.map->shards[s].replicas[i].id) - 1) % 3;
            assert_int_equal(zones, 7);
        }
        model_spread(&model, &load_gap, &lead_gap);
        if (nodes % 3 == 0)
            assert_true(load_gap <= 1);
        assert_true(most_peers(model.map) <= 2 + nodes % 3);
        model_deinit(&model);
    }
}

/* The only changes record that the replicas have reported their start, once for each. */
static void test_placement__a_new_cluster_has_nothing_to_do(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 1, 5, 0, 64, 3);
    model.nodes[4].up = false;
    for (int i = 0; i < 3; i++)
        model_tick(&model);
    for (uint32_t s = 0; s < 64; s++) {
        const struct tide_cluster_shard *shard = &model.map->shards[s];
        bool waits = false;

        for (uint32_t i = 0; i < 3; i++) {
            const bool begun = TIDE_RAFT_NODE_OF(shard->replicas[i].id) != 4;

            assert_int_equal(shard->replicas[i].state,
                             begun ? TIDE_REPLICA_VOTER : TIDE_REPLICA_INITIAL);
            waits = waits || !begun;
        }
        assert_int_equal(shard->initial_count, waits ? 3 : 0);
    }
    model.nodes[4].up = true;
    for (int i = 0; i < 20; i++)
        model_tick(&model);
    assert_full(&model, 3);
    for (uint32_t s = 0; s < 64; s++)
        assert_int_equal(model.map->shards[s].initial_count, 0);
    assert_true(model.map->version <= 4);
    model_deinit(&model);
}

static void grow_and_shrink(bool slow, uint64_t seed)
{
    struct model model;

    model_init(&model, seed, 3, 0, 64, 3);
    model.slow = slow;
    model.options = (struct tide_placement_options){.moves_max = 4, .node_moves_max = 2};
    model_join(&model, "");
    model_join(&model, "");
    assert_true(model_settle(&model, 4000));
    assert_full(&model, 3);
    assert_even(&model);
    model_set_state(&model, 4, TIDE_NODE_DRAINING);
    model_set_state(&model, 1, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 4000));
    assert_full(&model, 3);
    assert_even(&model);
    assert_int_equal(tide_cluster_map_node(model.map, 4)->state, TIDE_NODE_DRAINED);
    assert_int_equal(tide_cluster_map_node(model.map, 1)->state, TIDE_NODE_DRAINED);
    /* Group 0 went along. */
    assert_int_equal(model.map->control.replica_count, 3);
    assert_null(tide_cluster_shard_replica_on(&model.map->control, 1));
    model_deinit(&model);
}

static void test_placement__three_to_five_to_three_nodes(void **state)
{
    (void)state;
    grow_and_shrink(false, 1);
    for (uint64_t seed = 1; seed <= 10; seed++)
        grow_and_shrink(true, seed);
}

static void test_placement__a_single_node_grows_to_full_replication(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 3, 1, 0, 16, 3);
    assert_true(model_settle(&model, 500));
    model_join(&model, "");
    assert_true(model_settle(&model, 2000));
    assert_full(&model, 2);
    model_join(&model, "");
    assert_true(model_settle(&model, 2000));
    assert_full(&model, 3);
    assert_even(&model);
    assert_int_equal(model.map->control.replica_count, 3);
    model_deinit(&model);
}

static void test_placement__group_0_has_five_replicas_from_seven_nodes_on(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 3, 6, 0, 16, 3);
    assert_int_equal(model.map->control.replica_count, 3);
    model_join(&model, "");
    assert_true(model_settle(&model, 2000));
    assert_int_equal(model.map->control.replica_count, 5);
    model_set_state(&model, 7, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 2000));
    assert_int_equal(model.map->control.replica_count, 3);
    model_deinit(&model);
}

static void test_placement__dead_nodes_are_replaced_when_there_is_another(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 32, 3);
    model.dead_ticks = 20;
    model.nodes[2].up = false;
    assert_true(model_settle(&model, 2000));
    /* No other node could take them; but others lead. */
    for (uint32_t s = 0; s < 32; s++) {
        assert_int_equal(model.map->shards[s].replica_count, 3);
        assert_true(model.map->shards[s].preferred != 2);
    }
    model_join(&model, "");
    assert_true(model_settle(&model, 2000));
    assert_full(&model, 3);
    for (uint32_t s = 0; s < 32; s++)
        assert_null(tide_cluster_shard_replica_on(&model.map->shards[s], 2));
    model.nodes[2].up = true; /* It comes back after all, and is filled again. */
    assert_true(model_settle(&model, 4000));
    assert_full(&model, 3);
    assert_even(&model);
    model_deinit(&model);
}

static void test_placement__a_short_silence_moves_leads_only(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 4, 0, 32, 3);
    model.dead_ticks = 100000;
    model.nodes[2].up = false;
    for (int i = 0; i < 50; i++)
        model_tick(&model);
    for (uint32_t s = 0; s < 32; s++) {
        assert_int_equal(model.map->shards[s].replica_count, 3);
        assert_true(model.map->shards[s].preferred != 2);
    }
    model.nodes[2].up = true;
    assert_true(model_settle(&model, 500));
    assert_even(&model);
    model_deinit(&model);
}

static void test_placement__one_dead_of_three_and_no_other_drains_nothing(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 8, 3);
    model_set_state(&model, 3, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 500));
    assert_full(&model, 3);
    assert_int_equal(tide_cluster_map_node(model.map, 3)->state, TIDE_NODE_DRAINING);
    model_deinit(&model);
}

static void test_placement__group_0_shrinks_with_the_replication_factor(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 8, 3);
    model_set_state(&model, 1, TIDE_NODE_DRAINING);
    model_set_state(&model, 2, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 500));
    assert_int_equal(model.map->control.replica_count, 3);
    model.map->replication = 1;
    assert_true(model_settle(&model, 2000));
    assert_int_equal(model.map->control.replica_count, 1);
    assert_int_equal(tide_cluster_map_node(model.map, 1)->state, TIDE_NODE_DRAINED);
    assert_int_equal(tide_cluster_map_node(model.map, 2)->state, TIDE_NODE_DRAINED);
    model_deinit(&model);
}

static uint32_t replicas_on(const struct tide_cluster_map *map, uint32_t node)
{
    uint32_t count = 0;

    for (uint32_t s = 0; s < map->shard_count; s++)
        count += tide_cluster_shard_replica_on(&map->shards[s], node) != NULL;
    return count;
}

static void test_placement__a_node_in_a_state_of_a_newer_program_keeps_its_replicas(void **state)
{
    struct model model;
    uint32_t before;

    (void)state;
    model_init(&model, 4, 4, 0, 32, 3);
    before = replicas_on(model.map, 2);
    model_set_state(&model, 2, (enum tide_node_state)17);
    model_join(&model, ""); /* There would be room for them. */
    assert_true(model_settle(&model, 2000));
    assert_true(before > 0);
    assert_int_equal(replicas_on(model.map, 2), before);
    for (uint32_t s = 0; s < 32; s++)
        assert_int_not_equal(model.map->shards[s].preferred, 2);
    model_deinit(&model);
}

static void test_placement__zones_are_mended_when_there_is_a_choice(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 4, 2, 32, 3); /* Zones 0, 1, 0, 1. */
    model_join(&model, "zone-2");
    model_join(&model, "zone-2");
    assert_true(model_settle(&model, 4000));
    assert_full(&model, 3);
    for (uint32_t s = 0; s < 32; s++) {
        uint32_t zones = 0;

        for (uint32_t i = 0; i < 3; i++) {
            uint32_t node = TIDE_RAFT_NODE_OF(model.map->shards[s].replicas[i].id);

            zones |= node > 4 ? 4u : 1u << (node - 1) % 2;
        }
        assert_int_equal(zones, 7);
    }
    assert_even(&model);
    model_deinit(&model);
}

static void test_placement__a_growing_cluster_forms_copysets(void **state)
{
    (void)state;
    for (uint32_t zones = 0; zones <= 3; zones += 3) {
        struct model model;

        model_init(&model, 1, 3, zones, 48, 3);
        for (uint32_t nodes = 4; nodes <= 15; nodes++) {
            const uint32_t before = model.map->next_replica;
            char zone[16] = "";

            if (zones > 0)
                snprintf(zone, sizeof(zone), "zone-%u", (nodes - 1) % zones);
            model_join(&model, zone);
            assert_true(model_settle(&model, 4000));
            assert_full(&model, 3);
            if (zones == 0 || nodes % 3 == 0)
                assert_even(&model);
            assert_true(most_peers(model.map) <= 2 + nodes % 3);
            /* At most what a new copyset gets, and group 0. */
            assert_true(model.map->next_replica - before <= 3 * (3 * 48 / nodes + 1) + 2);
        }
        model_deinit(&model);
    }
}

static void test_placement__a_new_node_takes_the_place_of_a_dead_one(void **state)
{
    struct model model;
    uint32_t before;

    (void)state;
    model_init(&model, 1, 12, 3, 48, 3);
    assert_true(model_settle(&model, 500));
    before =
        model.map->next_replica + (tide_cluster_shard_replica_on(&model.map->control, 5) != NULL);
    model.nodes[5].up = false;
    model_set_state(&model, 5, TIDE_NODE_REMOVED);
    model_join(&model, "zone-1");
    assert_true(model_settle(&model, 4000));
    assert_full(&model, 3);
    assert_int_equal(replicas_on(model.map, 13), 12);
    assert_int_equal(most_peers(model.map), 2);
    /* Repair does not wait for the new node, so a replica may move twice. */
    assert_in_range(model.map->next_replica - before, 12, 24);
    model_deinit(&model);
}

static uint32_t joining(const struct tide_cluster_map *map)
{
    uint32_t count = 0;

    for (uint32_t s = 0; s < map->shard_count; s++)
        for (uint32_t i = 0; i < map->shards[s].replica_count; i++)
            count += map->shards[s].replicas[i].state == TIDE_REPLICA_JOINING;
    return count;
}

/* The replicas of each node are spread over all others. */
static void test_placement__copysets_are_formed_slowly(void **state)
{
    struct model model;
    uint32_t most = 0;

    (void)state;
    model_init(&model, 1, 12, 0, 48, 3);
    for (uint32_t s = 0; s < 48; s++) {
        struct tide_cluster_shard *shard = &model.map->shards[s];

        shard->copyset = model.map->nodes[s % 12].copyset = 0;
        shard->preferred = s % 12 + 1;
        for (uint32_t i = 0; i < 3; i++)
            model.groups[s].members[i].replica = shard->initial[i] = shard->replicas[i].id =
                TIDE_RAFT_REPLICA((s + i * (s / 12 + 1)) % 12 + 1, (uint32_t)shard->replicas[i].id);
    }
    model_set_state(&model, 1, TIDE_NODE_ACTIVE); /* Makes this a version of the map. */
    assert_int_equal(most_peers(model.map), 9);
    for (int i = 0; i < 1000; i++) {
        model_tick(&model);
        most = joining(model.map) > most ? joining(model.map) : most;
    }
    assert_in_range(most, 1, 2);
    assert_full(&model, 3);
    assert_even(&model);
    assert_int_equal(most_peers(model.map), 2);
    model_deinit(&model);
}

static void test_placement__copysets_follow_the_replication_factor(void **state)
{
    static const uint32_t factors[] = {5, 2, 1, 3};
    struct model model;

    (void)state;
    model_init(&model, 1, 10, 0, 30, 3);
    for (size_t i = 0; i < sizeof(factors) / sizeof(factors[0]); i++) {
        model.map->replication = factors[i];
        assert_true(model_settle(&model, 4000));
        assert_full(&model, factors[i]);
        assert_even(&model);
        assert_int_equal(most_peers(model.map), factors[i] - 1 + 10 % factors[i]);
    }
    model_deinit(&model);
}

/* Fills what count nodes report, of which the first leads all shards. */
static void all_led_by_first(const struct model *model, uint32_t count, struct tide_arena *arena,
                             Cluster__Report *reports, struct tide_placement_node *known)
{
    for (uint32_t i = 0; i < count; i++) {
        cluster__report__init(&reports[i]);
        reports[i].node = i + 1;
        reports[i].map_version = model->map->version;
        known[i] = (struct tide_placement_node){.id = i + 1, .alive = true, .report = &reports[i]};
    }
    reports[0].shards =
        tide_arena_new_array(arena, model->map->shard_count, sizeof(*reports[0].shards));
    for (uint32_t s = 0; s < model->map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &model->map->shards[s];
        const struct tide_raft_group_stats stats = {.leads = true};
        struct tide_raft_members members = {.settled = true, .count = 3};

        for (uint32_t i = 0; i < 3; i++)
            members.list[i] = (struct tide_raft_member){
                .replica = shard->replicas[i].id, .role = TIDE_RAFT_VOTER, .recent = true};
        reports[0].shards[reports[0].n_shards++] =
            tide_report_shard(s, shard->replicas[0].id, &stats, &members, arena);
    }
}

static void first_node_leads_nothing(char *write_failure, char *fault)
{
    struct tide_placement_node known[3] = {{0}};
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__Report reports[3];
    struct model model;

    model_init(&model, 4, 3, 0, 8, 3);
    all_led_by_first(&model, 3, arena, reports, known);
    reports[0].write_failure = write_failure;
    reports[0].fault = fault;
    for (int turn = 0; turn < 20; turn++) {
        struct tide_cluster_map *next = NULL;

        assert_int_equal(tide_placement_step(model.map, known, 3, &model.options, &next), TIDE_OK);
        if (next == NULL)
            break;
        tide_cluster_map_free(model.map);
        model.map = next;
    }
    for (uint32_t s = 0; s < 8; s++) {
        assert_int_not_equal(model.map->shards[s].preferred, 0);
        assert_int_not_equal(model.map->shards[s].preferred, 1);
    }
    tide_arena_free(arena);
    model_deinit(&model);
}

static void test_placement__a_disk_that_takes_no_writes_leads_nothing(void **state)
{
    (void)state;
    first_node_leads_nothing((char[]){"the disk is full"}, (char[]){""});
    first_node_leads_nothing((char[]){""}, (char[]){"disk_stalled"});
}

static void test_placement__a_disk_that_takes_no_writes_gets_no_replicas(void **state)
{
    struct tide_placement_node known[4] = {{0}};
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__Report reports[4];
    char failure[] = "the disk is full";
    struct tide_cluster_map *next = NULL;
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 8, 3);
    model_join(&model, "");
    all_led_by_first(&model, 4, arena, reports, known);
    reports[3].write_failure = failure;
    assert_int_equal(tide_placement_step(model.map, known, 4, &model.options, &next), TIDE_OK);
    assert_null(next);
    failure[0] = 0;
    assert_int_equal(tide_placement_step(model.map, known, 4, &model.options, &next), TIDE_OK);
    assert_non_null(next);
    tide_cluster_map_free(next);
    tide_arena_free(arena);
    model_deinit(&model);
}

static void test_placement__a_node_with_needed_blocks_is_not_drained(void **state)
{
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 8, 3);
    model_join(&model, "");
    assert_true(model_settle(&model, 4000));
    model.nodes[1].blocks_needed = true;
    model_set_state(&model, 1, TIDE_NODE_DRAINING);
    assert_true(model_settle(&model, 4000));
    for (uint32_t s = 0; s < 8; s++)
        assert_null(tide_cluster_shard_replica_on(&model.map->shards[s], 1));
    assert_int_equal(tide_cluster_map_node(model.map, 1)->state, TIDE_NODE_DRAINING);
    model.nodes[1].blocks_needed = false;
    assert_true(model_settle(&model, 4000));
    assert_int_equal(tide_cluster_map_node(model.map, 1)->state, TIDE_NODE_DRAINED);
    model_deinit(&model);
}

static void random_event(struct model *model, uint32_t zones, uint32_t *drained)
{
    uint32_t node = model->map->nodes[model_random(model, model->map->node_count)].id;
    const struct tide_cluster_node *in_map = tide_cluster_map_node(model->map, node);
    char zone[16] = "";

    switch (model_random(model, 6)) {
    case 0:
        if (model->map->next_node >= 24)
            break;
        if (zones > 0)
            snprintf(zone, sizeof(zone), "zone-%u", (unsigned)model_random(model, zones));
        model_join(model, zone);
        break;
    case 1:
        if (in_map->state == TIDE_NODE_ACTIVE && *drained < 3) {
            model_set_state(model, node, TIDE_NODE_DRAINING);
            (*drained)++;
        }
        break;
    case 2:
        if (in_map->state == TIDE_NODE_DRAINING || in_map->state == TIDE_NODE_DRAINED) {
            model_set_state(model, node, TIDE_NODE_ACTIVE);
            (*drained)--;
        }
        break;
    case 3:
        if (model_is_well(model))
            model->nodes[node].up = false;
        break;
    case 4:
        if (in_map->state == TIDE_NODE_DRAINED) {
            model_set_state(model, node, TIDE_NODE_REMOVED);
            model->nodes[node].up = false;
            (*drained)--;
        }
        break;
    default:
        if (in_map->state != TIDE_NODE_REMOVED)
            model->nodes[node].up = true;
        break;
    }
}

static void test_placement__random_histories_end_even(void **state)
{
    const char *more = getenv("TIDE_PLACEMENT_SEEDS");
    uint64_t seeds = more == NULL ? TEST_ROUNDS(40) : strtoull(more, NULL, 10);

    (void)state;
    for (uint64_t seed = 1; seed <= seeds; seed++) {
        uint32_t zones = seed % 3 == 0 ? 3 : 0, drained = 0, active = 0;
        struct model model;

        print_message("seed %u\n", (unsigned)seed);
        model_init(&model, seed * 77, 3 + (uint32_t)(seed % 4), zones, 24, 3);
        model.slow = seed % 2 == 0;
        model.dead_ticks = seed % 5 == 0 ? 0 : 60;
        for (int i = 0; i < 60; i++) {
            uint64_t pause = model_random(&model, 40);

            random_event(&model, zones, &drained);
            for (uint64_t j = 0; j < pause; j++)
                model_tick(&model);
        }
        for (uint32_t i = 0; i < model.map->node_count; i++) {
            model.nodes[model.map->nodes[i].id].up = model.map->nodes[i].state != TIDE_NODE_REMOVED;
            active += model.map->nodes[i].state == TIDE_NODE_ACTIVE;
        }
        assert_true(model_settle(&model, 20000));
        assert_full(&model, 3);
        if (zones == 0 && active >= 3) {
            assert_even(&model);
            assert_true(most_peers(model.map) <= 2 + active % 3);
        }
        model_deinit(&model);
    }
}

static void test_placement__survives_each_failed_allocation(void **state)
{
    struct tide_placement_node known[5] = {{0}};
    struct tide_cluster_map *next = NULL;
    struct model model;

    (void)state;
    model_init(&model, 4, 3, 0, 8, 3);
    for (int nth = 1;; nth++) {
        long live = tide_test_mem_live();
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = tide_placement_step(model.map, known, 0, &model.options, &next);
        if (!tide_test_mem_fired()) {
            assert_int_equal(err, TIDE_OK);
            tide_cluster_map_free(next);
            break;
        }
        assert_int_equal(err, TIDE_ERR_NO_MEMORY);
        assert_int_equal(tide_test_mem_live(), live);
    }
    model_deinit(&model);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_placement__initial_is_even),
        cmocka_unit_test(test_placement__initial_spreads_over_zones),
        cmocka_unit_test(test_placement__a_new_cluster_has_nothing_to_do),
        cmocka_unit_test(test_placement__three_to_five_to_three_nodes),
        cmocka_unit_test(test_placement__a_single_node_grows_to_full_replication),
        cmocka_unit_test(test_placement__group_0_has_five_replicas_from_seven_nodes_on),
        cmocka_unit_test(test_placement__dead_nodes_are_replaced_when_there_is_another),
        cmocka_unit_test(test_placement__a_short_silence_moves_leads_only),
        cmocka_unit_test(test_placement__one_dead_of_three_and_no_other_drains_nothing),
        cmocka_unit_test(test_placement__group_0_shrinks_with_the_replication_factor),
        cmocka_unit_test(test_placement__a_node_in_a_state_of_a_newer_program_keeps_its_replicas),
        cmocka_unit_test(test_placement__zones_are_mended_when_there_is_a_choice),
        cmocka_unit_test(test_placement__a_growing_cluster_forms_copysets),
        cmocka_unit_test(test_placement__a_new_node_takes_the_place_of_a_dead_one),
        cmocka_unit_test(test_placement__copysets_are_formed_slowly),
        cmocka_unit_test(test_placement__copysets_follow_the_replication_factor),
        cmocka_unit_test(test_placement__a_disk_that_takes_no_writes_gets_no_replicas),
        cmocka_unit_test(test_placement__a_node_with_needed_blocks_is_not_drained),
        cmocka_unit_test(test_placement__a_disk_that_takes_no_writes_leads_nothing),
        cmocka_unit_test(test_placement__random_histories_end_even),
        cmocka_unit_test(test_placement__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
