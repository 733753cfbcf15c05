#include "tide/tracemodel/attributes.h"

void tide_attribute_value_pack(struct tide_buf *out, const struct tide_attribute_value *value)
{
    tide_buf_byte(out, (uint8_t)value->type);
    switch (value->type) {
    case TIDE_ATTRIBUTE_EMPTY:
        break;
    case TIDE_ATTRIBUTE_BOOL:
        tide_buf_byte(out, value->boolean);
        break;
    case TIDE_ATTRIBUTE_INT:
        tide_buf_varint(out, value->integer);
        break;
    case TIDE_ATTRIBUTE_DOUBLE: {
        uint64_t bits;
        memcpy(&bits, &value->number, sizeof bits);
        tide_buf_u64(out, bits);
        break;
    }
    default:
        tide_buf_bytes(out, value->bytes);
    }
}

void tide_attribute_pack(struct tide_buf *out, struct tide_slice key,
                         const struct tide_attribute_value *value)
{
    tide_buf_bytes(out, key);
    tide_attribute_value_pack(out, value);
}

static bool read_value(struct tide_reader *reader, struct tide_attribute_value *out)
{
    *out = (struct tide_attribute_value){.type = tide_get_kind(reader, TIDE_ATTRIBUTE_BYTES)};
    switch (out->type) {
    case TIDE_ATTRIBUTE_EMPTY:
        break;
    case TIDE_ATTRIBUTE_BOOL:
        out->boolean = tide_get_kind(reader, 1) != 0;
        break;
    case TIDE_ATTRIBUTE_INT:
        out->integer = tide_get_varint(reader);
        break;
    case TIDE_ATTRIBUTE_DOUBLE: {
        uint64_t bits = tide_get_u64(reader);
        memcpy(&out->number, &bits, sizeof bits);
        break;
    }
    default:
        out->bytes = tide_get_bytes(reader);
    }
    return !reader->failed;
}

bool tide_attribute_value_next(struct tide_reader *values, struct tide_attribute_value *out)
{
    return values->rest.len > 0 && read_value(values, out);
}

bool tide_attribute_next(struct tide_reader *attributes, struct tide_attribute *out)
{
    const uint8_t *at = attributes->rest.ptr;
    const size_t len = attributes->rest.len;

    if (len == 0)
        return false;
    /* Most attributes are short strings, and many loops do little more than read them. */
    if (at[0] < 0x80 && at[0] + 3u <= len && at[at[0] + 1] == TIDE_ATTRIBUTE_STRING) {
        const size_t start = at[0] + 3u, bytes = at[start - 1];

        if (bytes < 0x80 && start + bytes <= len) {
            *out = (struct tide_attribute){{at + 1, at[0]},
                                           {TIDE_ATTRIBUTE_STRING, .bytes = {at + start, bytes}}};
            attributes->rest = (struct tide_slice){at + start + bytes, len - start - bytes};
            return true;
        }
    }
    out->key = tide_get_bytes(attributes);
    return read_value(attributes, &out->value);
}

bool tide_attribute_find(struct tide_slice attributes, struct tide_slice key,
                         struct tide_attribute_value *out)
{
    struct tide_reader reader = tide_reader(attributes);
    struct tide_attribute attribute;
    while (tide_attribute_next(&reader, &attribute)) {
        if (tide_slice_eq(attribute.key, key)) {
            *out = attribute.value;
            return true;
        }
    }
    return false;
}

static bool is_valid(struct tide_slice packed, bool has_keys, unsigned depth)
{
    struct tide_reader reader = tide_reader(packed);
    struct tide_attribute item;
    while (has_keys ? tide_attribute_next(&reader, &item)
                    : tide_attribute_value_next(&reader, &item.value)) {
        bool is_map = item.value.type == TIDE_ATTRIBUTE_MAP;
        if ((is_map || item.value.type == TIDE_ATTRIBUTE_ARRAY) &&
            (depth == TIDE_ATTRIBUTE_DEPTH_MAX || !is_valid(item.value.bytes, is_map, depth + 1)))
            return false;
    }
    return !reader.failed;
}

bool tide_attributes_are_valid(struct tide_slice attributes)
{
    return is_valid(attributes, true, 0);
}
