/* Decides when the heads of a shard are flushed, and up to which time. Only the leader does, so it
 * may use its own clock and memory. */
#include "blocks_state_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/signal/block_name.h"

#define DAY_MS (INT64_C(24) * 3600 * 1000)

/* While old samples still arrive, all of them stay in memory. Otherwise their series would be
 * removed and created again, and many small blocks would have to be compacted. The wait ends when
 * their number has changed by less than 1/QUIET_PART in tide_knobs.flush_quiet_ms.
 *
 * It ends earlier for most of them when there are enough for large blocks, or when the memory
 * pressure is moderate (settled_before()). Enough means that the heads take at least
 * tide_knobs.flush_due_series_bytes for each series, which is several times the size of its labels,
 * and the shard's part of tide_knobs.flush_due_bytes. Under high pressure, no samples wait. */
#define QUIET_PART 64u
/* With churn, series never get that many samples. Whole block ranges then leave as soon as the
 * series that have ended in them take the shard's part of tide_knobs.flush_due_bytes. */
/* Under high memory pressure, samples of any age go into blocks once the series have so many on
 * average. Fewer would free little, because the active series stay. */
#define SERIES_SAMPLES_SHORT 10u
/* An HA replica that is silent for longer is taken to be away. Until then a flush under pressure
 * waits for it, so this bounds the samples and the ended series that stay in memory. */
#define AWAITED_MS_MAX (INT64_C(10) * 60 * 1000)
/* An abandoned seal is ended after this time, by the time of the Raft log. */
#define LEFT_MS 30000

/* The approximate content of a shard's heads. */
struct held {
    bool some;        /* There are samples before a certain time. */
    uint64_t samples; /* Number of samples before that time. */
    uint64_t series;
    uint64_t bytes; /* On the heap or mapped. */
};

static struct held held_before(struct shard_state *state, const struct tide_signal *signal,
                               int64_t cut_ms)
{
    const struct head_totals totals = tide__state_head_totals(state, signal->id);
    struct held held = {.series = totals.series, .bytes = totals.bytes + totals.mapped_bytes};

    held.some = tide__state_count_before(state, signal->id, cut_ms, &held.samples);
    return held;
}

/* Returns the start of the partition of two hours that time_ms is in. */
static int64_t partition_begin(const struct tide_signal *signal, int64_t time_ms)
{
    const int64_t into_ms = time_ms % signal->partition_ms;

    return time_ms - into_ms - (into_ms < 0 ? signal->partition_ms : 0);
}

/* Returns the time before which samples are old enough for blocks. */
static int64_t old_before(const struct tide_shard *shard, const struct tide_signal *signal,
                          int64_t now_ms)
{
    return partition_begin(signal, now_ms - shard->ingester->options.flush_delay_ms);
}

int64_t tide__flush_active_since(const struct tide_shard *shard, struct shard_state *state,
                                 const struct tide_signal *signal)
{
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);

    return old_before(shard, signal, now_ms == INT64_MIN ? tide_clock_wall_ms() : now_ms);
}

int64_t tide__flush_awaits_since(const struct tide_shard *shard, struct shard_state *state)
{
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);

    if (tide__eviction_is_stuck(shard->ingester)) /* The replica could never catch up. */
        return 0;
    return now_ms == INT64_MIN ? 0 : now_ms - AWAITED_MS_MAX;
}

void tide__flush_note_open(const struct flush_job *job)
{
    struct shard_state *state = tide__shard_state(job->shard);
    const bool is_open = tide__state_summary(state).has_open_choices;

    job->shard->blocks_part->flushes[job->signal->id].open_samples =
        is_open ? held_before(state, job->signal, job->cut_ms).samples : 0;
    tide__state_unref(state);
}

/* Returns whether old samples should be flushed now. since_ms: time since that was done last. */
static bool is_due(const struct tide_signal *signal, const struct held *old, int64_t since_ms)
{
    return old->some && (old->samples >= tide_knobs.flush_due_samples ||
                         (old->samples >= tide_knobs.flush_due_samples / 10 &&
                          since_ms >= tide_knobs.flush_soon_ms) ||
                         since_ms >= signal->partition_ms);
}

static uint64_t bytes_due(const struct tide_shard *shard)
{
    const uint32_t shards =
        atomic_load_explicit(&shard->ingester->local_count, memory_order_relaxed);

    return tide_knobs.flush_due_bytes / (shards == 0 ? 1 : shards);
}

/* Returns whether the heads have enough old samples for large blocks. */
static bool are_many(const struct tide_shard *shard, const struct held *held)
{
    return held->bytes / tide_knobs.flush_due_series_bytes >= held->series &&
           held->bytes >= bytes_due(shard);
}

/* Returns the time before which samples are flushed while others still arrive. Imports usually
 * send samples in the order of time, so the newest block range, day or partition is probably
 * incomplete, and stays in memory. Returns old_ms if most samples would stay. */
static int64_t settled_before(struct shard_state *state, const struct tide_signal *signal,
                              int64_t old_ms)
{
    const int64_t lengths_ms[] = {TIDE_BLOCK_RANGE_MS, DAY_MS, signal->partition_ms};
    int64_t last_ms = INT64_MIN, ignored_ms = INT64_MIN;
    const uint64_t all = tide__state_count_full(state, signal->id, old_ms, &last_ms);

    for (size_t i = 0; last_ms >= 0 && i < sizeof(lengths_ms) / sizeof(lengths_ms[0]); i++) {
        const int64_t before_ms = last_ms - last_ms % lengths_ms[i];

        if (tide__state_count_full(state, signal->id, before_ms, &ignored_ms) > all / 2)
            return before_ms;
    }
    return old_ms;
}

bool tide__flush_waits(struct flush_wait *wait, uint64_t samples, int64_t mono_ms)
{
    const uint64_t change =
        wait->samples > samples ? wait->samples - samples : samples - wait->samples;

    if (change > samples / QUIET_PART)
        *wait = (struct flush_wait){samples, mono_ms};
    return mono_ms - wait->changed_ms < tide_knobs.flush_quiet_ms;
}

/* Plans a flush of recent samples under high memory pressure. */
static void plan_under_pressure(struct flush_job *job, struct shard_state *state, int64_t now_ms)
{
    const struct tide_signal *signal = job->signal;
    const struct held held = held_before(state, signal, INT64_MAX);
    const int64_t partition_ms = partition_begin(signal, now_ms);
    /* Another flush would leave them again, so they must not cause one. */
    const uint64_t open_samples = job->shard->blocks_part->flushes[signal->id].open_samples;
    const uint64_t samples = held.samples - tide_min_u64(held.samples, open_samples);

    job->awaits_since_ms = tide__flush_awaits_since(job->shard, state);
    if (samples >= tide_knobs.flush_pressure_samples_min &&
        samples / SERIES_SAMPLES_SHORT >= held.series) {
        const bool is_mostly_older =
            open_samples == 0 &&
            held_before(state, signal, partition_ms).samples >= held.samples / 2;

        job->cut_ms = is_mostly_older ? partition_ms : INT64_MAX;
    }
}

/* Returns the time before which samples are flushed, given that `old` are old enough. */
static int64_t cut_of_old(struct tide_shard *shard, struct shard_state *state,
                          const struct tide_signal *signal, const struct held *old, int64_t old_ms)
{
    const enum tide_memory_pressure pressure = tide__memory(shard->ingester).pressure;
    struct flush_wait *wait = &shard->blocks_part->flushes[signal->id].wait;

    if (pressure >= TIDE_PRESSURE_HIGH ||
        !tide__flush_waits(wait, old->samples, tide_clock_mono_ms()))
        return old_ms;
    if (pressure >= TIDE_PRESSURE_MODERATE || are_many(shard, old)) {
        TIDE_CODE_PROBE("flush: a backfill is flushed while it goes on");
        return settled_before(state, signal, old_ms);
    }
    return tide__state_ended_before(state, signal->id, old_ms, bytes_due(shard));
}

/* Ages are measured from the time of the Raft log, so a clock that is briefly wrong does not make
 * samples old. */
static bool plan(struct flush_job *job, struct shard_state *state)
{
    struct tide_shard *shard = job->shard;
    const struct tide_signal *signal = job->signal;
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t published_ms =
        atomic_load_explicit(&state->published_ms[signal->id], memory_order_relaxed);
    const enum tide_memory_pressure pressure = tide__memory(shard->ingester).pressure;
    struct held old;
    int64_t old_ms;

    if (now_ms == INT64_MIN || published_ms == INT64_MIN)
        return pressure >= TIDE_PRESSURE_MODERATE;
    if (pressure >= TIDE_PRESSURE_HIGH)
        job->live_since_ms = tide__live_since(shard, state);
    old_ms = old_before(shard, signal, now_ms);
    old = held_before(state, signal, old_ms);
    /* If the time was set back since then, the last flushing counts as very long ago. */
    if (is_due(signal, &old, published_ms <= now_ms ? now_ms - published_ms : INT64_MAX)) {
        TIDE_CODE_PROBE("flush: old samples are due");
        job->cut_ms = cut_of_old(shard, state, signal, &old, old_ms);
        return true;
    }
    if (pressure >= TIDE_PRESSURE_HIGH)
        plan_under_pressure(job, state, now_ms);
    return pressure >= TIDE_PRESSURE_MODERATE;
}

struct archive_facts {
    enum tide_signal_id signal;
    uint64_t whole_index, purged_index;
    bool can_cover; /* The shard has an archive, and its flushes count. */
};

static void read_archive_facts(void *context, const struct shard_state *state)
{
    struct archive_facts *facts = context;

    facts->whole_index = state->archive.coverage.of[facts->signal].whole_index;
    facts->purged_index = state->archive.coverage.purged_index;
    facts->can_cover = state->marked.archive_floor != 0 && state->archive.replay == 0;
}

/* Returns the cut of a flush that the WAL archive needs, or INT64_MIN. Only a flush lets segments
 * go, but none is due if their items have been deleted, or have expired in the heads. */
static int64_t cut_for_archive(struct tide_shard *shard, struct shard_state *state,
                               const struct tide_signal *signal)
{
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const int64_t published_ms =
        atomic_load_explicit(&state->published_ms[signal->id], memory_order_relaxed);
    struct archive_facts facts = {.signal = signal->id};
    struct backlog backlog;

    tide__state_read(state, read_archive_facts, &facts);
    if (!facts.can_cover || now_ms == INT64_MIN || tide__store_is_private(shard->ingester))
        return INT64_MIN;
    /* Empty heads are flushed, too. Otherwise their next write would cause the purge's flush. */
    if (facts.whole_index < facts.purged_index)
        return INT64_MAX;
    tide__backlog_copy(state, signal->id, false, &backlog);
    if (backlog.pushed_index <= facts.whole_index)
        return INT64_MIN;
    if (published_ms != INT64_MIN && now_ms - published_ms < 2 * signal->partition_ms)
        return INT64_MIN;
    if (tide__state_head_totals(state, signal->id).heads_with_items == 0)
        return INT64_MAX;
    /* Old items have their own policy, which may be waiting for the end of a backfill. */
    if (tide__is_bulk(signal) || held_before(state, signal, old_before(shard, signal, now_ms)).some)
        return INT64_MIN;
    return old_before(shard, signal, now_ms);
}

bool tide__flush_plan_for_archive(struct flush_job *job)
{
    struct shard_state *state = tide__shard_state(job->shard);

    job->cut_ms = tide__history_is_blocked(job->shard->ingester, job->shard->id)
                      ? INT64_MIN
                      : cut_for_archive(job->shard, state, job->signal);
    if (job->cut_ms == INT64_MAX)
        job->active_since_ms = tide__flush_active_since(job->shard, state, job->signal);
    tide__state_unref(state);
    if (job->cut_ms != INT64_MIN)
        TIDE_CODE_PROBE("archive: a flush is made for it");
    return job->cut_ms != INT64_MIN;
}

bool tide__seal_is_abandoned(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    const bool sealed = tide__state_summary(state).is_sealed && now_ms != INT64_MIN;

    tide__state_unref(state);
    if (!sealed || shard->blocks_part->sealed_ms == 0 || now_ms < shard->blocks_part->sealed_ms)
        shard->blocks_part->sealed_ms = sealed ? now_ms : 0;
    return sealed && now_ms - shard->blocks_part->sealed_ms >= LEFT_MS;
}

bool tide__flush_is_near(struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const int64_t now_ms = atomic_load_explicit(&state->now_ms, memory_order_relaxed);
    struct tide_objects *objects = shard->ingester->options.objects;
    const bool flushes =
        objects != NULL && tide_objects_is_configured(objects) && now_ms != INT64_MIN;
    bool many = false;

    for (uint32_t id = 0; flushes && !many && id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(shard->ingester, id);

        many = signal != NULL && !tide__is_bulk(signal) &&
               held_before(state, signal, old_before(shard, signal, now_ms)).samples >=
                   tide_knobs.flush_due_samples / 10;
    }

    tide__state_unref(state);
    return many;
}

bool tide__flush_plan(struct flush_job *job)
{
    struct shard_state *state = tide__shard_state(job->shard);
    bool is_soon;

    job->cut_ms = INT64_MIN;
    is_soon = plan(job, state);
    tide__state_unref(state);
    return is_soon;
}
