/* The quiescent groups of a node: decides which groups need no ticks, and exchanges the digests
 * that replace heartbeats (coalesced_heartbeat_private.h). */
#include "node_private.h"

#include "tide/base/metrics.h"

TIDE_GAUGE(quiescence, "tide_raft_quiescent_groups", "",
           "Idle Raft groups on this node that have stopped sending heartbeats.");

uint64_t tide__quiesce_last_contact(void *context, uint64_t replica)
{
    struct tide_raft_group *group = context;
    struct tide_raft_node *node = group->node;
    uint64_t heard_ms;

    pthread_mutex_lock(&node->heartbeat_lock);
    heard_ms = tide__heartbeats_last_contact(&node->heartbeats, replica);
    pthread_mutex_unlock(&node->heartbeat_lock);
    return heard_ms;
}

void tide__quiesce_need_ticks(struct tide_raft_group *group)
{
    group->idles = false;
    if (group->ticks)
        return;
    group->ticks = true;
    group->next_ticking = group->loop->ticking;
    group->loop->ticking = group;
}

void tide__quiesce_update(struct tide_raft_group *group, const struct tide__group_status *status)
{
    struct tide_raft_node *node = group->node;
    bool rested, quiescent, changed;

    /* Only this thread writes quiescence.key, so it may read it without the lock. */
    if (status->quiescent || group->quiescence.key != 0) {
        /* The replica must not forget how complete it was while it was quiescent. */
        const uint64_t complete_ms = tide__quiesce_complete_ms(group);

        if (complete_ms > atomic_load_explicit(&group->complete_ms, memory_order_relaxed))
            atomic_store_explicit(&group->complete_ms, complete_ms, memory_order_relaxed);
        pthread_mutex_lock(&node->heartbeat_lock);
        rested = group->quiescence.key != 0;
        changed = tide__heartbeats_update(&node->heartbeats, group->id, group->core,
                                          &group->quiescence, tide__now_ms());
        if (changed)
            tide__replica_members(group, &group->quiescent_members);
        quiescent = group->quiescence.key != 0;
        pthread_mutex_unlock(&node->heartbeat_lock);
        tide_metric_add(&quiescence, (int64_t)quiescent - (int64_t)rested);
        if (changed && group->app.quiescent != NULL)
            group->app.quiescent(group->app.context, quiescent);
    }
    group->idles = status->quiescent && !status->reading && group->peer_reader == NULL;
    if (!group->idles)
        tide__quiesce_need_ticks(group);
}

uint64_t tide__quiesce_complete_ms(const struct tide_raft_group *group)
{
    struct tide_raft_node *node = group->node;
    const struct tide__heartbeat *heartbeat = NULL;
    uint64_t complete_ms;

    pthread_mutex_lock(&node->heartbeat_lock);
    if (group->quiescence.key != 0 && !group->quiescence.leads && group->quiescence.node_count > 0)
        heartbeat = tide__heartbeats_find(&node->heartbeats, group->quiescence.nodes[0]);
    complete_ms = heartbeat == NULL ? 0 : heartbeat->complete_ms;
    pthread_mutex_unlock(&node->heartbeat_lock);
    return complete_ms;
}

bool tide__quiesce_members(const struct tide_raft_group *group, struct tide_raft_members *out)
{
    struct tide_raft_node *node = group->node;
    bool quiescent;

    pthread_mutex_lock(&node->heartbeat_lock);
    quiescent = group->quiescence.key != 0;
    if (quiescent)
        *out = group->quiescent_members;
    pthread_mutex_unlock(&node->heartbeat_lock);
    return quiescent;
}

/* Returns whether all loop threads are running. If one hangs, this node must send no keepalives
 * for its groups. */
static bool all_work(const struct tide_raft_node *node, uint64_t now_ms)
{
    for (uint32_t i = 0; i < node->options.loop_threads; i++)
        if (now_ms > atomic_load_explicit(&node->loops[i].turn_ms, memory_order_relaxed) +
                         TIDE__QUIESCE_SILENCE_MS((uint64_t)node->options.election_timeout_ms))
            return false;
    return true;
}

void tide__quiesce_send_heartbeats(struct tide__loop *loop)
{
    struct tide_raft_node *node = loop->node;

    if (loop->number != 0 || !all_work(node, tide__now_ms()))
        return;
    for (size_t i = 0;; i++) {
        struct tide__heartbeat heartbeat;
        struct tide__message message;
        bool exists;

        pthread_mutex_lock(&node->heartbeat_lock);
        exists = i < node->heartbeats.count;
        if (exists)
            heartbeat = node->heartbeats.list[i];
        pthread_mutex_unlock(&node->heartbeat_lock);
        if (!exists)
            return;
        message = (struct tide__message){.type = TIDE__COALESCED_HEARTBEAT,
                                         .from = TIDE_RAFT_REPLICA(node->options.node, 0),
                                         .to = TIDE_RAFT_REPLICA(heartbeat.node, 0),
                                         .round = heartbeat.digest};
        if (heartbeat.count > 0)
            tide__outbox_send(loop, 0, &message, 0);
    }
}

void tide__quiesce_receive_heartbeat(struct tide_raft_node *node,
                                     const struct tide__message *message)
{
    uint64_t now_ms;

    pthread_mutex_lock(&node->heartbeat_lock);
    now_ms = tide__now_ms();
    tide__heartbeats_receive(&node->heartbeats, TIDE_RAFT_NODE_OF(message->from), message->round,
                             now_ms, tide__loop_is_fresh(&node->loops[0], now_ms));
    pthread_mutex_unlock(&node->heartbeat_lock);
}

bool tide__quiesce_is_stable(struct tide_raft_node *node)
{
    bool still;

    pthread_mutex_lock(&node->heartbeat_lock);
    still = tide__heartbeats_are_stable(&node->heartbeats, tide__now_ms(),
                                        (uint64_t)node->options.election_timeout_ms);
    pthread_mutex_unlock(&node->heartbeat_lock);
    return still;
}

void tide__quiesce_tick(struct tide__loop *loop, bool beat)
{
    struct tide_raft_node *node = loop->node;
    const uint64_t silence_ms =
        TIDE__QUIESCE_SILENCE_MS((uint64_t)node->options.election_timeout_ms);
    /* While another loop hangs, this node gives no keepalives, so its leaders must send
     * heartbeats again. */
    const bool is_silent = !all_work(node, tide__now_ms());
    struct tide_raft_group **at = &loop->ticking;
    bool lack;

    pthread_mutex_lock(&node->heartbeat_lock);
    lack = tide__heartbeats_missing(&node->heartbeats, tide__now_ms(), silence_ms);
    pthread_mutex_unlock(&node->heartbeat_lock);
    for (struct tide_raft_group *group = loop->groups; (lack || is_silent) && group != NULL;
         group = group->next) {
        if (group->ticks)
            continue;
        if (is_silent && group->quiescence.leads)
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

void tide__quiesce_detach(struct tide__loop *loop, struct tide_raft_group *group)
{
    struct tide_raft_group **at = &loop->ticking;

    while (*at != NULL && *at != group)
        at = &(*at)->next_ticking;
    if (*at != NULL)
        *at = (*at)->next_ticking;
    group->ticks = false;
}
