/* Listening sockets. */
#ifndef TIDE_BASE_LISTEN_H
#define TIDE_BASE_LISTEN_H

#include "tide/base/err.h"
#include "tide/base/slice.h"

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

/* Returns whether a host means this machine whatever name servers say: it is `localhost`, or an
 * address of the loopback. That of IPv6 may have brackets. */
bool tide_host_is_loopback(struct tide_slice host);
/* Returns whether only this machine can reach a listener on HOST:PORT. */
bool tide_address_is_loopback(const char *address);

#endif
