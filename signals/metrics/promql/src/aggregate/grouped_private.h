/* Aggregations that need all series of a group at once: what their files share. */
#ifndef TIDE_PROMQL_AGGREGATE_GROUPED_PRIVATE_H
#define TIDE_PROMQL_AGGREGATE_GROUPED_PRIVATE_H

#include "aggregate_private.h"

/* The rows of an aggregation, and their groups. */
struct tide__grouped {
    struct tide__eval *eval;
    const struct tide_expr *expr;
    const struct tide_aggregation *agg;
    struct tide__matrix *in;
    const double *param; /* One value for each step. NULL for count_values. */
    struct tide_slice *names;
    size_t name_count;

    struct tide__label_map map; /* The groups. */
    uint32_t *row_group;
    uint32_t *members; /* Row numbers, sorted by group and then by row. */
    uint32_t *first;   /* For each group the index of its first member, and the total at the end. */
    bool is_sorted;    /* The rows are sorted by labels. */
};

/* Finds the groups of m, and takes ownership of it. Call tide__grouped_close() in any case. */
TIDE_CHECK_RESULT enum tide_err tide__grouped_open(struct tide__eval *eval,
                                                   const struct tide_expr *expr,
                                                   const double *param, struct tide__matrix *m,
                                                   struct tide__grouped *w);
void tide__grouped_close(struct tide__grouped *w);
/* Removes all histograms, because topk, bottomk and quantile use only floats. */
void tide__grouped_ignore_histograms(struct tide__grouped *w);

/* ---- quantile.c ---- */

TIDE_CHECK_RESULT enum tide_err tide__grouped_quantile(struct tide__grouped *w,
                                                       struct tide__matrix **out);

#endif
