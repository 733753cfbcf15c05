/* Simulated spans and their log lines in OTLP, with the attributes of OpenTelemetry's semantic
 * conventions. */
#include "tide/loadgen/service_graph.h"

#include "tide/codec/protobuf_writer.h"

#include <stdarg.h>
#include <stdio.h>

/* The field with the attributes of each message. */
enum { OF_RESOURCE = 1, OF_EVENT = 3, OF_SPAN = 9 };
/* More than the longest value that is made here. Longer names are cut. */
#define TEXT_BYTES_MAX 200

/* Adds a KeyValue: a text, or the integer if the text is NULL. */
static void add_attribute(struct tide_buf *out, uint32_t field, const char *key,
                          struct tide_slice text, uint64_t integer)
{
    const size_t pair = tide_protobuf_begin(out, field);
    size_t value;

    tide_protobuf_bytes(out, 1, tide_slice_str(key));
    value = tide_protobuf_begin(out, 2);
    if (text.ptr != NULL)
        tide_protobuf_bytes(out, 1, text);
    else
        tide_protobuf_uvarint(out, 3, integer);
    tide_protobuf_end(out, value);
    tide_protobuf_end(out, pair);
}

static void add_text(struct tide_buf *out, uint32_t field, const char *key, const char *text)
{
    add_attribute(out, field, key, tide_slice_str(text), 0);
}

static void add_integer(struct tide_buf *out, const char *key, uint64_t integer)
{
    add_attribute(out, OF_SPAN, key, (struct tide_slice){NULL, 0}, integer);
}

/* Adds the parts of a name before and after a separator, as two attributes. */
static void add_parts(struct tide_buf *out, const char *name, const char *separator,
                      const char *first, const char *second)
{
    const size_t len = strcspn(name, separator);

    add_attribute(out, OF_SPAN, first, (struct tide_slice){(const uint8_t *)name, len}, 0);
    add_text(out, OF_SPAN, second, name + len + (name[len] != '\0'));
}

/* ---- What an instrumentation agent adds ---- */

TIDE_PRINTF(4, 5)
static void add_printed(struct tide_buf *out, uint32_t field, const char *key, const char *format,
                        ...)
{
    char text[TEXT_BYTES_MAX];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    add_text(out, field, key, text);
}

/* Returns the nth random number that belongs to an id. */
static unsigned long long bits_of(uint64_t id, uint64_t nth)
{
    return tide_hash64((struct tide_slice){(const uint8_t *)&id, sizeof(id)}, nth);
}

static const char *uuid_of(uint64_t id, char text[TEXT_BYTES_MAX])
{
    const unsigned long long a = bits_of(id, 100), b = bits_of(id, 101);

    (void)snprintf(text, TEXT_BYTES_MAX, "%08llx-%04llx-%04llx-%04llx-%012llx", a >> 32,
                   a >> 16 & 0xffff, a & 0xffff, b >> 48, b & 0xffffffffffff);
    return text;
}

/* The value of a header is an array. */
static void add_header(struct tide_buf *out, const char *key, const char *text)
{
    /* KeyValue.value, AnyValue.array_value and ArrayValue.values. */
    static const uint32_t fields[] = {2, 5, 1};
    size_t messages[4] = {tide_protobuf_begin(out, OF_SPAN)};

    tide_protobuf_bytes(out, 1, tide_slice_str(key));
    for (size_t i = 0; i < 3; i++)
        messages[i + 1] = tide_protobuf_begin(out, fields[i]);
    tide_protobuf_bytes(out, 1, tide_slice_str(text));
    for (size_t i = 4; i-- > 0;)
        tide_protobuf_end(out, messages[i]);
}

static unsigned user_of(const struct tide_simulated_span *root)
{
    return (unsigned)((root->id >> 24) % 5000);
}

static void add_user_details(unsigned user, struct tide_buf *out)
{
    static const char *const systems[] = {
        "Windows NT 10.0; Win64; x64", "Macintosh; Intel Mac OS X 10_15_7", "Linux; Android 10; K"};
    const unsigned bits = (unsigned)bits_of(user, 0);
    char text[TEXT_BYTES_MAX];

    add_printed(out, OF_SPAN, "client.address", "100.%u.%u.%u", 64 + bits % 64, bits >> 8 & 255,
                bits >> 24);
    add_printed(
        out, OF_SPAN, "user_agent.original",
        "Mozilla/5.0 (%s) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/%u.0.0.0 Safari/537.36",
        systems[user % 3], 120 + user % 16);
    add_text(out, OF_SPAN, "session.id", uuid_of(user, text));
}

static void add_database_details(const struct tide_service_operation *operation,
                                 struct tide_buf *out)
{
    add_printed(out, OF_SPAN, "db.namespace", "shop_%u", operation->service);
    add_text(out, OF_SPAN, "db.user", "shop");
    add_text(out, OF_SPAN, "db.query.summary", operation->name);
    add_printed(out, OF_SPAN, "db.query.text",
                "/* %s */ WITH recent AS (SELECT id, account_id, state, amount FROM records_%u "
                "WHERE account_id = $1 AND changed_at > $2) TABLE recent",
                operation->name, operation->service);
    add_text(out, OF_SPAN, "db.client.connection.pool.name", "primary");
    add_text(out, OF_SPAN, "db.response.status_code", "00000");
    add_printed(out, OF_SPAN, "server.address", "postgres-%u.shop.svc", operation->service);
    add_integer(out, "server.port", 5432);
    add_printed(out, OF_SPAN, "network.peer.address", "10.1.0.%u", operation->service % 256);
    add_integer(out, "network.peer.port", 5432);
}

static void add_request_details(const struct tide_simulated_span *span, struct tide_buf *out)
{
    const struct tide_service_operation *operation = span->operation;
    const bool is_inbound = tide_span_kind_is_inbound(span->kind);
    /* Both sides of a call see the same request. */
    const uint64_t call = is_inbound && span->parent_id != 0 ? span->parent_id : span->id;
    char text[TEXT_BYTES_MAX];

    if (operation->protocol == TIDE_CALL_HTTP) {
        add_text(out, OF_SPAN, "url.scheme", "http");
        add_printed(out, OF_SPAN, "url.path", "%s/%llu",
                    operation->name + strcspn(operation->name, "/"), bits_of(call, 0) % 1000000);
        add_integer(out, "http.request.body.size",
                    operation->name[0] == 'G' ? 0 : bits_of(call, 1) % 2000);
        add_header(out, "http.request.header.x-request-id", uuid_of(span->trace_id.lo, text));
    } else {
        add_text(out, OF_SPAN, "rpc.message.type", is_inbound ? "RECEIVED" : "SENT");
        add_integer(out, "rpc.message.uncompressed_size", bits_of(call, 1) % 5000);
        add_printed(out, OF_SPAN, "shop.record.id", "%llu", bits_of(call, 0) % 1000000);
        add_header(out, "rpc.grpc.request.metadata.x-request-id", uuid_of(span->trace_id.lo, text));
    }
    add_text(out, OF_SPAN, "network.protocol.name", "http");
    add_text(out, OF_SPAN, "network.protocol.version",
             operation->protocol == TIDE_CALL_HTTP ? "1.1" : "2");
    add_printed(out, OF_SPAN, "network.local.address", "10.0.%u.%u", span->service % 256,
                span->pod);
    add_printed(out, OF_SPAN, "network.peer.address", "10.0.%u.%llu",
                (operation->service - is_inbound) % 256, bits_of(call, 2) % 4);
    add_integer(out, "network.peer.port", is_inbound ? 32768 + bits_of(call, 3) % 2000 : 8080);
    add_integer(out, "server.port", 8080);
}

static void add_span_details(const struct tide_simulated_span *span, struct tide_buf *out)
{
    const struct tide_service_operation *operation = span->operation;
    /* A thread handles a request and makes its calls. */
    const unsigned thread =
        (unsigned)(bits_of(tide_span_kind_is_inbound(span->kind) ? span->id : span->parent_id, 4) %
                   50);

    add_printed(out, OF_SPAN, "code.namespace", "com.example.shop.service%u", span->service);
    add_text(out, OF_SPAN, "code.function",
             tide_span_kind_is_inbound(span->kind) ? "handle" : "execute");
    add_integer(out, "thread.id", 30 + thread);
    add_printed(out, OF_SPAN, "thread.name", "worker-%u", thread);
    if (operation->protocol == TIDE_CALL_INTERNAL)
        return;
    add_text(out, OF_SPAN, "network.transport", "tcp");
    add_text(out, OF_SPAN, "network.type", "ipv4");
    if (operation->protocol == TIDE_CALL_DATABASE)
        add_database_details(operation, out);
    else
        add_request_details(span, out);
    if (span->parent_id == 0)
        add_user_details(user_of(span), out);
}

static void add_stack_trace(const struct tide_simulated_span *span, struct tide_buf *out)
{
    struct tide_buf text = {0};

    /* The outer frames are those of a framework. */
    for (unsigned frame = 0; frame < 50; frame++)
        tide_buf_printf(&text, "\tat com.example.shop.Stage%u.process(Stage%u.java:%llu)\n", frame,
                        frame, bits_of(frame < 5 ? span->service : 0, frame) % 900);
    add_attribute(out, OF_EVENT, "exception.stacktrace", tide_buf_view(&text), 0);
    out->failed |= text.failed;
    tide_buf_deinit(&text);
}

static void add_pod_details(uint32_t service, uint64_t pod, struct tide_buf *out)
{
    static const char *const constants[][2] = {
        {"service.namespace", "shop"},
        {"k8s.namespace.name", "shop"},
        {"host.arch", "amd64"},
        {"os.type", "linux"},
        {"process.runtime.name", "OpenJDK Runtime Environment"},
        {"process.runtime.version", "21.0.5"},
        {"telemetry.sdk.language", "java"},
        {"telemetry.sdk.version", "1.45.0"}};
    char text[TEXT_BYTES_MAX];

    for (size_t i = 0; i < sizeof(constants) / sizeof(constants[0]); i++)
        add_text(out, OF_RESOURCE, constants[i][0], constants[i][1]);
    add_attribute(out, OF_RESOURCE, "process.pid", (struct tide_slice){NULL, 0}, 1);
    add_printed(out, OF_RESOURCE, "container.image.name", "shop/service-%u", service);
    add_text(out, OF_RESOURCE, "service.instance.id", uuid_of(pod, text));
    add_text(out, OF_RESOURCE, "k8s.pod.uid", uuid_of(pod + 1, text));
    add_printed(out, OF_RESOURCE, "container.id", "%016llx%016llx%016llx%016llx", bits_of(pod, 0),
                bits_of(pod, 1), bits_of(pod, 2), bits_of(pod, 3));
}

/* ---- Requests ---- */

static void add_span_attributes(const struct tide_service_graph *graph,
                                const struct tide_simulated_span *span, struct tide_buf *out)
{
    const struct tide_service_operation *operation = span->operation;

    switch (operation->protocol) {
    case TIDE_CALL_HTTP:
        add_parts(out, operation->name, " ", "http.request.method",
                  span->kind == TIDE_SPAN_KIND_SERVER ? "http.route" : "url.template");
        add_integer(out, "http.response.status_code", span->error != NULL ? 500 : 200);
        add_integer(out, "http.response.body.size", 100 + (span->id >> 8) % 4000);
        break;
    case TIDE_CALL_RPC:
        add_text(out, OF_SPAN, "rpc.system", "grpc");
        add_parts(out, operation->name, "/", "rpc.service", "rpc.method");
        add_integer(out, "rpc.grpc.status_code", span->error != NULL ? 14 : 0);
        break;
    case TIDE_CALL_QUEUE:
        add_text(out, OF_SPAN, "messaging.system", "kafka");
        add_text(out, OF_SPAN, "messaging.destination.name", operation->name);
        break;
    case TIDE_CALL_DATABASE:
        add_text(out, OF_SPAN, "db.system.name", "postgresql");
        add_parts(out, operation->name, " ", "db.operation.name", "db.collection.name");
        add_integer(out, "db.response.returned_rows", (span->id >> 8) % 20);
        break;
    case TIDE_CALL_INTERNAL:
        break;
    }
    if (span->kind == TIDE_SPAN_KIND_CLIENT && operation->protocol != TIDE_CALL_DATABASE)
        add_text(out, OF_SPAN, "server.address", graph->services[operation->service]);
    if (graph->is_detailed)
        add_span_details(span, out);
    if (span->parent_id != 0)
        return;
    add_printed(out, OF_SPAN, "request.id", "%016llx", (unsigned long long)span->id);
    add_printed(out, OF_SPAN, "user.id", "user-%u", user_of(span));
}

static void add_id(struct tide_buf *out, uint32_t field, const uint64_t *words, size_t count)
{
    uint8_t bytes[16];

    for (size_t i = 0; i < 8 * count; i++)
        bytes[i] = (uint8_t)(words[i / 8] >> (56 - 8 * (i % 8)));
    tide_protobuf_bytes(out, field, (struct tide_slice){bytes, 8 * count});
}

static void add_error(const struct tide_service_graph *graph,
                      const struct tide_simulated_span *span, struct tide_buf *out)
{
    size_t message;

    if (span->is_cause) {
        message = tide_protobuf_begin(out, 11);
        tide_protobuf_fixed64(out, 1, (uint64_t)(span->start_ns + span->duration_ns));
        tide_protobuf_bytes(out, 2, TIDE_SLICE("exception"));
        add_text(out, OF_EVENT, "exception.message", span->error);
        if (graph->is_detailed)
            add_stack_trace(span, out);
        tide_protobuf_end(out, message);
    }
    message = tide_protobuf_begin(out, 15);
    tide_protobuf_bytes(out, 2, tide_slice_str(span->error));
    tide_protobuf_uvarint(out, 3, TIDE_SPAN_STATUS_ERROR);
    tide_protobuf_end(out, message);
}

static void add_span(const struct tide_service_graph *graph, const struct tide_simulated_span *span,
                     struct tide_buf *out)
{
    const size_t message = tide_protobuf_begin(out, 2);

    add_id(out, 1, (const uint64_t[]){span->trace_id.hi, span->trace_id.lo}, 2);
    add_id(out, 2, &span->id, 1);
    if (span->parent_id != 0)
        add_id(out, 4, &span->parent_id, 1);
    tide_protobuf_bytes(out, 5, tide_slice_str(span->operation->name));
    tide_protobuf_uvarint(out, 6, span->kind);
    tide_protobuf_fixed64(out, 7, (uint64_t)span->start_ns);
    tide_protobuf_fixed64(out, 8, (uint64_t)(span->start_ns + span->duration_ns));
    add_span_attributes(graph, span, out);
    if (span->error != NULL)
        add_error(graph, span, out);
    tide_protobuf_end(out, message);
}

static void add_log_record(const struct tide_simulated_span *span, int64_t time_ns,
                           const char *line, struct tide_buf *out)
{
    const size_t message = tide_protobuf_begin(out, 2);
    size_t body;

    tide_protobuf_fixed64(out, 1, (uint64_t)time_ns);
    tide_protobuf_bytes(out, 3, tide_slice_str(span->error != NULL ? "ERROR" : "INFO"));
    body = tide_protobuf_begin(out, 5);
    tide_protobuf_bytes(out, 1, tide_slice_str(line));
    tide_protobuf_end(out, body);
    add_id(out, 9, (const uint64_t[]){span->trace_id.hi, span->trace_id.lo}, 2);
    add_id(out, 10, &span->id, 1);
    tide_protobuf_end(out, message);
}

static void add_logs(const struct tide_service_graph *graph, const struct tide_simulated_span *span,
                     struct tide_buf *out)
{
    const int64_t end_ns = span->start_ns + span->duration_ns;
    char line[TEXT_BYTES_MAX];

    (void)graph;
    if (span->is_cause && span->operation->error_log != NULL)
        add_log_record(span, end_ns, span->operation->error_log, out);
    if (!tide_span_kind_is_inbound(span->kind))
        return;
    (void)snprintf(line, sizeof(line), "msg=\"%s %s\" duration=%.1fms", span->operation->name,
                   span->error != NULL ? "failed" : "done", (double)span->duration_ns / 1e6);
    add_log_record(span, end_ns, line, out);
}

static void add_resource(const struct tide_service_graph *graph, uint32_t index, uint64_t instance,
                         struct tide_buf *out)
{
    const char *service = graph->services[index];
    const size_t message = tide_protobuf_begin(out, 1);
    const uint64_t bits = tide_hash64(tide_slice_str(service), instance);
    char text[TEXT_BYTES_MAX];

    add_text(out, OF_RESOURCE, "service.name", service);
    add_text(out, OF_RESOURCE, "deployment.environment.name", graph->environment);
    if (graph->versions != NULL)
        add_text(out, OF_RESOURCE, "service.version", graph->versions[index]);
    (void)snprintf(text, sizeof(text), "%s-%010llx", service, (unsigned long long)(bits >> 24));
    add_text(out, OF_RESOURCE, "k8s.pod.name", text);
    (void)snprintf(text, sizeof(text), "node-%u", (unsigned)(bits % 40));
    add_text(out, OF_RESOURCE, "k8s.node.name", text);
    add_text(out, OF_RESOURCE, "telemetry.sdk.name", "opentelemetry");
    if (graph->is_detailed)
        add_pod_details(index, bits, out);
    tide_protobuf_end(out, message);
}

static int by_pod(const void *a, const void *b)
{
    const struct tide_simulated_span *x = a, *y = b;

    if (x->service != y->service)
        return x->service < y->service ? -1 : 1;
    if (x->pod != y->pod)
        return x->pod < y->pod ? -1 : 1;
    return (x->start_ns > y->start_ns) - (x->start_ns < y->start_ns);
}

/* Requests of traces and of logs have the same fields around their records. */
static void export_by_pod(const struct tide_service_graph *graph, struct tide_simulated_span *spans,
                          size_t count, uint32_t instance,
                          void (*add_records)(const struct tide_service_graph *,
                                              const struct tide_simulated_span *,
                                              struct tide_buf *),
                          struct tide_buf *out)
{
    tide_sort(spans, count, sizeof(*spans), by_pod);
    for (size_t i = 0; i < count;) {
        const uint32_t service = spans[i].service, pod = spans[i].pod;
        const size_t resource_spans = tide_protobuf_begin(out, 1);
        size_t scope_spans, scope;

        add_resource(graph, service, (uint64_t)pod << 32 | instance, out);
        scope_spans = tide_protobuf_begin(out, 2);
        scope = tide_protobuf_begin(out, 1);
        tide_protobuf_bytes(out, 1, TIDE_SLICE("tidemark/loadgen"));
        tide_protobuf_end(out, scope);
        while (i < count && spans[i].service == service && spans[i].pod == pod)
            add_records(graph, &spans[i++], out);
        tide_protobuf_end(out, scope_spans);
        tide_protobuf_end(out, resource_spans);
    }
}

void tide_service_graph_export(const struct tide_service_graph *graph,
                               struct tide_simulated_span *spans, size_t count, uint32_t instance,
                               struct tide_buf *out)
{
    export_by_pod(graph, spans, count, instance, add_span, out);
}

void tide_service_graph_export_logs(const struct tide_service_graph *graph,
                                    struct tide_simulated_span *spans, size_t count,
                                    uint32_t instance, struct tide_buf *out)
{
    export_by_pod(graph, spans, count, instance, add_logs, out);
}
