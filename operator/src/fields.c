#include "fields_private.h"

#include "tide/base/text.h"

const struct tide_json_value *tide__field(const struct tide_json_value *value, const char *path)
{
    struct tide_slice rest = tide_slice_str(path);

    while (value != NULL && rest.len > 0)
        value = tide_json_member(value, tide_slice_split(&rest, '.'));
    return tide_json_is(value, TIDE_JSON_NULL) ? NULL : value;
}

const struct tide_json_value *tide__field_list(const struct tide_json_value *value,
                                               const char *path)
{
    static const struct tide_json_value empty = {.type = TIDE_JSON_ARRAY, .span = 1};

    value = tide__field(value, path);
    return tide_json_is(value, TIDE_JSON_ARRAY) ? value : &empty;
}

const struct tide_json_value *tide__field_map(const struct tide_json_value *value, const char *path)
{
    static const struct tide_json_value empty = {.type = TIDE_JSON_OBJECT, .span = 1};

    value = tide__field(value, path);
    return tide_json_is(value, TIDE_JSON_OBJECT) ? value : &empty;
}

struct tide_slice tide__field_text(const struct tide_json_value *value, const char *path)
{
    value = tide__field(value, path);
    if (!tide_json_is(value, TIDE_JSON_STRING) || value->as.text.len == 0)
        return TIDE_SLICE("");
    return value->as.text;
}

int64_t tide__field_integer(const struct tide_json_value *value, const char *path)
{
    value = tide__field(value, path);
    return tide_json_is(value, TIDE_JSON_INTEGER) ? value->as.integer : 0;
}

bool tide__field_bool(const struct tide_json_value *value, const char *path, bool absent)
{
    value = tide__field(value, path);
    return tide_json_is(value, TIDE_JSON_BOOL) ? value->as.boolean : absent;
}

bool tide__field_is(const struct tide_json_value *value, const char *path, const char *word)
{
    return tide_slice_eq(tide__field_text(value, path), tide_slice_str(word));
}

bool tide__field_has(const struct tide_json_value *value, const char *path, struct tide_slice text)
{
    const struct tide_json_value *list = tide__field_list(value, path);

    TIDE_JSON_EACH_ITEM (item, list)
        if (item->type == TIDE_JSON_STRING && tide_slice_eq(item->as.text, text))
            return true;
    return false;
}

bool tide__field_is_set(const struct tide_json_value *value, const char *path)
{
    value = tide__field(value, path);
    if (value == NULL)
        return false;
    switch (value->type) {
    case TIDE_JSON_STRING:
        return value->as.text.len > 0;
    case TIDE_JSON_INTEGER:
        return value->as.integer != 0;
    case TIDE_JSON_ARRAY:
    case TIDE_JSON_OBJECT:
        return value->span > 1;
    default:
        return true;
    }
}

/* Long keys are cut to this length in a path, so that the reason after it is not. */
#define SHOWN_KEY_BYTES_MAX 64u

/* The parts of a value follow it in memory. */
static bool contains(const struct tide_json_value *whole, const struct tide_json_value *value)
{
    return (uintptr_t)value >= (uintptr_t)whole &&
           (uintptr_t)value < (uintptr_t)(whole + whole->span);
}

/* Returns the item or member of `parent` that contains a value, and appends its part of a path. */
static const struct tide_json_value *step_towards(const struct tide_json_value *parent,
                                                  const struct tide_json_value *value,
                                                  struct tide_buf *out)
{
    size_t index = 0;

    if (parent->type == TIDE_JSON_ARRAY) {
        TIDE_JSON_EACH_ITEM (item, parent) {
            if (contains(item, value)) {
                tide_buf_printf(out, "[%zu]", index);
                return item;
            }
            index++;
        }
        return NULL;
    }
    TIDE_JSON_EACH_KEY (key, parent) {
        if (contains(key + 1, value)) {
            tide_buf_str(out, out->len > 0 ? "." : "");
            tide_buf_slice(out, tide_slice_cut_utf8(key->as.text, SHOWN_KEY_BYTES_MAX));
            return key + 1;
        }
    }
    return NULL;
}

bool tide__field_path(const struct tide_json_value *root, const struct tide_json_value *value,
                      struct tide_buf *out)
{
    const struct tide_json_value *at = root;

    while (at != NULL && at != value)
        at = step_towards(at, value, out);
    return at != NULL && at != root;
}
