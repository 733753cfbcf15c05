/* Converts the cluster-wide keys to cluster settings (tide/cluster/settings.h) and back. */
#include "resolve_private.h"

#include "tide/base/mem.h"
#include "tide/cluster/declaration.h"

#include <stdio.h>
#include <stdlib.h>

#define STORE "blocks.store"
#define TIERING_STORE "tiering.store"
#define BACKUP_STORE "backup.store"
#define DELETION_DELAY_MS (48 * INT64_C(3600000))
/* An upload may take five seconds, and writes still reach the store within 15. */
#define ARCHIVE_INTERVAL_MS 10000
#define ARCHIVE_INTERVAL_MS_MIN 1000
#define TIERING_AFTER_MS (INT64_C(30) * 24 * 3600 * 1000)
#define TIERING_INTERVAL_MS 60000

/* ---- The block store ---- */

struct tide_objects_options tide_config_store(const struct tide_config *config)
{
    struct tide_objects_options options = config->s3;

    options.url = config->blocks_store;
    if (config->tiering_store.url != NULL && !config->has_cold_store)
        options = config->tiering_store;
    options.is_read_only = config->blocks_read_only;
    return options;
}

static struct tide_slice without_slashes(const char *path)
{
    struct tide_slice s = tide_slice_str(path);

    while (s.len > 1 && s.ptr[s.len - 1] == '/')
        s.len--;
    return s;
}

static bool is_same_place(const char *url, const char *other)
{
    return other != NULL && tide_slice_eq(without_slashes(url), without_slashes(other));
}

/* The store need not be reachable yet: a directory may be mounted later. In a cluster the
 * credentials may be missing, because not every process needs them. */
static enum tide_err check_location(const struct tide_config *c, const char *key,
                                    struct tide_objects_options options, struct tide_diag *diag)
{
    const char *url = options.url;
    struct tide_diag cause = {{0}};
    enum tide_err err;

    if (tide_slice_eq(without_slashes(url), without_slashes(c->data_dir)))
        return tide__config_fail(c->values, key, diag,
                                 "%s is the data directory; use a subdirectory, such as %s/blocks",
                                 url, url);
    if (strstr(url, "://") == NULL)
        return TIDE_OK;
    if (c->in_cluster)
        options.access_key = options.secret_key = "unknown";
    err = tide_objects_check(&options, &cause);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    return tide__config_fail(c->values, key, diag, "%s", cause.text);
}

static bool is_relative(const char *url)
{
    return url[0] != '/' && strstr(url, "://") == NULL;
}

static enum tide_err check_store(const struct tide_config *c, struct tide_diag *diag)
{
    const char *url = c->blocks_store;
    struct tide_objects_options options = c->s3;

    options.url = url;
    if (strcmp(url, TIDE_OBJECTS_CLUSTER) == 0)
        return c->in_cluster
                   ? TIDE_OK
                   : tide__config_fail(c->values, STORE, diag,
                                       "\"cluster\" is only for processes of a cluster; omit "
                                       "the key to keep blocks in the data directory");
    if (c->in_cluster && is_relative(url))
        return tide__config_fail(
            c->values, STORE, diag,
            "\"%s\" is not cluster, none, an absolute path or the URL of a bucket", url);
    return check_location(c, STORE, options, diag);
}

/* The defaults are not in the table of keys, because they would become settings of every cluster,
 * also of one without tiering. */
static enum tide_err resolve_tiering(struct tide_config *c, struct tide_diag *diag)
{
    const char *url = c->tiering_store.url;

    if (c->tiering_interval_ms == 0)
        c->tiering_interval_ms = TIERING_INTERVAL_MS;
    if (url == NULL)
        return TIDE_OK;
    if (c->tiering_store.keep_ms == 0)
        c->tiering_store.keep_ms = TIERING_AFTER_MS;
    if (is_relative(url))
        return tide__config_fail(c->values, TIERING_STORE, diag,
                                 "\"%s\" is not an absolute path or the URL of a bucket", url);
    if (is_same_place(url, c->blocks_store))
        return tide__config_fail(c->values, TIERING_STORE, diag,
                                 "%s is also " STORE "; use another bucket or prefix", url);
    return check_location(c, TIERING_STORE, c->tiering_store, diag);
}

static enum tide_err check_backup_store(const struct tide_config *c, struct tide_diag *diag)
{
    const char *url = c->backup_store.url;

    if (url == NULL || c->blocks_read_only) /* A reader makes no backups, and may serve one. */
        return TIDE_OK;
    if (is_relative(url))
        return tide__config_fail(c->values, BACKUP_STORE, diag,
                                 "\"%s\" is not an absolute path or the URL of a bucket", url);
    if (is_same_place(url, c->blocks_store) || is_same_place(url, c->tiering_store.url))
        return tide__config_fail(c->values, BACKUP_STORE, diag,
                                 "%s is also a store of blocks; use another bucket or prefix", url);
    return check_location(c, BACKUP_STORE, c->backup_store, diag);
}

enum tide_err tide__config_resolve_shared(struct tide_config *c, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    /* These defaults are not in the table of keys, so that a cluster has them among its settings
     * only if they are given. */
    if (tide__config_given(c->values, "blocks.deletion_delay") == NULL)
        c->blocks_deletion_delay_ms = DELETION_DELAY_MS;
    if (tide__config_given(c->values, "blocks.archive_interval") == NULL)
        c->blocks_archive_interval_ms = ARCHIVE_INTERVAL_MS;
    if (c->blocks_archive_interval_ms > 0 &&
        c->blocks_archive_interval_ms < ARCHIVE_INTERVAL_MS_MIN)
        return tide__config_fail(c->values, "blocks.archive_interval", diag,
                                 "must be at least 1s, or 0");
    c->tiering_store.is_read_only = c->blocks_read_only;
    c->blocks_store_is_default = c->blocks_store == NULL && !c->in_cluster;
    if (c->blocks_store_is_default) {
        c->blocks_store = tide_arena_printf(c->arena, "%s/blocks", c->data_dir);
        if (c->blocks_store == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    if (c->blocks_store != NULL && strcmp(c->blocks_store, "none") == 0)
        c->blocks_store = NULL;
    if (c->blocks_store != NULL)
        err = check_store(c, diag);
    if (err == TIDE_OK)
        err = resolve_tiering(c, diag);
    if (err == TIDE_OK)
        err = check_backup_store(c, diag);
    return err == TIDE_OK ? tide__config_resolve_tenants(c, diag) : err;
}

/* Returns whether a key is among the settings of a cluster map. */
static bool is_setting(const struct config_key *key)
{
    return (key->properties & (CONFIG_CLUSTER_WIDE | CONFIG_MAP_FIELD)) == CONFIG_CLUSTER_WIDE &&
           key->items != &tide__config_tenant_table;
}

/* ---- Writing ---- */

/* Appends the lines of the root or of a tenant, unsorted. */
static void write_lines(const struct tide_config_values *values, bool complete,
                        struct tide_buf *out)
{
    const struct config_table *table = values->table;

    for (const struct config_key *key = table->keys; key < table->keys + table->count; key++) {
        const struct tide_config_value *value = tide__config_value_of(values, key);
        const char *name = config_key_name(table, key);

        if (name == NULL ||
            !(is_setting(key) || (!complete && (key->properties & CONFIG_MAP_FIELD) != 0)))
            continue;
        if (value != NULL && key->type == CONFIG_LIST && value->count == 0)
            continue;
        if (value != NULL && value->number == 0 && (key->properties & CONFIG_MAP_FIELD) != 0)
            continue; /* 0 selects the default. */
        if (value == NULL && (!complete || table->of_tenant || key->fallback == NULL))
            continue;
        if (table->of_tenant)
            tide_buf_printf(out, CONFIG_TENANTS ".%s.", tide__config_given(values, "name")->text);
        tide_buf_printf(out, "%s=", name);
        tide__config_value_write(key, value, out);
        tide_buf_byte(out, '\n');
    }
}

static int by_key(const void *a, const void *b)
{
    const struct tide_setting *x = a, *y = b;

    return tide_slice_cmp(x->key, y->key);
}

enum tide_err tide__config_settings_write(const struct tide_config_values *root, bool complete,
                                          struct tide_buf *out)
{
    const struct tide_config_value *tenants = tide__config_given(root, CONFIG_TENANTS);
    struct tide_setting *list = NULL, setting;
    struct tide_buf lines = {0};
    struct tide_slice rest;
    size_t count = 0, capacity = 0;
    enum tide_err err;

    write_lines(root, complete, &lines);
    if (complete && tide__config_given(root, STORE) == NULL)
        tide_buf_str(&lines, STORE "=" TIDE_OBJECTS_CLUSTER "\n");
    for (size_t i = 0; tenants != NULL && i < tenants->count; i++)
        write_lines(&tenants->items[i], complete, &lines);
    err = tide_buf_ok(&lines);
    rest = tide_buf_view(&lines);
    while (err == TIDE_OK && tide_settings_next(&rest, &setting)) {
        err = tide_mem_grow((void **)&list, &capacity, count + 1, sizeof(*list));
        if (err == TIDE_OK)
            list[count++] = setting;
    }
    if (err == TIDE_OK && rest.len > 0) /* Do not drop the lines behind a malformed one. */
        err = TIDE_ERR_INVALID;
    tide_sort(list, count, sizeof(*list), by_key);
    for (size_t i = 0; i < count; i++)
        tide_buf_printf(out, "%.*s=%.*s\n", TIDE_SLICE_ARGS(list[i].key),
                        TIDE_SLICE_ARGS(list[i].value));
    tide_mem_free(list);
    tide_buf_deinit(&lines);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- Reading ---- */

/* Unless it is strict, it skips the keys that are not settings. */
static enum tide_err read_settings(struct tide_slice settings, bool strict,
                                   struct tide_config_values *root, struct tide_diag *diag)
{
    struct tide_setting setting;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && tide_settings_next(&settings, &setting)) {
        struct config_path path;

        if (tide__config_path_parse(setting.key, &path, strict ? diag : NULL) != TIDE_OK)
            err = strict ? TIDE_ERR_INVALID : TIDE_OK;
        else if (is_setting(path.key))
            err = tide__config_set_path(root, path, setting.value, NULL, true, diag);
        else if (strict)
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "%.*s: this is not a cluster setting; set it in the configuration "
                                "file of each process",
                                TIDE_SLICE_ARGS(setting.key));
    }
    return err;
}

static enum tide_err with_settings(const struct tide_config *own, struct tide_slice settings,
                                   bool strict, struct tide_config *out, struct tide_diag *diag)
{
    struct tide_config c = *own;
    struct tide_config_values *root;
    enum tide_err err;

    /* The copy owns none of what own has. */
    c.tenant_relabel = NULL;
    c.parsed_selectors = NULL;
    c.cluster_settings = c.cluster_settings_given = (struct tide_buf){0};
    c.arena = tide_arena_new(0);
    c.values = root = c.arena == NULL ? NULL : tide__config_values_new(c.arena);
    err = root == NULL ? TIDE_ERR_NO_MEMORY : read_settings(settings, strict, root, diag);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < tide__config_root_table.count; i++) {
            const struct config_key *key = &tide__config_root_table.keys[i];

            if ((key->properties & CONFIG_CLUSTER_WIDE) != 0)
                memset((char *)&c + key->offset, 0, key->size);
        }
        tide__config_values_store(root, CONFIG_CLUSTER_WIDE, &c);
        c.shards = own->shards;
        c.replication = own->replication;
        err = tide__config_resolve_shared(&c, diag);
    }
    if (err == TIDE_OK)
        *out = c;
    else
        tide_config_deinit(&c);
    return err;
}

enum tide_err tide_config_with_settings(const struct tide_config *own, struct tide_slice settings,
                                        struct tide_config *out, struct tide_diag *diag)
{
    return with_settings(own, settings, false, out, diag);
}

size_t tide_config_settings_ignored(struct tide_slice settings, struct tide_buf *out)
{
    struct tide_setting setting;
    struct config_path path;
    size_t count = 0;

    while (tide_settings_next(&settings, &setting))
        if (tide__config_path_parse(setting.key, &path, NULL) != TIDE_OK || !is_setting(path.key))
            tide_buf_printf(out, "%s%.*s", count++ > 0 ? "," : "", TIDE_SLICE_ARGS(setting.key));
    return count;
}

enum tide_err tide_config_settings_normalize(struct tide_slice settings, struct tide_buf *out,
                                             struct tide_diag *diag)
{
    static const struct tide_config blank = {.in_cluster = true, .data_dir = ""};
    struct tide_config config;
    enum tide_err err = with_settings(&blank, settings, true, &config, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__config_settings_write(config.values, true, out);
    tide_config_deinit(&config);
    return err;
}

enum tide_err tide_config_default_declaration(struct tide_buf *out, struct tide_diag *diag)
{
    const struct config_key *replication =
        tide__config_key_find(&tide__config_root_table, TIDE_SLICE(TIDE_SETTING_REPLICATION));
    struct tide_buf settings = {0};
    const enum tide_err err = tide_config_settings_normalize(TIDE_SLICE(""), &settings, diag);

    tide_declaration_write(tide_buf_view(&settings),
                           (uint32_t)strtoul(replication->fallback, NULL, 10), out);
    tide_buf_deinit(&settings);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

void tide_config_keep_own_start_keys(struct tide_config *config, const struct tide_config *own,
                                     struct tide_slice effective, struct tide_slice declared)
{
    for (size_t i = 0; i < tide__config_root_table.count; i++) {
        const struct config_key *key = &tide__config_root_table.keys[i];

        if ((key->properties & CONFIG_READ_AT_START) != 0 &&
            tide_slice_eq(tide_settings_get(effective, tide_slice_str(key->name)),
                          tide_settings_get(declared, tide_slice_str(key->name))))
            memcpy((char *)config + key->offset, (const char *)own + key->offset, key->size);
    }
}

/* ---- Comparing ---- */

/* Returns the value that applies for a key. A tenant without one has the global value. */
static struct tide_slice applied_value(struct tide_slice settings, struct tide_slice name,
                                       const struct config_key *key)
{
    const struct tide_slice value = tide_settings_get(settings, name);

    return value.ptr != NULL ? value : tide_settings_get(settings, tide_slice_str(key->name));
}

/* Returns a number that is higher if a value keeps more history. Without a value, that is all. */
static uint64_t history_kept(const struct config_key *key, struct tide_slice text)
{
    char copy[64];
    struct tide_config_value value = {.key = key, .text = copy};
    struct tide_diag ignored = {""};

    snprintf(copy, sizeof(copy), "%.*s", TIDE_SLICE_ARGS(text));
    if (tide__config_scalar_parse(&value, &ignored) != TIDE_OK)
        return UINT64_MAX;
    if ((key->properties & CONFIG_HIGHER_DELETES) != 0)
        return value.number == 0 ? 0 : UINT64_MAX - value.number;
    if (key->type == CONFIG_FRACTION)
        return value.number; /* The bits of positive doubles have the order of their values. */
    return value.number == 0 ? UINT64_MAX : value.number;
}

bool tide_config_may_shorten_retention(struct tide_slice before, struct tide_slice after,
                                       struct tide_slice key)
{
    struct tide_slice old_value, new_value;
    struct config_path path;

    if (tide__config_path_parse(key, &path, NULL) != TIDE_OK ||
        (path.key->properties & (CONFIG_LOWER_DELETES | CONFIG_HIGHER_DELETES)) == 0)
        return false;
    old_value = applied_value(before, key, path.key);
    new_value = applied_value(after, key, path.key);
    if (tide_slice_eq(old_value, new_value))
        return false;
    /* Downsampled data without a retention of its own has that of the raw samples. */
    if (path.key->type == CONFIG_LIST ||
        (new_value.ptr == NULL && strstr(path.key->name, "blocks.") != NULL))
        return true;
    return history_kept(path.key, new_value) < history_kept(path.key, old_value);
}
