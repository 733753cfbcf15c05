/* Repair of the blocks on this node's disk. One worker compares each shard's catalog with the
 * folder (find_missing_blocks.c), copies missing blocks from other nodes (fetch_missing_blocks.c),
 * verifies those that are there (scrub.c), and keeps the blocks of moved shards until their new
 * replicas have them (handoff.c).
 */
#ifndef TIDE_INGESTER_REPAIR_REPAIR_PRIVATE_H
#define TIDE_INGESTER_REPAIR_REPAIR_PRIVATE_H

#include "blocks/blocks_private.h"

/* The size of tide_shard.repair_part. */
extern const size_t tide__repair_part_bytes;

/* Starts repairing and scrubbing the blocks on the disk of this node. Does nothing if it keeps
 * none. */
TIDE_CHECK_RESULT enum tide_err tide__repair_start(struct tide_ingester *ingester);
void tide__repair_stop(struct tide_ingester *ingester);
/* Returns whether the blocks of this node's shards belong on its disk. */
bool tide__repair_has_blocks(const struct tide_ingester *ingester);
/* Returns the size of the blocks of a shard that this node has yet to copy. */
uint64_t tide__repair_missing_bytes(const struct tide_shard *shard);
/* Adds to the report which blocks of a shard this node lacks. */
void tide__repair_report_shard(const struct tide_shard *shard, struct Cluster__ShardReport *out);
/* Adds what other nodes need of this one to the report. */
void tide__repair_report(const struct tide_ingester *ingester, struct Cluster__Report *out);

#endif
