/* The parts of a node: node.c (the interface), group_event_loop.c (loop threads), replica.c (a
 * group on its loop), apply.c (applying entries), proposals.c, unsafe_recovery.c, and outbox.c
 * (messages to other nodes). Locks: no other lock is taken, and no hook is called, while
 * group->lock or loop->lock is held. Fields without a lock belong to the group's loop thread, or to
 * the thread that has borrowed the loop while that one sleeps. */
#ifndef TIDE_RAFT_NODE_NODE_PRIVATE_H
#define TIDE_RAFT_NODE_NODE_PRIVATE_H

#include "group/coalesced_heartbeat_private.h"
#include "health_private.h"
#include "log/wal_private.h"
#include "tide/raft/node.h"
#include "wire_private.h"

#include "tide/base/clock.h"
#include "tide/base/worker.h"

#include <pthread.h>

#define TIDE__LOOPS_MAX 16
#define TIDE__BUCKETS 256
/* Replica id in a single process, where each group has only one replica. */
#define TIDE__REPLICA_ALONE 1

/* A call from another thread, which waits until the loop thread has carried it out. */
enum tide__call_kind {
    TIDE__CALL_ATTACH,
    TIDE__CALL_ATTACH_LOST,
    TIDE__CALL_RUN,
    TIDE__CALL_CHECKPOINT,
    TIDE__CALL_MEMBERS,
    TIDE__CALL_CHANGE,
    TIDE__CALL_DESTROY,
    TIDE__CALL_ABANDON,
    TIDE__CALL_LOG_END,
    TIDE__CALL_RECOVER,
};

struct tide__call {
    enum tide__call_kind kind;
    struct tide_raft_group *group;               /* NULL for END and RECOVER, */
    uint32_t id;                                 /* which name the group. */
    void (*fn)(void *context, uint64_t applied); /* RUN. */
    void *context;
    uint64_t index; /* CHECKPOINT. */
    struct tide_slice descriptor;
    const struct tide__stored *stored; /* ATTACH. */
    struct tide_raft_group **out;      /* Set before the first callback. */
    struct tide_diag *diag;
    struct tide_raft_members *members; /* MEMBERS. */
    enum tide_raft_change change;      /* CHANGE. */
    uint64_t replica;
    uint32_t voters_min;
    struct tide_raft_log_end *end; /* END and RECOVER. */

    enum tide_err err;
    bool done; /* Guarded by the loop's lock, like next. */
    struct tide__call *next;
};

/* An entry proposed by this process that is not applied yet. */
struct tide__pending {
    uint64_t index;
    uint64_t term;
    struct tide__payload *payload;
};

/* A read from tide_raft_read(). */
struct tide__reading {
    /* Must be the first member, because the two are converted into each other. */
    struct tide__read read;
    tide_raft_read_done done;
    void *context;
};

struct tide_raft_group {
    struct tide_raft_node *node;
    struct tide__loop *loop;
    struct tide_raft_app app;
    uint32_t id;
    uint64_t replica;
    /* The first voters. If count is 0, the group waits for a leader. */
    struct tide__members voters;
    struct tide__snapshot *first_snapshot; /* What they begin with; NULL: an empty log. */

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t changed;
    struct tide__item *waiting;
    size_t waiting_count;
    size_t waiting_capacity;
    struct tide__read *reads; /* New reads, unordered. */
    uint64_t fetched_ticket; /* Ticket and result of the last fetch reported; 0 if there is none. */
    enum tide_err fetched_err;
    enum tide_err failed; /* Why the group is unusable, or TIDE_OK. */
    bool ready;

    /* Statistics and limits. Relaxed, because they order nothing. */
    atomic_uint_fast64_t queue_bytes;
    atomic_uint_fast64_t term, last_index, commit_index, applied_index, checkpoint_index;
    atomic_uint_fast64_t log_bytes, leader, complete_ms;
    atomic_uint_fast64_t expired_index; /* See tide_raft_expire_entries(). Any thread sets it. */
    atomic_uint_fast64_t stopped_index; /* Index of the entry that cannot be applied, or 0. */
    atomic_bool leads, fetching, lost;
    atomic_bool quorum_is_full; /* See tide__group_quorum_is_full(). */

    struct tide__group *core; /* NULL while the group is closed and waits to be opened again. */
    uint64_t generation;
    struct tide_diag *diag; /* Diag of the opening caller, while the group is being opened. */
    uint64_t applied;       /* Index up to which the application has the state. */
    uint64_t applied_term;  /* Term of the last entry that this core applied. */
    uint64_t elected_term;  /* Last term in which this replica led. */
    uint64_t read_rounds;   /* Number of read rounds at the last check. */
    /* The commit index in a message from the leader, and when it came; 0: none. Kept until that is
     * applied. */
    uint64_t heard_commit, heard_ms;
    uint64_t ops_in_flight;
    uint64_t retry_ms;                        /* Do not open the group again before this time. */
    uint64_t ticket;                          /* Number of the last fetch. */
    struct tide__snapshot *fetching_snapshot; /* The snapshot being fetched, or NULL. */
    struct tide__call *destroy;
    struct {
        uint64_t term, leader;
        bool leads;
    } announced;              /* Last values passed to app.leadership. */
    uint64_t ready_index;     /* The group is ready when this entry is applied. */
    struct tide__item *taken; /* Swapped with `waiting`. */
    size_t taken_count;
    size_t taken_capacity;
    struct tide__pending *pending; /* Queue from pending_front to pending_count. */
    size_t pending_front;
    size_t pending_count;
    size_t pending_capacity;
    struct tide__db_reader *reader;      /* Reads entries to apply. */
    struct tide__db_reader *peer_reader; /* Reads entries for members that lag behind. */
    uint32_t *sizes; /* Payload sizes of applied entries that are still in the log; a queue like
                        `pending`. */
    size_t sizes_front;
    size_t sizes_count;
    size_t sizes_capacity;
    uint64_t sizes_first;  /* Index of the entry at sizes_front. */
    uint64_t counted_from; /* Entries from this index on count towards log_bytes. */
    struct tide__call *checkpoint;
    uint64_t resign_term; /* The last term in which this replica has tried to resign. */

    /* Guarded by the node's heartbeat_lock. Only this thread writes them. */
    struct tide__quiescence quiescence;
    struct tide_raft_members quiescent_members; /* Valid while the group is quiescent. */

    struct tide_raft_group *next; /* Next group on the same loop. */
    struct tide_raft_group *next_ticking;
    struct tide_raft_group *next_in_bucket;
    struct tide_raft_group *next_touched;
    struct tide_raft_group *next_taken; /* Next of the groups that are ready in this turn. */
    bool touched;                       /* Received a message in this turn. */
    bool attached;                      /* Belongs to its loop, which frees it. */
    bool dead;                          /* The core has called `dead`. */
    bool has_work;                      /* Committed entries are waiting to be applied. */
    bool starved;  /* These entries are waiting for memory or the application. */
    bool abstains; /* tide__group_abstain() has been called. */
    bool ticks;    /* In the loop's list of groups that tick. */
    bool idles;    /* The group needs no ticks. */
    bool applied_some;
    bool peer_reader_used; /* The reader was used since the last tick. */
    bool reopens;          /* Will be opened again although the log itself is working. */
    bool alone;  /* There were no other voters when it was closed, so reads need no confirmation. */
    bool closes; /* The core is being closed. */
    bool destroyed;

    bool listed; /* Guarded by the loop's lock, like next_ready. */
    struct tide_raft_group *next_ready;
};

/* A message that waits until an operation is durable. */
struct tide__held {
    uint32_t group;
    uint64_t after_seq;
    struct tide__message message; /* Owns references. */
    struct tide__held *next;
};

/* Messages of the current turn for one node. */
struct tide__outbox {
    uint32_t node;
    struct tide__frame frame;
};

struct tide__loop {
    struct tide_raft_node *node;
    pthread_t thread;
    bool started;
    uint32_t number;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. */
    pthread_cond_t wake;
    pthread_cond_t call_done;
    struct tide__op *done;
    struct tide__op **done_next;
    struct tide_raft_group *ready;
    struct tide__call *calls;
    struct tide__call **calls_next;
    struct tide__received *received;
    struct tide__received **received_next;
    size_t received_bytes;
    bool broken;    /* The log's generation has ended. */
    bool recovered; /* The log has a new generation. */
    bool stopping;
    int64_t sleep_ms;   /* The thread sleeps for so long at most. 0: it is awake. */
    bool is_borrowed;   /* See tide__loop_borrow(). */
    uint64_t probed_ms; /* When the watchdog asked for a turn; 0: that turn has ended, */
    uint64_t probe_ms;  /* and this is how long it took. */
    bool probe_taken;   /* The current turn is that turn. */

    struct tide_raft_group *groups;
    struct tide_raft_group *ticking;                /* Groups that need ticks, or have work. */
    struct tide_raft_group *buckets[TIDE__BUCKETS]; /* Hashed by id. */
    struct tide__op *out;                           /* Operations of the current turn. */
    struct tide__op **out_next;
    uint64_t seq;
    uint64_t durable_seq;
    uint64_t writing_until_ms; /* Until then no thread that starts reads borrows the loop. */
    uint64_t unsynced_bytes;   /* Size of received entries that are not durable yet. */
    struct tide_raft_group *work_next; /* The group that continues its backlog next. */
    struct tide__outbox *outboxes;
    size_t outbox_count, outbox_capacity;
    struct tide__held *held, **held_next;
    size_t held_count;
    uint64_t beat_ms;             /* Time of the last tick of leaders. */
    atomic_uint_fast64_t turn_ms; /* Time of the last turn. */
    clockid_t cpu_clock;          /* This clock measures its thread. */
    atomic_bool is_applying; /* The application has an entry. Released after cpu_clock is set. */
    /* Messages that were received before this time may be old. Stored before turn_ms. */
    atomic_uint_fast64_t fresh_ms;
    uint32_t unfit_rounds;    /* Rounds of housekeeping since this node should not lead. */
    atomic_uint_fast64_t lag; /* Most entries that any member of a group led here is missing. */
};

struct tide__watchdog {
    struct tide_worker
        *worker;             /* NULL in a single process. Owns the fields up to the blank line. */
    uint64_t due_ms;         /* When the next check should begin. */
    uint64_t write_start_ms; /* At the last check. */
    struct timespec cpu_time[TIDE__LOOPS_MAX]; /* When a loop was last found in an entry. */

    pthread_mutex_t lock; /* Guards health. */
    struct tide__health health;

    /* Relaxed, because they order nothing. */
    atomic_bool reads_stalled;
    atomic_int fault;
};

struct tide_raft_node {
    struct tide_raft_options options;
    struct tide__wal *wal;
    struct tide__loop loops[TIDE__LOOPS_MAX];
    uint32_t loop_count;
    struct tide__watchdog watchdog;

    pthread_mutex_t lock; /* Guards ids, the groups that are open. */
    struct tide__ids {
        uint32_t *list;
        size_t count, capacity;
    } ids;

    pthread_mutex_t heartbeat_lock; /* Guards heartbeats, and `quiescence` of all groups. */
    struct tide__heartbeats heartbeats;

    /* Relaxed, because the loop thread checks again what depends on them. */
    atomic_bool closing;
    atomic_bool disk_full;
    atomic_bool reserve_exhausted;
    atomic_int write_err; /* Why the log cannot be written, or TIDE_OK. */
};

static inline uint64_t tide__now_ms(void)
{
    return (uint64_t)tide_clock_mono_ms();
}

/* group_event_loop.c */
TIDE_CHECK_RESULT enum tide_err tide__loop_start(struct tide_raft_node *node, uint32_t number);
/* Ends the thread, after the log was stopped. All proposals of its groups have then been applied or
 * failed. */
void tide__loop_stop(struct tide__loop *loop);
/* Frees the groups of the loop. */
void tide__loop_deinit(struct tide__loop *loop);
/* Adds a group to those that the loop handles in its next turn. wakes: the turn begins at once. */
void tide__loop_list_group(struct tide__loop *loop, struct tide_raft_group *group, bool wakes);
/* Returns whether a message that is received now cannot have waited during a pause of this process.
 * May be called from any thread. */
bool tide__loop_is_fresh(const struct tide__loop *loop, uint64_t now_ms);
/* Asks the loop for a turn, and gets how long it took to end the last such turn. Returns false if
 * that has not ended yet; *out_ms is then its age. Only the watchdog calls this. */
bool tide__loop_probe(struct tide__loop *loop, uint64_t *out_ms);
/* Wakes the loop if groups are waiting for its next turn. */
void tide__loop_wake(struct tide__loop *loop);
/* Passes a call to the loop thread and waits until it has ended. */
enum tide_err tide__loop_call(struct tide__loop *loop, struct tide__call *call);
void tide__loop_call_end(struct tide__loop *loop, struct tide__call *call, enum tide_err err);
/* Takes over a list of received messages. Drops those for which there is no room. */
void tide__loop_receive(struct tide__loop *loop, struct tide__received *received);
/* Lets the calling thread start reads in place of a loop thread that sleeps, has nothing to do,
 * and has not written lately. Returns false if that is not so. Otherwise the caller must soon give
 * the loop back. */
TIDE_CHECK_RESULT bool tide__loop_borrow(struct tide__loop *loop);
/* Sends the messages of the borrower, and handles those of reads that have arrived meanwhile. */
void tide__loop_give_back(struct tide__loop *loop);
/* The hooks of the log; their context is set later. */
extern const struct tide__wal_hooks tide__loop_wal_hooks;

/* replica.c; called on the loop thread */
TIDE_CHECK_RESULT enum tide_err tide__replica_start(struct tide_raft_group *group,
                                                    const struct tide__stored *stored,
                                                    struct tide_diag *diag);
/* Opens the group again from its durable state. */
void tide__replica_reopen(struct tide_raft_group *group);
/* Closes the core. All pending work fails with err. */
void tide__replica_close(struct tide_raft_group *group, enum tide_err err);
/* Closes the group. Its loop opens it again when none of its operations are in progress. */
void tide__replica_restart(struct tide_raft_group *group);
/* Closes the group permanently, because its log cannot be trusted. */
void tide__replica_abandon(struct tide_raft_group *group);
/* Fails everything submitted so far with err. */
void tide__replica_fail_all(struct tide_raft_group *group, enum tide_err err);
/* Must be called after each call to the core. Updates the statistics, and does what the core has
 * requested. */
void tide__replica_after_step(struct tide_raft_group *group);
/* Replaces that function after calls that concern only reads. Like the next one, it calls no
 * function of the application, so a thread that has borrowed the loop may call it. */
void tide__replica_after_read_step(struct tide_raft_group *group);
/* Passes the reads that other threads have submitted to the core. */
void tide__replica_start_reads(struct tide_raft_group *group);
/* Takes note of what the leader has committed, if the message says it. */
void tide__replica_note_leader_commit(struct tide_raft_group *group,
                                      const struct tide__message *message);
/* Processes what other threads have submitted: proposals, reads, and the end of a fetch. */
void tide__replica_process_submitted(struct tide_raft_group *group);
void tide__replica_op_ended(struct tide_raft_group *group, struct tide__op *op);
void tide__replica_tick(struct tide_raft_group *group, bool beat);
/* Called every second. Returns the most entries that a member is missing, if this replica leads. */
uint64_t tide__replica_housekeeping(struct tide_raft_group *group);
/* Transfers leadership to another replica if possible. Each attempt tries the next one. An
 * unhealthy node whose transfer has failed steps down. */
void tide__replica_resign(struct tide_raft_group *group, uint32_t attempt);
TIDE_CHECK_RESULT enum tide_err tide__replica_checkpoint(struct tide_raft_group *group,
                                                         struct tide__call *call);
void tide__replica_members(const struct tide_raft_group *group, struct tide_raft_members *out);
TIDE_CHECK_RESULT enum tide_err tide__replica_change(struct tide_raft_group *group,
                                                     const struct tide__call *call);
void tide__replica_persist(void *context, struct tide__op *op);
void tide__replica_free(struct tide_raft_group *group);

/* Records the size of an applied entry in the log. */
void tide__sizes_add(struct tide_raft_group *group, uint64_t index, size_t bytes);

/* apply.c; called on the loop thread */
/* Implements tide__group_hooks.apply. context is the group. */
bool tide__apply_entry(void *context, uint64_t index, const struct tide__entry *entry);
/* Applies committed entries before `end` on the calling thread, to a group that no loop has yet. It
 * stops at the first obstacle, which the loop then meets and reports. */
void tide__replay(struct tide_raft_group *group, uint64_t end);

/* unsafe_recovery.c; called on the loop thread. group may be NULL. */
/* Implements tide_raft_log_end(). */
TIDE_CHECK_RESULT enum tide_err tide__replica_log_end(const struct tide_raft_group *group,
                                                      struct tide_raft_log_end *out);
/* Implements tide_raft_recover(). */
TIDE_CHECK_RESULT enum tide_err tide__replica_recover(struct tide_raft_group *group,
                                                      const struct tide_raft_log_end *end);

/* proposals.c; called on the loop thread */
/* Returns whether an entry was proposed by this process and its tokens have not been used yet. If
 * so, it is the first pending one; all before it fail. */
bool tide__proposals_arrived(struct tide_raft_group *group, uint64_t index, uint64_t term);
void tide__proposals_pop(struct tide_raft_group *group);
/* Fails the first pending entry. */
void tide__proposals_fail_first(struct tide_raft_group *group, enum tide_err err);
/* Fails all pending entries with an index above `after`. */
void tide__proposals_fail_after(struct tide_raft_group *group, uint64_t after, enum tide_err err);
/* Fails all waiting proposals. */
void tide__proposals_refuse(struct tide_raft_group *group, enum tide_err err);
void tide__proposals_submit(struct tide_raft_group *group);

/* quiescent_groups.c; called on the loop thread, except for tide__quiesce_complete_ms() and
 * tide__quiesce_members() */
/* Implements tide__group_hooks.heard. context is the group. */
uint64_t tide__quiesce_last_contact(void *context, uint64_t replica);
/* Must be called after each call to the core. Notes whether the group is quiescent. */
void tide__quiesce_update(struct tide_raft_group *group, const struct tide__group_status *status);
/* Makes the loop tick a group, until tide__quiesce_update() finds that it needs no more ticks. */
void tide__quiesce_need_ticks(struct tide_raft_group *group);
/* Returns a time for stats.complete_ms if this replica is quiescent and does not lead; otherwise 0.
 */
uint64_t tide__quiesce_complete_ms(const struct tide_raft_group *group);
/* Gets the members of a group that is quiescent. Returns false if it is not. */
bool tide__quiesce_members(const struct tide_raft_group *group, struct tide_raft_members *out);
/* Sends the digests of the groups that are quiescent here to the other nodes. */
void tide__quiesce_send_heartbeats(struct tide__loop *loop);
/* Processes the digest of another node. May be called from any thread. */
void tide__quiesce_receive_heartbeat(struct tide_raft_node *node,
                                     const struct tide__message *message);
/* Returns whether every second digest may be left out (tide__heartbeats_are_stable()). */
bool tide__quiesce_is_stable(struct tide_raft_node *node);
/* Ticks the groups that need it. beat: also those that lead. */
void tide__quiesce_tick(struct tide__loop *loop, bool beat);
/* Removes a group from the list of groups that tick. */
void tide__quiesce_detach(struct tide__loop *loop, struct tide_raft_group *group);

/* watchdog.c */
/* Takes a probe from another node. May be called from any thread, like the next function. */
void tide__watchdog_receive(struct tide_raft_node *node, uint32_t from,
                            const struct tide__probe *probe);
/* Returns whether the node of a replica has said that it is unhealthy. */
bool tide__watchdog_is_unhealthy(struct tide_raft_node *node, uint64_t replica);
/* Implements tide_worker_fn. context is the node. */
int64_t tide__watchdog_check(void *context);

/* outbox.c; called on the loop thread */
/* Sends a message once operation `after_seq` is durable. message is borrowed. */
void tide__outbox_send(struct tide__loop *loop, uint32_t group, const struct tide__message *message,
                       uint64_t after_seq);
/* Sends the frames of this turn. */
void tide__outbox_flush(struct tide__loop *loop);
void tide__outbox_drop_held(struct tide__loop *loop);
void tide__outbox_deinit(struct tide__loop *loop);

/* node.c */
void tide__proposals_failed(struct tide_raft_group *group, struct tide__item *items, size_t count,
                            enum tide_err err);
void tide__queue_bytes_add(struct tide_raft_group *group, int64_t bytes);
enum tide_err tide__node_write_err(const struct tide_raft_node *node);

#endif
