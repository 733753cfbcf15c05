/* Reports on replicas, and serves requests of other nodes about them. */
#include "service_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/base/memory_budget.h"
#include "tide/fragments/fragments.h"

#include "cluster.pb-c.h"

/* ---- Reports ---- */

/* Returns whether this node can hold two more copies of a state. A replica that cannot would stay
 * paused at the split. file_bytes: the most that a checkpoint of it takes. The files of the
 * halves may use half of the reserve, because a full disk needs a split most. */
static bool has_room_to_split(const struct tide_ingester *ingester, uint64_t memory_bytes,
                              uint64_t file_bytes)
{
    const struct tide_ingester_options *options = &ingester->options;
    const struct disk *disk = &ingester->service->disk;

    return tide__memory(ingester).write_room_bytes / 2 >= memory_bytes &&
           (atomic_load_explicit(&disk->bytes, memory_order_relaxed) == 0 ||
            atomic_load_explicit(&disk->free_bytes, memory_order_relaxed) >=
                options->disk_free_bytes_min / 2 + file_bytes);
}

/* Adds what the shard has in memory, and on the disk. */
static void add_sizes(struct tide_shard *shard, Cluster__ShardReport *out)
{
    struct shard_state *state = tide__shard_state(shard);
    const struct state_summary summary = tide__state_summary(state);
    uint64_t memory_bytes = 0, file_bytes;

    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(shard->ingester, id);
        const struct head_totals totals = tide__state_head_totals(state, id);

        memory_bytes += totals.bytes;
        if (signal == NULL || tide__is_bulk(signal))
            continue;
        out->series += totals.series;
        out->memory_bytes += totals.bytes;
        out->references_end = (uint32_t)tide_max_u64(out->references_end, totals.refs_end);
    }
    out->stored_bytes = summary.block_bytes;
    out->block_count = summary.block_count;
    if (tide__disk_has_blocks(shard->ingester) &&
        summary.block_bytes > out->blocks_under_replicated_bytes)
        out->disk_bytes = summary.block_bytes - out->blocks_under_replicated_bytes;
    /* Copies that are made ahead of a split take the room that was needed for it. */
    if (atomic_load_explicit(&state->is_copied_ahead, memory_order_relaxed))
        memory_bytes = 0;
    tide__state_unref(state);
    file_bytes = out->log_bytes + atomic_load(&shard->checkpoint_bytes);
    out->disk_bytes += file_bytes;
    out->too_large_to_split = !has_room_to_split(shard->ingester, memory_bytes, file_bytes);
}

/* A catalog may be long, and changes far less often than it is reported. */
static void add_catalog_positions(struct tide_shard *shard, struct shard_state *state,
                                  Cluster__ShardReport *out)
{
    struct catalog_positions *known = &shard->service_part->catalog_positions;
    const uint32_t epoch = state->routing_epoch;

    if (known->epoch != epoch || known->count != out->block_count ||
        known->bytes != out->stored_bytes)
        *known = (struct catalog_positions){epoch, out->block_count, out->stored_bytes,
                                            tide__split_position(state, SPLIT_BY_STORED_BYTES),
                                            tide__split_position(state, SPLIT_BY_BLOCKS)};
    out->stored_split_position = known->by_stored_bytes;
    out->blocks_split_position = known->by_blocks;
}

static Cluster__ShardReport__Measured measured(const struct load_history *load)
{
    if (load->count == 0)
        return CLUSTER__SHARD_REPORT__MEASURED__NOT_YET;
    return load->count < TIDE__LOAD_INTERVALS ? CLUSTER__SHARD_REPORT__MEASURED__BRIEFLY
                                              : CLUSTER__SHARD_REPORT__MEASURED__LONG;
}

/* Adds what decides about a split. Only for numbered reports, which are made one at a time. */
static void add_load(struct tide_shard *shard, Cluster__ShardReport *out)
{
    struct shard_state *state = tide__shard_state(shard);

    if (shard->service_part->load_epoch != state->routing_epoch) {
        shard->service_part->load = (struct load_history){.count = 0};
        shard->service_part->load_epoch = state->routing_epoch;
    }
    /* Followers measure too, so that a change of leaders loses nothing. The series in the report
     * may be from before a split, which only makes the peak too high for some minutes. */
    tide__load_history_observe(&shard->service_part->load, tide_clock_mono_ms(),
                               atomic_load_explicit(&shard->written_bytes, memory_order_relaxed),
                               out->series);
    if (out->leads) {
        out->split_position = tide__split_position(state, SPLIT_BY_BYTES);
        out->series_split_position = tide__split_position(state, SPLIT_BY_SERIES);
        out->write_bytes_per_second = tide__load_history_write_rate(&shard->service_part->load);
        out->write_rate_measured = measured(&shard->service_part->load);
        out->peak_series = tide__load_history_peak_series(&shard->service_part->load);
        add_catalog_positions(shard, state, out);
    }
    tide__state_unref(state);
}

static void add_splits(struct tide_shard *shard, Cluster__ShardReport *out)
{
    struct shard_state *state = tide__shard_state(shard);

    out->routing_epoch = tide__state_last_child(state);
    tide__replica_report_splits(shard, out);
    tide__state_unref(state);
}

static Cluster__ShardReport *report_shard(struct tide_shard *shard, struct tide_arena *arena)
{
    struct tide_raft_group_stats stats;
    struct tide_raft_members members;
    Cluster__ShardReport *report;

    tide_raft_group_stats(shard->group, &stats);
    report = tide_report_shard(
        shard->id, shard->replica, &stats,
        stats.leads && tide_raft_members(shard->group, &members) == TIDE_OK ? &members : NULL,
        arena);
    if (report == NULL)
        return NULL;
    if (stats.leads)
        tide__migration_report_shard(shard, report);
    tide__repair_report_shard(shard, report);
    add_sizes(shard, report);
    add_splits(shard, report);
    return report;
}

/* Reports a replica that is damaged or has lost its log, so that the cluster replaces it. Sets *out
 * to NULL if the shard has none here. */
static enum tide_err report_lost(const struct tide_ingester *ingester, uint32_t shard,
                                 struct tide_arena *arena, Cluster__ShardReport **out)
{
    const struct tide_raft_group_stats stats = {.lost = true};
    const uint64_t replica = tide__lost_replica(ingester, shard);

    *out = replica == 0 ? NULL : tide_report_shard(shard, replica, &stats, NULL, arena);
    return replica != 0 && *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Returns what a report says about a failure. */
static char *failure_text(enum tide_err err)
{
    return (char *)(uintptr_t)(err == TIDE_OK ? "" : tide_err_text(err));
}

enum tide_err tide_ingester_report(struct tide_ingester *ingester, struct tide_arena *arena,
                                   Cluster__Report *out)
{
    const enum tide_raft_fault fault = tide_raft_node_fault(ingester->node);
    const struct store_health store = tide__history_health(ingester);
    uint32_t shard_count = atomic_load(&ingester->shard_count);

    out->fault = (char *)(uintptr_t)tide_raft_fault_name(fault);
    /* A stuck thread may hold the lock of a shard, and its replicas do not know who leads. */
    if (tide_raft_fault_blocks_loop(fault))
        out->number = out->shards_unchanged_since = shard_count = 0;
    if (out->number != 0 && tide__replicas_have_changed(ingester))
        out->shards_unchanged_since = 0;
    if (out->shards_unchanged_since == 0)
        out->shards = tide_arena_new_array(arena, shard_count, sizeof(Cluster__ShardReport *));
    if (out->shards_unchanged_since == 0 && out->shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    out->node = ingester->cluster.node;
    out->memory_bytes = tide_memory_budget_stats().pinned_bytes;
    out->write_failure = failure_text(tide_raft_node_health(ingester->node));
    out->disk_bytes = atomic_load_explicit(&ingester->service->disk.bytes, memory_order_relaxed);
    out->disk_reserve_bytes = ingester->options.disk_free_bytes_min;
    out->disk_free_bytes =
        atomic_load_explicit(&ingester->service->disk.free_bytes, memory_order_relaxed);
    out->disk_full_ms =
        (uint64_t)atomic_load_explicit(&ingester->service->disk.full_ms, memory_order_relaxed);
    out->map_version = tide__map_version(ingester);
    for (uint32_t i = 0; out->shards_unchanged_since == 0 && i < shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);
        Cluster__ShardReport *report;
        enum tide_err err = TIDE_OK;

        if (shard == NULL) {
            err = report_lost(ingester, i, arena, &report);
        } else {
            report = report_shard(shard, arena);
            if (report != NULL && out->number != 0)
                add_load(shard, report);
            tide__shard_release(shard);
            err = report == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
        }
        if (err != TIDE_OK)
            return err;
        if (report != NULL)
            out->shards[out->n_shards++] = report;
    }
    out->store_failure = failure_text(store.err);
    out->copy_failure = failure_text(tide__migration_error(ingester));
    out->blocks_missing = store.blocks_missing;
    out->samples_deleted = atomic_load_explicit(&ingester->samples_deleted, memory_order_relaxed);
    tide__repair_report(ingester, out);
    out->memory_full_ms =
        (uint64_t)atomic_load_explicit(&ingester->service->memory.full_ms, memory_order_relaxed);
    return TIDE_OK;
}

/* ---- Serving checkpoints ---- */

enum tide_err tide_ingester_checkpoint_file(struct tide_ingester *ingester, uint32_t shard_id,
                                            const char *name, struct tide_fragment_reader **out)
{
    struct tide_shard *shard = tide__shard_use(ingester, shard_id);
    char path[4096], last[TIDE__CHECKPOINT_NAME_BYTES];
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    if (shard == NULL)
        return err;
    /* With the lock, the reader exists before a newer checkpoint can sweep the fragments. */
    pthread_mutex_lock(&shard->files_lock);
    tide__checkpoint_name(shard->checkpoint_index, last);
    if (strcmp(last, name) == 0) {
        tide__shard_path(shard, last, path, sizeof(path));
        err = tide_fragment_reader_open(path, out, NULL);
    }
    pthread_mutex_unlock(&shard->files_lock);
    tide__shard_release(shard);
    return err;
}

/* ---- Digests ---- */

enum tide_err tide_ingester_digest_request(struct tide_ingester *ingester, uint32_t shard_id,
                                           uint64_t *index)
{
    struct tide_shard *shard = tide__shard_use(ingester, shard_id);
    struct tide_buf item = {0};
    enum tide_err err;

    if (shard == NULL)
        return TIDE_ERR_NOT_LEADER;
    tide_buf_byte(&item, TIDE__ITEM_DIGEST);
    err = tide__shard_propose_wait(shard, &item, index);
    tide__shard_release(shard);
    return err;
}

enum tide_err tide_ingester_digest(struct tide_ingester *ingester, uint32_t shard_id,
                                   uint64_t *index, struct tide_hash128 *digest)
{
    struct tide_shard *shard = tide__shard_use(ingester, shard_id);
    enum tide_err err = TIDE_ERR_NOT_FOUND;

    if (shard == NULL)
        return err;
    pthread_mutex_lock(&shard->files_lock);
    if (shard->digest_index != 0) {
        *index = shard->digest_index;
        *digest = shard->digest;
        err = TIDE_OK;
    }
    pthread_mutex_unlock(&shard->files_lock);
    tide__shard_release(shard);
    return err;
}
