/* tidemark cluster set: lists and changes the settings that all processes of a cluster share. */
#ifndef TIDEMARK_CLUSTER_SET_H
#define TIDEMARK_CLUSTER_SET_H

#include "tide/cluster/control.h"

/* Changes settings and prints their old and new values. Each argument is KEY=VALUE. Without
 * arguments, prints all settings. force: also begins a new block store. Errors with diag:
 * TIDE_ERR_INVALID: a setting does not exist or has a wrong value; those of tide_cluster_command().
 */
TIDE_CHECK_RESULT enum tide_err cluster_set(struct tide_cluster_view *view, char **args,
                                            int arg_count, bool force, int64_t timeout_ms,
                                            struct tide_diag *diag);

#endif
