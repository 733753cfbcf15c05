#include "standalone_object_store.h"

#include "store_migration.h"
#include "tide/base/file.h"

#include <stdio.h>

#define HEADER "tidemark-blocks-store 1\n"
#define PREVIOUS_PREFIX "former."
#define FILE_BYTES_MAX 65536u

void store_locations_deinit(struct store_locations *locations)
{
    tide_buf_deinit(&locations->store);
    tide_buf_deinit(&locations->previous);
}

/* ---- The file ---- */

static void path_of(const char *data_dir, char path[4200])
{
    snprintf(path, 4200, "%s/blocks-store", data_dir);
}

static enum tide_err save(const char *data_dir, const struct store_locations *locations,
                          struct tide_diag *diag)
{
    struct tide_slice previous = tide_buf_view(&locations->previous);
    struct tide_setting setting;
    struct tide_buf text = {0};
    char path[4200];
    enum tide_err err;

    path_of(data_dir, path);
    tide_buf_str(&text, HEADER);
    tide_buf_slice(&text, tide_buf_view(&locations->store));
    while (tide_settings_next(&previous, &setting))
        tide_buf_printf(&text, PREVIOUS_PREFIX "%.*s=%.*s\n", TIDE_SLICE_ARGS(setting.key),
                        TIDE_SLICE_ARGS(setting.value));
    err = tide_file_save_checksummed(path, &text, diag);
    tide_buf_deinit(&text);
    return err;
}

/* Returns the settings in the file; an empty slice if the header is wrong. */
static struct tide_slice after_header(struct tide_slice text)
{
    const struct tide_slice header = TIDE_SLICE(HEADER);

    if (!tide_slice_starts(text, header))
        return (struct tide_slice){NULL, 0};
    return (struct tide_slice){text.ptr + header.len, text.len - header.len};
}

/* Reads the file. *out stays empty if there is none. */
static enum tide_err load(const char *data_dir, struct store_locations *out, struct tide_diag *diag)
{
    const struct tide_slice prefix = TIDE_SLICE(PREVIOUS_PREFIX);
    struct tide_buf text = {0};
    struct tide_diag cause = {{0}};
    struct tide_setting setting;
    struct tide_slice rest;
    char path[4200];
    enum tide_err err;

    path_of(data_dir, path);
    err = tide_file_read_checksummed(path, FILE_BYTES_MAX, &text, &cause);
    if (err == TIDE_ERR_NOT_FOUND)
        return TIDE_OK;
    rest = after_header(tide_buf_view(&text));
    if (err == TIDE_ERR_CORRUPT || (err == TIDE_OK && rest.len == 0)) {
        tide_buf_deinit(&text);
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s is damaged: remove it", path);
    }
    while (err == TIDE_OK && tide_settings_next(&rest, &setting)) {
        const bool previous = tide_slice_starts(setting.key, prefix);
        const size_t skipped = previous ? prefix.len : 0;

        tide_buf_printf(previous ? &out->previous : &out->store, "%.*s=%.*s\n",
                        (int)(setting.key.len - skipped), setting.key.ptr + skipped,
                        TIDE_SLICE_ARGS(setting.value));
    }
    if (err == TIDE_OK && (out->store.failed || out->previous.failed))
        err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&text);
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
}

/* ---- Choosing ---- */

/* Writes the settings of the store in the configuration. The default folder is not named, because
 * the data directory may be moved. */
static void settings_of(const struct tide_config *config, struct tide_buf *out)
{
    const struct tide_objects_options store = tide_config_store(config);
    const char *section = store.keep_ms > 0 ? "tiering" : "blocks";
    const bool is_s3 = store.url != NULL && strstr(store.url, "://") != NULL;

    if (is_s3 && store.endpoint != NULL)
        tide_buf_printf(out, "%s.s3.endpoint=%s\n", section, store.endpoint);
    if (store.url != NULL)
        tide_buf_printf(out, "%s.s3.path_style=%s\n", section,
                        is_s3 && store.path_style ? "true" : "false");
    if (is_s3 && store.region != NULL)
        tide_buf_printf(out, "%s.s3.region=%s\n", section, store.region);
    if (store.url != NULL && (store.keep_ms > 0 || !config->blocks_store_is_default))
        tide_buf_printf(out, "%s.store=%s\n", section, store.url);
}

static bool has_tiering(const struct store_locations *locations)
{
    return tide_settings_get(tide_buf_view(&locations->store), TIDE_SLICE("tiering.store")).len > 0;
}

enum tide_err store_standalone_attach(const struct tide_config *config, bool has_cold_store,
                                      struct tide_diag *diag)
{
    struct tide_config effective = *config;
    struct store_locations locations = {{0}, {0}};
    enum tide_err err;

    effective.has_cold_store = has_cold_store;
    settings_of(&effective, &locations.store);
    err = tide_buf_ok(&locations.store);
    if (err == TIDE_OK)
        err = save(config->data_dir, &locations, diag);
    store_locations_deinit(&locations);
    return err;
}

static bool same(const struct tide_buf *a, const struct tide_buf *b)
{
    return tide_slice_eq(tide_buf_view(a), tide_buf_view(b));
}

enum tide_err store_standalone_select(const struct tide_config *config, uint64_t identity,
                                      uint64_t store_id, bool ends_cold_store,
                                      struct store_locations *out, struct tide_diag *diag)
{
    const struct tide_objects_claim claim = {identity, store_id};
    struct tide_buf wanted = {0}, unused = {0};
    bool changes;
    enum tide_err err;

    *out = (struct store_locations){{0}, {0}};
    err = load(config->data_dir, out, diag);
    if (config->tiering_store.url != NULL && !ends_cold_store && out->store.len > 0 &&
        !has_tiering(out))
        tide_buf_slice(&wanted, tide_buf_view(&out->store));
    else
        settings_of(config, &wanted);
    if (err == TIDE_OK)
        err = tide_buf_ok(&wanted);
    if (store_id == 0) /* The store was never used, or was given up. */
        store_locations_deinit(out);
    changes = err == TIDE_OK && wanted.len > 0 && !same(&wanted, &out->store);
    if (changes && out->store.len > 0) {
        if (out->previous.len > 0 && !same(&wanted, &out->previous))
            err = tide_diag_err(diag, TIDE_ERR_INVALID,
                                "the previous block store migration is not complete");
        if (err == TIDE_OK)
            err = store_prepare(config, tide_buf_view(&wanted), config->blocks_read_only, &claim,
                                diag);
        if (err == TIDE_OK) {
            unused = out->previous;
            out->previous = out->store;
            out->store = (struct tide_buf){0};
        }
    }
    /* After an error the last store stays in use, if it is known. */
    if (err == TIDE_OK || out->store.len == 0) {
        tide_buf_deinit(&out->store);
        out->store = wanted;
        wanted = (struct tide_buf){0};
    }
    if (err == TIDE_OK && changes)
        err = save(config->data_dir, out, diag);
    tide_buf_deinit(&wanted);
    tide_buf_deinit(&unused);
    return err;
}

enum tide_err store_standalone_migrated(const char *data_dir, struct store_locations *locations,
                                        struct tide_diag *diag)
{
    tide_buf_deinit(&locations->previous);
    return save(data_dir, locations, diag);
}

static bool has_value(struct tide_slice settings, const char *key, const char *value)
{
    return tide_slice_eq(tide_settings_get(settings, tide_slice_str(key)), tide_slice_str(value));
}

enum tide_err store_standalone_check_settled(const struct tide_config *config,
                                             struct tide_diag *diag)
{
    const struct tide_objects_options store = tide_config_store(config);
    const bool is_default = strcmp(store.url, TIDE_OBJECTS_CLUSTER) == 0,
               is_tiering = store.keep_ms > 0;
    struct store_locations locations = {{0}, {0}};
    enum tide_err err = load(config->data_dir, &locations, diag);
    const struct tide_slice used = tide_buf_view(&locations.store);
    const bool has_endpoint = strstr(store.url, "://") != NULL && store.endpoint != NULL;

    if (err == TIDE_OK && locations.previous.len > 0)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "its block store migration is not complete");
    /* The claim does not show this, since a process leaves it in the stores that it has used. */
    if (err == TIDE_OK && locations.store.len > 0 &&
        (!has_value(used, is_tiering ? "tiering.store" : "blocks.store",
                    is_default ? "" : store.url) ||
         !has_value(used, is_tiering ? "tiering.s3.endpoint" : "blocks.s3.endpoint",
                    has_endpoint ? store.endpoint : "")))
        err = tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "blocks.store is not the store that has its blocks: see %s/blocks-store. For another "
            "name of its endpoint, run the standalone process with that first",
            config->data_dir);
    store_locations_deinit(&locations);
    return err;
}
