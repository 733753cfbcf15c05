/* Makes labels from the JSON of Docker, Consul and Kubernetes. */
#include "provider_private.h"

#include "tide/base/ascii.h"
#include "tide/base/text.h"

/* An object gets no more labels from its maps. Relabeling rejects a target with so many. */
#define LABELS_MAX 5000u

static const struct tide_json_value *find(const struct tide_json_value *value, const char *path)
{
    for (struct tide_slice rest = tide_slice_str(path); rest.len > 0 && value != NULL;)
        value = tide_json_member(value, tide_slice_split(&rest, '.'));
    return value;
}

const struct tide_json_value *tide__json_at(const struct tide_json_value *value, const char *path,
                                            enum tide_json_type type)
{
    static const struct tide_json_value nothing = {.type = TIDE_JSON_NULL, .span = 1};

    value = find(value, path);
    return tide_json_is(value, type) ? value : &nothing;
}

struct tide_slice tide__json_text(struct tide_label_builder *b, const struct tide_json_value *value,
                                  const char *path)
{
    value = find(value, path);
    if (tide_json_is(value, TIDE_JSON_INTEGER))
        return TIDE_LABEL_PRINTF(b, "%lld", (long long)value->as.integer);
    if (tide_json_is(value, TIDE_JSON_BOOL))
        return tide_slice_str(value->as.boolean ? "true" : "false");
    return tide_json_is(value, TIDE_JSON_STRING) && tide_slice_is_utf8(value->as.text)
               ? value->as.text
               : TIDE_SLICE("");
}

void tide__json_label(struct tide_label_builder *b, const char *name,
                      const struct tide_json_value *value, const char *path)
{
    tide_label_builder_set(b, tide_slice_str(name), tide__json_text(b, value, path));
}

struct tide_slice tide__label_name(struct tide_label_builder *b, struct tide_slice prefix,
                                   struct tide_slice key)
{
    uint8_t *name = tide_arena_alloc(b->arena, prefix.len + key.len);
    size_t len = prefix.len;

    if (name == NULL) {
        b->failed = true;
        return prefix;
    }
    tide_copy(name, prefix.ptr, len);
    for (size_t i = 0; i < key.len; i++)
        if ((key.ptr[i] & 0xc0) != 0x80) /* One underscore for all bytes of a character. */
            name[len++] = tide_is_alnum(key.ptr[i]) ? key.ptr[i] : '_';
    return (struct tide_slice){name, len};
}

void tide__json_map_labels(struct tide_label_builder *b, struct tide_slice prefix,
                           const struct tide_json_value *value, const char *path,
                           const char *fixed_value)
{
    const struct tide_json_value *object = tide__json_at(value, path, TIDE_JSON_OBJECT);

    TIDE_JSON_EACH_KEY (key, object)
        if (b->count < LABELS_MAX)
            tide_label_builder_set(b, tide__label_name(b, prefix, key->as.text),
                                   fixed_value != NULL ? tide_slice_str(fixed_value)
                                                       : tide__json_text(b, key + 1, ""));
}

void tide__set_address(struct tide_label_builder *b, struct tide_slice host, struct tide_slice port)
{
    const bool is_ipv6 = tide_slice_find(host, TIDE_SLICE(":")) != SIZE_MAX;

    tide_label_builder_set(b, TIDE_SLICE(TIDE_LABEL_ADDRESS),
                           TIDE_LABEL_PRINTF(b, is_ipv6 ? "[%.*s]:%.*s" : "%.*s:%.*s",
                                             TIDE_SLICE_ARGS(host), TIDE_SLICE_ARGS(port)));
}
