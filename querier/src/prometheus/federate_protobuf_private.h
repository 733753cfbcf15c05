/* Samples as protobuf messages: see federate_protobuf.c. */
#ifndef TIDE_QUERIER_PROMETHEUS_FEDERATE_PROTOBUF_PRIVATE_H
#define TIDE_QUERIER_PROMETHEUS_FEDERATE_PROTOBUF_PRIVATE_H

#include "tide/model/histogram.h"
#include "tide/model/sample.h"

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
