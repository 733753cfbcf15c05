#include "trace_request_private.h"

#include "distributor_private.h"

#include "tide/distributor/traces.h"

#include <pthread.h>

#define SPANS_HELP "Spans of write requests by outcome."
#define REQUESTS_HELP "Write requests with spans by outcome."
#define THROTTLED_HELP                                                                             \
    "Write requests with spans that were throttled with a retryable error, by reason."
TIDE_COUNTER(spans_ok, "tide_distributor_spans_total", "outcome=\"stored\"", SPANS_HELP);
TIDE_COUNTER(spans_refused, "tide_distributor_spans_total", "outcome=\"refused\"", SPANS_HELP);
TIDE_COUNTER(stored_bytes, "tide_distributor_span_bytes_total", "",
             "Uncompressed size of stored spans.");
TIDE_COUNTER(requests_ok, "tide_distributor_trace_requests_total", "outcome=\"stored\"",
             REQUESTS_HELP);
TIDE_COUNTER(requests_bad, "tide_distributor_trace_requests_total", "outcome=\"refused\"",
             REQUESTS_HELP);
TIDE_COUNTER(requests_failed, "tide_distributor_trace_requests_total", "outcome=\"failed\"",
             REQUESTS_HELP);
TIDE_COUNTER(throttled_share, "tide_distributor_trace_throttled_total", "reason=\"tenant_share\"",
             THROTTLED_HELP);
TIDE_COUNTER(throttled_full, "tide_distributor_trace_throttled_total", "reason=\"in_flight_limit\"",
             THROTTLED_HELP);
TIDE_COUNTER(throttled_rate, "tide_distributor_trace_throttled_total", "reason=\"rate_limit\"",
             THROTTLED_HELP);
TIDE_GAUGE(in_flight_bytes, "tide_distributor_trace_in_flight_bytes", "",
           "Memory reserved by in-flight write requests with spans.");
TIDE_HISTOGRAM_SECONDS(
    latency, "tide_distributor_trace_write_duration_seconds", "",
    "Duration of write requests with spans, from the start of decoding to the response.");

static struct tide__bulk_limits limits_of(const struct tide_tenant_limits *own)
{
    return (struct tide__bulk_limits){own->traces_bytes_per_s_max, own->span_bytes_max};
}

static struct tide__bulk_batch *batch_new(void)
{
    return (struct tide__bulk_batch *)tide__traces_batch_new();
}

static void batch_free(struct tide__bulk_batch *batch)
{
    tide__traces_batch_free((struct tide__traces_batch *)batch);
}

static enum tide_err stage(struct tide_distributor *distributor, struct tide__bulk_batch *base,
                           const struct tide__bulk_body *body, struct tide_slice bytes,
                           tide__bulk_push_sink sink, void *context)
{
    struct tide__traces_batch *batch = (struct tide__traces_batch *)base;
    const struct tide_tenant_limits own =
        tide_limits_get(distributor->options.tenant_limits, body->tenant);
    const struct tide_slice dimensions =
        tide_limits_dimensions(distributor->options.tenant_limits, body->tenant, base->arena);
    enum tide_err err;

    if (dimensions.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    batch->span_metrics =
        tide_span_metrics_settings_of(&own, dimensions, base->rules.routing->count);
    ((const struct tide__traces_body *)body)->decode(batch, bytes);
    err = base->err == TIDE_OK ? tide__traces_batch_encode(batch, sink, context) : base->err;
    tide__traces_batch_clear(batch);
    return err;
}

static uint64_t count(struct tide_slice bytes)
{
    struct tide_traces_push push;

    return tide_traces_push_read(bytes, &push, NULL) == TIDE_OK ? push.table.span_count : 0;
}

const struct tide__bulk_signal tide__bulk_traces = {.kind = {.items = "spans",
                                                             .in_flight_bytes = &in_flight_bytes,
                                                             .throttled_share = &throttled_share,
                                                             .throttled_full = &throttled_full,
                                                             .resume = tide__bulk_resume},
                                                    .id = TIDE_SIGNAL_TRACES,
                                                    .name = "traces",
                                                    .rate = TIDE_RATE_TRACE_BYTES,
                                                    .rate_key = "trace_ingestion_rate",
                                                    .size_key = "max_span_size",
                                                    .record_bytes_max = TIDE_SPAN_BYTES_MAX,
                                                    .limits = limits_of,
                                                    .records_stored = &spans_ok,
                                                    .records_refused = &spans_refused,
                                                    .stored_bytes = &stored_bytes,
                                                    .requests_stored = &requests_ok,
                                                    .requests_refused = &requests_bad,
                                                    .requests_failed = &requests_failed,
                                                    .throttled_rate = &throttled_rate,
                                                    .duration = &latency,
                                                    .batch_new = batch_new,
                                                    .batch_free = batch_free,
                                                    .stage = stage,
                                                    .count = count,
                                                    .reroute = tide__traces_reroute};

/* ---- Writes that wait ---- */

static const char *write_nothing(int status, const char *text,
                                 const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    (void)status, (void)text, (void)outcome, (void)body;
    return "";
}

int tide__traces_write_and_wait(struct tide_distributor *distributor, const char *sender,
                                struct tide_slice tenant, tide__traces_decoder decode,
                                struct tide_slice bytes)
{
    static const struct tide__bulk_protocol protocol = {write_nothing, 200,
                                                        TIDE__STATUSES_OTLP_HTTP};
    const struct tide__traces_body body = {{&protocol, tenant, bytes, TIDE_ENCODING_IDENTITY},
                                           decode};
    struct tide__write_waiter waiter;
    const struct tide__write_caller caller = tide__waiting_caller(&waiter, sender);

    tide__bulk_write(distributor, &tide__bulk_traces, &caller, &body.base, TIDE_OK, NULL);
    return tide__write_wait(&waiter);
}

bool tide_distributor_store_own_spans(void *distributor, struct tide_slice request)
{
    return tide__traces_write_and_wait(distributor, "tidemark", TIDE_SLICE(TIDE_TENANT_INTERNAL),
                                       tide__traces_decode_otlp_json, request) == 200;
}
