/* Decides how the leader of a shard changes the members of its group, one at a time, until they are
 * those of the map. The functions are pure.
 *
 * Members come before others go: a replica is added as a learner, promoted once it has nearly all
 * of the log, and only then another is removed. So a group never has fewer voters than the map
 * wants, unless the map itself wants fewer. */
#include "replica_state_private.h"

#include "tide/base/knobs.h"

/* Returns whether the map has the replica and does not want it to leave. */
static bool wanted(const struct tide_cluster_shard *shard, uint64_t replica)
{
    for (uint32_t i = 0; i < shard->replica_count; i++)
        if (shard->replicas[i].id == replica)
            return shard->replicas[i].state != TIDE_REPLICA_LEAVING;
    return false;
}

/* Returns whether a member should be removed. Members with a number from next_replica on stay,
 * because only a newer map knows them. */
static bool unwanted(const struct tide_cluster_map *map, const struct tide_cluster_shard *shard,
                     uint64_t replica)
{
    return (uint32_t)replica < map->next_replica && !wanted(shard, replica);
}

static bool close_behind(const struct tide_raft_member *member, uint64_t last_index)
{
    return member->recent &&
           member->match_index + tide_knobs.promotion_lag_entries_max >= last_index;
}

/* Returns whether the group can do without the replica: enough voters stay for the map, and a
 * majority of them is reachable. */
static bool may_go(const struct tide_raft_members *members, uint64_t replica, uint64_t own,
                   uint32_t voters_min)
{
    uint32_t voters = 0, recent = 0;

    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *member = &members->list[i];

        if (member->role != TIDE_RAFT_VOTER || member->replica == replica)
            continue;
        voters++;
        recent += member->recent || member->replica == own;
    }
    return voters >= voters_min && recent > voters / 2;
}

static struct membership_step step_of(enum tide_raft_change change, uint64_t replica,
                                      uint32_t voters_min)
{
    return (struct membership_step){
        .some = true, .change = change, .replica = replica, .voters_min = voters_min};
}

/* Returns the voter that should lead next: the one that lacks the fewest entries, on the given node
 * if node is not 0. Returns NULL if none fits. */
static const struct tide_raft_member *successor(const struct tide_cluster_shard *shard,
                                                const struct tide_raft_members *members,
                                                uint64_t own, uint32_t node, uint64_t last_index)
{
    const struct tide_raft_member *best = NULL;

    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *member = &members->list[i];

        if (member->replica == own || member->role != TIDE_RAFT_VOTER || member->is_unhealthy ||
            !wanted(shard, member->replica) || !close_behind(member, last_index) ||
            (node != 0 && TIDE_RAFT_NODE_OF(member->replica) != node))
            continue;
        if (best == NULL || member->match_index > best->match_index)
            best = member;
    }
    return best;
}

/* Finds the next change for replicas that join: adding a learner or promoting it. */
static struct membership_step step_in(const struct tide_cluster_shard *shard,
                                      const struct tide_raft_members *members, uint64_t last_index)
{
    struct membership_step step = {.some = false};

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const struct tide_cluster_replica *replica = &shard->replicas[i];
        const struct tide_raft_member *member = tide_raft_member_find(members, replica->id);

        if (replica->state >= TIDE_REPLICA_LEAVING) /* Or a newer program's state. */
            continue;
        if (member == NULL && members->count < TIDE_RAFT_MEMBERS_MAX)
            return step_of(TIDE_RAFT_ADD, replica->id, 1);
        if (member == NULL || member->role == TIDE_RAFT_VOTER)
            continue;
        step.wait = true;
        /* A promotion blocks all other changes until it ends, so it begins only when it will not
         * take long. */
        if (close_behind(member, last_index))
            return step_of(TIDE_RAFT_PROMOTE, replica->id, 1);
    }
    return step;
}

/* Finds the next member to remove. Learners go first, because the group does not need them. */
static struct membership_step step_out(const struct tide_cluster_map *map,
                                       const struct tide_cluster_shard *shard,
                                       const struct tide_raft_members *members, uint64_t own,
                                       enum tide_raft_role role)
{
    struct membership_step step = {.some = false};
    uint32_t voters_min = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++)
        voters_min += shard->replicas[i].state != TIDE_REPLICA_LEAVING;
    if (voters_min == 0 || role == TIDE_RAFT_LEARNER)
        voters_min = 1;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *member = &members->list[i];

        if (member->role != role || member->replica == own ||
            !unwanted(map, shard, member->replica))
            continue;
        step.wait = true;
        if (role == TIDE_RAFT_LEARNER || may_go(members, member->replica, own, voters_min))
            return step_of(TIDE_RAFT_REMOVE, member->replica, voters_min);
    }
    return step;
}

struct membership_step tide__membership_step(const struct tide_cluster_map *map, uint32_t shard_id,
                                             const struct tide_raft_members *members, uint64_t own,
                                             uint64_t last_index)
{
    const struct tide_cluster_shard *shard = &map->shards[shard_id];
    struct membership_step step;
    bool wait;

    if (!members->settled)
        return (struct membership_step){.wait = true};
    step = step_out(map, shard, members, own, TIDE_RAFT_LEARNER);
    if (step.some)
        return step;
    step = step_in(shard, members, last_index);
    if (step.some)
        return step;
    wait = step.wait;
    step = step_out(map, shard, members, own, TIDE_RAFT_VOTER);
    if (step.some)
        return step;
    wait = wait || step.wait;
    if (unwanted(map, shard, own)) {
        const struct tide_raft_member *next =
            successor(shard, members, own, shard->preferred, last_index);

        if (next == NULL)
            next = successor(shard, members, own, 0, last_index);
        return next != NULL ? step_of(TIDE_RAFT_TRANSFER, next->replica, 1)
                            : (struct membership_step){.wait = true};
    }
    if (shard->preferred != 0 && shard->preferred != TIDE_RAFT_NODE_OF(own)) {
        const struct tide_raft_member *next =
            successor(shard, members, own, shard->preferred, last_index);

        /* Writes would wait until the transfer to a stalled disk has failed. */
        if (next == NULL || next->lagging)
            return (struct membership_step){.wait = true};
        step = step_of(TIDE_RAFT_TRANSFER, next->replica, 1);
        step.by_preference = true;
        return step;
    }
    return (struct membership_step){.wait = wait};
}
