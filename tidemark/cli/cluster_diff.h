/* tidemark cluster diff: shows what a configuration file would change in a running cluster. */
#ifndef TIDEMARK_CLUSTER_DIFF_H
#define TIDEMARK_CLUSTER_DIFF_H

#include "tide/cluster/map.h"
#include "tide/config/config.h"

/* Prints how the settings of map would change if all ingesters had config, and which of its values
 * an override would hide. Errors with diag: TIDE_ERR_INVALID, the cluster would refuse the change;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err cluster_diff(const struct tide_cluster_map *map,
                                             const struct tide_config *config,
                                             struct tide_diag *diag);

#endif
