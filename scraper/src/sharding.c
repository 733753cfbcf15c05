/* Which scraper takes a slot of a target. Once a second, each scraper asks all others for their
 * claims. That needs one reachable ingester, and no shard. Of the scrapers that have the same job,
 * the one with the highest weight takes the slot (rendezvous hashing).
 *
 * Claims name the times from and until which they hold, and change with notice. So all scrapers
 * give the same answer for a slot, and a planned handover has neither gap nor overlap. If two
 * disagree, both scrape: their samples have the same timestamp, and the store keeps one. */
#include "scraper_private.h"

#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#include <semaphore.h>

#define PERIOD_MS 1000
/* A peer is gone after it has not responded to so many heartbeats. */
#define MISSES_MAX 3
#define ISOLATED_MS 3500

TIDE_GAUGE(peer_count, "tide_scraper_peers", "",
           "Other scrapers with which this one shares the targets.");

struct peer {
    struct tide_map_node node; /* By id. */
    uint64_t id;
    int64_t leave_ms;
    int64_t backlog_ms; /* See tide__peers_backlog_locked(). */
    uint32_t misses;
    size_t claim_count;
    struct tide__claim claims[];
};

/* ---- Ownership ---- */

static uint64_t weight(uint64_t id, const struct tide__claim *claim, uint64_t hash, int64_t slot_ms)
{
    /* Outdated targets are better than none. */
    const uint64_t rank = claim->healthy_from_ms <= slot_ms && slot_ms < claim->healthy_until_ms
                              ? 2
                              : claim->healthy_until_ms != 0;

    return rank << 62 | tide_hash64(TIDE_MAP_KEY(hash), id) >> 2;
}

bool tide__owns_locked(const struct tide_scraper *s, const struct tide__job *job, uint64_t hash,
                       int64_t slot_ms)
{
    const struct tide__pool *pool = tide_map_get(&s->pools, job->name);
    uint64_t own;

    if (!s->has_joined || slot_ms >= s->leave_ms)
        return false;
    /* After a reload, the peers do not count on this scraper for the old job, nor it on them. */
    if (s->peers.count == 0 || pool == NULL || pool->claim.fingerprint != job->fingerprint)
        return true;
    own = weight(tide_cluster_view_process_id(s->options.view), &pool->claim, hash, slot_ms);
    TIDE_MAP_EACH (const struct peer, peer, &s->peers)
        for (size_t i = 0; i < peer->claim_count && slot_ms < peer->leave_ms; i++)
            if (peer->claims[i].fingerprint == job->fingerprint &&
                weight(peer->id, &peer->claims[i], hash, slot_ms) > own)
                return false;
    return true;
}

int64_t tide__peers_backlog_locked(const struct tide_scraper *s)
{
    int64_t oldest_ms = INT64_MAX;

    TIDE_MAP_EACH (const struct peer, peer, &s->peers)
        oldest_ms = tide_min_i64(oldest_ms, peer->backlog_ms);
    return oldest_ms;
}

bool tide__is_isolated_locked(const struct tide_scraper *s)
{
    return s->peers.count > 0 && tide_clock_mono_ms() - s->contact_ms > ISOLATED_MS;
}

/* ---- Heartbeats ---- */

/* Describes the claims of all pools. Returns false if there is no memory. */
static bool claims_fill_locked(const struct tide_scraper *s, struct tide_arena *arena,
                               Scraper__Claims *out)
{
    out->claims = tide_arena_new_array(arena, s->pools.count, sizeof(Scraper__Claim *));
    if (out->claims == NULL)
        return false;
    TIDE_MAP_EACH (const struct tide__pool, pool, &s->pools) {
        Scraper__Claim *claim = tide_arena_alloc(arena, sizeof(*claim));

        if (claim == NULL)
            return false;
        scraper__claim__init(claim);
        claim->fingerprint = pool->claim.fingerprint;
        claim->healthy_from_ms = pool->claim.healthy_from_ms;
        claim->healthy_until_ms = pool->claim.healthy_until_ms;
        out->claims[out->n_claims++] = claim;
    }
    return true;
}

void tide__claims_write_locked(const struct tide_scraper *s, struct tide_buf *out)
{
    Scraper__Claims claims = SCRAPER__CLAIMS__INIT;
    Scraper__Progress progress;
    struct tide_arena *arena;

    if (!tide__progress_get_locked(s, &progress))
        return;
    claims.process = tide_cluster_view_process_id(s->options.view);
    claims.leave_ms = s->leave_ms;
    claims.progress = &progress;
    arena = tide_arena_new(0);
    /* Before it has joined, it claims nothing, but rules have to wait for its queue. */
    if (arena != NULL &&
        (!s->has_joined || s->pools.count == 0 || claims_fill_locked(s, arena, &claims)))
        tide__claims_response_write(&claims, out);
    else
        out->failed = true;
    tide_arena_free(arena);
}

/* Replaces what is known of a peer. Without memory, the peer is forgotten until it responds again.
 */
static void set_peer_locked(struct tide_scraper *s, const Scraper__Claims *claims)
{
    const uint64_t id = claims->process;
    struct peer *peer = tide_map_get(&s->peers, TIDE_MAP_KEY(id));

    if (peer != NULL)
        tide_map_remove(&s->peers, &peer->node);
    tide_mem_free(peer);
    peer = tide_map_add(&s->peers, TIDE_MAP_KEY(id),
                        sizeof(*peer) + claims->n_claims * sizeof(peer->claims[0]));
    if (peer == NULL)
        return;
    peer->id = id;
    peer->leave_ms = claims->leave_ms;
    peer->backlog_ms = INT64_MAX;
    /* Markers wait for this backlog, and rules for them. */
    if (claims->progress != NULL && claims->progress->queued_ms >= TIDE__SPILL_MS)
        peer->backlog_ms = tide_clock_mono_ms() - claims->progress->queued_ms;
    peer->claim_count = claims->n_claims;
    for (size_t i = 0; i < claims->n_claims; i++) {
        peer->claims[i].fingerprint = claims->claims[i]->fingerprint;
        peer->claims[i].healthy_from_ms = claims->claims[i]->healthy_from_ms;
        peer->claims[i].healthy_until_ms = claims->claims[i]->healthy_until_ms;
    }
}

static void read_peer_locked(struct tide_scraper *s, struct tide_slice response)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Scraper__Claims *claims =
        arena == NULL ? NULL : tide__claims_response_read(response, arena);

    /* A scraper of another tenant is no peer, even if it has the same jobs. */
    if (claims != NULL &&
        (claims->progress == NULL ||
         tide_slice_eq(tide_proto_slice(claims->progress->tenant), s->options.tenant)))
        set_peer_locked(s, claims);
    tide_arena_free(arena);
}

static void update_peers_locked(struct tide_scraper *s,
                                const struct tide_cluster_responses *responses)
{
    const size_t before = s->peers.count;

    s->contact_ms = tide_clock_mono_ms();
    for (size_t i = 0; i < responses->text_count; i++)
        read_peer_locked(s, responses->texts[i]);
    TIDE_MAP_EACH (struct peer, peer, &s->peers)
        if (peer->misses++ == MISSES_MAX) {
            tide_map_remove(&s->peers, &peer->node);
            tide_mem_free(peer);
        }
    tide_metric_set(&peer_count, (int64_t)s->peers.count);
    if (s->peers.count != before)
        tide_log(TIDE_LOG_INFO, "scraper", "targets are reassigned among the scrapers",
                 "scrapers=%zu", s->peers.count + 1);
}

struct heartbeat {
    struct tide_scraper *s;
    sem_t done;
};

static void on_responses(void *context, enum tide_err err, const struct tide_diag *diag,
                         const struct tide_cluster_responses *responses)
{
    struct heartbeat *heartbeat = context;

    (void)diag;
    pthread_mutex_lock(&heartbeat->s->lock);
    if (err == TIDE_OK) /* No peer counts as gone just because this process hears nothing. */
        update_peers_locked(heartbeat->s, responses);
    heartbeat->s->has_joined = true;
    pthread_mutex_unlock(&heartbeat->s->lock);
    sem_post(&heartbeat->done);
}

int64_t tide__heartbeat(void *scraper)
{
    const struct tide_cluster_request request = {
        .role = TIDE__SCRAPER_ROLE, .about = TIDE__ABOUT_CLAIMS, .item = tide__claims_request()};
    struct heartbeat heartbeat = {.s = scraper};
    int64_t wait_ms = tide_clock_mono_ms() + PERIOD_MS;

    sem_init(&heartbeat.done, 0, 0);
    tide_cluster_broadcast(heartbeat.s->options.view, &request, on_responses, &heartbeat);
    while (sem_wait(&heartbeat.done) != 0)
        continue;
    sem_destroy(&heartbeat.done);
    wait_ms -= tide_clock_mono_ms();
    return wait_ms > 0 ? wait_ms : 1;
}
