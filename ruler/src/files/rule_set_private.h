/* All groups of a ruler: those of rule files, the built-in ones, and those that clients manage over
 * HTTP.
 *
 * The built-in groups belong to TIDE_TENANT_INTERNAL. A rule of a file for this tenant replaces the
 * built-in rules with its name. So an operator can change a threshold, and an installation that
 * names a copy of docs/alerts.yaml as a rule file gets each alert once. */
#ifndef TIDE_RULER_FILES_RULE_SET_PRIVATE_H
#define TIDE_RULER_FILES_RULE_SET_PRIVATE_H

#include "rules_private.h"

#include "ruler.pb-c.h"

struct tide__set_file; /* A parsed file or managed group, which several sets may share. */

struct tide__named_rule {
    uint64_t key; /* Hash of the tenant and the rule's name. */
    size_t group; /* Index in the set. */
    const struct tide__rule *rule;
};

/* A set inherits these from the one that it replaces. */
struct tide__rule_set_options {
    int64_t builtin_interval_ms; /* 0: there are no built-in groups. */
    bool ignores_file_tenants; /* No file can name its own tenant. Unit tests of rules need this. */
};

struct tide__rule_set {
    struct tide__rule_set_options options;
    struct tide__set_file **files;
    size_t file_count;
    struct tide__group **groups; /* Sorted by tide__group_cmp(). Each occurs once. */
    size_t group_count;
    size_t builtin_count;           /* How many of the groups are built in. */
    struct tide__named_rule *named; /* All rules, sorted by key. */
    size_t named_count;
    int64_t interval_ms, offset_ms; /* For groups that do not set them. */
};

/* Groups that clients manage over HTTP. */
struct tide__managed_groups {
    Ruler__Managed *const *list;
    size_t count;
};

/* Makes a set. Groups whose text and defaults are the same as in the old set are shared with it, so
 * they keep their addresses. The caller calls tide__rule_set_deinit(), also after an error.
 *
 * files    NULL: the files of the old set stay.
 * managed  NULL: the managed groups of the old set stay. A group that cannot be read is skipped,
 *          and the log says why.
 * Errors:  those of tide__rule_file_read(), with diag, which names the file.
 * Threads: one at a time for sets that share groups. */
TIDE_CHECK_RESULT enum tide_err tide__rule_set_make(const struct tide__rule_set *old,
                                                    const Ruler__Files *files,
                                                    const struct tide__managed_groups *managed,
                                                    struct tide__rule_set *out,
                                                    struct tide_diag *diag);
void tide__rule_set_deinit(struct tide__rule_set *set);
/* Returns whether a set has other groups than the built-in ones. */
static inline bool tide__rule_set_has_user_groups(const struct tide__rule_set *set)
{
    return set->group_count > set->builtin_count;
}
/* Returns whether two sets share all their groups. */
bool tide__rule_set_same(const struct tide__rule_set *a, const struct tide__rule_set *b);

/* Compares two groups by file, name, tenant and language. */
int tide__group_cmp(const struct tide__group *a, const struct tide__group *b);
/* Returns the index of the group that compares equal to this one, or SIZE_MAX if the set has none.
 */
size_t tide__rule_set_find(const struct tide__rule_set *set, const struct tide__group *wanted);
/* Does the same for the group of a stored state. */
size_t tide__rule_set_find_stored(const struct tide__rule_set *set, const Ruler__Group *stored);
/* Finds the rules of a tenant by tide__name_hash() of their name. They are the items of set->named
 * from the returned index until before *end. */
size_t tide__rule_set_named(const struct tide__rule_set *set, struct tide_slice tenant,
                            uint64_t name, size_t *end);

#endif
