/* Requests to the HTTP API of a store: its metrics, and PromQL queries. */
#ifndef TIDE_COMMAND_API_H
#define TIDE_COMMAND_API_H

#include "tide/command/client.h"

/* One thread at a time. */
struct tide_api {
    struct tide_client *client;
    const char *prefix; /* Prefix of the paths of the query API: "" or "/prometheus". */
    struct tide_buf request;
    struct tide_buf answer; /* Ends with a NUL that does not count. */
    bool is_browsing;       /* Tidemark does not count the queries as a use of their metrics. */
};

/* options, prefix: borrowed. Errors: those of tide_client_new(). */
TIDE_CHECK_RESULT enum tide_err tide_api_open(const struct tide_client_options *options,
                                              const char *prefix, struct tide_api *out,
                                              struct tide_diag *diag);
void tide_api_close(struct tide_api *api); /* Also after a failed tide_api_open(), or if zeroed. */

/* Gets the body at a path into api->answer. Errors, with diag: those of tide_client_get();
 * TIDE_ERR_NOT_FOUND for any status other than 2xx. */
TIDE_CHECK_RESULT enum tide_err tide_api_get(struct tide_api *api, const char *path,
                                             struct tide_diag *diag);

/* Sends a POST request without a body, and gets the response into api->answer. Errors, with diag:
 * those of tide_client_post(); TIDE_ERR_EXECUTION for any status other than 2xx. */
TIDE_CHECK_RESULT enum tide_err tide_api_post(struct tide_api *api, const char *path,
                                              struct tide_diag *diag);

/* A range of time in seconds. If step_s is 0, an instant query at end_s is sent. */
struct tide_api_range {
    double start_s, end_s, step_s;
};
/* Sends a query. Its result stays in api->answer as text. The results cache is bypassed if
 * `fresh` is set. Errors, with diag: those of tide_client_post(); TIDE_ERR_EXECUTION for any status
 * other than 2xx. */
TIDE_CHECK_RESULT enum tide_err tide_api_query(struct tide_api *api, const char *query,
                                               const struct tide_api_range *range, bool fresh,
                                               struct tide_diag *diag);
/* Returns the value of the only series in the response to an instant query; NAN if there is
 * none. */
double tide_api_value(const struct tide_api *api);
/* Returns whether the response to a query has no series. */
bool tide_api_is_empty(const struct tide_api *api);
/* Returns the value of a metric without labels in a page of metrics; NAN if it is not there. */
double tide_api_metric(const struct tide_api *api, const char *name);

#endif
