/* Admits pushes while memory is short (docs/design/series-admission.md).
 *
 * Only the leader decides, before a push enters the Raft log. It has the signal omit the series
 * that blocks/series_room.c refuses, so a flood reaches neither the log nor the other replicas. The
 * shard then answers for a shorter push than its sender has sent, and that answer is translated
 * back. */
#include "service_state_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/metrics.h"
#include "tide/tenant/tenant.h"

/* If the pressure is critical even without the running work, a tenant may push one part in
 * TENANT_RATE_PART of the reserve for series in each TENANT_RATE_MS. That is several times what
 * scrapes need, but keeps a backlog of one tenant from filling the memory before a flush has ended.
 */
#define TENANT_RATE_MS 5000
#define TENANT_RATE_PART 16u
/* Rules do not wait for a sender that is further behind, because its clock is probably wrong. */
#define HELD_UP_MS_MAX (INT64_C(5) * 60 * 1000)

TIDE_COUNTER(partly_refused, "tide_ingester_pushes_memory_limited_total", "rejected=\"new_series\"",
             "Pushes rejected in whole or in part because of the memory limit.");
TIDE_COUNTER(refused, "tide_ingester_pushes_memory_limited_total", "rejected=\"all\"",
             "Pushes rejected in whole or in part because of the memory limit.");

/* ---- New series ---- */

/* Decides about each series of a push. Returns whether any is refused. If one is refused for good,
 * `refusal` gets the sentence about the first. */
static bool decide(struct tide_ingester *ingester, const struct room_facts *facts,
                   struct tide_slice tenant, struct tide_admission *push, struct tide_buf *refusal)
{
    struct series_room *room = tide__room_lock(ingester);
    bool is_refused = false;

    for (uint32_t i = 0; i < push->series_count; i++) {
        struct tide_series_candidate *series = &push->series[i];
        struct refusal *cause;

        series->why = tide__room_admit(room, facts, tenant, series, &cause);
        is_refused = is_refused || series->why != TIDE_OK;
        if (series->why == TIDE_ERR_MEMORY_SHORT)
            tide__eviction_note_waiting(ingester, facts->now_ms);
        if (cause != NULL && cause->labels[0] == '\0')
            tide__refusal_label(cause, tenant, &series->profile);
        if (cause != NULL && refusal->len == 0)
            tide__refusal_explain(cause->scope, &series->profile, refusal);
    }
    tide__room_unlock(ingester);
    return is_refused;
}

/* Has the signal describe the series of a push. Errors: those of `describe`;
 * TIDE_ERR_STALE_ROUTING, because the series that a split has moved would look new. */
static enum tide_err describe(struct tide_shard *shard, const struct tide_signal *signal,
                              struct tide_slice tenant, struct tide_admission *push)
{
    struct shard_state *state = tide__shard_state(shard);
    struct head *head = tide__state_head_use(state, signal->id, tenant);
    struct tide_key_range keys = TIDE_KEYS_NONE;
    enum tide_err err;

    push->owner_label = tide__state_owner_label(state, tenant, push->arena);
    push->backfill_ms = tide__backfill_before(shard->ingester, signal, tide__clock_now(shard));
    err = signal->admission->describe(head == NULL ? NULL : head->data, push);
    for (uint32_t i = 0; err == TIDE_OK && i < push->series_count; i++)
        keys = tide_keys_extend(keys, push->series[i].key);
    if (err == TIDE_OK && !tide__state_owns(state, tenant, keys))
        err = TIDE_ERR_STALE_ROUTING;
    tide__state_head_unref(head);
    tide__state_unref(state);
    return err;
}

/* Replaces the bytes of a write by those without the refused series, and makes it answer for those,
 * too. Returns TIDE_END if nothing is left of it. After an error, the write is unchanged. */
static enum tide_err omit_refused(struct write *write, struct tide_admission *push,
                                  struct tide_slice refusal, struct admitted *out)
{
    struct tide_buf shorter = {0};

    enum tide_err err = write->signal->admission->omit(push, &shorter);

    if (err == TIDE_OK)
        err = tide__omission_new(&(struct omitted){push->series, push->series_count, push->rejects,
                                                   push->reject_count, push->exemplar_reject_count,
                                                   refusal},
                                 out);
    if (err != TIDE_OK) {
        tide_buf_deinit(&shorter);
        return err;
    }
    TIDE_CODE_PROBE("memory: new series are left out");
    tide_metric_add(&partly_refused, 1);
    tide_buf_deinit(&write->bytes);
    write->bytes = shorter;

    return push->is_empty ? TIDE_END : TIDE_OK;
}

static enum tide_err admit_series(struct tide_shard *shard, const struct room_facts *facts,
                                  struct tide_slice tenant, struct write *write,
                                  struct admitted *out)
{
    struct admission *admission = &shard->ingester->service->admission;
    struct tide_admission push = {.push = tide_buf_view(&write->bytes), .arena = tide_arena_new(0)};
    struct tide_buf refusal = {0};
    enum tide_err err =
        push.arena == NULL ? TIDE_ERR_NO_MEMORY : describe(shard, write->signal, tenant, &push);

    (void)tide__census_get(shard->ingester, facts);
    if (err == TIDE_OK && decide(shard->ingester, facts, tenant, &push, &refusal)) {
        atomic_store_explicit(&admission->refused_ms, facts->now_ms, memory_order_relaxed);
        err = omit_refused(write, &push, tide_buf_view(&refusal), out);
    }
    tide_buf_deinit(&refusal);
    tide_arena_free(push.arena);
    return err;
}

/* ---- Whole pushes ---- */

/* Returns the count of what a tenant has pushed in the present period. */
static _Atomic uint64_t *pushed_by(struct admission *admission, struct tide_slice tenant,
                                   int64_t now_ms)
{
    struct tenant_rate *rate =
        &admission->rates[tide_hash_keyed(tenant) % (sizeof(admission->rates) / sizeof(*rate))];
    const int64_t period = now_ms / TENANT_RATE_MS;

    if (atomic_exchange_explicit(&rate->period, period, memory_order_relaxed) != period)
        atomic_store_explicit(&rate->bytes, 0, memory_order_relaxed);
    return &rate->bytes;
}

/* Makes the rules of a tenant wait for the sender of a push, if this node may be holding it up. */
static void hold_rules(struct tide_shard *shard, const struct write *write,
                       struct tide_slice tenant, const struct room_facts *facts)
{
    const int64_t refused_ms =
        atomic_load_explicit(&shard->ingester->service->admission.refused_ms, memory_order_relaxed);
    struct shard_state *state;
    struct head *head;

    if (!facts->awaits_evicted &&
        (refused_ms == 0 || facts->now_ms - refused_ms >= TIDE__ACTIVE_MS))
        return;
    state = tide__shard_state(shard);
    head = tide__state_head_use(state, write->signal->id, tenant);
    if (head != NULL)
        write->signal->admission->note_progress(head->data, facts->now_ms, write->summary.max_ms);
    tide__state_head_unref(head);
    tide__state_unref(state);
}

/* Notes how far the sender of a push has got. An import counts as on time, because its samples say
 * nothing about live series, and it needs the room of those that it has finished. */
static void note_progress(struct tide_shard *shard, struct write *write, struct tide_slice tenant,
                          const struct room_facts *facts)
{
    const struct tide_push_summary *push = &write->summary;
    const int64_t clock_ms = tide__clock_now(shard);
    bool is_import;

    if (write->signal->admission == NULL || clock_ms == INT64_MIN ||
        !write->signal->admission->is_from_sender(tide_buf_view(&write->bytes)) ||
        tide__write_check(shard->ingester, write, NULL) != TIDE_OK || push->min_ms > push->max_ms)
        return;
    is_import = push->min_ms < tide__backfill_before(shard->ingester, write->signal, clock_ms) ||
                push->min_ms < push->max_ms - TIDE__ACTIVE_MS;
    tide__senders_note(shard->ingester, facts->now_ms,
                       is_import || push->max_ms > clock_ms ? 0 : clock_ms - push->max_ms);
    if (!is_import && push->max_ms >= clock_ms - HELD_UP_MS_MAX)
        hold_rules(shard, write, tenant, facts);
}

bool tide__is_own_push(const struct tide_ingester *ingester, struct tide_slice push)
{
    const size_t prefix = push.len > 0 && push.ptr[0] == TIDE_PUSH_ABBREVIATED;
    const struct tide_slice rest = {push.ptr + prefix, push.len - prefix};
    const struct tide_signal *signal = tide__push_signal(ingester, rest);
    struct tide_slice tenant;
    bool has_series;

    return signal != NULL && !tide__is_bulk(signal) &&
           signal->pushes->peek(rest, &tenant, &has_series) &&
           tide_slice_eq(tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL));
}

enum tide_err tide__admit(struct tide_shard *shard, struct write *write, struct admitted *out)
{
    struct admission *admission = &shard->ingester->service->admission;
    const struct tide_signal *signal = write->signal;
    const struct room_facts facts = tide__room_facts(shard->ingester);
    const bool is_critical = facts.memory.series_room_after_work_bytes == 0;
    struct tide_slice tenant;
    _Atomic uint64_t *pushed;
    bool has_series;
    enum tide_err err = TIDE_OK;

    if (facts.memory.pressure < TIDE_PRESSURE_MODERATE && !facts.awaits_evicted)
        return TIDE_OK;
    /* The own metrics are a few thousand series, and they say what is going on. */
    if (!tide__shard_proposes(shard) ||
        tide__is_own_push(shard->ingester, tide_buf_view(&write->bytes)) ||
        !signal->pushes->peek(tide_buf_view(&write->bytes), &tenant, &has_series))
        return TIDE_OK;
    note_progress(shard, write, tenant, &facts);
    pushed = pushed_by(admission, tenant, facts.now_ms);
    if (is_critical && *pushed >= facts.memory.series_reserve_bytes / TENANT_RATE_PART) {
        TIDE_CODE_PROBE("memory: a push of a busy tenant is refused");
        tide_metric_add(&refused, 1);
        atomic_store_explicit(&admission->refused_ms, facts.now_ms, memory_order_relaxed);
        return TIDE_ERR_NO_MEMORY;
    }
    if (has_series && signal->admission != NULL)
        err = admit_series(shard, &facts, tenant, write, out);
    if (is_critical && err == TIDE_OK)
        *pushed += write->bytes.len;
    return err;
}
