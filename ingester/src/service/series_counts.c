/* Counts the series of tenants, and of their large metrics, for /metrics. */
#include "service_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"
#include "tide/tenant/tenant.h"

#include <stdio.h>
#include <stdlib.h>

/* Only the largest tenants have a metric, and others if they have a limit. */
#define LIMITED_MAX 1000u
#define LARGEST_MAX 100u
#define LIMIT_METRIC "tide_ingester_tenant_series_limit"
#define SHARE_METRIC "tide_ingester_metric_series_limit_used_ratio"
/* A shard leaves out a metric that has less than one part in so many of its even share of the
 * limit. */
#define SMALL_PARTS 10u

struct count {
    struct tide_slice tenant;
    struct tide_slice metric; /* Empty: all. */
    uint64_t series;
    uint32_t limit; /* 0: none. */
};

struct counts {
    struct tide_ingester *ingester;
    struct tide_arena *arena; /* Holds the names. */
    struct count *list;
    size_t count, capacity;
};

/* What is counted of a head. */
struct subject {
    struct counts *counts;
    const struct head *head;
    uint32_t limit;
    enum tide_err err;
};

/* Adds the series with a label, or all if it is empty. */
static void add_count(void *context, struct tide_label label)
{
    struct subject *subject = context;
    struct counts *counts = subject->counts;
    const struct head *head = subject->head;
    struct count one = {.series = head->signal->series->count_series(head->data, label),
                        .limit = subject->limit};

    if (label.name.len > 0 && one.series * SMALL_PARTS * counts->ingester->shard_count < one.limit)
        return;
    one.tenant = tide_arena_copy(counts->arena, head->tenant);
    one.metric = label.name.len == 0 ? TIDE_SLICE("") : tide_arena_copy(counts->arena, label.value);
    if (one.tenant.ptr == NULL || one.metric.ptr == NULL ||
        tide_mem_grow((void **)&counts->list, &counts->capacity, counts->count + 1,
                      sizeof(*counts->list)) != TIDE_OK)
        subject->err = TIDE_ERR_NO_MEMORY;
    else
        counts->list[counts->count++] = one;
}

static enum tide_err add(void *context, struct head *head)
{
    struct subject subject = {.counts = context, .head = head};
    struct quota_key key = {.tenant = head->tenant};
    enum tide_err err = TIDE_OK;

    if (head->signal->series == NULL)
        return TIDE_OK;
    subject.limit = tide__quota_limit_desired(subject.counts->ingester, &key);
    add_count(&subject, (struct tide_label){0});
    key.name = TIDE_SLICE(TIDE_LABEL_METRIC);
    subject.limit = tide__quota_limit_desired(subject.counts->ingester, &key);
    if (subject.limit > 0)
        err = head->signal->series->each_limited_label(head->data, add_count, &subject);
    return err == TIDE_OK ? subject.err : err;
}

static enum tide_err add_shard(struct counts *counts, struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const enum tide_err err = tide__state_each_head(state, add, counts);

    tide__state_unref(state);
    return err;
}

static int by_name(const void *a, const void *b)
{
    const struct count *x = a, *y = b;
    const int order = tide_slice_cmp(x->tenant, y->tenant);

    return order != 0 ? order : tide_slice_cmp(x->metric, y->metric);
}

/* The largest first. */
static int by_series(const void *a, const void *b)
{
    const struct count *x = a, *y = b;

    return x->series != y->series ? (x->series < y->series) - (x->series > y->series)
                                  : by_name(a, b);
}

/* Adds up the counts of each tenant or metric, which has one in each shard. */
static void sum_up(struct counts *counts)
{
    size_t count = 0;

    if (counts->count == 0)
        return;
    qsort(counts->list, counts->count, sizeof(*counts->list), by_name);
    for (size_t i = 1; i < counts->count; i++)
        if (by_name(&counts->list[i], &counts->list[count]) == 0)
            counts->list[count].series += counts->list[i].series;
        else
            counts->list[++count] = counts->list[i];
    counts->count = count + 1;
    qsort(counts->list, counts->count, sizeof(*counts->list), by_series);
}

static void print_metrics(const struct counts *counts, struct tide_buf *out)
{
    size_t printed = 0;

    tide_metrics_family(out, SHARE_METRIC, "gauge",
                        "The part of its series limit that a large metric uses, in the shards that "
                        "this process leads.");
    for (size_t i = 0; i < counts->count && printed < LARGEST_MAX; i++) {
        const struct count *one = &counts->list[i];

        if (one->metric.len == 0)
            continue;
        printed++;
        tide_buf_printf(out, SHARE_METRIC "{tenant=\"%.*s\",metric=\"",
                        TIDE_SLICE_ARGS(one->tenant));
        tide_buf_escaped(out, one->metric);
        tide_buf_printf(out, "\"} %.6f\n", (double)one->series / one->limit);
    }
}

void tide__series_counts_print(struct tide_ingester *ingester, struct tide_buf *out)
{
    struct counts counts = {.ingester = ingester, .arena = tide_arena_new(0)};
    enum tide_err err = counts.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    struct tide_buf limits = {0};
    size_t tenants = 0, limited = 0;

    for (uint32_t i = 0; err == TIDE_OK && i < ingester->shard_count; i++) {
        struct tide_shard *shard = tide__shard_use(ingester, i);

        if (shard == NULL)
            continue;
        if (tide__shard_proposes(shard))
            err = add_shard(&counts, shard);
        tide__shard_release(shard);
    }
    sum_up(&counts);
    tide_metrics_family(out, "tide_ingester_tenant_series", "gauge",
                        "Series in memory of the largest tenants, and of those with a limit, in "
                        "the shards that this process leads.");
    tide_metrics_family(&limits, LIMIT_METRIC, "gauge", "The series limit of those tenants.");
    for (size_t i = 0; i < counts.count; i++) {
        const struct count *one = &counts.list[i];
        char labels[TIDE_TENANT_BYTES_MAX + 16];

        if (one->metric.len > 0 ||
            (tenants++ >= LARGEST_MAX && (one->limit == 0 || limited == LIMITED_MAX)))
            continue;
        limited += one->limit > 0;
        snprintf(labels, sizeof(labels), "tenant=\"%.*s\"", TIDE_SLICE_ARGS(one->tenant));
        tide_metrics_sample(out, "tide_ingester_tenant_series", labels, (double)one->series);
        if (one->limit > 0)
            tide_metrics_sample(&limits, LIMIT_METRIC, labels, one->limit);
    }
    if (!limits.failed)
        tide_buf_slice(out, tide_buf_view(&limits));
    tide_buf_deinit(&limits);
    print_metrics(&counts, out);
    tide_mem_free(counts.list);
    tide_arena_free(counts.arena);
}
