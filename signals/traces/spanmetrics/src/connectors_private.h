/* The connectors spanmetrics and servicegraph of the OpenTelemetry Collector write series with the
 * same names. Queries add up all series of a name, so Tidemark leaves out its own for the services
 * that a connector covers. Threads: one at a time. */
#ifndef TIDE_SPANMETRICS_CONNECTORS_PRIVATE_H
#define TIDE_SPANMETRICS_CONNECTORS_PRIVATE_H

#include "series_private.h"

struct tide_source;

/* A zeroed one knows of no connector. */
struct connectors {
    /* By enum key_type: the names of services, and those of servers. */
    struct tide_map names[2];
};

void tide__connectors_deinit(struct connectors *connectors);
/* Finds what connectors have written lately. Errors, which keep what was known: those of the
 * source; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__connectors_update(struct connectors *connectors,
                                                        const struct tide_source *source,
                                                        struct tide_slice tenant, int64_t now_ms);
/* Returns how many series of a label set, counted from the first, no connector writes. */
size_t tide__connectors_own_series(const struct connectors *connectors, const struct key *key);

#endif
