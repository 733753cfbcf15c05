/* Copies blocks from the former store of blocks into the new one, for the shards that this node
 * leads. Until that is done, all processes read from both (tide/object/migration.h). A shard is
 * done when the new store has all blocks that its log names. After a crash or a change of leaders
 * the next pass finds what is still missing. */
#include "blocks_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/migration.h"
#include "tide/object/owner.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define POLL_MS 1000
#define RETRY_MS 30000
/* Queries and writes must hardly notice it. Checkpoints are sent at the same rate. */
#define BYTES_PER_S (UINT64_C(64) << 20)
#define PIECE_BYTES (UINT64_C(4) << 20)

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

struct copier {
    struct tide_ingester *ingester;
    struct tide_objects *former, *newest;
    uint64_t mark;    /* The mark of the former store. */
    uint64_t closed;  /* The mark of the last former store that nobody can put blocks into. */
    char path[4200];  /* The file of the block that is being copied. */
    uint64_t failed;  /* The mark for which the last pass failed; 0: it did not. */
    int64_t retry_ms; /* After a failure: when to try again, by tide_clock_mono_ms(). */
    int64_t ready_ns; /* When the limit allows the next piece, by tide_clock_mono_ns(). */
    struct tide_cluster_map *map; /* The one that names the change; NULL without a cluster. */
    bool on_ingesters;            /* The new store is the disks of the ingesters. */
    bool remembers;               /* Shards may know what was copied from a former store. */
    struct tide_worker *worker;
};

/* A block that the new store lacks. */
struct lacking {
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
    struct lacking *lacking;
    size_t lacking_count, lacking_capacity;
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

/* Implements tide_catalog_sink.block. */
static void see_named(void *context, const struct tide_block_entry *block)
{
    struct pass *pass = context;
    const struct tide_hash128 hash = tide_hash128(block->name, 0);

    if (pass->listed_count > 0 &&
        bsearch(&hash, pass->listed, pass->listed_count, sizeof(hash), by_hash) != NULL)
        return;
    if (pass->err == TIDE_OK)
        pass->err = tide_mem_grow((void **)&pass->lacking, &pass->lacking_capacity,
                                  pass->lacking_count + 1, sizeof(*pass->lacking));
    if (pass->err == TIDE_OK) {
        struct lacking *lacking = &pass->lacking[pass->lacking_count];

        lacking->shard = pass->shard;
        lacking->max_ms = block->max_ms;
        lacking->bytes = block->bytes;
        lacking->name = tide_arena_printf(pass->arena, "%.*s", TIDE_SLICE_ARGS(block->name));
        if (lacking->name == NULL)
            pass->err = TIDE_ERR_NO_MEMORY;
        else
            pass->lacking_count++;
    }
}

/* Sets held[i] if most replicas of the shard have the file on their disks. One copy is not enough
 * to do without the former store. */
static void ask_held(const struct copier *copier, uint32_t id, const struct tide_block_file *files,
                     size_t count, bool held[TIDE_BLOCKS_STATUS_MAX])
{
    const struct tide_ingester_cluster *cluster = &copier->ingester->replicas->cluster;
    const struct tide_cluster_shard *shard = &copier->map->shards[id];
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
        held[i] = copies[i] > copier->map->replication / 2;
}

/* Drops the blocks of a shard that most replicas have from the list, where they begin at first. */
static void drop_held(const struct copier *copier, struct pass *pass, uint32_t shard, size_t first)
{
    size_t kept = first;

    for (size_t i = first, n; i < pass->lacking_count; i += n) {
        struct tide_block_file files[TIDE_BLOCKS_STATUS_MAX];
        bool held[TIDE_BLOCKS_STATUS_MAX];

        for (n = 0; n < TIDE_BLOCKS_STATUS_MAX && i + n < pass->lacking_count; n++)
            files[n] =
                (struct tide_block_file){pass->lacking[i + n].name, pass->lacking[i + n].bytes};
        ask_held(copier, shard, files, n, held);
        for (size_t j = 0; j < n; j++)
            if (!held[j])
                pass->lacking[kept++] = pass->lacking[i + j];
    }
    pass->lacking_count = kept;
}

/* Finds the blocks of one shard that the new store lacks. Proving that this node leads the shard
 * makes sure that it knows all that were published. */
static enum tide_err count_shard(struct copier *copier, struct pass *pass, struct tide_shard *shard)
{
    const struct tide_pin_request select = {.shards = &shard->id, .shard_count = 1};
    const struct tide_catalog_sink sink = {pass, see_named, NULL};
    const size_t first = pass->lacking_count;
    struct tide_pinned cover;
    uint64_t bytes = 0;
    enum tide_err err = tide_ingester_pin(copier->ingester, &select, NULL, &cover, NULL);

    if (err != TIDE_OK)
        return err;
    pass->shard = shard->id;
    for (size_t i = 0; i < cover.count; i++) {
        pthread_rwlock_rdlock(&cover.pins[i].state->lock);
        tide__catalog_list(&cover.pins[i].state->blocks, &sink);
        pthread_rwlock_unlock(&cover.pins[i].state->lock);
    }
    if (copier->on_ingesters)
        drop_held(copier, pass, shard->id, first);
    if (pass->err == TIDE_OK && cover.count == 1) {
        for (size_t i = first; i < pass->lacking_count; i++)
            bytes += pass->lacking[i].bytes;
        atomic_store(&shard->copying.counted, 0);
        atomic_store(&shard->copying.blocks_left, pass->lacking_count - first);
        atomic_store(&shard->copying.bytes_left, bytes);
        atomic_store(&shard->copying.counted, copier->mark);
        if (pass->lacking_count == first && copier->closed == copier->mark)
            atomic_store(&shard->copying.done, copier->mark);
        tide__shard_changed(shard);
    }
    tide_pinned_release(&cover);
    return pass->err;
}

/* Returns whether this node leads a shard that is not done. */
static bool is_open(const struct copier *copier, const struct tide_shard *shard)
{
    return shard != NULL && tide__shard_proposes(shard) &&
           atomic_load(&shard->copying.done) != copier->mark;
}

static bool any_open(const struct copier *copier)
{
    bool any = false;

    for (uint32_t i = 0; i < atomic_load(&copier->ingester->shard_count) && !any; i++) {
        struct tide_shard *shard = tide__shard_use(copier->ingester, i);

        any = is_open(copier, shard);
        if (shard != NULL)
            tide__shard_release(shard);
    }
    return any;
}

static enum tide_err count(struct copier *copier, struct pass *pass, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (!copier->on_ingesters)
        err = tide_objects_list(copier->newest, "", see_listed, pass, diag);
    if (err == TIDE_OK)
        err = pass->err;
    if (pass->listed_count > 1)
        qsort(pass->listed, pass->listed_count, sizeof(*pass->listed), by_hash);
    for (uint32_t i = 0; i < atomic_load(&copier->ingester->shard_count) && err == TIDE_OK; i++) {
        struct tide_shard *shard = tide__shard_use(copier->ingester, i);

        if (is_open(copier, shard))
            err = count_shard(copier, pass, shard);
        if (shard != NULL)
            tide__shard_release(shard);
        if (err == TIDE_ERR_NOT_LEADER || err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_TIMEOUT)
            err = TIDE_OK; /* Its leader counts it, or this node does in the next pass. */
    }
    return err;
}

/* ---- Copying ---- */

/* Waits as long as the limit demands after reading some bytes. */
static void pace(struct copier *copier, uint64_t bytes)
{
    const int64_t now_ns = tide_clock_mono_ns();

    if (copier->ready_ns < now_ns)
        copier->ready_ns = now_ns;
    copier->ready_ns += (int64_t)(bytes * 1000000000 / BYTES_PER_S);
    tide_worker_sleep(copier->worker, (copier->ready_ns - now_ns) / 1000000);
}

static enum tide_err download(struct copier *copier, const char *name, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    struct tide_buf piece = {0};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(copier->former, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_file_writer_begin(copier->path, &writer, diag);
    for (uint64_t at = 0; err == TIDE_OK && at < blob.size; at += piece.len) {
        const uint64_t left = blob.size - at;

        piece.len = 0;
        err = blob.read(blob.context, at, (size_t)(left < PIECE_BYTES ? left : PIECE_BYTES), &piece,
                        diag);
        if (err == TIDE_OK)
            err = tide_file_writer_add(writer, tide_buf_view(&piece), diag);
        pace(copier, piece.len);
        if (err == TIDE_OK && tide_worker_stopping(copier->worker))
            err = TIDE_ERR_CANCELED;
    }
    if (err == TIDE_OK)
        err = tide_file_writer_commit(writer, diag);
    else
        tide_file_writer_abort(writer);
    tide_buf_deinit(&piece);
    tide_blob_close(&blob);
    return err;
}

static enum tide_err verify(const struct copier *copier, const struct lacking *lacking,
                            struct tide_diag *diag)
{
    struct tide_blob blob;
    const enum tide_err err = tide_blob_open_file(copier->path, &blob, diag);

    return err == TIDE_OK
               ? tide__block_verify(copier->ingester, lacking->shard, lacking->name, &blob, diag)
               : err;
}

/* Returns whether the log still names the block. A merge may have replaced it by another one, which
 * is in the new store. */
static bool is_named(struct tide_shard *shard, const char *name)
{
    struct shard_state *state = tide__shard_state(shard);
    bool named;

    pthread_rwlock_rdlock(&state->lock);
    named = tide__catalog_has(&state->blocks, tide_slice_str(name));
    pthread_rwlock_unlock(&state->lock);
    tide__state_unref(state);
    return named;
}

/* Returns whether the new store has the block by now. It may have been published after the store
 * was listed, or copied by another leader. */
static bool is_there(struct copier *copier, const struct lacking *lacking)
{
    const struct tide_block_file file = {lacking->name, lacking->bytes};
    bool held[TIDE_BLOCKS_STATUS_MAX];
    struct tide_blob blob;

    if (copier->on_ingesters) {
        ask_held(copier, lacking->shard, &file, 1, held);
        return held[0];
    }
    if (tide_objects_get(copier->newest, lacking->name, &blob, NULL) != TIDE_OK)
        return false;
    tide_blob_close(&blob);
    return true;
}

/* Copies one block, unless that is no longer needed. */
static enum tide_err copy(struct copier *copier, const struct lacking *lacking,
                          struct tide_diag *diag)
{
    struct tide_shard *shard = tide__shard_use(copier->ingester, lacking->shard);
    enum tide_err err = TIDE_OK;

    if (is_open(copier, shard) && is_named(shard, lacking->name) && !is_there(copier, lacking)) {
        err = download(copier, lacking->name, diag);
        if (err == TIDE_OK)
            err = verify(copier, lacking, diag);
        if (err == TIDE_OK)
            err = tide_objects_put(copier->newest, lacking->name, copier->path, diag);
        (void)unlink(copier->path);
        if (err == TIDE_OK)
            tide_metric_add(&copied_bytes, (int64_t)lacking->bytes);
        else if (!is_named(shard, lacking->name))
            err = TIDE_OK; /* It was merged and removed in the meantime. */
    }
    if (shard != NULL && err == TIDE_OK) {
        atomic_fetch_sub(&shard->copying.blocks_left, 1);
        atomic_fetch_sub(&shard->copying.bytes_left, lacking->bytes);
        tide__shard_changed(shard);
    }
    if (shard != NULL)
        tide__shard_release(shard);
    return err;
}

static int newest_first(const void *a, const void *b)
{
    const struct lacking *x = a, *y = b;

    return x->max_ms > y->max_ms ? -1 : x->max_ms < y->max_ms;
}

/* Copies all that is missing. Blocks that are damaged or missing are left out and reported. Returns
 * the first error. */
static enum tide_err copy_all(struct copier *copier, struct pass *pass)
{
    uint64_t bytes = 0;
    enum tide_err first = TIDE_OK;

    for (size_t i = 0; i < pass->lacking_count; i++)
        bytes += pass->lacking[i].bytes;
    if (pass->lacking_count > 1)
        qsort(pass->lacking, pass->lacking_count, sizeof(*pass->lacking), newest_first);
    if (pass->lacking_count > 0)
        tide_log(TIDE_LOG_INFO, "ingester", "copying blocks from the former store",
                 "blocks=%zu bytes=%llu", pass->lacking_count, (unsigned long long)bytes);
    for (size_t i = 0; i < pass->lacking_count && !tide_worker_stopping(copier->worker); i++) {
        struct tide_diag diag = {{0}};
        const enum tide_err err = copy(copier, &pass->lacking[i], &diag);

        tide_metric_set(&blocks_left, (int64_t)(pass->lacking_count - i - (err == TIDE_OK)));
        tide_metric_set(&bytes_left, (int64_t)bytes);
        if (err == TIDE_OK) {
            bytes -= pass->lacking[i].bytes;
            continue;
        }
        if (err == TIDE_ERR_CANCELED)
            return err;
        tide_metric_add(&failures, 1);
        tide_log(TIDE_LOG_WARN, "ingester",
                 "cannot copy a block from the former store, trying again later",
                 "shard=%u block=%s error=%s", pass->lacking[i].shard, pass->lacking[i].name,
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
        first = first == TIDE_OK ? err : first;
        if (err != TIDE_ERR_NOT_FOUND && err != TIDE_ERR_CORRUPT)
            break; /* The other blocks would fail, too. */
    }
    return first;
}

/* ---- The thread ---- */

/* Removes the mark of the former store. A node that has not heard of the change can then publish no
 * block there. If the store is out of reach, nobody can do so anyway. Without a cluster there is no
 * other node, and both stores have the same mark. */
static void close_former(struct copier *copier)
{
    const struct tide_objects_owner owner = {copier->ingester->identity_seed, copier->mark};
    struct tide_diag diag = {{0}};

    if (copier->ingester->replicas != NULL &&
        tide_objects_release(copier->former, &owner, &diag) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "cannot remove the mark of the former store, which is no longer used", "error=%s",
                 diag.text);
    copier->closed = copier->mark;
}

/* Copies what is missing. Sets *again if another pass must look whether that was all. */
static enum tide_err run_pass(struct copier *copier, bool *again)
{
    struct pass pass = {.arena = tide_arena_new(0)};
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (pass.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    copier->remembers = true;
    /* Blocks that were put into the former store before the change are published by then. */
    pthread_rwlock_wrlock(&copier->ingester->publish_lock);
    pthread_rwlock_unlock(&copier->ingester->publish_lock);
    err = count(copier, &pass, &diag);
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "cannot find out which blocks the new store lacks, trying again later", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    if (err == TIDE_OK)
        err = copy_all(copier, &pass);
    *again = pass.lacking_count > 0 || copier->closed != copier->mark;
    if (err == TIDE_OK && copier->closed != copier->mark)
        close_former(copier);
    tide_mem_free(pass.listed);
    tide_mem_free(pass.lacking);
    tide_arena_free(pass.arena);
    return err;
}

/* Forgets which shards were done with the last former store. The next one may have the same mark.
 */
static void forget(struct copier *copier)
{
    copier->closed = 0;
    copier->remembers = false;
    for (uint32_t i = 0; i < atomic_load(&copier->ingester->shard_count); i++) {
        struct tide_shard *shard = tide__shard_use(copier->ingester, i);

        if (shard == NULL)
            continue;
        atomic_store(&shard->copying.counted, 0);
        atomic_store(&shard->copying.done, 0);
        tide__shard_release(shard);
    }
}

/* Finds out whether there is a former store. Returns false also while this node has not yet
 * followed the map that names it. */
static bool find_former(struct copier *copier)
{
    const struct tide_ingester *ingester = copier->ingester;

    copier->former = tide_objects_previous(ingester->options.objects, &copier->mark);
    if (copier->former == NULL && copier->remembers)
        forget(copier);
    if (copier->former == NULL || ingester->replicas == NULL)
        return copier->former != NULL;
    tide_cluster_map_free(copier->map);
    copier->map = tide__map_newer(copier->ingester, NULL);
    copier->on_ingesters = tide_objects_is_peerstore(copier->newest);
    return copier->map != NULL && copier->map->previous_store_mark == copier->mark;
}

static int64_t turn(void *context)
{
    struct copier *copier = context;
    const struct tide_ingester_options *options = &copier->ingester->options;
    bool again = false;
    enum tide_err err = TIDE_OK;

    if (find_former(copier) && any_open(copier)) {
        if (copier->failed == copier->mark && tide_clock_mono_ms() < copier->retry_ms)
            return POLL_MS;
        err = run_pass(copier, &again);
        copier->failed = err == TIDE_OK ? 0 : copier->mark;
        copier->retry_ms = tide_clock_mono_ms() + RETRY_MS;
    } else {
        tide_metric_set(&blocks_left, 0);
        tide_metric_set(&bytes_left, 0);
        if (copier->former != NULL && options->store_copied != NULL)
            options->store_copied(options->store_context, copier->mark);
    }
    atomic_store_explicit(&copier->ingester->copy_err,
                          (uint32_t)(err == TIDE_ERR_CANCELED ? TIDE_OK : err),
                          memory_order_relaxed);
    return err == TIDE_OK && again && !tide_worker_stopping(copier->worker) ? 0 : POLL_MS;
}

enum tide_err tide__migration_start(struct tide_ingester *ingester)
{
    struct copier *copier;

    if (ingester->options.objects == NULL)
        return TIDE_OK;
    copier = tide_mem_new(sizeof(*copier));
    if (copier == NULL)
        return TIDE_ERR_NO_MEMORY;
    ingester->copier = copier;
    copier->ingester = ingester;
    copier->newest = tide_objects_current(ingester->options.objects);
    snprintf(copier->path, sizeof(copier->path), "%s/archive/copied", ingester->data_dir);
    return tide_worker_new(turn, copier, 1, &copier->worker);
}

void tide__migration_stop(struct tide_ingester *ingester)
{
    if (ingester->copier == NULL)
        return;
    tide_worker_free(ingester->copier->worker);
    tide_cluster_map_free(ingester->copier->map);
    tide_mem_free(ingester->copier);
    ingester->copier = NULL;
}
