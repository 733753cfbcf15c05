/* The recorder (span.c) gives finished spans to the exporter (export.c). */
#ifndef TIDE_TRACING_TRACE_PRIVATE_H
#define TIDE_TRACING_TRACE_PRIVATE_H

#include "tide/codec/json.h"
#include "tide/tracing/trace.h"

/* Sets the share of requests that begin a trace, and the seed of all ids. */
void tide__spans_setup(double sampling_fraction, const uint64_t seed[2]);
/* Queues a span in the JSON of OTLP, or drops it. */
void tide__span_export(struct tide_slice json);

/* Writes an attribute with a text. */
void tide__trace_attribute(struct tide_json *json, struct tide_slice key, struct tide_slice value);

/* Reads a header. Returns false if it is invalid. Sets parent->span to 0 if the request is not to
 * be recorded. */
bool tide__traceparent_read(struct tide_slice text, struct tide_trace_context *parent);

#endif
