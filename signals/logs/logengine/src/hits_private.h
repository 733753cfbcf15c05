/* The first entries of a log query, in a heap. Ingesters fill one from their scans, and the querier
 * fills another from their records. */
#ifndef TIDE_LOGENGINE_HITS_PRIVATE_H
#define TIDE_LOGENGINE_HITS_PRIVATE_H

#include "request_private.h"

#include "tide/signal/query_memory.h"

/* A record, with the fields that decide its order. */
struct tide__hit {
    int64_t time_ns;
    uint64_t sequence, row;
    uint64_t identity;        /* For a live tail: a hash of the entry before the pipeline. */
    struct tide_slice stream; /* Packed labels. */
    struct tide_slice rest;   /* The line and its labels. */
    struct tide_slice record;
};

/* Threads: one at a time. */
struct tide__hits {
    struct tide_query_memory memory;
    size_t limit;
    bool forward;
    struct tide__hit **items; /* A binary heap. Its root is the last one in the result. */
    size_t count, capacity;
};

/* Takes the limit and the direction from the request. Call deinit also after a failure. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__hits_init(struct tide__hits *hits,
                                                const struct tide__request *request,
                                                struct tide_query_limits *limits);
void tide__hits_deinit(struct tide__hits *hits);
/* Implements tide_record_sink.take: keeps a copy of the record if it is among the first ones.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
enum tide_err tide__hits_take(void *hits, struct tide_slice record);
/* Puts the items into the order of the result. No more may be added. */
void tide__hits_sort(struct tide__hits *hits);
/* Decodes an item into arena. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__hit_decode(const struct tide__hit *hit, struct tide_arena *arena, struct tide_logs_hit *out);

#endif
