#include "memory_quota_private.h"

#include "tide/base/hash.h"

/* Explained at struct tide__http_purse. */
#define TIMES_WHAT_IS_FREE 3

uint32_t tide__http_purse_place(struct tide_slice name)
{
    return (uint32_t)(tide_hash64(name, 0) % TIDE__HTTP_PURSE_PLACES);
}

bool tide__http_share_grow(struct tide__http_share *share, size_t bytes)
{
    struct tide__http_purse *purse = share->purse;
    uint64_t more, all, mine;

    if (bytes <= share->bytes)
        return true;
    more = bytes - share->bytes;
    all = atomic_fetch_add_explicit(&purse->bytes, more, memory_order_relaxed) + more;
    mine = atomic_fetch_add_explicit(&purse->held[share->place], more, memory_order_relaxed) + more;
    if (all <= purse->bytes_max &&
        (all == bytes || mine <= (purse->bytes_max - all) * TIMES_WHAT_IS_FREE)) {
        share->bytes = bytes;
        return true;
    }
    atomic_fetch_sub_explicit(&purse->bytes, more, memory_order_relaxed);
    atomic_fetch_sub_explicit(&purse->held[share->place], more, memory_order_relaxed);
    return false;
}

void tide__http_share_shrink(struct tide__http_share *share, size_t bytes)
{
    const uint64_t less = share->bytes > bytes ? share->bytes - bytes : 0;

    if (less == 0)
        return;
    atomic_fetch_sub_explicit(&share->purse->bytes, less, memory_order_relaxed);
    atomic_fetch_sub_explicit(&share->purse->held[share->place], less, memory_order_relaxed);
    share->bytes = bytes;
}
