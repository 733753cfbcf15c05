/* The services of the demo's shop, and its incident. Threads: one at a time. */
#ifndef TIDE_DEMO_SHOP_PRIVATE_H
#define TIDE_DEMO_SHOP_PRIVATE_H

#include "tide/loadgen/service_graph.h"

/* Room for the table in shop.c. */
#define SHOP_SERVICES_MAX 160u
#define SHOP_OPERATIONS_MAX 320u

/* Must not be moved, because the graph points into it. */
struct shop {
    struct tide_service_graph graph;
    uint32_t service_count, operation_count;
    const char *services[SHOP_SERVICES_MAX], *versions[SHOP_SERVICES_MAX];
    bool is_untraced[SHOP_SERVICES_MAX]; /* It has only metrics and logs. */
    struct tide_service_operation operations[SHOP_OPERATIONS_MAX];
    struct tide_service_operation *failing; /* NULL before the incident. */
};

/* Makes a healthy shop, with its names in the arena. Staging only gets checkouts. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__shop_init(struct shop *shop, bool is_staging,
                                                struct tide_arena *arena);
/* Releases a version of the payment service whose database calls are slow, and many of them fail.
 */
void tide__shop_begin_incident(struct shop *shop);

#endif
