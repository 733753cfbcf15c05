/* Memory that is charged to the limits of a query. */
#ifndef TIDE_SIGNAL_QUERY_MEMORY_H
#define TIDE_SIGNAL_QUERY_MEMORY_H

#include "tide/base/map.h"
#include "tide/signal/query_limits.h"

/* The account of one owner: an arena, and memory on the heap. To begin one, set `limits`, perhaps
 * `arena`, and zero the rest. It may be moved. Threads: one at a time. */
struct tide_query_memory {
    struct tide_query_limits *limits; /* Borrowed. NULL: there is no limit. */
    struct tide_arena *arena;         /* Owned. May be NULL. */
    struct tide_query_block *blocks;  /* Those of tide_query_memory_alloc() and _calloc(). */
    uint64_t heap_bytes;
    uint64_t charged; /* What `limits` has of this account. */
    bool charges_ahead;
};

/* Errors of all functions: TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. A refused charge changes nothing. */

/* Begins an account with an arena, for many small allocations. It charges up to 32 KiB ahead. Call
 * deinit also after a failure. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_init(struct tide_query_memory *memory,
                                                       struct tide_query_limits *limits);
/* Frees the arena and the blocks, one of which may contain the account, and releases all charges.
 * It leaves an empty account with the same limits. A zeroed structure is allowed. */
void tide_query_memory_deinit(struct tide_query_memory *memory);
/* Releases what accounts have left charged when a query has ended, so that a leak cannot use up the
 * budget of other queries. None of its accounts may be used afterwards. */
void tide_query_memory_release_all(struct tide_query_limits *limits);
/* Returns the error with which a query ends that has failed with err. If the process had no memory
 * for it, diag is replaced by an explanation that begins with `process`, such as "an ingester". The
 * error is then TIDE_ERR_EXECUTION if the query is too large, so that nobody repeats it, and
 * otherwise TIDE_ERR_UNAVAILABLE. In all other cases it is err. */
enum tide_err tide_query_memory_explain(const struct tide_query_limits *limits, enum tide_err err,
                                        const char *process, struct tide_diag *diag);

/* Charges more bytes on the heap, which may be 0, and the present size of the arena. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_charge(struct tide_query_memory *memory,
                                                         uint64_t bytes);
/* Does the same for an owner that now holds `bytes` on the heap in all, and has no blocks. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_hold(struct tide_query_memory *memory,
                                                       uint64_t bytes);
/* Releases bytes that were freed on the heap, which may be 0, and what the arena has freed. */
void tide_query_memory_release(struct tide_query_memory *memory, uint64_t bytes);

/* These charge and allocate an array that lives until deinit: zeroed in the arena, as a block on
 * the heap, or as a zeroed block. They return NULL, and set *err, on a failure. They do nothing if
 * *err is an error already. */
void *tide_query_memory_array(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err);
void *tide_query_memory_alloc(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                              enum tide_err *err);
void *tide_query_memory_calloc(struct tide_query_memory *memory, size_t count, size_t bytes_each,
                               enum tide_err *err);
/* Does what tide_mem_grow() does, and charges the growth first. The caller frees the array. */
TIDE_CHECK_RESULT enum tide_err tide_query_memory_grow(struct tide_query_memory *memory,
                                                       void **array, size_t *capacity, size_t count,
                                                       size_t item_bytes);
/* Returns the entry of a map. A new one is zeroed, and is in the arena with a copy of its key.
 * Returns NULL, and sets *err, on a failure. */
void *tide_query_memory_entry(struct tide_query_memory *memory, struct tide_map *map,
                              struct tide_slice key, size_t entry_bytes, enum tide_err *err);

#endif
