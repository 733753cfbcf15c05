/* tidemark cluster set: lists and overrides the settings that all processes of a cluster share. */
#ifndef TIDEMARK_CLUSTER_SET_H
#define TIDEMARK_CLUSTER_SET_H

#include "tide/cluster/control.h"

/* Overrides settings and prints their old and new values. Each argument is KEY=VALUE, or KEY= to
 * drop an override. Without arguments, prints all settings. force: also begins a new block store.
 * Errors with diag: TIDE_ERR_INVALID: a setting does not exist or has a wrong value; those of
 * tide_cluster_command().
 */
TIDE_CHECK_RESULT enum tide_err cluster_set(struct tide_cluster_view *view, char **args,
                                            int arg_count, bool force, int64_t timeout_ms,
                                            struct tide_diag *diag);
/* Prints each effective setting with its source, as a table or as JSON. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err cluster_print_sources(const struct tide_cluster_map *map,
                                                      bool as_json);

#endif
