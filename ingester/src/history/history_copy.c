/* Copies of the history of a shard. The leader works on a copy without holding the lock of the
 * state, and then proposes the difference. */
#include "history_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"

/* On a slow link, a larger item holds up the heartbeats for long enough to cause an election. */
#define LARGE_EDIT_BYTES ((size_t)4 << 20)

void tide__history_deinit(struct history *history)
{
    tide__catalog_deinit(&history->live);
    tide__catalog_deinit(&history->marked);
    tide__kv_deinit(&history->kv);
}

void tide__history_changes_deinit(struct history_changes *changes)
{
    tide_buf_deinit(&changes->live);
    tide_buf_deinit(&changes->marked);
    tide_buf_deinit(&changes->kv);
}

bool tide__history_changes_are_empty(const struct history_changes *changes)
{
    return changes->live.len + changes->marked.len + changes->kv.len == 0 &&
           !changes->changes_coverage;
}

/* ---- Rules and dashboards ---- */

static void put_entry(const struct kv_entry *entry, struct tide_buf *out)
{
    History__KvChanges changes = HISTORY__KV_CHANGES__INIT;
    Store__KvEntry message = STORE__KV_ENTRY__INIT, *list = &message;

    message.key = tide_proto_bytes(entry->key);
    message.value = tide_proto_bytes(entry->value);
    changes.n_entries = 1;
    changes.entries = &list;
    tide_proto_write(&changes, out);
}

static void remove_entry(const struct kv_entry *entry, struct tide_buf *out)
{
    History__KvChanges changes = HISTORY__KV_CHANGES__INIT;
    ProtobufCBinaryData key = tide_proto_bytes(entry->key);

    changes.n_removed_keys = 1;
    changes.removed_keys = &key;
    tide_proto_write(&changes, out);
}

static void diff_kv(const struct kv *from, const struct shard_state *state, struct tide_buf *out)
{
    for (size_t i = 0; i < from->count; i++)
        if (tide__kv_find(&state->kv, from->list[i]->key) == NULL)
            remove_entry(from->list[i], out);
    for (size_t i = 0; i < state->kv.count; i++) {
        const struct kv_entry *entry = state->kv.list[i], *before;

        if (!tide__kv_key_is_durable(state->ingester, entry->key))
            continue;
        before = tide__kv_find(from, entry->key);
        if (before == NULL || !tide_slice_eq(before->value, entry->value))
            put_entry(entry, out);
    }
}

static enum tide_err apply_kv(struct kv *kv, struct tide_slice bytes)
{
    struct tide_arena *arena;
    enum tide_err err;
    const History__KvChanges *changes =
        tide_proto_read_new(&history__kv_changes__descriptor, bytes, &arena, &err);

    for (size_t i = 0; err == TIDE_OK && i < changes->n_removed_keys; i++)
        tide__kv_remove(kv, tide_proto_slice(changes->removed_keys[i]));
    for (size_t i = 0; err == TIDE_OK && i < changes->n_entries; i++)
        err = tide__kv_set(kv, tide_proto_slice(changes->entries[i]->key),
                           tide_proto_slice(changes->entries[i]->value), 1);
    tide_arena_free(arena);
    return err;
}

/* ---- Whole histories ---- */

struct state_diff {
    const struct history *from;
    struct history_changes *out;
};

static void diff_state(void *context, const struct shard_state *state)
{
    struct state_diff *diff = context;
    const struct history *from = diff->from;
    struct history_changes *out = diff->out;
    bool removes_live, removes_marked;

    removes_live = tide__catalog_diff(&from->live, &state->blocks, &out->live);
    removes_marked = tide__catalog_diff(&from->marked, &state->marked, &out->marked);
    diff_kv(&from->kv, state, &out->kv);
    out->catalog_index = state->blocks.last;
    out->uptime_ms = state->blocks.uptime_ms;
    out->coverage = state->archive.coverage;
    out->archive_floor = state->marked.archive_floor;
    out->last_child = tide__state_last_child(state);
    /* The first upload alone is not worth a manifest, and a shard without any needs no coverage. */
    out->changes_coverage = out->archive_floor != 0 &&
                            (!tide__coverage_eq(&from->coverage, &out->coverage) ||
                             out->archive_floor > tide_max_u64(from->marked.archive_floor, 1));
    out->removes_tombstones = removes_live || removes_marked;
}

enum tide_err tide__history_diff(const struct history *from, struct shard_state *state,
                                 struct history_changes *out)
{
    tide__state_read(state, diff_state, &(struct state_diff){from, out});
    return out->live.failed || out->marked.failed || out->kv.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__history_as_changes(const struct history *history, struct history_changes *out)
{
    const struct catalog empty = {.count = 0};

    (void)tide__catalog_diff(&empty, &history->live, &out->live);
    (void)tide__catalog_diff(&empty, &history->marked, &out->marked);
    for (size_t i = 0; i < history->kv.count; i++)
        put_entry(history->kv.list[i], &out->kv);
    out->catalog_index = history->live.last;
    out->uptime_ms = history->live.uptime_ms;
    out->coverage = history->coverage;
    out->archive_floor = history->marked.archive_floor;
    return out->live.failed || out->marked.failed || out->kv.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__history_cut(const struct history *whole, const Store__Range *written,
                                const struct tide_shard_range *range, uint32_t shard,
                                struct history *out)
{
    const struct catalog_cut cut = {
        .from = {written->first, written->last, {written->first_key, written->last_key}},
        .to = *range,
        .shard = shard,
        .links = true};

    out->coverage = whole->coverage;
    out->live.last = whole->live.last;
    out->live.uptime_ms = whole->live.uptime_ms;
    return tide__catalog_cut(&whole->live, &whole->marked, &cut, &out->live, &out->marked);
}

/* Messages that stand one after the other are one, so each split is written by itself. */
void tide__description_write(History__Description description, const struct tide_routing *routing,
                             uint32_t last_shard, const struct tide_shard_range *range,
                             struct tide_buf *out)
{
    Store__Range message = STORE__RANGE__INIT;

    message.first = range->first;
    message.last = range->last;
    message.first_key = range->keys.first;
    message.last_key = range->keys.last;
    description.range = &message;
    description.initial_shards = routing->initial_count;
    tide_proto_write(&description, out);
    for (uint32_t child = routing->initial_count; child <= last_shard; child++) {
        History__Description part = HISTORY__DESCRIPTION__INIT;
        History__Split split = HISTORY__SPLIT__INIT, *list = &split;

        split.parent = tide_routing_split(routing, child).parent;
        split.position = tide_routing_split(routing, child).position;
        part.n_splits = 1;
        part.splits = &list;
        tide_proto_write(&part, out);
    }
}

void tide__history_changes_to_manifest(const struct history_changes *changes,
                                       struct coverage_message *room, History__Manifest *out)
{
    out->coverage = tide__coverage_to_message(&changes->coverage, changes->archive_floor, room);
    out->coverage->last_child = changes->last_child;
    out->live = tide_proto_bytes(tide_buf_view(&changes->live));
    out->marked = tide_proto_bytes(tide_buf_view(&changes->marked));
    out->kv = tide_proto_bytes(tide_buf_view(&changes->kv));
    out->catalog_index = changes->catalog_index;
    out->uptime_ms = changes->uptime_ms;
}

enum tide_err tide__history_apply(struct history *history, const History__Manifest *manifest)
{
    enum tide_err err = tide__catalog_apply(&history->live, manifest->shard,
                                            tide_proto_slice(manifest->live), false);

    if (err == TIDE_OK)
        err = tide__catalog_apply(&history->marked, manifest->shard,
                                  tide_proto_slice(manifest->marked), true);
    if (err == TIDE_OK)
        err = apply_kv(&history->kv, tide_proto_slice(manifest->kv));
    history->coverage = tide__coverage_from_message(manifest->coverage);
    history->marked.archive_floor =
        manifest->coverage == NULL ? 0 : manifest->coverage->floor_index;
    history->live.last = manifest->catalog_index;
    history->live.uptime_ms = manifest->uptime_ms;
    return err;
}

enum tide_err tide__history_copy(struct shard_state *state, uint32_t shard, struct history *out)
{
    History__Manifest snapshot;
    struct coverage_message coverage;
    struct history_changes changes = {.catalog_index = 0};
    enum tide_err err = tide__history_diff(out, state, &changes);

    history__manifest__init(&snapshot);
    snapshot.shard = shard;
    tide__history_changes_to_manifest(&changes, &coverage, &snapshot);
    if (err == TIDE_OK)
        err = tide__history_apply(out, &snapshot);
    tide__history_changes_deinit(&changes);
    return err;
}

/* ---- The shard ---- */

bool tide__history_holds(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct shard_state *state;
    bool has_keys;

    if (shard == NULL)
        return false;
    state = tide__shard_state(shard);
    tide__shard_release(shard);
    has_keys = tide_keys_count(state->range.keys) > 0;
    tide__state_unref(state);
    return has_keys;
}

struct shard_state *tide__history_led_state(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct shard_state *state = NULL;

    if (shard == NULL)
        return NULL;
    if (tide__shard_proposes(shard))
        state = tide__shard_state(shard);
    tide__shard_release(shard);
    return state;
}

void tide__gc_list_pending(const struct shard_state *state, const struct tide_catalog_sink *sink)
{
    for (size_t i = 0; i < state->marked.count; i++) {
        const struct block *block = state->marked.list[i];

        if (block->mark.state != MARK_DELETED && !atomic_load(&block->is_due))
            sink->block(sink->context, &block->entry);
    }
}

struct block_listing {
    const struct tide_catalog_sink *live, *pending;
    uint32_t *routing_epoch;
};

static void list_blocks(void *context, const struct shard_state *state)
{
    struct block_listing *listing = context;

    tide__catalog_list(&state->blocks, listing->live);
    if (listing->pending != NULL)
        tide__gc_list_pending(state, listing->pending);
    *listing->routing_epoch = tide__state_last_child(state);
}

enum tide_err tide__history_list_blocks(struct tide_ingester *ingester, uint32_t shard,
                                        const struct tide_catalog_sink *live,
                                        const struct tide_catalog_sink *pending,
                                        uint32_t *routing_epoch, struct tide_diag *diag)
{
    struct shard_state *state = NULL;
    enum tide_err err;

    if (ingester->replicas != NULL) {
        const struct tide_ingester_cluster *cluster = &ingester->cluster;

        if (cluster->leader(cluster->context, shard) == 0)
            return tide_diag_err(diag, TIDE_ERR_NOT_LEADER, "shard %u has no leader", shard);
        return cluster->list_blocks(cluster->context, shard, live, pending, routing_epoch, diag);
    }
    err = tide__confirmed_state(ingester, shard, &state, diag);
    if (err != TIDE_OK)
        return err;
    if (atomic_load(&state->is_attaching)) {
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u is attaching", shard);
    } else {
        tide__state_read(state, list_blocks, &(struct block_listing){live, pending, routing_epoch});
    }
    tide__state_unref(state);
    return err;
}

enum tide_err tide__history_propose(struct tide_ingester *ingester, uint32_t id, uint8_t kind,
                                    const void *message)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct tide_buf item = {0};
    enum tide_err err;

    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide__item_write(kind, message, &item);
    err = tide__shard_propose_wait(shard, &item, NULL);
    tide__shard_release(shard);
    return err;
}

enum tide_err tide__history_lose_archive(struct tide_ingester *ingester, uint32_t shard)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;

    change.what_case = ARCHIVE__CHANGE__WHAT_IS_LOST;
    change.is_lost = true;
    return tide__history_propose(ingester, shard, TIDE__ITEM_ARCHIVE, &change);
}

enum tide_err tide__history_announce(struct tide_ingester *ingester, uint32_t shard,
                                     uint64_t upload, uint64_t bytes)
{
    History__Upload message = HISTORY__UPLOAD__INIT;

    if (upload == 0)
        return TIDE_OK;
    message.id = upload;
    message.left_ms = TIDE__UPLOAD_MS + tide_block_transfer_ms(bytes);
    return tide__history_propose(ingester, shard, TIDE__ITEM_UPLOAD, &message);
}

enum tide_err tide__history_edit(struct tide_ingester *ingester, uint32_t shard,
                                 const struct history *from, const struct history *to,
                                 History__Edit edit)
{
    struct tide_buf live = {0}, marked = {0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    (void)tide__catalog_diff(&from->live, &to->live, &live);
    (void)tide__catalog_diff(&from->marked, &to->marked, &marked);
    edit.seen = from->live.last;
    edit.live = tide_proto_bytes(tide_buf_view(&live));
    edit.marked = tide_proto_bytes(tide_buf_view(&marked));
    if (!live.failed && !marked.failed)
        err = tide__history_propose(ingester, shard, TIDE__ITEM_EDIT, &edit);
    if (err != TIDE_OK && err != TIDE_ERR_CONFLICT && ingester->replicas != NULL &&
        live.len + marked.len > LARGE_EDIT_BYTES)
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "a large change of the list of blocks has failed; in a cluster, it must have less "
                 "than 60 MiB, and cross the network within a second",
                 "shard=%u bytes=%zu error=%s", shard, live.len + marked.len, tide_err_text(err));
    tide_buf_deinit(&live);
    tide_buf_deinit(&marked);
    return err;
}
