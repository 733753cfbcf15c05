/* The votes that come with the responses of a round. */
#include "read_client_private.h"

#include "lz4_compression_private.h"

#include "tide/base/mem.h"

static bool is_asked(const uint32_t *nodes, size_t count, uint32_t node)
{
    for (size_t i = 0; i < count; i++)
        if (nodes[i] == node)
            return true;
    return false;
}

bool tide__read_votes_suffice(const struct tide_cluster_shard *shard, const uint32_t *nodes,
                              size_t count)
{
    uint32_t voters = 0, asked = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        if (shard->replicas[i].state == TIDE_REPLICA_JOINING)
            continue;
        voters++;
        asked += is_asked(nodes, count, TIDE_RAFT_NODE_OF(shard->replicas[i].id));
    }
    return asked > voters / 2;
}

enum tide_err tide__read_votes_take(struct tide__read_votes *votes, struct tide_read_call *call)
{
    struct tide__read_message *first = call->first;
    struct tide_arena *arena;
    struct tide_reader r;
    enum tide_err err =
        first == NULL ? TIDE_OK : tide__decompress(&first->bytes, TIDE__READ_COMPRESSED);

    if (err != TIDE_OK || first == NULL)
        return err;
    arena = tide_arena_new(0);
    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    r = tide__read_responses_of(tide_buf_view(&first->bytes));
    while (err == TIDE_OK && r.rest.len > 0) {
        const struct tide_slice bytes = tide_get_bytes(&r);
        const Read__Response *response =
            tide__read_part_of(bytes) != READ__RESPONSE__PART_VOTE
                ? NULL
                : tide_proto_read(&read__response__descriptor, bytes, arena, &err);

        if (response == NULL || response->part_case != READ__RESPONSE__PART_VOTE)
            break;
        err = tide_mem_grow((void **)&votes->list, &votes->capacity, votes->count + 1,
                            sizeof(*votes->list));
        if (err == TIDE_OK && !tide__read_vote_of(response->vote, &votes->list[votes->count++]))
            err = TIDE_ERR_CORRUPT;
        call->has_voted = true;
        tide_arena_reset(arena);
    }
    tide_arena_free(arena);
    return err;
}

bool tide__read_votes_prove(const struct tide__read_votes *votes, const struct tide_read_call *call)
{
    if (!call->has_voted)
        return true;
    for (size_t s = 0; s < call->shard_count; s++) {
        bool proven = false;

        for (size_t i = 0; !proven && i < votes->count; i++) {
            const struct tide_raft_read_vote *vote = &votes->list[i];

            proven = vote->group == call->shards[s] && vote->leads &&
                     TIDE_RAFT_NODE_OF(vote->replica) == call->node &&
                     tide_raft_read_votes_confirm_leader(votes->list, votes->count, vote);
        }
        if (!proven)
            return false;
    }
    return true;
}
