/* Chunks of native histograms: runs of one series' histograms, encoded as bytes. The layout that
 * they share (schema, spans, bounds) is written only when it changes; counts are written as
 * differences to the previous histogram. Layout: docs/format/histogram.md. */
#ifndef TIDE_CHUNK_HISTOGRAM_CHUNK_H
#define TIDE_CHUNK_HISTOGRAM_CHUNK_H

#include "tide/chunk/histogram_read.h"

/* A chunk that is appended to. A zeroed one is empty. It owns its memory. */
struct tide_histogram_chunk {
    struct tide_buf stream;
    uint32_t count;
    int64_t first_ms;
    int64_t last_ms;
    /* State for appending the next histogram: */
    int64_t delta_ms;
    uint64_t sum_bits;
    struct tide_buf layout; /* The current layout, encoded; empty at first. */
    double *counts;         /* Counts of the last histogram with that layout. */
    size_t count_capacity;
    bool integers;   /* Whether all these counts are integers. */
    bool ends_stale; /* The last histogram is a stale marker. */
    /* Upper limit of the memory for decoding the chunk. */
    uint64_t decoded_bytes;
};

void tide_histogram_chunk_deinit(struct tide_histogram_chunk *chunk);
/* Empties the chunk, and keeps its memory. */
void tide_histogram_chunk_reset(struct tide_histogram_chunk *chunk);
/* Appends a histogram that is newer than the last one. Errors: TIDE_ERR_NO_MEMORY, and the chunk is
 * unusable. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_chunk_append(struct tide_histogram_chunk *chunk,
                                                            int64_t ts_ms,
                                                            const struct tide_histogram *h);
/* Replaces the content by a copy of another chunk's stream of count histograms, so that more can be
 * appended. Errors, after which the chunk is unusable: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_chunk_resume(struct tide_histogram_chunk *chunk,
                                                            struct tide_slice stream, size_t count,
                                                            struct tide_arena *scratch);
/* Decodes a stream of exactly count histograms. times_ms and out have room for them; the arrays of
 * the histograms are in arena. Timestamps increase strictly. Safe with any content. Errors:
 * TIDE_ERR_CORRUPT, also if bytes are left over; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_chunk_decode(struct tide_slice stream, size_t count,
                                                            struct tide_arena *arena,
                                                            int64_t *times_ms,
                                                            struct tide_histogram *out);
/* Does the same for the histograms that a read needs. Others take no memory. Damage after the time
 * range is not noticed. */
TIDE_CHECK_RESULT enum tide_err tide_histogram_chunk_read(struct tide_slice stream, size_t count,
                                                          struct tide_histogram_read *read);

#endif
