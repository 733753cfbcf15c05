/* The Raft state machine of a shard. It passes pushes to their signals, and commands to
 * apply_commands.c.
 */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

TIDE_COUNTER(skipped_pushes, "tide_ingester_compressed_pushes_skipped_total", "",
             "Compressed pushes that had no effect, because a series that they name was gone.");

/* ---- What decides about a push ---- */

/* Returns the time after which samples are rejected, given what the clock shows. */
static int64_t newest_accepted(const struct shard_state *state, int64_t clock_ms)
{
    const int64_t future_skew_ms_max = state->settings.future_skew_ms_max;

    return future_skew_ms_max == 0 || clock_ms > INT64_MAX - future_skew_ms_max
               ? INT64_MAX
               : clock_ms + future_skew_ms_max;
}

int64_t tide__backfill_before(const struct tide_ingester *ingester,
                              const struct tide_signal *signal, int64_t clock_ms)
{
    const int64_t age_ms = ingester->options.flush_delay_ms + signal->partition_ms;

    return clock_ms < INT64_MIN + age_ms ? INT64_MIN : clock_ms - age_ms;
}

static int64_t unreplayed_ms(const struct archive_state *archive, enum tide_signal_id signal)
{
    const int64_t max_ms = archive->incomplete[signal].max_ms;

    return max_ms == INT64_MIN || archive->has_recent ? max_ms : INT64_MAX;
}

struct tide_push_bounds tide_shard_bounds(const struct tide_shard *shard,
                                          enum tide_signal_id signal, struct tide_slice tenant,
                                          int64_t clock_ms)
{
    const struct shard_state *state = shard->state;

    return (struct tide_push_bounds){
        .oldest_ms = tide__retention_oldest(state, signal, tenant, clock_ms),
        .newest_ms = newest_accepted(state, clock_ms),
        .clock_is_behind = tide__time_is_behind(&state->time, clock_ms),
        .backfill_ms =
            tide__backfill_before(shard->ingester, tide__signal(shard->ingester, signal), clock_ms),
        .sealed_ms = tide__sealed_before(state, signal),
        .defer_is_full = tide__defer_is_full(state),
        .unreplayed_ms = unreplayed_ms(&state->archive, signal),
        .vacuums = state->has_vacuums};
}

/* ---- Pushes ---- */

/* Gets the head for a decoded push, and creates it if necessary. Rejects the push if it may not. */
static enum tide_err head_for(struct shard_state *state, const struct tide_signal *signal,
                              struct tide_apply *apply, struct head **out)
{
    enum tide_err err = TIDE_OK;

    *out = tide__state_head_find(state, signal->id, apply->tenant);
    if (*out != NULL)
        return TIDE_OK;
    if (apply->no_new_series) {
        apply->result.err = TIDE_ERR_MEMORY_SHORT;
    } else if (state->tenant_counts[signal->id] >= state->settings.tenants_max &&
               !apply->is_replayed) {
        apply->result.err = TIDE_ERR_LIMIT;
    } else {
        err = tide__state_head_new(state, signal, apply->tenant, out);
        if (err == TIDE_OK)
            err = tide__owners_attach(state, signal->id, apply->tenant);
        tide__published_begin(state);
    }
    return err;
}

/* logged_bytes is the size of the push in the log. */
static enum tide_err apply_push(struct tide_shard *shard, uint64_t index, size_t logged_bytes,
                                struct tide_apply *apply)
{
    const struct tide_signal *signal = tide__push_signal(shard->ingester, apply->push);
    struct head *head = NULL;
    enum tide_err err = signal == NULL ? TIDE_ERR_CORRUPT
                                       : signal->pushes->decode(shard->appliers[signal->id], apply);

    if (err != TIDE_OK)
        return err;
    if (apply->tenant.len == 0) {
        apply->result.err = TIDE_ERR_INVALID;
    } else if (atomic_load_explicit(&shard->state->refuses_writes, memory_order_relaxed) &&
               !apply->is_replayed) {
        apply->result.err = TIDE_ERR_FENCED;
    } else if (!tide__state_owns(shard->state, apply->tenant, apply->keys)) {
        TIDE_CODE_PROBE("write: a push has keys that a split has moved");
        apply->result.err = TIDE_ERR_STALE_ROUTING;
    }
    if (apply->result.err == TIDE_ERR_OVERLOADED)
        tide__defer_rejected(shard->state);
    if (apply->result.err == TIDE_OK)
        err = head_for(shard->state, signal, apply, &head);
    if (err != TIDE_OK || head == NULL)
        return err;

    if (apply->is_backfill)
        atomic_store_explicit(&shard->ingester->backfill_ms, tide_clock_mono_ms(),
                              memory_order_relaxed);
    shard->client_index = apply->has_client ? index : 0;
    apply->owners = head->owners;
    apply->was_rolled_back = apply->is_replayed && shard->state->archive.counts_again;
    apply->is_archived = !apply->is_replayed && tide__backlog_is_open(shard, signal);
    err = signal->pushes->apply(shard->appliers[signal->id], head->data, apply);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(apply->result.err == TIDE_OK); /* Only `decode` may reject a whole push. */
    apply->result.index = index;
    tide__head_note_push(head, apply);
    tide__lineage_note_push(shard->state, signal->id, apply);
    tide__backlog_add(shard, signal, apply, head->ref_base);
    atomic_fetch_add_explicit(&head->written_bytes, logged_bytes, memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->written_bytes, logged_bytes, memory_order_relaxed);
    return TIDE_OK;
}

/* Applies a compressed push. The result may borrow from `push`, which gets the decompressed one. */
static enum tide_err apply_compressed(struct tide_shard *shard, uint64_t index,
                                      struct tide_apply *apply, struct tide_buf *push)
{
    const size_t logged_bytes = apply->push.len;
    const enum tide_err err = tide__push_decompress(shard, apply->push, push);

    if (err == TIDE_ERR_NOT_FOUND) {
        TIDE_CODE_PROBE("references: a compressed push names a removed series");
        tide_metric_add(&skipped_pushes, 1);
        tide_log(TIDE_LOG_INFO, "ingester",
                 "skipped a push that names a removed series; its sender repeats it",
                 "shard=%u index=%llu", shard->id, (unsigned long long)index);
        apply->result.err = err;
        return TIDE_OK;
    }
    atomic_fetch_add_explicit(&shard->decompressed_bytes, push->len, memory_order_relaxed);
    apply->push = tide_buf_view(push);
    return err == TIDE_OK ? apply_push(shard, index, logged_bytes, apply) : err;
}

/* ---- Callbacks of the Raft group ---- */

/* Implements tide_raft_app.apply. */
static enum tide_err shard_apply(void *context, uint64_t index, struct tide_slice item, void *token)
{
    struct tide_shard *shard = context;
    const uint8_t kind = item.len == 0 ? 0 : item.ptr[0];
    struct tide_apply apply = {.push = item,
                               .keys = TIDE_KEYS_NONE,
                               .earliest_ms = INT64_MAX,
                               .no_new_series = kind == TIDE__ITEM_NO_NEW_SERIES,
                               .is_replayed = kind == TIDE__ITEM_REPLAYED,
                               .has_client = token != NULL};
    struct tide_buf decompressed = {0};
    enum tide_err err;

    TIDE_ASSERT(index >= shard->state->next_index); /* Else it is applied twice. */
    if (tide__state_is_retired(shard->state)) { /* The item follows a split in the same entry. */
        tide__proposal_done(token, index, &(struct tide_push_result){.err = TIDE_ERR_UNAVAILABLE});
        return TIDE_OK;
    }
    shard->state->next_index = index;
    if (apply.no_new_series || apply.is_replayed)
        apply.push = (struct tide_slice){item.ptr + 1, item.len - 1};

    if (shard->is_discarded)
        err = TIDE_OK;
    else if (apply.push.len > 0 && apply.push.ptr[0] == TIDE__ITEM_COMPRESSED)
        err = apply_compressed(shard, index, &apply, &decompressed);
    else if (apply.no_new_series || apply.is_replayed || kind < TIDE__ITEM_FIRST)
        err = apply_push(shard, index, apply.push.len, &apply);
    else
        err = tide__item_apply(shard, index, item, &apply.result.err);
    if (err == TIDE_OK)
        tide__proposal_done(token, index, &apply.result);
    tide_buf_deinit(&decompressed);
    return err;
}

/* Implements tide_raft_app.note_term. */
static void shard_note_term(void *context, uint64_t term)
{
    struct tide_shard *shard = context;

    shard->applied_term = term;
    tide__lineage_note_term(shard);
}

/* Implements tide_raft_app.paused. */
static bool shard_paused(void *context)
{
    const struct tide_shard *shard = context;

    return tide__state_is_retired(shard->state);
}

/* Implements tide_raft_app.failed. */
static void shard_failed(void *context, void *token, enum tide_err err)
{
    (void)context;
    TIDE_ASSERT(err != TIDE_OK); /* Else a write would be acknowledged that is not stored. */
    tide__proposal_done(token, 0, &(struct tide_push_result){.err = err});
}

/* Implements tide_raft_app.recovery_item. */
static void shard_recovery_item(void *context, struct tide_buf *item)
{
    const struct tide_shard *shard = context;
    Store__Recovery recovery = STORE__RECOVERY__INIT;

    /* The archive may have pushes that only the lost replicas had, even all that it has. */
    recovery.replays =
        shard->state->marked.archive_floor != 0 || atomic_load(&shard->ingester->archives);
    tide__item_write(TIDE__ITEM_RECOVERY, &recovery, item);
}

/* Implements tide_raft_app.uses_reserve. */
static bool shard_uses_reserve(struct tide_slice item)
{
#define COLUMN(name, byte, message, uses_reserve) [byte] = (uses_reserve),
    static const bool of_kind[UINT8_MAX + 1] = {TIDE__COMMANDS(COLUMN)};
#undef COLUMN

    return item.len > 0 && of_kind[item.ptr[0]];
}

struct tide_raft_app tide__shard_app(struct tide_shard *shard)
{
    return (struct tide_raft_app){.context = shard,
                                  .apply = shard_apply,
                                  .note_term = shard_note_term,
                                  .readable = tide__item_readable,
                                  .paused = shard_paused,
                                  .skipped = tide__entry_skipped,
                                  .restore = tide__checkpoint_restore,
                                  .failed = shard_failed,
                                  .uses_reserve = shard_uses_reserve,
                                  .recovery_item = shard_recovery_item,
                                  .quiescent = tide__shard_quiescent};
}
