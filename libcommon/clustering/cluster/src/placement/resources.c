/* Weighs disks and memory: replicas come only to nodes with room, and leave overloaded ones. */
#include "placement_private.h"

#include <math.h>

static const uint32_t free_percent[TIDE_RESOURCES][TIDE__HEADROOMS] = {
    [TIDE_RESOURCE_DISK] = {[TIDE__HEADROOM_MIN] = 10, [TIDE__HEADROOM_TARGET] = 20},
    [TIDE_RESOURCE_MEMORY] = {[TIDE__HEADROOM_MIN] = 100 - TIDE_PLACEMENT_MEMORY_PERCENT_MAX,
                              [TIDE__HEADROOM_TARGET] = 30}};

static void node_init(struct tide__placement *p, struct tide__placement_node *node,
                      const Cluster__Report *report)
{
    struct tide__placement_usage *disk = &node->usage[TIDE_RESOURCE_DISK];
    struct tide__placement_usage *memory = &node->usage[TIDE_RESOURCE_MEMORY];

    disk->capacity = fmax((double)report->disk_bytes - (double)report->disk_reserve_bytes, 0);
    disk->handoff = (double)report->blocks_moved_bytes;
    disk->spare =
        (double)report->disk_free_bytes - (double)report->disk_reserve_bytes + disk->handoff;
    memory->capacity = (double)report->memory_limit_bytes;
    memory->spare = memory->capacity - (double)report->memory_bytes;
    for (size_t i = 0; i < report->n_shards; i++) {
        const Cluster__ShardReport *shard = report->shards[i];
        double *size;

        /* Group 0 is small and counts as a part of everything else on the node. */
        if (shard->shard >= p->map->shard_count)
            continue;
        disk->spare += (double)shard->disk_bytes;
        memory->spare += (double)shard->memory_bytes;
        size = p->sizes[shard->shard];
        size[TIDE_RESOURCE_DISK] = fmax(size[TIDE_RESOURCE_DISK], (double)shard->disk_bytes);
        if (shard->blocks_under_replicated_bytes > 0) /* All replicas may still be copying. */
            size[TIDE_RESOURCE_DISK] = fmax(size[TIDE_RESOURCE_DISK], (double)shard->stored_bytes);
        size[TIDE_RESOURCE_MEMORY] = fmax(size[TIDE_RESOURCE_MEMORY], (double)shard->memory_bytes);
    }
}

void tide__placement_resources(struct tide__placement *p, const struct tide_placement_node *known,
                               uint32_t known_count)
{
    for (uint32_t i = 0; i < known_count; i++) {
        const uint32_t index = tide__placement_index(p->map, known[i].id);

        /* The report of a dead node has the sizes of shards before later splits and deletions. */
        if (known[i].report != NULL && index != UINT32_MAX && p->nodes[index].alive)
            node_init(p, &p->nodes[index], known[i].report);
    }
}

/* ---- Room for a replica ---- */

/* Returns the free part of a resource once the node has got more bytes. */
static double free_part(const struct tide__placement_usage *usage, double more)
{
    return usage->capacity == 0 ? 1 : (usage->spare - usage->staying - more) / usage->capacity;
}

/* Returns whether the node keeps the headroom once it has got more bytes. */
static bool has_free(const struct tide__placement_node *node, enum tide_resource resource,
                     double more, enum tide__headroom headroom)
{
    const struct tide__placement_usage *usage = &node->usage[resource];
    const double taken = usage->staying + more;
    /* A disk that is much larger than its replicas only needs room for their growth. */
    const double base =
        resource == TIDE_RESOURCE_DISK ? fmin(usage->capacity, 10 * taken) : usage->capacity;

    return usage->capacity == 0 ||
           usage->spare - taken >= base / 100 * free_percent[resource][headroom];
}

bool tide__placement_has_room(const struct tide__placement *p, uint32_t shard, uint32_t node,
                              enum tide_resource resource, enum tide__headroom headroom)
{
    const struct tide__placement_node *n = &p->nodes[node];
    const double bytes = p->sizes[shard][resource];

    if (resource == TIDE_RESOURCE_MEMORY && shard == p->map->shard_count)
        return true; /* Group 0 takes none to speak of, and all repair depends on it. */
    /* A shard that nearly fills a disk would only fill the next one. It needs room there to be
     * split and rewritten. */
    if (resource == TIDE_RESOURCE_DISK && headroom == TIDE__HEADROOM_TARGET &&
        free_part(&n->usage[resource], 2 * bytes) < 0)
        return false;
    /* The new replica may be complete before the others have left. */
    return has_free(n, resource, bytes, headroom) &&
           has_free(n, resource, bytes + n->usage[resource].leaving + n->usage[resource].handoff,
                    TIDE__HEADROOM_MIN);
}

bool tide__placement_fits(const struct tide__placement *p, uint32_t shard, uint32_t node,
                          enum tide__headroom headroom)
{
    return tide__placement_has_room(p, shard, node, TIDE_RESOURCE_DISK, headroom) &&
           tide__placement_has_room(p, shard, node, TIDE_RESOURCE_MEMORY, headroom);
}

bool tide__placement_may_balance(const struct tide__placement *p, uint32_t shard, uint32_t from,
                                 uint32_t to)
{
    const struct tide__placement_usage *disk = &p->nodes[to].usage[TIDE_RESOURCE_DISK];
    const double bytes = p->sizes[shard][TIDE_RESOURCE_DISK];

    if (!tide__placement_has_room(p, shard, to, TIDE_RESOURCE_MEMORY, TIDE__HEADROOM_TARGET))
        return false;
    if (disk->capacity == 0 || disk->spare >= 2 * (disk->staying + bytes))
        return tide__placement_has_room(p, shard, to, TIDE_RESOURCE_DISK, TIDE__HEADROOM_MIN);
    return tide__placement_has_room(p, shard, to, TIDE_RESOURCE_DISK, TIDE__HEADROOM_TARGET) &&
           free_part(disk, bytes) >= free_part(&p->nodes[from].usage[TIDE_RESOURCE_DISK], 0);
}

/* ---- Overloaded nodes ---- */

enum tide_resource tide__placement_overload(const struct tide__placement *p, uint32_t node)
{
    const struct tide__placement_node *n = &p->nodes[node];

    if (!has_free(n, TIDE_RESOURCE_DISK, 0, TIDE__HEADROOM_MIN))
        return TIDE_RESOURCE_DISK;
    if (n->memory_pressure && !has_free(n, TIDE_RESOURCE_MEMORY, 0, TIDE__HEADROOM_MIN))
        return TIDE_RESOURCE_MEMORY;
    return TIDE_RESOURCES;
}

/* Returns the node with the largest free part of the resource that can take the replica;
 * UINT32_MAX: none can. */
static uint32_t taker_of(const struct tide__placement *p, uint32_t number, uint32_t from,
                         uint64_t replica, enum tide_resource resource)
{
    const struct tide_cluster_shard *shard = tide__placement_shard(p, number);
    const uint32_t mates = tide__placement_replicas_in_zone(p, shard, from, replica);
    uint32_t best = UINT32_MAX;
    double most = 0;

    for (uint32_t n = 0; n < p->map->node_count; n++) {
        const double part = free_part(&p->nodes[n].usage[resource], p->sizes[number][resource]);

        if (part <= most || !p->nodes[n].target || p->nodes[n].joins >= p->options.node_moves_max ||
            !tide__placement_fits(p, number, n, TIDE__HEADROOM_TARGET) ||
            tide_cluster_shard_replica_on(shard, p->map->nodes[n].id) != NULL ||
            tide__placement_replicas_in_zone(p, shard, n, replica) > mates)
            continue;
        best = n;
        most = part;
    }
    return best;
}

bool tide__placement_find_shedding_move(const struct tide__placement *p, uint32_t from,
                                        uint32_t *number, uint64_t *replica, uint32_t *to)
{
    const enum tide_resource resource = tide__placement_overload(p, from);
    double most = -1;

    /* A node gives one replica away at a time. */
    if (resource == TIDE_RESOURCES || !p->nodes[from].usable || p->nodes[from].leaves > 0)
        return false;
    for (uint32_t s = 0; s < p->map->shard_count; s++) {
        const struct tide_cluster_replica *here =
            tide_cluster_shard_replica_on(&p->map->shards[s], p->map->nodes[from].id);
        uint32_t taker;

        if (here == NULL || p->sizes[s][resource] <= most || !tide__placement_is_idle(p, s) ||
            !tide__placement_all_healthy(p, s, here->id))
            continue;
        taker = taker_of(p, s, from, here->id, resource);
        if (taker == UINT32_MAX)
            continue;
        *number = s;
        *replica = here->id;
        *to = taker;
        most = p->sizes[s][resource];
    }
    return most >= 0;
}
