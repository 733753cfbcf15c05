/* Reads and writes blocks of Prometheus' tsdb. A block is a folder with the series and samples of a
 * time range. Source: Prometheus' tsdb/docs/format/. */
#ifndef TIDE_FORMATS_TSDB_BLOCK_H
#define TIDE_FORMATS_TSDB_BLOCK_H

#include "tide/model/source.h"

struct tide_objects;

#define TIDE_TSDB_ULID_LEN 26

/* The properties in a block's meta.json. Missing counts are 0. */
struct tide_tsdb_meta {
    char ulid[TIDE_TSDB_ULID_LEN + 1];
    int64_t start_ms; /* Samples are at or after start_ms, */
    int64_t end_ms;   /* and before end_ms. */
    uint64_t series;
    uint64_t samples;
};

/* ---- Finding blocks ---- */

struct tide_tsdb_folder {
    char *path;
    const char *tenant; /* NULL unless the location has tenants. */
    /* Why its meta.json cannot be read; then only the path is valid. Otherwise empty. */
    struct tide_diag damage;
    struct tide_tsdb_meta meta;
    /* Additional properties from Thanos, Mimir and Cortex. `labels` are those of the Prometheus
     * that made the block, and belong to each of its series; names that begin with "__" are
     * internal and omitted. resolution_ms is 0 for blocks with samples; otherwise the block is
     * downsampled to this resolution. is_deleted means that the block or its tenant is
     * marked for deletion. */
    struct tide_labels labels;
    int64_t resolution_ms;
    bool is_deleted;
    struct tide_arena *arena; /* Memory of the labels and the tenant. */
};
/* Sorted by start_ms. */
struct tide_tsdb_folders {
    struct tide_tsdb_folder *items;
    size_t count;
};

/* Finds the blocks in Prometheus' data folder, or the block at path itself. Finding none is not an
 * error. Folders without meta.json are ignored, because Prometheus writes that file last.
 * Errors: TIDE_ERR_NOT_FOUND, the folder does not exist; TIDE_ERR_CORRUPT, it is a block whose
 * meta.json cannot be read; TIDE_ERR_IO; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_find(const char *path, struct tide_tsdb_folders *out,
                                               struct tide_diag *diag);

struct tide_tsdb_location {
    struct tide_objects *bucket; /* NULL: a local directory. */
    const char *path;            /* "" for a bucket. */
    bool has_tenants; /* Blocks are in a folder for each tenant, as in Mimir and Cortex. */
};
/* Does the same at any location. Errors: also those of the bucket. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_find_at(const struct tide_tsdb_location *location,
                                                  struct tide_tsdb_folders *out,
                                                  struct tide_diag *diag);
/* Zeroed folders are allowed. */
void tide_tsdb_folders_deinit(struct tide_tsdb_folders *folders);

/* ---- Reading ---- */

/* Reads a block once, from the first series to the last. Besides its buffers, the reader needs
 * memory for tombstones, for one chunk at a time, and a byte for every 16 symbols. From a bucket,
 * it copies the symbol table to TMPDIR. Threads: one at a time. Errors of these functions:
 * TIDE_ERR_CORRUPT, TIDE_ERR_UNSUPPORTED, TIDE_ERR_NOT_FOUND, TIDE_ERR_IO, TIDE_ERR_NO_MEMORY, and
 * those of the bucket. diag names the file and the byte. After an error, reading can continue with
 * the next series. */
struct tide_tsdb_reader;

/* Opens the block in the folder dir. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_open(const char *dir, struct tide_tsdb_reader **out,
                                               struct tide_diag *diag);

struct tide_tsdb_read_options {
    struct tide_objects *bucket; /* Borrowed. NULL: the block is in a local directory. */
    int64_t start_ms, end_ms;    /* Chunks without a sample in [start_ms, end_ms) may be skipped. */
    size_t buffer_bytes;         /* For reading ahead and for cached symbols. */
    uint32_t part, part_count; /* Reads only this one of so many equal ranges of series, from 0. */
    bool refuses_starts;       /* A chunk with start timestamps fails with TIDE_ERR_INVALID. */
};
/* Does the same with options. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_open_with(const char *dir,
                                                    const struct tide_tsdb_read_options *options,
                                                    struct tide_tsdb_reader **out,
                                                    struct tide_diag *diag);
/* Returns the number of series that have not been read. */
uint64_t tide_tsdb_series_left(const struct tide_tsdb_reader *reader);
void tide_tsdb_close(struct tide_tsdb_reader *reader); /* NULL is allowed. */
/* Goes to the next series and gets its labels, which are valid until the next call. Returns
 * TIDE_END after the last series. Prometheus writes series sorted by labels. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_next_series(struct tide_tsdb_reader *reader,
                                                      struct tide_labels *out,
                                                      struct tide_diag *diag);
/* Gets the next samples of the series, without deleted ones: at least one, all floats or all
 * histograms, in time order. They are valid until the next call. Returns TIDE_END after the last
 * samples. Reset hints of histograms are those of tide_tsdb_chunk_decode(). In blocks written by
 * Prometheus, the samples of successive calls rise as well. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_next_samples(struct tide_tsdb_reader *reader,
                                                       struct tide_series_samples *out,
                                                       struct tide_diag *diag);

/* What a downsampled block of Thanos says about the samples of a series in [t, t + resolution),
 * where t is a multiple of the resolution. The count, sum, minimum and maximum are stored. The rest
 * is derived from them and from Thanos' counter: see docs/how-to/importing.md. */
struct tide_tsdb_window {
    int64_t time_ms;           /* Thanos' timestamp, which is in the window. */
    int64_t first_ms, last_ms; /* Its first and last sample have these times. Both are after t. */
    int64_t count;             /* At least 1. */
    double first, last, min, max, sum;
    double lost; /* The sum of the values after which the series drops within the window. */
    /* If these are not NULL, they replace the floats. */
    const struct tide_histogram *first_histogram, *last_histogram, *sum_histogram;
};
/* The caller sets the first two members, zeroes the rest, and frees `items` with tide_mem_free().
 */
struct tide_tsdb_windows {
    int64_t resolution_ms;    /* That of the block. */
    struct tide_arena *arena; /* Gets the histograms, and the decoded chunks. */
    struct tide_tsdb_window *items;
    size_t count, capacity;
};
/* Replaces the items by all windows of the series, in order of time and without deleted ones. Use
 * it instead of tide_tsdb_next_samples() for a downsampled block. After an error there are none. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_read_windows(struct tide_tsdb_reader *reader,
                                                       struct tide_tsdb_windows *windows,
                                                       struct tide_diag *diag);
/* Returns the number of deleted samples and windows skipped so far. */
uint64_t tide_tsdb_deleted_samples(const struct tide_tsdb_reader *reader);

/* ---- Writing ---- */

/* Writes a new block into a data folder. Chunks are written to disk at once; labels stay in memory,
 * and about 20 bytes per chunk. Until the block is committed, its folder has a name that Prometheus
 * deletes when it starts. Threads: one at a time.
 * Errors of these functions, besides those listed: TIDE_ERR_DISK_FULL, TIDE_ERR_IO,
 * TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. After an error the writer can only be aborted. */
struct tide_tsdb_writer;

/* Begins a block in the data folder dir, which is created if necessary. Samples must be at or after
 * start_ms and before end_ms. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_writer_begin(const char *dir, int64_t start_ms,
                                                       int64_t end_ms,
                                                       struct tide_tsdb_writer **out,
                                                       struct tide_diag *diag);
/* Goes to the series with these labels. The current series may be named again, but not an earlier
 * one: then committing fails. Series may come in any order, but are read faster if they are sorted
 * by labels. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_writer_series(struct tide_tsdb_writer *writer,
                                                        struct tide_labels labels,
                                                        struct tide_diag *diag);
/* Adds a chunk to the series, as encoded by tide_tsdb_chunk_encode() or Prometheus. The chunk is
 * decoded to check it. Errors: those of tide_tsdb_chunk_decode(); TIDE_ERR_INVALID, a sample is
 * outside the time range of the block or not after the previous chunk. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_writer_chunk(struct tide_tsdb_writer *writer,
                                                       unsigned encoding, struct tide_slice data,
                                                       struct tide_diag *diag);
/* Completes the block, makes it durable and gives it its name. Frees the writer in any case.
 * Returns TIDE_END, and leaves no block, if there are no samples. Errors: TIDE_ERR_EXISTS, a series
 * was added twice. */
TIDE_CHECK_RESULT enum tide_err tide_tsdb_writer_commit(struct tide_tsdb_writer *writer,
                                                        struct tide_tsdb_meta *out,
                                                        struct tide_diag *diag);
/* Deletes the unfinished block and frees the writer. NULL is allowed. */
void tide_tsdb_writer_abort(struct tide_tsdb_writer *writer);

#endif
