/* Shared by mem.c, mem_reserve.c and arena.c. */
#ifndef TIDE_BASE_MEM_PRIVATE_H
#define TIDE_BASE_MEM_PRIVATE_H

#include <stdbool.h>
#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Returns whether a test wants this allocation from an arena to fail: see
 * tide_test_mem_fail_in_arenas(). */
#ifdef TIDE_TEST_FAULTS
bool tide__mem_arena_fails(void);
#else
static inline bool tide__mem_arena_fails(void)
{
    return false;
}
#endif

/* Returns whether the memory budget lets the calling thread allocate and touch this many bytes. It
 * takes no lock. See tide_memory_work_for(). */
bool tide__memory_budget_allows(size_t bytes);
/* Returns the consumer for which the calling thread works, or NULL. */
struct tide_memory_consumer *tide__memory_consumer(void);

/* Returns whether the calling thread is in nofail mode. */
bool tide__mem_is_nofail(void);
/* Returns whether to try a failed allocation again. If the calling thread is in nofail mode,
 * releases the reserve first, or waits a little if that is used up. */
bool tide__mem_should_retry(void);
/* Releases the reserve, or waits a little if that has been done. */
void tide__mem_wait(void);

#ifdef __cplusplus
}
#endif

#endif
