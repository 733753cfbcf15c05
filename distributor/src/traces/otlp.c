/* OpenTelemetry's spans, with all their fields. Source: opentelemetry-proto, trace/v1/trace.proto
 * and common/v1/common.proto. */
#include "batch_private.h"

#include "otlp/json_private.h"

#include "tide/base/binary.h"

enum { ANY_STRING = 1, ANY_BOOL, ANY_INT, ANY_DOUBLE, ANY_ARRAY, ANY_MAP, ANY_BYTES };
enum { KEY = 1, VALUE };
enum { EVENT_TIME = 1, EVENT_NAME, EVENT_ATTRIBUTES, EVENT_DROPPED, EVENT_FIELDS };
enum {
    LINK_TRACE_ID = 1,
    LINK_SPAN_ID,
    LINK_STATE,
    LINK_ATTRIBUTES,
    LINK_DROPPED,
    LINK_FLAGS,
    LINK_FIELDS
};
enum { STATUS_MESSAGE = 2, STATUS_CODE, STATUS_FIELDS };
enum {
    TRACE_ID = 1,
    SPAN_ID,
    TRACE_STATE,
    PARENT_ID,
    NAME,
    KIND,
    START,
    END,
    ATTRIBUTES,
    DROPPED_ATTRIBUTES,
    EVENTS,
    DROPPED_EVENTS,
    LINKS,
    DROPPED_LINKS,
    STATUS,
    FLAGS
};
enum { RESOURCE_ATTRIBUTES = 1, RESOURCE_DROPPED, RESOURCE_FIELDS };
enum { SCOPE_NAME = 1, SCOPE_VERSION, SCOPE_ATTRIBUTES, SCOPE_DROPPED, SCOPE_FIELDS };
/* ResourceSpans and ScopeSpans have the same form: a resource or scope, a list and a URL. */
enum { GROUP_HEAD = 1, GROUP_ITEMS, GROUP_SCHEMA_URL, GROUP_FIELDS };

/* ---- Attributes ---- */

static void pack_attribute(struct tide__traces_batch *batch, struct tide_slice key_value,
                           unsigned depth, struct tide_buf *out);
static void pack_value(struct tide__traces_batch *batch, struct tide_slice any_value,
                       unsigned depth, struct tide_buf *out);

/* Returns the packed content of an ArrayValue or a KeyValueList, until the next one of this depth.
 */
static struct tide_slice pack_nested(struct tide__traces_batch *batch,
                                     const struct tide__bulk_field *nested, unsigned depth)
{
    struct tide_wire message = tide_wire_of(nested->bytes);
    struct tide__bulk_field field;
    struct tide_buf *items;

    if (depth == TIDE_ATTRIBUTE_DEPTH_MAX) {
        tide__traces_problem(batch, "an attribute has more than 16 levels of arrays and maps");
        return (struct tide_slice){NULL, 0};
    }
    items = &batch->buffers[TIDE__NESTED_VALUES + depth];
    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 1)
            (nested->number == ANY_MAP ? pack_attribute : pack_value)(batch, field.bytes, depth + 1,
                                                                      items);
    return tide__bulk_take(&batch->base, items);
}

static void pack_value(struct tide__traces_batch *batch, struct tide_slice any_value,
                       unsigned depth, struct tide_buf *out)
{
    static const enum tide_attribute_type types[] = {
        [ANY_STRING] = TIDE_ATTRIBUTE_STRING, [ANY_BOOL] = TIDE_ATTRIBUTE_BOOL,
        [ANY_INT] = TIDE_ATTRIBUTE_INT,       [ANY_DOUBLE] = TIDE_ATTRIBUTE_DOUBLE,
        [ANY_ARRAY] = TIDE_ATTRIBUTE_ARRAY,   [ANY_MAP] = TIDE_ATTRIBUTE_MAP,
        [ANY_BYTES] = TIDE_ATTRIBUTE_BYTES};
    struct tide_wire message = tide_wire_of(any_value);
    struct tide__bulk_field field, last = {0};
    struct tide_attribute_value value;

    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number <= ANY_BYTES)
            last = field;
    value = (struct tide_attribute_value){.type = types[last.number], .bytes = last.bytes};
    if (last.number == ANY_BOOL)
        value.boolean = last.integer != 0;
    else if (last.number == ANY_INT)
        value.integer = (int64_t)last.integer;
    else if (last.number == ANY_DOUBLE)
        memcpy(&value.number, &last.integer, sizeof(value.number));
    else if (last.number == ANY_ARRAY || last.number == ANY_MAP)
        value.bytes = pack_nested(batch, &last, depth);
    tide_attribute_value_pack(out, &value);
}

static void pack_attribute(struct tide__traces_batch *batch, struct tide_slice key_value,
                           unsigned depth, struct tide_buf *out)
{
    struct tide_wire message = tide_wire_of(key_value);
    struct tide_slice key = {NULL, 0}, value = {NULL, 0};
    struct tide__bulk_field field;

    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number == KEY)
            key = field.bytes;
        else if (field.number == VALUE)
            value = field.bytes;
    }
    tide_buf_bytes(out, key);
    pack_value(batch, value, depth, out);
}

/* ---- Fields ---- */

/* Reads the fields of a message by their numbers, below `count`. The field `attributes`, unless it
 * is 0, is packed into a buffer instead. */
static void read_fields(struct tide__traces_batch *batch, struct tide_slice bytes,
                        struct tide__bulk_field *fields, uint32_t count, uint32_t attributes,
                        size_t buffer)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;

    memset(fields, 0, count * sizeof(*fields));
    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number == attributes)
            pack_attribute(batch, field.bytes, 0, &batch->buffers[buffer]);
        else if (field.number < count)
            fields[field.number] = field;
    }
}

static uint64_t load_big_endian(const uint8_t *bytes)
{
    return __builtin_bswap64(tide_load_le64(bytes));
}

/* These return 0 for an empty id. */

static uint64_t span_id_of(struct tide__traces_batch *batch, struct tide_slice id,
                           const char *problem)
{
    if (id.len != 0 && id.len != 8)
        tide__traces_problem(batch, problem);
    return id.len == 8 ? load_big_endian(id.ptr) : 0;
}

static struct tide_trace_id trace_id_of(struct tide__traces_batch *batch, struct tide_slice id,
                                        const char *problem)
{
    if (id.len == 16)
        return (struct tide_trace_id){load_big_endian(id.ptr), load_big_endian(id.ptr + 8)};
    if (id.len != 0)
        tide__traces_problem(batch, problem);
    return (struct tide_trace_id){0, 0};
}

static int64_t time_of(struct tide__traces_batch *batch, uint64_t time_ns)
{
    if (time_ns > INT64_MAX)
        tide__traces_problem(batch, "a time is after the year 2262");
    return (int64_t)(time_ns & INT64_MAX);
}

/* ---- Spans ---- */

/* What an event and a link of two bytes take when they are packed. */
#define EMPTY_EVENT_BYTES 13u
#define EMPTY_LINK_BYTES 28u

static void pack_event(struct tide__traces_batch *batch, struct tide_slice bytes, int64_t start_ns)
{
    struct tide__bulk_field fields[EVENT_FIELDS];

    read_fields(batch, bytes, fields, EVENT_FIELDS, EVENT_ATTRIBUTES, TIDE__ITEM_ATTRIBUTES);
    tide_span_event_pack(
        &batch->buffers[TIDE__SPAN_EVENTS], start_ns,
        &(struct tide_span_event){
            .time_ns = time_of(batch, fields[EVENT_TIME].integer),
            .name = fields[EVENT_NAME].bytes,
            .attributes = tide__bulk_take(&batch->base, &batch->buffers[TIDE__ITEM_ATTRIBUTES]),
            .dropped_attributes = (uint32_t)fields[EVENT_DROPPED].integer});
    (void)tide__bulk_charge(&batch->base, EMPTY_EVENT_BYTES);
}

static void pack_link(struct tide__traces_batch *batch, struct tide_slice bytes)
{
    struct tide__bulk_field fields[LINK_FIELDS];
    struct tide_span_link link;

    read_fields(batch, bytes, fields, LINK_FIELDS, LINK_ATTRIBUTES, TIDE__ITEM_ATTRIBUTES);
    link = (struct tide_span_link){
        .trace_state = fields[LINK_STATE].bytes,
        .attributes = tide__bulk_take(&batch->base, &batch->buffers[TIDE__ITEM_ATTRIBUTES]),
        .flags = (uint32_t)fields[LINK_FLAGS].integer,
        .dropped_attributes = (uint32_t)fields[LINK_DROPPED].integer};
    link.trace_id = trace_id_of(batch, fields[LINK_TRACE_ID].bytes,
                                "the trace id of a link does not have 16 bytes");
    link.span_id = span_id_of(batch, fields[LINK_SPAN_ID].bytes,
                              "the span id of a link does not have 8 bytes");
    tide_span_link_pack(&batch->buffers[TIDE__SPAN_LINKS], &link);
    (void)tide__bulk_charge(&batch->base, EMPTY_LINK_BYTES);
}

static void read_status(struct tide__traces_batch *batch, struct tide_slice bytes,
                        struct tide_span *span)
{
    struct tide__bulk_field fields[STATUS_FIELDS];

    read_fields(batch, bytes, fields, STATUS_FIELDS, 0, 0);
    span->status_message = fields[STATUS_MESSAGE].bytes;
    span->status = fields[STATUS_CODE].integer <= TIDE_SPAN_STATUS_ERROR
                       ? (uint8_t)fields[STATUS_CODE].integer
                       : 0;
}

/* Reads a Span into `span`, which has its resource and scope, and passes it to the batch. */
static void read_span(struct tide__traces_batch *batch, struct tide_slice bytes,
                      struct tide_span span)
{
    struct tide_wire message = tide_wire_of(bytes), events = {NULL, NULL, NULL};
    struct tide_trace_id trace_id = {0, 0};
    struct tide__bulk_field field;
    int64_t end_ns = 0;

    for (const uint8_t *at = message.at; tide__bulk_next_field(&batch->base, &message, &field);
         at = message.at) {
        switch (field.number) {
        case TRACE_ID:
            trace_id = trace_id_of(batch, field.bytes, "the trace id does not have 16 bytes");
            break;
        case SPAN_ID:
            span.id = span_id_of(batch, field.bytes, "the span id does not have 8 bytes");
            break;
        case TRACE_STATE:
            span.trace_state = field.bytes;
            break;
        case PARENT_ID:
            span.parent_id =
                span_id_of(batch, field.bytes, "the parent span id does not have 8 bytes");
            break;
        case NAME:
            span.name = field.bytes;
            break;
        case KIND:
            span.kind = field.integer <= TIDE_SPAN_KIND_CONSUMER ? (uint8_t)field.integer : 0;
            break;
        case START:
            span.start_ns = time_of(batch, field.integer);
            break;
        case END:
            end_ns = time_of(batch, field.integer);
            break;
        case ATTRIBUTES:
            pack_attribute(batch, field.bytes, 0, &batch->buffers[TIDE__SPAN_ATTRIBUTES]);
            break;
        case DROPPED_ATTRIBUTES:
            span.dropped_attributes = (uint32_t)field.integer;
            break;
        case EVENTS: /* They are packed later, because the start may follow them. */
            events = (struct tide_wire){events.at != NULL ? events.at : at, message.at, NULL};
            break;
        case DROPPED_EVENTS:
            span.dropped_events = (uint32_t)field.integer;
            break;
        case LINKS:
            pack_link(batch, field.bytes);
            break;
        case DROPPED_LINKS:
            span.dropped_links = (uint32_t)field.integer;
            break;
        case STATUS:
            read_status(batch, field.bytes, &span);
            break;
        case FLAGS:
            span.flags = (uint32_t)field.integer;
            break;
        case TIDE__OTLP_FIELD_ERROR:
            batch->problem = field.bytes;
            break;
        default:
            break;
        }
    }
    while (tide__bulk_next_field(&batch->base, &events, &field))
        if (field.number == EVENTS)
            pack_event(batch, field.bytes, span.start_ns);
    if (end_ns < span.start_ns && tide__bulk_has_wrong_unit(&batch->base, end_ns, NULL))
        tide__traces_problem(batch, "the end time is in January 1970: it must be in nanoseconds");
    /* If the sender's clock was set back, the span is still worth keeping. */
    span.duration_ns = end_ns > span.start_ns ? end_ns - span.start_ns : 0;
    tide__traces_span(batch, trace_id, &span);
}

/* ---- Resources and scopes. What is wrong with one of them rejects each of its spans. ---- */

static void read_scope_spans(struct tide__traces_batch *batch, struct tide_slice bytes,
                             const struct tide_span_resource *resource)
{
    struct tide__bulk_field field, group[GROUP_FIELDS], fields[SCOPE_FIELDS];
    struct tide_wire message = tide_wire_of(bytes);
    struct tide_span span = {.resource = resource};
    struct tide_slice problem;

    read_fields(batch, bytes, group, GROUP_FIELDS, 0, 0);
    read_fields(batch, group[GROUP_HEAD].bytes, fields, SCOPE_FIELDS, SCOPE_ATTRIBUTES,
                TIDE__SPAN_ATTRIBUTES);
    span.scope = tide__traces_scope(
        batch,
        (struct tide_span_scope){.name = fields[SCOPE_NAME].bytes,
                                 .version = fields[SCOPE_VERSION].bytes,
                                 .schema_url = group[GROUP_SCHEMA_URL].bytes,
                                 .dropped_attributes = (uint32_t)fields[SCOPE_DROPPED].integer});
    for (problem = batch->problem; tide__bulk_next_field(&batch->base, &message, &field);
         batch->problem = problem)
        if (field.number == GROUP_ITEMS)
            read_span(batch, field.bytes, span);
}

static void read_resource_spans(struct tide__traces_batch *batch, struct tide_slice bytes)
{
    struct tide__bulk_field field, group[GROUP_FIELDS], fields[RESOURCE_FIELDS];
    struct tide_wire message = tide_wire_of(bytes);
    const struct tide_span_resource *resource;
    struct tide_slice problem;

    batch->problem.len = 0;
    read_fields(batch, bytes, group, GROUP_FIELDS, 0, 0);
    read_fields(batch, group[GROUP_HEAD].bytes, fields, RESOURCE_FIELDS, RESOURCE_ATTRIBUTES,
                TIDE__SPAN_ATTRIBUTES);
    resource = tide__traces_resource(
        batch, (struct tide_span_resource){.schema_url = group[GROUP_SCHEMA_URL].bytes,
                                           .dropped_attributes =
                                               (uint32_t)fields[RESOURCE_DROPPED].integer});
    for (problem = batch->problem; tide__bulk_next_field(&batch->base, &message, &field);
         batch->problem = problem)
        if (field.number == GROUP_ITEMS)
            read_scope_spans(batch, field.bytes, resource);
}

void tide__traces_decode_otlp_protobuf(struct tide__traces_batch *batch, struct tide_slice body)
{
    struct tide_wire message = tide_wire_of(body);
    struct tide__bulk_field field;

    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 1)
            read_resource_spans(batch, field.bytes);
}

void tide__traces_decode_otlp_json(struct tide__traces_batch *batch, struct tide_slice body)
{
    struct tide__bulk_batch *base = &batch->base;

    tide__bulk_fail(base,
                    tide__otlp_traces_from_json(base->json, body, &base->bodies[1], base->diag));
    tide__traces_decode_otlp_protobuf(batch, tide_buf_view(&base->bodies[1]));
}
