/* Compares new results of a rule with the stored ones. */
#ifndef TIDE_RULER_BACKFILL_RECOMPUTE_PRIVATE_H
#define TIDE_RULER_BACKFILL_RECOMPUTE_PRIVATE_H

#include "group_private.h"
#include "labels_private.h"

#include "tide/base/map.h"

/* Flags of a series at an evaluation time. */
enum {
    TIDE__HAS_RESULT = 1, /* The evaluation has a value. */
    TIDE__IS_STORED = 2,  /* The store has a sample. */
    TIDE__IS_MARKER = 4,  /* The stored sample is a staleness marker. */
    TIDE__IS_SAME = 8,    /* The stored sample equals the value of the evaluation. */
    TIDE__IS_LOWER = 16,  /* The value of the evaluation wins over it (tide_sample_wins()). */
    TIDE__IS_COVERED =
        32 /* Stored results that may come from other writers cover this evaluation time. */
};

struct tide__column {
    struct tide_map_node node;
    struct tide_hash128 identity;
    struct tide_labels labels;
    uint8_t *flags; /* One for each evaluation time, like the following. */
    uint64_t *bits; /* The result, or the stored value if there is none. */
    const struct tide_histogram **histograms;
    bool had_value; /* The series had a value at the last evaluation time before them. */
};

/* The recomputation of one rule at some evaluation times. */
struct tide__recompute {
    const struct tide__eval_context *env;
    const struct tide__group *group;
    size_t rule; /* Index in the group. */
    struct tide__rule_state *state;
    int64_t first_ms; /* The first evaluation time. All times are those of the data. */
    size_t steps;
    /* Other writers may have stored results for these evaluation times. So only gaps are filled. */
    bool is_foreign;
    bool *has_others; /* Set if there are such results, or if this is not known. */
    struct tide__recompute_counts *counts;
    struct tide_arena *arena;
    struct tide__column *columns;
    size_t column_count;
    struct tide_map by_identity; /* The columns. */
    uint32_t *result_counts;     /* Number of results at each evaluation time. */
    bool *failed; /* The rule fails at this evaluation time: no results, no markers. */
    /* Label names that stored series of other writers have, but none of the results. */
    struct tide_buf foreign_names;
    int64_t until_ms; /* Monotonic clock: the recomputation ends then. */
    struct tide_diag *diag;
};

static inline int64_t tide__recompute_time(const struct tide__recompute *r, size_t step)
{
    return r->first_ms + (int64_t)step * r->group->interval_ms;
}

/* Writes the differences between the results and what is stored. Errors: those of pushes;
 * TIDE_ERR_MEMORY_SHORT and TIDE_ERR_SERIES_SCARCE, some new series have to wait. After an error,
 * some differences may be left. */
TIDE_CHECK_RESULT enum tide_err tide__recompute_write(const struct tide__recompute *r);

#endif
