/* Shared by the files that read and write blocks. All numbers of fixed width are big-endian. */
#ifndef TIDE_FORMATS_TSDB_TSDB_PRIVATE_H
#define TIDE_FORMATS_TSDB_TSDB_PRIVATE_H

#include "tide/base/blob.h"
#include "tide/base/file.h"
#include "tide/base/map.h"
#include "tide/formats/tsdb_block.h"
#include "tide/labels/symbols.h"

#include <inttypes.h>

#define TSDB_INDEX_MAGIC 0xbaaad700u
#define TSDB_INDEX_VERSION 2u
#define TSDB_INDEX_HEADER_BYTES 5u
#define TSDB_SEGMENT_MAGIC 0x85bd40ddu
#define TSDB_SEGMENT_VERSION 1u
#define TSDB_SEGMENT_HEADER_BYTES 8u
#define TSDB_TOMBSTONES_MAGIC 0x0130ba30u
#define TSDB_TOMBSTONES_VERSION 1u
/* Series begin at multiples of this. Their references are the position divided by it. */
#define TSDB_SERIES_ALIGN 16u
/* Six offsets and a checksum. */
#define TSDB_TOC_BYTES 52u

static inline uint32_t tide__be32(const uint8_t *p)
{
    return (uint32_t)p[0] << 24 | (uint32_t)p[1] << 16 | (uint32_t)p[2] << 8 | p[3];
}

static inline void tide__store_be32(uint8_t *p, uint32_t v)
{
    for (int i = 3; i >= 0; i--, v >>= 8)
        p[i] = (uint8_t)v;
}

static inline void tide__put_be32(struct tide_buf *out, uint32_t v)
{
    uint8_t bytes[4];

    tide__store_be32(bytes, v);
    tide_buf_add(out, bytes, sizeof(bytes));
}

static inline uint64_t tide__be64(const uint8_t *p)
{
    return (uint64_t)tide__be32(p) << 32 | tide__be32(p + 4);
}

/* ---- Files ---- */

/* Limit for what is read in one piece: a series, a chunk, the tombstones, or meta.json, which lists
 * all blocks that its block was merged from. */
#define TSDB_RECORD_BYTES_MAX ((size_t)64 << 20)

/* Bytes from a file are valid until it is read again. */
struct tsdb_file {
    char *path; /* For errors. */
    struct tide_blob blob;
    struct tide_buf buffer;
    uint64_t buffer_at;
    size_t ahead_bytes; /* Above 0. */
    bool sums_ignored;  /* For fuzzing only: random input never has correct checksums. */
};

/* Returns TIDE_ERR_CORRUPT, and sets diag to what is wrong and where. */
static inline enum tide_err tide__tsdb_fail(const struct tsdb_file *file, uint64_t at,
                                            const char *what, const char *why,
                                            struct tide_diag *diag)
{
    tide_diag_set(diag, "%s, byte %" PRIu64 ": %s %s", file->path, at, what, why);
    return TIDE_ERR_CORRUPT;
}
/* Opens dir/name. The bucket may be NULL. The caller closes the file, also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_file_open(struct tide_objects *bucket, const char *dir,
                                                     const char *name, size_t ahead_bytes,
                                                     struct tsdb_file *out, struct tide_diag *diag);
void tide__tsdb_file_close(struct tsdb_file *file);
/* Gets size bytes at position `at`: fewer at the end of the file, and none after an error. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_peek(struct tsdb_file *file, uint64_t at, uint64_t size,
                                                struct tide_slice *out, struct tide_diag *diag);
/* Reads a varint below 2^32, and moves *at behind it. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_length(struct tsdb_file *file, uint64_t *at,
                                                  const char *what, uint64_t *out,
                                                  struct tide_diag *diag);
/* Gets size bytes at position `at`, and checks the CRC-32C that follows them. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_summed(struct tsdb_file *file, uint64_t at,
                                                  uint64_t size, const char *what,
                                                  struct tide_slice *out, struct tide_diag *diag);

/* The items of a part of the index that has a length, a count, the items and a checksum. */
struct tsdb_section {
    uint64_t at, end, count;
};
/* Checks such a part, which may be larger than memory. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_section(struct tsdb_file *file, uint64_t at,
                                                   const char *what, struct tsdb_section *out,
                                                   struct tide_diag *diag);

/* Reads the meta.json of a folder that has its path and arena, or else sets its damage.
 * Errors: TIDE_ERR_NO_MEMORY, which says nothing about the block. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_meta_read(struct tide_objects *bucket,
                                                     struct tide_tsdb_folder *folder);
/* Prepares for doing that on several threads. */
void tide__tsdb_meta_init(void);

/* ---- Index ---- */

struct tsdb_symbols {
    struct tide_blob blob; /* The index, or a local copy of its table. */
    struct tsdb_section table;
    uint32_t *page_at;     /* Position of each page in the table, and the end of the last. */
    struct tide_map pages; /* The cache. */
    size_t bytes, bytes_max;
    struct tide_buf scratch;
};
TIDE_CHECK_RESULT enum tide_err tide__tsdb_symbols_open(struct tsdb_symbols *symbols,
                                                        struct tsdb_file *file, uint64_t at,
                                                        struct tide_diag *diag);
void tide__tsdb_symbols_close(struct tsdb_symbols *symbols);
/* Gets a symbol below table.count. It is valid until the next eviction. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_symbol(struct tsdb_symbols *symbols, uint64_t symbol,
                                                  struct tide_slice *out, struct tide_diag *diag);
/* Shrinks the cache to bytes_max. */
void tide__tsdb_symbols_evict(struct tsdb_symbols *symbols);

struct tsdb_index {
    struct tsdb_file file;
    struct tsdb_symbols symbols;
    struct tsdb_section refs;   /* References of all series, 4 bytes each, sorted. */
    struct tsdb_file refs_file; /* The same file. It owns only its buffer. */
};

/* Checks the parts that all series need. The caller has set file and symbols.bytes_max, and closes
 * the index also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_index_open(struct tsdb_index *index,
                                                      struct tide_diag *diag);
void tide__tsdb_index_close(struct tsdb_index *index);

/* A series: its labels, and its chunks, which are read one by one. */
struct tsdb_series {
    uint32_t ref;
    uint64_t at; /* Position of its content, for errors. */
    struct tide_labels labels;
    struct tide_reader chunks;
    uint64_t chunks_left;
    bool begun;
    /* The current chunk: number of the file in the upper half, position in the lower. */
    uint64_t chunk;
    int64_t first_ms, last_ms; /* Its time range. */
};
/* Gets series i of refs. The pairs are in arena; the texts are valid until the next call. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_index_series(struct tsdb_index *index, size_t i,
                                                        struct tide_arena *arena,
                                                        struct tsdb_series *out,
                                                        struct tide_diag *diag);
/* Goes to the next chunk and sets series->chunk. Returns TIDE_END after the last one. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_next_chunk(const struct tsdb_index *index,
                                                      struct tsdb_series *series,
                                                      struct tide_diag *diag);

/* ---- Tombstones ---- */

struct tsdb_tombstone {
    uint64_t ref;
    int64_t start_ms; /* Both are inclusive. */
    int64_t end_ms;
};
struct tsdb_tombstones {
    struct tsdb_tombstone *items; /* Sorted by ref, then start. */
    size_t count;
};
/* Reads all tombstones. The file may be empty. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_tombstones_read(struct tsdb_file *file,
                                                           struct tsdb_tombstones *out,
                                                           struct tide_diag *diag);

/* ---- Reader ---- */

struct tide_tsdb_reader {
    char *dir; /* NULL while fuzzing: then there are no files besides those in memory. */
    struct tide_tsdb_read_options options;
    struct tsdb_index index;
    struct tsdb_tombstones tombstones;
    size_t series_tombstone; /* First tombstone that may apply to the current series, */
    size_t tombstone;        /* and to the next samples of the chunk. */

    size_t series_next, series_end;
    struct tsdb_series series;
    struct tide_arena *labels;

    struct tsdb_file segment; /* The open chunk file. */
    uint64_t segment_number;  /* Counted from 0; UINT64_MAX if none is open. */

    /* Used in turn, because decoding a chunk needs the last histogram of the previous one. */
    struct tide_arena *chunks[2];
    unsigned turn;
    struct tide_series_samples samples; /* Samples of the current chunk. */
    size_t sample_next;
    uint64_t deleted_samples;
};

/* ---- Writer ---- */

struct tsdb_written {
    size_t labels_at;     /* Index in labels. */
    uint32_t label_count; /* Number of pairs. */
    uint32_t chunk_count;
    size_t chunks_at; /* Position in chunks. */
    size_t chunks_len;
};

struct tide_tsdb_writer {
    char *dir;
    char *path; /* Path of the unfinished block. */
    struct tide_tsdb_meta meta;
    uint64_t chunk_count;

    struct tide_symbols symbols;
    uint32_t *labels; /* Names and values of all series in turn, as symbols. */
    size_t label_count;
    size_t label_capacity;
    struct tsdb_written *series; /* In the order in which they were added. */
    size_t series_count;
    size_t series_capacity;
    struct tide_buf chunks; /* Index entries of the chunks. */
    int64_t last_ms;        /* End of the last chunk of the current series. */
    uint64_t last_chunk;

    struct tide_file_writer *segment; /* NULL if no chunk file is open. */
    uint32_t segment_count;
    struct tide_buf record;
    struct tide_arena *arena;
};

/* Writes the index file, and sorts the labels. Errors: like tide_tsdb_writer_commit(). */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_index_write(struct tide_tsdb_writer *writer,
                                                       struct tide_diag *diag);

/* Returns dir/name, or one of them if the other is empty. name may be NULL. The caller frees it.
 * Returns NULL if there is no memory. */
char *tide__tsdb_path(const char *dir, const char *name);

#endif
