/* Patches that make libraft 0.22.1 safe and live. Each patch has a bit, so that the simulator
 * can show what fails without it. In production all are on (TIDE__PATCHES_ALL). */
#ifndef TIDE_RAFT_GROUP_LIBRAFT_PATCHES_PRIVATE_H
#define TIDE_RAFT_GROUP_LIBRAFT_PATCHES_PRIVATE_H

#include "state_private.h"

/* A new leader commits an entry of its own term before it accepts a configuration change (Ongaro,
 * raft-dev, "bug in single-server membership changes", 2015). libraft appends a no-op only if
 * its last entry is uncommitted, and does not check this. */
#define TIDE__PATCH_OWN_TERM 1u
/* A configuration change is always the first new entry of an AppendEntries message, because libraft
 * records the index of the first entry as that of the change. */
#define TIDE__PATCH_SPLIT 2u
/* AppendEntries messages that begin before the snapshot are shortened. With prev_log_index 0,
 * libraft skips the consistency check although the log is compacted. */
#define TIDE__PATCH_TRIM 4u
/* The commit index never decreases. In libraft, that of a follower may. */
#define TIDE__PATCH_COMMIT 8u
/* A single voter elects itself in a new term (libraft keeps the old one). A leader neither
 * removes nor demotes itself. A configuration is sent only when it is durable on the leader. */
#define TIDE__PATCH_SINGLE 16u
/* A leader ignores AppendEntries messages of its own term, because libraft would overwrite the
 * leader's state with that of a follower. Cannot happen while elections are safe. */
#define TIDE__PATCH_OWN_APPEND 32u
/* Messages are not sent until the term and vote they refer to are durable. */
#define TIDE__PATCH_SYNC_BEFORE_SEND 64u
/* Entries count as persisted only if no later truncation of them is in progress. */
#define TIDE__PATCH_PERSISTED 128u
/* Only entries that are durable on this replica are applied. */
#define TIDE__PATCH_APPLY 256u
/* The response that refuses a pre-vote has the replica's real term. libraft repeats the term of
 * the request, and then three nodes with different terms and logs may never elect a leader. */
#define TIDE__PATCH_PRE_VOTE 512u
/* Votes are granted whatever the replica's own role is, because that may be outdated. A replica
 * that has not heard from its leader for an election timeout forgets it when it gets a vote
 * request. In libraft, a non-voter never does that, and a voter only when it starts an election
 * itself, which takes up to twice as long. */
#define TIDE__PATCH_ROLE 1024u
/* Each further round of an election begins with a pre-vote and disrupts no leader. In libraft,
 * a server that was once told to take over raises the term in every round, which unseats leaders.
 * If it has been removed, it never wins and never stops. */
#define TIDE__PATCH_RETRY 2048u

/* The response that refuses a message of an earlier term says nothing about this replica's log.
 * libraft does not set the index in it. If the sender leads again in the replica's term by then, it
 * would take this number for entries that the replica has, and commit without a majority. */
#define TIDE__PATCH_OLD_LEADER 65536u

/* A leader gives up its leadership if libraft never sends a member entries again. This happens
 * if libraft tries an index below the last one that the member has acknowledged: because a
 * refusal came late, or because the member was restored from a copy and lacks these entries. The
 * next leader sends them. */
#define TIDE__PATCH_STUCK 131072u

/* A member that could not fetch a snapshot gets the newest one at once. If the leader has taken
 * another snapshot since it sent this one, which is why files may be gone, libraft takes the
 * member's refusals for old ones and sends nothing for ten minutes. */
#define TIDE__PATCH_RESEND_SNAPSHOT 262144u

/* Each time that a leader checks who has responded, it sends a heartbeat to all members. libraft
 * sends none if it has just sent entries, but still expects a new response by the next check. If
 * writes pause then, it considers the members unreachable, and the next write waits for the next
 * heartbeat. After quiescence this is likely, because a check is overdue. */
#define TIDE__PATCH_HEARTBEAT 524288u

/* Entries are sent to a member again only after it has responded. libraft repeats a whole window of
 * them with every heartbeat to a member that is down. Reading them from the log can take so long
 * that the loop thread misses the heartbeats of all its groups. */
#define TIDE__PATCH_PROBE 1048576u

/* A follower that waits to serve a read is told at once that its entries are committed. libraft
 * tells it with the next entries or the next heartbeat, up to a tenth of a second later. */
#define TIDE__PATCH_SEND_COMMIT 2097152u

/* Reads: a leader asks a majority for its term before it serves the read. */
#define TIDE__PATCH_READ_ROUND 4096u
/* Reads: a leader serves them only after an entry of its own term is committed. Before that, its
 * commit index may be lower than what an earlier leader acknowledged. */
#define TIDE__PATCH_READ_TERM 8192u
/* Reads: a replica that does not lead serves them only if the members are still those that it has
 * asked. */
#define TIDE__PATCH_READ_MEMBERS 16384u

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

/* Patches for a received message, which is a copy whose first entries may be removed. */
bool tide__patch_drops_append(const struct tide__group *group, const struct tide__message *message);
/* Responds to a message of a leader whose term is over. Returns false if it is another message. */
bool tide__patch_refuses_leader(const struct tide__group *group,
                                const struct tide__message *message);
/* Returns whether the sender of a response will get no entries from this leader any more. */
bool tide__patch_is_stuck(struct tide__group *group, const struct tide__message *message);
/* Returns the refused index that libraft is to see in a response. */
uint64_t tide__patch_refused(struct tide__group *group, const struct tide__message *message);
/* Returns false if the leader's log is not the one that the snapshot was taken of. Then one of them
 * was restored from a copy. */
bool tide__patch_trim_append(struct tide__group *group, struct tide__message *message);
/* Returns how many of the entries may be passed to one raft_step(). */
uint32_t tide__patch_append_count(const struct tide__group *group,
                                  const struct tide__message *message);
/* Call this before the step for a request for a vote. */
void tide__patch_forget_leader(struct tide__group *group, const struct tide__message *message);
/* Call this after that step. If the sender's log is behind, it cannot win, so this replica starts
 * an election at the next tick instead of waiting for its own timeout. */
void tide__patch_campaign_instead(struct tide__group *group, const struct tide__message *message);
/* Returns true if the step for a request for a vote must run with a configuration in which only
 * this replica votes. */
bool tide__patch_votes_without_role(const struct tide__group *group,
                                    const struct tide__message *message);
/* Corrects a message before it is sent. */
void tide__patch_correct_vote_result(const struct tide__group *group,
                                     struct tide__message *message);
/* Call this for each message that is sent. Turns an pending repetition into a heartbeat. */
void tide__patch_limit_probe(struct tide__group *group, struct tide__message *message);
/* Call this before checking the election timeout. libraft waits one to two election timeouts,
 * and again after a split vote; while it follows, it keeps the number that it has drawn. Here it
 * waits 1 to 1.5 timeouts, then 0.5 to 1, which still separates the replicas. Does not affect
 * safety, so it cannot be switched off. */
void tide__patch_campaign_sooner(struct tide__group *group);
/* Call this before the timeout of a candidate is processed. */
void tide__patch_retry_with_pre_vote(struct tide__group *group);
/* Returns whether this follower is the only voter, and must raise its term before it elects
 * itself. */
bool tide__patch_raises_term(const struct tide__group *group);

#endif
