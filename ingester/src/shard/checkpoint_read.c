/* Reads checkpoint files, and removes those that are no longer needed. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/number.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

/* Small enough for the stack, and large enough that the system calls cost little. */
#define VERIFY_PIECE_BYTES (32u << 10)
/* A network volume can fail for a moment on all replicas at once, which is no damage. */
#define IO_RETRIES 3u
#define IO_RETRY_MS 1000

static enum tide_err restore_head(struct shard_state *state, struct tide_reader *r,
                                  struct tide_diag *diag)
{
    const uint8_t id = tide_get_kind(r, UINT8_MAX);
    const struct tide_signal *signal = tide__signal(state->ingester, id);
    const struct tide_slice tenant = tide_get_bytes(r);
    const uint32_t ref_base = tide_get_u32(r);

    if (r->failed || tenant.len == 0 || ref_base > TIDE__REF_BASE_MAX)
        return TIDE_ERR_CORRUPT;
    if (signal == NULL)
        return tide_diag_err(diag, TIDE_ERR_NEWER,
                             "tenant %.*s has data of signal %u, which this process does not store",
                             TIDE_SLICE_ARGS(tenant), id);
    if (tide__state_head_find(state, signal->id, tenant) != NULL)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "tenant %.*s occurs twice",
                             TIDE_SLICE_ARGS(tenant));
    return tide__state_head_restore(state, signal, tenant, ref_base, r, diag);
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
                                .deferred_samples = message->seal_deferred};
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
    if (err == TIDE_OK && message->previous_settings != NULL)
        err = tide__shard_settings_from_message(message->previous_settings, &state->grace.previous);
    return err == TIDE_OK ? tide__shard_settings_from_message(message->settings, &state->settings)
                          : err;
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

/* Compares the size and the checksum of an open file with its manifest. */
static enum tide_err verify_content(int fd, const char *path, const Store__Manifest *manifest,
                                    struct tide_diag *diag)
{
    uint8_t piece[VERIFY_PIECE_BYTES];
    uint64_t bytes = 0;
    uint32_t crc = 0;
    unsigned io_errors = 0;
    ssize_t got;

    while ((got = read(fd, piece, sizeof(piece))) != 0) {
        if (got < 0 && errno == EINTR)
            continue;
        if (got < 0 && errno == EIO && io_errors++ < IO_RETRIES) {
            tide_clock_sleep_ms(IO_RETRY_MS);
            continue;
        }
        if (got < 0 && errno == EIO)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "%s: the disk cannot be read at byte %llu",
                                 path, (unsigned long long)bytes);
        if (got < 0)
            return tide_file_failure(diag, "read", path, errno);
        crc = tide_crc32c(crc, (struct tide_slice){piece, (size_t)got});
        bytes += (uint64_t)got;
    }
    if (bytes != manifest->bytes || crc != manifest->crc)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%s: size or CRC-32C does not match the manifest (%llu bytes)", path,
                             (unsigned long long)bytes);
    return TIDE_OK;
}

/* Verifies a checkpoint before it is mapped. With read(), an unreadable sector is an error. In a
 * mapping, it would end the process with SIGBUS at each start. */
static enum tide_err verify_file(const char *path, const Store__Manifest *manifest,
                                 struct tide_diag *diag)
{
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    enum tide_err err;

    if (fd < 0)
        return tide_file_failure(diag, "open", path, errno);
    err = verify_content(fd, path, manifest, diag);
    (void)close(fd);
    return err;
}

enum tide_err tide__checkpoint_read(const struct tide_shard *shard, uint64_t index,
                                    const Store__Manifest *manifest, const char *path,
                                    struct shard_state **out, struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    struct shard_state *state = NULL;
    struct tide_file_map map;
    enum tide_err err = verify_file(path, manifest, diag);

    if (err == TIDE_OK)
        err = tide_file_map(path, &map, diag);
    if (err != TIDE_OK)
        return err;
    err = tide__state_new(shard->ingester, &state);
    if (err == TIDE_OK)
        err = restore_file(state, shard->id, index, map.bytes, &cause);
    tide_file_unmap(&map);
    if (err == TIDE_OK) {
        *out = state;
        return TIDE_OK;
    }
    tide__state_unref(state);
    return tide_diag_err(diag, err, "%s: %s", path,
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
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
        state = shard->prepared;
        shard->prepared = NULL;
    }
    pthread_mutex_unlock(&shard->files_lock);
    return state;
}

/* Reads the checkpoint that the log names. It is at path, or still has the name of a fetched file
 * if the process ended after the log had named it. Then it replaces a file at path, which is that
 * of another replica. */
static enum tide_err find_state(struct tide_shard *shard, uint64_t index,
                                const Store__Manifest *manifest, const char *path,
                                struct shard_state **out, struct tide_diag *diag)
{
    char fetched[4096];
    enum tide_err err;

    tide__fetched_path(shard, index, fetched, sizeof(fetched));
    *out = take_prepared(shard, index, manifest->crc);
    if (*out == NULL) {
        struct tide_diag cause = {{0}};

        err = access(fetched, F_OK) != 0
                  ? TIDE_ERR_NOT_FOUND
                  : tide__checkpoint_read(shard, index, manifest, fetched, out, &cause);
        if (err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT)
            return tide__checkpoint_read(shard, index, manifest, path, out, diag);
        if (err !=
            TIDE_OK) /* It may be the right file, so the replica must not count as damaged. */
            return tide_diag_err(diag, err, "%s", cause.text);
    }
    err = tide_file_rename(fetched, path, diag);
    if (err != TIDE_OK)
        tide__state_unref(*out);
    return err;
}

enum tide_err tide__manifest_read(struct tide_slice bytes, Store__Manifest *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    const Store__Manifest *manifest =
        arena == NULL ? NULL : tide_proto_read(&store__manifest__descriptor, bytes, arena, &err);

    if (manifest != NULL) {
        err = manifest->bytes == 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
        store__manifest__init(out);
        out->bytes = manifest->bytes;
        out->crc = manifest->crc;
    }
    tide_arena_free(arena);
    return err;
}

enum tide_err tide__checkpoint_restore(void *context, uint64_t index, struct tide_slice bytes,
                                       struct tide_diag *diag)
{
    struct tide_shard *shard = context;
    struct shard_state *state;
    Store__Manifest manifest = STORE__MANIFEST__INIT;
    char path[4096], name[TIDE__CHECKPOINT_NAME_BYTES];
    enum tide_err err;

    if (shard->is_discarded)
        return TIDE_OK;
    err = tide__manifest_read(bytes, &manifest);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "shard %u: its checkpoint manifest is damaged", shard->id);
    tide__checkpoint_name(index, name);
    tide__shard_path(shard, name, path, sizeof(path));
    err = find_state(shard, index, &manifest, path, &state, diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(state->next_index == index + 1); /* The log continues after the checkpoint. */
    tide__shard_state_set(shard, state);
    tide__manifests_witness(shard);
    pthread_mutex_lock(&shard->files_lock);
    shard->leftovers = shard->leftovers || shard->unsure || shard->checkpoint_index != 0;
    shard->unsure = false;
    shard->checkpoint_index = index;
    shard->checkpoint_bytes = manifest.bytes;
    pthread_mutex_unlock(&shard->files_lock);
    return TIDE_OK;
}

enum tide_err tide__checkpoint_check(const struct tide_shard *shard, uint64_t last_index,
                                     struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    char path[4096];
    DIR *dir;
    const struct dirent *entry;

    tide__shard_path(shard, "", path, sizeof(path));
    dir = opendir(path);
    if (dir == NULL)
        return tide_diag_err(diag, TIDE_ERR_IO, "cannot open %s", path);
    while (err == TIDE_OK && (entry = readdir(dir)) != NULL) {
        struct tide_slice name = tide_slice_str(entry->d_name);
        int64_t index;

        if (!tide_slice_starts(name, TIDE_SLICE(TIDE__CHECKPOINT_PREFIX)))
            continue;
        name = (struct tide_slice){name.ptr + sizeof(TIDE__CHECKPOINT_PREFIX) - 1,
                                   name.len - (sizeof(TIDE__CHECKPOINT_PREFIX) - 1)};
        if (tide_number_parse_i64(name, &index) && index >= 0 && (uint64_t)index > last_index)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                "shard %u: the Raft log ends at %llu, but %s%s exists: the log was "
                                "lost or belongs to another directory",
                                shard->id, (unsigned long long)last_index, path, entry->d_name);
    }
    closedir(dir);
    return err;
}

void tide__checkpoint_cleanup(struct tide_shard *shard, bool fetched)
{
    char path[4096], last[TIDE__CHECKPOINT_NAME_BYTES];
    DIR *dir;
    const struct dirent *entry;

    tide__shard_path(shard, "", path, sizeof(path));
    dir = opendir(path);
    if (dir == NULL)
        return;
    pthread_mutex_lock(&shard->files_lock);
    tide__checkpoint_name(shard->checkpoint_index, last);
    while (!shard->unsure && (entry = readdir(dir)) != NULL) {
        const struct tide_slice name = tide_slice_str(entry->d_name);
        const bool ours = tide_slice_starts(name, TIDE_SLICE(TIDE__CHECKPOINT_PREFIX)) &&
                          strcmp(entry->d_name, last) != 0;

        if (!ours && !(fetched && tide_slice_starts(name, TIDE_SLICE(TIDE__FETCHED_PREFIX))))
            continue;
        tide__shard_path(shard, entry->d_name, path, sizeof(path));
        if (unlink(path) == 0)
            tide_log(TIDE_LOG_INFO, "ingester", "removed an obsolete checkpoint", "path=%s", path);
    }
    shard->leftovers = shard->leftovers && shard->unsure;
    pthread_mutex_unlock(&shard->files_lock);
    closedir(dir);
}
