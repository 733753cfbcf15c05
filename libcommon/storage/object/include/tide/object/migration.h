/* A store whose address changes while it is in use. New objects go into the current store. Objects
 * that it lacks are read from the previous one, until they have been copied and the previous store
 * is no longer set.
 *
 * An installation from before 0.5.0 may have a third store until it has migrated to it: the cold
 * store, with the blocks that have cold names (tide/signal/block_name.h). */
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

/* Returns tide_objects_options.keep_ms of a lazy store, or of the current one of a migrating store.
 */
int64_t tide_objects_keep_ms(struct tide_objects *objects);
/* Returns how many bytes of recent blocks the cache may keep: 0 unless new blocks go to a bucket.
 */
uint64_t tide_objects_keep_bytes_max(struct tide_objects *objects);
/* Where tide_objects_keep() gets the pages that the cache lacks. */
enum tide_keep_source { TIDE_KEEP_FROM_NOWHERE, TIDE_KEEP_FROM_STORE, TIDE_KEEP_FROM_FILE };
/* Makes a block of the current store the last to leave the cache, if it has no more than
 * tide_objects_keep_bytes_max(). path is only for a file. Errors: those of tide_disk_cache_keep().
 */
TIDE_CHECK_RESULT enum tide_err tide_objects_keep(struct tide_objects *objects, const char *name,
                                                  uint64_t size, enum tide_keep_source source,
                                                  const char *path);
/* Appends a range of such a block if the cache has it. Errors: TIDE_ERR_NOT_FOUND. */
TIDE_CHECK_RESULT enum tide_err tide_objects_read_cached(struct tide_objects *objects,
                                                         const char *name, uint64_t size,
                                                         uint64_t offset, size_t len,
                                                         struct tide_buf *out);

/* Sets the store that TIDE_OBJECTS_CLUSTER stands for: see tide_objects_lazy_set_peerstore().
 * Blocks are also read from the caches of that cluster while their bucket does not respond. */
void tide_objects_migration_set_peerstore(struct tide_objects *objects,
                                          struct tide_objects *cluster);

/* Returns the current store of a migrating store, and any other store itself. It lives as long as
 * objects. */
struct tide_objects *tide_objects_current(struct tide_objects *objects);
/* Gets a store that keeps the present address and options of a lazy one, for calls that must all go
 * to the same place. Any other store is its own pin. Unpin it before objects is closed. Errors:
 * TIDE_ERR_NO_MEMORY; those of a store that cannot be opened. */
TIDE_CHECK_RESULT enum tide_err tide_objects_pin(struct tide_objects *objects,
                                                 struct tide_objects **out, struct tide_diag *diag);
/* Does nothing for NULL, and for a store that is no pin. */
void tide_objects_unpin(struct tide_objects *objects);
/* Returns the previous store of a migrating store and sets *store_id; NULL if there is none, and
 * for any other store. It lives as long as objects. */
struct tide_objects *tide_objects_previous(struct tide_objects *objects, uint64_t *store_id);
/* Returns the cold store of a migrating store; NULL if it has no address, and for any other store.
 * It lives as long as objects. */
struct tide_objects *tide_objects_cold(struct tide_objects *objects);
/* Returns whether that store has a block. */
bool tide_objects_is_cold(struct tide_objects *objects, struct tide_slice name);
/* Returns a number that changes whenever the stores are set; 0 for any other store. A blob stays
 * bound to the store in which it was found, so whoever keeps one must open it again after a change.
 */
uint64_t tide_objects_generation(struct tide_objects *objects);

#endif
