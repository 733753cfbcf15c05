/* Where the settings of a cluster come from: the files of its ingesters, and overrides on top
 * (docs/design/settings.md).
 *
 * A declaration is what one file asks for. It has the form of settings (settings.h), and a line for
 * the replication factor, which a map has in a field. The effective settings of a map have the same
 * form here. All functions are pure; those that append report a lack of memory in their buffer. */
#ifndef TIDE_CLUSTER_DECLARATION_H
#define TIDE_CLUSTER_DECLARATION_H

#include "tide/cluster/map.h"

#define TIDE_SETTING_REPLICATION "cluster.replication_factor"

/* Appends settings with a line for the replication factor. */
void tide_declaration_write(struct tide_slice settings, uint32_t replication, struct tide_buf *out);
/* Returns the hash by which ingesters compare their declarations. It is never 0. */
uint64_t tide_declaration_hash(struct tide_slice declaration);
/* Checks that the changes of a command drop no override while `declared` is empty, which means
 * unknown. The key would get its default, which may be a shorter retention than the files have.
 * Errors with diag: TIDE_ERR_INVALID. */
TIDE_CHECK_RESULT enum tide_err tide_declaration_check_changes(struct tide_slice declared,
                                                               struct tide_slice changes,
                                                               struct tide_diag *diag);

/* Appends the effective settings of a map. */
void tide_cluster_map_effective(const struct tide_cluster_map *map, struct tide_buf *out);
/* Appends the declared settings of a map. They differ from the effective ones in the overrides.
 * Errors: TIDE_ERR_NOT_FOUND, they are not known, because the map is from format level 8;
 * TIDE_ERR_NO_MEMORY. Nothing is appended then. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_declared(const struct tide_cluster_map *map,
                                                          struct tide_buf *out);
/* Appends the effective settings that map would have with another declaration. They are not
 * validated. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_preview(const struct tide_cluster_map *map,
                                                         struct tide_slice declaration,
                                                         struct tide_buf *out);

/* Replaces the settings and the replication factor of a map that is not shared yet. Errors:
 * TIDE_ERR_INVALID, effective has no valid replication factor; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_set_effective(struct tide_cluster_map *map,
                                                               struct tide_slice effective);
/* Records the declaration of such a map. Each effective value that differs becomes an override.
 * Errors with diag: TIDE_ERR_INVALID, the overrides are too large or malformed; TIDE_ERR_NO_MEMORY.
 */
TIDE_CHECK_RESULT enum tide_err tide_cluster_map_set_declared(struct tide_cluster_map *map,
                                                              struct tide_slice declaration,
                                                              struct tide_diag *diag);

#endif
