/* The compensated sum of Prometheus. */
#ifndef TIDE_PROMQL_KAHAN_PRIVATE_H
#define TIDE_PROMQL_KAHAN_PRIVATE_H

#include <math.h>

/* A compensated sum (Kahan summation with Neumaier's improvement): the sum and its rounding error.
 * The error of an infinite sum is 0, because inf - inf would make it NaN. Source: A. Neumaier,
 * "Rundungsfehleranalyse einiger Verfahren zur Summation endlicher Summen", ZAMM 54 (1974). */
struct tide__kahan {
    double sum;
    double lost;
};

static inline void tide__kahan_add(struct tide__kahan *k, double v)
{
    double sum = k->sum + v;

    if (isinf(sum))
        k->lost = 0;
    else if (fabs(k->sum) >= fabs(v))
        k->lost += (k->sum - sum) + v;
    else
        k->lost += (v - sum) + k->sum;
    k->sum = sum;
}

#endif
