/* Functions that reduce each window to one number. */
#ifndef TIDE_PROMQL_FUNCTIONS_OVER_TIME_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_OVER_TIME_PRIVATE_H

#include "numeric_private.h"

/* Returns the number of raw samples in the window of step s. */
static inline double tide__raw_count(const struct tide__windows *w, size_t s)
{
    return w->raw_before == NULL ? w->hi[s] - w->lo[s]
                                 : (double)(w->raw_before[w->hi[s]] - w->raw_before[w->lo[s]]);
}

/* Returns the index of the greatest value from lo to hi - 1, or of the least one if sign is -1. It
 * is the last of equal ones, whereas max_over_time() takes the first, and NaN only if all are. */
uint32_t tide__last_extreme(const double *values, uint32_t lo, uint32_t hi, double sign);

#endif
