/* Each view has one thread, which opens streams again and notifies listeners of
 * changes. Messages are read on the threads of the RPC library, which hold the lock only briefly. A
 * new map is passed to a second thread, since saving it waits for the disk. */
#include "tide/cluster/view.h"

#include "map_private.h"
#include "node_identity_private.h"
#include "view_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/cond.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/base/worker.h"
#include "tide/proto/proto.h"

#include <pthread.h>
#include <stdio.h>

/* How long to wait before a map that could not be saved is saved again. */
#define SAVE_RETRY_MS 1000
/* A map that is not saved after this time is used all the same, to route requests. */
#define SAVE_LATE_MS 1000

TIDE_GAUGE(map_version, "tide_cluster_map_version", "", "Version of the cluster map in use.");

/* ---- Maps ---- */

static void map_unref(const struct tide_cluster_map *map)
{
    tide_cluster_map_free((struct tide_cluster_map *)(uintptr_t)map);
}

bool tide__view_offer_owned(struct tide_cluster_view *view, struct tide_cluster_map *map)
{
    const struct tide_cluster_map *newest;
    bool take, is_same, is_foreign;

    pthread_mutex_lock(&view->lock);
    newest = view->pending != NULL ? view->pending : view->map;
    is_same =
        newest != NULL && memcmp(newest->cluster_id, map->cluster_id, sizeof(map->cluster_id)) == 0;
    is_foreign = view->pinned ? memcmp(view->pin, map->cluster_id, sizeof(view->pin)) != 0
                              : newest != NULL && !is_same && !view->map_is_old;
    take = !is_foreign && (!is_same || map->version > newest->version);
    if (view->map_is_old && is_same) {
        view->map_is_old = false;
        pthread_cond_broadcast(&view->published);
    }
    if (take) {
        if (view->pending == NULL)
            view->pending_ms = tide_clock_mono_ms();
        map_unref(view->pending);
        view->pending = map;
        tide_worker_wake(view->saver);
        tide_worker_wake(view->worker);
    }
    pthread_mutex_unlock(&view->lock);
    if (!take)
        tide_cluster_map_free(map);
    return !is_foreign;
}

void tide_cluster_view_offer(struct tide_cluster_view *view, const struct tide_cluster_map *map)
{
    struct tide_cluster_map *copy;

    if (tide_cluster_map_copy(map, &copy) == TIDE_OK)
        (void)tide__view_offer_owned(view, copy);
    else
        tide_log(TIDE_LOG_ERROR, "cluster", "failed to apply a cluster map: out of memory",
                 "version=%llu", (unsigned long long)map->version);
}

/* Begins the routing again if the map lacks a split of it: it was recovered from a node that had
 * missed the split, or restored from an older copy. Without memory, the next map does that. */
static void undo_splits_locked(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map = view->map;
    struct tide_split_table *table;
    uint32_t same = view->routing.initial_count;

    while (same < view->routing.shard_count && same < map->shard_count &&
           tide_routing_split(&view->routing, same).parent == map->shards[same].split.parent &&
           tide_routing_split(&view->routing, same).position == map->shards[same].split.position)
        same++;
    if (same == view->routing.shard_count ||
        tide_mem_grow((void **)&view->old_splits, &view->old_splits_capacity,
                      view->old_splits_count + 1, sizeof(struct tide_split_table *)) != TIDE_OK ||
        tide_split_table_new(&table) != TIDE_OK)
        return;
    memset(&view->leaders[same], 0, (view->routing.shard_count - same) * sizeof(view->leaders[0]));
    view->old_splits[view->old_splits_count++] = view->splits;
    view->splits = table;
    view->routing = (struct tide_routing){0};
}

/* Makes the pending map the current one. */
static void publish_locked(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map = tide__cluster_map_ref(view->pending), *before = view->map;

    if (before != NULL && memcmp(before->cluster_id, map->cluster_id, sizeof(map->cluster_id)) != 0)
        memset(view->leaders, 0, sizeof(view->leaders));
    view->map = map;
    undo_splits_locked(view);
    map_unref(before);
    tide_metric_set(&map_version, (int64_t)map->version);
    view->map_is_old = false;
    view->dirty = true;
    pthread_cond_broadcast(&view->published);
    tide_worker_wake(view->worker);
}

/* Saves the pending map and publishes it. Returns as a tide_worker_fn does. */
static int64_t save(void *context)
{
    struct tide_cluster_view *view = context;
    const struct tide_cluster_map *map;
    struct tide_diag diag = {""};
    char path[TIDE__PATH_BYTES + 16];
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&view->lock);
    map = view->pending == NULL ? NULL : tide__cluster_map_ref(view->pending);
    snprintf(path, sizeof(path), "%s%s", view->dir, view->dir[0] == 0 ? "" : "/cluster.map");
    pthread_mutex_unlock(&view->lock);
    if (map == NULL)
        return TIDE_WORKER_IDLE;
    if (path[0] != 0)
        err = tide__cluster_map_save(path, map, &diag);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "cluster", "cannot save the cluster map", "version=%llu error=%s",
                 (unsigned long long)map->version, diag.text);
    pthread_mutex_lock(&view->lock);
    /* If a newer one has come in the meantime, it is next. */
    if (view->pending == map && (err == TIDE_OK || view->self == 0)) {
        tide_format_set(map->format.level);
        publish_locked(view);
        map_unref(view->pending);
        map_unref(view->saved);
        view->pending = view->saved = NULL;
    }
    pthread_mutex_unlock(&view->lock);
    map_unref(map);
    return err == TIDE_OK ? TIDE_WORKER_IDLE : SAVE_RETRY_MS;
}

/* Keeps the other roles of a process working while its disk is stalled or failing. */
static void publish_unsaved(struct tide_cluster_view *view)
{
    pthread_mutex_lock(&view->lock);
    if (view->pending != NULL && view->map != NULL && view->map != view->pending &&
        !view->map_is_old && tide_clock_mono_ms() - view->pending_ms >= SAVE_LATE_MS) {
        if (view->saved == NULL)
            view->saved = tide__cluster_map_ref(view->map);
        publish_locked(view);
    }
    pthread_mutex_unlock(&view->lock);
}

/* Calls the hook and changed() if the view has changed. Returns whether it has. */
static bool notify(struct tide_cluster_view *view)
{
    void (*hook)(void *context);
    void *context;
    bool dirty;

    pthread_mutex_lock(&view->lock);
    dirty = view->dirty;
    view->dirty = false;
    hook = view->hook;
    context = view->hook_context;
    view->hook_runs = dirty && hook != NULL;
    pthread_mutex_unlock(&view->lock);
    if (!dirty)
        return false;
    if (hook != NULL) {
        hook(context);
        pthread_mutex_lock(&view->lock);
        view->hook_runs = false;
        pthread_cond_broadcast(&view->published);
        pthread_mutex_unlock(&view->lock);
    }
    if (view->changed != NULL)
        view->changed(view->context);
    return true;
}

const struct tide_cluster_map *tide_cluster_view_map(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map;

    pthread_mutex_lock(&view->lock);
    map = view->map == NULL ? NULL : tide__cluster_map_ref(view->map);
    pthread_mutex_unlock(&view->lock);
    return map;
}

static const struct tide_cluster_map *saved_locked(const struct tide_cluster_view *view)
{
    return view->saved != NULL ? view->saved : view->map;
}

const struct tide_cluster_map *tide_cluster_view_saved_map(struct tide_cluster_view *view)
{
    const struct tide_cluster_map *map;

    pthread_mutex_lock(&view->lock);
    map = view->map == NULL ? NULL : tide__cluster_map_ref(saved_locked(view));
    pthread_mutex_unlock(&view->lock);
    return map;
}

void tide_cluster_view_release(struct tide_cluster_view *view, const struct tide_cluster_map *map)
{
    (void)view;
    map_unref(map);
}

/* Returns whether there is a map of at least this version. Version 0 accepts any map that certainly
 * belongs to the cluster that is there. With that of another cluster, shards and series identities
 * would be permanently wrong. */
static bool is_there_locked(const struct tide_cluster_view *view, uint64_t version)
{
    if (view->map == NULL || saved_locked(view)->version < version)
        return false;
    return version > 0 || view->pinned || !view->map_is_old;
}

static enum tide_err await(struct tide_cluster_view *view, uint64_t version, int64_t timeout_ms,
                           struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + timeout_ms;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&view->lock);
    while (!is_there_locked(view, version) && view->excluded.text[0] == 0 && err == TIDE_OK)
        if (!tide_cond_wait_until(&view->published, &view->lock, until_ms))
            err = TIDE_ERR_TIMEOUT;
    if (view->excluded.text[0] != 0)
        err = tide_diag_err(diag, TIDE_ERR_NEWER, "%s", view->excluded.text);
    else if (is_there_locked(view, version))
        err = TIDE_OK;
    else
        tide_diag_set(diag, "no ingester has sent the cluster map yet: %s",
                      view->last_error.text[0] != 0 ? view->last_error.text
                                                    : "none of the seeds has one");
    pthread_mutex_unlock(&view->lock);
    return err;
}

enum tide_err tide_cluster_view_wait(struct tide_cluster_view *view, int64_t timeout_ms,
                                     struct tide_diag *diag)
{
    return await(view, 0, timeout_ms, diag);
}

enum tide_err tide__cluster_view_await(struct tide_cluster_view *view, uint64_t version,
                                       int64_t timeout_ms)
{
    return await(view, version, timeout_ms, NULL);
}

void tide__cluster_view_exclude(struct tide_cluster_view *view, const struct tide_diag *why)
{
    pthread_mutex_lock(&view->lock);
    view->excluded = *why;
    view->dirty = true;
    tide_worker_wake(view->worker);
    pthread_cond_broadcast(&view->published);
    pthread_mutex_unlock(&view->lock);
}

bool tide_cluster_view_excluded(struct tide_cluster_view *view, struct tide_diag *diag)
{
    bool excluded;

    pthread_mutex_lock(&view->lock);
    excluded = view->excluded.text[0] != 0;
    if (excluded)
        *diag = view->excluded;
    pthread_mutex_unlock(&view->lock);
    return excluded;
}

struct tide_routing tide_cluster_view_routing(struct tide_cluster_view *view)
{
    struct tide_routing routing;

    pthread_mutex_lock(&view->lock);
    if (is_there_locked(view, 0)) {
        const struct tide_cluster_map *map = view->map;
        const uint32_t count =
            map->shard_count - (map->is_splitting && view->leaders[map->shard_count - 1].term == 0);

        if (count > view->routing.shard_count) {
            struct tide_cluster_map routed =
                *map; /* The table must not get a split that may be undone unnoticed. */

            routed.split_count -= map->shard_count - count;
            routed.shard_count = count;
            view->routing = tide_cluster_map_routing(&routed, view->splits);
        }
    }
    routing = view->routing;
    pthread_mutex_unlock(&view->lock);
    return routing;
}

/* ---- The thread ---- */

static int64_t turn(void *context)
{
    struct tide_cluster_view *view = context;
    const bool ticks = tide_clock_mono_ms() >= view->tick_at_ms;

    if (ticks) {
        tide__view_keep_watches(view);
        view->tick_at_ms = tide_clock_mono_ms() + TICK_MS;
    }
    publish_unsaved(view);
    /* After a change, a tick must follow soon: it opens streams, and counts shards. */
    return notify(view) || !ticks ? TICK_MS : tide__view_next_tick_ms(view);
}

/* ---- For the control of an ingester ---- */

static void load(struct tide_cluster_view *view)
{
    struct tide_cluster_map *map = NULL;
    struct tide_diag diag = {""};
    char path[TIDE__PATH_BYTES + 16];
    enum tide_err err;

    snprintf(path, sizeof(path), "%s/cluster.map", view->dir);
    err = tide__cluster_map_load(path, &map, &diag);
    if (err == TIDE_ERR_NOT_FOUND)
        return;
    if (err == TIDE_ERR_NEWER || err == TIDE_ERR_UNSUPPORTED)
        tide__cluster_view_exclude(view, &diag);
    if (err != TIDE_OK) {
        tide_log(TIDE_LOG_WARN, "cluster", "cannot use the saved cluster map", "error=%s",
                 diag.text);
        return;
    }
    pthread_mutex_lock(&view->lock);
    if (view->map == NULL) {
        view->map = map;
        view->map_is_old = true;
        tide_format_set(map->format.level);
        tide_metric_set(&map_version, (int64_t)map->version);
        map = NULL;
    }
    pthread_mutex_unlock(&view->lock);
    tide_cluster_map_free(map);
}

enum tide_err tide__cluster_view_dir(struct tide_cluster_view *view, const char *dir)
{
    struct tide__identity identity;
    bool set = false;

    if (strlen(dir) >= sizeof(view->dir))
        return TIDE_ERR_INVALID;
    pthread_mutex_lock(&view->lock);
    if (view->dir[0] == 0) {
        memcpy(view->dir, dir, strlen(dir) + 1);
        set = true;
    }
    pthread_mutex_unlock(&view->lock);
    if (set)
        load(view);
    /* Before the first stream opens. Another cluster may respond at the address of a seed, and its
     * map would replace the saved one. */
    if (set && tide__identity_load(dir, &identity, NULL) == TIDE_OK)
        tide__cluster_view_pin(view, identity.cluster_id);
    return TIDE_OK;
}

void tide__cluster_view_pin(struct tide_cluster_view *view, const uint8_t cluster_id[16])
{
    const struct tide_cluster_map *dropped[2] = {NULL, NULL};

    pthread_mutex_lock(&view->lock);
    view->pinned = true;
    pthread_cond_broadcast(&view->published);
    memcpy(view->pin, cluster_id, sizeof(view->pin));
    if (view->map != NULL && memcmp(view->map->cluster_id, cluster_id, 16) != 0) {
        dropped[0] = view->map;
        map_unref(view->saved);
        view->map = view->saved = NULL;
    }
    if (view->pending != NULL && memcmp(view->pending->cluster_id, cluster_id, 16) != 0) {
        dropped[1] = view->pending;
        view->pending = NULL;
    }
    pthread_mutex_unlock(&view->lock);
    map_unref(dropped[0]);
    map_unref(dropped[1]);
}

void tide__cluster_view_self(struct tide_cluster_view *view, uint32_t node)
{
    pthread_mutex_lock(&view->lock);
    view->self = node;
    pthread_mutex_unlock(&view->lock);
}

void tide__cluster_view_hook(struct tide_cluster_view *view, void (*fn)(void *context),
                             void *context)
{
    pthread_mutex_lock(&view->lock);
    view->hook = fn;
    view->hook_context = context;
    while (fn == NULL && view->hook_runs)
        pthread_cond_wait(&view->published, &view->lock);
    pthread_mutex_unlock(&view->lock);
}

Cluster__Process tide__cluster_view_process(const struct tide_cluster_view *view)
{
    Cluster__Process process = view->process.message;

    process.has_rules = view->has_rules;
    return process;
}

uint64_t tide_cluster_view_process_id(const struct tide_cluster_view *view)
{
    return view->process.message.id;
}

const char *tide_cluster_view_process_address(const struct tide_cluster_view *view)
{
    return view->process.address;
}

struct tide__request_handler *tide__cluster_view_request_handler(struct tide_cluster_view *view)
{
    return &view->answerer;
}

/* ---- Opening and closing ---- */

static enum tide_err process_fill(struct tide_cluster_view *view,
                                  const struct tide_cluster_view_options *options,
                                  struct tide_diag *diag)
{
    Cluster__Process process;
    enum tide_err err = TIDE_OK;

    cluster__process__init(&process);
    if (options->roles != NULL) {
        process.roles = (char *)(uintptr_t)options->roles;
        process.address = (char *)(uintptr_t)options->address;
        process.program = (char *)(uintptr_t)tide_format_program_version();
        process.level = tide_format_supported();
        err = tide_random_bytes(&process.id, sizeof(process.id), diag);
    }
    if (err == TIDE_OK && !tide__process_copy(&process, &view->process))
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "%s: address is too long", options->address);
    return err;
}

static enum tide_err seeds_copy(struct tide_cluster_view *view,
                                const struct tide_cluster_view_options *options)
{
    view->seeds = tide_mem_array(options->seed_count, sizeof(*view->seeds));
    if (view->seeds == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < options->seed_count; i++) {
        size_t bytes = strlen(options->seeds[i]) + 1;

        view->seeds[i] = tide_mem_alloc(bytes);
        if (view->seeds[i] == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(view->seeds[i], options->seeds[i], bytes);
        view->seed_count = i + 1;
    }
    return TIDE_OK;
}

enum tide_err tide_cluster_view_new(const struct tide_cluster_view_options *options,
                                    struct tide_cluster_view **out, struct tide_diag *diag)
{
    struct tide_cluster_view *view = tide_mem_new(sizeof(*view));
    enum tide_err err;

    if (view == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_metric_register(&map_version);
    snprintf(view->zone, sizeof(view->zone), "%s", options->zone == NULL ? "" : options->zone);
    view->bucket_age_ms = INT64_MAX;
    view->changed = options->changed;
    view->context = options->context;
    pthread_mutex_init(&view->lock, NULL);
    pthread_mutex_init(&view->answerer.lock, NULL);
    tide_cond_init(&view->published);
    err = tide_rpc_channels_new(options->env, &view->channels);
    if (err == TIDE_OK)
        err = tide_split_table_new(&view->splits);
    if (err == TIDE_OK)
        err = process_fill(view, options, diag);
    if (err == TIDE_OK)
        err = seeds_copy(view, options);
    if (err == TIDE_OK)
        err = tide__view_watches_init(view);
    if (err == TIDE_OK && options->dir != NULL) {
        err = tide__cluster_view_dir(view, options->dir);
        if (err != TIDE_OK)
            tide_diag_set(diag, "%s: path is too long", options->dir);
    }
    if (err == TIDE_OK)
        err = tide_worker_new(save, view, 1, &view->saver);
    if (err == TIDE_OK)
        err = tide_worker_new(turn, view, 1, &view->worker);
    if (err != TIDE_OK) {
        tide_cluster_view_free(view);
        return err;
    }
    *out = view;
    return TIDE_OK;
}

void tide_cluster_view_free(struct tide_cluster_view *view)
{
    if (view == NULL)
        return;
    tide_worker_stop(view->saver);
    tide_worker_stop(view->worker);
    tide__view_watches_deinit(view);
    tide_rpc_channels_free(view->channels);
    for (uint32_t i = 0; i < view->seed_count; i++)
        tide_mem_free(view->seeds[i]);
    tide_mem_free(view->seeds);
    map_unref(view->map);
    map_unref(view->pending);
    map_unref(view->saved);
    tide_split_table_free(view->splits);
    for (size_t i = 0; i < view->old_splits_count; i++)
        tide_split_table_free(view->old_splits[i]);
    tide_mem_free(view->old_splits);
    tide_worker_free(view->saver);
    tide_worker_free(view->worker);
    pthread_cond_destroy(&view->published);
    pthread_mutex_destroy(&view->answerer.lock);
    pthread_mutex_destroy(&view->lock);
    tide_mem_free(view);
}
