/* Shared by the files that read and write blocks. All numbers of fixed width are big-endian. */
#ifndef TIDE_FORMATS_TSDB_TSDB_PRIVATE_H
#define TIDE_FORMATS_TSDB_TSDB_PRIVATE_H

#include "tide/base/file.h"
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

/* A file in memory. */
struct tsdb_file {
    const char *path; /* For errors. */
    struct tide_slice bytes;
    bool sums_ignored; /* For fuzzing only: random input never has correct checksums. */
};

/* Returns TIDE_ERR_CORRUPT, and sets diag to what is wrong and where. */
static inline enum tide_err tide__tsdb_fail(const struct tsdb_file *file, uint64_t at,
                                            const char *what, const char *why,
                                            struct tide_diag *diag)
{
    tide_diag_set(diag, "%s, byte %" PRIu64 ": %s %s", file->path, at, what, why);
    return TIDE_ERR_CORRUPT;
}
/* Gets size bytes at position `at`, and checks the CRC-32C that follows them. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_summed(const struct tsdb_file *file, uint64_t at,
                                                  uint64_t size, const char *what,
                                                  struct tide_slice *out, struct tide_diag *diag);

/* ---- Index ---- */

struct tsdb_index {
    struct tsdb_file file;
    struct tide_slice symbols; /* Lengths and texts. */
    uint32_t *symbol_at;       /* Position of each symbol in them. */
    uint32_t symbol_count;
    struct tide_slice refs; /* References of all series, 4 bytes each, sorted. */
};

/* Checks the parts that all series need. Borrows file.path and file.bytes. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_index_open(struct tsdb_file file, struct tsdb_index *out,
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
};
/* Gets series i of refs. The pairs are in arena; the texts borrow from the file. */
TIDE_CHECK_RESULT enum tide_err tide__tsdb_index_series(const struct tsdb_index *index, size_t i,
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
TIDE_CHECK_RESULT enum tide_err tide__tsdb_tombstones_read(struct tsdb_file file,
                                                           struct tsdb_tombstones *out,
                                                           struct tide_diag *diag);

/* ---- Reader ---- */

struct tide_tsdb_reader {
    char *dir; /* NULL while fuzzing: then there are no files besides those in memory. */
    struct tide_file_map index_map;
    char *index_path;
    struct tsdb_index index;
    struct tsdb_tombstones tombstones;
    size_t series_tombstone; /* First tombstone that may apply to the current series, */
    size_t tombstone;        /* and to the next samples of the chunk. */

    size_t series_next;
    struct tsdb_series series;
    struct tide_arena *labels;

    struct tide_file_map segment_map; /* The open chunk file. */
    char *segment_path;
    struct tsdb_file segment;
    uint64_t segment_number; /* Counted from 0; UINT64_MAX if none is open. */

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

/* Returns dir/name, or dir if name is NULL. The caller frees it. Returns NULL if there is no
 * memory. */
char *tide__tsdb_path(const char *dir, const char *name);

#endif
