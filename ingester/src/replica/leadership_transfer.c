/* Transfers leadership before this node stops, so that writers wait for one message instead of an
 * election. */
#include "replica_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"

/* Time between two checks of who leads. */
#define LOOK_MS 10
/* A transfer that has not happened after this many checks is requested again, perhaps to another
 * replica. */
#define AGAIN_LOOKS 30

/* Returns the reachable voter that lacks the fewest entries, or 0. */
static uint64_t successor(const struct tide_raft_members *members, uint64_t own)
{
    const struct tide_raft_member *best = NULL;

    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *m = &members->list[i];

        if (m->replica == own || m->role != TIDE_RAFT_VOTER || !m->recent || m->is_unhealthy)
            continue;
        if (best == NULL || m->match_index > best->match_index)
            best = m;
    }
    return best != NULL ? best->replica : 0;
}

/* Returns whether this node still leads the shard and another replica could lead it. ask: also
 * requests the transfer. */
static bool shard_transfer(struct tide_shard *shard, bool ask)
{
    struct tide_raft_group_stats stats;
    struct tide_raft_members members;
    uint64_t to;

    tide_raft_group_stats(shard->group, &stats);
    if (!stats.leads || tide_raft_members(shard->group, &members) != TIDE_OK)
        return false;
    to = successor(&members, shard->replica);
    if (to != 0 && ask && tide_raft_change(shard->group, TIDE_RAFT_TRANSFER, to, 1) != TIDE_OK)
        tide_log(TIDE_LOG_DEBUG, "ingester", "failed to transfer leadership; will retry",
                 "shard=%u", shard->id);
    return to != 0;
}

void tide_ingester_transfer_leadership(struct tide_ingester *ingester, int64_t timeout_ms)
{
    const int64_t start_ms = tide_clock_mono_ms();
    uint32_t before = 0, left = 0;

    if (ingester->replicas == NULL)
        return;
    for (uint32_t look = 0;; look++) {
        left = 0;
        for (uint32_t i = 0; i < atomic_load(&ingester->shard_count); i++) {
            struct tide_shard *shard = tide__shard_use(ingester, i);

            if (shard == NULL)
                continue;
            left += shard_transfer(shard, look % AGAIN_LOOKS == 0);
            tide__shard_release(shard);
        }
        if (look == 0)
            before = left;
        if (left == 0 || tide_clock_mono_ms() - start_ms >= timeout_ms)
            break;
        tide_clock_sleep_ms(LOOK_MS);
    }
    tide_log(left == 0 ? TIDE_LOG_INFO : TIDE_LOG_WARN, "ingester", "transferred leadership",
             "shards=%u left=%u milliseconds=%lld", before, left,
             (long long)(tide_clock_mono_ms() - start_ms));
}
