/* What an operator has asked for, and the checks by which a takeover loses nothing: it must keep
 * all that the store's retention keeps, and know all of its shards. */
#include "history_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"

#define DURATION_BYTES 65u /* See tide_duration_format(). */

enum tide_err tide__writer_candidate_read(struct tide_ingester *ingester,
                                          struct tide_objects *store, struct writer_candidate *out,
                                          struct tide_diag *diag)
{
    out->id = ingester->writer_id;
    out->take_over = tide__take_over_epoch(ingester);
    return tide_writer_record_find(store, &out->record, diag);
}

uint32_t tide__take_over_epoch(struct tide_ingester *ingester)
{
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const uint32_t epoch = desired->options.take_over;

    tide__desired_settings_unref(desired);
    return epoch;
}

/* ---- What a takeover would lose ---- */

/* Gets the settings that the shard is about to get from the configuration. */
static enum tide_err desired_settings(struct tide_ingester *ingester, struct shard_settings *out)
{
    struct tide_buf bytes = {0};
    struct tide_arena *arena = NULL;
    const Store__Settings *message = NULL;
    enum tide_err err;

    tide__desired_settings_write(ingester, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        message =
            tide_proto_read_new(&store__settings__descriptor, tide_buf_view(&bytes), &arena, &err);
    if (message != NULL)
        err = tide__shard_settings_from_message(message, out);
    tide_arena_free(arena);
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err check_retention(struct tide_ingester *ingester, struct shard_state *state,
                                     const Store__Settings *message, struct tide_diag *diag)
{
    struct shard_settings stored = {.arena = NULL}, desired = {.arena = NULL};
    struct tide_buf text = {0};
    bool keeps_less = false;
    enum tide_err err = tide__shard_settings_from_message(message, &stored);

    if (err == TIDE_OK)
        err = desired_settings(ingester, &desired);
    if (err == TIDE_OK) {
        keeps_less = tide__state_keeps_less_than(state, &stored) ||
                     tide__shard_settings_keep_less(&stored, &desired);
    }
    if (keeps_less) {
        tide__retention_print(&stored, &text);
        err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                            "the retention here keeps less than that of the store: set that one "
                            "for the takeover, and shorten it afterwards. The store has %.*s",
                            TIDE_SLICE_ARGS(tide_buf_view(&text)));
    }
    tide_buf_deinit(&text);
    tide__shard_settings_deinit(&stored);
    tide__shard_settings_deinit(&desired);
    return err;
}

/* Splits number their shards without gaps, so the next number shows whether there are more. */
static enum tide_err check_shards(struct tide_ingester *ingester, struct tide_objects *store,
                                  struct tide_diag *diag)
{
    const uint32_t next = ingester->shard_count;
    struct tide_manifest_list manifests = {0};
    enum tide_err err = tide_manifests_list(store, next, &manifests, diag);

    if (err == TIDE_OK && manifests.count > 0)
        err = tide_diag_err(diag, TIDE_ERR_EXISTS,
                            "the store has shard %u, from a split that this installation does not "
                            "know: take it over with empty data directories "
                            "(docs/how-to/disaster-recovery.md)",
                            next);
    tide_mem_free(manifests.list);
    return err;
}

enum tide_err tide__takeover_check(struct tide_ingester *ingester, struct shard_state *state,
                                   struct tide_objects *store,
                                   const History__Description *description, struct tide_diag *diag)
{
    const uint32_t initial_count = tide_ingester_routing(ingester).initial_count;
    enum tide_err err;

    if (description->initial_shards != initial_count)
        return tide_diag_err(diag, TIDE_ERR_EXISTS,
                             "the store has %u initial shards, and this installation has %u: take "
                             "it over with empty data directories "
                             "(docs/how-to/disaster-recovery.md)",
                             description->initial_shards, initial_count);
    err = check_retention(ingester, state, description->settings, diag);
    return err == TIDE_OK ? check_shards(ingester, store, diag) : err;
}

/* ---- A retention for people ---- */

static void print_time(const char *key, int64_t time_ms, struct tide_buf *out)
{
    char text[DURATION_BYTES] = "forever";

    if (time_ms == 0 || time_ms == TIDE__RETENTION_UNKNOWN_MS)
        return;
    if (time_ms != TIDE_RETENTION_FOREVER)
        text[tide_duration_format(time_ms, text)] = '\0';
    tide_buf_printf(out, " %s=%s", key, text);
}

static void print_retention(const struct tide_retention *retention, uint32_t size_factor,
                            struct tide_buf *out)
{
    const size_t start = out->len;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        const struct tide_signal_retention *of = &retention->of[signal];

        print_time(tide_signal_name(signal), of->time_ms, out);
        print_time("downsampled_5m", of->rows_ms[0], out);
        print_time("downsampled_1h", of->rows_ms[1], out);
        if (of->bytes_max != 0)
            tide_buf_printf(out, " %s_bytes=%llu", tide_signal_name(signal),
                            (unsigned long long)of->bytes_max *
                                (size_factor == 0 ? 1 : size_factor));
    }
    if (out->len == start)
        tide_buf_str(out, " no limit");
}

void tide__retention_print(const struct shard_settings *settings, struct tide_buf *out)
{
    size_t selector_count = 0;

    tide_buf_str(out, "by default:");
    print_retention(&settings->retention, settings->size_factor, out);
    for (size_t i = 0; i < settings->tenant_count; i++) {
        tide_buf_printf(out, "; for %.*s:", TIDE_SLICE_ARGS(settings->tenants[i].tenant));
        print_retention(&settings->tenants[i].retention, settings->size_factor, out);
    }
    for (size_t i = 0; i < settings->selectors.count; i++)
        selector_count += settings->selectors.list[i].count;
    if (selector_count > 0)
        tide_buf_printf(out, "; and %zu selectors", selector_count);
}
