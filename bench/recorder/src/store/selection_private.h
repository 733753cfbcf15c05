/* Chooses the targets that stand for all others. It sends no requests. */
#ifndef TIDE_RECORDER_SELECTION_PRIVATE_H
#define TIDE_RECORDER_SELECTION_PRIVATE_H

#include "tide/base/slice.h"

struct surveyed_metric {
    uint32_t name; /* Its number in the survey. */
    uint32_t series_count;
};

/* The active series that have one job and one instance. Either may be empty. */
struct surveyed_target {
    struct source *source;
    uint32_t tenant;
    struct tide_slice job, instance;
    struct tide_slice replica;             /* The value of the source's replica label. */
    const struct surveyed_metric *metrics; /* Sorted by number, and not empty. */
    size_t metric_count;
    uint64_t series_count;
};

struct chosen_target {
    const struct surveyed_target *target;
    double weight; /* Times its series, this gives the series of all that it stands for. */
    uint32_t kind;
};

struct selection {
    struct chosen_target *chosen; /* Sorted by kind. */
    size_t chosen_count;
    uint32_t kind_count;
    /* A metric that has more series in one target is recorded with only so many. */
    uint32_t metric_series_max;
    size_t merged_kind_count; /* Kinds that a similar one stands for, because they are too many. */
    uint64_t dropped_series;  /* Those of the kinds that did not fit even then. */
};

/* Chooses targets with at most series_max series, after the limit for each metric. The result is in
 * arena, and borrows the targets, whose order it changes. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__select_targets(struct surveyed_target *targets, size_t count,
                                                     uint64_t series_max, struct tide_arena *arena,
                                                     struct selection *out);

#endif
