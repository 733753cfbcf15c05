/* A straight line through the peak memory of small runs is far too steep, and one through their CPU
 * time is mostly noise. Three things make an extrapolation to ten times the size hold:
 *
 * 1. Memory is measured in parts that grow differently. The heap and the head chunk file are
 *    linear. Working memory is not: the buffers of a flush or a compaction grow at first, and then
 *    reach their limits one after another. A square root through the origin follows that closely
 *    enough. It has only one parameter, because this figure is also the noisiest.
 * 2. The CPU time of writes is also measured at a faster pace. At small sizes it is less than what
 *    an idle cluster uses, and requests are too rare to share a batch or an fsync. The faster runs
 *    are further points of the same line, at the sizes that would send so many samples.
 * 3. No slope is negative. If noise makes a figure fall with the size, its mean is taken.
 *
 * docs/design/capacity.md describes the runs. */
#include "fit_private.h"

#include "tide/base/assert.h"

#include <math.h>

struct samples {
    double x[2 * POINTS_MAX], y[2 * POINTS_MAX];
    size_t count;
};

static double abscissa(enum growth growth, double series)
{
    return growth == GROWTH_SQUARE_ROOT ? sqrt(series) : series;
}

static void add_sample(struct samples *samples, double x, double y)
{
    samples->x[samples->count] = x;
    samples->y[samples->count] = y;
    samples->count++;
}

static double mean(const double *values, size_t count)
{
    double sum = 0;

    for (size_t i = 0; i < count; i++)
        sum += values[i];
    return sum / (double)count;
}

/* The line of least squares goes through the centre of the samples, or else through the origin. Its
 * slope is the covariance around that point, divided by the variance. */
static struct fit fit_of(const struct samples *samples, enum growth growth)
{
    const bool has_intercept = growth == GROWTH_LINEAR;
    const double centre_x = has_intercept ? mean(samples->x, samples->count) : 0;
    const double centre_y = has_intercept ? mean(samples->y, samples->count) : 0;
    double covariance = 0, variance = 0, slope;

    for (size_t i = 0; i < samples->count; i++) {
        covariance += (samples->x[i] - centre_x) * (samples->y[i] - centre_y);
        variance += (samples->x[i] - centre_x) * (samples->x[i] - centre_x);
    }
    TIDE_ASSERT(variance > 0);
    slope = fmax(covariance / variance, 0);
    return (struct fit){.growth = growth, .intercept = centre_y - slope * centre_x, .slope = slope};
}

static double largest_residual(const struct fit *fit, const struct points *points, int figure)
{
    double largest = 0;

    for (size_t i = 0; i < points->count; i++) {
        const struct point *point = &points->items[i];

        largest =
            fmax(largest, fabs(tide__fit_residual(fit, point->series, point->figures[figure])));
    }
    return largest;
}

struct fits tide__fits_of(const struct points *points)
{
    struct fits fits;

    TIDE_ASSERT(points->count >= 2);
    for (int figure = 0; figure < FIGURE_COUNT; figure++) {
        const enum growth growth = tide__figures[figure].growth;
        struct samples samples = {.count = 0};

        for (size_t i = 0; i < points->count; i++) {
            const struct point *point = &points->items[i];

            add_sample(&samples, abscissa(growth, point->series), point->figures[figure]);
            if (figure == FIGURE_WRITE_CORES && point->fast_series > 0)
                add_sample(&samples, point->fast_series, point->fast_write_cores);
        }
        fits.figures[figure] = fit_of(&samples, growth);
        fits.figures[figure].residual = largest_residual(&fits.figures[figure], points, figure);
    }
    return fits;
}

void tide__signal_fits_of(const struct signal_points *points, struct fit out[SIGNAL_FIGURE_COUNT])
{
    TIDE_ASSERT(points->count >= 2);
    for (int figure = 0; figure < SIGNAL_FIGURE_COUNT; figure++) {
        const enum growth growth = tide__signal_figures[figure].growth;
        struct samples samples = {.count = 0};

        for (size_t i = 0; i < points->count; i++)
            add_sample(&samples, abscissa(growth, points->items[i].amount),
                       points->items[i].figures[figure]);
        out[figure] = fit_of(&samples, growth);
    }
}

double tide__fit_at(const struct fit *fit, double series)
{
    return fmax(fit->intercept + fit->slope * abscissa(fit->growth, series), 0);
}

double tide__fit_residual(const struct fit *fit, double series, double measured)
{
    const double fitted = tide__fit_at(fit, series);
    const double larger = fmax(fitted, measured);

    return larger > 0 ? (measured - fitted) / larger : 0;
}
