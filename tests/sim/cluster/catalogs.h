/* Remembers the catalogs that shards have had, because a manifest must describe one of them.
 *
 * A catalog is known by its fingerprint: the sum of the hashes of its range, its blocks and its
 * tombstones. So the order does not matter, and a delta can subtract what it removes. The images
 * and manifests.c each compute fingerprints from their own data. No function waits. */
#ifndef SIM_CATALOGS_H
#define SIM_CATALOGS_H

#include "os/os.h"

/* These return the parts of a fingerprint. `state` is that of history.Block. */
uint64_t catalogs_hash_range(uint64_t first, uint64_t last);
uint64_t catalogs_hash_block(struct tide_slice name, uint64_t index, unsigned state);
uint64_t catalogs_hash_tombstone(uint64_t index, bool is_marked);

void catalogs_note(uint64_t fingerprint);
bool catalogs_has(uint64_t fingerprint);

/* A manifest adds a tombstone with its index, but removes it by its id. */
void catalogs_note_tombstone(uint64_t id, uint64_t index);
/* Fails the run if no shard has had this tombstone. */
uint64_t catalogs_tombstone_index(uint64_t id);

#endif
