/* A view is what a process of any role knows about the cluster: the newest map, the leader of each
 * shard, and a connection to each ingester. It finds the ingesters through the seeds. In a small
 * cluster each of them then streams updates to it ("/tide.Cluster/Watch"). In a large one the
 * control leader relays these, and the view watches only the ingesters that it leaves out.
 *
 * Threads: any. */
#ifndef TIDE_CLUSTER_VIEW_H
#define TIDE_CLUSTER_VIEW_H

#include "tide/cluster/map.h"
#include "tide/rpc/rpc.h"

struct tide_cluster_view;

struct tide_cluster_view_options {
    struct tide_rpc_env *env; /* Borrowed until free. */
    const char *const *seeds; /* HOST:PORT of some ingesters, tried in turn until one responds. */
    uint32_t seed_count;
    /* The roles of this process, such as "distributor", and its address, as people see them in the
     * status of the cluster. roles is NULL for a process that only observes, such as the CLI: it is
     * not listed, and format levels do not wait for it. */
    const char *roles;
    const char *address; /* HOST:PORT. Both are copied. */
    const char *zone;    /* The availability zone of this process. Copied; may be NULL. */
    const char *dir; /* Keeps the last map for the next start, in case no seed responds by then but
                        another ingester does. NULL: no map is kept. */
    /* Called on the thread of the view when the map or the leader of a shard has changed. Several
     * changes may come as one call. It must not block. May be NULL. */
    void (*changed)(void *context);
    void *context;
};

TIDE_CHECK_RESULT enum tide_err
tide_cluster_view_new(const struct tide_cluster_view_options *options,
                      struct tide_cluster_view **out, struct tide_diag *diag);
void tide_cluster_view_free(struct tide_cluster_view *view); /* NULL is allowed. */
/* Waits until there is a map. One that was kept in dir counts only once an ingester has confirmed
 * its cluster, or if this node is part of that cluster. Errors with diag: TIDE_ERR_TIMEOUT;
 * TIDE_ERR_NEWER: see tide_cluster_view_excluded(). */
TIDE_CHECK_RESULT enum tide_err tide_cluster_view_wait(struct tide_cluster_view *view,
                                                       int64_t timeout_ms, struct tide_diag *diag);

/* Returns whether this process should end: the cluster now uses a format level that this program
 * does not support, or another ingester has the same identity. diag has the reason. */
bool tide_cluster_view_excluded(struct tide_cluster_view *view, struct tide_diag *diag);

/* Returns the newest map, or NULL. Release it with tide_cluster_view_release(). */
const struct tide_cluster_map *tide_cluster_view_map(struct tide_cluster_view *view);
/* Does the same for the newest map that a restart would find. It is an older one only while the
 * disk is stalled or failing. Whatever changes the data directory must follow this map. */
const struct tide_cluster_map *tide_cluster_view_saved_map(struct tide_cluster_view *view);
void tide_cluster_view_release(struct tide_cluster_view *view, const struct tide_cluster_map *map);
/* Gives the view a map from elsewhere, such as group 0, and copies it. The map is published once it
 * is saved in dir, or after a second. An older one than the newest is ignored. */
void tide_cluster_view_offer(struct tide_cluster_view *view, const struct tide_cluster_map *map);

/* Returns the routing for writes and reads, which is valid as long as the view. It has a shard that
 * is being split off once the view has heard of a leader of that shard, because the split is then
 * committed. Its shard_count never falls, and is 0 until tide_cluster_view_wait() would succeed. */
struct tide_routing tide_cluster_view_routing(struct tide_cluster_view *view);

/* Returns the node that leads the shard, 0 if none is known. Sets *term to the term of its
 * leadership; term may be NULL. */
uint32_t tide_cluster_view_leader(struct tide_cluster_view *view, uint32_t shard, uint64_t *term);
/* Records that a node leads the shard in this term, or leads it no longer. The highest term wins,
 * unless the shard is leaderless. */
void tide_cluster_view_set_leadership(struct tide_cluster_view *view, uint32_t shard, uint32_t node,
                                      uint64_t term, bool leads);

/* Returns whether the shard has had no known leader for longer than an election takes. Requests
 * that wait for it must then hold nothing that other tenants need. It takes no lock. */
bool tide_cluster_view_is_leaderless(struct tide_cluster_view *view, uint32_t shard);
/* Returns whether the shard has no known leader and this process has not heard from most of its
 * voters for ten seconds. It cannot have a leader until one of them is back. */
bool tide_cluster_view_lost_quorum(struct tide_cluster_view *view, uint32_t shard);
/* Returns whether this process has heard from any ingester within the last few seconds. */
bool tide_cluster_view_connected(struct tide_cluster_view *view);

/* Makes the view check its route to a node, because a call has failed. */
void tide_cluster_view_probe(struct tide_cluster_view *view, uint32_t node);
/* Returns false if the node is known to respond neither directly nor through a proxy. */
bool tide_cluster_view_is_reachable(struct tide_cluster_view *view, uint32_t node);
/* Records that a node has failed to serve a read, or is unhealthy. It is suspect for the next
 * seconds, in which reads prefer other replicas. */
void tide_cluster_view_suspect(struct tide_cluster_view *view, uint32_t node);
bool tide_cluster_view_is_suspect(struct tide_cluster_view *view, uint32_t node);
/* Set and return the age from which data may be in a bucket. At first it is INT64_MAX: none is. */
void tide_cluster_view_set_bucket_age(struct tide_cluster_view *view, int64_t age_ms);
int64_t tide_cluster_view_bucket_age_ms(const struct tide_cluster_view *view);
/* Returns the availability zone of this process; "": it has none. */
const char *tide_cluster_view_zone(const struct tide_cluster_view *view);

/* Gets the last time of about two seconds or more in which no ingester had a distributor, by
 * tide_clock_mono_ms(). While it lasts, its end advances once a second. Returns false if there was
 * none since this process first heard of a distributor. */
bool tide_cluster_view_distributor_outage(struct tide_cluster_view *view, int64_t *start_ms,
                                          int64_t *end_ms);

/* Returns whether the wall clock of this process differs from that of most ingesters by half a
 * minute or more. A jump of the clock shows at once. Threads: any. */
bool tide_cluster_view_has_wrong_clock(struct tide_cluster_view *view);

/* Reports to all ingesters how many settings in the configuration of this process differ from those
 * of the cluster. */
void tide_cluster_view_set_mismatched_settings(struct tide_cluster_view *view, uint32_t count);
/* Reports to all ingesters whether this process knows of rules, which need a ruler. */
void tide_cluster_view_set_has_rules(struct tide_cluster_view *view, bool has_rules);

/* Returns the connection to a node, which is opened at the first call and lives as long as the
 * view. It goes through another ingester while only that reaches the node, so get it again for each
 * call. NULL: the map does not have the node, or there is no memory. */
struct tide_rpc_channel *tide_cluster_view_channel(struct tide_cluster_view *view, uint32_t node);
/* Returns that connection only if it goes through another ingester, otherwise NULL. */
struct tide_rpc_channel *tide_cluster_view_proxied_channel(struct tide_cluster_view *view,
                                                           uint32_t node);
/* Copies the address of a node. Returns false if the map does not have it. */
bool tide_cluster_view_address(struct tide_cluster_view *view, uint32_t node,
                               char out[TIDE_CLUSTER_ADDRESS_BYTES]);

/* Return how this process is listed in the status of the cluster: a random id generated at its
 * start, and its address. */
uint64_t tide_cluster_view_process_id(const struct tide_cluster_view *view);
const char *tide_cluster_view_process_address(const struct tide_cluster_view *view);

#endif
