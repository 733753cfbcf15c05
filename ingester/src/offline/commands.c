/* The reports of `tidemark store`. */
#include "offline_private.h"

#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/base/rfc3339.h"
#include "tide/manifest/backups.h"

#include <inttypes.h>

/* A deletion without an end has a time beyond this one. */
#define YEAR_9999_MS INT64_C(253370764800000)

/* ---- Showing ---- */

/* The content of a record says where it was written. It is only a hint, so errors are ignored. */
static void print_record_text(const struct inventory *inventory)
{
    struct tide_buf text = {0};
    struct tide_blob blob;
    char name[TIDE_WRITER_NAME_BYTES];

    if (tide_objects_get(inventory->store, tide_writer_record_name(inventory->writer.record, name),
                         &blob, NULL) != TIDE_OK)
        return;
    if (blob.size > 0 && blob.size <= TIDE_WRITER_TEXT_BYTES_MAX &&
        blob.read(blob.context, 0, (size_t)blob.size, &text, NULL) == TIDE_OK) {
        fputs(", declared by ", inventory->options->out);
        for (size_t i = 0; i < text.len && text.ptr[i] >= ' ' && text.ptr[i] <= '~'; i++)
            fputc(text.ptr[i], inventory->options->out);
    }
    tide_buf_deinit(&text);
    tide_blob_close(&blob);
}

static void print_writer(const struct inventory *inventory)
{
    const struct tide_writer_status *writer = &inventory->writer;
    FILE *out = inventory->options->out;
    char time[TIDE_RFC3339_TEXT_MAX] = "never";

    fputs("writer:       ", out);
    if (inventory->holds_backups) {
        fputs("none: it holds backups\n", out);
        return;
    }
    if (!writer->record.exists) {
        fputs("not declared", out);
    } else if (writer->record.id == TIDE_WRITER_NONE) {
        fputs("none: it was handed over", out);
    } else if (writer->record.id == TIDE_WRITER_REPAIR) {
        fputs("none: it was repaired", out);
    } else {
        fprintf(out, "%016" PRIx64, writer->record.id);
        print_record_text(inventory);
    }
    if (writer->active_ms != 0)
        (void)tide_rfc3339_write(writer->active_ms, 1000, 0, time);
    fprintf(out, "\nepoch:        %u\nlast active:  %s%s\ntake over:    blocks.take_over=%u\n",
            writer->epoch, time, writer->may_be_running ? " (it may still be running)" : "",
            writer->epoch + 1);
}

static void print_data(const struct inventory *inventory)
{
    FILE *out = inventory->options->out;
    uint64_t bytes = 0;

    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks)
        bytes += block->bytes;
    fprintf(out, "shards:       %u\nsize:         %" PRIu64 " bytes in %zu blocks\n",
            inventory->routing.shard_count, bytes, inventory->blocks.count);
    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        char oldest[TIDE_RFC3339_TEXT_MAX], newest[TIDE_RFC3339_TEXT_MAX];
        int64_t min_ms = INT64_MAX, max_ms = INT64_MIN;

        for (uint32_t id = 0; id < inventory->routing.shard_count; id++) {
            const struct catalog *live = &inventory->shards[id].base.live;

            for (size_t i = 0; i < live->count; i++) {
                if (tide__catalog_at(live, i)->signal != signal)
                    continue;
                min_ms = tide_min_i64(min_ms, tide__catalog_at(live, i)->min_ms);
                max_ms = tide_max_i64(max_ms, tide__catalog_at(live, i)->max_ms);
            }
        }
        if (min_ms <= max_ms)
            fprintf(out, "data:         %s from %s to %s\n", tide_signal_name(signal),
                    tide_rfc3339_write(min_ms, 1000, 0, oldest),
                    tide_rfc3339_write(max_ms, 1000, 0, newest));
    }
}

static enum tide_err print_retention(const struct inventory *inventory)
{
    const History__Description *description = NULL;
    struct shard_settings settings;
    struct tide_buf text = {0};
    enum tide_err err;

    for (uint32_t id = 0; description == NULL && id < inventory->routing.shard_count; id++)
        description = inventory->shards[id].description;
    if (description == NULL || description->settings->retention == NULL)
        return TIDE_OK;
    err = tide__shard_settings_from_message(description->settings, &settings);
    if (err != TIDE_OK)
        return err;
    tide__retention_print(&settings, &text);
    fprintf(inventory->options->out, "retention:    %.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    tide__shard_settings_deinit(&settings);
    return TIDE_OK;
}

enum tide_err tide_offline_show(const struct tide_offline_options *options, struct tide_diag *diag)
{
    struct inventory inventory;
    enum tide_err err = tide__inventory_open(options, &inventory, diag);

    if (err == TIDE_OK) {
        print_writer(&inventory);
        print_data(&inventory);
        err = tide__archive_show(&inventory, diag);
    }
    if (err == TIDE_OK)
        err = print_retention(&inventory);
    if (err == TIDE_OK && inventory.damage_count > 0)
        fputs("The store is damaged, so this may be wrong. Run `tidemark store check`.\n",
              options->out);
    tide__inventory_close(&inventory);
    return err;
}

/* ---- Checking ---- */

static void print_caveats(const struct inventory *inventory)
{
    FILE *out = inventory->options->out;

    if (inventory->damage_count > 0 && inventory->writer.may_be_running &&
        !inventory->holds_backups)
        fputs("The writer may still be running. Objects that it changes meanwhile can seem missing "
              "or unreferenced.\n",
              out);
}

enum tide_err tide_offline_check(const struct tide_offline_options *options, bool *needs_repair,
                                 struct tide_diag *diag)
{
    struct inventory inventory;
    size_t lost_segments = 0;
    enum tide_err err = tide__inventory_open(options, &inventory, diag);

    inventory.spares_recent = true;
    if (err == TIDE_OK)
        err = tide__plan_make(&inventory, diag);
    if (err == TIDE_OK && !options->is_quick)
        err = tide__earlier_manifests_check(&inventory, diag);
    if (err == TIDE_OK) {
        print_caveats(&inventory);
        fprintf(options->out, "checked %zu manifests and %zu blocks: %zu faults\n",
                inventory.manifests.count, inventory.blocks.count, inventory.damage_count);
    }
    if (err == TIDE_OK)
        err = tide__archive_check(&inventory, &lost_segments, diag);
    *needs_repair = inventory.damage_count + lost_segments > 0;
    tide__inventory_close(&inventory);
    return err;
}

/* ---- Repairing ---- */

static void print_block(FILE *out, const char *verb, const struct tide_block_entry *entry)
{
    char from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];

    fprintf(out, "  %s %.*s, with %s from %s to %s\n", verb, TIDE_SLICE_ARGS(entry->name),
            tide_signal_name(entry->signal), tide_rfc3339_write(entry->min_ms, 1000, 0, from),
            tide_rfc3339_write(entry->max_ms, 1000, 0, to));
}

/* Names the known deletions whose data an unreferenced block may have. */
static void print_deletions(FILE *out, const struct catalog *list, const struct catalog *added)
{
    static const char *const operators[] = {[TIDE_MATCH_EQ] = "=",
                                            [TIDE_MATCH_NE] = "!=",
                                            [TIDE_MATCH_RE] = "=~",
                                            [TIDE_MATCH_NRE] = "!~"};

    for (size_t i = 0; i < list->tombstone_count; i++) {
        struct tide_tombstone deletion = list->tombstones[i]->tombstone;
        char from[TIDE_RFC3339_TEXT_MAX] = "the start", to[TIDE_RFC3339_TEXT_MAX] = "the end";

        deletion.index = UINT64_MAX;
        if (deletion.step_ms > 0 || !tide__tombstone_needed(added, &deletion))
            continue;
        if (deletion.min_ms > 0)
            (void)tide_rfc3339_write(deletion.min_ms, 1000, 0, from);
        if (deletion.max_ms < YEAR_9999_MS)
            (void)tide_rfc3339_write(deletion.max_ms, 1000, 0, to);
        fprintf(out, "  may undo the deletion of %s of %.*s from %s to %s:",
                tide_signal_name(deletion.signal), TIDE_SLICE_ARGS(deletion.tenant), from, to);
        for (size_t k = 0; k < deletion.matcher_count; k++)
            fprintf(out, " %.*s%s\"%.*s\"", TIDE_SLICE_ARGS(deletion.matchers[k].name),
                    operators[deletion.matchers[k].op],
                    TIDE_SLICE_ARGS(deletion.matchers[k].value));
        fputc('\n', out);
    }
}

/* Returns whether data may come back that was deleted. */
static bool print_shard_plan(FILE *out, uint32_t id, const struct inventory_shard *shard)
{
    const struct merge *plan = &shard->plan;

    if (!shard->is_damaged && plan->lost.count + plan->added.count == 0)
        return false;
    fprintf(out, "shard %u:\n", id);
    if (shard->is_damaged)
        fputs(shard->has_base ? "  begin from the manifests that can be read\n"
                              : "  begin from the blocks alone\n",
              out);
    for (size_t i = 0; i < plan->lost.count; i++)
        print_block(out, "give up", tide__catalog_at(&plan->lost, i));
    for (size_t i = 0; i < plan->added.count; i++)
        print_block(out, "take in", tide__catalog_at(&plan->added, i));
    print_deletions(out, &shard->base.live, &shard->added.live);
    print_deletions(out, &shard->base.marked, &shard->added.live);
    return shard->is_damaged || shard->added.live.count > 0;
}

static bool has_lost_manifests(const struct inventory *inventory)
{
    for (uint32_t id = 0; id < inventory->routing.shard_count; id++)
        if (inventory->shards[id].is_damaged)
            return true;
    return false;
}

static void print_plan(const struct inventory *inventory)
{
    FILE *out = inventory->options->out;
    size_t rewritten_count = 0, lost_count = 0;
    bool may_undo = false;

    print_caveats(inventory);
    fputs("\nThe plan:\n", out);
    for (uint32_t id = 0; id < inventory->routing.shard_count; id++) {
        may_undo = print_shard_plan(out, id, &inventory->shards[id]) || may_undo;
        lost_count += inventory->shards[id].plan.lost.count;
    }
    if (lost_count > 0)
        fputs(TIDE_GIVEN_UP_BLOCKS_WARNING, out);
    TIDE_MAP_EACH (struct stored_block, block, &inventory->blocks)
        rewritten_count += block->needs_rewrite;
    if (rewritten_count > 0)
        fprintf(out,
                "Write the data of %zu blocks again, because their shards are not known. The next "
                "writer deletes the originals, as after a compaction.\n",
                rewritten_count);
    if (may_undo || rewritten_count > 0)
        fputs("Deletions that only lost manifests had, or that are older than the blocks that are "
              "taken in, may be undone. Repeat them afterwards.\n",
              out);
    if (has_lost_manifests(inventory))
        fputs("Undeletes, rules and dashboards may have been lost with the manifests. The last "
              "writer keeps them if it takes over with its data directories. Otherwise repeat "
              "them, within blocks.deletion_delay.\n",
              out);
    if (inventory->holds_backups)
        fputs("Make this backup the history of the store. ALL OTHER BACKUPS IN THIS PLACE END, and "
              "their blocks stay unreferenced.\n",
              out);
    if (!inventory->is_of_ingester)
        fprintf(out, "Write new manifests in epoch %u. That fences the writer, if it runs.\n",
                inventory->writer.epoch + 1);
}

/* A promotion ends all other backups, so it must have the right one, and all of it. */
static enum tide_err check_promotable(const struct inventory *inventory, struct tide_diag *diag)
{
    const struct tide_backup_choice choice = {.title = inventory->options->backup_title,
                                              .must_be_certain = true};
    struct tide_manifest_list manifests = {0};
    enum tide_err err;

    if (has_lost_manifests(inventory))
        return tide_diag_err(
            diag, TIDE_ERR_CORRUPT,
            "a manifest of this backup is missing or damaged: name another one in blocks.backup");
    err = tide_manifests_list_chosen(inventory->store, choice, 0, &manifests, diag);
    tide_mem_free(manifests.list);
    return err;
}

enum change_kind { CHANGE_REPAIR, CHANGE_REPAIR_AGAIN, CHANGE_PROMOTE };

static enum tide_err change(const struct tide_offline_options *options, enum change_kind kind,
                            bool applies, bool *has_changes, struct tide_diag *diag)
{
    const bool promotes = kind == CHANGE_PROMOTE;
    struct inventory inventory;
    enum tide_err err = tide__inventory_open(options, &inventory, diag);
    uint32_t epoch = inventory.writer.epoch;

    if (err == TIDE_OK && inventory.holds_backups != promotes)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            promotes ? "blocks.store holds no backups"
                                     : "the store holds backups, which the next backup repairs");
    if (err == TIDE_OK && promotes)
        err = check_promotable(&inventory, diag);
    if (err == TIDE_OK)
        err = tide__plan_make(&inventory, diag);
    *has_changes = kind != CHANGE_REPAIR || inventory.damage_count > 0;
    if (err == TIDE_OK && !*has_changes)
        fputs("There is nothing to repair.\n", options->out);
    if (err == TIDE_OK && *has_changes)
        print_plan(&inventory);
    if (err == TIDE_OK && *has_changes && applies) {
        fflush(options->out);
        err = tide__plan_apply(&inventory, diag);
        epoch += !inventory.is_of_ingester;
    }
    if (err == TIDE_OK && applies && (*has_changes || options->reports_epoch))
        fprintf(options->out, "Done. Take the store over with blocks.take_over=%u.\n", epoch + 1);
    tide__inventory_close(&inventory);
    return err;
}

enum tide_err tide_offline_repair(const struct tide_offline_options *options, bool applies,
                                  bool *has_changes, struct tide_diag *diag)
{
    struct tide_diag why = {{0}};
    const enum tide_err err = change(options, CHANGE_REPAIR, applies, has_changes, &why);

    if (err != TIDE_ERR_CONFLICT)
        return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", why.text);
    fprintf(options->out, "Beginning again: %s.\n", why.text);
    return change(options, CHANGE_REPAIR_AGAIN, applies, has_changes, diag);
}

enum tide_err tide_offline_promote(const struct tide_offline_options *options, bool applies,
                                   bool *has_changes, struct tide_diag *diag)
{
    return change(options, CHANGE_PROMOTE, applies, has_changes, diag);
}
