/* Decides when the old samples of a shard go into blocks, and which. Only the leader does, so it
 * may use its own clock and memory. */
#include "shard/shard_private.h"

#include "tide/base/clock.h"
#include "tide/block/name.h"

#define DAY_MS (INT64_C(24) * 3600 * 1000)

/* A shard with this many old samples is archived soon, one with a tenth of them after some minutes.
 * Fewer wait longer, so that late samples do not make many small blocks. */
#define SAMPLES_DUE 2000000u
#define SOON_MS 300000
/* While old samples still arrive, all of them stay in memory. Otherwise their series would be
 * removed and created again, and many small blocks would have to be merged. The wait ends when
 * their number has changed by less than 1/QUIET_PART in QUIET_MS.
 *
 * It ends earlier for most of them when there are enough for large blocks, or when WAIT_PERCENT of
 * the memory is in use (settled_before()). Enough means that the heads take at least
 * SERIES_BYTES_DUE for each series, which is several times the size of its labels, and the shard's
 * part of BYTES_DUE. From SHORT_PERCENT on, no samples wait. */
#define QUIET_MS 10000
#define QUIET_PART 64u
#define SERIES_BYTES_DUE 1024u
#define BYTES_DUE ((uint64_t)128 << 20)
#define WAIT_PERCENT 50u
/* With churn, series never get that many samples. Whole fortnights then leave as soon as the series
 * that have ended in them take the shard's part of BYTES_DUE. About PROBES series of a tenant are
 * examined, and at most one in PROBE_STEP_MIN. */
#define PROBES 256u
#define PROBE_STEP_MIN 64u
/* From this percentage of memory in use on, samples of any age go into blocks. The limits below say
 * how many samples a shard and a series must have, so that this is worth it: series that are still
 * written come back with their next sample. As soon as new series are refused, it is done in any
 * case, and evicts series (idle.c), but only once in EVICT_MS, which is longer than the usual
 * scrape interval.
 */
#define SHORT_PERCENT 75u
#define SAMPLES_SHORT 200000u
#define SERIES_SAMPLES_SHORT 10u
#define EVICT_MS 20000
/* A seal that nobody works on is ended after this time, as the log counts it. */
#define LEFT_MS 30000

/* The approximate content of a shard's heads. */
struct held {
    bool some;        /* There are samples before a certain time. */
    uint64_t samples; /* Number of samples before that time. */
    uint64_t series;
};

static struct held held_before(struct shard_state *state, int64_t cut_ms)
{
    struct held held = {.some = false};

    pthread_rwlock_rdlock(&state->tenants_lock);
    for (size_t i = 0; i < TENANT_BUCKETS; i++) {
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next) {
            uint64_t here;

            if (tide_head_has_before(tenant->head, cut_ms, &here))
                held.some = true;
            held.samples += here;
            held.series += tide_head_series_count(tenant->head);
        }
    }
    pthread_rwlock_unlock(&state->tenants_lock);
    return held;
}

/* Returns the size of all series and samples, on the heap or mapped. */
static uint64_t bytes_held(struct shard_state *state)
{
    uint64_t bytes = 0;

    pthread_rwlock_rdlock(&state->tenants_lock);
    for (size_t i = 0; i < TENANT_BUCKETS; i++)
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next)
            bytes += tide_head_bytes(tenant->head) + tide_head_mapped_bytes(tenant->head);
    pthread_rwlock_unlock(&state->tenants_lock);
    return bytes;
}

/* Returns the start of the partition of two hours that time_ms is in. */
static int64_t partition_begin(int64_t time_ms)
{
    const int64_t into_ms = time_ms % tide_head_options_default.partition_ms;

    return time_ms - into_ms - (into_ms < 0 ? tide_head_options_default.partition_ms : 0);
}

/* Returns the time before which samples are old enough for blocks. */
static int64_t old_before(const struct shard *shard, int64_t now_ms)
{
    return partition_begin(now_ms - shard->ingester->options.flush_delay_ms);
}

/* Returns whether old samples should be archived now. since_ms: time since that was done last. */
static bool is_due(const struct held *old, int64_t since_ms)
{
    return old->some && (old->samples >= SAMPLES_DUE ||
                         (old->samples >= SAMPLES_DUE / 10 && since_ms >= SOON_MS) ||
                         since_ms >= tide_head_options_default.partition_ms);
}

static uint64_t bytes_due(const struct shard *shard)
{
    const uint32_t shards =
        atomic_load_explicit(&shard->ingester->shard_count, memory_order_relaxed);

    return BYTES_DUE / (shards == 0 ? 1 : shards);
}

/* Returns whether the heads have enough old samples for large blocks. */
static bool are_many(const struct shard *shard, struct shard_state *state, uint64_t series)
{
    const uint64_t bytes = bytes_held(state);

    return bytes / SERIES_BYTES_DUE >= series && bytes >= bytes_due(shard);
}

/* Gets the extents of evenly spaced series of a head, if all their samples are before old_ms.
 * Returns their number, and sets *step to the number of series that each stands for. */
static size_t probe(struct tide_head *head, int64_t old_ms, struct tide_head_extent out[PROBES],
                    uint64_t *step)
{
    const uint64_t end = tide_head_ref_count(head), series = tide_head_series_count(head);
    /* Most earlier references are those of series that have left. */
    const uint64_t refs = end < 2 * series ? end : 2 * series;
    size_t count = 0;

    *step = refs / PROBES < PROBE_STEP_MIN ? PROBE_STEP_MIN : refs / PROBES + 1;
    for (uint64_t back = *step; back <= refs; back += *step) {
        tide_head_extent(head, (uint32_t)(end - back), &out[count]);
        count += out[count].samples > 0 && out[count].last_ms < old_ms;
    }
    return count;
}

/* Returns the start of the fortnight that a backfill has reached in a head, if series that take
 * bytes_min have ended before it. Otherwise returns INT64_MIN. A series has ended if it has been
 * silent for twice as long as it was written. */
static int64_t ended_before(struct tide_head *head, int64_t old_ms, uint64_t bytes_min)
{
    struct tide_head_extent extents[PROBES];
    const uint64_t bytes = tide_head_bytes(head);
    uint64_t step = 0, ended = 0;
    const size_t count = bytes < bytes_min ? 0 : probe(head, old_ms, extents, &step);
    int64_t newest_ms = 0, before_ms;

    for (size_t i = 0; i < count; i++)
        newest_ms = extents[i].last_ms > newest_ms ? extents[i].last_ms : newest_ms;
    before_ms = newest_ms - newest_ms % TIDE_BLOCK_RANGE_MS;
    for (size_t i = 0; i < count; i++) {
        const struct tide_head_extent *e = &extents[i];

        if (e->last_ms < before_ms && (newest_ms - e->last_ms) / 2 > e->last_ms - e->first_ms)
            ended += step;
    }
    return bytes / (tide_head_series_count(head) + UINT64_C(1)) * ended >= bytes_min ? before_ms
                                                                                     : INT64_MIN;
}

int64_t tide__flush_backfill_cut(struct shard_state *state, int64_t old_ms, uint64_t bytes_min)
{
    int64_t before_ms = INT64_MIN;

    pthread_rwlock_rdlock(&state->tenants_lock);
    for (size_t i = 0; i < TENANT_BUCKETS; i++)
        for (struct tenant *t = state->tenants[i]; t != NULL && before_ms == INT64_MIN; t = t->next)
            before_ms = ended_before(t->head, old_ms, bytes_min);
    pthread_rwlock_unlock(&state->tenants_lock);
    return before_ms;
}

/* Returns the number of samples in full chunks before before_ms. Sets *last_ms to the start of the
 * last partition that has some. */
static uint64_t count_full(struct shard_state *state, int64_t before_ms, int64_t *last_ms)
{
    uint64_t samples = 0;

    pthread_rwlock_rdlock(&state->tenants_lock);
    for (size_t i = 0; i < TENANT_BUCKETS; i++) {
        for (struct tenant *tenant = state->tenants[i]; tenant != NULL; tenant = tenant->next) {
            int64_t here_ms = INT64_MIN;

            samples += tide_head_count_full(tenant->head, INT64_MIN, before_ms, &here_ms);
            *last_ms = here_ms > *last_ms ? here_ms : *last_ms;
        }
    }
    pthread_rwlock_unlock(&state->tenants_lock);
    return samples;
}

/* Returns the time before which samples are archived while others still arrive. Imports usually
 * send samples in the order of time, so the newest fortnight, day or partition is probably
 * incomplete, and stays in memory. Returns old_ms if most samples would stay. */
static int64_t settled_before(struct shard_state *state, int64_t old_ms)
{
    const int64_t lengths_ms[] = {TIDE_BLOCK_RANGE_MS, DAY_MS,
                                  tide_head_options_default.partition_ms};
    int64_t last_ms = INT64_MIN, ignored_ms = INT64_MIN;
    const uint64_t all = count_full(state, old_ms, &last_ms);

    for (size_t i = 0; last_ms >= 0 && i < sizeof(lengths_ms) / sizeof(lengths_ms[0]); i++) {
        const int64_t before_ms = last_ms - last_ms % lengths_ms[i];

        if (count_full(state, before_ms, &ignored_ms) > all / 2)
            return before_ms;
    }
    return old_ms;
}

bool tide__flush_waits(struct due_wait *wait, uint64_t samples, int64_t mono_ms)
{
    const uint64_t change =
        wait->samples > samples ? wait->samples - samples : samples - wait->samples;

    if (change > samples / QUIET_PART)
        *wait = (struct due_wait){samples, mono_ms};
    return mono_ms - wait->changed_ms < QUIET_MS;
}

/* Ages are measured from the time of the log, so a clock that is wrong for a moment does not make
 * samples old. */
static int64_t due_before(struct shard *shard, struct shard_state *state, bool *soon, bool *evicts)
{
    const struct tide_ingester_options *options = &shard->ingester->options;
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t published_ms = atomic_load_explicit(&state->published_ms, memory_order_relaxed);
    const uint32_t used = options->memory_percent == NULL ? 0 : options->memory_percent();
    struct held held;
    int64_t old_ms;

    *soon = used >= WAIT_PERCENT;
    *evicts = false;
    if (now_ms == INT64_MIN || published_ms == INT64_MIN)
        return INT64_MIN;
    old_ms = old_before(shard, now_ms);
    held = held_before(state, old_ms);
    /* If the time was set back since then, the last archiving counts as very long ago. */
    if (is_due(&held, published_ms <= now_ms ? now_ms - published_ms : INT64_MAX)) {
        *soon = true;
        if (used >= SHORT_PERCENT ||
            !tide__flush_waits(&shard->due_wait, held.samples, tide_clock_mono_ms()))
            return old_ms;
        if (used >= WAIT_PERCENT || are_many(shard, state, held.series))
            return settled_before(state, old_ms);
        return tide__flush_backfill_cut(state, old_ms, bytes_due(shard));
    }
    if (used < SHORT_PERCENT)
        return INT64_MIN;
    held = held_before(state, INT64_MAX);
    if (held.samples < SAMPLES_SHORT || held.samples / SERIES_SAMPLES_SHORT < held.series) {
        *evicts =
            used >= TIDE__MEMORY_REFUSES_PERCENT && held.series > 0 &&
            (shard->archived_ms == 0 || tide_clock_mono_ms() >= shard->archived_ms + EVICT_MS);
        return *evicts ? INT64_MAX : INT64_MIN;
    }
    return held_before(state, partition_begin(now_ms)).samples >= held.samples / 2
               ? partition_begin(now_ms)
               : INT64_MAX;
}

bool tide__seal_is_abandoned(struct shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    bool sealed;

    pthread_rwlock_rdlock(&state->tenants_lock);
    sealed = state->blocks.coming != 0 && now_ms != INT64_MIN;
    pthread_rwlock_unlock(&state->tenants_lock);
    tide__state_unref(state);
    if (!sealed || shard->sealed_ms == 0 || now_ms < shard->sealed_ms)
        shard->sealed_ms = sealed ? now_ms : 0;
    return sealed && now_ms - shard->sealed_ms >= LEFT_MS;
}

bool tide__flush_is_near(struct shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    struct tide_objects *objects = shard->ingester->options.objects;
    const bool many = objects != NULL && tide_objects_is_configured(objects) &&
                      now_ms != INT64_MIN &&
                      held_before(state, old_before(shard, now_ms)).samples >= SAMPLES_DUE / 10;

    tide__state_unref(state);
    return many;
}

int64_t tide__flush_cut(struct shard *shard, bool *soon, bool *evicts)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t cut_ms = due_before(shard, state, soon, evicts);

    tide__state_unref(state);
    return cut_ms;
}
