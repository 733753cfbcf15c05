#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

TIDE_COUNTER(applied_samples, "tide_ingester_samples_applied_total", "",
             "Samples applied from the Raft log, including duplicate and rejected ones.");
TIDE_COUNTER(applied_rejects, "tide_ingester_samples_refused_total", "",
             "Samples rejected when applied: duplicate timestamp with another value, too old, or "
             "over a limit.");
TIDE_COUNTER(applied_pushes, "tide_ingester_pushes_applied_total", "",
             "Pushes applied from the Raft log.");
TIDE_COUNTER(refused_pushes, "tide_ingester_pushes_refused_total", "",
             "Pushes from other processes rejected as malformed or unsupported.");
TIDE_COUNTER(dropped_metadata, "tide_ingester_metadata_dropped_total", "",
             "Metadata records that were dropped: too many metrics, or a name that is too long.");

/* Log at most one refused push in this time, so that a broken sender does not fill the log. */
#define COMPLAIN_MS 60000
/* 2100-01-01. Later timestamps have a wrong unit, whatever the clock shows. */
#define SENSIBLE_MS_MAX INT64_C(4102444800000)

/* The caller that waits for the result of an item of the log. */
struct push_token {
    tide_push_done done;
    void *context;
    uint64_t *index; /* Gets the log index of the item. May be NULL. */
};

/* ---- Life ---- */

enum tide_err tide__shard_new(struct tide_ingester *ingester, uint32_t id, struct shard **out)
{
    struct shard *shard = tide_mem_new(sizeof(*shard));

    if (shard == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard->ingester = ingester;
    shard->id = id;
    atomic_init(&shard->refs, 0);
    atomic_init(&shard->clock_offset_ms, INT64_MIN);
    atomic_init(&shard->blocks_changed, true);
    pthread_mutex_init(&shard->state_lock, NULL);
    pthread_mutex_init(&shard->files_lock, NULL);
    pthread_mutex_init(&shard->weigh_lock, NULL);
    shard->arena = tide_arena_new(TIDE__APPLY_BYTES_MAX);
    if (shard->arena == NULL || tide__state_new(ingester, &shard->state) != TIDE_OK) {
        tide__shard_free(shard);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = shard;
    return TIDE_OK;
}

void tide__shard_free(struct shard *shard)
{
    if (shard == NULL)
        return;
    tide__state_unref(shard->state);
    tide__state_unref(shard->prepared);
    pthread_mutex_destroy(&shard->state_lock);
    pthread_mutex_destroy(&shard->files_lock);
    pthread_mutex_destroy(&shard->weigh_lock);
    tide_arena_free(shard->arena);
    tide_buf_deinit(&shard->ref_column);
    tide_buf_deinit(&shard->new_refs);
    tide_buf_deinit(&shard->new_whys);
    tide_mem_free(shard->rejects.items);
    tide_mem_free(shard);
}

struct shard_state *tide__shard_state(struct shard *shard)
{
    struct shard_state *state;

    pthread_mutex_lock(&shard->state_lock);
    state = tide__state_ref(shard->state);
    pthread_mutex_unlock(&shard->state_lock);
    return state;
}

bool tide__shard_is_empty(struct shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    bool empty;

    pthread_rwlock_rdlock(&state->tenants_lock);
    empty = state->tenant_count == 0;
    pthread_rwlock_unlock(&state->tenants_lock);
    tide__state_unref(state);
    return empty;
}

void tide__shard_state_set(struct shard *shard, struct shard_state *state)
{
    struct shard_state *before = shard->state;

    pthread_mutex_lock(&shard->state_lock);
    atomic_store_explicit(&state->moment, tide_epoch_current(), memory_order_relaxed);
    shard->state = state;
    pthread_mutex_unlock(&shard->state_lock);
    tide__state_unref(before);
    tide__catalog_note_change(shard);
}

/* ---- Applying ---- */

static void answer(struct push_token *token, uint64_t index, const struct tide_push_result *result)
{
    if (token == NULL)
        return; /* No caller waits: the item is replayed, or another process has proposed it. */
    if (token->index != NULL)
        *token->index = index;
    token->done(token->context, result);
    tide_mem_free(token);
}

/* Returns the time after which samples are refused, given what the clock shows. */
static int64_t newest_accepted(const struct shard_state *state, int64_t clock_ms)
{
    const int64_t ahead_max_ms = state->rules.ahead_max_ms;

    return ahead_max_ms == 0 || clock_ms > INT64_MAX - ahead_max_ms ? INT64_MAX
                                                                    : clock_ms + ahead_max_ms;
}

static bool any_between(const int64_t *times_ms, size_t count, int64_t after_ms, int64_t to_ms)
{
    for (size_t i = 0; i < count; i++)
        if (times_ms[i] > after_ms && times_ms[i] <= to_ms)
            return true;
    return false;
}

/* Returns whether samples seem to be in the future because the clock is behind. Their sender has to
 * keep them until the clock is right. */
static bool is_clock_behind(const struct shard_state *state, const struct tide_push *push)
{
    const int64_t after_ms = newest_accepted(state, push->now_ms);

    return tide__time_is_behind(&state->time, push->now_ms) &&
           (any_between(push->times_ms, push->sample_count, after_ms, SENSIBLE_MS_MAX) ||
            any_between(push->histogram_times_ms, push->histogram_count, after_ms,
                        SENSIBLE_MS_MAX));
}

/* Gets the labels of the series of an exemplar, in arena or borrowed from the push. Errors:
 * TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
static enum tide_err exemplar_series(struct tenant *tenant, const struct tide_push *push,
                                     uint32_t ref, struct tide_arena *arena,
                                     struct tide_labels *out)
{
    if ((ref & TIDE_PUSH_NEW) == 0)
        return tide_head_labels(tenant->head, ref - tenant->ref_base, arena, out);
    *out = push->series[ref & ~TIDE_PUSH_NEW].labels;
    return TIDE_OK;
}

static enum tide_err apply_exemplars(const struct shard_state *state, struct tenant *tenant,
                                     const struct tide_push *push, struct tide_head_time_range span,
                                     uint32_t *rejected)
{
    struct tide_labels series = {NULL, 0};
    struct tide_exemplars *store = NULL;
    struct tide_arena *arena;
    enum tide_err known; /* TIDE_OK if the series of the last exemplar was found. */

    if (push->exemplar_count == 0)
        return TIDE_OK;
    known = tide__tenant_exemplars(state, tenant, &store);
    arena = tide_arena_new(0);
    if (arena == NULL)
        known = TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; known != TIDE_ERR_NO_MEMORY && i < push->exemplar_count; i++) {
        const struct tide_exemplar *exemplar = &push->exemplars[i].exemplar;
        enum tide_err err;

        if (i == 0 || push->exemplars[i].ref != push->exemplars[i - 1].ref) {
            tide_arena_reset(arena);
            known = exemplar_series(tenant, push, push->exemplars[i].ref, arena, &series);
        }
        err = tide_head_time_range_check(&span, exemplar->ts_ms);
        if (err == TIDE_OK)
            err = known;
        if (err == TIDE_OK)
            err = tide_exemplars_add(store, series, exemplar);
        if (err == TIDE_ERR_NO_MEMORY)
            known = err;
        else if (err != TIDE_OK)
            (*rejected)++;
    }
    tide_arena_free(arena);
    return known == TIDE_ERR_NO_MEMORY ? known : TIDE_OK;
}

/* Stores metadata. What does not fit is dropped, since it only helps people. */
static enum tide_err apply_metadata(struct tenant *tenant, const struct tide_push *push)
{
    struct tide_metadata_table *store = NULL;
    enum tide_err err = TIDE_OK;

    if (push->metadata_count > 0)
        err = tide__tenant_metadata(tenant, &store);
    for (uint32_t i = 0; err != TIDE_ERR_NO_MEMORY && i < push->metadata_count; i++) {
        err = tide_metadata_table_set(store, &push->metadata[i]);
        if (err != TIDE_OK)
            tide_metric_add(&dropped_metadata, 1);
    }
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}

/* Takes back rejects of zeros if the stored sample is a zero with the other sign. Prometheus sends
 * -0 as 0, but its blocks have -0, so imports would else be refused. This changes only the answer,
 * and comes after all that depends on the rejects. */
static enum tide_err accept_zeros(struct shard *shard, struct tenant *tenant,
                                  const struct tide_push *push, const uint32_t *refs)
{
    struct tide_head_rejects again = {0};
    size_t kept = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < shard->rejects.count && err == TIDE_OK; i++) {
        const struct tide_push_reject reject = shard->rejects.items[i];
        const uint32_t at = reject.index;

        again.count = 0;
        if (reject.why == TIDE_ERR_DUPLICATE_TIMESTAMP && at < push->sample_count &&
            tide_value(push->bits[at]) == 0) {
            const uint64_t other = tide_value_bits(-tide_value(push->bits[at]));

            err = tide_head_append(tenant->head, &refs[at], &push->times_ms[at], &other, NULL, 1,
                                   NULL, &again);
            if (again.count == 0)
                continue;
        }
        shard->rejects.items[kept++] = reject;
    }
    shard->rejects.count = kept;
    tide_mem_free(again.items);
    return err;
}

enum tide_err tide__shard_append(struct shard *shard, struct tenant *tenant,
                                 const struct tide_push *push, const struct tide__resolved *refs,
                                 const struct tide_head_time_range *span)
{
    enum tide_err err;

    shard->rejects.count = 0;
    err = tide_head_append(tenant->head, refs->samples, push->times_ms, push->bits, push->starts_ms,
                           push->sample_count, span, &shard->rejects);
    if (err == TIDE_OK)
        err = tide_head_append_histograms(tenant->head, refs->histograms, push->histogram_times_ms,
                                          push->histograms, push->histogram_starts_ms,
                                          push->histogram_count, push->sample_count, span,
                                          &shard->rejects);
    if (err == TIDE_OK)
        err = tide__defer(shard, tenant, push, refs->samples, refs->histograms);
    return err == TIDE_OK && !push->replaces ? accept_zeros(shard, tenant, push, refs->samples)
                                             : err;
}

/* Appends the samples and exemplars of a push that names no senders. */
static enum tide_err append_all(struct shard *shard, struct tenant *tenant,
                                const struct tide_push *push, const struct tide__resolved *refs,
                                const struct tide_head_time_range *span,
                                struct tide_push_result *result)
{
    enum tide_err err = push->deltas ? tide__deltas_append(shard, tenant, push, refs, span)
                                     : tide__shard_append(shard, tenant, push, refs, span);

    if (err == TIDE_OK && push->replaces)
        err = tide__overwrite(shard, tenant, push, refs->samples, refs->histograms);
    if (err == TIDE_OK)
        err = apply_exemplars(shard->state, tenant, push, *span, &result->exemplar_reject_count);
    return err;
}

/* Appends what is taken of a push that names its senders. */
static enum tide_err append_merged(struct shard *shard, struct tenant *tenant,
                                   const struct tide_push *push, const struct tide__resolved *refs,
                                   const struct tide_head_time_range *span,
                                   struct tide_push_result *result)
{
    const struct tide__ha_push merging = {.table = &tenant->tables[TABLE_MERGED],
                                          .head = tenant->head,
                                          .push = push,
                                          .refs = refs->samples,
                                          .histogram_refs = refs->histograms,
                                          .new_refs =
                                              (const uint32_t *)(const void *)shard->new_refs.ptr,
                                          .ref_base = tenant->ref_base,
                                          .span = span,
                                          .arena = tide_arena_new(0)};
    struct tide__ha_accepted taken;
    enum tide_err err =
        merging.arena == NULL ? TIDE_ERR_NO_MEMORY : tide__ha_dedup(&merging, &taken);

    if (err == TIDE_OK) {
        tide__ha_counters_add(&shard->ingester->sender_counts, push, &taken);
        err = tide__shard_append(shard, tenant, &taken.push,
                                 &(struct tide__resolved){taken.refs, taken.histogram_refs}, span);
    }
    for (size_t i = 0; err == TIDE_OK && i < shard->rejects.count; i++)
        shard->rejects.items[i].index = taken.places[shard->rejects.items[i].index];
    if (err == TIDE_OK)
        err = apply_exemplars(shard->state, tenant, &taken.push, *span,
                              &result->exemplar_reject_count);
    tide_arena_free(merging.arena);
    return err;
}

/* Rules that read results of this age may have been evaluated without them. */
#define OLD_RESULTS_MS 15000

/* Tells the head what rulers need to know of how a push has arrived. */
static void note_arrival(const struct shard *shard, struct tide_head *head,
                         const struct tide_push *push)
{
    if (push->results) {
        const int64_t *times_ms =
            push->sample_count > 0 ? push->times_ms : push->histogram_times_ms;
        const bool is_old = push->sample_count + push->histogram_count > 0 && push->now_ms > 0 &&
                            times_ms[0] < push->now_ms - OLD_RESULTS_MS;

        tide_head_origin(head, push->replaces || is_old ? TIDE_HEAD_LATE_RULE_RESULTS
                                                        : TIDE_HEAD_RULE_RESULTS);
        return;
    }
    tide_head_origin(head, TIDE_HEAD_CLIENTS);
    tide_head_observe_delays(head, push->now_ms, push->times_ms, push->sample_count);
    if (shard->answering != 0) {
        tide_head_observe_received(head, push->times_ms, push->sample_count);
        tide_head_observe_received(head, push->histogram_times_ms, push->histogram_count);
    }
}

/* Applies a push to the head of its tenant. known: without creating series. */
static enum tide_err apply_push(struct shard *shard, struct tenant *tenant,
                                const struct tide_push *push, bool known,
                                struct tide_push_result *result)
{
    const struct tide_head_time_range span = {
        .oldest_ms = tide__retention_oldest(shard->state, tenant->name, push->now_ms),
        .newest_ms = newest_accepted(shard->state, push->now_ms)};
    struct tide__resolved refs;
    enum tide_err err;

    note_arrival(shard, tenant->head, push);
    err = tide__resolve(shard, tenant, push, span, known, &refs);
    if (err == TIDE_OK)
        err = push->ha_replica_count > 0 ? append_merged(shard, tenant, push, &refs, &span, result)
                                         : append_all(shard, tenant, push, &refs, &span, result);
    if (err == TIDE_OK)
        err = apply_metadata(tenant, push);
    if (err != TIDE_OK)
        return err;
    tide_head_hibernate(tenant->head);
    tide__resolved_answer(shard, tenant, push, span, &refs);
    result->new_refs = (const uint32_t *)(const void *)shard->new_refs.ptr;
    result->new_ref_count = push->series_count;
    result->rejects = shard->rejects.items;
    result->reject_count = (uint32_t)shard->rejects.count;
    tide_metric_add(&applied_samples, (int64_t)push->sample_count + push->histogram_count);
    tide_metric_add(&applied_rejects, (int64_t)shard->rejects.count);
    tide_metric_add(&applied_pushes, 1);
    return TIDE_OK;
}

/* Implements tide_raft_app.apply. */
static enum tide_err shard_apply(void *context, uint64_t index, struct tide_slice item, void *token)
{
    struct shard *shard = context;
    struct tide_push_result result = {.err = TIDE_OK};
    struct tenant *tenant;
    struct tide_push push;
    const bool known = item.len > 0 && item.ptr[0] == TIDE__ITEM_NO_NEW_SERIES;
    enum tide_err err;

    TIDE_ASSERT(index >= shard->state->next_index); /* Else it is applied twice. */
    shard->state->next_index = index;
    if (known)
        item = (struct tide_slice){item.ptr + 1, item.len - 1};
    else if (item.len > 0 && item.ptr[0] >= TIDE__ITEM_SETTINGS) {
        err = shard->doomed ? TIDE_OK : tide__item_apply(shard, index, item, &result.err);
        if (err == TIDE_OK)
            answer(token, index, &result);
        return err;
    }
    if (shard->doomed) {
        answer(token, index, &result);
        return TIDE_OK;
    }
    tide_arena_reset(shard->arena);
    err = tide_push_decode(item, shard->arena, &push);
    if (err != TIDE_OK)
        return err;
    if (push.tenant.len == 0)
        result.err = TIDE_ERR_INVALID;
    else if (is_clock_behind(shard->state, &push))
        result.err = TIDE_ERR_CLOCK;
    if (result.err != TIDE_OK) {
        answer(token, index, &result);
        return TIDE_OK;
    }
    result.err = tide__defer_is_full(shard->state, &push)
                     ? TIDE_ERR_BUSY
                     : tide__overwrite_check(shard->state, &push);
    if (result.err != TIDE_OK) {
        answer(token, index, &result);
        return TIDE_OK;
    }
    tenant = tide__state_tenant(shard->state, push.tenant);
    if (tenant == NULL &&
        (known || shard->state->tenant_count >= shard->state->rules.tenants_max)) {
        result.err = known ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_LIMIT;
        answer(token, index, &result);
        return TIDE_OK;
    }
    if (tenant == NULL) {
        err = tide__state_tenant_add(shard->state, push.tenant, NULL, &tenant);
        if (err != TIDE_OK)
            return err;
        tide__published_begin(shard->state);
        if (token != NULL)
            tide__watch_new_head(shard, tenant);
    }
    tide__throttle_note(shard->ingester, &push);
    shard->answering = token != NULL ? index : 0;
    err = apply_push(shard, tenant, &push, known, &result);
    if (err != TIDE_OK)
        return err;
    result.index = index;
    answer(token, index, &result);
    return TIDE_OK;
}

/* Implements tide_raft_app.failed. */
static void shard_failed(void *context, void *token, enum tide_err err)
{
    const struct tide_push_result result = {.err = err};

    (void)context;
    answer(token, 0, &result);
}

struct tide_raft_app tide__shard_app(struct shard *shard)
{
    struct tide_raft_app app = {.context = shard,
                                .apply = shard_apply,
                                .readable = tide__item_readable,
                                .skipped = tide__entry_skipped,
                                .restore = tide__checkpoint_restore,
                                .failed = shard_failed,
                                .quiescent = tide__shard_quiescent};

    if (shard->ingester->replicas != NULL) {
        app.fetch = tide__shard_fetch;
        app.leadership = tide__shard_leadership;
    }
    return app;
}

/* Proposes an item by tide_raft_propose() or tide_raft_propose_more(). */
static void propose(struct shard *shard, struct tide_buf *item, const struct push_token *caller,
                    void (*how)(struct tide_raft_group *, struct tide_buf *, void *))
{
    struct push_token *token = tide_mem_alloc(sizeof(*token));

    if (token == NULL) {
        const struct tide_push_result result = {.err = TIDE_ERR_NO_MEMORY};

        tide_buf_deinit(item);
        caller->done(caller->context, &result);
        return;
    }
    *token = *caller;
    how(shard->group, item, token);
}

void tide__shard_propose(struct shard *shard, struct tide_buf *item, tide_push_done done,
                         void *done_context, uint64_t *index)
{
    propose(shard, item, &(struct push_token){done, done_context, index}, tide_raft_propose);
}

struct waiting {
    pthread_mutex_t lock;
    pthread_cond_t wake;
    bool done;
    enum tide_err err;
};

static void waited(void *context, const struct tide_push_result *result)
{
    struct waiting *waiting = context;

    pthread_mutex_lock(&waiting->lock);
    waiting->err = result->err;
    waiting->done = true;
    pthread_cond_signal(&waiting->wake);
    pthread_mutex_unlock(&waiting->lock);
}

enum tide_err tide__shard_propose_wait(struct shard *shard, struct tide_buf *item, uint64_t *index)
{
    struct waiting waiting = {.done = false};
    uint64_t at = 0;
    enum tide_err err = tide_buf_ok(item);

    if (err == TIDE_OK)
        err = tide__item_check(tide_buf_view(item));
    if (err != TIDE_OK) {
        tide_buf_deinit(item);
        return err;
    }
    pthread_mutex_init(&waiting.lock, NULL);
    pthread_cond_init(&waiting.wake, NULL);
    tide__shard_propose(shard, item, waited, &waiting, &at);
    pthread_mutex_lock(&waiting.lock);
    while (!waiting.done)
        pthread_cond_wait(&waiting.wake, &waiting.lock);
    pthread_mutex_unlock(&waiting.lock);
    pthread_cond_destroy(&waiting.wake);
    pthread_mutex_destroy(&waiting.lock);
    if (waiting.err == TIDE_OK && index != NULL)
        *index = at;
    return waiting.err;
}

/* In a cluster, replaces the time of the sender in a push by that of most replicas. */
static void stamp(const struct shard *shard, struct tide_buf *push)
{
    const int64_t now_ms = shard->ingester->replicas == NULL ? INT64_MIN : tide__clock_now(shard);

    if (now_ms != INT64_MIN && tide_push_now_set(push, now_ms) != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "cannot replace the time of the sender in a push",
                 "shard=%u", shard->id);
}

/* Checks a push. Without a cluster it comes from the distributor in this process, which has just
 * encoded it, and needs no check. */
static enum tide_err check_push(struct tide_ingester *ingester, uint32_t shard,
                                struct tide_slice bytes)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (ingester->replicas == NULL)
        return TIDE_OK;
    err = tide__push_check(ingester, shard, bytes, &diag);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    tide_metric_add(&refused_pushes, 1);
    if (now_ms >= atomic_load_explicit(&ingester->complain_ms, memory_order_relaxed)) {
        atomic_store_explicit(&ingester->complain_ms, now_ms + COMPLAIN_MS, memory_order_relaxed);
        tide_log(TIDE_LOG_WARN, "ingester", "refused a push from another process",
                 "shard=%u bytes=%zu error=%s", shard, bytes.len, diag.text);
    }
    return err;
}

void tide__shard_push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                      void *done_context)
{
    if (!tide__throttle_hold(context, shard, bytes, done, done_context))
        tide__shard_push_now(context, shard, bytes, done, done_context);
}

void tide__shard_push_now(struct tide_ingester *ingester, uint32_t shard, struct tide_buf *bytes,
                          tide_push_done done, void *done_context)
{
    struct shard *here = tide__shard_use(ingester, shard);
    struct tide_push_result result = {.err = TIDE_ERR_NOT_LEADER};

    if (here != NULL)
        result.err = check_push(ingester, shard, tide_buf_view(bytes));
    if (result.err == TIDE_OK) {
        stamp(here, bytes);
        result.err = tide__defer_check(here, tide_buf_view(bytes));
    }
    if (result.err == TIDE_OK)
        result.err = tide__admit(here, bytes);
    if (result.err == TIDE_OK) {
        propose(here, bytes, &(struct push_token){done, done_context, NULL},
                tide_raft_propose_more);
    } else {
        struct tide_buf rest = *bytes;

        *bytes = (struct tide_buf){0};
        result.rest = &rest;
        done(done_context, &result);
        tide_buf_deinit(&rest);
    }
    if (here != NULL)
        tide__shard_release(here);
}

void tide__shard_flush(void *context)
{
    const struct tide_ingester *ingester = context;

    tide_raft_flush(ingester->node);
}
