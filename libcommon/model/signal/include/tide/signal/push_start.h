/* The start that the pushes of logs and of traces have in common: a byte for the signal and the
 * kind, the sender's clock as a u64, and the tenant. The clock has a fixed size and place, so
 * that it can be replaced without moving the rest. Threads: any. */
#ifndef TIDE_SIGNAL_PUSH_START_H
#define TIDE_SIGNAL_PUSH_START_H

#include "tide/signal/signal.h"

struct tide_push_format {
    enum tide_signal_id signal;
    uint8_t kind;
};

void tide_push_start_write(struct tide_push_format format, struct tide_slice tenant,
                           int64_t clock_ms, struct tide_buf *out);
/* Reads the start of a push. The tenant borrows from it, and is not empty.
 * Errors with diag, which may be NULL: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. */
TIDE_CHECK_RESULT enum tide_err tide_push_start_read(struct tide_push_format format,
                                                     struct tide_reader *push,
                                                     struct tide_slice *tenant, int64_t *clock_ms,
                                                     struct tide_diag *diag);
/* Reads only the tenant. Returns false if it is unreadable. */
bool tide_push_start_peek(struct tide_push_format format, struct tide_slice push,
                          struct tide_slice *tenant);
/* Returns a hash of a valid push without its clock, which is all that differs in a retry. Only this
 * process can compare it. */
uint64_t tide_push_hash(struct tide_slice push);
/* Replaces the clock in place. Errors: TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide_push_start_set_clock(struct tide_push_format format,
                                                          struct tide_buf *push, int64_t clock_ms);

#endif
