/* Divides a limited amount of memory among tenants or addresses. */
#ifndef TIDE_HTTP_MEMORY_QUOTA_PRIVATE_H
#define TIDE_HTTP_MEMORY_QUOTA_PRIVATE_H

#include "tide/base/memory_budget.h"
#include "tide/base/slice.h"

#include <stdatomic.h>

/* Holders whose names have the same hash share one bucket, and thus one limit. */
#define TIDE__HTTP_QUOTA_BUCKETS 1024u

/* Each holder may have what tide_fair_share_allows(), so another one always finds some memory. */
struct tide__http_quota {
    uint64_t bytes_max;
    /* Reserves the same memory from the budget of the process. NULL: only bytes_max counts. */
    struct tide_memory_consumer *consumer;
    /* Relaxed: these counters limit memory but order nothing. */
    atomic_uint_fast64_t bytes;
    atomic_uint_fast64_t held[TIDE__HTTP_QUOTA_BUCKETS];
};

/* The part of the memory that one request or connection has taken. */
struct tide__http_reservation {
    struct tide__http_quota *quota; /* NULL if nothing has been taken yet. */
    uint32_t bucket;
    size_t bytes;
};

/* Returns the bucket of a holder: a tenant or an address. */
uint32_t tide__http_quota_bucket(struct tide_slice name);
/* Grows the reservation to `bytes` in total. Returns false, and changes nothing, if this holder
 * cannot have that much now. If nothing else is taken, it can have everything. */
bool tide__http_reservation_grow(struct tide__http_reservation *reservation, size_t bytes);
/* Shrinks the reservation to `bytes`. */
void tide__http_reservation_shrink(struct tide__http_reservation *reservation, size_t bytes);
static inline void tide__http_reservation_release(struct tide__http_reservation *reservation)
{
    tide__http_reservation_shrink(reservation, 0);
}

#endif
