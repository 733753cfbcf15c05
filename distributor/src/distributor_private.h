/* The parts of the distributor: set-up (distributor.c), requests (request.c, write_request.c,
 * bulk/bulk_request.c), staging (series/push_builder.c, logs/batch.c, traces/batch.c). */
#ifndef TIDE_DISTRIBUTOR_PRIVATE_H
#define TIDE_DISTRIBUTOR_PRIVATE_H

#include "recent_keys_private.h"
#include "recent_slots_private.h"
#include "request_private.h"
#include "series/stage_private.h"
#include "tide/base/memory_budget.h"
#include "tide/base/worker.h"
#include "tide/distributor/distributor.h"

#include <pthread.h>

struct tide__bulk_batch;

/* The log entries of recent requests whose timestamps are whole seconds. With finer ones, equal
 * entries of different requests are retries. A slot counts them, and has the connection of the last
 * one. */
struct tide__logs_seen {
    struct tide__recent_slots slots;
    size_t offset; /* It keeps the positions from being those of another distributor. */
};

struct tide_distributor {
    struct tide_distributor_options options;
    struct tide_ref_cache *cache;
    struct tide__stagers *stagers;
    struct tide__inflight *inflight[TIDE_SIGNALS];
    struct tide_memory_consumer memory; /* All requests reserve their memory here. */
    struct tide__client_error_log error_log;
    struct tide__sender_stats *senders;
    struct tide__accounting accounting;
    /* See tide__logs_batch. */
    _Atomic int64_t logs_arrival_ns;
    struct tide__recent_keys active_streams, undated_documents;
    struct tide__logs_seen seen_entries;
    pthread_mutex_t large_decode; /* Held while a large request with logs or spans is decoded. */

    pthread_mutex_t lock;             /* Guards the fields up to the blank line. */
    struct tide__request *slow_first; /* Requests that the slow worker continues. */
    struct tide__request *slow_last;
    /* By signal. No more than the threads that have used one at once. */
    struct tide__bulk_batch *idle_batches[TIDE_SIGNALS];

    struct tide_worker *slow_worker;
    int64_t evict_ms; /* When the slow worker removes unused series from the cache; 0: not set. */
};

#endif
