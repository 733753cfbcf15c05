/* Shows, checks and repairs an object store without a server (docs/design/history.md). This is what
 * `tidemark store` does. Threads: one at a time. */
#ifndef TIDE_INGESTER_OFFLINE_H
#define TIDE_INGESTER_OFFLINE_H

#include "tide/object/object.h"
#include "tide/signal/signal.h"

#include <stdio.h>

/* What each command that gives up lost blocks tells the operator. */
#define TIDE_GIVEN_UP_BLOCKS_WARNING                                                               \
    "Restore the times of the blocks that are given up. If such a block was downsampled, its "     \
    "downsampled blocks stay, and queries read them in place of the restored samples.\n"

/* Everything is borrowed during the call. */
struct tide_offline_options {
    struct tide_objects_options store;
    struct tide_objects_options cold; /* See tide_store_is_cold(). A url of NULL: there is none. */
    /* The store is the folder of one ingester of a cluster, which has only a part of the blocks. */
    bool is_of_ingester;
    const char *backup_title; /* As in tide_ingester_options. */
    struct tide_signals signals;
    bool is_quick;      /* Listed blocks are judged by their sizes, and are not read. */
    bool reports_epoch; /* A takeover follows, so a repair names its epoch even if nothing changes.
                         */
    const char *temp_dir; /* A folder that nobody else uses. Only for changes. */
    FILE *out;            /* Gets the report, which is for people. */
};

/* All functions have these errors, with diag: TIDE_ERR_NOT_FOUND, the stores have no history;
 * TIDE_ERR_INVALID, they are not of the kind that the function is for;
 * TIDE_ERR_NEWER; TIDE_ERR_NO_MEMORY; those of the stores. */

/* Reports the writer, the newest data, the size and the retention. Reads only manifests. */
TIDE_CHECK_RESULT enum tide_err tide_offline_show(const struct tide_offline_options *options,
                                                  struct tide_diag *diag);
/* Reports each object that is missing, damaged or unreferenced, and sets *needs_repair. */
TIDE_CHECK_RESULT enum tide_err tide_offline_check(const struct tide_offline_options *options,
                                                   bool *needs_repair, struct tide_diag *diag);

/* The next two report what they would change, and set *has_changes. With `applies`, they then fence
 * the writer and make the changes. They delete nothing, and may be repeated after an error. */

/* Makes manifests that list all intact blocks, and no others. */
TIDE_CHECK_RESULT enum tide_err tide_offline_repair(const struct tide_offline_options *options,
                                                    bool applies, bool *has_changes,
                                                    struct tide_diag *diag);
/* Turns a place with backups into a store with the history of one of them. */
TIDE_CHECK_RESULT enum tide_err tide_offline_promote(const struct tide_offline_options *options,
                                                     bool applies, bool *has_changes,
                                                     struct tide_diag *diag);

/* Moves all that a data directory has besides its stores into a new folder in it, and reports that.
 * The next start finds a new data directory with a store. The caller holds the directory's lock,
 * and may repeat the call after an error.
 *
 * stores  The addresses of all configured stores. Each may be NULL. `blocks` always stays.
 *
 * Errors with diag: those of files. */
TIDE_CHECK_RESULT enum tide_err tide_offline_set_aside(const char *data_dir,
                                                       const char *const *stores,
                                                       size_t store_count, FILE *out,
                                                       struct tide_diag *diag);

#endif
