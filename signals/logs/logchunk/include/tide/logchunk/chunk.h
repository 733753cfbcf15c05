/* Chunks: the entries of several streams, compressed in columns that are decoded separately.
 * Pushes, heads and blocks all store chunks. A chunk has its own checksums, and knows streams only
 * by the numbers that its writer gave them. Layout: docs/format/log-chunk.md.
 *
 * A run is the entries of one stream in a chunk. Runs are in ascending order of their stream
 * numbers. A run is sorted by time, and has no duplicates.
 *
 * Threads: one at a time for each builder and decoder. Reuse them, because each has a context of
 * zstd. A builder keeps memory for its largest chunk so far. A decoder holds two to three times the
 * size of the open chunk, and about ten times at worst. */
#ifndef TIDE_LOGCHUNK_CHUNK_H
#define TIDE_LOGCHUNK_CHUNK_H

#include "tide/codec/column_frames.h"
#include "tide/logmodel/entry.h"

/* The size of a chunk is that of its lines and packed metadata, plus this much for each entry. */
#define TIDE_LOGS_ENTRY_OVERHEAD_BYTES 16u
/* No chunk is larger. This bounds the memory that a decoder spends on bytes from outside. */
#define TIDE_LOGS_CHUNK_BYTES_MAX ((size_t)16 << 20)

/* ---- Writing ---- */

struct tide_logs_run_stats {
    uint32_t stream;
    uint32_t count;         /* Above 0. */
    uint32_t bytes;         /* The lines and their packed metadata have this size. */
    int64_t min_ns, max_ns; /* Both inclusive. */
};

struct tide_logs_builder;

struct tide_logs_builder *tide_logs_builder_new(void);          /* NULL: no memory. */
void tide_logs_builder_free(struct tide_logs_builder *builder); /* NULL is allowed. */
/* Drops the entries that were added. */
void tide_logs_builder_reset(struct tide_logs_builder *builder);

/* Copies an entry. Any order is allowed; that of streams and time is the cheapest.
 * Errors, and the builder is unchanged: TIDE_ERR_INVALID, the time is negative or the metadata is
 * not packed as entry.h says; TIDE_ERR_TOO_LARGE, the entry exceeds TIDE_LOGS_ENTRY_BYTES_MAX or
 * the chunk would exceed TIDE_LOGS_CHUNK_BYTES_MAX; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_builder_add(struct tide_logs_builder *builder,
                                                      uint32_t stream,
                                                      const struct tide_logs_entry *entry);
/* Returns the size of the entries that were added; 0 if there are none. */
size_t tide_logs_builder_bytes(const struct tide_logs_builder *builder);

/* Appends a chunk of the entries to out, and resets the builder, also after an error. Entries of a
 * stream with equal times keep the order in which they were added. Of duplicates only the first is
 * kept. The same entries give the same bytes with the same version of zstd.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_builder_encode(struct tide_logs_builder *builder,
                                                         enum tide_frame_compression compression,
                                                         struct tide_buf *out);
/* Returns the runs of the chunk that was encoded last, borrowed until the next one is encoded. */
const struct tide_logs_run_stats *tide_logs_builder_runs(const struct tide_logs_builder *builder,
                                                         size_t *count);

/* ---- Reading ---- */

struct tide_logs_run {
    uint32_t stream;
    uint32_t count; /* Above 0. */
};

struct tide_logs_decoder;

struct tide_logs_decoder *tide_logs_decoder_new(void);          /* NULL: no memory. */
void tide_logs_decoder_free(struct tide_logs_decoder *decoder); /* NULL is allowed. */
/* Returns the heap memory of the decoder. */
size_t tide_logs_decoder_bytes(const struct tide_logs_decoder *decoder);

/* Begins to read a chunk, and decodes only its directory. The chunk and what the hints point to are
 * borrowed until the next chunk is opened. NULL hints: read everything.
 * Errors with diag: TIDE_ERR_CORRUPT, TIDE_ERR_NEWER. TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_logs_decoder_open(struct tide_logs_decoder *decoder,
                                                       struct tide_slice chunk,
                                                       const struct tide_logs_hints *hints,
                                                       struct tide_diag *diag);

/* The consecutive parts of a chunk that a block stores apart, so that a query can leave some out.
 */
enum tide_logs_page {
    TIDE_LOGS_PAGE_DIRECTORY,
    TIDE_LOGS_PAGE_TIMES, /* With the lengths of the lines. */
    TIDE_LOGS_PAGE_IDS,
    TIDE_LOGS_PAGE_TEXT,
    TIDE_LOGS_PAGE_METADATA,
    TIDE_LOGS_PAGE_FIELDS,
    TIDE_LOGS_PAGES
};

/* Gets the offset in the open chunk at which each page ends. All but the first may be empty. */
void tide_logs_decoder_pages(const struct tide_logs_decoder *decoder, size_t ends[TIDE_LOGS_PAGES]);

/* Like tide_logs_decoder_open(), but further pages are read when they are needed. */
TIDE_CHECK_RESULT enum tide_err tide_logs_decoder_open_paged(struct tide_logs_decoder *decoder,
                                                             struct tide_slice first_page,
                                                             struct tide_pager pager,
                                                             const struct tide_logs_hints *hints,
                                                             struct tide_diag *diag);

/* An index of the open chunk's text. That a chunk has passed it for a whole predicate does not say
 * for which alternative, so the decoder asks again before it reads lines for a field. */
struct tide_logs_text_filter {
    /* Gets whether a leaf may hold for some entry. Its errors become those of the decoder. */
    enum tide_err (*may_hold)(void *context, const struct tide_predicate *leaf, bool *out);
    void *context;
};

/* Sets the filter of the open chunk. Its context is borrowed until the next one is opened. */
void tide_logs_decoder_set_filter(struct tide_logs_decoder *decoder,
                                  struct tide_logs_text_filter filter);

/* Returns the runs of the open chunk, borrowed until the next one is opened. */
const struct tide_logs_run *tide_logs_decoder_runs(const struct tide_logs_decoder *decoder,
                                                   size_t *count);

/* Gets the entries of a run from min_ns to max_ns, both inclusive. A column is read when the first
 * batch needs it. Runs may be requested in any order, and again.
 *
 * stream  The labels of the run's stream, for the hints' predicate. They become out->stream.
 * out     Its arrays are valid until the next chunk is opened, and may be changed by nobody. Its
 *         sequence is 0. Its offsets need not start at 0. Entries that cannot satisfy the hints'
 *         predicate may be left out, so its count may be 0. It may have more than the hints need.
 *         If it has groups or `selected`, it is valid only until the next batch.
 *
 * Errors: as tide_logs_decoder_open(), and those of tide_waiter_check(). After one, only opening a
 * chunk is allowed. */
TIDE_CHECK_RESULT enum tide_err tide_logs_decoder_batch(struct tide_logs_decoder *decoder,
                                                        size_t run_index, struct tide_labels stream,
                                                        int64_t min_ns, int64_t max_ns,
                                                        struct tide_logs_batch *out,
                                                        struct tide_diag *diag);

/* Does the same for a whole run, whose first and last timestamp are min_ns and max_ns. If both are
 * in one step of the hints, its entries may be counted without reading their timestamps. */
TIDE_CHECK_RESULT enum tide_err
tide_logs_decoder_whole_run(struct tide_logs_decoder *decoder, size_t run_index,
                            struct tide_labels stream, int64_t min_ns, int64_t max_ns,
                            struct tide_logs_batch *out, struct tide_diag *diag);

#endif
