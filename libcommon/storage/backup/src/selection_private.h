#ifndef TIDE_BACKUP_SELECTION_PRIVATE_H
#define TIDE_BACKUP_SELECTION_PRIVATE_H

#include "tide/backup/backup.h"

/* Tombstones that together hide all that a selection does not include. They have no tenant, signal
 * and shard: the caller sets those in its copies. */
struct complement {
    struct tide_tombstone *tombstones;
    size_t count;
};

/* Creates them in arena. selection may be NULL. Call tide__backup_complement_deinit() also after an
 * error, before the arena is freed. Errors with diag: those of tide_matcher_init(). */
TIDE_CHECK_RESULT enum tide_err
tide__backup_complement_init(const struct tide_backup_selection *selection,
                             struct tide_arena *arena, struct complement *out,
                             struct tide_diag *diag);
void tide__backup_complement_deinit(struct complement *complement);

/* Returns the selection of the options, or one that includes everything. */
struct tide_backup_selection tide__backup_selection(const struct tide_backup_options *options);

#endif
