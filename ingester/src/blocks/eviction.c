/* Decides when this node flushes all shards that it leads to make room, and which series it evicts
 * then (docs/design/series-admission.md).
 *
 * Most of its replicas have other leaders, which may have more room, for example because all
 * senders write to this node. So it asks them to do the same. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* An eviction follows the last one after these times at the earliest, while senders wait and
 * otherwise. Until then the indexes may not be packed, and the memory not be measured. */
#define WAITING_PAUSE_MS 2000
#define PAUSE_MS 10000
/* Freeing less than this part of the write limit is not worth an eviction. */
#define WORTH_PART 200u
/* Senders repeat a request within this time. */
#define RETRIED_MS 35000
/* After so long without room, the census has been wrong, or the ended series wait for an HA replica
 * that cannot catch up. It is longer than the census takes to see a larger overhead. */
#define STUCK_MS 40000
/* An eviction that fails in a shard is given up after this time, so that the other shards can get
 * their next one. */
#define RETRY_MS 60000

TIDE_COUNTER(evictions, "tide_ingester_evictions_total", "",
             "Times that this node has flushed all shards that it leads, and evicted series from "
             "them, because memory was short.");

enum eviction_kind tide__eviction_choose(const struct eviction_facts *facts)
{
    const struct census *census = &facts->census;
    const uint64_t limit = facts->memory.write_limit_bytes, worth = limit / WORTH_PART;
    const bool overflows =
        facts->short_ms > 0 && census->live_bytes + census->overhead_bytes > limit;

    if (facts->memory.pressure < TIDE_PRESSURE_HIGH || facts->since_ms < WAITING_PAUSE_MS)
        return EVICT_NONE;
    /* These pauses grow, because something else than series may be filling the memory. */
    if ((overflows || facts->short_ms >= STUCK_MS) &&
        facts->since_all_ms >=
            tide_min_i64(tide_max_i64(facts->short_ms / 2, 2 * PAUSE_MS), TIDE__ACTIVE_MS))
        return EVICT_ALL;
    if (facts->short_ms > 0 && census->ended_bytes + census->sample_bytes >= worth &&
        facts->since_ms >= facts->short_ms / 4)
        return EVICT_ENDED;
    if (facts->since_ms >= PAUSE_MS &&
        census->ended_bytes >= tide_max_u64(facts->memory.series_room_bytes / 2, worth))
        return EVICT_ENDED;
    /* Even a few ended series count towards limits. */
    return facts->since_ms - facts->behind_ms >= TIDE__ACTIVE_MS && census->ended_bytes > 0
               ? EVICT_ROUTINE
               : EVICT_NONE;
}

void tide__eviction_request(struct tide_ingester *ingester, enum eviction_kind kind)
{
    atomic_fetch_or_explicit(&ingester->blocks->eviction.requests, 1u << kind,
                             memory_order_relaxed);
}

void tide__eviction_note_waiting(struct tide_ingester *ingester, int64_t now_ms)
{
    atomic_store_explicit(&ingester->blocks->eviction.waited_ms, now_ms, memory_order_relaxed);
}

/* Returns for how long senders have been waiting for room that no running work will free, or 0. */
static int64_t update_shortage(struct eviction *eviction, const struct room_facts *facts)
{
    const int64_t waited_ms = atomic_load_explicit(&eviction->waited_ms, memory_order_relaxed);
    /* While all writes are refused, no push gets as far as its series. */
    const bool senders_wait = facts->memory.pressure == TIDE_PRESSURE_FULL ||
                              (waited_ms != 0 && facts->now_ms - waited_ms < RETRIED_MS);

    if (!senders_wait || facts->memory.series_room_after_work_bytes > 0)
        eviction->short_since_ms = 0;
    else if (eviction->short_since_ms == 0)
        eviction->short_since_ms = facts->now_ms;
    return eviction->short_since_ms == 0 ? 0 : facts->now_ms - eviction->short_since_ms + 1;
}

bool tide__eviction_is_stuck(const struct tide_ingester *ingester)
{
    const int64_t since_ms = ingester->blocks->eviction.short_since_ms;

    return since_ms != 0 && tide_clock_mono_ms() - since_ms >= STUCK_MS;
}

/* Asks each other node that leads a replica of this one. */
static void ask_leaders(struct tide_ingester *ingester, enum eviction_kind kind)
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    uint32_t asked[TIDE_SHARDS_MAX];
    size_t count = 0;

    for (uint32_t id = 0; cluster->evict != NULL && id < ingester->shard_count; id++) {
        const uint32_t node = cluster->leader(cluster->context, id);
        bool is_due = node != 0 && node != cluster->node && tide__history_holds(ingester, id);

        for (size_t i = 0; is_due && i < count; i++)
            is_due = asked[i] != node;
        if (!is_due)
            continue;
        asked[count++] = node;
        const enum tide_err err = cluster->evict(cluster->context, node, kind != EVICT_ALL, NULL);
        tide_log(kind == EVICT_ALL ? TIDE_LOG_WARN : TIDE_LOG_DEBUG, "ingester",
                 "memory is short; asked another leader to evict its series", "node=%u result=%s",
                 node, tide_err_name(err));
    }
}

/* Takes the requests of followers. Soon after an eviction of this node, they are for that one. */
static enum eviction_kind take_requests(struct eviction *eviction,
                                        const struct eviction_facts *facts)
{
    const unsigned requests =
        atomic_exchange_explicit(&eviction->requests, 0, memory_order_relaxed);

    if ((requests & 1u << EVICT_ALL) != 0 && facts->since_all_ms >= 2 * PAUSE_MS)
        return EVICT_ALL;
    return requests != 0 && facts->since_ms >= WAITING_PAUSE_MS ? EVICT_ENDED : EVICT_NONE;
}

static int64_t time_since(int64_t then_ms, int64_t now_ms)
{
    return then_ms == 0 ? INT32_MAX : now_ms - then_ms;
}

struct eviction_run tide__eviction_update(struct tide_ingester *ingester)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const struct room_facts room = tide__room_facts(ingester);
    struct eviction_facts facts = {.memory = room.memory,
                                   .short_ms = update_shortage(eviction, &room),
                                   .since_ms = time_since(eviction->ended_ms, room.now_ms),
                                   .since_all_ms = time_since(eviction->all_ended_ms, room.now_ms)};
    enum eviction_kind own, requested;

    if (eviction->run.kind != EVICT_NONE)
        return eviction->run;
    if (room.memory.pressure >= TIDE_PRESSURE_MODERATE || room.awaits_evicted)
        facts.census = tide__census_get(ingester, &room);
    facts.behind_ms = tide__senders_behind_ms(ingester, room.now_ms);
    own = tide__eviction_choose(&facts);
    if (own >= EVICT_ENDED)
        ask_leaders(ingester, own);
    requested = take_requests(eviction, &facts);
    if (requested > own)
        TIDE_CODE_PROBE("memory: a leader evicts for a follower");
    eviction->run = (struct eviction_run){requested > own ? requested : own, room.now_ms};
    return eviction->run;
}

void tide__eviction_passed(struct tide_ingester *ingester, bool has_failed)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const int64_t now_ms = tide_clock_mono_ms();

    if (has_failed && now_ms - eviction->run.began_ms < RETRY_MS)
        return;
    if (!has_failed) {
        /* A slow eviction says nothing about the census, so its time makes nobody stuck. */
        if (eviction->short_since_ms != 0)
            eviction->short_since_ms +=
                now_ms - tide_max_i64(eviction->run.began_ms, eviction->short_since_ms);
        eviction->ended_ms = now_ms;
        if (eviction->run.kind == EVICT_ALL)
            eviction->all_ended_ms = now_ms;
        tide_metric_add(&evictions, 1);
    }
    eviction->run.kind = EVICT_NONE;
    tide__census_expire(ingester);
}
