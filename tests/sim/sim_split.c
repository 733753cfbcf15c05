/* A split of group 0, with the protocol of ingester/src/replica/split.c. The last group is the new
 * one. It takes the commands with odd numbers that were applied before the split. */
#include "sim.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define PAUSE_MS_MAX 2000
#define REPORT_MS_MAX 3000

static uint32_t child_of(const struct sim *sim)
{
    return sim->options.groups - 1;
}

bool sim_split_is_child(const struct sim_replica *replica)
{
    return replica->sim->options.splits && replica->group == child_of(replica->sim);
}

static bool is_complete(const struct sim *sim)
{
    return sim->split.complete_ms != 0 && sim->now_ms >= sim->split.complete_ms;
}

bool sim_split_fixes_members(const struct sim *sim, uint32_t group)
{
    return sim->options.splits && (group == 0 || group == child_of(sim)) && !is_complete(sim);
}

bool sim_split_holds_snapshot(const struct sim_replica *replica)
{
    const struct sim *sim = replica->sim;

    return replica->group == 0 && sim->split.index != 0 && replica->applied >= sim->split.index &&
           !is_complete(sim);
}

static void note_split(struct sim_replica *parent, uint64_t index)
{
    struct sim_split *split = &parent->sim->split;

    sim_trace(parent->sim, parent, "splits at %llu", (unsigned long long)index);
    split->index = index;
    split->values = tide_mem_array(parent->value_count, sizeof(uint64_t));
    TIDE_ASSERT(split->values != NULL);
    for (size_t i = 0; i < parent->value_count; i++)
        if (parent->values[i] % 2 == 1)
            split->values[split->value_count++] = parent->values[i];
}

void sim_split_applied(struct sim_replica *replica, uint64_t index, uint64_t value)
{
    struct sim *sim = replica->sim;
    struct sim_split *split = &sim->split;

    /* Only a leader of the new group can have committed an entry after its first snapshot. */
    if (sim_split_is_child(replica) && split->complete_ms == 0)
        split->complete_ms = sim->now_ms + 1 + sim_random(sim, REPORT_MS_MAX);
    if (!sim->options.splits || replica->group != 0)
        return;
    if (split->index == 0 && value != 0 && sim->now_ms >= split->due_ms &&
        index >= sim->canon_count[0])
        note_split(replica, index);
    if (index != split->index)
        return;
    replica->stalled_until_ms = sim->now_ms + 1 + sim_random(sim, PAUSE_MS_MAX);
    sim->nodes[replica->node].first_state_ms = replica->stalled_until_ms;
}

bool sim_split_may_open(struct sim_replica *replica, const struct tide__members *voters,
                        struct tide__stored *stored)
{
    const struct sim *sim = replica->sim;
    const uint64_t first_state_ms = sim->nodes[replica->node].first_state_ms;
    struct tide__snapshot *snapshot;

    /* A process keeps the first snapshot of a group, in case its log fails before that is durable.
     */
    if (first_state_ms == 0 || replica->node >= voters->count ||
        (replica->applied == 0 && (stored->term > 0 || sim->now_ms < first_state_ms)))
        return stored->term > 0 || is_complete(sim);
    snapshot = tide__snapshot_first(voters,
                                    (struct tide_slice){(const uint8_t *)sim->split.values,
                                                        sim->split.value_count * sizeof(uint64_t)});
    TIDE_ASSERT(snapshot != NULL);
    tide__stored_begin(stored, snapshot);
    tide__snapshot_unref(snapshot);
    return true;
}

size_t sim_split_check_inherited(struct sim_replica *replica)
{
    const struct sim_split *split = &replica->sim->split;

    if (!sim_split_is_child(replica) || split->value_count == 0)
        return 0;
    if (replica->value_count < split->value_count ||
        memcmp(replica->values, split->values, split->value_count * sizeof(uint64_t)) != 0)
        sim_unsafe(replica->sim, replica, "the new group lacks commands from before the split");
    return split->value_count;
}
