#define _DEFAULT_SOURCE /* madvise() */

#include "tide/base/mem.h"

#include "fault_private.h"
#include "mem_private.h"

#include "tide/base/mem_retry.h"

#include <malloc.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#define LARGE_PAGE_BYTES ((size_t)2 << 20)
/* First capacity of arrays that grow. Small tenants have many arrays of one or two items. */
#define ITEMS_MIN 4u
/* Allocations from this size on ask the memory budget, which costs less than filling them. Arenas
 * and buffers reach it early as they grow. */
#define CHECKED_BYTES_MIN ((size_t)256 << 10)
/* From 16 KiB on, jemalloc clears used memory by returning its pages to the system, which
 * interrupts all cores. That suits a table that stays sparse. Requests fill theirs, so up to this
 * size they clear them themselves. */
#define CLEARED_BYTES_MAX ((size_t)1 << 20)

static struct tide__fault fault;
static atomic_bool in_arenas;
static atomic_long live;

static bool fail_now(void)
{
    return tide__fault_hits(&fault);
}

/* Returns whether the memory budget refuses an allocation. Work that must not fail is exempt. */
static bool is_refused(size_t bytes)
{
    return bytes >= CHECKED_BYTES_MIN && !tide__mem_is_nofail() &&
           !tide__memory_budget_allows(bytes);
}

static void count_live(long delta)
{
    if (TIDE__FAULTS)
        atomic_fetch_add_explicit(&live, delta, memory_order_relaxed);
}

static void *allocate_resident(size_t bytes, bool is_zeroed)
{
    void *memory;

    if (!is_zeroed)
        return malloc(bytes);
    if (bytes > CLEARED_BYTES_MAX || tide__memory_consumer() == NULL)
        return calloc(1, bytes);
    memory = malloc(bytes);
    if (memory != NULL)
        explicit_bzero(memory, bytes); /* The compiler would turn memset() into calloc(). */
    return memory;
}

/* If the spill file cannot grow, the last of the resident memory is used. After that, to fail or to
 * wait is better than to be killed. */
static void *allocate_spilled(size_t bytes, bool is_zeroed)
{
    void *memory = tide__memory_spill(bytes, is_zeroed);

    if (memory == NULL && tide__memory_budget_survives(bytes))
        memory = allocate_resident(bytes, is_zeroed);
    return memory;
}

static void *allocate(size_t bytes, bool is_zeroed)
{
    if (fail_now())
        return NULL;
    return tide__memory_should_spill(bytes) ? allocate_spilled(bytes, is_zeroed)
                                            : allocate_resident(bytes, is_zeroed);
}

static void *allocate_aligned(size_t bytes)
{
    void *memory = NULL;

    if (fail_now())
        return NULL;
    if (tide__memory_should_spill(bytes))
        return allocate_spilled(bytes, false);
    if (posix_memalign(&memory, LARGE_PAGE_BYTES, bytes) != 0)
        return NULL;
    (void)madvise(memory, bytes & ~(LARGE_PAGE_BYTES - 1), MADV_HUGEPAGE);
    return memory;
}

static void release(void *memory)
{
    if (tide__memory_is_spilled(memory))
        tide__memory_spill_free(memory);
    else
        free(memory);
}

/* realloc() would grow memory in place, wherever the new bytes belong. So it is used only for
 * memory that is resident and stays so. */
static void *reallocate(void *memory, size_t bytes)
{
    size_t before;
    bool spills;
    void *moved;

    if (memory == NULL)
        return allocate(bytes, false);
    if (fail_now())
        return NULL;
    spills = tide__memory_should_spill(bytes);
    if (!spills && !tide__memory_is_spilled(memory))
        return realloc(memory, bytes);
    before = malloc_usable_size(memory);
    if (bytes <= before && bytes >= before / 2)
        return memory;
    moved = spills ? allocate_spilled(bytes, false) : malloc(bytes);
    if (moved != NULL) {
        memcpy(moved, memory, bytes < before ? bytes : before);
        release(memory);
    }
    return moved;
}

void tide_test_mem_fail_nth(int nth)
{
    tide__fault_inject(&fault, nth);
}

void tide_test_mem_fail_in_arenas(bool on)
{
    atomic_store(&in_arenas, on);
}

#ifdef TIDE_TEST_FAULTS
bool tide__mem_arena_fails(void)
{
    return atomic_load(&in_arenas) && fail_now();
}
#endif

bool tide_test_mem_fired(void)
{
    return tide__fault_fired(&fault);
}

long tide_test_mem_live(void)
{
    return atomic_load(&live);
}

void *tide_mem_alloc(size_t bytes)
{
    void *memory;

    if (is_refused(bytes))
        return NULL;
    /* malloc(0) may return NULL. */
    do
        memory = allocate(bytes > 0 ? bytes : 1, false);
    while (memory == NULL && tide_mem_should_retry());
    if (memory != NULL)
        count_live(1);
    return memory;
}

void *tide_mem_new(size_t bytes)
{
    return tide_mem_array(1, bytes);
}

void *tide_mem_new_table(size_t bytes)
{
    void *memory;

    if (bytes < LARGE_PAGE_BYTES)
        return tide_mem_new(bytes);
    if (is_refused(bytes))
        return NULL;
    do
        memory = allocate_aligned(bytes);
    while (memory == NULL && tide_mem_should_retry());
    if (memory == NULL)
        return NULL;
    count_live(1);
    return memset(memory, 0, bytes);
}

void *tide_mem_array(size_t count, size_t bytes_each)
{
    void *memory;

    if (count == 0 || bytes_each == 0)
        count = bytes_each = 1;
    if (count > SIZE_MAX / bytes_each || is_refused(count * bytes_each))
        return NULL;
    do
        memory = allocate(count * bytes_each, true);
    while (memory == NULL && tide_mem_should_retry());
    if (memory != NULL)
        count_live(1);
    return memory;
}

void *tide_mem_realloc(void *memory, size_t bytes)
{
    void *moved;

    /* Buffers grow by doubling, so the copy touches half of the new size. */
    if (is_refused(memory == NULL ? bytes : bytes / 2))
        return NULL;
    do
        moved = reallocate(memory, bytes > 0 ? bytes : 1);
    while (moved == NULL && tide_mem_should_retry());
    if (moved != NULL && memory == NULL)
        count_live(1);
    return moved;
}

void tide_mem_free(void *memory)
{
    if (memory == NULL)
        return;
    count_live(-1);
    release(memory);
}

enum tide_err tide_mem_grow(void **array, size_t *capacity, size_t count, size_t item_bytes)
{
    size_t wanted = *capacity;
    void *moved;

    if (count <= wanted)
        return TIDE_OK;
    wanted = wanted > SIZE_MAX / 2 ? count : wanted * 2;
    if (wanted < count)
        wanted = count;
    if (wanted < ITEMS_MIN)
        wanted = ITEMS_MIN;
    if (wanted > SIZE_MAX / item_bytes)
        wanted = count; /* Twice the size does not fit, but count items may. */
    if (wanted > SIZE_MAX / item_bytes)
        return TIDE_ERR_NO_MEMORY;
    moved = tide_mem_realloc(*array, wanted * item_bytes);
    if (moved == NULL)
        return TIDE_ERR_NO_MEMORY;
    *array = moved;
    *capacity = wanted;
    return TIDE_OK;
}
