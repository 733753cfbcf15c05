/* Several ingesters in one process: each with its connections, view, control and Raft node; frames
 * between Raft nodes are handed over directly. Shards have no groups; what a leader would report of
 * them is made up: their groups are as the map wants them. */
#ifndef TIDE_CLUSTER_SUPPORT_CLUSTER_H
#define TIDE_CLUSTER_SUPPORT_CLUSTER_H

#include "tide/cluster/control.h"

#include "cluster.pb-c.h"

#include <pthread.h>
#include <stdatomic.h>

#define RIG_NODES_MAX 8
#define RIG_PATH_BYTES 256

struct rig;

struct rig_node {
    struct rig *rig;
    uint32_t index;
    char dir[RIG_PATH_BYTES];
    char address[64];
    struct tide_rpc_env *env;
    struct tide_cluster_view *view;
    struct tide_control *control;
    struct tide_rpc_server *server;
    struct tide_node_identity identity;
    struct tide_diag diag;
    enum tide_err err; /* Result of joining. */
    pthread_t thread;
    bool opening; /* thread runs. */
    atomic_bool stop;
    pthread_mutex_t raft_lock; /* Guards raft. */
    struct tide_raft_node *raft;
    atomic_int changes;
    uint64_t reported_version;     /* The last report with shards had this version of the map. */
    _Atomic int64_t held_until_ms; /* Opening its log takes until this tide_clock_mono_ms(). */
};

struct rig {
    char dir[RIG_PATH_BYTES];
    struct rig_node nodes[RIG_NODES_MAX];
    const char *seeds[RIG_NODES_MAX];
    uint32_t seed_count;
    uint32_t shard_count;
    int64_t dead_after_ms;
    int64_t report_ms; /* How long a report takes. */
};

/* Directories and addresses for all nodes; the first seeds of them are seeds. */
void rig_init(struct rig *rig, uint32_t seeds, uint32_t shards);
void rig_deinit(struct rig *rig);
/* Starts a node up to serving; it then joins on a thread of its own, and goes on to start. */
void rig_up(struct rig *rig, uint32_t index);
/* Waits until it has an identity and is started, or failed. */
enum tide_err rig_joined(struct rig *rig, uint32_t index);
void rig_down(struct rig *rig, uint32_t index);
/* Whether its directory holds one; it may still be joining. */
bool rig_has_identity(const struct rig *rig, uint32_t index);
/* Empties the directory of a node that is down. */
void rig_forget(struct rig *rig, uint32_t index);
/* Removes only the log of a node that is down. */
void rig_forget_log(struct rig *rig, uint32_t index);
/* Gives a node that is down the directory of another one that is down, too. */
void rig_copy(struct rig *rig, uint32_t from, uint32_t to);
/* Another address for a node that is down. */
void rig_move(struct rig *rig, uint32_t index);
/* Waits until fn says so of the newest map that index knows; false after timeout_ms. */
bool rig_map_wait(struct rig *rig, uint32_t index, bool (*fn)(const struct tide_cluster_map *map),
                  int64_t timeout_ms);
/* Waits until process index knows the control leader. Returns the leader's id, or 0. */
uint32_t rig_leader_wait(struct rig *rig, uint32_t index, int64_t timeout_ms);
void rig_sleep_ms(int64_t ms);

#endif
