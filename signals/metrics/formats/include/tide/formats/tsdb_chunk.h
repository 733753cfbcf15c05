/* Chunks in the encodings of Prometheus' tsdb, which its block files and streamed remote read use.
 * Source: Prometheus' tsdb/docs/format/chunks.md. */
#ifndef TIDE_FORMATS_TSDB_CHUNK_H
#define TIDE_FORMATS_TSDB_CHUNK_H

#include "tide/model/source.h"

/* Numbers as in block files and in Chunk.Type of remote read. */
enum tide_tsdb_encoding {
    TIDE_TSDB_XOR = 1,             /* Floats. */
    TIDE_TSDB_HISTOGRAM = 2,       /* Native histograms with integer counts. */
    TIDE_TSDB_FLOAT_HISTOGRAM = 3, /* Native histograms with float counts. */
    /* The same three with optional start timestamps. They are only decoded, and without these. */
    TIDE_TSDB_XOR2 = 4,
    TIDE_TSDB_HISTOGRAM_ST = 5,
    TIDE_TSDB_FLOAT_HISTOGRAM_ST = 6
};

/* Maximum number of samples in an encoded chunk, the same as in Prometheus. */
#define TIDE_TSDB_CHUNK_SAMPLES_MAX 120

/* Appends a chunk with samples from index first on, and returns how many it took, at least one. A
 * chunk has only floats or only histograms. One with histograms also ends before a reset, a stale
 * marker or a change of layout, and after about 16 KiB. Start timestamps are dropped. Check
 * tide_buf_ok() afterwards. */
size_t tide_tsdb_chunk_encode(const struct tide_series_samples *samples, size_t first,
                              enum tide_tsdb_encoding *encoding, struct tide_buf *out);

/* Decodes a chunk from an untrusted source.
 * encoding  The number that came with the chunk.
 * before    The last sample before the chunk, to recognise resets; NULL if there is none or it is a
 * float. If comparing counts shows a reset, the first histogram is marked TIDE_RESET_UNKNOWN, as it
 * was when scraped: readers find the reset themselves.
 * out       Columns in arena. There may be no samples.
 * Errors: TIDE_ERR_UNSUPPORTED, the encoding is not one of the above; TIDE_ERR_CORRUPT, also if
 * timestamps do not increase; TIDE_ERR_NO_MEMORY. diag says what is wrong, but not where. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_chunk_decode(unsigned encoding, struct tide_slice data,
                                                       const struct tide_histogram *before,
                                                       struct tide_arena *arena,
                                                       struct tide_series_samples *out,
                                                       struct tide_diag *diag);
/* Returns whether a chunk has start timestamps, which decoding it leaves out. */
bool tide_tsdb_chunk_has_starts(unsigned encoding, struct tide_slice data);
/* Returns TIDE_ERR_INVALID, and says in diag that a command would lose start timestamps. */
enum tide_err tide_tsdb_refuse_starts(struct tide_diag *diag);

#endif
