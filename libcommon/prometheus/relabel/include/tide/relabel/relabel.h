/* Relabelling: rules that change the labels of a series or drop it, as in Prometheus'
 * relabel_config. Source: Prometheus 3, "relabel_config" in its documentation of the configuration.
 */
#ifndef TIDE_RELABEL_RELABEL_H
#define TIDE_RELABEL_RELABEL_H

#include "tide/labels/labels.h"

/* Maximum number of labels that a series may have between two rules, and of bytes of a value. Rules
 * that double their input would otherwise exhaust memory. */
#define TIDE_RELABEL_LABELS_MAX 4096u
#define TIDE_RELABEL_VALUE_BYTES_MAX (1u << 20)

/* One rule as written in a configuration file. NULL means that a text was not given. */
struct tide_relabel_rule {
    char **source_labels;
    unsigned source_labels_count;
    char *separator;    /* Default: ";" */
    char *regex;        /* Default: "(.*)" */
    char *modulus;      /* For hashmod: a number from 1 to 2^64-1. */
    char *target_label; /* May have $1 or ${name} in the action replace. */
    char *replacement;  /* Default: "$1" */
    char *action;       /* In any letter case. Default: "replace" */
};

struct tide_relabel;

/* Checks and compiles rules. Copies what it needs.
 *
 * Errors:  TIDE_ERR_INVALID, diag names the rule, counted from 1, and the error.
 *          TIDE_ERR_NO_MEMORY.
 * Threads: any number may apply compiled rules at once. */
TIDE_CHECK_RESULT enum tide_err tide_relabel_new(const struct tide_relabel_rule *rules,
                                                 size_t count, struct tide_relabel **out,
                                                 struct tide_diag *diag);
void tide_relabel_free(struct tide_relabel *relabel); /* NULL is allowed. */

/* Applies all rules, one after the other.
 *
 * labels   Their texts must be valid UTF-8.
 * arena    Gets new texts and the pairs of *out, which also borrows from labels.
 * out      The new labels, sorted. They may be invalid: labelmap can produce an empty name, and
 *          the metric name may be missing.
 * Returns  TIDE_OK; TIDE_END if a rule drops the series, and then *out is not set.
 * Errors:  TIDE_ERR_TOO_LARGE, a limit above was exceeded; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_relabel_apply(const struct tide_relabel *relabel,
                                                   struct tide_labels labels,
                                                   struct tide_arena *arena,
                                                   struct tide_labels *out);

#endif
