/* The cluster map as a value, and as the message Map of proto/cluster.proto. */
#include "tide/cluster/map.h"

#include "map_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/proto/proto.h"
#include "tide/raft/node.h"

#include "cluster.pb-c.h"

#include <stdatomic.h>

#define ID_BYTES 16u
#define CRC_BYTES 4u

static_assert((int)TIDE_NODE_REMOVED == CLUSTER__NODE__STATE__REMOVED, "the same numbers");
static_assert((int)TIDE_REPLICA_LEAVING == CLUSTER__REPLICA__STATE__LEAVING, "the same numbers");

/* The message that a map was read from. It is kept only if it has fields that this program does not
 * know. The map and all its copies share it. */
struct tide__map_memory {
    struct tide_arena *arena; /* It holds this structure, too. */
    atomic_uint_fast32_t refs;
    bool used;
    bool invalid; /* A field has the number 0. */
};

struct owned_map {
    struct tide_cluster_map map;
    atomic_uint_fast32_t refs;
};

static struct tide__map_memory *memory_new(void)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__map_memory *memory =
        arena == NULL ? NULL : tide_arena_new_array(arena, 1, sizeof(*memory));

    if (memory == NULL) {
        tide_arena_free(arena);
        return NULL;
    }
    memory->arena = arena;
    atomic_init(&memory->refs, 1);
    return memory;
}

static void memory_release(struct tide__map_memory *memory)
{
    /* acq_rel: the last holder sees all that the others did. */
    if (memory != NULL && atomic_fetch_sub_explicit(&memory->refs, 1, memory_order_acq_rel) == 1)
        tide_arena_free(memory->arena);
}

enum tide_err tide__cluster_map_new(uint32_t node_count, uint32_t shard_count,
                                    struct tide_cluster_map **out)
{
    struct owned_map *owned = tide_mem_new(sizeof(*owned));

    if (owned == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&owned->refs, 1);
    owned->map.nodes = tide_mem_array(node_count, sizeof(*owned->map.nodes));
    owned->map.shards = tide_mem_array(shard_count, sizeof(*owned->map.shards));
    owned->map.node_count = node_count;
    owned->map.shard_count = shard_count;
    owned->map.format.level = TIDE_FORMAT_FIRST;
    if (owned->map.nodes == NULL || owned->map.shards == NULL) {
        tide_cluster_map_free(&owned->map);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = &owned->map;
    return TIDE_OK;
}

enum tide_err tide__cluster_map_copy_room(const struct tide_cluster_map *map, uint32_t extra_nodes,
                                          uint32_t extra_shards, struct tide_cluster_map **out)
{
    struct tide_cluster_map *copy, fields;
    enum tide_err err = tide__cluster_map_new(map->node_count + extra_nodes,
                                              map->shard_count + extra_shards, &copy);

    if (err != TIDE_OK)
        return err;
    fields = *copy;
    *copy = *map;
    copy->nodes = fields.nodes;
    copy->shards = fields.shards;
    /* Relaxed: the map holds it already. */
    if (copy->memory != NULL)
        atomic_fetch_add_explicit(&copy->memory->refs, 1, memory_order_relaxed);
    copy->settings = copy->declared_patch = copy->previous_store = (struct tide_buf){0};
    tide_buf_slice(&copy->settings, tide_buf_view(&map->settings));
    tide_buf_slice(&copy->declared_patch, tide_buf_view(&map->declared_patch));
    tide_buf_slice(&copy->previous_store, tide_buf_view(&map->previous_store));
    if (copy->settings.failed || copy->declared_patch.failed || copy->previous_store.failed) {
        tide_cluster_map_free(copy);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_copy(copy->nodes, map->nodes, map->node_count * sizeof(*map->nodes));
    tide_copy(copy->shards, map->shards, map->shard_count * sizeof(*map->shards));
    *out = copy;
    return TIDE_OK;
}

enum tide_err tide_cluster_map_copy(const struct tide_cluster_map *map,
                                    struct tide_cluster_map **out)
{
    return tide__cluster_map_copy_room(map, 0, 0, out);
}

const struct tide_cluster_map *tide__cluster_map_ref(const struct tide_cluster_map *map)
{
    struct owned_map *owned = (struct owned_map *)(uintptr_t)map;

    /* Relaxed: the caller holds the map already. */
    atomic_fetch_add_explicit(&owned->refs, 1, memory_order_relaxed);
    return map;
}

void tide_cluster_map_free(struct tide_cluster_map *map)
{
    struct owned_map *owned = (struct owned_map *)map;

    if (owned == NULL)
        return;
    /* acq_rel: the last holder sees all that the others did. */
    if (atomic_fetch_sub_explicit(&owned->refs, 1, memory_order_acq_rel) > 1)
        return;
    tide_mem_free(map->nodes);
    tide_mem_free(map->shards);
    tide_buf_deinit(&map->settings);
    tide_buf_deinit(&map->declared_patch);
    tide_buf_deinit(&map->previous_store);
    memory_release(map->memory);
    tide_mem_free(owned);
}

/* ---- Checking ---- */

/* Returns what is wrong with a shard or group 0, or NULL. */
static const char *shard_fault(const struct tide_cluster_map *map,
                               const struct tide_cluster_shard *shard)
{
    bool initial = false;

    if (shard->preferred != 0 && tide_cluster_map_node(map, shard->preferred) == NULL)
        return "has an unknown node as its preferred leader";
    if (shard->copyset >= TIDE_CLUSTER_NODES_MAX)
        return "has a copyset that is out of range";
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];

        if (tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica->id)) == NULL)
            return "has a replica on an unknown node";
        if ((uint32_t)replica->id >= map->next_replica)
            return "has a replica whose number is not assigned yet";
        if (replica->replaced &&
            (replica->state == TIDE_REPLICA_JOINING || replica->state == TIDE_REPLICA_LEAVING))
            return "replaces a replica that is not a voter";
        for (uint32_t j = 0; j < i; j++) {
            const struct tide_cluster_replica *other = &shard->replicas[j];

            if (other->id == replica->id)
                return "has a replica twice";
            if (TIDE_RAFT_NODE_OF(other->id) == TIDE_RAFT_NODE_OF(replica->id) &&
                other->state != TIDE_REPLICA_LEAVING && replica->state != TIDE_REPLICA_LEAVING)
                return "has two replicas on one node";
        }
        if (replica->state == TIDE_REPLICA_INITIAL) {
            initial = true;
            for (uint32_t j = 0;; j++) {
                if (j == shard->initial_count)
                    return "has an initial voter that is not listed";
                if (shard->initial[j] == replica->id)
                    break;
            }
        }
    }
    for (uint32_t i = 0; i < shard->initial_count; i++)
        if ((uint32_t)shard->initial[i] >= map->next_replica ||
            TIDE_RAFT_NODE_OF(shard->initial[i]) == 0)
            return "has an initial voter that was never assigned";
    return shard->initial_count > 0 && !initial ? "lists initial voters although it has none"
                                                : NULL;
}

/* Returns what is wrong with the nodes, or NULL. */
static const char *nodes_fault(const struct tide_cluster_map *map)
{
    uint32_t last = 0;

    for (uint32_t i = 0; i < map->node_count; i++) {
        const struct tide_cluster_node *node = &map->nodes[i];

        if (node->id <= last)
            return "its nodes are not in ascending order";
        if (node->address[0] == 0 || !tide_slice_is_utf8(tide_slice_str(node->address)) ||
            !tide_slice_is_utf8(tide_slice_str(node->zone)))
            return "a node has no address, or one that is not UTF-8";
        if (node->copyset >= TIDE_CLUSTER_NODES_MAX)
            return "a node has a copyset that is out of range";
        last = node->id;
    }
    return last < map->next_node ? NULL : "a node has an id that is not assigned yet";
}

/* Returns what is wrong with the splits, or NULL. */
static const char *splits_fault(const struct tide_cluster_map *map)
{
    if (map->planned_split != 0 &&
        (map->is_splitting || map->planned.parent >= map->shard_count ||
         map->planned.position == 0 || map->shard_count >= TIDE_SHARDS_MAX))
        return "it plans a split that is not possible";
    if (map->split_count == 0)
        return map->is_splitting ? "it is splitting a shard, but has no split" : NULL;
    if (map->split_count >= map->shard_count)
        return "it has no initial shard";
    for (uint32_t i = map->shard_count - map->split_count; i < map->shard_count; i++)
        if (map->shards[i].split.parent >= i || map->shards[i].split.position == 0)
            return "a shard was split from a later one, or at the first position";
    return NULL;
}

enum tide_err tide__cluster_map_check(const struct tide_cluster_map *map, struct tide_diag *diag)
{
    const char *fault = map->version == 0 ? "it has no version" : nodes_fault(map);

    if (fault == NULL)
        fault = splits_fault(map);
    if (fault == NULL && (!tide_settings_valid(tide_buf_view(&map->settings)) ||
                          !tide_settings_valid(tide_buf_view(&map->declared_patch))))
        fault = "its settings are malformed";
    if (fault == NULL && (!tide_settings_valid(tide_buf_view(&map->previous_store)) ||
                          (map->previous_store.len == 0) != (map->previous_store_id == 0)))
        fault = "the settings of its previous object store are malformed";
    if (fault == NULL && (map->format.waited_ms < 0 ||
                          (map->format.next != 0 && map->format.next <= map->format.level)))
        fault = "its format levels are out of order";
    if (fault != NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "cluster map: %s", fault);
    if (map->replication == 0 || map->replication >= TIDE_CLUSTER_REPLICAS_MAX)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "cluster map: invalid replication factor %u",
                             map->replication);
    fault = shard_fault(map, &map->control);
    if (fault != NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "cluster map: group 0 %s", fault);
    for (uint32_t i = 0; i < map->shard_count; i++) {
        const uint32_t routing = map->shards[i].attach_routing;

        fault = shard_fault(map, &map->shards[i]);
        if (routing != 0 && (routing <= i || routing > map->shard_count ||
                             routing < map->shard_count - map->split_count))
            fault = "is attached with a routing that the map has never had";
        if (fault != NULL)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "cluster map: shard %u %s", i, fault);
    }
    return TIDE_OK;
}

/* Returns whether each replica of `next` is either in `shard` or has a number from first_new on. */
static bool shard_follows(const struct tide_cluster_shard *shard,
                          const struct tide_cluster_shard *next, uint32_t first_new)
{
    for (uint32_t n = 0; n < next->replica_count; n++) {
        bool allowed = (uint32_t)next->replicas[n].id >= first_new;

        for (uint32_t i = 0; i < shard->replica_count && !allowed; i++)
            allowed = shard->replicas[i].id == next->replicas[n].id;
        if (!allowed)
            return false;
    }
    return shard->split.parent == next->split.parent &&
           shard->split.position == next->split.position;
}

static bool node_follows(const struct tide_cluster_map *map, const struct tide_cluster_node *next)
{
    const struct tide_cluster_node *node = tide_cluster_map_node(map, next->id);

    if (node == NULL)
        return next->id >= map->next_node;
    return node->state != TIDE_NODE_REMOVED || next->state == TIDE_NODE_REMOVED;
}

bool tide__cluster_map_follows(const struct tide_cluster_map *map,
                               const struct tide_cluster_map *next)
{
    if (memcmp(map->cluster_id, next->cluster_id, sizeof(map->cluster_id)) != 0 ||
        next->identity_seed != map->identity_seed || next->shard_count < map->shard_count ||
        next->shard_count - next->split_count != map->shard_count - map->split_count)
        return false;
    if (next->version <= map->version || next->format.level < map->format.level ||
        next->next_node < map->next_node || next->next_replica < map->next_replica)
        return false;
    for (uint32_t i = 0; i < next->node_count; i++)
        if (!node_follows(map, &next->nodes[i]))
            return false;
    for (uint32_t s = 0; s < map->shard_count; s++)
        if (!shard_follows(&map->shards[s], &next->shards[s], map->next_replica))
            return false;
    return shard_follows(&map->control, &next->control, map->next_replica);
}

/* ---- Encoding ---- */

struct shard_message {
    Cluster__Shard shard;
    Cluster__Replica replicas[TIDE_CLUSTER_REPLICAS_MAX];
    Cluster__Replica *list[TIDE_CLUSTER_REPLICAS_MAX];
};

/* Adds the unknown fields of from, a message that was read. from may be NULL. */
static void unknown_fields_add(ProtobufCMessage *message, const ProtobufCMessage *from)
{
    if (from == NULL)
        return;
    message->n_unknown_fields = from->n_unknown_fields;
    message->unknown_fields = from->unknown_fields;
}

static void shard_fill(const struct tide_cluster_shard *shard, struct shard_message *out)
{
    cluster__shard__init(&out->shard);
    out->shard.preferred = shard->preferred;
    out->shard.parent = shard->split.parent;
    out->shard.position = shard->split.position;
    out->shard.copyset = shard->copyset;
    out->shard.n_replicas = shard->replica_count;
    out->shard.replicas = out->list;
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        Cluster__Replica *replica = out->list[i] = &out->replicas[i];

        cluster__replica__init(replica);
        replica->id = shard->replicas[i].id;
        replica->state = (Cluster__Replica__State)shard->replicas[i].state;
        replica->replaced = shard->replicas[i].replaced;
        unknown_fields_add(&replica->base, shard->replicas[i].unknown_fields);
    }
    out->shard.attach_routing = shard->attach_routing;
    out->shard.recovery_replica = shard->recovery_replica;
    out->shard.n_initial = shard->initial_count;
    out->shard.initial = (uint64_t *)(uintptr_t)shard->initial;
    unknown_fields_add(&out->shard.base, shard->unknown_fields);
}

static void node_fill(const struct tide_cluster_node *node, Cluster__Node *out)
{
    cluster__node__init(out);
    out->id = node->id;
    out->state = (Cluster__Node__State)node->state;
    out->address = (char *)(uintptr_t)node->address;
    out->zone = (char *)(uintptr_t)node->zone;
    out->level = node->level;
    out->token = node->token;
    out->copyset = node->copyset;
    unknown_fields_add(&out->base, node->unknown_fields);
}

/* Fills the lists of the message with all nodes and shards. Returns false if there is no memory. */
static bool lists_fill(const struct tide_cluster_map *map, struct tide_arena *arena,
                       Cluster__Map *out)
{
    Cluster__Node *nodes = tide_arena_new_array(arena, map->node_count, sizeof(*nodes));
    struct shard_message *shards =
        tide_arena_new_array(arena, map->shard_count + 1u, sizeof(*shards));

    out->nodes = tide_arena_new_array(arena, map->node_count, sizeof(Cluster__Node *));
    out->shards = tide_arena_new_array(arena, map->shard_count, sizeof(Cluster__Shard *));
    if (nodes == NULL || shards == NULL || out->nodes == NULL || out->shards == NULL)
        return false;
    for (uint32_t i = 0; i < map->node_count; i++) {
        node_fill(&map->nodes[i], &nodes[i]);
        out->nodes[out->n_nodes++] = &nodes[i];
    }
    for (uint32_t i = 0; i < map->shard_count; i++) {
        shard_fill(&map->shards[i], &shards[i]);
        out->shards[out->n_shards++] = &shards[i].shard;
    }
    shard_fill(&map->control, &shards[map->shard_count]);
    out->control = &shards[map->shard_count].shard;
    return true;
}

void tide_cluster_map_encode(const struct tide_cluster_map *map, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    Cluster__Map message;

    TIDE_ASSERT(tide__cluster_map_check(map, NULL) == TIDE_OK);
    cluster__map__init(&message);
    message.version = map->version;
    message.cluster_id = tide_proto_bytes((struct tide_slice){map->cluster_id, ID_BYTES});
    message.identity_seed = map->identity_seed;
    message.replication = map->replication;
    message.next_node = map->next_node;
    message.next_replica = map->next_replica;
    message.store_id = map->store_id;
    message.split_count = map->split_count;
    message.is_splitting = map->is_splitting;
    message.planned_split = map->planned_split;
    message.planned_parent = map->planned.parent;
    message.planned_position = map->planned.position;
    message.settings = tide_proto_bytes(tide_buf_view(&map->settings));
    message.declared_patch = tide_proto_bytes(tide_buf_view(&map->declared_patch));
    message.declared_hash = map->declared_hash;
    message.previous_store = tide_proto_bytes(tide_buf_view(&map->previous_store));
    message.previous_store_id = map->previous_store_id;
    message.is_tiering_the_store = tide_cluster_map_has_tiering(map) && !map->has_cold_store;
    message.format = map->format.level;
    message.format_next = map->format.next;
    message.format_waited_ms = (uint64_t)map->format.waited_ms;
    message.format_program = (char *)(uintptr_t)map->format_program;
    unknown_fields_add(&message.base, map->unknown_fields);
    if (arena != NULL && lists_fill(map, arena, &message))
        tide_proto_write(&message, out);
    else
        out->failed = true;
    tide_arena_free(arena);
}

/* ---- Decoding ---- */

/* Returns the message if it has unknown fields, which makes the map keep it, else NULL. */
static const void *unknown_fields_of(const ProtobufCMessage *message, struct tide_cluster_map *map)
{
    if (message->n_unknown_fields == 0)
        return NULL;
    map->memory->used = true;
    /* protobuf-c reads the number 0 only if it takes several bytes, but writes it as one. */
    for (unsigned i = 0; i < message->n_unknown_fields; i++)
        if (message->unknown_fields[i].tag == 0)
            map->memory->invalid = true;
    return message;
}

static bool text_copy(const char *text, char *out, size_t room)
{
    const size_t len = strlen(text);

    if (len >= room)
        return false;
    memcpy(out, text, len + 1);
    return true;
}

static bool node_read(const Cluster__Node *from, struct tide_cluster_map *map,
                      struct tide_cluster_node *out)
{
    out->id = from->id;
    out->state = (enum tide_node_state)from->state;
    out->level = from->level;
    out->token = from->token;
    out->copyset = from->copyset;
    out->unknown_fields = unknown_fields_of(&from->base, map);
    return text_copy(from->address, out->address, sizeof(out->address)) &&
           text_copy(from->zone, out->zone, sizeof(out->zone));
}

static bool shard_read(const Cluster__Shard *from, struct tide_cluster_map *map,
                       struct tide_cluster_shard *out)
{
    if (from == NULL || from->n_replicas > TIDE_CLUSTER_REPLICAS_MAX ||
        from->n_initial > TIDE_CLUSTER_REPLICAS_MAX)
        return false;
    out->preferred = from->preferred;
    out->split = (struct tide_split){from->parent, from->position};
    out->copyset = from->copyset;
    out->attach_routing = from->attach_routing;
    out->recovery_replica = from->recovery_replica;
    out->replica_count = (uint32_t)from->n_replicas;
    for (uint32_t i = 0; i < out->replica_count; i++)
        out->replicas[i] = (struct tide_cluster_replica){
            .id = from->replicas[i]->id,
            .state = (enum tide_replica_state)from->replicas[i]->state,
            .replaced = from->replicas[i]->replaced,
            .unknown_fields = unknown_fields_of(&from->replicas[i]->base, map)};
    out->initial_count = (uint32_t)from->n_initial;
    tide_copy(out->initial, from->initial, from->n_initial * sizeof(out->initial[0]));
    out->unknown_fields = unknown_fields_of(&from->base, map);
    return true;
}

/* Fills a map that has room for all nodes and shards. Returns false if something is too long or
 * missing. */
static bool map_read(const Cluster__Map *from, struct tide_cluster_map *map)
{
    bool sound = from->cluster_id.len == ID_BYTES && shard_read(from->control, map, &map->control);

    for (uint32_t i = 0; i < map->node_count && sound; i++)
        sound = node_read(from->nodes[i], map, &map->nodes[i]);
    for (uint32_t i = 0; i < map->shard_count && sound; i++)
        sound = shard_read(from->shards[i], map, &map->shards[i]);
    if (!sound)
        return false;
    map->version = from->version;
    memcpy(map->cluster_id, from->cluster_id.data, ID_BYTES);
    map->identity_seed = from->identity_seed;
    map->replication = from->replication;
    map->next_node = from->next_node;
    map->next_replica = from->next_replica;
    map->store_id = from->store_id;
    map->split_count = from->split_count;
    map->is_splitting = from->is_splitting;
    map->planned_split = from->planned_split;
    map->planned = (struct tide_split){from->planned_parent, from->planned_position};
    tide_buf_slice(&map->settings, tide_proto_slice(from->settings));
    tide_buf_slice(&map->declared_patch, tide_proto_slice(from->declared_patch));
    map->declared_hash = from->declared_hash;
    tide_buf_slice(&map->previous_store, tide_proto_slice(from->previous_store));
    map->previous_store_id = from->previous_store_id;
    map->has_cold_store =
        !from->is_tiering_the_store &&
        tide_settings_get(tide_proto_slice(from->settings), TIDE_SLICE("tiering.store")).len > 0;
    map->format = (struct tide_format_state){.level = from->format,
                                             .next = from->format_next,
                                             .waited_ms = (int64_t)from->format_waited_ms};
    map->unknown_fields = unknown_fields_of(&from->base, map);
    return text_copy(from->format_program, map->format_program, sizeof(map->format_program)) &&
           !map->memory->invalid;
}

enum tide_err tide_cluster_map_decode(struct tide_slice bytes, struct tide_cluster_map **out,
                                      struct tide_diag *diag)
{
    struct tide_cluster_map *map = NULL;
    struct tide__map_memory *memory = memory_new();
    const Cluster__Map *message = NULL;
    enum tide_err err = memory == NULL ? TIDE_ERR_NO_MEMORY : TIDE_ERR_CORRUPT;

    if (memory != NULL && bytes.len <= TIDE_CLUSTER_MAP_BYTES_MAX)
        message = tide_proto_read(&cluster__map__descriptor, bytes, memory->arena, &err);
    if (message != NULL && message->n_nodes <= TIDE_CLUSTER_NODES_MAX &&
        message->n_shards <= TIDE_SHARDS_MAX)
        err = tide__cluster_map_new((uint32_t)message->n_nodes, (uint32_t)message->n_shards, &map);
    if (map == NULL) {
        memory_release(memory);
        return tide_diag_err(diag, err, "cluster map: %s", tide_err_text(err));
    }
    map->memory = memory;
    if (!map_read(message, map))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                            "cluster map: a field is too long, missing or invalid");
    else if (map->settings.failed || map->declared_patch.failed || map->previous_store.failed)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide__cluster_map_check(map, diag);
    if (err == TIDE_OK)
        err = tide_format_check(map->format.level, "the cluster", map->format_program, diag);
    if (err != TIDE_OK) {
        tide_cluster_map_free(map);
        return err;
    }
    if (!memory->used) {
        map->memory = NULL;
        memory_release(memory);
    }
    *out = map;
    return TIDE_OK;
}

/* ---- Finding things ---- */

bool tide_cluster_map_is_colocated(const struct tide_cluster_map *map)
{
    for (uint32_t s = 1; s < map->shard_count; s++) {
        const struct tide_cluster_shard *shard = &map->shards[s];

        if (shard->replica_count != map->shards[0].replica_count)
            return false;
        for (uint32_t i = 0; i < shard->replica_count; i++)
            if (tide_cluster_shard_replica_on(&map->shards[0],
                                              TIDE_RAFT_NODE_OF(shard->replicas[i].id)) == NULL)
                return false;
    }
    return true;
}

uint32_t tide_cluster_map_child(const struct tide_cluster_map *map, uint32_t parent, uint32_t from)
{
    for (uint32_t i = map->shard_count - map->split_count; i < map->shard_count; i++)
        if (i >= from && map->shards[i].split.parent == parent)
            return i;
    return 0;
}

struct tide_routing tide_cluster_map_routing(const struct tide_cluster_map *map,
                                             struct tide_split_table *table)
{
    const struct tide_routing routing = {table, map->shard_count - map->split_count,
                                         map->shard_count};

    for (uint32_t i = routing.initial_count; i < map->shard_count; i++)
        tide_split_table_add(table, i, map->shards[i].split);
    return routing;
}

const struct tide_cluster_node *tide_cluster_map_node(const struct tide_cluster_map *map,
                                                      uint32_t id)
{
    size_t at;

    TIDE_FIND(at, map->node_count, map->nodes[at].id < id ? -1 : map->nodes[at].id > id);
    return at == SIZE_MAX ? NULL : &map->nodes[at];
}

const struct tide_cluster_replica *
tide_cluster_shard_replica_on(const struct tide_cluster_shard *shard, uint32_t node)
{
    const struct tide_cluster_replica *leaving = NULL;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        if (TIDE_RAFT_NODE_OF(shard->replicas[i].id) != node)
            continue;
        if (shard->replicas[i].state != TIDE_REPLICA_LEAVING)
            return &shard->replicas[i];
        leaving = &shard->replicas[i];
    }
    return leaving;
}

/* ---- Files: a map, then its CRC-32C ---- */

enum tide_err tide__cluster_map_save(const char *path, const struct tide_cluster_map *map,
                                     struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    tide_cluster_map_encode(map, &bytes);
    tide_buf_u32(&bytes, tide_crc32c(0, tide_buf_view(&bytes)));
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_file_save(path, tide_buf_view(&bytes), diag);
    tide_buf_deinit(&bytes);
    return err;
}

enum tide_err tide__cluster_map_load(const char *path, struct tide_cluster_map **out,
                                     struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    struct tide_diag reason = {""};
    struct tide_reader r;
    struct tide_slice map;
    uint32_t crc;
    enum tide_err err = tide_file_read(path, TIDE_CLUSTER_MAP_BYTES_MAX + CRC_BYTES, &bytes, diag);

    if (err != TIDE_OK) {
        tide_buf_deinit(&bytes);
        return err;
    }
    r = tide_reader(tide_buf_view(&bytes));
    map = tide_get_slice(&r, bytes.len < CRC_BYTES ? 0 : bytes.len - CRC_BYTES);
    crc = tide_get_u32(&r);
    if (r.failed || tide_crc32c(0, map) != crc)
        err = tide_diag_err(&reason, TIDE_ERR_CORRUPT, "the checksum does not match");
    else
        err = tide_cluster_map_decode(map, out, &reason);
    if (err != TIDE_OK)
        err = tide_diag_err(diag, err, "%s: %s", path, reason.text);
    tide_buf_deinit(&bytes);
    return err;
}

uint32_t tide__cluster_map_staying_count(const struct tide_cluster_map *map)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < map->node_count; i++) {
        const enum tide_node_state state = map->nodes[i].state;

        count +=
            state != TIDE_NODE_DRAINING && state != TIDE_NODE_DRAINED && state != TIDE_NODE_REMOVED;
    }
    return count;
}
