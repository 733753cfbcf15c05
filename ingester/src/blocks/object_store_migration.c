/* Copies blocks from the previous object store into the new one, for the shards that this node
 * leads. Until that is done, all processes read from both (tide/object/migration.h). A shard is
 * done when the new store has all its live and restorable blocks. After a crash or a change of
 * leaders the next pass finds what is still missing. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/migration.h"

#include "cluster.pb-c.h"
#include "tide/object/claim.h"

#include <stdio.h>
#include <stdlib.h>

#define POLL_MS 1000
/* Queries and writes must hardly notice it. Checkpoints are sent at the same rate. */
#define BYTES_PER_S (UINT64_C(64) << 20)

TIDE_GAUGE(blocks_left, "tide_ingester_store_migration_pending_blocks", "",
           "Blocks still to be copied from the previous object store, in shards that this ingester "
           "leads.");
TIDE_GAUGE(bytes_left, "tide_ingester_store_migration_pending_bytes", "",
           "Size of the blocks still to be copied from the previous object store, in shards that "
           "this ingester leads.");
TIDE_COUNTER(copied_bytes, "tide_ingester_store_migration_copied_bytes_total", "",
             "Bytes copied from the previous object store to the new one.");
TIDE_COUNTER(failures, "tide_ingester_store_migration_failures_total", "",
             "Failed attempts to copy a block from the previous object store.");

struct migration {
    struct tide_ingester *ingester;
    struct tide_objects *previous, *newest;
    uint64_t store_id;            /* The store ID of the previous store. */
    uint64_t closed;              /* The store ID of the last previous store that no node can write
                                     blocks to. */
    struct tide_cluster_map *map; /* The one that names the change; NULL without a cluster. */
    struct tide_worker *worker;
    struct tide_mover mover;
    char temp_path[4200];
    bool on_ingesters; /* The new store is the disks of the ingesters. */
    bool remembers;    /* Shards may know what was copied from a previous store. */
    _Atomic bool stop;
};

/* A block that the new store lacks. */
struct pending {
    uint32_t shard;
    int64_t max_ms;
    uint64_t bytes;
    const char *name; /* In pass.arena. */
};

/* One look at all shards that are not done. */
struct pass {
    struct tide_arena *arena;
    struct tide_hash128 *listed; /* Names of all objects of the new store, in rising order. */
    size_t listed_count, listed_capacity;
    struct pending *pending;
    size_t pending_count, pending_capacity;
    uint32_t shard; /* The one that is being counted. */
    enum tide_err err;
};

/* ---- What the new store lacks ---- */

static int by_hash(const void *a, const void *b)
{
    const struct tide_hash128 *x = a, *y = b;

    if (x->hi != y->hi)
        return x->hi < y->hi ? -1 : 1;
    return x->lo < y->lo ? -1 : x->lo > y->lo;
}

static bool see_listed(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct pass *pass = context;

    (void)size;
    (void)modified_ms;
    pass->err = tide_mem_grow((void **)&pass->listed, &pass->listed_capacity,
                              pass->listed_count + 1, sizeof(*pass->listed));
    if (pass->err == TIDE_OK)
        pass->listed[pass->listed_count++] = tide_hash128(tide_slice_str(name), 0);
    return pass->err == TIDE_OK;
}

/* Implements tide__block_sink. */
static void see_wanted(void *context, const struct block *wanted)
{
    const struct tide_block_entry *block = &wanted->entry;
    struct pass *pass = context;
    struct tide_block_name target;
    struct tide_hash128 hash;

    (void)tide_block_name_target(block->name, &target);
    hash = tide_hash128(tide_slice_str(target.text), 0);
    if (pass->listed_count > 0 &&
        bsearch(&hash, pass->listed, pass->listed_count, sizeof(hash), by_hash) != NULL)
        return;
    if (pass->err == TIDE_OK)
        pass->err = tide_mem_grow((void **)&pass->pending, &pass->pending_capacity,
                                  pass->pending_count + 1, sizeof(*pass->pending));
    if (pass->err == TIDE_OK) {
        struct pending *pending = &pass->pending[pass->pending_count];

        pending->shard = pass->shard;
        pending->max_ms = block->max_ms;
        pending->bytes = block->bytes;
        pending->name = tide_arena_printf(pass->arena, "%.*s", TIDE_SLICE_ARGS(block->name));
        if (pending->name == NULL)
            pass->err = TIDE_ERR_NO_MEMORY;
        else
            pass->pending_count++;
    }
}

/* Sets held[i] if most replicas of the shard have the file on their disks. One copy is not enough
 * to do without the previous store. */
static void ask_held(const struct migration *migration, uint32_t id,
                     const struct tide_block_file *files, size_t count,
                     bool held[TIDE_BLOCKS_STATUS_MAX])
{
    const struct tide_ingester_cluster *cluster = &migration->ingester->cluster;
    const struct tide_cluster_shard *shard = &migration->map->shards[id];
    enum tide_block_presence claims[TIDE_BLOCKS_STATUS_MAX];
    uint32_t copies[TIDE_BLOCKS_STATUS_MAX] = {0};

    for (uint32_t r = 0; r < shard->replica_count; r++) {
        if (shard->replicas[r].state == TIDE_REPLICA_LEAVING ||
            cluster->blocks_status(cluster->context, TIDE_RAFT_NODE_OF(shard->replicas[r].id), id,
                                   files, count, claims, NULL) != TIDE_OK)
            continue;
        for (size_t i = 0; i < count; i++)
            copies[i] += claims[i] == TIDE_BLOCK_PRESENT;
    }
    for (size_t i = 0; i < count; i++)
        held[i] = copies[i] > migration->map->replication / 2;
}

/* Drops the blocks of a shard that most replicas have from the list, where they begin at first. */
static void drop_held(const struct migration *migration, struct pass *pass, uint32_t shard,
                      size_t first)
{
    size_t kept = first;

    for (size_t i = first, n; i < pass->pending_count; i += n) {
        struct tide_block_file files[TIDE_BLOCKS_STATUS_MAX];
        bool held[TIDE_BLOCKS_STATUS_MAX];

        for (n = 0; n < TIDE_BLOCKS_STATUS_MAX && i + n < pass->pending_count; n++)
            files[n] =
                (struct tide_block_file){pass->pending[i + n].name, pass->pending[i + n].bytes};
        ask_held(migration, shard, files, n, held);
        for (size_t j = 0; j < n; j++)
            if (!held[j])
                pass->pending[kept++] = pass->pending[i + j];
    }
    pass->pending_count = kept;
}

/* Segments of the WAL archive are not migrated. Each process knows of that gap only while the
 * migration lasts, so the log must have it before. */
static enum tide_err finish_shard(const struct migration *migration, struct tide_shard *shard)
{
    const enum tide_err err = tide__store_is_private(migration->ingester)
                                  ? TIDE_OK
                                  : tide__history_lose_archive(migration->ingester, shard->id);

    if (err != TIDE_OK)
        return err;
    atomic_store(&shard->blocks_part->migration.done, migration->store_id);
    tide__shard_changed(shard);
    return TIDE_OK;
}

/* Finds the blocks of one shard that the new store lacks. Proving that this node leads the shard
 * makes sure that it knows all that were published. */
static enum tide_err count_shard(struct migration *migration, struct pass *pass,
                                 struct tide_shard *shard)
{
    const struct tide_pin_request select = {.shards = &shard->id, .shard_count = 1};
    const size_t first = pass->pending_count;
    struct tide_pinned pinned;
    uint64_t bytes = 0;
    bool is_done = false;
    /* Nobody has asked for a migration to tiering.store, so a clone must not make it. */
    enum tide_err err = tide_objects_keep_ms(migration->newest) > 0
                            ? tide__history_check_writer(migration->ingester, shard->id, NULL)
                            : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_ingester_pin(migration->ingester, &select, NULL, &pinned, NULL);
    if (err != TIDE_OK)
        return err;
    pass->shard = shard->id;
    for (size_t i = 0; i < pinned.count; i++)
        tide__blocks_list_wanted(pinned.pins[i].state, see_wanted, pass);
    if (migration->on_ingesters)
        drop_held(migration, pass, shard->id, first);
    if (pass->err == TIDE_OK && pinned.count == 1) {
        for (size_t i = first; i < pass->pending_count; i++)
            bytes += pass->pending[i].bytes;
        atomic_store(&shard->blocks_part->migration.counted, 0);
        atomic_store(&shard->blocks_part->migration.blocks_left, pass->pending_count - first);
        atomic_store(&shard->blocks_part->migration.bytes_left, bytes);
        atomic_store(&shard->blocks_part->migration.counted, migration->store_id);
        is_done = pass->pending_count == first && migration->closed == migration->store_id;
        tide__shard_changed(shard);
    }
    tide_pinned_release(&pinned);
    return is_done ? finish_shard(migration, shard) : pass->err;
}

/* Returns whether this node leads a shard that is not done. One that a split has added since the
 * map was taken waits for the next pass. */
static bool is_open(const struct migration *migration, const struct tide_shard *shard)
{
    return shard != NULL && tide__shard_proposes(shard) &&
           (migration->map == NULL || shard->id < migration->map->shard_count) &&
           atomic_load(&shard->blocks_part->migration.done) != migration->store_id;
}

static bool any_open(const struct migration *migration)
{
    bool any = false;

    for (uint32_t i = 0; i < atomic_load(&migration->ingester->shard_count) && !any; i++) {
        struct tide_shard *shard = tide__shard_use(migration->ingester, i);

        any = is_open(migration, shard);
        if (shard != NULL)
            tide__shard_release(shard);
    }
    return any;
}

static enum tide_err count(struct migration *migration, struct pass *pass, struct tide_diag *diag)
{
    enum tide_err err = tide__ownership_check(migration->ingester, diag);

    if (err == TIDE_OK && !migration->on_ingesters)
        err = tide_objects_list(migration->newest, "", see_listed, pass, diag);
    if (err == TIDE_OK)
        err = pass->err;
    tide_sort(pass->listed, pass->listed_count, sizeof(*pass->listed), by_hash);
    for (uint32_t i = 0; i < atomic_load(&migration->ingester->shard_count) && err == TIDE_OK;
         i++) {
        struct tide_shard *shard = tide__shard_use(migration->ingester, i);

        if (is_open(migration, shard))
            err = count_shard(migration, pass, shard);
        if (shard != NULL)
            tide__shard_release(shard);
        if (err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT)
            err = TIDE_OK; /* Its leader counts it, or this node does in the next pass. */
    }
    return err;
}

/* ---- Copying ---- */

/* Returns whether the new store still has to have the block, and gets its record. A compaction may
 * have replaced it by another one, which is in the new store. */
static bool is_wanted(const struct migration *migration, const struct pending *pending,
                      struct block_record *out)
{
    tide__block_lookup(migration->ingester, pending->shard, pending->name, out);
    return tide__block_is_wanted(out->facts);
}

/* Returns whether the new store has the block by now. It may have been published after the store
 * was listed, or copied by another leader. */
static bool is_there(struct migration *migration, const struct pending *pending)
{
    const struct tide_block_file file = {pending->name, pending->bytes};
    bool held[TIDE_BLOCKS_STATUS_MAX];
    struct tide_blob blob;

    if (migration->on_ingesters) {
        ask_held(migration, pending->shard, &file, 1, held);
        return held[0];
    }
    if (tide_objects_get(migration->newest, pending->name, &blob, NULL) != TIDE_OK)
        return false;
    tide_blob_close(&blob);
    return true;
}

/* Copies one block, unless that is no longer needed. */
static enum tide_err copy(struct migration *migration, const struct pending *pending,
                          struct tide_diag *diag)
{
    struct tide_shard *shard = tide__shard_use(migration->ingester, pending->shard);
    struct block_record block;
    enum tide_err err = TIDE_OK;

    if (is_open(migration, shard) && is_wanted(migration, pending, &block) &&
        !is_there(migration, pending)) {
        err = tide_mover_copy(&migration->mover, tide_block_source_of(migration->previous),
                              &block.entry, migration->newest, pending->name, diag);
        if (err == TIDE_OK)
            tide_metric_add(&copied_bytes, (int64_t)pending->bytes);
        else if (!is_wanted(migration, pending, &block))
            err = TIDE_OK; /* It was compacted and removed in the meantime. */
    }
    if (shard != NULL && err == TIDE_OK) {
        atomic_fetch_sub(&shard->blocks_part->migration.blocks_left, 1);
        atomic_fetch_sub(&shard->blocks_part->migration.bytes_left, pending->bytes);
        tide__shard_changed(shard);
    }
    if (shard != NULL)
        tide__shard_release(shard);
    return err;
}

static int newest_first(const void *a, const void *b)
{
    const struct pending *x = a, *y = b;

    return x->max_ms > y->max_ms ? -1 : x->max_ms < y->max_ms;
}

/* Copies all that is missing. Blocks that are corrupted or missing are left out and reported.
 * Returns the first error. */
static enum tide_err copy_all(struct migration *migration, struct pass *pass)
{
    uint64_t bytes = 0;
    enum tide_err first = TIDE_OK;

    for (size_t i = 0; i < pass->pending_count; i++)
        bytes += pass->pending[i].bytes;
    tide_sort(pass->pending, pass->pending_count, sizeof(*pass->pending), newest_first);
    if (pass->pending_count > 0)
        tide_log(TIDE_LOG_INFO, "ingester", "migrating blocks from the previous object store",
                 "blocks=%zu bytes=%llu", pass->pending_count, (unsigned long long)bytes);
    for (size_t i = 0; i < pass->pending_count && !migration->stop; i++) {
        struct tide_diag diag = {{0}};
        const enum tide_err err = copy(migration, &pass->pending[i], &diag);

        tide_metric_set(&blocks_left, (int64_t)(pass->pending_count - i - (err == TIDE_OK)));
        tide_metric_set(&bytes_left, (int64_t)bytes);
        if (err == TIDE_OK) {
            bytes -= pass->pending[i].bytes;
            continue;
        }
        if (err == TIDE_ERR_CANCELED)
            return err;
        tide_metric_add(&failures, 1);
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to migrate a block from the previous object store; will retry",
                 "shard=%u block=%s error=%s", pass->pending[i].shard, pass->pending[i].name,
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
        first = first == TIDE_OK ? err : first;
        if (!tide_mover_is_bad_original(err))
            break; /* The other blocks would fail, too. */
    }
    return first;
}

/* ---- The folder of a single process ---- */

/* Implements tide_objects_sink. An unreferenced block stays for the operator. */
static bool clear_object(void *context, const char *name, uint64_t, int64_t)
{
    const struct migration *migration = context;
    struct block_record block;
    uint32_t shard;

    if (!tide_block_name_shard(name, &shard)) {
        if (tide_slice_starts(tide_slice_str(name), TIDE_SLICE("store/")))
            (void)!tide_objects_remove(migration->previous, name, NULL);
        return true;
    }
    tide__block_lookup(migration->ingester, shard, name, &block);
    block.facts.homes_have_it = tide__block_is_wanted(block.facts);
    block.facts.place = PLACE_RETIRED;
    (void)!tide__block_delete(migration->previous, name, &block.facts, NULL);
    return !migration->stop;
}

/* With tiering, the disk has only a cache. So the blocks leave it once all have been copied. */
static enum tide_err clear_data_dir(struct migration *migration)
{
    if (tide_objects_keep_ms(migration->newest) == 0 ||
        tide__store_is_private(migration->ingester) ||
        !tide__objects_are_private(migration->ingester, migration->previous))
        return TIDE_OK;
    return tide_objects_list(migration->previous, "", clear_object, migration, NULL);
}

/* ---- The thread ---- */

/* Removes the claim of the previous store. A node that has not heard of the change can
 * then publish no block there. If the store is out of reach, no node can do so anyway. Without a
 * cluster there is no other node, and both stores have the same store ID. A fenced cluster that
 * moves to a store of its own leaves the marker to the writer. */
static void close_previous(struct migration *migration)
{
    const struct tide_objects_claim claim = {migration->ingester->identity_seed,
                                             migration->store_id};
    enum replicas_verdict verdict = REPLICAS_CURRENT;
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    if (migration->ingester->replicas != NULL && !tide_objects_is_peerstore(migration->previous)) {
        err = tide__replicas_compare(migration->ingester, migration->previous, &verdict, &diag);
        if (err == TIDE_OK && verdict == REPLICAS_CURRENT)
            err = tide_objects_release(migration->previous, &claim, &diag);
    }
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to remove the claim of the previous object store", "error=%s", diag.text);
    migration->closed = migration->store_id;
}

/* Copies what is missing. Sets *again if another pass must look whether that was all. */
static enum tide_err run_pass(struct migration *migration, bool *again)
{
    struct pass pass = {.arena = tide_arena_new(0)};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (pass.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    migration->remembers = true;
    /* A migration out of the data directory may be what relieves a full disk. */
    migration->mover.reserve_bytes = 0;
    if (!tide_objects_is_remote(migration->newest) && tide__store_is_private(migration->ingester))
        migration->mover.reserve_bytes = migration->ingester->options.disk_free_bytes_min;
    /* Blocks that were put into the previous store before the change are published by then. */
    pthread_rwlock_wrlock(&migration->ingester->publish_lock);
    pthread_rwlock_unlock(&migration->ingester->publish_lock);
    err = count(migration, &pass, &diag);
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to determine which blocks must be migrated; will retry", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    if (err == TIDE_OK)
        err = copy_all(migration, &pass);
    *again = pass.pending_count > 0 || migration->closed != migration->store_id;
    if (err == TIDE_OK && migration->closed != migration->store_id)
        close_previous(migration);
    tide_mem_free(pass.listed);
    tide_mem_free(pass.pending);
    tide_arena_free(pass.arena);
    return err;
}

/* Forgets which shards were done with the last previous store. The next one may have the same store
 * ID.
 */
static void forget(struct migration *migration)
{
    migration->closed = 0;
    migration->remembers = false;
    for (uint32_t i = 0; i < atomic_load(&migration->ingester->shard_count); i++) {
        struct tide_shard *shard = tide__shard_use(migration->ingester, i);

        if (shard == NULL)
            continue;
        atomic_store(&shard->blocks_part->migration.counted, 0);
        atomic_store(&shard->blocks_part->migration.done, 0);
        tide__shard_release(shard);
    }
}

/* Finds out whether there is a previous store. Returns false also while this node has not yet
 * followed the map that names it. */
static bool find_previous(struct migration *migration)
{
    const struct tide_ingester *ingester = migration->ingester;
    const uint64_t last_mark = migration->store_id;

    migration->previous = tide_objects_previous(ingester->options.objects, &migration->store_id);
    if (migration->previous == NULL || migration->store_id != last_mark)
        tide_mover_note_result(&migration->mover,
                               TIDE_OK); /* The failures were of another store. */
    if (migration->previous == NULL && migration->remembers)
        forget(migration);
    if (migration->previous == NULL || ingester->replicas == NULL)
        return migration->previous != NULL;
    tide_cluster_map_free(migration->map);
    migration->map = tide__map_newer(migration->ingester, NULL);
    migration->on_ingesters = tide_objects_is_peerstore(migration->newest);
    return migration->map != NULL && migration->map->previous_store_id == migration->store_id;
}

/* A replay of the WAL archive reads the previous store, which must stay set for that long. */
static bool any_replays(struct tide_ingester *ingester)
{
    bool any = false;

    for (uint32_t id = 0; id < atomic_load(&ingester->shard_count) && !any; id++) {
        struct shard_state *state = tide__history_led_state(ingester, id);

        any = state != NULL && tide__state_summary(state).replay != 0;
        tide__state_unref(state);
    }
    return any;
}

static int64_t turn(void *context)
{
    struct migration *migration = context;
    const struct tide_ingester_options *options = &migration->ingester->options;
    bool again = false;
    enum tide_err err = TIDE_OK;

    if (find_previous(migration) && any_open(migration)) {
        tide_idle_note_busy("blocks are being migrated to another object store");
        if ((migration->mover.failures > 0 && tide_mover_delay_ms(&migration->mover) > 0) ||
            any_replays(migration->ingester))
            return POLL_MS;
        err = run_pass(migration, &again);
        tide_mover_note_result(&migration->mover, err);
    } else {
        tide_metric_set(&blocks_left, 0);
        tide_metric_set(&bytes_left, 0);
        if (migration->previous != NULL && options->store_copied != NULL) {
            err = clear_data_dir(migration);
            if (err == TIDE_OK)
                options->store_copied(options->store_context, migration->store_id);
        } else if (tide_objects_cold(options->objects) != NULL) {
            if (!tide__stores_are_read_only(migration->ingester) ||
                tide__store_is_private(migration->ingester))
                tide_idle_note_busy("tiering.store is not the store yet");
            if (options->store_copied != NULL)
                options->store_copied(options->store_context, 0);
        }
    }
    atomic_store_explicit(&migration->ingester->blocks->copy_err,
                          (uint32_t)(err == TIDE_ERR_CANCELED ? TIDE_OK : err),
                          memory_order_relaxed);
    return err == TIDE_OK && again && !migration->stop ? 0 : POLL_MS;
}

enum tide_err tide__migration_start(struct tide_ingester *ingester)
{
    struct migration *migration;
    enum tide_err err;

    if (ingester->options.objects == NULL)
        return TIDE_OK;
    migration = tide_mem_new(sizeof(*migration));
    if (migration == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->blocks->migration = migration;
    migration->ingester = ingester;
    migration->newest = tide_objects_current(ingester->options.objects);
    /* After a crash, the flusher removes files of this prefix. */
    snprintf(migration->temp_path, sizeof(migration->temp_path), "%s/archive/shard-copy",
             ingester->data_dir);
    migration->mover = (struct tide_mover){.signals = &ingester->options.signals,
                                           .temp_path = migration->temp_path,
                                           .bytes_per_s = BYTES_PER_S,
                                           .stop = &migration->stop};
    err = tide_worker_new(turn, migration, 1, &migration->worker);
    tide_worker_watch(migration->worker, "moves between stores");
    return err;
}

void tide__migration_stop(struct tide_ingester *ingester)
{
    if (ingester->blocks->migration == NULL)
        return;
    ingester->blocks->migration->stop = true;
    tide_worker_free(ingester->blocks->migration->worker);
    tide_cluster_map_free(ingester->blocks->migration->map);
    tide_mem_free(ingester->blocks->migration);
    ingester->blocks->migration = NULL;
}

enum tide_err tide__migration_error(const struct tide_ingester *ingester)
{
    return (enum tide_err)atomic_load_explicit(&ingester->blocks->copy_err, memory_order_relaxed);
}

void tide__migration_report_shard(const struct tide_shard *shard, Cluster__ShardReport *out)
{
    const struct blocks_part *part = shard->blocks_part;

    out->previous_store_id = atomic_load(&part->migration.counted);
    out->blocks_left = atomic_load(&part->migration.blocks_left);
    out->bytes_left = atomic_load(&part->migration.bytes_left);
    out->store_done = atomic_load(&part->migration.done) == out->previous_store_id;
}
