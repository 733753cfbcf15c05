/* The replicated part of a flush, which takes two commands:
 *
 *   SEAL     has a signal and a time, the cut. From now on the signal remembers the items before
 *            the cut that still arrive, which are called deferred. So blocks can be built from the
 *            live heads, however long that takes. On request and under memory pressure, the samples
 * whose choice among HA replicas is open are deferred from the start. PUBLISH  has the new blocks.
 * They join the catalog, and the heads drop all items before the cut except the deferred ones, at
 * once or in a vacuum (vacuum.c). An item that is in a block too counts once.
 *
 * A SEAL replaces the one before, and a PUBLISH is valid only for the last SEAL. So a new leader
 * can start over, whatever the old one has done. The SEAL reserves a catalog index for the blocks,
 * so deletions during the flush apply to them, too. For compactions see catalog_replace.c. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/mover/upload.h"

#include <stdio.h>

#define WARNING_INTERVAL_MS 60000
#define RECENT_MS INT64_C(10800000)

/* ---- While a shard is sealed ---- */

int64_t tide__sealed_before(const struct shard_state *state, enum tide_signal_id signal)
{
    return state->seal.index != 0 && state->seal.signal == signal ? state->seal.cut_ms : INT64_MIN;
}

int64_t tide_shard_unflushed_since(const struct tide_shard *shard, enum tide_signal_id signal,
                                   struct tide_slice tenant)
{
    const struct shard_state *state = shard->state;
    int64_t since_ms = tide__sealed_before(state, signal);

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);

        if (entry->max_ms >= since_ms && entry->signal == signal &&
            tide_slice_eq(entry->tenant, tenant))
            since_ms = entry->max_ms + 1;
    }
    return since_ms;
}

bool tide__time_is_recent(int64_t ts_ms)
{
    return ts_ms >= tide_clock_wall_ms() - RECENT_MS;
}

int64_t tide__flushed_before(struct tide_shard *shard, enum tide_signal_id signal)
{
    struct shard_state *state = tide__shard_state(shard);
    int64_t newest_ms;

    pthread_rwlock_rdlock(&state->lock);
    newest_ms = state->blocks.count == 0 ? INT64_MIN
                                         : tide_saturating_add(state->blocks.newest_ms[signal], 1);
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return newest_ms;
}

void tide_shard_deferred_add(struct tide_shard *shard, uint64_t items)
{
    TIDE_ASSERT(shard->state->seal.index != 0);
    shard->state->seal.deferred_samples += items;
}

bool tide__defer_is_full(const struct shard_state *state)
{
    return state->seal.deferred_samples >= tide_knobs.flush_deferred_samples_max;
}

void tide__defer_rejected(struct shard_state *state)
{
    if (state->seal.index != 0 && tide__defer_is_full(state))
        atomic_store_explicit(&state->full_before_ms[state->seal.signal], state->seal.cut_ms,
                              memory_order_relaxed);
}

static void unseal(struct shard_state *state)
{
    TIDE__EACH_HEAD (head, state)
        head->signal->flushes->unseal(head->data);
    atomic_store_explicit(&state->full_before_ms[state->seal.signal], INT64_MIN,
                          memory_order_relaxed);
    state->seal.index = 0;
    state->seal.deferred_samples = 0;
}

/* Has the heads defer the items whose choice is open, and gets seal.open_ms. */
static enum tide_err defer_open(struct shard_state *state, const Store__Seal *seal,
                                int64_t *open_ms)
{
    int64_t deferred_ms = INT64_MAX;
    enum tide_err err = TIDE_OK;

    *open_ms = 0;
    if (seal->awaits_since_ms <= 0 || seal->cut_ms <= seal->awaits_since_ms || !state->has_vacuums)
        return TIDE_OK;
    TIDE__EACH_HEAD (head, state) {
        const struct tide_vacuum_ops *vacuums = head->signal->vacuums;

        if (err == TIDE_OK && head->signal->id == seal->signal && vacuums != NULL)
            err =
                vacuums->defer_open(head->data, seal->cut_ms, seal->awaits_since_ms, &deferred_ms);
    }
    if (deferred_ms != INT64_MAX)
        *open_ms = deferred_ms;
    return err;
}

/* ---- Commands ---- */

enum tide_err tide__apply_seal(struct tide_shard *shard, uint64_t index, const Store__Seal *seal)
{
    struct shard_state *state = shard->state;
    const struct tide_signal *signal = tide__signal(shard->ingester, seal->signal);
    const bool ends = seal->cut_ms == INT64_MIN;
    int64_t open_ms;
    enum tide_err err;

    if (seal->signal >= TIDE_SIGNALS)
        return TIDE_ERR_CORRUPT;
    TIDE_ASSERT(index > 0);
    /* A vacuum needs the deferred items of its own seal. Leaders let it end first, so little or
     * nothing is left to do here. */
    if (!ends && state->is_vacuuming && signal != NULL && signal->vacuums != NULL) {
        TIDE_CODE_PROBE("vacuum: a seal ends the last vacuum at once");
        err = tide__vacuum(state, TIDE__VACUUM_ALL);
        if (err != TIDE_OK)
            return err;
    }
    unseal(state); /* The heads still have all deferred items. */
    state->seal.signal = (enum tide_signal_id)seal->signal;
    state->seal.index = ends ? 0 : index;
    state->seal.cut_ms = seal->cut_ms;
    tide__backlog_note_seal(state, state->seal.signal);
    err = defer_open(state, seal, &open_ms);
    if (err != TIDE_OK)
        return err;
    pthread_rwlock_wrlock(&state->lock);
    state->seal.open_ms = open_ms;
    state->blocks.reserved_index = 0;
    if (ends)
        tide__tombstones_expire(&state->blocks);
    else
        state->blocks.reserved_index = tide__catalog_next_index(&state->blocks);
    TIDE_ASSERT((state->seal.index == 0) == (state->blocks.reserved_index == 0));
    err = tide__uploads_add(&state->uploads,
                            (struct upload){.id = seal->upload, .left_ms = TIDE__UPLOAD_MS});
    pthread_rwlock_unlock(&state->lock);
    return err;
}

enum tide_err tide__apply_vacuum(struct tide_shard *shard, const Store__Vacuum *vacuum)
{
    struct shard_state *state = shard->state;
    const Store__Seal end = {.cut_ms = INT64_MIN, .signal = state->seal.signal};

    if (state->has_vacuums) {
        TIDE_CODE_PROBE("vacuum: a further step is applied");
        return tide__vacuum(state, vacuum->budget);
    }
    /* Heads remember deferred items differently from now on, so a flush must begin again. */
    state->has_vacuums = true;
    return state->seal.index == 0 ? TIDE_OK : tide__apply_seal(shard, state->next_index, &end);
}

/* Returns TIDE_ERR_CORRUPT if one of the entries is invalid. Then nothing of the item is applied.
 */
static enum tide_err check_blocks(Store__BlockEntry *const *blocks, size_t count)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_block_entry entry;

        err = tide_block_entry_from_message(blocks[i], &entry);
    }
    return err;
}

static enum tide_err commit_head(const struct tide_shard *shard, const Store__Publish *publish,
                                 int64_t flushed_before_ms, const struct head *head)
{
    const struct shard_state *state = shard->state;
    struct tide_flush_commit commit = {.cut_ms = state->seal.cut_ms,
                                       .now_ms = state->time.now_ms,
                                       .evicts = publish->evicts,
                                       .vacuums = state->has_vacuums,
                                       .active_since_ms = publish->active_since_ms,
                                       .live_since_ms = publish->live_since_ms,
                                       .is_compared = publish->is_compared,
                                       .flushed_before_ms = flushed_before_ms,
                                       .surprises = atomic_load(&shard->surprises)};

    if (head == NULL || head->signal->id != state->seal.signal)
        return TIDE_OK;
    commit.limits = &tide_limits_find(&state->settings.series, head->tenant)->shard;
    return head->signal->flushes->flush_commit(head->data, &commit);
}

static enum tide_err commit_heads(const struct tide_shard *shard, const Store__Publish *publish,
                                  int64_t flushed_before_ms)
{
    struct shard_state *state = shard->state;
    enum tide_err err = TIDE_OK;

    if (publish->is_partial) {
        for (size_t i = 0; err == TIDE_OK && i < publish->n_tenants; i++)
            err = commit_head(shard, publish, flushed_before_ms,
                              tide__state_head_find(state, state->seal.signal,
                                                    tide_proto_slice(publish->tenants[i])));
        return err;
    }
    TIDE__EACH_HEAD (head, state)
        if (err == TIDE_OK)
            err = commit_head(shard, publish, flushed_before_ms, head);
    return err;
}

/* Logs that a catalog with this many blocks would be nearly full, or too full. */
static void warn_of_block_count(const struct tide_shard *shard, size_t count)
{
    static struct tide_log_limit warnings, errors;
    const bool is_full = count > TIDE__BLOCKS_MAX;

    if (count > (size_t)TIDE__BLOCKS_MAX / 4 * 3 &&
        tide_log_is_due(is_full ? &errors : &warnings, WARNING_INTERVAL_MS))
        tide_log(is_full ? TIDE_LOG_ERROR : TIDE_LOG_WARN, "ingester",
                 is_full
                     ? "a shard has too many blocks to flush: shorten retentions, or delete tenants"
                     : "a shard will soon have too many blocks to flush: shorten retentions, or "
                       "delete tenants",
                 "shard=%u blocks=%zu limit=%u", shard->id, count, TIDE__BLOCKS_MAX);
}

enum tide_err tide__apply_publish(struct tide_shard *shard, const Store__Publish *publish,
                                  enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    const int64_t flushed_before_ms =
        tide_saturating_add(state->blocks.newest_ms[state->seal.signal], 1);
    enum tide_err err = check_blocks(publish->blocks, publish->n_blocks);

    if (err != TIDE_OK)
        return err;
    warn_of_block_count(shard, state->blocks.count + publish->n_blocks);
    if (publish->seal == 0 || publish->seal != state->seal.index ||
        !tide__uploads_may_publish(&state->uploads, publish->upload) ||
        publish->n_blocks > TIDE__BLOCKS_MAX - state->blocks.count) {
        TIDE_CODE_PROBE("flush: a publication has lost its seal");
        *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    TIDE_ASSERT(state->blocks.reserved_index != 0); /* The seal has reserved this index. */
    /* The blocks come before the heads drop the samples, since readers look at the heads first. */
    pthread_rwlock_wrlock(&state->lock);
    err = tide__catalog_add_all(&state->blocks, shard->id, state->blocks.reserved_index,
                                publish->blocks, publish->n_blocks);
    if (!publish->is_partial)
        tide__archive_note_flush(state);
    state->blocks.reserved_index = 0;
    tide__uploads_publish(&state->uploads, publish->upload);
    pthread_rwlock_unlock(&state->lock);
    tide__catalog_note_change(shard);
    if ((publish->evicts || publish->live_since_ms == INT64_MAX) &&
        shard->ingester->listeners.evicting != NULL)
        shard->ingester->listeners.evicting(shard->ingester);
    if (err == TIDE_OK)
        err = commit_heads(shard, publish, flushed_before_ms);
    TIDE_ASSERT(state->seal.cut_ms != INT64_MIN);
    unseal(state);
    if (err == TIDE_OK && state->has_vacuums)
        err = tide__vacuum(state, tide_knobs.vacuum_step_cost);
    if (!publish->is_partial)
        atomic_store_explicit(&state->published_ms[state->seal.signal], state->time.now_ms,
                              memory_order_relaxed);
    tide__retention_blocks(shard);
    if (err == TIDE_OK)
        tide__state_prune(state);
    return err;
}

static bool replaces_shared(const struct catalog *blocks, const Store__Replace *change)
{
    for (size_t i = 0; i < change->n_names; i++) {
        const struct tide_block_entry *entry =
            tide__catalog_find(blocks, tide_proto_slice(change->names[i]));

        if (entry != NULL && entry->share > 0)
            return true;
    }
    return false;
}

/* Returns whether the shard has got a block from the upload of a change. That makes the change a
 * repetition, whose writer must not discard its objects. */
static bool was_published(const struct shard_state *state, const Store__Replace *change)
{
    for (size_t i = 0; i < change->n_with; i++) {
        const struct tide_slice name = tide_proto_slice(change->with[i]->name);
        struct tide_block_name text;

        snprintf(text.text, sizeof(text.text), "%.*s", TIDE_SLICE_ARGS(name));
        if (tide_upload_id_of(text.text) == change->upload &&
            (tide__catalog_has(&state->blocks, name) || tide__catalog_has(&state->marked, name)))
            return true;
    }
    return false;
}

enum tide_err tide__apply_replace(struct tide_shard *shard, const Store__Replace *change,
                                  enum tide_err *outcome)
{
    struct shard_state *state = shard->state;
    const bool was_shared = replaces_shared(&state->blocks, change);
    enum tide_err err = check_blocks(change->with, change->n_with);

    if (err != TIDE_OK)
        return err;
    if (!tide__uploads_may_publish(&state->uploads, change->upload)) {
        if (!was_published(state, change))
            *outcome = TIDE_ERR_CONFLICT;
        return TIDE_OK;
    }
    atomic_fetch_add(&shard->surprises, change->n_names == 0);
    pthread_rwlock_wrlock(&state->lock);
    err = tide__catalog_change(&state->blocks, shard->id, change);
    if (err == TIDE_OK)
        tide__uploads_publish(&state->uploads, change->upload);
    pthread_rwlock_unlock(&state->lock);
    tide__catalog_note_change(shard);
    /* The size of a shared block's part was an estimate, and the new blocks may be larger. */
    if (err == TIDE_OK && was_shared && change->n_with > 0)
        err = tide__grace_suspend_size_limits(state, tide_proto_slice(change->with[0]->tenant));
    if (err == TIDE_OK && change->n_with == 0)
        tide__state_prune(state); /* Compaction may have left nothing of a tenant. */
    if (err == TIDE_ERR_CONFLICT || err == TIDE_ERR_LIMIT) {
        TIDE_CODE_PROBE("compaction: a result conflicts with the catalog");
        *outcome = err;
    }
    return err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_CORRUPT ? err : TIDE_OK;
}
