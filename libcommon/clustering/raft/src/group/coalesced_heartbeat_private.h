/* Keepalives between two nodes whose groups are quiescent. A group is quiescent when it has no
 * writes: its replicas exchange no heartbeats and need no ticks (quiescence.c). Instead, their
 * nodes send each other a digest of the groups that are quiescent. While a node receives the same
 * digest as its own, none of these groups has changed on the other node. If the digests differ, or
 * if none arrives, the groups wake as if their heartbeats had been missing since the last equal
 * digest.
 *
 * A group counts only in the digests between its leader's node and the nodes of its followers, and
 * not in those between followers. Pure, like group_private.h. */
#ifndef TIDE_RAFT_GROUP_COALESCED_HEARTBEAT_PRIVATE_H
#define TIDE_RAFT_GROUP_COALESCED_HEARTBEAT_PRIVATE_H

#include "group_private.h"

/* The digests exchanged with one other node. */
struct tide__heartbeat {
    uint32_t node;
    uint32_t count;  /* Number of quiescent groups that both nodes share. */
    uint64_t digest; /* Sum of their keys. */
    /* When the other node last sent the same digest, or when the first shared group began
     * quiescence.
     */
    uint64_t heard_ms;
    uint64_t complete_ms; /* When a message that was certainly new had the same digest; 0: never. */
    /* Groups enter and leave quiescence on both nodes within some milliseconds of each other, so
     * digests may also be equal only briefly. */
    uint64_t before, changed_ms;    /* The digest before the last changes, and when these began. */
    uint64_t received, received_ms; /* The last digest received, and when. */
};

struct tide__heartbeats {
    struct tide__heartbeat *list;
    size_t count, capacity;
    /* The number of a node is a replica id without this many lower bits: 32, or 0 in the simulator.
     */
    unsigned replica_bits;
};

/* How a quiescent group is counted in the coalesced heartbeat state. All 0: it is not quiescent. */
struct tide__quiescence {
    uint64_t key; /* Hash of the group's id, its term and its last index. */
    bool leads;
    uint32_t node_count;
    uint32_t nodes[TIDE__MEMBERS_MAX]; /* The other nodes that count this group. */
};

void tide__heartbeats_deinit(struct tide__heartbeats *heartbeats);
/* Returns the coalesced heartbeat state of a node, or NULL. */
struct tide__heartbeat *tide__heartbeats_find(const struct tide__heartbeats *heartbeats,
                                              uint32_t node);
/* Updates the coalesced heartbeat state after a call of the group, which may have entered or left
 * quiescence. group is NULL if it was closed. Returns whether *quiescent has changed. Without
 * memory the group is not counted, so it soon wakes. */
bool tide__heartbeats_update(struct tide__heartbeats *heartbeats, uint32_t id,
                             const struct tide__group *group, struct tide__quiescence *quiescence,
                             uint64_t now_ms);
/* Processes a digest from another node. is_new: the message did not wait during a pause of this
 * process. */
void tide__heartbeats_receive(struct tide__heartbeats *heartbeats, uint32_t node, uint64_t digest,
                              uint64_t now_ms, bool is_new);
/* Returns whether any node with shared groups was last heard at least silence_ms ago. */
bool tide__heartbeats_missing(const struct tide__heartbeats *heartbeats, uint64_t now_ms,
                              uint64_t silence_ms);
/* Returns whether all digests have been unchanged for an election timeout, and the other nodes
 * confirm them in time. Then half as many digests are enough. */
bool tide__heartbeats_are_stable(const struct tide__heartbeats *heartbeats, uint64_t now_ms,
                                 uint64_t election_timeout_ms);
/* Implements tide__group_hooks.heard. */
uint64_t tide__heartbeats_last_contact(const struct tide__heartbeats *heartbeats, uint64_t replica);

#endif
