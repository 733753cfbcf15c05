/* Functions that reduce each window to one number. */
#ifndef TIDE_PROMQL_FUNCTIONS_OVER_TIME_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_OVER_TIME_PRIVATE_H

#include "numeric_private.h"

/* tide__has_sums() returns true if some samples come from downsampled blocks and are sums of
 * several samples. tide__summed_count() then returns how many samples the window of step s had
 * originally. */
bool tide__has_sums(const struct tide__range_args *args);
double tide__summed_count(const struct tide__range_args *args, size_t s);

#endif
