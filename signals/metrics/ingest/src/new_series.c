/* Finds the series of a push in the head of its tenant, and creates those that are new. */
#include "ingest_private.h"

#include "tide/base/metrics.h"
#include "tide/model/push_compression.h"

TIDE_COUNTER(labelled_series, "tide_ingester_series_with_labels_total", "",
             "Series received with labels instead of a reference, whether new or existing.");

/* ---- Limits ---- */

static void set_limits(struct applier *applier, struct tenant *tenant, bool is_exempt)
{
    const uint64_t series_max =
        (uint64_t)tide_shard_quota(applier->shard, tenant->name, TIDE__ALL_SERIES) +
        tenant->exempt.series;

    tide_head_series_max_set(
        tenant->head, is_exempt || series_max > UINT32_MAX ? UINT32_MAX : (uint32_t)series_max);
    applier->limits = is_exempt ? NULL : tide_shard_limits(applier->shard, tenant->name);
}

/* Makes an exempt series count, because an ordinary push writes to it. Errors: those of a limit. */
static enum tide_err end_exemption(struct applier *applier, struct tenant *tenant, uint32_t ref)
{
    if (!applier->is_replayed &&
        tide__limited_series(tenant, TIDE__ALL_SERIES) >=
            tide_shard_quota(applier->shard, tenant->name, TIDE__ALL_SERIES))
        return tide_shard_quota_exceeded(applier->shard, tenant->name, TIDE__ALL_SERIES);
    tide__exempt_end(tenant, ref);
    set_limits(applier, tenant, applier->is_replayed);
    return TIDE_OK;
}

/* Makes the series count that an ordinary push names by reference. They were admitted before they
 * became exempt, so no limit rejects them now. */
static void count_referenced(struct tenant *tenant, const uint32_t *refs, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if ((refs[i] & TIDE_PUSH_NEW) == 0)
            tide__exempt_end(tenant, refs[i] - tenant->ref_base);
}

/* Exempts the series with labels that a column begins or continues. A live series that only gets
 * its history still counts. */
static enum tide_err exempt_column(struct tenant *tenant, const struct tide_push *push,
                                   const uint32_t *refs, const int64_t *times_ms, uint32_t count,
                                   const uint32_t *new_refs)
{
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        const uint32_t at = refs[i] & ~TIDE_PUSH_NEW;

        if (at != refs[i] && (i == 0 || refs[i] != refs[i - 1]) && new_refs[at] != TIDE_PUSH_NEW &&
            times_ms[i] > tide__series_newest_ms(tenant, new_refs[at]))
            err = tide__exempt_add(tenant, new_refs[at], push->series[at].labels);
    }
    return err;
}

/* ---- References ---- */

/* Converts a column of references to those of the head. References that an earlier life of the
 * tenant had become ones that the head does not know. */
static void resolve_column(const struct tenant *tenant, const uint32_t *refs, uint32_t count,
                           const uint32_t *new_refs, uint32_t *out)
{
    for (uint32_t i = 0; i < count; i++)
        out[i] = (refs[i] & TIDE_PUSH_NEW) != 0 ? new_refs[refs[i] & ~TIDE_PUSH_NEW]
                                                : refs[i] - tenant->ref_base;
}

/* Marks the new series that have a sample to keep: sets their references to 0. */
static void mark_needed(const uint32_t *refs, const int64_t *times_ms, uint32_t count,
                        struct tide_head_time_range range, uint32_t *new_refs)
{
    for (uint32_t i = 0; i < count; i++)
        if ((refs[i] & TIDE_PUSH_NEW) != 0 &&
            tide_head_time_range_check(&range, times_ms[i]) == TIDE_OK)
            new_refs[refs[i] & ~TIDE_PUSH_NEW] = 0;
}

/* Finds a series, or creates it if the limits allow it. Errors: those that reject samples;
 * TIDE_ERR_NO_MEMORY. */
static enum tide_err add_series(struct applier *applier, struct tenant *tenant,
                                const struct tide_push_series *series, uint32_t *ref)
{
    struct tide_owners *owners = tenant->owners;
    struct tide_owner *owner = NULL;
    struct tide_label quota = TIDE__ALL_SERIES;
    enum tide_err err = TIDE_OK;

    if (owners != NULL)
        err =
            tide_owners_admit(owners, tide_labels_get(series->labels, owners->rules.label), &owner);
    if (err != TIDE_OK)
        return err;
    if (tide__full_label_limit(applier, tenant, series->labels, owner, &quota) != LABEL_LIMIT_NONE)
        return tide_head_find(tenant->head, series->identity, series->labels, ref) == TIDE_OK &&
                       !tide__is_exempt(tenant, *ref)
                   ? TIDE_OK
                   : tide_shard_quota_exceeded(applier->shard, tenant->name, quota);

    err = tide_head_series(tenant->head, series->identity, series->labels, ref);
    if (err == TIDE_ERR_LIMIT)
        return tide_shard_quota_exceeded(applier->shard, tenant->name, TIDE__ALL_SERIES);
    if (err != TIDE_OK || owner == NULL || *ref < tenant->assigned_refs)
        return err;
    owner->counters.new_series++;
    return tide__owner_assign(tenant, *ref, owner);
}

/* Finds each new series in the head, or creates it if it has a sample to keep. Others keep the
 * reference TIDE_PUSH_NEW: an exemplar alone creates no series. whys gets the reasons. */
static enum tide_err resolve_new(struct applier *applier, struct tenant *tenant,
                                 const struct tide_push *push, struct tide_head_time_range range,
                                 bool no_new_series, uint32_t *new_refs, enum tide_err *whys)
{
    for (uint32_t i = 0; i < push->series_count; i++)
        new_refs[i] = TIDE_PUSH_NEW;
    mark_needed(push->refs, push->times_ms, push->sample_count, range, new_refs);
    mark_needed(push->histogram_refs, push->histogram_times_ms, push->histogram_count, range,
                new_refs);
    for (uint32_t i = 0; i < push->series_count; i++) {
        const struct tide_push_series *series = &push->series[i];
        const bool creates = new_refs[i] == 0 && !no_new_series;

        if (tide_push_series_resolved(series, &new_refs[i]))
            whys[i] = tide_head_contains(tenant->head, new_refs[i]) ? TIDE_OK : TIDE_ERR_NOT_FOUND;
        else if (creates)
            whys[i] = add_series(applier, tenant, series, &new_refs[i]);
        else
            whys[i] = tide_head_find(tenant->head, series->identity, series->labels, &new_refs[i]);
        if (whys[i] == TIDE_OK && tenant->evicted.count > 0)
            whys[i] = tide__evicted_resume(tenant, series->identity, new_refs[i]);
        if (whys[i] == TIDE_OK && !push->generated && tide__is_exempt(tenant, new_refs[i]))
            whys[i] = end_exemption(applier, tenant, new_refs[i]);
        if (whys[i] == TIDE_ERR_NO_MEMORY)
            return whys[i];
        if (whys[i] == TIDE_OK && new_refs[i] >= TIDE_PUSH_NEW - tenant->ref_base)
            whys[i] = TIDE_ERR_LIMIT;
        if (whys[i] != TIDE_OK)
            new_refs[i] = TIDE_PUSH_NEW;
        if (whys[i] == TIDE_ERR_NOT_FOUND && no_new_series)
            whys[i] = TIDE_ERR_MEMORY_SHORT;
    }
    return TIDE_OK;
}

enum tide_err tide__resolve(struct applier *applier, struct tenant *tenant,
                            const struct tide_push *push, struct tide_head_time_range range,
                            bool no_new_series, struct tide__resolved *out)
{
    uint32_t *new_refs, *column;
    enum tide_err *whys;
    enum tide_err err;

    applier->new_refs.len = 0;
    *out = (struct tide__resolved){push->refs, push->histogram_refs};
    if (!push->generated && tenant->exempt.series > 0) {
        count_referenced(tenant, push->refs, push->sample_count);
        count_referenced(tenant, push->histogram_refs, push->histogram_count);
    }
    if (push->series_count == 0 && tenant->ref_base == 0)
        return TIDE_OK;
    applier->ref_column.len = 0;
    applier->new_whys.len = 0;
    new_refs = (uint32_t *)(void *)tide_buf_reserve(&applier->new_refs,
                                                    push->series_count * sizeof(uint32_t));
    whys = (enum tide_err *)(void *)tide_buf_reserve(&applier->new_whys,
                                                     push->series_count * sizeof(*whys));
    column = (uint32_t *)(void *)tide_buf_reserve(
        &applier->ref_column,
        ((size_t)push->sample_count + push->histogram_count) * sizeof(uint32_t) + 1);
    if (new_refs == NULL || whys == NULL || column == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (push->series_count > 0)
        set_limits(applier, tenant, push->generated || applier->is_replayed);
    err = resolve_new(applier, tenant, push, range, no_new_series, new_refs, whys);
    if (err == TIDE_OK && push->generated)
        err = exempt_column(tenant, push, push->refs, push->times_ms, push->sample_count, new_refs);
    if (err == TIDE_OK && push->generated)
        err = exempt_column(tenant, push, push->histogram_refs, push->histogram_times_ms,
                            push->histogram_count, new_refs);
    if (err != TIDE_OK)
        return err;
    applier->new_refs.len = push->series_count * sizeof(uint32_t);
    tide_metric_add(&labelled_series, push->series_count);
    resolve_column(tenant, push->refs, push->sample_count, new_refs, column);
    resolve_column(tenant, push->histogram_refs, push->histogram_count, new_refs,
                   column + push->sample_count);
    *out = (struct tide__resolved){column, column + push->sample_count};
    return TIDE_OK;
}

/* Corrects the reason of rejected samples without a series: the head says NOT_FOUND, but they are
 * too old or too new, or their series was not created for a reason of its own. */
static void correct_rejects(struct applier *applier, const struct tide_push *push,
                            struct tide_head_time_range range, const struct tide__resolved *refs)
{
    const enum tide_err *whys = (const enum tide_err *)(const void *)applier->new_whys.ptr;

    for (size_t i = 0; i < applier->rejects.count; i++) {
        struct tide_push_reject *reject = &applier->rejects.items[i];
        const bool is_float = reject->index < push->sample_count;
        const uint32_t at = is_float ? reject->index : reject->index - push->sample_count;
        const uint32_t sent = is_float ? push->refs[at] : push->histogram_refs[at];

        if ((is_float ? refs->samples[at] : refs->histograms[at]) != TIDE_PUSH_NEW)
            continue;
        reject->why = tide_head_time_range_check(&range, is_float ? push->times_ms[at]
                                                                  : push->histogram_times_ms[at]);
        if (reject->why == TIDE_OK)
            reject->why =
                (sent & TIDE_PUSH_NEW) != 0 ? whys[sent & ~TIDE_PUSH_NEW] : TIDE_ERR_NOT_FOUND;
    }
}

void tide__resolved_answer(struct applier *applier, const struct tenant *tenant,
                           const struct tide_push *push, struct tide_head_time_range range,
                           const struct tide__resolved *refs)
{
    uint32_t *new_refs = (uint32_t *)(void *)applier->new_refs.ptr;

    correct_rejects(applier, push, range, refs);
    for (uint32_t i = 0; tenant->ref_base > 0 && i < push->series_count; i++)
        if (new_refs[i] != TIDE_PUSH_NEW)
            new_refs[i] += tenant->ref_base;
}
