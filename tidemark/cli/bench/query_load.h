/* Queries as dashboards and rules send them, beside the writes. */
#ifndef TIDE_TIDEMARK_BENCH_QUERY_LOAD_H
#define TIDE_TIDEMARK_BENCH_QUERY_LOAD_H

#include "latency.h"
#include "store.h"
#include "tide/loadgen/fleet.h"

struct panels_stats {
    uint64_t queries; /* With their latencies, also of those that failed. */
    uint64_t failures;
    double samples_read; /* Calculated from what the queries select. */
    struct latencies latencies;
};
void panels_stats_since(struct panels_stats *stats, const struct panels_stats *earlier);

struct panels;

/* Starts two threads that send queries over the series of the fleet: that many each second, or
 * fewer if the store needs longer. Their kinds take turns.
 *
 * store, fleet  Borrowed. The number of series, and what belongs to it, may be set anew with
 *               panels_set_fleet(). */
TIDE_CHECK_RESULT enum tide_err panels_new(const struct store *store,
                                           const struct tide_fleet *fleet, double per_second,
                                           struct panels **out, struct tide_diag *diag);
void panels_free(struct panels *panels); /* NULL is allowed. */
void panels_set_fleet(struct panels *panels, const struct tide_fleet *fleet);
void panels_stats(struct panels *panels, struct panels_stats *out);
/* Copies why the first query failed; "" if none has. */
void panels_failure(struct panels *panels, char text[256]);

#endif
