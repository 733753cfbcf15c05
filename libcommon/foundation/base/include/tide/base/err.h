/* Error codes, their texts and their HTTP statuses. */
#ifndef TIDE_BASE_ERR_H
#define TIDE_BASE_ERR_H

#define TIDE_CHECK_RESULT __attribute__((warn_unused_result))
#define TIDE_PRINTF(format_index, args_index)                                                      \
    __attribute__((format(printf, format_index, args_index)))

/* One line per error: name, HTTP status of the reply, message. With a 4xx status the sender
 * must not repeat the request; with 429 and 5xx it may, later.
 *
 * After BUSY, a lock, an address or a running operation is in the way. After CONFLICT, a change was
 * based on an outdated state and was not made: read the state again. OVERLOADED is backpressure:
 * repeat the same request after a pause. */
#define TIDE_ERR_MAP(X)                                                                            \
    X(NO_MEMORY, 503, "out of memory")                                                             \
    X(IO, 500, "I/O error")                                                                        \
    X(CORRUPT, 500, "stored data is corrupt")                                                      \
    X(INVALID, 400, "invalid input")                                                               \
    X(UNSUPPORTED, 400, "not supported")                                                           \
    X(DENIED, 401, "credentials are missing or wrong")                                             \
    X(FORBIDDEN, 403, "not allowed")                                                               \
    X(TOO_LARGE, 413, "too large")                                                                 \
    X(MEDIA_TYPE, 415, "unsupported media type or encoding")                                       \
    X(NOT_FOUND, 404, "not found")                                                                 \
    X(EXISTS, 409, "already exists")                                                               \
    X(DUPLICATE_TIMESTAMP, 400, "duplicate sample for timestamp with a different value")           \
    X(OUT_OF_ORDER, 400, "out of order: a newer delta has already been added to the sum")          \
    X(TOO_OLD, 400, "sample is older than the retention")                                          \
    X(TOO_NEW, 400, "timestamp is too far in the future (limits.max_future_skew)")                 \
    X(LIMIT, 429, "limit exceeded")                                                                \
    X(SERIES_LIMIT, 400, "per-tenant series limit exceeded (limits.max_global_series_per_user)")   \
    X(METRIC_LIMIT, 400, "per-metric series limit exceeded (limits.max_global_series_per_metric)") \
    X(SERIES_SCARCE, 503, "the series limit is being rebalanced between shards: retry later")      \
    X(EXECUTION, 422, "query cannot be executed")                                                  \
    X(CANCELED, 503, "canceled")                                                                   \
    X(TIMEOUT, 503, "deadline exceeded")                                                           \
    X(UNAVAILABLE, 503, "temporarily unavailable")                                                 \
    X(NOT_LEADER, 503, "this node is not the leader")                                              \
    X(DISK_FULL, 503, "no disk space left")                                                        \
    X(MEMORY_SHORT, 503, "new series are rejected under memory pressure: retry later")             \
    X(MEMORY_LIMIT, 400, "no memory is left for new series (storage.memory_limit)")                \
    X(FENCED, 503, "this installation is not the writer of its store")                             \
    X(BUSY, 503, "in use by another process or operation")                                         \
    X(CONFLICT, 503, "conflicts with a concurrent change")                                         \
    X(OVERLOADED, 503, "overloaded: retry later")                                                  \
    X(CLOCK, 503, "the server's clock is behind: correct it")                                      \
    X(STALE_ROUTING, 503, "the shard was split")                                                   \
    X(NEWER, 503, "written by a newer version of Tidemark")                                        \
    X(INTERNAL, 500, "internal error")

enum tide_err {
    TIDE_OK = 0,
    TIDE_END = 1, /* An iterator has no more items. Not an error. */
    TIDE_ERR_BASE = 100,
#define TIDE_ERR_ENUM(name, status, text) TIDE_ERR_##name,
    TIDE_ERR_MAP(TIDE_ERR_ENUM)
#undef TIDE_ERR_ENUM
};

/* Returns the message of an error. Static, never NULL. */
const char *tide_err_text(enum tide_err err);
/* Returns the name of an error, such as "NO_MEMORY". Static, never NULL. */
const char *tide_err_name(enum tide_err err);
/* Returns the HTTP status for a reply with this error; 200 for TIDE_OK. */
int tide_err_http_status(enum tide_err err);

/* A message that explains to the sender of invalid input what is wrong and where. The caller owns
 * it. Every function that takes a diag also accepts NULL. */
struct tide_diag {
    char text[512]; /* Valid UTF-8, NUL-terminated; "" if nothing was reported. */
};

/* Sets the text unless there is one already, so that the first cause is kept. Text that is too long
 * is cut between two UTF-8 sequences. */
void tide_diag_set(struct tide_diag *diag, const char *format, ...) TIDE_PRINTF(2, 3);
/* Sets the text like tide_diag_set() and returns err, so that a function can fail in one
 * statement. */
enum tide_err tide_diag_err(struct tide_diag *diag, enum tide_err err, const char *format, ...)
    TIDE_PRINTF(3, 4);

#endif
