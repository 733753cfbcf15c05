/* Reads that are proven by votes, without messages between the replicas. Whoever asks the replicas
 * of a group a request lets each of them add its vote to the response: its term and, from the
 * leader, the members. If a majority of the leader's members has no higher term, no other leader
 * was elected before the request was asked. So the leader's answer includes everything that was
 * acknowledged by then. libcommon/raft/README.md has the reasons.
 *
 * A vote counts only for requests that were asked before it was taken. A replica takes it first
 * and then reads its state. */
#ifndef TIDE_RAFT_READ_VOTE_H
#define TIDE_RAFT_READ_VOTE_H

#include "tide/raft/node.h"

struct tide_raft_read_vote {
    uint32_t group; /* Chosen by the caller; votes are compared within a group. */
    uint64_t replica;
    uint64_t term;
    bool leads; /* It leads, and has applied an entry of its term. */
    /* Replica ids of the members with a vote, if it leads. */
    uint32_t voter_count;
    uint64_t voters[TIDE_RAFT_MEMBERS_MAX];
};

struct tide_raft_read_vote_sink {
    void *context;
    void (*take)(void *context, const struct tide_raft_read_vote *vote);
};

/* Gets the vote of a replica, except for `group`. Returns false if the replica is closed, because
 * its log is broken or unusable. Does not wait for the loop thread. Threads: any. */
bool tide_raft_group_read_vote(struct tide_raft_group *group, struct tide_raft_read_vote *out);

/* Returns whether the votes, which belong to any groups, prove that `leader` still led its group
 * when the request was asked. leader is one of them. */
bool tide_raft_read_votes_confirm_leader(const struct tide_raft_read_vote *votes, size_t count,
                                         const struct tide_raft_read_vote *leader);

#endif
