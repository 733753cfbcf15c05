/* The way of a push into the Raft log of its shard. */
#include "service_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

TIDE_COUNTER(refused_pushes, "tide_ingester_pushes_refused_total", "",
             "Pushes rejected as malformed or unsupported.");

/* Log at most one rejected push in this time, so that a broken sender does not fill the log. */
#define LOG_INTERVAL_MS 60000
/* The reading of another clock usually arrives within this time. */
#define CLOCK_DELAY_MS 1000
/* A push that is this much older than a deletion is not just concurrent with it. A sender waits a
 * little longer than this before it repeats a push by another route. */
#define OVERTAKEN_MS 2000

/* Appends the push whose abbreviated form this is, with the labels that the shard has. */
static enum tide_err expand(struct tide_shard *shard, const struct tide_signal *signal,
                            struct tide_slice abbreviated, struct tide_buf *out)
{
    struct shard_state *state;
    struct head *head;
    struct tide_slice tenant;
    bool has_series;
    enum tide_err err;

    /* Only the leader can say that a series is new. */
    if (!tide__shard_proposes(shard))
        return TIDE_ERR_NOT_LEADER;
    /* The whole push follows, and is rejected with the reason. */
    if (signal == NULL || signal->references == NULL ||
        !signal->pushes->peek(abbreviated, &tenant, &has_series))
        return TIDE_ERR_NOT_FOUND;
    state = tide__shard_state(shard);
    head = tide__state_head_use(state, signal->id, tenant);
    err = signal->references->expand(shard->ingester->contexts[signal->id],
                                     head == NULL ? NULL : head->data, abbreviated, out);
    tide__state_head_unref(head);
    tide__state_unref(state);
    return err;
}

enum tide_err tide__write_expand(struct tide_ingester *ingester, struct write *write)
{
    struct tide_buf push = {0};
    struct tide_slice abbreviated;
    struct tide_shard *shard;
    enum tide_err err;

    if (write->bytes.len == 0 || write->bytes.ptr[0] != TIDE_PUSH_ABBREVIATED)
        return TIDE_OK;
    shard = tide__shard_use(ingester, write->shard);
    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    abbreviated = (struct tide_slice){write->bytes.ptr + 1, write->bytes.len - 1};
    write->signal = tide__push_signal(ingester, abbreviated);
    err = expand(shard, write->signal, abbreviated, &push);
    tide__shard_release(shard);
    tide_buf_deinit(&write->bytes);
    write->bytes = push;
    return err;
}

/* Returns whether a push comes from this process and has no labels of series. Checking those, too,
 * would add a tenth to the cost of a sample. Their producers have checked the values. */
static bool is_trusted(const struct tide_ingester *ingester, const struct write *write)
{
    struct tide_slice tenant;
    bool has_series;

    if (ingester->replicas != NULL || write->signal == NULL)
        return false;
    return tide__is_bulk(write->signal) ||
           (write->signal->pushes->peek(tide_buf_view(&write->bytes), &tenant, &has_series) &&
            !has_series);
}

/* Checks a push, because one that cannot be applied would stop its shard for good. */
static enum tide_err check_format(struct tide_ingester *ingester, struct write *write)
{
    struct tide_diag diag;
    enum tide_err err;

    if (is_trusted(ingester, write))
        return TIDE_OK;
    diag.text[0] = '\0';
    err = tide__write_check(ingester, write, &diag);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    tide_metric_add(&refused_pushes, 1);
    if (tide_log_is_due(&ingester->service->invalid_pushes, LOG_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "ingester", "rejected an invalid push",
                 "shard=%u bytes=%zu error=%s", write->shard, write->bytes.len, diag.text);
    return err;
}

/* The leader of a shard of a new cluster logs the settings and the time shortly after its election.
 * A push before them would pass all limits, and samples past the retention would be acknowledged
 * and then deleted. Returns TIDE_ERR_UNAVAILABLE until then, and the sender retries. */
static enum tide_err check_initialized(struct tide_shard *shard)
{
    struct shard_state *state;
    bool is_initialized;

    if (shard->ingester->replicas == NULL || !tide__shard_proposes(shard) ||
        atomic_load_explicit(&shard->service_part->is_initialized, memory_order_relaxed))
        return TIDE_OK;
    state = tide__shard_state(shard);
    is_initialized = tide__state_summary(state).has_settings &&
                     atomic_load_explicit(&state->now_ms, memory_order_relaxed) != INT64_MIN;
    tide__state_unref(state);
    atomic_store_explicit(&shard->service_part->is_initialized, is_initialized,
                          memory_order_relaxed);
    return is_initialized ? TIDE_OK : TIDE_ERR_UNAVAILABLE;
}

/* Nothing that a reader takes would ever be stored. After a handover the state machine would reject
 * the push, too, but its retries must not fill the Raft log. */
static enum tide_err check_writable(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const bool refuses = atomic_load_explicit(&state->refuses_writes, memory_order_relaxed) ||
                         tide__stores_are_read_only(shard->ingester);

    tide__state_unref(state);
    return refuses && tide__shard_proposes(shard) ? TIDE_ERR_FENCED : TIDE_OK;
}

/* Counts that are added to totals before these begin at 0 would be lost. Their sender repeats them.
 */
static enum tide_err check_totals(const struct tide_shard *shard, const struct write *write)
{
    const struct tide_total_ops *totals = write->signal->totals;

    return totals != NULL && totals->is_command(tide_buf_view(&write->bytes)) &&
                   tide__shard_proposes(shard) && !tide__shard_may_total(shard)
               ? TIDE_ERR_UNAVAILABLE
               : TIDE_OK;
}

/* Returns TIDE_ERR_OVERLOADED for a push that the state machine would reject until a flush has
 * ended, so that its retries do not fill the Raft log. */
static enum tide_err check_deferred(struct tide_shard *shard, struct write *write)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t cut_ms =
        atomic_load_explicit(&state->full_before_ms[write->signal->id], memory_order_relaxed);
    enum tide_err err;

    tide__state_unref(state);
    if (cut_ms == INT64_MIN || !tide__shard_proposes(shard))
        return TIDE_OK;
    err = tide__write_check(shard->ingester, write, NULL);
    return err == TIDE_OK && write->summary.min_ms < cut_ms ? TIDE_ERR_OVERLOADED : err;
}

/* Returns whether a push may have items that are too new by the time of the quorum, but not by the
 * clocks of both its sender and this node. After a suspension or a step of all clocks, the readings
 * of the other replicas are out of date for some seconds. */
static bool is_time_disputed(struct tide_shard *shard, const struct tide_push_summary *push,
                             int64_t quorum_ms)
{
    const int64_t clock_ms = tide_min_i64(push->clock_ms, tide_clock_wall_ms());
    struct shard_state *state;
    int64_t skew_ms;

    if (quorum_ms < 0 || clock_ms <= quorum_ms || clock_ms - quorum_ms <= CLOCK_DELAY_MS)
        return false;
    state = tide__shard_state(shard);
    skew_ms = tide__state_summary(state).future_skew_ms_max;
    tide__state_unref(state);
    return skew_ms > 0 && clock_ms - quorum_ms > skew_ms / 2 &&
           push->max_ms > quorum_ms + skew_ms && push->min_ms <= clock_ms + skew_ms;
}

/* In a cluster, replaces the sender's clock in a push by the time of a quorum of the replicas.
 * Errors: TIDE_ERR_CLOCK, the sender should retry. */
static enum tide_err set_clock(struct tide_shard *shard, struct write *write)
{
    const int64_t now_ms = shard->ingester->replicas == NULL ? INT64_MIN : tide__clock_now(shard);

    if (now_ms == INT64_MIN)
        return TIDE_OK;
    if (tide__shard_proposes(shard) && is_time_disputed(shard, &write->summary, now_ms))
        return TIDE_ERR_CLOCK;
    if (write->signal->pushes->set_clock(&write->bytes, now_ms) != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "failed to set the cluster time in a push", "shard=%u",
                 shard->id);
    return TIDE_OK;
}

/* A process that has stalled can deliver a push whose repetition was acknowledged and then deleted.
 * It is not refused, because the pushes of a sender whose clock is behind look the same. */
static void warn_if_overtaken(struct tide_shard *shard, const struct write *write)
{
    const struct tide_push_summary *push = &write->summary;
    const int64_t deleted_ms =
        atomic_load_explicit(&shard->deleted_ms[write->signal->id], memory_order_relaxed);

    if (deleted_ms == INT64_MIN || shard->ingester->replicas == NULL ||
        push->clock_ms >= deleted_ms - OVERTAKEN_MS || !tide__shard_proposes(shard))
        return;
    if (atomic_load_explicit(&shard->deleted_tenants[write->signal->id], memory_order_relaxed) !=
            tide_tenant_hash(push->tenant) ||
        !tide_log_is_due_for(&shard->ingester->service->overtaken_pushes, push->tenant,
                             LOG_INTERVAL_MS))
        return;
    tide_log(TIDE_LOG_WARN, "ingester",
             "a write arrived after a deletion, but is older by its sender's clock; repeat the "
             "deletion if it was meant for this data",
             "tenant=%.*s shard=%u signal=%s", TIDE_SLICE_ARGS(push->tenant), shard->id,
             write->signal->name);
}

/* Rejects what the signal has no room for, before the push is decoded: a flood must cost little. */
static enum tide_err check_share(struct tide_shard *shard, const struct write *write)
{
    if (write->signal == NULL)
        return TIDE_OK;
    return tide__is_bulk(write->signal) && tide__shard_proposes(shard)
               ? tide__admit_bulk(shard, write->signal, tide_buf_view(&write->bytes))
               : TIDE_OK;
}

/* Ends a push that is not proposed. TIDE_END says that nothing is left of it. */
static void respond(struct write *write, struct admitted receiver, enum tide_err err)
{
    struct tide_buf bytes = write->bytes; /* The callback may free the write. */

    receiver.done(receiver.done_context,
                  err == TIDE_END ? &(struct tide_push_result){.err = TIDE_OK}
                                  : &(struct tide_push_result){.err = err, .rest = &bytes});
    tide_buf_deinit(&bytes);
}

void tide__write_submit(struct tide_ingester *ingester, struct write *write)
{
    struct tide_shard *shard = tide__shard_use(ingester, write->shard);
    enum tide_err err = shard == NULL ? TIDE_ERR_NOT_LEADER : check_share(shard, write);
    struct admitted admitted = {write->done, write->done_context};

    if (err == TIDE_OK)
        err = check_format(ingester, write);
    if (err == TIDE_OK)
        err = check_initialized(shard);
    if (err == TIDE_OK)
        err = check_writable(shard);
    if (err == TIDE_OK)
        err = check_totals(shard, write);
    if (err == TIDE_OK)
        err = check_deferred(shard, write);
    if (err == TIDE_OK)
        err = set_clock(shard, write);
    if (err == TIDE_OK)
        warn_if_overtaken(shard, write);
    if (err == TIDE_OK && !tide__is_bulk(write->signal))
        err = tide__admit(shard, write, &admitted);
    if (err == TIDE_OK)
        err = tide__propose_compared(shard, write, admitted);
    if (err != TIDE_OK)
        respond(write, admitted, err);
    if (shard != NULL)
        tide__shard_release(shard);
}

const struct tide_push_sink *tide_ingester_sink(const struct tide_ingester *ingester)
{
    return &ingester->sink;
}
