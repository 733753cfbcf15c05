/* Predicts when a resource such as a disk will be full, from the growth of its usage.
 *
 * Disk usage oscillates, because compaction writes new files before it deletes old ones, so each
 * point is the peak of one step. The growth rate is the median slope between points that are a
 * quarter of the window apart. A single jump, such as a large file copied to the disk, does not
 * affect it, and neither do changes of the wall clock. */
#ifndef TIDE_BASE_FORECAST_H
#define TIDE_BASE_FORECAST_H

#include <stdint.h>

#define TIDE_FORECAST_POINTS 60u
#define TIDE_FORECAST_STEP_MS 60000

/* A zeroed forecast uses a window of one hour. Threads: one at a time. */
struct tide_forecast {
    int64_t step_max_ms; /* With more than a minute, the steps double until they are this long. Then
                            the forecast is from the last TIDE_FORECAST_POINTS steps. */
    int64_t step_ms;     /* Length of a step; 0: a minute. */
    int64_t observed_ms; /* The last observation. All times are by tide_clock_mono_ms(). */
    uint32_t count;
    struct tide_forecast_point {
        int64_t begin_ms; /* When its step began. */
        uint64_t bytes;   /* Peak usage during the step. */
    } points[TIDE_FORECAST_POINTS];
};

/* Returns whether a minute has passed since the last observation, or there was none. */
bool tide_forecast_due(const struct tide_forecast *forecast, int64_t mono_ms);
/* Records the current usage. */
void tide_forecast_observe(struct tide_forecast *forecast, int64_t mono_ms, uint64_t bytes);
/* Returns the time between the first and the last point. */
int64_t tide_forecast_window_ms(const struct tide_forecast *forecast);
/* Returns the growth in bytes per millisecond; 0 if usage is not growing or there are too few
 * points. */
double tide_forecast_growth(const struct tide_forecast *forecast);

/* A growth rate, part of which ends when retention starts to delete as much as is written. */
struct tide_growth {
    double bytes_per_ms; /* The total rate. */
    double ending_per_ms;
    int64_t ends_in_ms;
};
/* Returns how long it takes until room_bytes more are in use; INT64_MAX for never. */
int64_t tide_growth_fills_in_ms(const struct tide_growth *growth, uint64_t room_bytes);

#endif
