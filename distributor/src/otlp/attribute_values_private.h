/* Values of attributes as text. */
#ifndef TIDE_DISTRIBUTOR_OTLP_ATTRIBUTE_VALUES_PRIVATE_H
#define TIDE_DISTRIBUTOR_OTLP_ATTRIBUTE_VALUES_PRIVATE_H

#include "tide/codec/protobuf.h"

/* Gets the text of an AnyValue record. Strings are borrowed, other texts are in arena. Lists and
 * maps become JSON with sorted keys, and bytes become base64, as Prometheus writes them. Errors:
 * TIDE_ERR_INVALID, the value is malformed or longer than bytes_max, as *why says;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__otlp_value(struct tide_slice record, size_t bytes_max,
                                                 struct tide_arena *arena, struct tide_slice *out,
                                                 const char **why);

#endif
