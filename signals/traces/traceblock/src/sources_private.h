/* The chunks that a rewrite reads, numbered from 0: those of pushes, or those of blocks. Errors
 * with diag: those of opening and reading blocks, of the decoder and of the limits;
 * TIDE_ERR_CANCELED. */
#ifndef TIDE_TRACEBLOCK_SOURCES_PRIVATE_H
#define TIDE_TRACEBLOCK_SOURCES_PRIVATE_H

#include "block_private.h"

#include "tide/signal/block_ops.h"

/* Both ends are inclusive. */
struct tide__time_range {
    int64_t min_ns, max_ns;
};

#define TIDE__ALL_TIMES ((struct tide__time_range){0, INT64_MAX})

static inline bool tide__range_overlaps(struct tide__time_range range, int64_t min_ns,
                                        int64_t max_ns)
{
    return min_ns <= range.max_ns && max_ns >= range.min_ns;
}

struct tide__source_block;
struct tide__source_chunk;

/* The caller sets the fields up to `diag`, and zeroes the others. */
struct tide__sources {
    const struct tide_traces_chunk *pushes; /* With `count`; or else `input`. */
    size_t count;
    const struct tide_block_input *input;
    struct tide_query_limits *limits; /* May be NULL, like `stop`. */
    const _Atomic bool *stop;
    struct tide_diag *diag;

    const struct tide_block_entry *bad; /* The input that could not be read, or NULL. */
    struct tide_traces_decoder *decoder;

    struct tide_block_cache *cache;
    struct tide__source_block *blocks;
    struct tide__source_chunk *chunks;
    size_t chunk_capacity;
    /* The chunk that was loaded last is in this block. NULL for a push. */
    struct tide__source_block *block;
    struct tide_traces_chunk_pages pages;
    struct tide_arena *partitioned; /* Holds `pushes` after they were replaced. May be NULL. */
};

/* Opens the blocks, and lists their chunks. Close the sources also on failure. */
TIDE_CHECK_RESULT enum tide_err tide__sources_open(struct tide__sources *sources,
                                                   uint64_t cache_bytes);
void tide__sources_close(struct tide__sources *sources);

/* The most groups of days (tide/blockfile/days.h). */
#define TIDE__RANGES_MAX 65u
/* If the pushes would be read for many of the ranges, replaces them by chunks that each have the
 * spans of one. These take at most twice as much memory. The ranges ascend, and cover all spans. */
TIDE_CHECK_RESULT enum tide_err tide__sources_partition(struct tide__sources *sources,
                                                        const struct tide__time_range *ranges,
                                                        size_t count);

/* Gets the time range and the size of a chunk without reading it. */
struct tide__time_range tide__source_times(const struct tide__sources *sources, size_t number,
                                           uint32_t *bytes);
/* Opens the table of a chunk, which is valid until the next chunk is loaded. With `decodes`, it
 * also opens the chunk in sources->decoder. */
TIDE_CHECK_RESULT enum tide_err tide__source_load(struct tide__sources *sources, size_t number,
                                                  bool decodes, struct tide_traces_table *out);
/* Gets a fragment of the chunk in the decoder. */
TIDE_CHECK_RESULT enum tide_err tide__source_trace(struct tide__sources *sources, size_t index,
                                                   unsigned columns, struct tide_trace *out);
/* Returns whether a trace of the chunk that was loaded last belongs to the shard of its block. */
bool tide__source_owns(const struct tide__sources *sources, struct tide_trace_id id);
/* For the chunk that was loaded last, these return whether a tombstone may delete spans of a trace
 * that start in a range, and whether one deletes a span, which has all its columns. */
bool tide__source_may_delete(const struct tide__sources *sources, struct tide_trace_id id,
                             int64_t min_ns, int64_t max_ns);
bool tide__source_deletes(const struct tide__sources *sources, struct tide_trace_id id,
                          const struct tide_span *span);

#endif
