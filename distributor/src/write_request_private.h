/* One write request with samples, of any protocol: it is admitted, staged and sent to the shards.
 * The response is sent when they have its samples on disk. */
#ifndef TIDE_DISTRIBUTOR_WRITE_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_WRITE_REQUEST_PRIVATE_H

#include "request_private.h"
#include "series/stage_private.h"

/* Gets the next parameter extra_label, which is NAME=VALUE. Set *at to 0 for the first. Returns
 * TIDE_END after the last. Errors with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide__next_extra_label(const struct tide_http_exchange *x,
                                                       size_t *at, struct tide_label *out,
                                                       struct tide_diag *diag);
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

/* The handlers of metrics/routes.c; context is the distributor. Threads: any number at once. */
void tide__handle_remote_write(void *context, struct tide_http_exchange *x);
void tide__handle_otlp(void *context, struct tide_http_exchange *x);
void tide__handle_otlp_grpc(void *context, struct tide_http_exchange *x);
void tide__handle_import(void *context, struct tide_http_exchange *x);
void tide__handle_pushgateway(void *context, struct tide_http_exchange *x);
void tide__handle_influx(void *context, struct tide_http_exchange *x);

#endif
