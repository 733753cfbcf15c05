/* Counts the queries that may read blocks, by epoch. The next epoch begins only when all queries of
 * the one before the current have ended. So two epochs after a block was replaced, no query reads
 * it. */
#include "shard_private.h"

#include "tide/base/assert.h"

uint64_t tide__readers_begin(struct readers *readers)
{
    for (;;) {
        const uint64_t epoch = atomic_load(&readers->epoch);

        atomic_fetch_add(&readers->counts[epoch % 2], 1);
        if (atomic_load(&readers->epoch) == epoch)
            return epoch;
        atomic_fetch_sub(&readers->counts[epoch % 2], 1); /* The next epoch has begun. */
    }
}

void tide__readers_end(struct readers *readers, uint64_t epoch)
{
    TIDE_ASSERT(atomic_load(&readers->counts[epoch % 2]) > 0);
    atomic_fetch_sub(&readers->counts[epoch % 2], 1);
}

bool tide__readers_any(struct readers *readers)
{
    return atomic_load(&readers->counts[0]) + atomic_load(&readers->counts[1]) > 0;
}

bool tide__readers_gone(struct readers *readers, uint64_t epoch)
{
    for (int i = 0; i < 2; i++) {
        uint64_t now = atomic_load(&readers->epoch);

        if (now < epoch + 2 && atomic_load(&readers->counts[(now + 1) % 2]) == 0)
            (void)atomic_compare_exchange_strong(&readers->epoch, &now, now + 1);
    }
    return atomic_load(&readers->epoch) >= epoch + 2;
}
