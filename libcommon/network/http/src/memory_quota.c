#include "memory_quota_private.h"

#include "tide/base/fair_share.h"
#include "tide/base/hash.h"

uint32_t tide__http_quota_bucket(struct tide_slice name)
{
    return (uint32_t)(tide_hash64(name, 0) % TIDE__HTTP_QUOTA_BUCKETS);
}

/* Returns what a reservation takes from the budget. It doubles like the buffer of a body, so the
 * budget sees the size of a large request, and not the small pieces in which it arrives. */
static uint64_t budgeted(uint64_t bytes)
{
    return bytes <= 1 ? bytes : UINT64_C(1) << (64 - __builtin_clzll(bytes - 1));
}

static bool budget_grow(const struct tide__http_reservation *reservation, size_t bytes)
{
    struct tide_memory_consumer *consumer = reservation->quota->consumer;

    return consumer == NULL ||
           tide_memory_reserve(consumer, budgeted(bytes) - budgeted(reservation->bytes)) ==
               TIDE_MEMORY_GRANTED;
}

bool tide__http_reservation_grow(struct tide__http_reservation *reservation, size_t bytes)
{
    struct tide__http_quota *quota = reservation->quota;
    uint64_t more, all, mine;

    if (bytes <= reservation->bytes)
        return true;
    more = bytes - reservation->bytes;
    all = atomic_fetch_add_explicit(&quota->bytes, more, memory_order_relaxed) + more;
    mine =
        atomic_fetch_add_explicit(&quota->held[reservation->bucket], more, memory_order_relaxed) +
        more;
    if (all <= quota->bytes_max &&
        (all == bytes || tide_fair_share_allows(mine, all, quota->bytes_max)) &&
        budget_grow(reservation, bytes)) {
        reservation->bytes = bytes;
        return true;
    }
    atomic_fetch_sub_explicit(&quota->bytes, more, memory_order_relaxed);
    atomic_fetch_sub_explicit(&quota->held[reservation->bucket], more, memory_order_relaxed);
    return false;
}

void tide__http_reservation_shrink(struct tide__http_reservation *reservation, size_t bytes)
{
    const uint64_t less = reservation->bytes > bytes ? reservation->bytes - bytes : 0;

    if (less == 0)
        return;
    atomic_fetch_sub_explicit(&reservation->quota->bytes, less, memory_order_relaxed);
    atomic_fetch_sub_explicit(&reservation->quota->held[reservation->bucket], less,
                              memory_order_relaxed);
    if (reservation->quota->consumer != NULL)
        tide_memory_release(reservation->quota->consumer,
                            budgeted(reservation->bytes) - budgeted(bytes));
    reservation->bytes = bytes;
}
