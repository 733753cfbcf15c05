#include "json_reader_private.h"

#include "tide/base/mem.h"
#include "tide/base/user_text.h"

/* A value takes two bytes at least, so simdjson stays within the limit on values up to this size.
 * The lenient parser stops at that limit, and takes the larger texts. */
#define STRICT_BYTES_MAX (2 * TIDE_JSON_READER_VALUES_MAX)

struct tide_json_reader *tide_json_reader_new(void)
{
    struct tide_json_reader *reader = tide_mem_new(sizeof(*reader));

    if (reader == NULL)
        return NULL;
    reader->simdjson = tide__simdjson_new();
    if (reader->simdjson != NULL)
        return reader;
    tide_mem_free(reader);
    return NULL;
}

void tide_json_reader_free(struct tide_json_reader *reader)
{
    if (reader == NULL)
        return;
    tide__simdjson_free(reader->simdjson);
    tide_buf_deinit(&reader->strings);
    tide_mem_free(reader->values);
    tide_mem_free(reader);
}

enum tide_err tide__json_value_add(struct tide_json_reader *reader, enum tide_json_type type)
{
    if (reader->count == TIDE_JSON_READER_VALUES_MAX)
        return TIDE_ERR_TOO_LARGE;
    if (reader->count == reader->capacity &&
        tide_mem_grow((void **)&reader->values, &reader->capacity, reader->count + 1,
                      sizeof(*reader->values)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    reader->values[reader->count++] = (struct tide_json_value){.type = type, .span = 1};
    return TIDE_OK;
}

enum tide_err tide_json_read(struct tide_json_reader *reader, struct tide_slice text,
                             const struct tide_json_value **out, struct tide_diag *diag)
{
    const char *why = tide_user_text(&text);
    enum tide_err err = TIDE_ERR_INVALID;

    reader->count = 0;
    if (why != NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "invalid JSON: %s", why);
    if (text.len > 0 && text.len <= STRICT_BYTES_MAX)
        err = tide__json_read_strict(reader, text);
    if (err == TIDE_ERR_INVALID)
        err = tide__json_read_lenient(reader, text, diag);
    if (err == TIDE_ERR_TOO_LARGE)
        tide_diag_set(diag, "the JSON text has too many values, over %zu: send fewer at once",
                      TIDE_JSON_READER_VALUES_MAX);
    if (err == TIDE_OK)
        *out = reader->values;
    return err;
}

const struct tide_json_value *tide_json_member(const struct tide_json_value *object,
                                               struct tide_slice key)
{
    const struct tide_json_value *found = NULL;

    if (!tide_json_is(object, TIDE_JSON_OBJECT))
        return NULL;
    TIDE_JSON_EACH_KEY (member, object)
        if (tide_slice_eq(member->as.text, key))
            found = member + 1;
    return found;
}

bool tide_json_member_is_shadowed(const struct tide_json_value *object, struct tide_slice key)
{
    const struct tide_json_value *earlier = NULL;

    if (!tide_json_is(object, TIDE_JSON_OBJECT))
        return false;
    TIDE_JSON_EACH_KEY (member, object) {
        if (!tide_slice_eq(member->as.text, key))
            continue;
        if (tide_json_has_content(earlier))
            return true;
        earlier = member + 1;
    }
    return false;
}
