/* Records spans of requests and exports them to an OpenTelemetry collector. Until
 * tide_tracing_start(), beginning a span costs one atomic load. */
#ifndef TIDE_TRACING_TRACE_H
#define TIDE_TRACING_TRACE_H

#include "tide/base/trace_context.h"
#include "tide/labels/labels.h"

#include <stdatomic.h>

/* ---- Recording. Threads: any ---- */

struct tide_trace_span {
    struct tide_trace_context trace; /* The span itself, as the parent of others. */
    uint64_t parent;                 /* 0: it is the first one of its trace. */
    int64_t start_ns;                /* A time of tide_clock_mono_ns(). */
};

extern atomic_bool tide__tracing; /* For the functions below. It is set after all that they need. */
void tide__span_of_request(struct tide_trace_span *span, struct tide_slice traceparent);
void tide__span_of_parent(struct tide_trace_span *span, const struct tide_trace_context *parent);

/* Begins the span of a request, whose header `traceparent` may be empty or invalid. A valid header
 * says whether the span is recorded; without one, the request is sampled at random. */
static inline void tide_trace_begin_request(struct tide_trace_span *span,
                                            struct tide_slice traceparent)
{
    span->trace.span = 0;
    if (atomic_load_explicit(&tide__tracing, memory_order_acquire))
        tide__span_of_request(span, traceparent);
}

/* Begins a span below another one. It is recorded if the parent is. */
static inline void tide_trace_begin(struct tide_trace_span *span,
                                    const struct tide_trace_context *parent)
{
    span->trace.span = 0;
    if (tide_trace_is_recorded(parent) &&
        atomic_load_explicit(&tide__tracing, memory_order_acquire))
        tide__span_of_parent(span, parent);
}

enum tide_trace_kind { TIDE_TRACE_INTERNAL = 1, TIDE_TRACE_SERVER = 2, TIDE_TRACE_CLIENT = 3 };

/* Ends a span and hands it to the exporter, which may drop it. Does nothing if the span is not
 * recorded, so gather expensive attributes only if tide_trace_is_recorded(&span->trace). */
void tide_trace_end(const struct tide_trace_span *span, const char *name, enum tide_trace_kind kind,
                    bool failed, struct tide_labels attributes);

/* ---- Exporting ---- */

struct tide_tracing_options {
    const char *endpoint; /* Base URL of a collector with OTLP/HTTP, or NULL. Copied. */
    const char *instance; /* Names this process. Copied. */
    /* Also receives each export, in OTLP/JSON, and returns whether it is stored. It must record no
     * spans itself. Called on the exporter's thread. May be NULL. */
    bool (*store)(void *context, struct tide_slice request);
    void *store_context;
    double sampling_fraction; /* This part of the requests without a trace starts one: 0 to 1. */
};

/* Starts the exporter. It sends spans every second without retries. Spans that do not fit
 * into its 4 MiB are dropped and counted. Call it at most once. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tracing_start(const struct tide_tracing_options *options);
/* Sends what is left, for a second at most. Spans that end later are lost. Allowed without a start.
 */
void tide_tracing_stop(void);

#endif
