/* Calls to several nodes at once, each in a slot of its own. One thread makes the calls and takes
 * the responses. */
#ifndef TIDE_PEERSTORE_PARALLEL_CALLS_PRIVATE_H
#define TIDE_PEERSTORE_PARALLEL_CALLS_PRIVATE_H

#include "tide/rpc/rpc.h"

#include <stdatomic.h>

struct tide__calls;

struct tide__response {
    enum tide_err err;
    char why[256];         /* Text of an error. */
    struct tide_buf bytes; /* The taker frees them. */
};

/* Returns NULL if there is no memory. */
struct tide__calls *tide__calls_new(uint32_t count);
/* Frees the slots. Calls that are under way end by themselves, and their responses are dropped.
 * NULL is allowed. */
void tide__calls_free(struct tide__calls *calls);
/* Begins a call in a slot that has none. Takes over the bytes of request. channel may be NULL: the
 * call fails. */
void tide__calls_begin(struct tide__calls *calls, uint32_t slot, struct tide_rpc_channel *channel,
                       const char *method, struct tide_buf *request, int64_t timeout_ms);
/* Waits for a response, and takes it. Errors: TIDE_ERR_TIMEOUT, none came until until_ms
 * (monotonic); TIDE_ERR_CANCELED, *stop was set. */
TIDE_CHECK_RESULT enum tide_err tide__calls_next(struct tide__calls *calls, int64_t until_ms,
                                                 const atomic_bool *stop, uint32_t *slot,
                                                 struct tide__response *response);

#endif
