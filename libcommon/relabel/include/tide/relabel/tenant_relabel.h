/* Changes the labels of all tenants' series before they are stored. First the replica label is
 * removed from series that several senders write, then relabelling rules are applied: a list for
 * everybody, and lists of single tenants. */
#ifndef TIDE_RELABEL_TENANT_RELABEL_H
#define TIDE_RELABEL_TENANT_RELABEL_H

#include "tide/relabel/relabel.h"

/* The settings of one tenant, or of everybody, as they stand in a configuration file. */
struct tide_tenant_relabel_config {
    const char *name; /* NULL for everybody. */
    const struct tide_relabel_rule *rules;
    size_t count;
    /* The label by which several senders of the same series differ. NULL: as for everybody; "":
     * there are none. */
    const char *replica_label;
    const char
        *cluster_label; /* Only series with this label have several senders. NULL, "": all. */
};

/* Immutable and counted. */
struct tide_tenant_relabel;

/* Compiles the settings for everybody, and those of some tenants. Their names must differ.
 *
 * out      NULL if there is nothing to do for anybody. Else the caller owns one reference.
 * Errors:  those of tide_relabel_new(); diag names the tenant, too. */
TIDE_CHECK_RESULT enum tide_err
tide_tenant_relabel_new(const struct tide_tenant_relabel_config *all,
                        const struct tide_tenant_relabel_config *tenants, size_t tenant_count,
                        struct tide_tenant_relabel **out, struct tide_diag *diag);
struct tide_tenant_relabel *tide_tenant_relabel_ref(
    struct tide_tenant_relabel *tenant_relabel); /* Returns sieve, which may be NULL. */
void tide_tenant_relabel_unref(struct tide_tenant_relabel *tenant_relabel); /* NULL is allowed. */

/* The rules for one tenant. Borrowed from the sieve. */
struct tide_tenant_relabel_rules {
    const struct tide_relabel *lists[2]; /* In the order of their application. */
    size_t count;                        /* 0: no rule concerns the tenant. */
    /* Empty: its series have one sender each. */
    struct tide_slice replica_label, cluster_label;
};
/* Finds what is done for a tenant. sieve may be NULL. */
struct tide_tenant_relabel_rules
tide_tenant_relabel_find(const struct tide_tenant_relabel *tenant_relabel,
                         struct tide_slice tenant);
/* Returns whether a series with these values of the replica and the cluster label has several
 * senders. A missing label has an empty value. */
static inline bool tide_tenant_relabel_is_ha(const struct tide_tenant_relabel_rules *lists,
                                             struct tide_slice replica, struct tide_slice cluster)
{
    return replica.len > 0 && (cluster.len > 0 || lists->cluster_label.len == 0);
}
/* Removes the replica label if the series has several senders, then does what tide_relabel_apply()
 * does, with all lists. */
TIDE_CHECK_RESULT enum tide_err
tide_tenant_relabel_apply(const struct tide_tenant_relabel_rules *lists, struct tide_labels labels,
                          struct tide_arena *arena, struct tide_labels *out);

#endif
