/* A log-linear histogram of microseconds, as in HdrHistogram. Times below 128 us have a bucket
 * each. A longer time is shifted right by `bits` until it lies between 64 and 127, and is counted
 * in bucket 64 * bits + that number. So each doubling has 64 buckets, and the middle of a bucket is
 * within 1/128 of each of its times. */
#include "latency_private.h"

#include <math.h>

/* Returns the bucket of a time: its highest bit, and the six bits behind it. */
static uint32_t bucket_of(uint64_t us)
{
    uint32_t bits = 0;

    while (us >> bits >= 2 * LATENCY_PARTS)
        bits++;
    us = bits * LATENCY_PARTS + (us >> bits);
    return (uint32_t)(us < LATENCY_BUCKETS ? us : LATENCY_BUCKETS - 1);
}

/* Returns the middle of a bucket in microseconds. */
static double middle_of(uint32_t bucket)
{
    const uint32_t parts = LATENCY_PARTS;
    uint32_t bits = bucket < 2 * parts ? 0 : bucket / parts - 1;

    return ldexp(bucket - bits * parts + (bits > 0 ? 0.5 : 0), (int)bits);
}

void tide__latencies_observe(struct latencies *to, int64_t ns)
{
    uint32_t bucket = bucket_of(ns < 0 ? 0 : (uint64_t)ns / 1000);

    atomic_fetch_add_explicit(&to->counts[bucket], 1, memory_order_relaxed);
}

void tide__latencies_add(struct latencies *to, const struct latencies *from)
{
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        uint32_t count = atomic_load_explicit(&from->counts[i], memory_order_relaxed);

        if (count > 0)
            atomic_fetch_add_explicit(&to->counts[i], count, memory_order_relaxed);
    }
}

void tide__latencies_remove(struct latencies *to, const struct latencies *earlier)
{
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++)
        atomic_fetch_sub_explicit(&to->counts[i],
                                  atomic_load_explicit(&earlier->counts[i], memory_order_relaxed),
                                  memory_order_relaxed);
}

double tide__latencies_quantile(const struct latencies *of, double q)
{
    uint64_t total = 0;
    uint64_t seen = 0;

    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++)
        total += atomic_load_explicit(&of->counts[i], memory_order_relaxed);
    for (uint32_t i = 0; i < LATENCY_BUCKETS; i++) {
        seen += atomic_load_explicit(&of->counts[i], memory_order_relaxed);
        if (seen > 0 && (double)seen >= q * (double)total)
            return middle_of(i) / 1e6;
    }
    return NAN;
}
