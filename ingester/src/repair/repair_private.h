/* Repair of the blocks on this node's disk. One worker compares each shard's catalog with the
 * folder (find_missing_blocks.c), copies missing blocks from other nodes (fetch_missing_blocks.c),
 * verifies those that are there (scrub.c), and keeps the blocks of moved shards until their new
 * replicas have them (handoff.c).
 */
#ifndef TIDE_INGESTER_REPAIR_REPAIR_PRIVATE_H
#define TIDE_INGESTER_REPAIR_REPAIR_PRIVATE_H

#include "repair_state_private.h"



#endif
