/* simdjson has no C interface. This uses its DOM API, whose kernels are in the shared library and
 * are chosen for the processor at run time. */
extern "C" {
#include "json_reader_private.h"
}

#include <simdjson.h>

#include <new>

using simdjson::dom::element;
using simdjson::dom::element_type;

struct tide__simdjson {
    simdjson::dom::parser parser;
};

tide__simdjson *tide__simdjson_new(void)
{
    return new (std::nothrow) tide__simdjson;
}

void tide__simdjson_free(tide__simdjson *simdjson)
{
    delete simdjson;
}

static tide_err add_string(tide_json_reader *reader, std::string_view text)
{
    const tide_err err = tide__json_value_add(reader, TIDE_JSON_STRING);

    if (err == TIDE_OK)
        reader->values[reader->count - 1].as.text = {reinterpret_cast<const uint8_t *>(text.data()),
                                                     text.size()};
    return err;
}

/* simdjson has bounded the depth of the recursion. */
static tide_err add(tide_json_reader *reader, element from)
{
    const size_t index = reader->count;
    tide_json_value value = {};
    tide_err err;

    if (from.is_string())
        return add_string(reader, from.get_string().value_unsafe());
    err = tide__json_value_add(reader, TIDE_JSON_NULL);
    switch (from.type()) {
    case element_type::ARRAY: {
        const simdjson::dom::array array = from.get_array().value_unsafe();

        value.type = TIDE_JSON_ARRAY;
        for (auto it = array.begin(); err == TIDE_OK && it != array.end(); ++it)
            err = add(reader, *it);
        break;
    }
    case element_type::OBJECT: {
        const simdjson::dom::object object = from.get_object().value_unsafe();

        value.type = TIDE_JSON_OBJECT;
        for (auto it = object.begin(); err == TIDE_OK && it != object.end(); ++it) {
            err = add_string(reader, it.key());
            if (err == TIDE_OK)
                err = add(reader, it.value());
        }
        break;
    }
    case element_type::INT64:
        value.type = TIDE_JSON_INTEGER;
        value.as.integer = from.get_int64().value_unsafe();
        break;
    case element_type::UINT64:
    case element_type::DOUBLE:
        value.type = TIDE_JSON_REAL;
        value.as.real = from.get_double().value_unsafe();
        break;
    case element_type::BOOL:
        value.type = TIDE_JSON_BOOL;
        value.as.boolean = from.get_bool().value_unsafe();
        break;
    default:
        break;
    }
    value.span = static_cast<uint32_t>(reader->count - index);
    if (err == TIDE_OK)
        reader->values[index] = value;
    return err;
}

tide_err tide__json_read_strict(tide_json_reader *reader, tide_slice text)
{
    element root;
    const simdjson::error_code error = reader->simdjson->parser.parse(text.ptr, text.len).get(root);

    if (error == simdjson::MEMALLOC)
        return TIDE_ERR_NO_MEMORY;
    return error == simdjson::SUCCESS ? add(reader, root) : TIDE_ERR_INVALID;
}
