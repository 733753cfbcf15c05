/* Traces in the ingester: keeps pushes in heads, writes them into checkpoints and blocks, keeps the
 * index of trace ids up to date, and lets queries read whole traces. */
#ifndef TIDE_TRACEINGEST_TRACEINGEST_H
#define TIDE_TRACEINGEST_TRACEINGEST_H

#include "tide/ingester/readiness.h"
#include "tide/signal/signal.h"
#include "tide/spanmetrics/generator.h"
#include "tide/tracemodel/source.h"

/* The traces signal, for tide_ingester_options.signals. Its pushes are those of
 * tide/tracechunk/push.h, and the commands of tide/spanmetrics/state.h. It takes or rejects a push
 * as a whole, and does not check timestamps. A tombstone has no matchers, and deletes the spans
 * that start in its time range. The index is in the folder trace-index of the data directory, and
 * takes a quarter of the memory of the signal's share in addition. It has no `reads`: those of
 * traces run queries, and belong to the engine. */
extern const struct tide_signal tide_traces_signal;

/* Returns the source of the heads and blocks of an ingester that has the traces signal. It lives as
 * long as the ingester. In a cluster it confirms that each replica is up to date before it reads
 * it, and fails like tide_ingester_pin() if one is not. Spans that are past their retention are
 * left out. A truncated trace has its first span, and the next ones from the start of the time
 * range on. Threads: any. */
const struct tide_traces_source *tide_traces_ingester_source(const struct tide_ingester *ingester);
/* Returns a source that fails with TIDE_ERR_UNAVAILABLE until the ingester is ready, and then
 * passes all calls to tide_traces_ingester_source(). It borrows `readiness`. */
struct tide_traces_source
tide_traces_ingester_source_when_ready(struct tide_ingester_readiness *readiness);

/* Implements tide_span_generator_options.each_state. The context is an ingester. */
void tide_traces_each_span_metrics(void *ingester, tide_span_metrics_visit visit, void *context);

#endif
