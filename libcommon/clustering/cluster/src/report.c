#include "tide/cluster/report.h"

#include "messages_private.h"

#include "cluster.pb-c.h"

#include "tide/base/search.h"

static bool members_add(uint64_t own, uint64_t last_index, const struct tide_raft_members *members,
                        struct tide_arena *arena, Cluster__ShardReport *out)
{
    Cluster__Member *list = tide_arena_new_array(arena, members->count, sizeof(*list));

    out->members = tide_arena_new_array(arena, members->count, sizeof(Cluster__Member *));
    if (list == NULL || out->members == NULL)
        return false;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct tide_raft_member *member = &members->list[i];

        cluster__member__init(&list[i]);
        list[i].replica = member->replica;
        list[i].voter = member->role == TIDE_RAFT_VOTER;
        list[i].recent = member->replica == own || member->recent;
        list[i].lagging = member->lagging;
        if (member->replica != own && member->match_index < last_index)
            list[i].lag = last_index - member->match_index;
        out->members[out->n_members++] = &list[i];
    }
    out->settled = members->settled;
    return true;
}

Cluster__ShardReport *tide_report_shard(uint32_t shard, uint64_t replica,
                                        const struct tide_raft_group_stats *stats,
                                        const struct tide_raft_members *members,
                                        struct tide_arena *arena)
{
    Cluster__ShardReport *out = tide_arena_alloc(arena, sizeof(*out));

    if (out == NULL)
        return NULL;
    cluster__shard_report__init(out);
    out->shard = shard;
    out->replica = replica;
    out->leads = stats->leads;
    out->fetching = stats->fetching;
    out->lost = stats->lost;
    out->stopped = stats->stopped_index != 0;
    out->term = stats->term;
    out->leader = stats->leader;
    out->commit_index = stats->commit_index;
    out->applied_index = stats->applied_index;
    out->checkpoint_index = stats->checkpoint_index;
    out->log_bytes = stats->log_bytes;
    if (members != NULL && !members_add(replica, stats->last_index, members, arena, out))
        return NULL;
    return out;
}

const Cluster__ShardReport *tide_report_find_shard(const Cluster__Report *report, uint32_t shard)
{
    size_t at;

    TIDE_FIND(at, report == NULL ? 0 : report->n_shards,
              report->shards[at]->shard < shard ? -1 : report->shards[at]->shard > shard);
    return at == SIZE_MAX ? NULL : report->shards[at];
}

enum tide_err tide__report_check(const Cluster__Report *report, struct tide_diag *diag)
{
    if (report->n_shards > TIDE_SHARDS_MAX + 1u)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid report: %zu shards",
                             report->n_shards);
    if (!tide_slice_is_utf8(tide_slice_str(report->write_failure)) ||
        !tide_slice_is_utf8(tide_slice_str(report->fault)) ||
        !tide_slice_is_utf8(tide_slice_str(report->foreign_caller)) ||
        !tide_slice_is_utf8(tide_slice_str(report->store_failure)) ||
        !tide_slice_is_utf8(tide_slice_str(report->copy_failure)))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid report: a failure text is not UTF-8");
    for (size_t i = 0; i < report->n_shards; i++) {
        const Cluster__ShardReport *shard = report->shards[i];

        if ((shard->shard >= TIDE_SHARDS_MAX && shard->shard != TIDE_CLUSTER_CONTROL) ||
            shard->n_members > TIDE_RAFT_MEMBERS_MAX)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "invalid report: shard %u has %zu members",
                                 shard->shard, shard->n_members);
    }
    return TIDE_OK;
}
