/* Jaeger's spans, mapped to those of OpenTelemetry as the Collector's Jaeger receiver maps them.
 * Source: jaeger-idl, thrift/agent.thrift and jaeger.thrift; OpenTelemetry's specification,
 * "OpenTelemetry to Jaeger Transformation", read backwards. */
#include "batch_private.h"

#include "thrift_private.h"

#include "tide/base/number.h"

#include <strings.h>

enum { ARGUMENT_BATCH = 1, ARGUMENT_FIELDS };
enum { BATCH_PROCESS = 1, BATCH_SPANS, BATCH_FIELDS };
enum { PROCESS_SERVICE = 1, PROCESS_TAGS, PROCESS_FIELDS };
enum {
    TRACE_ID_LOW = 1,
    TRACE_ID_HIGH,
    SPAN_ID,
    PARENT_ID,
    NAME,
    REFERENCES,
    START_US = 8,
    DURATION_US,
    TAGS,
    LOGS,
    SPAN_FIELDS
};
enum { REF_TYPE = 1, REF_TRACE_ID_LOW, REF_TRACE_ID_HIGH, REF_SPAN_ID, REF_FIELDS };
enum { LOG_TIME_US = 1, LOG_TAGS, LOG_FIELDS };
enum { TAG_KEY = 1, TAG_TYPE, TAG_STRING, TAG_DOUBLE, TAG_BOOL, TAG_LONG, TAG_BINARY, TAG_FIELDS };
#define CHILD_OF 0

/* ---- Tags ---- */

static bool next_tag(struct tide__thrift_value *tags, struct tide_attribute *out)
{
    struct tide__thrift_value tag[TAG_FIELDS];
    struct tide_attribute_value *value = &out->value;

    if (!tide__thrift_next(tags, tag, TAG_FIELDS))
        return false;
    out->key = tag[TAG_KEY].text;
    switch (tag[TAG_TYPE].integer) { /* The types are in the order of their fields. */
    case 0:
        *value =
            (struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = tag[TAG_STRING].text};
        break;
    case TAG_DOUBLE - TAG_STRING:
        *value =
            (struct tide_attribute_value){TIDE_ATTRIBUTE_DOUBLE, .number = tag[TAG_DOUBLE].number};
        break;
    case TAG_BOOL - TAG_STRING:
        *value = (struct tide_attribute_value){TIDE_ATTRIBUTE_BOOL,
                                               .boolean = tag[TAG_BOOL].integer != 0};
        break;
    case TAG_LONG - TAG_STRING:
        *value =
            (struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = tag[TAG_LONG].integer};
        break;
    case TAG_BINARY - TAG_STRING:
        *value = (struct tide_attribute_value){TIDE_ATTRIBUTE_BYTES, .bytes = tag[TAG_BINARY].text};
        break;
    default:
        *value = (struct tide_attribute_value){.type = TIDE_ATTRIBUTE_EMPTY};
    }
    return true;
}

static void pack_string(struct tide_buf *out, struct tide_slice key, struct tide_slice text)
{
    tide_attribute_pack(out, key,
                        &(struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = text});
}

static bool is_key(const struct tide_attribute *tag, const char *key)
{
    return tide_slice_eq(tag->key, tide_slice_str(key));
}

static bool has_tag(struct tide__thrift_value tags, const char *key)
{
    struct tide_attribute tag;

    while (next_tag(&tags, &tag))
        if (is_key(&tag, key))
            return true;
    return false;
}

/* Gets the value of a tag that has this key and is a string. Returns false for other tags. */
static bool get_string(const struct tide_attribute *tag, const char *key, struct tide_slice *out)
{
    if (tag->value.type != TIDE_ATTRIBUTE_STRING || !is_key(tag, key))
        return false;
    *out = tag->value.bytes;
    return true;
}

/* Does the same for a count or a code. JavaScript sends them as doubles, and others as strings. */
static bool get_count(const struct tide_attribute *tag, const char *key, uint32_t *out)
{
    const struct tide_attribute_value *value = &tag->value;
    double number = -1;

    if (!is_key(tag, key) ||
        (value->type == TIDE_ATTRIBUTE_STRING && !tide_number_parse(value->bytes, &number)))
        return false;
    if (value->type == TIDE_ATTRIBUTE_INT || value->type == TIDE_ATTRIBUTE_DOUBLE)
        number = value->type == TIDE_ATTRIBUTE_INT ? (double)value->integer : value->number;
    if (!(number >= 0 && number <= UINT32_MAX))
        return false;
    *out = (uint32_t)number;
    return true;
}

/* Does the same for one of `names`, in any case, and gets its position from 1 on. */
static bool get_choice(const struct tide_attribute *tag, const char *key, const char *const *names,
                       uint8_t *out)
{
    struct tide_slice text;

    if (!get_string(tag, key, &text))
        return false;
    for (uint8_t i = 0; names[i] != NULL; i++) {
        if (text.len == strlen(names[i]) &&
            strncasecmp((const char *)text.ptr, names[i], text.len) == 0) {
            *out = (uint8_t)(i + 1);
            return true;
        }
    }
    return false;
}

bool tide__traces_set_field(const struct tide_attribute *tag, struct tide_span *span,
                            struct tide_span_scope *scope)
{
    static const char *const kinds[] = {"internal", "server",   "client",
                                        "producer", "consumer", NULL};
    static const char *const codes[] = {"ok", "error", NULL};

    return get_choice(tag, "span.kind", kinds, &span->kind) ||
           get_choice(tag, "otel.status_code", codes, &span->status) ||
           get_string(tag, "otel.status_description", &span->status_message) ||
           get_string(tag, "w3c.tracestate", &span->trace_state) ||
           get_string(tag, "otel.scope.name", &scope->name) ||
           get_string(tag, "otel.scope.version", &scope->version) ||
           get_string(tag, "otel.library.name", &scope->name) ||
           get_string(tag, "otel.library.version", &scope->version) ||
           get_count(tag, "otel.dropped_attributes_count", &span->dropped_attributes) ||
           get_count(tag, "otel.dropped_events_count", &span->dropped_events) ||
           get_count(tag, "otel.dropped_links_count", &span->dropped_links);
}

static void read_tags(struct tide__traces_batch *batch, struct tide__thrift_value tags,
                      struct tide_span *span, struct tide_span_scope *scope)
{
    struct tide_attribute tag;
    uint32_t http_status = 0;
    bool is_error = false;

    while (next_tag(&tags, &tag)) {
        (void)get_count(&tag, "http.status_code", &http_status);
        if (tag.value.type == TIDE_ATTRIBUTE_BOOL && tag.value.boolean && is_key(&tag, "error"))
            is_error = true;
        else if (!tide__traces_set_field(&tag, span, scope))
            tide_attribute_pack(&batch->buffers[TIDE__SPAN_ATTRIBUTES], tag.key, &tag.value);
    }
    /* A 4xx is not the fault of the server. */
    if (is_error || (span->status == TIDE_SPAN_STATUS_UNSET &&
                     http_status >= (span->kind == TIDE_SPAN_KIND_SERVER ? 500u : 400u)))
        span->status = TIDE_SPAN_STATUS_ERROR;
}

/* ---- Spans ---- */

int64_t tide__traces_nanoseconds(struct tide__traces_batch *batch, int64_t us)
{
    if (us >= 0 && us <= INT64_MAX / 1000)
        return us * 1000;
    tide__traces_problem(batch, "a time is before 1970 or after the year 2262");
    return 0;
}

/* A log becomes an event, whose name is the field `event`. OpenTelemetry's exporter for Python
 * calls that field `message`. */
static void read_logs(struct tide__traces_batch *batch, struct tide__thrift_value logs,
                      int64_t start_ns)
{
    struct tide_buf *attributes = &batch->buffers[TIDE__ITEM_ATTRIBUTES];
    struct tide__thrift_value log[LOG_FIELDS];

    while (tide__thrift_next(&logs, log, LOG_FIELDS)) {
        const bool has_event = has_tag(log[LOG_TAGS], "event");
        struct tide_span_event event = {
            .time_ns = tide__traces_nanoseconds(batch, log[LOG_TIME_US].integer)};
        struct tide_attribute tag;

        while (next_tag(&log[LOG_TAGS], &tag)) {
            if (!has_event) /* It also stays an attribute, which is how other clients mean it. */
                (void)get_string(&tag, "message", &event.name);
            if ((event.name.len > 0 || !get_string(&tag, "event", &event.name)) &&
                !get_count(&tag, "otel.event.dropped_attributes_count", &event.dropped_attributes))
                tide_attribute_pack(attributes, tag.key, &tag.value);
        }
        event.attributes = tide__bulk_take(&batch->base, attributes);
        tide_span_event_pack(&batch->buffers[TIDE__SPAN_EVENTS], start_ns, &event);
    }
}

/* A reference becomes a link, unless it names the parent. */
static void read_references(struct tide__traces_batch *batch, struct tide__thrift_value references,
                            struct tide_trace_id trace_id, struct tide_span *span)
{
    struct tide_buf *attributes = &batch->buffers[TIDE__ITEM_ATTRIBUTES];
    struct tide__thrift_value reference[REF_FIELDS];

    while (tide__thrift_next(&references, reference, REF_FIELDS)) {
        const bool is_child = reference[REF_TYPE].integer == CHILD_OF;
        struct tide_span_link link = {.trace_id = {(uint64_t)reference[REF_TRACE_ID_HIGH].integer,
                                                   (uint64_t)reference[REF_TRACE_ID_LOW].integer},
                                      .span_id = (uint64_t)reference[REF_SPAN_ID].integer};

        if (is_child && tide_trace_id_eq(link.trace_id, trace_id) &&
            (span->parent_id == 0 || span->parent_id == link.span_id)) {
            span->parent_id = link.span_id;
            continue;
        }
        pack_string(attributes, TIDE_SLICE("opentracing.ref_type"),
                    is_child ? TIDE_SLICE("child_of") : TIDE_SLICE("follows_from"));
        link.attributes = tide__bulk_take(&batch->base, attributes);
        tide_span_link_pack(&batch->buffers[TIDE__SPAN_LINKS], &link);
    }
}

static void read_span(struct tide__traces_batch *batch, const struct tide__thrift_value *fields,
                      const struct tide_span_resource *resource)
{
    const struct tide_trace_id trace_id = {(uint64_t)fields[TRACE_ID_HIGH].integer,
                                           (uint64_t)fields[TRACE_ID_LOW].integer};
    struct tide_span_scope *scope = tide__bulk_alloc(&batch->base, sizeof(*scope));
    struct tide_span span = {.id = (uint64_t)fields[SPAN_ID].integer,
                             .parent_id = (uint64_t)fields[PARENT_ID].integer,
                             .start_ns = tide__traces_nanoseconds(batch, fields[START_US].integer),
                             .resource = resource,
                             .scope = scope,
                             .name = fields[NAME].text};

    if (scope == NULL)
        return;
    *scope = (struct tide_span_scope){.dropped_attributes = 0};
    if (fields[DURATION_US].integer > 0)
        span.duration_ns = tide__traces_nanoseconds(batch, fields[DURATION_US].integer);
    read_tags(batch, fields[TAGS], &span, scope);
    read_logs(batch, fields[LOGS], span.start_ns);
    read_references(batch, fields[REFERENCES], trace_id, &span);
    tide__traces_span(batch, trace_id, &span);
}

/* ---- Datagrams ---- */

static const struct tide_span_resource *read_process(struct tide__traces_batch *batch,
                                                     struct tide__thrift_value process)
{
    struct tide_buf *attributes = &batch->buffers[TIDE__SPAN_ATTRIBUTES];
    struct tide__thrift_value fields[PROCESS_FIELDS];
    struct tide_attribute tag;
    bool has_service, has_host;

    (void)tide__thrift_next(&process, fields, PROCESS_FIELDS);
    has_service = fields[PROCESS_SERVICE].text.len > 0;
    has_host = has_tag(fields[PROCESS_TAGS], "host.name");
    if (has_service)
        pack_string(attributes, TIDE_SLICE("service.name"), fields[PROCESS_SERVICE].text);
    while (next_tag(&fields[PROCESS_TAGS], &tag))
        if (!has_service || !is_key(&tag, "service.name"))
            tide_attribute_pack(attributes,
                                !has_host && is_key(&tag, "hostname") ? TIDE_SLICE("host.name")
                                                                      : tag.key,
                                &tag.value);
    return tide__traces_resource(batch, (struct tide_span_resource){.dropped_attributes = 0});
}

static void reject_datagram(struct tide__bulk_outcome *outcome, const char *why)
{
    outcome->client_errors.counts[TIDE__CLIENT_ERROR_REQUEST_INVALID]++;
    outcome->client_errors.rejected[TIDE__CLIENT_ERROR_REQUEST_INVALID]++;
    if (outcome->rejected++ == 0)
        tide_diag_set(&outcome->first, "a datagram %s", why);
}

static void read_datagram(struct tide__traces_batch *batch, struct tide_slice datagram)
{
    struct tide__thrift_value call, arguments[ARGUMENT_FIELDS], fields[BATCH_FIELDS],
        span[SPAN_FIELDS];
    const struct tide_span_resource *resource;
    struct tide_slice method;

    if (!tide__thrift_message(datagram, &method, &call)) {
        reject_datagram(batch->base.outcome,
                        "is not a message in Thrift's compact or binary protocol");
        return;
    }
    if (!tide_slice_eq(method, TIDE_SLICE("emitBatch"))) {
        reject_datagram(batch->base.outcome, "calls another method than emitBatch");
        return;
    }
    (void)tide__thrift_next(&call, arguments, ARGUMENT_FIELDS);
    (void)tide__thrift_next(&arguments[ARGUMENT_BATCH], fields, BATCH_FIELDS);
    resource = read_process(batch, fields[BATCH_PROCESS]);
    while (batch->base.err == TIDE_OK && tide__thrift_next(&fields[BATCH_SPANS], span, SPAN_FIELDS))
        read_span(batch, span, resource);
}

void tide__traces_decode_jaeger(struct tide__traces_batch *batch, struct tide_slice body)
{
    struct tide_reader datagrams = tide_reader(body);

    batch->base.time_unit_ns = 1000;
    while (datagrams.rest.len > 0 && batch->base.err == TIDE_OK)
        read_datagram(batch, tide_get_bytes(&datagrams));
}
