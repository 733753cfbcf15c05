/* Turns the data directory of a single process into that of the first ingester of a new cluster. */
#ifndef TIDE_TIDEMARK_STANDALONE_CONVERSION_H
#define TIDE_TIDEMARK_STANDALONE_CONVERSION_H

#include "tide/config/config.h"

#include "tide/rpc/rpc.h"

/* Checks the data directory of an ingester, and converts it if it belongs to a single process. Call
 * it before the cluster hears of this process. Blocks until the other seeds run. After a crash it
 * goes on where it was. Errors with diag: TIDE_ERR_INVALID, the directory cannot be converted, and
 * is unchanged; TIDE_ERR_CANCELED, *stop is set; those of files and of the block store. */
TIDE_CHECK_RESULT enum tide_err standalone_convert(const struct tide_config *config,
                                                   struct tide_rpc_env *env,
                                                   const _Atomic bool *stop,
                                                   struct tide_diag *diag);

#endif
