#include "request_private.h"

#include "distributor_private.h"

#include "tide/base/clock.h"

#include <stdio.h>

/* A request is retried for this long while its shards have no room. So senders are slowed down
 * before they are rejected. */
#define RETRY_MS 8000
/* Pauses while a new shard elects its leader. Looking at the routing costs little. */
#define SPLIT_PAUSE_MS_MIN 10
#define SPLIT_PAUSE_MS_MAX 50
/* On its way, a push is in a message or a Raft log entry, and in the buffer of a socket or the WAL.
 */
#define PUSH_COPIES 2u
/* With more of the memory, a request would find no room beside its body and the process itself. */
#define CAPACITY_PERCENT_MAX 66u

static void respond_http(void *context, int status, const char *content_type, struct tide_buf *body)
{
    tide_http_respond(context, status, content_type, body);
}

static void respond_token(void *context, const char *token)
{
    tide_http_add_header(context, TIDE__TOKEN_HEADER, token);
}

struct tide__write_caller tide__http_caller(struct tide_http_exchange *x)
{
    return (struct tide__write_caller){.context = x,
                                       .respond = respond_http,
                                       .token = respond_token,
                                       .address = tide_http_peer(x),
                                       .agent = tide_http_header(x, "User-Agent"),
                                       .traceparent = tide_http_header(x, "traceparent")};
}

void tide__request_begin(struct tide__request *request, enum tide_rate rate)
{
    request->meter.usage = request->distributor->options.usage;
    request->meter.limits = request->distributor->options.tenant_limits;
    request->meter.tenant = request->tenant;
    request->meter.rate = rate;
    request->started_ns = tide_clock_mono_ns();
    if (!request->caller.is_self) /* Storing these spans would make more of them. */
        tide_trace_begin_request(&request->span, request->caller.traceparent);
}

/* ---- Room ---- */

/* Explains why there is no room for the request, or no more of it. */
static enum tide_err reject_inflight(const struct tide__request *request, enum tide_err err,
                                     struct tide_diag *diag)
{
    diag->text[0] = '\0'; /* A bad series is not why. */
    if (err != TIDE_ERR_LIMIT) {
        tide_metric_add(request->kind->throttled_full, 1);
        return tide_diag_err(diag, err, "too many in-flight write requests: send again");
    }
    tide_metric_add(request->kind->throttled_share, 1);
    return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                         "this tenant has used its share of the in-flight write requests: send "
                         "again, or send fewer requests at once");
}

/* Raises the request's reservation in the memory budget to `bytes`. */
static enum tide_err reserve(struct tide__request *request, uint64_t bytes, struct tide_diag *diag)
{
    const uint64_t capacity = tide_memory_budget_stats().capacity_bytes;

    if (bytes <= request->reserved_bytes)
        return TIDE_OK;
    if (capacity > 0 && bytes > capacity * CAPACITY_PERCENT_MAX / 100) {
        diag->text[0] = '\0'; /* A bad series is not why. */
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "the request needs more memory than this process has, about %llu MiB: "
                             "send smaller requests",
                             (unsigned long long)(bytes >> 20));
    }
    if (tide_memory_reserve(&request->distributor->memory, bytes - request->reserved_bytes) !=
        TIDE_MEMORY_GRANTED) {
        diag->text[0] = '\0'; /* A bad series is not why. */
        tide_metric_add(request->kind->throttled_full, 1);
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                             "memory: no room for a request that needs %llu KiB: send again, or "
                             "send smaller requests",
                             (unsigned long long)(bytes >> 10));
    }
    request->reserved_bytes = bytes;
    return TIDE_OK;
}

enum tide_err tide__request_admit(struct tide__request *request, uint64_t bytes,
                                  struct tide_diag *diag)
{
    const struct tide_distributor_options *options = &request->distributor->options;
    enum tide_err err =
        request->caller.is_self ? TIDE_OK : tide_tenant_writable(request->tenant, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__inflight_acquire(request->inflight, request->tenant, bytes, &request->share);
    if (err != TIDE_OK)
        return reject_inflight(request, err, diag);
    request->inflight_bytes = bytes;
    tide_metric_add(request->kind->in_flight_bytes, (int64_t)bytes);
    err = options->admit != NULL ? options->admit(options->admit_context, diag) : TIDE_OK;
    /* The unpacked body and the pushes exist at the same time. Without room for both, other bodies
     * would be let in, and arrive while these are written. */
    return err == TIDE_OK ? reserve(request, bytes * PUSH_COPIES, diag) : err;
}

enum tide_err tide__request_grow(struct tide__request *request, uint64_t bytes,
                                 struct tide_diag *diag)
{
    const uint64_t before = request->inflight_bytes;
    const enum tide_err err =
        tide__inflight_grow(request->inflight, request->share, bytes, &request->inflight_bytes);

    tide_metric_add(request->kind->in_flight_bytes, (int64_t)(request->inflight_bytes - before));
    return err == TIDE_OK ? reserve(request, bytes * PUSH_COPIES, diag)
                          : reject_inflight(request, err, diag);
}

int64_t tide__request_retry_at(const struct tide__request *request, int64_t divisor,
                               int64_t pause_ms_min, int64_t pause_ms_max)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t waited_ms = now_ms - request->started_ns / 1000000;
    const int64_t pause_ms = waited_ms / divisor;

    if (waited_ms >= RETRY_MS || !tide__inflight_may_wait(request->inflight))
        return 0;
    return now_ms + (pause_ms < pause_ms_min   ? pause_ms_min
                     : pause_ms > pause_ms_max ? pause_ms_max
                                               : pause_ms);
}

struct tide_routing tide__request_routing(const struct tide__request *request)
{
    const struct tide_push_sink *sink = request->distributor->options.sink;

    return sink->routing(sink->context);
}

int64_t tide__request_reroute_at(const struct tide__request *request)
{
    return tide__request_retry_at(request, 8, SPLIT_PAUSE_MS_MIN, SPLIT_PAUSE_MS_MAX);
}

/* ---- The end ---- */

bool tide__token_add(struct tide__token *token, struct tide_log_position position)
{
    struct tide_log_position *last = token->count == 0 ? NULL : &token->positions[token->count - 1];

    if (position.index == 0)
        return false;
    if (last != NULL && last->shard == position.shard)
        last->index = position.index > last->index ? position.index : last->index;
    else if (token->count < TIDE_TOKEN_POSITIONS_MAX)
        token->positions[token->count++] = position;
    else
        return false;
    return true;
}

void tide__request_token(const struct tide__request *request, const struct tide__token *token)
{
    const struct tide_distributor_options *options = &request->distributor->options;
    const struct tide_token_cluster cluster = {.identity_seed = options->identity_seed};
    struct tide_buf text = {0};

    if (request->caller.token == NULL || token->count == 0)
        return;
    tide_token_write(&cluster, token->positions, token->count, &text);
    tide_buf_byte(&text, 0);
    if (tide_buf_ok(&text) == TIDE_OK)
        request->caller.token(request->caller.context, (const char *)text.ptr);
    tide_buf_deinit(&text);
}

void tide__push_span_end(const struct tide_trace_span *span, uint32_t shard, enum tide_err err)
{
    char number[16];
    struct tide_label pair = {TIDE_SLICE("shard"), {NULL, 0}};

    if (!tide_trace_is_recorded(&span->trace))
        return;
    snprintf(number, sizeof(number), "%u", shard);
    pair.value = tide_slice_str(number);
    tide_trace_end(span, "push", TIDE_TRACE_CLIENT, err != TIDE_OK, (struct tide_labels){&pair, 1});
}

static void end_span(const struct tide__request *request, int status, uint64_t stored)
{
    char code[16], count[32];
    struct tide_label pairs[3] = {{TIDE_SLICE("tenant"), request->tenant}};

    if (!tide_trace_is_recorded(&request->span.trace))
        return;
    snprintf(code, sizeof(code), "%d", status);
    snprintf(count, sizeof(count), "%llu", (unsigned long long)stored);
    pairs[1] = (struct tide_label){TIDE_SLICE("status"), tide_slice_str(code)};
    pairs[2] = (struct tide_label){tide_slice_str(request->kind->items), tide_slice_str(count)};
    tide_trace_end(&request->span, "write", TIDE_TRACE_SERVER, status >= 500,
                   (struct tide_labels){pairs, 3});
}

void tide__request_report(struct tide_distributor *distributor, const struct tide__sender *sender,
                          const struct tide__sent *sent)
{
    /* Strangers must not be able to create series. */
    tide__accounting_add(
        &distributor->accounting,
        sender->is_unverified || sender->tenant.len == 0 ? TIDE_SLICE("") : sender->tenant, sent);
    tide__sender_stats_add(distributor->senders, sender, sent);
    if (sent->status < 500) /* Otherwise it will be sent again. */
        tide__client_errors_report(&distributor->error_log, sent->errors, sender, sent->status,
                                   sent->text);
}

void tide__request_end(struct tide__request *request, const struct tide__sent *sent)
{
    const struct tide__sender sender = {.address = request->caller.address,
                                        .agent = request->caller.agent,
                                        .tenant = request->tenant};

    tide__request_report(request->distributor, &sender, sent);
    end_span(request, sent->status, sent->stored + sent->duplicates);
    if (request->share == NULL)
        return;
    tide_memory_release(&request->distributor->memory, request->reserved_bytes);
    tide__inflight_release(request->inflight, request->share, request->inflight_bytes);
    tide_metric_add(request->kind->in_flight_bytes, -(int64_t)request->inflight_bytes);
}

void tide__slow_add(struct tide__request *request)
{
    struct tide_distributor *distributor = request->distributor;

    request->slow_next = NULL;
    pthread_mutex_lock(&distributor->lock);
    if (distributor->slow_last != NULL)
        distributor->slow_last->slow_next = request;
    else
        distributor->slow_first = request;
    distributor->slow_last = request;
    pthread_mutex_unlock(&distributor->lock);
    tide_worker_wake(distributor->slow_worker);
}

void tide__write_routes_add(struct tide_distributor *distributor, const struct write_route *table,
                            size_t count, enum tide_http_pool pool, size_t body_bytes_max,
                            struct tide_http_routes *routes)
{
    for (const struct write_route *row = table; row < table + count; row++) {
        const struct tide_http_route route = {row->methods, row->path,        TIDE_HTTP_WRITE,
                                              pool,         body_bytes_max,   row->handler,
                                              distributor,  TIDE_HTTP_REFUSES};

        tide_http_routes_add(routes, &route, 1);
    }
}
