#include "home_private.h"

#include "tide/maintenance/client.h"
#include "tide/maintenance/service.h"

#define LEADER_MS 10000

enum tide_err tide_shard_call(const struct tide_shard_client *client, const Shard__Request *request,
                              int64_t deadline_ms, struct tide_arena *arena, Shard__Response **out,
                              struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    enum tide_err err;

    if (client->ingester == NULL)
        return tide_shard_call_leader(client->view, request, LEADER_MS, deadline_ms, arena, out,
                                      diag);
    err = tide_shard_handle(client->ingester, request, &bytes, diag);
    if (err == TIDE_OK && out != NULL)
        *out = tide_proto_read(&shard__response__descriptor, tide_buf_view(&bytes), arena, &err);
    tide_buf_deinit(&bytes);
    return err;
}
