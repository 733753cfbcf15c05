#include "invariants.h"

#include "catalogs.h"
#include "cluster.h"
#include "manifests.h"
#include "stores.h"

#include "tide/base/assert.h"

/* An object of a block that some manifest has listed. */
struct known_block {
    struct tide_map_node node;
    const char *key;
    bool had_final_mark;
    bool is_garbage;
};
static struct tide_map known_blocks;
static void (*watcher)(const char *key);
static int writer_network = NETWORK_ORIGINAL;
static int64_t fenced_us; /* By this time, the old writer has found out about the last takeover. */

static bool has_prefix(const struct sim_object *object, const char *prefix)
{
    return strncmp(strchr(object->key, '/') + 1, prefix, strlen(prefix)) == 0;
}

/* A backup has manifests, too, but other rules. Its workload checks it by restoring it. Nor does
 * the bucket count from which a migration comes. */
static bool is_of_other_bucket(const struct sim_object *object)
{
    return strncmp(object->key, STORES_BUCKET "/", strlen(STORES_BUCKET "/")) != 0;
}

/* ---- Writes ---- */

static void check_listed(const struct sim_object *manifest, struct tide_map *list)
{
    TIDE_MAP_EACH (struct listed_block, block, list) {
        struct known_block *known = tide_map_get(&known_blocks, tide_slice_str(block->key));

        if (block->state <= BLOCK_RESTORABLE && sim_s3_find(block->key) == NULL)
            sim_fail("%s lists %s, which does not exist", manifest->key, block->key);
        if (known == NULL) {
            known = tide_map_add(&known_blocks, tide_slice_str(block->key), sizeof(*known));
            TIDE_ASSERT(known != NULL);
            known->key = strdup(block->key);
        }
        known->had_final_mark |= block->state >= BLOCK_FINAL;
    }
}

/* A manifest from after a split lacks the keys of the child, so that must have one of its own. */
static void check_children(const struct sim_object *manifest, struct manifest_id id)
{
    const struct newest_manifest *of_shards = newest_manifests;

    for (unsigned child = 0; child < MANIFEST_SHARDS_MAX; child++)
        if (of_shards[id.shard].is_child[child] && of_shards[child].id.number == 0)
            sim_fail("%s is written before its child %u has a manifest", manifest->key, child);
}

/* A writer looks for a takeover only once a minute, and before it deletes. Its segments until then
 * only add writes that it has acknowledged (docs/reference/known-limits.md). It cannot look while
 * it is suspended. */
static bool is_late_segment(const struct sim_object *object)
{
    return has_prefix(object, "store/wal/") && sim_running_time() < fenced_us;
}

static void check_write(const struct sim_object *object, const struct tide_buf *previous)
{
    struct manifest_id id;

    if (is_of_other_bucket(object))
        return;
    if (watcher != NULL)
        watcher(object->key);
    if (object->network == NETWORK_READER)
        sim_fail("the reader has written %s", object->key);
    if (writer_network != INVARIANTS_ANY_WRITER && object->network != writer_network &&
        has_prefix(object, "store/") && !has_prefix(object, "store/identity-") &&
        !is_late_segment(object))
        sim_fail("%s is written by a copy that is not the writer", object->key);
    /* A request may be repeated, and the identity is renewed. A writer record counts by its name.
     */
    if (previous != NULL && !has_prefix(object, "store/latest/") &&
        !has_prefix(object, "store/writers/") &&
        !tide_slice_eq(tide_buf_view(previous), tide_buf_view(&object->bytes)))
        sim_fail("%s was overwritten", object->key);
    if (!manifests_parse_key(object->key, &id) || !manifests_note(id))
        return;
    if (!catalogs_has(manifests_fingerprint(&newest_manifests[id.shard])))
        sim_fail("%s describes a catalog that its shard has never had", object->key);
    check_children(object, id);
    check_listed(object, &newest_manifests[id.shard].live);
    check_listed(object, &newest_manifests[id.shard].marked);
}

/* ---- Deletions ---- */

static void check_manifest_deletion(const struct sim_object *object, struct manifest_id id)
{
    const struct newest_manifest *newest = &newest_manifests[id.shard];

    if (id.chain == newest->id.chain && id.number >= newest->snapshot_number)
        sim_fail("%s is deleted, although it is in the newest chain", object->key);
}

static void check_deletion(const struct sim_object *object, int network)
{
    struct known_block *known = tide_map_get(&known_blocks, tide_slice_str(object->key));
    const enum block_state state = manifests_state_of(object->key);
    struct manifest_id id;
    const bool is_manifest = manifests_parse_key(object->key, &id);
    const bool is_own_upload = object->network == network && known == NULL && !is_manifest;

    if (is_of_other_bucket(object))
        return;
    if (writer_network != INVARIANTS_ANY_WRITER && network != writer_network && !is_own_upload)
        sim_fail("%s is deleted by a copy that is not the writer", object->key);
    if (is_manifest)
        check_manifest_deletion(object, id);
    if (strstr(object->key, "/store/identity-") != NULL)
        sim_fail("the identity %s is deleted", object->key);
    if (state <= BLOCK_RESTORABLE)
        sim_fail("%s is deleted, although a newest manifest lists it as %s", object->key,
                 state == BLOCK_LIVE ? "live" : "restorable");
    if (known != NULL && !known->had_final_mark)
        sim_fail("%s is deleted, although no manifest had a final mark for it", object->key);
    /* An upload that its sender has given up may arrive even later, which no client can prevent. No
     * query reads that object, and the sweep warns of it (docs/reference/known-limits.md). */
    if (known != NULL)
        known->is_garbage = false;
}

void invariants_begin(void)
{
    static const struct sim_s3_observer observer = {check_write, check_deletion};

    sim_s3_observe(&observer);
}

void invariants_watch_writes(void (*written)(const char *key))
{
    watcher = written;
}

void invariants_expect_writer(int network)
{
    if (writer_network == INVARIANTS_ANY_WRITER)
        fenced_us = sim_running_time() + SIM_MINUTE;
    writer_network = network;
}

/* ---- Garbage ---- */

void invariants_note_garbage(void)
{
    TIDE_MAP_EACH (struct known_block, known, &known_blocks) {
        const enum block_state state =
            sim_s3_find(known->key) == NULL ? BLOCK_UNLISTED : manifests_state_of(known->key);

        known->is_garbage = state == BLOCK_RESTORABLE || state == BLOCK_FINAL;
    }
}

size_t invariants_garbage_left(const char **example)
{
    size_t count = 0;

    TIDE_MAP_EACH (struct known_block, known, &known_blocks)
        if (known->is_garbage && sim_s3_find(known->key) != NULL && count++ == 0)
            *example = known->key;
    return count;
}
