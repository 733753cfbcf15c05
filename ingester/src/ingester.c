/* Opens and closes the ingester, and runs its background worker: clocks, settings and checkpoints.
 */
#include "service/service_private.h"

#include "tide/base/clock.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/ingester/data_dir.h"

#include <stdio.h>

#define CHECKPOINT_POLL_MS 500
/* An adoption or an undelete changes the whole catalog of a shard by one item. The largest catalog
 * has about 200 MB. A cluster splits its shards at a fifth of that, and must send the item. */
#define ITEM_BYTES_MAX ((uint64_t)512 << 20)
#define CLUSTER_ITEM_BYTES_MAX ((uint64_t)60 << 20)

/* The state of the background worker. */
struct maintenance {
    struct format_progress format; /* Only a process without a cluster has it. */
    uint32_t settings_level;       /* The format level when settings were last written. */
    struct dirty_tracker dirty; /* The changes that it has seen, for the time and the settings. */
    int64_t wall_offset_ms;     /* See tide__clock_watch(). */
};

/* ---- The background worker ---- */

/* Writes the time into the logs of the shards that this node leads. Also writes settings that could
 * not be written before, because the disk was full or the leader is new, and all settings when a
 * new format level begins: it may add settings. */
static void propose_clocks(struct tide_ingester *ingester)
{
    const uint32_t level = tide_format();
    const bool is_new_level = level != ingester->maintenance->settings_level;
    struct dirty_tracker *dirty = &ingester->maintenance->dirty;

    ingester->maintenance->settings_level = level;
    if (is_new_level)
        dirty->all_ms = 0;
    tide__dirty_begin(dirty);
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__dirty_use(dirty, ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_proposes(shard) &&
            (is_new_level || atomic_load_explicit(&shard->settings_failed, memory_order_relaxed))) {
            /* The time since the last reading must not count towards a grace period. */
            (void)tide__clock_propose_due(shard, true);
            tide__shard_settings_propose(shard);
        }
        if (!tide__clock_propose_due(shard, false))
            dirty->seen[i] = 0;
        tide__shard_release(shard);
    }
}

/* The turn of the background worker: the time, settings, and checkpoints that are due. */
static int64_t maintain_shards(void *context)
{
    struct tide_ingester *ingester = context;

    pthread_mutex_lock(&ingester->lock);
    tide__clock_watch(&ingester->maintenance->wall_offset_ms);
    tide__memory_forecast_update(ingester);
    tide__disk_forecast_update(ingester);
    propose_clocks(ingester);
    if (ingester->replicas == NULL)
        tide__format_keep(ingester, &ingester->maintenance->format);
    if (tide_raft_node_health(ingester->node) == TIDE_OK) {
        tide__checkpoints_take_due(ingester);
        tide__wal_purge_turn(ingester);
    }
    pthread_mutex_unlock(&ingester->lock);
    return CHECKPOINT_POLL_MS;
}

/* ---- Metrics ---- */

/* Exposes which shards wait for an upgrade of this process, and for which log item. */
static void collect_needs(struct tide_ingester *ingester, struct tide_buf *out)
{
    tide_metrics_family(out, "tide_ingester_shard_upgrade_required", "gauge",
                        "Present for shards that stopped at a Raft log entry that needs a newer "
                        "version of Tidemark. The value is the type of the entry.");
    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        char labels[32];

        if (shard == NULL)
            continue;
        snprintf(labels, sizeof(labels), "shard=\"%u\"", i);
        if (tide__shard_has_stopped(shard))
            tide_metrics_sample(out, "tide_ingester_shard_upgrade_required", labels,
                                atomic_load_explicit(&shard->needs, memory_order_relaxed));
        tide__shard_release(shard);
    }
}

static void collect(void *context, struct tide_buf *out)
{
    struct tide_ingester *ingester = context;

    uint64_t tenants = 0, log_bytes = 0, queue_bytes = 0;

    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        struct tide_raft_group_stats raft;
        struct shard_state *state;

        if (shard == NULL)
            continue;
        tide_raft_group_stats(shard->group, &raft);
        log_bytes += raft.log_bytes;
        queue_bytes += raft.queue_bytes;
        state = tide__shard_state(shard);
        for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++)
            tenants = tide_max_u64(tenants, tide__state_head_count(state, id));
        tide__state_unref(state);
        tide__shard_release(shard);
    }
    collect_needs(ingester, out);

    tide__grace_print(ingester, out);
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        if (ingester->contexts[i] != NULL)
            ingester->options.signals.of[i]->lifecycle->collect(ingester->contexts[i], out);
    tide__series_counts_print(ingester, out);
    tide__room_print(ingester, out);
    tide__last_backup_print(ingester, out);
    tide_metrics_family(out, "tide_ingester_tenants", "gauge",
                        "Highest number of tenants in any shard.");
    tide_metrics_sample(out, "tide_ingester_tenants", "", (double)tenants);
    tide_metrics_family(
        out, "tide_ingester_raft_log_bytes", "gauge",
        "Size of the Raft log after the last checkpoints, which is replayed on restart.");
    tide_metrics_sample(out, "tide_ingester_raft_log_bytes", "", (double)log_bytes);
    tide_metrics_family(out, "tide_ingester_queue_bytes", "gauge",
                        "Size of the pushes queued for the Raft log.");
    tide_metrics_sample(out, "tide_ingester_queue_bytes", "", (double)queue_bytes);
}

/* ---- The sink ---- */

static struct tide_routing routing(void *context)
{
    return tide_ingester_routing(context);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_ingester *ingester = context;
    struct write write = {.signal = tide__push_signal(ingester, tide_buf_view(bytes)),
                          .shard = shard,
                          .bytes = *bytes,
                          .done = done,
                          .done_context = done_context};
    enum tide_err err;

    *bytes = (struct tide_buf){0};
    err = tide__write_expand(ingester, &write);
    if (err != TIDE_OK) {
        tide_buf_deinit(&write.bytes);
        done(done_context, &(struct tide_push_result){.err = err});
    } else if (!tide__throttle_hold(ingester, &write)) {
        tide__write_submit(ingester, &write);
    }
}

static void flush(void *context)
{
    const struct tide_ingester *ingester = context;

    tide_raft_flush(ingester->node);
}

/* ---- Opening and closing ---- */

/* Ends the threads that change shards, those that have been started. */
static void stop_workers(struct tide_ingester *ingester)
{
    tide__throttle_stop(ingester);
    tide__comparisons_stop(ingester);
    tide__quotas_stop(ingester);
    tide__size_retention_stop(ingester);
    tide__recent_blocks_stop(ingester);
    tide__migration_stop(ingester);
    tide__repair_stop(ingester);
    tide__flusher_stop(ingester);
    tide__autovacuum_stop(ingester);
    tide__archive_stop(ingester);
    tide__history_stop(ingester);
    tide_worker_stop(ingester->background);
    tide__replicas_stop(ingester);
}

static void destroy(struct tide_ingester *ingester)
{
    tide_metrics_collector_remove(collect, ingester);
    tide_worker_free(ingester->background);
    tide_raft_node_close(ingester->node);
    tide__blocks_free(ingester);
    tide__service_free(ingester);
    tide__archive_free(ingester);
    tide__history_free(ingester);
    tide__shards_free(ingester);
    tide__replicas_free(ingester);
    tide__quotas_free(ingester);
    tide__signals_close(ingester);
    tide_split_table_free(ingester->splits);
    pthread_rwlock_destroy(&ingester->shards_lock);
    pthread_rwlock_destroy(&ingester->publish_lock);
    pthread_mutex_destroy(&ingester->drained_lock);
    pthread_cond_destroy(&ingester->drained);
    pthread_mutex_destroy(&ingester->lock);
    pthread_mutex_destroy(&ingester->settings_lock);
    pthread_mutex_destroy(&ingester->ownership_lock);

    tide__desired_settings_unref(ingester->desired);
    tide_mem_free(ingester->maintenance);
    tide_mem_free(ingester->data_dir);
    tide_mem_free(ingester);
}

/* The shards of a store of one process. */
static enum tide_err open_alone(struct tide_ingester *ingester, struct tide_diag *diag)
{
    uint32_t shard_count;
    enum tide_err err = tide__repeated_splits_read(ingester, &shard_count, diag);

    if (err != TIDE_OK)
        return err;
    if (!ingester->is_attached)
        ingester->initial_count = ingester->options.shard_count;
    atomic_store(&ingester->shard_count, shard_count);
    atomic_store(&ingester->complete_count, shard_count);
    err = tide__shards_open(ingester, diag);
    for (uint32_t i = 0; err == TIDE_OK && i < ingester->shard_count; i++) {
        if (!tide__shard_settings_differ(ingester->shards[i]))
            continue;
        /* What a shorter retention would delete depends on how long the process was down. */
        tide__clock_propose(ingester->shards[i], 0);
        tide__shard_settings_propose(ingester->shards[i]);
    }
    return err;
}

/* A cluster would take the blocks of another installation in a reused directory for its own
 * garbage. */
static enum tide_err check_new_member(const struct tide_ingester *ingester, struct tide_diag *diag)
{
    struct tide_standalone_dir dir;
    enum tide_err err;

    if (ingester->options.cluster == NULL)
        return TIDE_OK;
    err = tide_ingester_inspect_dir(ingester->data_dir, &dir, diag);
    if (err != TIDE_OK || !dir.is_new)
        return err;
    return tide__replica_manifests_check_owner(ingester->options.cluster, ingester->data_dir, diag);
}

static enum tide_err open_all(struct tide_ingester *ingester, struct tide_diag *diag)
{
    const struct tide_ingester_options *options = &ingester->options;
    char log_dir[4096], segment_list[4096];
    struct tide_raft_options raft_options = {
        .dir = log_dir,
        .segment_list = segment_list,
        .loop_threads = options->loop_threads,
        .disk_free_bytes_min = options->disk_free_bytes_min,
        /* An item has a few bytes in front of its push. */
        .queue_bytes_max = TIDE_PUSH_BYTES_MAX + 1024,
        .item_bytes_max = options->cluster != NULL ? CLUSTER_ITEM_BYTES_MAX : ITEM_BYTES_MAX,
        .sync = true};
    enum tide_err err = check_new_member(ingester, diag);

    if (err == TIDE_OK)
        err = tide__data_dir_open(ingester, diag);
    if (err == TIDE_OK)
        err = tide__writer_id_open(ingester, diag);
    if (err == TIDE_OK)
        err = tide__signals_open(ingester);
    if (err == TIDE_OK && options->cluster != NULL) {
        raft_options.node = options->cluster->node;
        raft_options.transport = options->cluster->transport;
        raft_options.turn_ended = options->cluster->answered;
        raft_options.turn_context = options->cluster->context;
        err = tide__replicas_new(ingester, options->cluster, diag);
    } else if (err == TIDE_OK) {
        err = tide__format_open(ingester, &ingester->maintenance->format, diag);
    }
    if (err != TIDE_OK)
        return err;
    ingester->maintenance->settings_level = tide_format();
    snprintf(log_dir, sizeof(log_dir), "%s/log", ingester->data_dir);
    snprintf(segment_list, sizeof(segment_list), "%s/segments", ingester->data_dir);
    err = tide__throttle_start(ingester);
    if (err == TIDE_OK)
        err = tide__comparisons_start(ingester);
    if (err == TIDE_OK)
        err = tide__quotas_start(ingester);
    if (err == TIDE_OK)
        err = tide__history_new(ingester, tide__archive_prepare_writer);
    if (err == TIDE_OK)
        err = tide__archive_new(ingester);
    if (err == TIDE_OK)
        err = tide_raft_node_open(&raft_options, &ingester->node, diag);
    if (err == TIDE_OK)
        err = ingester->replicas != NULL ? tide__replicas_start(ingester)
                                         : open_alone(ingester, diag);
    if (err != TIDE_OK)
        return err;
    tide_metrics_register("tide_ingester_");
    tide_metrics_register("tide_memory_full_");
    tide_metrics_register("tide_disk_");
    tide_metrics_collector_add(collect, ingester);
    err = tide_worker_new(maintain_shards, ingester, 1, &ingester->background);
    tide_worker_watch(ingester->background, "checkpoints");
    if (err == TIDE_OK)
        err = tide__flusher_start(ingester, diag);
    if (err == TIDE_OK)
        err = tide__autovacuum_start(ingester);
    if (err == TIDE_OK)
        err = tide__history_start(ingester);
    if (err == TIDE_OK)
        err = tide__archive_start(ingester);
    if (err == TIDE_OK)
        err = tide__migration_start(ingester);
    if (err == TIDE_OK)
        err = tide__size_retention_start(ingester);
    if (err == TIDE_OK)
        err = tide__recent_blocks_start(ingester);
    return err == TIDE_OK ? tide__repair_start(ingester) : err;
}

enum tide_err tide_ingester_open(const struct tide_ingester_options *options,
                                 struct tide_ingester **out, struct tide_diag *diag)
{
    const int64_t start_ns = tide_clock_mono_ns();
    struct tide_ingester *ingester;
    enum tide_err err;

    if (options->cluster == NULL &&
        (options->shard_count == 0 || options->shard_count > TIDE__SHARDS_MAX_STANDALONE))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "invalid number of shards %u: must be between 1 and %u",
                             options->shard_count, TIDE__SHARDS_MAX_STANDALONE);
    ingester = tide_mem_new(sizeof(*ingester));
    if (ingester == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&ingester->lock, NULL);
    pthread_rwlock_init(&ingester->shards_lock, NULL);
    pthread_rwlock_init(&ingester->publish_lock, NULL);
    pthread_mutex_init(&ingester->drained_lock, NULL);
    pthread_cond_init(&ingester->drained, NULL);
    pthread_mutex_init(&ingester->settings_lock, NULL);
    pthread_mutex_init(&ingester->ownership_lock, NULL);

    ingester->options = *options;
    ingester->data_dir = tide_mem_alloc(strlen(options->data_dir) + 1);
    ingester->shards = tide_mem_array(TIDE_SHARDS_MAX, sizeof(struct tide_shard *));
    ingester->maintenance = tide_mem_new(sizeof(*ingester->maintenance));
    ingester->part_sizes = (struct part_sizes){tide__replica_part_bytes, tide__blocks_part_bytes,
                                               tide__repair_part_bytes, tide__service_part_bytes};
    if (ingester->data_dir == NULL || ingester->shards == NULL || ingester->maintenance == NULL ||
        tide__blocks_new(ingester) != TIDE_OK || tide__service_new(ingester) != TIDE_OK ||
        tide_split_table_new(&ingester->splits) != TIDE_OK ||
        tide__desired_settings_set(ingester, options) != TIDE_OK) {
        destroy(ingester);
        return TIDE_ERR_NO_MEMORY;
    }
    memcpy(ingester->data_dir, options->data_dir, strlen(options->data_dir) + 1);
    ingester->options.data_dir = ingester->data_dir;
    /* These lists are the caller's, and the desired settings have copies. */
    ingester->options.tenants = NULL;
    ingester->options.tenant_count = 0;
    ingester->options.limits = (struct tide_limits_table){.count = 0};
    ingester->sink = (struct tide_push_sink){
        .context = ingester, .routing = routing, .push = push, .flush = flush};

    ingester->catalog = tide__compaction_catalog(ingester);
    err = open_all(ingester, diag);
    ingester->options.cluster = NULL; /* The caller's; what is needed of it was copied. */
    if (err != TIDE_OK) {
        stop_workers(ingester);
        destroy(ingester);
        return err;
    }
    if (ingester->replicas == NULL)
        tide_log(TIDE_LOG_INFO, "ingester", "shards are open", "shards=%u seconds=%.3f",
                 tide_ingester_shard_count(ingester),
                 (double)(tide_clock_mono_ns() - start_ns) / 1e9);
    tide__signals_start(ingester);
    *out = ingester;
    return TIDE_OK;
}

void tide_ingester_close(struct tide_ingester *ingester)
{
    if (ingester == NULL)
        return;
    tide__signals_stop(ingester);
    stop_workers(ingester);
    /* Without this checkpoint the next start replays the log instead: nothing is lost. */
    if (tide_raft_node_health(ingester->node) == TIDE_OK &&
        tide_ingester_checkpoint(ingester, NULL) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester", "closing without a final checkpoint", "error=%s",
                 "see above");
    destroy(ingester);
}

uint64_t tide_ingester_identity_seed(const struct tide_ingester *ingester)
{
    return ingester->identity_seed;
}

const struct tide_catalog *tide_ingester_catalog(const struct tide_ingester *ingester)
{
    return &ingester->catalog;
}

struct tide_raft_node *tide_ingester_raft(const struct tide_ingester *ingester)
{
    return ingester->node;
}

enum tide_err tide_ingester_health(const struct tide_ingester *ingester)
{
    return tide_raft_node_health(ingester->node);
}

uint32_t tide_ingester_stopped_shards(struct tide_ingester *ingester)
{
    uint32_t count = 0;

    for (uint32_t i = 0; i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        count += tide__shard_has_stopped(shard);
        tide__shard_release(shard);
    }
    return count;
}
