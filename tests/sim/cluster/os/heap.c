/* Each process allocates from a region at a fixed address. So pointers and the content of
 * uninitialized memory are the same in each run, and nothing is left of a killed process. Sizes are
 * rounded up to powers of two, each with a free list. */
#include "os_private.h"

#include <sys/mman.h>

#define REGION_BYTES ((size_t)1 << 32)
#define FIRST_REGION (16 * REGION_BYTES)
#define PAGE_BYTES_MAX ((size_t)64 << 10)
/* So much of freed memory is overwritten, which makes most uses after free() crash. */
#define POISON_BYTES 1024u
/* Follows each allocation. */
#define CANARY 0xc5

struct header {
    struct header *next; /* In the free list. Points to itself while it is allocated. */
    size_t bytes;
};

static struct heap {
    char *region;
    size_t used;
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

static void *allocate(size_t bytes, bool is_zeroed)
{
    struct heap *heap = &heaps[os_process->index];
    struct header *header = heap->free_lists[size_class(bytes)];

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
    *header = (struct header){header, bytes};
    ((uint8_t *)(header + 1))[bytes] = CANARY;
    os_process->usage[SIM_HEAP_BYTES] += (int64_t)bytes;
    return header + 1;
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

void os_heap_release(struct process *process)
{
    struct heap *heap = &heaps[process->index];

    if (heap->region != NULL)
        munmap(heap->region, REGION_BYTES);
    *heap = (struct heap){0};
}
