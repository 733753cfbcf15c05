#include "log_request_private.h"

#include "discovery_private.h"
#include "distributor_private.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/mem.h"

#define ENTRIES_HELP "Log entries of write requests by outcome."
#define REQUESTS_HELP "Write requests with logs by outcome."
#define THROTTLED_HELP                                                                             \
    "Write requests with logs that were throttled with a retryable error, by reason."
TIDE_COUNTER(entries_ok, "tide_distributor_log_entries_total", "outcome=\"stored\"", ENTRIES_HELP);
TIDE_COUNTER(entries_refused, "tide_distributor_log_entries_total", "outcome=\"refused\"",
             ENTRIES_HELP);
TIDE_COUNTER(stored_bytes, "tide_distributor_log_bytes_total", "",
             "Uncompressed bytes of the lines and structured metadata of stored log entries.");
TIDE_COUNTER(requests_ok, "tide_distributor_log_requests_total", "outcome=\"stored\"",
             REQUESTS_HELP);
TIDE_COUNTER(requests_bad, "tide_distributor_log_requests_total", "outcome=\"refused\"",
             REQUESTS_HELP);
TIDE_COUNTER(requests_failed, "tide_distributor_log_requests_total", "outcome=\"failed\"",
             REQUESTS_HELP);
TIDE_COUNTER(throttled_share, "tide_distributor_log_throttled_total", "reason=\"tenant_share\"",
             THROTTLED_HELP);
TIDE_COUNTER(throttled_full, "tide_distributor_log_throttled_total", "reason=\"in_flight_limit\"",
             THROTTLED_HELP);
TIDE_COUNTER(throttled_rate, "tide_distributor_log_throttled_total", "reason=\"rate_limit\"",
             THROTTLED_HELP);
TIDE_GAUGE(in_flight_bytes, "tide_distributor_log_in_flight_bytes", "",
           "Memory reserved by in-flight write requests with logs.");
TIDE_HISTOGRAM_SECONDS(
    latency, "tide_distributor_log_write_duration_seconds", "",
    "Duration of write requests with logs, from the start of decoding to the response.");

/* Pauses while a shard has no room for logs. */
#define PAUSE_MS_MIN 20
#define PAUSE_MS_MAX 1000
/* An entry must be within TIDE_LOGS_ENTRY_BYTES_MAX also with its level. */
#define ENTRY_BYTES_MAX                                                                            \
    (TIDE_LOGS_ENTRY_BYTES_MAX - sizeof(TIDE__LOGS_LEVEL) - TIDE__LOGS_LEVEL_BYTES_MAX - 1)

struct push {
    struct log_request *request;
    struct tide_trace_span span;
    struct tide_log_position position; /* Its index is known once it is stored. */
    struct tide_buf bytes;             /* Kept for retries. Empty once it is stored. */
    bool is_due;                       /* It is sent in this round. */
    enum tide_err err;                 /* The result of this round. */
};

struct log_request {
    struct tide__request base;
    const struct tide__logs_protocol *protocol;
    size_t body_bytes;
    struct tide__logs_outcome outcome;
    struct tide_diag diag; /* Why the request has failed as a whole. */
    struct push *pushes;   /* Sorted by shard. */
    size_t push_count, push_capacity;
    /* The pushes of this round without a result, and one for their sender. The thread that takes
     * the last sees what the others wrote (acq_rel), and continues the request. */
    atomic_size_t pending;
};

/* ---- Responses ---- */

static void send_token(const struct log_request *request)
{
    struct tide_log_position positions[TIDE_TOKEN_POSITIONS_MAX];
    size_t count = 0;

    for (size_t i = 0; i < request->push_count; i++) {
        const struct tide_log_position position = request->pushes[i].position;

        count -= count > 0 && positions[count - 1].shard == position.shard; /* The last counts. */
        if (count == TIDE_TOKEN_POSITIONS_MAX)
            return;
        positions[count++] = position;
    }
    tide__request_token(&request->base, positions, count);
}

/* Responds and frees the request. */
static void respond(struct log_request *request, int status, const char *text)
{
    const struct tide__write_caller caller = request->base.caller;
    struct tide__logs_outcome *outcome = &request->outcome;
    const struct tide__sent sent = {.status = status,
                                    .text = text,
                                    .entries_stored = outcome->accepted,
                                    .entries_refused = outcome->rejected,
                                    .bytes = request->body_bytes};
    struct tide_buf body = {0};
    const char *type = request->protocol->respond(status, text, outcome, &body);

    tide_metric_add(status < 300                    ? &requests_ok
                    : status < 500 && status != 429 ? &requests_bad
                                                    : &requests_failed,
                    1);
    tide_metric_add(&entries_ok, (int64_t)outcome->accepted);
    tide_metric_add(&entries_refused, (int64_t)outcome->rejected);
    tide_metric_add(&stored_bytes, (int64_t)outcome->bytes);
    tide_metric_observe(&latency, (double)(tide_clock_mono_ns() - request->base.started_ns) / 1e9);
    tide__request_end(&request->base, &sent, &outcome->client_errors);
    for (size_t i = 0; i < request->push_count; i++)
        tide_buf_deinit(&request->pushes[i].bytes);
    tide_mem_free(request->pushes);
    tide_buf_deinit(&outcome->items);
    tide_mem_free(request);
    caller.respond(caller.context, status, type, &body);
}

/* Responds to a request that has failed as a whole. */
static void respond_error(struct log_request *request, int status, enum tide_err err)
{
    request->outcome = (struct tide__logs_outcome){.items = request->outcome.items};
    request->outcome.client_errors.counts[TIDE__CLIENT_ERROR_REQUEST_INVALID] = status != 429;
    tide_diag_set(&request->diag, "%s", tide_err_text(err));
    respond(request, status, request->diag.text);
}

/* Responds to a request whose pushes are all stored. */
static void respond_stored(struct log_request *request)
{
    const struct tide__logs_outcome *outcome = &request->outcome;

    send_token(request);
    if (outcome->rejected == 0) {
        respond(request, request->protocol->status_ok, NULL);
        return;
    }
    tide_diag_set(&request->diag, "%llu of %llu entries refused%s; first %s",
                  (unsigned long long)outcome->rejected,
                  (unsigned long long)outcome->accepted + outcome->rejected,
                  outcome->accepted > 0 ? ", the others are stored" : "", outcome->first.text);
    if (outcome->too_large > 0)
        tide_usage_reject(request->base.distributor->options.usage, request->base.tenant,
                          "max_log_entry_size", outcome->too_large, request->diag.text,
                          tide_clock_mono_ms());
    respond(request, request->protocol->status_partial, request->diag.text);
}

/* ---- Pushes ---- */

/* Responds after a round, or queues the next one. */
static void end_round(struct log_request *request)
{
    enum tide_err err = TIDE_OK;
    bool is_done = true;

    for (size_t i = 0; i < request->push_count; i++) {
        const struct push *push = &request->pushes[i];

        is_done = is_done && push->bytes.len == 0;
        if (push->err != TIDE_OK && (err == TIDE_OK || err == TIDE_ERR_BUSY))
            err = push->err;
    }
    request->base.due_ms =
        err == TIDE_ERR_BUSY ? tide__request_retry_at(&request->base, 2, PAUSE_MS_MIN, PAUSE_MS_MAX)
                             : 0;
    if (is_done) {
        respond_stored(request);
    } else if (err == TIDE_OK || request->base.due_ms != 0) {
        tide__slow_add(&request->base);
    } else {
        if (err == TIDE_ERR_BUSY)
            tide_diag_set(&request->diag, "logs arrive faster than they can be stored: send again");
        if (err == TIDE_ERR_LIMIT)
            tide_diag_set(&request->diag, "no more tenants are accepted (limits.max_tenants)");
        respond_error(request, tide_err_http_status(err), err);
    }
}

static void release_pending(struct log_request *request)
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
    if (result->err == TIDE_OK)
        tide_buf_deinit(&push->bytes);
    release_pending(push->request);
}

/* Sends to each shard its first push that is not stored. One at a time keeps the order of entries
 * with equal timestamps, also if a push has to be sent again. */
static void send_round(struct tide__request *base)
{
    struct log_request *request = (struct log_request *)base;
    const struct tide_distributor_options *options = &base->distributor->options;
    const struct tide_push_sink *sink =
        options->bulk_sink != NULL ? options->bulk_sink : options->sink;
    struct push *pushes = request->pushes;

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

/* ---- Decoding ---- */

static enum tide_err add_push(void *context, uint32_t shard, struct tide_buf *bytes)
{
    struct log_request *request = context;
    const enum tide_err err = tide_mem_grow((void **)&request->pushes, &request->push_capacity,
                                            request->push_count + 1, sizeof(*request->pushes));

    if (err != TIDE_OK)
        return err;
    request->pushes[request->push_count++] =
        (struct push){.request = request, .position = {.shard = shard}, .bytes = *bytes};
    *bytes = (struct tide_buf){0};
    return TIDE_OK;
}

static struct tide__logs_rules rules_of(const struct tide__request *base,
                                        const struct tide_tenant_limits *own)
{
    const struct tide_distributor_options *options = &base->distributor->options;
    struct tide__logs_rules rules = {
        .tenant = base->tenant,
        .identity_seed = options->identity_seed,
        .shard_count = options->sink->shard_count,
        .discovery = options->logs_discovery,
        .limits = tide__tenant_write_limits(tide__stagers_limits(base->distributor->stagers), own),
        .entry_bytes_max =
            own->logs_entry_bytes_max != 0 && own->logs_entry_bytes_max < ENTRY_BYTES_MAX
                ? own->logs_entry_bytes_max
                : ENTRY_BYTES_MAX,
        .now_ns = tide_clock_wall_ns(),
        .arrival_ns = &base->distributor->logs_arrival_ns,
        .max_ns = INT64_MAX - 1}; /* INT64_MAX stands for times that are out of range. */
    struct tide_write_window window = {0, 0};

    if (options->window != NULL)
        window = options->window(options->window_context, base->tenant, TIDE_SIGNAL_LOGS);
    if (window.age_ms_max > 0 && window.age_ms_max < tide_logs_ms(rules.now_ns))
        rules.min_ns = rules.now_ns - window.age_ms_max * TIDE_NS_PER_MS;
    if (window.ahead_ms_max > 0 && window.ahead_ms_max < tide_logs_ms(rules.max_ns - rules.now_ns))
        rules.max_ns = rules.now_ns + window.ahead_ms_max * TIDE_NS_PER_MS;
    return rules;
}

/* Returns an idle batch, or a new one, or NULL if there is no memory. */
static struct tide__logs_batch *take_batch(struct tide_distributor *distributor)
{
    struct tide__logs_batch *batch;

    pthread_mutex_lock(&distributor->lock);
    batch = distributor->idle_batches;
    if (batch != NULL)
        distributor->idle_batches = batch->next_idle;
    pthread_mutex_unlock(&distributor->lock);
    return batch != NULL ? batch : tide__logs_batch_new();
}

static void give_batch(struct tide_distributor *distributor, struct tide__logs_batch *batch)
{
    pthread_mutex_lock(&distributor->lock);
    batch->next_idle = distributor->idle_batches;
    distributor->idle_batches = batch;
    pthread_mutex_unlock(&distributor->lock);
}

/* Turns the body into pushes, and takes room for them. */
static enum tide_err decode(struct log_request *request, const struct tide__logs_body *body,
                            const struct tide_tenant_limits *limits)
{
    const struct tide__logs_rules rules = rules_of(&request->base, limits);
    struct tide__logs_batch *batch = take_batch(request->base.distributor);
    struct tide_slice bytes = body->bytes;
    uint64_t held = body->bytes.len;
    enum tide_err err;

    if (batch == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__logs_batch_begin(batch, &rules, &request->outcome, &request->diag);
    if (body->encoding != TIDE_ENCODING_IDENTITY || bytes.len > rules.limits.decoded_bytes_max) {
        tide__logs_fail(batch,
                        tide_write_decompress(body->encoding, bytes, rules.limits.decoded_bytes_max,
                                              &batch->bodies[0], &request->diag));
        bytes = tide_buf_view(&batch->bodies[0]);
    }
    if (batch->err == TIDE_OK)
        body->protocol->decode(batch, bytes, &body->params);
    err = batch->err == TIDE_OK ? tide__logs_batch_encode(batch, add_push, request) : batch->err;
    if (tide__logs_batch_end(batch, bytes.len))
        give_batch(request->base.distributor, batch);
    else
        tide__logs_batch_free(batch);
    for (size_t i = 0; i < request->push_count; i++)
        held += 2 * request->pushes[i].bytes.len;
    return err == TIDE_OK ? tide__request_grow(&request->base, held + request->outcome.items.len,
                                               &request->diag)
                          : err;
}

/* ---- Admission ---- */

/* Returns TIDE_ERR_LIMIT if the tenant has sent too many bytes lately. */
static enum tide_err check_rate(struct log_request *request,
                                const struct tide_tenant_limits *limits)
{
    struct tide_usage *usage = request->base.distributor->options.usage;
    const int64_t now_ms = request->base.started_ns / 1000000;

    if (tide_usage_admit(usage, request->base.tenant, TIDE_RATE_LOG_BYTES, limits,
                         request->body_bytes, now_ms))
        return TIDE_OK;
    tide_metric_add(&throttled_rate, 1);
    tide_diag_set(&request->diag,
                  "this tenant sends more than %llu bytes of logs a second "
                  "(log_ingestion_rate): send again later",
                  (unsigned long long)limits->logs_bytes_per_s_max);
    tide_usage_reject(usage, request->base.tenant, "log_ingestion_rate", 1, request->diag.text,
                      now_ms);
    return TIDE_ERR_LIMIT;
}

static const struct tide__request_kind kind = {.items = "entries",
                                               .in_flight_bytes = &in_flight_bytes,
                                               .throttled_share = &throttled_share,
                                               .throttled_full = &throttled_full,
                                               .resume = send_round};

void tide__logs_write(struct tide_distributor *distributor, const struct tide__write_caller *caller,
                      const struct tide__logs_body *body, enum tide_err err,
                      const struct tide_diag *diag)
{
    const struct tide_tenant_limits limits =
        tide_limits_get(distributor->options.tenant_limits, body->tenant);
    struct log_request *request = tide_mem_new(sizeof(*request));

    if (request == NULL) {
        struct tide_buf empty = {0};

        caller->respond(caller->context, 503, "text/plain; charset=utf-8", &empty);
        return;
    }
    request->base = (struct tide__request){.kind = &kind,
                                           .distributor = distributor,
                                           .inflight = distributor->logs_inflight,
                                           .caller = *caller,
                                           .tenant = body->tenant};
    request->protocol = body->protocol;
    request->body_bytes = body->bytes.len;
    tide__request_begin(&request->base);

    if (err != TIDE_OK)
        request->diag = *diag;
    else if (tide_format() < TIDE_FORMAT_LOGS)
        err = tide_diag_err(
            &request->diag, TIDE_ERR_UNAVAILABLE,
            "logs are accepted once the upgrade to this version is final (format_upgrade_delay)");
    if (err == TIDE_OK)
        err = tide__request_admit(&request->base, body->bytes.len, &request->diag);
    if (err == TIDE_OK)
        err = check_rate(request, &limits);
    if (err == TIDE_OK)
        err = decode(request, body, &limits);
    if (err != TIDE_OK) {
        respond_error(request,
                      err == TIDE_ERR_LIMIT ? body->protocol->status_rate_limited
                                            : tide_err_http_status(err),
                      err);
        return;
    }
    tide_usage_add(distributor->options.usage, body->tenant, TIDE_RATE_LOG_BYTES,
                   request->outcome.bytes);
    send_round(&request->base);
}
