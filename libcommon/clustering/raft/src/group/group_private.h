/* One replica of a Raft group: a safe layer over libraft's raft_step(). It is a pure state machine
 * that starts no thread, reads no clock and opens no file; instead it calls hooks. A node provides
 * real ones; the simulator (tests/sim) runs several replicas over a virtual network and virtual
 * disks. ../../LIBRAFT.md lists the workarounds for libraft.
 * Threads: one at a time per group; groups share nothing. Source: Ongaro, "Consensus: Bridging
 * Theory and Practice" (2014); libraft 0.22.1. */
#ifndef TIDE_RAFT_GROUP_GROUP_PRIVATE_H
#define TIDE_RAFT_GROUP_GROUP_PRIVATE_H

#include "entry_payload_private.h"

#include "tide/raft/node.h"

struct tide__group;

enum tide__entry_type { TIDE__ENTRY_COMMAND = 1, TIDE__ENTRY_BARRIER = 2, TIDE__ENTRY_CHANGE = 3 };

struct tide__entry {
    uint64_t term;
    enum tide__entry_type type;
    struct tide__payload *payload; /* Not NULL, except inside functions that create entries. */
};

/* ---- Configurations: the members of a group ---- */

enum tide__role { TIDE__ROLE_STANDBY = 0, TIDE__ROLE_VOTER = 1, TIDE__ROLE_SPARE = 2 };

#define TIDE__MEMBERS_MAX 16

struct tide__member {
    uint64_t id; /* Replica id, never 0. */
    enum tide__role role;
};

struct tide__members {
    uint32_t count;
    struct tide__member list[TIDE__MEMBERS_MAX];
};

/* Encodes members in libraft's format: a version byte, a count, then id, address and role of
 * each. */
TIDE_CHECK_RESULT enum tide_err tide__conf_encode(const struct tide__members *members,
                                                  struct tide_buf *out);
/* Returns whether conf can be passed to libraft's decoder, which checks little itself. */
bool tide__conf_is_valid(struct tide_slice conf);
/* Decodes a valid configuration. */
void tide__conf_decode(struct tide_slice conf, struct tide__members *out);
uint32_t tide__members_voters(const struct tide__members *members);
/* Returns the member with this id, or NULL. */
const struct tide__member *tide__members_find(const struct tide__members *members, uint64_t id);

/* ---- Snapshots ---- */

/* Describes a snapshot. Immutable and reference-counted. The data is stored elsewhere; the
 * descriptor says where. */
struct tide__snapshot {
    atomic_uint_fast32_t refs;
    uint64_t index; /* Index and term of the last entry that the snapshot covers. */
    uint64_t term;
    uint64_t conf_index; /* Index of the entry that contained conf, the configuration at `index`. */
    struct tide_buf conf;
    struct tide_buf descriptor;
};

struct tide__snapshot *tide__snapshot_new(uint64_t index, uint64_t term, uint64_t conf_index,
                                          struct tide_slice conf, struct tide_slice descriptor);
struct tide__snapshot *tide__snapshot_ref(struct tide__snapshot *snapshot);
void tide__snapshot_unref(struct tide__snapshot *snapshot); /* NULL is allowed. */

/* ---- What the log stores of a group ---- */

/* Marks an entry that begins a new term or changes the configuration. Entries up to the next mark
 * have this term. */
struct tide__mark {
    uint64_t index;
    uint64_t term;
    enum tide__entry_type type;
    /* The payload if the entry changes the configuration; otherwise NULL. */
    struct tide__payload *payload;
};

struct tide__stored {
    uint64_t term; /* 0 if the log does not have the group. */
    uint64_t vote;
    uint64_t replica; /* This replica; 0 in logs from the time when each group had a single replica,
                         which was 1. */
    struct tide__snapshot *snapshot; /* May be NULL. */
    uint64_t first, last;            /* Range of entries; last == first - 1 if there are none. */
    struct tide__mark *marks;        /* Sorted; the first mark is at `first`. */
    size_t mark_count;
    size_t mark_capacity;
    bool is_new; /* The snapshot is the first state of a new group, and is not in the log yet. */
};

void tide__stored_deinit(struct tide__stored *stored);
/* Makes the snapshot with which a new group begins. Returns NULL if there is no memory. */
struct tide__snapshot *tide__snapshot_first(const struct tide__members *voters,
                                            struct tide_slice descriptor);
/* Returns whether all entries are certain to be committed, because this replica has been the only
 * member for all of them. */
bool tide__stored_is_committed(const struct tide__stored *stored, uint64_t replica);
/* Lets a group begin with such a snapshot, unless that is NULL or the log has a state already. */
void tide__stored_begin(struct tide__stored *stored, struct tide__snapshot *first);

/* ---- Operations that must become durable ---- */

enum tide__op_kind {
    TIDE__OP_META,     /* Stores term and vote. */
    TIDE__OP_APPEND,   /* Deletes all entries from `first` on, then writes new ones. */
    TIDE__OP_SNAPSHOT, /* Stores a snapshot taken here, and deletes the entries before `keep`. */
    TIDE__OP_INSTALL,  /* Stores a fetched snapshot, and deletes all entries. */
    TIDE__OP_DESTROY,  /* Deletes all data of a group. Created by the node, not by the group itself.
                        */
};

/* An operation for the log. Operations of a node become durable, and are completed, in the order in
 * which they were submitted. */
struct tide__op {
    enum tide__op_kind kind;
    uint32_t group;
    uint64_t epoch; /* Generation of the log when the operation was created. Completions from an
                       earlier generation are dropped. */
    uint64_t seq;   /* Set by the hook; rises over all operations of the node. */
    void *context;  /* Context of the hooks. */

    uint64_t term, vote;  /* META. */
    uint64_t replica;     /* META: id of this replica. */
    uint64_t first;       /* APPEND. */
    uint64_t prev_term;   /* Term of the entry before `first`, or 0 if unknown. */
    bool truncates;       /* There may already be entries from `first` on. */
    uint32_t entry_count; /* APPEND. */
    struct tide__entry *entries;
    struct tide__snapshot *snapshot; /* SNAPSHOT and INSTALL. */
    uint64_t keep;

    enum tide_err err; /* Result, set by the environment. */
    struct tide__op *next;
};

void tide__op_free(struct tide__op *op);
/* Creates an operation with room for entries. Returns NULL if there is no memory. */
struct tide__op *tide__op_new(struct tide__group *group, enum tide__op_kind kind, uint32_t entries);
/* Returns the size of the entries' payloads. */
size_t tide__op_bytes(const struct tide__op *op);

/* ---- Messages between replicas ---- */

enum tide__message_type {
    TIDE__APPEND = 1,
    TIDE__APPEND_RESULT,
    TIDE__VOTE,
    TIDE__VOTE_RESULT,
    TIDE__INSTALL_SNAPSHOT,
    TIDE__TIMEOUT_NOW,
    TIDE__READ_REQUEST, /* Added by Tidemark: requests the current term. */
    TIDE__READ_RESPONSE,
    TIDE__COALESCED_HEARTBEAT, /* Added by Tidemark, between nodes: coalesced_heartbeat_private.h.
                                */
};

struct tide__message {
    enum tide__message_type type;
    uint64_t from, to; /* Replica ids. */
    uint64_t term;
    uint64_t log_index; /* APPEND: index of the preceding entry. VOTE, TIMEOUT_NOW, APPEND_RESULT,
                           READ_RESPONSE: index of the last entry. */
    uint64_t log_term;
    uint64_t commit;   /* APPEND. */
    uint64_t rejected; /* APPEND_RESULT: index of the refused entry, or 0. */
    uint64_t round;    /* READ_REQUEST and READ_RESPONSE. COALESCED_HEARTBEAT: the digest. */
    bool with_index;   /* READ_REQUEST: the response shall have log_index. READ_RESPONSE: it has. */
    bool pre_vote, granted, disrupt;
    bool quiescent; /* APPEND: offers quiescence. APPEND_RESULT: accepts it. */
    bool disk_full; /* APPEND_RESULT: the sender stores entries in the reserve of its disk. */
    uint32_t entry_count;
    struct tide__entry *entries;     /* APPEND. */
    struct tide__snapshot *snapshot; /* INSTALL_SNAPSHOT. */
};

/* ---- Reads ---- */

/* A read that waits until it is confirmed that this replica has everything. The group owns it from
 * tide__group_read() until read_done. */
struct tide__read {
    bool anywhere;            /* The replica need not lead. */
    bool needs_all_committed; /* As in struct tide_raft_read_request. */
    uint64_t until_ms;        /* Fails if it is not confirmed by then. */
    /* Private to the group: the entry that must be applied first, and the one with the members that
     * were asked. Its term is 0 if it was committed by then, and cannot be replaced any more. */
    uint64_t index, members_index, members_term;
    struct tide__read *next;
};

/* ---- The group ---- */

enum tide__state { TIDE__FOLLOWER = 1, TIDE__CANDIDATE, TIDE__LEADER };

/* A quiescent leader wakes if it has not heard of a member for this long. */
#define TIDE__QUIESCE_SILENCE_MS(election_timeout_ms) ((election_timeout_ms) / 2)

struct tide__group_hooks {
    void *context;
    /* Makes an operation durable, then passes it to tide__group_persisted(), then frees it. Owns
     * op. */
    void (*persist)(void *context, struct tide__op *op);
    /* Sends a message, but not before all operations up to number `after_seq` are durable. message
     * is borrowed. */
    void (*send)(void *context, const struct tide__message *message, uint64_t after_seq);
    /* Reads a durable entry. The caller owns out->payload. */
    enum tide_err (*load)(void *context, uint64_t index, struct tide__entry *out);
    /* Applies a committed entry, which is borrowed. Called for every index and every type, in
     * order. If it returns false, the entry cannot be applied now, and is passed again later. */
    bool (*apply)(void *context, uint64_t index, const struct tide__entry *entry);
    /* Returns whether further entries should be left to a later step. May be NULL. */
    bool (*yields)(void *context);
    /* Fetches the data of a snapshot, then calls tide__group_fetched(). If that fails, the group is
     * closed and opened again. Owns one reference. */
    void (*fetch)(void *context, struct tide__snapshot *snapshot);
    /* Restores the state from a fetched snapshot, which is durable by now. Borrowed. An error ends
     * this group object. */
    enum tide_err (*restore)(void *context, struct tide__snapshot *snapshot);
    /* Ends a read. TIDE_OK means that everything committed when the read was submitted has been
     * applied. Otherwise TIDE_ERR_NOT_LEADER or TIDE_ERR_UNAVAILABLE. Must not call the group. */
    void (*read_done)(void *context, struct tide__read *read, enum tide_err err);
    /* Returns milliseconds since 1970. Terms begin with this number, so that no term is used twice
     * after logs were restored from copies, and later entries win. If the clock is wrong, terms
     * still rise. If NULL, terms rise by one. */
    uint64_t (*wall_ms)(void *context);
    /* Returns when another replica was last known to quiesce with the same log, on the clock of
     * now_ms. Called only while this replica is quiescent. If NULL, the group never quiesces. */
    uint64_t (*heard)(void *context, uint64_t replica);
    /* Called when this replica becomes leader, candidate or follower. May be NULL. */
    void (*state)(void *context);
    /* This object is unusable. It must be freed, and the group opened again from its durable state.
     * With TIDE_ERR_CORRUPT that would not help either, because the committed entries of this
     * replica differ from the leader's. */
    void (*dead)(void *context, enum tide_err err, const char *reason);
};

/* All patches of libraft_patches_private.h. */
#define TIDE__PATCHES_ALL 8388607u

struct tide__group_options {
    struct tide__group_hooks hooks;
    uint32_t id;
    uint64_t replica; /* Id of this replica, never 0. */
    unsigned patches; /* TIDE__PATCHES_ALL, except in tests that switch patches off. */
    unsigned seed;    /* Seed of the election timers. */
    uint64_t epoch;
    uint64_t applied; /* Index up to which the application already has the state: 0, or at least the
                         snapshot's index. */
    uint32_t election_timeout_ms; /* 0 means 1000. */
    uint64_t read_round;          /* Must be higher than in all earlier objects of this replica. */
};

/* Opens a group from its stored state. If the log does not have the group, it begins with the
 * voters in bootstrap; if bootstrap is NULL, it waits for a leader. Hooks are called before this
 * returns, except for `dead`. now_ms is a monotonic time above 0.
 * Errors, with the reason in diag: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__group_open(const struct tide__group_options *options,
                                                 const struct tide__stored *stored,
                                                 const struct tide__members *bootstrap,
                                                 uint64_t now_ms, struct tide__group **out,
                                                 struct tide_diag *diag);
void tide__group_close(struct tide__group *group); /* NULL is allowed. */

/* Each of the following functions may call any hook. After `dead` has been called, they do
 * nothing. */
/* Must be called at least ten times per election timeout. While the group is quiescent, ticks are
 * needed only if it has reads, or if another replica has been silent for
 * TIDE__QUIESCE_SILENCE_MS(). */
void tide__group_tick(struct tide__group *group, uint64_t now_ms);
/* Wakes the group if it is quiescent. */
void tide__group_wake(struct tide__group *group, uint64_t now_ms);
/* Processes a message from another replica. message is borrowed. */
void tide__group_receive(struct tide__group *group, const struct tide__message *message,
                         uint64_t now_ms);
/* Reports a successful operation. Must be called in the order of submission. */
void tide__group_persisted(struct tide__group *group, const struct tide__op *op, uint64_t now_ms);
/* Continues to apply entries. Returns true if there are more, so that it should soon be called
 * again. */
bool tide__group_work(struct tide__group *group, uint64_t now_ms);
/* Ends the leadership of this replica, if it has it. The other voters then elect a leader. */
void tide__group_step_down(struct tide__group *group, uint64_t now_ms);
/* From now on this replica neither leads nor starts elections, but still stores entries and votes.
 * Lasts until the object is closed. */
void tide__group_abstain(struct tide__group *group, uint64_t now_ms);
/* Appends payloads as commands. Takes over their references on success only. *index is the index of
 * the first. Errors: TIDE_ERR_UNAVAILABLE, this replica does not lead. */
TIDE_CHECK_RESULT enum tide_err tide__group_submit(struct tide__group *group,
                                                   struct tide__payload **payloads, uint32_t count,
                                                   uint64_t now_ms, uint64_t *index);
/* Records a snapshot: the application's state up to index is durable elsewhere. trailing is the
 * number of entries before index to keep for members that lag behind. At the index of the last
 * snapshot, only the descriptor changes. Errors: TIDE_ERR_INVALID, index is not applied yet or
 * older than the last snapshot; TIDE_ERR_BUSY, another one is in progress. */
TIDE_CHECK_RESULT enum tide_err tide__group_snapshot(struct tide__group *group, uint64_t index,
                                                     struct tide_slice descriptor,
                                                     uint64_t trailing);
/* Reports that the data of a fetched snapshot is complete and durable. Takes over the reference. */
void tide__group_fetched(struct tide__group *group, struct tide__snapshot *snapshot);

/* Submits a list of reads, linked by next, that share a round of messages. read_done is called for
 * each, possibly before this returns. With an empty list, the reads in progress notice the time. */
void tide__group_read(struct tide__group *group, struct tide__read *reads, uint64_t now_ms);

/* ---- Members; call these on the leader ---- */

enum tide__change {
    TIDE__ADD_STANDBY,
    TIDE__PROMOTE,
    TIDE__TO_STANDBY,
    TIDE__TO_SPARE,
    TIDE__REMOVE
};

/* Proposes to change one member. Errors: TIDE_ERR_UNAVAILABLE, try again later (this replica does
 * not lead, a change or transfer is in progress, or no entry of the current term is committed);
 * TIDE_ERR_INVALID, the change is impossible, leaves fewer than voters_min voters, or removes the
 * leader's own vote: transfer leadership first. */
TIDE_CHECK_RESULT enum tide_err tide__group_change(struct tide__group *group, uint64_t replica,
                                                   enum tide__change change, uint32_t voters_min,
                                                   uint64_t now_ms);
/* Waits until a standby is up to date, and then makes it a voter. Errors: like
 * tide__group_change(). */
TIDE_CHECK_RESULT enum tide_err tide__group_promote(struct tide__group *group, uint64_t replica,
                                                    uint32_t voters_min, uint64_t now_ms);
/* Transfers leadership to a replica; 0 lets libraft choose one. */
TIDE_CHECK_RESULT enum tide_err tide__group_transfer(struct tide__group *group, uint64_t replica,
                                                     uint64_t now_ms);

/* ---- Status ---- */

struct tide__group_status {
    enum tide__state state;
    uint64_t term;
    uint64_t leader; /* 0 if unknown. */
    uint64_t last_index, stored_index, commit_index, applied_index, snapshot_index;
    uint64_t uncommitted_conf_index; /* 0 if no change is in progress. */
    bool own_term_committed; /* This replica leads, and an entry of its term is committed. */
    bool changing;           /* A change of members or a promotion is in progress. */
    bool installing;
    bool dead;
    bool quiescent; /* quiescence.c. */
    bool reading;   /* Reads are in progress. */
    uint64_t cache_bytes;
    uint64_t read_rounds; /* Number of rounds started so far. */
};

void tide__group_status(const struct tide__group *group, struct tide__group_status *out);
/* Returns whether this replica leads, and every quorum of the voters that respond includes a
 * follower with a full disk. */
bool tide__group_quorum_is_full(const struct tide__group *group);
/* Gets the current members. */
void tide__group_members(const struct tide__group *group, struct tide__members *out);
/* Returns the term of an entry in the log, or of the last one in the snapshot; otherwise 0. */
uint64_t tide__group_term_of(const struct tide__group *group, uint64_t index);
/* Returns the highest entry that a member is known to have; 0 if this replica does not lead. */
uint64_t tide__group_match(const struct tide__group *group, uint64_t replica);
/* Returns whether a member was heard from within an election timeout. */
bool tide__group_has_contact(const struct tide__group *group, uint64_t replica);
/* Returns whether a member has been missing an entry for seconds, so that it is really behind. */
bool tide__group_is_lagging(const struct tide__group *group, uint64_t replica);
/* Returns the lowest index that some member still needs and might get from this log. Considers
 * members that were heard from recently or are fetching a snapshot. UINT64_MAX if no member lags
 * behind, or this replica does not lead. */
uint64_t tide__group_first_needed_index(const struct tide__group *group);

#endif
