/* The resting groups of a node: decides which groups need no ticks, and exchanges the digests that
 * replace heartbeats (coalesced_heartbeat_private.h). */
#include "node_private.h"

#include "tide/base/metrics.h"

TIDE_GAUGE(resting, "tide_raft_resting_groups", "",
           "Groups on this node that exchange no heartbeats, because nobody writes to them.");

uint64_t tide__rest_heard(void *context, uint64_t replica)
{
    struct tide_raft_group *group = context;
    struct tide_raft_node *node = group->node;
    uint64_t heard_ms;

    pthread_mutex_lock(&node->pulse_lock);
    heard_ms = tide__pulses_heard(&node->pulses, replica);
    pthread_mutex_unlock(&node->pulse_lock);
    return heard_ms;
}

void tide__rest_update(struct tide_raft_group *group, const struct tide__group_status *status)
{
    struct tide_raft_node *node = group->node;
    struct tide__loop *loop = group->loop;
    bool rested, rests, changed;

    /* Only this thread writes resting.key, so it may read it without the lock. */
    if (status->rests || group->resting.key != 0) {
        /* The replica must not forget how complete it was while it rested. */
        const uint64_t complete_ms = tide__rest_complete_ms(group);

        if (complete_ms > atomic_load_explicit(&group->complete_ms, memory_order_relaxed))
            atomic_store_explicit(&group->complete_ms, complete_ms, memory_order_relaxed);
        pthread_mutex_lock(&node->pulse_lock);
        rested = group->resting.key != 0;
        changed = tide__pulses_update(&node->pulses, group->id, group->core, &group->resting,
                                      tide__now_ms());
        if (changed)
            tide__replica_members(group, &group->resting_members);
        rests = group->resting.key != 0;
        pthread_mutex_unlock(&node->pulse_lock);
        tide_metric_add(&resting, (int64_t)rests - (int64_t)rested);
        if (changed && group->app.rests != NULL)
            group->app.rests(group->app.context, rests);
    }
    group->idles = status->rests && !status->reading && group->peer_reader == NULL;
    if (!group->idles && !group->ticks) {
        group->ticks = true;
        group->next_ticking = loop->ticking;
        loop->ticking = group;
    }
}

uint64_t tide__rest_complete_ms(const struct tide_raft_group *group)
{
    struct tide_raft_node *node = group->node;
    const struct tide__pulse *pulse = NULL;
    uint64_t complete_ms;

    pthread_mutex_lock(&node->pulse_lock);
    if (group->resting.key != 0 && !group->resting.leads && group->resting.node_count > 0)
        pulse = tide__pulse_of(&node->pulses, group->resting.nodes[0]);
    complete_ms = pulse == NULL ? 0 : pulse->complete_ms;
    pthread_mutex_unlock(&node->pulse_lock);
    return complete_ms;
}

bool tide__rest_members(const struct tide_raft_group *group, struct tide_raft_members *out)
{
    struct tide_raft_node *node = group->node;
    bool rests;

    pthread_mutex_lock(&node->pulse_lock);
    rests = group->resting.key != 0;
    if (rests)
        *out = group->resting_members;
    pthread_mutex_unlock(&node->pulse_lock);
    return rests;
}

/* Returns whether all loop threads are running. If one hangs, this node must send no signs of life
 * for its groups. */
static bool all_work(const struct tide_raft_node *node, uint64_t now_ms)
{
    for (uint32_t i = 0; i < node->options.loop_threads; i++)
        if (now_ms > atomic_load_explicit(&node->loops[i].turn_ms, memory_order_relaxed) +
                         TIDE__REST_SILENCE_MS((uint64_t)node->options.election_timeout_ms))
            return false;
    return true;
}

void tide__rest_beat(struct tide__loop *loop)
{
    struct tide_raft_node *node = loop->node;

    if (loop->number != 0 || !all_work(node, tide__now_ms()))
        return;
    for (size_t i = 0;; i++) {
        struct tide__pulse pulse;
        struct tide__message message;
        bool exists;

        pthread_mutex_lock(&node->pulse_lock);
        exists = i < node->pulses.count;
        if (exists)
            pulse = node->pulses.list[i];
        pthread_mutex_unlock(&node->pulse_lock);
        if (!exists)
            return;
        message = (struct tide__message){.type = TIDE__PULSE,
                                         .from = TIDE_RAFT_REPLICA(node->options.node, 0),
                                         .to = TIDE_RAFT_REPLICA(pulse.node, 0),
                                         .round = pulse.digest};
        if (pulse.count > 0)
            tide__outbox_send(loop, 0, &message, 0);
    }
}

void tide__rest_pulse(struct tide_raft_node *node, const struct tide__message *message)
{
    uint64_t now_ms;

    pthread_mutex_lock(&node->pulse_lock);
    now_ms = tide__now_ms();
    tide__pulses_take(&node->pulses, TIDE_RAFT_NODE_OF(message->from), message->round, now_ms,
                      tide__loop_is_fresh(&node->loops[0], now_ms));
    pthread_mutex_unlock(&node->pulse_lock);
}

bool tide__rest_is_still(struct tide_raft_node *node)
{
    bool still;

    pthread_mutex_lock(&node->pulse_lock);
    still = tide__pulses_are_still(&node->pulses, tide__now_ms(),
                                   (uint64_t)node->options.election_timeout_ms);
    pthread_mutex_unlock(&node->pulse_lock);
    return still;
}

void tide__rest_tick(struct tide__loop *loop, bool beat)
{
    struct tide_raft_node *node = loop->node;
    const uint64_t silence_ms = TIDE__REST_SILENCE_MS((uint64_t)node->options.election_timeout_ms);
    /* While another loop hangs, this node gives no signs of life, so its leaders must send
     * heartbeats again. */
    const bool is_silent = !all_work(node, tide__now_ms());
    struct tide_raft_group **at = &loop->ticking;
    bool lack;

    pthread_mutex_lock(&node->pulse_lock);
    lack = tide__pulses_lack(&node->pulses, tide__now_ms(), silence_ms);
    pthread_mutex_unlock(&node->pulse_lock);
    for (struct tide_raft_group *group = loop->groups; (lack || is_silent) && group != NULL;
         group = group->next) {
        if (group->ticks)
            continue;
        if (is_silent && group->resting.leads)
            tide__group_wake(group->core, tide__now_ms());
        tide__replica_tick(group, true);
    }
    while (*at != NULL) {
        struct tide_raft_group *group = *at;

        tide__replica_tick(group, beat);
        if (!group->idles) {
            at = &group->next_ticking;
            continue;
        }
        *at = group->next_ticking;
        group->ticks = false;
        if (loop->work_next == group)
            loop->work_next = NULL;
    }
}

void tide__rest_detach(struct tide__loop *loop, struct tide_raft_group *group)
{
    struct tide_raft_group **at = &loop->ticking;

    while (*at != NULL && *at != group)
        at = &(*at)->next_ticking;
    if (*at != NULL)
        *at = (*at)->next_ticking;
    group->ticks = false;
}
