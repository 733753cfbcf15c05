#include "fault_detector_private.h"

#define CHECKS(seconds) ((seconds)*1000u / TIDE__FAULT_CHECK_MS)

/* A write is slow if it takes longer than this, and so many times as long as a commit. */
#define SLOW_MS 300
#define SLOW_FACTOR 4
/* Leaves time for two transfers of leadership within the ten seconds for which a push is retried.
 */
#define SLOW_CHECKS CHECKS(3)
/* A write of this age has stalled, whatever the other nodes do. CockroachDB has the same limit. */
#define STALLED_CHECKS CHECKS(20)
/* There is no hurry, because the groups of a stuck thread elect other leaders by themselves. */
#define STUCK_CHECKS CHECKS(5)
/* An entry that computes for so long is in an endless loop. */
#define APPLY_CHECKS_MAX CHECKS(120)
#define STALL_MS ((uint64_t)SLOW_CHECKS * TIDE__FAULT_CHECK_MS)
#define RECOVERING_CHECKS CHECKS(2)
/* Time until a node may lead again. It doubles if the fault returns before it is forgotten. */
#define HOLD_CHECKS_MIN CHECKS(5)
#define HOLD_CHECKS_MAX CHECKS(160)
#define FORGET_CHECKS CHECKS(300)

static bool is_slow(const struct tide__fault_detector *detector,
                    const struct tide__fault_check *check)
{
    /* After a stall, commit_ms may be from a time when all disks were faster. */
    if (detector->was_stalled && check->write_ms < STALL_MS)
        return check->overtaken && check->write_ms > SLOW_MS &&
               check->write_ms > check->commit_ms * SLOW_FACTOR;
    /* The limits for the way back are lower. They also allow for the longer commit_ms of a
     * follower, which may hear of a commit only with the next heartbeat. */
    if (detector->fault == TIDE_RAFT_FAULT_DISK_SLOW ||
        detector->fault == TIDE_RAFT_FAULT_DISK_STALLED)
        return check->write_ms > SLOW_MS / 2 && check->write_ms > check->commit_ms * 3 / 2;
    /* If all disks stall at once, commit_ms is out of date. But then no node is overtaken. */
    return (check->overtaken || detector->score > 0) && check->write_ms > SLOW_MS &&
           check->write_ms > check->commit_ms * SLOW_FACTOR;
}

static bool is_stuck(const struct tide__fault_detector *detector)
{
    return detector->loop_waits >= STUCK_CHECKS || detector->loop_absent >= APPLY_CHECKS_MAX;
}

static enum tide_raft_fault symptom_of(const struct tide__fault_detector *detector,
                                       const struct tide__fault_check *check)
{
    if (is_stuck(detector))
        return TIDE_RAFT_FAULT_THREAD_STUCK;
    if (check->write_failed)
        return TIDE_RAFT_FAULT_DISK_FAILING;
    if (check->read_stalled)
        return TIDE_RAFT_FAULT_DISK_STALLED;
    if (detector->write_waits < STALLED_CHECKS && !is_slow(detector, check))
        return TIDE_RAFT_FAULT_NONE;
    return detector->write_waits + 1 >= SLOW_CHECKS ? TIDE_RAFT_FAULT_DISK_STALLED
                                                    : TIDE_RAFT_FAULT_DISK_SLOW;
}

static void take_good(struct tide__fault_detector *detector)
{
    detector->good++;
    detector->score -= detector->score > 0;
    if (detector->score == 0)
        detector->fault = TIDE_RAFT_FAULT_NONE;
    else if (detector->fault != TIDE_RAFT_FAULT_NONE && detector->good >= RECOVERING_CHECKS)
        detector->fault = TIDE_RAFT_FAULT_RECOVERING;
    if (detector->good >= FORGET_CHECKS)
        detector->hold = 0;
}

static void take_bad(struct tide__fault_detector *detector, enum tide_raft_fault symptom)
{
    detector->good = 0;
    if (detector->fault != TIDE_RAFT_FAULT_NONE) {
        detector->score += detector->score < detector->hold;
    } else if (++detector->score >= SLOW_CHECKS || is_stuck(detector) ||
               detector->write_waits >= STALLED_CHECKS) {
        if (detector->hold < HOLD_CHECKS_MAX)
            detector->hold = detector->hold == 0 ? HOLD_CHECKS_MIN : 2 * detector->hold;
        detector->score = detector->hold;
    } else {
        return;
    }
    detector->fault = symptom;
}

void tide__fault_detector_step(struct tide__fault_detector *detector,
                               const struct tide__fault_check *check)
{
    enum tide_raft_fault symptom;

    detector->write_waits = check->write_waits ? detector->write_waits + 1 : 0;
    detector->loop_waits = check->loop_waits ? detector->loop_waits + 1 : 0;
    detector->loop_absent =
        check->loop_waits || check->loop_computes ? detector->loop_absent + 1 : 0;
    symptom = symptom_of(detector, check);
    if (symptom == TIDE_RAFT_FAULT_NONE)
        take_good(detector);
    else
        take_bad(detector, symptom);
    if (symptom == TIDE_RAFT_FAULT_DISK_STALLED)
        detector->was_stalled = true;
    else if (detector->score == 0 ||
             (symptom == TIDE_RAFT_FAULT_DISK_SLOW && check->write_ms < STALL_MS))
        detector->was_stalled = false;
}

enum tide_raft_fault tide__fault_detector_fault(const struct tide__fault_detector *detector)
{
    /* It does not count against the node, and ends with the entry. */
    if (detector->loop_absent >= STUCK_CHECKS && !tide_raft_fault_is_active(detector->fault))
        return TIDE_RAFT_FAULT_APPLY_SLOW;
    return detector->fault;
}
