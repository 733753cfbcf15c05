/* Label selectors of Kubernetes: objects with matchLabels and matchExpressions.
 * Source: Kubernetes documentation, "Labels and Selectors". */
#ifndef TIDE_OPERATOR_SELECTOR_PRIVATE_H
#define TIDE_OPERATOR_SELECTOR_PRIVATE_H

#include "fields_private.h"

/* One condition of a selector. A pair of matchLabels is one with a single value. */
struct tide__requirement {
    struct tide_slice key;
    bool is_negated; /* NotIn or DoesNotExist. */
    /* Strings that follow each other. None: the condition is only that the label exists. */
    const struct tide_json_value *values;
    size_t value_count;
};

/* Goes through the requirements of a selector, first those of matchLabels. */
struct tide__requirements {
    const struct tide_json_value *pair, *pairs_end, *expression, *expressions_end;
    const char *error; /* Why the selector is invalid, or NULL. */
};
struct tide__requirements tide__requirements_of(const struct tide_json_value *selector);
/* Gets the next requirement. Returns false at the end, and after it has set `error`. */
bool tide__requirements_next(struct tide__requirements *all, struct tide__requirement *out);

/* Returns why a selector is invalid, or NULL. */
const char *tide__selector_error(const struct tide_json_value *selector);
/* Returns whether a selector has no requirements, and so matches everything. */
bool tide__selector_is_empty(const struct tide_json_value *selector);
/* Returns whether a selector is valid and matches labels, which are an object or NULL. */
bool tide__selector_matches(const struct tide_json_value *selector,
                            const struct tide_json_value *labels);
/* Appends a valid selector as the API server takes it in a URL, such as "a in (b,c),!d". */
void tide__selector_print(const struct tide_json_value *selector, struct tide_buf *out);

#endif
