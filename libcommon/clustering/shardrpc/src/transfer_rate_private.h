/* Finds the rate at which a node can send files without delaying writes.
 *
 * Nobody knows what the disks and links can carry, but when one is full, its queue delays the
 * writes. So the rate grows while the response time stays near its lowest recent value, and is
 * halved when it does not. This is the idea of LEDBAT (RFC 6817), with a rate instead of a window.
 *
 * This code is pure. */
#ifndef TIDE_SHARDRPC_TRANSFER_RATE_PRIVATE_H
#define TIDE_SHARDRPC_TRANSFER_RATE_PRIVATE_H

#include <stdint.h>

/* A step is due after this time. The response time is measured twice in it. */
#define TIDE__TRANSFER_STEP_MS 1000
/* Transfers restore redundancy, so they keep this rate however busy the nodes are. */
#define TIDE__TRANSFER_BYTES_PER_S_MIN ((uint64_t)32 << 20)

struct tide__transfer_rate {
    uint64_t bytes_per_s;
    /* The lowest response times of the present period of steps, and of the one before it. */
    int64_t lowest_ms, lowest_before_ms;
    uint32_t period_steps; /* Steps of the present period. */
};

/* Returns the state before the first step. */
struct tide__transfer_rate tide__transfer_rate_initial(void);
/* Adapts the rate.
 *
 * sent_bytes_per_s  What was sent since the last step. It may be 0.
 * response_ms       The response time of the slowest node that the transfers may delay. */
void tide__transfer_rate_step(struct tide__transfer_rate *rate, uint64_t sent_bytes_per_s,
                              int64_t response_ms);

#endif
