#include "method_private.h"

#include "tide/base/assert.h"

void tide__rpc_live_begin(struct tide_rpc_server *server)
{
    pthread_mutex_lock(&server->lock);
    server->live++;
    pthread_mutex_unlock(&server->lock);
}

void tide__rpc_live_end(struct tide_rpc_server *server)
{
    pthread_mutex_lock(&server->lock);
    TIDE_ASSERT(server->live > 0);
    server->live--;
    pthread_cond_signal(&server->changed);
    pthread_mutex_unlock(&server->lock);
}

struct tide__rpc_method *tide__rpc_method_find(struct tide_rpc_server *server,
                                               struct tide_slice name)
{
    for (struct tide__rpc_method *m = server->methods; m != NULL; m = m->next)
        if (m->is_stream && m->streaming.tcp && tide_slice_eq(name, tide_slice_str(m->name)))
            return m;
    return NULL;
}

bool tide__rpc_method_begin(struct tide__rpc_method *method)
{
    tide__rpc_live_begin(method->server);
    if (tide__rpc_count_in(method))
        return true;
    tide__rpc_count_refused();
    tide__rpc_method_end(method);
    return false;
}

void tide__rpc_method_end(struct tide__rpc_method *method)
{
    tide__rpc_count_out(method);
    tide__rpc_live_end(method->server);
}
