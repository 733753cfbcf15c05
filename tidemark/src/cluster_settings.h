/* The settings that all processes of a cluster share: retention, limits, and where blocks are. The
 * cluster keeps them in its map (docs/design/settings.md), and they may change at any time. A
 * process without a cluster takes them from its own configuration. */
#ifndef TIDE_TIDEMARK_CLUSTER_SETTINGS_H
#define TIDE_TIDEMARK_CLUSTER_SETTINGS_H

#include "tide/config/config.h"

#include "tide/cluster/map.h"
#include "tide/codec/json.h"
#include "tide/object/object.h"

struct cluster_settings;

/* own is borrowed until free. Without a cluster its settings apply from now on; in a cluster none
 * apply before cluster_settings_apply_map(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err cluster_settings_new(const struct tide_config *own,
                                                     struct cluster_settings **out);
void cluster_settings_free(struct cluster_settings *cluster_settings); /* NULL is allowed. */

/* Applies the settings in map, if they are new, and logs where own differs. Threads: any; it does
 * not block. */
void cluster_settings_apply_map(struct cluster_settings *cluster_settings,
                                const struct tide_cluster_map *map);
/* Sets the ingester that is notified of changes; NULL: none. Without a cluster, the block store is
 * used from then on, and this may block for some seconds. */
void cluster_settings_ingester_set(struct cluster_settings *cluster_settings,
                                   struct tide_ingester *ingester);
/* Takes ownership of next, the configuration as it was read again. Without a cluster its retention,
 * limits and block store apply from now on. In a cluster the cluster's still apply, except that
 * blocks.read_only holds if either has it, and the differences are logged again. Errors:
 * TIDE_ERR_NO_MEMORY, nothing has changed. */
TIDE_CHECK_RESULT enum tide_err cluster_settings_reload(struct cluster_settings *cluster_settings,
                                                        struct tide_config *next);

/* Implements tide_ingester_options.store_copied; context is the cluster_settings. */
void cluster_settings_store_migrated(void *context, uint64_t store_id);

/* Returns the age from which data is usually in a bucket, or INT64_MAX if there is no bucket. */
int64_t cluster_settings_bucket_age_ms(struct cluster_settings *cluster_settings);
/* Returns the block store. It follows blocks.store, and may be unreachable. Lives as long as
 * cluster_settings. */
struct tide_objects *cluster_settings_objects(const struct cluster_settings *cluster_settings);
/* Returns whether the ingesters compact, unless there are compactors. */
bool cluster_settings_ingesters_compact(const struct cluster_settings *cluster_settings);
/* Returns the limits of each tenant. They follow the settings and live as long as cluster_settings.
 */
struct tide_limits *cluster_settings_limits(const struct cluster_settings *cluster_settings);
/* Implement the callbacks of tide_compactor_options with the same names. context is the
 * cluster_settings. */
uint64_t cluster_settings_tenant_bytes_max(void *context, struct tide_slice tenant,
                                           enum tide_signal_id signal);
bool cluster_settings_downsamples(void *context);
bool cluster_settings_downsamples_hourly_only(void *context);
int64_t cluster_settings_oldest_exemplar(void *context, struct tide_slice tenant);
/* Implements tide_storage_options.oldest_exemplar. Unlike the above, it has no grace period. */
int64_t cluster_settings_oldest_visible_exemplar(void *context, struct tide_slice tenant);
/* Returns the retention of a tenant's metrics. An empty name stands for those without their own. */
struct tide_signal_retention cluster_settings_retention(struct cluster_settings *cluster_settings,
                                                        struct tide_slice tenant);
/* Implements tide_distributor_options.window. */
struct tide_write_window cluster_settings_write_window(void *context, struct tide_slice tenant,
                                                       enum tide_signal_id signal);
/* Returns own with the settings that apply now; the caller calls tide_config_deinit(). Errors with
 * diag: those of tide_config_with_settings(). */
TIDE_CHECK_RESULT enum tide_err cluster_settings_config(struct cluster_settings *cluster_settings,
                                                        struct tide_config *out,
                                                        struct tide_diag *diag);

/* The store that is in use, which after a failed change is not that of the configuration. */
struct cluster_settings_stores {
    char url[4200], endpoint[512]; /* "" if there is none. */
    bool is_migrating;             /* Blocks are still being copied from a previous store. */
    bool is_read_only;
};
/* Errors with diag: those of tide_config_with_settings(). */
TIDE_CHECK_RESULT enum tide_err cluster_settings_stores(struct cluster_settings *cluster_settings,
                                                        struct cluster_settings_stores *out,
                                                        struct tide_diag *diag);
/* Writes the fields deletionDelayMs, seriesLimit and retentions of /api/v1/status/installation. */
void cluster_settings_write_limits(struct cluster_settings *cluster_settings,
                                   struct tide_json *json);
/* Returns how many settings of the configuration differ from the cluster's. */
uint32_t cluster_settings_mismatches(struct cluster_settings *cluster_settings);

#endif
