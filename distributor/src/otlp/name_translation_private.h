/* Names of metrics and labels. Pure functions. Source: prometheus/otlptranslator 1.0
 * (metric_namer.go, label_namer.go, unit_namer.go); Prometheus documentation, "Using Prometheus as
 * your OpenTelemetry backend". */
#ifndef TIDE_DISTRIBUTOR_OTLP_NAME_TRANSLATION_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_NAME_TRANSLATION_PRIVATE_H

#include "tide/distributor/otlp.h"

/* Appends the name of a metric. Returns NULL, or what is wrong with it. */
const char *tide__otlp_metric_name(const struct tide_otlp_metric *metric,
                                   enum tide_otlp_strategy strategy, struct tide_buf *out);
/* Appends the name of the label for an attribute. Returns NULL, or what is wrong with it. */
const char *tide__otlp_label_name(struct tide_slice name, enum tide_otlp_strategy strategy,
                                  struct tide_buf *out);

#endif
