/* Metadata and exemplars in backups. Blocks have neither, so a backup keeps them as pushes without
 * samples. */
#ifndef TIDE_MAINTENANCE_BACKUP_PUSHES_PRIVATE_H
#define TIDE_MAINTENANCE_BACKUP_PUSHES_PRIVATE_H

#include "tide/maintenance/backup.h"

/* Appends a Backup with the pushes of a tenant. Errors with diag: those of the source. */
TIDE_CHECK_RESULT enum tide_err tide__backup_pushes_write(const struct tide_backup_options *options,
                                                          struct tide_slice tenant,
                                                          struct tide_buf *out,
                                                          struct tide_diag *diag);
/* Gives the content of such a push to a tenant, and waits until it is stored. Metadata that the
 * tenant has stays, and so do newer exemplars. Errors with diag: TIDE_ERR_INVALID, it is not such a
 * push; those of the source and of the sink. */
TIDE_CHECK_RESULT enum tide_err tide__backup_push_restore(const struct tide_backup_options *options,
                                                          struct tide_slice tenant,
                                                          struct tide_slice bytes,
                                                          struct tide_diag *diag);

#endif
