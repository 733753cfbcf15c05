/* Records one chosen target. Its metrics that are within the limit form one group. Of each larger
 * one a share is recorded, with a higher weight. Those that have the same identity label, such as
 * the metrics of pods in kube-state-metrics, are divided together, and each pod becomes a target.
 */
#include "store_private.h"

#include "tide/base/integer.h"
#include "tide/recording/identity.h"

#include <math.h>

/* Samples that are older than this say little about the present. */
#define WINDOW_MS_MAX (INT64_C(24) * 3600 * 1000)
/* The interval of series that have only one sample: the default of Prometheus. */
#define DEFAULT_INTERVAL_MS 60000
/* Enough for a panel to show several lines, or for a few classic histograms. */
#define EXTRA_SERIES_MAX 50u

/* The churn of the targets that have one metric in one job. The key is their matchers. */
struct job_churn {
    struct tide_map_node node;
    double per_hour;
};

struct large_metric {
    struct metric_series series;
    struct tide_slice label; /* The one that divides it. */
};

struct target_reading {
    struct stores *stores;
    const struct surveyed_target *target;
    const char *matchers;
    struct group group; /* Has no series. All groups of the target start as its copies. */
    int64_t window_ms;
    uint32_t metric_series_max;
};

static struct tide_slice name_of(const struct target_reading *t,
                                 const struct surveyed_metric *metric)
{
    return tide_symbols_text(&t->stores->metric_names, metric->name);
}

static const char *with_name(const struct target_reading *t, const char *matchers,
                             const struct surveyed_metric *metric)
{
    return tide__matchers_with(t->stores->scratch, matchers, TIDE_SLICE(TIDE_LABEL_METRIC),
                               TIDE_MATCH_EQ, name_of(t, metric));
}

static struct fetch fetch_into(const struct target_reading *t, struct group *group)
{
    *group = t->group;
    return (struct fetch){t->stores, t->target->source, group, t->window_ms};
}

/* Commits a group unless there was an error, and frees it. */
static enum tide_err finish_group(const struct fetch *fetch, enum tide_err err)
{
    if (err == TIDE_OK)
        err = tide__group_commit(fetch->stores->recorder, fetch->group);
    tide__group_deinit(fetch->group);
    return err;
}

/* Returns a metric that is cheap to read, and that lives as long as the target. */
static const struct surveyed_metric *find_probe(const struct target_reading *t)
{
    const struct surveyed_metric *probe = NULL;
    uint64_t lowest_cost = UINT64_MAX;

    for (size_t i = 0; i < t->target->metric_count; i++) {
        const struct surveyed_metric *metric = &t->target->metrics[i];
        const struct tide_slice name = name_of(t, metric);
        uint64_t cost = metric->series_count;

        if (tide_slice_eq(name, TIDE_SLICE("up")))
            return metric;
        if (tide_slice_starts(name, TIDE_SLICE("ALERTS")))
            cost += UINT32_MAX;
        if (cost < lowest_cost) {
            lowest_cost = cost;
            probe = metric;
        }
    }
    return probe;
}

/* Sets the window to a time that has enough samples. The estimate of the interval is too high for
 * a young target, whose window has few samples anyway. */
static enum tide_err find_window(struct target_reading *t, const char *probe)
{
    struct source *source = t->target->source;
    const struct tide_json_value *result;
    int64_t sample_count = 1;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (probe != NULL)
        err = tide__source_query(source, source->at_ms, &result, "max(count_over_time({%s}[5m]))",
                                 probe);
    if (err == TIDE_OK)
        sample_count = tide_max_i64(tide__result_first_count(result), 1);
    else if (!tide__was_too_large(t->stores->recorder, err, NULL))
        return err;
    t->group.is_interval_guessed = true;
    t->group.default_interval_ms =
        tide_min_i64(tide_max_i64(SOURCE_LOOKBACK_MS / sample_count, TIDE_RECORDED_INTERVAL_MS_MIN),
                     DEFAULT_INTERVAL_MS);
    t->window_ms =
        (int64_t)t->stores->recorder->options->samples_max * SOURCE_LOOKBACK_MS / sample_count;
    t->window_ms = tide_min_i64(tide_max_i64(t->window_ms, SOURCE_LOOKBACK_MS), WINDOW_MS_MAX);
    return TIDE_OK;
}

/* Gets the churn of the targets of this job, or NAN. */
static enum tide_err find_job_churn(struct target_reading *t, const struct surveyed_metric *probe,
                                    double *out)
{
    struct stores *stores = t->stores;
    const char *matchers = with_name(
        t,
        tide__matchers_with(stores->scratch, "", TIDE_SLICE("job"), TIDE_MATCH_EQ, t->target->job),
        probe);
    const char *key = NULL;
    struct job_churn *known;

    if (matchers != NULL)
        key = tide_arena_printf(stores->scratch, "%td %s", t->target->source - stores->sources,
                                matchers);
    if (key == NULL)
        return TIDE_ERR_NO_MEMORY;
    known = tide_map_get(&stores->churn_of_jobs, tide_slice_str(key));
    if (known == NULL) {
        struct group group;
        const struct fetch fetch = fetch_into(t, &group);
        const enum tide_err err =
            tide__observe_churn(&fetch, matchers, TIDE_SLICE("instance"), out);

        if (err != TIDE_OK)
            return err;
        known = tide_map_add(&stores->churn_of_jobs, tide_slice_str(key), sizeof(*known));
        if (known == NULL)
            return TIDE_ERR_NO_MEMORY;
        known->per_hour = *out;
    }
    *out = known->per_hour;
    return TIDE_OK;
}

/* Adds to the group's churn that of series which are replaced while their target lives. They are
 * the given share of the series that the group stands for. */
static enum tide_err add_series_churn(const struct fetch *fetch, const char *matchers, double share)
{
    double per_hour = NAN;
    const enum tide_err err = tide__observe_churn(fetch, matchers, TIDE_SLICE(""), &per_hour);

    if (!isnan(per_hour))
        fetch->group->churn_per_hour += share * per_hour;
    return err;
}

/* Fetches the metrics that the regex names, and empties it. share: see add_series_churn(). */
static enum tide_err fetch_names(const struct target_reading *t, const struct fetch *fetch,
                                 struct tide_buf *regex, double share)
{
    const char *matchers;
    enum tide_err err = tide_buf_ok(regex);

    if (err != TIDE_OK || regex->len == 0)
        return err;
    matchers = tide__matchers_with(t->stores->scratch, t->matchers, TIDE_SLICE(TIDE_LABEL_METRIC),
                                   TIDE_MATCH_RE, tide_buf_view(regex));
    tide_buf_reset(regex);
    err = tide__fetch_series(fetch, matchers);
    return err == TIDE_OK ? add_series_churn(fetch, matchers, share) : err;
}

/* Returns the number of series in the metrics that are recorded whole, but at least 1. */
static double count_whole_series(const struct target_reading *t)
{
    double count = 0;

    for (size_t i = 0; i < t->target->metric_count; i++)
        if (t->target->metrics[i].series_count <= t->metric_series_max)
            count += (double)t->target->metrics[i].series_count;
    return fmax(count, 1);
}

static enum tide_err record_whole_metrics(const struct target_reading *t)
{
    struct group group;
    const struct fetch fetch = fetch_into(t, &group);
    const double whole_series = count_whole_series(t);
    struct tide_buf regex = {0};
    uint64_t batch_series = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < t->target->metric_count && err == TIDE_OK; i++) {
        const struct surveyed_metric *metric = &t->target->metrics[i];

        if (metric->series_count > t->metric_series_max)
            continue;
        if (metric->series_count > FETCH_SERIES_MAX) {
            const struct metric_series all = {with_name(t, t->matchers, metric),
                                              metric->series_count};

            err = tide__fetch_metric(&fetch, all, UINT64_MAX);
            if (err == TIDE_OK)
                err = add_series_churn(&fetch, all.matchers, (double)all.count / whole_series);
            continue;
        }
        if (batch_series + metric->series_count > FETCH_SERIES_MAX ||
            regex.len > SOURCE_REGEX_BYTES_MAX) {
            err = fetch_names(t, &fetch, &regex, (double)batch_series / whole_series);
            batch_series = 0;
        }
        tide__regex_add(&regex, regex.len == 0, name_of(t, metric));
        batch_series += metric->series_count;
    }
    if (err == TIDE_OK)
        err = fetch_names(t, &fetch, &regex, (double)batch_series / whole_series);
    tide_buf_deinit(&regex);
    return finish_group(&fetch, err);
}

/* Records a share of some metrics that one label divides, with the weight of them all. */
static enum tide_err record_share(const struct target_reading *t, const struct large_metric *large,
                                  size_t count)
{
    struct metric_series *metrics =
        tide_arena_new_array(t->stores->scratch, count, sizeof(*metrics));
    struct group group;
    const struct fetch fetch = fetch_into(t, &group);
    uint64_t series_count = 0, taken_count;
    enum tide_err err;

    if (metrics == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        metrics[i] = large[i].series;
        series_count += metrics[i].count;
    }
    if (tide_is_identity_label(large->label))
        group.part_label = large->label;
    err = add_series_churn(&fetch, metrics->matchers, 1);
    if (err == TIDE_OK)
        err = tide__fetch_share(&fetch, metrics, count, large->label, count * t->metric_series_max);
    taken_count = ITEM_COUNT(struct tide_recorded_series, group.series);
    if (taken_count > 0)
        group.weight *= (double)series_count / (double)taken_count;
    return finish_group(&fetch, err);
}

/* Sorts by the dividing label, and puts the smallest metric first, because it shows the churn. */
static int compare_large_metrics(const void *left, const void *right)
{
    const struct large_metric *a = left;
    const struct large_metric *b = right;
    const int order = tide_slice_cmp(a->label, b->label);

    if (order != 0)
        return order;
    if (a->series.count != b->series.count)
        return a->series.count < b->series.count ? -1 : 1;
    return strcmp(a->series.matchers, b->series.matchers);
}

static enum tide_err record_large_metrics(const struct target_reading *t)
{
    struct large_metric *large =
        tide_arena_new_array(t->stores->scratch, t->target->metric_count, sizeof(*large));
    struct group group;
    const struct fetch fetch = fetch_into(t, &group);
    size_t count = 0, first = 0;
    enum tide_err err = large == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; i < t->target->metric_count && err == TIDE_OK; i++) {
        const struct surveyed_metric *metric = &t->target->metrics[i];

        if (metric->series_count <= t->metric_series_max)
            continue;
        large[count].series =
            (struct metric_series){with_name(t, t->matchers, metric), metric->series_count};
        err = tide__find_dividing_label(&fetch, large[count].series.matchers, &large[count].label);
        count++;
    }
    if (err != TIDE_OK)
        return err;
    tide_sort(large, count, sizeof(*large), compare_large_metrics);
    for (size_t end = 1; end <= count && err == TIDE_OK; end++) {
        if (end < count && tide_is_identity_label(large[first].label) &&
            tide_slice_eq(large[first].label, large[end].label))
            continue;
        err = record_share(t, large + first, end - first);
        first = end;
    }
    return err;
}

enum tide_err tide__record_target(struct stores *stores, const struct chosen_target *chosen,
                                  uint32_t metric_series_max, bool *has_churn)
{
    struct target_reading t = {.stores = stores,
                               .target = chosen->target,
                               .matchers = tide__target_matchers(stores, chosen->target),
                               .group = {.job = chosen->target->job,
                                         .tenant = chosen->target->tenant,
                                         .kind = chosen->kind,
                                         .weight = chosen->weight},
                               .metric_series_max = metric_series_max};
    const struct surveyed_metric *probe = find_probe(&t);
    double churn_per_hour = NAN;
    enum tide_err err = find_window(&t, with_name(&t, t.matchers, probe));

    if (err == TIDE_OK)
        err = find_job_churn(&t, probe, &churn_per_hour);
    *has_churn = !isnan(churn_per_hour);
    t.group.churn_per_hour = *has_churn ? churn_per_hour : 0;
    if (err == TIDE_OK)
        err = record_whole_metrics(&t);
    return err == TIDE_OK ? record_large_metrics(&t) : err;
}

enum tide_err tide__record_extra(struct stores *stores, const struct surveyed_target *target,
                                 struct metric_series metric)
{
    const uint32_t room = tide__recorder_room(stores->recorder);
    struct target_reading t = {.stores = stores,
                               .target = target,
                               .group = {.job = target->job,
                                         .tenant = target->tenant,
                                         .kind = stores->recorder->kind_count++,
                                         .weight = 1,
                                         .is_extra = true}};
    struct group group;
    struct fetch fetch;
    const enum tide_err err = find_window(&t, metric.matchers);

    if (err != TIDE_OK)
        return err;
    fetch = fetch_into(&t, &group);
    return finish_group(
        &fetch,
        tide__fetch_metric(&fetch, metric, room < EXTRA_SERIES_MAX ? room : EXTRA_SERIES_MAX));
}
