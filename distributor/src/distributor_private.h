/* The parts of the distributor: set-up (distributor.c), one request (write_request.c), staging
 * (series/push_builder.c). */
#ifndef TIDE_DISTRIBUTOR_PRIVATE_H
#define TIDE_DISTRIBUTOR_PRIVATE_H

#include "inflight_limits_private.h"
#include "sender_stats_private.h"
#include "series/stage_private.h"
#include "tide/base/worker.h"
#include "tide/distributor/distributor.h"

#include <pthread.h>

struct write_request;

struct tide_distributor {
    struct tide_distributor_options options;
    struct tide_ref_cache *cache;
    struct tide__stagers *stagers;
    struct tide__inflight *inflight;
    struct tide__client_error_log error_log;
    struct tide__sender_stats *senders;

    pthread_mutex_t lock;             /* Guards the fields up to the blank line. */
    struct write_request *slow_first; /* Requests that must be read again, for the slow worker. */
    struct write_request *slow_last;

    struct tide_worker *slow_worker;
    int64_t evict_ms; /* When the slow worker removes unused series from the cache; 0: not set. */
};

/* Ends a request that must be read again: to name a rejected sample, or to send its labels. */
void tide__write_finish_slow(struct write_request *request);

/* The place of a request in the queue of the slow thread. */
struct tide__slow {
    struct write_request *next;
    int64_t due_ms; /* It is processed at this time at the earliest (tide_clock_mono_ms()). */
};
/* Queues a request for tide__write_finish_slow() on the slow thread. */
void tide__slow_add(struct tide_distributor *distributor, struct write_request *request);
struct tide__slow *tide__write_slow(struct write_request *request);

#endif
