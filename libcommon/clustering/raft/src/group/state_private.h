/* The internal state of a group, shared by the files of this folder. */
#ifndef TIDE_RAFT_GROUP_STATE_PRIVATE_H
#define TIDE_RAFT_GROUP_STATE_PRIVATE_H

#include "group_private.h"

#include <raft.h>

#define TIDE__ADDRESS_BYTES 24

/* A committed configuration that a snapshot may need. */
struct tide__conf_at {
    uint64_t index;
    struct tide__payload *conf;
};

/* An append operation in progress that truncates the log at `first`. */
struct tide__cut {
    uint64_t seq;
    uint64_t first;
};

/* Reads in progress. They first wait for a round to begin, then for its responses, then until the
 * commit index is applied. */
struct tide__reads {
    struct tide__read *waiting, *confirming, *confirmed;
    uint64_t round; /* Number of the last round. */
    uint64_t rounds;
    uint64_t term; /* Term of the round. A leader counts only responses with this term. */
    bool leads;    /* Whether this replica led when the round began. */
    uint64_t sent_ms;
    struct tide__members members; /* The members when the round began. */
    uint64_t members_index;       /* The entry that has them. */
    uint64_t thrifty_until_ms;    /* Until then rounds may ask only the fast voters. */
    bool is_thrifty;              /* This round has asked no others so far. */
    bool answered[TIDE__MEMBERS_MAX];
    bool is_fast[TIDE__MEMBERS_MAX];
};

/* The state of a member, as the leader knows it. */
struct tide__peer {
    uint64_t id;
    uint64_t contact_ms;
    uint64_t sent_snapshot_ms; /* 0 if none was sent. */
    uint64_t sent_snapshot_index;
    uint64_t unanswered_index; /* First of the entries sent last; 0 if it has responded since. */
    uint64_t goal; /* Last index of this log at goal_ms. A new goal is set when the member has
                      reached it. */
    uint64_t goal_ms;
    uint64_t quiesce_ms;  /* When it last accepted to quiesce. */
    uint64_t read_index;  /* Last index of this log when the member last began a read. */
    uint64_t sent_commit; /* What the last append has told it to be committed. */
    uint32_t low_answers; /* Last responses with a lower index than it had acknowledged. */
    bool disk_full;       /* By its last response. */
};

struct tide__quiesce {
    bool on;
    /* Follower: the message that is being processed offers to quiesce, and the response accepts. */
    bool offered, accepted;
    uint64_t busy_ms;  /* When something was last written, or the role changed. */
    uint64_t offer_ms; /* Leader: when it last offered quiescence; 0: something happened since. */
};

/* What the group knows of libraft's state. libraft.c copies it after each step. */
struct tide__raft_view {
    uint64_t id, current_term, voted_for;
    enum raft_state state;
    uint64_t leader; /* 0 if unknown. */
    uint64_t first_index, last_index, last_stored, commit_index, snapshot_index;
    struct raft_configuration configuration;     /* Borrowed until the next step. */
    uint64_t conf_index, uncommitted_conf_index; /* Its entry; the second is 0 once committed. */
    bool catching_up;                            /* A standby is being brought up to date. */
    unsigned election_timeout;                   /* In milliseconds. */
};

struct tide__group {
    void *libraft; /* For libraft's functions. Only libraft.c knows its type and its fields. */
    struct tide__raft_view raft;
    struct tide__group_hooks hooks;
    uint32_t id;
    unsigned patches;
    uint64_t epoch;
    uint64_t now_ms;
    bool opening;
    bool stalled; /* The application did not accept the next entry. */
    bool dead;
    enum tide_err dead_err;

    /* Entries cache_first … cache_first + cache_count - 1, as a ring. Earlier ones are only on
     * disk. */
    struct tide__entry *cache;
    size_t cache_capacity; /* A power of two, or 0. */
    size_t cache_front;
    size_t cache_count;
    uint64_t cache_first;
    uint64_t cache_bytes;

    uint64_t applied; /* Index up to which entries were processed. The application may be ahead if
                         it kept its state. */
    uint64_t applied_at_open;
    uint64_t *changes_at_open; /* Indexes of the configuration changes up to applied_at_open. */
    size_t change_count;
    size_t change_next;

    /* Committed configurations, sorted. The first is that of the snapshot, or the oldest. */
    struct tide__conf_at *confs;
    size_t conf_count;
    size_t conf_capacity;
    size_t conf_passed; /* How many of confs libraft has been notified of. */

    struct tide__snapshot *snapshot; /* The last durable snapshot, or NULL. */
    bool installing;
    bool taking;
    bool bootstrapping; /* The first entry or snapshot is not durable yet, although libraft assumes
                           so. */

    uint64_t after_seq; /* Messages wait until this operation is durable. */
    struct tide__cut *cuts;
    size_t cut_count;
    size_t cut_capacity;

    uint64_t entry_bytes_mean; /* Average size of recently submitted entries. */
    uint64_t promoting;        /* The replica that will be promoted when it has caught up, or 0. */
    uint32_t promoting_voters_min;
    bool want_barrier;
    bool abstains;
    uint64_t last_lead_ms;   /* When a leader was last heard from. */
    uint64_t short_term;     /* Term of a leader whose messages all end before the snapshot, */
    uint64_t short_since_ms; /* and when the first of them came. */
    struct tide__peer peers[TIDE__MEMBERS_MAX];
    uint32_t peer_count;
    struct tide__reads reads;
    struct tide__quiesce quiesce;
};

/* Limits for entries in flight to one member. */
#define TIDE__INFLIGHT_ENTRIES_MAX 64
#define TIDE__INFLIGHT_ENTRIES_MIN 8
/* Long enough to fetch the data of a snapshot. */
#define TIDE__INSTALL_TIMEOUT_MS 600000

/* Processes an event and all its consequences. Returns libraft's result. */
int tide__group_step(struct tide__group *group, struct raft_event *event);
/* Appends entries as leader. */
TIDE_CHECK_RESULT enum tide_err tide__group_append(struct tide__group *group,
                                                   enum tide__entry_type type,
                                                   struct tide__payload **payloads, uint32_t count,
                                                   uint64_t *index);
enum tide_err tide__group_err(int raft_code);
/* Makes a term and a vote durable. */
TIDE_CHECK_RESULT enum tide_err tide__group_persist_meta(struct tide__group *group, uint64_t term,
                                                         uint64_t vote);

/* Returns a cached entry, or NULL. */
struct tide__entry *tide__group_cached(struct tide__group *group, uint64_t index);
TIDE_CHECK_RESULT enum tide_err tide__cache_reserve(struct tide__group *group, size_t count);
/* Adds an entry to the cache, which must have room for it. Takes over the payload's reference. */
void tide__cache_add(struct tide__group *group, struct tide__entry entry);
void tide__cache_drop_from(struct tide__group *group, uint64_t index);
/* Removes entries that are applied and durable, until the cache is within its limit. */
void tide__cache_evict(struct tide__group *group);

/* Adds a configuration. conf is borrowed. */
TIDE_CHECK_RESULT enum tide_err tide__confs_add(struct tide__group *group, uint64_t index,
                                                struct tide__payload *conf);
/* Removes the configurations that no snapshot after index can need. */
void tide__confs_drop_before(struct tide__group *group, uint64_t index);
/* Replaces all known configurations by that of a snapshot, or by none if it is NULL. */
TIDE_CHECK_RESULT enum tide_err tide__confs_reset(struct tide__group *group,
                                                  const struct tide__snapshot *snapshot);
TIDE_CHECK_RESULT enum tide_err tide__metadata_set(const struct tide__snapshot *snapshot,
                                                   struct raft_snapshot_metadata *out);

/* Promotes a replica when it has caught up. */
void tide__group_promotion_work(struct tide__group *group);

/* Returns the leader's record of a member. */
struct tide__peer *tide__group_peer(struct tide__group *group, uint64_t id);

/* ---- libraft.c ---- */

/* Sets group->libraft and group->raft. Returns false if there is no memory. */
bool tide__libraft_new(struct tide__group *group, const struct tide__group_options *options);
/* Calls raft_step() and returns its result. */
int tide__libraft_step(struct tide__group *group, struct raft_event *event,
                       struct raft_update *update);
/* Returns the term to follow `term`: the current time, or term + 1 if that is higher. */
uint64_t tide__libraft_next_term(const struct tide__group *group, uint64_t term);
/* Returns when the next RAFT_TIMEOUT is due, after shortening the wait for an election. */
uint64_t tide__libraft_timeout(struct tide__group *group);
/* These change the election timer of a follower: its length, or when it last began. */
void tide__libraft_set_timer(struct tide__group *group, unsigned timeout_ms);
void tide__libraft_restart_timer(struct tide__group *group, uint64_t heard_ms);

/* ---- quiescence.c ---- */

/* Called before the leader's heartbeats are sent. */
void tide__quiesce_offer(struct tide__group *group);
/* Sets `quiescent` of a message that is about to be sent. */
void tide__quiesce_mark(struct tide__group *group, struct tide__message *message);
/* Must be called before a message is processed. Returns false if it only confirms that its sender
 * is quiescent, and needs no processing. */
bool tide__quiesce_receive(struct tide__group *group, const struct tide__message *message);
/* Must be called after the message was processed. */
void tide__quiesce_received(struct tide__group *group, const struct tide__message *message);
/* Notes that something happens, so that the group will not quiesce soon. */
void tide__quiesce_note_activity(struct tide__group *group);
/* Wakes the group if it is quiescent. */
void tide__quiesce_end(struct tide__group *group);
/* Wakes the group if another replica has been silent for too long. Returns whether it still is
 * quiescent.
 */
bool tide__quiesce_check(struct tide__group *group);

static inline bool tide__reads_pending(const struct tide__group *group)
{
    const struct tide__reads *reads = &group->reads;

    return reads->waiting != NULL || reads->confirming != NULL || reads->confirmed != NULL;
}

/* Processes reads as far as possible. With tick, also repeats requests and ends reads that timed
 * out. */
void tide__reads_work(struct tide__group *group, bool tick);
void tide__reads_fail(struct tide__group *group, enum tide_err err);
/* Processes READ_REQUEST and READ_RESPONSE. */
void tide__reads_receive(struct tide__group *group, const struct tide__message *message);

/* Convert messages. The caller sets entries and snapshot of *out. */
void tide__message_to_raft(const struct tide__message *message, struct raft_message *out,
                           char address[TIDE__ADDRESS_BYTES]);
void tide__message_from_raft(const struct raft_message *message, uint64_t from,
                             struct tide__message *out);
void tide__address(uint64_t replica, char out[TIDE__ADDRESS_BYTES]);
TIDE_CHECK_RESULT int tide__conf_to_raft(struct tide_slice conf, struct raft_configuration *out);

#endif
