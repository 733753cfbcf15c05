#include "tide/shardrpc/request_table.h"

#include "shard.pb-c.h"

/* The switch below has no default, so the compiler names each method that lacks a row. */
#pragma GCC diagnostic error "-Wswitch"

const struct tide_shard_method *tide_shard_method_find(int method)
{
    switch ((Shard__Request__Method)method) {
#define KIND(name, handler, scope, role, transport, waiting, audit)                                \
    case SHARD__REQUEST__METHOD__##name: {                                                         \
        static const struct tide_shard_method row = {TIDE_METHOD_##scope, TIDE_METHOD_##transport, \
                                                     TIDE_METHOD_##waiting, TIDE_METHOD_##audit};  \
        return &row;                                                                               \
    }
        TIDE_SHARD_REQUESTS(KIND)
#undef KIND
    case SHARD__REQUEST__METHOD__UNKNOWN:
    case _SHARD__REQUEST__METHOD_IS_INT_SIZE:
        break;
    }
    return NULL;
}
