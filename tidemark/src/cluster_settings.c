#include "cluster_settings.h"

#include "process.h"
#include "standalone_object_store.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/memory_limit.h"
#include "tide/base/metrics.h"
#include "tide/cluster/declaration.h"
#include "tide/ingester/attach.h"
#include "tide/object/migration.h"
#include "tide/tenant/tenant.h"

#include <pthread.h>
#include <stdio.h>

TIDE_GAUGE(differing, "tide_cluster_settings_mismatched", "",
           "Configuration keys of this process whose values differ from the cluster settings.");

/* Compactions drop no exemplars for this long after the settings have changed, so that a wrong
 * retention can be corrected. */
#define EXEMPLAR_GRACE_MS 3600000
/* The disk cache leaves this much above the reserves for writes: twice the margin of logs. */
#define CACHE_MARGIN_PART 8u
#define CACHE_MARGIN_BYTES_MAX (UINT64_C(2) << 30)
/* By default the disk cache takes the disk divided by the first number, and at most the memory
 * times the second. Its index takes about 1/700 of its size in memory. */
#define CACHE_DISK_PART 10u
#define CACHE_MEMORY_FACTOR 2u
/* With tiering it may take all of the disk, up to the memory times this. */
#define TIERING_MEMORY_FACTOR 32u
/* A single process that cannot begin its migration to tiering.store tries again after these times.
 */
#define RETRY_MS_MIN 500
#define RETRY_MS_MAX 60000
/* A sample waits for the end of its two-hour partition before blocks.flush_delay begins. */
#define MEAN_FLUSH_WAIT_MS 3600000

struct cluster_settings {
    const struct tide_config *own; /* The configuration at the start of the process. */
    struct tide_objects *objects;
    struct tide_limits *limits;

    /* Held by whoever changes `now` or `ingester` of a single process, or chooses its store. It
     * comes before the other locks, and guards the next two fields. */
    pthread_mutex_t reload_lock;
    int64_t retry_ms;
    uint32_t tries;

    pthread_mutex_t locations_lock; /* Guards the next two fields, which a cluster does not need. */
    struct store_locations locations;
    uint64_t changes; /* The number of migrations so far. */

    pthread_mutex_t lock; /* Guards the rest. The ingester's and the store's are taken under it. */
    struct tide_config now;   /* Its shared settings apply. */
    int64_t now_since_ms;     /* By tide_clock_mono_ms(). */
    bool owned;               /* now is ours to free; else it is own. */
    struct tide_buf given;    /* The shared settings that the configuration gives, as last read. */
    struct tide_buf settings; /* The cluster's settings. */
    uint8_t cluster_id[16];
    uint64_t version;               /* Version of the cluster map that the settings are from. */
    uint64_t previous_store_id;     /* As in the map. */
    struct tide_buf previous_store; /* As in the map. */
    bool is_file_read_only; /* In a cluster: the configuration, as last read, has blocks.read_only.
                             */
    uint32_t replication;
    struct tide_split_table *splits;
    struct tide_routing routing; /* That of the newest map. */
    uint32_t differing;          /* Settings of given that differ from the cluster's. */
    struct tide_ingester *ingester;
};

/* ---- Where blocks are ---- */

static bool same_text(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

static bool same_options(const struct tide_objects_options *a, const struct tide_objects_options *b)
{
    return same_text(a->url, b->url) && same_text(a->endpoint, b->endpoint) &&
           same_text(a->region, b->region) && a->path_style == b->path_style &&
           same_text(a->access_key, b->access_key) && same_text(a->secret_key, b->secret_key) &&
           same_text(a->sse, b->sse) && same_text(a->sse_kms_key_id, b->sse_kms_key_id) &&
           same_text(a->storage_class, b->storage_class) && a->is_read_only == b->is_read_only &&
           a->keep_ms == b->keep_ms;
}

static bool same_store(const struct tide_config *a, const struct tide_config *b)
{
    return same_text(a->blocks_store, b->blocks_store) && same_options(&a->s3, &b->s3) &&
           a->blocks_read_only == b->blocks_read_only &&
           same_options(&a->tiering_store, &b->tiering_store) &&
           a->has_cold_store == b->has_cold_store;
}

static enum tide_err cache_open(struct tide_objects *objects, const struct tide_config *c)
{
    const uint64_t reserve_bytes =
        tide_max_u64(c->disk_free_bytes_min, tide_max_u64(c->logs_share.disk_free_bytes_min,
                                                          c->traces_share.disk_free_bytes_min));
    char dir[4200];
    struct tide_disk_cache_options options = {dir, c->blocks_disk_cache_bytes_max, reserve_bytes};
    struct tide_disk_cache *cache = NULL;
    uint64_t size, free_bytes;
    enum tide_err err;

    snprintf(dir, sizeof(dir), "%s/cache", c->data_dir);
    if (tide_file_disk_bytes(c->data_dir, &size, &free_bytes, NULL) != TIDE_OK)
        size = 0;
    if (c->blocks_disk_cache_is_default) {
        options.bytes_max =
            tide_min_u64(size / CACHE_DISK_PART, CACHE_MEMORY_FACTOR * tide_memory_limit(""));
        if (c->tiering_store.url != NULL)
            options.bytes_max = tide_min_u64(size, TIERING_MEMORY_FACTOR * tide_memory_limit(""));
        /* With less than a tenth free, marked blocks are deleted early, and a kubelet evicts pods.
         * A cache that nobody has asked for must cause neither. */
        options.disk_free_bytes_min = tide_max_u64(reserve_bytes, size / CACHE_DISK_PART);
    }
    options.disk_free_bytes_min += tide_min_u64(size / CACHE_MARGIN_PART, CACHE_MARGIN_BYTES_MAX);
    err = tide_disk_cache_open(&options, &cache);
    tide_objects_migration_set_cache(objects, cache);
    return err;
}

/* Uses the store of c, and the previous store in the settings previous_store; previous_store_id
 * is 0 if there is none. own may have the credentials of both. */
static enum tide_err store_set(struct cluster_settings *cluster_settings,
                               const struct tide_config *own, const struct tide_config *c,
                               struct tide_slice previous_store, uint64_t previous_store_id,
                               struct tide_diag *diag)
{
    const struct tide_objects_options newest = tide_config_store(c), none = {.url = NULL};
    struct tide_objects_options previous = none;
    struct tide_config before;
    enum tide_err err = previous_store_id == 0
                            ? TIDE_OK
                            : tide_config_with_settings(own, previous_store, &before, diag);

    if (err != TIDE_OK)
        return err;
    if (previous_store_id != 0)
        previous = tide_config_store(&before);
    previous.is_read_only = newest.is_read_only;
    err = tide_objects_migration_set(cluster_settings->objects, &newest, &previous,
                                     previous_store_id);
    if (previous_store_id != 0)
        tide_config_deinit(&before);
    if (err == TIDE_OK &&
        (c->has_cold_store || tide_objects_cold(cluster_settings->objects) != NULL))
        err = tide_objects_migration_set_cold(cluster_settings->objects,
                                              c->has_cold_store ? &c->tiering_store : &none);
    return err;
}

/* ---- Without a cluster ---- */

/* Opens the stores in locations. Their store IDs are equal, since no other process can write to the
 * previous one, so a counter identifies each migration. */
static enum tide_err locations_open_locked(struct cluster_settings *cluster_settings,
                                           const struct tide_config *config, struct tide_diag *diag)
{
    const struct tide_slice previous = tide_buf_view(&cluster_settings->locations.previous);
    const struct tide_objects_options none = {.url = NULL};
    struct tide_config there;
    enum tide_err err;

    if (cluster_settings->locations.store.len == 0)
        return tide_objects_migration_set(cluster_settings->objects, &none, &none, 0);
    err = tide_config_with_settings(config, tide_buf_view(&cluster_settings->locations.store),
                                    &there, diag);
    if (err != TIDE_OK)
        return err;
    /* The locations have only the address of the store. */
    there.blocks_read_only = config->blocks_read_only;
    there.has_cold_store = config->tiering_store.url != NULL && there.tiering_store.url == NULL;
    if (there.has_cold_store)
        there.tiering_store = config->tiering_store;
    else if (config->tiering_store.url != NULL)
        there.tiering_store.keep_ms = config->tiering_store.keep_ms;
    cluster_settings->changes += previous.len > 0;
    err = store_set(cluster_settings, config, &there, previous,
                    previous.len > 0 ? cluster_settings->changes : 0, diag);
    tide_config_deinit(&there);
    return err;
}

static bool same_locations(const struct store_locations *a, const struct store_locations *b)
{
    return tide_slice_eq(tide_buf_view(&a->store), tide_buf_view(&b->store)) &&
           tide_slice_eq(tide_buf_view(&a->previous), tide_buf_view(&b->previous));
}

enum store_update {
    STORE_FOLLOW,
    STORE_REOPEN,  /* The stores are set even if their addresses have not changed. */
    STORE_END_COLD /* tiering.store becomes the store. */
};

/* Follows the store in config. If it cannot be used, the last one stays in use. */
static void locations_update(struct cluster_settings *cluster_settings,
                             const struct tide_config *config, enum store_update update)
{
    struct store_locations next = {{0}, {0}};
    struct tide_diag diag = {{0}};
    uint64_t store_id = 0;
    enum tide_err err = tide_ingester_store_id(cluster_settings->ingester, &store_id, &diag),
                  use_err = TIDE_OK;

    pthread_mutex_lock(&cluster_settings->locations_lock);
    if (err == TIDE_OK)
        err =
            store_standalone_select(config, tide_ingester_identity_seed(cluster_settings->ingester),
                                    store_id, update == STORE_END_COLD, &next, &diag);
    const bool reopen =
        update == STORE_REOPEN || !same_locations(&cluster_settings->locations, &next);
    store_locations_deinit(&cluster_settings->locations);
    cluster_settings->locations = next;
    if (reopen)
        use_err = locations_open_locked(cluster_settings, config, &diag);
    pthread_mutex_unlock(&cluster_settings->locations_lock);
    err = err == TIDE_OK ? use_err : err;
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "tidemark",
                 "cannot change the block store, keeping the current one", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* A reader copies nothing, and its new store may have another ID. It forgets its own also
 * afterwards, because a check of the old store may have found it again. */
static enum tide_err switch_store(struct cluster_settings *cluster_settings, struct tide_diag *diag)
{
    struct tide_ingester *ingester = cluster_settings->ingester;
    const bool is_reader = cluster_settings->now.blocks_read_only;
    enum tide_err err = tide_ingester_check_cold_store(ingester, diag);

    if (err == TIDE_OK && is_reader)
        err = tide_ingester_forget_store_id(ingester, diag);
    if (err != TIDE_OK)
        return err;
    locations_update(cluster_settings, &cluster_settings->now, STORE_END_COLD);
    return is_reader ? tide_ingester_forget_store_id(ingester, diag) : TIDE_OK;
}

/* Tries to begin the migration that makes the cold store the only one. */
static void end_cold_store(struct cluster_settings *cluster_settings)
{
    struct tide_diag diag = {{0}};

    if (tide_format() < TIDE_FORMAT_0_5 ||
        pthread_mutex_trylock(&cluster_settings->reload_lock) != 0)
        return;
    if (cluster_settings->ingester != NULL && tide_clock_mono_ms() >= cluster_settings->retry_ms) {
        const enum tide_err err = switch_store(cluster_settings, &diag);

        if (err != TIDE_OK && cluster_settings->tries > 0)
            tide_log(err == TIDE_ERR_BUSY ? TIDE_LOG_INFO : TIDE_LOG_ERROR, "tidemark",
                     "tiering.store cannot become the store yet; will retry", "error=%s",
                     diag.text);
        cluster_settings->retry_ms =
            tide_clock_mono_ms() +
            tide_backoff_ms(cluster_settings->tries++, RETRY_MS_MIN, RETRY_MS_MAX);
    }
    pthread_mutex_unlock(&cluster_settings->reload_lock);
}

void cluster_settings_store_migrated(void *context, uint64_t store_id)
{
    const struct tide_objects_options none = {.url = NULL};
    struct cluster_settings *cluster_settings = context;
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    if (store_id == 0) {
        end_cold_store(cluster_settings);
        return;
    }
    pthread_mutex_lock(&cluster_settings->locations_lock);
    if (store_id == cluster_settings->changes && cluster_settings->locations.previous.len > 0) {
        err = store_standalone_migrated(cluster_settings->own->data_dir,
                                        &cluster_settings->locations, &diag);
        if (err == TIDE_OK)
            err = tide_objects_migration_set(cluster_settings->objects, NULL, &none, 0);
        if (err == TIDE_OK)
            tide_log(TIDE_LOG_INFO, "tidemark",
                     "block store migration is complete; the old store is no longer used",
                     "data_dir=%s", cluster_settings->own->data_dir);
    }
    pthread_mutex_unlock(&cluster_settings->locations_lock);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "tidemark",
                 "failed to record the end of the block store migration; will retry", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* ---- Differences ---- */

/* Returns the cluster's value of a key. room holds a number. */
static struct tide_slice cluster_value(const struct cluster_settings *cluster_settings,
                                       struct tide_slice key, char room[16])
{
    if (!tide_slice_eq(key, TIDE_SLICE("shards")) &&
        !tide_slice_eq(key, TIDE_SLICE(TIDE_SETTING_REPLICATION)))
        return tide_setting_text(
            tide_settings_get(tide_buf_view(&cluster_settings->settings), key));
    snprintf(room, 16, "%u",
             key.ptr[0] == 's' ? cluster_settings->routing.initial_count
                               : cluster_settings->replication);
    return tide_slice_str(room);
}

/* Returns how many settings differ. A key that the configuration does not give cannot differ. */
static uint32_t differences_locked(const struct cluster_settings *cluster_settings,
                                   struct tide_buf *out)
{
    struct tide_slice given = tide_buf_view(&cluster_settings->given);
    struct tide_setting here;
    uint32_t count = 0;
    char room[16];

    if (!cluster_settings->own->in_cluster || !cluster_settings->owned)
        return 0;
    while (tide_settings_next(&given, &here)) {
        const struct tide_slice there = cluster_value(cluster_settings, here.key, room);

        if (tide_slice_eq(here.value, there))
            continue;
        tide_buf_printf(out, "%s%.*s is %.*s here and %.*s in the cluster", count > 0 ? "; " : "",
                        TIDE_SLICE_ARGS(here.key), TIDE_SLICE_ARGS(here.value),
                        TIDE_SLICE_ARGS(there));
        count++;
    }
    return count;
}

static void log_mismatches_locked(struct cluster_settings *cluster_settings)
{
    struct tide_buf text = {0};
    const uint32_t count = differences_locked(cluster_settings, &text);

    cluster_settings->differing = count;
    tide_metric_set(&differing, count);
    if (count > 0)
        tide_log(TIDE_LOG_WARN, "tidemark",
                 "the local configuration differs from the cluster settings; it applies when all "
                 "ingesters have it, unless there is an override",
                 "keys=%u differences=%.*s", count, TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

/* Another version may have set keys that this one does not know, such as limits. */
static void log_ignored(struct tide_slice settings)
{
    struct tide_buf keys = {0};
    const size_t count = tide_config_settings_ignored(settings, &keys);

    if (count > 0)
        tide_log(TIDE_LOG_WARN, "tidemark",
                 "ignoring cluster settings that this version does not know", "count=%zu keys=%.*s",
                 count, TIDE_SLICE_ARGS(tide_buf_view(&keys)));
    tide_buf_deinit(&keys);
}

/* ---- Applying ---- */

/* Applies the retention and limits of next and takes ownership of it. */
static enum tide_err take_locked(struct cluster_settings *cluster_settings,
                                 struct tide_config *next)
{
    const struct tide_ingester_options options = process_ingester_options(next, NULL);
    enum tide_err err = tide_limits_set(cluster_settings->limits, &next->limits);

    if (err == TIDE_OK && cluster_settings->ingester != NULL)
        err = tide_ingester_settings_set(cluster_settings->ingester, &options);
    if (err != TIDE_OK) {
        tide_config_deinit(next);
        return err;
    }
    if (cluster_settings->owned)
        tide_config_deinit(&cluster_settings->now);
    cluster_settings->now = *next;
    cluster_settings->now_since_ms = tide_clock_mono_ms();
    cluster_settings->owned = true;
    return TIDE_OK;
}

/* Returns the configuration of this process with these cluster settings. The map of a cloned
 * cluster is that of a writer until the files apply, so blocks.read_only holds if either side has
 * it. */
static enum tide_err config_with_locked(const struct cluster_settings *cluster_settings,
                                        struct tide_slice settings, struct tide_config *out,
                                        struct tide_diag *diag)
{
    const enum tide_err err = tide_config_with_settings(cluster_settings->own, settings, out, diag);

    if (err == TIDE_OK && cluster_settings->is_file_read_only) {
        out->blocks_read_only = true;
        out->tiering_store.is_read_only = true;
    }
    return err;
}

/* Applies the settings of a cluster. The parameters are the fields of its map. */
static enum tide_err apply_locked(struct cluster_settings *cluster_settings,
                                  struct tide_slice settings, struct tide_slice previous_store,
                                  uint64_t previous_store_id, bool has_cold_store,
                                  struct tide_diag *diag)
{
    struct tide_config next;
    enum tide_err err = config_with_locked(cluster_settings, settings, &next, diag);

    next.has_cold_store = has_cold_store;
    if (err == TIDE_OK &&
        (!cluster_settings->owned || cluster_settings->previous_store_id != previous_store_id ||
         !same_store(&cluster_settings->now, &next))) {
        err = store_set(cluster_settings, cluster_settings->own, &next, previous_store,
                        previous_store_id, diag);
        if (err != TIDE_OK)
            tide_config_deinit(&next);
    }
    return err == TIDE_OK ? take_locked(cluster_settings, &next) : err;
}

/* Follows blocks.read_only in the reloaded configuration of a process of a cluster. */
static enum tide_err reload_read_only_locked(struct cluster_settings *cluster_settings,
                                             bool is_read_only)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    if (cluster_settings->is_file_read_only == is_read_only)
        return TIDE_OK;
    cluster_settings->is_file_read_only = is_read_only;
    if (cluster_settings->owned)
        err = apply_locked(cluster_settings, tide_buf_view(&cluster_settings->settings),
                           tide_buf_view(&cluster_settings->previous_store),
                           cluster_settings->previous_store_id,
                           cluster_settings->now.has_cold_store, &diag);
    if (err != TIDE_OK) /* The next reload tries again. */
        cluster_settings->is_file_read_only = !is_read_only;
    return err;
}

static enum tide_err follow_locked(struct cluster_settings *cluster_settings,
                                   const struct tide_cluster_map *map, struct tide_diag *diag)
{
    struct tide_buf settings = {0}, previous_store = {0};
    enum tide_err err;

    tide_buf_slice(&settings, tide_buf_view(&map->settings));
    tide_buf_slice(&previous_store, tide_buf_view(&map->previous_store));
    err = previous_store.failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&settings);
    if (err == TIDE_OK)
        err =
            apply_locked(cluster_settings, tide_buf_view(&settings), tide_buf_view(&previous_store),
                         map->previous_store_id, map->has_cold_store, diag);
    if (err != TIDE_OK) {
        tide_buf_deinit(&settings);
        tide_buf_deinit(&previous_store);
        return err;
    }
    tide_buf_deinit(&cluster_settings->settings);
    cluster_settings->settings = settings;
    tide_buf_deinit(&cluster_settings->previous_store);
    cluster_settings->previous_store = previous_store;
    memcpy(cluster_settings->cluster_id, map->cluster_id, sizeof(cluster_settings->cluster_id));
    cluster_settings->version = map->version;
    cluster_settings->previous_store_id = map->previous_store_id;
    cluster_settings->replication = map->replication;
    return TIDE_OK;
}

/* Returns whether map has new settings. Several threads bring maps: an older one may come last. */
static bool has_new_settings_locked(const struct cluster_settings *cluster_settings,
                                    const struct tide_cluster_map *map)
{
    if (!cluster_settings->owned)
        return true;
    if (memcmp(cluster_settings->cluster_id, map->cluster_id,
               sizeof(cluster_settings->cluster_id)) == 0 &&
        map->version <= cluster_settings->version)
        return false;
    return cluster_settings->replication != map->replication ||
           cluster_settings->now.has_cold_store != map->has_cold_store ||
           cluster_settings->previous_store_id != map->previous_store_id ||
           !tide_slice_eq(tide_buf_view(&cluster_settings->settings),
                          tide_buf_view(&map->settings));
}

void cluster_settings_apply_map(struct cluster_settings *cluster_settings,
                                const struct tide_cluster_map *map)
{
    struct tide_diag diag = {{0}};
    enum tide_err err;

    pthread_mutex_lock(&cluster_settings->lock);
    if (!cluster_settings->owned || map->shard_count > cluster_settings->routing.shard_count)
        cluster_settings->routing = tide_cluster_map_routing(map, cluster_settings->splits);
    if (has_new_settings_locked(cluster_settings, map)) {
        log_ignored(tide_buf_view(&map->settings));
        err = follow_locked(cluster_settings, map, &diag);
        if (err == TIDE_OK)
            log_mismatches_locked(cluster_settings);
        else
            tide_log(TIDE_LOG_ERROR, "tidemark",
                     "failed to apply the cluster settings; keeping the previous ones", "error=%s",
                     diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&cluster_settings->lock);
}

int64_t cluster_settings_bucket_age_ms(struct cluster_settings *cluster_settings)
{
    const struct tide_config *now = &cluster_settings->now;
    int64_t age_ms = INT64_MAX;

    pthread_mutex_lock(&cluster_settings->lock);
    if (tide_objects_url_is_bucket(tide_config_store(now).url))
        age_ms = tide_max_i64(tide_config_store(now).keep_ms,
                              now->blocks_flush_delay_ms + MEAN_FLUSH_WAIT_MS);
    pthread_mutex_unlock(&cluster_settings->lock);
    return age_ms;
}

void cluster_settings_ingester_set(struct cluster_settings *cluster_settings,
                                   struct tide_ingester *ingester)
{
    pthread_mutex_lock(&cluster_settings->reload_lock);
    pthread_mutex_lock(&cluster_settings->lock);
    cluster_settings->ingester = ingester;
    if (ingester != NULL && !cluster_settings->own->in_cluster) {
        const struct tide_push_sink *sink = tide_ingester_sink(ingester);

        /* An attached store has its own number of shards. */
        cluster_settings->routing = sink->routing(sink->context);
    } else if (!cluster_settings->own->in_cluster) { /* The splits are freed with the ingester. */
        cluster_settings->routing = tide_routing_initial(cluster_settings->routing.initial_count);
    }
    if (ingester != NULL && cluster_settings->owned) {
        /* The settings may have changed while the ingester was opened. */
        const struct tide_ingester_options options =
            process_ingester_options(&cluster_settings->now, NULL);

        if (tide_ingester_settings_set(ingester, &options) != TIDE_OK)
            tide_log(TIDE_LOG_ERROR, "tidemark",
                     "failed to apply the cluster settings; keeping the previous ones", "error=%s",
                     tide_err_text(TIDE_ERR_NO_MEMORY));
    }
    pthread_mutex_unlock(&cluster_settings->lock);
    if (ingester != NULL && !cluster_settings->own->in_cluster)
        locations_update(cluster_settings, cluster_settings->own, STORE_REOPEN);
    pthread_mutex_unlock(&cluster_settings->reload_lock);
}

enum tide_err cluster_settings_reload(struct cluster_settings *cluster_settings,
                                      struct tide_config *next)
{
    enum tide_err err = TIDE_OK;
    bool other_store = false;

    pthread_mutex_lock(&cluster_settings->reload_lock);
    cluster_settings->retry_ms = cluster_settings->tries = 0;
    pthread_mutex_lock(&cluster_settings->lock);
    tide_buf_deinit(&cluster_settings->given);
    cluster_settings->given = next->cluster_settings_given;
    next->cluster_settings_given = (struct tide_buf){0};
    if (cluster_settings->own->in_cluster) {
        err = reload_read_only_locked(cluster_settings, next->blocks_read_only);
        log_mismatches_locked(cluster_settings);
        tide_config_deinit(next);
    } else {
        other_store = !same_store(&cluster_settings->now, next);
        err = take_locked(cluster_settings, next);
    }
    pthread_mutex_unlock(&cluster_settings->lock);
    if (err == TIDE_OK && !cluster_settings->own->in_cluster)
        locations_update(cluster_settings, &cluster_settings->now,
                         other_store ? STORE_REOPEN : STORE_FOLLOW);
    pthread_mutex_unlock(&cluster_settings->reload_lock);
    return err;
}

/* ---- Accessors ---- */

struct tide_objects *cluster_settings_objects(const struct cluster_settings *cluster_settings)
{
    return cluster_settings->objects;
}

bool cluster_settings_ingesters_compact(const struct cluster_settings *cluster_settings)
{
    return tide_objects_is_peerstore(cluster_settings->objects) ||
           tide_objects_keep_ms(cluster_settings->objects) > 0;
}

struct tide_limits *cluster_settings_limits(const struct cluster_settings *cluster_settings)
{
    return cluster_settings->limits;
}

uint64_t cluster_settings_tenant_bytes_max(void *context, struct tide_slice tenant,
                                           enum tide_signal_id signal)
{
    struct cluster_settings *cluster_settings = context;
    uint64_t bytes_max;

    pthread_mutex_lock(&cluster_settings->lock);
    bytes_max = tide_retention_of(cluster_settings->now.tenants, cluster_settings->now.tenant_count,
                                  &cluster_settings->now.retention, tenant)
                    ->of[signal]
                    .bytes_max;
    if (cluster_settings->routing.shard_count > 0) {
        uint32_t shards[TIDE_SHARDS_MAX];

        /* All shards may drop a block at once, and one with few keys may have most of the data. */
        bytes_max /= tide_routing_tenant_shards(&cluster_settings->routing,
                                                tide_tenant_hash(tenant), shards);
    }
    pthread_mutex_unlock(&cluster_settings->lock);
    return bytes_max;
}

struct tide_signal_retention cluster_settings_retention(struct cluster_settings *cluster_settings,
                                                        struct tide_slice tenant)
{
    const struct tide_config *now = &cluster_settings->now;
    struct tide_signal_retention retention;

    pthread_mutex_lock(&cluster_settings->lock);
    retention = tide_retention_of(now->tenants, now->tenant_count, &now->retention, tenant)
                    ->of[TIDE_SIGNAL_METRICS];
    pthread_mutex_unlock(&cluster_settings->lock);
    return retention;
}

struct tide_write_window cluster_settings_write_window(void *context, struct tide_slice tenant,
                                                       enum tide_signal_id signal)
{
    struct cluster_settings *cluster_settings = context;
    const struct tide_config *now = &cluster_settings->now;
    struct tide_write_window window;

    pthread_mutex_lock(&cluster_settings->lock);
    window.age_ms_max = tide_retention_of(now->tenants, now->tenant_count, &now->retention, tenant)
                            ->of[signal]
                            .time_ms;
    window.future_skew_ms_max = now->future_skew_ms_max;
    pthread_mutex_unlock(&cluster_settings->lock);
    return window;
}

int64_t cluster_settings_oldest_visible_exemplar(void *context, struct tide_slice tenant)
{
    const int64_t age_ms =
        cluster_settings_write_window(context, tenant, TIDE_SIGNAL_TRACES).age_ms_max;

    return age_ms == 0 ? INT64_MIN : tide_clock_wall_ms() - age_ms;
}

int64_t cluster_settings_oldest_exemplar(void *context, struct tide_slice tenant)
{
    struct cluster_settings *cluster_settings = context;
    const int64_t oldest_ms = cluster_settings_oldest_visible_exemplar(context, tenant);
    bool is_settled;

    pthread_mutex_lock(&cluster_settings->lock);
    is_settled = tide_clock_mono_ms() - cluster_settings->now_since_ms >= EXEMPLAR_GRACE_MS;
    pthread_mutex_unlock(&cluster_settings->lock);
    return is_settled ? oldest_ms : INT64_MIN;
}

bool cluster_settings_downsamples(void *context)
{
    struct cluster_settings *cluster_settings = context;
    bool downsamples;

    pthread_mutex_lock(&cluster_settings->lock);
    downsamples = cluster_settings->now.blocks_downsample;
    pthread_mutex_unlock(&cluster_settings->lock);
    return downsamples;
}

bool cluster_settings_downsamples_hourly_only(void *context)
{
    struct cluster_settings *cluster_settings = context;
    bool is_hourly_only;

    pthread_mutex_lock(&cluster_settings->lock);
    is_hourly_only = cluster_settings->now.blocks_downsample_hourly_only;
    pthread_mutex_unlock(&cluster_settings->lock);
    return is_hourly_only;
}

enum tide_err cluster_settings_config(struct cluster_settings *cluster_settings,
                                      struct tide_config *out, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&cluster_settings->lock);
    err = config_with_locked(cluster_settings,
                             tide_buf_view(cluster_settings->owned
                                               ? &cluster_settings->settings
                                               : &cluster_settings->own->cluster_settings),
                             out, diag);
    pthread_mutex_unlock(&cluster_settings->lock);
    return err;
}

static void copy_text(char *to, size_t size, const char *text)
{
    snprintf(to, size, "%s", text != NULL ? text : "");
}

static void copy_store(const struct tide_config *config, struct cluster_settings_stores *out)
{
    const struct tide_objects_options store = tide_config_store(config);

    copy_text(out->url, sizeof(out->url), store.url);
    copy_text(out->endpoint, sizeof(out->endpoint), store.endpoint);
}

/* Sets the store of a single process, which keeps its previous one if it cannot use that of
 * the configuration. */
static enum tide_err copy_standalone_store(struct cluster_settings *cluster_settings,
                                           struct cluster_settings_stores *out,
                                           struct tide_diag *diag)
{
    const struct store_locations *locations = &cluster_settings->locations;
    struct tide_config there;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&cluster_settings->locations_lock);
    out->is_migrating = locations->previous.len > 0;
    if (locations->store.len > 0) {
        err = tide_config_with_settings(cluster_settings->own, tide_buf_view(&locations->store),
                                        &there, diag);
        if (err == TIDE_OK) {
            copy_store(&there, out);
            tide_config_deinit(&there);
        }
    }
    pthread_mutex_unlock(&cluster_settings->locations_lock);
    return err;
}

enum tide_err cluster_settings_stores(struct cluster_settings *cluster_settings,
                                      struct cluster_settings_stores *out, struct tide_diag *diag)
{
    const struct tide_config *now = &cluster_settings->now;
    const bool in_cluster = cluster_settings->own->in_cluster;

    memset(out, 0, sizeof(*out));
    pthread_mutex_lock(&cluster_settings->lock);
    out->is_read_only = now->blocks_read_only;
    if (in_cluster) {
        copy_store(now, out);
        out->is_migrating = cluster_settings->previous_store_id != 0;
    }
    pthread_mutex_unlock(&cluster_settings->lock);
    return in_cluster ? TIDE_OK : copy_standalone_store(cluster_settings, out, diag);
}

/* Returns the shortest time for which a selector keeps samples, or 0 if none limits it. A selector
 * that extends the retention raises the tenant's own time, and the configured one becomes that of
 * further selectors. So the tenant's time alone says nothing about most of its series. */
static int64_t shortest_selector_ms(const struct tide_selectors *selectors)
{
    int64_t shortest_ms = 0;

    for (size_t i = 0; i < selectors->count; i++) {
        const struct tide_selector_retention *selector = &selectors->list[i];

        if (selector->signal == TIDE_SIGNAL_METRICS &&
            (shortest_ms == 0 || selector->time_ms < shortest_ms))
            shortest_ms = selector->time_ms;
    }
    return shortest_ms;
}

static void write_retention(struct tide_slice tenant, const struct tide_retention *retention,
                            const struct tide_selectors *selectors, struct tide_json *json)
{
    tide_json_object_begin(json);
    tide_json_field_string(json, "tenant", tenant);
    tide_json_field_i64(json, "timeMs", retention->of[TIDE_SIGNAL_METRICS].time_ms);
    tide_json_field_i64(json, "selectorTimeMs", shortest_selector_ms(selectors));
    tide_json_field_u64(json, "bytes", retention->of[TIDE_SIGNAL_METRICS].bytes_max);
    tide_json_object_end(json);
}

void cluster_settings_write_limits(struct cluster_settings *cluster_settings,
                                   struct tide_json *json)
{
    const struct tide_config *now = &cluster_settings->now;

    pthread_mutex_lock(&cluster_settings->lock);
    tide_json_field_i64(json, "deletionDelayMs", now->blocks_deletion_delay_ms);
    tide_json_field_u64(json, "seriesLimit", now->defaults.limits.shard.series_max);
    tide_json_field_array(json, "retentions");
    write_retention(TIDE_SLICE(""), &now->retention, &now->selectors, json);
    for (size_t i = 0; i < now->tenant_count; i++)
        if (!tide_slice_eq(now->tenants[i].tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
            write_retention(now->tenants[i].tenant, &now->tenants[i].retention,
                            &now->tenants[i].selectors, json);
    tide_json_array_end(json);
    pthread_mutex_unlock(&cluster_settings->lock);
}

uint32_t cluster_settings_mismatches(struct cluster_settings *cluster_settings)
{
    uint32_t count;

    pthread_mutex_lock(&cluster_settings->lock);
    count = cluster_settings->differing;
    pthread_mutex_unlock(&cluster_settings->lock);
    return count;
}

/* ---- Lifecycle ---- */

enum tide_err cluster_settings_new(const struct tide_config *own, struct cluster_settings **out)
{
    struct cluster_settings *cluster_settings = tide_mem_new(sizeof(*cluster_settings));
    enum tide_err err = cluster_settings == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : tide_objects_migration(&cluster_settings->objects);

    if (err != TIDE_OK) {
        tide_mem_free(cluster_settings);
        return err;
    }
    pthread_mutex_init(&cluster_settings->lock, NULL);
    pthread_mutex_init(&cluster_settings->reload_lock, NULL);
    pthread_mutex_init(&cluster_settings->locations_lock, NULL);
    cluster_settings->own = own;
    cluster_settings->now = *own;
    cluster_settings->is_file_read_only = own->in_cluster && own->blocks_read_only;
    cluster_settings->now_since_ms = tide_clock_mono_ms();
    cluster_settings->routing = tide_routing_initial(own->shards);
    tide_buf_slice(&cluster_settings->given, tide_buf_view(&own->cluster_settings_given));
    err = tide_buf_ok(&cluster_settings->given);
    if (err == TIDE_OK)
        err = tide_limits_new(&cluster_settings->limits);
    if (err == TIDE_OK)
        err = cache_open(cluster_settings->objects, own);
    if (err == TIDE_OK && own->in_cluster)
        err = tide_split_table_new(&cluster_settings->splits);
    if (err == TIDE_OK && !own->in_cluster)
        err = tide_limits_set(cluster_settings->limits, &own->limits);
    if (own->in_cluster)
        tide_metric_register(&differing);
    if (err == TIDE_OK)
        *out = cluster_settings;
    else
        cluster_settings_free(cluster_settings);
    return err;
}

void cluster_settings_free(struct cluster_settings *cluster_settings)
{
    if (cluster_settings == NULL)
        return;
    if (cluster_settings->owned)
        tide_config_deinit(&cluster_settings->now);
    tide_buf_deinit(&cluster_settings->given);
    tide_buf_deinit(&cluster_settings->settings);
    tide_buf_deinit(&cluster_settings->previous_store);
    store_locations_deinit(&cluster_settings->locations);
    tide_objects_close(cluster_settings->objects);
    tide_limits_free(cluster_settings->limits);
    tide_split_table_free(cluster_settings->splits);
    pthread_mutex_destroy(&cluster_settings->lock);
    pthread_mutex_destroy(&cluster_settings->reload_lock);
    pthread_mutex_destroy(&cluster_settings->locations_lock);
    tide_mem_free(cluster_settings);
}
