/* Converts the protobuf messages that Pushgateway clients send, such as the Go client.
 * Source: prometheus/client_model, io/prometheus/client/metrics.proto. */
#ifndef TIDE_FORMATS_METRIC_FAMILY_H
#define TIDE_FORMATS_METRIC_FAMILY_H

#include "tide/base/slice.h"

/* Appends the metrics in the text format. Of native histograms only count and sum are written;
 * exemplars and created timestamps are omitted.
 *
 * messages   MetricFamily messages, each prefixed with its length.
 * bytes_max  Size limit of the text, which repeats a name for each sample.
 * Errors:    TIDE_ERR_CORRUPT, with static text in *why; TIDE_ERR_TOO_LARGE; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_metric_families_print(struct tide_slice messages,
                                                           size_t bytes_max, struct tide_buf *out,
                                                           const char **why);

#endif
