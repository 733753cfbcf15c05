#ifndef TIDE_BACKUP_VERIFY_PRIVATE_H
#define TIDE_BACKUP_VERIFY_PRIVATE_H

#include "tide/backup/backup.h"

/* Gets the block operations of a signal. Errors with diag: TIDE_ERR_UNSUPPORTED. */
TIDE_CHECK_RESULT enum tide_err tide__backup_block_ops(const struct tide_signals *signals,
                                                       enum tide_signal_id signal,
                                                       const struct tide_block_ops **out,
                                                       struct tide_diag *diag);
/* Reads a whole block, and checks that it matches the entry. Takes over file. Errors with diag,
 * which names the block: those of tide_block_ops.verify. */
TIDE_CHECK_RESULT enum tide_err tide__backup_verify_block(const struct tide_signals *signals,
                                                          struct tide_blob *file,
                                                          const struct tide_block_entry *entry,
                                                          struct tide_diag *diag);
/* Does the same with the object of the repository that has the entry's name. Errors: also those of
 * the object store. */
TIDE_CHECK_RESULT enum tide_err tide__backup_verify_copy(const struct tide_backup_options *options,
                                                         const struct tide_block_entry *entry,
                                                         struct tide_diag *diag);
/* Returns whether an error of that function is the fault of the copy. Other errors, such as those
 * of the network, say nothing about it. */
bool tide__backup_is_damage(enum tide_err err);

#endif
