/* Collects the ids of the items that match a query, for a deletion. A job collects those of its
 * process and sends them as records, and the querier collects the records. Threads: any may add at
 * once; everything else needs the collection alone. */
#ifndef TIDE_SCATTER_MATCHES_H
#define TIDE_SCATTER_MATCHES_H

#include "tide/scatter/scatter.h"
#include "tide/signal/item_ids.h"
#include "tide/signal/query_memory.h"

#include <pthread.h>
#include <stdatomic.h>

struct tide_matches {
    uint32_t limit; /* The most ids that are kept. 0: matches are only counted. */
    /* All matches. Beyond a limit it is a lower bound, because searches end early. Relaxed. */
    _Atomic uint64_t count;

    pthread_mutex_t lock; /* Guards the rest. No other lock is taken under it. */
    uint8_t *ids;         /* Packed, in no order. */
    size_t id_count, id_capacity;
    struct tide_query_memory memory;
};

/* The ids are charged to `limits`, which are borrowed. */
void tide_matches_init(struct tide_matches *matches, uint32_t limit,
                       struct tide_query_limits *limits);
void tide_matches_deinit(struct tide_matches *matches);

/* Errors: TIDE_ERR_LIMIT for memory, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_matches_add(struct tide_matches *matches,
                                                 struct tide_item_id id);
/* Returns whether there are more matches than the limit, so that the ids are incomplete. */
static inline bool tide_matches_overflow(const struct tide_matches *matches)
{
    return matches->limit > 0 &&
           atomic_load_explicit(&matches->count, memory_order_relaxed) > matches->limit;
}

/* Sends the matches as records. Errors: those of tide_record_send(). */
TIDE_CHECK_RESULT enum tide_err tide_matches_send(const struct tide_matches *matches,
                                                  struct tide_record_sink sink);
/* Returns a sink that adds such records. Its errors: TIDE_ERR_CORRUPT, and those of adding. */
struct tide_record_sink tide_matches_sink(struct tide_matches *matches);

#endif
