/* Appends the samples of a push that names its HA replicas. */
#include "ingest_private.h"
#include "legacy/pushes/ha_tracker_private.h"

#include "tide/base/mem.h"

/* Appends some samples of a push as if they had no replica. Their rejects get the indexes that they
 * have in the whole push. */
static enum tide_err append_subset(struct applier *applier, struct tenant *tenant,
                                   const struct tide__ha_subset *subset,
                                   const struct tide_head_time_range *range)
{
    const struct tide__resolved refs = {subset->refs, subset->histogram_refs};
    const enum tide_err err = tide__append(applier, tenant, &subset->push, &refs, range);

    for (size_t i = 0; err == TIDE_OK && i < applier->rejects.count; i++)
        applier->rejects.items[i].index = subset->places[applier->rejects.items[i].index];
    return err;
}

/* Gets the places of the items of one part that have no replica, and returns their number. */
static uint32_t find_unnamed(const struct tide_push *push, enum tide__ha_part part, uint32_t count,
                             uint32_t *places)
{
    struct tide__ha_walk walk = {.push = push, .part = part};
    uint32_t found = 0;

    for (uint32_t i = 0; i < count; i++)
        if (tide__ha_replica_of(&walk, i) == 0)
            places[found++] = i;
    return found;
}

static enum tide_err append_unnamed(struct applier *applier, struct tenant *tenant,
                                    const struct tide__ha_push *m)
{
    const struct tide_push *push = m->push;
    uint32_t *places = tide_arena_alloc(
        m->arena, (push->sample_count + (size_t)push->histogram_count) * sizeof(*places));
    uint32_t counts[TIDE__HA_PARTS] = {0};
    struct tide__ha_subset subset;
    enum tide_err err;

    if (places == NULL)
        return TIDE_ERR_NO_MEMORY;
    counts[TIDE__HA_SAMPLES] = find_unnamed(push, TIDE__HA_SAMPLES, push->sample_count, places);
    counts[TIDE__HA_HISTOGRAMS] = find_unnamed(push, TIDE__HA_HISTOGRAMS, push->histogram_count,
                                               places + counts[TIDE__HA_SAMPLES]);
    err = tide__ha_subset(m, places, counts, &subset);
    if (err != TIDE_OK)
        return err;

    return append_subset(applier, tenant, &subset, m->range);
}

/* Notes what has become of the samples of a replica, the first of which has this index. */
static enum tide_err note_outcomes(struct applier *applier, struct tenant *tenant,
                                   const struct tide_head_replica_samples *samples, uint32_t index)
{
    struct tide_head_rejects *rejects = &applier->rejects;

    if (samples->late_count > 0)
        tide_shard_deferred_add(applier->shard, samples->late_count);
    for (size_t i = 0; i < samples->count; i++) {
        const enum tide_err why = samples->whys[i];

        if (why == TIDE_OK) {
            if (tenant->owners != NULL)
                tide__owners_count_sample(tenant, samples->refs[i]);
        } else if (why == TIDE_ERR_EXISTS) {
            applier->duplicates++;
        } else {
            if (tide_mem_grow((void **)&rejects->items, &rejects->capacity, rejects->count + 1,
                              sizeof(*rejects->items)) != TIDE_OK)
                return TIDE_ERR_NO_MEMORY;
            rejects->items[rejects->count++] = (struct tide_push_reject){index + (uint32_t)i, why};
        }
    }
    return TIDE_OK;
}

static bool repeats_flushed(const struct tide__ha_push *m, uint32_t ref, uint32_t replica,
                            int64_t ts_ms)
{
    const struct tide__ha_series *flushed = tide__series_table_find(m->table, ref);

    /* The leader has found a gap for it in the blocks, which know more than the ranges. */
    if (flushed == NULL || (m->push->is_compared && ts_ms <= flushed->newest.to_ms))
        return false;
    return !tide__ha_series_has_room(flushed, replica, ts_ms, false);
}

/* Appends the floats or the histograms of one replica, unless their time has been flushed. */
static enum tide_err append_samples(struct applier *applier, struct tenant *tenant,
                                    const struct tide__ha_push *m,
                                    struct tide_head_replica_samples *samples, uint32_t index)
{
    enum tide_err err;

    if (samples->count == 0)
        return TIDE_OK;
    samples->sealed_ms = applier->bounds.sealed_ms;
    samples->whys = tide_arena_alloc(m->arena, samples->count * sizeof(*samples->whys));
    if (samples->whys == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < samples->count; i++) {
        const int64_t ts_ms = samples->times_ms[i];
        const bool is_flushed = tide_head_time_range_check(m->range, ts_ms) == TIDE_OK &&
                                repeats_flushed(m, samples->refs[i], samples->replica, ts_ms);

        samples->whys[i] = is_flushed ? TIDE_ERR_EXISTS : TIDE_OK;
        if (is_flushed)
            tide__record_skip(applier, index + (uint32_t)i);
    }
    err = tide_head_append_replica(tenant->head, samples, m->range);
    return err == TIDE_OK ? note_outcomes(applier, tenant, samples, index) : err;
}

/* Appends the samples of the push's replica i, which has a name. */
static enum tide_err append_replica(struct applier *applier, struct tenant *tenant,
                                    const struct tide__ha_push *m, uint32_t i)
{
    const struct tide_push *push = m->push;
    const struct tide_push_ha_replica *replica = &push->ha_replicas[i];
    const bool is_last = i + 1 == push->ha_replica_count;
    const uint32_t first = replica->first_sample, first_histogram = replica->first_histogram;
    struct tide_head_replica_samples floats = {
        .replica = tide__ha_replica_id(replica),
        .count = (is_last ? push->sample_count : replica[1].first_sample) - first};
    struct tide_head_replica_samples histograms = {
        .replica = floats.replica,
        .count = (is_last ? push->histogram_count : replica[1].first_histogram) - first_histogram};
    enum tide_err err;

    if (floats.count > 0) {
        floats.refs = m->refs + first;
        floats.times_ms = push->times_ms + first;
        floats.bits = push->bits + first;
        floats.starts_ms = push->starts_ms == NULL ? NULL : push->starts_ms + first;
    }
    if (histograms.count > 0) {
        histograms.refs = m->histogram_refs + first_histogram;
        histograms.times_ms = push->histogram_times_ms + first_histogram;
        histograms.histograms = push->histograms + first_histogram;
        if (push->histogram_starts_ms != NULL)
            histograms.starts_ms = push->histogram_starts_ms + first_histogram;
    }
    err = append_samples(applier, tenant, m, &floats, first);
    if (err != TIDE_OK)
        return err;
    return append_samples(applier, tenant, m, &histograms, push->sample_count + first_histogram);
}

/* Appends the samples of all replicas. */
static enum tide_err keep_all(struct applier *applier, struct tenant *tenant,
                              const struct tide__ha_push *m, size_t *duplicates)
{
    const struct tide_push *push = m->push;
    enum tide_err err = append_unnamed(applier, tenant, m);
    const size_t unnamed_duplicates = applier->duplicates;

    for (uint32_t i = 0; err == TIDE_OK && i < push->ha_replica_count; i++)
        if (push->ha_replicas[i].replica.len > 0)
            err = append_replica(applier, tenant, m, i);
    tide_sort(applier->rejects.items, applier->rejects.count, sizeof(*applier->rejects.items),
              tide_push_reject_compare);
    *duplicates = applier->duplicates - unnamed_duplicates;
    return err;
}

/* Appends the samples that the tracker of format level 8 takes, and leaves the others out of *push.
 */
static enum tide_err keep_tracked(struct applier *applier, struct tenant *tenant,
                                  const struct tide__ha_push *m, struct tide_push *push,
                                  size_t *duplicates)
{
    struct tide__ha_subset taken;
    const enum tide_err err = tide__ha_track(m, &taken);

    if (err != TIDE_OK)
        return err;
    *duplicates = m->push->sample_count - taken.push.sample_count +
                  (size_t)m->push->histogram_count - taken.push.histogram_count;
    applier->duplicates += *duplicates;
    *push = taken.push;
    return append_subset(applier, tenant, &taken, m->range);
}

enum tide_err tide__ha_append(struct applier *applier, struct tenant *tenant,
                              const struct tide_push *push, const struct tide__resolved *refs,
                              const struct tide_head_time_range *range,
                              uint32_t *exemplar_reject_count)
{
    const struct tide__ha_push m = {.table = &tenant->tables[TABLE_HA],
                                    .head = tenant->head,
                                    .push = push,
                                    .refs = refs->samples,
                                    .histogram_refs = refs->histograms,
                                    .new_refs =
                                        (const uint32_t *)(const void *)applier->new_refs.ptr,
                                    .ref_base = tenant->ref_base,
                                    .range = range,
                                    .arena = tide_arena_new(0)};
    struct tide_push kept = *push;
    size_t duplicates = 0;
    enum tide_err err;

    if (m.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = push->keeps_replicas ? keep_all(applier, tenant, &m, &duplicates)
                               : keep_tracked(applier, tenant, &m, &kept, &duplicates);
    if (err == TIDE_OK) {
        tide__ha_counters_add(&applier->ingest->ha_counters, push, duplicates);
        err = tide__exemplars_append(applier, tenant, &kept, *range, exemplar_reject_count);
    }
    tide_arena_free(m.arena);
    return err;
}
