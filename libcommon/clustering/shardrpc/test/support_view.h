/* A cluster in one process for tests: a view that says what the test says, and nodes, each with an
 * RPC server on a port of its own. */
#ifndef TIDE_SHARDRPC_SUPPORT_VIEW_H
#define TIDE_SHARDRPC_SUPPORT_VIEW_H

#include "tide/cluster/view.h"

#include <pthread.h>
#include <stdatomic.h>

#define NODES_MAX 4

/* The view is made here, not by the cluster's library. */
struct tide_cluster_view {
    pthread_mutex_t lock;
    struct tide_rpc_env *env;
    struct tide_cluster_map map;
    const struct tide_cluster_map *newer; /* Replaces map; NULL: map is shown. */
    uint32_t *leaders;                    /* The leading node of each shard; 0: none. */
    struct tide_split_table *splits;
    struct tide_routing routing;
    _Atomic unsigned suspects;   /* A bit for each node. It stays until the test clears it. */
    _Atomic uint32_t leaderless; /* A bit for each shard that has had no leader for long. */
    char addresses[NODES_MAX + 1][TIDE_CLUSTER_ADDRESS_BYTES];
    struct tide_rpc_channel *channels[NODES_MAX + 1];
};

struct tide_cluster_view *fake_view_new(uint32_t shard_count);
void fake_view_free(struct tide_cluster_view *view);
void fake_view_lead(struct tide_cluster_view *view, uint32_t shard, uint32_t node);
void fake_view_lead_all(struct tide_cluster_view *view, uint32_t node);
/* Lets the routing have only so many initial shards. The other shards of the map are for splits. */
void fake_view_route(struct tide_cluster_view *view, uint32_t initial_count);
/* Adds the next shard to the routing. */
void fake_view_split(struct tide_cluster_view *view, struct tide_split split);
/* Shows another map from now on, which does not change any more; NULL: view->map. */
void fake_view_show(struct tide_cluster_view *view, const struct tide_cluster_map *map);
/* The node listens on this port of 127.0.0.1 from now on: its next channel leads there. */
void fake_view_address(struct tide_cluster_view *view, uint32_t node, uint16_t port);

/* Waits until *flag is at least wanted; fails the test after a minute. */
void wait_count(_Atomic uint64_t *flag, uint64_t wanted);
void sleep_ms(int64_t ms);
/* Returns the value of a metric; -1: there is none. */
double metric(const char *name);

#endif
