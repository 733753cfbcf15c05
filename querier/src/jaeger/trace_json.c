/* Writes a trace in Jaeger's own model. Source: OpenTelemetry's specification, "Transformation to
 * Jaeger" and "Transformation to non-OTLP Formats". */
#include "jaeger_private.h"

#include "tide/base/mem.h"
#include "tide/traceql/evaluator.h"

#include <stdio.h>

#define NS_PER_US 1000

/* ---- Tags ---- */

static void write_tag(struct response *response, struct tide_slice key,
                      const struct tide_attribute_value *value)
{
    static const char *const types[] = {
        [TIDE_ATTRIBUTE_EMPTY] = "string",   [TIDE_ATTRIBUTE_STRING] = "string",
        [TIDE_ATTRIBUTE_BOOL] = "bool",      [TIDE_ATTRIBUTE_INT] = "int64",
        [TIDE_ATTRIBUTE_DOUBLE] = "float64", [TIDE_ATTRIBUTE_ARRAY] = "string",
        [TIDE_ATTRIBUTE_MAP] = "string",     [TIDE_ATTRIBUTE_BYTES] = "binary"};
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide_json_field_string(json, "key", key);
    tide_json_field_str(json, "type", types[value->type]);
    tide_json_key_str(json, "value");
    tide_attribute_json_flat(json, value);
    tide_json_object_end(json);
    tide__response_flush(response);
}

/* Writes attributes, without those whose key is `except`, if that is not NULL. */
static void write_attributes(struct response *response, struct tide_slice attributes,
                             const char *except)
{
    struct tide_reader reader = tide_reader(attributes);
    struct tide_attribute attribute;

    while (tide_attribute_next(&reader, &attribute))
        if (except == NULL || !tide_slice_eq(attribute.key, tide_slice_str(except)))
            write_tag(response, attribute.key, &attribute.value);
}

/* Writes a field of OTLP as a tag, unless it is empty or one of the attributes has its key. */
static void write_field(struct response *response, struct tide_slice attributes, const char *key,
                        struct tide_slice text)
{
    struct tide_attribute_value other;

    if (text.len > 0 && !tide_attribute_find(attributes, tide_slice_str(key), &other))
        write_tag(response, tide_slice_str(key),
                  &(struct tide_attribute_value){.type = TIDE_ATTRIBUTE_STRING, .bytes = text});
}

static void write_span_tags(struct response *response, const struct tide_span *span)
{
    const bool is_error = span->status == TIDE_SPAN_STATUS_ERROR;
    const struct tide_slice own = span->attributes;

    tide_json_field_array(&response->json, "tags");
    write_attributes(response, own, is_error ? "error" : NULL);
    if (span->kind != TIDE_SPAN_KIND_UNSPECIFIED)
        write_field(response, own, "span.kind", tide_slice_str(tide__span_kind_name(span->kind)));
    if (is_error)
        write_tag(response, TIDE_SLICE("error"),
                  &(struct tide_attribute_value){.type = TIDE_ATTRIBUTE_BOOL, .boolean = true});
    if (span->status != TIDE_SPAN_STATUS_UNSET)
        write_field(response, own, "otel.status_code", tide_slice_str(is_error ? "ERROR" : "OK"));
    write_field(response, own, "otel.status_description", span->status_message);
    write_field(response, own, "otel.scope.name", span->scope->name);
    write_field(response, own, "otel.scope.version", span->scope->version);
    write_field(response, own, "w3c.tracestate", span->trace_state);
    write_attributes(response, span->scope->attributes, NULL);
    tide_json_array_end(&response->json);
}

/* ---- Spans ---- */

static void write_reference(struct response *response, bool is_child_of,
                            struct tide_trace_id trace_id, uint64_t span_id)
{
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide_json_field_str(json, "refType", is_child_of ? "CHILD_OF" : "FOLLOWS_FROM");
    tide__json_trace_id(json, "traceID", trace_id, false);
    tide__json_span_id(json, "spanID", span_id);
    tide_json_object_end(json);
    tide__response_flush(response);
}

static bool is_child_of(const struct tide_span_link *link)
{
    struct tide_attribute_value type;

    return tide_attribute_find(link->attributes, TIDE_SLICE("opentracing.ref_type"), &type) &&
           type.type == TIDE_ATTRIBUTE_STRING && tide_slice_eq(type.bytes, TIDE_SLICE("child_of"));
}

static void write_references(struct response *response, struct tide_trace_id trace_id,
                             const struct tide_span *span, uint64_t parent_id)
{
    struct tide_reader links = tide_reader(span->links);
    struct tide_span_link link;

    tide_json_field_array(&response->json, "references");
    if (parent_id != 0)
        write_reference(response, true, trace_id, parent_id);
    while (tide_span_link_next(&links, &link))
        if (!tide_trace_id_eq(link.trace_id, trace_id) || link.span_id != span->parent_id)
            write_reference(response, is_child_of(&link), link.trace_id, link.span_id);
    tide_json_array_end(&response->json);
}

static void write_logs(struct response *response, const struct tide_span *span)
{
    struct tide_json *json = &response->json;
    struct tide_reader events = tide_reader(span->events);
    struct tide_span_event event;

    tide_json_field_array(json, "logs");
    while (tide_span_event_next(&events, span->start_ns, &event)) {
        tide_json_object_begin(json);
        tide_json_field_i64(json, "timestamp", event.time_ns / NS_PER_US);
        tide_json_field_array(json, "fields");
        write_field(response, event.attributes, "event", event.name);
        write_attributes(response, event.attributes, NULL);
        tide_json_array_end(json);
        tide_json_object_end(json);
        tide__response_flush(response);
    }
    tide_json_array_end(json);
}

static void write_warnings(struct response *response, const struct tide_trace *trace)
{
    const char *why = tide__trace_why_partial(response->call, trace);

    if (why == NULL)
        return;
    tide_json_field_array(&response->json, "warnings");
    tide_json_str(&response->json, why);
    tide_json_array_end(&response->json);
}

/* Jaeger's page needs distinct ids, so a server that shares that of its client gets another. */
static uint64_t shown_id(const struct tide_trace *trace, const uint32_t *parents, size_t index)
{
    const struct tide_span *span = &trace->spans[index];
    const uint64_t identity[] = {span->id, (uint64_t)span->start_ns, (uint64_t)span->duration_ns};

    if (span->kind != TIDE_SPAN_KIND_SERVER || parents[index] == TIDE_TRACEQL_NO_SPAN ||
        trace->spans[parents[index]].id != span->id)
        return span->id;
    return tide_hash64(span->resource->service, tide_hash64(TIDE_MAP_KEY(identity), 0)) | 1;
}

static void write_span(struct response *response, const struct tide_trace *trace,
                       const uint32_t *parents, const struct tide_span *span, const char *process)
{
    const size_t index = (size_t)(span - trace->spans);
    struct tide_json *json = &response->json;

    tide_json_object_begin(json);
    tide__json_trace_id(json, "traceID", trace->id, false);
    tide__json_span_id(json, "spanID", shown_id(trace, parents, index));
    tide_json_field_string(json, "operationName", span->name);
    write_references(response, trace->id, span,
                     parents[index] == TIDE_TRACEQL_NO_SPAN
                         ? span->parent_id
                         : shown_id(trace, parents, parents[index]));
    tide_json_field_i64(json, "startTime", span->start_ns / NS_PER_US);
    tide_json_field_i64(json, "duration", span->duration_ns / NS_PER_US);
    write_span_tags(response, span);
    write_logs(response, span);
    tide_json_field_str(json, "processID", process);
    /* Jaeger's page shows the warnings of spans, and not those of the trace. */
    if (span == trace->spans)
        write_warnings(response, trace);
    tide_json_object_end(json);
    tide__response_flush(response);
}

/* ---- Traces ---- */

/* Numbers the resources of sorted spans. */
struct process {
    size_t number;
    char id[24];
};

/* Returns whether spans[i] has another resource than the one before, and then advances the id. */
static bool next_process(const struct tide_span **spans, size_t i, struct process *process)
{
    if (i > 0 && tide__resource_compare(spans[i - 1]->resource, spans[i]->resource) == 0)
        return false;
    process->number = i == 0 ? 1 : process->number + 1;
    (void)snprintf(process->id, sizeof(process->id), "p%zu", process->number);
    return true;
}

static void write_trace(struct response *response, const struct tide_trace *trace,
                        const uint32_t *parents)
{
    const struct tide_span **spans = tide__spans_by_resource(response, trace);
    struct tide_json *json = &response->json;
    struct process process = {0};

    if (spans == NULL)
        return;
    tide_json_object_begin(json);
    tide__json_trace_id(json, "traceID", trace->id, false);
    tide_json_field_array(json, "spans");
    for (size_t i = 0; i < trace->span_count && response->err == TIDE_OK; i++) {
        (void)next_process(spans, i, &process);
        write_span(response, trace, parents, spans[i], process.id);
    }
    tide_json_array_end(json);
    tide_json_field_object(json, "processes");
    for (size_t i = 0; i < trace->span_count && response->err == TIDE_OK; i++) {
        if (!next_process(spans, i, &process))
            continue;
        tide_json_field_object(json, process.id);
        tide_json_field_string(json, "serviceName", spans[i]->resource->service);
        tide_json_field_array(json, "tags");
        write_attributes(response, spans[i]->resource->attributes, "service.name");
        tide_json_array_end(json);
        tide_json_object_end(json);
    }
    tide_json_object_end(json);
    write_warnings(response, trace);
    tide_json_object_end(json);
    tide_mem_free(spans);
}

void tide__jaeger_write_trace(struct response *response, const struct tide_trace *trace)
{
    struct tide_query_limits limits = {.deadline_mono_ms = 0}; /* The response has begun. */
    struct tide_traceql_evaluator *evaluator = NULL;
    const uint32_t *parents = NULL;

    if (tide_traceql_evaluator_new(&limits, &evaluator) == TIDE_OK) {
        tide_traceql_load(evaluator, trace);
        parents = tide_traceql_parents(evaluator);
    }
    if (parents != NULL)
        write_trace(response, trace, parents);
    else
        response->json.out->failed = true;
    tide_traceql_evaluator_free(evaluator);
}
