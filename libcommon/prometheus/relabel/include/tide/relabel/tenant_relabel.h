/* Relabelling at ingestion. First the replica label is removed from series of HA pairs, then the
 * global rules are applied, then those of the tenant. */
#ifndef TIDE_RELABEL_TENANT_RELABEL_H
#define TIDE_RELABEL_TENANT_RELABEL_H

#include "tide/relabel/relabel.h"

/* The settings of one tenant, or the global ones, as written in a configuration file. */
struct tide_tenant_relabel_config {
    const char *name; /* NULL for the global settings. */
    const struct tide_relabel_rule *rules;
    size_t count;
    /* The label that distinguishes HA replicas. NULL: the global setting; "": no deduplication. */
    const char *replica_label;
    const char *cluster_label; /* Only series with this label are deduplicated. NULL, "": all. */
};

/* Immutable and reference-counted. */
struct tide_tenant_relabel;

/* Compiles the global settings and the per-tenant overrides. Their names must differ.
 *
 * out      NULL if no tenant has rules or a replica label. Otherwise the caller owns one reference.
 * Errors:  those of tide_relabel_new(); diag names the tenant, too. */
TIDE_CHECK_RESULT enum tide_err
tide_tenant_relabel_new(const struct tide_tenant_relabel_config *all,
                        const struct tide_tenant_relabel_config *tenants, size_t tenant_count,
                        struct tide_tenant_relabel **out, struct tide_diag *diag);
struct tide_tenant_relabel *tide_tenant_relabel_ref(
    struct tide_tenant_relabel *tenant_relabel); /* Returns its argument, which may be NULL. */
void tide_tenant_relabel_unref(struct tide_tenant_relabel *tenant_relabel); /* NULL is allowed. */

/* The rules for one tenant. Borrowed from the struct tide_tenant_relabel. */
struct tide_tenant_relabel_rules {
    const struct tide_relabel *lists[2]; /* In the order in which they apply. */
    size_t count;                        /* 0: the tenant has no rules. */
    /* Empty: no deduplication. */
    struct tide_slice replica_label, cluster_label;
};
/* Returns the rules of a tenant. tenant_relabel may be NULL. */
struct tide_tenant_relabel_rules
tide_tenant_relabel_find(const struct tide_tenant_relabel *tenant_relabel,
                         struct tide_slice tenant);
/* Returns whether a series with these values of the replica and the cluster label comes from an HA
 * pair. A missing label has an empty value. */
static inline bool tide_tenant_relabel_is_ha(const struct tide_tenant_relabel_rules *lists,
                                             struct tide_slice replica, struct tide_slice cluster)
{
    return replica.len > 0 && (cluster.len > 0 || lists->cluster_label.len == 0);
}
/* Removes the replica label if the series comes from an HA pair, then applies all lists like
 * tide_relabel_apply(). */
TIDE_CHECK_RESULT enum tide_err
tide_tenant_relabel_apply(const struct tide_tenant_relabel_rules *lists, struct tide_labels labels,
                          struct tide_arena *arena, struct tide_labels *out);

#endif
