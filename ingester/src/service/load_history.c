#include "load_history_private.h"

#include "tide/base/assert.h"
#include "tide/base/compare.h"

#include <stdlib.h>
#include <string.h>

static void add_interval(struct load_history *history, uint64_t bytes_per_second)
{
    const size_t kept_bytes = (TIDE__LOAD_INTERVALS - 1) * sizeof(uint64_t);

    memmove(history->bytes_per_second + 1, history->bytes_per_second, kept_bytes);
    memmove(history->series + 1, history->series, kept_bytes);
    history->bytes_per_second[0] = bytes_per_second;
    history->series[0] = history->peak_series;
    if (history->count < TIDE__LOAD_INTERVALS)
        history->count++;
}

void tide__load_history_observe(struct load_history *history, int64_t now_ms, uint64_t bytes,
                                uint64_t series)
{
    const int64_t passed_ms = now_ms - history->begin_ms;

    TIDE_ASSERT(bytes >= history->begin_bytes);
    if (series > history->peak_series)
        history->peak_series = series;
    if (history->begin_ms != 0 && passed_ms < TIDE__LOAD_INTERVAL_MS)
        return;
    /* A long gap counts as one interval, because its bytes may all have come in one burst. */
    if (history->begin_ms != 0)
        add_interval(history, (bytes - history->begin_bytes) * 1000 / (uint64_t)passed_ms);
    history->begin_ms = now_ms;
    history->begin_bytes = bytes;
    history->peak_series = series;
}

uint64_t tide__load_history_write_rate(const struct load_history *history)
{
    uint64_t sorted[TIDE__LOAD_INTERVALS];

    if (history->count == 0)
        return 0;
    memcpy(sorted, history->bytes_per_second, sizeof(sorted));
    qsort(sorted, history->count, sizeof(sorted[0]), tide_compare_u64);
    return sorted[history->count / 2];
}

uint64_t tide__load_history_peak_series(const struct load_history *history)
{
    uint64_t peak = history->peak_series;

    for (uint32_t i = 0; i < history->count; i++)
        if (history->series[i] > peak)
            peak = history->series[i];
    return peak;
}
