/* Makes a store flush and compact its recent samples during a step. */
#ifndef TIDE_LOADTEST_FLUSH_PRIVATE_H
#define TIDE_LOADTEST_FLUSH_PRIVATE_H

#include "tide/loadtest/store.h"

struct flush;

/* Starts a thread that sends the requests after delay_ms. If the store has no such requests, the
 * thread watches for a flush of its own. store: borrowed. Returns NULL if there is no memory; the
 * other functions accept that. */
struct flush *tide__flush_begin(const struct tide_loadtest_store *store, int64_t delay_ms);
/* Returns whether a request is still to be answered. */
bool tide__flush_is_pending(const struct flush *flush);
/* Frees the flush, and returns whether it has happened. */
bool tide__flush_end(struct flush *flush);

#endif
