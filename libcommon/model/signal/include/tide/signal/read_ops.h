/* How a signal serves reads by other processes: request bytes in, response bytes out. The read
 * server (tide/shardrpc/read_server.h) handles streams, tenants, limits and leadership, and does
 * not look into the signal's part of a message. Protocol: docs/format/read-rpc.md.
 *
 * A read either ends with its last result, or opens a cursor. The client receives the index of a
 * cursor, such as the labels of the selected series, and then requests pages of data from it. */
#ifndef TIDE_SIGNAL_READ_OPS_H
#define TIDE_SIGNAL_READ_OPS_H

#include "tide/signal/catalog.h"
#include "tide/signal/query_limits.h"

struct tide_read_request {
    /* The encoded read.Request. The signal decodes its own fields from it. Borrowed during `open`.
     */
    struct tide_slice message;
    /* The following four are valid until the cursor is closed. */
    struct tide_arena *arena;
    struct tide_slice tenant;
    const uint32_t *shards; /* At least one, in ascending order. */
    struct tide_query_limits *limits;
    size_t shard_count;
    /* Receives the blocks that the client must read itself, during `open`. NULL: it wants none. */
    const struct tide_catalog_sink *catalog;

    /* The signal appends each result here as a message after its length, and then calls `flush`.
     * The first field of a result has a number that read.Response leaves to signals. */
    struct tide_buf *results;
    void *context;
    /* Sends the results if there are enough. Errors: those of tide_query_check(),
     * TIDE_ERR_NO_MEMORY. */
    enum tide_err (*flush)(void *context);
};

/* What `open` has started. */
struct tide_read_cursor {
    void *state;           /* NULL if the read has ended. */
    size_t count;          /* Number of entries in the index. */
    const char *operation; /* A static name for the trace span. May be set on failure, too. */
};

/* Threads: `page` may be called by several threads at once, after the whole index was read. */
struct tide_read_ops {
    /* Runs a request. `source` is what the process has registered for the signal. Errors, with a
     * message in diag: TIDE_ERR_CORRUPT; TIDE_ERR_UNSUPPORTED for an unknown request; those of the
     * source. No cursor is open then. */
    enum tide_err (*open)(const void *source, const struct tide_read_request *request,
                          struct tide_read_cursor *out, struct tide_diag *diag);
    /* Appends the next part of the index: about tide_knobs.read_message_bytes, or everything if
     * `whole` is set. Returns TIDE_END if that was the last part, which may be empty. */
    enum tide_err (*index)(void *state, bool whole, struct tide_buf *out);
    /* Appends the page that a request names. arena is scratch memory, which it may reset. Errors,
     * with a message in diag: TIDE_ERR_CORRUPT; those of the source. */
    enum tide_err (*page)(void *state, struct tide_slice request, struct tide_arena *arena,
                          struct tide_buf *out, struct tide_diag *diag);
    void (*close)(void *state);
};

#endif
