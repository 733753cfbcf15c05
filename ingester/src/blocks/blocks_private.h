/* Objects of the store that may be removed. */
#ifndef TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H
#define TIDE_INGESTER_BLOCKS_BLOCKS_PRIVATE_H

#include "shard/shard_private.h"

struct candidate {
    uint32_t shard;
    int64_t modified_ms;
    uint64_t bytes; /* Only of replaced blocks, like epoch. */
    uint64_t epoch; /* Queries that began later do not read it (struct readers). */
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
};

struct candidates {
    struct candidate *list;
    size_t count, capacity;
    int64_t before_ms; /* Objects that are younger are never removed. */
    bool whole;        /* The list has all objects of the store. */
    bool again;        /* They were removed before. */
};

/* Removes those of the objects that belong to the shard and that its log does not name. Returns how
 * many of the shard's blocks the store lacks, if the list is whole. */
uint64_t tide__gc_shard(struct tide_ingester *ingester, uint32_t shard, const struct candidates *c);

#endif
