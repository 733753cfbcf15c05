/* Translates OTLP/JSON to the equivalent protobuf message. Source: OTLP Specification, "JSON
 * Protobuf Encoding": names in lowerCamelCase, 64-bit integers as texts or numbers, enumerations as
 * numbers, trace ids in hexadecimal, other bytes in base64, unknown names ignored. What protobuf's
 * own JSON printers write is read, too: the names of the .proto file, names of enumerations, and
 * ids in base64. */
#include "tide/distributor/otlp.h"

#include "json_messages_private.h"
#include "json_private.h"

#include "tide/base/assert.h"
#include "tide/base/base64.h"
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

/* ---- Scalars ---- */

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
        return put_digits(text, len, 6, tide_base64_digit, out);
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

/* Returns the value of an enumeration, or 0 for an unknown one. `names` are those from 1 on, up to
 * a NULL. */
static uint64_t enumeration_of(const struct tide_json_value *value, const char *const *names)
{
    uint64_t number;

    if (get_unsigned(value, &number))
        return number;
    for (size_t i = 0; names[i] != NULL; i++)
        if (tide_slice_eq(text_of(value), tide_slice_str(names[i])))
            return i + 1;
    return 0;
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
    static const char *const temporalities[] = {"AGGREGATION_TEMPORALITY_DELTA",
                                                "AGGREGATION_TEMPORALITY_CUMULATIVE", NULL};
    static const char *const kinds[] = {"SPAN_KIND_INTERNAL", "SPAN_KIND_SERVER",
                                        "SPAN_KIND_CLIENT",   "SPAN_KIND_PRODUCER",
                                        "SPAN_KIND_CONSUMER", NULL};
    static const char *const codes[] = {"STATUS_CODE_OK", "STATUS_CODE_ERROR", NULL};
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
        bits = enumeration_of(value, temporalities);
        break;
    case SPAN_KIND:
        bits = enumeration_of(value, kinds);
        break;
    case STATUS_CODE:
        bits = enumeration_of(value, codes);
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
    struct tide_otlp_ignored *ignored;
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
 * happens. But TIDE_ERR_EXISTS, for a repeated key that hides data, never passes in silence. */
static enum tide_err put_nested(struct writer *w, const struct field *field,
                                const struct tide_json_value *object)
{
    const size_t before = w->out->len;
    size_t start;
    enum tide_err err;

    tide_buf_uvarint(w->out, field->number << 3 | 2);
    start = begin_length(w->out);
    err = put_message(w, field->message, object);
    if ((err != TIDE_OK && field->type == MESSAGE) ||
        (err == TIDE_ERR_EXISTS && field->type == OPTIONAL))
        return err;
    if (err != TIDE_OK && field->type == POINT) {
        w->out->len = start;
        tide_buf_uvarint(w->out, TIDE__OTLP_FIELD_ERROR << 3 | 2);
        tide_buf_bytes(w->out, tide_slice_str(w->fault.text));
    }
    end_length(w->out, start);
    if (err != TIDE_OK && field->type == OPTIONAL) {
        w->out->len = before;
        w->ignored->count++;
        tide_diag_set(&w->ignored->first, "an item of \"%s\" is left out: %s", field->name,
                      w->fault.text);
    }
    w->fault.text[0] = '\0';
    return TIDE_OK;
}

/* Appends a field with one value. */
static enum tide_err put_value(struct writer *w, const struct field *field,
                               const struct tide_json_value *value)
{
    static const uint8_t wire_types[] = {
        [TEXT] = 2,   [BASE64] = 2,   [ID] = 2,        [FIXED64] = 1,    [SFIXED64] = 1,
        [DOUBLE] = 1, [UINT64] = 0,   [INT64] = 0,     [SINT32] = 0,     [TEMPORALITY] = 0,
        [BOOL] = 0,   [SEVERITY] = 0, [SPAN_KIND] = 0, [STATUS_CODE] = 0};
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
            ok = put_digits(text, len, 6, tide_base64_digit, w->out);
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

/* Gets the value of each field that an object has. Of a repeated field, that is the last one.
 * Returns the name of a field that loses a list or a message in this way, or NULL. */
static const char *find_values(const struct field *fields, const struct tide_json_value *object,
                               const struct tide_json_value *values[FIELDS_MAX])
{
    const char *shadowed = NULL;

    TIDE_JSON_EACH_KEY (key, object) {
        size_t i = 0;

        while (fields[i].name != NULL && !is_name(key->as.text, fields[i].name))
            i++;
        if (fields[i].name == NULL)
            continue;
        if (tide_json_has_content(values[i]))
            shadowed = fields[i].name;
        values[i] = key + 1;
    }
    return shadowed;
}

/* Returns the field that takes a value, or NULL if the value says that the field is not set. */
static const struct field *field_for(const struct field *fields, const struct field *field,
                                     const struct tide_json_value *value)
{
    int64_t n;
    double real;

    /* An attribute may have null for the kinds of values that it is not. */
    if (value->type == TIDE_JSON_NULL)
        return field->type == DOUBLE && !field->is_list && fields != tide__otlp_any_fields ? field
                                                                                           : NULL;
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
    const char *shadowed;
    enum tide_err err = TIDE_OK;

    if (object->type != TIDE_JSON_OBJECT)
        return tide_diag_err(&w->fault, TIDE_ERR_INVALID, "a value is not an object");
    if (w->depth == DEPTH_MAX)
        return tide_diag_err(&w->fault, TIDE_ERR_INVALID, "objects are nested too deeply");
    shadowed = find_values(fields, object, values);
    if (shadowed != NULL)
        return tide_diag_err(&w->fault, TIDE_ERR_EXISTS, "an object repeats the key \"%s\"",
                             shadowed);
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

/* Returns whether a request has only unknown fields, as one of another signal does. These are
 * ignored, so it would count as a success. */
static bool is_foreign(const struct field *fields, const struct tide_json_value *root)
{
    const struct tide_json_value *values[FIELDS_MAX] = {NULL};

    if (root->type != TIDE_JSON_OBJECT)
        return false;
    (void)find_values(fields, root, values);
    return values[0] == NULL && root->span > 1;
}

static enum tide_err translate(struct tide_json_reader *reader, const struct field *fields,
                               struct tide_slice json, struct tide_buf *out,
                               struct tide_otlp_ignored *ignored, struct tide_diag *diag)
{
    struct writer w = {
        .out = out, .ignored = ignored, .keeps_bytes = fields != tide__otlp_metrics_fields};
    const struct tide_json_value *root;
    enum tide_err err = tide_json_read(reader, json, &root, diag);

    if (err != TIDE_OK)
        return err;
    if (is_foreign(fields, root))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the JSON body has no \"%s\": is it for another path?", fields->name);
    err = put_message(&w, fields, root);
    return err == TIDE_OK ? tide_buf_ok(out)
                          : tide_diag_err(diag, TIDE_ERR_INVALID, "%s", w.fault.text);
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
                                  struct tide_otlp_ignored *ignored, struct tide_diag *diag)
{
    struct tide_json_reader *reader;
    enum tide_err err;

    if (is_too_large(json))
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "the JSON body has too many values: send fewer in one request, or "
                             "protobuf");
    reader = tide_json_reader_new();
    err = reader == NULL ? TIDE_ERR_NO_MEMORY
                         : translate(reader, tide__otlp_metrics_fields, json, out, ignored, diag);
    tide_json_reader_free(reader);
    return err;
}

enum tide_err tide__otlp_logs_from_json(struct tide_json_reader *reader, struct tide_slice json,
                                        struct tide_buf *out, struct tide_otlp_ignored *ignored,
                                        struct tide_diag *diag)
{
    return translate(reader, tide__otlp_logs_fields, json, out, ignored, diag);
}

enum tide_err tide__otlp_traces_from_json(struct tide_json_reader *reader, struct tide_slice json,
                                          struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_otlp_ignored none = {0};
    const enum tide_err err = translate(reader, tide__otlp_traces_fields, json, out, &none, diag);

    TIDE_ASSERT(none.count == 0); /* No message of traces has an OPTIONAL field. */
    return err;
}

enum tide_err tide_otlp_traces_from_json(struct tide_slice json, struct tide_buf *out,
                                         struct tide_diag *diag)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const enum tide_err err =
        reader == NULL ? TIDE_ERR_NO_MEMORY : tide__otlp_traces_from_json(reader, json, out, diag);

    tide_json_reader_free(reader);
    return err;
}
