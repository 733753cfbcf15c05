/* Keeps scraped samples until their shards have stored them, in memory and on disk.
 * docs/design/scrape-queue.md has the invariants. Threads: any, except for new, start and free. */
#ifndef TIDE_SCRAPER_QUEUE_QUEUE_PRIVATE_H
#define TIDE_SCRAPER_QUEUE_QUEUE_PRIVATE_H

#include "queue/refusals_private.h"

#include "tide/scraper/scraper.h"

/* A batch that has waited so long is written to the disk. Usually it is stored much earlier. */
#define TIDE__SPILL_MS 1000

struct tide__queue;

/* Makes a queue with the batches that an earlier process has left on the disk. It has no threads
 * yet. options and refusals are borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__queue_new(const struct tide_scraper_options *options,
                                                struct tide__refusals *refusals,
                                                struct tide__queue **out);
/* Starts the threads that do not run yet. Call it before anything is added.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__queue_start(struct tide__queue *q);
/* Waits for the writes that are running, and leaves the rest on the disk. NULL is allowed. */
void tide__queue_free(struct tide__queue *q);

/* A scrape, or a piece of one. The slices have whole remote write records, and may be empty. */
struct tide__scraped {
    uint64_t target; /* Its hash. */
    int64_t ts_ms;   /* Rules from this time on wait for the records. */
    struct tide_slice records;
    struct tide_slice reports; /* `up` and the like, which may become exempt from limits. */
};
/* Copies the records. If the memory is full, it first waits until others are on the disk. */
void tide__queue_add(struct tide__queue *q, const struct tide__scraped *scraped);

/* The oldest things that wait. All fields are INT64_MAX if the queue is empty. */
struct tide__queue_head {
    int64_t ts_ms;
    int64_t added_ms; /* Monotonic clock. All that was added before has left the queue. */
};
struct tide__queue_head tide__queue_head(struct tide__queue *q);

#endif
