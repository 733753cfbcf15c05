/* Finds the name of a stream's service and the level of an entry. Grafana expects Loki to add both.
 * All functions are pure; results are static or borrow from the arguments. Source: Loki's
 * documentation of the limits discover_service_name, discover_log_levels and log_level_fields. */
#ifndef TIDE_DISTRIBUTOR_LOGS_DISCOVERY_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_DISCOVERY_PRIVATE_H

#include "tide/logmodel/entry.h"

/* No level is longer, so that an entry grows by little. */
#define TIDE__LOGS_LEVEL_BYTES_MAX 64u

/* Returns the value for the label service_name, which is never empty. `fallback` is for labels that
 * name no service, and may be empty. */
struct tide_slice tide__logs_service_name(struct tide_labels labels, struct tide_slice fallback);
/* Returns the level that a pair such as level="WARNING" names, or an empty slice. */
struct tide_slice tide__logs_level_of_pairs(struct tide_labels pairs);
/* Returns the level of an entry, or "unknown". stream_level is that of the stream's labels. */
struct tide_slice tide__logs_level(struct tide_slice stream_level, struct tide_labels metadata,
                                   struct tide_slice line);

#endif
