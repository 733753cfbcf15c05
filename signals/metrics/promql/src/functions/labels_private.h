/* Functions that change labels, and helpers to build label sets. */
#ifndef TIDE_PROMQL_FUNCTIONS_LABELS_PRIVATE_H
#define TIDE_PROMQL_FUNCTIONS_LABELS_PRIVATE_H

#include "numeric_private.h"

/* Makes a copy of `labels` with `name` set to `value`, or without `name` if the value is empty. The
 * array lives as long as the query; name and value are borrowed. Errors: as
 * tide__eval_no_memory(). */
TIDE_CHECK_RESULT enum tide_err tide__labels_with(struct tide__eval *eval,
                                                  struct tide_labels labels, struct tide_slice name,
                                                  struct tide_slice value, struct tide_labels *out);
/* Returns true if Prometheus 3 accepts the label name: it must be UTF-8 and not empty. */
bool tide__label_name_is_valid(struct tide_slice name);

#endif
