/* Checks each change of the buckets against the invariants of docs/design/history.md:
 *
 * - No object is overwritten with other content.
 * - The newest manifest of a shard has its whole chain, and each block that it lists as live or
 *   restorable exists, and is not deleted.
 * - Each key is in some manifest: the child of a split has one before its parent writes the next.
 * - A block that a manifest has listed is deleted only after one had a final mark for it.
 * - A clone deletes only its own unpublished uploads, and a reader changes nothing.
 * - No manifest is written while a process runs that does not know them. */
#ifndef SIM_INVARIANTS_H
#define SIM_INVARIANTS_H

#include "os/os.h"

void invariants_begin(void);
/* Also shows each write into the store to a function, which must not wait. NULL ends that. */
void invariants_watch_writes(void (*written)(const char *key));
/* Sets the network of the only installation that may change the buckets. During a takeover, the
 * last requests of the old writer may still arrive, so there any may. */
#define INVARIANTS_ANY_WRITER (-1)
void invariants_expect_writer(int network);

/* Remembers the objects that the newest manifests list, but only with marks. */
void invariants_note_garbage(void);
/* Returns how many of those still exist. If any does, *example is set to the key of one. */
size_t invariants_garbage_left(const char **example);

#endif
