/* Calls and streams that reach their node through another one, the proxy, during a partial network
 * partition. They behave like direct ones, but never use the TCP transport. The node allows only
 * what the certificates of both the caller and the proxy allow.
 *
 * Source: TiKV's request forwarding. Threads: any. */
#ifndef TIDE_RPC_PROXY_H
#define TIDE_RPC_PROXY_H

#include "tide/rpc/link.h"

/* Returns the direct connection to a node, or NULL to refuse the call. It must not block. */
typedef struct tide_rpc_channel *(*tide_rpc_resolver)(void *context, uint32_t node);

/* Makes a server a proxy. Call it before tide_rpc_server_start(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_rpc_server_proxy(struct tide_rpc_server *server,
                                                      tide_rpc_resolver resolve, void *context);

/* Returns a channel to `node` that uses the connection of `proxy`, a direct one of these channels.
 * NULL: there is no memory. A server that is no proxy responds with TIDE_ERR_UNSUPPORTED. */
struct tide_rpc_channel *tide_rpc_channels_get_proxied(struct tide_rpc_channels *channels,
                                                       struct tide_rpc_channel *proxy,
                                                       uint32_t node);

#endif
