/* Arrival statistics of a tenant in a shard: ingestion delays, and late samples. A sample is late
 * if it arrives after rules have been evaluated for its timestamp. */
#ifndef TIDE_MODEL_ARRIVALS_H
#define TIDE_MODEL_ARRIVALS_H

#include "tide/base/hash.h"
#include "tide/base/slice.h"

#include <stddef.h>

/* The late samples of one metric. */
struct tide_late_samples {
    uint64_t metric; /* tide_late_metric() of its name; 0: any metrics. */
    int64_t min_ms, max_ms;
    bool from_clients; /* Some of them are known to come from clients, not from a ruler. */
};
static inline uint64_t tide_late_metric(struct tide_slice name)
{
    return tide_hash64(name, 0) | 1; /* Never 0. */
}

/* Bit i of tide_arrivals.delays is set if samples arrived with a delay between i and i + 1 times
 * this. The last bit covers all longer delays. */
#define TIDE_DELAY_MS 512

struct tide_arrivals {
    uint64_t memory; /* A random id of the tracker, which changes when its state is lost. */
    /* A cursor, which increases with each response. The next request sends it back. */
    uint64_t place;
    uint64_t delays; /* The usual delays of the last minute. */
    /* The late samples since the cursor in the request. If the request has no cursor of this
     * tracker: those of about the last minute, and those that were never reported. */
    const struct tide_late_samples *late;
    size_t late_count;
};

/* An item of tide_source_request.name: the cursor of an earlier response. */
struct tide_arrivals_cursor {
    uint64_t memory, place;
};

#endif
