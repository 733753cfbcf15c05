/* Writes spans as OTLP, in JSON or in protobuf. Each field is named once, with its number and its
 * key. Source: opentelemetry-proto, trace.proto and common.proto. */
#include "traces_private.h"

#include "tide/base/hex.h"
#include "tide/base/mem.h"
#include "tide/base/utf8.h"
#include "tide/codec/protobuf_writer.h"

#include <stdlib.h>

/* The length of a message precedes it, so protobuf cannot be sent from within one. Beyond this
 * size, the spans of a resource continue in another message. */
#define BATCH_BYTES ((size_t)128 << 10)
/* The levels of JSON from one AnyValue to the end of the next one within it. */
#define VALUE_LEVELS 4u

struct writer {
    struct response *response;
    struct tide_buf *out;
    struct tide_json *json; /* NULL: protobuf. */
    enum otlp_encoding encoding;
};

/* ---- The order of spans ---- */

static int compare_numbers(uint32_t a, uint32_t b)
{
    return (a > b) - (a < b);
}

int tide__resource_compare(const struct tide_span_resource *a, const struct tide_span_resource *b)
{
    int order;

    if (a == b)
        return 0;
    order = tide_slice_cmp(a->attributes, b->attributes);
    if (order == 0)
        order = tide_slice_cmp(a->schema_url, b->schema_url);
    return order != 0 ? order : compare_numbers(a->dropped_attributes, b->dropped_attributes);
}

static int compare_scopes(const struct tide_span_scope *a, const struct tide_span_scope *b)
{
    int order;

    if (a == b)
        return 0;
    order = tide_slice_cmp(a->name, b->name);
    if (order == 0)
        order = tide_slice_cmp(a->version, b->version);
    if (order == 0)
        order = tide_slice_cmp(a->attributes, b->attributes);
    if (order == 0)
        order = tide_slice_cmp(a->schema_url, b->schema_url);
    return order != 0 ? order : compare_numbers(a->dropped_attributes, b->dropped_attributes);
}

static int compare_spans(const void *a, const void *b)
{
    const struct tide_span *x = *(const struct tide_span *const *)a;
    const struct tide_span *y = *(const struct tide_span *const *)b;
    int order = tide__resource_compare(x->resource, y->resource);

    if (order == 0)
        order = compare_scopes(x->scope, y->scope);
    return order != 0 ? order : (x > y) - (x < y);
}

const struct tide_span **tide__spans_by_resource(struct response *response,
                                                 const struct tide_trace *trace)
{
    const size_t item_bytes = sizeof(struct tide_span *);
    const struct tide_span **spans = tide_mem_new(trace->span_count * item_bytes);

    if (spans == NULL) {
        response->buf.failed = true;
        return NULL;
    }
    for (size_t i = 0; i < trace->span_count; i++)
        spans[i] = &trace->spans[i];
    qsort(spans, trace->span_count, item_bytes, compare_spans);
    return spans;
}

/* ---- Fields. Unless they are in an AnyValue, zeros and empty ones are left out. ---- */

/* Begins a message. The key is NULL for an item of a repeated field. */
static size_t begin(struct writer *w, uint32_t field, const char *key)
{
    if (w->json == NULL)
        return tide_protobuf_begin(w->out, field);
    if (key != NULL)
        tide_json_key_str(w->json, key);
    tide_json_object_begin(w->json);
    return 0;
}

static void end(struct writer *w, size_t message)
{
    if (w->json == NULL) {
        tide_protobuf_end(w->out, message);
    } else {
        tide_json_object_end(w->json);
        tide__response_flush(w->response);
    }
}

static void begin_repeated(struct writer *w, const char *key)
{
    if (w->json != NULL)
        tide_json_field_array(w->json, key);
}

static void end_repeated(struct writer *w)
{
    if (w->json != NULL)
        tide_json_array_end(w->json);
}

/* Strings of protobuf must be UTF-8. */
static void put_utf8(struct tide_buf *out, uint32_t field, struct tide_slice text)
{
    size_t string;

    if (tide_slice_is_utf8(text)) {
        tide_protobuf_bytes(out, field, text);
        return;
    }
    string = tide_protobuf_begin(out, field);
    for (size_t at = 0; at < text.len;)
        tide_utf8_append(out, tide_utf8_decode(text, &at));
    tide_protobuf_end(out, string);
}

static void put_string(struct writer *w, uint32_t field, const char *key, struct tide_slice text)
{
    if (text.len > 0 && w->json != NULL)
        tide_json_field_string(w->json, key, text);
    else if (text.len > 0)
        put_utf8(w->out, field, text);
}

static void put_count(struct writer *w, uint32_t field, const char *key, uint32_t count)
{
    if (count > 0 && w->json != NULL)
        tide_json_field_u64(w->json, key, count);
    else if (count > 0)
        tide_protobuf_uvarint(w->out, field, count);
}

static void put_enum(struct writer *w, uint32_t field, const char *key, uint8_t value,
                     const char *name)
{
    if (value > 0 && w->encoding == TIDE__OTLP_TEMPO_JSON)
        tide_json_field_str(w->json, key, name);
    else
        put_count(w, field, key, value);
}

static void put_flags(struct writer *w, uint32_t field, uint32_t flags)
{
    if (flags > 0 && w->json == NULL)
        tide_protobuf_fixed32(w->out, field, flags);
    else
        put_count(w, field, "flags", flags);
}

static void put_time(struct writer *w, uint32_t field, const char *key, int64_t ns)
{
    if (w->json != NULL)
        tide__json_field_int64(w->json, key, ns);
    else
        tide_protobuf_fixed64(w->out, field, (uint64_t)ns);
}

/* Writes an id of one or two words. */
static void put_id(struct writer *w, uint32_t field, const char *key, const uint64_t *words,
                   size_t count)
{
    uint8_t bytes[16];
    const struct tide_slice id = {bytes, 8 * count};
    char text[2 * sizeof(bytes) + 1];

    for (size_t i = 0; i < id.len; i++)
        bytes[i] = (uint8_t)(words[i / 8] >> (56 - 8 * (i % 8)));
    if (w->json == NULL) {
        tide_protobuf_bytes(w->out, field, id);
    } else if (w->encoding == TIDE__OTLP_JSON) {
        tide_json_field_str(w->json, key, tide_hex_encode(bytes, id.len, text));
    } else {
        tide_json_key_str(w->json, key);
        tide_attribute_json_bytes(w->json, id);
    }
}

/* Writes the first two fields of a span or a link. */
static void put_ids(struct writer *w, struct tide_trace_id trace_id, uint64_t span_id)
{
    put_id(w, 1, "traceId", (const uint64_t[]){trace_id.hi, trace_id.lo}, 2);
    put_id(w, 2, "spanId", &span_id, 1);
}

/* ---- Attributes ---- */

static void put_key_values(struct writer *w, uint32_t field, const char *key,
                           struct tide_slice attributes);

static void put_scalar_json(struct tide_json *json, const struct tide_attribute_value *value)
{
    static const char *const keys[] = {
        [TIDE_ATTRIBUTE_STRING] = "stringValue", [TIDE_ATTRIBUTE_BOOL] = "boolValue",
        [TIDE_ATTRIBUTE_INT] = "intValue",       [TIDE_ATTRIBUTE_DOUBLE] = "doubleValue",
        [TIDE_ATTRIBUTE_ARRAY] = "stringValue",  [TIDE_ATTRIBUTE_MAP] = "stringValue",
        [TIDE_ATTRIBUTE_BYTES] = "bytesValue"};

    if (value->type == TIDE_ATTRIBUTE_EMPTY)
        return;
    tide_json_key_str(json, keys[value->type]);
    if (value->type == TIDE_ATTRIBUTE_INT)
        tide_attribute_json_int64(json, value->integer);
    else
        tide_attribute_json_flat(json, value);
}

static void put_scalar_protobuf(struct tide_buf *out, const struct tide_attribute_value *value)
{
    if (value->type == TIDE_ATTRIBUTE_STRING)
        put_utf8(out, 1, value->bytes);
    else if (value->type == TIDE_ATTRIBUTE_BOOL)
        tide_protobuf_uvarint(out, 2, value->boolean);
    else if (value->type == TIDE_ATTRIBUTE_INT)
        tide_protobuf_uvarint(out, 3, (uint64_t)value->integer);
    else if (value->type == TIDE_ATTRIBUTE_DOUBLE)
        tide_protobuf_double(out, 4, value->number);
    else if (value->type == TIDE_ATTRIBUTE_BYTES)
        tide_protobuf_bytes(out, 7, value->bytes);
}

/* Writes an AnyValue. Arrays and maps that are too deep for the JSON writer become text. */
static void put_value(struct writer *w, uint32_t field, const char *key,
                      const struct tide_attribute_value *value)
{
    const size_t any = begin(w, field, key);
    const bool may_nest = w->json == NULL || w->json->depth + VALUE_LEVELS < TIDE_JSON_DEPTH_MAX;

    if (may_nest && value->type == TIDE_ATTRIBUTE_ARRAY) {
        const size_t array = begin(w, 5, "arrayValue");
        struct tide_reader items = tide_reader(value->bytes);
        struct tide_attribute_value item;

        begin_repeated(w, "values");
        while (tide_attribute_value_next(&items, &item))
            put_value(w, 1, NULL, &item);
        end_repeated(w);
        end(w, array);
    } else if (may_nest && value->type == TIDE_ATTRIBUTE_MAP) {
        const size_t map = begin(w, 6, "kvlistValue");

        put_key_values(w, 1, "values", value->bytes);
        end(w, map);
    } else if (w->json != NULL) {
        put_scalar_json(w->json, value);
    } else {
        put_scalar_protobuf(w->out, value);
    }
    end(w, any);
}

static void put_key_values(struct writer *w, uint32_t field, const char *key,
                           struct tide_slice attributes)
{
    struct tide_reader reader = tide_reader(attributes);
    struct tide_attribute attribute;

    begin_repeated(w, key);
    while (tide_attribute_next(&reader, &attribute)) {
        const size_t pair = begin(w, field, NULL);

        put_string(w, 1, "key", attribute.key);
        put_value(w, 2, "value", &attribute.value);
        end(w, pair);
    }
    end_repeated(w);
}

/* In all messages, the number of dropped attributes is the field after them. */
static void put_attributes(struct writer *w, uint32_t field, struct tide_slice attributes,
                           uint32_t dropped)
{
    if (attributes.len > 0)
        put_key_values(w, field, "attributes", attributes);
    put_count(w, field + 1, "droppedAttributesCount", dropped);
}

void tide__otlp_write_attributes(struct response *response, const char *key,
                                 struct tide_slice attributes)
{
    put_key_values(&(struct writer){response, &response->buf, &response->json, TIDE__OTLP_JSON}, 0,
                   key, attributes);
}

/* ---- Spans ---- */

static void put_events(struct writer *w, const struct tide_span *span)
{
    struct tide_reader events = tide_reader(span->events);
    struct tide_span_event event;

    begin_repeated(w, "events");
    while (tide_span_event_next(&events, span->start_ns, &event)) {
        const size_t message = begin(w, 11, NULL);

        put_time(w, 1, "timeUnixNano", event.time_ns);
        put_string(w, 2, "name", event.name);
        put_attributes(w, 3, event.attributes, event.dropped_attributes);
        end(w, message);
    }
    end_repeated(w);
}

static void put_links(struct writer *w, const struct tide_span *span)
{
    struct tide_reader links = tide_reader(span->links);
    struct tide_span_link link;

    begin_repeated(w, "links");
    while (tide_span_link_next(&links, &link)) {
        const size_t message = begin(w, 13, NULL);

        put_ids(w, link.trace_id, link.span_id);
        put_string(w, 3, "traceState", link.trace_state);
        put_attributes(w, 4, link.attributes, link.dropped_attributes);
        put_flags(w, 6, link.flags);
        end(w, message);
    }
    end_repeated(w);
}

static void put_span(struct writer *w, struct tide_trace_id trace_id, const struct tide_span *span)
{
    const size_t message = begin(w, 2, NULL);
    size_t status;

    put_ids(w, trace_id, span->id);
    put_string(w, 3, "traceState", span->trace_state);
    if (span->parent_id != 0)
        put_id(w, 4, "parentSpanId", &span->parent_id, 1);
    put_string(w, 5, "name", span->name);
    put_enum(w, 6, "kind", span->kind, tide__span_kind_otlp_name(span->kind));
    put_time(w, 7, "startTimeUnixNano", span->start_ns);
    put_time(w, 8, "endTimeUnixNano", span->start_ns + span->duration_ns);
    put_attributes(w, 9, span->attributes, span->dropped_attributes);
    if (span->events.len > 0)
        put_events(w, span);
    put_count(w, 12, "droppedEventsCount", span->dropped_events);
    if (span->links.len > 0)
        put_links(w, span);
    put_count(w, 14, "droppedLinksCount", span->dropped_links);
    /* Grafana needs the status, the scope and the resource even if they are empty. */
    status = begin(w, 15, "status");
    put_string(w, 2, "message", span->status_message);
    put_enum(w, 3, "code", span->status,
             span->status == TIDE_SPAN_STATUS_OK ? "STATUS_CODE_OK" : "STATUS_CODE_ERROR");
    end(w, status);
    put_flags(w, 16, span->flags);
    end(w, message);
}

/* ---- Scopes and resources ---- */

/* The spans that are left to write, in the order of tide__spans_by_resource(). */
struct cursor {
    struct tide_trace_id trace_id;
    const struct tide_span **next, **end;
    size_t batch_end; /* For protobuf, the current batch ends here in the buffer. */
};

/* Returns whether the next span belongs into the ResourceSpans of an earlier one. */
static bool continues(const struct writer *w, const struct cursor *c, const struct tide_span *first)
{
    return c->next < c->end && w->response->err == TIDE_OK &&
           (w->json != NULL || w->out->len < c->batch_end) &&
           tide__resource_compare((*c->next)->resource, first->resource) == 0;
}

static void put_scope_spans(struct writer *w, struct cursor *c)
{
    const struct tide_span *first = *c->next;
    const struct tide_span_scope *scope = first->scope;
    const size_t message = begin(w, 2, NULL), header = begin(w, 1, "scope");

    put_string(w, 1, "name", scope->name);
    put_string(w, 2, "version", scope->version);
    put_attributes(w, 3, scope->attributes, scope->dropped_attributes);
    end(w, header);
    begin_repeated(w, "spans");
    do
        put_span(w, c->trace_id, *c->next++);
    while (continues(w, c, first) && compare_scopes((*c->next)->scope, scope) == 0);
    end_repeated(w);
    put_string(w, 3, "schemaUrl", scope->schema_url);
    end(w, message);
}

static void put_resource(struct writer *w, const struct tide_span_resource *resource)
{
    const size_t message = begin(w, 1, "resource");
    struct tide_buf named = {0};

    /* Grafana's data source for Tempo drops the spans of a resource without attributes. */
    if (resource->attributes.len == 0 && w->encoding != TIDE__OTLP_JSON)
        tide_attribute_pack(&named, TIDE_SLICE("service.name"),
                            &(struct tide_attribute_value){.type = TIDE_ATTRIBUTE_STRING,
                                                           .bytes = resource->service});
    put_attributes(w, 1, named.len > 0 ? tide_buf_view(&named) : resource->attributes,
                   resource->dropped_attributes);
    w->out->failed |= named.failed;
    tide_buf_deinit(&named);
    end(w, message);
}

static void put_resource_spans(struct writer *w, struct cursor *c)
{
    const struct tide_span *first = *c->next;
    const size_t message = begin(w, 1, NULL);

    put_resource(w, first->resource);
    c->batch_end = w->out->len + BATCH_BYTES + first->scope->attributes.len;
    begin_repeated(w, "scopeSpans");
    do
        put_scope_spans(w, c);
    while (continues(w, c, first));
    end_repeated(w);
    put_string(w, 3, "schemaUrl", first->resource->schema_url);
    end(w, message);
}

void tide__otlp_write(struct response *response, enum otlp_encoding encoding,
                      const struct tide_trace *trace)
{
    const bool is_wrapped = encoding == TIDE__OTLP_PROTOBUF_V2;
    const bool is_json = !is_wrapped && encoding != TIDE__OTLP_PROTOBUF;
    struct writer w = {response, &response->buf, is_json ? &response->json : NULL, encoding};
    const struct tide_span **spans = tide__spans_by_resource(response, trace);
    struct cursor c = {.trace_id = trace->id};

    if (spans == NULL)
        return;
    c.next = spans;
    c.end = spans + trace->span_count;
    while (c.next < c.end && response->err == TIDE_OK) {
        /* Readers of protobuf merge a message field that is repeated. */
        const size_t wrapper = is_wrapped ? begin(&w, 1, NULL) : 0;

        do
            put_resource_spans(&w, &c);
        while (is_wrapped && c.next < c.end && w.out->len < BATCH_BYTES);
        if (is_wrapped)
            end(&w, wrapper);
        tide__response_flush(response);
    }
    tide_mem_free(spans);
}
