/* Counts what is wrong in write requests, and logs it with the address of the sender, at
 * most once a minute for each. */
#ifndef TIDE_DISTRIBUTOR_CLIENT_ERRORS_PRIVATE_H
#define TIDE_DISTRIBUTOR_CLIENT_ERRORS_PRIVATE_H

#include "tide/base/slice.h"

#include <pthread.h>

/* Name and label of the metric. docs/reference/metrics.md says what each means and which data is
 * lost. */
#define TIDE__CLIENT_ERROR_MAP(X)                                                                  \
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
    X(TOO_OLD, "too_old")                                                                          \
    X(TOO_NEW, "too_new")                                                                          \
    X(TIME_UNIT, "time_unit")                                                                      \
    X(TIME_IGNORED, "time_ignored")                                                                \
    X(VALUE_IGNORED, "value_ignored")                                                              \
    X(POINT_INVALID, "point_invalid")                                                              \
    X(LIMIT, "limit")                                                                              \
    X(LINE_INVALID, "line_invalid")                                                                \
    X(SPAN_INVALID, "span_invalid")                                                                \
    X(REQUEST_INVALID, "request_invalid")

enum tide__client_error {
#define TIDE__CLIENT_ERROR_ENUM(name, label) TIDE__CLIENT_ERROR_##name,
    TIDE__CLIENT_ERROR_MAP(TIDE__CLIENT_ERROR_ENUM)
#undef TIDE__CLIENT_ERROR_ENUM
        TIDE__CLIENT_ERROR_COUNT
};

/* The client errors of one request. */
struct tide__client_errors {
    uint64_t counts[TIDE__CLIENT_ERROR_COUNT];
    uint64_t rejected[TIDE__CLIENT_ERROR_COUNT]; /* The items that these errors have cost. */
    struct tide_diag
        first; /* The first client error that rejected no sample. The response names the others. */
};

/* Counts values that are dropped or truncated, although their sample or line is stored. */
void tide__client_errors_note_ignored(struct tide__client_errors *errors, size_t count,
                                      const char *why);

/* Returns the client error under which a sample is counted that was rejected with err. */
enum tide__client_error tide__client_error_of(enum tide_err err);

/* Returns the value of the label `reason`. */
const char *tide__client_error_name(enum tide__client_error error);

/* Senders share slots by the hash of their address. So the log gets at most this many lines a
 * minute, however many senders there are. */
#define TIDE__ERROR_LOG_SLOTS 16u

struct tide__client_error_log {
    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct {
        int64_t next_ms; /* Monotonic time of the next line, at the earliest. */
        uint64_t silent; /* Requests with client errors since the last line. */
    } senders[TIDE__ERROR_LOG_SLOTS];
};

struct tide__sender {
    struct tide_slice address;
    struct tide_slice agent;  /* The header User-Agent. */
    struct tide_slice tenant; /* Valid, or empty if it is unknown. */
    bool is_unverified;       /* It has not shown that it may write to this tenant. */
};

void tide__client_error_log_init(struct tide__client_error_log *log);
void tide__client_error_log_deinit(struct tide__client_error_log *log);
/* Registers the counters, so that /metrics shows them before the first client error. */
void tide__client_error_metrics_register(void);
/* Counts the client errors of a completed request, and logs them if a line about this sender is
 * due.
 *
 * text     The text of the response, or NULL.
 * Threads: any. */
void tide__client_errors_report(struct tide__client_error_log *log,
                                const struct tide__client_errors *client_errors,
                                const struct tide__sender *sender, int status, const char *text);

#endif
