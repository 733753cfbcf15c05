/* The uses of metrics that are known for a tenant. */
#ifndef TIDE_QUERIER_METRIC_USAGE_PRIVATE_H
#define TIDE_QUERIER_METRIC_USAGE_PRIVATE_H

#include "tide/querier/metric_usage.h"

#include "usage.pb-c.h"

/* Kinds of patterns: their first byte. */
#define TIDE__USE_NAME '='
#define TIDE__USE_REGEX '~'

/* Reads what all processes have recorded for one tenant, up to a minute ago. Returns NULL after an
 * error, or if there is nothing yet: then *err is TIDE_OK. Its strings are in the arena. Blocks. */
Usage__Metrics *tide__metric_usage_read(struct tide_metric_usage *usage, struct tide_slice tenant,
                                        struct tide_arena *arena, enum tide_err *err,
                                        struct tide_diag *diag);
/* Starts the usage record of a tenant now, even without a query. */
void tide__metric_usage_begin(struct tide_metric_usage *usage, struct tide_slice tenant);
/* Writes what was recorded into the KV store, as the worker does once a minute. For tests. Blocks.
 * Threads: one at a time, the worker included. */
void tide__metric_usage_write(struct tide_metric_usage *usage);

/* Is like tide_metric_usage_record(), for what reads samples without the engine. Does nothing if
 * usage is NULL. */
void tide__metric_usage_record(struct tide_metric_usage *usage, struct tide_slice tenants,
                               const struct tide_matcher *matchers, size_t count);
#endif
