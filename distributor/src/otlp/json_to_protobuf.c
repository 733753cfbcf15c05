/* Translates OTLP/JSON to the equivalent protobuf message. Source: OTLP Specification, "JSON
 * Protobuf Encoding": names in lowerCamelCase, 64-bit integers as texts or numbers, enumerations as
 * numbers, trace ids in hexadecimal, other bytes in base64, unknown names ignored. What protobuf's
 * own JSON printers write is read, too: the names of the .proto file, names of enumerations, and
 * ids in base64. */
#include "tide/distributor/otlp.h"

#include "json_private.h"

#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/utf8.h"

#include <ctype.h>
#include <math.h>

/* Limit for the JSON values of a request with metrics, whose threads all samples share. */
#define METRIC_VALUES_MAX 700000u
/* Every message starts with a length of this many bytes, because its length is known at its end
 * only. */
#define LENGTH_BYTES 5u
/* Deepest nesting of messages. Only attributes nest. */
#define DEPTH_MAX 64u

/* Maximum number of fields of a message. */
#define FIELDS_MAX 11u

enum type {
    /* Messages, by what an invalid value in them costs: */
    MESSAGE,  /* the same as in the message around it, or else the whole request; */
    OPTIONAL, /* this message, which is skipped; */
    POINT,    /* this data point or log record, which is rejected. */
    TEXT,
    BASE64,
    ID,
    FIXED64,
    SFIXED64,
    UINT64,
    INT64,
    SINT32,
    TEMPORALITY,
    SEVERITY,
    DOUBLE,
    BOOL
};

/* A field of a message. */
struct field {
    const char *name;
    uint32_t number;
    enum type type;
    bool is_list;
    const struct field *message; /* The fields of a MESSAGE. */
};
#define END                                                                                        \
    {                                                                                              \
        NULL, 0, MESSAGE, false, NULL                                                              \
    }

static const struct field any_fields[8]; /* Values may contain values. */
static const struct field key_value_fields[] = {
    {"key", 1, TEXT, false, NULL}, {"value", 2, MESSAGE, false, any_fields}, END};
static const struct field values_fields[] = {{"values", 1, MESSAGE, true, any_fields}, END};
static const struct field map_fields[] = {{"values", 1, MESSAGE, true, key_value_fields}, END};
static const struct field any_fields[] = {{"stringValue", 1, TEXT, false, NULL},
                                          {"boolValue", 2, BOOL, false, NULL},
                                          {"intValue", 3, INT64, false, NULL},
                                          {"doubleValue", 4, DOUBLE, false, NULL},
                                          {"arrayValue", 5, MESSAGE, false, values_fields},
                                          {"kvlistValue", 6, MESSAGE, false, map_fields},
                                          {"bytesValue", 7, BASE64, false, NULL},
                                          END};
static const struct field exemplar_fields[] = {
    {"timeUnixNano", 2, FIXED64, false, NULL},
    {"asDouble", 3, DOUBLE, false, NULL},
    {"spanId", 4, ID, false, NULL},
    {"traceId", 5, ID, false, NULL},
    {"asInt", 6, SFIXED64, false, NULL},
    {"filteredAttributes", 7, OPTIONAL, true, key_value_fields},
    END};
static const struct field number_fields[] = {{"startTimeUnixNano", 2, FIXED64, false, NULL},
                                             {"timeUnixNano", 3, FIXED64, false, NULL},
                                             {"asDouble", 4, DOUBLE, false, NULL},
                                             {"exemplars", 5, OPTIONAL, true, exemplar_fields},
                                             {"asInt", 6, SFIXED64, false, NULL},
                                             {"attributes", 7, MESSAGE, true, key_value_fields},
                                             {"flags", 8, UINT64, false, NULL},
                                             END};
static const struct field histogram_point_fields[] = {
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"bucketCounts", 6, FIXED64, true, NULL},
    {"explicitBounds", 7, DOUBLE, true, NULL},
    {"exemplars", 8, OPTIONAL, true, exemplar_fields},
    {"attributes", 9, MESSAGE, true, key_value_fields},
    {"flags", 10, UINT64, false, NULL},
    END};
static const struct field buckets_fields[] = {
    {"offset", 1, SINT32, false, NULL}, {"bucketCounts", 2, UINT64, true, NULL}, END};
static const struct field exponential_point_fields[] = {
    {"attributes", 1, MESSAGE, true, key_value_fields},
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"scale", 6, SINT32, false, NULL},
    {"zeroCount", 7, FIXED64, false, NULL},
    {"positive", 8, MESSAGE, false, buckets_fields},
    {"negative", 9, MESSAGE, false, buckets_fields},
    {"flags", 10, UINT64, false, NULL},
    {"exemplars", 11, OPTIONAL, true, exemplar_fields},
    END};
_Static_assert(sizeof(exponential_point_fields) == (FIELDS_MAX + 1) * sizeof(struct field),
               "this is the message with the most fields");
static const struct field quantile_fields[] = {
    {"quantile", 1, DOUBLE, false, NULL}, {"value", 2, DOUBLE, false, NULL}, END};
static const struct field summary_point_fields[] = {
    {"startTimeUnixNano", 2, FIXED64, false, NULL},
    {"timeUnixNano", 3, FIXED64, false, NULL},
    {"count", 4, FIXED64, false, NULL},
    {"sum", 5, DOUBLE, false, NULL},
    {"quantileValues", 6, MESSAGE, true, quantile_fields},
    {"attributes", 7, MESSAGE, true, key_value_fields},
    {"flags", 8, UINT64, false, NULL},
    END};
static const struct field gauge_fields[] = {{"dataPoints", 1, POINT, true, number_fields}, END};
static const struct field sum_fields[] = {{"dataPoints", 1, POINT, true, number_fields},
                                          {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
                                          {"isMonotonic", 3, BOOL, false, NULL},
                                          END};
static const struct field histogram_fields[] = {
    {"dataPoints", 1, POINT, true, histogram_point_fields},
    {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
    END};
static const struct field exponential_fields[] = {
    {"dataPoints", 1, POINT, true, exponential_point_fields},
    {"aggregationTemporality", 2, TEMPORALITY, false, NULL},
    END};
static const struct field summary_fields[] = {{"dataPoints", 1, POINT, true, summary_point_fields},
                                              END};
static const struct field metric_fields[] = {
    {"name", 1, TEXT, false, NULL},
    {"description", 2, TEXT, false, NULL},
    {"unit", 3, TEXT, false, NULL},
    {"gauge", 5, MESSAGE, false, gauge_fields},
    {"sum", 7, MESSAGE, false, sum_fields},
    {"histogram", 9, MESSAGE, false, histogram_fields},
    {"exponentialHistogram", 10, MESSAGE, false, exponential_fields},
    {"summary", 11, MESSAGE, false, summary_fields},
    END};
static const struct field scope_fields[] = {{"name", 1, TEXT, false, NULL},
                                            {"version", 2, TEXT, false, NULL},
                                            {"attributes", 3, OPTIONAL, true, key_value_fields},
                                            END};
static const struct field scope_metrics_fields[] = {{"scope", 1, MESSAGE, false, scope_fields},
                                                    {"metrics", 2, MESSAGE, true, metric_fields},
                                                    {"schemaUrl", 3, TEXT, false, NULL},
                                                    END};
static const struct field resource_fields[] = {{"attributes", 1, OPTIONAL, true, key_value_fields},
                                               END};
static const struct field resource_metrics_fields[] = {
    {"resource", 1, MESSAGE, false, resource_fields},
    {"scopeMetrics", 2, MESSAGE, true, scope_metrics_fields},
    {"schemaUrl", 3, TEXT, false, NULL},
    END};
static const struct field request_fields[] = {
    {"resourceMetrics", 1, MESSAGE, true, resource_metrics_fields}, END};

static const struct field log_record_fields[] = {
    {"timeUnixNano", 1, FIXED64, false, NULL},
    {"severityNumber", 2, SEVERITY, false, NULL},
    {"severityText", 3, TEXT, false, NULL},
    {"body", 5, MESSAGE, false, any_fields},
    {"attributes", 6, MESSAGE, true, key_value_fields},
    {"droppedAttributesCount", 7, UINT64, false, NULL},
    {"flags", 8, UINT64, false, NULL}, /* A fixed32, but its reader takes any integer. */
    {"traceId", 9, ID, false, NULL},
    {"spanId", 10, ID, false, NULL},
    {"observedTimeUnixNano", 11, FIXED64, false, NULL},
    {"eventName", 12, TEXT, false, NULL},
    END};
_Static_assert(sizeof(log_record_fields) <= sizeof(exponential_point_fields), "FIELDS_MAX holds");
static const struct field scope_logs_fields[] = {{"scope", 1, MESSAGE, false, scope_fields},
                                                 {"logRecords", 2, POINT, true, log_record_fields},
                                                 END};
static const struct field resource_logs_fields[] = {
    {"resource", 1, MESSAGE, false, resource_fields},
    {"scopeLogs", 2, MESSAGE, true, scope_logs_fields},
    END};
static const struct field logs_request_fields[] = {
    {"resourceLogs", 1, MESSAGE, true, resource_logs_fields}, END};

/* ---- Scalars ---- */

static int base64_digit(uint32_t byte)
{
    const int c = (int)byte;

    return c >= 'A' && c <= 'Z'   ? c - 'A'
           : c >= 'a' && c <= 'z' ? c - 'a' + 26
           : c >= '0' && c <= '9' ? c - '0' + 52
           : c == '+' || c == '-' ? 62
           : c == '/' || c == '_' ? 63
                                  : -1;
}

/* Appends what digits of `width` bits each stand for. Returns false if one of them is none. */
static bool put_digits(const char *text, size_t len, unsigned width, int (*digit)(uint32_t),
                       struct tide_buf *out)
{
    uint32_t bits = 0;
    unsigned count = 0;

    while (len > 0 && width == 6 && text[len - 1] == '=')
        len--;
    for (size_t i = 0; i < len; i++) {
        const int value = digit((uint8_t)text[i]);

        if (value < 0)
            return false;
        bits = bits << width | (uint32_t)value;
        count += width;
        if (count >= 8) {
            count -= 8;
            tide_buf_byte(out, (uint8_t)(bits >> count));
        }
    }
    return true;
}

/* Appends a trace or span id. Their 16 and 8 bytes end with padding in base64. */
static bool put_id(const char *text, size_t len, struct tide_buf *out)
{
    if (len > 0 && text[len - 1] == '=')
        return put_digits(text, len, 6, base64_digit, out);
    return len % 2 == 0 && put_digits(text, len, 4, tide_hex_digit, out);
}

/* Returns the text of a string, or an empty one. */
static struct tide_slice text_of(const struct tide_json_value *value)
{
    return value->type == TIDE_JSON_STRING ? value->as.text : TIDE_SLICE("");
}

/* Reads a number, which may be a string. JavaScript writes null for NaN and the infinities. */
static bool get_double(const struct tide_json_value *value, double *out)
{
    *out = value->type == TIDE_JSON_INTEGER ? (double)value->as.integer
           : value->type == TIDE_JSON_REAL  ? value->as.real
                                            : NAN;
    return value->type == TIDE_JSON_NULL || value->type == TIDE_JSON_INTEGER ||
           value->type == TIDE_JSON_REAL || tide_number_parse(text_of(value), out);
}

/* Reads an integer from -2^63 to 2^63 - 1, in any form that a number may have. */
static bool get_signed(const struct tide_json_value *value, int64_t *out)
{
    double real;

    *out = value->type == TIDE_JSON_INTEGER ? value->as.integer : 0;
    if (value->type == TIDE_JSON_INTEGER || tide_number_parse_i64(text_of(value), out))
        return true;
    if (!get_double(value, &real) || !(fabs(real) < 0x1p63) || real != floor(real))
        return false;
    *out = (int64_t)real;
    return true;
}

/* Reads an integer from 0 to 2^64 - 1. From 2^63 on it has the precision of a float64, like the
 * sample that it becomes. */
static bool get_unsigned(const struct tide_json_value *value, uint64_t *out)
{
    int64_t n;
    double real;

    if (get_signed(value, &n)) {
        *out = (uint64_t)n;
        return n >= 0;
    }
    if (!get_double(value, &real) || !(real >= 0x1p63 && real <= 0x1p64))
        return false;
    *out = real == 0x1p64 ? UINT64_MAX : (uint64_t)real;
    return true;
}

/* Returns an AggregationTemporality. For an unknown one that is 0, which costs only its metric. */
static uint64_t temporality_of(const struct tide_json_value *value)
{
    uint64_t number;

    if (get_unsigned(value, &number))
        return number;
    if (tide_slice_eq(text_of(value), TIDE_SLICE("AGGREGATION_TEMPORALITY_DELTA")))
        return 1;
    return tide_slice_eq(text_of(value), TIDE_SLICE("AGGREGATION_TEMPORALITY_CUMULATIVE")) ? 2 : 0;
}

/* Returns a SeverityNumber, or 0. Each level has four: SEVERITY_NUMBER_INFO, ..._INFO2 and so on.
 */
static uint64_t severity_of(const struct tide_json_value *value)
{
    static const char *const levels[] = {"_TRACE", "_DEBUG", "_INFO", "_WARN", "_ERROR", "_FATAL"};
    struct tide_slice name = text_of(value);
    uint64_t number = 1;

    if (name.len > 1 && name.ptr[0] == 'S' && name.ptr[name.len - 1] >= '2' &&
        name.ptr[name.len - 1] <= '4')
        number = (uint64_t)(name.ptr[--name.len] - '0');
    for (size_t i = 0; i < sizeof(levels) / sizeof(levels[0]); i++)
        if (tide_slice_ends(name, tide_slice_str(levels[i])))
            return 4 * i + number;
    return get_unsigned(value, &number) ? number : 0;
}

/* Appends a text with one U+FFFD for each run of bytes that are not UTF-8. */
static void put_utf8(struct tide_slice text, struct tide_buf *out)
{
    bool was_invalid = false;

    for (size_t at = 0; at < text.len;) {
        const size_t len =
            tide_utf8_sequence_len((struct tide_slice){text.ptr + at, text.len - at});

        if (len > 0)
            tide_buf_add(out, text.ptr + at, len);
        else if (!was_invalid)
            tide_utf8_append(out, TIDE_RUNE_ERROR);
        was_invalid = len == 0;
        at += len > 0 ? len : 1;
    }
}

/* Appends a value without its tag. Returns false if it has the wrong type or is out of range. */
static bool put_scalar(enum type type, const struct tide_json_value *value, struct tide_buf *out)
{
    uint64_t bits = 0;
    int64_t n = 0;
    double real = 0;
    bool ok = true;

    switch (type) {
    case BOOL:
        tide_buf_byte(out, value->type == TIDE_JSON_BOOL && value->as.boolean);
        return value->type == TIDE_JSON_BOOL;
    case SINT32:
        ok = get_signed(value, &n) && n >= INT32_MIN && n <= INT32_MAX;
        tide_buf_varint(out, n);
        return ok;
    case TEMPORALITY:
        bits = temporality_of(value);
        break;
    case SEVERITY:
        bits = severity_of(value);
        break;
    case DOUBLE:
        ok = get_double(value, &real);
        bits = isnan(real) ? TIDE_NAN_BITS : tide_value_bits(real);
        break;
    case SFIXED64:
    case INT64:
        ok = get_signed(value, &n);
        bits = (uint64_t)n;
        break;
    default:
        ok = get_unsigned(value, &bits);
    }
    if (type == DOUBLE || type == FIXED64 || type == SFIXED64)
        tide_buf_u64(out, bits);
    else
        tide_buf_uvarint(out, bits);
    return ok;
}

/* ---- Messages ---- */

struct writer {
    struct tide_buf *out;
    struct tide_diag fault;
    unsigned depth;
    bool keeps_bytes; /* Texts may be invalid UTF-8. */
};

static enum tide_err put_message(struct writer *w, const struct field *fields,
                                 const struct tide_json_value *object);

static size_t begin_length(struct tide_buf *out)
{
    static const uint8_t room[LENGTH_BYTES];

    tide_buf_add(out, room, sizeof(room));
    return out->len;
}

/* Writes the length of what follows `start` before it, in as many bytes as were left for it. */
static void end_length(struct tide_buf *out, size_t start)
{
    size_t len = out->len - start;

    if (out->failed)
        return;
    for (size_t i = LENGTH_BYTES; i > 0; i--, len >>= 7)
        out->ptr[start - i] = (uint8_t)((len & 0x7f) | (i > 1 ? 0x80 : 0));
}

/* Appends a message that is the value of a field. If it is invalid, the field's type says what
 * happens. */
static enum tide_err put_nested(struct writer *w, const struct field *field,
                                const struct tide_json_value *object)
{
    const size_t before = w->out->len;
    size_t start;
    enum tide_err err;

    tide_buf_uvarint(w->out, field->number << 3 | 2);
    start = begin_length(w->out);
    err = put_message(w, field->message, object);
    if (err != TIDE_OK && field->type == MESSAGE)
        return err;
    if (err != TIDE_OK && field->type == POINT) {
        w->out->len = start;
        tide_buf_uvarint(w->out, TIDE__OTLP_FIELD_ERROR << 3 | 2);
        tide_buf_bytes(w->out, tide_slice_str(w->fault.text));
    }
    end_length(w->out, start);
    if (err != TIDE_OK && field->type == OPTIONAL)
        w->out->len = before;
    w->fault.text[0] = '\0';
    return TIDE_OK;
}

/* Appends a field with one value. */
static enum tide_err put_value(struct writer *w, const struct field *field,
                               const struct tide_json_value *value)
{
    static const uint8_t wire_types[] = {
        [TEXT] = 2,     [BASE64] = 2,      [ID] = 2,     [FIXED64] = 1,
        [SFIXED64] = 1, [DOUBLE] = 1,      [UINT64] = 0, [INT64] = 0,
        [SINT32] = 0,   [TEMPORALITY] = 0, [BOOL] = 0,   [SEVERITY] = 0};
    const char *text = (const char *)text_of(value).ptr;
    const size_t len = text_of(value).len;
    bool ok = value->type == TIDE_JSON_STRING;
    size_t start;

    if (field->message != NULL)
        return put_nested(w, field, value);
    tide_buf_uvarint(w->out, field->number << 3 | wire_types[field->type]);
    if (wire_types[field->type] != 2) {
        ok = put_scalar(field->type, value, w->out);
    } else if (ok) {
        start = begin_length(w->out);
        if (field->type == TEXT && (w->keeps_bytes || tide_slice_is_utf8(value->as.text)))
            tide_buf_add(w->out, text, len);
        else if (field->type == TEXT)
            put_utf8(value->as.text, w->out);
        else if (field->type == ID)
            ok = put_id(text, len, w->out);
        else
            ok = put_digits(text, len, 6, base64_digit, w->out);
        end_length(w->out, start);
    }
    return ok ? TIDE_OK
              : tide_diag_err(&w->fault, TIDE_ERR_INVALID, "the value of \"%s\" is invalid",
                              field->name);
}

static enum tide_err put_list(struct writer *w, const struct field *field,
                              const struct tide_json_value *list)
{
    enum tide_err err = TIDE_OK;
    size_t start = 0;

    if (list->type != TIDE_JSON_ARRAY)
        return tide_diag_err(&w->fault, TIDE_ERR_INVALID, "\"%s\" is not a list", field->name);
    if (field->message == NULL) { /* Numbers are packed. */
        tide_buf_uvarint(w->out, field->number << 3 | 2);
        start = begin_length(w->out);
    }
    TIDE_JSON_EACH_ITEM (value, list) {
        const bool is_last = value + value->span == list + list->span;

        if (err != TIDE_OK)
            break;
        if (field->message != NULL)
            err = value->type == TIDE_JSON_NULL ? TIDE_OK : put_nested(w, field, value);
        else if (field->type == DOUBLE &&
                 value->type == TIDE_JSON_NULL) /* Only infinite bounds are null. */
            tide_buf_u64(w->out, tide_value_bits(is_last ? INFINITY : -INFINITY));
        else if (!put_scalar(field->type, value, w->out))
            err = tide_diag_err(&w->fault, TIDE_ERR_INVALID, "a value in \"%s\" is invalid",
                                field->name);
    }
    if (field->message == NULL)
        end_length(w->out, start);
    return err;
}

/* Returns whether a key is this name, apart from letter case and underscores. */
static bool is_name(struct tide_slice key, const char *name)
{
    for (size_t i = 0; i < key.len; i++)
        if (key.ptr[i] != '_' &&
            (*name == '\0' || tolower(key.ptr[i]) != tolower((unsigned char)*name++)))
            return false;
    return *name == '\0';
}

/* Gets the value of each field that an object has. */
static void find_values(const struct field *fields, const struct tide_json_value *object,
                        const struct tide_json_value *values[FIELDS_MAX])
{
    TIDE_JSON_EACH_KEY (key, object) {
        size_t i = 0;

        while (fields[i].name != NULL && !is_name(key->as.text, fields[i].name))
            i++;
        if (fields[i].name != NULL)
            values[i] = key + 1;
    }
}

/* Returns the field that takes a value, or NULL if the value says that the field is not set. */
static const struct field *field_for(const struct field *fields, const struct field *field,
                                     const struct tide_json_value *value)
{
    int64_t n;
    double real;

    /* An attribute may have null for the kinds of values that it is not. */
    if (value->type == TIDE_JSON_NULL)
        return field->type == DOUBLE && !field->is_list && fields != any_fields ? field : NULL;
    if ((field->type != INT64 && field->type != SFIXED64) || get_signed(value, &n) ||
        !get_double(value, &real))
        return field;
    /* JavaScript's integers are float64, of any size. Each message with a signed integer has a
     * double as the alternative. */
    while (fields->type != DOUBLE)
        fields++;
    return fields;
}

static enum tide_err put_message(struct writer *w, const struct field *fields,
                                 const struct tide_json_value *object)
{
    const struct tide_json_value *values[FIELDS_MAX] = {NULL};
    enum tide_err err = TIDE_OK;

    if (object->type != TIDE_JSON_OBJECT)
        return tide_diag_err(&w->fault, TIDE_ERR_INVALID, "a value is not an object");
    if (w->depth == DEPTH_MAX)
        return tide_diag_err(&w->fault, TIDE_ERR_INVALID, "objects are nested too deeply");
    find_values(fields, object, values);
    w->depth++;
    for (size_t i = 0; fields[i].name != NULL && err == TIDE_OK; i++) {
        const struct field *field =
            values[i] == NULL ? NULL : field_for(fields, &fields[i], values[i]);

        if (field != NULL)
            err = field->is_list ? put_list(w, field, values[i]) : put_value(w, field, values[i]);
    }
    w->depth--;
    return err;
}

static enum tide_err translate(struct tide_json_reader *reader, const struct field *fields,
                               struct tide_slice json, struct tide_buf *out, struct tide_diag *diag)
{
    struct writer w = {.out = out, .keeps_bytes = fields == logs_request_fields};
    const struct tide_json_value *root;
    enum tide_err err = tide_json_read(reader, json, &root, diag);

    if (err != TIDE_OK)
        return err;
    err = put_message(&w, fields, root);
    return err == TIDE_OK ? tide_buf_ok(out) : tide_diag_err(diag, err, "%s", w.fault.text);
}

/* Returns whether a text may have too many values. Each goes with a comma, a colon or a bracket. */
static bool is_too_large(struct tide_slice json)
{
    size_t values = 0;

    for (size_t i = 0; i < json.len; i++)
        values +=
            json.ptr[i] == ',' || json.ptr[i] == ':' || json.ptr[i] == '[' || json.ptr[i] == '{';
    return values > METRIC_VALUES_MAX;
}

enum tide_err tide_otlp_from_json(struct tide_slice json, struct tide_buf *out,
                                  struct tide_diag *diag)
{
    struct tide_json_reader *reader;
    enum tide_err err;

    if (is_too_large(json))
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "the JSON body has too many values: send fewer in one request, or "
                             "protobuf");
    reader = tide_json_reader_new();
    err = reader == NULL ? TIDE_ERR_NO_MEMORY : translate(reader, request_fields, json, out, diag);
    tide_json_reader_free(reader);
    return err;
}

enum tide_err tide__otlp_logs_from_json(struct tide_json_reader *reader, struct tide_slice json,
                                        struct tide_buf *out, struct tide_diag *diag)
{
    return translate(reader, logs_request_fields, json, out, diag);
}
