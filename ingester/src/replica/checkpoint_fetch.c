/* Fetches checkpoints of other replicas, for replicas on this node that are new or too far behind.
 *
 * A fetched file gets a temporary name and is read at once. This checks the file and builds the
 * state in it. Only then is the log notified that the fetch has succeeded. When the log has
 * recorded the checkpoint, the shard uses that state. */
#include "replica_state_private.h"

#include "tide/base/assert.h"
#include "tide/base/file.h"
#include "tide/base/log.h"

#include <unistd.h>

/* A request for a shard that could not be used yet is looked for again after this time. */
#define LOOK_AGAIN_MS 1000
/* Pause after a failure. The log repeats its request as soon as it hears of the failure. */
#define FAILED_PAUSE_MS 500

void tide__shard_fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                       struct tide_slice descriptor)
{
    struct tide_shard *shard = context;
    struct replicas *replicas = shard->ingester->replicas;

    pthread_mutex_lock(&replicas->fetch_lock);
    shard->replica_part->fetch = (struct fetch){.ticket = ticket, .from = from, .index = index};
    if (descriptor.len > 0 && descriptor.len <= sizeof(shard->replica_part->fetch.descriptor)) {
        memcpy(shard->replica_part->fetch.descriptor, descriptor.ptr, descriptor.len);
        shard->replica_part->fetch.descriptor_bytes = descriptor.len;
    }
    replicas->fetches_wanted += !shard->replica_part->fetch_wanted;
    shard->replica_part->fetch_wanted = true;
    /* The new request replaces the fetch that is under way. */
    atomic_store_explicit(&shard->replica_part->fetch_stop, shard->replica_part->fetch_runs,
                          memory_order_relaxed);
    pthread_mutex_unlock(&replicas->fetch_lock);
    tide_worker_wake(replicas->fetchers);
}

void tide__shard_fetch_cancel(struct tide_shard *shard)
{
    struct replicas *replicas = shard->ingester->replicas;

    pthread_mutex_lock(&replicas->fetch_lock);
    TIDE_ASSERT(replicas->fetches_wanted > 0 || !shard->replica_part->fetch_wanted);
    replicas->fetches_wanted -= shard->replica_part->fetch_wanted;
    shard->replica_part->fetch_wanted = false;
    atomic_store_explicit(&shard->replica_part->fetch_stop, true, memory_order_relaxed);
    pthread_mutex_unlock(&replicas->fetch_lock);
}

static void prepare(struct tide_shard *shard, const struct fetch *fetch, uint32_t crc,
                    struct shard_state *state)
{
    struct shard_state *before;

    pthread_mutex_lock(&shard->files_lock);
    TIDE_ASSERT(state->next_index == fetch->index + 1);
    before = shard->prepared;
    shard->prepared = state;
    shard->prepared_index = fetch->index;
    shard->prepared_crc = crc;
    pthread_mutex_unlock(&shard->files_lock);
    tide__state_unref(before);
}

/* Checks that a checkpoint leaves the reserve of the disk. Errors: TIDE_ERR_DISK_FULL, TIDE_ERR_IO.
 */
static enum tide_err check_disk_space(const struct tide_ingester *ingester, uint64_t bytes,
                                      struct tide_diag *diag)
{
    const uint64_t keep = ingester->options.disk_free_bytes_min;
    uint64_t free_bytes;
    enum tide_err err = tide_file_free_bytes(ingester->data_dir, &free_bytes, diag);

    if (err != TIDE_OK || (free_bytes >= keep && free_bytes - keep >= bytes))
        return err;
    return tide_diag_err(
        diag, TIDE_ERR_DISK_FULL,
        "%llu bytes are free; a checkpoint of %llu bytes would not leave the reserve of %llu",
        (unsigned long long)free_bytes, (unsigned long long)bytes, (unsigned long long)keep);
}

static enum tide_err fetch_file(struct tide_shard *shard, const struct fetch *fetch,
                                struct tide_diag *diag)
{
    const struct tide_ingester_cluster *cluster = &shard->ingester->cluster;
    struct shard_state *state = NULL;
    Store__CheckpointDescriptor descriptor = STORE__CHECKPOINT_DESCRIPTOR__INIT;
    char path[4096], name[TIDE__CHECKPOINT_NAME_BYTES];
    enum tide_err err = tide__descriptor_read(
        (struct tide_slice){fetch->descriptor, fetch->descriptor_bytes}, &descriptor);

    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "the descriptor of a checkpoint is corrupted");
    err = check_disk_space(shard->ingester, descriptor.bytes, diag);
    if (err != TIDE_OK)
        return err;
    tide__checkpoint_name(fetch->index, name);
    tide__fetched_path(shard, fetch->index, path, sizeof(path));
    err = cluster->fetch(cluster->context, TIDE_RAFT_NODE_OF(fetch->from), shard->id, name, path,
                         &shard->replica_part->fetch_stop, diag);
    if (err == TIDE_OK)
        err = tide__checkpoint_read(shard, fetch->index, &descriptor, path, &state, diag);
    if (err != TIDE_OK) {
        unlink(path);
        return err;
    }
    prepare(shard, fetch, descriptor.crc, state);
    return TIDE_OK;
}

static void fetch_one(struct tide_shard *shard, const struct fetch *fetch)
{
    struct replicas *replicas = shard->ingester->replicas;
    struct tide_diag diag = {{0}};
    enum tide_err err = fetch_file(shard, fetch, &diag);

    tide_log(err == TIDE_OK || err == TIDE_ERR_CANCELED ? TIDE_LOG_INFO : TIDE_LOG_WARN, "ingester",
             err == TIDE_OK ? "fetched a checkpoint" : "failed to fetch a checkpoint",
             "shard=%u node=%u index=%llu error=%s", shard->id, TIDE_RAFT_NODE_OF(fetch->from),
             (unsigned long long)fetch->index,
             diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    if (err != TIDE_OK &&
        !atomic_load_explicit(&shard->replica_part->fetch_stop, memory_order_relaxed))
        tide_worker_sleep(replicas->fetchers, FAILED_PAUSE_MS);
    tide_raft_fetched(shard->group, fetch->ticket, err);
}

/* Takes the request of a shard that needs a checkpoint, and returns the shard for use, or NULL if
 * there is none. The caller holds fetch_lock. */
static struct tide_shard *wish_take_locked(struct tide_ingester *ingester, struct fetch *out)
{
    uint32_t *wanted = &ingester->replicas->fetches_wanted;

    for (uint32_t i = 0; *wanted > 0 && i < atomic_load(&ingester->shard_count); i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (shard->replica_part->fetch_wanted && !shard->replica_part->fetch_runs) {
            shard->replica_part->fetch_wanted = false;
            (*wanted)--;
            shard->replica_part->fetch_runs = true;
            atomic_store_explicit(&shard->replica_part->fetch_stop, false, memory_order_relaxed);
            *out = shard->replica_part->fetch;
            return shard;
        }
        tide__shard_release(shard);
    }
    return NULL;
}

int64_t tide__fetch_turn(void *context)
{
    struct tide_ingester *ingester = context;
    struct replicas *replicas = ingester->replicas;
    struct tide_shard *shard = NULL;
    struct fetch fetch;

    pthread_mutex_lock(&replicas->fetch_lock);
    if (!replicas->fetch_stopping)
        shard = wish_take_locked(ingester, &fetch);
    pthread_mutex_unlock(&replicas->fetch_lock);
    if (shard == NULL)
        return LOOK_AGAIN_MS;
    fetch_one(shard, &fetch);
    pthread_mutex_lock(&replicas->fetch_lock);
    TIDE_ASSERT(shard->replica_part->fetch_runs);
    shard->replica_part->fetch_runs = false;
    pthread_mutex_unlock(&replicas->fetch_lock);
    tide__shard_release(shard);
    return 0;
}
