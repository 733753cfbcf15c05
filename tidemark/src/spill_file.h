/* The file into which a process spills its memory: see tide/base/memory_spill.h. */
#ifndef TIDE_TIDEMARK_SPILL_FILE_H
#define TIDE_TIDEMARK_SPILL_FILE_H

#include <stddef.h>
#include <stdint.h>

/* Says where the file is created when it is first needed, and how much of the disk it leaves free.
 * Returns false if this build cannot spill, because it has the allocator of a sanitizer. Call it
 * before the other functions. */
bool spill_file_prepare(const char *dir, uint64_t free_bytes_min);
/* These implement struct tide_spill_file. */
void *spill_file_allocate(size_t bytes, bool is_zeroed);
uint64_t spill_file_bytes(void);
bool spill_file_has(const void *memory);
void spill_file_free(void *memory);
void spill_file_verify(void);
/* Turns the free pages of the file into holes. It may wait for the disk. Call it every second or
 * so: nothing else does that, so that nothing else waits. */
void spill_file_purge(void);
/* Returns whether an arena of the allocator is that of the file. */
bool spill_file_is_arena(unsigned arena);
/* Returns the errno of the last attempt to create or enlarge the file, or 0 if it succeeded. */
int spill_file_error(void);

#endif
