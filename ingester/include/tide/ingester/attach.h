/* Starting a new installation on an existing object store (docs/design/history.md). */
#ifndef TIDE_INGESTER_ATTACH_H
#define TIDE_INGESTER_ATTACH_H

#include "tide/cluster/store_description.h"
#include "tide/manifest/writers.h"

/* Describes the installation in the hot store, or else that in the cold store. Changes nothing.
 *
 * hot, cold     Either may be NULL.
 * is_hot_shared The hot store is not on the disks of the ingesters.
 * backup_title  See tide_ingester_options. May be NULL.
 * out           Set on TIDE_OK only. Free it with tide_store_description_deinit().
 * writer        Set on TIDE_OK only: who has written the store that was described.
 *
 * Returns TIDE_END if neither has a history. Errors with diag: TIDE_ERR_NOT_FOUND, the store is
 * incomplete, or lacks the wanted backup; TIDE_ERR_EXISTS, the WAL archive is not where this
 * installation would replay it; TIDE_ERR_CORRUPT; TIDE_ERR_NEWER; those of the stores. */
TIDE_CHECK_RESULT enum tide_err
tide_store_describe(struct tide_objects *hot, bool is_hot_shared, struct tide_objects *cold,
                    const char *backup_title, struct tide_store_description *out,
                    struct tide_writer_status *writer, struct tide_diag *diag);

/* Prepares the new data directory of a process without a cluster, so that its shards adopt the
 * manifests. Errors with diag: TIDE_ERR_UNSUPPORTED, there are too many shards; those of files. */
TIDE_CHECK_RESULT enum tide_err
tide_ingester_attach_dir(const char *dir, const struct tide_store_description *description,
                         struct tide_diag *diag);

#endif
