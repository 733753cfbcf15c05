/* Chunks: runs of one series' samples, encoded as bits. Chunks that are appended to have one of two
 * encodings: values only, if the timestamps are stored in a column that many series share, or
 * timed, with the timestamp before each value. Finished chunks can be packed. Layout:
 * docs/format/chunk.md. Source: Pelkonen et al., Gorilla, VLDB 2015, section 4.1, but with the
 * least significant bit first, so that a little-endian machine reads with one unaligned load. */
#ifndef TIDE_CHUNK_CHUNK_H
#define TIDE_CHUNK_CHUNK_H

#include "tide/chunk/segment.h"

/* Bytes after a chunk that decoders may read. Their content does not matter. */
#define TIDE_CHUNK_PAD 16
/* Maximum number of samples in a chunk. */
#define TIDE_CHUNK_SAMPLES_MAX 2048u
/* Longest encoding of n samples: 4 + 8 bytes for the first one, 36 bits of time and 77 of value for
 * each other one. */
#define TIDE_CHUNK_BYTES_MAX(n) (16u + (n)*113u / 8u)

/* The state of a chunk that is appended to. A zeroed one is empty. The end of the stream is stored
 * here, so that most samples touch no other memory. What came before is in a chain of full
 * segments. */
struct tide_chunk_open {
    uint64_t last; /* Bits of the newest value. */
    uint32_t words[TIDE_SEGMENT_DATA_BYTES / 4];
    uint32_t newest; /* Id of the newest segment, which names the one before it; or 0. */
    uint32_t segment_count;
    uint8_t fill;  /* Bits in words, fewer than they have room for. */
    uint8_t lead;  /* XOR window: number of leading zeros, */
    uint8_t width; /* and number of meaningful bits; 0 if there is no window yet. */
    uint8_t owner; /* Not used here: free for the owner of the chunk. */
};
static_assert(sizeof(struct tide_chunk_open) == 48, "it is most of the head's hot record");

/* Additional state of a timed chunk. Offsets are milliseconds from a time that the owner knows, and
 * increase strictly. */
struct tide_chunk_clock {
    uint32_t last;
    uint32_t delta;
};

/* Appends a value. Errors: TIDE_ERR_NO_MEMORY, and the chunk is unusable. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_append(struct tide_segments *pool,
                                                  struct tide_chunk_open *chunk, uint64_t bits);
/* Appends a sample to a timed chunk. offset must be higher than that of the previous sample.
 * Errors: like tide_chunk_append(). */
TIDE_CHECK_RESULT enum tide_err tide_chunk_append_timed(struct tide_segments *pool,
                                                        struct tide_chunk_open *chunk,
                                                        struct tide_chunk_clock *clock,
                                                        uint32_t offset, uint64_t bits);
/* Returns the length of the stream in bytes, rounded up. */
size_t tide_chunk_bytes(const struct tide_chunk_open *chunk);
/* Copies the stream to out, and returns its length. bytes_max is the size of out: at least
 * tide_chunk_bytes(), or TIDE_CHUNK_BYTES_MAX() for the number of samples. */
size_t tide_chunk_copy(const struct tide_segments *pool, const struct tide_chunk_open *chunk,
                       uint8_t *out, size_t bytes_max);
/* Frees the segments and empties the chunk, except for `owner`. */
void tide_chunk_drop(struct tide_segments *pool, struct tide_chunk_open *chunk);
/* Returns the length of the stream in bits. */
size_t tide_chunk_bits(const struct tide_chunk_open *chunk);
/* Restores an open chunk from a copied stream, so that appending can continue. The stream is the
 * first bit_count bits of bytes. The caller has set last, lead, width and owner. The stream is not
 * decoded: if it does not match these fields, reading it later returns TIDE_ERR_CORRUPT or wrong
 * values.
 * Errors: TIDE_ERR_CORRUPT, the window is invalid, or the sizes do not fit; TIDE_ERR_NO_MEMORY. The
 * chunk is empty then. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_load(struct tide_segments *pool, struct tide_slice bytes,
                                                size_t bit_count, struct tide_chunk_open *chunk);

/* Encodes n values, 0 < n <= TIDE_CHUNK_SAMPLES_MAX, as a packed chunk, which can be read several
 * times faster than others but not appended to. Returns the length in bytes, or 0 if it would
 * exceed bytes_max or the values differ too much. */
TIDE_CHECK_RESULT size_t tide_chunk_pack(const double *values, size_t n, uint8_t *out,
                                         size_t bytes_max);
/* Decodes the values first … first+n-1, n > 0, of a packed chunk. first + n must be at most
 * TIDE_CHUNK_SAMPLES_MAX. TIDE_CHUNK_PAD readable bytes must follow. Safe with any content. Errors:
 * TIDE_ERR_CORRUPT, and the content of values is undefined. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_unpack(struct tide_slice bytes, size_t first, size_t n,
                                                  double *values);

/* Decodes the first n values, n > 0, of a values-only chunk. TIDE_CHUNK_PAD readable bytes must
 * follow. Safe with any content. Errors: TIDE_ERR_CORRUPT, and the content of values is
 * undefined. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_decode(struct tide_slice bytes, size_t n,
                                                  double *values);
/* Decodes the first n samples of a timed chunk like tide_chunk_decode(). Timestamps are base_ms
 * plus the offsets, and increase strictly. base_ms + UINT32_MAX must not overflow. */
TIDE_CHECK_RESULT enum tide_err tide_chunk_decode_timed(struct tide_slice bytes, size_t n,
                                                        int64_t base_ms, int64_t *times,
                                                        double *values);

#endif
