/* A server for tests, with a handler for each kind of exchange. */
#ifndef TIDE_HTTP_SUPPORT_SERVER_H
#define TIDE_HTTP_SUPPORT_SERVER_H

#include "support_client.h"
#include "tide/http/server.h"

#include <stdatomic.h>

static const struct tide_slice no_body = {NULL, 0};

extern struct tide_http_server *server; /* NULL: it does not run. */
extern uint16_t port;
extern struct client_answer answer; /* For the last response. Freed by server_teardown(). */

/* The server responds to /held only while `open` is set. The other members count what happens to
 * requests for /held and /stream. */
struct gate {
    atomic_int entered;
    atomic_int disconnected; /* Clients that have gone. */
    atomic_int open;
};
extern struct gate gate;

/* /stream sends `bytes` bytes in pieces of `piece`, with pauses of `pause` ms. With `cut`, the
 * response ends before it is complete. These are parameters of the request. The counters say how
 * often a write was canceled, how often it took too long, and how many responses have ended. */
extern atomic_int stream_canceled, stream_late, stream_done;
extern _Atomic bool stream_stop; /* Set by tests to end all writes. */
/* Returns byte i of what /stream sends. */
uint8_t pattern_at(size_t i);

struct tide_http_options server_options(void);
void server_begin(const struct tide_http_options *options);
/* For cmocka. */
int server_setup(void **state);
int server_teardown(void **state);

void sleep_ms(int ms);
/* Waits up to 50 s for a counter to reach a value. */
bool reaches(atomic_int *counter, int value);
/* Returns the value of a metric of the process, or -1 if there is none. */
double metric(const char *name);
/* Waits for a metric to reach a value, like reaches(). */
bool metric_reaches(const char *name, double value);
void expect_body(const char *expected);
/* Checks that the server still serves, once what was sent before has left its queue. */
void expect_alive(void);

/* Begins a POST request, and sends all but the last byte of its body. Returns the connection. */
int send_half(const char *path, const char *headers, size_t bytes);
/* Sends the last byte. Returns the status of the response. */
int end_half(int fd);

/* A handler that responds with 204. */
void server_no_content(void *context, struct tide_http_exchange *x);

#endif
