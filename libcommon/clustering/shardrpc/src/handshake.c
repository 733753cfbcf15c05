#include "handshake_private.h"

#include "push.pb-c.h"

#include "tide/base/hex.h"
#include "tide/proto/proto.h"

bool tide__hello_write(struct tide_cluster_view *view, uint32_t from, uint32_t to,
                       struct tide_buf *out)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    Push__Hello hello = PUSH__HELLO__INIT;

    if (map == NULL)
        return false;
    hello.cluster_id =
        tide_proto_bytes((struct tide_slice){map->cluster_id, sizeof(map->cluster_id)});
    hello.from = from;
    hello.to = to;
    hello.places = true; /* Only servers of pushes look at it. */
    tide_proto_write(&hello, out);
    tide_cluster_view_release(view, map);
    return true;
}

static enum tide_err check_cluster(const struct tide_cluster_map *map, struct tide_slice id,
                                   struct tide_diag *diag)
{
    char theirs[2 * sizeof(map->cluster_id) + 1], ours[sizeof(theirs)];

    if (id.len != sizeof(map->cluster_id))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the handshake has no cluster id");
    if (memcmp(id.ptr, map->cluster_id, id.len) == 0)
        return TIDE_OK;
    tide_hex_encode(id.ptr, id.len, theirs);
    tide_hex_encode(map->cluster_id, id.len, ours);
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "the sender belongs to cluster %s, and this node to %s", theirs, ours);
}

enum tide_err tide__hello_read(struct tide_cluster_view *view, struct tide_slice bytes,
                               struct tide__hello *out, struct tide_diag *diag)
{
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    struct tide_arena *arena;
    enum tide_err err;
    const Push__Hello *hello = tide_proto_read_new(&push__hello__descriptor, bytes, &arena, &err);

    if (hello == NULL)
        tide_diag_set(diag, "failed to decode the handshake: %s", tide_err_text(err));
    else if (map == NULL)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "this node has no cluster map yet");
    else
        err = check_cluster(map, tide_proto_slice(hello->cluster_id), diag);
    if (hello != NULL && err == TIDE_OK)
        *out = (struct tide__hello){hello->from, hello->to, hello->places};
    tide_arena_free(arena);
    if (map != NULL)
        tide_cluster_view_release(view, map);
    return err;
}
