/* A tenant's settings for span metrics (docs/traces/span-metrics.md). Each push of spans carries
 * them, so that all replicas count alike, whatever their own configuration is. Threads: any. */
#ifndef TIDE_TRACEMODEL_SPAN_METRICS_H
#define TIDE_TRACEMODEL_SPAN_METRICS_H

#include "tide/tenant/limits.h"

/* Any numbers are valid: shards clamp them. */
struct tide_span_metrics_settings {
    uint32_t interval_ms;      /* Between two samples. 0: the spans are not counted. */
    uint32_t label_sets_max;   /* Of the tenant, in all shards together. */
    uint32_t spans_remembered; /* In each shard, to recognise retries. */
};

/* shard_count is above 0. */
static inline struct tide_span_metrics_settings
tide_span_metrics_settings_of(const struct tide_tenant_limits *limits, uint32_t shard_count)
{
    return (struct tide_span_metrics_settings){(uint32_t)limits->span_metrics_interval_ms,
                                               limits->span_metrics_label_sets_max,
                                               limits->span_metrics_spans_remembered / shard_count};
}

#endif
