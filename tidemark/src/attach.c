#include "attach.h"
#include "standalone_object_store.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/rfc3339.h"
#include "tide/cluster/settings.h"
#include "tide/ingester/attach.h"
#include "tide/ingester/data_dir.h"
#include "tide/object/claim.h"

#include <stdatomic.h>
#include <stdio.h>

/* Time limit for each request. */
#define REQUEST_MS 5000
/* The pause before a first start asks a store again that did not respond. */
#define RETRY_MS 500
#define WARNING_INTERVAL_MS 10000

/* ---- The stores ---- */

/* Leaves *out NULL if there is no such store. */
static enum tide_err open_store(struct tide_objects_options options, struct tide_objects **out)
{
    enum tide_err err;

    if (options.url == NULL)
        return TIDE_OK;
    options.deadline_ms = REQUEST_MS;
    options.is_read_only = true;
    err = tide_objects_lazy(out);
    return err == TIDE_OK ? tide_objects_lazy_set(*out, &options) : err;
}

static void choose_blocks_store(struct tide_config config, struct attach_store *out)
{
    const struct tide_slice shared_store =
        tide_settings_get(tide_buf_view(&config.cluster_settings), TIDE_SLICE("blocks.store"));

    config.has_cold_store = true;
    *out = (struct attach_store){.options = tide_config_store(&config)};
    out->is_of_ingester =
        config.in_cluster && tide_slice_eq(shared_store, TIDE_SLICE(TIDE_OBJECTS_CLUSTER));
    snprintf(out->folder, sizeof(out->folder), "%s/blocks", config.data_dir);
    if (out->is_of_ingester)
        out->options.url = out->folder;
}

enum tide_err attach_choose_store(const struct tide_config *config, struct attach_store *out,
                                  struct tide_diag *diag)
{
    struct tide_objects *blocks = NULL, *tiering = NULL;
    enum tide_err err;

    choose_blocks_store(*config, out);
    if (config->tiering_store.url == NULL)
        return TIDE_OK;
    err = open_store(out->options, &blocks);
    if (err == TIDE_OK)
        err = open_store(config->tiering_store, &tiering);
    if (err == TIDE_OK && blocks != NULL)
        err = tide_store_is_cold(tiering, blocks, &out->has_cold_store, diag);
    if (!out->has_cold_store)
        *out = (struct attach_store){.options = config->tiering_store};
    tide_objects_close(blocks);
    tide_objects_close(tiering);
    return err;
}

/* Closes a store that holds backups, so that nothing attaches to it. The ingester refuses it. */
static enum tide_err drop_backups(struct tide_objects **store, struct tide_diag *diag)
{
    bool holds_backups = false;
    const enum tide_err err =
        *store == NULL ? TIDE_OK : tide_objects_holds_backups(*store, &holds_backups, diag);

    if (err == TIDE_OK && holds_backups) {
        tide_objects_close(*store);
        *store = NULL;
    }
    return err;
}

/* Returns the key by which the operator has said that the store has a history, or NULL. */
static const char *key_expecting_history(const struct tide_config *config)
{
    if (config->blocks_read_only)
        return "blocks.read_only";
    if (config->blocks_take_over > 0)
        return "blocks.take_over";
    return config->blocks_require_history ? "blocks.require_history" : NULL;
}

/* A new installation may only read a store with a history, unless it is told to take it over. */
static enum tide_err check_permitted(const struct tide_config *config,
                                     const struct tide_writer_status *writer,
                                     struct tide_diag *diag)
{
    char active[TIDE_RFC3339_TEXT_MAX];

    if (config->blocks_read_only || config->blocks_take_over > writer->epoch)
        return TIDE_OK;
    return tide_diag_err(
        diag, TIDE_ERR_EXISTS,
        "it has the history of another installation, which %s (last active at %s). Give this one "
        "another store; or start it with --set blocks.read_only=true, to read only; or stop the "
        "other one for good, and take over with --set blocks.take_over=%u "
        "(docs/how-to/disaster-recovery.md)",
        writer->may_be_running ? "MAY STILL BE RUNNING" : "seems to have stopped",
        tide_rfc3339_write(writer->active_ms, 1000, 0, active), writer->epoch + 1);
}

static enum tide_err describe(const struct tide_config *config, struct tide_store_description *out,
                              struct tide_diag *diag)
{
    const char *expecting_key = key_expecting_history(config);
    struct tide_objects *objects = NULL;
    struct tide_writer_status writer;
    struct tide_diag why = {{0}};
    struct attach_store store;
    enum tide_err err = attach_choose_store(config, &store, &why);

    if (err == TIDE_OK)
        err = open_store(store.options, &objects);
    if (err == TIDE_OK && !config->blocks_read_only)
        err = drop_backups(&objects, &why);
    if (err == TIDE_OK)
        err = objects == NULL
                  ? TIDE_END
                  : tide_store_describe(objects, config->blocks_backup, out, &writer, &why);
    if (err == TIDE_OK && (err = check_permitted(config, &writer, &why)) != TIDE_OK)
        tide_store_description_deinit(out);
    out->has_cold_store = err == TIDE_OK && store.has_cold_store;
    tide_objects_close(objects);
    if (err == TIDE_END && expecting_key != NULL)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "%s: the object store has no manifests to attach to", expecting_key);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "tidemark", "attaching to the history in the object store",
                 "shards=%u read_only=%s", out->shard_count,
                 config->blocks_read_only ? "true" : "false");
    else if (err != TIDE_END)
        tide_diag_set(diag, "cannot attach to the object store: %s",
                      why.text[0] != '\0' ? why.text : tide_err_text(err));
    return err;
}

/* Returns whether a first start has to wait after this result of describe(), and then says so. A
 * store that cannot be seen may have a history, and a new installation could never flush to it. */
static bool must_wait(enum tide_err err, const struct tide_diag *why)
{
    static struct tide_log_limits warnings;

    if (err != TIDE_ERR_UNAVAILABLE && err != TIDE_ERR_TIMEOUT)
        return false;
    if (tide_log_is_due_for(&warnings, TIDE_SLICE(""), WARNING_INTERVAL_MS))
        tide_log(TIDE_LOG_WARN, "tidemark",
                 "a new installation does not start until the object store responds; will retry",
                 "error=%s", why->text);
    return true;
}

/* ---- A single process ---- */

static enum tide_err await_store(const struct tide_config *config, const _Atomic bool *stop,
                                 struct tide_store_description *out, struct tide_diag *diag)
{
    while (!atomic_load(stop)) {
        struct tide_diag why = {{0}};
        const enum tide_err err = describe(config, out, &why);

        if (!must_wait(err, &why)) {
            *diag = why;
            return err;
        }
        tide_clock_sleep_ms(RETRY_MS);
    }
    return TIDE_ERR_CANCELED;
}

enum tide_err attach_standalone(const struct tide_config *config, const _Atomic bool *stop,
                                uint32_t *shard_count, struct tide_diag *diag)
{
    struct tide_store_description store = {.shard_count = 0};
    struct tide_standalone_dir dir;
    enum tide_err err = tide_ingester_inspect_dir(config->data_dir, &dir, diag);

    if (err == TIDE_OK && dir.is_attached)
        *shard_count = dir.shard_count;
    if (err != TIDE_OK || !dir.is_new)
        return err;
    err = await_store(config, stop, &store, diag);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    err = store_standalone_attach(config, store.has_cold_store, diag);
    if (err == TIDE_OK)
        err = tide_ingester_attach_dir(config->data_dir, &store, diag);
    *shard_count = store.shard_count;
    tide_store_description_deinit(&store);
    return err;
}

/* ---- A cluster ---- */

/* A copy of a store has another address, and only the operator says who may write to it. */
static bool is_about_stores(struct tide_slice key)
{
    static const char *const prefixes[] = {"blocks.store",     "blocks.s3.",    "blocks.read_only",
                                           "blocks.take_over", "tiering.store", "tiering.s3."};

    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (tide_slice_starts(key, tide_slice_str(prefixes[i])))
            return true;
    return false;
}

static enum tide_err merge_settings(const struct tide_config *config, struct tide_buf *settings,
                                    struct tide_diag *diag)
{
    const struct tide_slice given = tide_buf_view(&config->cluster_settings_given);
    struct tide_slice stored = tide_buf_view(settings);
    struct tide_buf inherited = {0}, merged = {0};
    struct tide_setting setting;
    enum tide_err err;

    if (!tide_settings_valid(stored))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the settings in the manifest are malformed");
    while (tide_settings_next(&stored, &setting))
        if (!is_about_stores(setting.key) && tide_settings_get(given, setting.key).ptr == NULL)
            tide_buf_printf(&inherited, "%.*s=%.*s\n", TIDE_SLICE_ARGS(setting.key),
                            TIDE_SLICE_ARGS(setting.value));
    err = tide_buf_ok(&inherited);
    if (err == TIDE_OK) {
        tide_settings_merge(tide_buf_view(&config->cluster_settings), tide_buf_view(&inherited),
                            &merged);
        err = tide_buf_ok(&merged);
    }
    settings->len = 0;
    if (err == TIDE_OK)
        err = tide_config_settings_normalize(tide_buf_view(&merged), settings, diag);
    tide_buf_deinit(&inherited);
    tide_buf_deinit(&merged);
    return err;
}

bool attach_may_bootstrap(const struct tide_config *config)
{
    return config->bootstrap || (config->blocks_take_over > 0 && !config->blocks_read_only);
}

enum tide_err attach_describe(const struct tide_config *config, struct tide_store_description *out,
                              struct tide_diag *diag)
{
    enum tide_err err = describe(config, out, diag);

    /* The number is left from an earlier takeover, and members of that cluster may still call. */
    if (!config->bootstrap && (err == TIDE_ERR_EXISTS || err == TIDE_ERR_NOT_FOUND)) {
        static struct tide_log_limits warnings;

        if (tide_log_is_due_for(&warnings, TIDE_SLICE(""), WARNING_INTERVAL_MS))
            tide_log(TIDE_LOG_WARN, "tidemark",
                     "cluster.bootstrap is false, so only a takeover creates a cluster", "error=%s",
                     diag->text);
        return TIDE_ERR_UNAVAILABLE;
    }
    /* The seed tries again by itself, but does not log why. */
    if (must_wait(err, diag) || err != TIDE_OK)
        return err;
    err = merge_settings(config, &out->cluster_settings, diag);
    if (err != TIDE_OK)
        tide_store_description_deinit(out);
    return err;
}
