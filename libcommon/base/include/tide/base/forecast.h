/* Estimates when something will be full, such as a disk, from how its use has grown.
 *
 * The use of a disk rises and falls by the hour, because merges write new files before they delete
 * old ones. So each point is the most that was in use during one step. The growth is the median of
 * the growth over all quarters of the points: a single jump, such as a large file that somebody has
 * copied to the disk, does not change it. Jumps of the wall clock do not matter either. */
#ifndef TIDE_BASE_FORECAST_H
#define TIDE_BASE_FORECAST_H

#include <stdbool.h>
#include <stdint.h>

#define TIDE_FORECAST_POINTS 60u
#define TIDE_FORECAST_STEP_MS 60000

/* All zeros is a forecast from the last hour. Threads: one at a time. */
struct tide_forecast {
    int64_t step_max_ms; /* With more than a minute, the steps double until they are this long. Then
                            the forecast is from the last TIDE_FORECAST_POINTS steps. */
    int64_t step_ms;     /* Length of a step; 0: a minute. */
    int64_t observed_ms; /* When somebody looked last. All times are by tide_clock_mono_ms(). */
    uint32_t count;
    struct tide_forecast_point {
        int64_t begin_ms; /* When its step began. */
        uint64_t bytes;   /* The most in use during the step. */
    } points[TIDE_FORECAST_POINTS];
};

/* Returns whether a minute has passed since the last look, or there was none. */
bool tide_forecast_due(const struct tide_forecast *forecast, int64_t mono_ms);
/* Notes how many bytes are in use now. */
void tide_forecast_observe(struct tide_forecast *forecast, int64_t mono_ms, uint64_t bytes);
/* Returns the time between the first and the last point. */
int64_t tide_forecast_window_ms(const struct tide_forecast *forecast);
/* Returns the growth in bytes a millisecond; 0: the use does not grow, or that is not known yet. */
double tide_forecast_growth(const struct tide_forecast *forecast);

/* Growth that goes on, but for a part that ends because retention deletes as much as comes in. */
struct tide_growth {
    double bytes_per_ms; /* All of it. */
    double ending_per_ms;
    int64_t ends_in_ms;
};
/* Returns how long it takes until room_bytes more are in use; INT64_MAX: they never are. */
int64_t tide_growth_fills_in_ms(const struct tide_growth *growth, uint64_t room_bytes);

#endif
