#include "tide/model/downsample.h"

#define DAY_MS INT64_C(86400000)

const int64_t tide_row_lengths_ms[TIDE_ROW_LENGTHS] = {INT64_C(300000), INT64_C(3600000)};

int64_t tide_row_time(int64_t ts_ms, int64_t row_ms)
{
    const int64_t over = ts_ms % row_ms;
    const int64_t end_ms = over == 0 ? ts_ms : ts_ms - over + (over > 0 ? row_ms : 0);

    return end_ms != ts_ms && end_ms % DAY_MS == 0 ? end_ms - 1 : end_ms;
}

int64_t tide_row_begin(int64_t ts_ms, int64_t row_ms)
{
    const int64_t over = ts_ms % row_ms;

    if (ts_ms % DAY_MS == 0)
        return ts_ms;
    return (over > 0 ? ts_ms - over : over == 0 ? ts_ms - row_ms : ts_ms - over - row_ms) + 1;
}
