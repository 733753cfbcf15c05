/* Describes the metrics and labels of one target. Its samples are read in small batches. */
#include "profiler_private.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>

/* Metrics are read together up to this many series. Of a larger one, only examples are read. */
#define BATCH_SERIES 250
#define BATCH_METRICS 50 /* Stores limit the length of a query. */
#define EXAMPLE_SERIES 24
#define SAMPLES_RANGE "[1h]"
#define DEFAULT_INTERVAL_MS 15000

struct target {
    struct profiler *profiler;
    const char *job_name, *instance;
    struct tide_profile_job *job;
    json_t *shared; /* The labels that all series so far have, with one value. NULL: no series. */
    struct sample_sums sums;
};

/* Labels and metrics both begin with their name. */
static int compare_names(const void *a, const void *b)
{
    return tide_slice_cmp(*(const struct tide_slice *)a, *(const struct tide_slice *)b);
}

/* Copies a name with its NUL, which text_of() relies on. */
static enum tide_err copy_name(struct target *t, const char *name, struct tide_slice *out)
{
    const char *copy = tide_arena_printf(t->profiler->arena, "%s", name);

    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = tide_slice_str(copy);
    return TIDE_OK;
}

static const char *text_of(struct tide_slice name)
{
    return (const char *)name.ptr;
}

/* Appends `before`, and a selector without its closing brace. instance and metric may be NULL. */
static struct tide_buf *begin_query(struct target *t, const char *before, const char *instance,
                                    const struct tide_profile_metric *metric)
{
    struct tide_buf *query = &t->profiler->query;

    tide_buf_printf(query, "%s{", before);
    tide__query_add_matcher(query, "job", t->job_name);
    if (instance != NULL)
        tide__query_add_matcher(query, "instance", instance);
    if (metric != NULL)
        tide__query_add_matcher(query, "__name__", text_of(metric->name));
    return query;
}

/* ---- Labels ---- */

/* Asks the store how many values a label of a metric has. instance: NULL for the whole job. */
static enum tide_err count_values(struct target *t, const char *instance,
                                  const struct tide_profile_metric *metric, uint32_t most,
                                  struct tide_profile_label *label)
{
    struct tide_buf *query = begin_query(t, "count(count(", instance, metric);
    double count = 0;
    enum tide_err err;

    tide_buf_str(query, "}) by (");
    tide__query_add_name(query, text_of(label->name));
    tide_buf_str(query, "))");
    err = tide__profiler_count(t->profiler, 0, &count);
    label->values = (uint32_t)fmin(fmax(count, 1), most);
    return err;
}

static enum tide_err narrow_shared(struct target *t, json_t *labels)
{
    const char *name;
    json_t *value;
    void *next;

    if (t->shared == NULL && (t->shared = json_copy(labels)) == NULL)
        return TIDE_ERR_NO_MEMORY;
    json_object_foreach_safe(t->shared, next, name, value)
    {
        if (!json_equal(value, json_object_get(labels, name)))
            (void)json_object_del(t->shared, name);
    }
    return TIDE_OK;
}

/* Adds labels to `seen`, which has the set of values for each name. */
static enum tide_err add_values(json_t *seen, json_t *labels)
{
    const char *name;
    json_t *value;

    json_object_foreach(labels, name, value)
    {
        if (!json_is_string(value) || name[0] == '\0' || strcmp(name, "__name__") == 0)
            continue;
        if (json_object_get(seen, name) == NULL)
            (void)json_object_set_new(seen, name, json_object()); /* Or the next call fails. */
        if (json_object_set_new(json_object_get(seen, name), json_string_value(value), json_null()))
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

static enum tide_err shapes_of(struct target *t, json_t *seen, struct tide_profile_labels *out)
{
    const char *name, *value;
    json_t *values, *unused;

    out->list =
        tide_arena_new_array(t->profiler->arena, json_object_size(seen) + 1, sizeof(*out->list));
    if (out->list == NULL)
        return TIDE_ERR_NO_MEMORY;
    json_object_foreach(seen, name, values)
    {
        struct tide_profile_label *label = &out->list[out->count++];
        double bytes = 0;

        json_object_foreach(values, value, unused) bytes += (double)strlen(value);
        label->values = (uint32_t)json_object_size(values);
        label->bytes =
            (uint32_t)fmin(fmax(round(bytes / label->values), 1), TIDE_PROFILE_VALUE_BYTES_MAX);
        if (copy_name(t, name, &label->name) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
    }
    qsort(out->list, out->count, sizeof(*out->list), compare_names);
    return TIDE_OK;
}

/* Leaves a metric the labels that are not the job's, with enough values for its series. */
static void finish_labels(const struct target *t, struct tide_profile_metric *metric)
{
    struct tide_profile_labels *labels = &metric->labels;
    double combinations = 1;
    size_t kept = 0;
    bool has_bounds = false;

    for (size_t i = 0; i < labels->count && kept < TIDE_PROFILE_LABELS_MAX; i++) {
        struct tide_profile_label label = labels->list[i];

        if (json_object_get(t->shared, text_of(label.name)) != NULL)
            continue;
        if (label.values > metric->series) /* Some of the series have ended. */
            label.values = metric->series;
        has_bounds = has_bounds || tide_slice_eq(label.name, TIDE_SLICE("le"));
        combinations *= label.values;
        labels->list[kept++] = label;
    }
    labels->count = kept;
    if (kept == 0)
        metric->series = 1;
    else if (combinations < metric->series) /* Some differ by lacking a label. */
        labels->list[0].values =
            (uint32_t)ceil(metric->series / (combinations / labels->list[0].values));
    if (metric->kind == TIDE_PROFILE_BUCKET && !has_bounds)
        metric->kind = TIDE_PROFILE_COUNTER;
}

/* The metric with the fewest series tells most cheaply how the targets differ. */
static enum tide_err describe_job_labels(struct target *t)
{
    struct tide_profile_job *job = t->job;
    const struct tide_profile_metric *smallest = job->metrics;
    json_t *seen = json_object();
    enum tide_err err = add_values(seen, t->shared);

    if (err == TIDE_OK)
        err = shapes_of(t, seen, &job->labels);
    json_decref(seen);
    if (job->labels.count > TIDE_PROFILE_LABELS_MAX)
        job->labels.count = TIDE_PROFILE_LABELS_MAX;
    for (size_t i = 0; i < job->metric_count; i++)
        if (job->metrics[i].series <= smallest->series)
            smallest = &job->metrics[i];
    for (size_t i = 0; i < job->labels.count && job->targets > 1 && err == TIDE_OK; i++)
        err = count_values(t, NULL, smallest, job->targets, &job->labels.list[i]);
    return err;
}

/* ---- Metrics ---- */

static enum tide_err list_metrics(struct target *t)
{
    struct tide_profile_job *job = t->job;
    json_t *result = NULL;
    enum tide_err err;

    tide_buf_str(begin_query(t, "count by (__name__) (", t->instance, NULL), "__name__!=\"\"})");
    err = tide__profiler_ask(t->profiler, 0, &result);
    job->metric_count = json_array_size(result);
    job->metrics =
        tide_arena_new_array(t->profiler->arena, job->metric_count + 1, sizeof(*job->metrics));
    if (job->metrics == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < job->metric_count && err == TIDE_OK; i++) {
        const json_t *series = json_array_get(result, i);

        job->metrics[i].series = tide__result_count(series);
        err = copy_name(t, tide__result_label(series, "__name__"), &job->metrics[i].name);
    }
    json_decref(result);
    if (err != TIDE_OK)
        return err;
    qsort(job->metrics, job->metric_count, sizeof(*job->metrics), compare_names);
    return job->metric_count == 0 ? TIDE_END : TIDE_OK;
}

/* Describes a metric by those series of a range vector that are its own. */
static enum tide_err describe_metric(struct target *t, const json_t *result,
                                     struct tide_profile_metric *metric)
{
    json_t *own = json_array(), *seen = json_object();
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < json_array_size(result) && err == TIDE_OK; i++) {
        json_t *series = json_array_get(result, i), *labels = json_object_get(series, "metric");

        if (!json_is_object(labels) ||
            strcmp(tide__result_label(series, "__name__"), text_of(metric->name)) != 0)
            continue;
        err = json_array_append(own, series) == 0 ? add_values(seen, labels) : TIDE_ERR_NO_MEMORY;
        if (err == TIDE_OK)
            err = narrow_shared(t, labels);
    }
    if (err == TIDE_OK)
        err = shapes_of(t, seen, &metric->labels);
    if (err == TIDE_OK)
        err = tide__values_describe(own, metric, &t->sums);
    json_decref(own);
    json_decref(seen);
    return err;
}

static enum tide_err describe_batch(struct target *t, struct tide_profile_metric *metrics,
                                    size_t count)
{
    struct tide_buf *query = begin_query(t, "", t->instance, NULL);
    json_t *result = NULL;
    enum tide_err err;

    for (size_t i = 0; i < count; i++) {
        tide_buf_str(query, i == 0 ? "__name__=~\"" : "|");
        for (const uint8_t *at = metrics[i].name.ptr; *at != '\0'; at++)
            if (isalnum(*at) || *at == '_' || *at >= 0x80)
                tide_buf_byte(query, *at);
            else
                tide_buf_printf(query, "\\\\x%02x", *at);
    }
    tide_buf_str(query, "\"}" SAMPLES_RANGE);
    err = tide__profiler_ask(t->profiler, 0, &result);
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = describe_metric(t, result, &metrics[i]);
    json_decref(result);
    return err;
}

/* Appends the samples of the series with these labels to `examples`. */
static enum tide_err read_example(struct target *t, const struct tide_profile_metric *metric,
                                  const json_t *series, json_t *examples)
{
    struct tide_buf *query = begin_query(t, "", t->instance, metric);
    json_t *labels = json_object_get(series, "metric"), *result = NULL, *unused;
    const char *name;
    enum tide_err err;

    json_object_foreach(labels, name, unused)
        tide__query_add_matcher(query, name, tide__result_label(series, name));
    tide_buf_str(query, "}" SAMPLES_RANGE);
    err = tide__profiler_ask(t->profiler, 0, &result);
    if (json_array_size(result) > 0 && json_array_extend(examples, result) != 0)
        err = TIDE_ERR_NO_MEMORY;
    json_decref(result);
    return err;
}

static enum tide_err describe_large_metric(struct target *t, struct tide_profile_metric *metric)
{
    json_t *chosen = NULL, *examples = json_array();
    enum tide_err err;

    /* By their values, topk() would choose the busiest series, and no histograms. */
    tide_buf_printf(&t->profiler->query, "topk(%d, ", EXAMPLE_SERIES);
    tide_buf_printf(begin_query(t, "count_over_time(", t->instance, metric), "}[%ds]))",
                    PROFILER_ACTIVE_S);
    err = tide__profiler_ask(t->profiler, 0, &chosen);
    for (size_t i = 0; i < json_array_size(chosen) && i < EXAMPLE_SERIES && err == TIDE_OK; i++)
        err = read_example(t, metric, json_array_get(chosen, i), examples);
    if (err == TIDE_OK)
        err = describe_metric(t, examples, metric);
    for (size_t i = 0; i < metric->labels.count && err == TIDE_OK; i++) {
        struct tide_profile_label *label = &metric->labels.list[i];

        err = count_values(t, t->instance, metric, metric->series, label);
        if (label->values > 1)
            (void)json_object_del(t->shared, text_of(label->name));
    }
    json_decref(chosen);
    json_decref(examples);
    return err;
}

static enum tide_err describe_metrics(struct target *t)
{
    struct tide_profile_metric *metrics = t->job->metrics;
    enum tide_err err = TIDE_OK;

    for (size_t first = 0, end; first < t->job->metric_count && err == TIDE_OK; first = end) {
        uint64_t series = metrics[first].series;

        for (end = first + 1; end < t->job->metric_count && end - first < BATCH_METRICS &&
                              series + metrics[end].series <= BATCH_SERIES;
             end++)
            series += metrics[end].series;
        err = series > BATCH_SERIES ? describe_large_metric(t, &metrics[first])
                                    : describe_batch(t, &metrics[first], end - first);
    }
    return err;
}

/* Rounds away the jitter of scrapes. */
static int64_t interval_ms_of(const struct sample_sums *sums)
{
    const double ms = 1000 * sums->series / sums->samples_per_s;

    return ms < 950 ? llround(ms) : 100 * llround(ms / 100);
}

enum tide_err tide__target_describe(struct profiler *profiler, const char *job,
                                    const char *instance, double series,
                                    struct tide_profile_job *out)
{
    struct tide_profile_job found = {.interval_ms = DEFAULT_INTERVAL_MS};
    struct target t = {.profiler = profiler, .job_name = job, .instance = instance, .job = &found};
    enum tide_err err = list_metrics(&t);

    if (err == TIDE_OK)
        err = describe_metrics(&t);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < found.metric_count; i++)
            finish_labels(&t, &found.metrics[i]);
        found.targets = (uint32_t)fmin(
            fmax(round(series / (double)tide_profile_target_series(&found)), 1), UINT32_MAX);
        err = describe_job_labels(&t);
    }
    json_decref(t.shared);
    if (err != TIDE_OK)
        return err;
    if (t.sums.series > 0)
        found.interval_ms = interval_ms_of(&t.sums);
    else
        fprintf(
            stderr,
            "tidemark profile: no series of job \"%s\" has two samples; its interval is assumed\n",
            job);
    found.head_bytes = t.sums.float_series > 0 ? t.sums.head_bytes / t.sums.float_series : NAN;
    found.block_bytes = t.sums.float_series > 0 ? t.sums.block_bytes / t.sums.float_series : NAN;
    *out = found;
    return TIDE_OK;
}
