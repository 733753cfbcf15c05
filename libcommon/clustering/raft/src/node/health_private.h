/* Decides whether a node is unhealthy, from the response times that its peers observe.
 * docs/design/health.md has the invariants and their reasons.
 *
 * Twice a second, each node times a pass through its own threads and its disk, and sends a probe to
 * each peer. The probe has that local time, and echoes the last probe of the peer, which yields the
 * round trip (as in RFC 3550, section 6.4.1). The sum of the two is the response time of the node,
 * as that peer observes it.
 *
 * Each node sorts the response times that it observes, with its own local time among them. The one
 * in the middle is its quorum time: a majority responds within it. Its probes tell each peer both
 * the peer's response time and this quorum time. That is a vote against the peer if the first is
 * much longer than the second. A node counts the votes about itself, so the verdict needs no leader
 * and no disk.
 *
 *   NONE --(a majority votes against it)--> a fault <--> RECOVERING --(the hold ends)--> NONE
 *
 * This code is pure. It counts checks instead of time, so a pause of the process is no fault. */
#ifndef TIDE_RAFT_NODE_HEALTH_PRIVATE_H
#define TIDE_RAFT_NODE_HEALTH_PRIVATE_H

#include "tide/raft/node.h"
#include "wire_private.h"

#define TIDE__HEALTH_CHECK_MS 500

/* What a node has measured of itself in one check. */
struct tide__health_check {
    int64_t cpu_ms;     /* How late the check began, plus the time of the slowest loop thread. */
    int64_t write_ms;   /* Duration of the last write to the log, or of this one if it is longer. */
    bool write_waits;   /* The same write was in progress at the check before. */
    bool write_failed;  /* The last write had an I/O error. */
    bool read_stalled;  /* The application says that one of its reads hangs. */
    bool loop_waits;    /* A loop thread has not responded since the check before. */
    bool loop_computes; /* The same, but that thread is busy applying an entry. */
};

/* Smooths a series of good and bad checks, so that a single one changes nothing. */
struct tide__health_vote {
    uint32_t suspicion;
    bool is_against;
};

struct tide__health_peer {
    uint32_t node;
    struct tide__probe last;       /* Its last probe, */
    int64_t received_ms;           /* and when that came. */
    uint32_t silent_checks;        /* Checks since then. */
    int64_t echoed_ms;             /* When this node sent the last probe that it has echoed. */
    int64_t round_trip_ms;         /* The longest of those that have ended since a check. */
    int64_t checked_trip_ms;       /* round_trip_ms at the last check. */
    int64_t jitter_sum_ms;         /* A decaying sum of its changes. */
    int64_t response_ms;           /* Its response time at the last check; 0: not known. */
    struct tide__health_vote vote; /* What it says about this node. */
};

/* Begins as zeros, except for `node`. */
struct tide__health {
    uint32_t node;
    uint32_t peer_count;
    struct tide__health_peer peers[TIDE_RAFT_PEERS_MAX];
    int64_t started_ms;          /* When the first check was; 0: there was none. */
    int64_t checked_ms;          /* When the last check was, */
    int64_t local_ms, quorum_ms; /* and what it has found. */
    struct tide__health_vote own_vote;
    struct tide__health_vote failure; /* Whether the node does not work at all. */

    /* The verdict. All numbers count checks. */
    enum tide_raft_fault fault;
    uint32_t hold; /* How long it is RECOVERING after this fault. 0: the last is forgotten. */
    uint32_t good; /* In a row, like the next three. */
    uint32_t write_waits;
    uint32_t loop_waits;
    uint32_t loop_absent; /* A loop waits or computes. */

    /* Moving averages of where the time goes. They only choose the name of the fault. */
    int64_t cpu_ms, disk_ms, network_ms;
};

/* Replaces the peers, and keeps what is known of those that stay. count is at most
 * TIDE_RAFT_PEERS_MAX. */
void tide__health_set_peers(struct tide__health *health, const uint32_t *peers, uint32_t count);
/* Takes a probe, which may have any content. It is ignored unless it comes from a peer. */
void tide__health_receive(struct tide__health *health, uint32_t from,
                          const struct tide__probe *probe, int64_t now_ms);
/* Takes a check, which is due every TIDE__HEALTH_CHECK_MS, and updates the verdict. */
void tide__health_step(struct tide__health *health, const struct tide__health_check *check,
                       int64_t now_ms);
/* Returns the probe for health->peers[index], which is due after each step. */
struct tide__probe tide__health_probe(const struct tide__health *health, uint32_t index,
                                      int64_t now_ms);
/* Returns the fault that the node has now. */
enum tide_raft_fault tide__health_fault(const struct tide__health *health);
/* Returns the longest response time at the last check, of the node and of the peers that are not
 * absent. */
int64_t tide__health_slowest_ms(const struct tide__health *health);
/* Returns whether a peer has lately said that it has an active fault. */
bool tide__health_peer_is_unhealthy(const struct tide__health *health, uint32_t node);

#endif
