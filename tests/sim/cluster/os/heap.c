/* Each process allocates from a region at a fixed address. So pointers and the content of
 * uninitialized memory are the same in each run, and nothing is left of a killed process. Sizes are
 * rounded up to powers of two, each with a free list.
 *
 * A process is killed when it allocates more than the memory of its machine. The spill file is part
 * of the same region, but does not count as memory. */
#include "../../../../tidemark/src/spill_file.h"
#include "os_private.h"

#include <malloc.h>
#include <sys/mman.h>

#define REGION_BYTES ((size_t)1 << 32)
#define FIRST_REGION (16 * REGION_BYTES)
#define PAGE_BYTES_MAX ((size_t)64 << 10)
/* So much of freed memory is overwritten, which makes most uses after free() crash. */
#define POISON_BYTES 1024u
/* Follows each allocation. */
#define CANARY 0xc5
/* An allocation stands for the work of filling it. Large ones are mostly buffers that stay empty.
 */
#define ALLOCATION_NS 100
#define FILLED_BYTES_MAX 4096u
#define FILLED_BYTES_PER_NS 4

struct header {
    struct header *next; /* In the free list. Points to itself while it is allocated. */
    uint32_t bytes;
    bool is_spilled;
};

static struct heap {
    char *region;
    size_t used, spilled;
    struct header *free_lists[64];
} heaps[SIM_MACHINES_MAX];

static int size_class(size_t bytes)
{
    return 64 - __builtin_clzll(bytes + sizeof(struct header));
}

/* Large arrays are often hardly used, so their pages are dropped rather than written. */
static void clear(char *memory, size_t bytes)
{
    const size_t head = -(uintptr_t)memory % PAGE_BYTES_MAX;

    if (bytes >= 8 * PAGE_BYTES_MAX) {
        const size_t middle = (bytes - head) / PAGE_BYTES_MAX * PAGE_BYTES_MAX;

        memset(memory, 0, head);
        if (madvise(memory + head, middle, MADV_DONTNEED) != 0)
            sim_fail("cannot drop pages");
        memory += head + middle;
        bytes -= head + middle;
    }
    memset(memory, 0, bytes);
}

/* Does not return if the process is killed. */
static void charge(size_t bytes)
{
    int64_t *resident = &os_process->usage[SIM_HEAP_BYTES];

    *resident += (int64_t)bytes;
    if (*resident + os_process->machine->ballast_bytes <= os_memory_bytes())
        return;
    sim_log("out of memory: killed while it allocated %zu bytes", bytes);
    sim_kill(os_process->machine);
}

static void *allocate_in(size_t bytes, bool is_zeroed, bool is_spilled)
{
    struct heap *heap = &heaps[os_process->index];
    struct header *header = heap->free_lists[size_class(bytes)];

    os_compute(ALLOCATION_NS + (int64_t)(bytes < FILLED_BYTES_MAX ? bytes : FILLED_BYTES_MAX) /
                                   FILLED_BYTES_PER_NS);
    if (heap->region == NULL)
        heap->region =
            mmap((void *)(FIRST_REGION + os_process->index * REGION_BYTES), REGION_BYTES,
                 PROT_READ | PROT_WRITE,
                 MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE, -1, 0);
    if (heap->region == MAP_FAILED || bytes > (REGION_BYTES - heap->used) / 4)
        sim_fail("cannot allocate %zu bytes", bytes);
    if (header == NULL) {
        header = (void *)(heap->region + heap->used);
        heap->used += (size_t)1 << size_class(bytes);
    } else {
        heap->free_lists[size_class(bytes)] = header->next;
        if (is_zeroed)
            clear((char *)(header + 1), bytes);
    }
    *header = (struct header){header, (uint32_t)bytes, is_spilled};
    ((uint8_t *)(header + 1))[bytes] = CANARY;
    if (is_spilled)
        heap->spilled += bytes;
    else
        charge(bytes);
    return header + 1;
}

static void *allocate(size_t bytes, bool is_zeroed)
{
    return allocate_in(bytes, is_zeroed, false);
}

void *sim_malloc(size_t bytes)
{
    return allocate(bytes, false);
}
REPLACE(malloc);

void *sim_calloc(size_t count, size_t bytes_each)
{
    return allocate(count * bytes_each, true);
}
REPLACE(calloc);

/* The program aligns memory only to get huge pages. */
static int sim_posix_memalign(void **out, size_t alignment, size_t bytes)
{
    (void)alignment;
    *out = allocate(bytes, false);
    return 0;
}
REPLACE(posix_memalign);
REPLACE_WITH_NOOP(madvise);
REPLACE_WITH_NOOP(mallctl);

void sim_free(void *memory)
{
    struct heap *heap = &heaps[os_process->index];
    struct header *header;

    if (memory == NULL)
        return;
    header = (struct header *)memory - 1;
    if (header->next != header || ((uint8_t *)memory)[header->bytes] != CANARY)
        sim_fail("double free or buffer overflow at %p", memory);
    memset(memory, 0xdd, header->bytes < POISON_BYTES ? header->bytes : POISON_BYTES);
    if (header->is_spilled)
        heap->spilled -= header->bytes;
    else
        os_process->usage[SIM_HEAP_BYTES] -= (int64_t)header->bytes;
    header->next = heap->free_lists[size_class(header->bytes)];
    heap->free_lists[size_class(header->bytes)] = header;
}
REPLACE(free);

static void *sim_realloc(void *memory, size_t bytes)
{
    void *moved = allocate(bytes, false);

    if (memory != NULL) {
        const size_t before = ((struct header *)memory)[-1].bytes;

        memcpy(moved, memory, before < bytes ? before : bytes);
        sim_free(memory);
    }
    return moved;
}
REPLACE(realloc);

static size_t sim_malloc_usable_size(void *memory)
{
    return ((struct header *)memory)[-1].bytes;
}
REPLACE(malloc_usable_size);

static void *sim_spill_file_allocate(size_t bytes, bool is_zeroed)
{
    return allocate_in(bytes, is_zeroed, true);
}
REPLACE(spill_file_allocate);
/* Only the real spill file calls these. */
REPLACE_WITH_NOOP(mallocx);
REPLACE_WITH_NOOP(dallocx);
/* The first returns false, so sim_free() frees spilled memory, too. */
REPLACE_WITH_NOOP(spill_file_has);
REPLACE_WITH_NOOP(spill_file_verify);

static uint64_t sim_spill_file_bytes(void)
{
    return heaps[os_process->index].spilled;
}
REPLACE(spill_file_bytes);

void os_heap_release(struct process *process)
{
    struct heap *heap = &heaps[process->index];

    if (heap->region != NULL)
        munmap(heap->region, REGION_BYTES);
    *heap = (struct heap){0};
}
