/* The limits that depend on the labels of a new series: that of its metric, that of its owner, and
 * the part of the tenant's limit that large owners may use. Each is a quota of the shard. */
#include "ingest_private.h"

/* Names in an explanation are cut to this length, so that all of it fits into a response. */
#define SHOWN_BYTES_MAX 64u

static bool is_used_up(const struct applier *applier, const struct tenant *tenant,
                       struct tide_label label, uint32_t series)
{
    return series >= tide_shard_quota(applier->shard, tenant->name, label);
}

enum label_limit tide__full_label_limit(const struct applier *applier, struct tenant *tenant,
                                        struct tide_labels labels, const struct tide_owner *owner,
                                        struct tide_label *quota)
{
    const struct tide_shard_limits *limits = applier->limits;

    if (limits == NULL)
        return LABEL_LIMIT_NONE;
    if (limits->series_per_metric_max != 0) {
        quota->name = TIDE_SLICE(TIDE_LABEL_METRIC);
        quota->value = tide_labels_get(labels, quota->name);
        if (is_used_up(applier, tenant, *quota, tide__limited_series(tenant, *quota)))
            return LABEL_LIMIT_METRIC;
    }
    if (owner == NULL)
        return LABEL_LIMIT_NONE;
    if (limits->series_per_owner_max != 0 || owner->has_override) {
        *quota = (struct tide_label){tenant->owners->rules.label, owner->node.key};
        if (is_used_up(applier, tenant, *quota, tide_owner_limited_series(owner)))
            return LABEL_LIMIT_OWNER;
    }
    if (limits->series_max != 0) {
        const uint32_t series = tide__limited_series(tenant, TIDE__ALL_SERIES);

        *quota = (struct tide_label){.name = tenant->owners->rules.label};
        if (is_used_up(applier, tenant, *quota, series) &&
            !tide_shard_owner_is_small(applier->shard, tenant->name, owner))
            return LABEL_LIMIT_RESERVE;
    }
    return LABEL_LIMIT_NONE;
}

/* ---- Explanations ---- */

/* Returns the series of a rejected sample if a series limit has refused it, or else NULL. */
static const struct tide_push_series *refused_series(const struct tide_push *push,
                                                     const struct tide_push_reject *reject)
{
    const uint32_t ref = reject->index < push->sample_count
                             ? push->refs[reject->index]
                             : push->histogram_refs[reject->index - push->sample_count];

    return tide_push_is_series_limit(reject->why) && (ref & TIDE_PUSH_NEW) != 0
               ? &push->series[ref & ~TIDE_PUSH_NEW]
               : NULL;
}

static const struct tide_owner *owner_of(const struct tenant *tenant, struct tide_labels labels)
{
    return tide_owners_find(tenant->owners, tide_labels_get(labels, tenant->owners->rules.label));
}

/* Gets the first refused series of a push, and further ones of its owner. Returns their number. */
static size_t find_refused(const struct applier *applier, const struct tenant *tenant,
                           struct tide_labels refused[TIDE__GROWTH_SERIES_MAX])
{
    const struct tide_push_series *last = NULL;
    const struct tide_owner *owner = NULL;
    size_t count = 0;

    for (size_t i = 0; i < applier->rejects.count && count < TIDE__GROWTH_SERIES_MAX; i++) {
        const struct tide_push_series *series =
            refused_series(&applier->push, &applier->rejects.items[i]);

        if (series == NULL || series == last)
            continue;
        last = series;
        if (owner == NULL)
            owner = owner_of(tenant, series->labels);
        if (owner == owner_of(tenant, series->labels))
            refused[count++] = series->labels;
    }
    return count;
}

static void print_name(struct tide_buf *out, const char *before, struct tide_slice name)
{
    tide_buf_str(out, before);
    tide_buf_slice(out, tide_slice_cut_utf8(name, SHOWN_BYTES_MAX));
}

static void print_limit(const struct applier *applier, const struct tenant *tenant,
                        enum label_limit limit, const struct tide_owner *owner,
                        struct tide_buf *out)
{
    if (limit == LABEL_LIMIT_OWNER)
        tide_buf_printf(
            out,
            "per-owner series limit of %u exceeded "
            "(limits.max_global_series_per_owner)",
            tide_owner_series_max(&tenant->owners->rules, applier->limits, owner->node.key));
    else
        tide_buf_str(out, tide_err_text(limit == LABEL_LIMIT_METRIC ? TIDE_ERR_METRIC_LIMIT
                                                                    : TIDE_ERR_SERIES_LIMIT));
    if (limit == LABEL_LIMIT_RESERVE)
        tide_buf_str(out, ", whose last tenth is kept for small owners");
}

enum tide_err tide__explain_refusal(struct applier *applier, struct tenant *tenant,
                                    struct tide_push_result *result)
{
    struct tide_labels refused[TIDE__GROWTH_SERIES_MAX];
    const size_t count = find_refused(applier, tenant, refused);
    struct tide_buf *text = &applier->explanation;
    struct tide_owner_growth growth = {.series = 0};
    struct tide_label quota = TIDE__ALL_SERIES;
    const struct tide_owner *owner;
    enum label_limit limit;
    enum tide_err err;

    if (count == 0)
        return TIDE_OK;
    owner = owner_of(tenant, refused[0]);
    limit = tide__full_label_limit(applier, tenant, refused[0], owner, &quota);
    err = tide__growth_with_refused(tenant, owner, refused, count, applier->arena, &growth);
    if (err != TIDE_OK)
        return err;

    tide_buf_reset(text);
    print_limit(applier, tenant, limit, owner, text);
    print_name(text, "; the owner is ", tenant->owners->rules.label);
    print_name(text, "=\"", owner->node.key);
    print_name(text, "\", and its fastest-growing metric is ", growth.metric);
    if (growth.label.len > 0)
        print_name(text, ", by the label ", growth.label);
    if (tide_buf_ok(text) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    result->refusal = tide_buf_view(text);
    result->is_owner_limit = limit == LABEL_LIMIT_OWNER;
    return TIDE_OK;
}
