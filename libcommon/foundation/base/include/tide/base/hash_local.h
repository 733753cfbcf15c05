/* A fast hash for tables in memory. */
#ifndef TIDE_BASE_HASH_LOCAL_H
#define TIDE_BASE_HASH_LOCAL_H

#include "tide/base/hash.h"

/* Returns the hash of a key. It takes half the time of tide_hash128() for long keys, but other
 * machines and versions may have other values: never store or send them. */
struct tide_hash128 tide_hash_local(struct tide_slice s, uint64_t seed);

#endif
