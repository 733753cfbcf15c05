/* Curves through the measured points, which give each figure at any size. */
#ifndef TIDE_CAPACITY_FIT_PRIVATE_H
#define TIDE_CAPACITY_FIT_PRIVATE_H

#include "measurements_private.h"

/* The figure is intercept + slope * series, or slope * sqrt(series) for GROWTH_SQUARE_ROOT. */
struct fit {
    enum growth growth;
    double intercept, slope; /* The slope is not negative. */
    double residual;         /* The largest tide__fit_residual() of its points, without the sign. */
};

struct fits {
    struct fit figures[FIGURE_COUNT];
};

/* Fits each figure by least squares. points: at least two. */
struct fits tide__fits_of(const struct points *points);
/* Does the same for lines or spans, whose amount takes the place of the series. It leaves the
 * residuals at 0. */
void tide__signal_fits_of(const struct signal_points *points, struct fit out[SIGNAL_FIGURE_COUNT]);
/* Returns the figure for so many series, which is never negative. */
double tide__fit_at(const struct fit *fit, double series);
/* Returns how far a measured value is above the fit, as a share of the larger of the two. */
double tide__fit_residual(const struct fit *fit, double series, double measured);

#endif
