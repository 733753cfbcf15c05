/* The inside of the queue. batches.c keeps the batches within their limits, in memory and on disk.
 * queue.c fills them, and decides which one is written next.
 *
 * Two threads may use a batch without the lock: a writer while it `is_taken`, and another one while
 * it `is_spilling`. Both only read its records, which are changed or freed when neither does. */
#ifndef TIDE_SCRAPER_QUEUE_BATCHES_PRIVATE_H
#define TIDE_SCRAPER_QUEUE_BATCHES_PRIVATE_H

#include "queue/batch_file_private.h"
#include "queue/queue_private.h"
#include "queue/records_private.h"

#include "tide/base/worker.h"

struct tide__batch {
    struct tide_list_node node;         /* In `fresh`, `backlog` or `removed`. */
    struct tide_list_node unsaved_node; /* In `unsaved`, unless is_saved. */
    struct tide__batch_header header;
    uint64_t number;
    int64_t added_ms; /* Monotonic clock: when it got its first records. */

    /* The records are in at least one of three places. */
    struct tide_buf body;
    struct tide_buf content; /* That of a file, while the disk does not take it. */
    bool is_saved;           /* They are in its file. */
    /* Its file has this size, and may still have stored records. 0: it has none. */
    uint64_t file_bytes;
    uint32_t file_record_count;

    /* How often its file could not be read. Only the writer that has the batch uses this. */
    uint32_t read_failures;
    bool is_open;     /* It takes more scrapes. */
    bool is_deferred; /* It is fresh, but waits for the queue's deferred_ms. */
    bool is_backlog, is_taken, is_spilling;
};

struct tide__queue_shard {
    uint32_t backlog_count; /* The batches that wait for it, and are not taken. */
    uint32_t failures;      /* Consecutive ones. */
    int64_t probe_ms;       /* While it is paused: when it is tried again. */
};

struct tide__queue {
    const struct tide_scraper_options *options;
    struct tide__refusals *refusals;
    struct tide_worker *writers, *spiller;

    pthread_mutex_t lock; /* Guards the fields below. Release it with tide__queue_unlock(). */
    pthread_cond_t has_spilled;
    struct tide_list fresh, backlog; /* Each is sorted by added_ms. */
    struct tide_list unsaved;
    struct tide_list removed; /* They are freed, with their files, when the lock is released. */
    struct tide__batch *open; /* The batch that is_open, or NULL. */
    uint64_t last_number;
    size_t batch_count, memory_bytes;
    uint64_t disk_bytes;
    uint32_t spilling_count;
    int64_t disk_retry_ms; /* After a failure, nothing is saved before. 0: the disk works. */
    bool is_dropping;

    struct tide__queue_shard shards[TIDE_SHARDS_MAX];
    struct tide_shard_set backlogged; /* Those whose backlog_count is not 0. */
    struct tide_shard_set paused;     /* Those whose last write has failed. */
    uint32_t replay_count;            /* Writers that have a batch of the backlog. */
    bool is_probing;
    int64_t deferred_ms; /* When the batches that are deferred are tried again. */
    uint32_t failures;   /* Consecutive writes that have failed as a whole, */
    int64_t retry_ms;    /* and the time before which no other one begins. */
};

static inline struct tide__batch *tide__batch_of(struct tide_list_node *node)
{
    return TIDE_CONTAINER_OF(node, struct tide__batch, node);
}

/* Returns the first shard of a set from `shard` on, or TIDE_SHARDS_MAX. */
uint32_t tide__shard_set_next(const struct tide_shard_set *set, uint32_t shard);

/* Adds the batches that are in files. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__batches_load_locked(struct tide__queue *q);
/* Adds a fresh batch. Returns NULL if there is no memory. Otherwise it has taken over the body. */
struct tide__batch *tide__batch_add_locked(struct tide__queue *q,
                                           const struct tide__batch_header *header,
                                           int64_t added_ms, struct tide_buf *body);
/* Lets no more scrapes into a batch. NULL is allowed. */
void tide__batch_close_locked(struct tide__queue *q, struct tide__batch *b);
void tide__batch_take_locked(struct tide__queue *q, struct tide__batch *b);
/* Gives a taken batch back. It now waits for these shards, or as before if that is NULL. Unless
 * `rest` is NULL, it takes these records over in place of its own. */
void tide__batch_return_locked(struct tide__queue *q, struct tide__batch *b,
                               const struct tide_shard_set *shards, struct tide__records *rest);
/* Takes a batch that is neither taken nor spilling out of all backlogs, and defers it. */
void tide__batch_defer_locked(struct tide__queue *q, struct tide__batch *b);
/* Removes a batch that is not spilling. */
void tide__batch_remove_locked(struct tide__queue *q, struct tide__batch *b);
/* Counts samples that are lost. */
void tide__queue_drop_locked(struct tide__queue *q, uint32_t count);
/* Spills or drops batches until the queue is within its limits. May release the lock meanwhile. */
void tide__queue_make_room_locked(struct tide__queue *q);
/* Saves all batches that the disk takes, drops the others, and frees them all. No other thread may
 * use the queue. */
void tide__batches_close(struct tide__queue *q);
void tide__queue_unlock(struct tide__queue *q);
int64_t tide__spill_due(void *queue); /* A tide_worker_fn. */

#endif
