/* Measures the disk and the loops of a node for the fault detector. The checks have a thread of
 * their own, because any other one may be stuck. */
#include "node_private.h"

#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* A follower may hear of a commit only with the next heartbeat. So its times are ignored for this
 * long after a leader on this node has measured one. */
#define LEADER_TIMING_MS 2000

#define FAULT_HELP "1 while this node avoids leadership because of a gray failure, by cause."
#define FAULT_GAUGE(name)                                                                          \
    TIDE_GAUGE(name, "tide_raft_node_fault", "cause=\"" #name "\"", FAULT_HELP)
FAULT_GAUGE(recovering);
FAULT_GAUGE(apply_slow);
FAULT_GAUGE(disk_slow);
FAULT_GAUGE(disk_stalled);
FAULT_GAUGE(disk_failing);
FAULT_GAUGE(thread_stuck);

static const struct {
    const char *name;
    struct tide_metric *gauge;
} faults[] = {
    [TIDE_RAFT_FAULT_NONE] = {"", NULL},
    [TIDE_RAFT_FAULT_RECOVERING] = {"recovering", &recovering},
    [TIDE_RAFT_FAULT_APPLY_SLOW] = {"apply_slow", &apply_slow},
    [TIDE_RAFT_FAULT_DISK_SLOW] = {"disk_slow", &disk_slow},
    [TIDE_RAFT_FAULT_DISK_STALLED] = {"disk_stalled", &disk_stalled},
    [TIDE_RAFT_FAULT_DISK_FAILING] = {"disk_failing", &disk_failing},
    [TIDE_RAFT_FAULT_THREAD_STUCK] = {"thread_stuck", &thread_stuck},
};

const char *tide_raft_fault_name(enum tide_raft_fault fault)
{
    return faults[fault].name;
}

void tide_raft_node_set_reads_stalled(struct tide_raft_node *node, bool are_stalled)
{
    atomic_store_explicit(&node->watchdog.reads_stalled, are_stalled, memory_order_relaxed);
}

enum tide_raft_fault tide_raft_node_fault(const struct tide_raft_node *node)
{
    return (enum tide_raft_fault)atomic_load_explicit(&node->watchdog.fault, memory_order_relaxed);
}

static void note_commit(struct tide__watchdog *watchdog, uint64_t start_ms, bool leads)
{
    const uint64_t now_ms = tide__now_ms();

    if (leads)
        atomic_store_explicit(&watchdog->leader_timed_ms, now_ms, memory_order_relaxed);
    else if (now_ms < atomic_load_explicit(&watchdog->leader_timed_ms, memory_order_relaxed) +
                          LEADER_TIMING_MS)
        return;
    atomic_store_explicit(&watchdog->commit_ms, now_ms - start_ms, memory_order_relaxed);
}

/* Only entries that arrive before their commit are timed. Those with which a replica catches up say
 * nothing about the other disks. */
void tide__watchdog_observe(struct tide_raft_group *group, const struct tide__group_status *status)
{
    struct tide__watchdog *watchdog = &group->node->watchdog;
    struct tide__commit_timer *timer = &group->commit_timer;
    bool overtaken;

    if (group->node->options.node == 0)
        return;
    if (timer->term != status->term) /* An election is no part of a commit. */
        timer->index = 0;
    timer->term = status->term;
    if (timer->index != 0 && timer->index <= status->commit_index) {
        note_commit(watchdog, timer->start_ms, status->state == TIDE__LEADER);
        timer->committed_index = timer->index;
        timer->index = 0;
    }
    if (timer->index == 0 && status->last_index > timer->last_index &&
        status->last_index > status->commit_index && !status->installing) {
        timer->index = status->last_index;
        timer->start_ms = tide__now_ms();
    }
    timer->last_index = status->last_index;
    if (group->core == NULL || status->installing)
        timer->committed_index = 0;
    overtaken = status->stored_index < timer->committed_index;
    if (overtaken != timer->overtaken)
        atomic_fetch_add_explicit(&watchdog->overtaken_groups, overtaken ? 1 : -1,
                                  memory_order_relaxed);
    timer->overtaken = overtaken;
}

/* Returns whether a loop applies an entry, and has used CPU time since *before, which it updates.
 */
static bool computes(const struct tide__loop *loop, struct timespec *before)
{
    const struct timespec last = *before;

    return atomic_load_explicit(&loop->is_applying, memory_order_acquire) &&
           clock_gettime(loop->cpu_clock, before) == 0 &&
           (before->tv_sec != last.tv_sec || before->tv_nsec != last.tv_nsec);
}

static void check_loops(struct tide_raft_node *node, struct tide__fault_check *check)
{
    for (uint32_t i = 0; i < node->loop_count; i++) {
        const uint64_t turn_ms =
            atomic_load_explicit(&node->loops[i].turn_ms, memory_order_relaxed);

        if (turn_ms == node->watchdog.turn_ms[i]) {
            if (computes(&node->loops[i], &node->watchdog.cpu_time[i]))
                check->loop_computes = true;
            else
                check->loop_waits = true;
        }
        node->watchdog.turn_ms[i] = turn_ms;
    }
}

static void publish(struct tide_raft_node *node, const struct tide__fault_check *check)
{
    const enum tide_raft_fault before = tide_raft_node_fault(node);
    const enum tide_raft_fault fault = tide__fault_detector_fault(&node->watchdog.detector);

    if (fault == before)
        return;
    /* The log line comes last, because it may go to the same disk. */
    atomic_store_explicit(&node->watchdog.fault, (int)fault, memory_order_relaxed);
    if (before != TIDE_RAFT_FAULT_NONE)
        tide_metric_set(faults[before].gauge, 0);
    if (fault == TIDE_RAFT_FAULT_NONE) {
        tide_log(TIDE_LOG_INFO, "raft", "this node is healthy again", "node=%u",
                 node->options.node);
        return;
    }
    tide_metric_set(faults[fault].gauge, 1);
    tide_log(TIDE_LOG_WARN, "raft", "this node is unhealthy and avoids leadership",
             "node=%u cause=%s write_ms=%llu commit_ms=%llu", node->options.node,
             faults[fault].name, (unsigned long long)check->write_ms,
             (unsigned long long)check->commit_ms);
}

int64_t tide__watchdog_check(void *context)
{
    struct tide_raft_node *node = context;
    struct tide__watchdog *watchdog = &node->watchdog;
    const struct tide__wal_timing timing = tide__wal_timing(node->wal);
    const uint64_t age_ms = timing.is_writing ? tide__now_ms() - timing.start_ms : 0;
    const bool same_write = timing.start_ms == watchdog->write_start_ms;
    struct tide__fault_check check = {
        .write_ms = age_ms > timing.last_ms ? age_ms : timing.last_ms,
        .commit_ms = atomic_load_explicit(&watchdog->commit_ms, memory_order_relaxed),
        .write_waits = timing.is_writing && same_write,
        .write_failed = timing.last_failed,
        .read_stalled = atomic_load_explicit(&watchdog->reads_stalled, memory_order_relaxed),
        .overtaken = atomic_load_explicit(&watchdog->overtaken_groups, memory_order_relaxed) > 0};

    check_loops(node, &check);
    watchdog->write_start_ms = timing.start_ms;
    tide__fault_detector_step(&watchdog->detector, &check);
    /* Without writes, the last one would decide for ever. */
    if (watchdog->detector.score > 0 && !timing.is_writing && same_write)
        tide__wal_probe(node->wal);
    publish(node, &check);
    return TIDE__FAULT_CHECK_MS;
}
