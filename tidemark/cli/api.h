/* Requests to the HTTP API of a store: its metrics, and PromQL queries. */
#ifndef TIDEMARK_API_H
#define TIDEMARK_API_H

#include "http_client.h"

#include <jansson.h>

/* One thread at a time. */
struct api {
    struct http_client *client;
    const char *prefix; /* Prefix of the paths of the query API: "" or "/prometheus". */
    struct tide_buf request;
    struct tide_buf answer; /* Ends with a NUL that does not count. */
};

/* options, prefix: borrowed. Errors: those of http_client_new(). */
TIDE_CHECK_RESULT enum tide_err api_open(const struct http_client_options *options,
                                         const char *prefix, struct api *out,
                                         struct tide_diag *diag);
void api_close(struct api *api); /* Also after a failed api_open(), or if zeroed. */

/* Gets the body at a path into api->answer. Errors, with diag: those of http_client_get();
 * TIDE_ERR_NOT_FOUND for any status other than 2xx. */
TIDE_CHECK_RESULT enum tide_err api_get(struct api *api, const char *path, struct tide_diag *diag);

/* Sends a POST request without a body, and gets the response into api->answer. Errors, with diag:
 * those of http_client_post(); TIDE_ERR_EXECUTION for any status other than 2xx. */
TIDE_CHECK_RESULT enum tide_err api_post(struct api *api, const char *path, struct tide_diag *diag);

/* A range of time in seconds. If step_s is 0, an instant query at end_s is sent. */
struct api_range {
    double start_s, end_s, step_s;
};
/* Sends a query. Its result stays in api->answer as text. The results cache is bypassed if
 * `fresh` is set. Errors, with diag: those of http_client_post(); TIDE_ERR_EXECUTION for any status
 * other than 2xx. */
TIDE_CHECK_RESULT enum tide_err api_query(struct api *api, const char *query,
                                          const struct api_range *range, bool fresh,
                                          struct tide_diag *diag);
/* Returns the value of the only series in the response to an instant query; NAN if there is
 * none. */
double api_value(const struct api *api);
/* Returns whether the response to a query has no series. */
bool api_is_empty(const struct api *api);
/* Returns the value of a metric without labels in a page of metrics; NAN if it is not there. */
double api_metric(const struct api *api, const char *name);

#endif
