/* Structured logs on standard error, one line per event, as logfmt or JSON. */
#ifndef TIDE_BASE_LOG_H
#define TIDE_BASE_LOG_H

#include "tide/base/err.h"
#include "tide/base/slice.h"

#include <stdint.h>

enum tide_log_level { TIDE_LOG_DEBUG, TIDE_LOG_INFO, TIDE_LOG_WARN, TIDE_LOG_ERROR };
enum tide_log_format { TIDE_LOG_LOGFMT, TIDE_LOG_JSON };

/* Sets the lowest level that is logged, and the format. Without a call: info and logfmt. Threads:
 * any. */
void tide_log_setup(enum tide_log_level level, enum tide_log_format format);
/* Starts a thread that writes the log from now on. After that logging never blocks: if standard
 * error is not read, lines are dropped and counted. Call it once, in long-running processes.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_log_start(void);
/* Waits until all lines are written, but at most wait_ms. Call it before the process ends. Threads:
 * any. */
void tide_log_flush(int64_t wait_ms);
bool tide_log_enabled(enum tide_log_level level);

/* Logs one event. pairs_format holds the fields, such as "key=%d other=%s", separated by single
 * blanks; NULL: there are none. A value extends to the next ` key=` of the format and is quoted and
 * escaped if needed. Threads: any. */
void tide_log(enum tide_log_level level, const char *component, const char *message,
              const char *pairs_format, ...) TIDE_PRINTF(4, 5);

/* Limits how often an event that may repeat is logged. A zeroed one is ready. */
struct tide_log_limit {
    _Atomic int64_t next_ms; /* By tide_clock_mono_ms(). Relaxed: it orders nothing. */
};
/* Returns true at the first call, and then at most once in interval_ms. Threads: any. */
bool tide_log_is_due(struct tide_log_limit *limit, int64_t interval_ms);

/* The same for an event that concerns many, such as tenants, so that one cannot hide the others. */
#define TIDE_LOG_SETS 64u
#define TIDE_LOG_WAYS 4u
#define TIDE_LOG_KEYS_MAX (TIDE_LOG_SETS * TIDE_LOG_WAYS)
struct tide_log_limits {
    /* A set-associative table. An entry has a period in its upper half, and a part of the hash of a
     * key in its lower half. Relaxed, too. */
    _Atomic uint64_t entries[TIDE_LOG_SETS][TIDE_LOG_WAYS];
};
/* Divides the time into periods of period_ms > 0. In each, it returns true once for a key, and for
 * at most TIDE_LOG_KEYS_MAX keys. A key is left out if TIDE_LOG_WAYS others have filled its set,
 * but it has another set in the next period. Threads: any. */
bool tide_log_is_due_for(struct tide_log_limits *limits, struct tide_slice key, int64_t period_ms);

/* Returns the part of a URL that is safe to log: what follows the user name and password. */
const char *tide_log_url(const char *url);

#endif
