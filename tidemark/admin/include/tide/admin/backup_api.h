/* The HTTP endpoints through which `tidemark backup` reads a store, and `tidemark restore` adds to
 * it: docs/reference/api.md, "Backups". */
#ifndef TIDE_ADMIN_BACKUP_API_H
#define TIDE_ADMIN_BACKUP_API_H

#include "tide/backup/store.h"
#include "tide/compact/metadata_backup.h"
#include "tide/http/routes.h"

struct tide_backup_api_options {
    struct tide_backup_store_options store;
    const struct tide_kv *kv;
    struct tide_slice rules;           /* The key prefix of rule groups that clients manage. */
    struct tide_slice rule_states;     /* The key prefix of the states of rule groups. */
    struct tide_slice leases;          /* That of the leases of restores, for which rules wait. */
    struct tide_slice dashboards;      /* The key prefix of uploaded dashboards. */
    const struct tide_source *source;  /* Provides metric metadata and exemplars. */
    const struct tide_push_sink *sink; /* Receives them on restore. */
};

struct tide_backup_api;
/* Everything in options is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_backup_api_new(const struct tide_backup_api_options *options,
                                                    struct tide_backup_api **out);
void tide_backup_api_free(struct tide_backup_api *api); /* NULL is allowed. */

/* Returns what the endpoints serve, for backups within this process. It lives as long as api, and
 * has all functions but `add`. */
const struct tide_backup_store *tide_backup_api_store(const struct tide_backup_api *api);

/* Adds the routes, which borrow api. */
void tide_backup_api_routes(struct tide_backup_api *api, struct tide_http_routes *routes);

#endif
