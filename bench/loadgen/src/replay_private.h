/* What the functions of fleet.h with the same names do for a fleet that replays a profile. */
#ifndef TIDE_LOADGEN_REPLAY_PRIVATE_H
#define TIDE_LOADGEN_REPLAY_PRIVATE_H

#include "tide/loadgen/replay.h"

/* Indexes in tide_fleet_target.text. */
#define LABEL_CLUSTER 0
#define LABEL_REPLICA 6

/* Returns a pseudorandom number for a position. This is the last step of splitmix64. */
static inline uint64_t mix(uint64_t a, uint64_t b)
{
    uint64_t z = a + (b + 1) * 0x9e3779b97f4a7c15ULL;

    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9ULL;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebULL;
    return z ^ (z >> 31);
}

uint32_t tide__replay_target_count(const struct tide_fleet *fleet);
uint32_t tide__replay_series_of(const struct tide_fleet *fleet, uint32_t target);
uint32_t tide__replay_example(const struct tide_fleet *fleet, uint32_t job, uint64_t choice);
struct tide_slice tide__replay_metric(const struct tide_fleet_target *target, uint32_t k);
size_t tide__replay_labels(const struct tide_fleet_target *target, uint32_t k,
                           struct tide_label *pairs);
double tide__replay_value(const struct tide_fleet_target *target, uint32_t k, uint32_t scrape);

#endif
