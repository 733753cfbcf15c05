/* The queries of a load test. They are written for other series than the generated ones, so their
 * matchers are bound to the fleet each time. */
#ifndef TIDE_LOADTEST_QUERY_SET_H
#define TIDE_LOADTEST_QUERY_SET_H

#include "tide/loadgen/fleet.h"

struct tide_loadtest_query {
    struct tide_slice text;
    double per_second;      /* Above 0. */
    double range_s, step_s; /* 0 for an instant query. */
    bool has_result;        /* An empty result is a failure. */
};

/* Zeroed at first. Threads: any, once all queries are added. */
struct tide_loadtest_query_set {
    struct tide_arena *arena;
    struct tide_loadtest_query *items;
    size_t count, capacity;
    double per_second;
    /* Left out, because they are no PromQL, or because the fleet has none of their metrics. */
    size_t invalid_count, unbound_count;
};
void tide_loadtest_query_set_deinit(struct tide_loadtest_query_set *set);

/* Copies a query, or counts it as left out. Errors of both: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_loadtest_query_set_add(struct tide_loadtest_query_set *set,
                                                            const struct tide_fleet *fleet,
                                                            struct tide_loadtest_query query);
/* Adds rules over all services and graphs of one, over metrics of the fleet. */
TIDE_CHECK_RESULT enum tide_err
tide_loadtest_query_set_add_defaults(struct tide_loadtest_query_set *set,
                                     const struct tide_fleet *fleet);
/* Returns the query of a turn. Each comes as often as its rate says. The set must have one. */
const struct tide_loadtest_query *
tide_loadtest_query_set_pick(const struct tide_loadtest_query_set *set, uint64_t turn);

struct tide_loadtest_query_binding {
    const struct tide_fleet *fleet;
    uint64_t choice; /* Any number. It chooses the instances that serve as examples, */
    uint32_t scrape; /* and this their generations. */
    uint32_t target; /* Gets the first example. */
};
/* Appends a query and a NUL. Each selector is restricted to the fleet. A matcher that would exclude
 * the series of the example gets the value that they have instead.
 * Errors: TIDE_ERR_INVALID; TIDE_ERR_NOT_FOUND, no selector has series; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide_loadtest_query_bind(struct tide_slice text, struct tide_loadtest_query_binding *binding,
                         struct tide_buf *out);

#endif
