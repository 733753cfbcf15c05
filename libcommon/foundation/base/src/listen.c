#include "tide/base/listen.h"

#include "tide/base/ascii.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* Connections that the kernel queues until an event loop accepts them. With a short queue,
 * connections would be reset when a thousand clients reconnect at once. The kernel limits this to
 * net.core.somaxconn. */
#define BACKLOG 4096

/* Splits "HOST:PORT", and removes the brackets around an IPv6 address. */
static bool split(const char *address, char *host, size_t host_size, const char **port)
{
    const char *colon = strrchr(address, ':');
    size_t len;

    if (colon == NULL || colon[1] == '\0')
        return false;
    len = (size_t)(colon - address);
    if (len >= 2 && address[0] == '[' && address[len - 1] == ']') {
        address++;
        len -= 2;
    } else if (memchr(address, ':', len) != NULL) {
        return false;
    }
    if (len >= host_size)
        return false;
    memcpy(host, address, len);
    host[len] = '\0';
    *port = colon + 1;
    return true;
}

/* Returns a listening socket, or -1 with errno set. */
static int open_listener(const struct addrinfo *info)
{
    const bool is_stream = info->ai_socktype == SOCK_STREAM;
    int one = 1;
    int zero = 0;
    int error;
    int fd = socket(info->ai_family, info->ai_socktype, info->ai_protocol);

    if (fd < 0)
        return -1;
    if (is_stream) /* With UDP it would let two processes share the port. */
        setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
    if (info->ai_family == AF_INET6) /* Lets "[::]" and ":9009" accept IPv4 as well. */
        setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &zero, sizeof(zero));
    if (fcntl(fd, F_SETFD, FD_CLOEXEC) == 0 && fcntl(fd, F_SETFL, O_NONBLOCK) == 0 &&
        bind(fd, info->ai_addr, info->ai_addrlen) == 0 && (!is_stream || listen(fd, BACKLOG) == 0))
        return fd;
    error = errno;
    close(fd);
    errno = error;
    return -1;
}

static uint16_t port_of(int fd)
{
    struct sockaddr_storage address = {0};
    socklen_t len = sizeof(address);
    struct sockaddr_in in;
    struct sockaddr_in6 in6;

    if (getsockname(fd, (struct sockaddr *)&address, &len) != 0)
        return 0;
    if (address.ss_family == AF_INET6) {
        memcpy(&in6, &address, sizeof(in6));
        return ntohs(in6.sin6_port);
    }
    memcpy(&in, &address, sizeof(in));
    return ntohs(in.sin_port);
}

static enum tide_err listen_on(const char *address, int type, int *out, struct tide_diag *diag)
{
    struct addrinfo hints = {.ai_flags = AI_PASSIVE | AI_NUMERICSERV, .ai_socktype = type};
    struct addrinfo *found = NULL;
    char host[256];
    const char *service;
    int error = EADDRNOTAVAIL;
    int fd = -1;
    int failed;

    if (!split(address, host, sizeof(host), &service))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "listen address \"%s\" is not HOST:PORT, [IPV6]:PORT or :PORT",
                             address);
    failed = getaddrinfo(host[0] != '\0' ? host : NULL, service, &hints, &found);
    if (failed != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "listen address \"%s\": %s", address,
                             gai_strerror(failed));
    /* If the host has both kinds of addresses, tries IPv6 first, because it accepts both. */
    for (int pass = 0; pass < 2 && fd < 0; pass++)
        for (const struct addrinfo *at = found; at != NULL && fd < 0; at = at->ai_next) {
            if ((at->ai_family == AF_INET6) != (pass == 0))
                continue;
            fd = open_listener(at);
            if (fd < 0)
                error = errno;
            if (fd < 0 && error == EADDRINUSE)
                goto done;
        }

done:
    freeaddrinfo(found);
    if (fd < 0)
        return tide_diag_err(diag, error == EADDRINUSE ? TIDE_ERR_BUSY : TIDE_ERR_IO,
                             "cannot listen on %s: %s", address, strerror(error));
    *out = fd;
    return TIDE_OK;
}

enum tide_err tide_listen(const char *address, int *out, uint16_t *port, struct tide_diag *diag)
{
    const enum tide_err err = listen_on(address, SOCK_STREAM, out, diag);

    if (err == TIDE_OK)
        *port = port_of(*out);
    return err;
}

enum tide_err tide_listen_udp(const char *address, int *out, struct tide_diag *diag)
{
    return listen_on(address, SOCK_DGRAM, out, diag);
}

bool tide_host_is_loopback(struct tide_slice host)
{
    char text[INET6_ADDRSTRLEN];
    struct in_addr four;
    struct in6_addr six;

    if (host.len > 2 && host.ptr[0] == '[' && host.ptr[host.len - 1] == ']')
        host = (struct tide_slice){host.ptr + 1, host.len - 2};
    if (host.len == 0 || host.len >= sizeof(text))
        return false;
    memcpy(text, host.ptr, host.len);
    text[host.len] = '\0';
    if (inet_pton(AF_INET, text, &four) == 1)
        return ntohl(four.s_addr) >> 24 == 127;
    if (inet_pton(AF_INET6, text, &six) == 1)
        return IN6_IS_ADDR_LOOPBACK(&six);
    return tide_equal_fold(host, TIDE_SLICE("localhost"));
}

bool tide_address_is_loopback(const char *address)
{
    char host[256];
    const char *port;

    return split(address, host, sizeof(host), &port) && tide_host_is_loopback(tide_slice_str(host));
}
