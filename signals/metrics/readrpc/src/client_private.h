/* The parts of the cluster source: cluster_source.c starts reads, sample_requests.c requests
 * samples from one node, and cluster_series_set.c joins the selections of all nodes. */
#ifndef TIDE_READRPC_CLIENT_PRIVATE_H
#define TIDE_READRPC_CLIENT_PRIVATE_H

#include "wire_private.h"

#include "tide/shardrpc/read_client.h"

struct tide__page {
    struct tide__page *next;
    struct tide_buf message;
    struct tide_slice bytes; /* Within message. */
};

/* A request to one node for the samples of consecutive series. They arrive in one or more pages.
 * Guarded by the session's lock until it is complete. */
struct tide__sample_request {
    struct tide__sample_request *next; /* The node's next incomplete request. */
    Series__Range range;               /* The series that have not arrived yet. */
    struct tide__page *first, *last;
    bool complete;
    bool abandoned; /* No reader waits for it. It is freed once it is complete. */
    enum tide_err err;
};

/* The series that one node has selected: the state of a call. */
struct tide__selection {
    struct tide_label_table table; /* Not changed after the fan-out, so it needs no lock. */
    /* For each series its number in the node's set, or NULL if the order is the node's. It does not
     * change once samples were requested. */
    uint32_t *order;
    /* Guarded by the session's lock. */
    uint64_t next_id;
    struct tide__sample_request *requests;
};

static inline struct tide__selection *tide__selection_of(struct tide_read_call *call)
{
    return tide_read_call_state(call);
}

/* These implement struct tide_read_handler. */
enum tide_err tide__selection_index(void *state, struct tide_slice part, uint64_t *bytes);
enum tide_err tide__selection_page(struct tide_read_call *call, struct tide_slice bytes,
                                   struct tide_buf *message);
void tide__selection_closed(void *state, enum tide_err err);
void tide__selection_deinit(void *state);

/* Requests samples. Errors: those of tide_read_call_send_locked(); TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__sample_request_start_locked(struct tide_read_call *call, size_t first, size_t count,
                                  int64_t mint_ms, int64_t maxt_ms,
                                  struct tide__sample_request **out);
/* Frees the request, now or once it is complete. */
void tide__sample_request_drop_locked(struct tide__sample_request *request);

/* Makes a set of the selected series, and takes over the fan-out, also on failure. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__cluster_set_new(struct tide_read_fanout *fanout,
                                                      struct tide_series_set **out);

#endif
