/* The HTTP endpoints that list and forget lost blocks: docs/storage.md, "Lost blocks". */
#ifndef TIDE_ADMIN_LOST_BLOCKS_H
#define TIDE_ADMIN_LOST_BLOCKS_H

#include "tide/http/server.h"
#include "tide/object/object.h"
#include "tide/shardrpc/client.h"

/* Both are borrowed. */
struct tide_lost_blocks {
    const struct tide_shard_client *client;
    struct tide_objects *objects;
};

#define TIDE_LOST_BLOCKS_ROUTES_MAX 2
/* Writes the routes, which borrow `api`, and returns their number. */
size_t tide_lost_blocks_routes(struct tide_lost_blocks *api,
                               struct tide_http_route routes[TIDE_LOST_BLOCKS_ROUTES_MAX]);

#endif
