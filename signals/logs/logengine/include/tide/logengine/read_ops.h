/* The ingester's side of queries over logs in a cluster. Messages: proto/logs.proto and
 * docs/format/logs-read-rpc.md. */
#ifndef TIDE_LOGENGINE_READ_OPS_H
#define TIDE_LOGENGINE_READ_OPS_H

#include "tide/logengine/engine.h"
#include "tide/signal/read_ops.h"

/* Its source is a const struct tide_logs_local. It opens no cursors. */
extern const struct tide_read_ops tide_logs_read_ops;

#endif
