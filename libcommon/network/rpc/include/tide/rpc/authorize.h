/* Who has made a call, and authorization within a method that serves several kinds of requests. */
#ifndef TIDE_RPC_AUTHORIZE_H
#define TIDE_RPC_AUTHORIZE_H

#include "tide/rpc/rpc.h"

/* Returns whether tide_rpc_options.admits allows the caller an operation, which it gets in place of
 * a method: "/tide.Service/Method/OPERATION". Refusals are logged. The call must not have been
 * replied to. Threads: any. */
bool tide_rpc_call_admits(const struct tide_rpc_call *call, const char *operation);

struct tide_rpc_caller {
    char address[46]; /* Its IP address. Empty if it has none. */
    char name[256];   /* The first name in its verified certificate, perhaps cut. Empty without. */
};
/* The call must not have been replied to. Threads: any. */
struct tide_rpc_caller tide_rpc_call_caller(const struct tide_rpc_call *call);

#endif
