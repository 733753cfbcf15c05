#include "tide/tracemodel/attribute_json.h"

#include "tide/base/base64.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>

/* JavaScript reads integers up to this magnitude exactly. */
#define SAFE_INTEGER_MAX ((INT64_C(1) << 53) - 1)

void tide_attribute_json_int64(struct tide_json *json, int64_t value)
{
    char text[21];

    (void)snprintf(text, sizeof(text), "%" PRId64, value);
    tide_json_str(json, text);
}

void tide_attribute_json_double(struct tide_json *json, double value)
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

void tide_attribute_json_bytes(struct tide_json *json, struct tide_slice bytes)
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
        tide_attribute_json_flat(json, value);
    }
}

void tide_attribute_print(const struct tide_attribute_value *value, struct tide_buf *out)
{
    struct tide_json json = tide_json(out);

    write_plain(&json, value);
}

void tide_attribute_json_flat(struct tide_json *json, const struct tide_attribute_value *value)
{
    struct tide_buf text = {0};

    switch (value->type) {
    case TIDE_ATTRIBUTE_STRING:
        tide_json_string(json, value->bytes);
        break;
    case TIDE_ATTRIBUTE_BOOL:
        tide_json_bool(json, value->boolean);
        break;
    case TIDE_ATTRIBUTE_INT:
        if (value->integer > SAFE_INTEGER_MAX || value->integer < -SAFE_INTEGER_MAX)
            tide_attribute_json_int64(json, value->integer);
        else
            tide_json_i64(json, value->integer);
        break;
    case TIDE_ATTRIBUTE_DOUBLE:
        tide_attribute_json_double(json, value->number);
        break;
    case TIDE_ATTRIBUTE_BYTES:
        tide_attribute_json_bytes(json, value->bytes);
        break;
    case TIDE_ATTRIBUTE_ARRAY:
    case TIDE_ATTRIBUTE_MAP:
        tide_attribute_print(value, &text);
        write_buffer(json, &text);
        break;
    case TIDE_ATTRIBUTE_EMPTY:
    default:
        tide_json_str(json, "");
    }
}
