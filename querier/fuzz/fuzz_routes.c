/* Whatever its parameters are, a request to a route of the querier gets a response that is no
 * internal error. A response that claims to be JSON is valid, and no memory stays charged.
 *
 * An input is "PREFIX SEGMENT PARAMETERS". It is sent to each route whose path has the prefix, with
 * the segment in place of `*`. So a new route needs no new input. */
#include "logs/logengine/test/support_source.h"
#include "support_querier.h"
#include "traces/traceengine/test/support_plain.h"
#include "traces/traceengine/test/support_source.h"

#include "tide/base/assert.h"
#include "tide/codec/json_reader.h"
#include "tide/http/client.h"
#include "tide/logengine/engine.h"

#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* All data is in the first ten seconds of 1970. */
static struct {
    struct memory_source metrics;
    struct fake_source logs;
    struct fake_traces traces;
    struct tide_arena *arena;
    struct tide_engine *promql;
    struct service service;
    struct tide_http_client *client;
    struct tide_json_reader *json;
} world;

static enum tide_err get_nothing(void *context, struct tide_slice key, tide_kv_sink sink,
                                 void *sink_context, struct tide_diag *diag)
{
    (void)context, (void)key, (void)sink, (void)sink_context, (void)diag;
    return TIDE_OK;
}

static enum tide_err put_nowhere(void *context, struct tide_slice key, struct tide_slice value,
                                 uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    (void)context, (void)key, (void)value, (void)diag;
    *version = seen + 1;
    return TIDE_OK;
}

static void fill_sources(void)
{
    static const struct tide_label up[] = {{TEXT("__name__"), TEXT("up")},
                                           {TEXT("job"), TEXT("a")}};
    static const struct tide_label calls[] = {
        {TEXT("__name__"), TEXT("traces_span_metrics_calls_total")},
        {TEXT("service_name"), TEXT("x")},
        {TEXT("span_kind"), TEXT("SPAN_KIND_SERVER")}};
    static const int64_t times_ms[] = {1000, 4000, 7000};
    static const double values[] = {1, 2.5, 4};
    static const struct memory_series series[] = {{calls, 3, times_ms, values, 3},
                                                  {up, 2, times_ms, values, 3}};

    memory_source_init(&world.metrics, series, 2);
    fake_reset(&world.logs);
    for (unsigned i = 0; i < 20; i++)
        fake_add(&world.logs, i % FAKE_STREAMS, i * 500 * TIDE_NS_PER_MS,
                 i % 2 == 0 ? "v=%u level=info t=1s" : "{\"v\":%u,\"o\":{\"b\":true}}", i);
    plain_seed(1);
    fake_init(&world.traces, plain_traces(world.arena), PLAIN_TRACES, 3);
}

static void stop(void)
{
    tide_http_client_free(world.client);
    tide_http_server_stop(world.service.server, 60000);
    TIDE_ASSERT(world.service.querier->budget.memory_bytes == 0);
}

static void start(void)
{
    const struct tide_kv kv = {.get = get_nothing, .put = put_nowhere};
    struct tide_logs_engine_options logs = {.local.source = &world.logs.source};
    struct tide_traces_engine_options traces = {.local.source = &world.traces.source};
    struct tide_querier_options options = {.bounds.timeout_ms = 2000,
                                           .total_memory_bytes_max = 64 << 20};

    world.arena = tide_arena_new(0);
    world.json = tide_json_reader_new();
    fill_sources();
    TIDE_ASSERT(tide_engine_new(&(struct tide_engine_options){.threads = 1}, &world.promql) ==
                TIDE_OK);
    logs.promql = logs.local.engine = world.promql;
    TIDE_ASSERT(tide_logs_engine_new(&logs, &options.logs) == TIDE_OK);
    TIDE_ASSERT(tide_thread_pool_new(1, &traces.local.pool) == TIDE_OK);
    TIDE_ASSERT(tide_traces_engine_new(&traces, &options.traces) == TIDE_OK);
    TIDE_ASSERT(tide_metric_usage_new(&kv, &options.usage) == TIDE_OK);
    TIDE_ASSERT(tide_http_client_new(&world.client) == TIDE_OK);
    service_start(&world.service, &world.metrics, options);
    atexit(stop);
}

/* Removes the text up to the next space from *rest, and returns it. */
static struct tide_slice take_word(struct tide_slice *rest)
{
    struct tide_slice word = {rest->ptr, 0};
    size_t taken;

    while (word.len < rest->len && word.ptr[word.len] != ' ')
        word.len++;
    taken = word.len + (word.len < rest->len);
    *rest = (struct tide_slice){rest->ptr + taken, rest->len - taken};
    return word;
}

/* Encodes only the bytes that cannot stand in a URL, so that inputs can have broken escapes. */
static void append_encoded(struct tide_buf *url, struct tide_slice text)
{
    for (size_t i = 0; i < text.len; i++) {
        const uint8_t c = text.ptr[i];

        tide_buf_printf(url, c <= ' ' || c > '~' || c == '#' || c == '+' ? "%%%02x" : "%c", c);
    }
}

static void check_route(const struct tide_http_route *route, struct tide_slice segment,
                        struct tide_slice parameters)
{
    const char *star = route->path + strcspn(route->path, "*");
    const bool is_endless = strstr(route->path, "/tail") != NULL;
    char method[16] = "";
    struct tide_buf url = {0}, body = {0};
    struct tide_http_client_request request = {.method = method,
                                               .is_from_user = true,
                                               .timeout_ms = is_endless ? 20 : 60000,
                                               .into = &body,
                                               .into_bytes_max = 256 << 20};
    struct tide_http_client_response response;
    const struct tide_json_value *value;
    struct tide_slice text;
    enum tide_err err;

    memcpy(method, route->methods, strcspn(route->methods, ","));
    tide_buf_printf(&url, "http://127.0.0.1:%u%.*s", world.service.port, (int)(star - route->path),
                    route->path);
    if (*star != '\0')
        append_encoded(&url, segment);
    tide_buf_printf(&url, "%s?", star + strspn(star, "*"));
    append_encoded(&url, parameters);
    tide_buf_byte(&url, 0);
    request.url = (const char *)url.ptr;

    err = tide_http_client_do(world.client, &request, &response, NULL);
    if (is_endless && err == TIDE_ERR_UNAVAILABLE)
        err = TIDE_END;
    text = response.status / 100 == 2 ? tide_buf_view(&body) : response.error_body;
    if (err == TIDE_OK && strstr(tide_http_client_header(world.client, "Content-Type"), "/json"))
        err = tide_json_read(world.json, text, &value, NULL);
    if ((err != TIDE_OK && err != TIDE_END && err != TIDE_ERR_TOO_LARGE) ||
        response.status == 500) {
        fprintf(stderr, "%s: %s: %d %.*s\n", request.url, tide_err_text(err), response.status,
                TIDE_SLICE_ARGS(text));
        abort();
    }
    tide_buf_deinit(&url);
    tide_buf_deinit(&body);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct tide_slice parameters = {data, size};
    const struct tide_slice prefix = take_word(&parameters), segment = take_word(&parameters);

    if (world.client == NULL)
        start();
    for (size_t i = 0; i < world.service.routes.count; i++)
        if (tide_slice_starts(tide_slice_str(world.service.routes.list[i].path), prefix))
            check_route(&world.service.routes.list[i], segment, parameters);
    return 0;
}
