/* Decides when this node evicts all series of the shards that it leads, and remembers them.
 *
 * A sender that waits for room sends nothing else. So while it waits, nothing tells the series that
 * have ended from those that go on. The node therefore evicts them all, and the ones that go on
 * come back with their next sample. Their keys are kept for that time, so that they need not
 * compete with series that are really new (docs/design/series-admission.md).
 *
 * When another leader evicts, this node has free memory that belongs to evicted series, too. Its
 * own shards could grow into that, so it takes their keys as soon as it applies such an eviction.
 * If it is short of memory itself, it evicts, too. Otherwise the other leader would take the ended
 * series in this node's shards for live ones.
 *
 * Leaders admit series by their own memory, so their shards can fill a follower that has less room,
 * for example because all senders write to it. It then refuses all writes, and so the leaders never
 * come under pressure. A node that stays full therefore asks them to evict.
 */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#include <stdlib.h>

/* An eviction settles for as long as it has taken, because packing the indexes takes about as long,
 * but at least for this time. The next one does not begin before that. */
#define SETTLE_MS_MIN 10000
/* Full memory causes an eviction at most this often, which is more than the usual scrape interval.
 */
#define FULL_PAUSE_MS 20000
/* If the memory stays full for so long, an eviction has not helped. */
#define STUCK_MS (FULL_PAUSE_MS + SETTLE_MS_MIN)
/* An eviction that fails in a shard is given up after this time, so that the other shards can get
 * their next one. */
#define RETRY_MS 60000
/* The evicted series that are still written have mostly come back after this time. */
#define RETURN_MS 60000
/* A leader that evicts only ended series leaves TIDE__ACTIVE_MS between its evicting flushes. So
 * two that follow within this time take active series, too. */
#define BACK_TO_BACK_MS (TIDE__ACTIVE_MS / 2)

TIDE_COUNTER(evictions, "tide_ingester_evictions_total", "",
             "Times that this node has flushed and evicted all series of the shards that it leads, "
             "because memory was short.");

/* ---- The keys of the evicted series ---- */

static bool has_keys(const void *context, const struct head *head)
{
    (void)context;
    return head->signal->admission != NULL;
}

static void append_shard_keys(struct tide_shard *shard, struct tide_buf *keys)
{
    struct shard_state *state = tide__shard_state(shard);
    struct head_list list;

    if (tide__state_list_heads(state, has_keys, NULL, &list) == TIDE_OK) {
        for (size_t i = 0; i < list.count; i++)
            list.heads[i]->signal->admission->append_keys(list.heads[i]->data, keys);
        tide__head_list_deinit(&list);
    } else {
        keys->failed = true;
    }
    tide__state_unref(state);
}

/* A follower learns of an eviction only when it applies it, and the series are gone before its
 * flusher looks. So this saves their keys for take_keys(), in case it becomes the leader. */
static void save_shard_keys(struct tide_shard *shard)
{
    struct eviction *eviction = &shard->ingester->blocks->eviction;
    struct tide_buf keys = {0};

    if (atomic_load_explicit(&eviction->keys_taken_ms, memory_order_relaxed) != 0)
        return;
    append_shard_keys(shard, &keys);
    pthread_mutex_lock(&eviction->lock);
    /* Once is enough, and bounds the buffer if the flusher is held up. */
    if (shard->blocks_part->next_saved_generation <= eviction->saved_generation) {
        shard->blocks_part->next_saved_generation = eviction->saved_generation + 1;
        tide_buf_add(&eviction->saved_keys, keys.ptr, keys.len);
        eviction->saved_keys.failed |= keys.failed;
    }
    pthread_mutex_unlock(&eviction->lock);
    tide_buf_deinit(&keys);
}

/* Moves the saved keys to the end of a buffer, or drops them if that is NULL. */
static void move_saved_keys(struct eviction *eviction, struct tide_buf *keys)
{
    pthread_mutex_lock(&eviction->lock);
    if (keys != NULL) {
        tide_buf_add(keys, eviction->saved_keys.ptr, eviction->saved_keys.len);
        keys->failed |= eviction->saved_keys.failed;
    }
    tide_buf_deinit(&eviction->saved_keys);
    eviction->saved_generation++;
    pthread_mutex_unlock(&eviction->lock);
}

/* The keys of an earlier shortage lack the series that have been admitted since. This asks for new
 * ones, unless the series of the eviction at evicted_ms may still be coming back. */
static void expire_keys(struct tide_ingester *ingester, int64_t evicted_ms)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t sent_ms = now_ms - tide__senders_behind_ms(ingester, now_ms);

    if (sent_ms - tide_max_i64(evicted_ms, eviction->keys_taken_ms) >= RETURN_MS)
        eviction->keys_taken_ms = 0;
}

/* Takes over a buffer with keys. */
static void replace_keys(struct eviction *eviction, struct tide_buf keys)
{
    struct tide_buf old;

    tide_sort(keys.ptr, keys.len / sizeof(uint32_t), sizeof(uint32_t), tide_compare_u32);
    pthread_mutex_lock(&eviction->lock);
    old = eviction->keys;
    eviction->keys = keys;
    pthread_mutex_unlock(&eviction->lock);
    tide_buf_deinit(&old);
}

/* Takes the keys of all replicas, since this node may become the leader of any. */
static void take_keys(struct tide_ingester *ingester)
{
    struct tide_buf keys = {0};

    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        struct tide_shard *shard = tide__shard_use(ingester, id);

        if (shard == NULL)
            continue;
        append_shard_keys(shard, &keys);
        tide__shard_release(shard);
    }
    move_saved_keys(&ingester->blocks->eviction, &keys);
    if (keys.failed)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "no memory is left to remember all evicted series; the others will count as new",
                 "remembered=%zu", keys.len / sizeof(uint32_t));
    replace_keys(&ingester->blocks->eviction, keys);
}

void tide__eviction_find(struct tide_ingester *ingester, struct tide_series_candidate *series,
                         size_t count)
{
    struct eviction *eviction = &ingester->blocks->eviction;

    pthread_mutex_lock(&eviction->lock);
    for (size_t i = 0; eviction->keys.len > 0 && i < count; i++)
        if ((series[i].kind == TIDE_CANDIDATE_NEW || series[i].kind == TIDE_CANDIDATE_DERIVED) &&
            bsearch(&series[i].key, eviction->keys.ptr, eviction->keys.len / sizeof(uint32_t),
                    sizeof(uint32_t), tide_compare_u32) != NULL) {
            TIDE_CODE_PROBE("memory: an evicted series comes back");
            series[i].kind = series[i].kind == TIDE_CANDIDATE_NEW ? TIDE_CANDIDATE_EVICTED
                                                                  : TIDE_CANDIDATE_EVICTED_DERIVED;
        }
    pthread_mutex_unlock(&eviction->lock);
}

/* ---- Whether evicted series are awaited ---- */

void tide__eviction_note_active(struct tide_ingester *ingester)
{
    atomic_store_explicit(&ingester->blocks->eviction.active_ms, tide_clock_mono_ms(),
                          memory_order_relaxed);
}

void tide__eviction_applied(struct tide_shard *shard)
{
    struct tide_ingester *ingester = shard->ingester;
    struct blocks_part *part = shard->blocks_part;
    struct shard_state *state = tide__shard_state(shard);
    /* This is the time of the log, because a replay applies all flushes within seconds. */
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t before_ms = part->evicted_log_ms;

    tide__state_unref(state);
    part->evicted_log_ms = now_ms;
    atomic_store_explicit(&part->evicted_ms, tide_clock_mono_ms(), memory_order_relaxed);
    if (before_ms != 0 && tide_wrapping_sub(now_ms, before_ms) < BACK_TO_BACK_MS) {
        expire_keys(ingester, ingester->blocks->eviction.active_ms);
        save_shard_keys(shard);
        tide__eviction_note_active(ingester);
        /* The first of the two flushes has already lowered the pressure. */
        if (part->evicted_under_pressure && !tide__shard_proposes(shard))
            atomic_store_explicit(&ingester->blocks->eviction.is_suggested, true,
                                  memory_order_relaxed);
    }
    part->evicted_under_pressure = tide__memory(ingester).pressure >= TIDE_PRESSURE_HIGH;
}

bool tide__eviction_awaits_series(const struct tide_ingester *ingester, int64_t now_ms)
{
    const int64_t active_ms =
        atomic_load_explicit(&ingester->blocks->eviction.active_ms, memory_order_relaxed);

    return active_ms != 0 &&
           now_ms - tide__senders_behind_ms(ingester, now_ms) - active_ms < TIDE__ACTIVE_MS;
}

/* Returns whether evicted series are awaited. If not, a late sender does not renew the wait. */
static bool update_wait(struct tide_ingester *ingester, int64_t now_ms)
{
    _Atomic int64_t *active_ms = &ingester->blocks->eviction.active_ms;
    int64_t seen_ms = atomic_load_explicit(active_ms, memory_order_relaxed);

    if (tide__eviction_awaits_series(ingester, now_ms))
        return true;
    /* This fails if series are being evicted again, which the next call finds. */
    atomic_compare_exchange_strong_explicit(active_ms, &seen_ms, 0, memory_order_relaxed,
                                            memory_order_relaxed);
    /* Nobody looks at pushes while memory is plentiful, and that must not count as silence. A
     * node that gets only results of rules or span metrics has no sender to wait for at all. */
    if (tide__memory(ingester).pressure < TIDE_PRESSURE_HIGH)
        tide__senders_forget(ingester);
    return false;
}

/* ---- When to evict ---- */

void tide__eviction_request(struct tide_ingester *ingester)
{
    atomic_store_explicit(&ingester->blocks->eviction.is_requested, true, memory_order_relaxed);
}

void tide__eviction_note_full_follower(struct tide_ingester *ingester)
{
    atomic_store_explicit(&ingester->blocks->eviction.is_follower_full, true, memory_order_relaxed);
}

struct eviction_times tide__eviction_times(const struct tide_ingester *ingester)
{
    const struct eviction *eviction = &ingester->blocks->eviction;
    /* In this order, so that a new end never comes with the settling of the eviction before. */
    const int64_t ended_ms = atomic_load_explicit(&eviction->ended_ms, memory_order_acquire);

    return (struct eviction_times){
        ended_ms, atomic_load_explicit(&eviction->settled_ms, memory_order_relaxed),
        atomic_load_explicit(&eviction->is_partial, memory_order_relaxed)};
}

static void note_fullness(struct tide_ingester *ingester, int64_t now_ms)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const struct tide_memory_decision memory = tide__memory(ingester);

    /* An eviction would not help against requests that fill the memory for a moment. */
    if (memory.pressure != TIDE_PRESSURE_FULL || memory.series_room_after_work_bytes > 0)
        eviction->full_since_ms = 0;
    else if (eviction->full_since_ms == 0)
        eviction->full_since_ms = now_ms;
    if (eviction->full_since_ms == now_ms)
        eviction->ask_ms = now_ms + SETTLE_MS_MIN;
}

/* Gets the other nodes that lead replicas of this one, once for each replica. Returns their count.
 */
static size_t list_leaders(struct tide_ingester *ingester, uint32_t out[TIDE_SHARDS_MAX])
{
    const struct tide_ingester_cluster *cluster = &ingester->cluster;
    size_t count = 0;

    for (uint32_t id = 0; id < ingester->shard_count; id++) {
        const uint32_t node = cluster->leader(cluster->context, id);

        if (node != 0 && node != cluster->node && tide__history_holds(ingester, id))
            out[count++] = node;
    }
    return count;
}

static void ask_leaders_if_due(struct tide_ingester *ingester, int64_t now_ms)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    uint32_t nodes[TIDE_SHARDS_MAX];
    size_t count;

    if (ingester->cluster.evict == NULL || eviction->full_since_ms == 0 ||
        now_ms < eviction->ask_ms)
        return;
    /* The pauses double, because something else than their series may be filling the memory. */
    eviction->ask_ms =
        now_ms + tide_min_i64(tide_max_i64(now_ms - eviction->full_since_ms, FULL_PAUSE_MS),
                              TIDE__ACTIVE_MS);
    count = list_leaders(ingester, nodes);
    tide_sort(nodes, count, sizeof(*nodes), tide_compare_u32);
    for (size_t i = 0; i < count; i++) {
        struct tide_diag diag = {{0}};
        enum tide_err err;

        if (i > 0 && nodes[i] == nodes[i - 1])
            continue;
        err = ingester->cluster.evict(ingester->cluster.context, nodes[i], &diag);
        tide_log(TIDE_LOG_WARN, "ingester",
                 "memory stays full; asked another leader to evict its series", "node=%u result=%s",
                 nodes[i], tide_err_name(err));
    }
}

bool tide__eviction_is_stuck(const struct tide_ingester *ingester)
{
    const int64_t since_ms = ingester->blocks->eviction.full_since_ms;

    return since_ms != 0 && tide_clock_mono_ms() - since_ms >= STUCK_MS;
}

static bool is_due(struct tide_ingester *ingester, int64_t now_ms)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const struct eviction_times last = tide__eviction_times(ingester);
    const int64_t since_ms = last.ended_ms == 0 ? INT64_MAX : now_ms - last.ended_ms;
    const bool is_follower_full =
        atomic_exchange_explicit(&eviction->is_follower_full, false, memory_order_relaxed);

    /* Soon after an eviction of this node, the others are only following that one. */
    if (atomic_exchange_explicit(&eviction->is_suggested, false, memory_order_relaxed) &&
        since_ms >= BACK_TO_BACK_MS) {
        TIDE_CODE_PROBE("memory: a leader follows the eviction of another");
        return true;
    }
    if (now_ms < last.settled_ms)
        return false;
    if (atomic_exchange_explicit(&eviction->is_requested, false, memory_order_relaxed))
        return true;
    /* While all writes are rejected, no push gets far enough to ask for an eviction. */
    return (eviction->full_since_ms != 0 || is_follower_full) && since_ms >= FULL_PAUSE_MS;
}

int64_t tide__eviction_update(struct tide_ingester *ingester)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const int64_t now_ms = tide_clock_mono_ms();
    const bool awaits_series = update_wait(ingester, now_ms);

    note_fullness(ingester, now_ms);
    if (eviction->began_ms == 0)
        ask_leaders_if_due(ingester, now_ms);
    if (eviction->began_ms == 0 && is_due(ingester, now_ms)) {
        eviction->began_ms = now_ms;
        expire_keys(ingester, tide__eviction_times(ingester).ended_ms);
    }
    if (eviction->began_ms == 0 && !awaits_series) {
        replace_keys(eviction, (struct tide_buf){0});
        /* If it is 0 already, saved keys belong to an eviction that is being applied right now. */
        if (atomic_exchange(&eviction->keys_taken_ms, 0) != 0)
            move_saved_keys(eviction, NULL);
    } else if (eviction->keys_taken_ms == 0 ||
               (!awaits_series && now_ms - eviction->keys_taken_ms >= TIDE__ACTIVE_MS)) {
        /* The keys stay while evicted series are awaited. Newer ones would include the series that
         * have taken their memory, and all together would not fit. */
        take_keys(ingester);
        eviction->keys_taken_ms = now_ms;
    }
    return eviction->began_ms;
}

void tide__eviction_passed(struct tide_ingester *ingester, bool has_failed, bool is_partial)
{
    struct eviction *eviction = &ingester->blocks->eviction;
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t took_ms = now_ms - eviction->began_ms;

    if (has_failed && took_ms < RETRY_MS)
        return;
    eviction->began_ms = 0;
    if (has_failed)
        return;
    atomic_store_explicit(&eviction->settled_ms, now_ms + tide_max_i64(took_ms, SETTLE_MS_MIN),
                          memory_order_relaxed);
    atomic_store_explicit(&eviction->is_partial, is_partial, memory_order_relaxed);
    atomic_store_explicit(&eviction->ended_ms, now_ms, memory_order_release);
    tide_metric_add(&evictions, 1);
}
