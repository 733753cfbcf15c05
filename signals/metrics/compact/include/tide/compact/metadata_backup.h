/* Metric metadata, and the exemplars that are in memory, in backups. A backup keeps them as pushes
 * without samples. */
#ifndef TIDE_COMPACT_METADATA_BACKUP_H
#define TIDE_COMPACT_METADATA_BACKUP_H

#include "tide/model/push.h"
#include "tide/model/source.h"

struct tide_metadata_store {
    const struct tide_source *source;
    const struct tide_push_sink *sink;
    uint64_t identity_seed;
};

/* Appends a backup.Backup with the pushes of a tenant. Errors with diag: those of the source. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_backup(const struct tide_metadata_store *store,
                                                     struct tide_slice tenant, struct tide_buf *out,
                                                     struct tide_diag *diag);
/* Writes the content of such a push, or of one with the state of series, to a tenant, and waits
 * until it is stored. The tenant's existing metadata, newer exemplars and newer sums stay. Errors
 * with diag: TIDE_ERR_INVALID if it is not such a push; those of the source and of the sink. */
TIDE_CHECK_RESULT enum tide_err tide_metadata_restore(const struct tide_metadata_store *store,
                                                      struct tide_slice tenant,
                                                      struct tide_slice bytes,
                                                      struct tide_diag *diag);

#endif
