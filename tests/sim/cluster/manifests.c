#include "manifests.h"
#include "stores.h"

#include "catalogs.h"
#include "cluster.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"
#include "tide/signal/block_name.h"

#include "history.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

#define MAGIC "TIDEMNFT"

struct newest_manifest newest_manifests[MANIFEST_SHARDS_MAX];

bool manifests_parse_key(const char *key, struct manifest_id *out)
{
    return sscanf(strchr(key, '/'), "/store/manifests/%u/%" SCNu64 "-%" SCNx64, &out->shard,
                  &out->number, &out->chain) == 3;
}

static const struct sim_object *find(struct manifest_id id, const char *suffix)
{
    char key[KEY_BYTES];

    snprintf(key, sizeof(key), "%s/store/manifests/%u/%020" PRIu64 "-%016" PRIx64 ".%s",
             STORES_BUCKET, id.shard, id.number, id.chain, suffix);
    return sim_s3_find(key);
}

static void put_block(struct tide_map *list, const History__Block *message)
{
    const struct tide_slice name = tide_proto_slice(message->entry->name);
    struct listed_block *block = tide_map_get(list, name);
    struct tide_block_name target;

    if (block == NULL)
        block = tide_map_add(list, name, sizeof(*block));
    TIDE_ASSERT(block != NULL);
    (void)tide_block_name_target(name, &target);
    block->state = (enum block_state)message->state;
    block->index = message->entry->index;
    snprintf(block->key, sizeof(block->key), "%s/%s", STORES_BUCKET, target.text);
}

static void apply_changes(struct newest_manifest *newest, bool is_marked, ProtobufCBinaryData bytes,
                          struct tide_arena *arena)
{
    struct tide_map *list = is_marked ? &newest->marked : &newest->live;
    enum tide_err err;
    const History__Changes *changes =
        tide_proto_read(&history__changes__descriptor, tide_proto_slice(bytes), arena, &err);

    if (changes == NULL)
        sim_fail("the changes in a manifest are malformed");
    for (size_t i = 0; i < changes->n_blocks; i++)
        put_block(list, changes->blocks[i]);
    for (size_t i = 0; i < changes->n_removed_blocks; i++) {
        struct listed_block *block =
            tide_map_get(list, tide_proto_slice(changes->removed_blocks[i]));

        if (block == NULL)
            sim_fail("a manifest removes a block that its chain does not have");
        tide_map_remove(list, &block->node);
        tide_mem_free(block);
    }
    for (size_t i = 0; i < changes->n_tombstones; i++)
        newest->tombstones_hash +=
            catalogs_hash_tombstone(changes->tombstones[i]->tombstone->index, is_marked);
    for (size_t i = 0; i < changes->n_removed_tombstones; i++)
        newest->tombstones_hash -= catalogs_hash_tombstone(
            catalogs_tombstone_index(changes->removed_tombstones[i]), is_marked);
}

/* A process that is not upgraded could not read a manifest of the next level. */
static void check_level(const History__Manifest *manifest, const char *key)
{
    for (int i = 0; manifest->format_level == SIM_FORMAT_NEXT && i < SIM_MACHINES_MAX; i++)
        if (sim_machines[i].is_running && !sim_machines[i].is_upgraded)
            sim_fail("%s has the next format level while %s is not upgraded", key,
                     sim_machines[i].name);
}

static void note_description(struct newest_manifest *newest, const History__Manifest *snapshot,
                             struct tide_arena *arena)
{
    enum tide_err err;
    const History__Description *description = tide_proto_read(
        &history__description__descriptor, tide_proto_slice(snapshot->description), arena, &err);

    if (description == NULL)
        sim_fail("the description in a manifest is malformed");
    newest->range_hash = catalogs_hash_range(description->range->first, description->range->last);
    memset(newest->is_child, 0, sizeof(newest->is_child));
    TIDE_ASSERT(description->initial_shards + description->n_splits <= MANIFEST_SHARDS_MAX);
    for (size_t i = 0; i < description->n_splits; i++)
        newest->is_child[description->initial_shards + i] =
            description->splits[i]->parent == snapshot->shard;
}

static void apply(struct newest_manifest *newest, const struct sim_object *object)
{
    const struct tide_slice message = {object->bytes.ptr + strlen(MAGIC),
                                       object->bytes.len / 2 - strlen(MAGIC) - sizeof(uint32_t)};
    struct tide_arena *arena;
    enum tide_err err;
    const History__Manifest *manifest =
        tide_proto_read_new(&history__manifest__descriptor, message, &arena, &err);

    if (manifest == NULL)
        sim_fail("%s is malformed", object->key);
    check_level(manifest, object->key);
    if (manifest->description.len > 0)
        note_description(newest, manifest, arena);
    apply_changes(newest, false, manifest->live, arena);
    apply_changes(newest, true, manifest->marked, arena);
    tide_arena_free(arena);
}

static void read_chain(struct newest_manifest *newest, struct manifest_id last)
{
    struct manifest_id id = last;

    while (find(id, "delta") != NULL)
        id.number--;
    if (find(id, "snapshot") == NULL)
        sim_fail("the newest chain of shard %u in the %s bucket lacks manifest %" PRIu64, id.shard,
                 STORES_BUCKET, id.number);
    newest->snapshot_number = id.number;
    newest->tombstones_hash = 0;
    tide_map_clear(&newest->live, tide_mem_free);
    tide_map_clear(&newest->marked, tide_mem_free);
    apply(newest, find(id, "snapshot"));
    for (id.number++; id.number <= last.number; id.number++)
        apply(newest, find(id, "delta"));
}

bool manifests_note(struct manifest_id id)
{
    struct newest_manifest *newest;

    TIDE_ASSERT(id.shard < MANIFEST_SHARDS_MAX);
    newest = &newest_manifests[id.shard];
    if (id.number < newest->id.number ||
        (id.number == newest->id.number && id.chain <= newest->id.chain))
        return false;
    if (id.chain == newest->id.chain && id.number == newest->id.number + 1)
        apply(newest, find(id, "delta"));
    else
        read_chain(newest, id);
    newest->id = id;
    return true;
}

static uint64_t hash_of_blocks(struct tide_map *list)
{
    uint64_t sum = 0;

    TIDE_MAP_EACH (struct listed_block, block, list)
        sum += catalogs_hash_block(block->node.key, block->index, block->state);
    return sum;
}

uint64_t manifests_fingerprint(struct newest_manifest *newest)
{
    return newest->range_hash + newest->tombstones_hash + hash_of_blocks(&newest->live) +
           hash_of_blocks(&newest->marked);
}

static enum block_state lowest_state(struct tide_map *list, const char *key,
                                     enum block_state lowest)
{
    TIDE_MAP_EACH (struct listed_block, block, list)
        if (block->state < lowest && strcmp(block->key, key) == 0)
            lowest = block->state;
    return lowest;
}

enum block_state manifests_state_of(const char *key)
{
    enum block_state lowest = BLOCK_UNLISTED;

    for (unsigned shard = 0; shard < MANIFEST_SHARDS_MAX; shard++) {
        struct newest_manifest *newest = &newest_manifests[shard];

        lowest = lowest_state(&newest->live, key, lowest);
        lowest = lowest_state(&newest->marked, key, lowest);
    }
    return lowest;
}

void manifests_print(void)
{
    for (unsigned shard = 0; shard < MANIFEST_SHARDS_MAX; shard++)
        TIDE_MAP_EACH (struct listed_block, block, &newest_manifests[shard].live)
            sim_log("the %s manifest of shard %u lists %s with index %" PRIu64, STORES_BUCKET,
                    shard, block->key, block->index);
}
