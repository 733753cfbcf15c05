#include "cluster_set.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <stdio.h>

#define REPLICATION "cluster.replication_factor"

static int by_text(const void *a, const void *b)
{
    const struct tide_setting *x = a, *y = b;

    return tide_slice_cmp(x->key, y->key);
}

static enum tide_err take_argument(const char *text, struct tide_cluster_command *order,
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
    if (!tide_slice_eq(out->key, TIDE_SLICE(REPLICATION)))
        return TIDE_OK;
    if (!tide_number_parse_i64(out->value, &n) || n < 1 || n > 5 || n % 2 == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, REPLICATION ": must be 1, 3 or 5");
    order->replication = (uint32_t)n;
    out->key.len = 0; /* The order has a field for it, so it is not among the settings. */
    return TIDE_OK;
}

/* Reads the arguments into the order. lines must have room for all of them. */
static enum tide_err take_arguments(char **args, int arg_count, struct tide_cluster_command *order,
                                    struct tide_setting *lines, struct tide_buf *changes,
                                    struct tide_diag *diag)
{
    size_t count = 0;

    for (int i = 0; i < arg_count; i++) {
        const enum tide_err err = take_argument(args[i], order, &lines[count], diag);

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
    order->settings = tide_buf_view(changes);
    return tide_settings_valid(order->settings)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_INVALID,
                               "a key is repeated or has invalid characters");
}

static void print_change(struct tide_slice key, struct tide_slice before, struct tide_slice after)
{
    const struct tide_slice unset = TIDE_SLICE("unset");

    before = before.ptr == NULL ? unset : before;
    after = after.ptr == NULL ? unset : after;
    if (tide_slice_eq(before, after))
        printf("%.*s: %.*s (unchanged)\n", TIDE_SLICE_ARGS(key), TIDE_SLICE_ARGS(after));
    else
        printf("%.*s: %.*s -> %.*s\n", TIDE_SLICE_ARGS(key), TIDE_SLICE_ARGS(before),
               TIDE_SLICE_ARGS(after));
}

static void print_all(const struct tide_cluster_map *map)
{
    printf("shards=%u\n" REPLICATION "=%u\n%.*s", map->shard_count - map->split_count,
           map->replication, TIDE_SLICE_ARGS(tide_buf_view(&map->settings)));
}

static void print_changes(const struct tide_cluster_map *before,
                          const struct tide_cluster_map *after,
                          const struct tide_cluster_command *order)
{
    struct tide_slice rest = order->settings;
    struct tide_setting setting;

    if (order->replication != 0)
        printf(REPLICATION ": %u -> %u\n", before->replication, after->replication);
    while (tide_settings_next(&rest, &setting))
        print_change(setting.key, tide_settings_get(tide_buf_view(&before->settings), setting.key),
                     tide_settings_get(tide_buf_view(&after->settings), setting.key));
}

static enum tide_err change(struct tide_cluster_view *view, const struct tide_cluster_map *before,
                            const struct tide_cluster_command *order, int64_t timeout_ms,
                            struct tide_diag *diag)
{
    struct tide_cluster_status after;
    enum tide_err err = tide_cluster_command(view, order, timeout_ms, diag);

    if (err == TIDE_OK)
        err = tide_cluster_status(view, timeout_ms, &after, diag);
    if (err != TIDE_OK)
        return err;
    print_changes(before, after.map, order);
    tide_cluster_status_deinit(&after);
    return TIDE_OK;
}

enum tide_err cluster_set(struct tide_cluster_view *view, char **args, int arg_count, bool force,
                          int64_t timeout_ms, struct tide_diag *diag)
{
    struct tide_cluster_command order = {.what = TIDE_CLUSTER_SET, .force = force};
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
        err = take_arguments(args, arg_count, &order, lines, &changes, diag);
    if (err == TIDE_OK && arg_count > 0)
        err = change(view, before.map, &order, timeout_ms, diag);
    tide_mem_free(lines);
    tide_buf_deinit(&changes);
    tide_cluster_status_deinit(&before);
    return err;
}
