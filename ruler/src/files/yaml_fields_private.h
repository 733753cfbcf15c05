/* Labels and annotations in the YAML of rules, SLOs and Alertmanagers. */
#ifndef TIDE_RULER_FILES_YAML_FIELDS_PRIVATE_H
#define TIDE_RULER_FILES_YAML_FIELDS_PRIVATE_H

#include "rules_private.h"
#include "tide/codec/yaml.h"
#include "tide/labels/builder.h"

/* Labels or annotations: names and texts, sorted by name. */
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

enum tide_err tide__yaml_named_texts(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out); /* struct tide__named_texts */

#endif
