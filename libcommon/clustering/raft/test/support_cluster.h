/* Several nodes in one process, over a network in memory that loses and delays frames, with an
 * application whose checkpoints other replicas can fetch. */
#ifndef TIDE_RAFT_TEST_CLUSTER_H
#define TIDE_RAFT_TEST_CLUSTER_H

#include "support_raft.h"

#define CLUSTER_NODES_MAX 4
#define CLUSTER_GROUPS_MAX 4
#define CLUSTER_CHECKPOINTS_MAX 4096

struct cluster;

/* A replica's application: the numbers applied, in order. */
struct cluster_app {
    struct cluster *cluster;
    uint32_t node, group;
    pthread_mutex_t lock;
    uint64_t *values;
    size_t count, capacity;
    uint64_t applied, checkpoint_index;
    bool leads;
    uint64_t term, leader;
    unsigned fetches, restores, fetch_failures_left;
    atomic_bool loses_next_term; /* The log fails when the next term begins. */
    bool holds_fetch; /* The next fetch does not end: the test ends it with this ticket. */
    uint64_t held_ticket;
    uint64_t reads_below; /* Greater numbers are of a newer version; 0: it reads all. */
};

/* The data that a descriptor names. In a real store these are files. */
struct cluster_checkpoint {
    uint64_t *values;
    size_t count;
};

struct cluster_frame {
    int64_t due_ms;
    uint32_t from, to;
    struct tide_buf bytes;
    struct cluster_frame *next;
};

struct cluster {
    char dirs[CLUSTER_NODES_MAX][TEST_PATH_BYTES];
    uint32_t node_count, group_count;
    size_t pad;                                      /* Bytes that follow each number. */
    uint64_t disk_free_bytes_min[CLUSTER_NODES_MAX]; /* For nodes that start. */
    struct tide_raft_node *nodes[CLUSTER_NODES_MAX];
    struct tide_raft_group *groups[CLUSTER_NODES_MAX][CLUSTER_GROUPS_MAX];
    struct cluster_app apps[CLUSTER_NODES_MAX][CLUSTER_GROUPS_MAX];

    int64_t election_timeout_ms;
    pthread_t network_thread;
    pthread_mutex_t lock; /* Guards all below. */
    pthread_cond_t posted;
    struct cluster_frame *frames;
    bool up[CLUSTER_NODES_MAX];
    bool cut[CLUSTER_NODES_MAX][CLUSTER_NODES_MAX]; /* From, to. */
    uint32_t drop_per_mille, delay_ms_max;
    uint64_t random;
    uint64_t frame_count, frame_bytes;
    bool stopping;
    struct cluster_checkpoint checkpoints[CLUSTER_CHECKPOINTS_MAX];
    size_t checkpoint_count;
};

/* node_count nodes; the first voters of them are the voters of each group. */
void cluster_open(struct cluster *cluster, uint32_t node_count, uint32_t voters,
                  uint32_t group_count);
/* The same with an election timeout of seconds, so that a busy machine does not change leaders. */
void cluster_open_steady(struct cluster *cluster, uint32_t node_count, uint32_t voters,
                         uint32_t group_count);
void cluster_close(struct cluster *cluster);
uint64_t cluster_replica(uint32_t node); /* The first one on it. */
void cluster_node_start(struct cluster *cluster, uint32_t node);
void cluster_node_stop(struct cluster *cluster, uint32_t node);
void cluster_group_start(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t replica,
                         uint32_t voters);
/* From and to node, or heals all. */
void cluster_cut(struct cluster *cluster, uint32_t node, bool from, bool to);
void cluster_faults(struct cluster *cluster, uint32_t drop_per_mille, uint32_t delay_ms_max);
void cluster_heal(struct cluster *cluster);
uint64_t cluster_random(struct cluster *cluster, uint64_t below);

/* The node whose replica leads; waits for one other than not_this. Fails the test after 20 s. */
uint32_t cluster_leader(struct cluster *cluster, uint32_t group, uint32_t not_this);
/* Makes the log of node fail until another node leads. After a single failure the log would be back
 * in a second, and its replica could win a slow election. */
void cluster_depose_by_log_failure(struct cluster *cluster, uint32_t node, uint32_t group);
/* Proposes value there and waits. TIDE_OK: it was applied. */
enum tide_err cluster_write(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t value);
/* A linearizable read there; *count: how many values it sees. */
enum tide_err cluster_read(struct cluster *cluster, uint32_t node, uint32_t group,
                           int64_t timeout_ms, size_t *count);
/* Waits until node has applied as many values as this. */
void cluster_wait_count(struct cluster *cluster, uint32_t node, uint32_t group, size_t count);
/* Waits until the last value it has applied is this. */
void cluster_wait_value(struct cluster *cluster, uint32_t node, uint32_t group, uint64_t value);
TIDE_CHECK_RESULT enum tide_err cluster_checkpoint_try(struct cluster *cluster, uint32_t node,
                                                       uint32_t group);
void cluster_checkpoint(struct cluster *cluster, uint32_t node, uint32_t group);
void cluster_sleep_ms(int64_t ms);

#define CLUSTER_NONE UINT32_MAX

#endif
