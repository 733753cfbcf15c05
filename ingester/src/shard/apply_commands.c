/* Applies commands: the items of a shard's Raft log that are not pushes. */
#include "shard_private.h"

#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"

/* ---- Settings ---- */

static void settings_done(void *context, const struct tide_push_result *result)
{
    struct tide_shard *shard = context;

    if (result->err == TIDE_OK)
        return;
    atomic_store_explicit(&shard->settings_failed, true, memory_order_relaxed);
    tide__shard_changed(shard);
}

void tide__shard_settings_propose(struct tide_shard *shard)
{
    struct tide_buf item = {0};

    atomic_store_explicit(&shard->settings_failed, false, memory_order_relaxed);
    tide_buf_byte(&item, TIDE__ITEM_SETTINGS_TOTAL);
    tide__desired_settings_write(shard->ingester, &item);
    if (tide_buf_ok(&item) == TIDE_OK)
        tide__shard_propose_background(shard, &item, settings_done, shard);
    else
        atomic_store_explicit(&shard->settings_failed, true, memory_order_relaxed);
    tide_buf_deinit(&item);
}

bool tide__shard_settings_differ(const struct tide_shard *shard)
{
    struct tide_buf wanted = {0}, here = {0};
    bool differ;

    tide__desired_settings_write(shard->ingester, &wanted);
    tide__shard_settings_write(&shard->state->settings, 1, &here);
    differ = wanted.failed || here.failed ||
             !tide_slice_eq(tide_buf_view(&wanted), tide_buf_view(&here));
    tide_buf_deinit(&wanted);
    tide_buf_deinit(&here);
    return differ;
}

static enum tide_err apply_settings(struct tide_shard *shard, const Store__Settings *message)
{
    struct shard_settings settings;
    enum tide_err err = tide__shard_settings_from_message(message, &settings);

    if (err == TIDE_OK)
        err = tide__grace_settings_set(shard, &settings);
    tide__history_note_change(shard);
    return err == TIDE_OK ? tide__retention_apply(shard) : err;
}

/* ---- Time ---- */

void tide__published_begin(struct shard_state *state)
{
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (state->tenant_counts[i] > 0 &&
            atomic_load_explicit(&state->published_ms[i], memory_order_relaxed) == INT64_MIN)
            atomic_store_explicit(&state->published_ms[i], state->time.now_ms,
                                  memory_order_relaxed);
}

static enum tide_err expire_heads(struct shard_state *state)
{
    bool removed = false;
    enum tide_err err = TIDE_OK;

    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK && head->signal->expiry != NULL)
            err = head->signal->expiry->expire(head->data, state->time.now_ms, &removed);
    if (err == TIDE_OK)
        err = tide__vacuum(state,
                           state->has_vacuums ? tide_knobs.vacuum_step_cost : TIDE__VACUUM_ALL);
    if (err == TIDE_OK && removed)
        tide__state_prune(state);
    return err;
}

static enum tide_err apply_clock(struct tide_shard *shard, const Store__Clock *clock)
{
    const int64_t passed_ms =
        tide_max_i64(0, tide_min_i64(clock->passed_ms, TIDE__TIME_STEP_MS_MAX));
    struct shard_state *state = shard->state;
    enum tide_err err;

    if (state->settings.has_extended_grace)
        tide__time_forget_drift(&state->time, clock->clock_ms);
    tide__time_update(&state->time, clock->clock_ms, clock->passed_ms);
    atomic_store_explicit(&state->now_ms, state->time.now_ms, memory_order_relaxed);
    pthread_rwlock_wrlock(&state->lock);
    state->blocks.uptime_ms += passed_ms;
    tide__uploads_advance(&state->uploads, passed_ms);
    pthread_rwlock_unlock(&state->lock);
    tide__published_begin(state);
    tide__owners_advance(state, passed_ms);
    tide__quotas_forget_owners(state);
    tide__grace_advance(shard);
    tide__selector_retention_advance(shard);
    err = expire_heads(state);
    return err == TIDE_OK ? tide__retention_apply(shard) : err;
}

/* ---- All of them ---- */

static enum tide_err apply_digest(struct tide_shard *shard, uint64_t index)
{
    struct tide_hash128 digest;
    enum tide_err err = tide__digest(shard->state, &digest);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&shard->files_lock);
    shard->digest_index = index;
    shard->digest = digest;
    pthread_mutex_unlock(&shard->files_lock);
    tide_log(TIDE_LOG_INFO, "ingester", "computed the digest of a replica",
             "shard=%u index=%llu digest=%016llx%016llx", shard->id, (unsigned long long)index,
             (unsigned long long)digest.hi, (unsigned long long)digest.lo);
    return TIDE_OK;
}

static void apply_forget(struct tide_shard *shard, const Store__Forget *forget,
                         enum tide_err *outcome)
{
    struct shard_state *state = shard->state;

    pthread_rwlock_wrlock(&state->lock);
    if (!tide__catalog_remove(&state->blocks, tide_proto_slice(forget->name)))
        *outcome = TIDE_ERR_NOT_FOUND;
    else if (forget->begins_incarnation)
        state->incarnation += state->next_index * TIDE_SHARDS_MAX + shard->id;
    if (*outcome == TIDE_OK) /* The heads of a snapshot may have the last copy of its data. */
        tide__lineage_set(state, NULL, 0);
    tide__tombstones_expire(&state->blocks);
    pthread_rwlock_unlock(&state->lock);
    tide__catalog_note_change(shard);
    tide__state_prune(state);
}

static enum tide_err apply_upload(struct shard_state *state, const History__Upload *upload)
{
    enum tide_err err;

    pthread_rwlock_wrlock(&state->lock);
    err = tide__uploads_add_message(&state->uploads, upload);
    pthread_rwlock_unlock(&state->lock);
    return err;
}

static enum tide_err apply_move(struct tide_shard *shard, const Store__Move *move,
                                enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    enum tide_err err = TIDE_ERR_CONFLICT;

    pthread_rwlock_wrlock(&state->lock);
    if (tide__uploads_may_publish(&state->uploads, move->upload))
        err = tide__catalog_move(&state->blocks, move);
    if (err == TIDE_OK)
        tide__uploads_publish(&state->uploads, move->upload);
    pthread_rwlock_unlock(&state->lock);
    tide__catalog_note_change(shard);
    if (err != TIDE_ERR_CONFLICT)
        return err;
    *outcome = err;
    return TIDE_OK;
}

/* The lost replicas may have given out series references, published uploads, and written manifests.
 */
static void apply_recovery(struct tide_shard *shard, uint64_t index,
                           const Store__Recovery *recovery)
{
    struct shard_state *state = shard->state;

    tide__state_invalidate_refs(state);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        tide__backlog_drop(state, signal); /* Its records have the old references. */
    pthread_rwlock_wrlock(&state->lock);
    state->incarnation += index;
    if (state->manifest.origin == MANIFEST_WRITTEN)
        state->manifest.origin = MANIFEST_RECOVERING;
    if (state->cold_manifest.origin == MANIFEST_WRITTEN)
        state->cold_manifest.origin = MANIFEST_RECOVERING;
    tide__uploads_doubt(&state->uploads);
    if (recovery->replays)
        tide__archive_begin_replay(state, false);
    pthread_rwlock_unlock(&state->lock);
    tide__history_note_change(shard);
}

/* The switch below has no default, so the compiler names each command that lacks a case. */
#pragma GCC diagnostic error "-Wswitch"

static enum tide_err apply_message(struct tide_shard *shard, uint64_t index, enum command_kind kind,
                                   const void *message, enum tide_err *outcome)
{
    switch (kind) {
    case TIDE__ITEM_EXPIRE:
        return tide__apply_expire(shard, message);
    case TIDE__ITEM_SETTINGS:
    case TIDE__ITEM_SETTINGS_TOTAL:
        return apply_settings(shard, message);
    case TIDE__ITEM_QUOTAS:
        return tide__apply_quotas(shard, message);
    case TIDE__ITEM_OWNERS:
        return tide__apply_owner_changes(shard->state, message);
    case TIDE__ITEM_DIGEST:
        return apply_digest(shard, index);
    case TIDE__ITEM_SEAL:
        return tide__apply_seal(shard, index, message);
    case TIDE__ITEM_PUBLISH:
    case TIDE__ITEM_PUBLISH_ACTIVE:
    case TIDE__ITEM_PUBLISH_LIVE:
        return tide__apply_publish(shard, message, outcome);
    case TIDE__ITEM_VACUUM:
        return tide__apply_vacuum(shard, message);
    case TIDE__ITEM_REPLACE:
        return tide__apply_replace(shard, message, outcome);
    case TIDE__ITEM_CLOCK:
        return apply_clock(shard, message);
    case TIDE__ITEM_SPLIT:
    case TIDE__ITEM_SPLIT_LINKS:
        return tide__apply_split(shard, message, outcome);
    case TIDE__ITEM_FORGET:
        apply_forget(shard, message, outcome);
        return TIDE_OK;
    case TIDE__ITEM_UPLOAD:
        return apply_upload(shard->state, message);
    case TIDE__ITEM_MOVE:
        return apply_move(shard, message, outcome);
    case TIDE__ITEM_RECOVERY:
        apply_recovery(shard, index, message);
        return TIDE_OK;
    case TIDE__ITEM_LAST_MANIFEST:
        return tide__apply_last_manifest(shard, index, message, outcome);
    case TIDE__ITEM_STOP_WRITES:
        atomic_store(&shard->state->refuses_writes, true);
        return TIDE_OK;
    case TIDE__ITEM_ARCHIVE:
        return tide__apply_archive(shard, message);
    case TIDE__ITEM_EDIT:
        return tide__apply_edit(shard, message, outcome);
    case TIDE__ITEM_PUT:
        return tide__apply_put(shard, index, message, outcome);
    case TIDE__ITEM_DELETE:
    case TIDE__ITEM_DELETE_PART:
    case TIDE__ITEM_DELETE_ATTACHMENTS:
    case TIDE__ITEM_DELETE_BLOCKS:
    case TIDE__ITEM_DELETE_IDS:
        return tide__apply_deletion(shard, (uint8_t)kind, message, outcome);
    }
    return TIDE_ERR_CORRUPT;
}

enum tide_err tide__item_apply(struct tide_shard *shard, uint64_t index, struct tide_slice item,
                               enum tide_err *outcome)
{
    const uint8_t kind = item.ptr[0] == TIDE__ITEM_NEXT ? TIDE__ITEM_CLOCK : item.ptr[0];
    const ProtobufCMessageDescriptor *type = tide__item_type(kind);
    struct tide_arena *arena = tide_arena_new(0);
    const uint64_t floor_index = tide_max_u64(shard->state->marked.archive_floor, 1);
    const void *message = NULL;
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_ERR_CORRUPT;

    if (arena != NULL && type != NULL)
        message =
            tide_proto_read(type, (struct tide_slice){item.ptr + 1, item.len - 1}, arena, &err);
    if (message != NULL)
        err = apply_message(shard, index, (enum command_kind)kind, message, outcome);
    /* Other items raise the floor only if they have had to give up a tombstone that records need.
     */
    if (kind != TIDE__ITEM_ARCHIVE && kind != TIDE__ITEM_EDIT &&
        shard->state->marked.archive_floor > floor_index)
        tide__backlog_lose_archive(shard->state, index);
    tide_arena_free(arena);
    return err;
}
