/* Decides whether a node has a gray failure. It is pure, and counts checks instead of time, so a
 * pause of the whole process is no fault.
 *
 * A disk is compared with the quorum, not with a fixed limit: if all disks are slow, or a commit
 * needs this one, no other node would be a better leader.
 *
 *   NONE --(mostly bad checks)--> a fault <--> RECOVERING --(mostly good checks)--> NONE */
#ifndef TIDE_RAFT_NODE_FAULT_DETECTOR_PRIVATE_H
#define TIDE_RAFT_NODE_FAULT_DETECTOR_PRIVATE_H

#include "tide/raft/node.h"

#define TIDE__FAULT_CHECK_MS 500

/* What one check has found. */
struct tide__fault_check {
    uint64_t write_ms;  /* Duration of the last write to the log, or of this one if it is longer. */
    uint64_t commit_ms; /* Time from the append of a recent entry to its commit. */
    bool write_waits;   /* The same write was in progress at the check before. */
    bool write_failed;  /* The last write had an I/O error. */
    bool read_stalled;  /* The application says that one of its reads hangs. */
    bool overtaken;     /* Other nodes have committed an entry that this one is still writing. */
    bool loop_waits;    /* A loop thread has begun no turn since the check before. */
    bool loop_computes; /* The same, but that thread is busy applying an entry. */
};

/* Begins as zeros. All numbers count checks. */
struct tide__fault_detector {
    enum tide_raft_fault fault;
    uint32_t score; /* Rises with bad checks, and falls with good ones. 0: healthy. */
    uint32_t hold;  /* The score with which the last fault began. 0: it was long ago. */
    uint32_t good;  /* In a row, like the next three. */
    uint32_t write_waits;
    uint32_t loop_waits;
    uint32_t loop_absent; /* A loop waits or computes. */
    bool was_stalled;     /* The disk has stalled, and was not compared with the others since. */
};

/* Takes a check, which is due every TIDE__FAULT_CHECK_MS. */
void tide__fault_detector_step(struct tide__fault_detector *detector,
                               const struct tide__fault_check *check);
/* Returns the fault that the node has now. */
enum tide_raft_fault tide__fault_detector_fault(const struct tide__fault_detector *detector);

#endif
