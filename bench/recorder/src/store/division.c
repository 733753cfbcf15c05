/* Divides the series of large metrics by the values of a label, so that a part of them can be read,
 * or all of them in several requests.
 *
 * A value is taken with all its series, so a pod keeps its metrics and a histogram its buckets.
 * Values come in the same order for every metric and target: first those that are in the recording
 * already, and then the others by their hashes. So the pods that are taken from kube-state-metrics
 * are those whose containers were taken from cAdvisor, and joins between them have results. Among
 * the recorded values, those of heavy targets come first, because a join matches only the clones
 * that both sides have. If even one value has too many series, it is divided by a further label. */
#include "store_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/recording/identity.h"

#include <math.h>

/* A response with the counts of more values would be too large. */
#define VALUES_MAX 100000u
/* With fewer values, an identity label is too coarse to be preferred. */
#define IDENTITY_VALUES_MIN 8u
#define DEPTH_MAX 6

/* A value of identity labels in the recorded series. The key is that value. */
struct recorded_identity {
    struct tide_map_node node;
    double weight; /* That of the heaviest target that has it. */
};

/* The series of all metrics that have one value of the label. The key is that value. */
struct part {
    struct tide_map_node node;
    uint64_t series_count;
    uint64_t hash;
    double recorded_weight; /* 0 if the value is not in the recording. */
    bool is_taken;
};

/* The series of one metric in a part. */
struct share {
    struct part *part;
    uint32_t metric_index, series_count;
};

struct division {
    const struct fetch *fetch;
    const struct metric_series *metrics;
    struct tide_slice label;
    int depth;
    struct tide_map parts;
    struct tide_buf shares; /* This is an array of struct share, sorted by metric. */
};

static enum tide_err fetch_metric(const struct fetch *fetch, struct metric_series metric,
                                  uint64_t quota, int depth);

static bool can_divide(struct tide_slice name)
{
    return name.len > 0 &&
           !tide_comma_list_has(TIDE_SLICE("__name__,job,instance,le,quantile"), name);
}

/* Returns how well a label divides; 0 if it does not. Pods are best, because most joins are on
 * them. Other identity labels come next, and then the label with the most values. */
static uint64_t merit_of(struct tide_slice name, size_t value_count)
{
    if (value_count < 2 || value_count > VALUES_MAX)
        return 0;
    if (value_count < IDENTITY_VALUES_MIN || !tide_is_identity_label(name))
        return value_count;
    if (tide_slice_ends(name, TIDE_SLICE("pod")) || tide_slice_ends(name, TIDE_SLICE("pod_name")) ||
        tide_slice_ends(name, TIDE_SLICE("pod.name")))
        return UINT64_MAX;
    return VALUES_MAX + value_count;
}

static enum tide_err list_labels(const struct fetch *fetch, const char *matchers,
                                 struct tide_buf *names)
{
    const struct tide_json_value *list;
    const enum tide_err err = tide__source_list(fetch->source, TIDE_SLICE(""), matchers, &list);

    if (err != TIDE_OK)
        return err;
    TIDE_JSON_EACH_ITEM (item, list) {
        const struct tide_slice name = tide_arena_copy(fetch->stores->scratch, item->as.text);

        if (name.ptr == NULL)
            return TIDE_ERR_NO_MEMORY;
        if (can_divide(name))
            tide_buf_add(names, &name, sizeof(name));
    }
    return tide_buf_ok(names);
}

enum tide_err tide__find_dividing_label(const struct fetch *fetch, const char *matchers,
                                        struct tide_slice *out)
{
    struct tide_buf names = {0};
    uint64_t best = 0;
    enum tide_err err =
        matchers == NULL ? TIDE_ERR_NO_MEMORY : list_labels(fetch, matchers, &names);

    *out = TIDE_SLICE("");
    for (size_t i = 0; i < ITEM_COUNT(struct tide_slice, names) && err == TIDE_OK; i++) {
        const struct tide_slice name = ITEMS(struct tide_slice, names)[i];
        const struct tide_json_value *values;

        err = tide__source_list(fetch->source, name, matchers, &values);
        if (err == TIDE_OK && merit_of(name, values->span - 1) > best) {
            best = merit_of(name, values->span - 1);
            *out = name;
        }
        if (tide__was_too_large(fetch->stores->recorder, err, NULL))
            err = TIDE_OK;
        if (best == UINT64_MAX)
            break;
    }
    tide_buf_deinit(&names);
    return tide__was_too_large(fetch->stores->recorder, err, NULL) ? TIDE_OK : err;
}

static enum tide_err index_identity(struct stores *stores, struct tide_slice value, double weight)
{
    struct recorded_identity *identity = tide_map_get(&stores->identities, value);

    if (identity == NULL)
        identity = tide_map_add(&stores->identities, value, sizeof(*identity));
    if (identity == NULL)
        return TIDE_ERR_NO_MEMORY;
    identity->weight = fmax(identity->weight, weight);
    return TIDE_OK;
}

/* Adds the identity values of the targets that were recorded since the last call. */
static enum tide_err index_identities(struct stores *stores)
{
    const struct tide_buf targets = stores->recorder->targets;

    while (stores->indexed_target_count < ITEM_COUNT(struct tide_recorded_target, targets)) {
        const struct tide_recorded_target *target =
            &ITEMS(struct tide_recorded_target, targets)[stores->indexed_target_count++];

        for (uint32_t s = 0; s < target->series_count; s++) {
            const struct tide_labels labels = target->series[s].labels;

            for (size_t i = 0; i < labels.count; i++)
                if (tide_is_identity_label(labels.pairs[i].name) &&
                    index_identity(stores, labels.pairs[i].value, target->weight) != TIDE_OK)
                    return TIDE_ERR_NO_MEMORY;
        }
    }
    return TIDE_OK;
}

static enum tide_err count_shares(struct division *d, uint32_t metric_index)
{
    struct stores *stores = d->fetch->stores;
    struct source *source = d->fetch->source;
    const char *matchers = d->metrics[metric_index].matchers;
    const char *label = tide__label_text(stores->scratch, d->label);
    const struct tide_json_value *result;
    enum tide_err err;

    if (label == NULL)
        return TIDE_ERR_NO_MEMORY;
    err =
        tide__source_query(source, source->at_ms, &result, "count by (%s) ({%s})", label, matchers);
    if (err != TIDE_OK)
        return tide__was_too_large(stores->recorder, err, matchers) ? TIDE_OK : err;
    TIDE_JSON_EACH_ITEM (item, result) {
        const struct tide_slice value = tide__result_label(item, d->label);
        struct share share = {tide_map_get(&d->parts, value), metric_index,
                              tide__result_count(item)};
        const struct recorded_identity *recorded = tide_map_get(&stores->identities, value);

        if (share.part == NULL)
            share.part = tide_map_add(&d->parts, value, sizeof(*share.part));
        if (share.part == NULL)
            return TIDE_ERR_NO_MEMORY;
        share.part->series_count += share.series_count;
        share.part->hash = tide_hash64(value, 0);
        share.part->recorded_weight = recorded != NULL ? recorded->weight : 0;
        tide_buf_add(&d->shares, &share, sizeof(share));
    }
    return tide_buf_ok(&d->shares);
}

static int compare_parts(const void *left, const void *right)
{
    const struct part *a = *(struct part *const *)left;
    const struct part *b = *(struct part *const *)right;

    if (a->recorded_weight != b->recorded_weight)
        return a->recorded_weight > b->recorded_weight ? -1 : 1;
    return tide_compare_u64(&a->hash, &b->hash);
}

/* Takes parts in their order until the quota is reached. Gets the share of their series that fit,
 * which is below 1 only if the first part alone is too large. */
static enum tide_err take_parts(struct division *d, uint64_t quota, double *fitting)
{
    struct part **order = tide_mem_array(d->parts.count, sizeof(struct part *));
    uint64_t taken = 0;
    size_t count = 0;

    if (order == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (struct part, part, &d->parts) {
        order[count++] = part;
    }
    tide_sort(order, count, sizeof(struct part *), compare_parts);
    /* Skipping a large part for smaller ones would bias the sample. */
    for (size_t i = 0; i < count && (i == 0 || taken + order[i]->series_count <= quota); i++) {
        order[i]->is_taken = true;
        taken += order[i]->series_count;
    }
    tide_mem_free(order);
    *fitting = taken > quota ? (double)quota / (double)taken : 1;
    return TIDE_OK;
}

/* The values of one metric that the next request will ask for. */
struct batch {
    struct tide_buf regex;
    uint32_t metric_index;
    uint64_t value_count, series_count;
};

static enum tide_err flush_batch(const struct division *d, struct batch *batch)
{
    enum tide_err err = tide_buf_ok(&batch->regex);

    if (err == TIDE_OK && batch->value_count > 0)
        err = tide__fetch_series(
            d->fetch,
            tide__matchers_with(d->fetch->stores->scratch, d->metrics[batch->metric_index].matchers,
                                d->label, TIDE_MATCH_RE, tide_buf_view(&batch->regex)));
    tide_buf_reset(&batch->regex);
    batch->value_count = batch->series_count = 0;
    return err;
}

static enum tide_err fetch_one_share(const struct division *d, const struct share *share,
                                     double fitting, struct batch *batch)
{
    const struct tide_slice value = share->part->node.key;
    enum tide_err err = TIDE_OK;

    if (fitting < 1 || share->series_count > FETCH_SERIES_MAX) {
        const struct metric_series narrower = {
            tide__matchers_with(d->fetch->stores->scratch, d->metrics[share->metric_index].matchers,
                                d->label, TIDE_MATCH_EQ, value),
            share->series_count};

        return fetch_metric(d->fetch, narrower, (uint64_t)(fitting * share->series_count),
                            d->depth + 1);
    }
    if (share->metric_index != batch->metric_index || batch->regex.len > SOURCE_REGEX_BYTES_MAX ||
        batch->series_count + share->series_count > FETCH_SERIES_MAX)
        err = flush_batch(d, batch);
    tide__regex_add(&batch->regex, batch->value_count++ == 0, value);
    batch->metric_index = share->metric_index;
    batch->series_count += share->series_count;
    return err;
}

static enum tide_err divide(struct division *d, size_t metric_count, uint64_t quota)
{
    struct batch batch = {.value_count = 0};
    double fitting = 1;
    enum tide_err err = index_identities(d->fetch->stores);

    for (uint32_t i = 0; i < metric_count && err == TIDE_OK; i++)
        err = count_shares(d, i);
    if (err == TIDE_OK)
        err = take_parts(d, quota, &fitting);
    for (size_t i = 0; i < ITEM_COUNT(struct share, d->shares) && err == TIDE_OK; i++) {
        const struct share *share = &ITEMS(struct share, d->shares)[i];

        if (share->part->is_taken)
            err = fetch_one_share(d, share, fitting, &batch);
    }
    if (err == TIDE_OK)
        err = flush_batch(d, &batch);
    tide_buf_deinit(&batch.regex);
    tide_buf_deinit(&d->shares);
    tide_map_clear(&d->parts, tide_mem_free);
    return err;
}

/* Fetches series that no label divides. They may exceed the quota by the buckets of a histogram. */
static enum tide_err fetch_undivided(const struct fetch *fetch, struct metric_series metric,
                                     uint64_t quota)
{
    if (metric.count <= quota || metric.count <= FETCH_SERIES_MAX)
        return tide__fetch_series(fetch, metric.matchers);
    tide__omit(fetch->stores->recorder, "they exceed --size, and no label divides them",
               "the series {%s}", metric.matchers);
    return TIDE_OK;
}

static enum tide_err fetch_metric(const struct fetch *fetch, struct metric_series metric,
                                  uint64_t quota, int depth)
{
    struct division d = {.fetch = fetch, .metrics = &metric, .depth = depth};

    if (metric.matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (depth < DEPTH_MAX && (metric.count > quota || metric.count > FETCH_SERIES_MAX)) {
        const enum tide_err err = tide__find_dividing_label(fetch, metric.matchers, &d.label);

        if (err != TIDE_OK)
            return err;
    }
    return d.label.len > 0 ? divide(&d, 1, quota) : fetch_undivided(fetch, metric, quota);
}

enum tide_err tide__fetch_metric(const struct fetch *fetch, struct metric_series metric,
                                 uint64_t quota)
{
    return fetch_metric(fetch, metric, quota, 0);
}

enum tide_err tide__fetch_share(const struct fetch *fetch, const struct metric_series *metrics,
                                size_t count, struct tide_slice label, uint64_t quota)
{
    struct division d = {.fetch = fetch, .metrics = metrics, .label = label};

    TIDE_ASSERT(count == 1 || label.len > 0);
    return label.len > 0 ? divide(&d, count, quota) : fetch_undivided(fetch, *metrics, quota);
}
