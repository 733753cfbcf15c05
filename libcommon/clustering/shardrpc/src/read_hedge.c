/* Hedged reads. If a node takes much longer than the others, or responds late to a liveness probe,
 * its shards are requested from other replicas, too. The first call continues, and the side that
 * responds first wins. */
#include "read_round_private.h"

#include "lz4_compression_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/raft/node.h"

/* A node is slow if it takes this many times as long as another one for each shard, and
 * tide_knobs.read_hedge_ms longer. So a hedged read costs little compared with the first. */
#define SLOW_TIMES 3

TIDE_COUNTER(hedged_reads, "tide_shardrpc_reads_hedged_total", "",
             "Hedged reads sent to other replicas because a node was slow.");
TIDE_COUNTER(hedge_successes, "tide_shardrpc_reads_hedged_won_total", "",
             "Hedged reads that responded before the original read.");

static bool is_good(const struct tide_read_call *call)
{
    return !call->is_abandoned && (call->opened || (call->over && call->err == TIDE_OK));
}

bool tide__read_is_slow_locked(const struct tide__read_round *round,
                               const struct tide_read_call *call)
{
    const struct tide_read_fanout *fan = round->fan;
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t usual_ms = -1;

    if (call->primary != NULL || call->is_hedged || fan->leaders_only || fan->no_hedging)
        return false;
    if (call->is_lagging)
        return true;
    if (call->is_waiting) /* Another replica would have to fetch all of it again. */
        return false;
    for (size_t i = round->first_call; i < fan->call_count; i++) {
        const struct tide_read_call *other = fan->calls[i];
        const int64_t ms = (other->done_ms - other->begun_ms) * (int64_t)call->shard_count /
                           (int64_t)other->shard_count;

        if (other != call && other->primary == NULL && is_good(other) && ms > usual_ms)
            usual_ms = ms;
    }
    return usual_ms >= 0 &&
           now_ms - call->begun_ms > SLOW_TIMES * usual_ms + tide_knobs.read_hedge_ms;
}

/* ---- Sending requests ---- */

static bool is_among(const uint32_t *nodes, size_t count, uint32_t node)
{
    for (size_t i = 0; i < count; i++)
        if (nodes[i] == node)
            return true;
    return false;
}

/* Returns another node with a replica of the shard, if possible one of the first `count` nodes that
 * were chosen already, and not a suspect one; 0: there is none. */
static uint32_t other_node(const struct tide__read_round *round, const struct tide_read_call *slow,
                           const struct tide_cluster_shard *shard, const uint32_t *chosen,
                           size_t count)
{
    uint32_t found = 0, suspect = 0;

    for (uint32_t i = 0; i < shard->replica_count; i++) {
        const uint32_t node = TIDE_RAFT_NODE_OF(shard->replicas[i].id);

        if (node == slow->node || node == round->fan->local_node ||
            shard->replicas[i].state == TIDE_REPLICA_JOINING)
            continue;
        if (tide_cluster_view_is_suspect(round->fan->view, node))
            suspect = node;
        else if (is_among(chosen, count, node))
            return node;
        else if (found == 0)
            found = node;
    }
    return found != 0 ? found : suspect;
}

/* Chooses a node for each shard of the slow call. Returns false if a shard has no other one. */
static bool choose_nodes(const struct tide__read_round *round, const struct tide_read_call *slow,
                         uint32_t *nodes)
{
    struct tide_cluster_view *view = round->fan->view;
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    bool all = map != NULL;

    for (size_t i = 0; all && i < slow->shard_count; i++) {
        nodes[i] = tide__read_map_has(map, slow->shards[i])
                       ? other_node(round, slow, &map->shards[slow->shards[i]], nodes, i)
                       : 0;
        all = nodes[i] != 0;
    }
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return all;
}

/* Leaves the shards of the slow call to it alone. The hedged requests sent so far cover only some
 * of them. */
static void give_up(const struct tide__read_round *round, const struct tide_read_call *slow)
{
    const struct tide_read_fanout *fan = round->fan;

    pthread_mutex_lock(&fan->session->lock);
    for (size_t i = round->first_call; i < fan->call_count; i++)
        if (fan->calls[i]->primary == slow)
            fan->calls[i]->is_abandoned = true;
    pthread_mutex_unlock(&fan->session->lock);
}

enum tide_err tide__read_hedge(struct tide__read_round *round, struct tide_read_call *slow)
{
    uint32_t *nodes = tide_mem_array(slow->shard_count, sizeof(*nodes));
    enum tide_err err = nodes == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    bool all = err == TIDE_OK && choose_nodes(round, slow, nodes);

    slow->is_hedged = true;
    for (size_t i = 0; all && err == TIDE_OK && i < slow->shard_count; i++) {
        size_t count = 0;

        if (is_among(nodes, i, nodes[i]))
            continue; /* Requested already. */
        for (size_t k = i; k < slow->shard_count; k++)
            if (nodes[k] == nodes[i])
                round->shards[count++] = slow->shards[k];
        err = tide__read_send(round, nodes[i], count, slow);
        if (err == TIDE_ERR_UNAVAILABLE) {
            give_up(round, slow);
            err = TIDE_OK;
            all = false;
        }
    }
    tide_metric_add(&hedged_reads, all);
    tide_mem_free(nodes);
    return err;
}

/* ---- Who wins ---- */

/* Returns whether a message reports a missing shard. */
static bool names_missing(struct tide_slice message)
{
    struct tide_reader r = tide__read_responses_of(message);

    while (r.rest.len > 0 && !r.failed)
        if (tide__read_part_of(tide_get_bytes(&r)) == READ__RESPONSE__PART_MISSING)
            return true;
    return r.failed;
}

/* Returns whether a hedged read has responded for all its shards. No messages are added then. */
static bool is_whole(struct tide_read_call *call)
{
    for (struct tide__read_message *m = call->first; m != NULL; m = m->next)
        if (tide__decompress(&m->bytes, TIDE__READ_COMPRESSED) != TIDE_OK ||
            names_missing(tide_buf_view(&m->bytes)))
            return false;
    return true;
}

bool tide__read_is_done_locked(struct tide__read_round *round, const struct tide_read_call *call)
{
    const struct tide_read_fanout *fan = round->fan;
    const bool done = call->over || call->opened || call->is_abandoned;
    bool any = false, all = true;

    if (call->primary != NULL) /* Its first try decides. */
        return true;
    if (!call->is_hedged || call->is_abandoned || is_good(call))
        return done;
    for (size_t i = round->first_call; i < fan->call_count; i++) {
        const struct tide_read_call *hedge = fan->calls[i];

        if (hedge->primary != call)
            continue;
        any = true;
        if (!is_good(hedge)) {
            if (hedge->over || hedge->is_abandoned)
                return done;
            all = false;
        }
    }
    if (!any) /* No other replica was available. */
        return done;
    for (size_t i = round->first_call; all && i < fan->call_count; i++) {
        struct tide_read_call *hedge = fan->calls[i];

        if (hedge->primary == call && !is_whole(hedge)) {
            TIDE_CODE_PROBE("read: a hedge lacks a shard");
            hedge->is_abandoned = true;
            return done;
        }
    }
    return all;
}

/* Returns whether the hedged read for a call has succeeded, and the call has not. */
static bool hedge_wins(const struct tide__read_round *round, const struct tide_read_call *call)
{
    const struct tide_read_fanout *fan = round->fan;
    size_t count = 0;
    bool wins;

    pthread_mutex_lock(&fan->session->lock);
    wins = !is_good(call);
    for (size_t i = round->first_call; wins && i < fan->call_count; i++)
        if (fan->calls[i]->primary == call) {
            wins = is_good(fan->calls[i]);
            count++;
        }
    pthread_mutex_unlock(&fan->session->lock);
    return wins && count > 0;
}

void tide__read_hedges_resolve(struct tide__read_round *round)
{
    struct tide_read_fanout *fan = round->fan;
    size_t kept = round->first_call;

    for (size_t i = round->first_call; i < fan->call_count; i++) {
        struct tide_read_call *first = fan->calls[i];

        if (!first->is_hedged)
            continue;
        first->loses = hedge_wins(round, first);
        tide_metric_add(&hedge_successes, first->loses);
        if (first->loses) {
            TIDE_CODE_PROBE("read: a hedge wins");
            tide_cluster_view_suspect(fan->view, first->node);
        }
        for (size_t k = round->first_call; k < fan->call_count; k++)
            if (fan->calls[k]->primary == first)
                fan->calls[k]->loses = !first->loses;
    }
    for (size_t i = round->first_call; i < fan->call_count; i++) {
        if (fan->calls[i]->loses)
            tide__read_set_aside(round, fan->calls[i]);
        else
            fan->calls[kept++] = fan->calls[i];
    }
    fan->call_count = kept;
}
