/* What is particular to a request with logs (bulk/bulk_request_private.h). */
#ifndef TIDE_DISTRIBUTOR_LOGS_LOG_REQUEST_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_LOG_REQUEST_PRIVATE_H

#include "bulk/bulk_request_private.h"
#include "decoders_private.h"

/* The parameters are borrowed only during tide__bulk_write(). */
struct tide__logs_body {
    struct tide__bulk_body base;
    tide__logs_decoder decode;
    struct tide__logs_params params;
};

extern const struct tide__bulk_signal tide__bulk_logs;

#endif
