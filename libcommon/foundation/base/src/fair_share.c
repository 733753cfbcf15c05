#include "tide/base/fair_share.h"

#include "tide/base/assert.h"

/* A user may hold this many times what is free. */
#define FREE_MULTIPLE 3u

bool tide_fair_share_allows(uint64_t held, uint64_t total, uint64_t capacity)
{
    /* This divides and rounds up, because the product could overflow. */
    const uint64_t free_min = held / FREE_MULTIPLE + (held % FREE_MULTIPLE != 0);

    return total <= capacity && free_min <= capacity - total;
}

/* Each round satisfies the demands up to the share so far, and divides the rest of the capacity
 * equally among the other users. That can only raise the share, and it is final when it satisfies
 * nobody new. A few rounds are usual, which is cheaper than sorting. */
uint64_t tide_fair_share_of(const uint64_t *demands, size_t count, uint64_t capacity)
{
    uint64_t share = 0;

    for (;;) {
        uint64_t rest = capacity;
        size_t unsatisfied = 0;

        for (size_t i = 0; i < count; i++) {
            if (demands[i] > share) {
                unsatisfied++;
            } else {
                TIDE_ASSERT(demands[i] <= rest);
                rest -= demands[i];
            }
        }
        if (unsatisfied == 0)
            return UINT64_MAX;
        TIDE_ASSERT(rest / unsatisfied >= share);
        if (rest / unsatisfied == share)
            return share;
        share = rest / unsatisfied;
    }
}
