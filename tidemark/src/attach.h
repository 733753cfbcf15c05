/* Starting with empty data directories on an object store that an earlier installation has filled
 * (docs/how-to/disaster-recovery.md). */
#ifndef TIDE_TIDEMARK_ATTACH_H
#define TIDE_TIDEMARK_ATTACH_H

#include "tide/cluster/store_description.h"
#include "tide/config/config.h"

/* The store as a process can read it before there is a cluster. Do not copy it, because
 * options.url may point into it. */
struct attach_store {
    struct tide_objects_options options;
    bool is_of_ingester; /* It is only this node's folder of the peer store. */
    bool has_cold_store; /* See tide_store_is_cold(). */
    char folder[4200];
};

/* Sets *out, which borrows from config. Errors with diag: those of tide_store_is_cold(). */
TIDE_CHECK_RESULT enum tide_err attach_choose_store(const struct tide_config *config,
                                                    struct attach_store *out,
                                                    struct tide_diag *diag);

/* Prepares the data directory of a single process, if it is new and the stores have manifests. Sets
 * *shard_count to that of an attached directory, and leaves it alone otherwise. A new directory
 * waits until the stores respond. Errors with diag: TIDE_ERR_CANCELED, *stop was set; those of
 * attach_describe() and tide_ingester_attach_dir(). */
TIDE_CHECK_RESULT enum tide_err attach_standalone(const struct tide_config *config,
                                                  const _Atomic bool *stop, uint32_t *shard_count,
                                                  struct tide_diag *diag);

/* Returns whether a seed may create a cluster. With cluster.bootstrap false that needs a takeover,
 * for which attach_describe() accepts each number once. */
bool attach_may_bootstrap(const struct tide_config *config);

/* Implements tide_control_options.describe_store. The settings are those of the store, except for
 * the ones that config gives, and those that say where the stores are.
 * Errors with diag: those of tide_store_describe(). */
TIDE_CHECK_RESULT enum tide_err attach_describe(const struct tide_config *config,
                                                struct tide_store_description *out,
                                                struct tide_diag *diag);

#endif
