/* Watches each replica of a shard from within its process.
 *
 * Queries see only a part of a state, and a restart restores only the last of many checkpoints. So
 * this code stands between the Raft group and the state machine, and does these things:
 *
 *   - It reports digests of the state, which replicas.c compares with those that other replicas and
 *     earlier processes had at the same place in the log.
 *   - It reports each catalog that is read, for the comparison with manifests (catalogs.h).
 *   - It writes a checkpoint and reads it back, in states in which the program seldom takes one.
 *     The result must have the same digest. A follower may go on with it, as it does with a
 *     checkpoint that it has fetched. What the digest does not cover then shows in later ones, or
 *     in reads. */
#include "../catalogs.h"
#include "../replicas.h"

#include "shard/shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/hash.h"

#include <stdio.h>
#include <unistd.h>

typeof(tide__shard_app) __real_tide__shard_app, __wrap_tide__shard_app;
typeof(tide__checkpoint_take) __real_tide__checkpoint_take, __wrap_tide__checkpoint_take;
typeof(tide__state_read) __real_tide__state_read, __wrap_tide__state_read;

static enum tide_err (*apply_item)(void *shard, uint64_t index, struct tide_slice item,
                                   void *token);
/* The item that each shard has applied last. */
static struct sim_log_item last_items[REPLICAS_SHARDS_MAX];

/* ---- Digests ---- */

/* Returns the hash of a buffer, and empties it. */
static uint64_t take_hash(struct tide_buf *bytes)
{
    const uint64_t hash = tide_hash64(tide_buf_view(bytes), 0);

    TIDE_ASSERT(!bytes->failed);
    tide_buf_deinit(bytes);
    return hash;
}

static uint64_t hash_of_blocks(const struct catalog *list)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < list->count; i++)
        sum += catalogs_hash_block(list->list[i]->entry.name, list->list[i]->entry.index,
                                   (unsigned)list->list[i]->mark.state);
    return sum;
}

static void append_uptimes(const struct shard_state *state, struct tide_buf *out)
{
    tide_buf_varint(out, state->blocks.uptime_ms);
    for (size_t i = 0; i < state->blocks.tombstone_count; i++)
        tide_buf_varint(out, state->blocks.tombstones[i]->added_ms);
}

static void append_manifests(const struct shard_state *state, struct tide_buf *out)
{
    struct last_manifest_message manifest;

    tide_buf_byte(out, atomic_load(&state->refuses_writes));
    tide__last_manifest_to_message(&state->manifest, &manifest);
    tide_proto_write(&manifest.message, out);
}

/* The digest of the program leaves out the other parts, which may differ in data of level 7. */
static struct sim_digest digest_of(struct shard_state *state)
{
    const struct catalog empty = {.count = 0};
    struct tide_buf bytes = {0};
    struct tide_hash128 content;
    struct sim_digest digest;
    const enum tide_err err = tide__digest(state, &content);

    TIDE_ASSERT(err == TIDE_OK);
    digest.parts[DIGEST_CONTENT] = content.lo;
    digest.parts[DIGEST_MARKS] = hash_of_blocks(&state->marked);
    tide__uploads_write(&state->uploads, &bytes);
    digest.parts[DIGEST_UPLOADS] = take_hash(&bytes);
    append_uptimes(state, &bytes);
    digest.parts[DIGEST_UPTIMES] = take_hash(&bytes);
    append_manifests(state, &bytes);
    digest.parts[DIGEST_MANIFESTS] = take_hash(&bytes);
    (void)tide__catalog_diff(&empty, &state->marked, &bytes);
    tide__archive_state_write(state, &bytes);
    digest.parts[DIGEST_ARCHIVE] = take_hash(&bytes);
    return digest;
}

/* ---- Catalogs ---- */

static uint64_t fingerprint_of(const struct catalog *list, bool is_marked)
{
    uint64_t sum = hash_of_blocks(list);

    for (size_t i = 0; i < list->tombstone_count; i++) {
        const struct tombstone *stone = list->tombstones[i];

        catalogs_note_tombstone(stone->id, stone->tombstone.index);
        sum += catalogs_hash_tombstone(stone->tombstone.index, is_marked);
    }
    return sum;
}

struct state_reader {
    void (*read)(void *context, const struct shard_state *state);
    void *context;
};

static void note_catalog_and_read(void *context, const struct shard_state *state)
{
    const struct state_reader *reader = context;

    catalogs_note(catalogs_hash_range(state->range.first, state->range.last) +
                  fingerprint_of(&state->blocks, false) + fingerprint_of(&state->marked, true));
    reader->read(reader->context, state);
}

/* The writer of manifests reads a catalog with this function, perhaps in the middle of an item. */
void __wrap_tide__state_read(struct shard_state *state,
                             void (*read)(void *context, const struct shard_state *state),
                             void *context)
{
    __real_tide__state_read(state, note_catalog_and_read, &(struct state_reader){read, context});
}

/* ---- Checkpoints ---- */

/* Returns what a checkpoint of the state of a shard is restored to. */
static struct shard_state *round_trip(struct tide_shard *shard, uint64_t applied)
{
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    struct shard_state *restored = NULL;
    struct tide_diag diag = {{0}};
    char path[64];

    snprintf(path, sizeof(path), "/%s-%u", sim_running_machine()->name, shard->id);
    /* A half that has all keys is the whole state, and is written without syncs. */
    if (tide__checkpoint_save(shard->state, shard->id, applied, &shard->state->range, path,
                              &descriptor, &diag) != TIDE_OK ||
        tide__checkpoint_read(shard, applied, &descriptor, path, &restored, &diag) != TIDE_OK)
        sim_fail("shard %u cannot restore its own checkpoint: %s", shard->id, diag.text);
    unlink(path);
    return restored;
}

/* Runs between two entries. */
static void check_checkpoint(struct tide_shard *shard, uint64_t applied)
{
    struct shard_state *restored;

    /* The program takes no checkpoint then, either. The holder of the lock waits for this thread.
     */
    if (shard->state->is_vacuuming || pthread_mutex_trylock(&shard->freeze_lock) != 0)
        return;
    restored = round_trip(shard, applied);
    replicas_compare_restored(shard->id, applied, digest_of(shard->state), digest_of(restored));
    if (!tide__shard_proposes(shard) && replicas_wants_restored_state())
        tide__shard_state_set(shard, restored);
    else
        tide__state_unref(restored);
    pthread_mutex_unlock(&shard->freeze_lock);
}

/* Implements tide_raft_app.restore. A new shard begins with a checkpoint that its log names. */
static enum tide_err restore_and_observe(void *context, uint64_t index,
                                         struct tide_slice descriptor, struct tide_diag *diag)
{
    const struct tide_shard *shard = context;

    replicas_note_durable(shard->id);
    return tide__checkpoint_restore(context, index, descriptor, diag);
}

enum tide_err __wrap_tide__checkpoint_take(struct tide_shard *shard, struct tide_diag *diag)
{
    const uint64_t index_before = shard->checkpoint_index;
    const uint32_t child = shard->state->routing_epoch;
    const enum tide_err err = __real_tide__checkpoint_take(shard, diag);

    if (shard->checkpoint_index > index_before && child != 0 && child != TIDE__EPOCH_RETIRED)
        replicas_check_child(shard->id, child);
    return err;
}

/* ---- The state machine ---- */

static bool has_state(const struct tide_shard *shard)
{
    return !shard->is_discarded && !tide__state_is_retired(shard->state);
}

static bool is_command(struct tide_slice item)
{
    return item.len > 0 && item.ptr[0] >= TIDE__ITEM_FIRST &&
           item.ptr[0] != TIDE__ITEM_COMPRESSED && item.ptr[0] != TIDE__ITEM_REPLAYED;
}

/* Implements tide_raft_app.apply. */
static enum tide_err apply_and_observe(void *context, uint64_t index, struct tide_slice bytes,
                                       void *token)
{
    struct tide_shard *shard = context;
    struct sim_log_item *last = &last_items[shard->id];
    const bool begins_entry = last->index != index;
    enum tide_err err;

    if (begins_entry && index > 1 && has_state(shard) &&
        replicas_wants_checkpoint(last, shard->state->seal.index != 0)) {
        sim_begin_observation();
        check_checkpoint(shard, index - 1);
        sim_end_observation();
    }
    *last = (struct sim_log_item){.shard = shard->id,
                                  .place = begins_entry ? 0 : last->place + 1,
                                  .index = index,
                                  .hash = tide_hash64(bytes, 0),
                                  .is_command = is_command(bytes),
                                  .is_seal = bytes.len > 0 && bytes.ptr[0] == TIDE__ITEM_SEAL};
    err = apply_item(shard, index, bytes, token);
    if (err == TIDE_OK && has_state(shard) && replicas_wants_digest(last)) {
        sim_begin_observation();
        replicas_compare(last, digest_of(shard->state));
        sim_end_observation();
    }
    return err;
}

struct tide_raft_app __wrap_tide__shard_app(struct tide_shard *shard)
{
    struct tide_raft_app app = __real_tide__shard_app(shard);

    TIDE_ASSERT(shard->id < REPLICAS_SHARDS_MAX);
    last_items[shard->id] = (struct sim_log_item){0};
    apply_item = app.apply;
    app.apply = apply_and_observe;
    app.restore = restore_and_observe;
    return app;
}
