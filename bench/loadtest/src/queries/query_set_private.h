/* The queries of a load test: those of a recording, or a few over the built-in fleet. */
#ifndef TIDE_LOADTEST_QUERY_SET_PRIVATE_H
#define TIDE_LOADTEST_QUERY_SET_PRIVATE_H

#include "tide/command/api.h"
#include "tide/loadgen/fleet.h"
#include "tide/recording/recording.h"

/* One process cannot send more on time. */
#define QUERIES_PER_S_MAX 10000

/* Immutable. It owns nothing. */
struct query_set {
    const struct tide_recorded_query *items;
    size_t count; /* May be 0. */
    /* Above 0 for the built-in queries, which share this rate. Their texts are templates. */
    double built_in_per_s;
    double viewers; /* So many people watch each dashboard. With 0, no panel is sent. */
};

/* Returns rules over all services of the built-in fleet, and graphs of one. */
struct query_set tide__query_set_built_in(double per_second);
struct query_set tide__query_set_recorded(const struct tide_recording *recording, double viewers);
static inline bool tide__query_set_is_built_in(const struct query_set *set)
{
    return set->built_in_per_s > 0;
}

/* Returns the time between two requests for a query; infinity if it is never sent. */
double tide__query_set_period_ms(const struct query_set *set, size_t index);
double tide__query_set_per_second(const struct query_set *set);
/* Returns the number of queries of a kind. */
size_t tide__query_set_count(const struct query_set *set, enum tide_recorded_query_kind kind);

/* Appends the text of a built-in query for the fleet and the service of an instance. */
void tide__query_fill_template(struct tide_slice text, const struct tide_fleet_target *example,
                               struct tide_buf *out);
/* Returns the times of a query that is sent at now_ms. Both ends of a graph are multiples of its
 * step, as in Grafana, so that a store can use earlier results. */
struct tide_api_range tide__query_range(const struct tide_recorded_query *query, int64_t now_ms);
/* Returns the tenant of a recorded query in a fleet, which has only one if the store has none. */
uint32_t tide__query_tenant(const struct tide_recorded_query *query,
                            const struct tide_fleet *fleet);
/* Returns whether the error of a query says that several series have the same labels. In a replay,
 * clones are the likely cause, and not the store. */
bool tide__query_error_is_ambiguity(const char *error);

#endif
