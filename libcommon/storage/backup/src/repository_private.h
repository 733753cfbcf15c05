#ifndef TIDE_BACKUP_REPOSITORY_PRIVATE_H
#define TIDE_BACKUP_REPOSITORY_PRIVATE_H

#include "tide/backup/repository.h"

/* Each running backup has an object in this folder: a shared lock against the deletion of blocks.
 */
#define TIDE__LOCKS_PREFIX "backups/running/"

/* ---- legacy/backup_object.c: the backups below format level 8 ---- */

/* Returns whether an object is such a backup, and then gets its time from its name, or 0. */
bool tide__legacy_parse_name(const char *name, uint64_t *time_ms);
/* Errors: TIDE_ERR_CORRUPT; TIDE_ERR_NEWER; those of the object store, with diag. */
TIDE_CHECK_RESULT enum tide_err tide__legacy_read(struct tide_objects *objects, const char *name,
                                                  struct tide_arena *arena,
                                                  struct Backup__Backup **out,
                                                  struct tide_diag *diag);

/* ---- snapshots.c ---- */

/* Reads the snapshots with an id, as tide_backup_read() describes it. */
TIDE_CHECK_RESULT enum tide_err
tide__snapshots_read(struct tide_objects *objects, struct tide_manifest_id id,
                     struct tide_arena *arena, struct Backup__Backup **out, struct tide_diag *diag);
/* Writes the snapshots of a backup. Errors: see tide_backup_write(). */
TIDE_CHECK_RESULT enum tide_err tide__snapshots_write(const struct tide_repository *repository,
                                                      const struct Backup__Backup *backup,
                                                      struct tide_manifest_id id,
                                                      struct tide_diag *diag);

#endif
