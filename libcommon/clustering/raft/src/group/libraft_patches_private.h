/* Workarounds that make libraft 0.22.1 safe and live. Each bit switches one on, so that tests can
 * show what fails without it. In production all are on (TIDE__PATCHES_ALL). */
#ifndef TIDE_RAFT_GROUP_LIBRAFT_PATCHES_PRIVATE_H
#define TIDE_RAFT_GROUP_LIBRAFT_PATCHES_PRIVATE_H

#include "state_private.h"

/* ---- Defects of libraft. ../../LIBRAFT.md describes each under this name. ---- */

/* A new leader commits an entry of its own term before it accepts a configuration change. */
#define TIDE__PATCH_OWN_TERM 1u
/* A configuration change is always the first new entry of an AppendEntries message. */
#define TIDE__PATCH_SPLIT 2u
/* AppendEntries messages that begin before the snapshot are shortened. */
#define TIDE__PATCH_TRIM 4u
/* The commit index never decreases. */
#define TIDE__PATCH_COMMIT 8u
/* A single voter elects itself in a new term. */
#define TIDE__PATCH_SINGLE 16u
/* A leader neither removes nor demotes itself. */
#define TIDE__PATCH_OWN_VOTE 32u
/* The response that refuses a pre-vote has the replica's real term. */
#define TIDE__PATCH_PRE_VOTE 512u
/* A replica votes whatever its own role is, once its leader has been silent for a timeout. */
#define TIDE__PATCH_ROLE 1024u
/* Each further round of an election begins with a pre-vote and disrupts no leader. */
#define TIDE__PATCH_RETRY 2048u
/* The response that refuses a message of an earlier term says nothing about this replica's log. */
#define TIDE__PATCH_OLD_LEADER 65536u
/* A leader gives up its leadership if libraft never sends a member entries again. */
#define TIDE__PATCH_STUCK 131072u
/* A member that could not fetch a snapshot gets the newest one at once. */
#define TIDE__PATCH_RESEND_SNAPSHOT 262144u
/* Each time that a leader checks who has responded, it sends a heartbeat to all members. */
#define TIDE__PATCH_HEARTBEAT 524288u
/* Entries are sent to a member again only after it has responded. */
#define TIDE__PATCH_PROBE 1048576u
/* A follower that waits to serve a read is told at once that its entries are committed. */
#define TIDE__PATCH_SEND_COMMIT 2097152u

/* ---- Rules of Tidemark's own storage, reads and quiescence ---- */

/* Messages are not sent until the term and vote they refer to are durable. */
#define TIDE__PATCH_SYNC_BEFORE_SEND 64u
/* Entries count as persisted only if no later truncation of them is in progress. */
#define TIDE__PATCH_PERSISTED 128u
/* Only entries that are durable on this replica are applied. */
#define TIDE__PATCH_APPLY 256u
/* Reads: a leader asks a majority for its term before it serves the read. */
#define TIDE__PATCH_READ_ROUND 4096u
/* Reads: a leader serves them only after an entry of its own term is committed. Before that, its
 * commit index may be lower than what an earlier leader acknowledged. */
#define TIDE__PATCH_READ_TERM 8192u
/* Reads: a replica that does not lead serves them only if the members are still those that it has
 * asked. */
#define TIDE__PATCH_READ_MEMBERS 16384u
/* Reads: most rounds ask only as many voters as they need. This only saves messages. */
#define TIDE__PATCH_READ_THRIFTY 4194304u

/* Quiescence: a quiescent group wakes when another replica has been silent for too long. */
#define TIDE__PATCH_WAKE 32768u

static inline bool tide__patch_enabled(const struct tide__group *group, unsigned patch)
{
    return (group->patches & patch) != 0;
}

/* Notes the commit index in a message that is about to be sent. */
void tide__patch_note_commit(struct tide__group *group, const struct tide__message *message);
/* Sends an empty append to each member whose read waits for the commit index. */
void tide__patch_send_commit(struct tide__group *group);

/* Responds to a message of a leader whose term is over. Returns false if it is another message. */
bool tide__patch_refuses_leader(const struct tide__group *group,
                                const struct tide__message *message);
/* Returns whether the sender of a response will get no entries from this leader any more. */
bool tide__patch_is_stuck(struct tide__group *group, const struct tide__message *message);
/* Returns the refused index that libraft is to see in a response. */
uint64_t tide__patch_refused(struct tide__group *group, const struct tide__message *message);
/* Removes the entries that the snapshot covers. Returns false if the leader's log is not the one
 * that the snapshot was taken of. Then one of them was restored from a copy. */
bool tide__patch_trim_append(struct tide__group *group, struct tide__message *message);
/* Returns how many of the entries may be passed to one raft_step(). */
uint32_t tide__patch_append_count(const struct tide__group *group,
                                  const struct tide__message *message);
/* Corrects a message before it is sent. */
void tide__patch_correct_vote_result(const struct tide__group *group,
                                     struct tide__message *message);
/* Call this for each message that is sent. Turns a pending repetition into a heartbeat. */
void tide__patch_limit_probe(struct tide__group *group, struct tide__message *message);
/* Returns whether this follower is the only voter, and must raise its term before it elects
 * itself. */
bool tide__patch_raises_term(const struct tide__group *group);

#endif
