/* The settings that all processes of a cluster share: text in the cluster map, lines of KEY=VALUE
 * in ascending order of their keys, each key once. This library only keeps and merges them; the
 * program knows the keys and checks the values (tidemark/config/src/settings.c). All functions are
 * pure. */
#ifndef TIDE_CLUSTER_SETTINGS_H
#define TIDE_CLUSTER_SETTINGS_H

#include "tide/base/slice.h"

/* Settings are part of the cluster map, and each change of the map writes all of it to the log of
 * group 0. This is enough for 10,000 tenants with a retention of their own. */
#define TIDE_SETTINGS_BYTES_MAX ((size_t)384 << 10)

struct tide_setting {
    struct tide_slice key;   /* Printable ASCII without '='. */
    struct tide_slice value; /* UTF-8 without control characters. */
};

/* Removes the first line from *rest. False: nothing is left, or the line is malformed. */
bool tide_settings_next(struct tide_slice *rest, struct tide_setting *out);
/* Returns whether settings have the form described above. */
bool tide_settings_valid(struct tide_slice settings);
/* Returns the value of key; ptr is NULL when the key is missing. */
struct tide_slice tide_settings_get(struct tide_slice settings, struct tide_slice key);
/* Appends settings with changes applied; an empty value removes its key. Both must be valid. */
void tide_settings_merge(struct tide_slice settings, struct tide_slice changes,
                         struct tide_buf *out);

/* ---- Comparing ---- */

/* A key with its values in two settings. The ptr of a value is NULL where the key is missing. */
struct tide_setting_pair {
    struct tide_slice key, left, right;
};
/* Removes the lowest key from both settings, which must be valid. False: nothing is left. */
bool tide_settings_next_pair(struct tide_slice *left, struct tide_slice *right,
                             struct tide_setting_pair *out);
/* Does the same, but skips the keys whose values are equal. */
bool tide_settings_next_difference(struct tide_slice *left, struct tide_slice *right,
                                   struct tide_setting_pair *out);
/* Returns whether two values are equal. A missing one differs from an empty one. */
bool tide_setting_values_equal(struct tide_slice a, struct tide_slice b);
/* Returns a value for people: a missing one is "unset". */
struct tide_slice tide_setting_text(struct tide_slice value);

/* A patch has the form of settings. The line KEY=+VALUE sets a key, and KEY= removes it. So unlike
 * the changes of tide_settings_merge(), it can set an empty value. */

/* Appends the patch that turns one settings into another. */
void tide_settings_diff(struct tide_slice from, struct tide_slice to, struct tide_buf *out);
/* Appends a line of a patch. A value whose ptr is NULL removes the key. */
void tide_settings_patch_add(struct tide_slice key, struct tide_slice value, struct tide_buf *out);
/* Appends settings with a patch applied. Both must be valid. */
void tide_settings_patch(struct tide_slice settings, struct tide_slice patch, struct tide_buf *out);

#endif
