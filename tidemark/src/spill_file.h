/* The file into which a process spills its memory: see tide/base/memory_spill.h. */
#ifndef TIDE_TIDEMARK_SPILL_FILE_H
#define TIDE_TIDEMARK_SPILL_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Says where the file is created when it is first needed, and how much of the disk it leaves free.
 * Returns false if this build cannot spill, because it has the allocator of a sanitizer. Call it
 * before the other functions. */
bool spill_file_prepare(const char *dir, uint64_t free_bytes_min);
/* These implement struct tide_spill_file. The second one also ends the process if the kernel has
 * failed to write a page of the file, since that page is lost. */
void *spill_file_allocate(size_t bytes, bool is_zeroed);
uint64_t spill_file_bytes(void);
/* Returns the errno of the last attempt to create or enlarge the file, or 0 if it succeeded. */
int spill_file_error(void);

#endif
