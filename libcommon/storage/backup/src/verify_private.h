#ifndef TIDE_BACKUP_VERIFY_PRIVATE_H
#define TIDE_BACKUP_VERIFY_PRIVATE_H

#include "tide/backup/backup.h"
#include "tide/mover/mover.h"

/* Gets the block operations of a signal. Errors with diag: TIDE_ERR_UNSUPPORTED. */
TIDE_CHECK_RESULT enum tide_err tide__backup_block_ops(const struct tide_signals *signals,
                                                       enum tide_signal_id signal,
                                                       const struct tide_block_ops **out,
                                                       struct tide_diag *diag);
/* Returns a mover for the repository of the options, which it borrows. */
struct tide_mover tide__backup_mover(const struct tide_backup_options *options);
/* Returns whether an error of tide_mover_verify() is the fault of the copy. Other errors, such as
 * those of the network, say nothing about it. */
bool tide__backup_is_damage(enum tide_err err);

#endif
