/* The manifests of a store that holds backups (docs/format/backup.md).
 *
 * A backup is one snapshot of each shard, all with the same id. That of shard 0 is written last, so
 * a backup counts if and only if it has that one. The upper half of the chain in the id says whose
 * data it has, and whether it lacks blocks. So the names alone tell a reader which manifests to
 * use. Threads: any. */
#ifndef TIDE_MANIFEST_BACKUPS_H
#define TIDE_MANIFEST_BACKUPS_H

#include "tide/manifest/manifest.h"

/* Returns the chain for a new backup of an installation. tenant is empty for a backup of all. */
uint64_t tide_manifest_backup_chain(uint64_t identity_seed, struct tide_slice tenant,
                                    bool is_incomplete, uint32_t random);
/* Returns whether the id is that of a backup of this installation and tenant. */
bool tide_manifest_is_backup_of(struct tide_manifest_id id, uint64_t identity_seed,
                                struct tide_slice tenant);

/* The backup that a reader serves, if its store holds backups. */
struct tide_backup_choice {
    /* The title of one, as `tidemark restore --list` shows it. NULL: the newest of all tenants that
     * lacks no block. */
    const char *title;
    /* The installation of the reader. NULL: it has none yet, and takes that of the backup. */
    const uint64_t *identity_seed;
    /* Without either, other installations or newer backups in the store are TIDE_ERR_INVALID. */
    bool must_be_certain;
};

/* Does what tide_manifests_list() does. But of a read-only store that holds backups, it lists only
 * the manifests of the chosen one. Further errors with diag: TIDE_ERR_NOT_FOUND, there is no such
 * backup, or it lacks the shard. */
TIDE_CHECK_RESULT enum tide_err
tide_manifests_list_chosen(struct tide_objects *store, struct tide_backup_choice choice,
                           uint32_t shard, struct tide_manifest_list *out, struct tide_diag *diag);

#endif
