/* Decides which shard is split, and begins and ends the split in the cluster map. The leader of the
 * shard does the rest (docs/design/cluster.md). */
#include "tide/cluster/placement.h"

#include "map_private.h"
#include "placement_private.h"

#include "tide/base/assert.h"
#include "tide/raft/node.h"

#include <math.h>

/* A shard is split when its heads take more than one part in so many of the memory limit of a node.
 * A split needs room for two more copies, which is an eighth of the limit. A node still has that
 * when it begins to refuse new series, at 85 %. */
#define SHARDS_PER_MEMORY_LIMIT 16
/* Smaller shards are not split for their memory. It would then be that of their samples, as during
 * a backfill, and shards are never merged. */
#define MEMORY_SERIES_MIN 500000.0
/* Each new series takes a reference for ever, and a tenant has 2^31 of them in a shard. From this
 * one on, the shard is split down to a size at which the others last over four years even if all
 * series are replaced each day (docs/design/series-memory.md). */
#define SCARCE_REFERENCES_FROM 1300000000u
#define SCARCE_REFERENCES_SERIES_MAX 500000.0
/* In a bucket, a shard with fewer blocks is not split for their size. Blocks of logs and traces
 * have at most 256 MiB, so they reach this number before TIDE_PLACEMENT_SHARD_BYTES_MAX. */
#define BUCKET_BLOCKS_MIN 8192u
/* Smaller shards are not split to fill more nodes: each shard costs log entries and blocks. */
#define SPREAD_SERIES_MIN 4000u
#define SPREAD_BYTES_PER_SECOND_MIN (UINT64_C(1) << 20)
/* Load moves among shards, and they are never merged. So filling nodes ends at this many shards for
 * each of them. */
#define SPREAD_SHARDS_PER_NODE_MAX 4u
/* By how much a shard may exceed the share of one node. Shards of equal size differ a little. */
#define SPREAD_TOLERANCE 1.15
/* A fifth of what a catalog can hold. Checkpoints and compactors go through all blocks. */
#define BLOCKS_MAX 20000u
/* A tenant is not cut by size where its keys are this many times as dense as on average. */
#define SKEW_MAX 6

/* The reports of the nodes that are alive. */
struct reports {
    const struct tide_cluster_map *map;
    const struct tide_placement_node *nodes;
    uint32_t count;
};

static const Cluster__Report *report_of(const struct reports *reports, uint64_t replica)
{
    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->nodes[i].id == TIDE_RAFT_NODE_OF(replica) && reports->nodes[i].alive)
            return reports->nodes[i].report;
    return NULL;
}

/* Returns the report of the leader of a shard, or NULL. */
static const Cluster__ShardReport *leader_of(const struct reports *reports, uint32_t number)
{
    const struct tide_cluster_shard *shard = &reports->map->shards[number];
    const Cluster__ShardReport *leader = NULL;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const Cluster__ShardReport *one =
            tide_report_find_shard(report_of(reports, shard->replicas[i].id), number);

        if (one != NULL && one->leads && (leader == NULL || one->term > leader->term))
            leader = one;
    }
    return leader;
}

/* Replicas do not move during a split, so one begins only if nothing is likely to hold it
 * up. Returns why a shard cannot be split now, or NULL. */
static const char *obstacle(const struct reports *reports, uint32_t number)
{
    const struct tide_cluster_map *map = reports->map;
    const struct tide_cluster_shard *shard = &map->shards[number];
    const Cluster__ShardReport *leader = leader_of(reports, number);

    if (map->format.level < TIDE_FORMAT_WRITABLE_MIN)
        return "the format level of the cluster is too low";
    if (map->is_splitting || map->planned_split != 0)
        return "another split is under way";
    if (map->previous_store_id != 0)
        return "the object store is being changed";
    if (leader == NULL)
        return "it has no leader";
    if (!leader->settled || leader->n_members != shard->replica_count)
        return "its replicas are changing";
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        const Cluster__Report *node = report_of(reports, replica->id);
        const Cluster__ShardReport *own = tide_report_find_shard(node, number);

        if (replica->state != TIDE_REPLICA_VOTER || replica->replaced)
            return "its replicas are changing";
        if (own == NULL || own->lost || own->stopped || own->fetching)
            return "one of its replicas is unavailable";
        if (node->write_failure[0] != 0 || node->store_failure[0] != 0)
            return "one of its nodes cannot write";
        /* A slow network may last, and its replicas are not replaced. */
        if (node->fault[0] != 0 &&
            strcmp(node->fault, tide_raft_fault_name(TIDE_RAFT_FAULT_NETWORK_SLOW)) != 0)
            return "one of its nodes is unhealthy";
        if (own->too_large_to_split)
            return "one of its nodes lacks the memory or disk space for two more copies of it";
        /* A block that is lost for good does not count, so it holds up no split. */
        if (own->blocks != CLUSTER__SHARD_REPORT__BLOCKS__COMPLETE)
            return "blocks are missing on one of its nodes";
        /* An older report may describe the shard before its last split. */
        if (own == leader && node->map_version != map->version)
            return "its leader has not reported on the current cluster map yet";
    }
    return NULL;
}

/* Gets the range of a shard. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err range_of(const struct tide_cluster_map *map, uint32_t shard,
                              struct tide_shard_range *out)
{
    struct tide_split_table *table;
    const enum tide_err err = tide_split_table_new(&table);

    if (err == TIDE_OK) {
        const struct tide_routing routing = tide_cluster_map_routing(map, table);

        *out = tide_routing_range(&routing, shard);
    }
    tide_split_table_free(table);
    return err;
}

/* The new shard begins on the nodes of its parent, which have its data. */
static void child_init(struct tide_cluster_map *map, struct tide_split split)
{
    const struct tide_cluster_shard *parent = &map->shards[split.parent];
    struct tide_cluster_shard *child = &map->shards[map->shard_count++];

    child->split = split;
    child->copyset = parent->copyset;
    child->replica_count = child->initial_count = parent->replica_count;
    for (uint32_t i = 0; i < parent->replica_count; i++) {
        child->initial[i] =
            TIDE_RAFT_REPLICA(TIDE_RAFT_NODE_OF(parent->replicas[i].id), map->next_replica++);
        child->replicas[i] =
            (struct tide_cluster_replica){.id = child->initial[i], .state = TIDE_REPLICA_INITIAL};
    }
    map->split_count++;
    map->is_splitting = true;
}

static enum tide_err split_begin(const struct reports *reports, struct tide_split split,
                                 struct tide_cluster_map **out, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = reports->map;
    const uint32_t shard = split.parent;
    struct tide_shard_range range;
    const char *why;
    enum tide_err err;

    if (map->shard_count >= TIDE_SHARDS_MAX ||
        map->next_replica > UINT32_MAX - TIDE_CLUSTER_REPLICAS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "a cluster has at most %u shards",
                             TIDE_SHARDS_MAX);
    why = obstacle(reports, shard);
    if (why != NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "shard %u cannot be split now: %s", shard,
                             why);
    err = range_of(map, shard, &range);
    if (err == TIDE_OK && (split.position <= range.first || split.position > range.last))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the range of shard %u is too small to split",
                             shard);
    if (err == TIDE_OK)
        err = tide__cluster_map_copy_room(map, 0, 1, out);
    if (err != TIDE_OK)
        return err;
    (*out)->version++;
    (*out)->planned_split = (*out)->version;
    (*out)->planned = split;
    return TIDE_OK;
}

/* Returns whether the planned split has failed, or is in the way of something more urgent. */
static bool must_cancel(const struct reports *reports)
{
    const struct tide_cluster_map *map = reports->map;
    const struct tide_cluster_shard *shard = &map->shards[map->planned.parent];

    for (uint32_t i = 0; i < reports->count; i++)
        if (reports->nodes[i].dead &&
            tide_cluster_shard_replica_on(shard, reports->nodes[i].id) != NULL)
            return true;
    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        const struct tide_cluster_node *node =
            tide_cluster_map_node(map, TIDE_RAFT_NODE_OF(replica->id));
        const Cluster__ShardReport *own =
            tide_report_find_shard(report_of(reports, replica->id), map->planned.parent);

        if (replica->state != TIDE_REPLICA_VOTER || node == NULL ||
            node->state == TIDE_NODE_REMOVED ||
            (own != NULL && (own->failed_split == map->planned_split || own->too_large_to_split)))
            return true;
    }
    return map->previous_store_id != 0 ||
           map->next_replica > UINT32_MAX - TIDE_CLUSTER_REPLICAS_MAX;
}

/* Commits the planned split once its leader has prepared it, or cancels it. */
static enum tide_err planned_step(const struct reports *reports, struct tide_cluster_map **out)
{
    const struct tide_cluster_map *map = reports->map;
    const Cluster__ShardReport *leader = leader_of(reports, map->planned.parent);
    const bool cancels = must_cancel(reports);
    enum tide_err err;

    if (!cancels && (leader == NULL || leader->prepared_split != map->planned_split))
        return TIDE_OK;
    err = tide__cluster_map_copy_room(map, 0, 1, out);
    if (err != TIDE_OK)
        return err;
    if (!cancels)
        child_init(*out, map->planned);
    (*out)->planned_split = 0;
    (*out)->version++;
    return TIDE_OK;
}

enum tide_err tide_placement_split(const struct tide_cluster_map *map,
                                   const struct tide_placement_node *nodes, uint32_t node_count,
                                   uint32_t shard, struct tide_cluster_map **out,
                                   struct tide_diag *diag)
{
    const struct reports reports = {map, nodes, node_count};
    const Cluster__ShardReport *leader;

    if (shard >= map->shard_count)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u", shard);
    leader = leader_of(&reports, shard);
    return split_begin(&reports,
                       (struct tide_split){shard, leader == NULL ? 0 : leader->split_position}, out,
                       diag);
}

/* ---- Automatic splits ---- */

double tide_placement_shard_series_max(uint32_t split_series, double memory_limit_bytes,
                                       double series_bytes)
{
    const double fitting = memory_limit_bytes / SHARDS_PER_MEMORY_LIMIT / fmax(series_bytes, 1);

    TIDE_ASSERT(split_series > 0);
    return fmin(split_series, fmax(fitting, MEMORY_SERIES_MIN));
}

/* The sizes from which any shard is split. */
struct thresholds {
    uint32_t split_series;           /* As in the options. */
    double series, bytes_per_second; /* These fill the nodes. */
};

/* Returns the size above which a shard has more than the share of one node. */
static double spread_threshold(double total, uint32_t nodes, double least)
{
    const double share = total / nodes * SPREAD_TOLERANCE;

    return share > least ? share : least;
}

/* A shard is compared with the sum of all. A sum that is too low would split shards for good, while
 * one that is too high only delays that. So a shard whose series were just flushed counts with its
 * peak, and one that has not measured its writes yet holds up all splits by writes. */
static struct thresholds thresholds_of(const struct reports *reports, uint32_t split_series)
{
    const struct tide_cluster_map *map = reports->map;
    struct thresholds out = {split_series, INFINITY, INFINITY};
    double total_series = 0, total_bytes_per_second = 0;
    uint32_t active = 0;
    bool knows_writes = true;

    for (uint32_t i = 0; i < map->node_count; i++)
        active += map->nodes[i].state == TIDE_NODE_ACTIVE;
    if (map->shard_count >= active * SPREAD_SHARDS_PER_NODE_MAX)
        return out;
    for (uint32_t s = 0; s < map->shard_count; s++) {
        const Cluster__ShardReport *leader = leader_of(reports, s);

        if (leader == NULL)
            return out; /* The totals are not known. */
        total_series += fmax((double)leader->series, (double)leader->peak_series);
        total_bytes_per_second += (double)leader->write_bytes_per_second;
        if (leader->write_rate_measured == CLUSTER__SHARD_REPORT__MEASURED__NOT_YET)
            knows_writes = false;
    }
    out.series = spread_threshold(total_series, active, SPREAD_SERIES_MIN);
    if (knows_writes)
        out.bytes_per_second =
            spread_threshold(total_bytes_per_second, active, (double)SPREAD_BYTES_PER_SECOND_MIN);
    return out;
}

/* Returns the number of series above which a shard is split. */
static double series_threshold(const struct reports *reports, struct thresholds thresholds,
                               const Cluster__ShardReport *leader)
{
    const struct tide_cluster_shard *shard = &reports->map->shards[leader->shard];
    const double series_bytes = (double)leader->memory_bytes / fmax((double)leader->series, 1);
    double memory_limit_bytes = INFINITY, threshold = thresholds.series;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const Cluster__Report *node = report_of(reports, shard->replicas[i].id);

        if (node != NULL)
            memory_limit_bytes = fmin(memory_limit_bytes, (double)node->memory_limit_bytes);
    }
    if (leader->references_end >= SCARCE_REFERENCES_FROM)
        threshold = fmin(threshold, SCARCE_REFERENCES_SERIES_MAX);
    return fmin(threshold, tide_placement_shard_series_max(thresholds.split_series,
                                                           memory_limit_bytes, series_bytes));
}

/* Returns the stored bytes above which a shard is split. */
static double stored_threshold(const struct reports *reports, const Cluster__ShardReport *leader)
{
    const uint32_t number = leader->shard;
    const struct tide_cluster_shard *shard = &reports->map->shards[number];
    const double bytes_max = (double)TIDE_PLACEMENT_SHARD_BYTES_MAX;
    double threshold = leader->block_count >= BUCKET_BLOCKS_MIN ? bytes_max : INFINITY;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const Cluster__Report *node = report_of(reports, shard->replicas[i].id);
        const Cluster__ShardReport *own = tide_report_find_shard(node, number);

        /* A replica that is smaller than its blocks has them in another store. */
        if (own == NULL || own->stored_bytes == 0 || own->disk_bytes < own->stored_bytes)
            continue;
        threshold = fmin(threshold, bytes_max);
        if (node->disk_bytes > node->disk_reserve_bytes)
            threshold = fmin(threshold, (double)(node->disk_bytes - node->disk_reserve_bytes) /
                                            TIDE_PLACEMENT_SHARDS_PER_DISK);
    }
    return threshold;
}

/* Returns whether the halves of a shard can rewrite their blocks: one of them first on the same
 * disks, or after it has moved to other nodes. */
static bool can_rewrite(const struct reports *reports, uint32_t number)
{
    const struct tide_cluster_shard *shard = &reports->map->shards[number];
    uint32_t nodes_with_room = 0;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const Cluster__ShardReport *own =
            tide_report_find_shard(report_of(reports, shard->replicas[i].id), number);

        if (own != NULL && own->disk_bytes > bytes)
            bytes = own->disk_bytes;
    }
    for (uint32_t i = 0; i < reports->count; i++) {
        const Cluster__Report *node = reports->nodes[i].report;

        nodes_with_room += reports->nodes[i].alive && node != NULL &&
                           node->disk_free_bytes >= node->disk_reserve_bytes + bytes / 2;
    }
    return nodes_with_room >= shard->replica_count;
}

/* Returns whether the split would cut a tenant whose bytes earlier cuts have failed to divide. They
 * are then in a few series or streams, and each cut would rewrite them for nothing. */
static bool is_skewed(const struct reports *reports, struct tide_split split, double stored_bytes)
{
    const uint32_t tenant = (uint32_t)(split.position >> 32);
    uint32_t shards[TIDE_SHARDS_MAX], count;
    struct tide_split_table *table;
    struct tide_shard_range range;
    struct tide_routing routing;
    double total = 0;

    if (split.position == tide_position(tenant, 0))
        return false;
    if (tide_split_table_new(&table) != TIDE_OK)
        return true;
    routing = tide_cluster_map_routing(reports->map, table);
    range = tide_routing_range(&routing, split.parent);
    count = tide_routing_tenant_shards(&routing, tenant, shards);
    tide_split_table_free(table);
    for (uint32_t i = 0; i < count; i++) {
        const Cluster__ShardReport *leader = leader_of(reports, shards[i]);

        total += leader == NULL ? 0 : (double)leader->stored_bytes;
    }
    return stored_bytes / (double)tide_keys_count(tide_shard_range_keys(&range, tenant)) >
           SKEW_MAX * total / (double)tide_keys_count(TIDE_KEYS_ALL);
}

struct candidate {
    struct tide_split split;
    double excess; /* The size of the shard, divided by the threshold. */
};

/* Replaces *best if the shard exceeds a threshold by more, and a split helps against that. */
static void consider(const struct reports *reports, struct thresholds thresholds,
                     const Cluster__ShardReport *leader, struct candidate *best)
{
    const uint32_t s = leader->shard;
    const double stored_bytes = (double)leader->stored_bytes;
    const bool is_lasting = leader->write_rate_measured == CLUSTER__SHARD_REPORT__MEASURED__LONG;
    const double bytes_per_second = is_lasting ? (double)leader->write_bytes_per_second : 0;
    enum { SERIES, WRITES, BLOCKS, STORED_BYTES, MEASURES };
    const struct candidate by[MEASURES] = {
        [SERIES] = {{s, leader->series_split_position},
                    (double)leader->series / series_threshold(reports, thresholds, leader)},
        [WRITES] = {{s, leader->split_position}, bytes_per_second / thresholds.bytes_per_second},
        [BLOCKS] = {{s, leader->blocks_split_position}, (double)leader->block_count / BLOCKS_MAX},
        [STORED_BYTES] = {{s, leader->stored_split_position},
                          stored_bytes / stored_threshold(reports, leader)}};

    for (int i = 0; i < MEASURES; i++)
        if (by[i].split.position != 0 && by[i].excess > best->excess &&
            obstacle(reports, s) == NULL &&
            (i != STORED_BYTES ||
             (can_rewrite(reports, s) && !is_skewed(reports, by[i].split, stored_bytes))))
            *best = by[i];
}

/* Returns the split of the shard that exceeds a threshold most and can be split, at the position
 * that halves what it has too much of. The position is 0 if there is no such shard. */
static struct tide_split largest(const struct reports *reports, struct thresholds thresholds)
{
    struct candidate best = {.excess = 1};

    for (uint32_t s = 0; s < reports->map->shard_count; s++) {
        const Cluster__ShardReport *leader = leader_of(reports, s);

        if (leader == NULL || leader->split_backoff)
            continue;
        consider(reports, thresholds, leader, &best);
    }
    return best.split;
}

/* Returns the split that has created the next shard in the store of a reader. The position is 0 if
 * no leader reports one. */
static struct tide_split split_of_store(const struct reports *reports)
{
    for (uint32_t s = 0; s < reports->map->shard_count; s++) {
        const Cluster__ShardReport *leader = leader_of(reports, s);

        if (leader != NULL && leader->store_split_shard == reports->map->shard_count)
            return (struct tide_split){s, leader->store_split_position};
    }
    return (struct tide_split){0, 0};
}

enum tide_err tide_placement_split_step(const struct tide_cluster_map *map,
                                        const struct tide_placement_node *nodes,
                                        uint32_t node_count,
                                        const struct tide_placement_options *options,
                                        struct tide_cluster_map **out)
{
    const struct reports reports = {map, nodes, node_count};
    enum tide_err err = TIDE_OK;

    *out = NULL;
    if (map->planned_split != 0) {
        err = planned_step(&reports, out);
    } else if (map->is_splitting && leader_of(&reports, map->shard_count - 1) != NULL) {
        /* It has committed an entry, so a quorum has its first state on disk. */
        err = tide_cluster_map_copy(map, out);
        if (err == TIDE_OK) {
            (*out)->is_splitting = false;
            (*out)->version++;
        }
    } else if (!map->is_splitting) {
        struct tide_split split = split_of_store(&reports);

        if (split.position == 0 && options->split_series > 0)
            split = largest(&reports, thresholds_of(&reports, options->split_series));
        if (split.position != 0)
            err = split_begin(&reports, split, out, NULL);
    }
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}
