/* Counts the active series by metric name, job and instance. An index cannot tell that: Prometheus
 * lists series for hours after they have ended, and VictoriaMetrics for a day. So the survey sends
 * instant queries, which read one sample of each series. Each of them names one large metric or a
 * few small ones, and costs about as much as a panel of a dashboard. */
#include "store_private.h"

#include "tide/base/compare.h"

/* A query should count about so many series. Most stores name their largest metrics beforehand. Of
 * the others, neighbours in the alphabet tend to be alike. */
#define QUERY_SERIES 50000u
#define QUERY_METRICS_MAX 32u
/* Bounds the memory of the survey to some hundred MiB. */
#define TARGETS_MAX 1000000u
#define COUNTS_MAX 30000000u

/* One replica of a target in one source. The key consists of these four. */
struct replica {
    struct tide_map_node node;
    struct surveyed_target target;
    struct tide_buf metrics; /* This is an array of struct surveyed_metric. */
};

struct survey {
    struct stores *stores;
    struct tide_map replicas;
    struct tide_buf key;
    size_t count_total;
};

static struct replica *find_replica(struct survey *survey, struct source *source,
                                    const struct tide_json_value *item)
{
    struct replica *replica;
    struct tide_reader key;

    tide_buf_reset(&survey->key);
    tide_buf_bytes(&survey->key, tide__result_label(item, TIDE_SLICE("job")));
    tide_buf_bytes(&survey->key, tide__result_label(item, TIDE_SLICE("instance")));
    tide_buf_bytes(&survey->key, tide__result_label(item, source->replica_label));
    tide_buf_uvarint(&survey->key, (uint64_t)(source - survey->stores->sources));
    if (survey->key.failed)
        return NULL;
    replica = tide_map_get(&survey->replicas, tide_buf_view(&survey->key));
    if (replica != NULL)
        return replica;
    key = tide_reader(tide_arena_copy(survey->stores->arena, tide_buf_view(&survey->key)));
    replica = tide_arena_new_array(survey->stores->arena, 1, sizeof(*replica));
    if (key.rest.ptr == NULL || replica == NULL ||
        tide_map_insert(&survey->replicas, &replica->node, key.rest) != TIDE_OK)
        return NULL;
    replica->target.source = source;
    replica->target.tenant = source->tenant;
    replica->target.job = tide_get_bytes(&key);
    replica->target.instance = tide_get_bytes(&key);
    replica->target.replica = tide_get_bytes(&key);
    return replica;
}

/* Adds the counts of a response, and gets their sum. */
static enum tide_err add_counts(struct survey *survey, struct source *source,
                                const struct tide_json_value *result, uint64_t *series_count)
{
    *series_count = 0;
    TIDE_JSON_EACH_ITEM (item, result) {
        const struct tide_slice name = tide__result_label(item, TIDE_SLICE(TIDE_LABEL_METRIC));
        struct surveyed_metric metric = {.series_count = tide__result_count(item)};
        struct replica *replica;

        if (name.len == 0 || metric.series_count == 0)
            continue;
        if (survey->replicas.count >= TARGETS_MAX || ++survey->count_total > COUNTS_MAX)
            return tide_diag_err(source->diag, TIDE_ERR_LIMIT,
                                 "the source has too many targets: record one tenant or shard, and "
                                 "replay it at a multiple");
        replica = find_replica(survey, source, item);
        if (replica == NULL ||
            tide_symbols_add(&survey->stores->metric_names, name, &metric.name) != TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        tide_buf_add(&replica->metrics, &metric, sizeof(metric));
        replica->target.series_count += metric.series_count;
        *series_count += metric.series_count;
    }
    return TIDE_OK;
}

/* Counts the series of some metrics. It may reduce *count, to keep the query short. */
static enum tide_err count_metrics(struct survey *survey, struct source *source,
                                   const struct tide_slice *names, size_t *count,
                                   uint64_t *series_count)
{
    struct tide_arena *scratch = survey->stores->scratch;
    const char *replica_label = tide__label_text(scratch, source->replica_label);
    const struct tide_json_value *result;
    const char *matchers = NULL;
    struct tide_buf regex = {0};
    size_t taken = 0;
    enum tide_err err;

    for (; taken < *count && regex.len < SOURCE_REGEX_BYTES_MAX; taken++)
        tide__regex_add(&regex, taken == 0, names[taken]);
    *count = taken;
    if (!regex.failed)
        matchers = tide__matchers_with(scratch, "", TIDE_SLICE(TIDE_LABEL_METRIC), TIDE_MATCH_RE,
                                       tide_buf_view(&regex));
    tide_buf_deinit(&regex);
    if (matchers == NULL || replica_label == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__source_query(source, source->at_ms, &result,
                             "count by (__name__, job, instance%s%s) ({%s})",
                             replica_label[0] != 0 ? ", " : "", replica_label, matchers);
    if (err == TIDE_OK)
        return add_counts(survey, source, result, series_count);
    /* A single metric cannot be divided further. */
    if (taken == 1 && tide__was_too_large(survey->stores->recorder, err, matchers))
        return TIDE_OK;
    return err;
}

static enum tide_err list_metric_names(struct stores *stores, struct source *source,
                                       struct tide_slice **out, size_t *count)
{
    const struct tide_json_value *list;
    const enum tide_err err = tide__source_list(source, TIDE_SLICE(TIDE_LABEL_METRIC), NULL, &list);

    if (err != TIDE_OK)
        return err;
    *count = list->span - 1;
    *out = tide_arena_new_array(stores->arena, *count, sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < *count; i++) {
        (*out)[i] = tide_arena_copy(stores->arena, list[1 + i].as.text);
        if ((*out)[i].ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    tide_sort(*out, *count, sizeof(**out), tide_compare_slices);
    return TIDE_OK;
}

/* Sets the sizes of the largest metrics, as far as the store's statistics have them. These are only
 * hints, so a store without statistics is no error. */
static void find_large_metrics(struct source *source, const struct tide_slice *names, size_t count,
                               uint64_t *sizes)
{
    const struct tide_json_value *root, *list;
    char path[128];

    (void)snprintf(path, sizeof(path), "%s/api/v1/status/tsdb?limit=500&topN=500",
                   source->api.prefix);
    if (tide_api_get(&source->api, path, NULL) != TIDE_OK ||
        tide_json_read(source->json, tide_buf_view(&source->api.answer), &root, NULL) != TIDE_OK)
        return;
    list = tide_json_member(tide_json_member(root, TIDE_SLICE("data")),
                            TIDE_SLICE("seriesCountByMetricName"));
    if (!tide_json_is(list, TIDE_JSON_ARRAY))
        return;
    TIDE_JSON_EACH_ITEM (item, list) {
        const struct tide_json_value *name = tide_json_member(item, TIDE_SLICE("name"));
        const struct tide_json_value *size = tide_json_member(item, TIDE_SLICE("value"));
        const struct tide_slice *found;

        if (!tide_json_is(name, TIDE_JSON_STRING) || !tide_json_is(size, TIDE_JSON_INTEGER))
            continue;
        found = bsearch(&name->as.text, names, count, sizeof(*names), tide_compare_slices);
        if (found != NULL)
            sizes[found - names] = (uint64_t)size->as.integer;
    }
}

/* Returns how many of the next metrics fit into one query: from 1 to count_max. */
static size_t count_fitting(const uint64_t *sizes, size_t count_max)
{
    uint64_t series_count = sizes[0];
    size_t count = 1;

    for (; count < count_max && series_count + sizes[count] <= QUERY_SERIES; count++)
        series_count += sizes[count];
    return count;
}

static enum tide_err survey_source(struct survey *survey, struct source *source)
{
    struct recorder *recorder = survey->stores->recorder;
    struct tide_slice *names = NULL;
    size_t name_count = 0, done = 0, batch = 1;
    enum tide_err err = list_metric_names(survey->stores, source, &names, &name_count);
    uint64_t *sizes;

    if (err != TIDE_OK)
        return err;
    sizes = tide_arena_new_array(survey->stores->arena, name_count, sizeof(*sizes));
    if (sizes == NULL)
        return TIDE_ERR_NO_MEMORY;
    find_large_metrics(source, names, name_count, sizes);
    while (err == TIDE_OK && done < name_count) {
        size_t count =
            count_fitting(sizes + done, batch < name_count - done ? batch : name_count - done);
        uint64_t series_count = 0;

        tide__progress(recorder, "Counting the series of metrics", done, name_count);
        tide_arena_reset(survey->stores->scratch);
        err = count_metrics(survey, source, names + done, &count, &series_count);
        if (tide__was_too_large(recorder, err, NULL)) {
            batch = count / 2;
            err = TIDE_OK;
            continue;
        }
        done += count;
        if (series_count > QUERY_SERIES)
            batch = 1;
        else if (series_count < QUERY_SERIES / 2 && batch * 2 <= QUERY_METRICS_MAX)
            batch *= 2;
    }
    return err;
}

static int compare_metrics(const void *left, const void *right)
{
    const struct surveyed_metric *a = left;
    const struct surveyed_metric *b = right;

    return tide_compare_u32(&a->name, &b->name);
}

static int compare_addresses(const struct surveyed_target *a, const struct surveyed_target *b)
{
    int order = tide_compare_u32(&a->tenant, &b->tenant);

    if (order == 0)
        order = tide_slice_cmp(a->job, b->job);
    return order != 0 ? order : tide_slice_cmp(a->instance, b->instance);
}

/* Puts the replicas of a target next to each other, the most complete one first. */
static int compare_replicas(const void *left, const void *right)
{
    const struct surveyed_target *a = left;
    const struct surveyed_target *b = right;
    int order = compare_addresses(a, b);

    if (order == 0)
        order = tide_compare_u64(&b->series_count, &a->series_count);
    if (order == 0 && a->source != b->source)
        order = a->source < b->source ? -1 : 1;
    return order != 0 ? order : tide_slice_cmp(a->replica, b->replica);
}

static enum tide_err list_replicas(struct survey *survey)
{
    struct stores *stores = survey->stores;

    stores->targets =
        tide_arena_new_array(stores->arena, survey->replicas.count, sizeof(*stores->targets));
    if (stores->targets == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct replica, replica, &survey->replicas) {
        struct surveyed_target *target = &stores->targets[stores->target_count++];
        struct tide_slice copy;

        *target = replica->target;
        target->metric_count = ITEM_COUNT(struct surveyed_metric, replica->metrics);
        tide_sort(replica->metrics.ptr, target->metric_count, sizeof(*target->metrics),
                  compare_metrics);
        copy = tide_arena_copy(stores->arena, tide_buf_view(&replica->metrics));
        if (copy.ptr == NULL || replica->metrics.failed)
            return TIDE_ERR_NO_MEMORY;
        target->metrics = (const struct surveyed_metric *)(const void *)copy.ptr;
        tide_buf_deinit(&replica->metrics);
    }
    return TIDE_OK;
}

/* Keeps one replica of each target. Series without the replica label are no replica of those with
 * it: a store's own rules may write them under the same job and instance. */
static void drop_second_replicas(struct stores *stores)
{
    struct recorder *recorder = stores->recorder;
    struct surveyed_target *targets = stores->targets;
    uint64_t kept_series = 0, repeated_series = 0, further_series = 0;
    size_t copies[2] = {0, 0}; /* So many have this address, without and with the replica label. */
    size_t kept = 0;

    tide_sort(targets, stores->target_count, sizeof(*targets), compare_replicas);
    for (size_t i = 0; i < stores->target_count; i++) {
        const bool has_label = targets[i].replica.len > 0;

        if (kept > 0 && compare_addresses(&targets[kept - 1], &targets[i]) != 0)
            copies[0] = copies[1] = 0;
        copies[has_label]++;
        if (copies[has_label] == 1) {
            kept_series += targets[i].series_count;
            targets[kept++] = targets[i];
        } else if (copies[has_label] == 2) {
            repeated_series += targets[i].series_count;
        } else {
            further_series += targets[i].series_count;
        }
    }
    stores->target_count = kept;
    recorder->recording.source_series += kept_series;
    if (repeated_series * 2 > kept_series)
        recorder->recording.sender_count = 2;
    else if (repeated_series > 0)
        tide__omit(recorder, "another replica or store has the same job and instance",
                   "%.0f series", (double)repeated_series);
    if (further_series == 0)
        return;
    recorder->recording.source_series +=
        further_series / (recorder->recording.sender_count == 2 ? 2 : 1);
    tide__omit(
        recorder,
        "over two replicas or stores have the same job and instance: record each cluster by itself",
        "%.0f series", (double)further_series);
}

static void deinit_replica(void *entry)
{
    tide_buf_deinit(&((struct replica *)entry)->metrics);
}

enum tide_err tide__survey(struct stores *stores)
{
    struct survey survey = {.stores = stores};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < stores->source_count && err == TIDE_OK; i++)
        err = survey_source(&survey, &stores->sources[i]);
    if (err == TIDE_OK)
        err = list_replicas(&survey);
    if (err == TIDE_OK)
        drop_second_replicas(stores);
    tide_map_clear(&survey.replicas, deinit_replica);
    tide_buf_deinit(&survey.key);
    return err;
}

const char *tide__target_matchers(struct stores *stores, const struct surveyed_target *target)
{
    struct tide_arena *arena = stores->scratch;
    const struct tide_slice replica_label = target->source->replica_label;
    const char *text =
        tide__matchers_with(arena, "", TIDE_SLICE("job"), TIDE_MATCH_EQ, target->job);

    text =
        tide__matchers_with(arena, text, TIDE_SLICE("instance"), TIDE_MATCH_EQ, target->instance);
    if (replica_label.len > 0)
        text = tide__matchers_with(arena, text, replica_label, TIDE_MATCH_EQ, target->replica);
    return text;
}
