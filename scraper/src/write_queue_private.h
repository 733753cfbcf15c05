/* Collects scrapes into batches, and writes them with retries. A batch that has to wait is
 * compressed. When the queue is full, parts of large scrapes are dropped, and then the oldest
 * batches. Threads: any. */
#ifndef TIDE_SCRAPER_WRITE_QUEUE_PRIVATE_H
#define TIDE_SCRAPER_WRITE_QUEUE_PRIVATE_H

#include "tide/scraper/scraper.h"

struct tide__write_queue;

/* options are borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__write_queue_new(const struct tide_scraper_options *options,
                                                      struct tide__write_queue **out);
/* Drops what is queued, and waits for the writes that are running. NULL is allowed. */
void tide__write_queue_free(struct tide__write_queue *q);
/* Copies the body of a remote write request. Never waits for the store. */
void tide__write_queue_add(struct tide__write_queue *q, struct tide_slice request);
/* Returns whether everything that was added more than age_ms ago is written. */
bool tide__write_queue_is_flushed(struct tide__write_queue *q, int64_t age_ms);

#endif
