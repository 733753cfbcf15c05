/* Collects the routes of a server from the tables of its parts.
 *
 * A part has a table with one row for each of its routes, and adds it here. Nobody counts routes.
 * Write the rows without the names of their fields: then the compiler asks for each column.
 * scripts/openapi.py makes the reference from the routes of the running program, and fails for a
 * route without a description. */
#ifndef TIDE_HTTP_ROUTES_H
#define TIDE_HTTP_ROUTES_H

#include "tide/http/server.h"

/* A list for tide_http_options.routes. All zeros is an empty one. Threads: one at a time. */
struct tide_http_routes {
    bool has_grpc; /* The server has a port for gRPC. Otherwise gRPC methods are left out. */
    bool failed;   /* Memory ran out, so that routes are missing. Check it before using the list. */
    struct tide_http_route *list; /* The order is that in which they were added. */
    size_t count, capacity;
};

/* Appends copies of `count` rows. Their strings and contexts stay borrowed. */
void tide_http_routes_add(struct tide_http_routes *routes, const struct tide_http_route *rows,
                          size_t count);
/* Appends all rows of an array. */
#define TIDE_HTTP_ROUTES_ADD(routes, table)                                                        \
    tide_http_routes_add(routes, table, sizeof(table) / sizeof((table)[0]))
void tide_http_routes_deinit(struct tide_http_routes *routes);

#endif
