/* The replicated part of manifests and deletion marks (docs/design/history.md): the items
 * LastManifest and Edit, and what a checkpoint has of both. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

/* Any uptime beyond this is corrupt. The limit keeps differences of uptimes from overflowing. */
#define UPTIME_MS_MAX (INT64_C(1) << 60)

void tide__last_manifest_to_message(const struct last_manifest *last,
                                    struct last_manifest_message *room)
{
    History__LastManifest *out = &room->message;
    History__ManifestId *id = &room->id;

    history__manifest_id__init(id);
    id->number = last->id.number;
    id->chain = last->id.chain;
    history__last_manifest__init(out);
    out->id = id;
    out->written = last->origin == MANIFEST_WRITTEN;
    out->is_recovering = last->origin == MANIFEST_RECOVERING;
    out->epoch = last->epoch;
    out->catalog_index = last->catalog_index;
    out->log_index = last->log_index;
    out->stored_number = last->stored_number;
    for (uint32_t i = 0; i < last->attempt_count; i++) {
        room->attempt_numbers[i] = last->attempts[i].number;
        room->attempt_chains[i] = last->attempts[i].chain;
    }
    out->n_attempt_numbers = out->n_attempt_chains = last->attempt_count;
    out->attempt_numbers = room->attempt_numbers;
    out->attempt_chains = room->attempt_chains;
}

static bool is_valid(const History__LastManifest *message)
{
    return message->tier <= TIDE__COLD_TIER && message->id != NULL && message->written >= 0 &&
           message->n_attempt_numbers == message->n_attempt_chains &&
           message->n_attempt_numbers <= TIDE__MANIFEST_ATTEMPTS_MAX &&
           message->epoch <= TIDE_WRITER_EPOCH_MAX &&
           message->catalog_index < TIDE_TOMBSTONE_RETENTION / 2;
}

/* Format level 8 does not say why a manifest was adopted, so the shard counts as a reader. */
static enum manifest_origin origin_of(const History__LastManifest *message)
{
    if (message->written > 0)
        return MANIFEST_WRITTEN;
    return message->is_recovering || message->id->number == 0 ? MANIFEST_RECOVERING
                                                              : MANIFEST_FOLLOWED;
}

bool tide__last_manifest_from_message(const History__LastManifest *message,
                                      struct last_manifest *out)
{
    if (!is_valid(message))
        return false;
    *out = (struct last_manifest){.id = {message->id->number, message->id->chain},
                                  .origin = origin_of(message),
                                  .catalog_index = message->catalog_index,
                                  .log_index = message->log_index,
                                  .stored_number = message->stored_number,
                                  .attempt_count = (uint32_t)message->n_attempt_numbers};
    out->epoch = out->id.number == 0 ? message->epoch : tide_manifest_epoch(out->id);
    for (size_t i = 0; i < message->n_attempt_numbers; i++)
        out->attempts[i] =
            (struct tide_manifest_id){message->attempt_numbers[i], message->attempt_chains[i]};
    return true;
}

static void last_manifest_set(struct shard_state *state, const History__LastManifest *message)
{
    struct last_manifest last;
    const bool is_read = tide__last_manifest_from_message(message, &last);

    TIDE_ASSERT(is_read);
    if (message->tier == TIDE__COLD_TIER) {
        state->cold_manifest = last;
        return;
    }
    if (last.origin != MANIFEST_FOLLOWED && last.epoch > state->manifest.epoch)
        atomic_store(&state->refuses_writes, false); /* It has taken the store back. */
    if (message->ends_cold_store)
        state->cold_manifest = (struct last_manifest){.origin = MANIFEST_RECOVERING};
    state->manifest = last;
}

/* ---- Items ---- */

enum tide_err tide__apply_last_manifest(struct tide_shard *shard, uint64_t index,
                                        const History__LastManifest *message,
                                        enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    struct last_manifest *last =
        message->tier == TIDE__COLD_TIER ? &state->cold_manifest : &state->manifest;

    if (!is_valid(message))
        return TIDE_ERR_CORRUPT;
    /* A deposed leader may get its leadership back with a number that another one has used. */
    if (message->id->number <= last->id.number) {
        *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    pthread_rwlock_wrlock(&state->lock);
    /* A writer skips numbers only if another copy of the shard has used them, or may have. */
    if (message->id->number > last->id.number + 1)
        tide__uploads_doubt(&state->uploads);
    last_manifest_set(state, message);
    last->log_index = index;
    tide__lineage_set(state, message->tenures, shard->applied_term);
    pthread_rwlock_unlock(&state->lock);
    return TIDE_OK;
}

static void restart_totals(struct shard_state *state, bool is_contained)
{
    const int64_t *written_from_ms = state->lineage.written_from_ms;

    TIDE__EACH_HEAD (head, state)
        if (head->signal->totals != NULL)
            head->signal->totals->restart(
                head->data, is_contained ? written_from_ms[head->signal->id] : INT64_MIN);
}

static enum tide_err edit_locked(struct shard_state *state, uint32_t shard,
                                 const History__Edit *edit)
{
    struct catalog *blocks = &state->blocks;
    enum tide_err err = tide__catalog_apply(blocks, shard, tide_proto_slice(edit->live), false);

    if (err == TIDE_OK)
        err = tide__catalog_apply(&state->marked, shard, tide_proto_slice(edit->marked), true);
    if (err != TIDE_OK)
        return err;
    if (edit->adopted != NULL)
        tide__archive_adopt(state, edit->coverage);
    tide__tombstones_expire(&state->marked);
    if (edit->adopted != NULL) {
        if (atomic_load(&state->is_attaching))
            state->manifest.origin = state->cold_manifest.origin = MANIFEST_RECOVERING;
        last_manifest_set(state, edit->adopted);
        if (edit->restarts_totals)
            restart_totals(state, edit->is_contained);
        /* The coverage that it adopts says nothing of its own pushes, so it vouches for none. */
        tide__lineage_set(state, NULL, 0);
        tide__uploads_doubt(&state->uploads);
        blocks->uptime_ms = edit->uptime_ms;
        if (blocks->last < edit->adopted->catalog_index)
            blocks->last = edit->adopted->catalog_index + edit->adopted->catalog_index % 2;
    }
    if (edit->ends_lineage)
        tide__lineage_set(state, NULL, 0);
    if (edit->begins_incarnation)
        state->incarnation += state->next_index * TIDE_SHARDS_MAX + shard;
    if (edit->purges_archive)
        state->archive.coverage.purged_index = tide__catalog_next_index(blocks);
    (void)tide__catalog_next_index(blocks); /* Other edits that have seen the old index fail. */
    if (edit->adopted != NULL && edit->replays)
        tide__archive_begin_replay(state, origin_of(edit->adopted) == MANIFEST_FOLLOWED);
    /* A running compaction may be erasing what a tombstone has hidden until now. */
    if (edit->live.len > 0)
        blocks->split_index = blocks->last;
    return TIDE_OK;
}

static enum tide_err grace_begin(struct tide_shard *shard, const Store__Settings *message)
{
    struct shard_settings settings;
    enum tide_err err = tide__shard_settings_from_message(message, &settings);

    if (err != TIDE_OK)
        return err;
    err = tide__grace_begin(shard, &settings);
    tide__shard_settings_deinit(&settings);
    return err;
}

enum tide_err tide__apply_edit(struct tide_shard *shard, const History__Edit *edit,
                               enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    enum tide_err err;

    if (edit->adopted != NULL &&
        (!is_valid(edit->adopted) || tide_magnitude(edit->uptime_ms) > UPTIME_MS_MAX))
        return TIDE_ERR_CORRUPT;
    if (edit->seen != state->blocks.last) {
        *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    atomic_fetch_add(&shard->surprises, edit->live.len > 0);
    pthread_rwlock_wrlock(&state->lock);
    err = edit_locked(state, shard->id, edit);
    pthread_rwlock_unlock(&state->lock);
    if (err == TIDE_OK && edit->settings != NULL)
        err = grace_begin(shard, edit->settings);
    if (err == TIDE_OK && edit->adopted != NULL)
        atomic_store(&state->is_attaching, false);
    if (edit->live.len > 0)
        tide__catalog_note_change(shard);
    else
        tide__history_note_change(shard);
    return err;
}

/* ---- Checkpoints ---- */

void tide__history_state_write(struct shard_state *state, struct tide_buf *out)
{
    const struct catalog empty = {.count = 0};
    const size_t tombstone_count = state->blocks.tombstone_count;
    int64_t *added_ms = tide_mem_array(tombstone_count, sizeof(*added_ms));
    struct last_manifest_message last, cold;
    History__LastManifest *list[] = {&last.message, &cold.message};
    History__State message = HISTORY__STATE__INIT;
    struct lineage_message lineage;
    struct tide_buf marked = {0};

    if (added_ms == NULL) {
        out->failed = true;
        return;
    }
    for (size_t i = 0; i < tombstone_count; i++)
        added_ms[i] = state->blocks.tombstones[i]->added_ms;
    tide__last_manifest_to_message(&state->manifest, &last);
    tide__last_manifest_to_message(&state->cold_manifest, &cold);
    cold.message.tier = TIDE__COLD_TIER;
    (void)tide__catalog_diff(&empty, &state->marked, &marked);
    message.uptime_ms = state->blocks.uptime_ms;
    message.marked = tide_proto_bytes(tide_buf_view(&marked));
    message.n_tombstones_added_ms = tombstone_count;
    message.tombstones_added_ms = added_ms;
    message.n_manifests = sizeof(list) / sizeof(list[0]);
    message.manifests = list;
    message.incarnation = state->incarnation;
    message.refuses_writes = atomic_load(&state->refuses_writes);
    message.is_attaching = atomic_load(&state->is_attaching);
    message.lineage = tide__lineage_to_message(state, &lineage);
    tide_proto_write(&message, out);
    tide__uploads_write(&state->uploads, out);
    tide__archive_state_write(state, out);
    out->failed = out->failed || marked.failed;
    tide_buf_deinit(&marked);
    tide_mem_free(added_ms);
}

static enum tide_err restore(struct shard_state *state, uint32_t shard,
                             const History__State *message)
{
    enum tide_err err;

    if (message->n_tombstones_added_ms != state->blocks.tombstone_count ||
        tide_magnitude(message->uptime_ms) > UPTIME_MS_MAX)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 0; i < message->n_manifests; i++) {
        if (!is_valid(message->manifests[i]))
            return TIDE_ERR_CORRUPT;
        last_manifest_set(state, message->manifests[i]);
    }
    for (size_t i = 0; i < state->blocks.tombstone_count; i++)
        state->blocks.tombstones[i]->added_ms = message->tombstones_added_ms[i];
    for (size_t i = 0; i < message->n_uploads; i++)
        if (tide__uploads_add_message(&state->uploads, message->uploads[i]) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
    state->blocks.uptime_ms = message->uptime_ms;
    state->incarnation = message->incarnation;
    tide__lineage_restore(state, message->lineage);
    atomic_store(&state->refuses_writes, message->refuses_writes);
    atomic_store(&state->is_attaching, message->is_attaching);
    err = tide__archive_state_restore(state, message->archive);
    if (err != TIDE_OK)
        return err;
    return tide__catalog_apply(&state->marked, shard, tide_proto_slice(message->marked), true);
}

enum tide_err tide__history_state_restore(struct shard_state *state, uint32_t shard,
                                          struct tide_slice bytes)
{
    const History__State *message;
    struct tide_arena *arena;
    enum tide_err err;

    if (bytes.len == 0) /* A checkpoint below format level 8 has none. */
        return tide__archive_state_restore(state, NULL);
    message = tide_proto_read_new(&history__state__descriptor, bytes, &arena, &err);
    if (message != NULL)
        err = restore(state, shard, message);
    tide_arena_free(arena);
    return err;
}
