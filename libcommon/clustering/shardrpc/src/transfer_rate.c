#include "transfer_rate_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"

/* Transfers may add this much to the response time. It is above the noise of a busy node, and far
 * below the 300 ms at which a node is called slow (docs/design/health.md). */
#define DELAY_MS_MAX 50
/* The lowest response time is that of the last five to ten minutes. So a lasting change, such as a
 * new peer in a distant zone, is not taken for a queue for ever. */
#define PERIOD_STEPS (300000 / TIDE__TRANSFER_STEP_MS)
/* A step adds this part of the rate, which then doubles in three seconds. */
#define GROWTH_DIVISOR 4

struct tide__transfer_rate tide__transfer_rate_initial(void)
{
    return (struct tide__transfer_rate){.bytes_per_s = 2 * TIDE__TRANSFER_BYTES_PER_S_MIN,
                                        .lowest_ms = INT64_MAX,
                                        .lowest_before_ms = INT64_MAX};
}

/* Records a response time, and returns by how much it exceeds the lowest recent one. */
static int64_t queue_delay_ms(struct tide__transfer_rate *rate, int64_t response_ms)
{
    if (++rate->period_steps > PERIOD_STEPS) {
        rate->lowest_before_ms = rate->lowest_ms;
        rate->lowest_ms = INT64_MAX;
        rate->period_steps = 1;
    }
    rate->lowest_ms = tide_min_i64(rate->lowest_ms, response_ms);
    return response_ms - tide_min_i64(rate->lowest_ms, rate->lowest_before_ms);
}

void tide__transfer_rate_step(struct tide__transfer_rate *rate, uint64_t sent_bytes_per_s,
                              int64_t response_ms)
{
    TIDE_ASSERT(response_ms >= 0);
    if (queue_delay_ms(rate, response_ms) > DELAY_MS_MAX) {
        rate->bytes_per_s = tide_max_u64(rate->bytes_per_s / 2, TIDE__TRANSFER_BYTES_PER_S_MIN);
        return;
    }
    /* A rate that was not used has not been shown to be harmless. So it never gets far above what
     * the receivers take, and halving it has an effect at once. */
    if (sent_bytes_per_s >= rate->bytes_per_s / 2)
        rate->bytes_per_s += rate->bytes_per_s / GROWTH_DIVISOR;
}
