#include "values_private.h"

#include "tide/base/assert.h"

#include <stdarg.h>
#include <stdio.h>

struct tide_config_values *tide__config_values_new(struct tide_arena *arena)
{
    struct tide_config_values *values = tide_arena_new_array(arena, 1, sizeof(*values));

    if (values != NULL)
        *values = (struct tide_config_values){
            .table = &tide__config_root_table, .arena = arena, .prefix = ""};
    return values;
}

struct tide_config_value *tide__config_value_of(const struct tide_config_values *values,
                                                const struct config_key *key)
{
    struct tide_config_value *value = values->first;

    while (value != NULL && value->key != key)
        value = value->next;
    return value;
}

const struct tide_config_value *tide__config_given(const struct tide_config_values *values,
                                                   const char *name)
{
    const struct config_key *key = tide__config_key_find(values->table, tide_slice_str(name));

    TIDE_ASSERT(key != NULL);
    return tide__config_value_of(values, key);
}

struct tide_config_value *tide__config_value_add(struct tide_config_values *values,
                                                 const struct config_key *key, const char *origin)
{
    struct tide_config_value *value = tide__config_value_of(values, key);

    if (value == NULL) {
        value = tide_arena_new_array(values->arena, 1, sizeof(*value));
        if (value == NULL)
            return NULL;
        value->next = values->first;
        values->first = value;
    }
    *value = (struct tide_config_value){.key = key, .next = value->next, .origin = origin};
    return value;
}

/* Returns the origin of a key; for a section, that of its first key. */
static const char *origin_of(const struct tide_config_values *values, const char *name)
{
    const size_t len = strlen(name);
    const char *origin = values->origin;

    for (const struct tide_config_value *value = values->first; value != NULL;
         value = value->next) {
        const char *other = config_key_name(values->table, value->key);

        if (strncmp(other, name, len) == 0 && (other[len] == '\0' || other[len] == '.'))
            origin = value->origin;
    }
    return origin;
}

enum tide_err tide__config_fail(const struct tide_config_values *values, const char *name,
                                struct tide_diag *diag, const char *format, ...)
{
    const char *origin = origin_of(values, name);
    char message[sizeof(diag->text)];
    va_list arguments;

    va_start(arguments, format);
    /* NOLINTNEXTLINE(clang-analyzer-valist.Uninitialized): it is started above. */
    (void)vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s%s%s%s: %s", origin != NULL ? origin : "",
                         origin != NULL ? ": " : "", values->prefix, name, message);
}

/* ---- Storing ---- */

static void store(const struct tide_config_value *value, void *member)
{
    const struct config_key *key = value->key;
    uint64_t number = value->number;

    if (number == 0 && (key->properties & CONFIG_ZERO_IS_UNLIMITED) != 0)
        number = key->type == CONFIG_INTEGER ? UINT64_MAX : INT64_MAX;
    switch (key->type) {
    case CONFIG_STRING:
    case CONFIG_PATH:
    case CONFIG_ADDRESS:
        memcpy(member, &value->text, sizeof(value->text));
        break;
    case CONFIG_STRINGS:
        memcpy(member, &value->strings, sizeof(value->strings));
        break;
    case CONFIG_LIST:
        *(const struct tide_config_value **)member = value;
        break;
    case CONFIG_BOOL:
        *(bool *)member = number != 0;
        break;
    default:
        if (key->size == sizeof(uint32_t))
            memcpy(member, &(uint32_t){(uint32_t)number}, sizeof(uint32_t));
        else
            memcpy(member, &number, sizeof(number));
    }
}

/* Returns the default of a key in *room, or NULL if it has none. */
static const struct tide_config_value *default_of(const struct config_key *key,
                                                  struct tide_config_value *room)
{
    enum tide_err err;

    if (key->fallback == NULL)
        return NULL;
    *room = (struct tide_config_value){.key = key, .text = key->fallback};
    err = tide__config_scalar_parse(room, NULL);
    TIDE_ASSERT(err == TIDE_OK);
    return room;
}

void tide__config_values_store(const struct tide_config_values *values, unsigned properties,
                               void *out)
{
    const struct config_table *table = values->table;

    for (const struct config_key *key = table->keys; key < table->keys + table->count; key++) {
        const struct tide_config_value *value;
        struct tide_config_value room;

        if (config_key_name(table, key) == NULL || (key->properties & CONFIG_RULER) != 0 ||
            (key->properties & properties) != properties)
            continue;
        value = tide__config_value_of(values, key);
        if (value != NULL && value->number == 0 && (key->properties & CONFIG_ZERO_IS_DEFAULT) != 0)
            value = NULL;
        if (value == NULL && !table->of_tenant)
            value = default_of(key, &room);
        if (value != NULL)
            store(value, (char *)out + key->offset);
    }
}

/* ---- Writing ---- */

void tide__config_write_quoted(const char *text, struct tide_buf *out)
{
    tide_buf_byte(out, '"');
    for (const uint8_t *c = (const uint8_t *)text; *c != 0; c++) {
        if (c[0] == 0xc2 && c[1] >= 0x80 && c[1] < 0xa0) /* U+0080 to U+009F. */
            tide_buf_printf(out, "\\x%02x", *++c);
        else if (*c < 0x20 || *c == 0x7f)
            tide_buf_printf(out, "\\x%02x", *c);
        else
            tide_buf_printf(out, "%s%c", *c == '"' || *c == '\\' ? "\\" : "", *c);
    }
    tide_buf_byte(out, '"');
}

/* Appends an item of a list as a YAML flow mapping. Booleans that are false are left out. */
static void write_item(const struct tide_config_values *item, struct tide_buf *out)
{
    const struct config_table *table = item->table;
    const char *separator = "";

    tide_buf_byte(out, '{');
    for (const struct config_key *key = table->keys; key < table->keys + table->count; key++) {
        const struct tide_config_value *value = tide__config_value_of(item, key);

        if (value == NULL || (key->type == CONFIG_BOOL && value->number == 0))
            continue;
        tide_buf_printf(out, "%s%s: ", separator, config_key_name(table, key));
        if (value->text != NULL && key->type != CONFIG_BOOL)
            tide__config_write_quoted(value->text, out);
        else
            tide__config_value_write(key, value, out);
        separator = ", ";
    }
    tide_buf_byte(out, '}');
}

void tide__config_value_write(const struct config_key *key, const struct tide_config_value *value,
                              struct tide_buf *out)
{
    struct tide_config_value room;

    if (value == NULL)
        value = default_of(key, &room);
    if (value == NULL)
        return;
    switch (key->type) {
    case CONFIG_INTEGER:
    case CONFIG_SIZE:
    case CONFIG_DURATION:
    case CONFIG_RETENTION:
        tide__config_number_write(key->type, value->number, out);
        break;
    case CONFIG_STRINGS:
    case CONFIG_LIST:
        tide_buf_byte(out, '[');
        for (size_t i = 0; i < value->strings.count; i++) {
            tide_buf_str(out, i > 0 ? ", " : "");
            tide__config_write_quoted(value->strings.items[i], out);
        }
        for (size_t i = 0; i < value->count; i++) {
            tide_buf_str(out, i > 0 ? ", " : "");
            write_item(&value->items[i], out);
        }
        tide_buf_byte(out, ']');
        break;
    default:
        tide_buf_str(out, value->text);
    }
}
