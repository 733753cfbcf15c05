/* Counts the series of tenants, for /metrics. */
#include "service_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/tenant/tenant.h"

#include <stdio.h>
#include <stdlib.h>

/* Only the largest tenants have a metric, and others if they have a limit. */
#define LIMITED_MAX 1000u
#define LARGEST_MAX 100u
#define LIMIT_METRIC "tide_ingester_tenant_series_limit"

struct count {
    struct tide_slice tenant;
    uint64_t series;
    uint32_t limit; /* 0: none. */
};

struct counts {
    struct tide_ingester *ingester;
    struct tide_arena *arena; /* Holds the names. */
    struct count *list;
    size_t count, capacity;
};

static enum tide_err add(void *context, struct head *head)
{
    struct counts *counts = context;
    struct tide_slice name;
    enum tide_err err;

    if (head->signal->series == NULL)
        return TIDE_OK;
    name = tide_arena_copy(counts->arena, head->tenant);
    err = tide_mem_grow((void **)&counts->list, &counts->capacity, counts->count + 1,
                        sizeof(*counts->list));
    if (err != TIDE_OK || name.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    counts->list[counts->count++] = (struct count){
        name, head->signal->series->count_series(head->data, (struct tide_label){0}),
        tide__quota_limit_desired(counts->ingester, &(struct quota_key){.tenant = name})};
    return TIDE_OK;
}

static enum tide_err add_shard(struct counts *counts, struct tide_shard *shard)
{
    struct shard_state *state = tide__shard_state(shard);
    const enum tide_err err = tide__state_each_head(state, add, counts);

    tide__state_unref(state);
    return err;
}

static int by_tenant(const void *a, const void *b)
{
    const struct count *x = a, *y = b;

    return tide_slice_cmp(x->tenant, y->tenant);
}

/* The largest first. */
static int by_series(const void *a, const void *b)
{
    const struct count *x = a, *y = b;

    return x->series != y->series ? (x->series < y->series) - (x->series > y->series)
                                  : by_tenant(a, b);
}

/* Adds up the counts of each tenant, which has one in each shard. */
static void sum_up(struct counts *counts)
{
    size_t count = 0;

    if (counts->count == 0)
        return;
    qsort(counts->list, counts->count, sizeof(*counts->list), by_tenant);
    for (size_t i = 1; i < counts->count; i++)
        if (tide_slice_eq(counts->list[i].tenant, counts->list[count].tenant))
            counts->list[count].series += counts->list[i].series;
        else
            counts->list[++count] = counts->list[i];
    counts->count = count + 1;
    qsort(counts->list, counts->count, sizeof(*counts->list), by_series);
}

void tide__series_counts_print(struct tide_ingester *ingester, struct tide_buf *out)
{
    struct counts counts = {.ingester = ingester, .arena = tide_arena_new(0)};
    enum tide_err err = counts.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    struct tide_buf limits = {0};
    size_t limited = 0;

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

        if (i >= LARGEST_MAX && (one->limit == 0 || limited == LIMITED_MAX))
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
    tide_mem_free(counts.list);
    tide_arena_free(counts.arena);
}
