/* The parts of a metric query that ingesters evaluate, and the windows of their steps. */
#ifndef TIDE_LOGENGINE_RANGE_LEAF_PRIVATE_H
#define TIDE_LOGENGINE_RANGE_LEAF_PRIVATE_H

#include "tide/logql/ast.h"

/* A range aggregation, with the grouping of the sum, minimum or maximum above it if that gives the
 * same result. The pipeline then extracts only the labels of the grouping. */
struct tide__leaf {
    const struct tide_logql_range *range;
    struct tide_logql_grouping grouping;
};

/* Returns false if the expression is not a leaf. *out borrows from it. */
bool tide__leaf_of(const struct tide_logql_expr *expr, struct tide__leaf *out);

/* Window i has the times after start_ns + i * step_ns, up to and including range_ns later. */
struct tide__windows {
    int64_t start_ns, range_ns, step_ns;
    uint32_t count;
    int64_t end_ns; /* The first time after the last window. */
};

/* Computes the windows for `count` steps from first_step_ns on. Errors: TIDE_ERR_INVALID, with
 * diag, if there are too many steps or a time does not fit into 64 bits. */
TIDE_CHECK_RESULT enum tide_err tide__windows_init(struct tide__windows *windows,
                                                   const struct tide_logql_range *range,
                                                   int64_t first_step_ns, int64_t step_ns,
                                                   uint64_t count, struct tide_diag *diag);

/* A pane is the time between two neighbouring edges of windows. So each entry is in one pane,
 * however the windows overlap, and each window is a run of panes. Source: Krishnamurthy, Wu,
 * Franklin, "On-the-fly sharing for streamed aggregation", SIGMOD 2006. */
struct tide__pane {
    uint32_t number;        /* It rises with time, and is below 2 * windows->count. */
    bool is_used;           /* False between windows. */
    int64_t from_ns, to_ns; /* The start is inclusive, the end is not. */
};

/* Returns the pane of a time between windows->start_ns and end_ns, both exclusive. */
struct tide__pane tide__pane_at(const struct tide__windows *windows, int64_t time_ns);

#endif
