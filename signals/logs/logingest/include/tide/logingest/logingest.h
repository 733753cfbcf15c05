/* Logs in the ingester: keeps pushes in heads, writes them into checkpoints and blocks, and lets
 * queries read them. */
#ifndef TIDE_LOGINGEST_LOGINGEST_H
#define TIDE_LOGINGEST_LOGINGEST_H

#include "tide/ingester/readiness.h"
#include "tide/logmodel/source.h"
#include "tide/signal/signal.h"

/* The logs signal, for tide_ingester_options.signals. Its pushes are those of tide/logchunk/push.h.
 * It takes or rejects a push as a whole, and does not check timestamps. It has no `reads`: those of
 * logs run queries, and belong to the engine. */
extern const struct tide_signal tide_logs_signal;

/* Returns the source of the heads and blocks of an ingester that has the logs signal. It lives as
 * long as the ingester. In a cluster it confirms that each replica is up to date before it reads
 * it, and fails like tide_ingester_pin() if one is not. Entries that are past their retention are
 * left out. Threads: any. */
const struct tide_logs_source *tide_logs_ingester_source(const struct tide_ingester *ingester);
/* Returns a source that fails with TIDE_ERR_UNAVAILABLE until the ingester is ready, and then
 * passes all calls to tide_logs_ingester_source(). It borrows `readiness`. */
struct tide_logs_source
tide_logs_ingester_source_when_ready(struct tide_ingester_readiness *readiness);

#endif
