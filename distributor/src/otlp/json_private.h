/* What json_to_protobuf.c and the readers of data points, log records and spans share. */
#ifndef TIDE_DISTRIBUTOR_OTLP_JSON_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_JSON_PRIVATE_H

#include "tide/codec/json_reader.h"
#include "tide/distributor/otlp.h"

/* The only field of a data point, log record or span whose JSON has an invalid value. It holds the
 * reason, as text. No message can declare this number: protobuf reserves it for implementations. */
#define TIDE__OTLP_FIELD_ERROR 19000u

/* These do for logs and traces what tide_otlp_from_json() does for metrics, but keep invalid UTF-8.
 */
TIDE_CHECK_RESULT enum tide_err tide__otlp_logs_from_json(struct tide_json_reader *reader,
                                                          struct tide_slice json,
                                                          struct tide_buf *out,
                                                          struct tide_otlp_ignored *ignored,
                                                          struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide__otlp_traces_from_json(struct tide_json_reader *reader,
                                                            struct tide_slice json,
                                                            struct tide_buf *out,
                                                            struct tide_diag *diag);

#endif
