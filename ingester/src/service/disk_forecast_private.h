/* Estimates when the disk of the data directory will be full.
 *
 * How fast blocks grow follows from the list of blocks: from the size of those of the last
 * fortnight, and from how long retention keeps them. So merges, a restart and a wrong clock change
 * nothing. How everything else on the disk grows follows from what was seen. */
#ifndef TIDE_INGESTER_SERVICE_DISK_FORECAST_PRIVATE_H
#define TIDE_INGESTER_SERVICE_DISK_FORECAST_PRIVATE_H

#include "shard/catalog_private.h"

#include "tide/base/forecast.h"

struct disk {
    struct tide_forecast others; /* All but the blocks of this node. For the background worker. */

    _Atomic uint64_t bytes, free_bytes; /* Relaxed, like the next one. */
    _Atomic int64_t full_ms; /* Wall clock time when writes will be refused; 0: not in sight. */
};

/* The growth of some blocks. */
struct blocks_growth {
    uint64_t bytes;   /* Their size, also of those that are not on the disk yet. */
    uint64_t lacking; /* The part of it that this node has yet to copy from others. */
    double bytes_per_ms;
    double ending_per_ms; /* The part of it that ends, because retention deletes as much … */
    double ending_bytes;  /* … after this many more bytes. */
};
/* Adds the blocks of one shard. The sizes in rules are for all shards together. */
void tide__blocks_growth_add(const struct blocks *blocks, const struct shard_rules *rules,
                             uint32_t shards, struct blocks_growth *sum);

/* Returns how long it takes until room_bytes more are in use; INT64_MAX: that is not in sight. */
int64_t tide__disk_full_in_ms(const struct tide_forecast *others,
                              const struct blocks_growth *blocks, uint64_t room_bytes);

#endif
