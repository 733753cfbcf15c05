#ifndef TIDE_TIDEMARK_SYSTEMD_H
#define TIDE_TIDEMARK_SYSTEMD_H

/* Sends a state, such as "READY=1", to the service manager, as sd_notify(3) does. Does nothing if
 * the environment has no NOTIFY_SOCKET. An error is logged: the service manager then ends this
 * process after a while. */
void systemd_notify(const char *state);

#endif
