/* Shared by read_samples.c and read_plan.c: the plan of a read, and what is remembered between
 * reads. */
#ifndef TIDE_HEAD_QUERY_READER_PRIVATE_H
#define TIDE_HEAD_QUERY_READER_PRIVATE_H

#include "head_private.h"

#include "tide/base/knobs.h"

#define TIDE__READ_WINDOWS 512u
/* Number of distinct timestamp arrays that are remembered. */
#define TIDE__READ_SHARED 4096u

/* The rows low … high-1 of a column are in the time range. */
struct tide__read_window {
    const struct tide__column *column;
    uint32_t count; /* Number of rows when this was determined. */
    uint32_t low;
    uint32_t high;
};

/* Consecutive rows of a column. The timestamps of a series consist of such ranges. */
struct tide__read_range {
    uint32_t column;
    uint16_t low;
    uint16_t high;
};

/* An array of timestamps that has already been built. */
struct tide__read_shared {
    uint64_t hash;
    const struct tide__read_range *ranges;
    size_t range_count;
    const int64_t *times;
};

/* The part of one chunk that is read. */
struct tide__chunk_slice {
    const uint8_t *stream; /* NULL for the open chunk. */
    int64_t start_ms;      /* Timed chunks: start of the partition. */
    uint32_t bytes;
    uint32_t column; /* TIDE__COLUMN_NONE for timed chunks. */
    uint16_t row;
    uint16_t skip; /* Number of samples before the first one to read. */
    /* Number of samples to read. In timed chunks all of them, because their times are not known
     * yet. */
    uint16_t count;
    bool packed;
};

struct tide__read_plan {
    const struct tide__record *r; /* NULL if there is nothing to read. */
    struct tide__ooo *ooo;        /* NULL if there are none. */
    /* The chunks histogram_low … histogram_high-1 are in the time range. The open chunk has index
     * histograms->count. */
    const struct tide__histograms *histograms; /* NULL if there are none in the range. */
    size_t histogram_low;
    size_t histogram_high;
    uint32_t histogram_samples; /* Number of histograms in these chunks. */
    uint64_t histogram_bytes;   /* Memory for decoding them. */
    uint32_t piece;             /* Index of its first piece. Pieces are ordered from new to old. */
    uint32_t piece_count;
    uint32_t samples;                  /* Upper limit, histograms included. */
    const struct tide__starts *starts; /* NULL if the series has no start timestamps. */
    bool has_own_times;
    bool skips_values; /* Only the timestamps are needed. Never set with has_own_times. */
};

/* The chain of chunks of one series, as far as the time range needs it. Link k is links[k *
 * walk_count + index of the walk]. */
struct tide__read_walk {
    uint32_t ref;
    uint32_t count;
    uint32_t next;
};

struct tide__reader {
    struct tide_head *head;
    struct tide_query_memory memory; /* For its own `times`, and the columns of the current read. */
    /* Timestamp arrays that series share, in all reads with the same batch. */
    struct tide_arena *times;
    bool owns_times;        /* Otherwise `times` is the arena of the batch. */
    uint64_t evicted_bytes; /* The part of the arena of timestamps that no slot refers to. */
    /* Some series of this read have timestamp arrays of their own, which are freed together with
     * the other columns. */
    bool gave_own_times;
    int64_t wanted_mint_ms;
    int64_t mint_ms; /* Not before the head's floor_ms. */
    int64_t maxt_ms;
    int64_t whole_max_ms; /* Partitions that start after this may extend beyond maxt_ms. */
    struct tide_arena *arena;
    const struct tide_window_edges *edges; /* See tide_batch. Only histograms use them. */
    uint32_t epoch;    /* Value of head->epoch to which mint_ms, windows and shared apply. */
    int64_t sealed_ms; /* See struct tide__view. */
    struct tide__chunk_slice *pieces;
    size_t piece_count;
    size_t piece_capacity;
    struct tide__read_range *ranges;
    size_t range_capacity;
    /* In the order in which the series are read. */
    struct tide__read_walk walks[TIDE_KNOB_MAX(head_read_slice_series)];
    size_t walk_count;
    size_t walk_at; /* Walks before this index have been used. */
    uint32_t walk_epoch;
    uint32_t *links;
    size_t link_capacity;
    struct tide__read_plan plans[TIDE_KNOB_MAX(head_read_slice_series)];
    struct tide__read_window windows[TIDE__READ_WINDOWS];
    struct tide__read_shared shared[TIDE__READ_SHARED];
    uint32_t shared_slots; /* Number of shared slots in use. */
    struct tide__scratch scratch;
};
static inline bool tide__ooo_overlaps(const struct tide__reader *rd,
                                      const struct tide__ooo_chunk *chunk)
{
    return chunk->start_ms + chunk->first <= rd->maxt_ms &&
           chunk->start_ms + chunk->last >= rd->mint_ms;
}

/* Gets the out-of-order chunks low … high-1 whose partitions overlap the time range. */
static inline void tide__ooo_range(const struct tide__reader *rd, const struct tide__ooo *ooo,
                                   size_t *low, size_t *high)
{
    *low = rd->mint_ms < -TIDE_HEAD_TIME_MS_MAX
               ? 0
               : tide__ooo_chunk_at(ooo, tide__partition_start(rd->head, rd->mint_ms));
    *high = rd->maxt_ms == INT64_MAX ? ooo->chunk_count : tide__ooo_chunk_at(ooo, rd->maxt_ms + 1);
}

/* Sets the time range of the next reads. What the reader remembers is lost if that changes. */
void tide__reader_set_range(struct tide__reader *rd, int64_t mint_ms, int64_t maxt_ms);
/* Reads some records. The caller holds the lock.
 * begins_series  NULL, or whether each record is the first of a group. The samples of a group's
 *                records may then lack their values, except those of the first that has any.
 * Errors: those of tide__head_read(). */
TIDE_CHECK_RESULT enum tide_err tide__read_records(struct tide__reader *rd, const uint32_t *refs,
                                                   size_t count, const bool *begins_series,
                                                   struct tide_series_samples *out);
/* Walks along the chunks of the first count series and remembers them. The series must be read in
 * this order. The caller holds the lock. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_walk(struct tide__reader *rd, const uint32_t *refs,
                                                size_t count);
/* Plans the pieces of one series, whose record is already in the plan. The caller holds the lock.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_plan(struct tide__reader *rd, uint32_t ref,
                                                struct tide__read_plan *plan);

#endif
