/* Reads the fields of an object of Kubernetes, or of the settings. The API server has usually
 * checked their types, but nothing here relies on that: a field of another type counts as absent.
 *
 * A path, such as "metadata.name", names members of members; "" is the value itself. All functions
 * accept NULL for a value that is absent. */
#ifndef TIDE_OPERATOR_FIELDS_PRIVATE_H
#define TIDE_OPERATOR_FIELDS_PRIVATE_H

#include "tide/codec/json_reader.h"

/* Returns the value at a path, or NULL if there is none, or if it is null. */
const struct tide_json_value *tide__field(const struct tide_json_value *value, const char *path);
/* These two return an array or an object, which is empty if there is none. */
const struct tide_json_value *tide__field_list(const struct tide_json_value *value,
                                               const char *path);
const struct tide_json_value *tide__field_map(const struct tide_json_value *value,
                                              const char *path);
/* These three return "", 0 and `absent` if there is no such value. */
struct tide_slice tide__field_text(const struct tide_json_value *value, const char *path);
int64_t tide__field_integer(const struct tide_json_value *value, const char *path);
bool tide__field_bool(const struct tide_json_value *value, const char *path, bool absent);

/* Returns whether the text at a path is this word. */
bool tide__field_is(const struct tide_json_value *value, const char *path, const char *word);
/* Returns whether the list at a path has this text. */
bool tide__field_has(const struct tide_json_value *value, const char *path, struct tide_slice text);
/* Returns whether there is a value at a path other than "", 0, [] and {}. The Operator does not
 * tell these from a field that is absent. */
bool tide__field_is_set(const struct tide_json_value *value, const char *path);
/* Appends the path from `root` to a value, such as "spec.endpoints[0].port". Returns false if the
 * value is not below root. */
bool tide__field_path(const struct tide_json_value *root, const struct tide_json_value *value,
                      struct tide_buf *out);

#endif
