/* Reads values from YAML and from KEY=VALUE assignments. */
#include "values_private.h"

#include "tide/base/file.h"
#include "tide/codec/yaml.h"

#include <inttypes.h>
#include <stdio.h>

#define FILE_BYTES_MAX (1u << 20)
/* Room for a key with its sections. A longer name is unknown. */
#define NAME_BYTES 160

struct reader {
    struct tide_yaml yaml; /* Its errors go to cause. Its path is NULL unless it reads a file. */
    struct tide_diag cause;
    const char *origin; /* All values have this origin, unless it reads a file. */
    struct tide_diag *diag;
};

static enum tide_err read_mapping(struct reader *r, const struct yaml_node_s *node,
                                  const char *section, struct tide_config_values *values);

static const char *name_of(const struct tide_config_values *values,
                           const struct tide_config_value *value)
{
    return config_key_name(values->table, value->key);
}

/* Writes "; did you mean X?" to out, or "". */
static const char *suggestion(const struct config_table *table, struct tide_slice name,
                              char out[NAME_BYTES])
{
    const struct tide_slice meant = tide__config_key_suggest(table, name);

    if (meant.len == 0)
        return "";
    snprintf(out, NAME_BYTES, "; did you mean %.*s?", TIDE_SLICE_ARGS(meant));
    return out;
}

/* ---- Values ---- */

/* Copies a string into the arena. */
static enum tide_err copy_string(const struct tide_config_values *values,
                                 const struct tide_config_value *value, struct tide_slice text,
                                 const char **out, struct tide_diag *diag)
{
    if (text.len > 0 && memchr(text.ptr, '\0', text.len) != NULL)
        return tide__config_fail(values, name_of(values, value), diag,
                                 "the value contains a NUL byte");
    *out = text.len == 0 ? "" : tide_arena_printf(values->arena, "%.*s", TIDE_SLICE_ARGS(text));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err set_scalar(const struct tide_config_values *values,
                                struct tide_config_value *value, struct tide_slice text,
                                struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    const enum tide_err err = copy_string(values, value, text, &value->text, diag);

    if (err != TIDE_OK || tide__config_scalar_parse(value, &cause) == TIDE_OK)
        return err;
    return tide__config_fail(values, name_of(values, value), diag, "%s", cause.text);
}

static enum tide_err check_length(const struct tide_config_values *values,
                                  const struct tide_config_value *value, size_t count,
                                  struct tide_diag *diag)
{
    if (count > tide__config_key_max(value->key))
        return tide__config_fail(values, name_of(values, value), diag,
                                 "the list has more than %" PRIu64 " items",
                                 tide__config_key_max(value->key));
    return TIDE_OK;
}

static enum tide_err set_strings(const struct tide_config_values *values,
                                 struct tide_config_value *value, const struct tide_slice *list,
                                 size_t count, struct tide_diag *diag)
{
    const char **items = tide_arena_new_array(values->arena, count + 1, sizeof(*items));
    enum tide_err err =
        items == NULL ? TIDE_ERR_NO_MEMORY : check_length(values, value, count, diag);

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (list[i].len == 0 && (value->key->properties & CONFIG_MAY_BE_EMPTY) == 0)
            return tide__config_fail(values, name_of(values, value), diag, "item %zu is empty",
                                     i + 1);
        err = copy_string(values, value, list[i], &items[i], diag);
    }
    value->strings = (struct tide_config_strings){items, count};
    return err;
}

/* ---- YAML ---- */

static enum tide_err origin_of(struct reader *r, const struct yaml_node_s *node, const char **out)
{
    size_t line, column;

    *out = r->origin;
    if (r->yaml.path == NULL)
        return TIDE_OK;
    tide_yaml_position(node, &line, &column);
    *out = tide_arena_printf(r->yaml.arena, "%s:%zu:%zu", r->yaml.path, line, column);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err read_item(struct reader *r, const struct yaml_node_s *node,
                               struct tide_config_values *item)
{
    const struct config_table *table = item->table;
    enum tide_err err = origin_of(r, node, &item->origin);

    if (err == TIDE_OK)
        err = read_mapping(r, node, "", item);
    for (size_t i = 0; err == TIDE_OK && i < table->count; i++)
        if ((table->keys[i].properties & CONFIG_REQUIRED) != 0 &&
            tide__config_value_of(item, &table->keys[i]) == NULL)
            err = tide__config_fail(item, config_key_name(table, &table->keys[i]), r->diag,
                                    "this key is required");
    return err;
}

static enum tide_err read_list(struct reader *r, const struct yaml_node_s *node,
                               const struct tide_config_values *values,
                               struct tide_config_value *value)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_items(&r->yaml, node, &count);

    if (err == TIDE_OK)
        err = check_length(values, value, count, r->diag);
    if (err != TIDE_OK)
        return err;
    /* An empty list is no cluster setting, so the global list would apply after all. */
    if (count == 0 && values->table->of_tenant &&
        (value->key->properties & CONFIG_CLUSTER_WIDE) != 0)
        return tide__config_fail(values, name_of(values, value), r->diag,
                                 "a tenant's list cannot be empty; omit it to use the global list");
    value->items = tide_arena_new_array(values->arena, count + 1, sizeof(*value->items));
    if (value->items == NULL)
        return TIDE_ERR_NO_MEMORY;
    value->count = value->capacity = count;
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_config_values *item = &value->items[i];

        *item = (struct tide_config_values){.table = value->key->items, .arena = values->arena};
        item->prefix = tide_arena_printf(values->arena, "%s%s[%zu].", values->prefix,
                                         name_of(values, value), i);
        err = item->prefix == NULL ? TIDE_ERR_NO_MEMORY
                                   : read_item(r, tide_yaml_item(&r->yaml, node, i), item);
    }
    return err;
}

static enum tide_err read_value(struct reader *r, const struct yaml_node_s *node,
                                const struct tide_config_values *values,
                                struct tide_config_value *value)
{
    struct tide_yaml_strings strings = {NULL, 0};
    struct tide_slice text = {NULL, 0};
    bool on = false;
    enum tide_err err;

    snprintf(r->yaml.where, sizeof(r->yaml.where), "%s%s: ", values->prefix,
             name_of(values, value));
    switch (value->key->type) {
    case CONFIG_LIST:
        return read_list(r, node, values, value);
    case CONFIG_STRINGS:
        err = tide_yaml_list(&r->yaml, node, &strings);
        return err == TIDE_OK ? set_strings(values, value, strings.list, strings.count, r->diag)
                              : err;
    case CONFIG_BOOL:
        err = tide_yaml_bool(&r->yaml, node, &on);
        text = tide_slice_str(on ? "true" : "false");
        break;
    case CONFIG_PATH:
        err = tide_yaml_path(&r->yaml, node, &text);
        break;
    default:
        err = tide_yaml_string(&r->yaml, node, &text);
    }
    return err == TIDE_OK ? set_scalar(values, value, text, r->diag) : err;
}

/* name is the key with its section; leaf is the key as it stands in the file. */
static enum tide_err fail_unknown(struct reader *r, const struct yaml_node_s *node,
                                  const struct tide_config_values *values, const char *name,
                                  const char *leaf)
{
    /* `{secret_access_key:x}` is a key without a value. Do not print the secret. */
    const int shown = (int)strcspn(leaf, ":= ");
    char room[NAME_BYTES];
    const char *hint = suggestion(values->table, tide_slice_str(name), room);

    if (leaf[shown] != '\0')
        hint = "; a key must be followed by a colon and a space";
    else if (strchr(leaf, '.') != NULL)
        hint = "; write sections as nested mappings, not with dots";
    else if (strcmp(name, "global") == 0 || strcmp(name, "scrape_configs") == 0)
        hint = "; this looks like a Prometheus configuration: use --prometheus.config";
    return tide_yaml_fail(&r->yaml, node, "unknown key \"%.*s\"%s", shown, leaf, hint);
}

static enum tide_err read_pair(struct reader *r, const struct yaml_node_s *mapping, size_t i,
                               const char *section, struct tide_config_values *values)
{
    const struct yaml_node_s *key_node, *node = tide_yaml_pair(&r->yaml, mapping, i, &key_node);
    const struct config_key *key;
    struct tide_config_value *value;
    struct tide_slice text = {NULL, 0};
    const char *origin, *leaf;
    char name[NAME_BYTES];
    enum tide_err err;

    r->yaml.where[0] = '\0';
    err = tide_yaml_key_name(&r->yaml, key_node, &text);
    if (err != TIDE_OK)
        return err;
    snprintf(name, sizeof(name), "%s%s%.*s", section, section[0] != '\0' ? "." : "",
             TIDE_SLICE_ARGS(text));
    leaf = name + strlen(section) + (section[0] != '\0');
    key = tide__config_key_find(values->table, tide_slice_str(name));
    if (strchr(leaf, '.') != NULL || strlen(leaf) != text.len ||
        (key == NULL && !tide__config_is_section(values->table, tide_slice_str(name))))
        return fail_unknown(r, key_node, values, name, leaf);
    for (size_t earlier = 0; earlier < i; earlier++) { /* They are known keys, so they are few. */
        const struct yaml_node_s *other;
        struct tide_slice other_text;

        (void)tide_yaml_pair(&r->yaml, mapping, earlier, &other);
        if (tide_yaml_key_name(&r->yaml, other, &other_text) == TIDE_OK &&
            tide_slice_eq(text, other_text))
            return tide_yaml_fail(&r->yaml, key_node, "key \"%s\" occurs twice", leaf);
    }
    if (key == NULL)
        return read_mapping(r, node, name, values);
    if ((key->properties & CONFIG_RULER) != 0)
        return TIDE_OK;
    err = origin_of(r, key_node, &origin);
    value = err == TIDE_OK ? tide__config_value_add(values, key, origin) : NULL;
    return value == NULL ? TIDE_ERR_NO_MEMORY : read_value(r, node, values, value);
}

/* section is "" for the top of the table. */
static enum tide_err read_mapping(struct reader *r, const struct yaml_node_s *node,
                                  const char *section, struct tide_config_values *values)
{
    size_t count = 0;
    enum tide_err err = tide_yaml_pairs(&r->yaml, node, &count);

    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = read_pair(r, node, i, section, values);
    return err;
}

enum tide_err tide__config_read_file(struct tide_config_values *root, const char *path,
                                     bool expand_env, struct tide_diag *diag)
{
    struct reader r = {.yaml = {.arena = root->arena, .path = path, .expand_env = expand_env},
                       .diag = diag};
    const struct yaml_node_s *node;
    struct tide_buf text = {0};
    enum tide_err err = tide_file_read(path, FILE_BYTES_MAX, &text, diag);

    r.yaml.diag = &r.cause;
    root->origin = path;
    if (err == TIDE_OK)
        err = tide_yaml_open(&r.yaml, tide_buf_view(&text), &node);
    if (err == TIDE_OK)
        err = read_mapping(&r, node, "", root);
    tide_yaml_close(&r.yaml);
    tide_buf_deinit(&text);
    if (r.cause.text[0] == '\0')
        return err;
    /* Most messages begin with LINE:COLUMN. */
    return tide_diag_err(diag, err, "%s:%s%s", path,
                         r.cause.text[0] >= '0' && r.cause.text[0] <= '9' ? "" : " ", r.cause.text);
}

/* ---- Assignments ---- */

static enum tide_err set_from_yaml(const struct tide_config_values *values,
                                   struct tide_config_value *value, struct tide_slice text,
                                   struct tide_diag *diag)
{
    struct reader r = {.yaml = {.arena = values->arena}, .origin = value->origin, .diag = diag};
    const struct yaml_node_s *node;
    enum tide_err err;

    r.yaml.diag = &r.cause;
    err = tide_yaml_open(&r.yaml, text, &node);
    if (err == TIDE_OK)
        err = read_value(&r, node, values, value);
    tide_yaml_close(&r.yaml);
    if (err != TIDE_ERR_INVALID || r.cause.text[0] == '\0')
        return err;
    return tide__config_fail(values, name_of(values, value), diag, "invalid YAML list: %s",
                             r.cause.text);
}

static enum tide_err set_from_commas(const struct tide_config_values *values,
                                     struct tide_config_value *value, struct tide_slice text,
                                     struct tide_diag *diag)
{
    struct tide_slice *list = tide_arena_new_array(values->arena, text.len + 1, sizeof(*list));
    size_t count = 0;

    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0, start = 0; text.len > 0 && i <= text.len; i++) {
        if (i < text.len && text.ptr[i] != ',')
            continue;
        list[count++] = (struct tide_slice){text.ptr + start, i - start};
        start = i + 1;
    }
    return set_strings(values, value, list, count, diag);
}

enum tide_err tide__config_set(struct tide_config_values *values, const struct config_key *key,
                               struct tide_slice text, const char *origin, struct tide_diag *diag)
{
    /* An IPv6 address begins with a bracket, too, but ends with its port. */
    const bool in_brackets =
        tide_slice_starts(text, TIDE_SLICE("[")) && tide_slice_ends(text, TIDE_SLICE("]"));
    struct tide_config_value *value = tide__config_value_add(values, key, origin);

    if (value == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (key->type == CONFIG_LIST || (key->type == CONFIG_STRINGS && in_brackets))
        return set_from_yaml(values, value, text, diag);
    return key->type == CONFIG_STRINGS ? set_from_commas(values, value, text, diag)
                                       : set_scalar(values, value, text, diag);
}

enum tide_err tide__config_path_parse(struct tide_slice name, struct config_path *out,
                                      struct tide_diag *diag)
{
    const struct tide_slice tenants = TIDE_SLICE(CONFIG_TENANTS ".");
    const struct config_table *table = &tide__config_root_table;
    struct tide_slice key = name;
    char room[NAME_BYTES];

    *out = (struct config_path){.key = tide__config_key_find(table, name)};
    if (out->key == NULL && tide_slice_starts(name, tenants)) {
        table = &tide__config_tenant_table;
        /* A tenant's name may contain dots, so the longest key wins. */
        for (size_t dot = tenants.len + 1; out->key == NULL && dot < name.len; dot++) {
            if (name.ptr[dot] != '.')
                continue;
            key = (struct tide_slice){name.ptr + dot + 1, name.len - dot - 1};
            out->key = tide__config_key_find(table, key);
            out->tenant = (struct tide_slice){name.ptr + tenants.len, dot - tenants.len};
        }
    }
    if (out->key != NULL && (out->key->properties & CONFIG_REQUIRED) == 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "unknown key \"%.*s\"%s", TIDE_SLICE_ARGS(name),
                         out->key == NULL ? suggestion(table, key, room) : "");
}

/* Returns the item of a tenant, or NULL. In sorted input, only tenants whose names begin with this
 * one come between two of its keys. */
static struct tide_config_values *find_tenant(const struct tide_config_value *list,
                                              struct tide_slice name, bool sorted)
{
    for (size_t i = list->count; i-- > 0;) {
        const struct tide_slice other =
            tide_slice_str(tide__config_given(&list->items[i], "name")->text);

        if (tide_slice_eq(other, name))
            return &list->items[i];
        if (sorted && !tide_slice_starts(other, name))
            break;
    }
    return NULL;
}

/* Appends an item without keys. Returns NULL if there is no memory. */
static struct tide_config_values *append_tenant(struct tide_arena *arena,
                                                struct tide_config_value *list,
                                                struct tide_slice name, const char *origin)
{
    const char *prefix = tide_arena_printf(arena, CONFIG_TENANTS ".%.*s.", TIDE_SLICE_ARGS(name));

    if (prefix == NULL)
        return NULL;
    if (list->count == list->capacity) {
        struct tide_config_values *items =
            tide_arena_new_array(arena, 2 * list->count + 1, sizeof(*items));

        if (items == NULL)
            return NULL;
        tide_copy(items, list->items, list->count * sizeof(*items));
        list->items = items;
        list->capacity = 2 * list->count + 1;
    }
    list->items[list->count] = (struct tide_config_values){
        .table = &tide__config_tenant_table, .arena = arena, .prefix = prefix, .origin = origin};
    return &list->items[list->count++];
}

enum tide_err tide__config_set_path(struct tide_config_values *root, struct config_path path,
                                    struct tide_slice text, const char *origin, bool sorted,
                                    struct tide_diag *diag)
{
    const struct config_key *tenants =
        tide__config_key_find(root->table, TIDE_SLICE(CONFIG_TENANTS));
    struct tide_config_value *list = tide__config_value_of(root, tenants);
    struct tide_config_values *tenant;
    enum tide_err err = TIDE_OK;

    if (path.tenant.len == 0)
        return tide__config_set(root, path.key, text, origin, diag);
    if (list == NULL)
        list = tide__config_value_add(root, tenants, origin);
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    tenant = find_tenant(list, path.tenant, sorted);
    if (tenant == NULL) {
        tenant = append_tenant(root->arena, list, path.tenant, origin);
        err =
            tenant == NULL
                ? TIDE_ERR_NO_MEMORY
                : tide__config_set(tenant, tide__config_key_find(tenant->table, TIDE_SLICE("name")),
                                   path.tenant, origin, diag);
    }
    return err == TIDE_OK ? tide__config_set(tenant, path.key, text, origin, diag) : err;
}
