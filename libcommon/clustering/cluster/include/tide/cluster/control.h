/* The control plane of an ingester. It joins the cluster, replicates the control group (Raft group
 * 0, whose state is the cluster map), decides placement while this node is the control leader, and
 * serves the RPCs of
 * "/tide.Cluster/" (docs/format/cluster-rpc.md).
 *
 * Call order:
 *
 *   tide_control_new()
 *   tide_control_register()   then the RPC server starts
 *   tide_control_join()       waits for an identity; then the ingester opens its Raft node
 *   tide_control_start()
 *   tide_control_stop()
 *   tide_control_free()
 *
 * A new cluster is bootstrapped once all seeds have found each other with empty directories. The
 * first seed generates the cluster id and sends it to the others. If the seeds have a cluster
 * already, a node joins it and gets a new id. The data directory keeps the identity. A node that
 * has lost its directory is a new node, so that it cannot contradict its earlier votes and
 * acknowledgements. */
#ifndef TIDE_CLUSTER_CONTROL_H
#define TIDE_CLUSTER_CONTROL_H

#include "tide/cluster/placement.h"
#include "tide/cluster/store_description.h"
#include "tide/cluster/view.h"
#include "tide/raft/node.h"

struct tide_control;

enum tide_cluster_command_type {
    TIDE_CLUSTER_DRAIN,        /* Moves the replicas of node away. */
    TIDE_CLUSTER_ACTIVATE,     /* Lets node take replicas again. */
    TIDE_CLUSTER_DECOMMISSION, /* Removes node permanently. It must be drained, or dead if force is
                                  set. */
    TIDE_CLUSTER_MOVE,         /* Moves the replica of shard from node to to_node. */
    TIDE_CLUSTER_LEAD,         /* Makes node the preferred leader of shard. */
    TIDE_CLUSTER_SET, /* Overrides settings and replication. With force it also forgets which object
                         store is in use, and the previous one, and abandons the blocks in them. */
    TIDE_CLUSTER_SET_STORE_ID, /* Records the identity of the object store, unless the map has one.
                                */
    TIDE_CLUSTER_SPLIT, /* Splits shard, unless that was done since the map had shard_count shards.
                         */
    TIDE_CLUSTER_CANCEL_SPLIT, /* Cancels the split of shard while it is being prepared. */
    /* For a recovery, these two replace all replicas of shard by one on node. */
    TIDE_CLUSTER_SPLIT_AGAIN,    /* It is split off from its parent there. */
    TIDE_CLUSTER_RECREATE_SHARD, /* It begins from the manifests in the object store. */
    /* Notes that shard will go on from a survivor, which may be behind its earlier replicas. */
    TIDE_CLUSTER_NOTE_RECOVERY
};
struct tide_cluster_command {
    enum tide_cluster_command_type what;
    uint32_t node, to_node, shard, shard_count;
    bool force;
    uint32_t replication; /* 0: no change. */
    uint64_t store_id;    /* Not 0. */
    /* The changes to settings, in the form that settings.h describes; borrowed. An empty value
     * drops the override of its key. */
    struct tide_slice settings;
};

struct tide_control_options {
    struct tide_cluster_view *view; /* view and env are borrowed until tide_control_free(). */
    struct tide_rpc_env *env;
    const char *data_dir;  /* An existing directory, which keeps the identity. */
    const char *advertise; /* HOST:PORT under which others reach this node's RPC server. */
    const char *zone;      /* "" if there are no zones. */
    const char *const *seeds;
    uint32_t seed_count;
    uint32_t shard_count; /* For a new cluster only, which takes it from the first seed. */
    /* The first declaration of this node: see tide_control_declare(). A new cluster begins with
     * that of the first seed. */
    uint32_t replication;
    struct tide_slice settings; /* The text that settings.h describes. It is copied. */
    /* Describes the installation that has used the object store before. A new cluster attaches to
     * it, and takes the description's settings as its own. Returns TIDE_END if there is none, which
     * NULL stands for, too. Errors with diag: no cluster is created. It may block. */
    enum tide_err (*describe_store)(void *context, struct tide_store_description *out,
                                    struct tide_diag *diag);
    /* Checks the settings of next, the map that results from applying a command to map, and
     * normalizes them. command is NULL if the change comes from the files. If the command changes
     * the object store, this also sets previous_store and previous_store_id. NULL: all settings are
     * accepted as they are. Errors with diag: the change is refused. Threads: one at a time. It may
     * block for some seconds. */
    enum tide_err (*validate_settings)(void *context, const struct tide_cluster_map *map,
                                       const struct tide_cluster_command *command,
                                       struct tide_cluster_map *next, struct tide_diag *diag);
    struct tide_placement_options placement;
    bool only_joins;       /* It takes no part in creating a cluster. */
    int64_t dead_after_ms; /* Other nodes get the replicas of a node that has been unreachable for
                              this long; 0: never. */
    /* Fills the report of this node with memory of arena. Called twice a second on a thread of
     * control, with `number` set. If `shards_unchanged_since` is set and no shard has changed since
     * the call with that number, it may leave out the shards; otherwise it sets
     * `shards_unchanged_since` to 0. A recovery calls it on another thread, without `number`. */
    enum tide_err (*report)(void *context, struct tide_arena *arena, Cluster__Report *out);
    void *context;
};

TIDE_CHECK_RESULT enum tide_err tide_control_new(const struct tide_control_options *options,
                                                 struct tide_control **out, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide_control_register(struct tide_control *control,
                                                      struct tide_rpc_server *server);

struct tide_node_identity {
    uint8_t cluster_id[16];
    uint32_t node;
    uint64_t seed; /* Seeds the hash that identifies series. */
    /* It has joined an existing cluster, and no process has called tide_control_finish_joining().
     */
    bool is_joining;
};
/* Blocks until this node has an identity and a map, or *stop is set (TIDE_ERR_CANCELED). Every few
 * seconds it logs what it waits for. Errors with diag: TIDE_ERR_INVALID: the directory belongs to
 * another cluster, the node is decommissioned, or another node has its address; TIDE_ERR_CORRUPT;
 * TIDE_ERR_IO. */
TIDE_CHECK_RESULT enum tide_err tide_control_join(struct tide_control *control,
                                                  const _Atomic bool *stop,
                                                  struct tide_node_identity *out,
                                                  struct tide_diag *diag);
/* Notes in the data directory that the node has got its replicas and their blocks. Threads: any. */
void tide_control_finish_joining(struct tide_control *control);
/* Starts the threads of control. They open group 0 on node as soon as the map has a replica of it
 * here, and give every new map to the view. */
TIDE_CHECK_RESULT enum tide_err tide_control_start(struct tide_control *control,
                                                   struct tide_raft_node *node,
                                                   struct tide_diag *diag);
/* Reports that this node leads the shard, or leads it no longer, to all watchers and to the view.
 * Threads: any. */
void tide_control_set_leadership(struct tide_control *control, uint32_t shard, uint64_t term,
                                 bool leads);
/* Replaces the declaration of this node: the settings in its configuration, in canonical form and
 * with defaults. The cluster applies them when its ingesters agree (docs/design/settings.md).
 * settings is copied. Errors: TIDE_ERR_NO_MEMORY. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_control_declare(struct tide_control *control,
                                                     struct tide_slice settings,
                                                     uint32_t replication);
/* Stops the threads. Call it before the Raft node is closed. */
void tide_control_stop(struct tide_control *control);
void tide_control_free(
    struct tide_control *control); /* Call it after the RPC server has stopped. NULL is allowed. */

/* ---- Status and commands ---- */

struct tide_cluster_status {
    struct tide_cluster_map *map;
    const Cluster__Status *known; /* Describes nodes and processes. In arena. */
    struct tide_arena *arena;
};
void tide_cluster_status_deinit(struct tide_cluster_status *status);
/* Returns the state of the cluster as this node knows it. Only the control leader knows it. If
 * group 0 has had no leader for some seconds, each node responds from the reports that still reach
 * it, with control_leader 0. Call it between start and stop. Errors with diag: TIDE_ERR_NOT_LEADER:
 * another node knows the state; TIDE_ERR_UNAVAILABLE: it is not known yet. */
TIDE_CHECK_RESULT enum tide_err tide_control_status(struct tide_control *control,
                                                    struct tide_cluster_status *out,
                                                    struct tide_diag *diag);
/* Requests the state of the cluster from any ingester, and waits for it. Errors with diag. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_status(struct tide_cluster_view *view,
                                                    int64_t timeout_ms,
                                                    struct tide_cluster_status *out,
                                                    struct tide_diag *diag);

/* Sends a command to the cluster, and waits until it is in the cluster map. The nodes then carry it
 * out, even if leaders change. Errors with diag: TIDE_ERR_INVALID, TIDE_ERR_NOT_FOUND,
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_command(struct tide_cluster_view *view,
                                                     const struct tide_cluster_command *command,
                                                     int64_t timeout_ms, struct tide_diag *diag);

/* ---- When most ingesters are permanently lost ---- */

enum tide_recovery_method {
    TIDE_RECOVERY_SURVIVOR, /* A surviving replica becomes the only member of its group. */
    /* No replica is left. That of its parent on the node has missed the split, and has the data. */
    TIDE_RECOVERY_SPLIT_AGAIN,
    TIDE_RECOVERY_RECREATE /* No replica is left. A new one begins from the manifests. */
};
/* How one group gets a leader again. */
struct tide_recovery_step {
    uint32_t shard; /* TIDE_CLUSTER_CONTROL: group 0. */
    uint32_t node;
    struct tide_raft_log_end end; /* Only for a survivor. */
    enum tide_recovery_method method;
};
struct tide_recovery {
    struct tide_recovery_step *steps; /* Group 0 comes first. */
    uint32_t count;
    uint32_t gone; /* Groups of which no replica is left, and that cannot be created again. */
    /* A shard that is being split off, and will lack a quorum; 0: there is none. It can be
     * recovered once its parent has gone on. */
    uint32_t splitting;
};
/* Finds the shards that have no quorum without the nodes in `lost`, and the most recent surviving
 * replica of each. Nothing is changed. The caller calls tide_recovery_deinit(). Errors with diag:
 * TIDE_ERR_INVALID, one of these nodes responds, or is not in the map; TIDE_ERR_UNAVAILABLE,
 * another node may have newer data, and does not respond or is missing from the view's map. */
TIDE_CHECK_RESULT enum tide_err tide_recovery_plan(struct tide_cluster_view *view,
                                                   const uint32_t *lost, uint32_t lost_count,
                                                   struct tide_recovery *out,
                                                   struct tide_diag *diag);
void tide_recovery_deinit(struct tide_recovery *recovery);
/* Gives the shard of a step without a survivor its new replica in the map. Call it before the step
 * of the parent is run, which would otherwise drop the data of a repeated split. Errors with diag:
 * those of tide_cluster_command(); TIDE_ERR_TIMEOUT. It may be repeated. */
TIDE_CHECK_RESULT enum tide_err
tide_recovery_replace_replicas(struct tide_cluster_view *view,
                               const struct tide_recovery_step *step, int64_t timeout_ms,
                               struct tide_diag *diag);
/* Carries out a step, and waits until the replica leads. If lost members come back afterwards, they
 * could elect another leader: decommission them before, or after the step of group 0. Errors with
 * diag: TIDE_ERR_TIMEOUT, the replica does not lead yet; TIDE_ERR_UNSUPPORTED, its node has an
 * older version of Tidemark; TIDE_ERR_FORBIDDEN. The step may be repeated. */
TIDE_CHECK_RESULT enum tide_err tide_recovery_run(struct tide_cluster_view *view,
                                                  const struct tide_recovery_step *step,
                                                  int64_t timeout_ms, struct tide_diag *diag);

#endif
