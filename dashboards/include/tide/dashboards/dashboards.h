/* Dashboards in Grafana's JSON, from a directory or uploaded, and their HTTP API. The library has
 * no state of its own. Threads: any. */
#ifndef TIDE_DASHBOARDS_DASHBOARDS_H
#define TIDE_DASHBOARDS_DASHBOARDS_H

#include "tide/http/routes.h"
#include "tide/signal/kv.h"

/* The keys of uploaded dashboards begin with this, followed by "TENANT/". */
#define TIDE_DASHBOARDS_KEYS "{dashboards}/"
/* The size of one dashboard's JSON. Large public dashboards have 0.5 MiB. */
#define TIDE_DASHBOARD_BYTES_MAX ((size_t)4 << 20)

/* All members are borrowed. */
struct tide_dashboards {
    const struct tide_kv *kv; /* Has the uploaded dashboards. */
    /* The same store for reading. If it succeeds with a text in diag, the result may be stale. */
    const struct tide_kv *stale_kv;
    const char *directory;        /* Has a dashboard in each *.json file. NULL: there is none. */
    const char *directory_tenant; /* The tenant that sees the dashboards of the directory. */
};

/* Adds the routes, which borrow `dashboards`. */
void tide_dashboards_routes(struct tide_dashboards *dashboards, struct tide_http_routes *routes);

/* Checks all dashboards of a directory. Errors with diag, which names the first bad file:
 * TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_dashboards_check_directory(const char *directory,
                                                                struct tide_diag *diag);

#endif
