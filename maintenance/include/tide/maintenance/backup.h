/* The calls by which `tidemark backup` reads what a process or a cluster has, and by which
 * `tidemark restore` adds to it: docs/api.md, "Backups". */
#ifndef TIDE_MAINTENANCE_BACKUP_H
#define TIDE_MAINTENANCE_BACKUP_H

#include "tide/http/server.h"
#include "tide/maintenance/documents.h"
#include "tide/model/push.h"
#include "tide/model/source.h"
#include "tide/object/object.h"

/* Most bytes that one call returns of a block. */
#define TIDE_BACKUP_PIECE_BYTES ((uint64_t)16 << 20)
/* Size of the largest block that can be added. */
#define TIDE_BACKUP_ADDED_BYTES_MAX ((size_t)32 << 20)

struct tide_backup_options {
    const struct tide_shard_client *client;
    const struct tide_kv *documents;
    struct tide_slice rules;           /* How the keys of documents with rules of clients begin. */
    struct tide_slice rule_states;     /* The same for the states of groups of rules. */
    const struct tide_source *source;  /* Has metadata and exemplars. */
    const struct tide_push_sink *sink; /* Gets them back. */
    struct tide_objects *objects;
    uint64_t identity_seed;
    uint32_t shard_count;
    const char *data_dir; /* Holds the file of a block that is being added. */
};

struct tide_backup;
/* Everything in options is borrowed until free. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_backup_new(const struct tide_backup_options *options,
                                                struct tide_backup **out);
void tide_backup_free(struct tide_backup *backup); /* NULL is allowed. */

#define TIDE_BACKUP_ROUTES_MAX 6
/* Writes the routes, and returns their number. */
size_t tide_backup_routes(struct tide_backup *backup,
                          struct tide_http_route routes[TIDE_BACKUP_ROUTES_MAX]);

#endif
