/* Frames, the compressed byte strings of which the sections of a chunk consist, and sequences of
 * integers in frames. */
#ifndef TIDE_LOGCHUNK_FRAME_PRIVATE_H
#define TIDE_LOGCHUNK_FRAME_PRIVATE_H

#include "tide/logchunk/chunk.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "words are copied as they stand");

static inline uint64_t tide__logs_zigzag(int64_t v)
{
    return ((uint64_t)v << 1) ^ (v < 0 ? UINT64_MAX : 0);
}

/* The result is in two's complement, so that sums of hostile values wrap around. */
static inline uint64_t tide__logs_unzigzag(uint64_t v)
{
    return (v >> 1) ^ (0 - (v & 1));
}

/* ---- Writing ---- */

/* Running out of memory sets out.failed. Later calls then do nothing. */
struct tide__logs_writer {
    struct tide_buf out;      /* The sections of the chunk. */
    struct tide_arena *arena; /* Reset after each chunk. */
    enum tide_logs_compression compression;
    struct ZSTD_CCtx_s *zstd; /* NULL until a frame is compressed. */
};

void tide__logs_writer_deinit(struct tide__logs_writer *writer);
/* Returns an array in the arena, not zeroed, and padded by TIDE_LOGS_PADDING. NULL if the writer
 * has failed. */
void *tide__logs_writer_array(struct tide__logs_writer *writer, size_t count, size_t bytes_each);
void tide__logs_put_frame(struct tide__logs_writer *writer, struct tide_slice bytes);
void tide__logs_put_integers(struct tide__logs_writer *writer, const uint64_t *values,
                             size_t count);

/* ---- Reading ---- */

/* The first error stays in `err`. After it, all functions return NULL or an empty slice. */
struct tide__logs_reader {
    struct tide_reader section; /* The rest of the current section. */
    struct tide_arena *arena;   /* Has all results. Reset for each chunk. */
    enum tide_err err;
    struct ZSTD_DCtx_s *zstd; /* NULL until a frame is decompressed. */
};

void tide__logs_reader_deinit(struct tide__logs_reader *reader);
/* Makes the reader fail with TIDE_ERR_CORRUPT unless `holds`. Returns whether it has not failed. */
static inline bool tide__logs_expect(struct tide__logs_reader *reader, bool holds)
{
    if (reader->err == TIDE_OK && (!holds || reader->section.failed))
        reader->err = TIDE_ERR_CORRUPT;
    return holds && reader->err == TIDE_OK;
}
/* Returns an array that is not zeroed. TIDE_LOGS_PADDING zeroes follow it. */
void *tide__logs_reader_array(struct tide__logs_reader *reader, size_t count, size_t bytes_each);
/* Returns the contents of the next frame, padded like an array. It fails if they are longer than
 * bytes_max. */
struct tide_slice tide__logs_get_frame(struct tide__logs_reader *reader, size_t bytes_max);
uint64_t *tide__logs_get_integers(struct tide__logs_reader *reader, size_t count);

#endif
