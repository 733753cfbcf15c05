#ifndef TIDE_BLOCK_BUILD_PRIVATE_H
#define TIDE_BLOCK_BUILD_PRIVATE_H

#include "block_private.h"

/* Number of columns in which a page looks for equal timestamps. */
#define TIDE__COLUMNS_KNOWN 64u

struct tide__known_column {
    int64_t *times_ms; /* Has room for TIDE_VALUES_MAX once it has been used. */
    size_t count;      /* 0 if the entry is empty. */
    uint64_t hash;
    uint32_t id;
};

/* A page that is being written. Empty if all fields but slice are zero. */
struct tide__page_build {
    int64_t slice;
    uint32_t first_series;
    uint32_t series;        /* 0 if the page is empty. */
    uint32_t series_chunks; /* Number of chunks of the last series. */
    uint32_t column_count;
    int64_t min_ms, max_ms;
    /* The parts of the page: for each series, for each chunk, for each column. */
    struct tide_buf chunk_counts;
    struct tide_buf kinds, places, lengths;
    struct tide_buf column_counts, columns;
    struct tide_buf chunks;
    struct tide__known_column known[TIDE__COLUMNS_KNOWN];
};

/* Works like tide_block_builder_series(), but borrows the labels until the last samples of the
 * series have been added. */
void tide__builder_series_borrowed(struct tide_block_builder *b, struct tide_hash128 identity,
                                   struct tide_labels labels);

void tide__page_build_deinit(struct tide__page_build *page);
bool tide__page_build_full(const struct tide__page_build *page);
bool tide__page_build_empty(const struct tide__page_build *page);
/* Append a chunk of a series, which must be the last one of the page or a later one. 1 <= count <=
 * TIDE_VALUES_MAX. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_build_floats(struct tide__page_build *page,
                                                        uint32_t series, const int64_t *times_ms,
                                                        const uint64_t *bits,
                                                        const int64_t *starts_ms, size_t count);
TIDE_CHECK_RESULT enum tide_err
tide__page_build_histograms(struct tide__page_build *page, uint32_t series, const int64_t *times_ms,
                            const struct tide_histogram *const *histograms,
                            const int64_t *starts_ms, size_t count);
/* Appends the page to out as a piece, and empties it. Sets all fields of *entry but the offset. raw
 * is scratch space. */
TIDE_CHECK_RESULT enum tide_err tide__page_build_write(struct tide__page_build *page,
                                                       bool high_compression, struct tide_buf *raw,
                                                       struct tide_buf *out,
                                                       struct tide__page_entry *entry);
/* Prefetches the place in the index of a series that the caller adds soon. */
void tide__builder_prefetch(const struct tide_block_builder *b, struct tide_hash128 identity);

#endif
