#ifndef TIDE_BACKUP_SCRUB_PRIVATE_H
#define TIDE_BACKUP_SCRUB_PRIVATE_H

#include "tide/backup/backup.h"
#include "tide/base/map.h"
#include "tide/mover/mover.h"
#include "tide/signal/block_name.h"

struct scrub_result {
    struct tide_map damaged;       /* Names of objects. The nodes are freed by tide_mem_free(). */
    uint64_t verified;             /* How many copies were read. */
    struct tide_block_name cursor; /* For Backup.scrub_cursor. */
};

/* Gets the name that a block had before any split or move to the cold store, so that the repository
 * has it once. Returns whether that is another name. */
bool tide__backup_repository_name(struct tide_slice name, struct tide_block_name *out);

/* Verifies copies that the repository already has of the blocks in a store's listing. *out must be
 * zeroed, and its map cleared also after an error. Errors with diag: those of the repository. */
TIDE_CHECK_RESULT enum tide_err tide__backup_scrub(const struct tide_backup_options *options,
                                                   struct tide_mover *mover,
                                                   const struct Backup__Backup *listing,
                                                   struct scrub_result *out,
                                                   struct tide_diag *diag);

#endif
