/* The parts of the block store "cluster". */
#ifndef TIDE_PEERSTORE_PEERSTORE_PRIVATE_H
#define TIDE_PEERSTORE_PEERSTORE_PRIVATE_H

#include "tide/peerstore/peerstore.h"

#include "tide/base/list.h"
#include "tide/object/backend.h"

#include <pthread.h>
#include <stdatomic.h>

/* Most bytes of a block in one message. */
#define TIDE__PEERSTORE_PIECE_BYTES ((size_t)1 << 20)
#define TIDE__PEERSTORE_NODE_SLOTS 256u

#define TIDE__PEERSTORE_READ "/tide.Blocks/Read"
#define TIDE__PEERSTORE_WRITE "/tide.Blocks/Write"
#define TIDE__PEERSTORE_COPY "/tide.Blocks/Copy"
#define TIDE__PEERSTORE_REMOVE "/tide.Blocks/Remove"
#define TIDE__PEERSTORE_SUSPECT "/tide.Blocks/Suspect"
#define TIDE__PEERSTORE_LIST "/tide.Blocks/List"

struct tide__peerstore_service;

/* An element of tide_peerstore.reads. */
struct tide__own_read {
    struct tide_list_node node;
    int64_t start_ms;
};

struct tide_peerstore {
    struct tide_objects store; /* The store of the whole cluster. */
    struct tide_cluster_view *view;
    struct tide_objects *bucket; /* See the options. */
    uint64_t disk_free_bytes_min;
    int64_t stall_ms; /* A put skips a node that has not accepted a piece for this long. */
    /* Least time that other replicas get once a quorum of the voters have a new block. They get as
     * long as these took. Nodes that do not respond are not waited for. */
    int64_t grace_ms;
    atomic_uint node; /* The number of this node; 0: none yet. */
    pthread_mutex_t
        suspect_lock; /* Guards the next two, and is held while the handler is called. */
    void (*suspect)(void *context, const char *name);
    void *suspect_context;
    atomic_bool canceled;        /* Calls of the store end now. */
    struct tide_objects *folder; /* NULL: this process is not an ingester. */
    struct tide__peerstore_service *service;
    pthread_mutex_t reads_lock; /* Guards the next two. */
    int64_t read_end_ms;        /* When the last one has ended; monotonic. */
    struct tide_list reads;     /* Those of the own disk that are in progress, the oldest first. */
    /* Until when a node is suspected not to respond, by its number modulo the length; monotonic.
     * Relaxed: it only affects in which order nodes are tried. */
    _Atomic int64_t suspect_ms[TIDE__PEERSTORE_NODE_SLOTS];
    char path[]; /* Path of the folder. */
};

/* The functions of the store, and those for put and copy, which have a file of their own. */
extern const struct tide_objects_backend tide__peerstore_kind;
enum tide_err tide__peerstore_put(struct tide_objects *store, const char *name, const char *path,
                                  struct tide_diag *diag);
enum tide_err tide__peerstore_copy(struct tide_objects *store, const char *from, const char *to,
                                   struct tide_diag *diag);

/* Remembers whether a node has responded, from the error of a call. */
void tide__peerstore_record_result(struct tide_peerstore *blocks, uint32_t node, enum tide_err err);
/* Returns whether a node did not respond in the last ten seconds. */
bool tide__peerstore_is_unreachable(struct tide_peerstore *blocks, uint32_t node);

/* Reads from a file of this node. The time counts for tide_peerstore_reads(). */
enum tide_err tide__peerstore_read_own(struct tide_peerstore *blocks, const struct tide_blob *file,
                                       uint64_t offset, size_t len, struct tide_buf *out,
                                       struct tide_diag *diag);

/* Reports that a block of this node may be damaged. */
void tide__peerstore_report_suspect(struct tide_peerstore *blocks, const char *name);

void tide__peerstore_service_free(struct tide__peerstore_service *service); /* NULL is allowed. */

#endif
