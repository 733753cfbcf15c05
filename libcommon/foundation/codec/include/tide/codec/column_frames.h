/* Frames, the compressed byte strings of which the columns of logs and traces consist, and
 * sequences of integers in frames. Layout: docs/format/log-chunk.md. Threads: one at a time for
 * each writer and reader. */
#ifndef TIDE_CODEC_COLUMN_FRAMES_H
#define TIDE_CODEC_COLUMN_FRAMES_H

#include "tide/base/slice.h"

/* This many bytes after each array and each frame may be read. */
#define TIDE_FRAME_PADDING 64u

enum tide_frame_compression {
    TIDE_FRAME_FAST,  /* For pushes. */
    TIDE_FRAME_DENSE, /* For blocks. */
};

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are copied as they stand");

/* ---- Writing ---- */

/* Running out of memory sets out.failed. Later calls then do nothing. */
struct tide_frame_writer {
    struct tide_buf out;      /* The sections of the chunk. */
    struct tide_arena *arena; /* Reset after each chunk. */
    enum tide_frame_compression compression;
    /* Set it while the bytes are independent draws from a small alphabet. Their short matches are
     * then ignored in blocks: they take more space than Huffman codes, and decode slower. */
    bool long_matches_only;
    struct ZSTD_CCtx_s *zstd; /* NULL until a frame is compressed. */
};

void tide_frame_writer_deinit(struct tide_frame_writer *writer);
/* Returns an array in the arena, not zeroed, and padded by TIDE_FRAME_PADDING. NULL if the writer
 * has failed. */
void *tide_frame_writer_array(struct tide_frame_writer *writer, size_t count, size_t bytes_each);
void tide_frame_put(struct tide_frame_writer *writer, struct tide_slice bytes);
void tide_frame_put_integers(struct tide_frame_writer *writer, const uint64_t *values,
                             size_t count);

/* ---- Reading ---- */

/* The first error stays in `err`. After it, all functions return NULL or an empty slice. */
struct tide_frame_reader {
    struct tide_reader section; /* The rest of the current section. */
    struct tide_arena *arena;   /* Has all results. Reset for each chunk. */
    enum tide_err err;
    struct ZSTD_DCtx_s *zstd; /* NULL until a frame is decompressed. */
};

void tide_frame_reader_deinit(struct tide_frame_reader *reader);
/* Makes the reader fail with TIDE_ERR_CORRUPT unless `holds`. Returns whether it has not failed. */
static inline bool tide_frame_expect(struct tide_frame_reader *reader, bool holds)
{
    if (reader->err == TIDE_OK && (!holds || reader->section.failed))
        reader->err = TIDE_ERR_CORRUPT;
    return holds && reader->err == TIDE_OK;
}
/* Returns an array that is not zeroed. TIDE_FRAME_PADDING zeroes follow it. */
void *tide_frame_reader_array(struct tide_frame_reader *reader, size_t count, size_t bytes_each);
/* Returns the contents of the next frame, padded like an array. It fails if they are longer than
 * bytes_max. */
struct tide_slice tide_frame_get(struct tide_frame_reader *reader, size_t bytes_max);
uint64_t *tide_frame_get_integers(struct tide_frame_reader *reader, size_t count);
/* Moves past frames without decompressing them. A sequence of integers is two frames. */
void tide_frame_skip(struct tide_frame_reader *reader, unsigned count);
/* Divides the contents of a frame into the `count` entries of a dictionary, which are numbered
 * from 1. Item 0 is empty. It fails if an entry is longer than bytes_max. */
struct tide_slice *tide_frame_entries(struct tide_frame_reader *reader, struct tide_slice contents,
                                      size_t count, size_t bytes_max);

/* Reads a uvarint from the contents of a frame, without a call if it has one byte. */
static inline uint64_t tide_frame_code(struct tide_reader *codes)
{
    if (codes->rest.len == 0 || *codes->rest.ptr >= 0x80) {
        struct tide_reader copy = *codes; /* So that the caller can keep its reader in registers. */
        const uint64_t code = tide_get_uvarint(&copy);

        *codes = copy;
        return code;
    }
    codes->rest.len--;
    return *codes->rest.ptr++;
}

/* The pages of a chunk behind its first one, which are read when they are needed. Zeroed: none. */
struct tide_pager {
    size_t bytes; /* These pages have this size together. */
    /* Gets the bytes from an offset in them, below `bytes`, to the end of its page. They are
     * borrowed like the chunk. Its errors become those of the frame reader. */
    enum tide_err (*read)(void *context, size_t offset, struct tide_slice *out);
    void *context;
};

/* Returns the bytes at an offset in a chunk. It fails unless they are in one page. */
struct tide_slice tide_frame_fetch(struct tide_frame_reader *reader, struct tide_slice first_page,
                                   const struct tide_pager *pager, size_t offset, size_t len);

#endif
