/* The data directory of an ingester before it is opened: docs/format/store.md. */
#ifndef TIDE_INGESTER_DATA_DIR_H
#define TIDE_INGESTER_DATA_DIR_H

#include "tide/base/err.h"

/* Checks that a member of a cluster can use the directory, as far as that does not depend on its
 * node number. Call it before joining: a node that has joined keeps its address in the cluster map,
 * even if tide_ingester_open() then fails. Changes nothing. The directory need not exist.
 *
 * Errors with diag: TIDE_ERR_INVALID, it belongs to a standalone process. TIDE_ERR_CORRUPT,
 * TIDE_ERR_IO, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_ingester_check_member_dir(const char *dir,
                                                               struct tide_diag *diag);

#endif
