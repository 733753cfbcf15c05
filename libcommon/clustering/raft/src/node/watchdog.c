/* Measures the threads and the disk of a node, exchanges probes with its peers, and publishes the
 * verdict of health.c. The checks have a thread of their own, because any other one may be stuck.
 */
#include "node_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* A loop that gets this much CPU time between two checks, a tenth of a core, is not starved. Its
 * entry takes long on any node, so that time does not count against this one. */
#define COMPUTING_NS_MIN ((int64_t)TIDE__HEALTH_CHECK_MS * 1000000 / 10)

#define FAULT_HELP "1 while this node avoids leadership because of a gray failure, by cause."
#define FAULT_GAUGE(name)                                                                          \
    TIDE_GAUGE(name, "tide_raft_node_fault", "cause=\"" #name "\"", FAULT_HELP)
FAULT_GAUGE(recovering);
FAULT_GAUGE(apply_slow);
FAULT_GAUGE(disk_slow);
FAULT_GAUGE(disk_stalled);
FAULT_GAUGE(disk_failing);
FAULT_GAUGE(thread_stuck);
FAULT_GAUGE(cpu_starved);
FAULT_GAUGE(network_slow);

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
    [TIDE_RAFT_FAULT_CPU_STARVED] = {"cpu_starved", &cpu_starved},
    [TIDE_RAFT_FAULT_NETWORK_SLOW] = {"network_slow", &network_slow},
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

/* ---- Peers ---- */

void tide_raft_node_set_peers(struct tide_raft_node *node, const uint32_t *peers, uint32_t count)
{
    pthread_mutex_lock(&node->watchdog.lock);
    tide__health_set_peers(&node->watchdog.health, peers, count);
    pthread_mutex_unlock(&node->watchdog.lock);
}

int64_t tide_raft_node_slowest_response_ms(struct tide_raft_node *node)
{
    int64_t slowest_ms;

    pthread_mutex_lock(&node->watchdog.lock);
    slowest_ms = tide__health_slowest_ms(&node->watchdog.health);
    pthread_mutex_unlock(&node->watchdog.lock);
    return slowest_ms;
}

void tide__watchdog_receive(struct tide_raft_node *node, uint32_t from,
                            const struct tide__probe *probe)
{
    pthread_mutex_lock(&node->watchdog.lock);
    tide__health_receive(&node->watchdog.health, from, probe, tide_clock_mono_ms());
    pthread_mutex_unlock(&node->watchdog.lock);
}

bool tide__watchdog_is_unhealthy(struct tide_raft_node *node, uint64_t replica)
{
    bool is_unhealthy;

    pthread_mutex_lock(&node->watchdog.lock);
    is_unhealthy =
        tide__health_peer_is_unhealthy(&node->watchdog.health, TIDE_RAFT_NODE_OF(replica));
    pthread_mutex_unlock(&node->watchdog.lock);
    return is_unhealthy;
}

/* Probes share the stream of the entries, so they wait as long as those do. */
static void send_probes(struct tide_raft_node *node, const struct tide__health *health)
{
    const struct tide_raft_transport *transport = &node->options.transport;

    for (uint32_t i = 0; i < health->peer_count; i++) {
        const struct tide__probe probe = tide__health_probe(health, i, tide_clock_mono_ms());
        struct tide_buf frame = {0};

        if (tide__probe_write(&probe, &frame) == TIDE_OK)
            transport->send(transport->context, health->peers[i].node, &frame);
        tide_buf_deinit(&frame);
    }
}

/* ---- Checks ---- */

/* Returns the CPU time that a loop has used since *before, which it updates. Returns 0 unless the
 * loop applies an entry. */
static int64_t computed_ns(const struct tide__loop *loop, struct timespec *before)
{
    const struct timespec last = *before;

    if (!atomic_load_explicit(&loop->is_applying, memory_order_acquire) ||
        clock_gettime(loop->cpu_clock, before) != 0)
        return 0;
    return (int64_t)(before->tv_sec - last.tv_sec) * 1000000000 + before->tv_nsec - last.tv_nsec;
}

/* Measures how late this thread was woken, and how long the slowest loop takes for a turn. */
static void check_threads(struct tide_raft_node *node, struct tide__health_check *check)
{
    struct tide__watchdog *watchdog = &node->watchdog;
    const uint64_t now_ms = tide__now_ms();

    for (uint32_t i = 0; i < node->loop_count; i++) {
        uint64_t turn_ms = 0;

        if (!tide__loop_probe(&node->loops[i], &turn_ms)) {
            const int64_t used_ns = computed_ns(&node->loops[i], &watchdog->cpu_time[i]);

            if (used_ns > 0)
                check->loop_computes = true;
            else
                check->loop_waits = true;
            if (used_ns >= COMPUTING_NS_MIN)
                continue;
        }
        check->cpu_ms = tide_max_i64(check->cpu_ms, (int64_t)turn_ms);
    }
    if (watchdog->due_ms != 0 && now_ms > watchdog->due_ms)
        check->cpu_ms += (int64_t)(now_ms - watchdog->due_ms);
}

/* Measures the writes to the log. Returns whether there was none since the last check. */
static bool check_disk(struct tide_raft_node *node, struct tide__health_check *check)
{
    struct tide__watchdog *watchdog = &node->watchdog;
    const struct tide__wal_timing timing = tide__wal_timing(node->wal);
    const uint64_t age_ms = timing.is_writing ? tide__now_ms() - timing.start_ms : 0;
    const bool same_write = timing.start_ms == watchdog->write_start_ms;

    watchdog->write_start_ms = timing.start_ms;
    check->write_ms = tide_max_i64((int64_t)age_ms, (int64_t)timing.last_ms);
    check->write_waits = timing.is_writing && same_write;
    check->write_failed = timing.last_failed;
    check->read_stalled = atomic_load_explicit(&watchdog->reads_stalled, memory_order_relaxed);
    return !timing.is_writing && same_write;
}

static void publish(struct tide_raft_node *node, const struct tide__health *health)
{
    const enum tide_raft_fault before = tide_raft_node_fault(node);
    const enum tide_raft_fault fault = tide__health_fault(health);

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
             "node=%u cause=%s cpu_ms=%lld disk_ms=%lld network_ms=%lld", node->options.node,
             faults[fault].name, (long long)health->cpu_ms, (long long)health->disk_ms,
             (long long)health->network_ms);
}

int64_t tide__watchdog_check(void *context)
{
    struct tide_raft_node *node = context;
    struct tide__watchdog *watchdog = &node->watchdog;
    struct tide__health_check check = {0};
    struct tide__health health; /* A copy, because no lock is held in calls of the transport. */
    bool is_disk_idle;

    check_threads(node, &check);
    is_disk_idle = check_disk(node, &check);
    pthread_mutex_lock(&watchdog->lock);
    tide__health_step(&watchdog->health, &check, tide_clock_mono_ms());
    health = watchdog->health;
    pthread_mutex_unlock(&watchdog->lock);
    /* Without writes, the last one would decide for ever. */
    if (is_disk_idle && (health.peer_count > 0 || check.write_failed))
        tide__wal_probe(node->wal);
    send_probes(node, &health);
    publish(node, &health);
    watchdog->due_ms = tide__now_ms() + TIDE__HEALTH_CHECK_MS;
    return TIDE__HEALTH_CHECK_MS;
}
