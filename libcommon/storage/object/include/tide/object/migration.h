/* A store whose address changes while it is in use. New objects go into the current store. Objects
 * that it lacks are read from the previous one, until they have been copied and the previous store
 * is no longer set.
 *
 * Blocks with cold names (tide/signal/block_name.h) are in a third store, the cold one. No call for
 * another name uses it, and neither does a listing. */
#ifndef TIDE_OBJECT_MIGRATION_H
#define TIDE_OBJECT_MIGRATION_H

#include "tide/object/disk_cache.h"
#include "tide/object/object.h"

/* Creates a migrating store without any store. tide_objects_is_configured() returns whether it has
 * a current one. Both are opened by the first call that needs them, as those of
 * tide_objects_lazy().
 *
 * get reads from the previous store if the current one lacks the object or fails. It returns
 * TIDE_ERR_NOT_FOUND only if both lack it. copy works in the previous store if the current one
 * lacks the object; the copy must then be migrated like the original. All other functions use the
 * current store alone: no object in the previous store is ever changed or deleted. */
TIDE_CHECK_RESULT enum tide_err tide_objects_migration(struct tide_objects **out);
/* Sets the addresses and other options of both stores. A url of NULL means that there is none. If
 * current is NULL, that store stays as it is. store_id is that of the previous store
 * (tide/object/claim.h), or 0 if there is none. Calls in progress finish with the old stores.
 * Errors: TIDE_ERR_NO_MEMORY; then the caller sets them again. Threads: one at a time. */
TIDE_CHECK_RESULT enum tide_err
tide_objects_migration_set(struct tide_objects *objects, const struct tide_objects_options *current,
                           const struct tide_objects_options *previous, uint64_t store_id);

/* Sets the cold store in the same way. */
TIDE_CHECK_RESULT enum tide_err
tide_objects_migration_set_cold(struct tide_objects *objects,
                                const struct tide_objects_options *cold);
/* Makes the blobs of tide_objects_get_sized() read through a cache if they are in a bucket. The
 * store takes ownership of the cache. Call it before the store is used. */
void tide_objects_migration_set_cache(struct tide_objects *objects, struct tide_disk_cache *cache);

/* Sets the store that TIDE_OBJECTS_CLUSTER stands for: see tide_objects_lazy_set_peerstore(). */
void tide_objects_migration_set_peerstore(struct tide_objects *objects,
                                          struct tide_objects *cluster);

/* Returns the current store of a migrating store, and any other store itself. It lives as long as
 * objects. */
struct tide_objects *tide_objects_current(struct tide_objects *objects);
/* Returns the previous store of a migrating store and sets *store_id; NULL if there is none, and
 * for any other store. It lives as long as objects. */
struct tide_objects *tide_objects_previous(struct tide_objects *objects, uint64_t *store_id);
/* Returns the cold store of a migrating store; NULL if it has no address, and for any other store.
 * It lives as long as objects. */
struct tide_objects *tide_objects_cold(struct tide_objects *objects);
/* Returns a number that changes whenever the stores are set; 0 for any other store. A blob stays
 * bound to the store in which it was found, so whoever keeps one must open it again after a change.
 */
uint64_t tide_objects_generation(struct tide_objects *objects);

#endif
