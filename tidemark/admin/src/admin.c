#include "tide/admin/admin.h"

#include "await_idle_private.h"
#include "shard.pb-c.h"
#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/base/worker.h"

#include <stdio.h>
#include <time.h>

/* Pause between two polls whether a leader has merged its blocks: it doubles up to the second
 * one. */
#define MERGE_POLL_MS 20
#define MERGE_POLL_MS_MAX 500
/* Most shards that are flushed at a time. An ingester runs four flushes at once, and a deletion may
 * need one. */
#define FLUSHES_MAX 3u

struct tide_admin {
    struct tide_admin_options options;
    struct tide_shard_client client;
    struct tide_querier_admin calls;
    struct tide_cluster_catalog cluster;
    struct tide_catalog catalog;
    struct tide_compactor *compactor; /* NULL: this process does not merge. */

    _Atomic bool stop; /* Relaxed: it orders nothing. */
    _Atomic bool compact_wanted;
    struct tide_worker *worker; /* Compacts on request if the caller does not wait for it. */
};

/* ---- Merging ---- */

/* A request to merge the blocks of all shards of a cluster. */
struct merging {
    uint32_t count; /* It rises if a response reports a split. */
    /* For each shard that there can be, see tide_compactor_merge(). FINISHED: the shard is done. */
    uint64_t *indexes;
    enum tide_err failure;
    struct tide_diag failure_text;
};
#define FINISHED UINT64_MAX

/* Checks with the leader of a shard whether its blocks are merged. Returns TIDE_ERR_BUSY if they
 * are not yet. */
static enum tide_err merge_shard(struct tide_admin *admin, struct merging *merging, uint32_t shard,
                                 int64_t deadline_ms, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Response *response = NULL;
    Shard__Request request;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    shard__request__init(&request);
    request.ask = SHARD__REQUEST__METHOD__COMPACT;
    request.shard = shard;
    request.index = merging->indexes[shard];
    if (arena != NULL)
        err = tide_shard_call(&admin->client, &request, deadline_ms, arena, &response, diag);
    if (err == TIDE_OK) {
        merging->indexes[shard] = response->index;
        merging->count = tide_shard_count_after(response, merging->count);
        err = response->merged ? TIDE_OK : TIDE_ERR_BUSY;
    }
    tide_arena_free(arena);
    return err;
}

/* Polls all shards that are not finished. Returns TIDE_ERR_BUSY if some still are not. */
static enum tide_err merge_round(struct tide_admin *admin, struct merging *merging,
                                 int64_t deadline_ms, struct tide_diag *diag)
{
    enum tide_err all = TIDE_OK;

    for (uint32_t i = 0; i < merging->count; i++) {
        struct tide_diag cause = {{0}};
        enum tide_err err;

        if (merging->indexes[i] == FINISHED)
            continue;
        if (atomic_load_explicit(&admin->stop, memory_order_relaxed))
            return TIDE_ERR_CANCELED;
        if (tide_clock_mono_ms() >= deadline_ms)
            return tide_diag_err(diag, TIDE_ERR_TIMEOUT, "shard %u still has blocks to merge", i);
        err = merge_shard(admin, merging, i, deadline_ms, &cause);
        if (err == TIDE_ERR_BUSY) {
            all = err;
            continue;
        }
        merging->indexes[i] = FINISHED;
        if (err != TIDE_OK) {
            merging->failure = err;
            merging->failure_text = cause;
        }
    }
    return all;
}

/* Has the leaders of all shards merge their blocks, and waits for it. Returns the error of a shard
 * that failed after all others are done. */
static enum tide_err merge_in_cluster(struct tide_admin *admin, int64_t deadline_ms,
                                      struct tide_diag *diag)
{
    struct merging merging = {.count = admin->catalog.shard_count(admin->catalog.context)};
    struct timespec pause = {0, MERGE_POLL_MS * 1000000L};
    enum tide_err err = TIDE_ERR_BUSY;

    merging.indexes = tide_mem_array(TIDE_SHARDS_MAX, sizeof(*merging.indexes));
    if (merging.indexes == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (err == TIDE_ERR_BUSY) {
        err = merge_round(admin, &merging, deadline_ms, diag);
        if (err == TIDE_ERR_BUSY)
            nanosleep(&pause, NULL);
        if (pause.tv_nsec < MERGE_POLL_MS_MAX * 1000000L)
            pause.tv_nsec *= 2;
    }
    tide_mem_free(merging.indexes);
    return err != TIDE_OK || merging.failure == TIDE_OK
               ? err
               : tide_diag_err(diag, merging.failure, "%s", merging.failure_text.text);
}

static enum tide_err merge_all(struct tide_admin *admin, int64_t deadline_ms,
                               struct tide_diag *diag)
{
    return admin->options.ingester != NULL
               ? tide_compactor_compact_all(admin->compactor, deadline_ms, diag)
               : merge_in_cluster(admin, deadline_ms, diag);
}

/* ---- Calls ---- */

static enum tide_err need_store(const struct tide_admin *admin, struct tide_diag *diag)
{
    return tide_objects_is_configured(admin->options.compactor.objects)
               ? TIDE_OK
               : tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                               "there is no store for blocks (blocks.store)");
}

static enum tide_err compact_now(struct tide_admin *admin, int64_t deadline_ms,
                                 struct tide_diag *diag)
{
    const unsigned threads = admin->options.compactor.threads;
    const struct tide_all_shards_options options = {.deadline_ms = deadline_ms,
                                                    .threads = threads < FLUSHES_MAX ? threads
                                                                                     : FLUSHES_MAX,
                                                    .stop = &admin->stop};
    Shard__Request request = SHARD__REQUEST__INIT;
    enum tide_err err = need_store(admin, diag);

    request.ask = SHARD__REQUEST__METHOD__FLUSH;
    if (err == TIDE_OK)
        err = tide_shard_call_all(&admin->client, &request, &options, diag);
    return err == TIDE_OK ? merge_all(admin, deadline_ms, diag) : err;
}

static int64_t compact_if_requested(void *context)
{
    struct tide_admin *admin = context;
    struct tide_diag diag = {{0}};
    enum tide_err err;

    if (!atomic_exchange(&admin->compact_wanted, false))
        return TIDE_WORKER_IDLE;
    err = compact_now(admin, INT64_MAX, &diag);
    if (err != TIDE_OK && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_WARN, "tidemark", "the requested compaction failed", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return 0;
}

static enum tide_err compact(void *context, bool wait, int64_t deadline_ms, struct tide_diag *diag)
{
    struct tide_admin *admin = context;

    if (wait)
        return compact_now(admin, deadline_ms, diag);
    atomic_store(&admin->compact_wanted, true);
    tide_worker_wake(admin->worker);
    return TIDE_OK;
}

static enum tide_err delete_series(void *context, const struct tide_tombstone *tombstone,
                                   int64_t deadline_ms, struct tide_diag *diag)
{
    const struct tide_admin *admin = context;
    const struct tide_all_shards_options options = {.deadline_ms = deadline_ms};
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Request request = SHARD__REQUEST__INIT;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    request.ask = SHARD__REQUEST__METHOD__DELETE;
    request.tombstone = arena == NULL ? NULL : tide_tombstone_to_message(tombstone, arena);
    if (request.tombstone != NULL)
        err = tide_shard_call_all(&admin->client, &request, &options, diag);
    tide_arena_free(arena);
    return err;
}

static enum tide_err await_adoption(void *context, int64_t deadline_ms, struct tide_diag *diag)
{
    const struct tide_admin *admin = context;
    const struct tide_all_shards_options options = {.deadline_ms = deadline_ms};
    Shard__Request request = SHARD__REQUEST__INIT;

    request.ask = SHARD__REQUEST__METHOD__AWAIT_ADOPTION;
    return tide_shard_call_all(&admin->client, &request, &options, diag);
}

static enum tide_err clean_tombstones(void *context, int64_t deadline_ms, struct tide_diag *diag)
{
    enum tide_err err = need_store(context, diag);

    if (err == TIDE_OK) /* An adoption that is still to come may bring further tombstones. */
        err = await_adoption(context, deadline_ms, diag);
    return err == TIDE_OK ? merge_all(context, deadline_ms, diag) : err;
}

static enum tide_err await_idle(void *context, const _Atomic bool *canceled, int64_t deadline_ms,
                                struct tide_diag *diag)
{
    struct tide_admin *admin = context;

    return tide__await_idle(&admin->client, &admin->stop, canceled, deadline_ms, diag);
}

/* ---- Creating and freeing ---- */

static bool on_demand(void *context)
{
    (void)context;
    return true;
}

static enum tide_err compactor_new(struct tide_admin *admin, struct tide_diag *diag)
{
    struct tide_compactor_options options = admin->options.compactor;
    char dir[4096];

    snprintf(dir, sizeof(dir), "%s/merge", admin->options.data_dir);
    options.catalog = &admin->catalog;
    options.temp_dir = dir;
    if (!admin->options.compacts)
        options.on_demand = on_demand;
    return tide_compactor_new(&options, &admin->compactor, diag);
}

enum tide_err tide_admin_new(const struct tide_admin_options *options, struct tide_admin **out,
                             struct tide_diag *diag)
{
    struct tide_admin *admin = tide_mem_new(sizeof(*admin));
    enum tide_err err = TIDE_OK;

    if (admin == NULL)
        return TIDE_ERR_NO_MEMORY;
    admin->options = *options;
    admin->client = options->ingester != NULL ? tide_ingester_shard_client(options->ingester)
                                              : (struct tide_shard_client){.view = options->view};
    admin->calls = (struct tide_querier_admin){.context = admin,
                                               .compact = compact,
                                               .delete_series = delete_series,
                                               .await_adoption = await_adoption,
                                               .clean_tombstones = clean_tombstones,
                                               .await_idle = await_idle};
    if (options->ingester != NULL) {
        admin->catalog = *tide_ingester_catalog(options->ingester);
    } else {
        err = tide_random_bytes(&admin->cluster.compactor, sizeof(admin->cluster.compactor), diag);
        admin->cluster.view = options->view;
        admin->catalog = tide_cluster_catalog(&admin->cluster);
    }
    if (err == TIDE_OK && (options->ingester != NULL || options->compacts))
        err = compactor_new(admin, diag);
    if (err == TIDE_OK)
        err = tide_worker_new(compact_if_requested, admin, 1, &admin->worker);
    tide_worker_watch(admin->worker, "a requested compaction");
    if (err != TIDE_OK) {
        tide_admin_free(admin);
        return err;
    }
    *out = admin;
    return TIDE_OK;
}

void tide_admin_stop(struct tide_admin *admin)
{
    if (admin == NULL)
        return;
    atomic_store_explicit(&admin->stop, true, memory_order_relaxed);
    if (admin->compactor != NULL)
        tide_compactor_stop(admin->compactor);
}

void tide_admin_free(struct tide_admin *admin)
{
    if (admin == NULL)
        return;
    tide_admin_stop(admin);
    tide_worker_free(admin->worker);
    tide_compactor_free(admin->compactor);
    tide_mem_free(admin);
}

const struct tide_querier_admin *tide_admin_api(const struct tide_admin *admin)
{
    return &admin->calls;
}

struct tide_compactor *tide_admin_compactor(const struct tide_admin *admin)
{
    return admin == NULL ? NULL : admin->compactor;
}
