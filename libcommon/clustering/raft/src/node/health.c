#include "health_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

#include <stdlib.h>

#define CHECKS(seconds) ((seconds)*1000u / TIDE__HEALTH_CHECK_MS)

/* A response is slow if it exceeds the quorum time by this much, and by this factor. The floor is
 * above the round trip between two continents, and above the noise of a busy machine. */
#define SLOW_MS 300
#define SLOW_FACTOR 4
/* The limits for the way back are lower, so that a node near the limits stays in one state. */
#define STILL_SLOW_MS 250
#define STILL_SLOW_FACTOR 2
/* The highest time that a probe can have. */
#define PROBE_MS_MAX ((int64_t)UINT32_MAX)

/* A link that loses packets is mostly fast, but often waits for a retransmission, and a write
 * crosses it several times. So a round trip counts as at least this multiple of its jitter, which
 * is a moving average of its change from check to check (RFC 3550, section 6.4.1). The two are not
 * added, or a single delay would make a distant zone slow for seconds. */
#define JITTER_FACTOR 5
#define JITTER_CHECKS 16

/* A bad check weighs twice as much as a good one, because lost packets and a throttled processor
 * delay only some responses. So a vote turns against a node after 3 s of bad checks, or if more
 * than a third of the checks are bad. That leaves time for a transfer and an election within the
 * ten seconds for which a push is retried. The vote turns back after 2 s of good checks. */
#define BAD_WEIGHT 2
#define SUSPICION_MAX (BAD_WEIGHT * CHECKS(3))
#define SUSPICION_CLEARED (SUSPICION_MAX - CHECKS(2))

/* A peer without a probe for this long is absent: it neither votes nor counts. On a congested link,
 * probes arrive seconds apart. */
#define ABSENT_CHECKS CHECKS(10)
/* A write or a thread that takes this long has failed, whatever the other nodes do. CockroachDB has
 * the same limit for its disks. */
#define TIMEOUT_CHECKS CHECKS(20)
/* An entry that computes for so long is in an endless loop. */
#define COMPUTE_TIMEOUT_CHECKS CHECKS(120)
/* A write or a thread that has taken this long is called stalled or stuck, not slow. It is reached
 * just before the votes can turn. */
#define STALLED_CHECKS (CHECKS(3) - 1)
/* After this time, other threads stop waiting for a loop, even if the node is healthy. */
#define APPLY_SLOW_CHECKS CHECKS(5)
/* Limits a time in the moving averages, so that one pause does not explain the next faults. */
#define AVERAGED_MS_MAX 5000
/* Time until a node may lead again. It doubles if the fault returns before it is forgotten. */
#define HOLD_CHECKS_MIN CHECKS(5)
#define HOLD_CHECKS_MAX CHECKS(160)
#define FORGET_CHECKS CHECKS(300)
static_assert(HOLD_CHECKS_MAX < FORGET_CHECKS, "a hold must end before it is forgotten");

/* ---- Peers ---- */

/* Returns the index of a peer, or peer_count if the node is none. */
static uint32_t index_of(const struct tide__health *health, uint32_t node)
{
    uint32_t index = 0;

    while (index < health->peer_count && health->peers[index].node != node)
        index++;
    return index;
}

static bool sends_probes(const struct tide__health_peer *peer)
{
    return peer->silent_checks < ABSENT_CHECKS;
}

void tide__health_set_peers(struct tide__health *health, const uint32_t *peers, uint32_t count)
{
    const struct tide__health before = *health;

    TIDE_ASSERT(count <= TIDE_RAFT_PEERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        const uint32_t known = index_of(&before, peers[i]);

        TIDE_ASSERT(peers[i] != health->node);
        if (known < before.peer_count)
            health->peers[i] = before.peers[known];
        else
            health->peers[i] = (struct tide__health_peer){.silent_checks = ABSENT_CHECKS};
        health->peers[i].node = peers[i];
    }
    health->peer_count = count;
}

void tide__health_receive(struct tide__health *health, uint32_t from,
                          const struct tide__probe *probe, int64_t now_ms)
{
    const uint32_t index = index_of(health, from);
    struct tide__health_peer *peer;
    int64_t round_trip_ms;

    if (index == health->peer_count)
        return;
    peer = &health->peers[index];
    peer->last = *probe;
    peer->received_ms = now_ms;
    /* A peer that has just started has nothing to echo. If this process has just started, the echo
     * may be meant for its predecessor, and from another clock. */
    if (health->started_ms == 0 || probe->echo_ms < (uint64_t)health->started_ms ||
        probe->echo_ms > (uint64_t)now_ms)
        peer->echoed_ms = now_ms;
    else
        peer->echoed_ms = (int64_t)probe->echo_ms;
    round_trip_ms = tide_max_i64(now_ms - peer->echoed_ms - probe->held_ms, 0);
    /* After a delay, several probes arrive at once. The first of them has waited longest. */
    if (peer->silent_checks > 0 || round_trip_ms > peer->round_trip_ms)
        peer->round_trip_ms = round_trip_ms;
    peer->silent_checks = 0;
}

static uint32_t clamped(int64_t ms)
{
    return (uint32_t)tide_min_i64(ms, PROBE_MS_MAX);
}

struct tide__probe tide__health_probe(const struct tide__health *health, uint32_t index,
                                      int64_t now_ms)
{
    const struct tide__health_peer *peer = &health->peers[index];

    TIDE_ASSERT(index < health->peer_count);
    return (struct tide__probe){.sent_ms = (uint64_t)now_ms,
                                .echo_ms = peer->last.sent_ms,
                                .held_ms = clamped(now_ms - peer->received_ms),
                                .local_ms = clamped(health->local_ms),
                                .observed_ms = clamped(peer->response_ms),
                                .quorum_ms = clamped(health->quorum_ms),
                                .is_unhealthy = tide_raft_fault_is_active(health->fault)};
}

bool tide__health_peer_is_unhealthy(const struct tide__health *health, uint32_t node)
{
    const uint32_t index = index_of(health, node);

    return index < health->peer_count && sends_probes(&health->peers[index]) &&
           health->peers[index].last.is_unhealthy;
}

int64_t tide__health_slowest_ms(const struct tide__health *health)
{
    int64_t slowest_ms = health->local_ms;

    for (uint32_t i = 0; i < health->peer_count; i++)
        if (sends_probes(&health->peers[i]))
            slowest_ms = tide_max_i64(slowest_ms, health->peers[i].response_ms);
    return slowest_ms;
}

/* ---- Observing the peers ---- */

/* Each change counts with at most SLOW_MS, so that one long outage leaves little jitter behind. */
static void update_jitter(struct tide__health_peer *peer)
{
    const int64_t change_ms = llabs(peer->round_trip_ms - peer->checked_trip_ms);

    peer->jitter_sum_ms += tide_min_i64(change_ms, SLOW_MS) - peer->jitter_sum_ms / JITTER_CHECKS;
    peer->checked_trip_ms = peer->round_trip_ms;
}

/* Returns the round trip to a peer with its jitter, or for how long its next echo is overdue. An
 * echo may be two periods old: it waits for the next check of the peer, and then for one here. */
static int64_t network_ms_of(const struct tide__health_peer *peer, int64_t now_ms)
{
    const int64_t jitter_ms = peer->jitter_sum_ms / JITTER_CHECKS;
    const int64_t overdue_ms = now_ms - peer->echoed_ms - 2 * (int64_t)TIDE__HEALTH_CHECK_MS;

    return tide_max_i64(tide_max_i64(peer->round_trip_ms, JITTER_FACTOR * jitter_ms), overdue_ms);
}

static int compare_times(const void *a, const void *b)
{
    const int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;

    return (first > second) - (first < second);
}

/* Updates the response times of the peers, and the quorum time. */
static void observe(struct tide__health *health, int64_t now_ms)
{
    int64_t times_ms[TIDE_RAFT_PEERS_MAX + 1] = {health->local_ms};
    uint32_t count = 1;

    for (uint32_t i = 0; i < health->peer_count; i++) {
        struct tide__health_peer *peer = &health->peers[i];

        peer->silent_checks += peer->silent_checks < ABSENT_CHECKS;
        update_jitter(peer);
        /* An absent peer may still hear this node, and must not conclude that it has recovered. */
        if (peer->last.sent_ms != 0)
            peer->response_ms = network_ms_of(peer, now_ms) + peer->last.local_ms;
        if (sends_probes(peer))
            times_ms[count++] = peer->response_ms;
    }
    tide_sort(times_ms, count, sizeof(times_ms[0]), compare_times);
    health->quorum_ms = times_ms[count / 2];
}

/* ---- Counting the votes ---- */

/* weight is what a bad check adds. */
static void vote_update(struct tide__health_vote *vote, bool is_bad, uint32_t weight)
{
    if (is_bad)
        vote->suspicion += weight;
    else if (vote->suspicion > 0)
        vote->suspicion--;
    if (vote->suspicion >= SUSPICION_MAX)
        *vote = (struct tide__health_vote){.suspicion = SUSPICION_MAX, .is_against = true};
    else if (vote->suspicion <= SUSPICION_CLEARED)
        vote->is_against = false;
}

static bool is_slow(const struct tide__health *health, int64_t response_ms, int64_t quorum_ms)
{
    if (health->fault != TIDE_RAFT_FAULT_NONE)
        return response_ms > quorum_ms + STILL_SLOW_MS &&
               response_ms > quorum_ms * STILL_SLOW_FACTOR;
    return response_ms > quorum_ms + SLOW_MS && response_ms > quorum_ms * SLOW_FACTOR;
}

static void update_votes(struct tide__health *health, const struct tide__health_check *check,
                         int64_t now_ms)
{
    /* A starved node makes fewer checks, so a late one counts twice. It never counts more, because
     * the process may only have been paused. */
    const bool is_late = now_ms - health->checked_ms >= 2 * (int64_t)TIDE__HEALTH_CHECK_MS;
    const uint32_t weight = is_late ? 2 * BAD_WEIGHT : BAD_WEIGHT;

    health->checked_ms = now_ms;
    vote_update(&health->own_vote, is_slow(health, health->local_ms, health->quorum_ms), weight);
    for (uint32_t i = 0; i < health->peer_count; i++) {
        struct tide__health_peer *peer = &health->peers[i];
        const bool is_accused =
            sends_probes(peer) && is_slow(health, peer->last.observed_ms, peer->last.quorum_ms);

        vote_update(&peer->vote, is_accused, weight);
    }
    vote_update(&health->failure, check->write_failed || check->read_stalled, weight);
    if (health->write_waits >= TIMEOUT_CHECKS || health->loop_waits >= TIMEOUT_CHECKS ||
        health->loop_absent >= COMPUTE_TIMEOUT_CHECKS)
        health->failure =
            (struct tide__health_vote){.suspicion = SUSPICION_MAX, .is_against = true};
}

/* Returns whether most votes are against this node. It cannot see its own network, so its own vote
 * counts only against it. */
static bool is_outlier(const struct tide__health *health)
{
    uint32_t voters = health->own_vote.is_against, against = voters;

    for (uint32_t i = 0; i < health->peer_count; i++) {
        const struct tide__health_peer *peer = &health->peers[i];

        if (!sends_probes(peer))
            continue;
        voters++;
        against += peer->vote.is_against;
    }
    return against >= 2 && 2 * against > voters;
}

/* Returns whether the unhealthy nodes would be a minority with this one. If too many have become
 * unhealthy at the same moment, those with the lowest ids stay so. */
static bool fits_in_minority(const struct tide__health *health)
{
    const bool is_unhealthy = tide_raft_fault_is_active(health->fault);
    uint32_t nodes = 1, unhealthy = 1;

    for (uint32_t i = 0; i < health->peer_count; i++) {
        const struct tide__health_peer *peer = &health->peers[i];

        nodes += sends_probes(peer);
        if (sends_probes(peer) && peer->last.is_unhealthy)
            unhealthy += !is_unhealthy || peer->node < health->node;
    }
    return 2 * unhealthy < nodes;
}

/* ---- Explaining the verdict ---- */

static void average_add(int64_t *average_ms, int64_t ms)
{
    *average_ms = (7 * *average_ms + tide_min_i64(ms, AVERAGED_MS_MAX)) / 8;
}

static void update_averages(struct tide__health *health, const struct tide__health_check *check,
                            int64_t now_ms)
{
    /* A delay is in the link of this node only as far as all peers have it. */
    int64_t network_ms = INT64_MAX;

    for (uint32_t i = 0; i < health->peer_count; i++)
        if (sends_probes(&health->peers[i]))
            network_ms = tide_min_i64(network_ms, network_ms_of(&health->peers[i], now_ms));
    average_add(&health->network_ms, network_ms == INT64_MAX ? 0 : network_ms);
    average_add(&health->cpu_ms, check->cpu_ms);
    average_add(&health->disk_ms, check->write_ms);
}

/* Returns the likely cause of a fault. */
static enum tide_raft_fault explain(const struct tide__health *health,
                                    const struct tide__health_check *check)
{
    if (health->loop_absent >= STALLED_CHECKS)
        return TIDE_RAFT_FAULT_THREAD_STUCK;
    if (check->write_failed)
        return TIDE_RAFT_FAULT_DISK_FAILING;
    if (check->read_stalled || health->write_waits >= STALLED_CHECKS)
        return TIDE_RAFT_FAULT_DISK_STALLED;
    /* The failure has just ended, and the times say nothing about it. */
    if (health->failure.is_against && tide_raft_fault_is_active(health->fault))
        return health->fault;
    /* A node without processor time also receives its probes late. */
    if (health->network_ms > 2 * (health->cpu_ms + health->disk_ms))
        return TIDE_RAFT_FAULT_NETWORK_SLOW;
    return health->cpu_ms > health->disk_ms ? TIDE_RAFT_FAULT_CPU_STARVED
                                            : TIDE_RAFT_FAULT_DISK_SLOW;
}

/* ---- The verdict ---- */

static void take_bad(struct tide__health *health, enum tide_raft_fault cause)
{
    TIDE_ASSERT(tide_raft_fault_is_active(cause));
    if (health->fault == TIDE_RAFT_FAULT_NONE && health->hold < HOLD_CHECKS_MAX)
        health->hold = health->hold == 0 ? HOLD_CHECKS_MIN : 2 * health->hold;
    health->good = 0;
    health->fault = cause;
}

static void take_good(struct tide__health *health)
{
    health->good += health->good < FORGET_CHECKS;
    if (health->fault != TIDE_RAFT_FAULT_NONE)
        health->fault =
            health->good <= health->hold ? TIDE_RAFT_FAULT_RECOVERING : TIDE_RAFT_FAULT_NONE;
    if (health->good == FORGET_CHECKS)
        health->hold = 0;
}

void tide__health_step(struct tide__health *health, const struct tide__health_check *check,
                       int64_t now_ms)
{
    if (health->started_ms == 0)
        health->started_ms = now_ms;
    health->write_waits = check->write_waits ? health->write_waits + 1 : 0;
    health->loop_waits = check->loop_waits ? health->loop_waits + 1 : 0;
    health->loop_absent = check->loop_waits || check->loop_computes ? health->loop_absent + 1 : 0;
    health->local_ms = check->cpu_ms + check->write_ms;
    observe(health, now_ms);
    update_votes(health, check, now_ms);
    update_averages(health, check, now_ms);
    if (health->failure.is_against || (is_outlier(health) && fits_in_minority(health)))
        take_bad(health, explain(health, check));
    else
        take_good(health);
}

enum tide_raft_fault tide__health_fault(const struct tide__health *health)
{
    /* It does not count against the node, and ends with the entry. */
    if (health->loop_absent >= APPLY_SLOW_CHECKS && !tide_raft_fault_is_active(health->fault))
        return TIDE_RAFT_FAULT_APPLY_SLOW;
    return health->fault;
}
