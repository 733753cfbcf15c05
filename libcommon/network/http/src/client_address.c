/* Formats the IP address of a client as text. */
#include "server_private.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <sys/socket.h>

void tide__http_address_text(const struct sockaddr *address, char out[INET6_ADDRSTRLEN])
{
    struct sockaddr_in in;
    struct sockaddr_in6 in6;

    out[0] = '\0';
    if (address->sa_family == AF_INET) {
        memcpy(&in, address, sizeof(in));
    } else if (address->sa_family == AF_INET6) {
        memcpy(&in6, address, sizeof(in6));
        if (!IN6_IS_ADDR_V4MAPPED(&in6.sin6_addr)) {
            (void)inet_ntop(AF_INET6, &in6.sin6_addr, out, INET6_ADDRSTRLEN);
            return;
        }
        memcpy(&in.sin_addr, &in6.sin6_addr.s6_addr[12], sizeof(in.sin_addr));
    } else {
        return;
    }
    (void)inet_ntop(AF_INET, &in.sin_addr, out, INET6_ADDRSTRLEN);
}
