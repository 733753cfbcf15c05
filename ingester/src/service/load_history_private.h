/* The recent load of one replica, from which the control leader decides about splits.
 *
 * Shards are never merged, so only a lasting load may split one. But writes come in bursts: the
 * labels of a new fleet, and the backlog of senders after a restart or a split. They also pause,
 * which would make the other shards seem large beside this one. The median of several intervals
 * ignores both, as long as they take less than half of these intervals.
 *
 * The code is pure, and the caller passes the time. One thread at a time. */
#ifndef TIDE_INGESTER_SERVICE_LOAD_HISTORY_PRIVATE_H
#define TIDE_INGESTER_SERVICE_LOAD_HISTORY_PRIVATE_H

#include <stdint.h>

/* An interval is longer than usual scrape intervals. Nine of them ignore two minutes. */
#define TIDE__LOAD_INTERVAL_MS 30000
#define TIDE__LOAD_INTERVALS 9u

/* Zeroed, it is empty. */
struct load_history {
    /* The completed intervals, the newest first. */
    uint64_t bytes_per_second[TIDE__LOAD_INTERVALS];
    uint64_t series[TIDE__LOAD_INTERVALS]; /* The most that were observed in each. */
    uint32_t count;

    /* The interval that is under way. */
    int64_t begin_ms; /* 0: nothing was observed yet. */
    uint64_t begin_bytes;
    uint64_t peak_series;
};

/* Notes an observation. now_ms is a positive, monotonic time, and `bytes` a counter of all that
 * was written, which never falls. `series` is the number in memory. */
void tide__load_history_observe(struct load_history *history, int64_t now_ms, uint64_t bytes,
                                uint64_t series);
/* Returns the median of the bytes per second in the completed intervals, or 0 if there are none. */
uint64_t tide__load_history_write_rate(const struct load_history *history);
/* Returns the most series in all intervals, including the one that is under way. */
uint64_t tide__load_history_peak_series(const struct load_history *history);

#endif
