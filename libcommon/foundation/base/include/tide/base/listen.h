/* Listening sockets. */
#ifndef TIDE_BASE_LISTEN_H
#define TIDE_BASE_LISTEN_H

#include "tide/base/err.h"

#include <stdint.h>

/* Creates a listening, non-blocking TCP socket for HOST:PORT, [IPV6]:PORT or :PORT. The caller
 * closes it. Port 0 chooses a free port; *port is the one in use. Errors with diag:
 * TIDE_ERR_INVALID, the address is invalid; TIDE_ERR_BUSY, the port is in use; TIDE_ERR_IO.
 * Threads: any.
 */
TIDE_CHECK_RESULT enum tide_err tide_listen(const char *address, int *out, uint16_t *port,
                                            struct tide_diag *diag);
/* Does the same for a UDP socket. */
TIDE_CHECK_RESULT enum tide_err tide_listen_udp(const char *address, int *out,
                                                struct tide_diag *diag);

#endif
