/* Moves what no longer changes from the heap into the chunk file: full slabs, out-of-order chunks
 * and sealed histogram chunks, all called chunks here. The writer queues them. The thread of the
 * file writes them in batches, and then replaces their pointers by pointers into the mapping. So
 * readers need not know where a chunk is, but may use its pointer only while they hold the lock. */
#ifndef TIDE_HEAD_WRITE_QUEUE_PRIVATE_H
#define TIDE_HEAD_WRITE_QUEUE_PRIVATE_H

#include "mmap/mapping_private.h"

struct tide_head;
struct tide__slab_pool;

/* ---- Under the write lock ---- */

/* Queues a chunk of the head. Without a chunk file, or without memory, it stays on the heap. */
void tide__map_later(struct tide_head *head, enum tide__kind kind, uint32_t id, void *memory,
                     size_t bytes);
/* Queues the slab that the last tide__slab_pool_add() found full, if there is one. A slab pool and
 * a queue that are not those of the head need no lock. */
void tide__map_slab_later(struct tide_head *head, const struct tide__slab_pool *slab_pool,
                          struct tide__map_queue *queue);
/* Copies a slab back to the heap if it is mapped, so that it can be changed, and queues it again.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__unmap_slab(struct tide_head *head, uint32_t number);
/* Moves all items of another queue to that of the head. */
void tide__map_queue_adopt(struct tide_head *head, struct tide__map_queue *queue);
/* Removes freed chunks from the queue, which would otherwise grow while the disk is full. */
void tide__map_queue_prune(struct tide_head *head);
/* Frees a mapped chunk. Returns false, and does nothing, for NULL and for memory of the heap. */
bool tide__mapping_release(struct tide_head *head, const void *memory);

/* ---- Without the lock ---- */

/* Maps one batch of a queue.
 * slab_pool  The one with the slabs of the queue.
 * waits      As for tide__chunk_file_write().
 * Errors: also as there. The chunks are in the queue again then. */
TIDE_CHECK_RESULT enum tide_err tide__map_batch(struct tide_head *head,
                                                struct tide__slab_pool *slab_pool,
                                                struct tide__map_queue *queue, bool waits);
/* Maps the full batches of a queue that no other thread sees, without waiting for the disk. This is
 * for code that makes many chunks at once. After a failure it leaves them to the thread of the
 * file. */
void tide__map_ahead(struct tide_head *head, struct tide__slab_pool *slab_pool,
                     struct tide__map_queue *queue);

/* Lets the thread of the file work on a head that is complete, and that no other thread uses
 * yet. */
void tide__mapping_start(struct tide_head *head);
/* The first and the last step of freeing a head. The last one frees all mapped chunks. */
void tide__mapping_stop(struct tide_head *head);
void tide__mapping_deinit(struct tide_head *head);

#endif
