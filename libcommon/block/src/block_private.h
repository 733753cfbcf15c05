/* The layout of a block, shared by builder and reader: docs/format/block.md.
 *   magic, pages, index pieces, page table pieces, info piece, footer */
#ifndef TIDE_BLOCK_BLOCK_PRIVATE_H
#define TIDE_BLOCK_BLOCK_PRIVATE_H

#include "tide/block/block.h"
#include "tide/block/times.h"
#include "tide/block/values.h"
#include "tide/index/index.h"

#include <pthread.h>
#include <stdatomic.h>

#define TIDE__BLOCK_MAGIC "TIDEBLK1"
#define TIDE__BLOCK_MAGIC_BYTES 8u
#define TIDE__BLOCK_VERSION 1u

/* ---- Pieces: bytes with a checksum, compressed if that saves enough ---- */

/* Header: u32 CRC-32C of everything after it, u32 stored bytes after the header, u32 uncompressed
 * bytes, u8 codec, 3 zero bytes. */
#define TIDE__PIECE_HEAD_BYTES 16u
#define TIDE__PIECE_RAW_MAX ((size_t)4 << 20)
enum tide__codec { TIDE__RAW = 0, TIDE__LZ4 = 1 };

/* Appends raw as a piece. Errors: TIDE_ERR_TOO_LARGE, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__piece_write(struct tide_slice raw, bool high_compression,
                                                  struct tide_buf *out);
/* Appends the content of the piece at the beginning of in, and sets *used to the length of the
 * piece. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__piece_read(struct tide_slice in, struct tide_buf *out,
                                                 size_t *used);

/* ---- Footer ---- */

struct tide__section {
    uint64_t offset;
    uint64_t bytes;
};
struct tide__footer {
    struct tide__section index, table, info;
};
#define TIDE__FOOTER_BYTES 64u
void tide__footer_write(const struct tide__footer *footer, struct tide_buf *out);
/* Reads the footer, and checks that all sections are within the file's size. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED, with the fault in diag. */
TIDE_CHECK_RESULT enum tide_err tide__footer_read(struct tide_slice in, uint64_t size,
                                                  struct tide__footer *out, struct tide_diag *diag);

void tide__info_write(const struct tide_block_info *info, struct tide_buf *out);
TIDE_CHECK_RESULT enum tide_err tide__info_read(struct tide_slice in, struct tide_block_info *out);

/* ---- Page table ---- */

struct tide__page_entry {
    int64_t slice; /* Number of its time slice, which begins at slice * slice_ms. */
    uint32_t first_series;
    uint32_t series;
    uint64_t offset;
    uint32_t bytes; /* Stored size, with the piece's header. */
    int64_t min_ms, max_ms;
};
void tide__table_write(const struct tide__page_entry *pages, size_t count, struct tide_buf *out);
/* Reads the page table into *pages, which the caller frees. Checks that pages are sorted by slice
 * and series, do not overlap, and lie between the magic and end. */
TIDE_CHECK_RESULT enum tide_err tide__table_read(struct tide_slice in, uint64_t end,
                                                 uint64_t series, struct tide__page_entry **pages,
                                                 size_t *count);

/* ---- Pages ---- */

/* A page is closed when it reaches this size, uncompressed. */
#define TIDE__PAGE_BYTES ((size_t)64 << 10)

enum tide__chunk_kind {
    /* A flag: start timestamps follow. */
    TIDE__CHUNK_FLOATS = 0,
    TIDE__CHUNK_HISTOGRAMS = 1,
    TIDE__CHUNK_STARTS = 2
};

struct tide__chunk {
    uint8_t kind;
    bool is_direct;  /* The bytes have the form of direct.c. */
    bool rises;      /* Only if is_direct: no value is less than the one before it. */
    uint32_t column; /* Floats only: index of the column in its page. */
    uint32_t count;
    struct tide_slice bytes;
};

/* Timestamps that chunks of a page share. They stay encoded in memory: decoded, they would take
 * several times as much as the values of a series that does not share them. */
struct tide__column {
    struct tide_slice bytes;
    uint32_t count;
    int64_t min_ms, max_ms;
    uint64_t step_ms; /* Distance between all neighbours, or 0 if it varies. */
};

/* A parsed page in memory. Immutable and reference-counted. */
struct tide__page {
    atomic_uint refs;
    struct tide_buf raw; /* Followed by TIDE_VALUES_PAD bytes. */
    int64_t slice;
    uint32_t first_series;
    uint32_t series;
    uint32_t column_count;
    uint32_t chunk_count;
    uint32_t *first_chunks; /* series + 1 items. */
    struct tide__chunk *chunks;
    struct tide__column *columns;
    uint64_t memory_bytes;
};

/* Decodes the timestamps of a column, for which times_ms must have room. Cannot fail, because
 * tide__page_parse() has decoded them once. */
void tide__column_decode(const struct tide__page *page, uint32_t column, int64_t *times_ms);

/* Parses a page. Takes over the content of raw, which must be followed by TIDE_VALUES_PAD bytes.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_parse(struct tide_buf *raw, struct tide__page **out);
void tide__page_unref(struct tide__page *page); /* NULL is allowed. */
/* Creates a page with the numbers of another one and room for its arrays, without content. Errors:
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_new(const struct tide__page *like,
                                               struct tide__page **out);
/* Sets memory_bytes. */
void tide__page_measure(struct tide__page *page);

/* A decoded chunk. The timestamps of floats are in their column. */
struct tide__decoded {
    const struct tide_histogram *histograms; /* In the arena. NULL if the chunk has floats. */
    bool has_starts;
    bool no_nan; /* No value is NaN. If false, there may or may not be one. */
    uint32_t count;
    int64_t times_ms[TIDE_VALUES_MAX]; /* Histograms only. */
    int64_t starts_ms[TIDE_VALUES_MAX];
};
/* Decodes a chunk. The bits of floats are written to bits, which must have room for all of them.
 * Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__chunk_decode(const struct tide__chunk *chunk,
                                                   struct tide_arena *arena, uint64_t *bits,
                                                   struct tide__decoded *out);

/* Decodes the values of a chunk of floats, and sets *used to the bytes that they take. Errors:
 * TIDE_ERR_CORRUPT. */
TIDE_CHECK_RESULT enum tide_err tide__floats_decode(const struct tide__chunk *chunk, uint64_t *bits,
                                                    size_t *used);

/* ---- Pages that are read often (direct.c) ---- */

/* Copies a page, and changes its chunks so that single values can be decoded. Chunks for which that
 * is not possible stay as they are. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__page_convert(const struct tide__page *page,
                                                   struct tide__page **out);
/* Decode all or some values of a chunk with is_direct set. */
void tide__direct_decode(const struct tide__chunk *chunk, uint64_t *bits);
void tide__direct_pick(const struct tide__chunk *chunk, const struct tide_value_picks *picks,
                       double *picked);

/* ---- Cache ---- */

/* Gets a page from the cache, or reads and parses it. *out holds a reference. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, those of the file. */
TIDE_CHECK_RESULT enum tide_err tide__block_page(struct tide_block *block, size_t page,
                                                 struct tide__page **out, struct tide_diag *diag);
/* Returns NULL if the page is not there. Sets *often once, when the page has been read several
 * times. */
struct tide__page *tide__cache_get(struct tide_block_cache *cache, uint64_t block, size_t page,
                                   bool *often);
void tide__cache_put(struct tide_block_cache *cache, uint64_t block, size_t page,
                     struct tide__page *value);
/* Puts another form of a page in its place, if the page is still there. */
void tide__cache_replace(struct tide_block_cache *cache, uint64_t block, size_t page,
                         struct tide__page *value);
void tide__cache_drop_block(struct tide_block_cache *cache, uint64_t block);
/* Returns a number that identifies a block in the cache. */
uint64_t tide__cache_block_id(struct tide_block_cache *cache);

/* ---- An open block ---- */

/* The pages of one time slice, which are adjacent. */
struct tide__slice {
    size_t first_page;
    int64_t min_ms, max_ms; /* Time range of its samples. */
};

struct tide_block {
    atomic_uint refs;
    struct tide_blob file;
    struct tide_block_cache *cache;
    uint64_t cache_id;
    struct tide_block_info info;
    struct tide_index *index;
    struct tide__page_entry *pages;
    size_t page_count;
    /* One more than slice_count: the last item marks the end of the pages. */
    struct tide__slice *slices;
    size_t slice_count;
    _Atomic uint64_t *fingerprints;    /* Indexed by reference; 0 if not computed yet. */
    _Atomic uint64_t fingerprint_seed; /* Seed plus 1; 0 if there is none yet. */
};

/* Computes tide_block_info.tail_hash of a file. Errors: those of files. */
TIDE_CHECK_RESULT enum tide_err tide__block_tail_hash(const char *path, uint64_t *out,
                                                      struct tide_diag *diag);

#endif
