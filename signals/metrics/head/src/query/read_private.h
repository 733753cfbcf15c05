#ifndef TIDE_HEAD_QUERY_READ_PRIVATE_H
#define TIDE_HEAD_QUERY_READ_PRIVATE_H

#include "head_private.h"

/* Reads count series as described at tide_series_set_ops.read. Unknown and removed series have no
 * samples. flushes is the head's value at the time of the selection. Takes the lock itself. Errors:
 * TIDE_ERR_UNAVAILABLE, samples have been flushed since then; those of limits, which may be NULL;
 * TIDE_ERR_NO_MEMORY, also if the arena's limit is reached; TIDE_ERR_CORRUPT, the data is from a
 * corrupt checkpoint. */
TIDE_CHECK_RESULT enum tide_err tide__head_read(struct tide_head *head, const uint32_t *refs,
                                                size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                uint64_t flushes, struct tide_query_limits *limits,
                                                struct tide_batch *batch);
/* Adds to *size what tide__head_read() would return at most. It decodes no samples. Errors:
 * the same. */
TIDE_CHECK_RESULT enum tide_err tide__head_count(struct tide_head *head, const uint32_t *refs,
                                                 size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                 uint64_t flushes, struct tide_query_limits *limits,
                                                 struct tide_read_size *size);

/* Returns the lock for selections in the index. The caller holds tide__head_lock_read(). */
struct tide_index_lock tide__head_index_lock(struct tide_head *head);

/* Sets present[i] to whether refs[i] has a sample between mint_ms and maxt_ms, both inclusive.
 * Takes the lock itself. flushes and the errors are those of tide__head_read(). */
TIDE_CHECK_RESULT enum tide_err
tide__head_find_present(struct tide_head *head, const uint32_t *refs, size_t count, int64_t mint_ms,
                        int64_t maxt_ms, uint64_t flushes, struct tide_query_limits *limits,
                        bool *present);

#endif
