/* Counts how long requests took, in a fixed amount of memory. */
#ifndef TIDE_LOADTEST_LATENCY_PRIVATE_H
#define TIDE_LOADTEST_LATENCY_PRIVATE_H

#include <stdatomic.h>
#include <stdint.h>

/* Each doubling of the time has 64 parts, so a time is known within 1.6 %. */
#define LATENCY_PARTS UINT64_C(64)
/* Up to 2^31 us, which is more than half an hour. */
#define LATENCY_BUCKETS (26 * LATENCY_PARTS)

/* Zeroed at first. Any thread may note, add and read at the same time. */
struct latencies {
    atomic_uint_least32_t counts[LATENCY_BUCKETS]; /* Relaxed: statistics, they order nothing. */
};

void tide__latencies_observe(struct latencies *to, int64_t ns);
/* Adds the counts of `from`, or removes those of an earlier copy. */
void tide__latencies_add(struct latencies *to, const struct latencies *from);
void tide__latencies_remove(struct latencies *to, const struct latencies *earlier);
/* Returns the time in seconds that the share q of all requests did not exceed, such as 0.99; NAN if
 * there are none. */
double tide__latencies_quantile(const struct latencies *of, double q);

#endif
