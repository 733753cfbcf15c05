/* Ingesters of one cluster in one process: frames go from one to the other by a call, checkpoint
 * files are copied. All failures end the test. */
#ifndef SUPPORT_CLUSTER_H
#define SUPPORT_CLUSTER_H

#include "service/service_private.h"

#include "cluster.pb-c.h"

#define CLUSTER_NODES 4u
#define CLUSTER_SHARDS 4u
#define CLUSTER_SEED 77u
#define CLUSTER_WAIT_MS 120000

struct cluster;

struct member {
    struct cluster *cluster;
    uint32_t node;
    char dir[64];
    struct tide_ingester_options options;
    struct tide_ingester_cluster self;
    struct tide_ingester *ingester; /* NULL: closed. Under cluster->lock. */
    _Atomic int64_t clock_wrong_ms; /* By how much its clock is ahead. */
    _Atomic uint32_t fetches;       /* Files it fetched from others. */
    struct tide_objects *blocks;    /* See support_blocks.h; NULL: it keeps none. */
    _Atomic uint32_t spoils;        /* Number of coming files that get extra bytes at their end. */
};

struct cluster {
    pthread_rwlock_t lock; /* Readers send, and writers open or close a member. */
    struct member members[CLUSTER_NODES];
    struct tide_cluster_node nodes[CLUSTER_NODES];
    struct tide_cluster_shard shards[CLUSTER_SHARDS];
    /* It has the two lists above. The test changes it, and then gives it to members. */
    struct tide_cluster_map map;
    struct tide_arena *reports; /* Holds the last one. */
};

/* Folders for all; the map has each shard on nodes 1 to 3, as first voters. */
void cluster_init(struct cluster *c, const struct tide_signal *signal);
void cluster_deinit(struct cluster *c);
void cluster_open(struct cluster *c, uint32_t node);
/* With another map than the newest. */
void cluster_open_by(struct cluster *c, uint32_t node, const struct tide_cluster_map *map);
void cluster_close(struct cluster *c, uint32_t node);
/* The next version of the map, to all that are open. */
void cluster_map_next(struct cluster *c);

/* Waits until some node leads shard, and returns that node. */
uint32_t cluster_leader(struct cluster *c, uint32_t shard);
/* Sends a push to all nodes in turn until one has stored it. */
void cluster_push(struct cluster *c, uint32_t shard, struct tide_slice item);

/* Appends a digest request to the shard's log, waits until all count nodes have that digest, and
 * checks that they agree. */
void cluster_digest(struct cluster *c, uint32_t shard, const uint32_t *nodes, uint32_t count);
/* Returns what node reports about shard, until the next call; NULL: nothing. */
const Cluster__ShardReport *cluster_report(struct cluster *c, uint32_t node, uint32_t shard);
/* Waits until ready() returns true, at most half a minute. */
void cluster_wait(struct cluster *c, bool (*ready)(struct cluster *c, void *context), void *context,
                  const char *what);

/* Writes the time into the shard's log, on whichever node leads, until an hour has passed by that
 * time. Returns the time of the log. */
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

/* Waits half a second, to give a forbidden event the chance to happen. */
void cluster_pause(void);

#endif
