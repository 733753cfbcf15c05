/* Computes the value of each window from the cells of a series. The cost for a cell or a value does
 * not depend on how many windows it is in. */
#ifndef TIDE_LOGENGINE_RANGE_VALUES_PRIVATE_H
#define TIDE_LOGENGINE_RANGE_VALUES_PRIVATE_H

#include "table_private.h"

/* The first and the last pane of a window. */
struct tide__window_panes {
    uint32_t first, last;
};

struct tide__values {
    struct tide__range_table *table;
    const struct tide_logql_range *range;
    const struct tide__windows *windows;
    struct tide__window_panes *panes; /* For each window, like the next one. */
    double *values;
    uint64_t *present;             /* A bit for each window. */
    struct tide__cell back, whole; /* Scratch space. */
};

/* Allocates in the memory of the table. All arguments are borrowed. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__values_init(struct tide__values *values,
                                                  struct tide__range_table *table,
                                                  const struct tide_logql_range *range,
                                                  const struct tide__windows *windows);
/* Sets `values` and `present` to those of a series, and changes its cells. Errors: as above. */
TIDE_CHECK_RESULT enum tide_err tide__values_compute(struct tide__values *values,
                                                     struct tide__series *series);

#endif
