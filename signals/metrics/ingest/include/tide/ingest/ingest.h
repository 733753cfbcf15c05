/* Metrics in the ingester: applies pushes of samples to heads, writes these into checkpoints and
 * blocks, and lets queries read them. */
#ifndef TIDE_INGEST_INGEST_H
#define TIDE_INGEST_INGEST_H

#include "tide/ingester/readiness.h"
#include "tide/model/source.h"
#include "tide/signal/signal.h"

/* The metrics signal, for tide_ingester_options.signals. The key of a sample is the upper 32 bits
 * of its series' identity. */
extern const struct tide_signal tide_metrics_signal;

/* Returns the source of the series in an ingester that has the metrics signal. It lives as long as
 * the ingester. In a cluster it confirms the leadership of each shard before it reads it, and fails
 * with TIDE_ERR_NOT_LEADER for a shard that another node leads. Threads: any. */
const struct tide_source *tide_ingest_source(const struct tide_ingester *ingester);
/* Returns a source that fails with TIDE_ERR_UNAVAILABLE until the ingester is ready, and then
 * passes all calls to tide_ingest_source(). It borrows `readiness`. */
struct tide_source tide_ingest_source_when_ready(struct tide_ingester_readiness *readiness);

#endif
