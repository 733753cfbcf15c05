/* Ports for servers that stop and start again. */
#ifndef TIDE_SUPPORT_PORT_H
#define TIDE_SUPPORT_PORT_H

#include "tide/base/assert.h"
#include "tide/base/random.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* Returns a free TCP port of 127.0.0.1, and reserves it among the tests until the process ends, as
 * free_port() of the system tests does. It is below the ephemeral range, so that neither an
 * outgoing connection nor a server on port 0 takes it while its own server is down. */
static inline uint16_t test_port_reserve(void)
{
    for (;;) {
        struct sockaddr_un name = {.sun_family = AF_UNIX};
        struct sockaddr_in address = {.sin_family = AF_INET};
        const int reservation = socket(AF_UNIX, SOCK_STREAM, 0);
        const int fd = socket(AF_INET, SOCK_STREAM, 0);
        uint16_t port;
        const enum tide_err err = tide_random_bytes(&port, sizeof(port), NULL);
        bool is_free;
        int len;

        TIDE_ASSERT(reservation >= 0 && fd >= 0 && err == TIDE_OK);
        port = (uint16_t)(16000 + port % 16000);
        address.sin_port = htons(port);
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        len = snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "tidemark-test-port-%u", port);
        is_free =
            bind(reservation, (struct sockaddr *)&name,
                 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + (size_t)len)) == 0 &&
            bind(fd, (struct sockaddr *)&address, sizeof(address)) == 0;
        close(fd);
        if (is_free)
            return port;
        close(reservation);
    }
}

#endif
