/* The parts of the store of blocks "cluster". */
#ifndef TIDE_SHARDRPC_PEERSTORE_PRIVATE_H
#define TIDE_SHARDRPC_PEERSTORE_PRIVATE_H

#include "tide/shardrpc/peerstore.h"

#include "tide/object/backend.h"

#include <pthread.h>
#include <stdatomic.h>

/* Most bytes of a block in one message. */
#define TIDE__BLOCKS_PIECE_BYTES ((size_t)1 << 20)
#define TIDE__BLOCKS_SUSPECTS 256u

#define TIDE__BLOCKS_READ "/tide.Blocks/Read"
#define TIDE__BLOCKS_WRITE "/tide.Blocks/Write"
#define TIDE__BLOCKS_REMOVE "/tide.Blocks/Remove"
#define TIDE__BLOCKS_DOUBT "/tide.Blocks/Doubt"
#define TIDE__BLOCKS_LIST "/tide.Blocks/List"

struct tide__blocks_service;

struct tide_remote_blocks {
    struct tide_objects store; /* The store of the whole cluster. */
    struct tide_cluster_view *view;
    uint64_t disk_free_bytes_min;
    int64_t patience_ms; /* A put gives up a node that has not taken a piece for so long. */
    /* Least time that other replicas get once most of the voters have a new block. They get as long
     * as these took. Nodes that do not answer are not waited for. */
    int64_t grace_ms;
    atomic_uint node;           /* The number of this node; 0: none yet. */
    pthread_mutex_t doubt_lock; /* Guards the next two, and is held while doubt is called. */
    void (*doubt)(void *context, const char *name);
    void *doubt_context;
    atomic_bool canceled;        /* Calls of the store end now. */
    struct tide_objects *folder; /* NULL: this process is no ingester. */
    struct tide__blocks_service *service;
    /* Until when a node is suspected not to answer, by its number modulo the length; monotonic.
     * Relaxed: it only affects in which order nodes are asked. */
    _Atomic int64_t suspect_ms[TIDE__BLOCKS_SUSPECTS];
    char path[]; /* Path of the folder. */
};

/* The functions of the store, and its put function, which has a file of its own. */
extern const struct tide_objects_kind tide__blocks_kind;
enum tide_err tide__blocks_put(struct tide_objects *store, const char *name, const char *path,
                               struct tide_diag *diag);

/* Remembers whether a node has answered, from the error of a call. */
void tide__blocks_answered(struct tide_remote_blocks *blocks, uint32_t node, enum tide_err err);
/* Returns whether a node did not answer in the last ten seconds. */
bool tide__blocks_suspect(struct tide_remote_blocks *blocks, uint32_t node);

/* Passes on that a block of this node may be damaged. */
void tide__blocks_doubt(struct tide_remote_blocks *blocks, const char *name);

void tide__blocks_service_free(struct tide__blocks_service *service); /* NULL is allowed. */

#endif
