/* Zipkin's spans in JSON, mapped to those of OpenTelemetry. Source: zipkin-api, zipkin2-api.yaml;
 * OpenTelemetry's specification, "OpenTelemetry to Zipkin Transformation", read backwards. */
#include "batch_private.h"

/* Returns a member, or NULL if it or the object is missing or null. One of another type makes the
 * span invalid, and so does one that hides another. */
static const struct tide_json_value *member(struct tide__traces_batch *batch,
                                            const struct tide_json_value *object, const char *key,
                                            enum tide_json_type type)
{
    const struct tide_json_value *value =
        object == NULL ? NULL : tide_json_member(object, tide_slice_str(key));

    if (value != NULL && value->type != type && value->type != TIDE_JSON_NULL)
        tide__traces_problem(
            batch, type == TIDE_JSON_INTEGER ? "a time, duration or port is not an integer"
                   : type == TIDE_JSON_STRING
                       ? "an id, name, kind, address or annotation is not a string"
                       : "tags and endpoints must be objects, and annotations an array");
    if ((type == TIDE_JSON_OBJECT || type == TIDE_JSON_ARRAY) &&
        tide_json_member_is_shadowed(object, tide_slice_str(key)))
        tide__traces_problem(batch, "it repeats the key of its tags, annotations or an endpoint");
    return tide_json_is(value, type) ? value : NULL;
}

static struct tide_slice text_of(struct tide__traces_batch *batch,
                                 const struct tide_json_value *object, const char *key)
{
    const struct tide_json_value *value = member(batch, object, key, TIDE_JSON_STRING);

    return value == NULL ? TIDE_SLICE("") : value->as.text;
}

static struct tide_trace_id id_of(struct tide__traces_batch *batch,
                                  const struct tide_json_value *span, const char *key,
                                  size_t digits_max)
{
    const struct tide_slice text = text_of(batch, span, key);
    struct tide_trace_id id = {0, 0};

    if (text.len > digits_max || (text.len > 0 && !tide_trace_id_parse(text, &id)))
        tide__traces_problem(batch, "an id is too long, or not hexadecimal");
    return id;
}

static int64_t time_of(struct tide__traces_batch *batch, const struct tide_json_value *object,
                       const char *key)
{
    const struct tide_json_value *us = member(batch, object, key, TIDE_JSON_INTEGER);

    return us == NULL ? 0 : tide__traces_nanoseconds(batch, us->as.integer);
}

/* Adds an attribute, unless it is empty or a tag has its key. */
static void add_attribute(struct tide__traces_batch *batch, const char *key,
                          struct tide_attribute_value value)
{
    struct tide_buf *attributes = &batch->buffers[TIDE__SPAN_ATTRIBUTES];
    struct tide_attribute_value other;

    if ((value.type != TIDE_ATTRIBUTE_STRING || value.bytes.len > 0) &&
        !tide_attribute_find(tide_buf_view(attributes), tide_slice_str(key), &other))
        tide_attribute_pack(attributes, tide_slice_str(key), &value);
}

static struct tide_attribute_value string_of(struct tide_slice text)
{
    return (struct tide_attribute_value){TIDE_ATTRIBUTE_STRING, .bytes = text};
}

static void read_address(struct tide__traces_batch *batch, const struct tide_json_value *endpoint,
                         const char *address_key, const char *port_key)
{
    const struct tide_json_value *port = member(batch, endpoint, "port", TIDE_JSON_INTEGER);

    add_attribute(batch, address_key, string_of(text_of(batch, endpoint, "ipv4")));
    add_attribute(batch, address_key, string_of(text_of(batch, endpoint, "ipv6")));
    if (port != NULL && port->as.integer != 0)
        add_attribute(
            batch, port_key,
            (struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = port->as.integer});
}

/* Tags should be strings, but some clients send other scalars. */
static struct tide_attribute_value value_of(struct tide__traces_batch *batch,
                                            const struct tide_json_value *json)
{
    switch (json->type) {
    case TIDE_JSON_STRING:
        return string_of(json->as.text);
    case TIDE_JSON_BOOL:
        return (struct tide_attribute_value){TIDE_ATTRIBUTE_BOOL, .boolean = json->as.boolean};
    case TIDE_JSON_INTEGER:
        return (struct tide_attribute_value){TIDE_ATTRIBUTE_INT, .integer = json->as.integer};
    case TIDE_JSON_REAL:
        return (struct tide_attribute_value){TIDE_ATTRIBUTE_DOUBLE, .number = json->as.real};
    default:
        if (json->type != TIDE_JSON_NULL)
            tide__traces_problem(batch, "a tag is an array or an object");
        return (struct tide_attribute_value){.type = TIDE_ATTRIBUTE_EMPTY};
    }
}

/* The tag `error` means a failure even if it is empty. Its text is the message. */
static bool set_error(const struct tide_attribute *tag, struct tide_span *span)
{
    const struct tide_attribute_value *value = &tag->value;
    const bool is_text = value->type == TIDE_ATTRIBUTE_STRING;

    if (!tide_slice_eq(tag->key, TIDE_SLICE("error")) ||
        (is_text ? tide_slice_eq(value->bytes, TIDE_SLICE("false"))
                 : value->type != TIDE_ATTRIBUTE_BOOL || !value->boolean))
        return false;
    span->status = TIDE_SPAN_STATUS_ERROR;
    if (is_text && !tide_slice_eq(value->bytes, TIDE_SLICE("true")))
        span->status_message = value->bytes;
    return true;
}

static void read_tags(struct tide__traces_batch *batch, const struct tide_json_value *tags,
                      struct tide_span *span, struct tide_span_scope *scope)
{
    if (tags == NULL)
        return;
    TIDE_JSON_EACH_KEY (key, tags) {
        const struct tide_attribute tag = {key->as.text, value_of(batch, key + 1)};

        if (!set_error(&tag, span) && !tide__traces_set_field(&tag, span, scope))
            tide_attribute_pack(&batch->buffers[TIDE__SPAN_ATTRIBUTES], tag.key, &tag.value);
    }
}

static void read_annotations(struct tide__traces_batch *batch,
                             const struct tide_json_value *annotations, int64_t start_ns)
{
    if (annotations == NULL)
        return;
    TIDE_JSON_EACH_ITEM (annotation, annotations) {
        struct tide_span_event event = {.name = text_of(batch, annotation, "value")};

        event.time_ns = time_of(batch, annotation, "timestamp");
        tide_span_event_pack(&batch->buffers[TIDE__SPAN_EVENTS], start_ns, &event);
    }
}

/* `resource` is that of the span before, or NULL. Returns that of this one. */
static const struct tide_span_resource *read_span(struct tide__traces_batch *batch,
                                                  const struct tide_json_value *json,
                                                  const struct tide_span_resource *resource)
{
    const struct tide_json_value *local = member(batch, json, "localEndpoint", TIDE_JSON_OBJECT);
    const struct tide_json_value *remote = member(batch, json, "remoteEndpoint", TIDE_JSON_OBJECT);
    const struct tide_slice service = text_of(batch, local, "serviceName");
    const struct tide_attribute kind = {TIDE_SLICE("span.kind"),
                                        string_of(text_of(batch, json, "kind"))};
    struct tide_span_scope *scope = tide__bulk_alloc(&batch->base, sizeof(*scope));
    struct tide_span span = {
        .resource = resource, .scope = scope, .name = text_of(batch, json, "name")};
    const struct tide_json_value *duration_us;

    if (resource == NULL || resource->attributes.len == 0 ||
        !tide_slice_eq(resource->service, service)) {
        add_attribute(batch, "service.name", string_of(service));
        span.resource =
            tide__traces_resource(batch, (struct tide_span_resource){.dropped_attributes = 0});
    }
    if (scope == NULL || span.resource == NULL)
        return NULL;
    *scope = (struct tide_span_scope){.dropped_attributes = 0};
    span.id = id_of(batch, json, "id", 16).lo;
    span.parent_id = id_of(batch, json, "parentId", 16).lo;
    span.start_ns = time_of(batch, json, "timestamp");
    duration_us = member(batch, json, "duration", TIDE_JSON_INTEGER);
    if (duration_us != NULL &&
        duration_us->as.integer > 0) /* The sender's clock may have stepped. */
        span.duration_ns = tide__traces_nanoseconds(batch, duration_us->as.integer);
    (void)tide__traces_set_field(&kind, &span, scope);
    read_tags(batch, member(batch, json, "tags", TIDE_JSON_OBJECT), &span, scope);
    add_attribute(batch, "peer.service", string_of(text_of(batch, remote, "serviceName")));
    read_address(batch, local, "network.local.address", "network.local.port");
    read_address(batch, remote, "network.peer.address", "network.peer.port");
    read_annotations(batch, member(batch, json, "annotations", TIDE_JSON_ARRAY), span.start_ns);
    if (tide_json_member(json, TIDE_SLICE("binaryAnnotations")) != NULL)
        tide__traces_problem(batch, "it has the format of Zipkin's API v1, not that of v2");
    tide__traces_span(batch, id_of(batch, json, "traceId", 32), &span);
    return span.resource;
}

void tide__traces_decode_zipkin(struct tide__traces_batch *batch, struct tide_slice body)
{
    struct tide__bulk_batch *base = &batch->base;
    const struct tide_span_resource *resource = NULL;
    const struct tide_json_value *spans = NULL;

    base->time_unit_ns = 1000;
    tide__bulk_fail(base, tide_json_read(base->json, body, &spans, base->diag));
    if (base->err != TIDE_OK)
        return;
    if (!tide_json_is(spans, TIDE_JSON_ARRAY)) {
        tide__bulk_fail(
            base, tide_diag_err(base->diag, TIDE_ERR_INVALID, "the body is not an array of spans"));
        return;
    }
    TIDE_JSON_EACH_ITEM (span, spans)
        if (base->err == TIDE_OK)
            resource = read_span(batch, span, resource);
}
