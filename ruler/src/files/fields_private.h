/* Values of YAML files that only the ruler knows. */
#ifndef TIDE_RULER_FILES_FIELDS_PRIVATE_H
#define TIDE_RULER_FILES_FIELDS_PRIVATE_H

#include "rules_private.h"
#include "tide/codec/yaml.h"

#include <yaml.h>

/* Longest duration, so that sums of several, in nanoseconds, cannot overflow. */
#define TIDE__DURATION_MS_MAX (INT64_C(5) * 365 * 86400 * 1000)

/* Labels or annotations: names and texts, by rising name. */
struct tide__named_texts {
    struct tide__named_text *list;
    size_t count;
};
/* Adds the texts of outer to those of inner, which go before others of the same name. Errors, with
 * diag: TIDE_ERR_INVALID, the file has too many; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__named_texts_join(struct tide_yaml *yaml,
                                                       const struct tide__named_texts *outer,
                                                       struct tide__named_texts *inner);

/* ---- For tide_yaml_key.read. `out` points to the member, whose type is named. ---- */

enum tide_err tide__yaml_duration(struct tide_yaml *yaml, const yaml_node_t *node,
                                  void *out); /* int64_t, milliseconds */
/* The same for a duration that is only compared. It may have 292 years, as in Prometheus. */
enum tide_err tide__yaml_long_duration(struct tide_yaml *yaml, const yaml_node_t *node, void *out);
enum tide_err tide__yaml_named_texts(struct tide_yaml *yaml, const yaml_node_t *node,
                                     void *out); /* struct tide__named_texts */
enum tide_err tide__yaml_labels(struct tide_yaml *yaml, const yaml_node_t *node,
                                void *out); /* struct tide_labels, without empty values */

#endif
