/* The settings that all processes of a cluster share: retention, limits, and where blocks are. The
 * cluster keeps them in its map, and they may change at any time. A process without a cluster takes
 * them from its own configuration. */
#ifndef TIDE_TIDEMARK_CLUSTER_SETTINGS_H
#define TIDE_TIDEMARK_CLUSTER_SETTINGS_H

#include "config.h"

#include "tide/cluster/map.h"
#include "tide/object/object.h"

struct common;

/* own is borrowed until free. Without a cluster its settings apply from now on; in a cluster none
 * apply before common_follow(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err common_new(const struct config *own, struct common **out);
void common_free(struct common *common); /* NULL is allowed. */

/* Applies the settings in map, if they are new, and logs where own differs. Threads: any; it does
 * not block. */
void common_follow(struct common *common, const struct tide_cluster_map *map);
/* Sets the ingester that is told of changes; NULL: none. Without a cluster, the store of blocks is
 * used from then on, and this may block for some seconds. */
void common_ingester_set(struct common *common, struct tide_ingester *ingester);
/* Takes ownership of next, the configuration as it was read again. Without a cluster its retention,
 * limits and store of blocks apply from now on. In a cluster the cluster's still apply, and the
 * differences are logged again. Errors: TIDE_ERR_NO_MEMORY, nothing has changed. */
TIDE_CHECK_RESULT enum tide_err common_reload(struct common *common, struct config *next);

/* Implements tide_ingester_options.store_copied; context is common. */
void common_store_copied(void *context, uint64_t mark);

/* Returns the store of blocks. It follows blocks.store, and may be unreachable. Lives as long as
 * common. */
struct tide_objects *common_objects(const struct common *common);
/* Returns the limits of each tenant. They follow the settings and live as long as common. */
struct tide_limits *common_limits(const struct common *common);
/* Return what tide_compactor_options asks for by the same names. context is common. */
uint64_t common_tenant_bytes_max(void *context, struct tide_slice tenant);
bool common_downsamples(void *context);
/* Returns own with the settings that apply now; the caller calls config_deinit(). Errors with diag:
 * those of config_go_by(). */
TIDE_CHECK_RESULT enum tide_err common_config(struct common *common, struct config *out,
                                              struct tide_diag *diag);
/* Returns how many settings of the configuration differ from the cluster's. */
uint32_t common_differing(struct common *common);

#endif
