#include "bulk_request_private.h"

#include "distributor_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/units.h"

/* Pauses while a shard has no room. */
#define PAUSE_MS_MIN 20
#define PAUSE_MS_MAX 1000
/* Requests that are larger when decompressed are decoded one at a time, so that their memory does
 * not multiply by the number of threads. */
#define LARGE_REQUEST_BYTES ((size_t)16 << 20)
/* Senders retry all through an outage, so a tenant gets at most one warning in this time. */
#define WARNING_INTERVAL_MS 600000

struct push {
    struct bulk_request *request;
    struct tide_trace_span span;
    struct tide_log_position position; /* Its index is known once it is stored. */
    size_t sequence;                   /* The order in which the pushes of a shard are stored. */
    struct tide_buf bytes;             /* Kept for retries. Empty once it is stored. */
    uint64_t record_count;
    bool is_due;       /* It is sent in this round. */
    enum tide_err err; /* The result of this round. */
};

struct bulk_request {
    struct tide__request base;
    const struct tide__bulk_signal *signal;
    const struct tide__bulk_protocol *protocol;
    size_t body_bytes;
    struct tide__bulk_outcome outcome;
    struct tide_diag diag; /* Why the request has failed as a whole. */
    struct push *pushes;   /* Sorted by shard, and then by sequence. */
    size_t push_count, push_capacity;
    struct tide_routing routing; /* That of the pushes which are not stored. */
    bool is_stale;               /* A shard has rejected a push because it was split. */
    bool is_throttled;           /* See tide__sent. */
    /* The pushes of this round without a result, and one for their sender. The thread that takes
     * the last sees what the others wrote (acq_rel), and continues the request. */
    atomic_size_t pending;
    _Atomic uint64_t stored, duplicates; /* Records that shards confirmed. Ordered by `pending`. */
};

/* ---- Responses ---- */

static void send_token(const struct bulk_request *request)
{
    struct tide__token token;

    token.count = 0;
    for (size_t i = 0; i < request->push_count; i++)
        if (!tide__token_add(&token, request->pushes[i].position))
            return;
    tide__request_token(&request->base, &token);
}

static struct tide__sent outcome_of(const struct bulk_request *request, int status,
                                    const char *text)
{
    struct tide__sent sent = {
        .signal = request->signal->id,
        .status = status,
        .text = text,
        .has_failed = request->base.has_failed,
        .is_throttled = request->is_throttled,
        .bytes = request->body_bytes,
        .received = request->outcome.accepted + request->outcome.rejected,
        .duplicates = request->outcome.repeated +
                      atomic_load_explicit(&request->duplicates, memory_order_relaxed),
        .stored = atomic_load_explicit(&request->stored, memory_order_relaxed),
        .errors = &request->outcome.client_errors};

    if (sent.has_failed)
        sent.unavailable = request->outcome.accepted - sent.stored - sent.duplicates;
    return sent;
}

/* Returns what the request uses of its rate: the bytes of the records that are new in their shards.
 * Shards only count these, so all records are taken to have the same size. */
static uint64_t stored_bytes(const struct tide__bulk_outcome *outcome, uint64_t stored_count)
{
    const uint64_t bytes = outcome->bytes + outcome->label_bytes;

    return stored_count >= outcome->accepted
               ? bytes
               : (uint64_t)((double)bytes * (double)stored_count / (double)outcome->accepted);
}

/* Warns if the retry of a failed request will store records again. A shard that has not responded
 * may have stored its push all the same. */
static void warn_of_undated(const struct bulk_request *request, uint64_t stored_count)
{
    static struct tide_log_limits warnings;
    bool may_be_stored = stored_count > 0;

    for (size_t i = 0; i < request->push_count; i++)
        may_be_stored = may_be_stored || request->pushes[i].err == TIDE_ERR_UNAVAILABLE;
    if (may_be_stored && tide_log_is_due_for(&warnings, request->base.tenant, WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "distributor",
                 "a request with lines without timestamps has failed, and its retry may store "
                 "them twice; send timestamps",
                 "tenant=%.*s lines=%llu", TIDE_SLICE_ARGS(request->base.tenant),
                 (unsigned long long)request->outcome.undated);
}

/* Responds and frees the request. */
static void end_numbering(struct bulk_request *request, bool has_failed)
{
    struct tide_buf *numbered = &request->outcome.numbered;

    if (has_failed && numbered->len > 0)
        request->signal->take_back(request->base.distributor, tide_buf_view(numbered));
    tide_buf_deinit(numbered);
}

static void respond(struct bulk_request *request, int status, const char *text)
{
    const struct tide__write_caller caller = request->base.caller;
    struct tide__bulk_outcome *outcome = &request->outcome;
    const struct tide__bulk_signal *signal = request->signal;
    const struct tide__sent sent = outcome_of(request, status, text);
    struct tide_buf body = {0};
    const char *type = request->protocol->respond(status, text, outcome, &body);

    tide_metric_add(status < 300                    ? signal->requests_stored
                    : status < 500 && status != 429 ? signal->requests_refused
                                                    : signal->requests_failed,
                    1);
    if (sent.has_failed && outcome->undated > 0)
        warn_of_undated(request, sent.stored);
    if (!sent.has_failed) {
        tide_metric_add(signal->records_stored, (int64_t)outcome->accepted);
        tide_metric_add(signal->records_refused, (int64_t)outcome->rejected);
        tide_metric_add(signal->stored_bytes, (int64_t)outcome->bytes);
    }
    tide_metric_observe(signal->duration,
                        (double)(tide_clock_mono_ns() - request->base.started_ns) / 1e9);
    tide__owner_meter_end(&request->base.meter, stored_bytes(outcome, sent.stored),
                          !sent.has_failed);
    end_numbering(request, sent.has_failed);
    tide__request_end(&request->base, &sent);
    for (size_t i = 0; i < request->push_count; i++)
        tide_buf_deinit(&request->pushes[i].bytes);
    tide_mem_free(request->pushes);
    tide_buf_deinit(&outcome->items);
    tide_mem_free(request);
    caller.respond(caller.context, status, type, &body);
}

/* Responds to a request that has failed as a whole. */
static void respond_error(struct bulk_request *request, enum tide_err err)
{
    const enum tide__refusal refusal =
        request->base.is_rate_limited ? TIDE__REFUSAL_BYTE_RATE : tide__request_refusal(err);

    request->base.has_failed = true;
    request->is_throttled = err == TIDE_ERR_LIMIT;
    request->outcome.client_errors.counts[TIDE__CLIENT_ERROR_REQUEST_INVALID] =
        !request->is_throttled;
    tide_diag_set(&request->diag, "%s", tide_err_text(err));
    respond(request, tide__refusal_status(refusal, request->protocol->statuses),
            request->diag.text);
}

/* Responds to a request whose pushes are all stored. */
static void respond_stored(struct bulk_request *request)
{
    const struct tide__bulk_outcome *outcome = &request->outcome;

    send_token(request);
    if (outcome->rejected == 0) {
        respond(request, request->protocol->status_ok, NULL);
        return;
    }
    tide_diag_set(&request->diag, "%llu of %llu %s refused%s; first %s",
                  (unsigned long long)outcome->rejected,
                  (unsigned long long)outcome->accepted + outcome->rejected,
                  request->signal->kind.items,
                  outcome->accepted > 0 ? ", the others are stored" : "", outcome->first.text);
    if (outcome->too_large > 0)
        tide_usage_reject(request->base.distributor->options.usage, request->base.tenant,
                          request->signal->size_key, outcome->too_large, request->diag.text,
                          tide_clock_mono_ms());
    if (outcome->over_stream_limit > 0)
        tide_usage_reject(request->base.distributor->options.usage, request->base.tenant,
                          "max_streams_per_user", outcome->over_stream_limit, request->diag.text,
                          tide_clock_mono_ms());
    respond(request, tide__refusal_status(TIDE__REFUSAL_INVALID_ITEMS, request->protocol->statuses),
            request->diag.text);
}

/* ---- Pushes ---- */

static enum tide_err reroute(struct bulk_request *request, struct tide_routing routing);

/* Responds after a round, or queues the next one. */
static void end_round(struct bulk_request *request)
{
    enum tide_err err = TIDE_OK;
    bool is_done = true;

    request->is_stale = false;
    for (size_t i = 0; i < request->push_count; i++) {
        const struct push *push = &request->pushes[i];

        is_done = is_done && push->bytes.len == 0;
        request->is_stale |= push->err == TIDE_ERR_STALE_ROUTING;
        err = tide__deciding_error(err, push->err);
    }
    request->base.due_ms =
        err == TIDE_ERR_OVERLOADED
            ? tide__request_retry_at(&request->base, 2, PAUSE_MS_MIN, PAUSE_MS_MAX)
        : err == TIDE_ERR_STALE_ROUTING ? tide__request_reroute_at(&request->base)
                                        : 0;
    if (is_done) {
        respond_stored(request);
    } else if (err == TIDE_OK || request->base.due_ms != 0) {
        tide__slow_add(&request->base);
    } else {
        if (err == TIDE_ERR_NO_MEMORY)
            tide_diag_set(&request->diag, "an ingester is out of memory (storage.memory_limit)");
        if (err == TIDE_ERR_OVERLOADED)
            tide_diag_set(&request->diag, "%s arrive faster than they can be stored: send again",
                          request->signal->name);
        if (err == TIDE_ERR_LIMIT)
            tide_diag_set(&request->diag, "no more tenants are accepted (limits.max_tenants)");
        respond_error(request, err);
    }
}

static void release_pending(struct bulk_request *request)
{
    if (atomic_fetch_sub_explicit(&request->pending, 1, memory_order_acq_rel) == 1)
        end_round(request);
}

static void push_done(void *context, const struct tide_push_result *result)
{
    struct push *push = context;

    tide__push_span_end(&push->span, push->position.shard, result->err);
    push->err = result->err;
    push->position.index = result->index;
    if (result->err == TIDE_OK) {
        const uint64_t duplicates = result->duplicate_count < push->record_count
                                        ? result->duplicate_count
                                        : push->record_count;

        atomic_fetch_add_explicit(&push->request->stored, push->record_count - duplicates,
                                  memory_order_relaxed);
        atomic_fetch_add_explicit(&push->request->duplicates, duplicates, memory_order_relaxed);
        tide_buf_deinit(&push->bytes);
    }
    release_pending(push->request);
}

/* Sends to each shard its first push that is not stored. One at a time keeps the order of log
 * entries with equal timestamps, also if a push has to be sent again. */
static void send_round(struct bulk_request *request)
{
    struct tide__request *base = &request->base;
    const struct tide_distributor_options *options = &base->distributor->options;
    const struct tide_push_sink *sink =
        options->bulk_sink != NULL ? options->bulk_sink : options->sink;
    struct push *pushes = request->pushes;

    TIDE_ASSERT(pushes != NULL || request->push_count == 0);
    for (size_t i = 0; i < request->push_count; i++)
        pushes[i].is_due =
            pushes[i].bytes.len > 0 && (i == 0 || pushes[i - 1].bytes.len == 0 ||
                                        pushes[i - 1].position.shard != pushes[i].position.shard);
    atomic_store_explicit(&request->pending, 1, memory_order_relaxed);
    for (size_t i = 0; i < request->push_count; i++) {
        struct tide_buf copy = {0};

        if (!pushes[i].is_due)
            continue;
        tide_buf_slice(&copy, tide_buf_view(&pushes[i].bytes));
        pushes[i].err = tide_buf_ok(&copy);
        if (pushes[i].err != TIDE_OK)
            continue;
        atomic_fetch_add_explicit(&request->pending, 1, memory_order_relaxed);
        tide_trace_begin(&pushes[i].span, &base->span.trace);
        sink->push(sink->context, pushes[i].position.shard, &copy, push_done, &pushes[i]);
    }
    if (sink->flush != NULL)
        sink->flush(sink->context);
    release_pending(request);
}

void tide__bulk_resume(struct tide__request *base)
{
    struct bulk_request *request = (struct bulk_request *)base;
    const struct tide_routing routing = tide__request_routing(base);
    const bool is_newer = routing.shard_count > request->routing.shard_count;
    const enum tide_err err = is_newer ? reroute(request, routing) : TIDE_OK;

    if (err != TIDE_OK)
        respond_error(request, err);
    else if (request->is_stale && !is_newer)
        end_round(request); /* The new shard has no leader yet. */
    else
        send_round(request);
}

/* ---- Decoding ---- */

static enum tide_err add_push(void *context, uint32_t shard, struct tide_buf *bytes)
{
    struct bulk_request *request = context;
    const enum tide_err err = tide_mem_grow((void **)&request->pushes, &request->push_capacity,
                                            request->push_count + 1, sizeof(*request->pushes));

    if (err != TIDE_OK)
        return err;
    request->pushes[request->push_count] = (struct push){
        .request = request,
        .position = {.shard = shard},
        .sequence = request->push_count,
        .record_count = bytes->len > 0 ? request->signal->count(tide_buf_view(bytes)) : 0,
        .bytes = *bytes};
    request->push_count++;
    *bytes = (struct tide_buf){0};
    return TIDE_OK;
}

static int push_order(const void *a, const void *b)
{
    const struct push *x = a, *y = b;

    if (x->position.shard != y->position.shard)
        return x->position.shard < y->position.shard ? -1 : 1;
    return (x->sequence > y->sequence) - (x->sequence < y->sequence);
}

static void sort_pushes(struct bulk_request *request)
{
    tide_sort(request->pushes, request->push_count, sizeof(*request->pushes), push_order);
}

static struct tide__bulk_rules rules_of(const struct bulk_request *request,
                                        const struct tide_tenant_routing *routing,
                                        const struct tide_tenant_limits *own)
{
    const struct tide__request *base = &request->base;
    const struct tide_distributor_options *options = &base->distributor->options;
    const uint64_t own_bytes_max = request->signal->limits(own).record_bytes_max;
    const size_t bytes_max = request->signal->record_bytes_max;
    struct tide__bulk_rules rules = {
        .tenant = base->tenant,
        .identity_seed = options->identity_seed,
        .routing = routing,
        .limits = tide__tenant_write_limits(tide__stagers_limits(base->distributor->stagers), own),
        .record_bytes_max =
            own_bytes_max != 0 && own_bytes_max < bytes_max ? own_bytes_max : bytes_max,
        .connection = base->caller.connection,
        .now_ns = tide_clock_wall_ns(),
        .max_ns = INT64_MAX - 1}; /* INT64_MAX stands for times that are out of range. */
    struct tide_write_window window = {0, 0};

    if (options->window != NULL)
        window = options->window(options->window_context, base->tenant, request->signal->id);
    if (window.age_ms_max > 0 && window.age_ms_max < rules.now_ns / TIDE_NS_PER_MS)
        rules.min_ns = rules.now_ns - window.age_ms_max * TIDE_NS_PER_MS;
    if (window.future_skew_ms_max > 0 &&
        window.future_skew_ms_max < (rules.max_ns - rules.now_ns) / TIDE_NS_PER_MS)
        rules.max_ns = rules.now_ns + window.future_skew_ms_max * TIDE_NS_PER_MS;
    return rules;
}

/* Returns an idle batch, or a new one, or NULL if there is no memory. */
static struct tide__bulk_batch *take_batch(const struct bulk_request *request)
{
    struct tide_distributor *distributor = request->base.distributor;
    struct tide__bulk_batch **idle = &distributor->idle_batches[request->signal->id];
    struct tide__bulk_batch *batch;

    pthread_mutex_lock(&distributor->lock);
    batch = *idle;
    if (batch != NULL)
        *idle = batch->next_idle;
    pthread_mutex_unlock(&distributor->lock);
    return batch != NULL ? batch : request->signal->batch_new();
}

static void give_batch(const struct bulk_request *request, struct tide__bulk_batch *batch)
{
    struct tide_distributor *distributor = request->base.distributor;
    struct tide__bulk_batch **idle = &distributor->idle_batches[request->signal->id];

    pthread_mutex_lock(&distributor->lock);
    batch->next_idle = *idle;
    *idle = batch;
    pthread_mutex_unlock(&distributor->lock);
}

/* Turns the body into pushes. After an error there are none, and no record is counted. */
static enum tide_err stage(struct bulk_request *request, const struct tide__bulk_body *body,
                           const struct tide__bulk_rules *rules)
{
    const size_t bytes_max = rules->limits.decoded_bytes_max;
    struct tide__bulk_batch *batch = take_batch(request);
    struct tide_slice bytes = body->bytes;
    enum tide_err err;

    if (batch == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__owner_meter_restart(&request->base.meter);
    tide__bulk_batch_begin(batch, rules, &request->outcome, &request->diag);
    if (body->encoding != TIDE_ENCODING_IDENTITY || bytes.len > bytes_max) {
        tide__bulk_fail(batch, tide_write_decompress(body->encoding, bytes, bytes_max,
                                                     &batch->bodies[0], &request->diag));
        bytes = tide_buf_view(&batch->bodies[0]);
    }
    err = batch->err == TIDE_OK ? request->signal->stage(request->base.distributor, batch, body,
                                                         bytes, add_push, request)
                                : batch->err;
    if (tide__bulk_batch_end(batch, bytes.len))
        give_batch(request, batch);
    else
        request->signal->batch_free(batch);
    if (err == TIDE_OK)
        return TIDE_OK;
    while (request->push_count > 0)
        tide_buf_deinit(&request->pushes[--request->push_count].bytes);
    end_numbering(request, true);
    tide_buf_deinit(&request->outcome.items);
    request->outcome = (struct tide__bulk_outcome){0};
    return err;
}

/* Turns the body into pushes, and takes room for them. */
static enum tide_err decode(struct bulk_request *request, const struct tide__bulk_body *body,
                            const struct tide_tenant_routing *routing,
                            const struct tide_tenant_limits *limits)
{
    struct tide__bulk_rules rules = rules_of(request, routing, limits);
    const size_t bytes_max = rules.limits.decoded_bytes_max;
    struct tide_memory_consumer *outer_consumer =
        tide_memory_work_for(&request->base.distributor->memory);
    uint64_t held = body->bytes.len;
    enum tide_err err;

    rules.meter = &request->base.meter;
    /* Only an attempt shows how large a compressed request is. */
    if (bytes_max > LARGE_REQUEST_BYTES)
        rules.limits.decoded_bytes_max = LARGE_REQUEST_BYTES;
    err = stage(request, body, &rules);
    if (err == TIDE_ERR_TOO_LARGE && bytes_max > LARGE_REQUEST_BYTES) {
        rules.limits.decoded_bytes_max = bytes_max;
        request->diag.text[0] = '\0';
        pthread_mutex_lock(&request->base.distributor->large_decode);
        err = stage(request, body, &rules);
        pthread_mutex_unlock(&request->base.distributor->large_decode);
    }
    tide_memory_work_for(outer_consumer);
    if (err != TIDE_OK)
        return err;
    sort_pushes(request);
    for (size_t i = 0; i < request->push_count; i++)
        held += 2 * request->pushes[i].bytes.len;
    return tide__request_grow(&request->base, held + request->outcome.items.len, &request->diag);
}

/* ---- Splits ---- */

/* Replaces each push for a shard that was split by its parts, unless it is stored. */
static enum tide_err divide_pushes(struct bulk_request *request, struct tide__bulk_batch *batch,
                                   struct tide_routing routing)
{
    struct push *old = request->pushes;
    const size_t old_count = request->push_count;
    enum tide_err err = TIDE_OK;

    request->pushes = NULL;
    request->push_count = request->push_capacity = 0;
    for (size_t i = 0; i < old_count; i++) {
        const uint32_t shard = old[i].position.shard;

        if (err == TIDE_OK && old[i].bytes.len > 0 &&
            tide_routing_epoch(&routing, shard) != tide_routing_epoch(&request->routing, shard)) {
            err = request->signal->reroute(batch, tide_buf_view(&old[i].bytes), add_push, request);
        } else if (err == TIDE_OK) {
            err = add_push(request, shard, &old[i].bytes);
            if (err == TIDE_OK)
                request->pushes[request->push_count - 1].position = old[i].position;
        }
        tide_buf_deinit(&old[i].bytes);
    }
    tide_mem_free(old);
    sort_pushes(request);
    request->routing = routing;
    return err;
}

/* Adapts the pushes to a newer routing. The body is not decoded again, because log entries without
 * a timestamp would get another one, and be stored twice. */
static enum tide_err reroute(struct bulk_request *request, struct tide_routing routing)
{
    struct tide__bulk_batch *batch = take_batch(request);
    struct tide_tenant_routing shards = {.count = 0};
    const struct tide__bulk_rules rules = {.tenant = request->base.tenant,
                                           .identity_seed =
                                               request->base.distributor->options.identity_seed,
                                           .routing = &shards,
                                           .now_ns = tide_clock_wall_ns()};
    enum tide_err err;

    if (batch == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__bulk_batch_begin(batch, &rules, &request->outcome, &request->diag);
    err = tide_tenant_routing_init(routing, rules.tenant, &shards);
    if (err == TIDE_OK)
        err = divide_pushes(request, batch, routing);
    if (tide__bulk_batch_end(batch, 0) && err == TIDE_OK)
        give_batch(request, batch);
    else
        request->signal->batch_free(batch);
    tide_tenant_routing_deinit(&shards);
    return err;
}

/* ---- Admission ---- */

/* Returns TIDE_ERR_LIMIT, for a sender that has to wait because its tenant has sent too many bytes
 * lately. */
static enum tide_err throttle(struct bulk_request *request)
{
    const struct tide__bulk_signal *signal = request->signal;
    const struct tide__owner_meter *meter = &request->base.meter;

    tide_metric_add(signal->throttled_rate, 1);
    request->base.is_rate_limited = true;
    tide_diag_set(&request->diag,
                  "this tenant sends more than %llu bytes of %s a second (%s): send again later",
                  (unsigned long long)meter->per_s_max, signal->name, signal->rate_key);
    tide_usage_reject(meter->usage, meter->tenant, signal->rate_key, 1, request->diag.text,
                      request->base.started_ns / 1000000);
    return TIDE_ERR_LIMIT;
}

void tide__bulk_write(struct tide_distributor *distributor, const struct tide__bulk_signal *signal,
                      const struct tide__write_caller *caller, const struct tide__bulk_body *body,
                      enum tide_err err, const struct tide_diag *diag)
{
    const struct tide_tenant_limits limits =
        tide_limits_get(distributor->options.tenant_limits, body->tenant);
    struct bulk_request *request = tide_mem_new(sizeof(*request));
    struct tide_tenant_routing shards = {.count = 0};

    if (request == NULL) {
        struct tide_buf empty = {0};

        caller->respond(caller->context,
                        tide__refusal_status(TIDE__REFUSAL_UNAVAILABLE, body->protocol->statuses),
                        "text/plain; charset=utf-8", &empty);
        return;
    }
    request->base = (struct tide__request){.kind = &signal->kind,
                                           .distributor = distributor,
                                           .inflight = distributor->inflight[signal->id],
                                           .caller = *caller,
                                           .tenant = body->tenant};
    request->signal = signal;
    request->protocol = body->protocol;
    request->body_bytes = body->bytes.len;
    request->routing = tide__request_routing(&request->base);
    tide__request_begin(&request->base, signal->rate);

    if (err != TIDE_OK)
        request->diag = *diag;
    if (err == TIDE_OK)
        err = tide__request_admit(&request->base, body->bytes.len, &request->diag);
    if (err == TIDE_OK &&
        !tide__owner_meter_begin(&request->base.meter, &limits,
                                 signal->limits(&limits).bytes_per_s_max, request->body_bytes,
                                 request->base.started_ns / 1000000))
        err = throttle(request);
    if (err == TIDE_OK)
        err = tide_tenant_routing_init(request->routing, body->tenant, &shards);
    if (err == TIDE_OK)
        err = decode(request, body, &shards, &limits);
    if (err == TIDE_OK && tide__owner_meter_must_wait(&request->base.meter))
        err = throttle(request);
    tide_tenant_routing_deinit(&shards);
    if (err != TIDE_OK) {
        respond_error(request, err);
        return;
    }
    send_round(request);
}
