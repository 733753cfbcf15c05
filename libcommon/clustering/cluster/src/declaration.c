/* A map keeps its declared settings as a patch of the effective ones, since they mostly agree. The
 * hash beside it shows whether a version that knows neither has changed the settings since. */
#include "tide/cluster/declaration.h"

#include "tide/base/hash.h"
#include "tide/base/number.h"

#include <stdio.h>

void tide_declaration_write(struct tide_slice settings, uint32_t replication, struct tide_buf *out)
{
    char line[64];

    snprintf(line, sizeof(line), TIDE_SETTING_REPLICATION "=%u\n", replication);
    tide_settings_merge(settings, tide_slice_str(line), out);
}

uint64_t tide_declaration_hash(struct tide_slice declaration)
{
    const uint64_t hash = tide_hash64(declaration, 0);

    return hash == 0 ? 1 : hash;
}

enum tide_err tide_declaration_check_changes(struct tide_slice declared, struct tide_slice changes,
                                             struct tide_diag *diag)
{
    struct tide_setting setting;

    while (declared.len == 0 && tide_settings_next(&changes, &setting))
        if (setting.value.len == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "%.*s: the value in the files is not known until all ingesters "
                                 "have the same file; wait for that, or give a value",
                                 TIDE_SLICE_ARGS(setting.key));
    return TIDE_OK;
}

void tide_cluster_map_effective(const struct tide_cluster_map *map, struct tide_buf *out)
{
    tide_declaration_write(tide_buf_view(&map->settings), map->replication, out);
}

enum tide_err tide_cluster_map_declared(const struct tide_cluster_map *map, struct tide_buf *out)
{
    struct tide_buf effective = {0}, declared = {0};
    enum tide_err err;

    tide_cluster_map_effective(map, &effective);
    tide_settings_patch(tide_buf_view(&effective), tide_buf_view(&map->declared_patch), &declared);
    err = effective.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&declared);
    if (err == TIDE_OK && tide_declaration_hash(tide_buf_view(&declared)) != map->declared_hash)
        err = TIDE_ERR_NOT_FOUND;
    if (err == TIDE_OK) {
        tide_buf_slice(out, tide_buf_view(&declared));
        err = tide_buf_ok(out);
    }
    tide_buf_deinit(&effective);
    tide_buf_deinit(&declared);
    return err;
}

enum tide_err tide_cluster_map_preview(const struct tide_cluster_map *map,
                                       struct tide_slice declaration, struct tide_buf *out)
{
    struct tide_buf effective = {0}, declared = {0}, overrides = {0};
    enum tide_err err = tide_cluster_map_declared(map, &declared);

    if (err == TIDE_ERR_NOT_FOUND) {
        /* Any value may come from a command, so all of them stay. */
        tide_cluster_map_effective(map, out);
        return tide_buf_ok(out);
    }
    tide_cluster_map_effective(map, &effective);
    tide_settings_diff(tide_buf_view(&declared), tide_buf_view(&effective), &overrides);
    tide_settings_patch(declaration, tide_buf_view(&overrides), out);
    if (err == TIDE_OK)
        err = effective.failed || overrides.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(out);
    tide_buf_deinit(&effective);
    tide_buf_deinit(&declared);
    tide_buf_deinit(&overrides);
    return err;
}

enum tide_err tide_cluster_map_set_effective(struct tide_cluster_map *map,
                                             struct tide_slice effective)
{
    const struct tide_slice text =
        tide_settings_get(effective, TIDE_SLICE(TIDE_SETTING_REPLICATION));
    int64_t replication;

    if (!tide_number_parse_i64(text, &replication) || replication < 1 ||
        replication >= TIDE_CLUSTER_REPLICAS_MAX)
        return TIDE_ERR_INVALID;
    map->replication = (uint32_t)replication;
    map->settings.len = 0;
    tide_settings_merge(effective, TIDE_SLICE(TIDE_SETTING_REPLICATION "=\n"), &map->settings);
    return tide_buf_ok(&map->settings);
}

enum tide_err tide_cluster_map_set_declared(struct tide_cluster_map *map,
                                            struct tide_slice declaration, struct tide_diag *diag)
{
    struct tide_buf effective = {0};
    enum tide_err err;

    tide_cluster_map_effective(map, &effective);
    map->declared_patch.len = 0;
    tide_settings_diff(tide_buf_view(&effective), declaration, &map->declared_patch);
    map->declared_hash = tide_declaration_hash(declaration);
    err = effective.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&map->declared_patch);
    tide_buf_deinit(&effective);
    if (err == TIDE_OK && map->declared_patch.len > TIDE_CLUSTER_PATCH_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the overrides take more than %zu KiB: put them into the files",
                             TIDE_CLUSTER_PATCH_BYTES_MAX >> 10);
    if (err == TIDE_OK && !tide_settings_valid(tide_buf_view(&map->declared_patch)))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a declared setting has invalid characters");
    return err;
}
