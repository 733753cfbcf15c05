/* What json_to_protobuf.c, json_repair.c and the reader of data points share. */
#ifndef TIDE_DISTRIBUTOR_OTLP_JSON_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_JSON_PRIVATE_H

#include "tide/base/slice.h"

/* The only field of a data point whose JSON has an invalid value. It holds the reason, as text. No
 * message can declare this number: protobuf reserves it for implementations. */
#define TIDE__OTLP_FIELD_ERROR 19000u

/* Appends a JSON text in which numbers that may be out of range, NaN and Infinity are strings, and
 * U+FFFD replaces invalid UTF-8 and each unpaired surrogate. It is about twice as long at most.
 * Other errors stay. Check tide_buf_ok() afterwards. */
void tide__otlp_json_repair(struct tide_slice json, struct tide_buf *out);

#endif
