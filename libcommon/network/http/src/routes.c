#include "tide/http/routes.h"

#include "tide/base/mem.h"

#include <string.h>

void tide_http_routes_add(struct tide_http_routes *routes, const struct tide_http_route *rows,
                          size_t count)
{
    void *list = routes->list;

    if (tide_mem_grow(&list, &routes->capacity, routes->count + count, sizeof(*rows)) != TIDE_OK) {
        routes->failed = true;
        return;
    }
    routes->list = list;
    for (size_t i = 0; i < count; i++)
        if (routes->has_grpc || strcmp(rows[i].methods, TIDE_HTTP_GRPC) != 0)
            routes->list[routes->count++] = rows[i];
}

void tide_http_routes_deinit(struct tide_http_routes *routes)
{
    tide_mem_free(routes->list);
    *routes = (struct tide_http_routes){.list = NULL};
}
