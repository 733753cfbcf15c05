/* Deletes samples that are older than the retention, by the time in the shard's Raft log, and the
 * oldest blocks of tenants that have more bytes than they may. Logs each deletion. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"

#include <stdio.h>

TIDE_COUNTER(deleted, "tide_ingester_retention_deleted_samples_total", "",
             "Samples deleted by time or size retention. Each replica counts its own.");
TIDE_COUNTER(deleted_lines, "tide_ingester_retention_deleted_log_lines_total", "",
             "Log lines deleted by time or size retention. Each replica counts its own.");
TIDE_COUNTER(deleted_spans, "tide_ingester_retention_deleted_spans_total", "",
             "Spans deleted by time or size retention. Each replica counts its own.");

static void count_deleted(const struct tide_shard *shard, enum tide_signal_id signal,
                          uint64_t samples)
{
    if (signal != TIDE_SIGNAL_METRICS) {
        tide_metric_add(signal == TIDE_SIGNAL_LOGS ? &deleted_lines : &deleted_spans,
                        (int64_t)samples);
        return;
    }
    tide_metric_add(&deleted, (int64_t)samples);
    if (tide__shard_proposes(shard))
        atomic_fetch_add_explicit(&shard->ingester->samples_deleted, samples, memory_order_relaxed);
}

static int64_t accepted_since(const struct shard_settings *settings, enum tide_signal_id signal,
                              struct tide_slice tenant, int64_t now_ms)
{
    return tide__time_before(now_ms,
                             tide__shard_settings_retention(settings, signal, tenant).time_ms);
}

/* Returns what `cut` says for the settings in force, or for the previous ones if that is earlier.
 */
static int64_t earliest(const struct shard_state *state, enum tide_signal_id signal,
                        struct tide_slice tenant, int64_t now_ms,
                        int64_t (*cut)(const struct shard_settings *, enum tide_signal_id,
                                       struct tide_slice, int64_t))
{
    const int64_t cut_ms = cut(&state->settings, signal, tenant, now_ms);
    const int64_t previous_ms =
        state->grace.active ? cut(&state->grace.previous, signal, tenant, now_ms) : cut_ms;

    return previous_ms < cut_ms ? previous_ms : cut_ms;
}

int64_t tide__retention_oldest(const struct shard_state *state, enum tide_signal_id signal,
                               struct tide_slice tenant, int64_t clock_ms)
{
    return earliest(state, signal, tenant,
                    clock_ms < state->time.now_ms ? clock_ms : state->time.now_ms, accepted_since);
}

int64_t tide_pinned_oldest(const struct tide_pinned *pinned)
{
    int64_t oldest_ms = pinned->count == 0 || pinned->reads_expired ? INT64_MIN : INT64_MAX;

    for (size_t i = 0; i < pinned->count; i++) {
        struct shard_state *state = pinned->pins[i].state;
        int64_t here_ms;

        pthread_rwlock_rdlock(&state->lock);
        here_ms =
            earliest(state, pinned->signal, pinned->tenant, state->selectors_ms, accepted_since);
        pthread_rwlock_unlock(&state->lock);
        oldest_ms = here_ms < oldest_ms ? here_ms : oldest_ms;
    }
    return oldest_ms;
}

/* ---- Samples in memory ---- */

static enum tide_err truncate_head(const struct tide_shard *shard, const struct head *head)
{
    const struct shard_state *state = shard->state;
    const int64_t oldest_ms = earliest(state, head->signal->id, head->tenant, state->time.now_ms,
                                       tide__retention_head_cut);
    const int64_t retention_ms =
        tide__shard_settings_retention(&state->settings, head->signal->id, head->tenant).time_ms;
    struct tide_head_usage before, after;
    char time[TIDE_RFC3339_TEXT_MAX], retention[65];
    enum tide_err err;

    if (oldest_ms == INT64_MIN)
        return TIDE_OK;
    TIDE_ASSERT(oldest_ms < state->time.now_ms); /* Retention never deletes current data. */
    before = tide__state_head_usage(head);
    err = head->signal->deletions->truncate(head->data, oldest_ms);
    after = tide__state_head_usage(head);
    if (err != TIDE_OK || after.items == before.items)
        return err;
    count_deleted(shard, head->signal->id, before.items - after.items);
    retention[tide_duration_format(retention_ms, retention)] = '\0';
    tide_log(TIDE_LOG_INFO, "ingester", "deleted samples older than the retention",
             "tenant=%.*s shard=%u samples=%llu series=%u before=%s retention=%s signal=%s",
             TIDE_SLICE_ARGS(head->tenant), shard->id,
             (unsigned long long)(before.items - after.items), before.series - after.series,
             tide_rfc3339_write(oldest_ms, 1000, 0, time), retention, head->signal->name);
    return TIDE_OK;
}

/* ---- Blocks ---- */

/* Implements expiry.gone. */
static void log_expired(void *context, struct tide_slice tenant, const struct expired_blocks *gone,
                        bool by_size)
{
    struct tide_shard *shard = context;
    char time[TIDE_RFC3339_TEXT_MAX];

    tide__catalog_note_change(shard);
    count_deleted(shard, gone->signal, gone->samples);
    tide_log(TIDE_LOG_INFO, "ingester",
             by_size ? "deleted the oldest blocks of a tenant that exceeds its retention size"
                     : "deleted blocks older than the retention",
             "tenant=%.*s shard=%u blocks=%llu samples=%llu bytes=%llu newest=%s signal=%s",
             TIDE_SLICE_ARGS(tenant), shard->id, (unsigned long long)gone->blocks,
             (unsigned long long)gone->samples, (unsigned long long)gone->bytes,
             tide_rfc3339_write(gone->newest_ms, 1000, 0, time), tide_signal_name(gone->signal));
}

static void expire_blocks(struct tide_shard *shard, const Store__Expire *cut)
{
    struct shard_state *state = shard->state;
    const struct expiry expiry = {.now_ms = state->time.now_ms,
                                  .newest_ms = state->time.newest_ms,
                                  .range = &state->range,
                                  .previous = state->grace.active ? &state->grace.previous : NULL,
                                  .cut = cut,
                                  .gone = log_expired,
                                  .context = shard};

    pthread_rwlock_wrlock(&state->lock);
    tide__catalog_expire(&state->blocks, &state->settings, &expiry);
    pthread_rwlock_unlock(&state->lock);
}

void tide__retention_blocks(struct tide_shard *shard)
{
    expire_blocks(shard, NULL);
    if (tide__shard_proposes(shard) && shard->ingester->listeners.retention_applied != NULL)
        shard->ingester->listeners.retention_applied(shard->ingester);
}

uint64_t tide__retention_total_size(const struct shard_state *state, enum tide_signal_id signal,
                                    struct tide_slice tenant)
{
    const struct shard_settings *settings = &state->settings;

    if (state->grace.active &&
        tide__shard_settings_keep_fewer_bytes(&state->grace.previous, settings, signal, tenant))
        settings = &state->grace.previous;
    return tide__shard_settings_retention(settings, signal, tenant).bytes_max *
           state->settings.size_factor;
}

enum tide_err tide__apply_expire(struct tide_shard *shard, const Store__Expire *cut)
{
    if (cut->signal >= TIDE_SIGNALS || cut->bytes_max == 0)
        return TIDE_ERR_CORRUPT;
    if (cut->bytes_max == tide__retention_total_size(shard->state, (enum tide_signal_id)cut->signal,
                                                     tide_proto_slice(cut->tenant)))
        expire_blocks(shard, cut);
    return TIDE_OK;
}

/* ---- Both ---- */

int64_t tide__retention_step(int64_t now_ms)
{
    return now_ms == INT64_MIN ? now_ms
                               : now_ms / TIDE__RETENTION_STEP_MS * TIDE__RETENTION_STEP_MS;
}

enum tide_err tide__retention_apply(struct tide_shard *shard)
{
    struct shard_state *state = shard->state;
    const int64_t now_ms = state->time.now_ms;
    int64_t step_ms;

    if (now_ms == INT64_MIN)
        return TIDE_OK;
    step_ms = tide__retention_step(now_ms);
    if (step_ms <= state->truncated_ms) {
        state->truncated_ms = step_ms; /* The clock was set back, and may go ahead again. */
        return TIDE_OK;
    }
    state->truncated_ms = step_ms;
    TIDE__EACH_HEAD (head, state) {
        const enum tide_err err = truncate_head(shard, head);

        if (err != TIDE_OK)
            return err;
    }
    tide__retention_blocks(shard);
    tide__state_prune(state);
    return TIDE_OK;
}
