/* Tells the folders above about the cluster map, and about the replicas on this node. */
#include "replica_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"

#include "cluster.pb-c.h"

const size_t tide__replica_part_bytes = sizeof(struct replica_part);

uint64_t tide__map_version(const struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;
    uint64_t version;

    pthread_mutex_lock(&replicas->lock);
    version = replicas->map_version;
    pthread_mutex_unlock(&replicas->lock);
    return version;
}

bool tide__map_is_splitting(const struct tide_ingester *ingester, uint32_t shard)
{
    struct replicas *replicas = ingester->replicas;
    bool is_splitting;

    pthread_mutex_lock(&replicas->lock);
    is_splitting = replicas->map != NULL && tide_cluster_map_is_splitting(replicas->map, shard);
    pthread_mutex_unlock(&replicas->lock);
    return is_splitting;
}

void tide__map_settings_write(const struct tide_ingester *ingester, struct tide_buf *out)
{
    struct replicas *replicas = ingester->replicas;

    pthread_mutex_lock(&replicas->lock);
    if (replicas->map != NULL)
        tide_buf_slice(out, tide_buf_view(&replicas->map->settings));
    pthread_mutex_unlock(&replicas->lock);
}

uint64_t tide__lost_replica(const struct tide_ingester *ingester, uint32_t shard)
{
    struct replicas *replicas = ingester->replicas;
    uint64_t replica;

    pthread_mutex_lock(&replicas->lock);
    replica = tide__slot_lost(&replicas->slots[shard]);
    pthread_mutex_unlock(&replicas->lock);
    return replica;
}

bool tide__replicas_have_changed(struct tide_ingester *ingester)
{
    struct replicas *replicas = ingester->replicas;
    const uint64_t before = replicas->reported;
    bool any = false;

    tide__dirty_begin(&replicas->report_dirty);
    pthread_mutex_lock(&replicas->lock);
    pthread_rwlock_rdlock(&ingester->shards_lock);
    replicas->reported = ingester->shards_version;
    for (uint32_t i = 0; i < atomic_load(&ingester->shard_count); i++) {
        uint64_t lost;

        if (ingester->shards[i] != NULL) {
            any = tide__dirty_check(&replicas->report_dirty, ingester, i) || any;
            continue;
        }
        lost = tide__slot_lost(&replicas->slots[i]);
        replicas->reported =
            tide_hash64((struct tide_slice){(const uint8_t *)&lost, 8}, replicas->reported);
    }
    pthread_rwlock_unlock(&ingester->shards_lock);
    pthread_mutex_unlock(&replicas->lock);
    return any || replicas->reported != before;
}

void tide__split_request(struct tide_ingester *ingester, uint32_t child, struct tide_split split)
{
    struct tide_shard *parent = tide__shard_use(ingester, split.parent);

    if (parent == NULL)
        return;
    parent->replica_part->store_split_position = split.position;
    parent->replica_part->store_split_shard = child;
    tide__shard_changed(parent);
    tide__shard_release(parent);
}

void tide__replica_report_splits(const struct tide_shard *shard, Cluster__ShardReport *out)
{
    const struct replica_part *part = shard->replica_part;

    out->prepared_split = part->prepared_split;
    out->failed_split = part->failed_split;
    out->split_backoff = tide_clock_mono_ms() < part->split_after_ms;
    if (tide__stores_are_read_only(shard->ingester)) {
        out->store_split_shard = part->store_split_shard;
        out->store_split_position = part->store_split_position;
    }
}
