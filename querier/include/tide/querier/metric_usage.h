/* Records which metrics are read by queries and rules, so that unused ones can be found.
 * Each process adds its selectors to a KV entry of the tenant, which all processes of a
 * cluster share. */
#ifndef TIDE_QUERIER_METRIC_USAGE_H
#define TIDE_QUERIER_METRIC_USAGE_H

#include "tide/promql/ast.h"
#include "tide/signal/kv.h"

struct tide_metric_usage;

/* Creates a recorder of metric usage. The struct tide_kv is copied; what it points to must stay
 * valid until free.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_metric_usage_new(const struct tide_kv *kv,
                                                      struct tide_metric_usage **out);
/* Discards what was recorded since the last write, a minute at most. NULL is allowed. */
void tide_metric_usage_free(struct tide_metric_usage *usage);

/* Records that a query has read series of a selector. Implements tide_engine_options.selects: usage
 * is a struct tide_metric_usage. tenant may name several, as in "a|b". Threads: any. */
void tide_metric_usage_record(void *usage, struct tide_slice tenant,
                              const struct tide_selector *selector);
#endif
