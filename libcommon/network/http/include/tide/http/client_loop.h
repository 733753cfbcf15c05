/* Many HTTP requests at once on one thread, with libcurl's multi interface. Those to one URL
 * reuse their connections, one at a time. A request that hangs costs only its socket. Threads: one,
 * except for wake. */
#ifndef TIDE_HTTP_CLIENT_LOOP_H
#define TIDE_HTTP_CLIENT_LOOP_H

#include "tide/http/client.h"

struct tide_http_client_loop;

/* Receives the result of a request, with the errors of tide_http_client_do(). context is that of
 * the request. client is for tide_http_client_header(). All are borrowed during the call. */
typedef void (*tide_http_client_done)(void *context, enum tide_err err,
                                      const struct tide_diag *diag, int status,
                                      struct tide_http_client *client);

/* Errors: TIDE_ERR_NO_MEMORY, also if there are no file descriptors. */
TIDE_CHECK_RESULT enum tide_err tide_http_client_loop_new(tide_http_client_done done,
                                                          struct tide_http_client_loop **out);
/* Does the same for requests that all go to one server. Any of them may reuse any connection, so
 * there are no more connections than requests at a time. */
TIDE_CHECK_RESULT enum tide_err
tide_http_client_loop_new_for_server(tide_http_client_done done,
                                     struct tide_http_client_loop **out);
/* Ends the requests that are running with TIDE_ERR_CANCELED. NULL is allowed. */
void tide_http_client_loop_free(struct tide_http_client_loop *loop);

/* Begins a request, which is not retried. The structure is copied; what it points to is borrowed
 * until `done` is called, which happens once, and perhaps before this returns. */
void tide_http_client_loop_start(struct tide_http_client_loop *loop,
                                 const struct tide_http_client_request *request);
/* Waits at most wait_ms for events, and handles them. */
void tide_http_client_loop_run(struct tide_http_client_loop *loop, int64_t wait_ms);
/* Ends the present wait, or the next one. Threads: any. */
void tide_http_client_loop_wake(struct tide_http_client_loop *loop);

#endif
