/* A subscription is a response without an end: a series of JSON messages. A client that asks for a
 * WebSocket (RFC 6455) gets each as a text message. Any other gets each as a line of a chunked
 * response, with empty lines as heartbeats.
 *
 * The server calls the handler of the route again for each message, through the queue of its pool.
 * In between, no thread is held. A call comes only when the client has received the previous
 * message, so at most one is buffered. Before each call the client is authenticated and authorized
 * again. The subscription ends if that fails, if the server stops, or if the handler responds with
 * tide_http_respond(). The client then gets the text of the error: as the reason of the Close
 * frame, or as a last line {"error":"…"}. */
#ifndef TIDE_HTTP_SUBSCRIPTION_H
#define TIDE_HTTP_SUBSCRIPTION_H

#include "tide/http/server.h"

/* Accepts a request as a subscription. On TIDE_OK, the handler must call tide_http_publish() next.
 *
 * state       Not NULL. The server owns it on TIDE_OK.
 * free_state  Called once at the end, on an event loop, while the handler does not run.
 *
 * Errors, with diag: TIDE_ERR_INVALID, the handshake is malformed; TIDE_ERR_FORBIDDEN, a page of
 * another origin asks for a WebSocket; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_http_subscribe(struct tide_http_exchange *x, void *state,
                                                    void (*free_state)(void *state),
                                                    struct tide_diag *diag);
/* Returns the state, or NULL if the request has not been accepted yet. */
void *tide_http_subscription_state(const struct tide_http_exchange *x);
/* Sends a message without line breaks, or nothing if it is empty, and takes over its content. The
 * handler is called again after pause_ms. Until then the exchange must not be used. */
void tide_http_publish(struct tide_http_exchange *x, struct tide_buf *message, int64_t pause_ms);

#endif
