/* Writes and reads samples in the cluster of support_cluster.h. */
#ifndef SUPPORT_SAMPLES_H
#define SUPPORT_SAMPLES_H

#include "support_cluster.h"
#include "support_ingester.h"

/* Stores samples ts_ms … in steps of one, count of them, of series n of "x", through any leader. */
void cluster_write(struct cluster *c, int n, int64_t ts_ms, int count);
/* Reads the samples of a shard from a node, and counts them. */
enum tide_err cluster_read(struct cluster *c, uint32_t node, uint32_t shard, uint64_t *samples,
                           struct tide_diag *diag);
/* Samples of all shards, each read from its leader. */
uint64_t cluster_samples(struct cluster *c);

#endif
