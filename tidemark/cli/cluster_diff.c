#include "cluster_diff.h"

#include "store_migration.h"
#include "tide/cluster/declaration.h"

#include <stdio.h>

/* Returns what a reviewer should know about a change. */
static const char *warning_of(struct tide_slice before, struct tide_slice after,
                              const struct tide_setting_pair *change)
{
    if (tide_config_may_shorten_retention(before, after, change->key))
        return " (may delete data, after a grace period)";
    if (tide_slice_eq(change->key, TIDE_SLICE("tiering.store")))
        return " (migrates all blocks)";
    return "";
}

/* Returns the number of changes. */
static size_t print_changes(const struct tide_slice before, const struct tide_slice after)
{
    struct tide_slice before_rest = before, after_rest = after;
    struct tide_setting_pair pair;
    size_t count = 0;

    for (; tide_settings_next_difference(&before_rest, &after_rest, &pair); count++)
        printf("%.*s: %.*s -> %.*s%s\n", TIDE_SLICE_ARGS(pair.key),
               TIDE_SLICE_ARGS(tide_setting_text(pair.left)),
               TIDE_SLICE_ARGS(tide_setting_text(pair.right)), warning_of(before, after, &pair));
    return count;
}

static void print_overridden(struct tide_slice effective, struct tide_slice declaration)
{
    struct tide_setting_pair pair;

    while (tide_settings_next_difference(&effective, &declaration, &pair))
        printf("%.*s: stays %.*s (an override; the file has %.*s)\n", TIDE_SLICE_ARGS(pair.key),
               TIDE_SLICE_ARGS(tide_setting_text(pair.left)),
               TIDE_SLICE_ARGS(tide_setting_text(pair.right)));
}

/* Makes the checks of the control leader that need no access to a store. */
static enum tide_err check(const struct tide_cluster_map *map, struct tide_slice effective,
                           struct tide_diag *diag)
{
    struct tide_cluster_map *next = NULL;
    struct tide_buf normalized = {0};
    enum tide_err err = tide_cluster_map_copy(map, &next);

    if (err == TIDE_OK)
        err = tide_cluster_map_set_effective(next, effective);
    if (err == TIDE_OK)
        err = tide_config_settings_normalize(tide_buf_view(&next->settings), &normalized, diag);
    if (err == TIDE_OK)
        err = store_migration_check_requested(map, NULL, tide_buf_view(&normalized), diag);
    tide_buf_deinit(&normalized);
    tide_cluster_map_free(next);
    return err;
}

enum tide_err cluster_diff(const struct tide_cluster_map *map, const struct tide_config *config,
                           struct tide_diag *diag)
{
    struct tide_buf declaration = {0}, before = {0}, after = {0};
    enum tide_err err;

    tide_declaration_write(tide_buf_view(&config->cluster_settings), config->replication,
                           &declaration);
    tide_cluster_map_effective(map, &before);
    err = before.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&declaration);
    if (err == TIDE_OK)
        err = tide_cluster_map_preview(map, tide_buf_view(&declaration), &after);
    if (err == TIDE_OK) {
        if (print_changes(tide_buf_view(&before), tide_buf_view(&after)) == 0)
            printf("no setting would change\n");
        print_overridden(tide_buf_view(&after), tide_buf_view(&declaration));
        err = check(map, tide_buf_view(&after), diag);
    }
    tide_buf_deinit(&declaration);
    tide_buf_deinit(&before);
    tide_buf_deinit(&after);
    return err;
}
