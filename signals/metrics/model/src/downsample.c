#include "tide/model/downsample.h"

#define DAY_MS INT64_C(86400000)

const char *tide_downsample_aggregate_name(enum tide_downsample_aggregate aggregate)
{
    static const char *const names[TIDE_DOWNSAMPLE_AGGREGATES] = {
        [TIDE_DOWNSAMPLE_LAST] = "last",     [TIDE_DOWNSAMPLE_FIRST] = "first",
        [TIDE_DOWNSAMPLE_RESETS] = "resets", [TIDE_DOWNSAMPLE_MIN] = "min",
        [TIDE_DOWNSAMPLE_MAX] = "max",       [TIDE_DOWNSAMPLE_SUM] = "sum"};

    return names[aggregate];
}

int64_t tide_downsample_interval_end(int64_t ts_ms, int64_t resolution_ms)
{
    const int64_t over = ts_ms % resolution_ms;
    const int64_t end_ms = over == 0 ? ts_ms : ts_ms - over + (over > 0 ? resolution_ms : 0);

    return end_ms != ts_ms && end_ms % DAY_MS == 0 ? end_ms - 1 : end_ms;
}

int64_t tide_downsample_interval_start(int64_t ts_ms, int64_t resolution_ms)
{
    const int64_t over = ts_ms % resolution_ms;

    if (ts_ms % DAY_MS == 0)
        return ts_ms;
    return (over > 0    ? ts_ms - over
            : over == 0 ? ts_ms - resolution_ms
                        : ts_ms - over - resolution_ms) +
           1;
}
