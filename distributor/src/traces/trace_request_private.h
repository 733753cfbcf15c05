/* What is particular to a request with spans (bulk/bulk_request_private.h). */
#ifndef TIDE_DISTRIBUTOR_TRACES_TRACE_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_TRACES_TRACE_REQUEST_PRIVATE_H

#include "batch_private.h"
#include "bulk/bulk_request_private.h"

struct tide__traces_body {
    struct tide__bulk_body base;
    tide__traces_decoder decode;
};

extern const struct tide__bulk_signal tide__bulk_traces;

/* Writes a body that did not come by HTTP, waits for the response, and returns its status: 200 also
 * if some spans were rejected. The write records no spans of its own.
 *
 * sender  Stands for the address and the agent in the log and in the statistics of senders. */
int tide__traces_write_and_wait(struct tide_distributor *distributor, const char *sender,
                                struct tide_slice tenant, tide__traces_decoder decode,
                                struct tide_slice bytes);

#endif
