/* Exponential backoff between retries. The caller counts consecutive failures and does the waiting,
 * because what may interrupt a wait differs: tide_worker_sleep(), tide_cond_wait_ms() or
 * tide_clock_sleep_ms(). Threads: any. */
#ifndef TIDE_BASE_BACKOFF_H
#define TIDE_BASE_BACKOFF_H

#include <stdint.h>

/* Returns the delay before the next attempt: min_ms * 2^retries, but at most max_ms. retries is 0
 * after the first failure, and may be any number. min_ms must be positive. Pure. */
int64_t tide_backoff_ms(uint32_t retries, int64_t min_ms, int64_t max_ms);
/* Returns a random delay from delay_ms / 2 to delay_ms, so that clients that failed together do not
 * retry together. delay_ms must not be negative. */
int64_t tide_backoff_jitter_ms(int64_t delay_ms);

#endif
