/* One write request, of any protocol: it is admitted, staged and sent to the shards. The response
 * is sent when they have its samples on disk. */
#ifndef TIDE_DISTRIBUTOR_WRITE_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_WRITE_REQUEST_PRIVATE_H

#include "series/stage_private.h"
#include "tide/distributor/distributor.h"

/* The sender of a request. Slices are borrowed until the response. */
struct tide__write_caller {
    void *context;
    /* Sends the response. Takes over the content of body. */
    void (*respond)(void *context, int status, const char *content_type, struct tide_buf *body);
    /* Takes the token of the write before a successful response (tide/signal/consistency.h). NULL:
     * the sender has no use for it. */
    void (*token)(void *context, const char *token);
    struct tide_slice address; /* For the log. */
    struct tide_slice agent;
    struct tide_slice traceparent; /* The header; may be empty. */
};
/* The header of an HTTP response that has the token. */
#define TIDE__TOKEN_HEADER "X-Tidemark-Token"
/* Returns the sender of an HTTP request, which is the context of its functions. */
struct tide__write_caller tide__http_caller(struct tide_http_exchange *x);
/* Returns TIDE_ERR_INVALID with diag if the request has the parameter extra_label. For protocols
 * whose series cannot get that label. */
TIDE_CHECK_RESULT enum tide_err tide__reject_extra_label(const struct tide_http_exchange *x,
                                                         struct tide_diag *diag);

/* Takes a request, and responds to it now or later. caller and body are copied.
 *
 * err   If it is not TIDE_OK, the headers or parameters are invalid (see diag). The request is
 *       rejected. */
void tide__write(struct tide_distributor *distributor, const struct tide__write_caller *caller,
                 const struct tide__write_body *body, enum tide_err err,
                 const struct tide_diag *diag);

#endif
