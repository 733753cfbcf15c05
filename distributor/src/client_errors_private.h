/* Counts what is wrong in remote_write requests, and logs it with the address of the sender, at
 * most once a minute for each. */
#ifndef TIDE_DISTRIBUTOR_CLIENT_ERRORS_PRIVATE_H
#define TIDE_DISTRIBUTOR_CLIENT_ERRORS_PRIVATE_H

#include "tide/base/slice.h"

#include <pthread.h>

/* Name and label of the metric. docs/metrics.md says what each means and what it costs. */
#define TIDE__FAULT_MAP(X)                                                                         \
    X(LABELS_UNSORTED, "labels_unsorted")                                                          \
    X(LABEL_EMPTY, "label_empty")                                                                  \
    X(EXEMPLAR_TOO_LONG, "exemplar_too_long")                                                      \
    X(EXEMPLAR_INVALID, "exemplar_invalid")                                                        \
    X(EXEMPLAR_REFUSED, "exemplar_refused")                                                        \
    X(METADATA_INVALID, "metadata_invalid")                                                        \
    X(START_INVALID, "start_invalid")                                                              \
    X(LABELS_INVALID, "labels_invalid")                                                            \
    X(HISTOGRAM_INVALID, "histogram_invalid")                                                      \
    X(DUPLICATE_TIMESTAMP, "duplicate_timestamp")                                                  \
    X(OUT_OF_ORDER, "out_of_order")                                                                \
    X(TOO_OLD, "too_old")                                                                          \
    X(TOO_NEW, "too_new")                                                                          \
    X(LIMIT, "limit")                                                                              \
    X(LINE_INVALID, "line_invalid")                                                                \
    X(REQUEST_INVALID, "request_invalid")

enum tide__fault {
#define TIDE__FAULT_ENUM(name, label) TIDE__FAULT_##name,
    TIDE__FAULT_MAP(TIDE__FAULT_ENUM)
#undef TIDE__FAULT_ENUM
        TIDE__FAULT_COUNT
};

/* The faults of one request. */
struct tide__faults {
    uint64_t counts[TIDE__FAULT_COUNT];
    struct tide_diag first; /* The first fault that cost no sample. The answer names the others. */
};

/* Returns the fault under which a sample is counted that was refused with err. */
enum tide__fault tide__fault_of(enum tide_err err);

/* Senders share slots by the hash of their address. So the log gets at most this many lines a
 * minute, however many senders there are. */
#define TIDE__FAULT_SENDERS 16u

struct tide__fault_log {
    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct {
        int64_t next_ms; /* Monotonic time of the next line, at the earliest. */
        uint64_t silent; /* Requests with faults since the last line. */
    } senders[TIDE__FAULT_SENDERS];
};

struct tide__fault_sender {
    struct tide_slice address;
    struct tide_slice agent; /* The header User-Agent. */
    struct tide_slice tenant;
};

void tide__fault_log_init(struct tide__fault_log *log);
void tide__fault_log_deinit(struct tide__fault_log *log);
/* Registers the counters, so that /metrics shows them before the first fault. */
void tide__fault_metrics_register(void);
/* Counts the faults of an answered request, and logs them if a line about this sender is due.
 *
 * text     The text of the answer, or NULL.
 * Threads: any. */
void tide__faults_report(struct tide__fault_log *log, const struct tide__faults *faults,
                         const struct tide__fault_sender *sender, int status, const char *text);

#endif
