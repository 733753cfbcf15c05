#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "support_placement.h"

#include "map_private.h"

#include "map_private.h"

#include "tide/base/mem.h"
#include "tide/raft/node.h"

#include <stdio.h>

uint64_t model_random(struct model *model, uint64_t bound)
{
    uint64_t z = model->random += 0x9e3779b97f4a7c15ULL;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
    return (z ^ (z >> 31)) % bound;
}

static const struct tide_cluster_shard *shard_of(const struct tide_cluster_map *map,
                                                 uint32_t number)
{
    return number == map->shard_count ? &map->control : &map->shards[number];
}

static void remember(struct model *model)
{
    struct tide_cluster_map **slot = &model->old[model->map->version % MODEL_MAPS_MAX];

    tide_cluster_map_free(*slot);
    assert_int_equal(tide_cluster_map_copy(model->map, slot), TIDE_OK);
}

void model_init(struct model *model, uint64_t seed, uint32_t nodes, uint32_t zones, uint32_t shards,
                uint32_t replication)
{
    struct tide_cluster_node list[MODEL_NODES_MAX] = {{0}};
    const uint8_t id[16] = {7};

    memset(model, 0, sizeof(*model));
    model->random = seed;
    model->options = (struct tide_placement_options){.moves_max = 8, .node_moves_max = 4};
    for (uint32_t i = 0; i < nodes; i++) {
        list[i].id = i + 1;
        snprintf(list[i].address, sizeof(list[i].address), "node-%u:1", i + 1);
        if (zones > 0)
            snprintf(list[i].zone, sizeof(list[i].zone), "zone-%u", i % zones);
        model->nodes[i + 1] = (struct model_node){.up = true, .map_version = 1};
    }
    assert_int_equal(tide_placement_initial(list, nodes, shards, replication, id, 5, &model->map),
                     TIDE_OK);
    model->map->format.level = tide_format_supported();
    model->groups = tide_mem_array(shards + 1u, sizeof(*model->groups));
    for (uint32_t s = 0; s <= shards; s++) {
        const struct tide_cluster_shard *shard = shard_of(model->map, s);

        for (uint32_t i = 0; i < shard->replica_count; i++)
            model->groups[s].members[i] = (struct model_member){shard->replicas[i].id, true};
        model->groups[s].member_count = shard->replica_count;
    }
    remember(model);
}

void model_deinit(struct model *model)
{
    for (uint32_t i = 0; i < MODEL_MAPS_MAX; i++)
        tide_cluster_map_free(model->old[i]);
    for (uint32_t i = 0; i < MODEL_NODES_MAX; i++)
        tide_arena_free(model->nodes[i].arena);
    tide_cluster_map_free(model->map);
    tide_mem_free(model->groups);
    tide_mem_free(model->disks);
}

/* ---- Disks ---- */

static bool is_member(const struct model_group *group, uint32_t node)
{
    for (uint32_t i = 0; i < group->member_count; i++)
        if (TIDE_RAFT_NODE_OF(group->members[i].replica) == node)
            return true;
    return false;
}

void model_disks(struct model *model, uint64_t node_bytes, uint64_t shard_bytes)
{
    model->disks = tide_mem_array(model->map->shard_count, sizeof(*model->disks));
    for (uint32_t n = 0; n < MODEL_NODES_MAX; n++)
        model->disk_bytes[n] = node_bytes;
    for (uint32_t s = 0; s < model->map->shard_count; s++)
        model_write(model, s, shard_bytes);
}

void model_write(struct model *model, uint32_t shard, uint64_t bytes)
{
    struct model_shard_disk *disk = &model->disks[shard];

    for (uint32_t n = 0; n < MODEL_NODES_MAX; n++)
        if (is_member(&model->groups[shard], n) && disk->on[n] == disk->bytes)
            disk->on[n] += bytes;
    disk->bytes += bytes;
}

uint64_t model_used(const struct model *model, uint32_t node)
{
    uint64_t used = 0;

    for (uint32_t s = 0; s < model->map->shard_count; s++)
        used += model->disks[s].on[node];
    return used;
}

/* Copies what members are missing, and removes what no node needs any more. */
static void disks_tick(struct model *model)
{
    for (uint32_t s = 0; model->disks != NULL && s < model->map->shard_count; s++) {
        struct model_shard_disk *disk = &model->disks[s];
        bool whole = true;

        for (uint32_t i = 0; i < model->groups[s].member_count; i++) {
            const uint32_t n = TIDE_RAFT_NODE_OF(model->groups[s].members[i].replica);
            const uint64_t lacks = disk->bytes - disk->on[n];

            disk->on[n] += lacks < model->copy_bytes ? lacks : model->copy_bytes;
            whole = whole && disk->on[n] == disk->bytes;
        }
        for (uint32_t n = 0; whole && n < model->map->next_node; n++)
            if (disk->on[n] > 0 && !is_member(&model->groups[s], n))
                disk->on[n] = 0;
    }
}

/* Fills in what a node reports of its disk and memory, and of what its shards take. */
static void disk_report(const struct model *model, uint32_t id, Cluster__Report *report)
{
    const uint64_t used = model_used(model, id);

    report->disk_bytes = model->disk_bytes[id];
    report->disk_free_bytes = model->disk_bytes[id] - used - model->others_bytes;
    report->blocks_moved_bytes = used;
    report->memory_limit_bytes = model->nodes[id].memory_limit;
    report->memory_bytes = model->nodes[id].other_memory;
    for (size_t i = 0; i < report->n_shards; i++) {
        Cluster__ShardReport *shard = report->shards[i];

        if (shard->shard == TIDE_CLUSTER_CONTROL)
            continue;
        shard->disk_bytes = model->disks[shard->shard].on[id];
        shard->blocks_under_replicated_bytes = model->disks[shard->shard].bytes - shard->disk_bytes;
        shard->stored_bytes = model->disks[shard->shard].bytes;
        shard->memory_bytes = model->disks[shard->shard].memory_bytes;
        report->blocks_moved_bytes -= shard->disk_bytes;
        report->memory_bytes += shard->memory_bytes;
    }
}

/* ---- What the nodes do ---- */

static bool replica_up(const struct model *model, uint64_t replica)
{
    return model->nodes[TIDE_RAFT_NODE_OF(replica)].up;
}

static void group_elect(struct model *model, struct model_group *group)
{
    uint32_t voters = 0, up = 0;
    uint64_t chosen = 0;

    for (uint32_t i = 0; i < group->member_count; i++) {
        if (!group->members[i].voter)
            continue;
        voters++;
        if (!replica_up(model, group->members[i].replica))
            continue;
        up++;
        if (group->members[i].replica == group->leader ||
            (chosen != group->leader && model_random(model, up) == 0) || chosen == 0)
            chosen = group->members[i].replica;
    }
    if (up < voters / 2 + 1)
        group->leader = 0; /* Nothing is decided. */
    else if (chosen != group->leader) {
        group->leader = chosen;
        group->term++;
    }
}

static const struct tide_cluster_replica *replica_in(const struct tide_cluster_shard *shard,
                                                     uint64_t id)
{
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].id == id)
            return &shard->replicas[i];
    return NULL;
}

/* The leader changes its group by one towards the map it knows. */
static void group_act(struct model *model, struct model_group *group, uint32_t number)
{
    const struct model_node *node = &model->nodes[TIDE_RAFT_NODE_OF(group->leader)];
    const struct tide_cluster_map *known = model->old[node->map_version % MODEL_MAPS_MAX];
    const struct tide_cluster_shard *shard = shard_of(known, number);

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        uint32_t at = 0;

        if (replica->state == TIDE_REPLICA_LEAVING)
            continue;
        while (at < group->member_count && group->members[at].replica != replica->id)
            at++;
        if (at == group->member_count) {
            if (replica->state != TIDE_REPLICA_JOINING)
                continue;
            assert_true(group->member_count < MODEL_MEMBERS_MAX);
            group->members[group->member_count++] = (struct model_member){replica->id, false};
            return;
        }
        if (!group->members[at].voter && replica_up(model, replica->id)) {
            group->members[at].voter = true;
            return;
        }
    }
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct tide_cluster_replica *replica = replica_in(shard, group->members[i].replica);

        if (replica != NULL && replica->state != TIDE_REPLICA_LEAVING)
            continue;
        if ((uint32_t)group->members[i].replica >= known->next_replica)
            continue; /* Younger than the map. */
        if (group->members[i].replica == group->leader) {
            for (uint32_t j = 0; j < group->member_count; j++)
                if (j != i && group->members[j].voter &&
                    replica_up(model, group->members[j].replica)) {
                    group->leader = group->members[j].replica;
                    group->term++;
                    break;
                }
            return;
        }
        group->members[i] = group->members[--group->member_count];
        return;
    }
}

static void node_report(struct model *model, uint32_t id)
{
    struct model_node *node = &model->nodes[id];

    tide_arena_free(node->arena);
    node->arena = tide_arena_new(0);
    cluster__report__init(&node->report);
    node->report.node = id;
    node->report.fault = (char *)(uintptr_t)(node->failed ? "disk_stalled" : "");
    node->report.map_version = node->map_version;
    node->report.blocks_needed = node->blocks_needed;
    node->report.shards = tide_arena_new_array(node->arena, model->map->shard_count + 1u,
                                               sizeof(*node->report.shards));
    for (uint32_t s = 0; s <= model->map->shard_count; s++) {
        const struct model_group *group = &model->groups[s];

        if (!is_member(group, id))
            continue;
        const bool leads = group->leader != 0 && TIDE_RAFT_NODE_OF(group->leader) == id;
        const struct tide_raft_group_stats stats = {
            .leads = leads, .applied_index = 1, .term = group->term};
        struct tide_raft_members members = {.settled = true};
        uint64_t here = 0;

        for (uint32_t i = 0; i < group->member_count; i++) {
            const uint64_t replica = group->members[i].replica;

            if (TIDE_RAFT_NODE_OF(replica) == id)
                here = replica;
            members.list[members.count++] = (struct tide_raft_member){
                .replica = replica,
                .role = group->members[i].voter ? TIDE_RAFT_VOTER : TIDE_RAFT_LEARNER,
                .recent = replica_up(model, replica)};
        }
        node->report.shards[node->report.n_shards++] =
            tide_report_shard(s == model->map->shard_count ? TIDE_CLUSTER_CONTROL : s, here, &stats,
                              leads ? &members : NULL, node->arena);
    }
    if (model->disks != NULL)
        disk_report(model, id, &node->report);
    node->reported = true;
    node->silent_ticks = 0;
}

/* ---- What must hold ---- */

static void check_shard(const struct model *model, const struct tide_cluster_map *before,
                        const struct tide_cluster_map *after, uint32_t number)
{
    const struct tide_cluster_shard *was = shard_of(before, number), *is = shard_of(after, number);
    const struct model_group *group = &model->groups[number];
    uint32_t staying = 0, well = 0;
    bool left = false;

    for (uint32_t i = 0; i < was->replica_count; i++) {
        const struct tide_cluster_replica *now = replica_in(is, was->replicas[i].id);

        if (now == NULL) {
            /* Dropped: it is no member any more, and was marked as leaving. */
            assert_int_equal(was->replicas[i].state, TIDE_REPLICA_LEAVING);
            for (uint32_t j = 0; j < group->member_count; j++)
                assert_true(group->members[j].replica != was->replicas[i].id);
            continue;
        }
        left = left || (now->state == TIDE_REPLICA_LEAVING &&
                        (was->replicas[i].state == TIDE_REPLICA_INITIAL ||
                         was->replicas[i].state == TIDE_REPLICA_VOTER));
    }
    for (uint32_t i = 0; i < is->replica_count; i++) {
        uint32_t node = TIDE_RAFT_NODE_OF(is->replicas[i].id);

        if (replica_in(was, is->replicas[i].id) != NULL)
            continue;
        /* New ones join, with a number never used, on a node that is active and up. */
        assert_int_equal(is->replicas[i].state, TIDE_REPLICA_JOINING);
        assert_true((uint32_t)is->replicas[i].id >= before->next_replica);
        assert_int_equal(tide_cluster_map_node(after, node)->state, TIDE_NODE_ACTIVE);
    }
    if (!left || group->leader == 0)
        return;
    for (uint32_t i = 0; i < group->member_count; i++) {
        const struct tide_cluster_replica *now = replica_in(is, group->members[i].replica);

        if (!group->members[i].voter || now == NULL || now->state == TIDE_REPLICA_LEAVING)
            continue;
        staying++;
        well += model->nodes[TIDE_RAFT_NODE_OF(now->id)].silent_ticks < 4;
    }
    assert_true(well >= staying / 2 + 1);
}

static void check_step(const struct model *model, const struct tide_cluster_map *before,
                       const struct tide_cluster_map *after)
{
    struct tide_cluster_map *decoded;
    struct tide_buf bytes = {0};
    struct tide_diag diag = {""};
    uint32_t joins[MODEL_NODES_MAX] = {0}, moving = 0;

    assert_int_equal(after->version, before->version + 1);
    assert_true(tide__cluster_map_follows(before, after));
    tide_cluster_map_encode(after, &bytes);
    if (tide_cluster_map_decode(tide_buf_view(&bytes), &decoded, &diag) != TIDE_OK)
        fail_msg("%s", diag.text);
    tide_cluster_map_free(decoded);
    tide_buf_deinit(&bytes);
    for (uint32_t s = 0; s <= after->shard_count; s++) {
        const struct tide_cluster_shard *shard = shard_of(after, s);

        check_shard(model, before, after, s);
        for (uint32_t i = 0; i < shard->replica_count && s < after->shard_count; i++)
            if (shard->replicas[i].state == TIDE_REPLICA_JOINING) {
                moving++;
                joins[TIDE_RAFT_NODE_OF(shard->replicas[i].id)]++;
            }
    }
    assert_true(moving <= model->options.moves_max);
    for (uint32_t n = 0; n < MODEL_NODES_MAX; n++)
        assert_true(joins[n] <= model->options.node_moves_max);
}

void model_tick(struct model *model)
{
    struct tide_placement_node *known = model->known;
    struct tide_cluster_map *next = NULL;

    for (uint32_t i = 0; i < model->map->node_count; i++) {
        struct model_node *node = &model->nodes[model->map->nodes[i].id];

        if (node->up && (!model->slow || model_random(model, 3) == 0 ||
                         node->map_version + MODEL_MAPS_MAX / 2 < model->map->version))
            node->map_version = model->map->version;
    }
    for (uint32_t s = 0; s <= model->map->shard_count; s++) {
        group_elect(model, &model->groups[s]);
        if (model->groups[s].leader != 0 && (!model->slow || model_random(model, 2) == 0))
            group_act(model, &model->groups[s], s);
    }
    disks_tick(model);
    for (uint32_t i = 0; i < model->map->node_count; i++) {
        struct model_node *node = &model->nodes[model->map->nodes[i].id];

        node->silent_ticks++;
        if (node->up && (!model->slow || model_random(model, 3) == 0 || node->silent_ticks >= 3))
            node_report(model, model->map->nodes[i].id);
        known[i].id = model->map->nodes[i].id;
        known[i].alive = node->reported && node->silent_ticks < 4;
        known[i].dead = model->dead_ticks > 0 && node->silent_ticks >= model->dead_ticks;
        known[i].failed = node->failed;
        known[i].memory_pressure = node->memory_pressure;
        known[i].report = node->reported ? &node->report : NULL;
    }
    assert_int_equal(
        tide_placement_step(model->map, known, model->map->node_count, &model->options, &next),
        TIDE_OK);
    if (next == NULL)
        return;
    check_step(model, model->map, next);
    tide_cluster_map_free(model->map);
    model->map = next;
    model->steps++;
    remember(model);
}

bool model_settle(struct model *model, uint32_t ticks_max)
{
    uint32_t quiet = 0;

    for (uint32_t i = 0; i < ticks_max && quiet < 40; i++) {
        uint64_t version = model->map->version;

        model_tick(model);
        quiet = model->map->version == version ? quiet + 1 : 0;
    }
    return quiet >= 40;
}

uint32_t model_join(struct model *model, const char *zone)
{
    struct tide_cluster_map *next;
    struct tide_cluster_node *node;

    assert_true(model->map->next_node < MODEL_NODES_MAX);
    assert_int_equal(tide__cluster_map_copy_room(model->map, 1, 0, &next), TIDE_OK);
    node = &next->nodes[next->node_count++];
    node->id = next->next_node++;
    snprintf(node->address, sizeof(node->address), "node-%u:1", node->id);
    snprintf(node->zone, sizeof(node->zone), "%s", zone);
    next->version++;
    model->nodes[node->id] = (struct model_node){.up = true, .map_version = next->version};
    tide_cluster_map_free(model->map);
    model->map = next;
    remember(model);
    return node->id;
}

void model_set_state(struct model *model, uint32_t node, enum tide_node_state state)
{
    for (uint32_t i = 0; i < model->map->node_count; i++)
        if (model->map->nodes[i].id == node)
            model->map->nodes[i].state = state;
    model->map->version++;
    remember(model);
}

bool model_is_well(const struct model *model)
{
    for (uint32_t s = 0; s <= model->map->shard_count; s++)
        for (uint32_t i = 0; i < model->groups[s].member_count; i++)
            if (!replica_up(model, model->groups[s].members[i].replica))
                return false;
    return true;
}

void model_spread(const struct model *model, uint32_t *load_gap, uint32_t *lead_gap)
{
    uint32_t load_min = UINT32_MAX, load_max = 0, lead_min = UINT32_MAX, lead_max = 0;

    for (uint32_t n = 0; n < model->map->node_count; n++) {
        const struct tide_cluster_node *node = &model->map->nodes[n];
        uint32_t load = 0, leads = 0;

        for (uint32_t s = 0; s < model->map->shard_count; s++) {
            load += tide_cluster_shard_replica_on(&model->map->shards[s], node->id) != NULL;
            leads += model->map->shards[s].preferred == node->id;
        }
        if (node->state != TIDE_NODE_ACTIVE) {
            assert_int_equal(leads, 0);
            continue;
        }
        load_min = load < load_min ? load : load_min;
        load_max = load > load_max ? load : load_max;
        lead_min = leads < lead_min ? leads : lead_min;
        lead_max = leads > lead_max ? leads : lead_max;
    }
    *load_gap = load_max - load_min;
    *lead_gap = lead_max - lead_min;
}
