/* Label policies: the selectors that say which series, streams and spans a restricted user may see.
 *
 * A policy travels behind the name of its tenant, as in shop{team="a"}{env="dev",team!="a"}. Such a
 * text is a restricted tenant. It takes the place of the name in queries, in the keys of caches and
 * between processes, and code that takes it for a name finds no data. Its selectors are disjoint,
 * and have `|` and `{` only as escapes, so it can be part of a list such as "a|b".
 * docs/design/label-access.md has the reasons. Threads: any. */
#ifndef TIDE_LABELS_POLICY_H
#define TIDE_LABELS_POLICY_H

#include "tide/labels/matcher.h"

/* The most selectors of an encoded policy. Each costs a selection in every query. */
#define TIDE_POLICY_SELECTORS_MAX 32u
/* The most matchers of one of them. */
#define TIDE_POLICY_MATCHERS_MAX 64u
/* The longest encoded policy. It is sent with every read. */
#define TIDE_POLICY_BYTES_MAX 32768u

/* Appends the encoded policy that allows what one of the selectors matches. Each is written as in
 * PromQL, with at least one matcher and without a metric name before its braces. Errors:
 * TIDE_ERR_INVALID, with diag, also if there is no selector or if a limit above is exceeded;
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_policy_encode(const struct tide_slice *selectors, size_t count,
                                                   struct tide_buf *out, struct tide_diag *diag);
/* Appends the encoded policy that allows what one of several does. `policies` has at least one
 * encoded policy, each right after the other. Errors: TIDE_ERR_INVALID with diag, a limit above is
 * exceeded; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_policy_union(struct tide_slice policies, struct tide_buf *out,
                                                  struct tide_diag *diag);

/* Returns whether a tenant, or one in a list, is restricted. */
bool tide_policy_restricts(struct tide_slice tenants);
/* Returns the name of a tenant that may be restricted. For a list of restricted tenants, that is
 * the first name. */
struct tide_slice tide_policy_tenant_name(struct tide_slice tenant);
/* Appends a list of tenants in which each restricted one occurs once for each of its selectors,
 * with only that selector. */
void tide_policy_split(struct tide_slice tenants, struct tide_buf *out);

struct tide_policy_selector {
    struct tide_matcher *matchers;
    size_t matcher_count;
};

/* A decoded policy. A zeroed one allows everything. */
struct tide_policy {
    bool restricts;
    struct tide_policy_selector *selectors; /* No label set matches two of them. */
    size_t selector_count;
    struct tide_arena *arena;
};

/* Decodes the policy of one tenant, which need not be restricted, and may come from another
 * process. The caller calls tide_policy_deinit(). After an error the policy allows nothing. Errors:
 * TIDE_ERR_INVALID, with diag; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_policy_init(struct tide_policy *policy,
                                                 struct tide_slice tenant, struct tide_diag *diag);
void tide_policy_deinit(struct tide_policy *policy);

/* Returns whether an item satisfies a matcher. */
typedef bool (*tide_policy_test)(const void *item, const struct tide_matcher *matcher);
/* Returns whether an item satisfies all matchers of one of the selectors. */
bool tide_policy_allows(const struct tide_policy *policy, tide_policy_test test, const void *item);
/* Returns whether a policy allows all items with a label, whatever their other labels are. An empty
 * value stands for those without it. The test is conservative: the result is also false if the
 * matchers alone cannot prove it, or if there is no memory. */
bool tide_policy_allows_all_with(const struct tide_policy *policy, struct tide_label label);

/* Appends a selector as PromQL, for people. */
void tide_policy_print_selector(const struct tide_policy_selector *selector, struct tide_buf *out);

#endif
