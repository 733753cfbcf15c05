/* Loki's API for deleting log lines: docs/logs/storage.md, "Deleting lines". */
#ifndef TIDE_ADMIN_LOG_DELETION_H
#define TIDE_ADMIN_LOG_DELETION_H

#include "tide/admin/admin.h"
#include "tide/http/server.h"

/* Returns the route of /loki/api/v1/delete, which borrows admin. */
struct tide_http_route tide_log_deletion_route(struct tide_admin *admin);

#endif
