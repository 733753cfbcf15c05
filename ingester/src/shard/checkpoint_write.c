/* Writes checkpoint files: the state of one shard at one log index (docs/format/checkpoint.md).
 *
 * A file is written under a temporary name, synced and renamed. Then the log stores its size and
 * CRC-32C as the descriptor of the shard, in the same batch that deletes the log before it. So
 * after a crash there is the old descriptor with the whole log, or the new one. The next start
 * removes files that no descriptor names.
 *
 * A large checkpoint is stored in fragments, which it shares with the one before it. That changes
 * neither its content nor its descriptor (docs/design/checkpoints.md). */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/fragments/fragments.h"

#include <stdio.h>
#include <unistd.h>

/* The mean size of fragments is this part of storage.checkpoint_threshold. A checkpoint of less
 * than three fragments is a plain file, which then costs little beside its log. */
#define FRAGMENT_PART_OF_THRESHOLD 64u

TIDE_COUNTER(checkpoint_failures, "tide_ingester_checkpoint_failures_total", "",
             "Failed checkpoints.");
TIDE_COUNTER(checkpoint_bytes_written, "tide_ingester_checkpoint_written_bytes_total", "",
             "Bytes written to checkpoint files.");
TIDE_COUNTER(checkpoint_bytes_reused, "tide_ingester_checkpoint_reused_bytes_total", "",
             "Uncompressed bytes of checkpoints that were on the disk already.");
TIDE_HISTOGRAM_SECONDS(freeze_seconds, "tide_ingester_checkpoint_freeze_duration_seconds", "",
                       "Time for which a checkpoint blocked writes to its shard.");
TIDE_HISTOGRAM_SECONDS(checkpoint_seconds, "tide_ingester_checkpoint_duration_seconds", "",
                       "Duration of checkpoints.");

/* ---- What is copied ---- */

struct frozen_head {
    struct head *head; /* Kept while it is frozen. */
    void *data;        /* From tide_checkpoint_ops.freeze; NULL if that has failed. */
    uint32_t ref_base;
};

struct frozen_shard {
    struct tide_shard *shard;
    struct shard_state *state; /* Kept while it is frozen. NULL: no checkpoint may be taken. */
    const struct tide_shard_range *half; /* See tide__checkpoint_save(). */
    struct frozen_head *heads;
    size_t count;
    uint64_t index;
    uint64_t written_bytes, reused_bytes; /* As in struct tide_fragments_saved. */
    uint64_t decompressed_bytes;          /* Those of the shard at `index`. */
    struct tide_buf header;
    enum tide_err err;
};

static void frozen_free(struct frozen_shard *frozen)
{
    for (size_t i = 0; i < frozen->count; i++) {
        const struct frozen_head *one = &frozen->heads[i];

        if (one->data != NULL)
            one->head->signal->checkpoints->frozen_free(one->data);
        tide__state_head_unref(one->head);
    }
    tide_buf_deinit(&frozen->header);
    tide_mem_free(frozen->heads);
    tide__state_unref(frozen->state);
}

void tide__state_write(const struct shard_state *state, uint32_t shard, uint64_t index,
                       struct tide_slice history, struct tide_buf *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf catalog = {0};
    const struct tide_catalog_sink sink = tide_catalog_encoder(&catalog);
    Store__State message = STORE__STATE__INIT;
    Store__Range range = STORE__RANGE__INIT;
    int64_t published_ms[TIDE_SIGNALS];
    bool told = arena != NULL &&
                tide__kv_to_messages(&state->kv, arena, &message.kv_entries, &message.n_kv_entries);
    TIDE_ASSERT((state->seal.index == 0) == (state->blocks.reserved_index == 0));
    message.shard = shard;
    message.index = index;
    message.history = tide_proto_bytes(history);
    message.settings =
        arena == NULL ? NULL : tide__shard_settings_to_message(&state->settings, 1, arena);
    if (state->grace.active && told) {
        message.previous_settings =
            tide__shard_settings_to_message(&state->grace.previous, 1, arena);
        told = message.previous_settings != NULL;
    }
    message.now_ms = state->time.now_ms;
    message.newest_ms = state->time.newest_ms;
    message.ahead_ms = state->time.ahead_ms;
    message.held_ms = state->time.held_ms;
    message.pause_ms = state->time.pause_ms;
    message.behind_ms = state->time.behind_ms;
    message.truncated_ms = state->truncated_ms;
    for (size_t i = 0; i < TIDE_SIGNALS; i++)
        published_ms[i] = atomic_load_explicit(&state->published_ms[i], memory_order_relaxed);
    message.published_ms = published_ms;
    message.n_published_ms = TIDE_SIGNALS;
    message.has_vacuums = state->has_vacuums;
    message.seal_signal = state->seal.signal;
    message.seal = state->seal.index;
    message.seal_cut_ms = state->seal.cut_ms;
    message.seal_deferred = state->seal.deferred_samples;
    message.seal_open_ms = state->seal.open_ms;
    message.seal_blocks = state->blocks.reserved_index;
    message.blocks_last = state->blocks.last;
    range.first = state->range.first;
    range.last = state->range.last;
    range.first_key = state->range.keys.first;
    range.last_key = state->range.keys.last;
    range.epoch = state->routing_epoch;
    range.blocks_last = state->blocks.split_index;
    if (range.first > 0 || range.epoch > 0 || range.blocks_last > 0)
        message.range = &range;
    message.n_ref_bases = TIDE__HEAD_BUCKETS;
    message.ref_bases = (uint32_t *)(uintptr_t)state->ref_bases;
    if (state->quotas.round != 0 || state->quotas.listed || state->quotas.count > 0) {
        message.quotas = arena == NULL ? NULL : tide__quotas_to_message(&state->quotas, arena);
        told = told && message.quotas != NULL;
    }
    told = told && tide__owner_tables_to_message(state, arena, &message);
    tide_proto_write_sized(&message, out);
    tide__catalog_list(&state->blocks, &sink);
    tide_buf_bytes(out, tide_buf_view(&catalog));
    out->failed = out->failed || message.settings == NULL || !told || catalog.failed;
    tide_buf_deinit(&catalog);
    tide_arena_free(arena);
}

static enum tide_err freeze_head(struct frozen_shard *frozen, struct head *head)
{
    const struct tide_key_range keys =
        frozen->half == NULL ? TIDE_KEYS_ALL
                             : tide_shard_range_keys(frozen->half, tide_tenant_hash(head->tenant));
    struct frozen_head *one;
    enum tide_err err;

    if (tide_keys_count(keys) == 0 || (frozen->half != NULL && head->is_copied))
        return TIDE_OK;
    one = &frozen->heads[frozen->count++];
    one->head = tide__state_head_ref(head);
    one->ref_base = head->ref_base;
    err = head->signal->checkpoints->freeze(head->data, &one->data);
    if (err == TIDE_OK && head->signal->split_copies != NULL &&
        !tide_keys_contain(keys, tide__state_keys(frozen->state, head->tenant))) {
        TIDE_CODE_PROBE("checkpoint: only half of a head is written");
        err = head->signal->split_copies->frozen_restrict(one->data, keys);
    }
    return err;
}

static void freeze_state(struct frozen_shard *frozen, struct shard_state *state, uint32_t shard,
                         uint64_t applied)
{
    struct tide_buf history = {0};

    TIDE_ASSERT(applied + 1 >= state->next_index); /* Else the log would be cut too late. */
    TIDE_ASSERT(!state->is_vacuuming);
    frozen->state = tide__state_ref(state);
    frozen->index = applied;
    tide_buf_slice(&frozen->header, TIDE_SLICE(TIDE__CHECKPOINT_MAGIC));
    tide_buf_u32(&frozen->header, TIDE__CHECKPOINT_VERSION);
    tide__history_state_write(state, &history);
    tide__state_write(state, shard, applied, tide_buf_view(&history), &frozen->header);
    frozen->header.failed = frozen->header.failed || history.failed;
    tide_buf_deinit(&history);
    frozen->heads = tide_mem_array(state->head_count, sizeof(*frozen->heads));
    frozen->err = frozen->heads == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    TIDE__EACH_HEAD (head, state)
        if (frozen->err == TIDE_OK)
            frozen->err = freeze_head(frozen, head);
    tide_buf_uvarint(&frozen->header, frozen->count);
    if (frozen->err == TIDE_OK)
        frozen->err = tide_buf_ok(&frozen->header);
    TIDE_ASSERT(frozen->err != TIDE_OK || frozen->half != NULL ||
                frozen->count == state->head_count);
}

/* Runs on the group's loop thread, between two applies. */
static void freeze(void *context, uint64_t applied)
{
    struct frozen_shard *frozen = context;
    struct tide_shard *shard = frozen->shard;
    const uint32_t epoch = shard->state->routing_epoch;
    const uint32_t pending = shard->ingester->pending_children[shard->id];
    const int64_t start_ns = tide_clock_mono_ns();

    /* Until a split is complete, only the log before it has the data of the new shard. */
    if (epoch > 0 &&
        (epoch >= shard->ingester->complete_count || (pending != 0 && epoch >= pending))) {
        TIDE_CODE_PROBE("checkpoint: a split is not complete");
        return;
    }
    if (shard->state->is_vacuuming) { /* Checkpoints have no form for half a vacuum. */
        TIDE_CODE_PROBE("checkpoint: a vacuum is under way");
        frozen->err = TIDE_ERR_BUSY;
        return;
    }
    freeze_state(frozen, shard->state, shard->id, applied);
    frozen->decompressed_bytes =
        atomic_load_explicit(&shard->decompressed_bytes, memory_order_relaxed);
    tide_metric_observe(&freeze_seconds, (double)(tide_clock_mono_ns() - start_ns) / 1e9);
}

/* ---- The file ---- */

static enum tide_err write_head(struct tide_file_writer *writer, const struct frozen_head *frozen,
                                struct tide_diag *diag)
{
    const struct head *head = frozen->head;
    struct tide_buf start = {0};
    enum tide_err err;

    tide_buf_byte(&start, (uint8_t)head->signal->id);
    tide_buf_bytes(&start, head->tenant);
    tide_buf_u32(&start, frozen->ref_base);
    err = tide_buf_ok(&start);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&start), diag);
    tide_buf_deinit(&start);
    return err == TIDE_OK ? head->signal->checkpoints->checkpoint_write(frozen->data, writer, diag)
                          : err;
}

/* Implements tide_fragments_content; context is a frozen shard. */
static enum tide_err write_content(void *context, struct tide_file_writer *writer,
                                   struct tide_diag *diag)
{
    const struct frozen_shard *frozen = context;
    enum tide_err err = tide_file_writer_add(writer, tide_buf_view(&frozen->header), diag);

    for (size_t i = 0; err == TIDE_OK && i < frozen->count; i++)
        err = write_head(writer, &frozen->heads[i], diag);
    return err;
}

static enum tide_err write_plain(struct frozen_shard *frozen, const char *path,
                                 Store__CheckpointDescriptor *descriptor, struct tide_diag *diag)
{
    struct tide_file_writer *writer;
    enum tide_err err = tide_file_writer_begin(path, &writer, diag);

    if (err != TIDE_OK)
        return err;
    err = write_content(frozen, writer, diag);
    if (err != TIDE_OK) {
        tide_file_writer_abort(writer);
        return err;
    }
    descriptor->bytes = frozen->written_bytes = tide_file_writer_bytes(writer);
    descriptor->crc = tide_file_writer_crc(writer);
    return frozen->half != NULL ? tide_file_writer_rename(writer, diag)
                                : tide_file_writer_commit(writer, diag);
}

static enum tide_err write_fragments(struct frozen_shard *frozen, const char *path,
                                     Store__CheckpointDescriptor *descriptor,
                                     struct tide_diag *diag)
{
    const uint64_t threshold = frozen->shard->ingester->options.checkpoint_log_bytes;
    struct tide_fragments_saved saved = {0};
    const enum tide_err err =
        tide_fragments_save(path, (size_t)(threshold / FRAGMENT_PART_OF_THRESHOLD), write_content,
                            frozen, &saved, diag);

    descriptor->bytes = saved.bytes;
    descriptor->crc = saved.crc;
    frozen->written_bytes = saved.written_bytes;
    frozen->reused_bytes = saved.reused_bytes;
    return err;
}

enum tide_err tide__checkpoint_save(struct shard_state *state, uint32_t shard, uint64_t index,
                                    const struct tide_shard_range *half, const char *path,
                                    Store__CheckpointDescriptor *descriptor, struct tide_diag *diag)
{
    struct frozen_shard frozen = {.half = half};
    enum tide_err err;

    freeze_state(&frozen, state, shard, index);
    err = frozen.err == TIDE_OK ? write_plain(&frozen, path, descriptor, diag) : frozen.err;
    frozen_free(&frozen);
    return err;
}

static void checkpoint_path(const struct tide_shard *shard, uint64_t index, char *path,
                            size_t path_bytes)
{
    char name[TIDE__CHECKPOINT_NAME_BYTES];

    tide__checkpoint_name(index, name);
    tide__shard_path(shard, name, path, path_bytes);
}

/* Stores the descriptor in the log and removes what only earlier checkpoints need. */
static enum tide_err adopt(struct tide_shard *shard, uint64_t index,
                           const Store__CheckpointDescriptor *descriptor)
{
    struct tide_buf bytes = {0};
    char path[4096];
    enum tide_err err;

    TIDE_ASSERT(index > 0 && descriptor->bytes > 0); /* The log is about to be cut at this file. */
    tide_proto_write(descriptor, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_raft_checkpoint(shard->group, index, tide_buf_view(&bytes));
    tide_buf_deinit(&bytes);
    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&shard->files_lock);
    shard->unsure = false;
    /* Otherwise a newer one of another replica was restored meanwhile. */
    if (index > shard->checkpoint_index) {
        if (shard->checkpoint_index != 0) {
            checkpoint_path(shard, shard->checkpoint_index, path, sizeof(path));
            unlink(path);
        }
        shard->checkpoint_index = index;
        shard->checkpoint_bytes = descriptor->bytes;
    }
    pthread_mutex_unlock(&shard->files_lock);
    tide__checkpoint_cleanup(shard, false);
    return TIDE_OK;
}

static enum tide_err take(struct tide_shard *shard, struct frozen_shard *frozen,
                          struct tide_diag *diag)
{
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    char path[4096];
    bool taken;
    enum tide_err err = tide_raft_group_call(shard->group, freeze, frozen);

    if (err == TIDE_OK)
        err = frozen->err;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "freezing shard %u: %s", shard->id, tide_err_text(err));
    pthread_mutex_lock(&shard->files_lock);
    /* A later one may have come from another replica since the freeze. */
    taken = frozen->state == NULL || frozen->index <= shard->checkpoint_index;
    pthread_mutex_unlock(&shard->files_lock);
    if (taken)
        return TIDE_OK; /* The log has no new entries since the last checkpoint. */
    checkpoint_path(shard, frozen->index, path, sizeof(path));
    err = write_fragments(frozen, path, &descriptor, diag);
    /* The log has not heard of this file, so a cleanup may go on, and free space for a retry. */
    if (err != TIDE_OK)
        return err;
    err = adopt(shard, frozen->index, &descriptor);
    if (err != TIDE_OK) {
        pthread_mutex_lock(&shard->files_lock);
        shard->unsure = true;
        pthread_mutex_unlock(&shard->files_lock);
        return err;
    }
    tide__shard_changed(shard);
    tide_metric_add(&checkpoint_bytes_written, (int64_t)frozen->written_bytes);
    tide_metric_add(&checkpoint_bytes_reused, (int64_t)frozen->reused_bytes);
    return TIDE_OK;
}

enum tide_err tide__checkpoint_take(struct tide_shard *shard, struct tide_diag *diag)
{
    struct frozen_shard frozen = {.shard = shard};
    const int64_t start_ns = tide_clock_mono_ns();
    enum tide_err err;

    pthread_mutex_lock(&shard->freeze_lock);
    err = take(shard, &frozen, diag);
    frozen_free(&frozen);
    if (err == TIDE_OK)
        atomic_fetch_sub_explicit(&shard->decompressed_bytes, frozen.decompressed_bytes,
                                  memory_order_relaxed);
    pthread_mutex_unlock(&shard->freeze_lock);
    if ((err == TIDE_OK || err == TIDE_ERR_BUSY) && frozen.index == 0)
        return err;
    tide_metric_add(&checkpoint_failures, err != TIDE_OK);
    tide_metric_observe(&checkpoint_seconds, (double)(tide_clock_mono_ns() - start_ns) / 1e9);
    if (err == TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "checkpoint taken",
                 "shard=%u index=%llu bytes=%llu reused_bytes=%llu", shard->id,
                 (unsigned long long)frozen.index, (unsigned long long)frozen.written_bytes,
                 (unsigned long long)frozen.reused_bytes);
    return err;
}
