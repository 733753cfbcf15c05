/* Finds processes whose wall clock is wrong. Pure.
 *
 * The time of the cluster is the median of the ingesters' wall clocks. The control leader computes
 * it from their reports, and sends it to all processes with its keepalives. Each process keeps its
 * difference to the own monotonic clock. So it can tell the cluster's time at any moment, and sees
 * a jump of its own wall clock at once.
 *
 * A message can be late by any time, which always makes the cluster's time seem earlier than it is.
 * So a process believes a later time at once, and an earlier one only when no message of several
 * seconds has brought a later one. */
#ifndef TIDE_CLUSTER_CLUSTER_TIME_PRIVATE_H
#define TIDE_CLUSTER_CLUSTER_TIME_PRIVATE_H

#include <stddef.h>
#include <stdint.h>

/* A clock is wrong from this error on. That is more than any usual delay of all messages, and half
 * of the error at which ingesters begin to refuse writes. */
#define TIDE__CLOCK_WRONG_MS 30000
/* It is right again below this error. The gap keeps the verdict from flapping. */
#define TIDE__CLOCK_RIGHT_MS 15000

/* What a process knows of the cluster's time. It begins zeroed. */
struct tide__cluster_time {
    bool is_known;
    bool is_own_clock_wrong;
    int64_t offset_ms; /* The cluster's time minus the monotonic clock. */
    /* The messages since offset_ms was last allowed to fall. */
    uint32_t window_count;
    int64_t window_start_ms;  /* By the monotonic clock. */
    int64_t window_offset_ms; /* The highest one. */
};

/* Returns whether a peer's clock shows a time with which the functions here can compute. */
bool tide__clock_is_valid(int64_t clock_ms);

/* Returns the time of the cluster, or 0 if these clocks do not decide it.
 *
 * clocks_ms    The valid wall clocks of `count` of the `all` ingesters. They are sorted in place.
 * previous_ms  What the time should be now by earlier results, which breaks a tie. 0: there is
 * none. */
int64_t tide__cluster_time_vote(int64_t *clocks_ms, size_t count, size_t all, int64_t previous_ms);

/* Takes in the time of a message that arrives at mono_ms. An invalid time is ignored. */
void tide__cluster_time_observe(struct tide__cluster_time *time, int64_t cluster_ms,
                                int64_t mono_ms);
/* Returns how far the own wall clock is ahead of the cluster's time if it is wrong, else 0. */
int64_t tide__cluster_time_check(struct tide__cluster_time *time, int64_t wall_ms, int64_t mono_ms);

#endif
