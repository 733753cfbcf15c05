/* Generates a map that uses all features, from a seed. */
#ifndef TIDE_CLUSTER_SUPPORT_MAP_H
#define TIDE_CLUSTER_SUPPORT_MAP_H

#include "tide/cluster/map.h"

uint64_t support_random(uint64_t *state, uint64_t bound);
struct tide_cluster_map *support_map(uint64_t seed);

#endif
