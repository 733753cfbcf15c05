/* Many Raft groups on one node. All groups share one log on disk with one stream of fsyncs, and one
 * transport to each other node. A replica id contains the node in its upper 32 bits, and a number
 * that is never reused in the lower ones. libraft is used only inside this library. */
#ifndef TIDE_RAFT_NODE_H
#define TIDE_RAFT_NODE_H

#include "tide/base/slice.h"

struct tide_raft_node;
struct tide_raft_group;

#define TIDE_RAFT_REPLICA(node, number) ((uint64_t)(node) << 32 | (uint32_t)(number))
#define TIDE_RAFT_NODE_OF(replica) ((uint32_t)((replica) >> 32))
#define TIDE_RAFT_MEMBERS_MAX 16

/* Sends frames to other nodes. Frames may get lost, duplicated, delayed and reordered. */
struct tide_raft_transport {
    void *context;
    /* Sends a frame to a node, taking over its content. Must not block: it drops frames that exceed
     * its limit. Threads: any. NULL if there are no other nodes. */
    void (*send)(void *context, uint32_t node, struct tide_buf *frame);
};

struct tide_raft_options {
    uint32_t node; /* This node; 0 in a single process, which has no others. */
    struct tide_raft_transport transport;
    int64_t election_timeout_ms; /* A follower that hears nothing for this long starts an election.
                                    0 means 1000. Heartbeats are sent ten times as often. */
    const char *dir;             /* Folder of the log. Created if necessary. */
    /* Path of a file outside dir that says which segments the log has, so that it is not opened
     * after some or all of them were lost. Created if necessary. NULL: there is none. */
    const char *segment_list;
    uint32_t loop_threads; /* 1 to 16. A group runs on the thread (id modulo this). */
    /* Proposals fail with TIDE_ERR_DISK_FULL if the leader has less free space, or a follower that
     * it needs for a quorum. */
    uint64_t disk_free_bytes_min;
    uint64_t queue_bytes_max; /* Limit for waiting proposals of a group, beyond which they fail with
                                 TIDE_ERR_UNAVAILABLE. Default: 32 MiB. */
    /* A larger proposal fails with TIDE_ERR_TOO_LARGE. One at a time may be larger than the queue.
     * A group with several replicas carries less than 64 MiB. Default: queue_bytes_max. */
    uint64_t item_bytes_max;
    bool sync; /* False only in benchmarks that measure the cost of fsync. */
    /* Called by a loop thread after it has applied what was committed in any of its groups: a good
     * time to send responses. Must not block. May be NULL. */
    void (*turn_ended)(void *context);
    void *turn_context;
};

/* The application's functions for the log of a group. All are called on the group's loop thread,
 * one at a time. Only in a single process, tide_raft_group_open() first replays the log on the
 * opening thread. */
struct tide_raft_app {
    void *context;
    /* Applies one committed proposal, in the order of the log. token is the one passed to
     * tide_raft_propose() if this process made the proposal since it started; otherwise NULL. item
     * is borrowed. Allocations wait for memory (tide_mem_nofail()). An error means that this
     * program cannot apply the item: the replica stops before the entry until a newer version opens
     * it, and gives up leadership. `failed` is then called for the token. */
    enum tide_err (*apply)(void *context, uint64_t index, struct tide_slice item, void *token);
    /* Called before each entry is applied, with its term. May be NULL. */
    void (*note_term)(void *context, uint64_t term);
    /* Returns whether this program can apply an item. Called for all items of an entry before the
     * first of them is applied; false has the same effect as an error of apply. NULL if all items
     * can be applied. */
    bool (*readable)(void *context, struct tide_slice item);
    /* Returns whether the next entry must wait. The replica goes on replicating and voting, and
     * asks again at each tick and after tide_raft_group_call(). May be NULL. */
    bool (*paused)(void *context);
    /* Called for an entry that is damaged, which all replicas detect and skip. The application may
     * store it elsewhere. bytes is borrowed. May be NULL. */
    void (*skipped)(void *context, uint64_t index, struct tide_slice bytes);
    /* Called after the last apply of a batch, when it is a good time to send responses. May be
     * NULL. */
    void (*applied)(void *context, uint64_t index);
    /* Restores the state from a checkpoint. descriptor was passed to tide_raft_checkpoint() on this
     * node, or on the one that the checkpoint was fetched from. Called by tide_raft_group_open() if
     * there is a checkpoint, before any apply, and possibly on the opening thread. Called again on
     * the loop thread when a fetched checkpoint is durable; it then replaces everything that was
     * applied. */
    enum tide_err (*restore)(void *context, uint64_t index, struct tide_slice descriptor,
                             struct tide_diag *diag);
    /* The proposal with this token will not be applied, or its outcome is unknown.
     * TIDE_ERR_NOT_LEADER means that it was not accepted. */
    void (*failed)(void *context, void *token, enum tide_err err);
    /* Fetches a checkpoint from another replica, because this one is too far behind. `from` is the
     * leader. Must fetch what descriptor describes on a thread of its own, and then call
     * tide_raft_fetched() with the ticket. descriptor is borrowed. May be NULL only if there are no
     * other nodes. */
    void (*fetch)(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                  struct tide_slice descriptor);
    /* Called when leadership changes. leads is true once an entry of the new term has been applied.
     * term is the highest of an applied entry, so it never falls. leader is the replica that leads,
     * or 0 if unknown. May be NULL. */
    void (*leadership)(void *context, bool leads, uint64_t term, uint64_t leader);
    /* Called when the group quiesces, and when it wakes. In between nothing is
     * applied, and its term, its leader and its members stay the same. May be NULL. */
    void (*quiescent)(void *context, bool quiescent);
    /* Returns whether an item may be proposed with less than disk_free_bytes_min, because it helps
     * to free space. NULL: none may. Threads: any. */
    bool (*uses_reserve)(struct tide_slice item);
    /* Called by tide_raft_recover(). It may write an item, which is applied after the entries that
     * have survived, and before any new proposal. May be NULL. */
    void (*recovery_item)(void *context, struct tide_buf *item);
};

/* The index of the checkpoint with which a new group may begin. If it were 1, libraft would never
 * send it to an empty replica. */
#define TIDE_RAFT_FIRST_CHECKPOINT 2u

/* Options for opening a group. voters and descriptor matter only if the log does not have the group
 * yet. */
struct tide_raft_group_options {
    uint32_t id;      /* 0 to 2^20. */
    uint64_t replica; /* The replica on this node; 0 in a single process. */
    /* The initial voters, the same on all of them. Without any, the replica waits until a leader
     * adds it. */
    const uint64_t *voters;
    uint32_t voter_count;
    /* Unless it is empty, the initial voters begin with this checkpoint, and hold an election at
     * once. All must have the same state in it. One that lacks the state is opened without voters,
     * and fetches it. */
    struct tide_slice descriptor;
    struct tide_raft_app app;
};

/* Opens the log and starts the threads. Errors, with the reason in diag: TIDE_ERR_CORRUPT,
 * TIDE_ERR_IO, TIDE_ERR_DISK_FULL, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_raft_node_open(const struct tide_raft_options *options,
                                                    struct tide_raft_node **out,
                                                    struct tide_diag *diag);
/* Stops all threads and closes the log. Proposals that are not durable yet fail with
 * TIDE_ERR_UNAVAILABLE. */
void tide_raft_node_close(struct tide_raft_node *node);

/* Opens a group. Several threads may open different groups at the same time. Callbacks may come
 * before this returns. *out is set before the first of them, except for restore; after a failure it
 * is NULL or unchanged. Errors: those of tide_raft_node_open() and of restore; TIDE_ERR_EXISTS, the
 * group is open, or the log has another replica of it; TIDE_ERR_UNAVAILABLE, the log has failed,
 * and in a single process has not recovered within 30 s. */
TIDE_CHECK_RESULT enum tide_err tide_raft_group_open(struct tide_raft_node *node,
                                                     const struct tide_raft_group_options *options,
                                                     struct tide_raft_group **out,
                                                     struct tide_diag *diag);
/* Opens a replica that the log has, but in the state after tide_raft_group_abandon(). Reads neither
 * its entries nor its checkpoint, so that a damaged replica can be dumped and destroyed. Errors
 * with diag: TIDE_ERR_EXISTS, the group is open; TIDE_ERR_UNAVAILABLE; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_raft_group_open_lost(struct tide_raft_node *node,
                          const struct tide_raft_group_options *options,
                          struct tide_raft_group **out, struct tide_diag *diag);
/* Closes a group whose replica was removed permanently, and deletes all its data from the log.
 * Pending proposals and reads fail, and no callback comes afterwards. Must not be called from a
 * callback. The group may then be opened again with another replica id. */
TIDE_CHECK_RESULT enum tide_err tide_raft_group_destroy(struct tide_raft_group *group,
                                                        struct tide_diag *diag);
/* Marks the log of this replica as unusable (stats.lost), as if it conflicted with the leader's.
 * The replica no longer takes part in anything and can only be destroyed. The caller logs why.
 * Waits for the loop thread. */
void tide_raft_group_abandon(struct tide_raft_group *group);
/* Writes all entries in the log of a lost group to a new file. Errors, with the reason in diag:
 * those of the log and of files. */
TIDE_CHECK_RESULT enum tide_err tide_raft_group_dump(struct tide_raft_group *group,
                                                     const char *path, struct tide_diag *diag);
/* Gets the replica id of a group in the log. Errors: TIDE_ERR_NOT_FOUND, the log does not have it;
 * those of the log. */
TIDE_CHECK_RESULT enum tide_err tide_raft_node_group(struct tide_raft_node *node, uint32_t id,
                                                     uint64_t *replica);

/* Receives a frame from another node, taking over its content. Errors: TIDE_ERR_CORRUPT, the frame
 * is unreadable and was dropped. It may send responses and end reads. Threads: any. */
TIDE_CHECK_RESULT enum tide_err tide_raft_receive(struct tide_raft_node *node, uint32_t from,
                                                  struct tide_buf *frame);
/* Waits until the group leads and has applied everything that its log had when it was opened, or
 * until it has stopped (stats.stopped_index). For groups of one replica. Errors: TIDE_ERR_TIMEOUT,
 * timeout_ms have passed. */
TIDE_CHECK_RESULT enum tide_err tide_raft_group_wait_ready(struct tide_raft_group *group,
                                                           int64_t timeout_ms);

/* Proposes an item, taking over its content. Either apply or failed is then called once with this
 * token, possibly before this returns. token must not be NULL. Threads: any. */
void tide_raft_propose(struct tide_raft_group *group, struct tide_buf *item, void *token);
/* Proposes like tide_raft_propose(), but does not wake the group's loop. Call tide_raft_flush()
 * after the last of several proposals, so that each loop wakes once and handles them together. */
void tide_raft_propose_more(struct tide_raft_group *group, struct tide_buf *item, void *token);
void tide_raft_flush(struct tide_raft_node *node);

/* Calls fn on the group's loop thread between two applies, and waits for it. applied is the index
 * of the last applied entry. Used to take a checkpoint of exactly this state. */
TIDE_CHECK_RESULT enum tide_err tide_raft_group_call(struct tide_raft_group *group,
                                                     void (*fn)(void *context, uint64_t applied),
                                                     void *context);
/* Records a checkpoint: the application has stored its state up to index elsewhere, durably, and
 * descriptor (at most 256 KiB) describes it. Waits until the descriptor is durable, and removes the
 * log up to index. At the index of the last checkpoint, it only replaces the descriptor. */
TIDE_CHECK_RESULT enum tide_err tide_raft_checkpoint(struct tide_raft_group *group, uint64_t index,
                                                     struct tide_slice descriptor);

/* A checkpoint keeps some entries before it, for replicas that lag. From this call on, none keeps
 * those that have been applied so far. Threads: any. */
void tide_raft_expire_entries(struct tide_raft_group *group);
/* Replaces all files of the log in the background, so that they no longer have the bytes of entries
 * that were removed. The other entries are written again. Threads: any. */
void tide_raft_purge(struct tide_raft_node *node);

/* ---- Reads ---- */

struct tide_raft_read_request {
    struct tide_raft_group *group;
    int64_t timeout_ms;
    void *context; /* For done. */
    /* A leader that cannot apply its entries, as without memory, serves what it has acknowledged.
     * With this it waits instead, for entries that have effects as soon as a follower applies them.
     */
    bool needs_all_committed;
};

/* Makes sure that a read of some groups of a node will see everything that was acknowledged before
 * it. Their messages to another node share a frame, and one round of messages serves all waiting
 * reads of a group.
 *
 * Calls done once for each request, on any thread, possibly before this returns. It does not run
 * together with the functions of the group's application, and must not block. TIDE_OK means that
 * everything acknowledged before the call is applied here, which a majority has confirmed. With
 * needs_all_committed, so is everything that was committed by then.
 * `anywhere`: the replicas need not lead, and their leaders need not respond.
 *
 * Errors: TIDE_ERR_NOT_LEADER, the replica does not lead; with `anywhere`, it does not know the
 * members yet. TIDE_ERR_UNAVAILABLE, there was an election, there was no majority within
 * timeout_ms, the entries have not come here by then, or the group is closing. Threads: any. */
typedef void (*tide_raft_read_done)(void *context, enum tide_err err, uint64_t applied);
void tide_raft_read(const struct tide_raft_read_request *requests, size_t count, bool anywhere,
                    tide_raft_read_done done);

/* ---- Checkpoints of other replicas ---- */

/* Reports the end of a fetch. TIDE_OK means that the checkpoint is complete and durable here.
 * Outdated tickets are ignored. Threads: any. */
void tide_raft_fetched(struct tide_raft_group *group, uint64_t ticket, enum tide_err err);

/* ---- Members; call these on the leader ---- */

enum tide_raft_role { TIDE_RAFT_LEARNER, TIDE_RAFT_VOTER };

struct tide_raft_member {
    uint64_t replica;
    enum tide_raft_role role;
    uint64_t match_index; /* The highest entry that the member is known to have. 0 unless this
                             replica leads. */
    bool recent;  /* The member was heard from within an election timeout. False unless this replica
                     leads. */
    bool lagging; /* The member has been missing an entry for seconds. False unless this replica
                   * leads.
                   */
    bool is_unhealthy; /* Its node has an active fault, so a transfer to it is refused. */
};
struct tide_raft_members {
    uint32_t count;
    bool settled; /* No change is in progress. */
    struct tide_raft_member list[TIDE_RAFT_MEMBERS_MAX];
};
/* Gets the members that this replica knows. May wait for the loop thread. Errors:
 * TIDE_ERR_UNAVAILABLE, the group is closed or a loop thread is stuck. */
TIDE_CHECK_RESULT enum tide_err tide_raft_members(struct tide_raft_group *group,
                                                  struct tide_raft_members *out);

/* Returns NULL if the replica is not a member. */
static inline const struct tide_raft_member *
tide_raft_member_find(const struct tide_raft_members *members, uint64_t replica)
{
    for (uint32_t i = 0; i < members->count; i++)
        if (members->list[i].replica == replica)
            return &members->list[i];
    return NULL;
}

enum tide_raft_change {
    TIDE_RAFT_ADD,     /* Adds a replica as learner. */
    TIDE_RAFT_PROMOTE, /* Makes a learner a voter as soon as it is up to date, after the call
                          returns. */
    TIDE_RAFT_REMOVE, /* Removes another replica. A leader cannot remove itself: transfer leadership
                         first. */
    TIDE_RAFT_TRANSFER /* Transfers leadership to a replica. */
};
/* Starts one change, and returns whether it was accepted. tide_raft_members() shows when it is
 * complete. Waits for the loop thread. Errors: TIDE_ERR_NOT_LEADER; TIDE_ERR_UNAVAILABLE, try again
 * later; TIDE_ERR_INVALID, the change is impossible, or would leave fewer than voters_min
 * voters. */
TIDE_CHECK_RESULT enum tide_err tide_raft_change(struct tide_raft_group *group,
                                                 enum tide_raft_change change, uint64_t replica,
                                                 uint32_t voters_min);

/* ---- When most voters are permanently lost ---- */

/* The log of a replica. Of several replicas, the one with the highest last_term, and among those
 * with the highest last_index, has every entry that any of them knows to be committed. */
struct tide_raft_log_end {
    uint64_t replica;
    uint64_t last_term, last_index; /* The last entry. Both 0: the log is empty. */
    uint64_t leader;                /* The replica that leads, or 0 if there is none. */
    struct tide_raft_members members;
};
/* Gets the end of the log of a group on this node. Waits for the loop thread. Errors:
 * TIDE_ERR_NOT_FOUND, the group is not open here; TIDE_ERR_UNAVAILABLE, its replica cannot take
 * part now; TIDE_ERR_CORRUPT, it must be replaced, see stats.lost. */
TIDE_CHECK_RESULT enum tide_err tide_raft_log_end(struct tide_raft_node *node, uint32_t group,
                                                  struct tide_raft_log_end *out);
/* Makes the replica on this node the only member of its group, so that it leads from then on, with
 * all entries of its log. Others can then be added. Only safe if most voters will never come back:
 * they could elect another leader. end is what tide_raft_log_end() has returned. Returns before the
 * replica leads; if the log fails meanwhile, nothing changes. Errors: also TIDE_ERR_INVALID, the
 * group has a leader; TIDE_ERR_BUSY, the log has another end now. */
TIDE_CHECK_RESULT enum tide_err tide_raft_recover(struct tide_raft_node *node, uint32_t group,
                                                  const struct tide_raft_log_end *end);

/* Makes the log of a single process that of a node in a cluster. No node may have it open. The
 * groups 1 to group_count get these replica ids, and each replica is the only voter of its group.
 * Only `dir` and `segment_list` of the options are used. May be repeated after a crash. Errors with
 * diag: TIDE_ERR_EXISTS, a group has the id of another replica; those of the log. */
TIDE_CHECK_RESULT enum tide_err tide_raft_log_adopt(const struct tide_raft_options *options,
                                                    const uint64_t *replicas, uint32_t group_count,
                                                    struct tide_diag *diag);

/* ---- Statistics ---- */

struct tide_raft_group_stats {
    uint64_t term, last_index, commit_index, applied_index, checkpoint_index;
    uint64_t leader;        /* The replica that leads, or 0 if unknown. */
    uint64_t log_bytes;     /* Size of the entries after the checkpoint. */
    uint64_t queue_bytes;   /* Size of the proposals that are waiting or in progress. */
    uint64_t stopped_index; /* Index of the entry that this program cannot apply, or 0. */
    /* A time of tide_clock_mono_ms(). This replica has applied everything that its leader had
     * committed at that time. 0: not since it was opened. Messages from the leader may have been on
     * their way for some seconds. */
    uint64_t complete_ms;
    bool leads;    /* This replica leads and has applied an entry of its term. */
    bool fetching; /* The replica is waiting for a checkpoint from another one. */
    bool lost;     /* The log is damaged, or conflicts with that of the group: the replica must be
                      replaced. */
};
void tide_raft_group_stats(const struct tide_raft_group *group, struct tide_raft_group_stats *out);
/* Returns TIDE_OK, TIDE_ERR_DISK_FULL if free space is below the limit, or TIDE_ERR_IO if the log
 * cannot be written. */
enum tide_err tide_raft_node_health(const struct tide_raft_node *node);

/* ---- Health (docs/design/health.md) ---- */

/* Bounds the probes of a node. With copysets it has only a few peers. */
#define TIDE_RAFT_PEERS_MAX 32

/* Replaces the ids of the peers, of which there are none at first. A peer is a node with which this
 * one exchanges probes, so that each votes on the health of the other. count is at most
 * TIDE_RAFT_PEERS_MAX. A peer counts only while it has this node as a peer, too. Threads: any. */
void tide_raft_node_set_peers(struct tide_raft_node *node, const uint32_t *peers, uint32_t count);
/* Returns the longest response time of this node and its peers. It has the delays that a write
 * meets in their threads, their disks and the network, and is measured twice a second. Threads:
 * any. */
int64_t tide_raft_node_slowest_response_ms(struct tide_raft_node *node);

/* Why a node should not lead. From DISK_SLOW on, it fails or its peers find it much slower than the
 * others, and the value is the likely cause. */
enum tide_raft_fault {
    TIDE_RAFT_FAULT_NONE,
    TIDE_RAFT_FAULT_RECOVERING, /* It works again, but has not done so for long. */
    TIDE_RAFT_FAULT_APPLY_SLOW, /* A loop thread is busy for long, but no other node is better. */
    TIDE_RAFT_FAULT_DISK_SLOW,
    TIDE_RAFT_FAULT_DISK_STALLED,
    TIDE_RAFT_FAULT_DISK_FAILING,
    TIDE_RAFT_FAULT_THREAD_STUCK, /* A loop thread. */
    TIDE_RAFT_FAULT_CPU_STARVED,
    TIDE_RAFT_FAULT_NETWORK_SLOW
};
/* Returns the fault of a node, without waiting. A single process never has one. Threads: any. */
enum tide_raft_fault tide_raft_node_fault(const struct tide_raft_node *node);
/* Sets whether the application's reads from the disk hang. After 3 s, that is
 * TIDE_RAFT_FAULT_DISK_STALLED. Threads: any. */
void tide_raft_node_set_reads_stalled(struct tide_raft_node *node, bool are_stalled);
/* Returns a name such as "disk_slow", or "" for TIDE_RAFT_FAULT_NONE. */
const char *tide_raft_fault_name(enum tide_raft_fault fault);
/* Returns whether the fault lasts, and is one of this node. The node then transfers the leadership
 * of each group that has a quorum without it, and accepts no transfers. It still replicates, votes,
 * and may be elected. */
static inline bool tide_raft_fault_is_active(enum tide_raft_fault fault)
{
    return fault > TIDE_RAFT_FAULT_APPLY_SLOW;
}
/* Returns whether a loop thread takes no calls. The statistics of its groups are out of date. */
static inline bool tide_raft_fault_blocks_loop(enum tide_raft_fault fault)
{
    return fault == TIDE_RAFT_FAULT_THREAD_STUCK || fault == TIDE_RAFT_FAULT_APPLY_SLOW;
}

#endif
