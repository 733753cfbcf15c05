/* Linearizable reads without a ReadIndex round. A client that sends a request to several replicas
 * of a group has each of them piggyback a read vote on its response: its term and, from the leader,
 * the voters. If a quorum of the leader's voters has no higher term, no other leader was elected
 * before the request was sent, so the leader's response includes every write that was acknowledged
 * by then. src/node/read_quorum.c has the proof. Read votes have nothing to do with elections.
 *
 * A vote is valid only for requests that were sent before it was taken. A replica takes its vote
 * first, and then reads its state. */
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
 * when the request was sent. leader is one of them. */
bool tide_raft_read_votes_confirm_leader(const struct tide_raft_read_vote *votes, size_t count,
                                         const struct tide_raft_read_vote *leader);

#endif
