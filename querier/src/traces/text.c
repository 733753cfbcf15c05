/* Ids, values and kinds of spans in JSON. */
#include "traces_private.h"

#include "tide/base/base64.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

/* JavaScript reads integers up to this magnitude exactly. */
#define SAFE_INTEGER_MAX ((INT64_C(1) << 53) - 1)

static const struct {
    const char *name, *otlp_name;
} kinds[] = {
    [TIDE_SPAN_KIND_UNSPECIFIED] = {"unspecified", "SPAN_KIND_UNSPECIFIED"},
    [TIDE_SPAN_KIND_INTERNAL] = {"internal", "SPAN_KIND_INTERNAL"},
    [TIDE_SPAN_KIND_SERVER] = {"server", "SPAN_KIND_SERVER"},
    [TIDE_SPAN_KIND_CLIENT] = {"client", "SPAN_KIND_CLIENT"},
    [TIDE_SPAN_KIND_PRODUCER] = {"producer", "SPAN_KIND_PRODUCER"},
    [TIDE_SPAN_KIND_CONSUMER] = {"consumer", "SPAN_KIND_CONSUMER"},
};

const char *tide__span_kind_name(uint8_t kind)
{
    return kinds[kind <= TIDE_SPAN_KIND_CONSUMER ? kind : 0].name;
}

const char *tide__span_kind_otlp_name(uint8_t kind)
{
    return kinds[kind <= TIDE_SPAN_KIND_CONSUMER ? kind : 0].otlp_name;
}

void tide__json_trace_id(struct tide_json *json, const char *key, struct tide_trace_id id,
                         bool is_padded)
{
    char text[33];

    (void)snprintf(text, sizeof(text), "%016" PRIx64 "%016" PRIx64, id.hi, id.lo);
    tide_json_field_str(json, key, id.hi == 0 && !is_padded ? text + 16 : text);
}

void tide__json_span_id(struct tide_json *json, const char *key, uint64_t id)
{
    char text[17];

    (void)snprintf(text, sizeof(text), "%016" PRIx64, id);
    tide_json_field_str(json, key, text);
}

void tide__json_int64(struct tide_json *json, int64_t value)
{
    char text[21];

    (void)snprintf(text, sizeof(text), "%" PRId64, value);
    tide_json_str(json, text);
}

void tide__json_double(struct tide_json *json, double value)
{
    if (isfinite(value))
        tide_json_number(json, value);
    else
        tide_json_str(json, isnan(value) ? "NaN" : value > 0 ? "Infinity" : "-Infinity");
}

/* Writes the content of a buffer as a string, and frees it. */
static void write_buffer(struct tide_json *json, struct tide_buf *text)
{
    tide_json_string(json, tide_buf_view(text));
    json->out->failed |= text->failed;
    tide_buf_deinit(text);
}

void tide__json_bytes(struct tide_json *json, struct tide_slice bytes)
{
    struct tide_buf text = {0};

    tide_base64_encode(bytes, &text);
    write_buffer(json, &text);
}

static void write_plain(struct tide_json *json, const struct tide_attribute_value *value)
{
    struct tide_reader items;
    struct tide_attribute item;

    if (json->depth > TIDE_ATTRIBUTE_DEPTH_MAX) {
        tide_json_null(json);
    } else if (value->type == TIDE_ATTRIBUTE_ARRAY) {
        tide_json_array_begin(json);
        for (items = tide_reader(value->bytes); tide_attribute_value_next(&items, &item.value);)
            write_plain(json, &item.value);
        tide_json_array_end(json);
    } else if (value->type == TIDE_ATTRIBUTE_MAP) {
        tide_json_object_begin(json);
        for (items = tide_reader(value->bytes); tide_attribute_next(&items, &item);) {
            tide_json_key(json, item.key);
            write_plain(json, &item.value);
        }
        tide_json_object_end(json);
    } else {
        tide__json_flat_value(json, value);
    }
}

void tide__json_flat_value(struct tide_json *json, const struct tide_attribute_value *value)
{
    struct tide_buf text = {0};
    struct tide_json inner = tide_json(&text);

    switch (value->type) {
    case TIDE_ATTRIBUTE_STRING:
        tide_json_string(json, value->bytes);
        break;
    case TIDE_ATTRIBUTE_BOOL:
        tide_json_bool(json, value->boolean);
        break;
    case TIDE_ATTRIBUTE_INT:
        if (value->integer > SAFE_INTEGER_MAX || value->integer < -SAFE_INTEGER_MAX)
            tide__json_int64(json, value->integer);
        else
            tide_json_i64(json, value->integer);
        break;
    case TIDE_ATTRIBUTE_DOUBLE:
        tide__json_double(json, value->number);
        break;
    case TIDE_ATTRIBUTE_BYTES:
        tide__json_bytes(json, value->bytes);
        break;
    case TIDE_ATTRIBUTE_ARRAY:
    case TIDE_ATTRIBUTE_MAP:
        write_plain(&inner, value);
        write_buffer(json, &text);
        break;
    case TIDE_ATTRIBUTE_EMPTY:
    default:
        tide_json_str(json, "");
    }
}
