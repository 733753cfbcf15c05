/* Collects series, and turns them into the targets of a recording. */
#include "recorder_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/recording/identity.h"

#include <math.h>

struct shared_times {
    struct tide_map_node node; /* The key is the timestamps, in the recorder's arena. */
};

static const int64_t *share_times(struct recorder *recorder, struct group *group,
                                  const struct tide_recorded_series *series)
{
    const struct tide_slice bytes = {(const uint8_t *)series->times_ms,
                                     series->sample_count * sizeof(*series->times_ms)};
    struct shared_times *times = tide_map_get(&group->times, bytes);

    if (times == NULL) {
        const struct tide_slice copy = tide_arena_copy(recorder->arena, bytes);

        times = tide_arena_new_array(recorder->arena, 1, sizeof(*times));
        if (copy.ptr == NULL || times == NULL ||
            tide_map_insert(&group->times, &times->node, copy) != TIDE_OK)
            return NULL;
    }
    return (const int64_t *)(const void *)times->node.key.ptr;
}

static bool can_be_recorded(struct tide_labels labels)
{
    for (size_t i = 0; i < labels.count; i++)
        if (!tide_slice_is_utf8(labels.pairs[i].name) || !tide_slice_is_utf8(labels.pairs[i].value))
            return false;
    return labels.count <= TIDE_RECORDED_LABELS_MAX &&
           tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)).len > 0;
}

static enum tide_err index_series(struct recorder *recorder, struct tenant_series series)
{
    const struct tide_slice name = tide_labels_get(series.labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    struct recorded_metric *metric = tide_map_get(&recorder->metrics, name);

    if (metric == NULL)
        metric = tide_map_add(&recorder->metrics, name, sizeof(*metric));
    if (metric == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_buf_add(&metric->series, &series, sizeof(series));
    return tide_buf_ok(&metric->series);
}

static void extend_time_range(struct tide_recording *recording, bool is_first,
                              const struct tide_recorded_series *series)
{
    const int64_t first_ms = series->times_ms[0];
    const int64_t last_ms = series->times_ms[series->sample_count - 1];

    recording->start_ms = is_first ? first_ms : tide_min_i64(recording->start_ms, first_ms);
    recording->end_ms = is_first ? last_ms : tide_max_i64(recording->end_ms, last_ms);
}

enum tide_err tide__group_add(struct recorder *recorder, struct group *group,
                              const struct tide_recorded_series *series)
{
    const struct tide_hash128 identity =
        tide_labels_identity(TIDE_SLICE(""), series->labels, group->tenant);
    struct tide_recorded_series copy = *series;
    enum tide_err err;

    TIDE_ASSERT(series->sample_count > 0);
    if (tide_map_get(&recorder->identities, TIDE_MAP_KEY(identity)) != NULL)
        return TIDE_OK;
    if (!can_be_recorded(series->labels)) {
        tide__omit(recorder, "it has no name, too many labels, or labels that are not UTF-8",
                   "a series of job \"%.*s\"", TIDE_SLICE_ARGS(group->job));
        return TIDE_OK;
    }
    TIDE_ASSERT(tide__recorder_room(recorder) > 0);
    extend_time_range(&recorder->recording, recorder->identities.count == 0, series);
    copy.is_counter = tide__is_counter(series);
    copy.times_ms = share_times(recorder, group, series);
    if (series->values != NULL) {
        double *values = tide_arena_new_array(recorder->arena, copy.sample_count, sizeof(*values));

        if (values == NULL)
            return TIDE_ERR_NO_MEMORY;
        copy.values = memcpy(values, series->values, copy.sample_count * sizeof(*values));
    }
    if (copy.times_ms == NULL || tide_map_add(&recorder->identities, TIDE_MAP_KEY(identity),
                                              sizeof(struct tide_map_node)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_labels_copy(recorder->arena, series->labels, &copy.labels);
    if (err == TIDE_OK)
        err = index_series(recorder, (struct tenant_series){copy.labels, group->tenant});
    if (err != TIDE_OK)
        return err;
    tide_buf_add(&group->series, &copy, sizeof(copy));
    return tide_buf_ok(&group->series);
}

/* A series, and all that decides which target it belongs to. */
struct member {
    const struct tide_recorded_series *series;
    struct tide_slice part;
    int64_t interval_ms;
    bool is_cloned;
};

static int compare_targets(const struct member *a, const struct member *b)
{
    if (a->is_cloned != b->is_cloned)
        return a->is_cloned ? -1 : 1;
    if (a->interval_ms != b->interval_ms)
        return a->interval_ms < b->interval_ms ? -1 : 1;
    return tide_slice_cmp(a->part, b->part);
}

static int compare_members(const void *left, const void *right)
{
    const struct member *a = left;
    const struct member *b = right;
    const int order = compare_targets(a, b);

    return order != 0 ? order : tide_series_cmp(a->series->labels, b->series->labels);
}

/* Returns the series with the most samples. Its interval is that of the scrapes. */
static const struct tide_recorded_series *longest_series(const struct group *group)
{
    const struct tide_recorded_series *series = ITEMS(struct tide_recorded_series, group->series);
    const struct tide_recorded_series *longest = series;

    for (size_t i = 1; i < ITEM_COUNT(struct tide_recorded_series, group->series); i++)
        if (series[i].sample_count > longest->sample_count)
            longest = &series[i];
    return longest;
}

static struct member member_of(const struct group *group, const struct tide_recorded_series *series,
                               int64_t usual_interval_ms)
{
    const int64_t own_ms = tide__measure_interval(series->times_ms, series->sample_count);
    /* The results of rules carry the labels of a target, but have an interval of their own. */
    const bool differs = own_ms > 0 && llabs(own_ms - usual_interval_ms) > usual_interval_ms / 4;

    return (struct member){.series = series,
                           .part = tide_labels_get(series->labels, group->part_label),
                           .interval_ms = differs ? own_ms : usual_interval_ms,
                           .is_cloned = tide_has_identity_label(series->labels)};
}

static enum tide_err add_target(struct recorder *recorder, const struct group *group,
                                const struct member *members, size_t count)
{
    struct tide_recorded_series *series =
        tide_arena_new_array(recorder->arena, count, sizeof(*series));
    struct tide_recorded_target target = {
        .job = tide_arena_copy(recorder->arena, group->job),
        .tenant = group->tenant,
        .kind = group->kind,
        .weight = 1,
        .is_cloned = members->is_cloned,
        .interval_ms = members->interval_ms,
        .series = series,
        .series_count = (uint32_t)count,
    };

    if (series == NULL || target.job.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++)
        series[i] = *members[i].series;
    if (target.is_cloned) {
        target.weight = fmin(fmax(group->weight, 1), TIDE_RECORDED_WEIGHT_MAX);
        target.churn_per_hour = fmin(group->churn_per_hour, TIDE_RECORDED_CHURN_PER_HOUR_MAX);
    } else if (group->weight > 1) {
        tide__omit(recorder, "they exceed --size, and have no identity label to be cloned by",
                   "%.0f series like %.*s", (group->weight - 1) * (double)count,
                   TIDE_SLICE_ARGS(tide_labels_get(series->labels, TIDE_SLICE(TIDE_LABEL_METRIC))));
    }
    if (!group->is_extra)
        recorder->covered_series += target.weight * (double)count;
    tide_buf_add(&recorder->targets, &target, sizeof(target));
    return tide_buf_ok(&recorder->targets);
}

enum tide_err tide__group_commit(struct recorder *recorder, struct group *group)
{
    const struct tide_recorded_series *series = ITEMS(struct tide_recorded_series, group->series);
    const size_t count = ITEM_COUNT(struct tide_recorded_series, group->series);
    const struct tide_recorded_series *longest;
    struct member *members;
    int64_t interval_ms;
    size_t first = 0;
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(group->kind < recorder->kind_count);
    if (count == 0)
        return TIDE_OK;
    members = tide_mem_array(count, sizeof(*members));
    if (members == NULL)
        return TIDE_ERR_NO_MEMORY;
    longest = longest_series(group);
    interval_ms = tide__measure_interval(longest->times_ms, longest->sample_count);
    if (interval_ms == 0 && group->is_interval_guessed)
        tide__omit(recorder, "it has only one sample, so the interval was guessed",
                   "the true interval of a target of the job \"%.*s\"",
                   TIDE_SLICE_ARGS(group->job));
    if (interval_ms == 0)
        interval_ms = group->default_interval_ms;
    for (size_t i = 0; i < count; i++)
        members[i] = member_of(group, &series[i], interval_ms);
    tide_sort(members, count, sizeof(*members), compare_members);
    for (size_t end = 1; end <= count && err == TIDE_OK; end++) {
        if (end < count && compare_targets(&members[first], &members[end]) == 0)
            continue;
        err = add_target(recorder, group, members + first, end - first);
        first = end;
    }
    tide_mem_free(members);
    return err;
}

void tide__group_deinit(struct group *group)
{
    tide_buf_deinit(&group->series);
    tide_map_clear(&group->times, NULL);
}
