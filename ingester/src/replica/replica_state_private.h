/* The state of replica/, and what its files call of each other. No other folder includes this. */
#ifndef TIDE_INGESTER_REPLICA_REPLICA_STATE_PRIVATE_H
#define TIDE_INGESTER_REPLICA_REPLICA_STATE_PRIVATE_H

#include "replica_private.h"

/* The replicas of one shard on this node, and those that the map wants here. */
struct slot {
    uint64_t wanted[2]; /* Replicas on this node in the map: first the one that joins, then the one
                           that leaves. */
    enum tide_replica_state states[2]; /* Their states. */
    uint32_t wanted_count;
    uint32_t initial_count; /* The first voters of the group. */
    uint64_t initial[TIDE_CLUSTER_REPLICAS_MAX];
    uint32_t attach_routing, recovery_replica; /* See struct tide_cluster_shard. */
    bool checked;                              /* held is valid. */
    uint64_t held;                             /* The replica that the log has; 0: none. */
    uint32_t next_replica;                     /* The map knows only replicas with lower numbers. */
    uint64_t unknown; /* A replica here that a map did not know; 0: there was none. */
    uint64_t lost;    /* See tide__slot_lost(). */
    /* For a shard that a split has created: its first state, from the replica of its parent on this
     * node. NULL: that has not been split yet, or the state is no longer needed. */
    struct shard_state *first_state;
    bool is_pending;   /* A split is creating the shard, and no replica is known to have begun. */
    bool awaits_split; /* It is pending, and this node has a replica of its parent. */
    bool open;
    bool busy;                /* A worker is opening or destroying a replica. */
    struct tide_shard *dying; /* No longer used, but not destroyed yet; or NULL. */
    int64_t retry_ms;         /* No new try before this time, by tide_clock_mono_ms(). */
};

/* Call it when the map or `held` has changed. If most nodes were restored from older copies, their
 * map does not know replicas that were made later. One of these may have samples that no other
 * replica has, so its files must be kept. */
void tide__slot_note_unknown(struct slot *slot);
/* Returns the replica that the map has on this node although it can never be opened; 0: there is
 * none. Its checkpoint or its log is damaged, or the log does not know this voter: the data
 * directory was restored from a copy that is older than it, or has lost its log. */
uint64_t tide__slot_lost(const struct slot *slot);
/* Notes on the disk that the files of a replica must be kept when it is destroyed. After a restart,
 * its damage would not be found again, because a replica that the map has dropped is not read. The
 * mark has no other effect, so it may stay if the operator repairs the replica. */
void tide__replica_mark_lost(const struct tide_shard *shard);
bool tide__replica_has_lost_mark(const struct tide_shard *shard);
/* Moves the files of a lost replica to DATA/aside, since they may have samples that no other
 * replica has. */
TIDE_CHECK_RESULT enum tide_err tide__replica_set_aside(struct tide_shard *shard,
                                                        struct tide_diag *diag);

/* Transfers of the leadership of one shard. */
struct transfer {
    int64_t led_ms;   /* Since when this node is known to lead it; 0: it does not. */
    int64_t start_ms; /* Time of the last try; 0: none since this node leads. */
    int64_t after_ms; /* No new try before this time. */
    uint32_t tries;   /* Consecutive. */
};

/* A large head, and its copies for the two halves of a split. */
struct head_copies {
    struct head *head; /* With a reference. */
    void *halves[2];   /* From tide_split_copy_ops.copy_new; NULL if the half has no keys of the
                          tenant. */
};

/* What a replica has copied ahead of a split: see split_copies.c. A zeroed one has nothing. */
struct split_copies {
    struct shard_state *state; /* With a reference. */
    uint64_t position;
    struct head_copies *list;
    size_t count, capacity;
    uint32_t rounds;  /* In which heads were copied. */
    bool is_complete; /* All large heads have copies. */
};

struct splits {
    struct tide_worker *splitter; /* Replaces retired states. */
    struct split_copies copies;   /* For the splitter alone. */
    /* The planned split for which the splitter has copied what it can. Relaxed: a hint. */
    _Atomic uint64_t copied_plan;

    /* The leader's part. */
    struct tide_worker *proposer;
    /* For the proposer alone: the hashes of the names of the blocks that it has copied for a new
     * shard, so that a retry copies only the others. */
    uint32_t copied_for;
    uint64_t *copied;
    size_t copied_count, copied_capacity;
    uint64_t planned; /* The planned split that it has seen last; 0: none. */
    uint32_t planned_parent;
    uint32_t failures; /* To prepare it. */
};

#define TIDE__WORKERS_MAX 16u
#define TIDE__FETCHERS 2u

/* The part of an ingester that only members of a cluster have. */
struct replicas {
    pthread_mutex_t
        lock;   /* Level 0 in docs/design/locks.md. Guards the fields up to the blank line. */
    bool stale; /* The map is older than another one that this node has followed. */
    struct tide_cluster_map *newest; /* The next map to follow; or NULL. */
    uint64_t map_version;            /* Version of the map that is followed; 0: none. */
    struct slot *slots;              /* TIDE_SHARDS_MAX of them; NULL before the first map. */
    struct tide_cluster_map *map;    /* The map that is followed. Only the reconciler changes
                                        it, and reads it without the lock. */

    /* For the reconciler alone. */
    uint64_t seen_version;      /* The highest version ever followed; also in DATA/map-seen. */
    struct transfer *transfers; /* One for each shard. */
    struct dirty_tracker dirty;
    /* The clocks of the map's nodes minus tide_clock_mono_ms(); 0: not known. */
    int64_t clock_offsets_ms[TIDE_CLUSTER_NODES_MAX];

    /* For reports with a number. */
    struct dirty_tracker report_dirty;
    uint64_t reported; /* Hash of shards_version and the lost replicas at the last one. */

    pthread_mutex_t fetch_lock; /* Level 0; never with the lock above. Guards fetches of shards. */
    bool fetch_stopping;
    uint32_t fetches_wanted; /* Shards whose request was not taken yet. */

    struct tide_worker *reconciler; /* Applies new maps, and transfers leadership. */
    struct tide_worker *openers;    /* Open and destroy replicas. */
    struct tide_worker *fetchers;   /* Fetch checkpoints of other replicas. */
    struct splits splits;
};

/* A checkpoint of another replica that this replica needs. */
struct fetch {
    uint64_t ticket;
    uint64_t from; /* A replica. */
    uint64_t index;
    uint8_t descriptor[TIDE__DESCRIPTOR_BYTES_MAX];
    size_t descriptor_bytes; /* 0: it was too long. */
};

/* What this folder keeps for each replica. */
struct replica_part {
    /* Guarded by replicas.fetch_lock. */
    struct fetch fetch;
    bool fetch_wanted, fetch_runs;
    /* The checkpoint that is being fetched is no longer needed. Relaxed. */
    _Atomic bool fetch_stop;

    /* For reports: the planned splits that this replica has prepared and failed to prepare, and the
     * monotonic time before which no automatic split should begin. */
    _Atomic uint64_t prepared_split, failed_split;
    _Atomic int64_t split_after_ms;
    /* For a reader: the last split of this shard that it has found in its store. The position is
     * set first. The shard is 0 if there is none. */
    _Atomic uint32_t store_split_shard;
    _Atomic uint64_t store_split_position;
};

/* ---- lifecycle.c ---- */

/* Stores the first state of a new shard like a checkpoint that was fetched, and appends its
 * descriptor. Errors with diag: those of tide__checkpoint_save(). */
TIDE_CHECK_RESULT enum tide_err tide__first_state_save(struct tide_shard *shard,
                                                       struct shard_state *state,
                                                       struct tide_buf *out,
                                                       struct tide_diag *diag);

/* ---- split_copies.c; for the splitter ---- */

/* Copies the large heads of a shard for a split at a position, or updates their copies. Returns
 * false if it should be tried again before the split. */
bool tide__split_copies_keep(struct split_copies *copies, struct tide_shard *shard,
                             uint64_t position);
/* Updates the copies of a retired state for the last time, and marks the heads that have some.
 * Returns the size of those heads. */
uint64_t tide__split_copies_finish(struct split_copies *copies, struct shard_state *whole);
/* Then moves the copies for one half into its state. Errors: TIDE_ERR_NO_MEMORY. Threads: one for
 * each half. */
TIDE_CHECK_RESULT enum tide_err tide__split_copies_take(const struct split_copies *copies,
                                                        bool upper, struct shard_state *half);
void tide__split_copies_clear(struct split_copies *copies);

/* ---- split.c ---- */

/* Links the blocks for the split that creates `child`, proposes it, and waits. Errors with diag:
 * TIDE_ERR_CONFLICT, the blocks have changed meanwhile; those of the store and of the log. */
TIDE_CHECK_RESULT enum tide_err tide__split_propose(struct tide_shard *shard, uint32_t child,
                                                    uint64_t position, struct tide_diag *diag);
/* Has the new shard of a split begin with the upper half of the retired state `whole`. */
typedef enum tide_err (*tide__child_starter)(struct tide_shard *parent,
                                             const struct shard_state *whole,
                                             struct shard_state *upper, struct tide_diag *diag);
/* Builds the halves of a shard's state if that is retired, passes on the upper one, and goes on
 * with the lower one. After an error, the shard is still paused. Errors with diag: those of
 * checkpoints and of start_child. */
TIDE_CHECK_RESULT enum tide_err tide__split_complete(struct tide_shard *shard,
                                                     struct split_copies *copies,
                                                     tide__child_starter start_child,
                                                     struct tide_diag *diag);

/* Start, stop and free the threads that split shards. */
TIDE_CHECK_RESULT enum tide_err tide__splits_start(struct tide_ingester *ingester);
void tide__splits_stop(struct tide_ingester *ingester);
void tide__splits_free(struct tide_ingester *ingester);

/* ---- membership.c ---- */

/* The next change of its members that a group needs. */
struct membership_step {
    bool some;          /* A change is due. */
    bool wait;          /* No change is due now, but one will be. */
    bool by_preference; /* Leadership only moves to the preferred node. */
    enum tide_raft_change change;
    uint64_t replica;
    uint32_t voters_min;
};
/* Decides from the map which membership change the leader `own`, whose log ends at last_index,
 * makes next in the shard. */
struct membership_step tide__membership_step(const struct tide_cluster_map *map, uint32_t shard,
                                             const struct tide_raft_members *members, uint64_t own,
                                             uint64_t last_index);

/* ---- reconcile.c ---- */

/* One iteration of the thread that follows the map. */
int64_t tide__reconcile_turn(void *context);
/* Implements tide_raft_app.leadership; context is the shard. */
void tide__shard_leadership(void *context, bool leads, uint64_t term, uint64_t leader);

/* ---- clock_skew.c ---- */

/* Learns the time from the clocks of the members, for a shard that this node leads in a cluster. */
void tide__clock_learn(struct tide_shard *shard, const struct tide_raft_members *members);
/* Returns whether the clock of a node has been set, or is known or unknown since the last call. For
 * the reconciler. */
bool tide__clocks_were_set(struct tide_ingester *ingester);

/* ---- checkpoint_fetch.c ---- */

/* Implements tide_raft_app.fetch; context is the shard. */
void tide__shard_fetch(void *context, uint64_t ticket, uint64_t from, uint64_t index,
                       struct tide_slice descriptor);
/* Cancels the fetch for a shard, because it is no longer needed. */
void tide__shard_fetch_cancel(struct tide_shard *shard);
int64_t tide__fetch_turn(void *context);

#endif
