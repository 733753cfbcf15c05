/* Queries as dashboards and rules send them, beside the writes. */
#ifndef TIDE_TIDEMARK_BENCH_QUERY_LOAD_H
#define TIDE_TIDEMARK_BENCH_QUERY_LOAD_H

#include "latency.h"
#include "store.h"
#include "tide/loadgen/fleet.h"

struct query_load_stats {
    uint64_t queries;    /* With their latencies, also of those that failed. */
    uint64_t failures;   /* Errors, and empty results where series must be found. */
    double waiting_s;    /* For how long the oldest unanswered query has been due. */
    char failure[256];   /* The last one. */
    double samples_read; /* Calculated from what the queries select. */
    struct latencies latencies;
};
void query_load_stats_since(struct query_load_stats *stats, const struct query_load_stats *earlier);

struct query_load;

/* Starts threads that send so many queries a second over the series of the fleet. Their kinds take
 * turns. The load is open-loop: latencies count from when a query was due, and none is left out.
 *
 * store, fleet  Borrowed. The number of series, and what belongs to it, may be changed with
 *               query_load_set_fleet(). */
TIDE_CHECK_RESULT enum tide_err query_load_new(const struct store *store,
                                               const struct tide_fleet *fleet, double per_second,
                                               struct query_load **out, struct tide_diag *diag);
void query_load_free(struct query_load *query_load); /* NULL is allowed. */
/* Begins a step, without the backlog of the last one. filled_ms: how far back its series have
 * samples already. */
void query_load_set_fleet(struct query_load *query_load, const struct tide_fleet *fleet,
                          int64_t filled_ms);
void query_load_stats(struct query_load *query_load, struct query_load_stats *out);

#endif
