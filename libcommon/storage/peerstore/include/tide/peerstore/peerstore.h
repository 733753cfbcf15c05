/* The block store "cluster": the ingesters of a cluster keep its blocks on their own disks. A
 * block is on the nodes that have a replica of its shard. Each of them has it in a folder, which is
 * an ordinary object store with the same names (tide/signal/block_name.h).
 *
 * To copy one block from another node, call tide_fetch() with the name of the block.
 *
 * Threads: any. */
#ifndef TIDE_PEERSTORE_PEERSTORE_H
#define TIDE_PEERSTORE_PEERSTORE_H

#include "tide/cluster/view.h"
#include "tide/object/object.h"

struct tide_peerstore;

struct tide_peerstore_options {
    struct tide_cluster_view *view; /* Borrowed until free. */
    /* The folder for the blocks of this node, created when the first one comes. NULL: this process
     * is not an ingester. Copied. */
    const char *folder;
    /* Blocks of other nodes are refused if they would leave less on the disk; 0: never. */
    uint64_t disk_free_bytes_min;
    /* The store whose disk cache other processes may read. Borrowed until free. May be NULL. */
    struct tide_objects *bucket;
};

TIDE_CHECK_RESULT enum tide_err tide_peerstore_new(const struct tide_peerstore_options *options,
                                                   struct tide_peerstore **out,
                                                   struct tide_diag *diag);
/* Frees it, before the view and after the RPC server that it was registered on. NULL is allowed. */
void tide_peerstore_free(struct tide_peerstore *blocks);

/* Returns the store of the whole cluster, which lives as long as blocks:
 * - put sends the file to all replicas of the block's shard, and succeeds once a quorum of the
 * voters have it on disk;
 * - copy does the same with a link on each replica of the original's shard. The shard of the new
 *   name need not exist yet;
 * - get reads from this node if it has the block, else from another one, and continues with the
 *   next node if that one fails or has a damaged copy. TIDE_ERR_NOT_FOUND: every ingester has
 *   reported that it does not have the block;
 * - list and remove go to all ingesters, and succeed if one of them responds. A node that was away
 *   may still have a removed block. */
struct tide_objects *tide_peerstore_objects(struct tide_peerstore *blocks);
/* Returns the store of this node's own blocks; NULL: this process is not an ingester. */
struct tide_objects *tide_peerstore_local(struct tide_peerstore *blocks);

/* ---- On an ingester ---- */

/* Lets other processes use the blocks of this node ("/tide.Blocks/…"). Call it before the server
 * starts. */
TIDE_CHECK_RESULT enum tide_err tide_peerstore_serve(struct tide_peerstore *blocks,
                                                     struct tide_rpc_server *server);
/* Sets the number that this node has in the cluster map. Until then the store treats it as a node
 * that has no replicas. */
void tide_peerstore_node_set(struct tide_peerstore *blocks, uint32_t node);

/* How reads from the disk of this node fare. A disk that is only busy completes some of them. */
enum tide_peerstore_reads {
    TIDE_PEERSTORE_READS_OK,
    TIDE_PEERSTORE_READS_SUSPECT, /* One has taken 3 s, in which no other has ended. */
    TIDE_PEERSTORE_READS_STALLED  /* One has taken 20 s. The store prefers the copies of others. */
};
/* Does not wait for the disk. Threads: any. */
enum tide_peerstore_reads tide_peerstore_reads(struct tide_peerstore *blocks);
/* Sets a function that is called when a reader, here or in another process, has found a block of
 * this node damaged. It must not block. NULL: none, and no call is under way any more. */
void tide_peerstore_suspect_handler_set(struct tide_peerstore *blocks,
                                        void (*suspect)(void *context, const char *name),
                                        void *context);
/* Opens a block of this node for tide_fetch_serve(). The caller owns *fd. Errors:
 * TIDE_ERR_NOT_FOUND, TIDE_ERR_INVALID, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_peerstore_open(struct tide_peerstore *blocks, const char *name,
                                                    int *fd, uint64_t *size);

#endif
