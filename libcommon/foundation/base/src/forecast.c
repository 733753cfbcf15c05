#include "tide/base/forecast.h"

#include <math.h>
#include <stdlib.h>

bool tide_forecast_due(const struct tide_forecast *forecast, int64_t mono_ms)
{
    return forecast->count == 0 || mono_ms - forecast->observed_ms >= TIDE_FORECAST_STEP_MS;
}

/* Makes room for another point: makes the steps twice as long, or forgets the first one. */
static void make_room(struct tide_forecast *forecast)
{
    struct tide_forecast_point *points = forecast->points;

    if (2 * forecast->step_ms > forecast->step_max_ms) {
        for (uint32_t i = 1; i < TIDE_FORECAST_POINTS; i++)
            points[i - 1] = points[i];
        forecast->count--;
        return;
    }
    forecast->step_ms *= 2;
    forecast->count /= 2;
    for (size_t i = 0; i < forecast->count; i++) {
        const uint64_t second = points[2 * i + 1].bytes;

        points[i] = points[2 * i];
        points[i].bytes = second > points[i].bytes ? second : points[i].bytes;
    }
}

void tide_forecast_observe(struct tide_forecast *forecast, int64_t mono_ms, uint64_t bytes)
{
    struct tide_forecast_point *last = &forecast->points[forecast->count - (forecast->count > 0)];

    if (forecast->step_ms == 0)
        forecast->step_ms = TIDE_FORECAST_STEP_MS;
    forecast->observed_ms = mono_ms;
    if (forecast->count > 0 && mono_ms - last->begin_ms < forecast->step_ms) {
        last->bytes = bytes > last->bytes ? bytes : last->bytes;
        return;
    }
    if (forecast->count == TIDE_FORECAST_POINTS)
        make_room(forecast);
    forecast->points[forecast->count++] = (struct tide_forecast_point){mono_ms, bytes};
}

int64_t tide_forecast_window_ms(const struct tide_forecast *forecast)
{
    return forecast->count == 0
               ? 0
               : forecast->points[forecast->count - 1].begin_ms - forecast->points[0].begin_ms;
}

static int compare(const void *a, const void *b)
{
    const double x = *(const double *)a, y = *(const double *)b;

    return (x > y) - (x < y);
}

double tide_forecast_growth(const struct tide_forecast *forecast)
{
    const struct tide_forecast_point *points = forecast->points;
    const uint32_t apart = forecast->count < 8 ? 1 : forecast->count / 4;
    double rates[TIDE_FORECAST_POINTS];
    uint32_t count = 0;

    for (uint32_t i = apart; i < forecast->count; i++)
        rates[count++] = ((double)points[i].bytes - (double)points[i - apart].bytes) /
                         (double)(points[i].begin_ms - points[i - apart].begin_ms);
    if (count == 0)
        return 0;
    qsort(rates, count, sizeof(rates[0]), compare);
    return rates[count / 2] > 0 ? rates[count / 2] : 0;
}

int64_t tide_growth_fills_in_ms(const struct tide_growth *growth, uint64_t room_bytes)
{
    const double until_end = growth->bytes_per_ms * (double)growth->ends_in_ms;
    const double rest = growth->bytes_per_ms - growth->ending_per_ms;
    double in_ms;

    if (growth->ending_per_ms > 0 && (double)room_bytes > until_end)
        in_ms = rest <= 0 ? INFINITY
                          : (double)growth->ends_in_ms + ((double)room_bytes - until_end) / rest;
    else
        in_ms = growth->bytes_per_ms <= 0 ? INFINITY : (double)room_bytes / growth->bytes_per_ms;
    return in_ms < (double)(INT64_MAX / 2) ? (int64_t)(in_ms + 0.5) : INT64_MAX;
}
