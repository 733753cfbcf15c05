/* Simulated spans and their log lines in OTLP, with the attributes of OpenTelemetry's semantic
 * conventions. */
#include "tide/loadgen/service_graph.h"

#include "tide/codec/protobuf_writer.h"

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

static void add_span_attributes(const struct tide_service_graph *graph,
                                const struct tide_simulated_span *span, struct tide_buf *out)
{
    const struct tide_service_operation *operation = span->operation;
    char text[TEXT_BYTES_MAX];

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
    if (span->parent_id != 0)
        return;
    (void)snprintf(text, sizeof(text), "%016llx", (unsigned long long)span->id);
    add_text(out, OF_SPAN, "request.id", text);
    (void)snprintf(text, sizeof(text), "user-%u", (unsigned)((span->id >> 24) % 5000));
    add_text(out, OF_SPAN, "user.id", text);
}

static void add_id(struct tide_buf *out, uint32_t field, const uint64_t *words, size_t count)
{
    uint8_t bytes[16];

    for (size_t i = 0; i < 8 * count; i++)
        bytes[i] = (uint8_t)(words[i / 8] >> (56 - 8 * (i % 8)));
    tide_protobuf_bytes(out, field, (struct tide_slice){bytes, 8 * count});
}

static void add_error(const struct tide_simulated_span *span, struct tide_buf *out)
{
    size_t message;

    if (span->is_cause) {
        message = tide_protobuf_begin(out, 11);
        tide_protobuf_fixed64(out, 1, (uint64_t)(span->start_ns + span->duration_ns));
        tide_protobuf_bytes(out, 2, TIDE_SLICE("exception"));
        add_text(out, OF_EVENT, "exception.message", span->error);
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
        add_error(span, out);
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

static void add_resource(const struct tide_service_graph *graph, uint32_t index, uint32_t instance,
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
    tide_protobuf_end(out, message);
}

static int by_service(const void *a, const void *b)
{
    const struct tide_simulated_span *x = a, *y = b;

    if (x->service != y->service)
        return x->service < y->service ? -1 : 1;
    return (x->start_ns > y->start_ns) - (x->start_ns < y->start_ns);
}

/* Requests of traces and of logs have the same fields around their records. */
static void export_by_service(const struct tide_service_graph *graph,
                              struct tide_simulated_span *spans, size_t count, uint32_t instance,
                              void (*add_records)(const struct tide_service_graph *,
                                                  const struct tide_simulated_span *,
                                                  struct tide_buf *),
                              struct tide_buf *out)
{
    tide_sort(spans, count, sizeof(*spans), by_service);
    for (size_t i = 0; i < count;) {
        const uint32_t service = spans[i].service;
        const size_t resource_spans = tide_protobuf_begin(out, 1);
        size_t scope_spans, scope;

        add_resource(graph, service, instance, out);
        scope_spans = tide_protobuf_begin(out, 2);
        scope = tide_protobuf_begin(out, 1);
        tide_protobuf_bytes(out, 1, TIDE_SLICE("tidemark/loadgen"));
        tide_protobuf_end(out, scope);
        while (i < count && spans[i].service == service)
            add_records(graph, &spans[i++], out);
        tide_protobuf_end(out, scope_spans);
        tide_protobuf_end(out, resource_spans);
    }
}

void tide_service_graph_export(const struct tide_service_graph *graph,
                               struct tide_simulated_span *spans, size_t count, uint32_t instance,
                               struct tide_buf *out)
{
    export_by_service(graph, spans, count, instance, add_span, out);
}

void tide_service_graph_export_logs(const struct tide_service_graph *graph,
                                    struct tide_simulated_span *spans, size_t count,
                                    uint32_t instance, struct tide_buf *out)
{
    export_by_service(graph, spans, count, instance, add_logs, out);
}
