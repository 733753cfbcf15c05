/* Heap memory. All of Tidemark allocates through this header, so that tests can make any allocation
 * fail. */
#ifndef TIDE_BASE_MEM_H
#define TIDE_BASE_MEM_H

#include "tide/base/err.h"

#include <stddef.h>
#include <stdint.h>

/* Both return NULL if there is no memory. bytes may be 0. tide_mem_new() returns zeroed memory. */
void *tide_mem_alloc(size_t bytes);
void *tide_mem_new(size_t bytes);
/* Returns zeroed memory for a large table with random access. It has huge pages if the
 * system offers them, because TLB misses would take as long as the reads themselves. All pages take
 * physical memory at once. */
void *tide_mem_new_table(size_t bytes);
/* Returns a zeroed array. NULL if there is no memory, or if the product overflows. */
void *tide_mem_array(size_t count, size_t bytes_each);
/* Works like realloc(): on failure it returns NULL and the old memory stays valid. */
void *tide_mem_realloc(void *memory, size_t bytes);
/* Frees memory from the functions above. NULL is allowed. */
void tide_mem_free(void *memory);

/* Makes room in *array for at least count items of item_bytes each. *capacity is its size in items;
 * it is doubled as often as needed.
 * Errors: TIDE_ERR_NO_MEMORY, and the array is unchanged. */
TIDE_CHECK_RESULT enum tide_err tide_mem_grow(void **array, size_t *capacity, size_t count,
                                              size_t item_bytes);

/* ---- Work that must not fail halfway ---- */

/* Returns whether there is enough memory to begin work that must not fail halfway, such as applying
 * a log entry. If not, retry later. It is true while the reserve of address space is intact (or can
 * be restored) and tide_mem_pressure_set() has not reported memory pressure. Logs each change of
 * the result. Threads: any. */
bool tide_mem_is_available(void);
/* Reports that the process is close to the memory limit that the system enforces (true), or no
 * longer (false). */
void tide_mem_pressure_set(bool on);
/* While on, allocations of the calling thread do not fail: they use up the reserve, then wait until
 * there is memory. Returns the previous setting. */
bool tide_mem_nofail(bool on);
/* Makes allocations of C++ libraries (gRPC) wait for memory as well, on all threads. Without
 * this they would end the process. */
void tide_mem_nofail_cxx(void);

/* Makes the allocator set up its data for the calling thread. jemalloc does that at a thread's
 * first allocation, and crashes if there is no memory for it. Call this first in threads that may
 * not allocate until much later. */
void tide_mem_thread_init(void);

/* Makes the nth allocation from now on fail, counted from 1; 0 switches this off. The counter is
 * shared by all threads, so use it in single-threaded tests. Works only in test programs, which
 * link tide_base_faults. */
void tide_test_mem_fail_nth(int nth);
/* Sets whether each allocation from an arena counts and can fail, too. Off by default: then an
 * arena fails only when it needs another chunk. */
void tide_test_mem_fail_in_arenas(bool on);
/* Returns whether the requested failure has happened, and switches it off. */
bool tide_test_mem_fired(void);
/* Returns the number of allocations that have not been freed. */
long tide_test_mem_live(void);

#endif
