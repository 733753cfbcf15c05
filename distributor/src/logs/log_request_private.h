/* One request with logs, of any protocol: it is admitted, decoded and sent to the shards. The
 * response is sent when they have its entries on disk. */
#ifndef TIDE_DISTRIBUTOR_LOGS_LOG_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_LOG_REQUEST_PRIVATE_H

#include "decoders_private.h"
#include "request_private.h"
#include "tide/codec/compression.h"

struct tide__logs_protocol {
    tide__logs_decoder decode;
    /* Writes the body of a response, and returns its content type.
     * text  What was rejected and why; NULL if nothing was. */
    const char *(*respond)(int status, const char *text, const struct tide__logs_outcome *outcome,
                           struct tide_buf *body);
    /* The HTTP status if all entries are stored, if some are rejected, and over the rate limit. */
    int status_ok, status_partial, status_rate_limited;
};

/* The body of a request. It and the tenant are borrowed until the response, the parameters only
 * during tide__logs_write(). */
struct tide__logs_body {
    const struct tide__logs_protocol *protocol;
    struct tide_slice tenant;
    struct tide_slice bytes; /* Compressed as encoding says. */
    enum tide_write_encoding encoding;
    struct tide__logs_params params;
};

/* Takes a request, and responds to it now or later. caller is copied.
 *
 * err   If it is not TIDE_OK, the headers or parameters are invalid (see diag). The request is
 *       rejected. */
void tide__logs_write(struct tide_distributor *distributor, const struct tide__write_caller *caller,
                      const struct tide__logs_body *body, enum tide_err err,
                      const struct tide_diag *diag);

#endif
