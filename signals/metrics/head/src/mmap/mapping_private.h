/* Which chunks of a head are in the chunk file, and which wait to be written there. */
#ifndef TIDE_HEAD_MMAP_MAPPING_PRIVATE_H
#define TIDE_HEAD_MMAP_MAPPING_PRIVATE_H

#include "chunk_file_private.h"

enum tide__kind { TIDE__KIND_SLAB, TIDE__KIND_OOO, TIDE__KIND_HISTOGRAMS };

/* A chunk that waits to be mapped. It may have been freed since. */
struct tide__pending {
    void *memory;
    uint32_t id; /* The number of the slab, or the reference of the series. */
    uint32_t bytes : 30;
    uint32_t kind : 2;
};

/* A zeroed queue is empty. */
struct tide__map_queue {
    struct tide__pending *items;
    size_t count, capacity;
    uint64_t bytes;  /* The chunks have this size together. */
    bool has_failed; /* For tide__map_ahead(). */
};

/* Guarded by the lock of the head. */
struct tide__mapping {
    struct tide__map_queue queue;
    struct tide__chunk_task task; /* Its function is NULL while the head is being restored. */
    /* Sorted by address. Those without chunks are released, and stay until the next is added. */
    struct tide__extent *extents;
    size_t extent_count, extent_capacity;
};

/* Returns the index of the first extent that ends after an address. */
size_t tide__extent_from(const struct tide__mapping *mapping, uintptr_t address);
/* Returns the extent with a chunk, or NULL if the chunk is on the heap. */
struct tide__extent *tide__extent_of(const struct tide__mapping *mapping, const void *memory);
bool tide__is_mapped(const struct tide__mapping *mapping, const void *memory);

#endif
