/* The second stage of loading: checks that involve several keys, and the derived members of struct
 * config. Each function runs after tide__config_values_store(), and returns TIDE_ERR_INVALID with
 * diag, or TIDE_ERR_NO_MEMORY. */
#ifndef TIDE_CONFIG_RESOLVE_PRIVATE_H
#define TIDE_CONFIG_RESOLVE_PRIVATE_H

#include "values_private.h"

/* flags.c: sets the keys that the command line gives. */
TIDE_CHECK_RESULT enum tide_err tide__config_flags_apply(const struct tide_config_flags *flags,
                                                         struct tide_config_values *root,
                                                         struct tide_diag *diag);

/* cluster.c: the roles, the section `cluster`, and conflicts between ports. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_cluster(struct tide_config *c,
                                                             struct tide_diag *diag);
/* cluster_auth.c: cluster.tls and the join token. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_auth(struct tide_config *c,
                                                          struct tide_diag *diag);

/* settings.c: the block store, retention and limits, which all depend on cluster-wide keys. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_shared(struct tide_config *c,
                                                            struct tide_diag *diag);
/* settings.c: appends the cluster-wide keys as settings. With `complete`, it appends the settings
 * of a cluster map, including defaults; otherwise all keys that were given. */
TIDE_CHECK_RESULT enum tide_err tide__config_settings_write(const struct tide_config_values *root,
                                                            bool complete, struct tide_buf *out);

/* tenants.c: the retention and the limits of all tenants. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_tenants(struct tide_config *c,
                                                             struct tide_diag *diag);
/* tenants.c: HA deduplication and relabeling. They are never cluster-wide. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_relabeling(struct tide_config *c,
                                                                struct tide_diag *diag);

/* request_metrics.c: services.request_metrics. */
TIDE_CHECK_RESULT enum tide_err tide__config_resolve_request_metrics(struct tide_config *c,
                                                                     struct tide_diag *diag);

/* selectors.c: compiles the list `key` of owner, which is the root or a tenant. If some
 * series are kept longer than retention says, retention is raised to the longest time, and *out
 * gets selectors that limit all other series to the original time. */
TIDE_CHECK_RESULT enum tide_err
tide__config_resolve_selectors(struct tide_config *c, const struct tide_config_values *owner,
                               const char *key, enum tide_signal_id signal,
                               struct tide_signal_retention *retention, struct tide_selectors *out,
                               struct tide_diag *diag);
void tide__config_selectors_release(struct tide_config_selector *first); /* NULL is allowed. */

#endif
