/* Quiescent groups: the coalesced heartbeats that nodes exchange, and whether they wake when a
 * leader dies.
 */
#include "sim.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define BEAT_MS 100
#define DELAY_MS_MAX 25
/* Nobody writes in the last five of seven seconds. */
#define PERIOD_MS 7000
#define BUSY_MS 2000
/* The two nodes that are left may stand at the same time, again and again. Each further second is
 * ten times rarer: with seed 404442 it takes 5.5 s. */
#define ELECTED_MS 10000

bool sim_is_quiet(const struct sim *sim)
{
    return sim->options.quiescent && sim->now_ms % PERIOD_MS >= BUSY_MS;
}

uint64_t sim_heard(void *context, uint64_t replica)
{
    const struct sim_replica *self = context;

    return tide__heartbeats_last_contact(&self->sim->nodes[self->node].heartbeats, replica);
}

void sim_quiescence_update(struct sim *sim, uint32_t node)
{
    for (uint32_t group = 0; group < sim->options.groups; group++) {
        struct sim_replica *replica = &sim->replicas[node][group];

        if (tide__heartbeats_update(&sim->nodes[node].heartbeats, group, replica->core,
                                    &replica->quiescence, sim->now_ms) &&
            replica->quiescence.key != 0)
            sim->quiescent++;
    }
}

void sim_heartbeats_lose(struct sim *sim, uint32_t node)
{
    for (uint32_t group = 0; group < sim->options.groups; group++)
        (void)tide__heartbeats_update(&sim->nodes[node].heartbeats, group, NULL,
                                      &sim->replicas[node][group].quiescence, sim->now_ms);
}

void sim_heartbeats_send(struct sim *sim, uint32_t node)
{
    const struct tide__heartbeats *heartbeats = &sim->nodes[node].heartbeats;
    uint64_t each_ms;

    sim_quiescence_update(sim, node);
    each_ms =
        tide__heartbeats_are_stable(heartbeats, sim->now_ms, 10 * BEAT_MS) ? 2 * BEAT_MS : BEAT_MS;
    for (size_t i = 0; sim->now_ms % each_ms < 20 && i < heartbeats->count; i++) {
        struct sim_held *heartbeat;

        if (heartbeats->list[i].count == 0 || sim_random(sim, 1000) < sim->drop_per_mille)
            continue;
        heartbeat = tide_mem_new(sizeof(*heartbeat));
        TIDE_ASSERT(heartbeat != NULL);
        heartbeat->message = (struct tide__message){.type = TIDE__COALESCED_HEARTBEAT,
                                                    .to = heartbeats->list[i].node,
                                                    .round = heartbeats->list[i].digest};
        for (uint32_t group = 0; group < sim->options.groups; group++) {
            const struct sim_replica *replica = &sim->replicas[node][group];
            struct tide__group_status status;

            if (replica->core == NULL)
                continue;
            tide__group_status(replica->core, &status);
            if (status.state == TIDE__LEADER)
                heartbeat->commits[group] = status.commit_index;
        }
        sim_push(sim, sim->now_ms + 1 + sim_random(sim, DELAY_MS_MAX), SIM_HEARTBEAT, node, 0, 0,
                 heartbeat, NULL);
    }
}

/* Followers that are quiescent must have all that their leaders had committed when they sent the
 * same digest. */
static void check_complete(struct sim *sim, uint32_t from, const struct sim_held *heartbeat)
{
    const uint32_t to = (uint32_t)heartbeat->message.to - 1;

    for (uint32_t group = 0; group < sim->options.groups; group++) {
        const struct sim_replica *replica = &sim->replicas[to][group];

        if (replica->quiescence.key != 0 && !replica->quiescence.leads &&
            replica->quiescence.nodes[0] == from + 1 &&
            replica->applied < heartbeat->commits[group]) {
            sim->unsafe |= SIM_STALE;
            sim_trace(sim, replica,
                      "STALE: it rests with index %llu, its leader had committed %llu",
                      (unsigned long long)replica->applied,
                      (unsigned long long)heartbeat->commits[group]);
        }
    }
}

void sim_heartbeat(struct sim *sim, const struct sim_event *event)
{
    const uint32_t to = (uint32_t)event->message->message.to - 1;
    struct sim_node *node = &sim->nodes[to];
    const struct tide__heartbeat *known;

    if (node->alive && !sim->cut[event->node][to]) {
        sim_quiescence_update(sim, to);
        tide__heartbeats_receive(&node->heartbeats, event->node + 1, event->message->message.round,
                                 sim->now_ms, sim->now_ms > node->halted_until_ms);
        known = tide__heartbeats_find(&node->heartbeats, event->node + 1);
        if (known != NULL && known->complete_ms == sim->now_ms)
            check_complete(sim, event->node, event->message);
    }
    sim_held_free(event->message);
}

void sim_last_fault(struct sim *sim, const struct sim_event *event)
{
    const struct sim_replica *leader = sim_leader(sim, 0);

    if (event->epoch == 0) {
        if (leader == NULL)
            return; /* The check at the end will tell. */
        sim_push(sim, sim->now_ms + ELECTED_MS, SIM_LAST_FAULT, leader->node, 0, 1, NULL, NULL);
        sim_crash(sim, leader->node);
        return;
    }
    for (uint32_t group = 0; group < sim->options.groups; group++)
        if (sim_leader(sim, group) == NULL) {
            sim->unsafe |= SIM_STUCK;
            sim_trace(sim, NULL, "no other leader of group %u after a crash", group + 1);
        }
    sim_boot(sim, event->node);
}
