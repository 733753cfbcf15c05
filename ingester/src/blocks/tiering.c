/* Moves the old blocks of the shards that this node leads to the cold store
 * (docs/how-to/tiering.md). A block is copied under a new name and read back. Then the shard's log
 * renames it, and the hot copies are deleted like the sources of a compaction. Each attempt is an
 * upload with its own name, so what a failed one has written can be deleted. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/migration.h"

#include <stdio.h>

/* Leaders change, and another node may be about to claim the store: not worth a warning at once. */
#define QUIET_FAILURES 3u
/* A block that cannot be read waits this long, while the others move. */
#define BAD_BLOCK_MS 600000
#define NO_TERM UINT64_MAX

TIDE_GAUGE(pending_bytes, "tide_ingester_tiering_pending_bytes", "",
           "Size of the blocks that wait to be moved to the cold store, in shards that this "
           "ingester leads.");
TIDE_COUNTER(moved_bytes, "tide_ingester_tiering_moved_bytes_total", "",
             "Bytes moved to the cold store.");
TIDE_COUNTER(failures, "tide_ingester_tiering_failures_total", "",
             "Failed attempts to use the cold store, or to move a block to it.");

struct due_block {
    struct tide_map_node node;
    uint64_t bytes;
    int64_t seen_ms;  /* The last scan that found it. */
    int64_t ready_ms; /* Until then compaction may take it, as is likely for late data. */
    uint32_t shard;
};

/* ---- Finding blocks ---- */

/* Returns the facts about the copy of a live block in the cold store. Shared blocks wait until they
 * are rewritten, because each shard would upload the whole file. */
static struct block_facts cold_facts(const struct tide_block_entry *entry, int64_t before_ms,
                                     int64_t purged_ms)
{
    /* A purge erases segments of the WAL archive only once the cold store has their blocks. */
    const bool replaces_segments = purged_ms != 0 && entry->min_ms <= purged_ms;
    const bool belongs = (entry->max_ms < before_ms || replaces_segments) && entry->share == 0;

    return (struct block_facts){.status = BLOCK_LIVE,
                                .place = belongs ? PLACE_HOME : PLACE_AWAY,
                                .is_missing = tide__tier_of(entry->name) != TIER_COLD};
}

struct shard_scan {
    struct tiering *tiering;
    struct tide_tiering settings;
};

static void scan_shard(void *context, const struct shard_state *state)
{
    const struct shard_scan *scan = context;
    struct tiering *tiering = scan->tiering;
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t before_ms = tide__time_before(now_ms, scan->settings.after_ms);

    for (size_t i = 0; i < state->blocks.count; i++) {
        const struct tide_block_entry *entry = tide__catalog_at(&state->blocks, i);
        const struct block_facts facts =
            cold_facts(entry, before_ms, state->archive.coverage.purged_ms);
        struct due_block *block;

        if (tide__block_decide(&facts) != BLOCK_COPY)
            continue;
        block = tide_map_get(&tiering->due, entry->name);
        if (block == NULL) {
            block = tide_map_add(&tiering->due, entry->name, sizeof(*block));
            if (block == NULL)
                break; /* The next scan finds it. */
            block->bytes = entry->bytes;
            block->shard = entry->shard;
            block->ready_ms = tiering->scanned_ms + scan->settings.interval_ms;
            tide_metric_add(&pending_bytes, (int64_t)block->bytes);
        }
        block->seen_ms = tiering->scanned_ms;
    }
}

static void drop(struct tiering *tiering, struct due_block *block)
{
    tide_metric_add(&pending_bytes, -(int64_t)block->bytes);
    tide_map_remove(&tiering->due, &block->node);
    tide_mem_free(block);
}

static void scan(struct tiering *tiering, struct tide_tiering settings)
{
    struct tide_ingester *ingester = tiering->ingester;

    tiering->scanned_ms = tide_clock_mono_ms();
    for (uint32_t i = 0; settings.after_ms > 0 && i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_proposes(shard)) {
            struct shard_state *state = tide__shard_state(shard);

            tide__state_read(state, scan_shard, &(struct shard_scan){tiering, settings});
            tide__state_unref(state);
        }
        tide__shard_release(shard);
    }
    TIDE_MAP_EACH (struct due_block, block, &tiering->due)
        if (block->seen_ms != tiering->scanned_ms)
            drop(tiering, block);
}

/* ---- Moving one block ---- */

/* Returns the term in which this node leads the shard; NO_TERM if it does not, or the block is
 * gone. */
static uint64_t term_of(struct tide_ingester *ingester, const struct due_block *block)
{
    struct tide_shard *shard = tide__shard_use(ingester, block->shard);
    struct shard_state *state;
    uint64_t term;

    if (shard == NULL)
        return NO_TERM;
    term = tide__shard_proposes(shard) ? atomic_load(&shard->term) : NO_TERM;
    state = tide__shard_state(shard);
    if (!tide__state_has_block(state, block->node.key))
        term = NO_TERM;
    tide__state_unref(state);
    tide__shard_release(shard);
    return term;
}

struct raw_search {
    struct tide_slice name;
    bool is_hot; /* The block has a raw block, which is not in the cold store. */
};

static void find_raw_block(void *context, const struct shard_state *state)
{
    struct raw_search *search = context;
    const struct tide_block_entry *entry = tide__catalog_find(&state->blocks, search->name);
    const struct tide_block_entry *raw =
        entry == NULL ? NULL : tide__catalog_raw_block(&state->blocks, entry);

    search->is_hot = raw != NULL && tide__tier_of(raw->name) != TIER_COLD;
}

/* Returns whether a block is downsampled, and its raw block has not moved yet. If it went first and
 * the hot store were lost, it would hide the samples of the older cold blocks that come back. */
static bool waits_for_raw_block(struct tide_ingester *ingester, const struct due_block *block)
{
    struct shard_state *state = tide__history_led_state(ingester, block->shard);
    struct raw_search search = {.name = block->node.key};

    if (state == NULL)
        return false;
    tide__state_read(state, find_raw_block, &search);
    tide__state_unref(state);
    return search.is_hot;
}

/* Errors: TIDE_ERR_CONFLICT, it surely was not published; after others it may have been. */
static enum tide_err publish(struct tide_ingester *ingester, const struct due_block *block,
                             const char *cold_name, uint64_t upload, struct tide_diag *diag)
{
    Store__Move move = STORE__MOVE__INIT;
    bool exists = false;
    enum tide_err err;

    move.name = tide_proto_bytes(block->node.key);
    move.cold_name = tide_proto_bytes(tide_slice_str(cold_name));
    move.upload = upload;
    pthread_rwlock_rdlock(&ingester->publish_lock);
    /* Until now it was an unreferenced object, which an operator may have removed. */
    err = tide__block_exists(ingester, tide_slice_str(cold_name), &exists, diag);
    if (err == TIDE_OK)
        err = exists ? tide__history_propose(ingester, block->shard, TIDE__ITEM_MOVE, &move)
                     : TIDE_ERR_CONFLICT;
    pthread_rwlock_unlock(&ingester->publish_lock);
    return err;
}

/* Draws the id of the upload of a block, and gets its cold name. */
static enum tide_err begin_upload(const char *name, struct tide_upload *upload,
                                  struct tide_block_name *cold_name, struct tide_diag *diag)
{
    enum tide_err err = tide_upload_init(upload, diag);

    if (err == TIDE_OK)
        err = tide_block_name_cold(name, cold_name, diag);
    return err == TIDE_OK ? tide_upload_add(upload, cold_name) : err;
}

struct announcement {
    struct tide_ingester *ingester;
    const struct due_block *block;
    uint64_t upload;
};

/* Implements tide_mover.before_store. Unreadable blocks are tried again and again, and their ids
 * would push those of running uploads off the shard's list. */
static enum tide_err announce(void *context, struct tide_diag *diag)
{
    const struct announcement *announcement = context;
    const struct due_block *block = announcement->block;
    const enum tide_err err = tide__history_announce(announcement->ingester, block->shard,
                                                     announcement->upload, block->bytes);

    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "shard %u: %s", block->shard, tide_err_text(err));
}

static enum tide_err copy(struct tiering *tiering, struct announcement announcement,
                          const struct tide_block_entry *entry, const char *cold_name,
                          struct tide_diag *diag)
{
    struct tide_objects *objects = tiering->ingester->options.objects;
    enum tide_err err;

    tiering->mover.before_store = announce;
    tiering->mover.context = &announcement;
    err = tide_mover_copy(&tiering->mover, tide_block_source_of(objects), entry, objects, cold_name,
                          diag);
    tiering->mover.context = NULL;
    return err;
}

/* Does not hold the shard while it waits for the store. Errors: TIDE_ERR_CONFLICT, the block is not
 * to be moved by this node now; those of the steps. */
static enum tide_err move(struct tiering *tiering, const struct due_block *block,
                          struct tide_upload *upload, struct tide_diag *diag)
{
    struct tide_ingester *ingester = tiering->ingester;
    struct tide_objects *objects = ingester->options.objects;
    const uint64_t term = term_of(ingester, block), generation = tide_objects_generation(objects);
    struct tide_block_name name, cold_name;
    struct block_record record;
    enum tide_err err;

    /* A split begins again whenever the catalog changes. */
    if (term == NO_TERM ||
        (ingester->replicas != NULL && tide__map_is_splitting(ingester, block->shard)))
        return TIDE_ERR_CONFLICT;
    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->node.key));
    err = tide__history_check_store(ingester, TIER_COLD, diag);
    if (err == TIDE_OK)
        err = tide__history_check_writer(ingester, TIER_COLD, block->shard, diag);
    tide__block_lookup(ingester, block->shard, name.text, &record);
    /* The check may have adopted a manifest that has moved it already. */
    if (err == TIDE_OK && (term != term_of(ingester, block) || !record.has_entry))
        err = TIDE_ERR_CONFLICT;
    if (err == TIDE_OK)
        err = begin_upload(name.text, upload, &cold_name, diag);
    if (err != TIDE_OK)
        return err;
    err = copy(tiering, (struct announcement){ingester, block, upload->id}, &record.entry,
               cold_name.text, diag);
    if (term != term_of(ingester, block) || generation != tide_objects_generation(objects))
        err = TIDE_ERR_CONFLICT;
    if (err == TIDE_OK) {
        err = publish(ingester, block, cold_name.text, upload->id, diag);
        if (err != TIDE_ERR_CONFLICT)
            return err;
    }
    /* If the store is unavailable, a later sweep deletes what is left of the upload. */
    if (err != TIDE_ERR_UNAVAILABLE && !tide_mover_is_bad_original(err))
        tide_upload_discard(upload, objects);
    return err;
}

/* Errors: TIDE_END, no block is ready; those after which other blocks would fail, too. */
static enum tide_err move_next(struct tiering *tiering, struct tide_diag *diag)
{
    struct due_block *block = tide_map_first(&tiering->due);
    struct tide_upload upload = {.id = 0};
    enum tide_err err;

    while (block != NULL && block->ready_ms > tiering->scanned_ms)
        block = tide_map_next(block);
    if (block == NULL)
        return TIDE_END;
    if (waits_for_raw_block(tiering->ingester, block)) {
        block->ready_ms = tiering->scanned_ms + 1; /* It is tried again after the next scan. */
        return TIDE_OK;
    }
    err = move(tiering, block, &upload, diag);
    tide_upload_deinit(&upload);
    if (err == TIDE_OK)
        tide_metric_add(&moved_bytes, (int64_t)block->bytes);
    if (err == TIDE_OK || err == TIDE_ERR_CONFLICT) {
        drop(tiering, block);
        return TIDE_OK;
    }
    tide_map_touch(&tiering->due, &block->node); /* A smaller one may fit on a full disk. */
    if (!tide_mover_is_bad_original(err))
        return err;
    block->ready_ms = tide_clock_mono_ms() + BAD_BLOCK_MS;
    tide_metric_add(&failures, 1);
    tide_log(TIDE_LOG_WARN, "ingester",
             "cannot move an unreadable block to the cold store; will retry", "block=%.*s error=%s",
             TIDE_SLICE_ARGS(block->node.key), diag->text);
    return TIDE_OK;
}

/* ---- Steps ---- */

static void report_failure(const struct tiering *tiering, enum tide_err err,
                           const struct tide_diag *diag)
{
    if (err == TIDE_ERR_CANCELED ||
        (err == TIDE_ERR_NOT_LEADER && tiering->mover.failures <= QUIET_FAILURES))
        return;
    tide_metric_add(&failures, 1);
    tide_log(TIDE_LOG_WARN, "ingester",
             "tiering is paused, and blocks stay where they are; will retry", "error=%s",
             diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

int64_t tide__tiering_step(struct tiering *tiering)
{
    struct tide_ingester *ingester = tiering->ingester;
    struct tide_diag diag = {{0}};
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const struct tide_tiering settings = desired->options.tiering;
    int64_t delay_ms;
    enum tide_err err;

    tide__desired_settings_unref(desired);
    if (settings.after_ms == 0 ||
        (tide_idle_check() != 0 && tide_map_first(&tiering->due) == NULL) ||
        tide_clock_mono_ms() - tiering->scanned_ms >= settings.interval_ms)
        scan(tiering, settings);
    if (settings.after_ms == 0)
        return TIDE_WORKER_IDLE;
    if (tide_map_first(&tiering->due) != NULL && !tide__stores_are_read_only(ingester))
        tide_idle_note_busy("blocks wait to be moved to the cold store");
    delay_ms = tide_mover_delay_ms(&tiering->mover);
    if (delay_ms > 0)
        return tide_min_i64(delay_ms, settings.interval_ms);
    if (tide__stores_are_read_only(ingester))
        return settings.interval_ms;
    err = move_next(tiering, &diag);
    tide_mover_note_result(&tiering->mover, err == TIDE_END ? TIDE_OK : err);
    if (err != TIDE_OK && err != TIDE_END)
        report_failure(tiering, err, &diag);
    return err == TIDE_OK ? 0 : settings.interval_ms;
}
