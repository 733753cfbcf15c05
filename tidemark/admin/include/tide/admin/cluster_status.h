/* Formats the state of a cluster as JSON and as tables, and raises alarms. */
#ifndef TIDE_ADMIN_CLUSTER_STATUS_H
#define TIDE_ADMIN_CLUSTER_STATUS_H

#include "tide/cluster/control.h"
#include "tide/codec/json.h"

#include <stdio.h>

/* The state of one shard, from the reports of all nodes that have a replica of it. */
struct tide_shard_state {
    uint32_t leader; /* The node that leads; 0: no node reports that it does. */
    uint64_t term;
    uint64_t series;
    uint64_t commit_index;
    uint32_t voters;      /* Replicas that the map wants: neither joining nor leaving. */
    uint32_t voters_live; /* Voters on nodes that report, without those that fetch a checkpoint. */
    uint32_t late;        /* Live members that have been missing an entry for seconds. */
    uint32_t stopped;     /* Replicas that wait for a newer version of Tidemark. */
    uint32_t
        under_replicated; /* Live replicas whose node does not have all blocks of the shard yet. */
    uint32_t incomplete;  /* Those of them that lack more than new or lost blocks. */
    uint32_t unchecked;   /* Live voters that follow a leader, but have not checked their blocks. */
    bool moving;          /* A replica joins or leaves. */
};
struct tide_shard_state tide_shard_state(const struct tide_cluster_status *status, uint32_t shard);

/* Returns whether nothing is missing, behind or moving. If not, diag says what is. */
bool tide_cluster_is_stable(const struct tide_cluster_status *status, struct tide_diag *diag);

/* Returns whether a shard or the control group would lose its quorum without a node, only because
 * another one is down. Pure. */
bool tide_cluster_needs_node_for_quorum(const struct tide_cluster_status *status, uint32_t node);
/* Returns how many more active nodes the replication factor needs before the drains can finish; 0
 * if no node is draining. Pure. */
uint32_t tide_cluster_nodes_missing_for_drain(const struct tide_cluster_map *map);

/* Returns TIDE_OK if all replicas that a node should have follow a leader closely. report is the
 * node's own. Errors with diag: TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide_replicas_ready(const struct tide_cluster_map *map,
                                                    uint32_t node, const Cluster__Report *report,
                                                    struct tide_diag *diag);

/* Returns TIDE_OK if a node has all blocks of its replicas that it can get now. *is_complete is set
 * if it does not wait for unreachable ones either. Pure. Errors with diag: TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide_blocks_ready(const struct tide_cluster_map *map, uint32_t node,
                                                  const Cluster__Report *report, bool *is_complete,
                                                  struct tide_diag *diag);
/* Returns TIDE_OK if the cluster has made up for any node that the new `node` replaces: each shard
 * has all its replicas with their blocks, or one on each usable node. Only reports since the new
 * node joined count. A shard without a quorum cannot be repaired, and only clears *is_complete.
 * Nothing is made up for during a migration from or to the ingesters' disks.
 * Pure. Errors with diag: TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err tide_replication_ready(const struct tide_cluster_status *status,
                                                       uint32_t node, uint64_t joined_ms_ago,
                                                       bool *is_complete, struct tide_diag *diag);

/* Appends the state as a JSON object: docs/reference/api.md, "Cluster status". */
void tide_cluster_status_json(const struct tide_cluster_status *status, struct tide_buf *out);
/* Appends the response of /api/v1/status/cluster. Errors with diag: those of tide_cluster_status().
 */
TIDE_CHECK_RESULT enum tide_err tide_cluster_status_response(struct tide_cluster_view *view,
                                                             int64_t timeout_ms,
                                                             struct tide_buf *out,
                                                             struct tide_diag *diag);
/* Writes the object of one setting. pair has its effective and its declared value. */
void tide_setting_json(const struct tide_setting_pair *pair, const char *source,
                       struct tide_json *json);
/* Prints the state as tables. */
void tide_cluster_status_table(const struct tide_cluster_status *status, FILE *out);

/* ---- Alarms: states that need immediate attention ---- */

enum tide_alarm {
    TIDE_ALARM_LOST_QUORUM,
    TIDE_ALARM_UNDER_REPLICATED,
    TIDE_ALARM_INSUFFICIENT_CAPACITY,
    TIDE_ALARM_DISK_FULL,
    TIDE_ALARM_UNHEALTHY_NODE,
    TIDE_ALARM_UNREACHABLE_NODE,
    TIDE_ALARM_CLUSTER_ID_MISMATCH,
    TIDE_ALARM_MISSING_BLOCKS,
    TIDE_ALARM_STORE_UNAVAILABLE,
    TIDE_ALARM_NO_COMPACTOR,
    TIDE_ALARM_NO_RULER,
    TIDE_ALARM_SETTINGS_MISMATCH,
    TIDE_ALARM_WRONG_CLOCK,
    /* The alarms below are only for information, since they may be intended. */
    TIDE_ALARM_MEMORY_FILLING_UP,
    TIDE_ALARM_MEMORY_EXCEEDED,
    TIDE_ALARM_DISK_FILLING_UP,
    TIDE_ALARM_INCOMPLETE_REPLICAS,
    TIDE_ALARM_QUORUM_IN_ONE_ZONE,
    TIDE_ALARM_DELETED_SAMPLES,
    TIDE_ALARM_COUNT
};

/* Returns the alarm's name in metrics and JSON, such as "lost_quorum". */
const char *tide_alarm_name(enum tide_alarm alarm);
/* Returns what an alarm counts, to be read after the number: "shards without a leader: …". It names
 * as many unhealthy nodes as fit, with the causes. */
struct tide_diag tide_alarm_describe(const struct tide_cluster_status *status,
                                     enum tide_alarm alarm);
/* Sets the count of each alarm, such as the number of shards without a leader. 0 means that all is
 * well. */
void tide_alarms_count(const struct tide_cluster_status *status, uint64_t counts[TIDE_ALARM_COUNT]);
/* Returns whether any alarm is on, without those for information. */
bool tide_alarms_any(const struct tide_cluster_status *status);

/* Sets the metrics of the alarms, and logs each alarm that begins or ends, every two seconds. Only
 * the leader of group 0 does so; if there is none, all nodes do. */
struct tide_alarms;
/* control is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_alarms_new(struct tide_control *control,
                                                struct tide_alarms **out);
void tide_alarms_free(struct tide_alarms *alarms); /* NULL is allowed. */

#endif
