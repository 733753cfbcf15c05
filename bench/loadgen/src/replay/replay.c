/* Prepares a replay, and presents it as a fleet. */
#include "tide/loadgen/replay.h"

#include "../fleet_private.h"
#include "replay_private.h"
#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/loadgen/request.h"

#include <math.h>

/* Senders do some work in each interval of the fleet. So it is at least this part of the shortest
 * recorded one, and intervals without such a common divisor are rounded. */
#define INTERVAL_PARTS_MAX 16
/* Clones begin at one of so many positions in the recording. Otherwise they would all have the same
 * values at the same time, which no real fleet has. */
#define FIRST_POSITIONS 4096

/* ---- Preparation ---- */

static enum tide_err prepare_target(struct tide_replay_target *target, struct tide_arena *arena)
{
    const struct tide_recorded_target *recorded = target->recorded;
    uint32_t irregular_first = recorded->series_count;
    enum tide_err err;

    target->series = tide_arena_new_array(arena, recorded->series_count, sizeof(*target->series));
    if (target->series == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t k = 0; k < recorded->series_count; k++) {
        const struct tide_recorded_series *series = &recorded->series[k];
        const enum replay_gaps gaps = tide__timestamps_gaps(series, recorded->interval_ms);
        const bool is_regular = series->values != NULL && gaps != GAPS_SKIPPED;
        const uint32_t place = is_regular ? target->regular_count++ : --irregular_first;

        target->series[place] = (struct replay_series){.recorded = series, .gaps = gaps};
    }
    err = tide__timestamps_prepare(target, arena);
    return err == TIDE_OK ? tide__values_prepare(target, arena) : err;
}

/* Sets the interval of the fleet, the strides of the targets, and the means over all series. */
static void plan_intervals(struct tide_replay *replay)
{
    const struct tide_recording *recording = replay->recording;
    int64_t shortest_ms = INT64_MAX;
    uint64_t divisor_ms = 0;
    double samples_per_ms = 0, churned_series = 0;

    for (size_t i = 0; i < recording->target_count; i++) {
        shortest_ms = tide_min_i64(shortest_ms, recording->targets[i].interval_ms);
        divisor_ms = tide_gcd(divisor_ms, (uint64_t)recording->targets[i].interval_ms);
    }
    replay->interval_ms = tide_max_i64((int64_t)divisor_ms, shortest_ms / INTERVAL_PARTS_MAX);
    TIDE_ASSERT(replay->interval_ms > 0); /* The intervals of a recording have been checked. */
    for (size_t i = 0; i < recording->target_count; i++) {
        struct tide_replay_target *target = &replay->targets[i];
        const struct tide_recorded_target *recorded = target->recorded;
        const double series = (double)target->copy_count * recorded->series_count;

        target->stride =
            (uint32_t)((recorded->interval_ms + replay->interval_ms / 2) / replay->interval_ms);
        samples_per_ms += series / (double)(target->stride * replay->interval_ms);
        churned_series += series * recorded->churn_per_hour;
    }
    /* Rounding hides the error of the sum, so that one interval for all is also the mean. */
    replay->mean_interval_ms = round(replay->summary.series_count / samples_per_ms);
    replay->mean_churn_per_hour = churned_series / replay->summary.series_count;
}

static bool fits_otlp(const struct tide_recorded_target *target)
{
    for (uint32_t k = 0; k < target->series_count; k++) {
        const struct tide_recorded_series *series = &target->series[k];

        for (uint32_t i = 0; series->histograms != NULL && i < series->sample_count; i++)
            if (!tide_request_fits_otlp(&series->histograms[i]))
                return false;
    }
    return true;
}

/* Series are unique within their tenant, so one that occurs twice is in two tenants. */
static enum tide_err find_overlap(const struct tide_recording *recording, bool *out)
{
    struct tide_map seen = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && !*out && i < recording->target_count; i++) {
        const struct tide_recorded_target *target = &recording->targets[i];

        for (uint32_t k = 0; err == TIDE_OK && k < target->series_count; k++) {
            const struct tide_hash128 id =
                tide_labels_identity(TIDE_SLICE(""), target->series[k].labels, 0);

            if (tide_map_get(&seen, TIDE_MAP_KEY(id)) != NULL)
                *out = true;
            else if (tide_map_add(&seen, TIDE_MAP_KEY(id), sizeof(struct tide_map_node)) == NULL)
                err = TIDE_ERR_NO_MEMORY;
        }
    }
    tide_map_clear(&seen, tide_mem_free);
    return err;
}

static enum tide_err prepare_targets(struct tide_replay *replay, struct tide_arena *arena)
{
    const struct tide_recording *recording = replay->recording;
    bool has_cloned_target = false;
    enum tide_err err = TIDE_OK;

    replay->targets =
        tide_arena_new_array(arena, recording->target_count, sizeof(*replay->targets));
    if (replay->targets == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < recording->target_count; i++)
        has_cloned_target = has_cloned_target || recording->targets[i].is_cloned;
    replay->summary.fits_otlp = true;
    for (size_t i = 0; err == TIDE_OK && i < recording->target_count; i++) {
        struct tide_replay_target *target = &replay->targets[i];

        target->recorded = &recording->targets[i];
        /* A fleet must be able to grow, also if no series of the source had an instance. */
        target->is_cloned = target->recorded->is_cloned || !has_cloned_target;
        replay->summary.fits_otlp = replay->summary.fits_otlp && fits_otlp(target->recorded);
        err = prepare_target(target, arena);
    }
    return err;
}

enum tide_err tide_replay_new(const struct tide_recording *recording, struct tide_arena *arena,
                              const struct tide_replay **out, struct tide_diag *diag)
{
    struct tide_replay *replay;
    enum tide_err err;

    if (recording->target_count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the recording has no series");
    replay = tide_arena_new_array(arena, 1, sizeof(*replay));
    if (replay == NULL)
        return TIDE_ERR_NO_MEMORY;
    replay->recording = recording;
    err = prepare_targets(replay, arena);
    if (err == TIDE_OK)
        err = tide__order_prepare(replay, arena, diag);
    if (err == TIDE_OK)
        err = tide__identity_prepare(replay, arena, diag);
    if (err == TIDE_OK)
        err = tide__markers_prepare(replay, arena);
    if (err == TIDE_OK && recording->tenant_count > 1)
        err = find_overlap(recording, &replay->summary.tenants_overlap);
    if (err != TIDE_OK)
        return err;
    plan_intervals(replay);
    *out = replay;
    return TIDE_OK;
}

const struct tide_replay_summary *tide_replay_summary(const struct tide_replay *replay)
{
    return &replay->summary;
}

void tide_fleet_replay(struct tide_fleet *fleet, const struct tide_replay *replay)
{
    fleet->replay = replay;
    fleet->tenant_count = replay->recording->tenant_count;
    fleet->sender_count = replay->recording->sender_count;
    fleet->pair = (struct tide_fleet_pair){.replica_label = "__replica__"};
    fleet->churn_per_hour = replay->mean_churn_per_hour;
    fleet->shape_count = replay->summary.series_count;
    fleet->has_one_interval = fleet->interval_ms > 0;
    if (!fleet->has_one_interval)
        fleet->interval_ms = replay->interval_ms;
}

/* ---- The fleet ---- */

static uint32_t target_count(const struct tide_fleet *fleet)
{
    return tide__order_target_count(fleet->replay, fleet->series_count);
}

/* Returns the remainder that the target's scrapes leave if they are counted from start_ms. */
static uint32_t phase_since_start(const struct tide_fleet *fleet, uint32_t target, uint32_t stride)
{
    return (uint32_t)(mix(fleet->seed ^ 0x9fa5e, target) % stride);
}

static struct tide_fleet_plan plan(const struct tide_fleet *fleet, uint32_t target)
{
    const struct replay_copy copy = tide__order_copy(fleet->replay, target);
    const struct tide_replay_target *source = &fleet->replay->targets[copy.source];
    const struct tide_recorded_target *recorded = source->recorded;
    const int64_t left = (int64_t)fleet->series_count - (int64_t)copy.series_before;
    const uint32_t stride = fleet->has_one_interval ? 1 : source->stride;
    const uint32_t phase = phase_since_start(fleet, target, stride);
    /* Results of recording rules have no pod that a rollout could replace. */
    const bool is_replaceable = (copy.clone > 0 || !source->is_pinned) &&
                                (source->is_cloned || recorded->churn_per_hour > 0);

    TIDE_ASSERT(left > 0);
    return (struct tide_fleet_plan){
        .series_count = (uint32_t)tide_min_i64(left, recorded->series_count),
        .regular_count = (uint32_t)tide_min_i64(left, source->regular_count),
        .tenant = fleet->tenant_count > 1 ? recorded->tenant : 0,
        .stride = stride,
        .phase = (phase + stride - fleet->scrapes_before % stride) % stride,
        .is_replaceable = is_replaceable,
        .churn_per_hour = fleet->has_one_churn ? fleet->churn_per_hour : recorded->churn_per_hour};
}

static double mean_interval_ms(const struct tide_fleet *fleet)
{
    return fleet->has_one_interval ? (double)fleet->interval_ms : fleet->replay->mean_interval_ms;
}

static void target_init(struct tide_fleet_target *target)
{
    const struct tide_replay *replay = target->fleet->replay;
    const struct replay_copy copy = tide__order_copy(replay, target->index);
    const bool is_original = copy.clone == 0 && target->generation == 0;
    const uint32_t first_position =
        is_original ? 0 : (uint32_t)(mix(target->index, target->generation) % FIRST_POSITIONS);

    target->replayed.source = &replay->targets[copy.source];
    target->replayed.clone = copy.clone;
    target->replayed.first_position = first_position;
    target->replayed.birth_position =
        target->generation == 0 ? NEVER_RESTARTED
                                : first_position + tide__fleet_birth(target) / target->plan.stride;
}

static const struct replay_series *series_of(const struct tide_fleet_target *target, uint32_t k)
{
    return &target->replayed.source->series[k];
}

static uint64_t position_at(const struct tide_fleet_target *target, uint32_t scrape)
{
    const uint64_t since_start = (uint64_t)target->fleet->scrapes_before + scrape;

    return target->replayed.first_position + since_start / target->plan.stride;
}

static struct playback playback_at(const struct tide_fleet_target *target, uint32_t scrape)
{
    return (struct playback){.position = position_at(target, scrape),
                             .birth = target->replayed.birth_position,
                             .seed = (uint64_t)target->index << 32 | target->generation};
}

static struct tide_slice metric(const struct tide_fleet_target *target, uint32_t k)
{
    return series_of(target, k)->metric->node.key;
}

static bool selects(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    (void)target;
    return k == other;
}

static bool is_marker(const struct tide_fleet_target *target, uint32_t k)
{
    return series_of(target, k)->is_marker;
}

static bool print_markers(const struct tide_fleet *fleet, uint32_t n, struct tide_buf *out)
{
    if (n >= fleet->replay->marker_selector_count)
        return false;
    tide_buf_slice(out, fleet->replay->marker_selectors[n]);
    return true;
}

static int64_t timestamp_ms(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    const struct tide_fleet *fleet = target->fleet;
    const struct replay_jitter *jitter = series_of(target, k)->jitter;
    const int64_t due_ms = tide_fleet_time_ms(fleet, target->index, scrape);
    int64_t delay_ms;

    /* The jitter belongs to the recorded interval. */
    if (jitter == NULL || fleet->has_one_interval)
        return due_ms;
    delay_ms = jitter->delays_ms[tide__values_shuffle(jitter->count, playback_at(target, scrape))];
    delay_ms %= fleet->interval_ms / 2;
    /* A store that deduplicates a pair by time keeps one sample up to each multiple of the
     * interval. A delay across that border would make it drop a sample that a check expects. */
    if (fleet->sender_count > 1 && fleet->pair.replica_label == NULL &&
        (due_ms + delay_ms - 1) / fleet->interval_ms != (due_ms - 1) / fleet->interval_ms)
        return due_ms;
    return due_ms + delay_ms;
}

static bool share_timestamps(const struct tide_fleet_target *target, uint32_t k, uint32_t other)
{
    return series_of(target, k)->jitter == series_of(target, other)->jitter;
}

static void values(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape,
                   uint32_t count, double *out)
{
    const struct replay_series *series = series_of(target, k);
    const int64_t interval_ms = target->replayed.source->recorded->interval_ms;
    const struct playback at = playback_at(target, scrape);

    tide__values_floats(series, at, count, out);
    for (uint32_t i = 0; series->gaps == GAPS_STALE && i < count; i++)
        if (!tide__timestamps_have_sample(series->recorded, interval_ms, at.position + i))
            out[i] = tide_value(TIDE_STALE_BITS);
}

static bool has_sample(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape)
{
    const struct replay_series *series = series_of(target, k);
    const int64_t interval_ms = target->replayed.source->recorded->interval_ms;

    return series->gaps != GAPS_SKIPPED ||
           tide__timestamps_have_sample(series->recorded, interval_ms, position_at(target, scrape));
}

static bool is_histogram(const struct tide_fleet_target *target, uint32_t k)
{
    return series_of(target, k)->recorded->histograms != NULL;
}

static const struct tide_histogram *histogram(const struct tide_fleet_target *target, uint32_t k,
                                              uint32_t scrape, struct tide_fleet_histogram *room)
{
    return tide__values_histogram(series_of(target, k), playback_at(target, scrape), room);
}

const struct fleet_kind tide__replayed_fleet = {
    .target_count = target_count,
    .plan = plan,
    .mean_interval_ms = mean_interval_ms,
    .target_init = target_init,
    .labels = tide__identity_labels,
    .metric = metric,
    .print_selector = tide__replay_print_selector,
    .selects = selects,
    .is_marker = is_marker,
    .print_markers = print_markers,
    .timestamp_ms = timestamp_ms,
    .share_timestamps = share_timestamps,
    .values = values,
    .has_sample = has_sample,
    .is_histogram = is_histogram,
    .histogram = histogram,
};
