#include "log_request_private.h"

#include "discovery_private.h"
#include "distributor_private.h"
#include "repeats_private.h"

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

/* An entry must be within TIDE_LOGS_ENTRY_BYTES_MAX also with its level and event id. */
#define ENTRY_BYTES_MAX                                                                            \
    (TIDE_LOGS_ENTRY_BYTES_MAX - sizeof(TIDE_LOGS_LEVEL) - TIDE__LOGS_LEVEL_BYTES_MAX - 1 -        \
     TIDE__LOGS_EVENT_ID_BYTES_MAX)

static struct tide__bulk_limits limits_of(const struct tide_tenant_limits *own)
{
    return (struct tide__bulk_limits){own->logs_bytes_per_s_max, own->logs_entry_bytes_max};
}

static struct tide__bulk_batch *batch_new(void)
{
    return (struct tide__bulk_batch *)tide__logs_batch_new();
}

static void batch_free(struct tide__bulk_batch *batch)
{
    tide__logs_batch_free((struct tide__logs_batch *)batch);
}

static enum tide_err stage(struct tide_distributor *distributor, struct tide__bulk_batch *base,
                           const struct tide__bulk_body *any_body, struct tide_slice bytes,
                           tide__bulk_push_sink sink, void *context)
{
    const struct tide__logs_body *body = (const struct tide__logs_body *)any_body;
    struct tide__logs_batch *batch = (struct tide__logs_batch *)base;
    enum tide_err err;

    batch->discovery = distributor->options.logs_discovery;
    batch->promoted = distributor->options.logs_promoted;
    batch->promoted_count = distributor->options.logs_promoted_count;
    batch->streams_max =
        tide_limits_get(distributor->options.tenant_limits, any_body->tenant).logs_streams_max;
    batch->active_streams = &distributor->active_streams;
    batch->undated_documents = &distributor->undated_documents;
    batch->seen_entries = &distributor->seen_entries;
    batch->arrival_ns = &distributor->logs_arrival_ns;
    body->decode(batch, bytes, &body->params);
    err = base->err == TIDE_OK ? tide__logs_batch_encode(batch, sink, context) : base->err;
    tide__logs_batch_clear(batch);
    return err;
}

static void take_back(struct tide_distributor *distributor, struct tide_slice numbered)
{
    tide__logs_take_back(&distributor->seen_entries, numbered);
}

static uint64_t count(struct tide_slice bytes)
{
    struct tide_logs_push push;

    return tide_logs_push_read(bytes, &push, NULL) == TIDE_OK ? push.count : 0;
}

const struct tide__bulk_signal tide__bulk_logs = {.kind = {.items = "entries",
                                                           .in_flight_bytes = &in_flight_bytes,
                                                           .throttled_share = &throttled_share,
                                                           .throttled_full = &throttled_full,
                                                           .resume = tide__bulk_resume},
                                                  .id = TIDE_SIGNAL_LOGS,
                                                  .name = "logs",
                                                  .rate = TIDE_RATE_LOG_BYTES,
                                                  .rate_key = "log_ingestion_rate",
                                                  .size_key = "max_log_entry_size",
                                                  .record_bytes_max = ENTRY_BYTES_MAX,
                                                  .limits = limits_of,
                                                  .records_stored = &entries_ok,
                                                  .records_refused = &entries_refused,
                                                  .stored_bytes = &stored_bytes,
                                                  .requests_stored = &requests_ok,
                                                  .requests_refused = &requests_bad,
                                                  .requests_failed = &requests_failed,
                                                  .throttled_rate = &throttled_rate,
                                                  .duration = &latency,
                                                  .batch_new = batch_new,
                                                  .batch_free = batch_free,
                                                  .stage = stage,
                                                  .take_back = take_back,
                                                  .count = count,
                                                  .reroute = tide__logs_reroute};
