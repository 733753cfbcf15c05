/* Shared by the files about memory, and arena.c. */
#ifndef TIDE_BASE_MEM_PRIVATE_H
#define TIDE_BASE_MEM_PRIVATE_H

#include "tide/base/memory_policy.h"

#include <stddef.h>
#include <stdint.h>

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

/* Measures the memory, and returns what the policy decides now. It takes no lock, like the next. */
struct tide_memory_decision tide__memory_budget_decide(bool expects_spill);
/* Returns whether the process is far enough from being killed to touch this many bytes more. */
bool tide__memory_budget_survives(size_t bytes);

/* Counts an allocation, and returns whether it belongs into the spill file. */
bool tide__memory_should_spill(size_t bytes);
/* Allocates from the spill file, after that has returned true. NULL if the file cannot grow. */
void *tide__memory_spill(size_t bytes, bool is_zeroed);
/* Returns whether memory is in the spill file. Such memory is freed by the next function. */
bool tide__memory_is_spilled(const void *memory);
void tide__memory_spill_free(void *memory);
/* Updates the spilled bytes, and begins or ends the spilling. */
void tide__memory_spill_tick(void);

/* Returns whether the calling thread is in nofail mode. */
bool tide__mem_is_nofail(void);
/* Releases the reserve, or waits a little if that has been done. */
void tide__mem_wait(void);

#ifdef __cplusplus
}
#endif

#endif
