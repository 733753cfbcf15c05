/* The exporter: queues finished spans, and sends them to a collector with OTLP/HTTP. */
#include "trace_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/base/worker.h"
#include "tide/http/client.h"

#include <pthread.h>
#include <stdio.h>

/* Spans wait at most in so many bytes, while as many are being sent. */
#define QUEUE_BYTES_MAX ((size_t)4 << 20)
#define INTERVAL_MS 1000
#define REQUEST_MS 10000
/* How long the last request may take. */
#define STOP_MS 1000

TIDE_COUNTER(spans_sent, "tide_tracing_spans_total", "outcome=\"sent\"",
             "Recorded spans by export outcome.");
TIDE_COUNTER(spans_dropped, "tide_tracing_spans_total", "outcome=\"dropped\"",
             "Recorded spans by export outcome.");

static struct {
    char url[1024]; /* Empty: there is no collector. */
    bool (*store)(void *context, struct tide_slice request);
    void *store_context;
    struct tide_buf resource; /* The beginning of each request. */
    struct tide_http_client *client;
    struct tide_worker *worker;
    bool failing;             /* The last request has failed. Only the worker uses it. */
    _Atomic int64_t until_ms; /* On the monotonic clock: requests end by then. 0: no such time. */

    pthread_mutex_t lock;  /* A leaf. Guards the fields below. */
    struct tide_buf queue; /* JSON objects, with commas between them. */
    int64_t count;
} exporter = {.lock = PTHREAD_MUTEX_INITIALIZER};

void tide__span_export(struct tide_slice json)
{
    bool fits;

    pthread_mutex_lock(&exporter.lock);
    fits = exporter.queue.len + json.len < QUEUE_BYTES_MAX &&
           tide_buf_reserve(&exporter.queue, json.len + 1) != NULL;
    if (fits) {
        if (exporter.count++ > 0)
            tide_buf_byte(&exporter.queue, ',');
        tide_buf_slice(&exporter.queue, json);
    }
    pthread_mutex_unlock(&exporter.lock);
    if (!fits)
        tide_metric_add(&spans_dropped, 1);
}

/* ---- Requests ---- */

static enum tide_err check_stopped(void *context, bool has_progressed)
{
    const int64_t until_ms = atomic_load(&exporter.until_ms);

    (void)context;
    (void)has_progressed;
    return until_ms > 0 && tide_clock_mono_ms() > until_ms ? TIDE_ERR_CANCELED : TIDE_OK;
}

/* Sends a body once. Returns whether the collector accepted it. */
static bool post(struct tide_slice body)
{
    /* The collector may be a Tidemark. If it traced this request, exports would never end. */
    static const char *const headers[] = {
        "Content-Type: application/json",
        "traceparent: 00-00000000000000000000000000000001-0000000000000001-00"};
    const struct tide_http_client_request request = {.method = "POST",
                                                     .url = exporter.url,
                                                     .headers = headers,
                                                     .header_count = 2,
                                                     .body = body,
                                                     .timeout_ms = REQUEST_MS,
                                                     .check = check_stopped};
    struct tide_http_client_response response;
    struct tide_diag why = {""};
    const bool failed =
        tide_http_client_do(exporter.client, &request, &response, &why) != TIDE_OK ||
        response.status / 100 != 2;

    if (failed && !exporter.failing)
        tide_log(TIDE_LOG_WARN, "trace", "failed to export spans; dropping them",
                 "url=%s status=%d error=%s", tide_log_url(exporter.url), response.status,
                 why.text);
    exporter.failing = failed;
    return !failed;
}

/* Returns whether all destinations have accepted a body. */
static bool deliver(struct tide_slice body)
{
    const bool is_stored = exporter.store == NULL || exporter.store(exporter.store_context, body);

    return (exporter.url[0] == '\0' || post(body)) && is_stored;
}

static int64_t turn(void *context)
{
    struct tide_buf spans, body = {0};
    int64_t count;
    bool sent;

    (void)context;
    pthread_mutex_lock(&exporter.lock);
    spans = exporter.queue;
    count = exporter.count;
    exporter.queue = (struct tide_buf){0};
    exporter.count = 0;
    pthread_mutex_unlock(&exporter.lock);
    if (count == 0)
        return INTERVAL_MS;
    tide_buf_slice(&body, tide_buf_view(&exporter.resource));
    tide_buf_slice(&body, tide_buf_view(&spans));
    tide_buf_str(&body, "]}]}]}");
    tide_buf_deinit(&spans);
    sent = tide_buf_ok(&body) == TIDE_OK && deliver(tide_buf_view(&body));
    tide_metric_add(sent ? &spans_sent : &spans_dropped, count);
    tide_buf_deinit(&body);
    return INTERVAL_MS;
}

/* ---- Start and stop ---- */

/* Writes the beginning of a request, up to the list of spans. */
static void write_resource(const char *instance, struct tide_buf *out)
{
    struct tide_json json = tide_json(out);

    tide_buf_str(out, "{\"resourceSpans\":[{\"resource\":{\"attributes\":");
    tide_json_array_begin(&json);
    tide__trace_attribute(&json, TIDE_SLICE("service.name"), TIDE_SLICE("tidemark"));
    tide__trace_attribute(&json, TIDE_SLICE("service.instance.id"), tide_slice_str(instance));
    tide_json_array_end(&json);
    tide_buf_str(out, "},\"scopeSpans\":[{\"scope\":{\"name\":\"tidemark\"},\"spans\":[");
}

enum tide_err tide_tracing_start(const struct tide_tracing_options *options)
{
    const size_t len = options->endpoint != NULL ? strlen(options->endpoint) : 0;
    const char *slash = len > 0 && options->endpoint[len - 1] == '/' ? "" : "/";
    uint64_t seed[2];
    enum tide_err err = tide_random_bytes(seed, sizeof(seed), NULL);

    if (err != TIDE_OK)
        return err;
    exporter.store = options->store;
    exporter.store_context = options->store_context;
    if (len > 0)
        snprintf(exporter.url, sizeof(exporter.url), "%s%sv1/traces", options->endpoint, slash);
    write_resource(options->instance, &exporter.resource);
    if (tide_http_client_new(&exporter.client) != TIDE_OK ||
        tide_buf_ok(&exporter.resource) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    tide_metrics_register("tide_tracing_");
    tide__spans_setup(options->sampling_fraction, seed);
    err = tide_worker_new(turn, NULL, 1, &exporter.worker);
    atomic_store(&tide__tracing, err == TIDE_OK);
    return err;
}

void tide_tracing_stop(void)
{
    atomic_store(&tide__tracing, false);
    atomic_store(&exporter.until_ms, tide_clock_mono_ms() + STOP_MS);
    tide_worker_wake(exporter.worker);
    tide_worker_free(exporter.worker);
    exporter.worker = NULL;
    tide_http_client_free(exporter.client);
    exporter.client = NULL;
    tide_buf_deinit(&exporter.resource);
    pthread_mutex_lock(&exporter.lock);
    tide_buf_deinit(&exporter.queue);
    exporter.count = 0;
    pthread_mutex_unlock(&exporter.lock);
}
