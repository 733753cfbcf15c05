#include "cluster_settings.h"

#include "process.h"
#include "store_standalone.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/migration.h"

#include <pthread.h>
#include <stdio.h>

TIDE_GAUGE(differing, "tide_cluster_settings_differing", "",
           "Keys whose value in the configuration of this process differs from the cluster's.");

struct common {
    const struct config *own; /* The configuration at the start of the process. */
    struct tide_objects *objects;
    struct tide_limits *limits;

    pthread_mutex_t places_lock; /* Guards the next two fields, which a cluster does not need. */
    struct store_places places;
    uint64_t changes; /* How often there was a former store. */

    pthread_mutex_t lock;  /* Guards the rest. The ingester's and the store's are taken under it. */
    struct config now;     /* Its shared settings apply. */
    bool owned;            /* now is ours to free; else it is own. */
    struct tide_buf given; /* The shared settings that the configuration gives, as last read. */
    struct tide_buf settings; /* The cluster's settings. */
    uint8_t cluster_id[16];
    uint64_t version;     /* Version of the cluster map that the settings are from. */
    uint64_t former_mark; /* As in the map. */
    uint32_t shards, replication;
    uint32_t differing; /* Settings of given that differ from the cluster's. */
    struct tide_ingester *ingester;
};

/* ---- Where blocks are ---- */

static bool same_text(const char *a, const char *b)
{
    return a == b || (a != NULL && b != NULL && strcmp(a, b) == 0);
}

static bool same_store(const struct config *a, const struct config *b)
{
    return same_text(a->blocks_store, b->blocks_store) &&
           same_text(a->s3.endpoint, b->s3.endpoint) && same_text(a->s3.region, b->s3.region) &&
           a->s3.path_style == b->s3.path_style && same_text(a->s3.access_key, b->s3.access_key) &&
           same_text(a->s3.secret_key, b->s3.secret_key);
}

/* Uses the store of c, and the former store in the settings former_store; former_mark is 0 if there
 * is none. own may have the keys of both. */
static enum tide_err store_set(struct common *common, const struct config *own,
                               const struct config *c, struct tide_slice former_store,
                               uint64_t former_mark, struct tide_diag *diag)
{
    const struct tide_objects_options newest = config_store(c);
    struct tide_objects_options former = {.url = NULL};
    struct config before;
    enum tide_err err;

    if (former_mark == 0)
        return tide_objects_pair_set(common->objects, &newest, &former, 0);
    err = config_go_by(own, former_store, &before, diag);
    if (err != TIDE_OK)
        return err;
    former = config_store(&before);
    err = tide_objects_pair_set(common->objects, &newest, &former, former_mark);
    config_deinit(&before);
    return err;
}

/* ---- Without a cluster ---- */

/* Uses the stores in places. Their marks are equal, since no other process can write to the former
 * one. So a new number names each change. */
static enum tide_err places_use_locked(struct common *common, const struct config *config,
                                       struct tide_diag *diag)
{
    const struct tide_slice former = tide_buf_view(&common->places.former);
    const struct tide_objects_options none = {.url = NULL};
    struct config there;
    enum tide_err err;

    if (common->places.store.len == 0)
        return tide_objects_pair_set(common->objects, &none, &none, 0);
    err = config_go_by(config, tide_buf_view(&common->places.store), &there, diag);
    if (err != TIDE_OK)
        return err;
    common->changes += former.len > 0;
    err = store_set(common, config, &there, former, former.len > 0 ? common->changes : 0, diag);
    config_deinit(&there);
    return err;
}

static bool same_places(const struct store_places *a, const struct store_places *b)
{
    return tide_slice_eq(tide_buf_view(&a->store), tide_buf_view(&b->store)) &&
           tide_slice_eq(tide_buf_view(&a->former), tide_buf_view(&b->former));
}

/* Follows the store in config. If it cannot be used, the last one stays in use. reopen: the stores
 * are set even if their addresses have not changed. */
static void places_follow(struct common *common, const struct config *config, bool reopen)
{
    struct store_places next = {{0}, {0}};
    struct tide_diag diag = {{0}};
    uint64_t mark = 0;
    enum tide_err err = tide_ingester_store_mark(common->ingester, &mark, &diag), use_err = TIDE_OK;

    pthread_mutex_lock(&common->places_lock);
    if (err == TIDE_OK)
        err = store_alone_choose(config, tide_ingester_identity_seed(common->ingester), mark, &next,
                                 &diag);
    reopen = reopen || !same_places(&common->places, &next);
    store_places_deinit(&common->places);
    common->places = next;
    if (reopen)
        use_err = places_use_locked(common, config, &diag);
    pthread_mutex_unlock(&common->places_lock);
    err = err == TIDE_OK ? use_err : err;
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "tidemark",
                 "cannot change the store of blocks, using the last one", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

void common_store_copied(void *context, uint64_t mark)
{
    const struct tide_objects_options none = {.url = NULL};
    struct common *common = context;
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&common->places_lock);
    if (mark == common->changes && common->places.former.len > 0) {
        err = store_alone_copied(common->own->data_dir, &common->places, &diag);
        if (err == TIDE_OK)
            err = tide_objects_pair_set(common->objects, NULL, &none, 0);
        if (err == TIDE_OK)
            tide_log(TIDE_LOG_INFO, "tidemark",
                     "the change of the store of blocks is complete: the former store is no longer "
                     "used",
                     "data_dir=%s", common->own->data_dir);
    }
    pthread_mutex_unlock(&common->places_lock);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "tidemark", "cannot forget the former store, trying again later",
                 "error=%s", diag.text[0] != '\0' ? diag.text : tide_err_text(err));
}

/* ---- Differences ---- */

/* Returns the cluster's value of a key. room holds a number. */
static struct tide_slice value_there(const struct common *common, struct tide_slice key,
                                     char room[16])
{
    const struct tide_slice unset = TIDE_SLICE("unset");
    struct tide_slice value;

    if (!tide_slice_eq(key, TIDE_SLICE("shards")) &&
        !tide_slice_eq(key, TIDE_SLICE("cluster.replication"))) {
        value = tide_settings_get(tide_buf_view(&common->settings), key);
        return value.ptr == NULL ? unset : value;
    }
    snprintf(room, 16, "%u", key.ptr[0] == 's' ? common->shards : common->replication);
    return tide_slice_str(room);
}

/* Returns how many settings differ. A key that the configuration does not give cannot differ. */
static uint32_t differences_locked(const struct common *common, struct tide_buf *out)
{
    struct tide_slice given = tide_buf_view(&common->given);
    struct tide_setting here;
    uint32_t count = 0;
    char room[16];

    if (!common->own->in_cluster || !common->owned)
        return 0;
    while (tide_settings_next(&given, &here)) {
        const struct tide_slice there = value_there(common, here.key, room);

        if (tide_slice_eq(here.value, there))
            continue;
        tide_buf_printf(out, "%s%.*s is %.*s here and %.*s in the cluster", count > 0 ? "; " : "",
                        TIDE_SLICE_ARGS(here.key), TIDE_SLICE_ARGS(here.value),
                        TIDE_SLICE_ARGS(there));
        count++;
    }
    return count;
}

static void tell_differences_locked(struct common *common)
{
    struct tide_buf text = {0};
    const uint32_t count = differences_locked(common, &text);

    common->differing = count;
    tide_metric_set(&differing, count);
    if (count > 0)
        tide_log(TIDE_LOG_WARN, "tidemark",
                 "the configuration of this process differs from the cluster's, which applies",
                 "keys=%u differences=%.*s change_by=tidemark cluster set", count,
                 TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
}

/* ---- Following ---- */

/* Applies the retention and limits of next and takes ownership of it. */
static enum tide_err take_locked(struct common *common, struct config *next)
{
    const struct tide_ingester_options options = process_ingester_options(next, NULL);
    enum tide_err err = tide_limits_set(common->limits, &next->limits);

    if (err == TIDE_OK && common->ingester != NULL)
        err = tide_ingester_rules_set(common->ingester, &options);
    if (err != TIDE_OK) {
        config_deinit(next);
        return err;
    }
    if (common->owned)
        config_deinit(&common->now);
    common->now = *next;
    common->owned = true;
    return TIDE_OK;
}

static enum tide_err follow_locked(struct common *common, const struct tide_cluster_map *map,
                                   struct tide_diag *diag)
{
    struct tide_buf settings = {0};
    struct config next;
    enum tide_err err;

    tide_buf_slice(&settings, tide_buf_view(&map->settings));
    err = tide_buf_ok(&settings);
    if (err == TIDE_OK)
        err = config_go_by(common->own, tide_buf_view(&settings), &next, diag);
    if (err == TIDE_OK && (!common->owned || common->former_mark != map->former_mark ||
                           !same_store(&common->now, &next))) {
        err = store_set(common, common->own, &next, tide_buf_view(&map->former_store),
                        map->former_mark, diag);
        if (err != TIDE_OK)
            config_deinit(&next);
    }
    if (err == TIDE_OK)
        err = take_locked(common, &next);
    if (err != TIDE_OK) {
        tide_buf_deinit(&settings);
        return err;
    }
    tide_buf_deinit(&common->settings);
    common->settings = settings;
    memcpy(common->cluster_id, map->cluster_id, sizeof(common->cluster_id));
    common->version = map->version;
    common->former_mark = map->former_mark;
    common->shards = map->shard_count;
    common->replication = map->replication;
    return TIDE_OK;
}

/* Returns whether map has new settings. Several threads bring maps: an older one may come last. */
static bool is_news_locked(const struct common *common, const struct tide_cluster_map *map)
{
    if (!common->owned)
        return true;
    if (memcmp(common->cluster_id, map->cluster_id, sizeof(common->cluster_id)) == 0 &&
        map->version <= common->version)
        return false;
    return common->replication != map->replication || common->former_mark != map->former_mark ||
           !tide_slice_eq(tide_buf_view(&common->settings), tide_buf_view(&map->settings));
}

void common_follow(struct common *common, const struct tide_cluster_map *map)
{
    struct tide_diag diag = {{0}};
    enum tide_err err;

    pthread_mutex_lock(&common->lock);
    if (is_news_locked(common, map)) {
        err = follow_locked(common, map, &diag);
        if (err == TIDE_OK)
            tell_differences_locked(common);
        else
            tide_log(TIDE_LOG_ERROR, "tidemark",
                     "cannot apply the settings of the cluster, keeping the last ones", "error=%s",
                     diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    }
    pthread_mutex_unlock(&common->lock);
}

void common_ingester_set(struct common *common, struct tide_ingester *ingester)
{
    pthread_mutex_lock(&common->lock);
    common->ingester = ingester;
    if (ingester != NULL && common->owned) {
        /* The settings may have changed while the ingester was opened. */
        const struct tide_ingester_options options = process_ingester_options(&common->now, NULL);

        if (tide_ingester_rules_set(ingester, &options) != TIDE_OK)
            tide_log(TIDE_LOG_ERROR, "tidemark",
                     "cannot apply the settings of the cluster, keeping the last ones", "error=%s",
                     tide_err_text(TIDE_ERR_NO_MEMORY));
    }
    pthread_mutex_unlock(&common->lock);
    if (ingester != NULL && !common->own->in_cluster)
        places_follow(common, common->own, true);
}

enum tide_err common_reload(struct common *common, struct config *next)
{
    enum tide_err err = TIDE_OK;
    bool other_store = false;

    pthread_mutex_lock(&common->lock);
    tide_buf_deinit(&common->given);
    common->given = next->common_given;
    next->common_given = (struct tide_buf){0};
    if (common->own->in_cluster) {
        tell_differences_locked(common);
        config_deinit(next);
    } else {
        other_store = !same_store(&common->now, next);
        err = take_locked(common, next);
    }
    pthread_mutex_unlock(&common->lock);
    if (err == TIDE_OK && !common->own->in_cluster)
        places_follow(common, &common->now, other_store); /* Only a reload changes now. */
    return err;
}

/* ---- Looking ---- */

struct tide_objects *common_objects(const struct common *common)
{
    return common->objects;
}

struct tide_limits *common_limits(const struct common *common)
{
    return common->limits;
}

uint64_t common_tenant_bytes_max(void *context, struct tide_slice tenant)
{
    struct common *common = context;
    uint64_t bytes_max;

    pthread_mutex_lock(&common->lock);
    bytes_max = tide_retention_of(common->now.tenants, common->now.tenant_count,
                                  common->now.retention, tenant)
                    .bytes_max;
    if (common->shards > 0)
        bytes_max /= common->shards;
    pthread_mutex_unlock(&common->lock);
    return bytes_max;
}

bool common_downsamples(void *context)
{
    struct common *common = context;
    bool downsamples;

    pthread_mutex_lock(&common->lock);
    downsamples = common->now.blocks_downsample;
    pthread_mutex_unlock(&common->lock);
    return downsamples;
}

enum tide_err common_config(struct common *common, struct config *out, struct tide_diag *diag)
{
    enum tide_err err;

    pthread_mutex_lock(&common->lock);
    err = config_go_by(common->own,
                       tide_buf_view(common->owned ? &common->settings : &common->own->common), out,
                       diag);
    pthread_mutex_unlock(&common->lock);
    return err;
}

uint32_t common_differing(struct common *common)
{
    uint32_t count;

    pthread_mutex_lock(&common->lock);
    count = common->differing;
    pthread_mutex_unlock(&common->lock);
    return count;
}

/* ---- Life ---- */

enum tide_err common_new(const struct config *own, struct common **out)
{
    struct common *common = tide_mem_new(sizeof(*common));
    enum tide_err err = common == NULL ? TIDE_ERR_NO_MEMORY : tide_objects_pair(&common->objects);

    if (err != TIDE_OK) {
        tide_mem_free(common);
        return err;
    }
    pthread_mutex_init(&common->lock, NULL);
    pthread_mutex_init(&common->places_lock, NULL);
    common->own = own;
    common->now = *own;
    common->shards = own->shards;
    tide_buf_slice(&common->given, tide_buf_view(&own->common_given));
    err = tide_buf_ok(&common->given);
    if (err == TIDE_OK)
        err = tide_limits_new(&common->limits);
    if (err == TIDE_OK && !own->in_cluster)
        err = tide_limits_set(common->limits, &own->limits);
    if (own->in_cluster)
        tide_metric_register(&differing);
    if (err == TIDE_OK)
        *out = common;
    else
        common_free(common);
    return err;
}

void common_free(struct common *common)
{
    if (common == NULL)
        return;
    if (common->owned)
        config_deinit(&common->now);
    tide_buf_deinit(&common->given);
    tide_buf_deinit(&common->settings);
    store_places_deinit(&common->places);
    tide_objects_close(common->objects);
    tide_limits_free(common->limits);
    pthread_mutex_destroy(&common->lock);
    pthread_mutex_destroy(&common->places_lock);
    tide_mem_free(common);
}
