/* Starting a new installation on an existing object store (docs/design/history.md). */
#ifndef TIDE_INGESTER_ATTACH_H
#define TIDE_INGESTER_ATTACH_H

#include "tide/cluster/store_description.h"
#include "tide/manifest/writers.h"

struct tide_ingester;

/* Describes the installation in a store. Changes nothing.
 *
 * backup_title  See tide_ingester_options. May be NULL.
 * out           Set on TIDE_OK only. Free it with tide_store_description_deinit().
 * writer        Set on TIDE_OK only: who has written the store.
 *
 * Returns TIDE_END if it has no history. Errors with diag: TIDE_ERR_NOT_FOUND, the store is
 * incomplete, or lacks the wanted backup; TIDE_ERR_EXISTS, it has several installations;
 * TIDE_ERR_CORRUPT; TIDE_ERR_NEWER; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide_store_describe(struct tide_objects *store,
                                                    const char *backup_title,
                                                    struct tide_store_description *out,
                                                    struct tide_writer_status *writer,
                                                    struct tide_diag *diag);

/* Sets *is_cold to whether blocks.store still has the history, so that tiering.store is only a cold
 * store beside it. Errors with diag: TIDE_ERR_NEWER; those of the stores. */
TIDE_CHECK_RESULT enum tide_err tide_store_is_cold(struct tide_objects *tiering_store,
                                                   struct tide_objects *blocks_store, bool *is_cold,
                                                   struct tide_diag *diag);
/* Checks that the cold store of a running ingester may become its only store. It may block for some
 * seconds. Errors with diag: TIDE_ERR_BUSY, not yet; those of the stores. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_check_cold_store(struct tide_ingester *ingester,
                                                               struct tide_diag *diag);
/* Makes a reader without a cluster forget its store ID. Errors with diag: those of files. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_forget_store_id(struct tide_ingester *ingester,
                                                              struct tide_diag *diag);

/* Prepares the new data directory of a process without a cluster, so that its shards adopt the
 * manifests. Errors with diag: TIDE_ERR_UNSUPPORTED, there are too many shards; those of files. */
TIDE_CHECK_RESULT enum tide_err
tide_ingester_attach_dir(const char *dir, const struct tide_store_description *description,
                         struct tide_diag *diag);

#endif
