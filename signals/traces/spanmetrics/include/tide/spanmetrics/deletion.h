/* What a deletion needs to know of span metrics: which text of a span is in their labels, and how
 * to keep it from being written again. Threads: any. */
#ifndef TIDE_SPANMETRICS_DELETION_H
#define TIDE_SPANMETRICS_DELETION_H

#include "tide/signal/push_sink.h"
#include "tide/tracemodel/attributes.h"

/* A regular expression for the metrics that have one series for each label set. */
#define TIDE_SPAN_METRICS_COUNTERS                                                                 \
    "traces_spanmetrics_calls_total|traces_service_graph_request_total"
/* Stands for the label `server` if that is no service, but the value of one of the attributes
 * below. */
#define TIDE_SPAN_LABEL_PEER "__peer__"

#define TIDE_SPAN_PEER_KEYS 8u
extern const struct tide_slice tide_span_peer_keys[TIDE_SPAN_PEER_KEYS];

#define TIDE_SPAN_LABEL_BYTES_MAX 255u
/* Returns the label value for a name or an attribute, which is in `room`. It may be empty. */
struct tide_slice tide_span_label_value(const struct tide_attribute_value *value,
                                        uint8_t room[TIDE_SPAN_LABEL_BYTES_MAX]);

/* Makes all shards drop label sets with their counts, and waits for the writes that were under way.
 * It takes about a second.
 *
 * fingerprints  Ascending. Each is tide_labels_fingerprint(), with the identity seed, of a series
 * of TIDE_SPAN_METRICS_COUNTERS, or of a single label that label sets may have.
 *
 * Errors: those of pushes; TIDE_ERR_NO_MEMORY. The call may be repeated. */
TIDE_CHECK_RESULT enum tide_err tide_span_metrics_forget(const struct tide_push_sink *sink,
                                                         struct tide_slice tenant,
                                                         const uint64_t *fingerprints,
                                                         size_t count);

#endif
