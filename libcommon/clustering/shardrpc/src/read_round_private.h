/* A read that is sent in rounds, until all wanted shards have responded (read_fanout.c). */
#ifndef TIDE_SHARDRPC_READ_ROUND_PRIVATE_H
#define TIDE_SHARDRPC_READ_ROUND_PRIVATE_H

#include "read_client_private.h"

struct tide__read_shard {
    uint32_t shard;
    struct tide_shard_range range;
    uint32_t node;        /* The node that gets the request in this round; 0: none. */
    unsigned tried;       /* Bits of its replicas in the map that have got a request. */
    unsigned replica_bit; /* That of the replica on `node`. */
    bool answered;
    bool asked;        /* In this round. */
    enum tide_err why; /* Why it got no response; TIDE_OK: it has not failed yet. */
    char detail[128];
};

struct tide__read_round {
    struct tide_read_fanout *fan;
    struct tide__read_shard *wanted;
    size_t wanted_count;
    uint32_t routing_version; /* The shard_count of the routing of those without a response. */
    uint32_t *shards;         /* Scratch: room for all wanted shards. */
    size_t first_call;        /* Calls before it belong to earlier rounds. */
    int64_t until_ms;         /* No round begins after it. */
    /* When the read began, if it has other fan-outs whose confirmations serve this one. Otherwise,
     * and in retries, it is 0. */
    int64_t begun_ns;
    bool waited_long;  /* There was time enough for a lost ingester to come back. */
    size_t node_count; /* Nodes that get a request in this round. */
    /* A node needed more than its part of the query's memory. From then on the nodes are queried
     * one at a time, and each may use all that is left. */
    bool sequential;
    bool goes_on;                 /* The next round need not wait. */
    struct tide_read_call *aside; /* The calls that nobody waits for any more. */
};

/* Chooses the node that gets the request for each pending shard. Overwrites round->shards. */
void tide__read_choose_replicas(struct tide__read_round *round);
/* Returns whether a pending shard has a replica that was not tried yet, so that there is no need
 * to wait. */
bool tide__read_has_untried_replica(const struct tide__read_round *round);
/* Returns whether a node of this round leads one of its shards, which has failed before or has no
 * other replica. The read then waits for it, even if it seems to hang. */
bool tide__read_is_last_resort(const struct tide__read_round *round, uint32_t node);

/* Returns a pending shard of which two replicas have gone away while they served the query, or
 * NULL. The query may be what has killed them. */
const struct tide__read_shard *tide__read_find_endangered(const struct tide__read_round *round);

/* Requests the first count shards of round->shards from a node. primary: a slow call for the same
 * shards, or NULL. Errors: TIDE_ERR_UNAVAILABLE, the node cannot be reached; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_send(struct tide__read_round *round, uint32_t node,
                                                size_t count, struct tide_read_call *primary);

/* Gives up a call, but leaves it open until its node responds or is asked again, or the read ends.
 * A node often hangs before it is killed for its memory, and only an open call notices its death.
 */
void tide__read_set_aside(struct tide__read_round *round, struct tide_read_call *call);

/* Returns whether a map, which may be NULL, has a shard of the routing. The routing only grows, but
 * a cluster that was restored from old copies has a map without its last splits. */
static inline bool tide__read_map_has(const struct tide_cluster_map *map, uint32_t shard)
{
    return map != NULL && shard < map->shard_count;
}

/* ---- The wanted shards (read_routing.c) ---- */

/* Lists them, in ascending order. Errors: TIDE_ERR_UNAVAILABLE with diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_route(struct tide__read_round *round);
/* Replaces those without a response by their parts, if they have been split. Call it between
 * rounds. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_reroute(struct tide__read_round *round);
/* Sets the ranges of the fanout. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_ranges_set(const struct tide__read_round *round);

/* ---- Hedged reads (read_hedge.c) ---- */

/* Returns whether a hedged read is due. Like the next function with `locked`, it needs the
 * session's lock. */
bool tide__read_is_slow_locked(const struct tide__read_round *round,
                               const struct tide_read_call *call);
/* Returns whether there is nothing more to wait for: the node has responded or failed, or a hedged
 * read has a response. */
bool tide__read_is_done_locked(struct tide__read_round *round, const struct tide_read_call *call);
/* Requests the shards of a slow call from other replicas, if each shard has one. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_hedge(struct tide__read_round *round,
                                                 struct tide_read_call *slow);
/* Keeps the side of each hedged read that has a response, and ends the other one. */
void tide__read_hedges_resolve(struct tide__read_round *round);

#endif
