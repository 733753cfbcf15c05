#include "tide/base/backoff.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/hash.h"

int64_t tide_backoff_ms(uint32_t retries, int64_t min_ms, int64_t max_ms)
{
    TIDE_ASSERT(min_ms > 0 && max_ms >= 0);
    return retries >= 63 || min_ms > max_ms >> retries ? max_ms : min_ms << retries;
}

int64_t tide_backoff_jitter_ms(int64_t delay_ms)
{
    const int64_t now_ns = tide_clock_mono_ns();
    const uint64_t random =
        tide_hash_keyed((struct tide_slice){(const uint8_t *)&now_ns, sizeof(now_ns)});

    TIDE_ASSERT(delay_ms >= 0);
    return delay_ms - (int64_t)(random % (uint64_t)(delay_ms / 2 + 1));
}
