/* Formatting of log lines; tests call it directly. */
#ifndef TIDE_BASE_LOG_PRIVATE_H
#define TIDE_BASE_LOG_PRIVATE_H

#include "tide/base/log.h"

#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#define TIDE__LOG_LINE_BYTES 8192
#define TIDE__LOG_VALUE_BYTES 2048

struct tide__log_line {
    /* Two more bytes for the closing brace and newline, which a cut line has, too. */
    char text[TIDE__LOG_LINE_BYTES + 2];
    size_t len;
    bool json; /* Otherwise logfmt. */
};

/* Formats one event into line. args is passed by address, because each conversion continues where
 * the previous one stopped. */
void tide__log_format(struct tide__log_line *line, int64_t wall_ms, enum tide_log_level level,
                      const char *component, const char *message, const char *pairs_format,
                      va_list *args);

/* ---- log_queue.c ---- */

/* Writes a line to standard error: through the thread of tide_log_start() if it was started,
 * otherwise directly. Threads: any. */
void tide__log_write(const char *text, size_t len);

#endif
