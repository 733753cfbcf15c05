/* Reads checkpoint files, and removes those that are no longer needed. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/memory_budget.h"
#include "tide/base/number.h"
#include "tide/fragments/fragments.h"

#include <dirent.h>
#include <stdio.h>
#include <unistd.h>

/* Fragments are joined on the heap if they take at most this part of the free memory. The heads
 * that are restored from them need the rest, and several shards are restored at once. */
#define HEAP_PART_OF_ROOM 16u

static enum tide_err restore_head(struct shard_state *state, struct tide_reader *r,
                                  struct tide_diag *diag)
{
    const uint8_t id = tide_get_kind(r, UINT8_MAX);
    const struct tide_signal *signal = tide__signal(state->ingester, id);
    const struct tide_slice tenant = tide_get_bytes(r);
    const uint32_t ref_base = tide_get_u32(r);
    enum tide_err err;

    if (r->failed || tenant.len == 0 || ref_base > TIDE__REF_BASE_MAX)
        return TIDE_ERR_CORRUPT;
    if (signal == NULL)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "tenant %.*s has data of signal %u, which this process does not store",
                             TIDE_SLICE_ARGS(tenant), id);
    if (tide__state_head_find(state, signal->id, tenant) != NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "tenant %.*s occurs twice",
                             TIDE_SLICE_ARGS(tenant));
    err = tide__state_head_restore(state, signal, tenant, ref_base, r, diag);
    return err == TIDE_OK ? tide__owners_attach(state, signal->id, tenant) : err;
}

static bool restore_range(struct shard_state *state, const Store__State *message)
{
    const Store__Range *range = message->range;

    if (range == NULL && message->shard >= state->ingester->initial_count)
        return false;
    if (range == NULL) {
        state->range = tide_shard_range_initial(message->shard, state->ingester->initial_count);
        return true;
    }
    state->range =
        (struct tide_shard_range){range->first, range->last, {range->first_key, range->last_key}};
    state->routing_epoch = range->epoch;
    state->blocks.split_index = range->blocks_last;
    return range->first <= range->last && range->first_key <= range->last_key;
}

/* Fills a state from a checkpoint, without its tenants. */
static enum tide_err restore_state(struct shard_state *state, const Store__State *message,
                                   const Store__Catalog *catalog)
{
    enum tide_err err;

    if (message->settings == NULL || message->n_ref_bases != TIDE__HEAD_BUCKETS ||
        (message->seal == 0) != (message->seal_blocks == 0) ||
        message->seal_signal >= TIDE_SIGNALS || message->blocks_last % 2 != 0 ||
        !restore_range(state, message))
        return TIDE_ERR_CORRUPT;
    state->next_index = message->index + 1;
    for (size_t i = 0; i < TIDE__HEAD_BUCKETS; i++) {
        if (message->ref_bases[i] > TIDE__REF_BASE_MAX)
            return TIDE_ERR_CORRUPT;
        state->ref_bases[i] = message->ref_bases[i];
    }
    state->time = (struct shard_time){.now_ms = message->now_ms,
                                      .newest_ms = message->newest_ms,
                                      .ahead_ms = message->ahead_ms,
                                      .held_ms = message->held_ms,
                                      .pause_ms = message->pause_ms,
                                      .behind_ms = message->behind_ms};
    atomic_store_explicit(&state->now_ms, message->now_ms, memory_order_relaxed);
    state->selectors_ms = tide__retention_step(message->now_ms);
    state->truncated_ms = message->truncated_ms;
    for (size_t i = 0; i < message->n_published_ms && i < TIDE_SIGNALS; i++)
        atomic_store_explicit(&state->published_ms[i], message->published_ms[i],
                              memory_order_relaxed);
    state->seal = (struct seal){.index = message->seal,
                                .signal = (enum tide_signal_id)message->seal_signal,
                                .cut_ms = message->seal_cut_ms,
                                .deferred_samples = message->seal_deferred,
                                .open_ms = message->seal_open_ms};
    state->has_vacuums = message->has_vacuums;
    state->blocks.reserved_index = message->seal_blocks;
    state->blocks.last = message->blocks_last;
    err = tide__kv_restore(&state->kv, message->kv_entries, message->n_kv_entries);
    if (err == TIDE_OK && message->quotas != NULL)
        err = tide__quotas_restore(&state->quotas, message->quotas);
    if (err == TIDE_OK)
        err = tide__catalog_restore(&state->blocks, catalog, message->shard);
    if (err == TIDE_OK)
        err =
            tide__history_state_restore(state, message->shard, tide_proto_slice(message->history));
    return err;
}

/* Reads what tide__state_write() wrote. */
static enum tide_err read_state(struct shard_state *state, uint32_t shard, uint64_t index,
                                struct tide_reader *r, struct tide_arena *arena,
                                struct tide_diag *diag)
{
    const struct tide_slice bytes = tide_get_bytes(r), listed = tide_get_bytes(r);
    const Store__State *message = NULL;
    const Store__Catalog *catalog = NULL;
    enum tide_err err = tide_get_ok(r);

    if (err == TIDE_OK)
        message = tide_proto_read(&store__state__descriptor, bytes, arena, &err);
    if (message != NULL)
        catalog = tide_proto_read(&store__catalog__descriptor, listed, arena, &err);
    if (catalog == NULL)
        return err;
    if (message->shard != shard || message->index != index)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "checkpoint of shard %u at index %llu, expected shard %u at %llu",
                             message->shard, (unsigned long long)message->index, shard,
                             (unsigned long long)index);
    err = restore_state(state, message, catalog);
    state->grace.active = message->pause_ms > 0;
    if (err == TIDE_OK && message->previous_settings != NULL) {
        TIDE_CODE_PROBE("checkpoint: a pending retention is restored");
        err = tide__shard_settings_from_message(message->previous_settings, &state->grace.previous);
    }
    if (err == TIDE_OK)
        err = tide__shard_settings_from_message(message->settings, &state->settings);
    return err == TIDE_OK ? tide__owner_tables_restore(state, message) : err;
}

static enum tide_err restore_file(struct shard_state *state, uint32_t shard, uint64_t index,
                                  struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(bytes);
    struct tide_arena *arena;
    const struct tide_slice magic = tide_get_slice(&r, sizeof(TIDE__CHECKPOINT_MAGIC) - 1);
    const uint32_t version = tide_get_u32(&r);
    size_t head_count = 0;
    enum tide_err err = tide_get_ok(&r);

    if (!tide_slice_eq(magic, TIDE_SLICE(TIDE__CHECKPOINT_MAGIC)))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "not a checkpoint: wrong magic");
    /* The checksum is right, so a copy from another replica would be no more readable. */
    if (err == TIDE_OK && version > TIDE__CHECKPOINT_VERSION)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "a newer version of Tidemark has written this checkpoint (version %u, "
                             "this program reads %u): upgrade this process",
                             version, TIDE__CHECKPOINT_VERSION);
    if (err == TIDE_OK && version != TIDE__CHECKPOINT_VERSION)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "checkpoint version %u, this program reads %u",
                             version, TIDE__CHECKPOINT_VERSION);
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = read_state(state, shard, index, &r, arena, diag);
    tide_arena_free(arena);
    if (err == TIDE_OK) {
        head_count = tide_get_count(&r, 1);
        err = tide_get_ok(&r);
    }
    for (size_t i = 0; err == TIDE_OK && i < head_count; i++)
        err = restore_head(state, &r, diag);
    if (err == TIDE_OK)
        err = tide_get_end(&r);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "damaged at byte %zu: %s",
                                          (size_t)(r.rest.ptr - bytes.ptr), tide_err_text(err));
}

static enum tide_err read_file(const struct tide_shard *shard, uint64_t index, const char *path,
                               const struct tide_fragments_load *load, struct shard_state **out,
                               struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    struct shard_state *state = NULL;
    struct tide_fragments_view content;
    enum tide_err err = tide_fragments_load(path, load, &content, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__state_new(shard->ingester, &state);
    if (err == TIDE_OK)
        err = restore_file(state, shard->id, index, content.bytes, &cause);
    tide_fragments_unload(&content);
    if (err == TIDE_OK) {
        *out = state;
        return TIDE_OK;
    }
    tide__state_unref(state);
    return tide_diag_err(diag, err, "%s: %s", path,
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

enum tide_err tide__checkpoint_read(const struct tide_shard *shard, uint64_t index,
                                    const Store__CheckpointDescriptor *descriptor, const char *path,
                                    struct shard_state **out, struct tide_diag *diag)
{
    const struct tide_fragments_load load = {
        .bytes = descriptor->bytes, .crc = descriptor->crc, .must_be_plain = true};

    return read_file(shard, index, path, &load, out, diag);
}

/* Reads a checkpoint under its final name, the only one under which it may have fragments. */
static enum tide_err read_own(const struct tide_shard *shard, uint64_t index,
                              const Store__CheckpointDescriptor *descriptor, const char *path,
                              struct shard_state **out, struct tide_diag *diag)
{
    struct tide_fragments_load load = {.bytes = descriptor->bytes, .crc = descriptor->crc};
    struct tide_memory_consumer memory;
    enum tide_err err;

    tide_memory_consumer_begin(&memory, TIDE_MEMORY_COMPACTION, NULL);
    load.prefers_disk = load.bytes > tide_memory_room() / HEAP_PART_OF_ROOM ||
                        tide_memory_reserve(&memory, load.bytes) != TIDE_MEMORY_GRANTED;
    err = read_file(shard, index, path, &load, out, diag);
    tide_memory_consumer_end(&memory);
    return err;
}

void tide__fetched_path(const struct tide_shard *shard, uint64_t index, char *path,
                        size_t path_bytes)
{
    char name[TIDE__CHECKPOINT_NAME_BYTES];

    snprintf(name, sizeof(name), TIDE__FETCHED_PREFIX "%020llu", (unsigned long long)index);
    tide__shard_path(shard, name, path, path_bytes);
}

/* Returns the state that was read from a fetched file, if it is the wanted one. */
static struct shard_state *take_prepared(struct tide_shard *shard, uint64_t index, uint32_t crc)
{
    struct shard_state *state = NULL;

    pthread_mutex_lock(&shard->files_lock);
    if (shard->prepared_index == index && shard->prepared_crc == crc) {
        TIDE_CODE_PROBE("checkpoint: a fetched state was prepared");
        state = shard->prepared;
        shard->prepared = NULL;
    }
    pthread_mutex_unlock(&shard->files_lock);
    return state;
}

/* Reads the checkpoint that the log names. It is at path, or still has the name of a fetched file:
 * also if the process ended after the log had named it. Sets *is_fetched in that case. */
static enum tide_err find_state(struct tide_shard *shard, uint64_t index,
                                const Store__CheckpointDescriptor *descriptor, const char *path,
                                struct shard_state **out, bool *is_fetched, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    char fetched[4096];
    enum tide_err err;

    *is_fetched = true;
    *out = take_prepared(shard, index, descriptor->crc);
    if (*out != NULL)
        return TIDE_OK;
    tide__fetched_path(shard, index, fetched, sizeof(fetched));
    err = access(fetched, F_OK) != 0
              ? TIDE_ERR_NOT_FOUND
              : tide__checkpoint_read(shard, index, descriptor, fetched, out, &cause);
    if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT) {
        TIDE_CODE_PROBE("checkpoint: no fetched file matches");
        *is_fetched = false;
        return read_own(shard, index, descriptor, path, out, diag);
    }
    /* After other errors it may be the right file, so the replica must not count as damaged. */
    return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
}

/* Makes the checkpoint at path the last one. A fetched file is moved there, and replaces any file
 * of this replica. That is one step for a cleanup, which would otherwise remove the file. */
static enum tide_err make_last(struct tide_shard *shard, uint64_t index, uint64_t bytes,
                               const char *path, bool is_fetched, struct tide_diag *diag)
{
    char fetched[4096];
    enum tide_err err = TIDE_OK;

    tide__fetched_path(shard, index, fetched, sizeof(fetched));
    pthread_mutex_lock(&shard->files_lock);
    if (is_fetched) {
        TIDE_CODE_PROBE("checkpoint: a fetched file becomes the last one");
        err = tide_file_rename(fetched, path, diag);
    }
    if (err == TIDE_OK) {
        shard->leftovers = shard->leftovers || shard->unsure || shard->checkpoint_index != 0;
        shard->unsure = false;
        shard->checkpoint_index = index;
        shard->checkpoint_bytes = bytes;
    }
    pthread_mutex_unlock(&shard->files_lock);
    return err;
}

enum tide_err tide__descriptor_read(struct tide_slice bytes, Store__CheckpointDescriptor *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    const Store__CheckpointDescriptor *descriptor =
        arena == NULL
            ? NULL
            : tide_proto_read(&store__checkpoint_descriptor__descriptor, bytes, arena, &err);

    if (descriptor != NULL) {
        err = descriptor->bytes == 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
        store__checkpoint_descriptor__init(out);
        out->bytes = descriptor->bytes;
        out->crc = descriptor->crc;
    }
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__checkpoint_restore(void *context, uint64_t index, struct tide_slice bytes,
                                       struct tide_diag *diag)
{
    struct tide_shard *shard = context;
    struct shard_state *state = NULL;
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    bool is_fetched = false;
    char path[4096], name[TIDE__CHECKPOINT_NAME_BYTES];
    enum tide_err err;

    if (shard->is_discarded)
        return TIDE_OK;
    err = tide__descriptor_read(bytes, &descriptor);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %u: its checkpoint descriptor is damaged",
                             shard->id);
    tide__checkpoint_name(index, name);
    tide__shard_path(shard, name, path, sizeof(path));
    err = find_state(shard, index, &descriptor, path, &state, &is_fetched, diag);
    if (err == TIDE_OK)
        err = make_last(shard, index, descriptor.bytes, path, is_fetched, diag);
    if (err != TIDE_OK) {
        tide__state_unref(state);
        return err;
    }
    TIDE_ASSERT(state->next_index == index + 1); /* The log continues after the checkpoint. */
    tide__shard_state_set(shard, state);
    return TIDE_OK;
}

enum tide_err tide__checkpoint_newest(const struct tide_shard *shard, uint64_t *out,
                                      struct tide_diag *diag)
{
    char path[4096];
    DIR *dir;
    const struct dirent *entry;

    *out = 0;
    tide__shard_path(shard, "", path, sizeof(path));
    dir = opendir(path);
    if (dir == NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot open %s", path);
    while ((entry = readdir(dir)) != NULL) {
        struct tide_slice name = tide_slice_str(entry->d_name);
        int64_t index;

        if (!tide_slice_starts(name, TIDE_SLICE(TIDE__CHECKPOINT_PREFIX)))
            continue;
        name = tide_slice_str(entry->d_name + sizeof(TIDE__CHECKPOINT_PREFIX) - 1);
        if (tide_number_parse_i64(name, &index) && index >= 0 && (uint64_t)index > *out)
            *out = (uint64_t)index;
    }
    closedir(dir);
    return TIDE_OK;
}

enum tide_err tide__checkpoint_check(const struct tide_shard *shard, uint64_t newest,
                                     uint64_t last_index, struct tide_diag *diag)
{
    char name[TIDE__CHECKPOINT_NAME_BYTES], path[4096];

    if (newest <= last_index)
        return TIDE_OK;
    tide__checkpoint_name(newest, name);
    tide__shard_path(shard, name, path, sizeof(path));
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "shard %u: the Raft log ends at %llu, but %s exists: the log was lost or "
                         "belongs to another directory",
                         shard->id, (unsigned long long)last_index, path);
}

/* Removes the fragments that the checkpoint at index does not have; 0: all. There may be thousands,
 * so files_lock is not held. The only checkpoint that can take over meanwhile is a fetched one,
 * which has no fragments. */
static void sweep_fragments(struct tide_shard *shard, uint64_t index)
{
    char dir[4096], name[TIDE__CHECKPOINT_NAME_BYTES];
    struct tide_diag diag = {{0}};
    bool is_complete = true;

    tide__shard_path(shard, "", dir, sizeof(dir));
    tide__checkpoint_name(index, name);
    if (tide_fragments_sweep(dir, index == 0 ? NULL : name, &is_complete, &diag) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "failed to remove obsolete fragments; they stay until the next checkpoint",
                 "shard=%u error=%s", shard->id, diag.text);
    if (is_complete)
        return;
    pthread_mutex_lock(&shard->files_lock);
    shard->leftovers = true;
    pthread_mutex_unlock(&shard->files_lock);
    tide__shard_changed(shard);
}

/* Returns whether a file is a fetched checkpoint from before an index. Its installation has failed,
 * and the log will never name it. Indexes in names have a fixed width, so they sort as texts. */
static bool is_superseded_fetch(struct tide_slice name, const char *last)
{
    const struct tide_slice prefix = TIDE_SLICE(TIDE__FETCHED_PREFIX);
    const char *last_digits = last + strlen(TIDE__CHECKPOINT_PREFIX);

    return tide_slice_starts(name, prefix) && name.len == prefix.len + strlen(last_digits) &&
           memcmp(name.ptr + prefix.len, last_digits, name.len - prefix.len) < 0;
}

void tide__checkpoint_cleanup(struct tide_shard *shard, bool fetched)
{
    char path[4096], last[TIDE__CHECKPOINT_NAME_BYTES];
    DIR *dir;
    const struct dirent *entry;
    uint64_t index;
    bool is_sure;

    tide__shard_path(shard, "", path, sizeof(path));
    dir = opendir(path);
    if (dir == NULL)
        return;
    pthread_mutex_lock(&shard->files_lock);
    index = shard->checkpoint_index;
    is_sure = !shard->unsure;
    tide__checkpoint_name(index, last);
    while (is_sure && (entry = readdir(dir)) != NULL) {
        const struct tide_slice name = tide_slice_str(entry->d_name);
        const bool ours = tide_slice_starts(name, TIDE_SLICE(TIDE__CHECKPOINT_PREFIX)) &&
                          strcmp(entry->d_name, last) != 0;
        const bool is_unused_fetch = fetched
                                         ? tide_slice_starts(name, TIDE_SLICE(TIDE__FETCHED_PREFIX))
                                         : is_superseded_fetch(name, last);

        if (!ours && !is_unused_fetch)
            continue;
        tide__shard_path(shard, entry->d_name, path, sizeof(path));
        if (unlink(path) == 0) {
            TIDE_CODE_PROBE("checkpoint: an obsolete file is removed");
            tide_log(TIDE_LOG_INFO, "ingester", "removed an obsolete checkpoint", "path=%s", path);
        }
    }
    shard->leftovers = shard->leftovers && !is_sure;
    pthread_mutex_unlock(&shard->files_lock);
    closedir(dir);
    if (is_sure)
        sweep_fragments(shard, index);
}
