/* Ingesters of one cluster in one process: frames go from one to the other by a call, checkpoint
 * files are copied. All failures end the test. */
#ifndef SUPPORT_CLUSTER_H
#define SUPPORT_CLUSTER_H

#include "shard/shard_private.h"

#include "cluster.pb-c.h"

#define CLUSTER_NODES 4u
#define CLUSTER_SHARDS 4u
#define CLUSTER_SEED 77u

struct cluster;

struct member {
    struct cluster *cluster;
    uint32_t node;
    char dir[64];
    struct tide_ingester_options options;
    struct tide_ingester_cluster self;
    struct tide_ingester *ingester; /* NULL: closed. Under cluster->lock. */
    _Atomic int64_t clock_wrong_ms; /* By how much its clock is ahead. */
    _Atomic uint32_t fetches;       /* Files it brought from others. */
    struct tide_objects *blocks;    /* See support_blocks.h; NULL: it keeps none. */
    _Atomic uint32_t spoils;        /* Number of coming files that get extra bytes at their end. */
};

struct cluster {
    pthread_rwlock_t lock; /* Readers send, and writers open or close a member. */
    struct member members[CLUSTER_NODES];
    struct tide_cluster_node nodes[CLUSTER_NODES];
    struct tide_cluster_shard shards[CLUSTER_SHARDS];
    struct tide_cluster_map map; /* Of the two above. Changed by the test, then given to members. */
    struct tide_arena *reports;  /* Holds the last one. */
};

/* Folders for all; the map has each shard on nodes 1 to 3, as first voters. */
void cluster_init(struct cluster *c);
void cluster_deinit(struct cluster *c);
void cluster_open(struct cluster *c, uint32_t node);
/* With another map than the newest. */
void cluster_open_by(struct cluster *c, uint32_t node, const struct tide_cluster_map *map);
void cluster_close(struct cluster *c, uint32_t node);
/* The next version of the map, to all that are open. */
void cluster_map_next(struct cluster *c);

/* Waits until some node leads shard, and answers which. */
uint32_t cluster_leader(struct cluster *c, uint32_t shard);
/* Stores samples ts_ms … in steps of one, count of them, of series n of "x", whoever leads. */
void cluster_write(struct cluster *c, int n, int64_t ts_ms, int count);
/* Reads the samples of a shard from a node, and counts them. */
enum tide_err cluster_read(struct cluster *c, uint32_t node, uint32_t shard, uint64_t *samples,
                           struct tide_diag *diag);
/* Samples of all shards, each read where it is led. */
uint64_t cluster_samples(struct cluster *c);
/* Marks shard, waits until all count nodes have the digest of that mark, and that it is the same on
 * all. */
void cluster_digest(struct cluster *c, uint32_t shard, const uint32_t *nodes, uint32_t count);
/* Returns what node reports about shard, until the next call; NULL: nothing. */
const Cluster__ShardReport *cluster_report(struct cluster *c, uint32_t node, uint32_t shard);
/* Waits until ready() answers true, at most half a minute. */
void cluster_wait(struct cluster *c, bool (*ready)(struct cluster *c, void *context), void *context,
                  const char *what);

/* Tells the shard's log the time, whoever leads, until an hour has passed by it; and answers the
 * time that it then knows. */
int64_t cluster_clock_hold(struct cluster *c, uint32_t shard);

/* ---- Moving replicas ---- */

struct seat {
    uint32_t node, shard;
};

/* For cluster_wait(), with a struct seat: whether its node votes on all shards, is a member of
 * none, or has no replica left. */
bool cluster_is_voter_of_all(struct cluster *c, void *context);
bool cluster_is_member_of_none(struct cluster *c, void *context);
bool cluster_has_nothing(struct cluster *c, void *context);
/* Make the next map: replicas of all shards leave one node and join another; then those that have
 * left a node are forgotten. */
void cluster_map_move(struct cluster *c, uint32_t from, uint32_t to);
void cluster_map_forget(struct cluster *c, uint32_t node);

/* Half a second, in which what must not happen could. */
void cluster_pause(void);

#endif
