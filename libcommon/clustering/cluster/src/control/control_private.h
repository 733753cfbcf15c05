/* Structures and functions that the files of control share. */
#ifndef TIDE_CLUSTER_CONTROL_CONTROL_PRIVATE_H
#define TIDE_CLUSTER_CONTROL_CONTROL_PRIVATE_H

#include "map_private.h"
#include "messages_private.h"
#include "node_identity_private.h"
#include "view_private.h"

#include "tide/cluster/control.h"

#include "tide/base/worker.h"
#include "tide/cluster/declaration.h"

#include <pthread.h>
#include <stdatomic.h>

/* A node that has been silent for longer counts as not alive. Reports come twice a second. */
#define TIDE__ALIVE_MS 3000
/* How many requests may wait for the reconciler thread. */
#define TIDE__JOBS_MAX 256u
/* The audit log has so much of the value of a setting. */
#define TIDE__AUDITED_VALUE_BYTES_MAX 1000u

/* ---- commands.c: pure functions from a map and a request to the next map ---- */

/* The state of a node, as the control leader knows it. */
struct tide__node_liveness {
    bool alive;
    bool dead;        /* As in tide_placement_node. */
    int64_t alive_ms; /* For how long it has been alive. */
};
typedef struct tide__node_liveness (*tide__node_liveness_fn)(void *context, uint32_t node);

/* Makes the next map. Sets *out to NULL if the command changes nothing. Errors with diag:
 * TIDE_ERR_INVALID, TIDE_ERR_NOT_FOUND, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__command_apply(const struct tide_cluster_map *map,
                                                    const struct tide_cluster_command *command,
                                                    tide__node_liveness_fn ask, void *context,
                                                    struct tide_cluster_map **out,
                                                    struct tide_diag *diag);
/* Returns the part of a map's version that grows with each map and each leader. Without the rest,
 * which counts forced decommissions, it says which of two maps was proposed later. */
uint64_t tide__map_sequence(uint64_t version);
/* Gives the map a version that no process has seen yet, for a new leader of group 0. If logs were
 * restored from copies, processes may follow a later map than the leader has, and they ignore all
 * maps with lower versions. Sets *out to NULL if the version is high enough for this term. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__map_renew(const struct tide_cluster_map *map, uint64_t term,
                                                struct tide_cluster_map **out);
/* Does the same for a node that joins. Sets *node to the id that it has or gets. Further errors:
 * TIDE_ERR_UNAVAILABLE: the node should retry later; TIDE_ERR_BUSY: a node that is alive has its
 * address. */
TIDE_CHECK_RESULT enum tide_err
tide__join_apply(const struct tide_cluster_map *map, const Cluster__JoinRequest *join,
                 bool dead_is_replaced, tide__node_liveness_fn ask, void *context, uint32_t *node,
                 struct tide_cluster_map **out, struct tide_diag *diag);

/* ---- settings_update.c: the same for the settings ---- */

/* The same type as tide_control_options.validate_settings. */
typedef enum tide_err (*tide__settings_validator)(void *context, const struct tide_cluster_map *map,
                                                  const struct tide_cluster_command *command,
                                                  struct tide_cluster_map *next,
                                                  struct tide_diag *diag);
struct tide__settings_change {
    struct tide_slice declaration; /* It is applied first. Empty: that of the map stays. */
    const struct tide_cluster_command *command; /* A TIDE_CLUSTER_SET, or NULL. */
    tide__settings_validator validate;          /* May be NULL. */
    void *context;
    bool ends_cold_store; /* tiering.store becomes the store. */
};
/* Makes the next map. Sets *out to NULL if nothing changes. Errors with diag: TIDE_ERR_INVALID,
 * TIDE_ERR_NO_MEMORY, those of the validator. */
TIDE_CHECK_RESULT enum tide_err tide__settings_apply(const struct tide_cluster_map *map,
                                                     const struct tide__settings_change *change,
                                                     struct tide_cluster_map **out,
                                                     struct tide_diag *diag);
/* Returns whether all running ingesters have a declaration, and are more than half of all. Those
 * that are leaving do not count. known has an item for each node of the map. */
bool tide__ingesters_agree(const struct tide_cluster_map *map,
                           const struct tide_placement_node *known, uint64_t declaration_hash);
/* Checks the changes of a command that names the store of a declaration on which the ingesters do
 * not agree yet. Errors with diag: TIDE_ERR_INVALID, the blocks would migrate to that store at
 * another endpoint, region or path style than the declaration has. */
TIDE_CHECK_RESULT enum tide_err tide__settings_check_early_store(const struct tide_cluster_map *map,
                                                                 struct tide_slice declaration,
                                                                 struct tide_slice changes,
                                                                 struct tide_diag *diag);

/* ---- control.c ---- */

/* A request for the reconciler thread. */
struct tide__job {
    struct tide__job *next;
    struct tide_arena *arena;   /* Holds the job and all that it points to. */
    struct tide_rpc_call *call; /* NULL: no caller waits for a response. */
    /* If both are NULL, the job is a command. */
    const Cluster__JoinRequest *join;
    const Cluster__RecoverRequest *recover;
    struct tide_cluster_command command;
};

/* A report. It stays while it is being read, even if a newer one has come. */
struct tide__shared_report {
    uint32_t refs; /* Guarded by the lock of control. */
    struct tide_arena *arena;
    const Cluster__Report *report; /* In arena. */
    /* The earlier report whose shards this one has, too; or NULL. */
    struct tide__shared_report *base;
};
struct tide__node_report {
    uint32_t node; /* 0: a free slot. */
    int64_t received_ms;
    int64_t alive_since_ms; /* When its reports last began after a break. */
    struct tide__shared_report *kept;
    /* For how long its reports have shown a fault, and memory pressure. */
    int64_t fault_ms, memory_pressure_ms;
};

struct tide__watcher {
    struct tide__watcher *next;
    struct tide_control *control;
    struct tide_rpc_stream *stream;
    bool ready;                   /* Its request has come. */
    uint64_t map_version;         /* Version of the map that was sent last. */
    uint64_t relayed;             /* See tide__cluster_view_relay(). */
    struct tide__process process; /* Its id is 0 if it has not registered. */
    int64_t gone_ms;              /* Once stream is NULL: when it ended, by tide_clock_mono_ms(). */
};

struct tide__group0;
struct tide__relay;

/* The state of the reporting worker. Times are those of tide_clock_mono_ms(). */
struct tide__reporter {
    struct tide_control *control;
    uint32_t turn; /* How often group 0 was called without knowing its leader. */
    int64_t log_at_ms, alive_at_ms;
    uint64_t number; /* The number of the last report. */
    /* The report from which the control leader knows the shards of this node, and that leader.
     * 0: it does not know them. */
    uint64_t known;
    uint32_t known_to;
    int64_t sent_ms;        /* When the last report was sent. */
    uint64_t group0_state;  /* Hash of what the last full report said about group 0. */
    uint64_t peers_version; /* The version of the map from which the Raft node has its peers. */
};

struct tide_control { /* NOLINT(clang-analyzer-optin.performance.Padding): there is only one. */
    struct tide_cluster_view *view;
    struct tide_rpc_env *env;
    char *data_dir;
    char *advertise;
    char *zone;
    char **seeds; /* Sorted, each once. */
    uint32_t seed_count;
    uint32_t shard_count;
    uint32_t replication;
    struct tide_buf settings; /* Settings that a new cluster begins with. */
    tide__settings_validator validate_settings;
    enum tide_err (*describe_store)(void *context, struct tide_store_description *out,
                                    struct tide_diag *diag);
    struct tide_placement_options placement;
    bool only_joins;
    int64_t dead_after_ms;
    enum tide_err (*report)(void *context, struct tide_arena *arena, Cluster__Report *out);
    void *context;
    uint64_t seeds_hash;         /* Hash of the seeds. */
    struct tide_raft_node *node; /* Set by tide_control_start(). */
    struct tide__group0 *group0;
    struct tide__reporter reporter;
    struct tide_worker *reporter_worker;
    /* Ends requests to other processes in time, also while this node still opens its shards. */
    struct tide_worker *relay_worker;
    /* Used by the reconciler worker only. Times are those of tide_clock_mono_ms(). */
    int64_t reconciled_ms;   /* When its last turn was; 0: there was none. */
    int64_t step_at_ms;      /* When it next checks whether replicas should move. */
    uint64_t stable_hash;    /* Hash of what it saw when nothing was to be done. */
    int64_t split_ms;        /* When a split last began, advanced or ended; 0: never. */
    int64_t stable_until_ms; /* Until then it does not check again unless that hash changes. */
    uint64_t refused_hash;   /* The declaration that it has refused last; 0: none. */
    int64_t refused_ms;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. It is not held in calls of the
                             Raft library. */
    pthread_cond_t wake;  /* The joining thread has something to do. */
    struct tide_worker *reconciler;
    bool running; /* Between start and stop. */
    bool joining; /* The joining thread is there to carry out Found. */
    Cluster__Hello__State state;
    struct tide__identity identity;         /* When state is MEMBER. */
    struct tide_cluster_map *bootstrap_map; /* When state is PREPARED. */
    struct tide_rpc_call *
        bootstrap_call; /* The first map that a seed has sent for this one to keep: proposed_map. */
    struct tide_cluster_map *proposed_map;
    /* The last ingester of a cluster that has contacted this node before it had a map, or while it
     * is in another cluster, and when. */
    char caller[TIDE_CLUSTER_ADDRESS_BYTES];
    int64_t called_ms;
    bool caller_is_foreign;
    bool has_joiner; /* An ingester without a cluster has asked this one for its state. */
    struct tide_buf declaration; /* That of this node. */
    uint64_t declaration_hash;
    struct tide_diag refusal; /* Why this node, as the leader, does not apply its declaration. */
    uint32_t job_count;
    struct tide__job *first_job, *last_job;
    struct tide__node_report reports[TIDE_CLUSTER_NODES_MAX];
    /* When this node began to lead group 0, or went on after the process was halted: only reports
     * since then count. 0: it does not lead. */
    int64_t leading_since_ms;
    int64_t format_ms; /* When the map was last updated with how long the next format level has
                          waited. */
    int64_t led_ms;    /* When group 0 was last known to have a leader. */

    pthread_mutex_t watch_lock; /* Guards the rest. Of other locks only that of the view is taken
                                   while it is held. */
    struct tide__watcher *watchers;
    bool watching_ended;
    struct tide__relay *relays; /* Requests to other processes. */
    /* The shards that this node leads. Group 0 is the last. Term 0: it has never led the shard. */
    Cluster__Leadership leads[TIDE_SHARDS_MAX + 1];

    /* Another node leads group 0, but the replica here may not know it, because a thread is stuck.
     */
    atomic_bool is_deposed;
};

static inline bool tide__control_leads_locked(const struct tide_control *control)
{
    return control->leading_since_ms != 0 && !atomic_load(&control->is_deposed);
}
/* Returns whether group 0 has had no leader for a while, since most of its replicas are down or out
 * of reach. Nodes then keep the reports that still reach them, so that operators can see the state.
 * The time counts from the last call that found a leader. Call it without locks. */
bool tide__control_lost_quorum(struct tide_control *control);
/* Returns whether this node has only just begun to lead group 0, and does not know yet which nodes
 * are alive. Call it without locks. */
bool tide__control_is_new_leader(struct tide_control *control);
/* Returns what the wall clocks of most ingesters show now. It is 0 if this node does not lead group
 * 0, or has too few reports. Call it without locks. */
int64_t tide__control_cluster_time(struct tide_control *control);
/* Gets the ingesters that reads should avoid, and returns their number: this one if it has a fault,
 * and on the control leader all that report one. Call it without locks. */
size_t tide__control_unhealthy_nodes(struct tide_control *control,
                                     uint32_t out[TIDE_CLUSTER_NODES_MAX]);
/* Returns what is known about a node. Call it without locks. */
struct tide__node_liveness tide__control_node_liveness(void *context, uint32_t node);
/* Fills the request with which this node joins or reports its new address. It borrows from
 * control. */
void tide__control_join_request(struct tide_control *control, Cluster__JoinRequest *out);

/* ---- map_watch.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__watch_register(struct tide_control *control,
                                                     struct tide_rpc_server *server);
/* Sends the newest map and relayed leaders to all watchers that lack them. The view calls it after
 * each change. */
void tide__watch_map(void *context);
void tide__watch_alive(struct tide_control *control);
/* Ends all streams. */
void tide__watch_end(struct tide_control *control);

/* Sends an update to a watcher that is ready. */
void tide__watcher_send_locked(struct tide__watcher *watcher, const Cluster__WatchResponse *update);

/* ---- broadcast_relay.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__relay_register(struct tide_control *control,
                                                     struct tide_rpc_server *server);
/* Returns the responses to all requests that have come so far. */
void tide__relay_end_all(struct tide_control *control);

/* ---- join.c ---- */

/* Asks a seed for its state. Returns NULL, with diag, if there is no valid response. */
const Cluster__Hello *tide__ask_hello(struct tide_rpc_channel *channel, const char *seed,
                                      struct tide_arena *arena, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__join_register(struct tide_control *control,
                                                    struct tide_rpc_server *server);
/* Loads the identity of this node, or else the first map that it has kept as a seed. */
TIDE_CHECK_RESULT enum tide_err tide__join_load(struct tide_control *control,
                                                struct tide_diag *diag);

/* ---- rpc_handlers.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__services_register(struct tide_control *control,
                                                        struct tide_rpc_server *server);
void tide__job_reply(struct tide__job *job, enum tide_err err, const char *detail,
                     struct tide_buf *response); /* Responds to the caller and frees the job. */
/* Handles a RecoverRequest, on the reconciler thread. */
void tide__recover_handle(struct tide_control *control, struct tide__job *job);
/* Gives an encoded JoinRequest to the reconciler thread, or passes it on to the control leader.
 * call gets the response; NULL: no caller waits for one. */
void tide__join_submit(struct tide_control *control, struct tide_rpc_call *call,
                       struct tide_slice request);
/* Keeps a report as the last one of its node. Takes over the arena that holds it. Returns the
 * number of the report from which the shards of this node are known; 0: a report must include
 * them. */
uint64_t tide__reports_store(struct tide_control *control, Cluster__Report *report,
                             struct tide_arena *arena);
void tide__reports_drop_locked(struct tide_control *control);
/* Fills out with what is known about each node of the map. kept holds the reports that out points
 * to, until tide__reports_release(). Returns false if this node is not the control leader, or has
 * only just begun to. */
bool tide__reports_known(struct tide_control *control, const struct tide_cluster_map *map,
                         struct tide_placement_node *out, struct tide__shared_report **kept,
                         int64_t *ms_ago);
void tide__reports_release(struct tide_control *control, struct tide__shared_report **kept,
                           uint32_t count);

/* ---- process_registry.c ---- */

/* A process is forgotten this long after its last message. */
#define TIDE__FORGET_MS 10000
/* Returns whether a process with these roles, which have commas between them, has a role. */
bool tide__has_role(const char *roles, const char *role);
/* Keeps what a watching process says about itself; NULL: nothing. The caller holds watch_lock, also
 * for the next function. */
void tide__process_register_locked(struct tide__watcher *watcher, const Cluster__Process *process);
/* Frees the watchers that have been gone for silent_ms, and those that never registered. */
void tide__processes_forget_locked(struct tide_control *control, int64_t silent_ms);
/* Lists all processes, this one and the unreachable ingesters of the map too; *out is the caller's.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__processes(struct tide_control *control,
                                                const struct tide_cluster_map *map,
                                                struct tide__process **out, size_t *count);

/* ---- format_level.c: format levels ---- */

/* Returns the highest level that all processes read: ingesters of the map, and those registered. */
uint32_t tide__format_read_by_all(struct tide_control *control, const struct tide_cluster_map *map);
/* Returns how long it takes until the next level begins, if no process goes back. */
int64_t tide__format_left_ms(struct tide_control *control, const struct tide_cluster_map *map);
/* Puts a level in force. */
void tide__format_begin(struct tide_cluster_map *map, struct tide_format_state format);
/* Sets *out to the next map if the state of the next level has changed. Called by the reconciler
 * worker once this node has led group 0 for a while. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__format_decide(struct tide_control *control,
                                                    const struct tide_cluster_map *map,
                                                    struct tide_cluster_map **out);
/* Notes and logs the change of levels after group 0 has accepted the next map. */
void tide__format_decided(struct tide_control *control, const struct tide_cluster_map *before,
                          const struct tide_cluster_map *now);

/* ---- settings_reconcile.c ---- */

/* Returns the hash of this node's declaration, and appends that to out, which may be NULL. Call it
 * without locks, like the next function. */
uint64_t tide__declaration_get(struct tide_control *control, struct tide_buf *out);
/* Returns why the declaration on which the ingesters agree is refused, or an empty text. */
struct tide_diag tide__settings_refusal(struct tide_control *control);
/* Sets *out to the next map if the ingesters agree on a new declaration that can be applied. For
 * the reconciler worker, like the next function. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__settings_decide(struct tide_control *control,
                                                      const struct tide_cluster_map *map,
                                                      const struct tide_placement_node *known,
                                                      struct tide_cluster_map **out);
/* Makes the next map for a TIDE_CLUSTER_SET. Errors with diag: those of tide__settings_apply();
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide__settings_command(struct tide_control *control,
                                                       const struct tide_cluster_map *map,
                                                       const struct tide_cluster_command *command,
                                                       struct tide_cluster_map **out,
                                                       struct tide_diag *diag);
/* Writes the settings that differ between two maps to the audit log. */
void tide__settings_audit(const struct tide_cluster_map *before, const struct tide_cluster_map *now,
                          const char *source);

/* ---- store_migration.c ---- */

/* Sets *out to the next map if the leaders of all shards say that the previous object store is no
 * longer needed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__store_migration_decide(const struct tide_cluster_map *map,
                             const struct tide_placement_node *known,
                             struct tide_cluster_map **out);

/* ---- reconcile.c: the reconciler worker's turn ---- */

void tide__reconcile_metrics_register(void);
int64_t tide__reconcile(void *control);
/* Refuses all jobs that still wait. */
void tide__jobs_refuse(struct tide_control *control);
/* ---- heartbeat_sender.c: the reporting worker's turn ---- */
int64_t tide__report(void *reporter);

/* ---- map_raft_group.c: for the reconciler thread only, if a function does not say otherwise ----
 */

TIDE_CHECK_RESULT enum tide_err tide__group0_new(struct tide_control *control,
                                                 struct tide__group0 **out);
void tide__group0_free(struct tide__group0 *group);
/* Opens or destroys the replica of group 0 here, as the map requires, and cuts its log. Where it
 * leads, it also changes the members of the group. Returns whether nothing is going on: the replica
 * is quiescent, or there is none and none is wanted. The reconciler thread is woken when quiescence
 * ends. */
bool tide__group0_maintain(struct tide__group0 *group, const struct tide_cluster_map *map);
/* Transfers the leadership of group 0 to another node, since this one stops. Does not wait for
 * it. */
void tide__group0_transfer_leadership(struct tide__group0 *group);
/* Returns the newest map if this node leads group 0, else NULL. The caller releases it with
 * tide_cluster_map_free(). */
struct tide_cluster_map *tide__group0_map(struct tide__group0 *group);
/* Returns the term in which this node leads group 0; 0: it does not lead. Threads: any. */
uint64_t tide__group0_term(struct tide__group0 *group);
/* Replaces `current` (NULL: there is no map yet) by its successor `map`, and waits for the outcome.
 * Errors: TIDE_ERR_EXISTS: there is another version by now; TIDE_ERR_NOT_LEADER; TIDE_ERR_LIMIT:
 * the map is too long; TIDE_ERR_UNAVAILABLE: the outcome is not known; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__group0_propose(struct tide__group0 *group,
                                                     const struct tide_cluster_map *current,
                                                     const struct tide_cluster_map *map);
/* The same for any newer map of this cluster, which replaces the one with this version. */
TIDE_CHECK_RESULT enum tide_err tide__group0_replace(struct tide__group0 *group, uint64_t version,
                                                     const struct tide_cluster_map *map);
/* Notes that a forced recovery is about to commit the whole log, whose last map may never have been
 * committed. From now on, the view gets no map from the log that was proposed before its own.
 * Threads: any. */
void tide__group0_note_recovery(struct tide__group0 *group);
/* Returns whether a map was proposed before the one that the view had then. Threads: any. */
bool tide__group0_is_superseded(struct tide__group0 *group, const struct tide_cluster_map *map);
/* Returns the report on the replica of group 0 here, in arena, NULL if there is none. Threads: any.
 */
Cluster__ShardReport *tide__group0_report(struct tide__group0 *group, struct tide_arena *arena);

#endif
