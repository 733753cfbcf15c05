/* The APIs for deleting log lines and spans: "Deleting lines" in docs/logs/storage.md, and
 * "Deleting spans" in docs/traces/storage.md. */
#ifndef TIDE_ADMIN_DELETION_H
#define TIDE_ADMIN_DELETION_H

#include "tide/admin/admin.h"
#include "tide/http/server.h"

/* Returns the route of /loki/api/v1/delete, which borrows admin. */
struct tide_http_route tide_log_deletion_route(struct tide_admin *admin);
/* Does the same for /api/v1/admin/traces/delete. */
struct tide_http_route tide_trace_deletion_route(struct tide_admin *admin);

#endif
