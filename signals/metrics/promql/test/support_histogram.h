/* Compares histograms in tests. */
#ifndef TIDE_PROMQL_SUPPORT_HISTOGRAM_H
#define TIDE_PROMQL_SUPPORT_HISTOGRAM_H

#include "histogram/hist_private.h"

/* Returns whether both have the same observations, whatever the spans and the hint. Counts and sums
 * may differ by the relative error. */
bool support_histogram_near(const struct tide_histogram *a, const struct tide_histogram *b,
                            double error);

#endif
