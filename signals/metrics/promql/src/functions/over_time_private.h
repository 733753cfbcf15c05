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

#endif
