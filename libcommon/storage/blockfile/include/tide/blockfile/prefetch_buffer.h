/* The stored pages that a query has fetched from remote blocks ahead of their use, in its own
 * memory. While a buffer holds them, tide_page_find() and tide_page_load() of any query get them
 * without a read, however small the page cache is. Design: docs/design/bucket-reads.md. */
#ifndef TIDE_BLOCKFILE_PREFETCH_BUFFER_H
#define TIDE_BLOCKFILE_PREFETCH_BUFFER_H

#include "tide/blockfile/page.h"
#include "tide/signal/query_memory.h"

#include <pthread.h>

/* It must not move. Threads: any may fill it at once; one initializes and deinitializes it. */
struct tide_prefetch_buffer {
    uint64_t bytes_max;
    /* Filling only adds to `bytes` what it would fetch. The owner may set it after init. */
    bool is_dry_run;

    pthread_mutex_t lock; /* Guards the fields below. */
    uint64_t bytes;
    struct tide_query_memory memory;
    struct tide__fetch_list *lists; /* Each holds a reference to its block. */
    size_t list_count, list_capacity;
};

/* Initializes an empty buffer, which is charged to `limits` unless that is NULL. Its size leaves
 * most of the memory to the query's own work, and may be 0. */
void tide_prefetch_buffer_init(struct tide_prefetch_buffer *buffer,
                               struct tide_query_limits *limits);
void tide_prefetch_buffer_deinit(struct tide_prefetch_buffer *buffer);

/* Fetches those of some pages that the page cache lacks, and returns when they are there.
 * Neighbours are read with one request, requests run in parallel, and what another query is
 * fetching or holding is shared with it. Reorders extents, which may have duplicates. If buffer is
 * NULL, this is tide_page_prefetch().
 *
 * Errors: TIDE_ERR_LIMIT, the pages do not fit; those of tide_page_prefetch(). The buffer then has
 * none of these pages. */
TIDE_CHECK_RESULT enum tide_err tide_prefetch_buffer_fill(struct tide_prefetch_buffer *buffer,
                                                          struct tide_blockfile *block,
                                                          const struct tide_page_type *type,
                                                          struct tide_extent *extents, size_t count,
                                                          struct tide_diag *diag);

#endif
