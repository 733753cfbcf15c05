/* A copy of the managed groups on the disk of a ruler, with which it can start while no replica of
 * their shard is running (ManagedCache in proto/ruler.proto). It is written by a thread of its own,
 * so that a stalled disk does not hold up changes of the rules. */
#include "ruler_private.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/proto/proto.h"

/* More than the KV store of a shard holds. */
#define FILE_BYTES_MAX ((size_t)1 << 30)
/* The shortest time between two writes, because each has all groups. */
#define PAUSE_MS 2000

struct tide__rule_cache {
    struct tide_worker *worker;
    uint64_t cluster;
    pthread_mutex_t lock; /* Guards pending. */
    struct tide_buf pending;
    char path[];
};

/* Takes over bytes, and returns what was pending before. */
static struct tide_buf exchange(struct tide__rule_cache *cache, struct tide_buf bytes)
{
    struct tide_buf before;

    pthread_mutex_lock(&cache->lock);
    before = cache->pending;
    cache->pending = bytes;
    pthread_mutex_unlock(&cache->lock);
    return before;
}

static int64_t write_pending(void *context)
{
    struct tide__rule_cache *cache = context;
    struct tide_buf bytes = exchange(cache, (struct tide_buf){0});
    struct tide_diag diag = {{0}};
    const bool writes = bytes.len > 0;

    if (writes && tide_file_save_checksummed(cache->path, &bytes, &diag) != TIDE_OK)
        tide_log(TIDE_LOG_WARN, "ruler",
                 "failed to save a local copy of the rule groups; will retry in five minutes",
                 "error=%s", diag.text);
    tide_buf_deinit(&bytes);
    if (writes)
        tide_worker_sleep(cache->worker, PAUSE_MS);
    return TIDE_WORKER_IDLE;
}

enum tide_err tide__rule_cache_new(const char *path, uint64_t identity_seed,
                                   struct tide__rule_cache **out)
{
    const size_t path_bytes = strlen(path) + 1;
    struct tide__rule_cache *cache = tide_mem_new(sizeof(*cache) + path_bytes);

    if (cache == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(cache->path, path, path_bytes);
    cache->cluster = tide_hash64(TIDE_SLICE("rule cache"), identity_seed);
    pthread_mutex_init(&cache->lock, NULL);
    if (tide_worker_new(write_pending, cache, 1, &cache->worker) != TIDE_OK) {
        tide__rule_cache_free(cache);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = cache;
    return TIDE_OK;
}

void tide__rule_cache_free(struct tide__rule_cache *cache)
{
    if (cache == NULL)
        return;
    tide_worker_free(cache->worker);
    tide_buf_deinit(&cache->pending);
    pthread_mutex_destroy(&cache->lock);
    tide_mem_free(cache);
}

void tide__rule_cache_save(struct tide__rule_cache *cache, uint64_t version,
                           const struct tide__managed_groups *groups)
{
    Ruler__ManagedCache message = RULER__MANAGED_CACHE__INIT;
    struct tide_buf bytes = {0};

    if (cache == NULL || (version == 0 && groups->count == 0))
        return;
    message.cluster = cache->cluster;
    message.version = version;
    message.groups = (Ruler__Managed **)(uintptr_t)groups->list;
    message.n_groups = groups->count;
    tide_proto_write(&message, &bytes);
    bytes = exchange(cache, bytes);
    tide_buf_deinit(&bytes);
    tide_worker_wake(cache->worker);
}

const Ruler__ManagedCache *tide__rule_cache_load(const struct tide__rule_cache *cache,
                                                 struct tide_arena *arena)
{
    const Ruler__ManagedCache *message = NULL;
    struct tide_buf bytes = {0};
    enum tide_err err;

    if (cache != NULL &&
        tide_file_read_checksummed(cache->path, FILE_BYTES_MAX, &bytes, NULL) == TIDE_OK)
        message =
            tide_proto_read(&ruler__managed_cache__descriptor, tide_buf_view(&bytes), arena, &err);
    tide_buf_deinit(&bytes);
    return message != NULL && message->cluster == cache->cluster ? message : NULL;
}
