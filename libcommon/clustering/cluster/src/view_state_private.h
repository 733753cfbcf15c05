/* The state of a view, which view.c, view_watches.c and view_routes.c share. */
#ifndef TIDE_CLUSTER_VIEW_STATE_PRIVATE_H
#define TIDE_CLUSTER_VIEW_STATE_PRIVATE_H

#include "cluster_time_private.h"
#include "messages_private.h"
#include "node_identity_private.h"
#include "view_private.h"

#include "tide/base/worker.h"
#include "tide/rpc/proxy.h"

#include <stdatomic.h>

/* How often the thread looks after the streams. */
#define TICK_MS 100
#define LEADERS (TIDE_SHARDS_MAX + 1u)

/* A stream from a seed or a node. */
struct watch {
    struct watch *next;
    struct tide_cluster_view *view;
    uint32_t node;       /* 0: a seed. */
    const char *address; /* The address of a seed. */
    struct tide_rpc_channel *channel;
    struct tide_rpc_link link;
    bool registered;    /* The ingester has heard the newest about this process. */
    int64_t heard_ms;   /* When the last message came, or the stream was opened. */
    int64_t told_ms;    /* When the last message came, or the watch became wanted. */
    int64_t relayed_ms; /* When a control leader last relayed the node, or the watch was made. */
    uint32_t unreachable_ticks; /* Ticks since the last message. */
    bool heard;                 /* This stream has brought a message. */
    bool connected;             /* A message has come since it became wanted, or was lost. */
    bool lost;              /* The node is silent. Without a proxy, what it leads is forgotten. */
    bool wanted;            /* It should have a stream. */
    bool obsolete;          /* It will be freed once it has no stream. */
    int64_t probe_until_ms; /* It is wanted until then, because a call to its node has failed. */
    Cluster__Unreachable__Cause cause; /* Why the last stream has ended. */
    /* A second watch of the node, which goes through a proxy while this one is lost. It is in no
     * list. NULL: there has been no need for it. */
    struct watch *proxied;
    uint32_t proxy_attempts; /* Since the node was lost. */
    int64_t proxy_at_ms;     /* When the next one is due. */
};

struct leader {
    uint32_t node;
    uint32_t former; /* If node is 0: the node that has said that it leads no longer, or 0. */
    uint64_t term;
    uint64_t change;    /* leader_changes after the last change of this one. */
    int64_t missing_ms; /* When a tick first found no leader; 0: none has. */
};

struct tide_cluster_view {
    struct tide_rpc_channels *channels;
    void (*changed)(void *context);
    void *context;
    char **seeds;
    uint32_t seed_count;
    struct tide__process process; /* This one. Without differing and has_rules. */
    char zone[TIDE_CLUSTER_ZONE_BYTES];
    /* Until when the nodes with this remainder of their id are suspect. Relaxed: only a hint. */
    _Atomic int64_t suspect_until_ms[TIDE_CLUSTER_NODES_MAX];
    _Atomic int64_t bucket_age_ms; /* Relaxed: only a hint. */
    struct tide__request_handler answerer;
    /* See tide_cluster_view_is_leaderless(). Changed under the lock. Relaxed: only a hint. */
    atomic_bool is_leaderless[LEADERS];
    struct tide_worker *worker;
    struct tide_worker *saver;
    int64_t tick_at_ms; /* Used by the worker only: when it may look after the streams again. */

    pthread_mutex_t lock; /* Guards all fields below. */
    pthread_cond_t published;
    const struct tide_cluster_map *map;
    const struct tide_cluster_map *pending; /* A newer map that is not saved yet. */
    int64_t pending_ms;                     /* Since when there has been such a map. */
    const struct tide_cluster_map *saved; /* The last saved map if `map` is not saved, else NULL. */
    Cluster__Unreachable unreachable[TIDE__UNREACHABLE_MAX];
    size_t unreachable_count;
    struct tide_split_table *splits;
    struct tide_routing routing; /* As it was returned last. */
    int64_t connected_ms;        /* When a node was last connected. */
    struct watch *watches;
    void (*hook)(void *context);
    void *hook_context;
    struct leader leaders[LEADERS]; /* One for each shard; the last one is the control leader. */
    uint64_t leader_changes;
    int64_t relay_ms; /* When a control leader last relayed anything; 0: its stream has ended. */
    uint32_t self;
    uint32_t differing; /* How many settings of this process differ from those of the cluster. */
    _Atomic bool has_rules; /* Changed under the lock. */
    struct tide__cluster_time time;
    int64_t
        clock_error_ms; /* What this process has reported about its wall clock; 0: it is right. */
    int64_t distributor_ms; /* When an ingester last said that it has a distributor; 0: never. */
    int64_t outage_start_ms, outage_end_ms; /* The last time in which none said so. */
    bool map_is_old; /* The map was read from dir, and no ingester has confirmed its cluster yet. */
    bool pinned;
    bool dirty; /* changed() must be called. */
    bool hook_runs;
    uint8_t pin[16];
    struct tide_diag last_error;
    /* Tables with splits that a recovery has undone. Requests may still use them. */
    struct tide_split_table **old_splits;
    size_t old_splits_count, old_splits_capacity;
    struct tide_diag excluded;  /* Why this process can no longer take part; "": it can. */
    char dir[TIDE__PATH_BYTES]; /* "": maps are not kept. */
};

/* ---- view.c ---- */

/* Takes over a map, and keeps it if it is newer. A map of another cluster is accepted only by a
 * process that has no cluster yet, or that knows its cluster only from an old file. Otherwise
 * false is returned. */
bool tide__view_offer_owned(struct tide_cluster_view *view, struct tide_cluster_map *map);

/* ---- view_watches.c ---- */

/* Adds the watches of the seeds, before the thread starts. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__view_watches_init(struct tide_cluster_view *view);
/* Ends all streams, after the thread has stopped. */
void tide__view_watches_deinit(struct tide_cluster_view *view);
/* Opens the streams that are needed, and ends those that are silent or not needed. */
void tide__view_keep_watches(struct tide_cluster_view *view);
/* Returns the time until something can become due, unless the worker is woken. */
int64_t tide__view_next_tick_ms(struct tide_cluster_view *view);

/* ---- view_routes.c. The caller holds the lock. ---- */

/* Returns the watch of a node, or NULL. */
struct watch *tide__view_watch_of(const struct tide_cluster_view *view, uint32_t node);
/* Returns the direct connection to a node, or NULL. */
struct tide_rpc_channel *tide__view_channel(struct tide_cluster_view *view, uint32_t node);
/* Returns whether the node of a watch is lost, but responds through a proxy. */
static inline bool tide__watch_is_proxied(const struct watch *watch)
{
    return watch->lost && watch->proxied != NULL && watch->proxied->heard;
}
/* Returns a channel through the next proxy to try for a lost node, or NULL if none is due. */
struct tide_rpc_channel *tide__view_next_proxy(struct watch *watch, int64_t now_ms);
/* Updates view->unreachable. Returns whether it has changed. */
bool tide__view_list_unreachable(struct tide_cluster_view *view, int64_t now_ms);
/* Returns what the error of a stream says about the node. */
Cluster__Unreachable__Cause tide__unreachable_cause(const char *detail);
/* Does the same as tide__cluster_view_describe(). */
void tide__view_describe(const struct tide_cluster_view *view, struct tide__process *out);

#endif
