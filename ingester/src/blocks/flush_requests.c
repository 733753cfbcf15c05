/* The flushes that run on the thread of a request: one that was asked for, and one that saves what
 * a deletion would take. */
#include "flush_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/format.h"
#include "tide/base/log.h"

/* ---- Requested flushes ---- */

static enum tide_err use_led(struct tide_ingester *ingester, uint32_t id, struct tide_shard **out,
                             struct tide_diag *diag)
{
    struct tide_shard *shard;

    if (ingester->blocks->flusher == NULL ||
        !tide_objects_is_configured(ingester->options.objects)) {
        tide_diag_set(diag, "no object store is configured (blocks.store)");
        return TIDE_ERR_UNSUPPORTED;
    }
    shard = tide__shard_use(ingester, id);
    if (shard != NULL && tide__shard_proposes(shard)) {
        *out = shard;
        return TIDE_OK;
    }
    if (shard != NULL)
        tide__shard_release(shard);
    tide_diag_set(diag, "shard %u: not led by this node", id);
    return TIDE_ERR_NOT_LEADER;
}

/* Returns whether a request flushes this signal. A bulk signal without heads is left out, also
 * because older replicas may not know it. */
static bool is_flushed(struct tide_shard *shard, const struct tide_signal *signal)
{
    struct shard_state *state;
    bool has_heads;

    if (signal == NULL || !tide__is_bulk(signal))
        return signal != NULL;
    state = tide__shard_state(shard);
    has_heads = tide__state_head_count(state, signal->id) > 0;
    tide__state_unref(state);
    return has_heads;
}

/* An adoption may begin a replay, and a requested flush must have its items, too. */
static enum tide_err await_all_items(struct tide_ingester *ingester, uint32_t id,
                                     struct tide_diag *diag)
{
    enum tide_err err = tide__history_check_store(ingester, diag);

    if (err == TIDE_OK)
        err = tide__history_check_current(ingester, id, diag);
    return err == TIDE_OK ? tide__archive_await_replay(ingester, id, diag) : err;
}

void tide__flush_await_replicas(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard;

    if (use_led(ingester, id, &shard, NULL) != TIDE_OK)
        return;
    (void)tide__await_replicas(shard, tide_clock_wall_ms(), &ingester->blocks->flusher->stop);
    tide__shard_release(shard);
}

enum tide_err tide__flush_requested(struct tide_ingester *ingester, uint32_t id,
                                    int64_t requested_ms, struct tide_diag *diag)
{
    struct tide_shard *shard;
    struct shard_state *state;
    int64_t awaits_since_ms;
    enum tide_err err = use_led(ingester, id, &shard, diag);

    if (err != TIDE_OK)
        return err;
    err = await_all_items(ingester, id, diag);
    awaits_since_ms =
        err == TIDE_OK ? tide__await_replicas(shard, requested_ms, &ingester->blocks->flusher->stop)
                       : 0;
    pthread_rwlock_rdlock(&ingester->blocks->flusher->lock);
    pthread_mutex_lock(&ingester->blocks->flusher->requests[id % REQUESTS_MAX]);
    state = tide__shard_state(shard);
    for (uint32_t i = 0; err == TIDE_OK && i < TIDE_SIGNALS; i++) {
        struct flush_job job = {.shard = shard,
                                .signal = tide__signal(ingester, i),
                                .cut_ms = INT64_MAX,
                                .awaits_since_ms = awaits_since_ms};

        if (!is_flushed(shard, job.signal))
            continue;
        job.active_since_ms = tide__flush_active_since(shard, state, job.signal);
        err = tide__flush_shard(ingester->blocks->flusher, job, diag);
    }
    if (err == TIDE_ERR_CONFLICT && tide__state_is_retired(state)) { /* The sender tries again. */
        TIDE_CODE_PROBE("flush: a split ends one that was requested");
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "a split has ended the flush");
    }
    tide__state_unref(state);
    pthread_mutex_unlock(&ingester->blocks->flusher->requests[id % REQUESTS_MAX]);
    pthread_rwlock_unlock(&ingester->blocks->flusher->lock);
    tide__shard_release(shard);
    if (err == TIDE_OK) /* Whoever asks for a flush relies on the store alone afterwards. */
        err = tide__history_sync(ingester, id, diag);
    tide__history_sweep_soon(ingester);
    return err;
}

enum tide_err tide_ingester_flush(struct tide_ingester *ingester, uint32_t id,
                                  struct tide_diag *diag)
{
    return tide__flush_requested(ingester, id, tide_clock_wall_ms(), diag);
}

/* ---- Before a deletion ----
 *
 * A tombstone takes the items of a head for good, but only hides those of a block. So what it would
 * take goes into a block first, from which an undelete can bring it back. Samples are copied, since
 * their head holds hours of other series. A head of lines or spans is small, and is flushed whole.
 * See "Deletions" in docs/design/history.md. */

static bool takes_from_head(struct shard_state *state, const struct tide_tombstone *t)
{
    struct head *head = tide__state_head_use(state, t->signal, t->tenant);
    const bool takes = head != NULL && tide__state_head_usage(head).items > 0 &&
                       head->signal->deletions->has_items(head->data, t);

    tide__state_head_unref(head);
    return takes;
}

/* Errors: TIDE_END, the shard cannot keep the items; those of tide__flush_shard(). */
static enum tide_err keep_deleted(struct flush_job job, struct tide_diag *diag)
{
    struct flusher *flusher = job.shard->ingester->blocks->flusher;
    enum tide_err err;

    TIDE_ASSERT(job.deletion != NULL && job.deletion->signal == job.signal->id);
    /* Before format level 10, the copy would make the shard refuse all earlier points that replace
     * others. */
    if (tide__flush_only_copies(&job) && tide_format() < TIDE_FORMAT_0_5)
        return TIDE_END;
    job.cut_ms = tide__flush_only_copies(&job) ? EARLIEST_CUT_MS : INT64_MAX;
    pthread_rwlock_rdlock(&flusher->lock);
    pthread_mutex_lock(&flusher->requests[job.shard->id % REQUESTS_MAX]);
    err = tide__flush_shard(flusher, job, diag);
    pthread_mutex_unlock(&flusher->requests[job.shard->id % REQUESTS_MAX]);
    pthread_rwlock_unlock(&flusher->lock);
    return err;
}

enum tide_err tide__flush_before_deletion(struct tide_ingester *ingester, uint32_t id,
                                          const struct tide_tombstone *t, struct tide_diag *diag)
{
    struct flush_job job = {.signal = tide__signal(ingester, t->signal), .deletion = t};
    struct tide_diag why = {{0}};
    enum tide_err err = use_led(ingester, id, &job.shard, &why);

    if (err != TIDE_OK) /* Without a store, there is nothing to undelete from. */
        return err == TIDE_ERR_UNSUPPORTED ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
    struct shard_state *state = tide__shard_state(job.shard);

    if (takes_from_head(state, t))
        err = keep_deleted(job, &why);
    tide__state_unref(state);
    tide__shard_release(job.shard);
    if (err == TIDE_END)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "a deletion takes unflushed data that no undelete can bring back",
                 "tenant=%.*s shard=%u", TIDE_SLICE_ARGS(t->tenant), id);
    if (err == TIDE_OK || err == TIDE_END)
        return TIDE_OK;
    return tide_diag_err(diag,
                         err == TIDE_ERR_FENCED || err == TIDE_ERR_NOT_LEADER ||
                                 err == TIDE_ERR_FORBIDDEN
                             ? err
                             : TIDE_ERR_UNAVAILABLE,
                         "shard %u: the newest data cannot be saved for an undelete, which a "
                         "deletion with an earlier end does not need: %s",
                         id, why.text[0] != '\0' ? why.text : tide_err_text(err));
}
