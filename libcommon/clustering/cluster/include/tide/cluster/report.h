/* Ingesters report the state of their replicas with the message Report of proto/cluster.proto. The
 * control leader bases its decisions on the reports, and the status of the cluster shows them to
 * people. */
#ifndef TIDE_CLUSTER_REPORT_H
#define TIDE_CLUSTER_REPORT_H

#include "tide/cluster/map.h"
#include "tide/raft/node.h"

/* Messages of proto/cluster.proto. To use their fields, include the generated header. */
typedef struct Cluster__Report Cluster__Report;
typedef struct Cluster__ShardReport Cluster__ShardReport;
typedef struct Cluster__Status Cluster__Status;

/* Returns the report on one replica, in arena, or NULL if there is no memory. members is NULL if
 * the replica does not lead. The caller adds the number of series. */
Cluster__ShardReport *tide_report_shard(uint32_t shard, uint64_t replica,
                                        const struct tide_raft_group_stats *stats,
                                        const struct tide_raft_members *members,
                                        struct tide_arena *arena);

/* Returns the part of a report about a shard, NULL if there is none. report may be NULL. */
const Cluster__ShardReport *tide_report_find_shard(const Cluster__Report *report, uint32_t shard);

#endif
