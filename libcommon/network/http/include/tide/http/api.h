/* Conventions of the Prometheus HTTP API that handlers of several libraries share: the error
 * envelope, and the syntax of parameters. Source: Prometheus documentation, "HTTP API". */
#ifndef TIDE_HTTP_API_H
#define TIDE_HTTP_API_H

#include "tide/http/server.h"

/* Returns the HTTP status with which the API reports an error. */
int tide_http_api_status(enum tide_err err);
/* Responds with that status and {"status":"error",…}. If the message is empty, the text of the
 * error is sent. */
void tide_http_api_respond_error(struct tide_http_exchange *x, enum tide_err err,
                                 const char *message);
/* Implements tide_http_options.error_body with the same envelope. */
void tide_http_api_error_body(int status, const char *message, struct tide_buf *out,
                              const char **content_type);

/* Parses a boolean as Go's strconv.ParseBool does. Returns false if the text is not a boolean. */
bool tide_http_api_parse_bool(struct tide_slice text, bool *out);
/* Reads such a parameter. Leaves *out unchanged if it is absent or empty. Errors with diag:
 * TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide_http_api_param_bool(const struct tide_http_exchange *x,
                                                         const char *name, bool *out,
                                                         struct tide_diag *diag);
/* Reads a non-negative integer, or 0 if the parameter is absent or empty. Errors: the same. */
TIDE_CHECK_RESULT enum tide_err tide_http_api_param_limit(const struct tide_http_exchange *x,
                                                          const char *name, uint64_t *out,
                                                          struct tide_diag *diag);

#endif
