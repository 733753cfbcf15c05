/* OpenTelemetry logs, mapped as Loki maps them: some attributes of the resource become labels, the
 * body becomes the line, and all else becomes structured metadata. Source: opentelemetry-proto,
 * logs/v1/logs.proto; Loki's documentation, "Ingesting logs to Loki using OpenTelemetry Collector".
 */
#include "decoders_private.h"

#include "otlp/attribute_values_private.h"
#include "otlp/json_private.h"

#include "tide/base/hex.h"
#include "tide/base/number.h"

/* Maps within maps are flattened up to this depth. Deeper ones become JSON. */
#define FLAT_DEPTH_MAX 8u
#define ID_BYTES_MAX 16u

/* Fields of AnyValue, KeyValue and LogRecord. */
enum { ANY_MAP = 6 };
enum { KEY = 1, VALUE = 2 };
enum {
    TIME = 1,
    SEVERITY_NUMBER = 2,
    SEVERITY_TEXT = 3,
    BODY = 5,
    ATTRIBUTES = 6,
    DROPPED_ATTRIBUTES = 7,
    FLAGS = 8,
    TRACE_ID = 9,
    SPAN_ID = 10,
    OBSERVED_TIME = 11,
    EVENT_NAME = 12,
    RECORD_FIELDS
};

/* ---- Attributes ---- */

/* Returns the text of an AnyValue. */
static struct tide_slice text_of(struct tide__logs_batch *batch, struct tide_slice value)
{
    struct tide_slice text = {NULL, 0};
    const char *why = NULL;
    const enum tide_err err =
        tide__otlp_value(value, TIDE_LOGS_ENTRY_BYTES_MAX, batch->base.arena, &text, &why);

    if (err == TIDE_ERR_INVALID)
        tide__logs_problem(
            batch, "the body or an attribute is malformed, nested too deeply or over 4 MiB");
    else
        tide__bulk_fail(&batch->base, err);
    if (text.len > 0 && text.ptr + text.len != value.ptr + value.len) /* It is not borrowed. */
        (void)tide__bulk_charge(&batch->base, text.len + 16);
    return text;
}

/* Returns prefix_key, or the key alone without a prefix. */
static struct tide_slice join(struct tide__logs_batch *batch, struct tide_slice prefix,
                              struct tide_slice key)
{
    struct tide_buf name = {0};

    if (prefix.len == 0)
        return key;
    tide_buf_slice(&name, prefix);
    tide_buf_byte(&name, '_');
    tide_buf_slice(&name, key);
    tide__bulk_fail(&batch->base, tide_buf_ok(&name));
    key = tide__bulk_copy(&batch->base, tide_buf_view(&name));
    tide_buf_deinit(&name);
    return key;
}

/* Adds a KeyValue as a pair, or one pair for each value of a map. */
static void add_attribute(struct tide__logs_batch *batch, struct tide_slice prefix,
                          struct tide_slice key_value, unsigned depth)
{
    const struct tide_slice name =
        join(batch, prefix, tide__bulk_field_bytes(&batch->base, key_value, KEY));
    const struct tide_slice value = tide__bulk_field_bytes(&batch->base, key_value, VALUE);
    struct tide_wire map = tide_wire_of(tide__bulk_field_bytes(&batch->base, value, ANY_MAP));
    struct tide__bulk_field field;

    if (name.len == 0)
        return;
    if (map.at == map.end || depth == FLAT_DEPTH_MAX) {
        tide__logs_pair(batch, name, text_of(batch, value));
        return;
    }
    while (tide__bulk_next_field(&batch->base, &map, &field))
        if (field.number == 1)
            add_attribute(batch, name, field.bytes, depth + 1);
}

/* These add a pair, unless its value is empty or 0. */

static void add_text(struct tide__logs_batch *batch, const char *name, struct tide_slice text)
{
    if (text.len > 0)
        tide__logs_pair(batch, tide_slice_str(name), text);
}

static void add_number(struct tide__logs_batch *batch, const char *name, uint64_t number)
{
    char text[20];

    if (number != 0)
        add_text(batch, name,
                 tide__bulk_copy(
                     &batch->base,
                     (struct tide_slice){(const uint8_t *)text,
                                         (size_t)(tide_number_put_u64(text, number) - text)}));
}

static void add_id(struct tide__logs_batch *batch, const char *name, struct tide_slice id)
{
    static const uint8_t zero[ID_BYTES_MAX];
    char text[2 * ID_BYTES_MAX + 1];

    if (id.len > ID_BYTES_MAX)
        tide__logs_problem(batch, "the id of the trace or span is too long");
    else if (!tide_slice_eq(id, (struct tide_slice){zero, id.len}))
        add_text(
            batch, name,
            tide__bulk_copy(&batch->base, tide_slice_str(tide_hex_encode(id.ptr, id.len, text))));
}

/* ---- Messages ---- */

static void read_record(struct tide__logs_batch *batch, struct tide_slice bytes)
{
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field, fields[RECORD_FIELDS] = {{0}};
    uint64_t time_ns;

    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number == ATTRIBUTES)
            add_attribute(batch, TIDE_SLICE(""), field.bytes, 0);
        else if (field.number < RECORD_FIELDS)
            fields[field.number] = field;
        else if (field.number == TIDE__OTLP_FIELD_ERROR)
            tide__logs_problem(batch, "a field of the log record has an invalid JSON value");
    }
    if (fields[TIME].bytes.len > 0) /* A metric has its name there, and a span its trace. */
        tide__bulk_fail(
            &batch->base,
            tide_diag_err(
                batch->base.diag, TIDE_ERR_INVALID,
                "the time of a log record is no number: is the request for another path?"));
    time_ns = fields[TIME].integer != 0 ? fields[TIME].integer : fields[OBSERVED_TIME].integer;
    if (fields[TIME].integer != 0)
        add_number(batch, "observed_timestamp", fields[OBSERVED_TIME].integer);
    add_number(batch, "severity_number", fields[SEVERITY_NUMBER].integer);
    add_text(batch, "severity_text", fields[SEVERITY_TEXT].bytes);
    add_number(batch, "dropped_attributes_count", fields[DROPPED_ATTRIBUTES].integer);
    add_number(batch, "flags", fields[FLAGS].integer);
    add_id(batch, "trace_id", fields[TRACE_ID].bytes);
    add_id(batch, "span_id", fields[SPAN_ID].bytes);
    add_text(batch, "event_name", fields[EVENT_NAME].bytes);
    (void)tide__logs_entry(batch,
                           time_ns == 0          ? tide__logs_arrival_ns(batch, fields[BODY].bytes)
                           : time_ns > INT64_MAX ? INT64_MAX
                                                 : (int64_t)time_ns,
                           text_of(batch, fields[BODY].bytes));
}

/* ScopeLogs: scope = 1 with name = 1, version = 2 and attributes = 3; log_records = 2. */
static void read_scope_logs(struct tide__logs_batch *batch, struct tide_slice bytes,
                            const struct tide__logs_pairs *resource)
{
    struct tide_wire message = tide_wire_of(tide__bulk_field_bytes(&batch->base, bytes, 1));
    struct tide__bulk_field field;
    struct tide__logs_pairs shared;

    tide__logs_pairs_load(batch, resource);
    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number == 1 || field.number == 2)
            add_text(batch, field.number == 1 ? "scope_name" : "scope_version", field.bytes);
        else if (field.number == 3)
            add_attribute(batch, TIDE_SLICE(""), field.bytes, 0);
    }
    shared = tide__logs_pairs_save(batch);
    message = tide_wire_of(bytes);
    while (tide__bulk_next_field(&batch->base, &message, &field)) {
        if (field.number != 2)
            continue;
        tide__logs_pairs_load(batch, &shared);
        read_record(batch, field.bytes);
    }
}

static bool is_label(const struct tide__logs_batch *batch, struct tide_slice key)
{
    static const char *const keys[] = {"cloud.availability_zone",
                                       "cloud.region",
                                       "container.name",
                                       "deployment.environment",
                                       "deployment.environment.name",
                                       "k8s.cluster.name",
                                       "k8s.container.name",
                                       "k8s.cronjob.name",
                                       "k8s.daemonset.name",
                                       "k8s.deployment.name",
                                       "k8s.job.name",
                                       "k8s.namespace.name",
                                       "k8s.pod.name",
                                       "k8s.replicaset.name",
                                       "k8s.statefulset.name",
                                       "service.instance.id",
                                       "service.name",
                                       "service.namespace"};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++)
        if (tide_slice_eq(key, tide_slice_str(keys[i])))
            return true;
    for (size_t i = 0; i < batch->promoted_count; i++)
        if (tide_slice_eq(key, tide_slice_str(batch->promoted[i])))
            return true;
    return false;
}

/* Adds the attributes of a resource that are labels, or the others. */
static void add_resource(struct tide__logs_batch *batch, struct tide_slice resource, bool labels)
{
    struct tide_wire message = tide_wire_of(resource);
    struct tide__bulk_field field;

    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 1 &&
            is_label(batch, tide__bulk_field_bytes(&batch->base, field.bytes, KEY)) == labels)
            add_attribute(batch, TIDE_SLICE(""), field.bytes, 0);
}

/* ResourceLogs: resource = 1, scope_logs = 2. */
static void read_resource_logs(struct tide__logs_batch *batch, struct tide_slice bytes)
{
    const struct tide_slice resource = tide__bulk_field_bytes(&batch->base, bytes, 1);
    struct tide_wire message = tide_wire_of(bytes);
    struct tide__bulk_field field;
    struct tide__logs_pairs metadata;

    add_resource(batch, resource, true);
    if (batch->pairs.count == 0) /* OpenTelemetry's own default. */
        add_text(batch, "service_name", TIDE_SLICE("unknown_service"));
    tide__logs_stream(batch);
    add_resource(batch, resource, false);
    metadata = tide__logs_pairs_save(batch);
    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 2)
            read_scope_logs(batch, field.bytes, &metadata);
}

void tide__logs_decode_otlp_protobuf(struct tide__logs_batch *batch, struct tide_slice body,
                                     const struct tide__logs_params *params)
{
    struct tide_wire message = tide_wire_of(body);
    struct tide__bulk_field field;

    (void)params;
    while (tide__bulk_next_field(&batch->base, &message, &field))
        if (field.number == 1)
            read_resource_logs(batch, field.bytes);
}

void tide__logs_decode_otlp_json(struct tide__logs_batch *batch, struct tide_slice body,
                                 const struct tide__logs_params *params)
{
    struct tide__bulk_batch *base = &batch->base;
    struct tide_otlp_ignored ignored = {0};

    tide__bulk_fail(
        base, tide__otlp_logs_from_json(base->json, body, &base->bodies[1], &ignored, base->diag));
    tide__client_errors_note_ignored(&base->outcome->client_errors, ignored.count,
                                     ignored.first.text);
    tide__logs_decode_otlp_protobuf(batch, tide_buf_view(&base->bodies[1]), params);
}
