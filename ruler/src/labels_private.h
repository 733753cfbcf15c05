/* The labels of rules and of their results. */
#ifndef TIDE_RULER_LABELS_PRIVATE_H
#define TIDE_RULER_LABELS_PRIVATE_H

#include "tide/labels/builder.h"

/* Copies the text of a buffer into arena, and frees the buffer. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__text_keep(struct tide_buf *text, struct tide_arena *arena,
                                                struct tide_slice *out);

/* Gets the labels that a recording rule gives to a result. Texts are borrowed. Returns false if
 * there is no memory. */
struct tide__rule;
bool tide__rule_labels(const struct tide__rule *rule, struct tide_labels from,
                       struct tide_arena *arena, struct tide_labels *out);
/* Returns the text of a label that a rule sets, or an empty one. */
struct tide_slice tide__rule_label(const struct tide__rule *rule, struct tide_slice name);

/* Prometheus may have the same rules, which it evaluates at the same evaluation times. It sends the
 * results with its external labels. So they have a label that no result has here, which
 * distinguishes them.
 *
 * The names of all labels that the results of a rule have had: each with its length before it. If
 * memory was short, or there are very many, all series count as the rule's own. */

void tide__names_add(struct tide_buf *names, struct tide_labels labels);
/* Returns whether results have had each label of a stored series. */
bool tide__names_cover(const struct tide_buf *names, struct tide_labels stored);

#endif
