/* What the commands query, logs and traces share: their options, requests and output. */
#ifndef TIDEMARK_QUERY_CLIENT_H
#define TIDEMARK_QUERY_CLIENT_H

#include "tide/command/client.h"
#include "tide/command/options.h"

#include <jansson.h>

#define QUERY_UNSET INT64_MIN
/* Limits a response, or one message of a live tail. */
#define QUERY_RESPONSE_BYTES_MAX ((size_t)1 << 30)

/* Times are in milliseconds, or QUERY_UNSET. */
struct query_options {
    struct tide_client_options client;
    int64_t since_ms, from_ms, to_ms;
};

/* Reads the shared options and at most eight of the command's own, like tide_options_read().
 * Errors, with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err query_options_read(const struct tide_options *own, int argc,
                                                   char **argv, int *rest_count,
                                                   struct query_options *out,
                                                   struct tide_diag *diag);
/* Gets the time range, by default the last hour. */
void query_range(const struct query_options *options, int64_t *start_ms, int64_t *end_ms);

/* Posts a form, or sends a GET request if form is NULL. If the response is JSON, the caller gets it
 * and releases it. The header Warning is printed on standard error. Errors, with diag: those of
 * tide_client_post(); TIDE_ERR_EXECUTION for a status other than 2xx; TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err query_request(const struct query_options *options, const char *path,
                                              const struct tide_buf *form, json_t **out,
                                              struct tide_diag *diag);

/* Returns the text of a string, or an empty one for any other value. */
struct tide_slice query_text(const json_t *string);
/* Appends an object of strings as {name="value", ...}. */
void query_add_labels(struct tide_buf *out, json_t *labels);
/* Prints a line and empties it. On a terminal, control characters are escaped, because stored text
 * is not trusted. Errors: TIDE_ERR_NO_MEMORY, the line is incomplete. */
TIDE_CHECK_RESULT enum tide_err query_print_line(struct tide_buf *line);
/* Prints a value as one line of JSON in ASCII. */
void query_print_json(const json_t *value);
/* Prints the strings of an array, which may be NULL, on standard error. */
void query_print_warnings(const json_t *texts);
/* Prints an error, also one of the standard output, and returns the exit code. */
int query_finish(const char *command, enum tide_err err, struct tide_diag *diag);

#endif
