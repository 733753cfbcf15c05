/* Samples as protobuf messages: see federate_protobuf.c. */
#ifndef TIDE_QUERIER_PROMETHEUS_FEDERATE_PROTOBUF_PRIVATE_H
#define TIDE_QUERIER_PROMETHEUS_FEDERATE_PROTOBUF_PRIVATE_H

#include "tide/model/histogram.h"
#include "tide/model/sample.h"

/* A bucket of a histogram with custom buckets, as a classic histogram has it. A zeroed one is
 * before the first. */
struct tide__classic_bucket {
    double bound;
    double count; /* The number of values up to the bound. */

    uint32_t next;          /* The index of the next bucket. */
    uint32_t span, in_span; /* The place of the next stored count in the spans. */
    uint32_t stored;        /* The number of stored counts that have been added. */
    int64_t span_base;      /* The index after the spans before `span`. */
};
/* Moves to the next bucket. The last one has the bound +Inf, and the count of the histogram. After
 * it, this returns false and changes nothing. */
bool tide__classic_bucket_next(const struct tide_histogram *h, struct tide__classic_bucket *b);

/* Appends a label to a metric in construction. */
void tide__metric_family_label(struct tide_buf *metric, struct tide_slice name,
                               struct tide_slice value);
/* Appends a MetricFamily with one metric, behind its length.
 * metric     Has the labels. It is empty afterwards.
 * histogram  NULL: the sample is a float. */
void tide__metric_family_write(struct tide_slice name, struct tide_buf *metric, int64_t ts_ms,
                               double value, const struct tide_histogram *histogram,
                               struct tide_buf *out);

#endif
