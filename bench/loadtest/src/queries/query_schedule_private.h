/* Says when each query is due. It reads no clock. Threads: one at a time.
 *
 * Each query has its own period, and what is due does not depend on when answers come. As in
 * Prometheus and Grafana, the rules of a group and the panels of a dashboard are due together, and
 * different groups and dashboards at different times of their periods. */
#ifndef TIDE_LOADTEST_QUERY_SCHEDULE_PRIVATE_H
#define TIDE_LOADTEST_QUERY_SCHEDULE_PRIVATE_H

#include "query_set_private.h"

struct query_turn {
    double due_ms; /* Since the schedule began. */
    size_t index;  /* The query has this index in its set. */
};

struct query_schedule {
    const struct query_set *set;
    struct query_turn *turns; /* A heap with the next turn of each query that is ever sent. */
    size_t count;
};

/* set: borrowed. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__query_schedule_init(const struct query_set *set,
                                                          struct query_schedule *out);
void tide__query_schedule_deinit(struct query_schedule *schedule); /* Also if it is zeroed. */
/* Returns when the next query is due; infinity if there is none. */
double tide__query_schedule_next_ms(const struct query_schedule *schedule);
/* Returns the next turn and moves on. There must be one. */
struct query_turn tide__query_schedule_take(struct query_schedule *schedule);

#endif
