/* Between proxy.c and the transport, which is gRPC or that of tests/sim/cluster. */
#ifndef TIDE_RPC_PROXY_PRIVATE_H
#define TIDE_RPC_PROXY_PRIVATE_H

#include "tide/rpc/proxy.h"

#define TIDE__RPC_PROXY_METHOD "/tide.Proxy/Forward"
/* The metadata of a call to a proxy: the node and the method, as in "3/tide.Push/Stream". */
#define TIDE__RPC_TARGET_KEY "tide-target"
#define TIDE__RPC_TARGET_BYTES 128
/* The metadata of a call from a proxy: tide__rpc_caller_names() of the original call. */
#define TIDE__RPC_CALLER_KEY "tide-caller-bin"

struct tide__rpc_proxy_request {
    const struct tide_rpc_call *call;
    tide_rpc_resolver resolve;
    void *context;
};
/* Implements tide_rpc_streaming.open. It borrows such a request. */
void *tide__rpc_proxy_open(void *request, struct tide_rpc_stream *stream,
                           const struct tide_rpc_stream_handler **out);

/* ---- Provided by the transport ---- */

/* Returns a value of the call's metadata, which is empty if there is none. */
struct tide_slice tide__rpc_header(const struct tide_rpc_call *call, const char *key);
/* Appends the names in the caller's certificate, each followed by a NUL. */
void tide__rpc_caller_names(const struct tide_rpc_call *call, struct tide_buf *out);

/* Makes a new channel send all calls through a proxy. */
void tide__rpc_channel_set_proxy(struct tide_rpc_channel *channel, struct tide_rpc_channel *proxy,
                                 uint32_t node);
bool tide__rpc_channel_is_proxied(const struct tide_rpc_channel *channel);

/* Does the same as tide_rpc_stream_open(), on behalf of a caller with these names, if any. */
TIDE_CHECK_RESULT enum tide_err
tide__rpc_stream_open_for(struct tide_slice caller, struct tide_rpc_channel *channel,
                          const char *method, int64_t timeout_ms,
                          const struct tide_rpc_stream_handler *handler, void *context,
                          struct tide_buf *first, bool last, struct tide_rpc_stream **out);

#endif
