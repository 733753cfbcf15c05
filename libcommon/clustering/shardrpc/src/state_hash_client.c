/* Collects and compares the digests of the replicas of a shard. */
#include "tide/base/clock.h"
#include "tide/raft/node.h"
#include "tide/shardrpc/client.h"

#include "shard.pb-c.h"

#define POLL_MS 20
/* Shortest timeout for the response of a replica, even if another one has used up the time before.
 */
#define RESPONSE_MS_MIN 1000

/* Requests from node the index of the digest request or of the digest, and the digest; node 0: the
 * leader of the shard. */
static enum tide_err ask(struct tide_cluster_view *view, Shard__Request__Method what,
                         uint32_t shard, int64_t deadline_ms, struct tide_replica_digest *out,
                         struct tide_diag *diag)
{
    const int64_t left_ms = deadline_ms - tide_clock_mono_ms();
    struct tide_arena *arena = tide_arena_new(0);
    Shard__Request request;
    Shard__Response *response;
    enum tide_err err;

    if (arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    shard__request__init(&request);
    request.ask = what;
    request.shard = shard;
    err =
        out->node == 0
            ? tide_shard_call_leader(view, &request, INT64_MAX, deadline_ms, arena, &response, diag)
            : tide_shard_call_node(view, out->node, &request,
                                   left_ms > RESPONSE_MS_MIN ? left_ms : RESPONSE_MS_MIN, arena,
                                   &response, diag);
    if (err == TIDE_OK) {
        out->index = response->index;
        out->value = (struct tide_hash128){.hi = response->digest_high, .lo = response->digest_low};
    }
    tide_arena_free(arena);
    return err;
}

static bool has_replica(struct tide_cluster_view *view, uint32_t shard, uint32_t node)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    const bool has = shard < map->shard_count &&
                     tide_cluster_shard_replica_on(&map->shards[shard], node) != NULL;

    tide_cluster_view_release(view, map);
    return has;
}

/* Polls a replica for its digest until it has applied the digest request at index. Returns false if
 * it has moved to another node meanwhile. */
static bool read_digest(struct tide_cluster_view *view, uint32_t shard, uint64_t index,
                        int64_t deadline_ms, struct tide_replica_digest *out)
{
    while (true) {
        out->err = ask(view, SHARD__REQUEST__METHOD__DIGEST, shard, deadline_ms, out, NULL);
        if (out->err == TIDE_OK && out->index >= index)
            return true;
        if (tide_clock_mono_ms() >= deadline_ms) {
            if (out->err == TIDE_OK)
                out->err = TIDE_ERR_TIMEOUT;
            return true;
        }
        if (!has_replica(view, shard, out->node))
            return false;
        tide_clock_sleep_ms(POLL_MS);
    }
}

/* Returns TIDE_END if a replica has moved before the deadline. */
static enum tide_err compare(struct tide_cluster_view *view, uint32_t shard, int64_t deadline_ms,
                             struct tide_replica_digest *digests, uint32_t *count, bool *same,
                             struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    struct tide_replica_digest mark = {0};
    enum tide_err err;

    if (map == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "there is no cluster map yet");
    *count = 0;
    if (shard >= map->shard_count) {
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "there is no shard %u, only %u", shard,
                            map->shard_count);
        tide_cluster_view_release(view, map);
        return err;
    }
    for (uint32_t i = 0; i < map->shards[shard].replica_count; i++) {
        const struct tide_cluster_replica *replica = &map->shards[shard].replicas[i];

        if (replica->state != TIDE_REPLICA_JOINING && replica->state != TIDE_REPLICA_LEAVING)
            digests[(*count)++] =
                (struct tide_replica_digest){.node = TIDE_RAFT_NODE_OF(replica->id)};
    }
    tide_cluster_view_release(view, map);
    err = ask(view, SHARD__REQUEST__METHOD__DIGEST_REQUEST, shard, deadline_ms, &mark, diag);
    if (err != TIDE_OK)
        return err;
    *same = true;
    for (uint32_t i = 0; i < *count; i++) {
        if (!read_digest(view, shard, mark.index, deadline_ms, &digests[i]))
            return TIDE_END;
        if (digests[i].err != TIDE_OK || digests[i].index != digests[0].index ||
            !tide_hash128_eq(digests[i].value, digests[0].value))
            *same = false;
    }
    return TIDE_OK;
}

enum tide_err tide_shard_digests(struct tide_cluster_view *view, uint32_t shard, int64_t timeout_ms,
                                 struct tide_replica_digest *digests, uint32_t *count, bool *same,
                                 struct tide_diag *diag)
{
    const int64_t deadline_ms = tide_clock_mono_ms() + timeout_ms;
    enum tide_err err;

    do
        err = compare(view, shard, deadline_ms, digests, count, same, diag);
    while (err == TIDE_END);
    return err;
}
