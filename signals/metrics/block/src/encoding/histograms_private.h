/* The chunks of native histograms in blocks. A run, in which a counter of integers only grows, has
 * a column for each bucket. Other histograms are rows, as in heads. Layout:
 * docs/format/histogram.md. */
#ifndef TIDE_BLOCK_ENCODING_HISTOGRAMS_PRIVATE_H
#define TIDE_BLOCK_ENCODING_HISTOGRAMS_PRIVATE_H

#include "tide/block/times.h"
#include "tide/chunk/histogram_chunk.h"

/* A chunk of columns has at most this many counts. One of rows ends with the histogram that reaches
 * as many bytes. So both fit into a page, and need about 2 MiB when they are decoded. */
#define TIDE__HISTOGRAM_COUNTS_MAX ((size_t)256 << 10)

/* The flags of a segment: of neighbours with the same layout and reset hint. */
#define TIDE__SEGMENT_RESET 3u
#define TIDE__SEGMENT_LAYOUT 4u

/* Appends a chunk with the first of *count histograms, 1 to TIDE_VALUES_MAX, and reduces *count to
 * their number. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err
tide__histograms_encode(const int64_t *times_ms, const struct tide_histogram *const *histograms,
                        uint16_t *count, struct tide_buf *out);

struct tide__encoded_histograms {
    struct tide_slice bytes; /* TIDE_VALUES_PAD readable bytes must follow. */
    size_t count;
    size_t column_count; /* 0 if they are rows. */
};
/* Passes over a chunk of 1 to TIDE_VALUES_MAX histograms. Makes r fail if it is too short. */
struct tide__encoded_histograms tide__histograms_get_encoded(struct tide_reader *r, size_t count);
/* Returns about the most memory that the histograms need when they are decoded. */
uint64_t tide__histograms_decoded_bytes(struct tide__encoded_histograms chunk);
/* Decodes the histograms that a read needs. Safe with any content, but damage may go unnoticed.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__histograms_decode(struct tide__encoded_histograms chunk,
                                                        struct tide_histogram_read *read);

#endif
