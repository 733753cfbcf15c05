#include "systemd.h"

#include "tide/base/log.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

void systemd_notify(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const size_t len = path == NULL ? 0 : strlen(path), state_len = strlen(state);
    ssize_t sent = -1;
    int fd;

    if (len == 0)
        return;
    errno = ENAMETOOLONG;
    if (len < sizeof(address.sun_path)) {
        memcpy(address.sun_path, path, len);
        if (path[0] == '@') /* An abstract address begins with a NUL. */
            address.sun_path[0] = '\0';
        fd = socket(AF_UNIX, SOCK_DGRAM, 0);
        if (fd >= 0) {
            sent = sendto(fd, state, state_len, MSG_NOSIGNAL, (const struct sockaddr *)&address,
                          (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len));
            close(fd);
        }
    }
    if (sent != (ssize_t)state_len)
        tide_log(TIDE_LOG_WARN, "tidemark", "cannot notify the service manager",
                 "socket=%s state=%s reason=%s", path, state, strerror(errno));
}
