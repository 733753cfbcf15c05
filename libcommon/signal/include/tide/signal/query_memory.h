/* Memory that is charged to the limits of a query. */
#ifndef TIDE_SIGNAL_QUERY_MEMORY_H
#define TIDE_SIGNAL_QUERY_MEMORY_H

#include "tide/base/map.h"
#include "tide/signal/query_limits.h"

/* An arena, and an account of its owner's memory on the heap. Threads: one at a time. */
struct tide_query_memory {
    struct tide_query_limits *limits;
    struct tide_arena *arena;
    uint64_t heap_bytes;
    uint64_t charged;
};

/* Errors of all functions: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */

/* Call deinit also after a failure. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_init(struct tide_query_memory *memory,
                                                       struct tide_query_limits *limits);
/* Frees the arena, and releases all charges. A zeroed structure is allowed. */
void tide_query_memory_deinit(struct tide_query_memory *memory);
/* Charges more bytes on the heap, which may be 0, and the growth of the arena. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_charge(struct tide_query_memory *memory,
                                                         uint64_t bytes);
/* Releases bytes that were freed on the heap. */
void tide_query_memory_release(struct tide_query_memory *memory, uint64_t bytes);
/* Allocates a zeroed array in the arena. Returns NULL, and sets *err, on a failure. Does nothing if
 * *err is an error already. */
void *tide_query_memory_array(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err);
/* Does what tide_mem_grow() does, and charges the growth first. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_grow(struct tide_query_memory *memory,
                                                       void **array, size_t *capacity, size_t count,
                                                       size_t item_bytes);
/* Returns the entry of a map. A new one is zeroed, and is in the arena with a copy of its key.
 * Returns NULL, and sets *err, on a failure. */
void *tide_query_memory_entry(struct tide_query_memory *memory, struct tide_map *map,
                              struct tide_slice key, size_t entry_bytes, enum tide_err *err);

#endif
