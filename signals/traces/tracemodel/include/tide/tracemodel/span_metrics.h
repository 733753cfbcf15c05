/* A tenant's settings for span metrics (docs/how-to/span-metrics.md). Each push of spans carries
 * them, so that all replicas count alike, whatever their own configuration is. Threads: any. */
#ifndef TIDE_TRACEMODEL_SPAN_METRICS_H
#define TIDE_TRACEMODEL_SPAN_METRICS_H

#include "tide/tenant/limits.h"

/* Any numbers are valid: shards clamp them. */
struct tide_span_metrics_settings {
    uint32_t interval_ms;      /* Between two samples. 0: the spans are not counted. */
    uint32_t label_sets_max;   /* This limits the tenant, in all shards together. */
    uint32_t spans_remembered; /* In each shard, to recognise retries. */
    /* This limits one service. 0: the spans are counted as in 0.1.0, and the next two are not set.
     */
    uint32_t service_label_sets_max;
    bool extrapolates;            /* A span counts with tide_span_adjusted_count(). */
    struct tide_slice dimensions; /* Borrowed: keys, each written by tide_buf_bytes(). */
};

/* Returns the settings of a tenant. shard_count is above 0. */
struct tide_span_metrics_settings
tide_span_metrics_settings_of(const struct tide_tenant_limits *limits, struct tide_slice dimensions,
                              uint32_t shard_count);

/* These bound the size of a label set. */
#define TIDE_SPAN_DIMENSIONS_MAX 12u
#define TIDE_SPAN_DIMENSION_BYTES_MAX 100u

/* Attributes that become labels. */
struct tide_span_dimensions {
    size_t count;
    struct tide_slice keys[TIDE_SPAN_DIMENSIONS_MAX]; /* Borrowed. */
    /* The keys, with an underscore for each byte that is no letter or digit. */
    char labels[TIDE_SPAN_DIMENSIONS_MAX][TIDE_SPAN_DIMENSION_BYTES_MAX + 1];
};

/* Reads tide_span_metrics_settings.dimensions. Returns false at the first invalid one, with the
 * reason in diag, which may be NULL. *out then has those before it. */
bool tide_span_dimensions_read(struct tide_slice packed, struct tide_span_dimensions *out,
                               struct tide_diag *diag);

#endif
