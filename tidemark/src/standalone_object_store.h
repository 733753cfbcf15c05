/* Remembers where the blocks of a process without a cluster are, in the file DATA/blocks-store. If
 * the configuration names another store, blocks are copied into it as in a cluster. */
#ifndef TIDE_TIDEMARK_STANDALONE_OBJECT_STORE_H
#define TIDE_TIDEMARK_STANDALONE_OBJECT_STORE_H

#include "tide/config/config.h"

#include "tide/base/slice.h"

/* Both are settings for tide_config_with_settings(). */
struct store_locations {
    struct tide_buf store;    /* Empty: there is no store. */
    struct tide_buf previous; /* The source of a migration. Empty: there is none. */
};
void store_locations_deinit(struct store_locations *locations);

/* Records the store to which a new data directory attaches. Errors with diag: those of files. */
TIDE_CHECK_RESULT enum tide_err store_standalone_attach(const struct tide_config *config,
                                                        bool has_cold_store,
                                                        struct tide_diag *diag);

/* Selects the stores that config names, and persists them. identity and store_id are those of the
 * store in use; store_id is 0 if there is none. If the store of config cannot be used, this returns
 * an error with diag, and *out has the stores that were used before. The caller frees *out in any
 * case. tiering.store takes the place of blocks.store only with ends_cold_store. Blocks for some
 * seconds if a new store does not respond. */
TIDE_CHECK_RESULT enum tide_err
store_standalone_select(const struct tide_config *config, uint64_t identity, uint64_t store_id,
                        bool ends_cold_store, struct store_locations *out, struct tide_diag *diag);
/* Records that the migration is complete. */
TIDE_CHECK_RESULT enum tide_err store_standalone_migrated(const char *data_dir,
                                                          struct store_locations *locations,
                                                          struct tide_diag *diag);
/* Checks that no migration is under way, and that the configuration of a cluster, which must have a
 * store, names the one in use. Errors with diag: TIDE_ERR_INVALID; those of files. */
TIDE_CHECK_RESULT enum tide_err store_standalone_check_settled(const struct tide_config *config,
                                                               struct tide_diag *diag);

#endif
