#ifndef TIDE_HEAD_QUERY_READ_PRIVATE_H
#define TIDE_HEAD_QUERY_READ_PRIVATE_H

#include "head_private.h"

struct tide__reader;

/* The part of a read that is left. */
struct tide__read_request {
    const uint32_t *refs;
    size_t count;
    size_t walk_count; /* So many of these and the following series have their chains walked. */
    int64_t mint_ms, maxt_ms;
    struct tide_series_samples *out;
};

/* These read at least one of the series, and set *done to their number. The first gets what each
 * record has, and the second what is chosen among the replicas of each series. The caller holds the
 * lock. Errors: those of tide__head_read(). */
TIDE_CHECK_RESULT enum tide_err tide__read_stored_slice(struct tide__reader *rd,
                                                        const struct tide__read_request *read,
                                                        size_t *done);
TIDE_CHECK_RESULT enum tide_err tide__read_chosen_slice(struct tide__reader *rd,
                                                        const struct tide__read_request *read,
                                                        size_t *done);

/* What a reader sees. */
struct tide__view {
    enum tide_err (*read_slice)(struct tide__reader *rd, const struct tide__read_request *read,
                                size_t *done);
    uint64_t flushes;  /* The head's value at the time of the selection. */
    int64_t sealed_ms; /* The deferred samples of replicas before this time are left out. */
};

/* Reads count series as described at tide_series_set_ops.read. Unknown and removed series have no
 * samples. Takes the lock itself. Errors: TIDE_ERR_UNAVAILABLE, samples have been flushed since the
 * selection; those of limits, which may be NULL; TIDE_ERR_NO_MEMORY, also if the arena's limit is
 * reached; TIDE_ERR_CORRUPT, the data is from a corrupt checkpoint. */
TIDE_CHECK_RESULT enum tide_err tide__head_read(struct tide_head *head, const uint32_t *refs,
                                                size_t count, int64_t mint_ms, int64_t maxt_ms,
                                                const struct tide__view *view,
                                                struct tide_query_limits *limits,
                                                struct tide_batch *batch);
/* Reads all samples of some records up to maxt_ms into out, and the arena of the batch. The caller
 * holds the lock. Errors: TIDE_ERR_NO_MEMORY, TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__head_read_locked(struct tide_head *head, const uint32_t *refs,
                                                       size_t count, int64_t maxt_ms,
                                                       struct tide_batch *batch,
                                                       struct tide_series_samples *out);
/* Adds to *size what tide__head_read() would return at most. It decodes no samples. flushes
 * and the errors are those of that function. */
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
