/* The responses of OTLP, which have one form for all signals. Each function writes a body and
 * returns its content type. With the status 200, a text makes it a partial success; it is NULL if
 * nothing was rejected. Source: opentelemetry.io, "OTLP Specification 1.x". */
#ifndef TIDE_DISTRIBUTOR_OTLP_RESPONSE_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_RESPONSE_PRIVATE_H

#include "tide/base/slice.h"

const char *tide__otlp_respond_protobuf(int status, const char *text, uint64_t rejected,
                                        struct tide_buf *body);
/* rejected_name is the signal's key for the count, such as "rejectedDataPoints". */
const char *tide__otlp_respond_json(int status, const char *text, const char *rejected_name,
                                    uint64_t rejected, struct tide_buf *body);
/* For gRPC an error is a plain text. */
const char *tide__otlp_respond_grpc(int status, const char *text, uint64_t rejected,
                                    struct tide_buf *body);

#endif
