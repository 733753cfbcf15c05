/* The requests to the shop over time, and the metrics, logs and traces that they leave. All three
 * come from the same spans. Apart from the times, each run gives the same data.
 * Threads: one at a time. */
#ifndef TIDE_DEMO_TRAFFIC_H
#define TIDE_DEMO_TRAFFIC_H

#include "tide/base/slice.h"

#define TIDE_DEMO_STEP_MS INT64_C(5000)
/* The scrape interval, which is also the default of span_metrics.interval. */
#define TIDE_DEMO_SCRAPE_MS INT64_C(15000)

struct tide_demo_traffic;

/* Times are multiples of TIDE_DEMO_SCRAPE_MS. Tidemark would count old spans at their arrival, so
 * up to history_end_ms the metrics include the span metrics that the page Services reads. Staging
 * has no incident. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_demo_traffic_new(int64_t start_ms, int64_t incident_ms,
                                                      int64_t history_end_ms,
                                                      struct tide_demo_traffic **out);
void tide_demo_traffic_free(struct tide_demo_traffic *traffic); /* NULL is allowed. */

/* Uncompressed bodies of remote write 1.0 and of OTLP. Some may be empty. */
struct tide_demo_bodies {
    struct tide_buf metrics, logs, traces;
};

/* Simulates the requests that begin before end_ms, a multiple of TIDE_DEMO_STEP_MS, and appends
 * their data. It takes about 1 MB for each minute. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_demo_traffic_advance(struct tide_demo_traffic *traffic,
                                                          int64_t end_ms,
                                                          struct tide_demo_bodies *out);

/* Appends what the rules of slos.yml would have recorded in production in the week before end_ms,
 * as a body of remote write 1.0. Evaluating them for a week would take minutes. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_demo_traffic_slo_history(int64_t end_ms, struct tide_buf *out);

#endif
