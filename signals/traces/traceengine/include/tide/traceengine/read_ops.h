/* The ingester's side of queries over traces in a cluster. Messages: proto/traces.proto and
 * docs/format/traces-read-rpc.md. */
#ifndef TIDE_TRACEENGINE_READ_OPS_H
#define TIDE_TRACEENGINE_READ_OPS_H

#include "tide/signal/read_ops.h"
#include "tide/traceengine/engine.h"

/* Its source is a const struct tide_traces_local. It opens no cursors. */
extern const struct tide_read_ops tide_traces_read_ops;

#endif
