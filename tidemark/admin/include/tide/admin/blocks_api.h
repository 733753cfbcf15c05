/* The routes below /api/v1/admin/blocks/: they list lost and unreferenced blocks, give them up, and
 * undelete or purge those with a deletion mark (docs/reference/api.md). */
#ifndef TIDE_ADMIN_BLOCKS_API_H
#define TIDE_ADMIN_BLOCKS_API_H

#include "tide/http/routes.h"
#include "tide/object/object.h"
#include "tide/shardrpc/client.h"

/* Both fields are borrowed. */
struct tide_blocks_api {
    const struct tide_shard_client *client;
    struct tide_objects *objects;
};

/* Adds the routes, which borrow api. */
void tide_blocks_api_routes(struct tide_blocks_api *api, struct tide_http_routes *routes);

#endif
