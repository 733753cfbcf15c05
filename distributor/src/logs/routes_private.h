/* The handlers of requests with logs. Their context is the distributor. Threads: any. */
#ifndef TIDE_DISTRIBUTOR_LOGS_ROUTES_PRIVATE_H
#define TIDE_DISTRIBUTOR_LOGS_ROUTES_PRIVATE_H

#include "log_request_private.h"

/* Takes a request with lines or documents, which its parameters describe. body has the protocol,
 * the decoder, and what the path says. */
void tide__logs_take_documents(void *context, struct tide_http_exchange *x,
                               struct tide__logs_body body);

/* Serves all paths of Elasticsearch, with and without the prefix /elasticsearch. */
void tide__handle_elasticsearch(void *context, struct tide_http_exchange *x);
/* Writes the headers and the body of an error as Elasticsearch does. Returns the content type. */
const char *tide__elasticsearch_error(struct tide_http_exchange *x, int status, const char *text,
                                      struct tide_buf *body);

#endif
