/* How the samples of a tenant arrive at a shard, and which came after rules had read their time. */
#ifndef TIDE_MODEL_ARRIVALS_H
#define TIDE_MODEL_ARRIVALS_H

#include "tide/base/hash.h"
#include "tide/base/slice.h"

#include <stddef.h>

/* Samples of one metric that came late. */
struct tide_late_samples {
    uint64_t metric; /* tide_late_metric() of its name; 0: any metrics. */
    int64_t min_ms, max_ms;
    bool from_clients; /* Some of them are known not to be results of a ruler. */
};
static inline uint64_t tide_late_metric(struct tide_slice name)
{
    return tide_hash64(name, 0) | 1; /* Never 0. */
}

/* Bit i of tide_arrivals.delays is set if samples came between i and i + 1 times this long after
 * their time. The last bit stands for all longer delays. */
#define TIDE_DELAY_MS 512

struct tide_arrivals {
    uint64_t memory; /* Random: what has noted the late samples. */
    uint64_t place;  /* Increases with each answer. A later question tells it. */
    uint64_t delays; /* The usual ones, of the last minute. */
    /* Those since the place in the question. If it has none of this memory, those of about the last
     * minute, and those that nobody has heard of. */
    const struct tide_late_samples *late;
    size_t late_count;
};

/* An item of tide_source_request.name: an earlier answer. */
struct tide_arrivals_cursor {
    uint64_t memory, place;
};

#endif
