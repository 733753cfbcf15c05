/* Decides which segment is replayed next, and tells the shards how far they are.
 *
 * A writer replays what one listing has, and is then done. A reader lists again and again.
 *
 * The newest items come first, because they show the accident, and alerts need them: the tails of
 * the recent periods, and then the rest of these. The other periods follow from the oldest on. That
 * order matters only for items that replace others, so if there were any, the newest periods are
 * replayed once more at the end. */
#include "archive_parts_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/idle.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/rfc3339.h"
#include "tide/object/migration.h"

#define POLL_MS 250
#define TURN_MS 1000
#define RETRY_MS_MIN 50
#define RETRY_MS_MAX 10000
/* Leaders change and flushes run, so a few failures in a row are not worth a warning. */
#define QUIET_FAILURES 6u
/* How often a reader lists the archive. */
#define LISTING_MS 10000
/* The periods that end within this time of the newest one come first. */
#define RECENT_MS 600000
/* A reader keeps the dictionaries of a period for so long after its last segment. */
#define DICTIONARY_IDLE_MS 120000
/* At critical pressure, flushes get this time. The replay may then take another part in so many of
 * the reserve for series. */
#define MEMORY_WAIT_MS 10000
#define OVERDRAFT_RESERVE_PART 4u

TIDE_GAUGE(replaying, "tide_ingester_archive_replaying_shards", "",
           "Shards that this ingester leads, and that still lack data of the WAL archive. Queries "
           "of its times get a warning.");
TIDE_COUNTER(lost, "tide_ingester_archive_segments_lost_total", "",
             "Segments of the WAL archive that a replay has found missing or damaged.");

/* What the targets that have ended say together. */
struct outcome {
    uint32_t shards, unknown_shards; /* The latter have no recovery point. */
    int64_t complete_ms;
    uint64_t lost_segments;
    bool has_spans;
};

struct replayer {
    struct tide_ingester *ingester;
    struct target *targets[TIDE_SHARDS_MAX]; /* By shard. */
    struct target *active[TIDE_SHARDS_MAX];  /* Those of this turn. */
    uint8_t signals[TIDE_SHARDS_MAX];        /* See struct segment_replay. */
    size_t count;

    struct archive_listing listing;
    int64_t listing_ms;      /* When the next one is due, by tide_clock_mono_ms(). */
    uint64_t generation;     /* That of the stores, when it was listed. */
    uint64_t listed_check;   /* The last idle check for which it has listed. */
    struct tide_map periods; /* struct replayed_period */
    uint32_t failures;       /* Consecutive ones. */
    struct outcome outcome;

    int64_t waits_until_ms; /* The end of its wait for memory. 0: it does not wait. */
    uint64_t allowed_bytes; /* At critical pressure, it goes on below this much pinned memory. */
};

struct replayer *tide__replayer_new(struct tide_ingester *ingester)
{
    struct replayer *replayer = tide_mem_new(sizeof(*replayer));

    if (replayer != NULL)
        replayer->ingester = ingester;
    return replayer;
}

static void period_free(void *context)
{
    struct replayed_period *period = context;

    tide__dictionaries_clear(&period->dictionaries);
    tide_mem_free(period);
}

void tide__replayer_free(struct replayer *replayer)
{
    if (replayer == NULL)
        return;
    for (uint32_t id = 0; id < TIDE_SHARDS_MAX; id++)
        tide__target_free(replayer->targets[id]);
    tide_map_clear(&replayer->periods, period_free);
    tide__listing_deinit(&replayer->listing);
    tide_mem_free(replayer);
}

/* ---- Targets ---- */

static bool awaits_split(struct tide_ingester *ingester, uint32_t id,
                         const struct shard_state *state)
{
    const struct tide_routing routing = tide_ingester_routing(ingester);

    return id < routing.shard_count && tide_routing_range(&routing, id).last < state->range.last;
}

/* Returns whether a shard that this node leads should replay now. */
static bool is_target(struct tide_ingester *ingester, uint32_t id, struct shard_state *state)
{
    const struct state_summary summary = tide__state_summary(state);
    enum writer_role role;

    if (atomic_load(&state->is_attaching) || tide__state_is_retired(state))
        return false;
    if (tide__stores_are_read_only(ingester))
        return true;
    if (summary.replay == 0 && !summary.awaits_listing)
        return false;
    /* A survivor of a quorum loss first has to adopt the tombstones that it has missed. It cannot
     * before it has repeated a split that the cluster has. */
    role = tide__history_role(ingester, id);
    return role != WRITER_UNKNOWN && !(role == WRITER_BEHIND && awaits_split(ingester, id, state));
}

/* Returns the target of a shard, or NULL if there is no memory. */
static struct target *target_of(struct replayer *replayer, uint32_t id, struct shard_state *state)
{
    const struct state_summary summary = tide__state_summary(state);
    const bool is_reader = tide__stores_are_read_only(replayer->ingester);
    struct target *target = replayer->targets[id];

    if (target != NULL && target->incarnation == summary.incarnation &&
        target->replay == summary.replay && target->is_reader == is_reader)
        return target;
    tide__target_free(target);
    target = replayer->targets[id] = tide_mem_new(sizeof(*target));
    if (target == NULL)
        return NULL;
    target->shard = id;
    target->incarnation = summary.incarnation;
    target->replay = summary.replay;
    target->is_reader = is_reader;
    /* The last listing may lack its segments, and the dictionaries lack its definitions. */
    replayer->listing_ms = 0;
    tide_map_clear(&replayer->periods, period_free);
    return target;
}

static enum tide_err find_targets(struct replayer *replayer)
{
    struct tide_ingester *ingester = replayer->ingester;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(replayer->count == 0); /* The last turn has released its states. */
    for (uint32_t id = 0; err == TIDE_OK && id < ingester->shard_count; id++) {
        struct shard_state *state = tide__history_led_state(ingester, id);
        struct target *target = NULL;

        if (state != NULL && is_target(ingester, id, state)) {
            target = target_of(replayer, id, state);
            err = target == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
        } else { /* The dictionaries will lack its definitions, so it must begin again. */
            tide__target_free(replayer->targets[id]);
            replayer->targets[id] = NULL;
        }
        if (target == NULL) {
            tide__state_unref(state);
            continue;
        }
        replayer->active[replayer->count++] = target;
        err = tide__target_begin_turn(target, state);
    }
    return err;
}

/* ---- The listing ---- */

static bool is_recent(const struct archive_listing *listing, const struct period *period)
{
    return period->summary != NULL &&
           period->summary->taken_ms >=
               tide_max_i64(tide__listing_newest_ms(listing), 0) - RECENT_MS;
}

static void find_tails(struct archive_listing *listing)
{
    int64_t newest_ms = 0;

    for (size_t i = 0; i < listing->count; i++)
        if (is_recent(listing, &listing->periods[i]))
            newest_ms =
                tide_max_i64(newest_ms, tide__summary_newest_ms(listing->periods[i].summary));
    /* One sender whose clock is ahead must not leave the others out. */
    newest_ms = tide_min_i64(newest_ms, tide_max_i64(tide__listing_newest_ms(listing), 0));
    for (size_t i = 0; i < listing->count; i++)
        if (is_recent(listing, &listing->periods[i]))
            tide__period_find_tail(listing, &listing->periods[i],
                                   newest_ms - tide_knobs.archive_tail_ms);
}

static enum tide_err update_listing(struct replayer *replayer, struct tide_diag *diag)
{
    const uint64_t generation = tide_objects_generation(replayer->ingester->options.objects);
    struct tide_objects *store = tide__replay_store(replayer->ingester);
    const bool is_reader = replayer->active[0]->is_reader;
    const int64_t start_ms = tide_clock_mono_ms();
    enum tide_err err;

    if (start_ms < replayer->listing_ms && generation == replayer->generation &&
        (!is_reader || tide_idle_check() <= replayer->listed_check))
        return TIDE_OK;
    replayer->generation = generation;
    if (store == NULL)
        tide__listing_deinit(&replayer->listing);
    err = store == NULL ? TIDE_OK : tide__listing_update(&replayer->listing, store, diag);
    if (err == TIDE_OK)
        err = tide__listing_summarize(&replayer->listing, diag);
    if (err == TIDE_OK && !is_reader) /* A reader would read those headers for each listing. */
        find_tails(&replayer->listing);
    if (err != TIDE_OK) {
        replayer->listing_ms = 0;
        return err;
    }
    replayer->listing_ms = is_reader ? start_ms + LISTING_MS : INT64_MAX;
    replayer->listed_check = tide_max_u64(replayer->listed_check, tide_idle_check());
    for (size_t i = 0; i < replayer->count; i++)
        tide__target_forget_unlisted(replayer->active[i], &replayer->listing);
    return TIDE_OK;
}

/* ---- Choosing ---- */

/* Returns whether the replay waits for flushes to free memory. That must end, because its own
 * dictionaries may fill the memory, and only the end of their period frees them. What does not fit
 * is spilled. A reader never flushes, so it would only grow. */
static bool waits_for_memory(struct replayer *replayer)
{
    const struct tide_memory_decision memory = tide__memory(replayer->ingester);

    if (memory.pressure < TIDE_PRESSURE_CRITICAL)
        replayer->allowed_bytes = 0;
    if (memory.pressure < TIDE_PRESSURE_CRITICAL || memory.pinned_bytes < replayer->allowed_bytes) {
        replayer->waits_until_ms = 0;
        return false;
    }
    if (replayer->waits_until_ms == 0)
        replayer->waits_until_ms = tide_clock_mono_ms() + MEMORY_WAIT_MS;
    if (replayer->active[0]->is_reader || tide_clock_mono_ms() < replayer->waits_until_ms)
        return true;
    tide_log(TIDE_LOG_WARN, "ingester",
             "the replay of the WAL archive lacks memory, and goes on slowly", "pinned_bytes=%llu",
             (unsigned long long)memory.pinned_bytes);
    replayer->waits_until_ms = 0;
    replayer->allowed_bytes =
        memory.pinned_bytes + memory.series_reserve_bytes / OVERDRAFT_RESERVE_PART;
    return false;
}

/* Returns the signals whose heads have room for more. Flushes make room for the others. */
static uint8_t signals_with_room(struct replayer *replayer)
{
    const struct tide_ingester *ingester = replayer->ingester;
    uint8_t signals = TIDE__ALL_SIGNALS;

    if (waits_for_memory(replayer))
        return 0;
    for (enum tide_signal_id id = 0; id < TIDE_SIGNALS; id++) {
        const struct tide_signal *signal = tide__signal(ingester, id);
        const uint64_t bytes_max = ingester->options.bulk[id].memory_bytes_max;

        /* Flushes begin at half of the share, and the last quarter is left to new pushes. */
        if (signal != NULL && tide__is_bulk(signal) && bytes_max > 0 &&
            signal->bulk->bulk_bytes(ingester->contexts[id]) > bytes_max / 4 * 3)
            signals &= (uint8_t) ~(1u << id);
    }
    return signals;
}

/* Returns those of some signals that a target still has to get from a period. */
static uint8_t lacking(const struct target *target, const struct period *period, uint8_t signals)
{
    signals &= tide__target_signals(target, period, NULL);
    return signals == 0 || atomic_load(&target->push_err) != TIDE_OK
               ? 0
               : tide__target_lacks_period(target, period, signals);
}

static bool is_pending(const struct replayer *replayer, const struct period *period,
                       uint8_t signals, bool only_first_time)
{
    for (size_t i = 0; i < replayer->count; i++) {
        const struct target *target = replayer->active[i];
        const struct progress *progress = tide_map_get(&target->periods, TIDE_MAP_KEY(period->id));

        if ((!only_first_time || progress == NULL || !progress->was_ahead) &&
            lacking(target, period, signals) != 0)
            return true;
    }
    return false;
}

/* What is replayed next. */
struct choice {
    const struct period *period; /* NULL: nothing. */
    uint32_t first_number;       /* Earlier segments give only their definitions. */
};

static struct choice choose(const struct replayer *replayer, uint8_t signals)
{
    const struct archive_listing *listing = &replayer->listing;

    for (size_t i = listing->count; i-- > 0;) {
        const struct period *period = &listing->periods[i], tail = tide__period_tail(period);

        if (is_recent(listing, period) && is_pending(replayer, &tail, signals, true))
            return (struct choice){period, period->older == NULL ? 0 : tail.segments->number};
    }
    for (size_t i = listing->count; i-- > 0;) {
        const struct period *period = &listing->periods[i];

        if (is_recent(listing, period) && is_pending(replayer, period, signals, true))
            return (struct choice){period, 0};
    }
    for (size_t i = 0; i < listing->count; i++)
        if (is_pending(replayer, &listing->periods[i], signals, false))
            return (struct choice){&listing->periods[i], 0};
    return (struct choice){NULL, 0};
}

/* Notes for each target whether it gets segments before earlier ones. */
static enum tide_err note_order(struct replayer *replayer, struct choice choice)
{
    const struct period *period = choice.period;

    for (size_t i = 0; i < replayer->count; i++) {
        struct target *target = replayer->active[i];
        struct progress *progress = tide__target_progress(target, period->id);

        if (progress == NULL)
            return TIDE_ERR_NO_MEMORY;
        progress->is_ahead |= choice.first_number > 0 && !progress->was_ahead;
        for (const struct period *earlier = replayer->listing.periods;
             !progress->is_ahead && !progress->was_ahead && earlier < period; earlier++)
            progress->is_ahead = lacking(target, earlier, TIDE__ALL_SIGNALS) != 0;
    }
    return TIDE_OK;
}

/* ---- Replaying ---- */

static void log_hole(void *context, const struct hole *hole)
{
    struct replayer *replayer = context;
    char name[TIDE__SEGMENT_NAME_BYTES], from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];

    TIDE_CODE_PROBE("archive: a segment is missing");
    replayer->outcome.lost_segments += hole->count;
    tide_metric_add(&lost, hole->count);
    tide_log(TIDE_LOG_ERROR, "ingester",
             "segments of the WAL archive are missing; writes of their seconds may be lost",
             "first=%s count=%u from=%s to=%s", tide__segment_name(&hole->first, name), hole->count,
             tide_rfc3339_write(hole->from_ms, 1000, 0, from),
             tide_rfc3339_write(hole->to_ms, 1000, 0, to));
}

/* Returns NULL if there is no memory. */
static struct replayed_period *open_period(struct replayer *replayer, const struct period *period)
{
    struct replayed_period *open = tide_map_get(&replayer->periods, TIDE_MAP_KEY(period->id));

    if (open != NULL)
        return open;
    open = tide_map_add(&replayer->periods, TIDE_MAP_KEY(period->id), sizeof(*open));
    if (open == NULL)
        return NULL;
    if (!replayer->active[0]->is_reader) /* A reader's segments may still be on their way. */
        tide__period_each_hole(&replayer->listing, period, log_hole, replayer);
    return open;
}

/* Makes a target replay the segments again whose definitions may have arrived only now. */
static enum tide_err note_definitions(struct target *target, const struct segment_replay *replay)
{
    const struct segment *segment = replay->segment;
    struct progress *progress = tide__target_progress(target, segment->period);

    if (progress == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!replay->period->is_defined[segment->number] &&
        progress->first_undefined > segment->number) {
        TIDE_CODE_PROBE("archive: definitions arrive after their records");
        tide__target_repeat(target, segment->period, progress->first_undefined);
        progress->first_undefined = 0;
    }
    if (replay->undefined_items > 0 && progress->first_undefined == 0)
        progress->first_undefined = segment->number;
    return TIDE_OK;
}

/* Notes what a segment has brought. */
static enum tide_err note_segment(struct replayer *replayer, const struct segment_replay *replay)
{
    const struct segment *segment = replay->segment;
    struct replayed_period *open = replay->period;
    char name[TIDE__SEGMENT_NAME_BYTES];
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(segment->number < TIDE__PERIOD_SEGMENTS_MAX);
    for (size_t i = 0; err == TIDE_OK && i < replayer->count; i++)
        err = note_definitions(replayer->active[i], replay);
    open->is_defined[segment->number] = true;
    if (replay->undefined_items > 0 && !open->lacks_definitions)
        tide_log(replayer->active[0]->is_reader ? TIDE_LOG_WARN : TIDE_LOG_ERROR, "ingester",
                 "the WAL archive lacks the labels of some series, which lose their samples from "
                 "this segment to the end of its period",
                 "segment=%s", tide__segment_name(segment, name));
    open->lacks_definitions = open->lacks_definitions || replay->undefined_items > 0;
    if (replay->is_damaged && !open->is_damaged[segment->number]) {
        open->is_damaged[segment->number] = true;
        tide__period_note_loss(tide__listing_find(&replayer->listing, segment->period),
                               segment->number);
        replayer->outcome.lost_segments++;
        tide_metric_add(&lost, 1);
    }
    for (size_t i = 0; err == TIDE_OK && i < replayer->count; i++)
        if (atomic_load(&replayer->active[i]->push_err) == TIDE_OK)
            err = tide__target_note_done(replayer->active[i], segment, replay->signals[i]);
    return err;
}

/* Sets replayer->signals for a segment. Returns whether any target gets some. */
static bool choose_signals(struct replayer *replayer, const struct segment *segment,
                           uint32_t first_number, const uint8_t *of_period)
{
    const uint8_t of_segment = segment->number < first_number ? 0 : TIDE__ALL_SIGNALS;
    bool has_some = false;

    for (size_t i = 0; i < replayer->count; i++) {
        replayer->signals[i] =
            tide__target_lacks_segment(replayer->active[i], segment, of_period[i] & of_segment);
        has_some = has_some || replayer->signals[i] != 0;
    }
    return has_some;
}

/* Replays the first segment of a period that has something new: records or definitions. */
static enum tide_err replay_next(struct replayer *replayer, struct choice choice, uint8_t signals,
                                 struct tide_diag *diag)
{
    const struct period *period = choice.period;
    struct segment_replay replay = {.ingester = replayer->ingester,
                                    .store = replayer->listing.store,
                                    .generation = replayer->generation,
                                    .segment = period->segments,
                                    .period = open_period(replayer, period),
                                    .targets = replayer->active,
                                    .signals = replayer->signals,
                                    .target_count = replayer->count};
    uint8_t of_period[TIDE_SHARDS_MAX];
    enum tide_err err = replay.period == NULL ? TIDE_ERR_NO_MEMORY : note_order(replayer, choice);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < replayer->count; i++)
        of_period[i] = lacking(replayer->active[i], period, signals);
    while (!choose_signals(replayer, replay.segment, choice.first_number, of_period) &&
           replay.period->is_defined[replay.segment->number]) {
        replay.segment++;
        TIDE_ASSERT(replay.segment < period->segments + period->count); /* The period is pending. */
    }
    replay.period->used_ms = tide_clock_mono_ms();
    err = tide__replay_segment(&replay, diag);
    return err == TIDE_OK ? note_segment(replayer, &replay) : err;
}

/* Frees the dictionaries that are not needed soon. They have the labels of all series. */
static void close_periods(struct replayer *replayer)
{
    TIDE_MAP_EACH (struct replayed_period, open, &replayer->periods) {
        const struct period *period;
        struct period_id id;

        memcpy(&id, open->node.key.ptr, sizeof(id));
        period = replayer->count == 0 ? NULL : tide__listing_find(&replayer->listing, id);
        if (period != NULL && is_pending(replayer, period, TIDE__ALL_SIGNALS, false))
            continue;
        /* A reader gets further segments of a period that its writer has not ended. */
        if (period != NULL && replayer->active[0]->is_reader &&
            !tide__period_has_ended(&replayer->listing, period) &&
            tide_clock_mono_ms() - open->used_ms < DICTIONARY_IDLE_MS)
            continue;
        tide_map_remove(&replayer->periods, &open->node);
        period_free(open);
    }
}

/* ---- Progress ---- */

/* Gets the times that a target lacks. Returns whether it lacks anything. */
static bool find_incomplete(const struct replayer *replayer, const struct target *target,
                            struct time_range out[TIDE_SIGNALS])
{
    bool lacks_some = false;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        out[signal] = TIDE__TIMES_NONE;
    for (size_t i = 0; i < replayer->listing.count; i++) {
        const struct period *period = &replayer->listing.periods[i];
        const struct period tail = tide__period_tail(period);
        struct time_range whole[TIDE_SIGNALS], older[TIDE_SIGNALS];
        const uint8_t signals =
            tide__target_lacks_period(target, period, tide__target_signals(target, period, whole));
        const uint8_t in_tail = tide__target_lacks_period(target, &tail, signals);

        lacks_some = lacks_some || signals != 0;
        (void)tide__target_signals(target, period->older == NULL ? period : period->older, older);
        for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
            const struct time_range *times = (in_tail >> signal & 1) != 0 ? whole : older;

            if ((signals >> signal & 1) == 0)
                continue;
            out[signal].min_ms = tide_min_i64(out[signal].min_ms, times[signal].min_ms);
            out[signal].max_ms = tide_max_i64(out[signal].max_ms, times[signal].max_ms);
        }
    }
    return lacks_some;
}

/* Returns whether a target has all samples of the periods that come first. */
static bool has_recent_samples(const struct archive_listing *listing, const struct target *target)
{
    for (size_t i = 0; i < listing->count; i++) {
        const struct period *period = &listing->periods[i];
        const uint8_t signals =
            tide__target_signals(target, period, NULL) & 1u << TIDE_SIGNAL_METRICS;

        if (is_recent(listing, period) && tide__target_lacks_period(target, period, signals) != 0)
            return false;
    }
    return true;
}

/* Begins the periods again that were replayed ahead of others, if their order matters. */
static void restore_order(struct target *target)
{
    TIDE_MAP_EACH (struct progress, progress, &target->periods) {
        if (progress->is_ahead && target->has_overwrites) {
            TIDE_CODE_PROBE("archive: a period is replayed again in order");
            progress->done.len = 0;
            progress->was_ahead = true;
        }
        progress->is_ahead = false;
    }
}

static struct archive_end find_end(const struct archive_listing *listing,
                                   const struct target *target)
{
    struct archive_end end = {0, 0};

    for (size_t i = 0; i < listing->count; i++) {
        const Archive__Header *summary = listing->periods[i].summary;

        for (size_t k = 0; summary != NULL && k < summary->n_totals; k++) {
            const struct extent total = tide__extent_from_message(summary->totals[k]);

            if (!tide__extent_overlaps(&total, &target->state->range))
                continue;
            end.index = tide_max_u64(end.index, total.last_index + 1);
            end.sequence = tide_max_u64(end.sequence, total.sequence);
        }
    }
    return end;
}

static void note_outcome(struct replayer *replayer, const struct target *target)
{
    const struct recovering_shard shard = {target->shard, target->state->range, &target->coverage,
                                           target->floor_index};
    const int64_t complete_ms = tide__recovery_point(&replayer->listing, &shard);
    struct outcome *outcome = &replayer->outcome;

    if (complete_ms == INT64_MIN)
        outcome->unknown_shards++;
    else if (outcome->shards == outcome->unknown_shards || complete_ms < outcome->complete_ms)
        outcome->complete_ms = complete_ms;
    outcome->shards++;

    outcome->has_spans = outcome->has_spans || target->has_spans;
}

/* Names the periods of which no target can tell whether it needs them. */
static void log_unusable_periods(struct replayer *replayer)
{
    for (size_t i = 0; i < replayer->listing.count; i++) {
        const struct period *period = &replayer->listing.periods[i];
        char name[TIDE__SEGMENT_NAME_BYTES];

        if (period->summary != NULL &&
            period->summary->identity_seed == replayer->ingester->identity_seed)
            continue;
        replayer->outcome.lost_segments += period->count;
        tide_metric_add(&lost, (int64_t)period->count);
        tide_log(TIDE_LOG_ERROR, "ingester",
                 "segments of the WAL archive are damaged, or of another installation; writes of "
                 "their seconds may be lost",
                 "first=%s count=%zu", tide__segment_name(period->segments, name), period->count);
    }
}

static void log_outcome(struct replayer *replayer)
{
    const struct outcome *outcome = &replayer->outcome;
    char time[TIDE_RFC3339_TEXT_MAX] = "unknown";

    log_unusable_periods(replayer);
    if (outcome->has_spans)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "replayed spans; span metrics lack those of the last span_metrics.interval before "
                 "the recovery point",
                 "shards=%u", outcome->shards);
    if (outcome->shards > outcome->unknown_shards)
        (void)tide_rfc3339_write(outcome->complete_ms, 1000, 0, time);
    tide_log(TIDE_LOG_WARN, "ingester", "replayed the WAL archive; later writes may be lost",
             "recovered_until=%s shards=%u shards_without_recovery_point=%u lost_segments=%llu",
             time, outcome->shards, outcome->unknown_shards,
             (unsigned long long)outcome->lost_segments);
    replayer->outcome = (struct outcome){.shards = 0};
}

/* Tells a target's shard what it lacks, if that has changed. Sets *lacks_some. */
static enum tide_err report(struct replayer *replayer, struct target *target, bool *lacks_some)
{
    struct time_range incomplete[TIDE_SIGNALS];
    struct archive_end end;
    bool has_recent, is_done;
    enum tide_err err;

    if (!find_incomplete(replayer, target, incomplete))
        restore_order(target);
    *lacks_some = find_incomplete(replayer, target, incomplete);
    is_done = !*lacks_some && !target->is_reader;
    has_recent = has_recent_samples(&replayer->listing, target);
    if (!is_done && has_recent == target->has_recent &&
        memcmp(incomplete, target->incomplete, sizeof(incomplete)) == 0)
        return TIDE_OK;
    if (!is_done)
        return tide__target_report(replayer->ingester, target, incomplete, has_recent, NULL);
    end = find_end(&replayer->listing, target);
    err = tide__listing_find_losses(&replayer->listing, NULL);
    if (err == TIDE_OK)
        err = tide__target_report(replayer->ingester, target, incomplete, has_recent, &end);
    if (err == TIDE_OK)
        note_outcome(replayer, target);
    return err;
}

/* ---- A turn ---- */

/* Does for all targets what comes before their next segments. One that fails gets none. */
static void prepare_targets(struct replayer *replayer)
{
    for (size_t i = 0; i < replayer->count; i++) {
        struct target *target = replayer->active[i];
        enum tide_err err = tide__reader_delete(replayer->ingester, target, &replayer->listing);

        if (err == TIDE_OK && target->is_reader)
            err = tide__reader_truncate(replayer->ingester, target);
        atomic_store(&target->push_err, err);
        target->is_prepared = err == TIDE_OK;
    }
}

/* Replays until the turn is over. Sets *is_blocked if it has to wait for memory. */
static enum tide_err replay_some(struct replayer *replayer, bool *is_blocked,
                                 struct tide_diag *diag)
{
    const int64_t until_ms = tide_clock_mono_ms() + TURN_MS;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && !*is_blocked && tide_clock_mono_ms() < until_ms) {
        const uint8_t signals = signals_with_room(replayer);
        const struct choice choice = choose(replayer, signals);

        if (choice.period != NULL)
            err = replay_next(replayer, choice, signals, diag);
        /* Under high pressure, it goes on only as fast as flushes can follow. */
        *is_blocked = choice.period == NULL ||
                      tide__memory(replayer->ingester).pressure >= TIDE_PRESSURE_HIGH;
        close_periods(replayer);
    }
    return err;
}

/* Reports for all targets, and counts those that lack something. Returns the first error of one. */
static enum tide_err report_all(struct replayer *replayer, size_t *lacking_count)
{
    enum tide_err first = TIDE_OK;

    for (size_t i = 0; i < replayer->count; i++) {
        struct target *target = replayer->active[i];
        bool lacks_some = true;
        enum tide_err err = target->is_prepared ? report(replayer, target, &lacks_some) : TIDE_OK;

        if (err == TIDE_OK)
            err = (enum tide_err)atomic_load(&target->push_err);
        first = first == TIDE_OK ? err : first;
        *lacking_count += lacks_some || err != TIDE_OK;
    }
    return first;
}

static int64_t pause_after_failure(struct replayer *replayer, enum tide_err err,
                                   const struct tide_diag *diag)
{
    if (replayer->failures >= QUIET_FAILURES && err != TIDE_ERR_CANCELED)
        tide_log(TIDE_LOG_WARN, "ingester", "failed to replay the WAL archive; will retry",
                 "error=%s", diag->text[0] != '\0' ? diag->text : tide_err_text(err));
    return tide_backoff_ms(replayer->failures++, RETRY_MS_MIN, RETRY_MS_MAX);
}

int64_t tide__replayer_turn(struct replayer *replayer)
{
    struct tide_diag diag = {{0}};
    size_t lacking_count = 0;
    bool is_blocked = false;
    enum tide_err err = find_targets(replayer);

    if (err == TIDE_OK && replayer->count > 0)
        err = update_listing(replayer, &diag);
    if (err == TIDE_OK && replayer->count > 0) {
        enum tide_err report_err;

        prepare_targets(replayer);
        err = replay_some(replayer, &is_blocked, &diag);
        report_err = report_all(replayer, &lacking_count);
        err = err != TIDE_OK ? err : report_err;
    }
    if (err == TIDE_OK && lacking_count == 0 && replayer->outcome.shards > 0)
        log_outcome(replayer);
    for (size_t i = 0; i < replayer->count; i++)
        tide__target_end_turn(replayer->active[i]);
    if (replayer->count == 0) {
        tide_map_clear(&replayer->periods, period_free);
        tide__listing_deinit(&replayer->listing);
        replayer->listing_ms = 0;
    }
    replayer->count = 0;
    tide_metric_set(&replaying, (int64_t)lacking_count);
    if (err != TIDE_OK || lacking_count > 0)
        tide_idle_note_busy("the WAL archive is being replayed");
    if (err != TIDE_OK)
        return pause_after_failure(replayer, err, &diag);
    replayer->failures = 0;
    return lacking_count > 0 && !is_blocked ? 1 : POLL_MS;
}
