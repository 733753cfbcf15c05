/* Ends flushes and expires idle series, in steps between which pushes are applied
 * (docs/design/vacuum.md).
 *
 * When the blocks of a flush are published, each series must drop its samples before the cut,
 * except the deferred ones. The vacuum does that in the order of references. Until it reaches a
 * series, that has samples which are in the blocks too, and queries count them once. A push or a
 * deletion that changes a series has it truncated first, so that nothing is dropped that came after
 * the blocks.
 *
 * Everything here depends only on the samples of the head, so all replicas take the same steps. It
 * must depend neither on their chunks, nor on exemplars, of which each ingester keeps as many as
 * its own configuration allows. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/compare.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* The deferred samples of a group are read together, from the earliest time on that any of its
 * series needs. So these times may differ only a little. */
#define GROUP_SPREAD_MS UINT64_C(600000)

/* Choosing among so many samples of HA replicas costs 1 of a step's budget. All ingesters must
 * count alike, so this belongs to the format of the log. */
#define REPLICA_SAMPLES_PER_COST 16u

/* ---- Truncating groups of series ---- */

struct group {
    struct tenant *tenant;
    struct tide_head_truncated series[TIDE_KNOB_MAX(vacuum_group_series)];
    size_t count;
    /* These are evicted afterwards, unless they have deferred samples. */
    uint32_t ended_refs[TIDE_KNOB_MAX(vacuum_group_series)];
    size_t ended_count;

    /* The series that have deferred samples, and their places in the array above. */
    uint32_t deferred_refs[TIDE_KNOB_MAX(vacuum_group_series)];
    uint32_t places[TIDE_KNOB_MAX(vacuum_group_series)];
    struct tide_series_samples deferred[TIDE_KNOB_MAX(vacuum_group_series)];
    size_t deferred_count;
    int64_t from_min_ms, from_max_ms;

    struct tide_batch batch, late_batch;
    struct tide_batch replica_batch; /* The samples of one series with HA replicas. */
    struct tide_arena *remains;      /* What those series of the group keep. */
};

static void group_free(struct group *group)
{
    if (group == NULL)
        return;
    tide_arena_free(group->batch.arena);
    tide_arena_free(group->late_batch.arena);
    tide_batch_end(&group->replica_batch);
    tide_arena_free(group->replica_batch.arena);
    tide_arena_free(group->remains);
    tide_mem_free(group);
}

/* Returns an empty group, or NULL if there is no memory. */
static struct group *group_new(struct tenant *tenant)
{
    struct group *group = tide_mem_new(sizeof(*group));

    if (group == NULL)
        return NULL;
    group->tenant = tenant;
    group->batch.arena = tide_arena_new(0);
    group->late_batch.arena = tide_arena_new(0);
    group->replica_batch = (struct tide_batch){.arena = tide_arena_new(0), .keeps = true};
    group->remains = tide_arena_new(0);
    if (group->batch.arena != NULL && group->late_batch.arena != NULL &&
        group->replica_batch.arena != NULL && group->remains != NULL)
        return group;
    group_free(group);
    return NULL;
}

static const struct deferred_series *deferred_of(const struct tenant *tenant, uint32_t ref)
{
    return tide__series_table_find(&tenant->tables[TABLE_DEFERRED], ref);
}

/* Returns the samples from a time on. */
static struct tide_series_samples samples_from(struct tide_series_samples samples, int64_t from_ms)
{
    size_t skipped = 0;

    while (skipped < samples.count && samples.times_ms[skipped] < from_ms)
        skipped++;
    if (skipped == 0)
        return samples;
    samples.count -= skipped;
    samples.times_ms += skipped;
    samples.values += skipped;
    samples.histograms = samples.histograms == NULL ? NULL : samples.histograms + skipped;
    samples.starts_ms = samples.starts_ms == NULL ? NULL : samples.starts_ms + skipped;
    return samples;
}

/* Reads the deferred samples of the group that are not late. */
static enum tide_err read_deferred(struct group *group)
{
    const struct tenant *tenant = group->tenant;
    const enum tide_err err =
        tide_head_read_range(tenant->head, group->deferred_refs, group->deferred_count,
                             group->from_min_ms, tenant->vacuum->rules.cut_ms - 1, &group->batch);

    for (size_t i = 0; err == TIDE_OK && i < group->deferred_count; i++) {
        const int64_t from_ms = deferred_of(tenant, group->deferred_refs[i])->from_ms;

        group->deferred[i] = samples_from(group->batch.series[i], from_ms);
        group->series[group->places[i]].kept[1] = &group->deferred[i];
    }
    return err;
}

/* Truncates the series of a group, and empties it. */
static enum tide_err group_truncate(struct group *group, int64_t *budget)
{
    struct tenant *tenant = group->tenant;
    enum tide_err err = group->deferred_count > 0 ? read_deferred(group) : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_head_truncate_series(tenant->head, group->series, group->count);
    for (size_t i = 0; i < group->deferred_count; i++)
        tide__series_table_remove(&tenant->tables[TABLE_DEFERRED], group->deferred_refs[i]);
    if (err == TIDE_OK)
        err = tide__evict(tenant, group->ended_refs, group->ended_count);
    for (size_t i = 0; i < group->count; i++) {
        tide__idle_note(tenant, group->series[i].ref);
        if (tide_head_contains(tenant->head, group->series[i].ref))
            continue;
        *budget -= TIDE__VACUUM_CHANGE_COST;
        tide__tenant_forget(tenant, group->series[i].ref);
    }
    group->count = group->deferred_count = group->ended_count = 0;
    tide_arena_reset(group->remains);
    return err;
}

/* Returns whether the deferred samples of a series can be read with those of the group. */
static bool fits(const struct group *group, int64_t from_ms)
{
    const int64_t min_ms = from_ms < group->from_min_ms ? from_ms : group->from_min_ms;
    const int64_t max_ms = from_ms > group->from_max_ms ? from_ms : group->from_max_ms;

    return group->deferred_count == 0 || (uint64_t)max_ms - (uint64_t)min_ms <= GROUP_SPREAD_MS;
}

/* Notes that the last series of the group has deferred samples. */
static void note_deferred(struct group *group, int64_t from_ms)
{
    if (group->deferred_count == 0 || from_ms < group->from_min_ms)
        group->from_min_ms = from_ms;
    if (group->deferred_count == 0 || from_ms > group->from_max_ms)
        group->from_max_ms = from_ms;
    group->deferred_refs[group->deferred_count] = group->series[group->count - 1].ref;
    group->places[group->deferred_count++] = (uint32_t)group->count - 1;
}

/* Gives the last series of the group its late samples. Their batch has room for one series, so the
 * group ends with it. */
static enum tide_err truncate_with_late(struct group *group, int64_t *budget)
{
    struct tide_head_truncated *series = &group->series[group->count - 1];
    const enum tide_err err =
        tide__deferred_read_late(group->tenant, series->ref, &group->late_batch);

    if (err == TIDE_OK)
        series->kept[0] = &group->late_batch.series[0];
    else if (err != TIDE_END)
        return err;
    return group_truncate(group, budget);
}

/* The time ranges that one series has flushed. */
struct flushed {
    struct tenant *tenant;
    uint32_t ref;
};

static enum tide_err add_run(void *context, const struct tide_head_run *run)
{
    const struct flushed *flushed = context;

    return tide__ha_series_add_run(&flushed->tenant->tables[TABLE_HA], flushed->ref, run);
}

static bool is_flushed(void *context, uint32_t replica, int64_t ts_ms)
{
    const struct flushed *flushed = context;

    return tide__ha_is_flushed(&flushed->tenant->tables[TABLE_HA], flushed->ref, replica, ts_ms);
}

/* Notes what the flush has chosen among the HA replicas of a series, if it has any. */
static enum tide_err prepare_replicas(struct group *group, struct tide_head_truncated *series,
                                      int64_t *budget)
{
    struct flushed flushed = {group->tenant, series->ref};
    const struct tide_head_run_sink sink = {
        &flushed, add_run, is_flushed, .caps_interval = !group->tenant->vacuum->rules.is_compared};
    uint64_t samples = 0;
    enum tide_err err = tide_head_prepare_truncation(
        group->tenant->head, &sink, &group->replica_batch, group->remains, series, &samples);

    if (err != TIDE_OK || series->remains == NULL)
        return err;
    if (group->tenant->vacuum->rules.is_compared)
        tide__ha_series_forget_gaps(&group->tenant->tables[TABLE_HA], series->ref);
    *budget -= TIDE__VACUUM_CHANGE_COST + (int64_t)(samples / REPLICA_SAMPLES_PER_COST);
    return tide__exemplars_drop_unchosen(group->tenant, series->ref,
                                         group->tenant->vacuum->rules.cut_ms,
                                         group->replica_batch.arena);
}

/* Adds a series that awaits the truncation, and is not in the group yet. */
static enum tide_err group_add(struct group *group, uint32_t ref, bool is_in_use, int64_t *budget)
{
    struct tenant *tenant = group->tenant;
    const struct deferred_series *item = deferred_of(tenant, ref);
    /* A copy, because truncating the group moves the items. */
    const struct deferred_series deferred = item != NULL ? *item : (struct deferred_series){0};
    struct tide_head_truncated series = {.ref = ref};
    enum tide_err err = TIDE_OK;

    if (group->count == tide_knobs.vacuum_group_series ||
        (deferred.count > 0 && !fits(group, deferred.from_ms))) {
        TIDE_CODE_PROBE("vacuum: a group of series is full");
        err = group_truncate(group, budget);
    }
    if (!is_in_use && tide__has_ended(tenant, &tenant->vacuum->rules, ref))
        group->ended_refs[group->ended_count++] = ref;
    if (err == TIDE_OK) /* A series stays idle for its flushed ranges, so those come first. */
        err = prepare_replicas(group, &series, budget);
    if (err == TIDE_OK)
        err = tide__idle_decide(tenant, &tenant->vacuum->rules, ref, is_in_use);
    if (err != TIDE_OK)
        return err;
    series.stays = is_in_use || tide__is_idle(tenant, ref);
    group->series[group->count++] = series;
    if (deferred.count == 0)
        return TIDE_OK;
    TIDE_CODE_PROBE("vacuum: a series has deferred samples");
    *budget -= TIDE__VACUUM_CHANGE_COST + (int64_t)deferred.count;
    note_deferred(group, deferred.from_ms);
    return deferred.has_late ? truncate_with_late(group, budget) : TIDE_OK;
}

/* Gets the distinct references among refs that await the truncation, in rising order. The caller
 * frees *out. */
static enum tide_err find_awaiting(struct tenant *tenant, const uint32_t *refs, size_t count,
                                   uint32_t **out, size_t *out_count)
{
    uint32_t *found = tide_mem_array(count, sizeof(*found));
    size_t found_count = 0;

    if (found == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        if (tide_head_awaits_truncation(tenant->head, refs[i]))
            found[found_count++] = refs[i];
    tide_sort(found, found_count, sizeof(*found), tide_compare_u32);
    *out = found;
    *out_count = 0;
    for (size_t i = 0; i < found_count; i++)
        if (*out_count == 0 || found[i] != found[*out_count - 1])
            found[(*out_count)++] = found[i];
    return TIDE_OK;
}

enum tide_err tide__vacuum_ahead(struct tenant *tenant, const uint32_t *refs, size_t count)
{
    struct group *group;
    uint32_t *awaiting = NULL;
    size_t awaiting_count = 0;
    int64_t ignored = 0;
    enum tide_err err;

    if (!tide__is_truncating(tenant) || count == 0)
        return TIDE_OK;
    err = find_awaiting(tenant, refs, count, &awaiting, &awaiting_count);
    if (err != TIDE_OK || awaiting_count == 0) {
        tide_mem_free(awaiting);
        return err;
    }
    TIDE_CODE_PROBE("vacuum: a push truncates its series ahead");
    group = group_new(tenant);
    err = group == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (size_t i = 0; err == TIDE_OK && i < awaiting_count; i++)
        err = group_add(group, awaiting[i], true, &ignored);
    if (err == TIDE_OK)
        err = group_truncate(group, &ignored);
    group_free(group);
    tide_mem_free(awaiting);
    return err;
}

/* Continues a vacuum in VACUUM_TRUNCATE, within the budget. Returns TIDE_END when it is complete.
 */
static enum tide_err truncate_some(struct tenant *tenant, int64_t *budget)
{
    uint32_t *ref = &tenant->vacuum->next_ref;
    struct group *group = group_new(tenant);
    enum tide_err err = group == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (; err == TIDE_OK && *budget > 0 && tide_head_next(tenant->head, ref); --*budget, ++*ref)
        if (tide_head_awaits_truncation(tenant->head, *ref))
            err = group_add(group, *ref, false, budget);
    if (err == TIDE_OK)
        err = group_truncate(group, budget);
    group_free(group);
    if (err != TIDE_OK || tide_head_next(tenant->head, ref))
        return err;
    err = tide_head_truncate_end(tenant->head);
    if (err == TIDE_OK)
        err = tide_exemplars_sweep(atomic_load(&tenant->exemplars));
    return err == TIDE_OK ? TIDE_END : err;
}

/* ---- Vacuums ---- */

/* Begins a vacuum. It replaces one that expires series, which the next minute begins again. */
static enum tide_err vacuum_begin(struct tenant *tenant, enum vacuum_phase phase,
                                  struct idle_rules rules)
{
    TIDE_ASSERT(!tide__is_truncating(tenant));
    if (tenant->vacuum == NULL)
        tenant->vacuum = tide_mem_new(sizeof(*tenant->vacuum));
    if (tenant->vacuum == NULL)
        return TIDE_ERR_NO_MEMORY;
    *tenant->vacuum = (struct vacuum){.rules = rules, .phase = phase};
    return TIDE_OK;
}

static enum tide_err vacuum_end(struct tenant *tenant, struct tide_vacuum_step *step)
{
    const bool was_flush = tide__is_truncating(tenant);
    const bool has_removed = was_flush || tenant->vacuum->has_removed;

    tide_mem_free(tenant->vacuum);
    tenant->vacuum = NULL;
    if (was_flush)
        tide__unseal(tenant);
    if (!has_removed)
        return TIDE_OK;
    step->has_removed = true;
    return tide_head_repack(tenant->head);
}

bool tide__is_vacuuming(void *head)
{
    const struct tenant *tenant = head;

    return tenant->vacuum != NULL;
}

enum tide_err tide__vacuum_step(void *head, struct tide_vacuum_step *step)
{
    struct tenant *tenant = head;
    struct vacuum *vacuum = tenant->vacuum;
    enum tide_err err = TIDE_OK;

    /* Otherwise no step would get to a series. */
    TIDE_ASSERT(tide_knobs.vacuum_step_cost > TIDE__VACUUM_CHANGE_COST);
    step->budget -= TIDE__VACUUM_CHANGE_COST; /* Many small heads take their time, too. */
    switch (vacuum->phase) {
    case VACUUM_COUNT:
        if (tide__idle_count(tenant, &vacuum->rules, &vacuum->next_ref, &step->budget)) {
            TIDE_CODE_PROBE("vacuum: an evicting flush has counted its series");
            vacuum->phase = VACUUM_TRUNCATE;
            vacuum->next_ref = 0;
        }
        break;
    case VACUUM_TRUNCATE:
        err = truncate_some(tenant, &step->budget);
        break;
    case VACUUM_EXPIRE:
        err = tide__idle_expire(tenant, &step->budget);
        break;
    }
    tide__tenant_count_tables(tenant);
    return err == TIDE_END ? vacuum_end(tenant, step) : err;
}

/* ---- What begins a vacuum ---- */

enum tide_err tide__flush_commit(void *head, const struct tide_flush_commit *commit)
{
    struct tenant *tenant = head;
    enum tide_err err;

    TIDE_ASSERT(commit->vacuums);
    tide__known_series_note(tenant, commit);
    if (commit->evicts || commit->live_since_ms != 0)
        tide__evicted_count_flush(tenant);
    /* Readers that have selected series before may lack the new blocks, and must begin again. */
    tide_head_flush_begin(tenant->head, commit->cut_ms);
    tide_head_flush_end(tenant->head);
    err = tide_head_truncate_begin(tenant->head, commit->cut_ms);
    if (err != TIDE_OK)
        return err;
    return vacuum_begin(tenant, commit->evicts ? VACUUM_COUNT : VACUUM_TRUNCATE,
                        tide__idle_rules(commit));
}

enum tide_err tide__expire(void *head, int64_t now_ms, bool *removed)
{
    struct tenant *tenant = head;
    uint32_t first = 0;

    if (tide__evicted_expire(tenant, now_ms, INT64_MIN))
        *removed = true;
    if (tide__is_truncating(tenant) ||
        tide__series_table_next(&tenant->tables[TABLE_IDLE], &first) == NULL)
        return TIDE_OK;
    if (tenant->vacuum == NULL)
        return vacuum_begin(tenant, VACUUM_EXPIRE, (struct idle_rules){.now_ms = now_ms});
    tenant->vacuum->rules.now_ms = now_ms;
    return TIDE_OK;
}
