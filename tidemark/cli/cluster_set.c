#include "cluster_set.h"

#include "tide/admin/cluster_status.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/cluster/declaration.h"
#include "tide/codec/json.h"
#include "tide/config/config.h"

#include "cluster.pb-c.h"

#include <stdio.h>

static int by_text(const void *a, const void *b)
{
    const struct tide_setting *x = a, *y = b;

    return tide_slice_cmp(x->key, y->key);
}

static enum tide_err take_argument(const char *text, struct tide_cluster_command *command,
                                   struct tide_setting *out, struct tide_diag *diag)
{
    const struct tide_slice all = tide_slice_str(text);
    const size_t sign = tide_slice_find(all, TIDE_SLICE("="));
    int64_t n;

    if (sign == 0 || sign >= all.len)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"%s\" is not KEY=VALUE", text);
    out->key = (struct tide_slice){all.ptr, sign};
    out->value = (struct tide_slice){all.ptr + sign + 1, all.len - sign - 1};
    if (tide_slice_eq(out->key, TIDE_SLICE("shards")))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "shards: cannot be changed after the cluster was created");
    if (!tide_slice_eq(out->key, TIDE_SLICE(TIDE_SETTING_REPLICATION)) || out->value.len == 0)
        return TIDE_OK;
    if (!tide_number_parse_i64(out->value, &n) || n < 1 || n > 5 || n % 2 == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             TIDE_SETTING_REPLICATION ": must be 1, 3 or 5");
    command->replication = (uint32_t)n;
    out->key.len = 0; /* The command has a field for it, so it is not among the settings. */
    return TIDE_OK;
}

/* Reads the arguments into the command. lines must have room for all of them. */
static enum tide_err take_arguments(char **args, int arg_count,
                                    struct tide_cluster_command *command,
                                    struct tide_setting *lines, struct tide_buf *changes,
                                    struct tide_diag *diag)
{
    size_t count = 0;

    for (int i = 0; i < arg_count; i++) {
        const enum tide_err err = take_argument(args[i], command, &lines[count], diag);

        if (err != TIDE_OK)
            return err;
        count += lines[count].key.len > 0;
    }
    tide_sort(lines, count, sizeof(*lines), by_text);
    for (size_t i = 0; i < count; i++)
        tide_buf_printf(changes, "%.*s=%.*s\n", TIDE_SLICE_ARGS(lines[i].key),
                        TIDE_SLICE_ARGS(lines[i].value));
    if (tide_buf_ok(changes) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    command->settings = tide_buf_view(changes);
    return tide_settings_valid(command->settings)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_INVALID,
                               "a key is repeated or has invalid characters");
}

static void print_change(struct tide_slice key, struct tide_slice before, struct tide_slice after)
{
    before = tide_setting_text(before);
    after = tide_setting_text(after);
    if (tide_slice_eq(before, after))
        printf("%.*s: %.*s (unchanged)\n", TIDE_SLICE_ARGS(key), TIDE_SLICE_ARGS(after));
    else
        printf("%.*s: %.*s -> %.*s\n", TIDE_SLICE_ARGS(key), TIDE_SLICE_ARGS(before),
               TIDE_SLICE_ARGS(after));
}

static void print_all(const struct tide_cluster_map *map)
{
    printf("shards=%u\n" TIDE_SETTING_REPLICATION "=%u\n%.*s", map->shard_count - map->split_count,
           map->replication, TIDE_SLICE_ARGS(tide_buf_view(&map->settings)));
}

static void print_changes(const struct tide_cluster_map *before,
                          const struct tide_cluster_map *after,
                          const struct tide_cluster_command *command)
{
    struct tide_buf old_settings = {0}, new_settings = {0};
    struct tide_slice rest = command->settings;
    struct tide_setting setting;

    tide_cluster_map_effective(before, &old_settings);
    tide_cluster_map_effective(after, &new_settings);
    if (command->replication != 0)
        printf(TIDE_SETTING_REPLICATION ": %u -> %u\n", before->replication, after->replication);
    while (tide_settings_next(&rest, &setting))
        print_change(setting.key, tide_settings_get(tide_buf_view(&old_settings), setting.key),
                     tide_settings_get(tide_buf_view(&new_settings), setting.key));
    tide_buf_deinit(&old_settings);
    tide_buf_deinit(&new_settings);
}

/* An operator may expect such a value to outlast the rollout of other files. */
static void print_declared(struct tide_slice changes, const struct tide_cluster_map *after,
                           struct tide_slice declared)
{
    struct tide_setting setting;

    while (tide_settings_next(&changes, &setting))
        if (setting.value.len > 0 &&
            tide_setting_values_equal(
                tide_settings_get(tide_buf_view(&after->settings), setting.key),
                tide_settings_get(declared, setting.key)))
            printf("%.*s: this is no override, because the files have this value; it changes with "
                   "them\n",
                   TIDE_SLICE_ARGS(setting.key));
}

/* Appends the declared settings, if the map has them. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err declared_if_known(const struct tide_cluster_status *status,
                                       struct tide_buf *out)
{
    const enum tide_err err = tide_cluster_map_declared(status->map, out);

    return err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err;
}

static enum tide_err change(struct tide_cluster_view *view,
                            const struct tide_cluster_status *before,
                            const struct tide_cluster_command *command, int64_t timeout_ms,
                            struct tide_diag *diag)
{
    struct tide_cluster_status after;
    struct tide_buf declared = {0};
    enum tide_err err = declared_if_known(before, &declared);

    if (err == TIDE_OK)
        err = tide_declaration_check_changes(tide_buf_view(&declared), command->settings, diag);
    if (err == TIDE_OK)
        err = tide_cluster_command(view, command, timeout_ms, diag);
    if (err == TIDE_OK)
        err = tide_cluster_status(view, timeout_ms, &after, diag);
    if (err == TIDE_OK) {
        print_changes(before->map, after.map, command);
        print_declared(command->settings, after.map, tide_buf_view(&declared));
        tide_cluster_status_deinit(&after);
    }
    tide_buf_deinit(&declared);
    return err;
}

enum tide_err cluster_set(struct tide_cluster_view *view, char **args, int arg_count, bool force,
                          int64_t timeout_ms, struct tide_diag *diag)
{
    struct tide_cluster_command command = {.what = TIDE_CLUSTER_SET, .force = force};
    struct tide_cluster_status before;
    struct tide_buf changes = {0};
    struct tide_setting *lines;
    enum tide_err err = tide_cluster_status(view, timeout_ms, &before, diag);

    if (err != TIDE_OK)
        return err;
    lines = tide_mem_array((size_t)arg_count + 1, sizeof(*lines));
    if (lines == NULL)
        err = TIDE_ERR_NO_MEMORY;
    else if (arg_count == 0)
        print_all(before.map);
    else
        err = take_arguments(args, arg_count, &command, lines, &changes, diag);
    if (err == TIDE_OK && arg_count > 0)
        err = change(view, &before, &command, timeout_ms, diag);
    tide_mem_free(lines);
    tide_buf_deinit(&changes);
    tide_cluster_status_deinit(&before);
    return err;
}

/* ---- Sources ---- */

/* pair has the effective and the declared value of a key. */
static const char *source_of(const struct tide_setting_pair *pair, struct tide_slice defaults,
                             bool is_declared)
{
    if (!is_declared)
        return "unknown";
    if (!tide_setting_values_equal(pair->left, pair->right))
        return "override";
    return tide_setting_values_equal(pair->left, tide_settings_get(defaults, pair->key)) ? "default"
                                                                                         : "file";
}

static void write_row(const struct tide_setting_pair *pair, const char *source,
                      struct tide_buf *out)
{
    tide_buf_printf(out, "%-9s %.*s=%.*s", source, TIDE_SLICE_ARGS(pair->key),
                    TIDE_SLICE_ARGS(tide_setting_text(pair->left)));
    if (strcmp(source, "override") == 0)
        tide_buf_printf(out, " (the files have %.*s)",
                        TIDE_SLICE_ARGS(tide_setting_text(pair->right)));
    tide_buf_byte(out, '\n');
}

static void write_sources(struct tide_slice effective, struct tide_slice declared,
                          struct tide_slice defaults, bool as_json, struct tide_buf *out)
{
    const bool is_declared = declared.len > 0;
    struct tide_json json = tide_json(out);
    struct tide_setting_pair pair;

    if (as_json)
        tide_json_array_begin(&json);
    while (tide_settings_next_pair(&effective, &declared, &pair)) {
        const char *source = source_of(&pair, defaults, is_declared);

        if (as_json)
            tide_setting_json(&pair, source, &json);
        else
            write_row(&pair, source, out);
    }
    if (as_json) {
        tide_json_array_end(&json);
        tide_buf_byte(out, '\n');
    }
}

enum tide_err cluster_print_sources(const struct tide_cluster_map *map, bool as_json)
{
    struct tide_buf effective = {0}, declared = {0}, defaults = {0}, text = {0};
    struct tide_diag diag = {""};
    enum tide_err err = tide_cluster_map_declared(map, &declared);

    if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND)
        err = tide_config_default_declaration(&defaults, &diag);
    tide_cluster_map_effective(map, &effective);
    write_sources(tide_buf_view(&effective), tide_buf_view(&declared), tide_buf_view(&defaults),
                  as_json, &text);
    if (err == TIDE_OK)
        err = effective.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&text);
    if (err == TIDE_OK)
        printf("%.*s", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&effective);
    tide_buf_deinit(&declared);
    tide_buf_deinit(&defaults);
    tide_buf_deinit(&text);
    return err;
}
