/* Reads the type and the compression of a body from the headers. Pure functions. */
#ifndef TIDE_DISTRIBUTOR_CONTENT_NEGOTIATION_PRIVATE_H
#define TIDE_DISTRIBUTOR_CONTENT_NEGOTIATION_PRIVATE_H

#include "tide/formats/write_request.h"

/* Gets the version that Content-Type names, or 1.0 if it is empty or names no message. Errors:
 * TIDE_ERR_MEDIA_TYPE. */
TIDE_CHECK_RESULT enum tide_err
tide__negotiate_type(struct tide_slice type, enum tide_write_version *out, struct tide_diag *diag);
/* Gets the compression that Content-Encoding names, or Snappy if it is empty. Errors:
 * TIDE_ERR_MEDIA_TYPE, also for a body that is compressed twice. */
TIDE_CHECK_RESULT enum tide_err tide__negotiate_remote_write_encoding(struct tide_slice encoding,
                                                                      enum tide_write_encoding *out,
                                                                      struct tide_diag *diag);
/* Does the same for all other protocols, where an empty header means no compression. It accepts
 * each compression of the OpenTelemetry Collector. */
TIDE_CHECK_RESULT enum tide_err tide__negotiate_encoding(struct tide_slice encoding,
                                                         enum tide_write_encoding *out,
                                                         struct tide_diag *diag);
/* Returns whether a Content-Type is this media type. Parameters such as a charset are ignored. */
bool tide__is_media_type(struct tide_slice type, const char *name);
/* Gets whether an OTLP body is JSON or protobuf. *is_json is always set. Errors:
 * TIDE_ERR_MEDIA_TYPE. */
TIDE_CHECK_RESULT enum tide_err tide__negotiate_otlp_type(struct tide_slice type, bool *is_json,
                                                          struct tide_diag *diag);

#endif
